"""The next failure is heard, and the same one isn't heard twice."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox, pager
from tests.support.services.alerting import alerting
from tests.support.services.past import Story, rule, to
from tests.support.services.stores import ONE_ENGINE
from zkdash.alerts.deliveries import DeliveryState
from zkdash.common.events import Severity
from zkdash.config.windows import parse_windows
from zkdash.rules.rule import Level

ON_ALL = frozenset({"*"})
NO_LEADER = rule("a", "no-leader", subject="", severity=Severity.CRITICAL)
LEADER = rule("a", "no-leader", subject="", fires=False)


def znode(name, severity=Severity.CRITICAL, **fields):
    return rule("a", "znode", subject=f"providers /services/{name}", severity=severity, **fields)


def fail_znodes(story, seconds, **fields):
    for second in seconds:
        story.at(second).see(znode(second, **fields))
    return story.at(seconds[-1] + 600)


def list_pages(story):
    """Return the second at which each thread was opened."""
    notifications = sorted(story.past.notifications.values(), key=lambda each: -each.told_at)
    return sorted({each.thread: (each.told_at - T0) / 1000 for each in notifications}.values())


@pytest.mark.gate
def test_further_znodes_page_less_and_less_often():
    story = fail_znodes(Story(pager().route()).regain("a"), range(0, 6000, 50))
    assert list_pages(story) == [0, 100, 250, 500, 1000, 2000, 3950, 5900]


def test_further_warning_about_a_znode_pages_nobody():
    story = fail_znodes(Story(pager().route(on=ON_ALL)).regain("a"), [0, 600], severity=Severity.WARNING)
    assert len(list_pages(story)) == 1


@pytest.mark.parametrize(("kind", "seconds"), [("teams", [0, 40, 80, 380]), ("webhook", [0, 40, 80, 120, 160])])
def test_only_people_get_further_znodes_collected(kind, seconds):
    story = fail_znodes(Story(to(type=kind)).regain("a"), range(0, 200, 40))
    assert [second for second, _kind in story.kinds] == seconds
    assert sum(len(incidents) for *_, incidents in story.told) == 5


def test_resolved_znodes_do_not_delay_further_ones():
    story = Story(to(type="teams")).regain("a")
    for second in (0, 40, 80, 100):
        story.at(second).see(znode(second))
    story.at(120).see(znode(0, fires=False)).at(1000)
    assert [second for second, kind in story.kinds if kind == "firing"] == [0, 40, 80, 120]


@pytest.mark.gate
@ONE_ENGINE
async def test_texts_count_znodes_and_say_if_others_are_still_firing(store):
    chat = Inbox()
    async with alerting(store, Clock(), chat.route(on=ON_ALL, group_interval_s=0)) as services:
        await services.observe(connected("a"), *(znode(name) for name in "uvwxyz"))
        await services.wait(60)
        await services.observe(znode("u", fires=False))
        await services.wait(60)
        await services.observe(*(znode(name, fires=False) for name in "vwxyz"))
        await services.wait(60)

    alert, first_end, last_end = (message["data"] for message in chat.messages)
    assert alert["title"].endswith("(+5 znodes)")
    assert (alert["text"].count("/services/") < 6, len(alert["incidents"])) == (True, 6)
    assert first_end["title"].endswith("but other znodes are still firing")
    assert "still firing" not in last_end["title"]


@pytest.mark.parametrize(
    ("kind", "lost_at", "seconds"), [("teams", 10, [0]), ("teams", 100, [0, 100]), ("webhook", 10, [0, 10])]
)
def test_only_people_get_no_second_message_for_the_same_outage(kind, lost_at, seconds):
    story = Story(to(type=kind, on=ON_ALL)).regain("a").see(NO_LEADER).at(lost_at).lose("a").at(200)
    assert story.kinds == [(second, "firing") for second in seconds]


def test_delayed_end_of_no_leader_is_no_all_clear_during_the_next_loss():
    story = Story(to(type="teams", on=ON_ALL, group_wait_s=5)).regain("a").regain("b")
    story.see(NO_LEADER, replace(NO_LEADER, cluster="b"))  # one message, so the first end waits for group_interval
    story.at(20).see(LEADER).at(200).lose("a").at(400).regain("a").at(800)
    assert story.told[1:] == [
        (205, "ops", "firing", ["a lost"]),
        (400, "ops", "resolved", ["a lost", "a no-leader"]),
    ]


@pytest.mark.parametrize("ends", [(connected("a"), LEADER), (LEADER, connected("a"))], ids=["loss", "no-leader"])
def test_chat_that_got_two_messages_for_an_outage_gets_one_end(ends):
    story = Story(to(type="teams", on=ON_ALL)).regain("a").see(NO_LEADER).at(100).lose("a")
    story.at(200).see(ends[0]).at(202).see(ends[1]).at(600)
    assert story.kinds == [(0, "firing"), (100, "firing"), (202, "resolved")]


def test_outage_that_was_sent_once_is_still_escalated_and_repeated():
    chat = to(type="teams", on=ON_ALL, repeat_interval_s=600, escalate_after_s=300, escalate_to="boss")
    story = Story(chat, to("boss", on=frozenset({"none"}))).regain("a").see(NO_LEADER).at(10).lose("a").at(700)
    assert story.kinds == [(0, "firing"), (300, "escalation"), (600, "repeat")]


@pytest.mark.gate
async def test_loss_has_only_arrived_when_the_message_that_stands_for_it_has(store):
    chat = Inbox(status=500)
    async with alerting(store, Clock(), replace(chat.route(on=ON_ALL), type="teams")) as services:
        await services.observe(connected("a"), NO_LEADER)
        await services.wait(10)
        await services.observe(lost("a"))
        (loss,) = [each for each in await services.alerts.incidents() if each.rule == "lost"]
        progress = await services.alerts.read_delivery_progress([loss.id])
        assert progress[loss.id, "ops"].state is DeliveryState.PENDING

        chat.status = 200
        await services.wait(10)
        progress = await services.alerts.read_delivery_progress([loss.id])
        assert progress[loss.id, "ops"].has_alert_arrived

        await services.observe(connected("a"), LEADER)
        await services.wait(60)

    assert [message["data"]["kind"] for message in chat.messages] == ["firing", "resolved"]


@pytest.mark.parametrize(
    ("route", "is_resolved"), [(pager().route(), True), (to(type="alertmanager"), True), (to(), False)]
)
def test_only_a_pager_is_resolved_outside_its_hours(route, is_resolved):
    hours = parse_windows("15:00-15:10 UTC")  # T0 is 15:06:40
    story = Story(replace(route, hours=hours)).lose("a").at(600).regain("a").at(1200)
    assert story.kinds == [(0, "firing"), (600, "resolved")][: 1 + is_resolved]


@pytest.mark.gate
@ONE_ENGINE
async def test_flapping_warning_that_is_clear_is_worded_as_over(store):
    chat = Inbox()
    at_risk = rule("a", "quorum-at-risk", subject="", level=Level.FINE)
    async with alerting(store, Clock(), chat.route(on=ON_ALL, group_wait_s=0)) as services:
        await services.observe(connected("a"))
        for _ in range(3):
            await services.observe(at_risk)
            await services.wait(40)
            await services.observe(rule("a", "quorum-at-risk", subject="", fires=False))
            await services.wait(30)

    firing, *_, flapping = (message["data"] for message in chat.messages)
    assert flapping["kind"] == "flapping"
    assert firing["incidents"][0]["headline"] not in flapping["title"]
