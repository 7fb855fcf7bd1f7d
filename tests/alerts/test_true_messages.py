"""A message doesn't pass for a test, a recovery or another message, and an unheard outage stops the heartbeat."""

import json
from contextvars import copy_context
from dataclasses import replace

import pytest

from tests.alerts.test_new_impacts import is_undelivered
from tests.alerts.test_source_outage import use_saved
from tests.support.builders.observations import lost
from tests.support.builders.outages import LOST_AT, outage, told
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox
from tests.support.services.alerting import alerting, route
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.message import build_announcement
from zkdash.alerts.notifiers.apprise_attempt import write_bodies
from zkdash.alerts.notifiers.apprise_library import parse_apprise_url
from zkdash.alerts.notifiers.discord import build_content
from zkdash.alerts.notifiers.service_urls import recognise_pasted_url
from zkdash.alerts.notifiers.text import fit_paragraphs
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.sentences import Sentence, to_phrases
from zkdash.config.saved import Saved


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, ("zkdash.notice", "notice")),
        ({"on": frozenset({"LOST"})}, ("test", "test")),
        ({"type": "command"}, ("test", "test")),
    ],
    ids=["webhook", "hook", "command"],
)
def test_own_notice_is_only_a_test_for_what_may_restart_servers(options, expected):
    receiver = route("http://hook.example", **options)
    message = json.loads(build_announcement(receiver, LOST_AT, title="Title", text="Text", public_url="", path="/"))
    assert (message["type"], message["data"]["kind"]) == expected


@pytest.mark.parametrize(("on", "is_twice"), [("*", True), ("LOST RECOVERED", False), ("LOST CRITICAL", False)])
async def test_titles_name_the_session_for_a_webhook_that_gets_everything(store, on, is_twice):
    inbox = Inbox()
    async with alerting(store, Clock(), inbox.route(on=frozenset(on.split()))) as here:
        await here.observe(lost("a"))
        await here.wait(60)
    assert [title.endswith("(session LOST)") for title in inbox.titles] == [is_twice]


async def fire_and_resolve(here, clock, *, is_limit_changed):
    firing = Observation("a", clock.now(), EventKind.RULE, Cause.FIRING, rule="znodes", severity=Severity.CRITICAL)
    await here.observe(firing)
    await here.wait(40)
    reason = Sentence(to_phrases("500 znodes"), "a", is_limit_changed=is_limit_changed).to_json()
    await here.observe(replace(firing, at=clock.now(), cause=Cause.RESOLVED, reason_phrases=reason))
    await here.wait(40)


@pytest.mark.parametrize("is_limit_changed", [False, True])
async def test_resolution_says_if_only_the_limit_was_changed(store, is_limit_changed):
    inbox, clock = Inbox(), Clock()
    async with alerting(store, clock, inbox.route(on=frozenset({"*"}))) as here:
        await fire_and_resolve(here, clock, is_limit_changed=is_limit_changed)
    assert ["limit was changed" in title for title in inbox.titles] == [False, is_limit_changed]


@pytest.mark.parametrize(("is_limit_changed", "last_word"), [(False, "Flapping"), (True, "Resolved: the limit was")])
async def test_changed_limit_is_no_flapping(store, is_limit_changed, last_word):
    inbox, clock = Inbox(), Clock()
    async with alerting(store, clock, inbox.route(on=frozenset({"*"}))) as here:
        for is_last in (False, False, True):
            await fire_and_resolve(here, clock, is_limit_changed=is_last and is_limit_changed)
    assert inbox.titles[-1].startswith(last_word)


def test_recurrence_has_the_colour_of_its_alert():
    def colour(kind, **fields):
        delivery = told(kind, outage("orders"))
        message = json.loads(delivery.payload)
        message["data"]["incidents"][0].update(fields, unwatched=False)
        return build_content(parse_apprise_url("discord://1/token"), delivery, message)["embeds"][0]["color"]

    assert colour(DeliveryKind.RESOLVED, recurred=True) == colour(DeliveryKind.FIRING) != colour(DeliveryKind.RESOLVED)


def test_page_at_splunk_has_the_whole_text():
    delivery = told(DeliveryKind.FIRING, outage("orders"))
    message = json.loads(delivery.payload)
    message["data"]["text"] = f"{'The first server is down. ' * 40}\n{message['data']['text']}"
    pasted = recognise_pasted_url("https://alert.victorops.com/integrations/generic/20131114/alert/KEY/ops")

    # Like zkdash's thread, it gets a context of its own. Otherwise, the requests of later tests would be held, too.
    ((_incident, (body,)),) = copy_context().run(write_bodies, pasted.format_url, delivery, message, LOST_AT)

    assert json.loads(body)["state_message"].splitlines() == message["data"]["text"].splitlines()


def test_shortened_paragraph_keeps_its_link():
    text = fit_paragraphs([f"Outage in orders.\n{'Cause. ' * 20}\nhttps://zkdash.example/alerts/incidents/3"], 100)
    assert len(text) <= 100
    assert text.startswith("Outage in orders.\nCause.")
    assert text.endswith("…\nhttps://zkdash.example/alerts/incidents/3")


@pytest.mark.gate
@pytest.mark.parametrize(
    ("section", "has_other_receiver", "expected"),
    [("alert:pager", False, True), ("alert:pager", True, False), ("zookeeper:other", False, False)],
)
async def test_outage_is_undelivered_if_its_receiver_may_be_unusable(store, section, has_other_receiver, expected):
    routes = [Inbox().route()] * has_other_receiver
    async with alerting(store, Clock(), *routes) as here:
        use_saved(here, Saved(problems={section: {"time_zone": "unknown"}}), *routes)
        assert not await is_undelivered(here)

        await here.observe(lost("a"))
        assert await is_undelivered(here) is expected
