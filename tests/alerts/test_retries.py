"""Failed deliveries are retried with growing delays, also after a restart, until they succeed."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from tests.support.builders.observations import T0, connected, lost
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import Receiver, receiver, status
from tests.support.services.alerting import AlertingServices, alerting, route
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from zkdash.alerts.deliveries import Delivery, DeliveryState
from zkdash.alerts.notifiers.next_steps import advise_on_refused_connection
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.alerts.queries import DeliveryProgress
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.demo import free_port
from zkdash.store import Store
from zkdash.store import deliveries as rows
from zkdash.store.errors import StoreUnavailable


@pytest.fixture
def clock() -> Clock:
    return Clock(T0)


@pytest.fixture
async def there() -> AsyncIterator[Receiver]:
    async with receiver() as one:
        yield one


async def tried_once(here: AlertingServices) -> Delivery:
    """Let a cluster be lost, and the first attempt to notify the receiver fail."""
    await here.record(lost("a"))
    one = await here.tried(1)
    await here.rests()
    return one


@pytest.mark.gate
async def test_delivery_is_retried_with_the_same_id_and_body(store: Store, clock: Clock, there: Receiver) -> None:
    there.script.extend([status(500), status(503), status(429), status(502), status(204)])
    async with alerting(store, clock, route(there, secret=b"key")) as here:
        await here.record(lost("a"))
        for tries, code, wait_ms in [(1, 500, 1000), (2, 503, 2000), (3, 429, 4000), (4, 502, 8000)]:
            delivery = await here.tried(tries)
            assert (delivery.state, delivery.tries, delivery.last_status) == (DeliveryState.PENDING, tries, code)
            assert delivery.last_error.startswith(f"HTTP {code} ")
            assert delivery.next_try_at - clock.now() == wait_ms
            assert here.alerts.list_failing_routes() == ["ops"]
            assert here.alerts.delivery_stats.count_deliveries() == {"owed": 1, "sent": 0, "failed": 0, "dropped": 0}
            await here.rests()
            clock.advance(wait_ms / 1000)
        delivery = await here.tried(5)
        assert (delivery.state, delivery.tries, delivery.last_status, delivery.last_error) == (
            DeliveryState.SENT,
            5,
            204,
            "",
        )
        assert here.alerts.list_failing_routes() == []
    assert len(there.hits) == 5
    assert len({(hit.id, hit.body) for hit in there.hits}) == 1
    assert len({hit.headers["webhook-timestamp"] for hit in there.hits}) == 5
    assert all(hit.is_signed_with(b"key") for hit in there.hits)


@pytest.mark.gate
async def test_permanently_refused_delivery_is_retried_slowly_and_abandoned(
    store: Store, clock: Clock, there: Receiver
) -> None:
    there.otherwise = status(410)
    async with alerting(store, clock, route(there)) as here:
        await here.record(lost("a"))
        for tries, wait_s in enumerate((10, 60, 600, 3600), 1):
            delivery = await here.tried(tries)
            assert (delivery.state, delivery.refusals) == (DeliveryState.PENDING, tries)
            assert delivery.next_try_at - clock.now() == wait_s * 1000
            await here.rests()
            clock.advance(wait_s)
        delivery = await here.tried(5)
        assert (delivery.state, delivery.last_status) == (DeliveryState.FAILED, 410)
        assert here.alerts.list_failing_routes() == ["ops"]
        assert here.alerts.delivery_stats.count_deliveries() == {"owed": 0, "sent": 0, "failed": 1, "dropped": 0}
        tries = await here.alerts.attempts(delivery.id)
        assert [(each.n, each.status) for each in tries] == [(n, 410) for n in range(1, 6)]

        there.otherwise = status(200)
        again = await here.alerts.actions.resend(delivery.id, "me")
        assert again.id == delivery.id
        await until(lambda: here.alerts.delivery_stats.count_deliveries()["sent"] == 1)
        assert here.alerts.list_failing_routes() == []
        once_more = await here.alerts.actions.resend(delivery.id, "me")
        assert once_more.id != delivery.id
        await until(lambda: here.alerts.delivery_stats.count_deliveries()["sent"] == 2)
        assert there.hits[-1].id == once_more.id
        assert here.alerts.delivery_stats.count_deliveries() == {"owed": 0, "sent": 2, "failed": 0, "dropped": 0}


@pytest.mark.gate
async def test_delivery_is_abandoned_after_a_day(store: Store, clock: Clock, there: Receiver) -> None:
    there.otherwise = status(500)
    async with alerting(store, clock, route(there, repeat_interval_s=None)) as here:
        await here.record(lost("a"))
        assert (await here.tried(1)).state is DeliveryState.PENDING
        await here.rests()
        clock.advance(86_400)
        assert (await here.tried(2)).state is DeliveryState.FAILED


@pytest.mark.gate
@ONE_ENGINE
async def test_retry_after_is_respected(store: Store, clock: Clock, there: Receiver) -> None:
    there.script.append(status(429, Retry_After="600"))
    async with alerting(store, clock, route(there)) as here:
        await here.record(lost("a"))
        assert (await here.tried(1)).next_try_at == T0 + 600_000
        await here.rests()
        clock.advance(599)
        await here.rests()
        assert len(there.hits) == 1
        clock.advance(1)
        await here.tried(2)


@pytest.mark.gate
@ONE_ENGINE
async def test_small_clock_correction_does_not_delay_attempts(store: Store, clock: Clock, there: Receiver) -> None:
    there.script.append(status(500))
    async with alerting(store, clock, route(there)) as here:
        await tried_once(here)
        clock.at -= 1_800_000
        here.alerts.clock_was_set()
        assert (await here.tried(2)).state is DeliveryState.SENT


@pytest.mark.gate
@ONE_ENGINE
async def test_clock_set_back_while_zkdash_was_stopped_does_not_delay_attempts(
    store: Store, clock: Clock, there: Receiver
) -> None:
    there.script.append(status(500))
    async with alerting(store, clock, route(there)) as here:
        await tried_once(here)
    clock.at -= 1_800_000
    async with alerting(store, clock, route(there)) as here:
        assert (await here.tried(1)).state is DeliveryState.SENT


@pytest.mark.gate
@ONE_ENGINE
async def test_result_saved_after_the_clock_was_set_back_does_not_delay_attempts(
    store: Store, clock: Clock, there: Receiver, monkeypatch: pytest.MonkeyPatch
) -> None:
    there.script.append(status(500))
    async with alerting(store, clock, route(there)) as here:
        with monkeypatch.context() as patch:
            patch.setattr(rows, "record_attempts", is_locked)
            clock.at += HOUR_MS
            await here.record(lost("a"))
            await until(lambda: len(there.hits) == 1 and 2.0 in clock.waits_s(), what="a try that can't be written")
            again = next(timer for timer in clock.timers if timer.at_ms == clock.at + 2000)
            clock.at -= HOUR_MS
            here.alerts.clock_was_set()
        again.at_ms = clock.at  # timers use the monotonic clock, which wasn't set back
        clock.advance(2)
        assert (await here.tried(1)).next_try_at == clock.at + 1000


async def is_locked(*_: object, **__: object) -> None:
    raise StoreUnavailable("database is locked")


@pytest.mark.gate
@ONE_ENGINE
async def test_retry_is_rescheduled_when_the_clock_is_set_back(store: Store, clock: Clock, there: Receiver) -> None:
    there.script.append(status(500))
    async with alerting(store, clock, route(there)) as here:
        one = await tried_once(here)
        async with store.begin() as connection:  # as a delayed dispatcher would do
            await rows.make_pending(connection, one.id, clock.at + HOUR_MS)
        here.alerts._sender.wake()
        await here.rests()
        assert len(there.hits) == 1
        here.alerts.clock_was_set()
        assert (await here.tried(2)).state is DeliveryState.SENT


@pytest.mark.gate
async def test_recovery_is_never_sent_before_its_loss(store: Store, clock: Clock, there: Receiver) -> None:
    there.script.extend([status(500), status(500)])
    async with alerting(store, clock, route(there)) as here:
        await here.record(lost("a"), connected("a"))
        await here.tried(1)
        await here.rests()
        clock.advance(1)
        await here.tried(2)
        await until(lambda: 2 in clock.waits_s())
        clock.advance(2)
        await here.tried(4)
    assert [what for _, what in there.whats] == ["cluster.lost"] * 3 + ["cluster.recovered"]


@pytest.mark.gate
async def test_late_message_says_that_its_incident_is_over(store: Store, clock: Clock, there: Receiver) -> None:
    there.script.append(status(500))
    ops = route(there)
    with_title = WebhookSettings(there.url, template='{"title": {{ title | tojson }}}')
    async with alerting(store, clock, replace(ops, settings=with_title)) as here:
        await tried_once(here)
        await here.record(connected("a"))
        await here.rests()
        (incident,) = await here.alerts.incidents()
        (progress,) = (await here.alerts.read_delivery_progress([incident.id])).values()
        assert progress == DeliveryProgress(DeliveryState.PENDING, tried=True)  # the resolved notice waits for the loss
        clock.advance(20)
        await here.tried(3)
    titles = [hit.json()["title"] for hit in there.hits]
    assert titles == [
        "Critical: a is unreachable",
        "Already resolved: a is unreachable",
        "Resolved: a is connected again",
    ]


@pytest.mark.gate
async def test_recovered_receiver_gets_all_pending_messages_immediately(
    store: Store, clock: Clock, there: Receiver
) -> None:
    there.script.extend([status(500)] * 3)
    async with alerting(store, clock, route(there)) as here:
        await tried_once(here)
        clock.at += 500
        for _ in range(2):
            await here.alerts.actions.send_test("ops", "me")
        await here.tried(3)
        await until(lambda: 0.5 in clock.waits_s())
        clock.advance(0.5)
        await here.tried(6)
    assert [hit.json()["type"] for hit in there.hits[3:]] == ["cluster.lost", "test", "test"]


@pytest.mark.slow
@ONE_ENGINE
async def test_receiver_answering_429_is_retried_only_after_its_delay(
    store: Store, clock: Clock, there: Receiver
) -> None:
    there.script.extend([status(429), status(429)])
    async with alerting(store, clock, route(there)) as here:
        await tried_once(here)
        clock.at += 500
        await here.alerts.actions.send_test("ops", "me")
        await here.tried(2)
        await until(lambda: 0.5 in clock.waits_s())
        clock.advance(0.5)
        await here.tried(3)
        await until(lambda: 0.5 in clock.waits_s())
        assert len(there.hits) == 3


@pytest.mark.gate
async def test_pending_deliveries_survive_a_crash(store: Store, clock: Clock) -> None:
    port = free_port()
    async with alerting(store, clock, route(f"http://127.0.0.1:{port}/hook")) as here:
        await here.record(lost("a"))
        delivery = await here.tried(1)
        assert (delivery.last_error, delivery.last_status) == (
            f"can't connect to 127.0.0.1:{port}: connection refused. {advise_on_refused_connection('127.0.0.1').text}",
            None,
        )
    clock.at += 3_600_000
    async with receiver(port) as there, alerting(store, clock, route(there)) as here:
        assert here.alerts.delivery_stats.count_deliveries() == {"owed": 1, "sent": 0, "failed": 0, "dropped": 0}
        assert here.alerts.list_failing_routes() == ["ops"]
        assert (await here.tried(1)).tries == 2
        assert [hit.id for hit in there.hits] == [delivery.id]
        assert here.alerts.list_failing_routes() == []


@ONE_ENGINE
async def test_clock_set_back_a_day_does_not_delay_retries_a_day(store: Store, clock: Clock, there: Receiver) -> None:
    there.script.append(status(500))
    async with alerting(store, clock, route(there)) as here:
        await here.record(lost("a"))
        await here.tried(1)
        clock.at -= DAY_MS
        here.alerts._sender.wake()
        assert (await here.tried(2)).state is DeliveryState.SENT


@pytest.mark.gate
async def test_pending_deliveries_of_removed_routes_are_dropped_with_a_reason(
    store: Store, clock: Clock, there: Receiver
) -> None:
    there.otherwise = status(500)
    async with alerting(store, clock, route(there), route(there, "other")) as here:
        await here.record(lost("a"))
        await here.tried(2)
        here.alerts.reload((route(there, "other"),))
        await until(lambda: here.alerts.delivery_stats.count_deliveries()["dropped"] == 1)
        dropped = here.bus.heard["Delivery.changed!"][-1]
        assert (dropped.route, dropped.state) == ("ops", DeliveryState.DROPPED)
        assert dropped.last_error == "its route is no longer configured"
        assert here.alerts.list_failing_routes() == ["other"]
        assert here.alerts.delivery_stats.count_deliveries() == {"owed": 1, "sent": 0, "failed": 0, "dropped": 1}


@pytest.mark.gate
@ONE_ENGINE
async def test_pending_deliveries_use_the_new_url_after_a_reload(store: Store, clock: Clock, there: Receiver) -> None:
    async with alerting(store, clock, route(f"http://127.0.0.1:{free_port()}/")) as here:
        await tried_once(here)
        here.alerts.reload((route(there),))
        assert (await here.tried(2)).state is DeliveryState.SENT
