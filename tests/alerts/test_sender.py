"""The sender: what it sends when, to receivers without a network."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox
from tests.support.services.alerting import alerting
from tests.support.services.logs import logged
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from zkdash.alerts import sender
from zkdash.alerts.deliveries import DeliveryState
from zkdash.alerts.notifiers import SendResult
from zkdash.alerts.sender import compute_retry_delay_s
from zkdash.store.workers import MAX_WAIT_S


@pytest.fixture
def clock():
    return Clock(T0)


@pytest.mark.parametrize(
    ("attempt_count", "retry_after_s", "random_fraction", "refusals", "delay_s"),
    [
        (1, None, 0.0, 0, 0.9),
        (3, None, 1.0, 0, 4.4),
        (9, None, 0.5, 0, 256),
        (10_000, None, 1.0, 0, 300),
        (5, None, 1.0, 2, 66),
        (4, 2, 0.5, 0, 8),
        (1, 86_400, 0.5, 0, 3600),
    ],
)
def test_delay_grows_with_a_jitter_up_to_its_limits(attempt_count, retry_after_s, random_fraction, refusals, delay_s):
    found_s = compute_retry_delay_s(attempt_count, retry_after_s, random_fraction, refusals=refusals)

    assert found_s == pytest.approx(delay_s)


@ONE_ENGINE
async def test_attempt_is_stored_with_its_times_and_both_sides(store, clock):
    inbox = Inbox()

    async def respond_slowly(*_):
        clock.at += 250
        return SendResult(202, note="queued", request="POST /", response="thanks")

    inbox.send = respond_slowly
    async with alerting(store, clock, inbox.route()) as services:
        await services.observe(lost("a"))
        delivery = await services.tried(1)
        (attempt,) = await services.alerts.attempts(delivery.id)

    assert attempt == sender.Attempt(
        delivery.id, n=1, at=T0, took_ms=250, status=202, error="queued", request="POST /", response="thanks"
    )
    assert delivery.sent_at == T0 + 250


@ONE_ENGINE
async def test_notifier_that_raises_is_logged_and_tried_again(store, clock, caplog):
    inbox = Inbox()
    inbox.send = lambda *_: 1 / 0

    async with alerting(store, clock, inbox.route()) as services:
        await services.observe(lost("a"))
        delivery = await services.tried(1)

    assert delivery.state is DeliveryState.PENDING
    assert delivery.last_error == "zkdash failed to send it: ZeroDivisionError"
    assert logged(caplog, "Failed to send a notification.") == [{"route": "ops"}]


@pytest.mark.gate
@ONE_ENGINE
@pytest.mark.parametrize(("late_s", "prefix"), [(9.999, "Critical"), (10, "Already resolved")])
async def test_only_a_late_message_says_that_it_has_resolved(store, clock, late_s, prefix):
    inbox = Inbox(status=500)
    async with alerting(store, clock, inbox.route()) as services:
        await services.observe(lost("a"))
        await services.observe(connected("a"))

        inbox.status = 200
        await services.wait(late_s)

    assert inbox.titles == [f"{prefix}: a is unreachable", "Resolved: a is connected again"]


@pytest.mark.gate
@ONE_ENGINE
async def test_each_of_many_routes_gets_its_message(store, clock):
    inboxes = [Inbox(name) for name in ("one", "two", "three")]

    async with alerting(store, clock, *(inbox.route(inbox.name) for inbox in inboxes)) as services:
        await services.observe(lost("a"))

    assert [inbox.request_count for inbox in inboxes] == [1, 1, 1]


@ONE_ENGINE
async def test_nothing_is_sent_until_this_replica_may(store, clock):
    inbox = Inbox(status=500)
    async with alerting(store, clock, inbox.route()) as services:
        await services.observe(lost("a"))
        inbox.status = 200
        services.has_lease = False

        await services.wait(5)

        assert inbox.titles == []

        services.has_lease = True
        await services.wait(1)

    assert inbox.titles == ["Critical: a is unreachable"]


@pytest.mark.gate
@ONE_ENGINE
async def test_failure_of_a_receiver_that_was_replaced_meanwhile_does_not_delay_the_new_one(store, clock):
    old, new = Inbox("old"), Inbox("new")
    may_respond = asyncio.Event()

    async def refuse(*_):
        old.request_count += 1
        await may_respond.wait()
        return SendResult(429, "too many", retry_after_s=600)

    old.send = refuse
    async with alerting(store, clock, old.route()) as services:
        await services.record(lost("a"))
        await until(lambda: old.request_count)

        services.alerts.reload((replace(old.route(), settings=new),))
        may_respond.set()

        await until(lambda: new.open_clusters == {"a"})


@ONE_ENGINE
async def test_message_whose_result_cannot_be_saved_is_sent_again_only_after_a_while(store, clock, monkeypatch):
    inbox = Inbox()
    async with alerting(store, clock, inbox.route()) as services:
        with monkeypatch.context() as patches:
            patches.setattr(sender.delivery_rows, "record_attempts", None)
            await services.record(lost("a"))
            await until(lambda: inbox.request_count and services.alerts._sender._attempt_writer._items_added.resting)
            assert inbox.request_count == 1

        clock.advance(MAX_WAIT_S)
        await services.tried(1)

    assert inbox.ids == [inbox.ids[0]] * 2
