"""What a hook gets: one message for each ensemble and, if it asks for recoveries, every change."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.observations import T0, connected, lost
from tests.support.builders.planning import silence
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox
from tests.support.services.alerting import alerting
from tests.support.services.past import Story, to
from tests.support.services.stores import ONE_ENGINE
from zkdash.alerts.incidents import ClusterLookup
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.common.clock import format_iso_time

ON_BOTH = frozenset({"LOST", "RECOVERED"})
CRASH_LOOP = [(start, start + 20) for start in range(0, 400, 40)]
LOSSES = [(start, "firing") for start, _end in CRASH_LOOP]
RECOVERIES = [(end, "resolved") for _start, end in CRASH_LOOP]
CALM = (980, "resolved")
WEBHOOK = WebhookSettings("http://hooks.example.com")


def play(story, outages, until=2000):
    for start, end in outages:
        story.at(start).lose("a").at(end).regain("a")
    return story.at(until)


async def flap(services, times):
    for observation in [lost("a"), connected("a")] * times:
        await services.observe(observation)
        await services.wait(10)


@pytest.mark.parametrize(
    ("route", "kinds"),
    [
        (to(on=ON_BOTH), sorted(LOSSES + RECOVERIES)),
        (to(type="command", on=ON_BOTH), sorted(LOSSES + RECOVERIES)),
        (to(settings=WEBHOOK), sorted(LOSSES + RECOVERIES)),
        (to(settings=replace(WEBHOOK, template="{}")), [*sorted(LOSSES + RECOVERIES)[:5], (100, "flapping"), CALM]),
        (to(on=frozenset({"RECOVERED"})), RECOVERIES),
        (to(on=frozenset({"LOST"})), LOSSES[:3]),
        (to(on=ON_BOTH, for_s=25.0), []),
        (to(settings=WEBHOOK, for_s=25.0), [(105, "flapping"), CALM]),
    ],
)
def test_only_a_program_that_asks_for_recoveries_gets_all_of_a_crash_loop(route, kinds):
    assert play(Story(route), CRASH_LOOP).kinds == kinds


def test_relapse_that_lasts_is_one_loss_and_one_recovery():
    story = play(Story(to(on=ON_BOTH)), [*CRASH_LOOP[:3], (120, 900)])
    assert story.kinds[6:] == [(120, "firing"), (900, "resolved")]


def test_silenced_relapse_is_neither_sent_nor_ended():
    story = Story(to(on=ON_BOTH), silences=(silence(110, 150, clusters=("a",)),))
    assert play(story, CRASH_LOOP[:5]).kinds[6:] == [LOSSES[4], RECOVERIES[4]]


def test_relapse_that_pages_nobody_keeps_the_acknowledgement():
    story = play(Story(to(on=ON_BOTH)), CRASH_LOOP[:3], until=110)
    story.past.acknowledge(-3)
    story.at(120).lose("a")
    assert story.kinds[-1] == (120, "firing")
    assert story.past.incidents[-3].is_acknowledged


@pytest.mark.gate
@ONE_ENGINE
async def test_relapse_has_the_usual_types_and_its_own_times_and_events(store):
    hook = Inbox()
    async with alerting(store, Clock(), hook.route(on=ON_BOTH)) as services:
        await flap(services, 4)
        await services.wait(700)

    assert [message["type"] for message in hook.messages] == ["cluster.lost", "cluster.recovered"] * 4
    assert [each["data"]["since"] for each in hook.messages] == [format_iso_time(T0 + 10_000 * n) for n in range(8)]
    assert len({message["data"]["event_id"] for message in hook.messages}) == 8
    assert {message["data"]["lasted_ms"] for message in hook.messages[1::2]} == {10_000}
    assert hook.titles[-2:] == hook.titles[:2]
    assert not hook.open_alerts


@pytest.mark.gate
@ONE_ENGINE
async def test_hook_that_was_away_is_only_told_to_act_on_the_present_relapse(store):
    hook = Inbox()
    async with alerting(store, Clock(), hook.route(on=ON_BOTH)) as services:
        await flap(services, 3)
        hook.messages.clear()
        hook.status = 503
        await flap(services, 1)
        await services.observe(lost("a"))
        hook.status = 200
        await services.wait(20)

    marks = [(message["type"], "already_resolved" in message) for message in hook.messages]
    assert marks == [("cluster.lost", False)]


@pytest.mark.gate
@ONE_ENGINE
async def test_relapse_does_not_wait_for_the_retry_of_its_earlier_recovery(store):
    hook = Inbox()
    async with alerting(store, Clock(), hook.route(on=ON_BOTH)) as services:
        await flap(services, 3)
        await services.observe(lost("a"))
        hook.status = 404
        await services.wait(10)
        await services.observe(connected("a"))
        await services.wait(20)
        hook.status = 200
        hook.messages.clear()
        await services.observe(lost("a"))

    assert [message["type"] for message in hook.messages] == ["cluster.lost"]


@pytest.mark.parametrize(
    ("on", "losses"), [(ON_BOTH, [["a lost"], ["c lost"]]), (frozenset({"CRITICAL"}), [["a lost", "c lost"]])]
)
def test_clusters_that_fail_together_are_one_message_for_people_and_one_each_for_a_hook(on, losses):
    names = ClusterLookup(clusters_on_same_ensemble=lambda name: ("a", "b") if name in "ab" else (name,))
    story = Story(to(on=on, group_wait_s=1.0), names=names).lose("a", "b", "c").at(10)
    assert [incidents for *_, incidents in story.told] == losses


@pytest.mark.gate
@ONE_ENGINE
async def test_new_address_of_a_hook_is_reminded_of_each_lost_cluster_and_of_no_healthy_one(store):
    route, moved = Inbox().route(on=ON_BOTH), Inbox("moved")
    async with alerting(store, Clock(), route) as services:
        await flap(services, 3)
        await services.observe(lost("b"), lost("c"))
        await services.wait(10)
        services.alerts.reload((replace(route, settings=moved),))
        await services.rests()

    assert sorted((each["type"], each["data"]["cluster"]) for each in moved.messages) == [
        ("cluster.lost", "b"),
        ("cluster.lost", "c"),
    ]
