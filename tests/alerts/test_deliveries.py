"""From an event to its receiver: no notification is lost or sent out of order, and its progress is visible."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from types import SimpleNamespace

import pytest
from sqlalchemy import text

from tests.support.builders.observations import T0, connected, lost, notice, starting, suspended
from tests.support.fakes.broken_store import away
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import Receiver, receiver, slow, status
from tests.support.services.alerting import alerting, route
from tests.support.services.past import rule
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from tests.support.website.site import Clusters
from zkdash.alerts.deliveries import Attempt, DeliveryKind, DeliveryState, MessageType, new_delivery
from zkdash.alerts.notifiers.http import HttpOptions
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.alerts.sender import MAX_CONCURRENT_PER_ROUTE
from zkdash.common.clock import format_iso_time
from zkdash.common.events import Cause, Diagnosis, State
from zkdash.common.spans import DAY_MS
from zkdash.config.clusters import ClusterConfig
from zkdash.config.store import StoreConfig
from zkdash.store import Store, prune
from zkdash.store import events as event_rows
from zkdash.store.deliveries import DeliveryFilter, find_by_ids, record_attempts
from zkdash.store.incidents import IncidentFilter
from zkdash.store.rows import to_row
from zkdash.store.workers import BATCH_SIZE
from zkdash.zookeeper.states import ConnectionStatus

pytestmark = pytest.mark.gate


@pytest.fixture
def clock() -> Clock:
    return Clock(T0)


@pytest.fixture
async def there() -> AsyncIterator[Receiver]:
    async with receiver() as one:
        yield one


async def test_loss_and_recovery_are_each_sent_once(store: Store, clock: Clock, there: Receiver) -> None:
    async with alerting(store, clock, route(there, secret=b"key")) as here:
        await here.record(starting("a"), connected("a"), suspended("a"))
        await here.record(lost("a", reason="refused"), notice("a", Cause.SESSION_EXPIRED))
        await here.tried(1)
        (incident,) = await here.alerts.incidents(IncidentFilter(is_open=True))
        assert (incident.cluster, incident.rule, incident.cause, incident.reason, incident.is_open) == (
            "a", "lost", Cause.SESSION_TIMEOUT, "refused", True
        )  # fmt: skip
        clock.at += 42_000
        await here.record(connected("a", clock.now()))
        await here.tried(2)
        assert await here.alerts.incidents(IncidentFilter(is_open=True)) == []
        (incident,) = await here.alerts.incidents()
        assert (incident.resolved_at, incident.resolved_event_id) == (clock.now(), 6)
        assert there.whats == [("a", "cluster.lost"), ("a", "cluster.recovered")]
        assert all(hit.is_signed_with(b"key") for hit in there.hits)
        assert there.hits[1].json()["data"]["lasted_ms"] == 42_000
        assert there.hits[1].json()["data"]["url"] == "https://zkdash.example/timeline/events/6"
        recovered, told = await here.alerts.deliveries()
        assert (told.id, recovered.id) == (there.hits[0].id, there.hits[1].id)
        assert (told.what, told.state, told.tries, told.last_status, told.sent_at) == (
            MessageType.LOST, DeliveryState.SENT, 1, 200, T0
        )  # fmt: skip
        assert await here.alerts.deliveries(DeliveryFilter(event=6)) == [recovered]
        assert len(await here.alerts.deliveries(DeliveryFilter(incidents=[incident.id]))) == 2
        assert await here.alerts.deliveries(DeliveryFilter(incidents=[99])) == []
        assert here.alerts.delivery_stats.count_deliveries() == {"owed": 0, "sent": 2, "failed": 0, "dropped": 0}
        assert here.changes()[:2] == [
            (MessageType.LOST, DeliveryState.PENDING, 0),
            (MessageType.LOST, DeliveryState.SENT, 1),
        ]


async def test_never_connected_cluster_notifies_once_across_restarts(
    store: Store, clock: Clock, there: Receiver
) -> None:
    for _ in range(2):
        async with alerting(store, clock, route(there)) as here:
            await here.record(starting("a"), notice("a", Cause.NEVER_CONNECTED), notice("a", Cause.AUTH_FAILED))
            await until(lambda: there.hits)
            await here.record(lost("a", cause=Cause.STOPPED))
            await here.rests()  # a delivery whose result isn't saved would be sent again
    async with alerting(store, clock, route(there)) as here:
        await here.record(connected("a"))
        await until(lambda: len(there.hits) == 2)
    assert there.whats == [("a", "cluster.lost"), ("a", "cluster.recovered")]


async def test_each_route_gets_only_what_it_is_configured_for(store: Store, clock: Clock, there: Receiver) -> None:
    routes = [
        route(there.url + "/all", "all"),
        route(there.url + "/lost", "lost", on=frozenset({"LOST"})),
        route(there.url + "/b", "only-b", clusters=("b*",)),
    ]
    async with alerting(store, clock, *routes) as here:
        await here.record(lost("a"), connected("a"))
        await here.tried(3)
        clock.advance(1)
        await here.record(lost("b1"))
        await here.tried(6)
    assert sorted((hit.path, hit.json()["data"]["cluster"], hit.json()["type"]) for hit in there.hits) == [
        ("/hook/all", "a", "cluster.lost"),
        ("/hook/all", "a", "cluster.recovered"),
        ("/hook/all", "b1", "cluster.lost"),
        ("/hook/b", "b1", "cluster.lost"),
        ("/hook/lost", "a", "cluster.lost"),
        ("/hook/lost", "b1", "cluster.lost"),
    ]


@ONE_ENGINE
async def test_message_says_what_the_configuration_says_about_the_cluster(
    store: Store, clock: Clock, there: Receiver
) -> None:
    runbook = "https://wiki.example.com/{cluster}"
    config = ClusterConfig("a", (("zk1", 2181),), label="Orders (DC 1)", runbook=runbook, owner="#payments")
    async with alerting(store, clock, route(there)) as here:
        here.bus.clusters = Clusters()
        session = ConnectionStatus(State.LOST, Cause.SESSION_TIMEOUT, diagnosis=Diagnosis.UNKNOWN_CA)
        here.bus.clusters.all["a"] = SimpleNamespace(config=config, status=session)
        await here.record(lost("a"))
        await here.tried(1)
        clock.advance(1)
        await here.record(lost("gone"))
        await here.tried(2)
    ours, others = sorted((hit.json()["data"] for hit in there.hits), key=lambda data: data["cluster"])
    assert (ours["label"], others["label"]) == ("Orders (DC 1)", "gone")
    assert "Owner: #payments\nRunbook: https://wiki.example.com/a" in ours["text"]
    assert "Next step: Set ca to" in ours["text"]
    assert "Owner" not in others["text"]


@pytest.mark.long
@ONE_ENGINE
async def test_slow_receiver_does_not_delay_others(store: Store, clock: Clock, there: Receiver) -> None:
    never = asyncio.Event()
    async with receiver() as sick:
        sick.otherwise = slow(never)
        patient = WebhookSettings(sick.url, connection=HttpOptions(timeout_s=600))
        async with alerting(store, clock, route(sick, "sick", settings=patient), route(there, "well")) as here:
            for number in range(40):
                await here.record(lost(f"cluster-{number}"))
                await until(lambda number=number: len(there.hits) == number + 1)
                clock.advance(5)
            await until(lambda: len(sick.hits) == MAX_CONCURRENT_PER_ROUTE)
            assert here.alerts.delivery_stats.count_deliveries()["owed"] >= 40 - MAX_CONCURRENT_PER_ROUTE
            never.set()
            await until(lambda: len(sick.hits) == 40)
            await here.tried(80)


async def test_incidents_of_removed_clusters_are_closed(store: Store, clock: Clock, there: Receiver) -> None:
    async with alerting(store, clock, route(there)) as here:
        await here.record(starting("gone"), connected("gone"), suspended("gone"), lost("gone"))
        await here.tried(1)
        clock.advance(1)
        await here.record(starting("kept"), connected("kept"), suspended("kept"), lost("kept"))
        await here.tried(2)
        here.alerts.watch_only(["kept"])
        await here.rests()
        assert [incident.cluster for incident in await here.alerts.incidents(IncidentFilter(is_open=True))] == ["kept"]
        (closed,) = [one for one in await here.alerts.incidents() if one.cluster == "gone"]
        assert (closed.resolved_at, closed.resolved_event_id) == (clock.now(), None)
        assert here.alerts.delivery_stats.count_deliveries()["owed"] == 0


@ONE_ENGINE
async def test_loss_that_was_over_before_a_takeover_is_sent_once_as_over(
    store: Store, clock: Clock, there: Receiver
) -> None:
    async with alerting(store, clock, route(there)) as here:
        await here.rests()
        await here.events.live_store.pause()  # as on a standby replica
        with away(store):
            here.events.record(lost("a"))
            here.events.record(lost("b"))
            await until(lambda: here.events.trouble)
            for number in range(BATCH_SIZE):  # so that the recovery is saved in a later transaction than the loss
                here.events.record(rule("c", f"r{number}", fires=False))
            here.events.record(connected("b", clock.at + 15_000))
            clock.advance(30)
        clock.advance(30)
        await until(lambda: len(here.bus.heard["Event.recorded!"]) == BATCH_SIZE + 3)
        await here.events.live_store.start()
        await here.tried(2)
        await here.rests()
        messages = {hit.json()["data"]["cluster"]: hit.json() for hit in there.hits}
        assert len(there.hits) == 2
        assert (messages["a"]["type"], messages["b"]["type"]) == ("cluster.lost", "cluster.recovered")
        assert not here.events.is_catching_up
        (incident,) = await here.alerts.incidents(IncidentFilter(clusters=("b",)))
        began, over = (format_iso_time(at)[11:19] for at in (incident.opened_at, incident.resolved_at or 0))
        when = f"from {began} to {over} UTC."
        assert f"{when}\nzkdash couldn't notify you earlier." in messages["b"]["data"]["text"]


@ONE_ENGINE
async def test_loss_that_was_over_but_not_yet_sent_is_sent_after_a_restart(
    store: Store, clock: Clock, there: Receiver
) -> None:
    async with alerting(store, clock, route(there)) as here:
        await here.record(lost("a"))
        await here.tried(1)
        await here.record(lost("b"), connected("b", clock.at))  # it waits for a second after the first message
        await here.rests()
        await here.stop()
        assert len(there.hits) == 1

        clock.advance(60)
        await here.start()
        await here.rests()
        await until(lambda: len(there.hits) == 2)
        message = there.hits[1].json()
        assert (message["type"], message["data"]["cluster"]) == ("cluster.recovered", "b")
        assert "zkdash couldn't notify you earlier." in message["data"]["text"]


@ONE_ENGINE
async def test_all_clear_that_comes_after_the_next_loss_says_so(store: Store, clock: Clock, there: Receiver) -> None:
    async with alerting(store, clock, route(there)) as here:
        await here.record(lost("a"), lost("b"))
        await here.tried(1)
        clock.advance(10)
        await here.record(connected("b", clock.at))
        await here.rests()
        clock.advance(10)
        await here.record(lost("b", clock.at))
        await until(lambda: len(there.hits) == 3 or clock.advance(1))
        titles = [hit.json()["data"]["title"] for hit in there.hits[1:]]
        assert titles == ["Recurred: b is unreachable again after recovering", "Critical: b is unreachable"]


async def test_request_is_stored_again_only_if_the_outcome_changes(store: Store, clock: Clock, there: Receiver) -> None:
    there.script += [status(502), status(502), status(503), status(503)]
    async with alerting(store, clock, route(there)) as here:
        await here.record(lost("a"))
        for tries in range(1, 5):
            await here.tried(tries)
            await here.wait(300)
        delivery = await here.tried(5)

        attempts = await here.alerts.attempts(delivery.id)

    assert {attempt.n: bool(attempt.request) for attempt in attempts} == {1: True, 2: False, 3: True, 4: False, 5: True}


async def test_delivery_is_not_retried_before_its_outcome_is_stored(
    store: Store, clock: Clock, there: Receiver
) -> None:
    answer = asyncio.Event()
    there.script.append(slow(answer))
    async with alerting(store, clock, route(there)) as here:
        await here.record(lost("a"))
        await until(lambda: there.hits)
        async with store.begin() as connection:
            await connection.execute(text("ALTER TABLE deliveries RENAME TO elsewhere"))
        answer.set()
        await until(lambda: here.events.live_store.is_in_memory)
        async with store.begin() as connection:
            await connection.execute(text("ALTER TABLE elsewhere RENAME TO deliveries"))
        await here.wait(10)
        assert not here.events.trouble
        assert (await here.tried(1)).state is DeliveryState.SENT
    assert len(there.hits) == 1


async def test_old_deliveries_are_deleted_unless_pending_or_open(store: Store, clock: Clock, there: Receiver) -> None:
    async with alerting(store, clock, route(there)) as here:
        here.bus.config = replace(here.bus.config, store=StoreConfig("", keep_events_days=4, keep_deliveries_days=2))
        await here.record(lost("done"), connected("done"))
        await here.tried(2)
        await here.rests()
        clock.advance(5)
        await here.record(lost("open"))
        await here.tried(3)
        await here.rests()
        clock.advance(5)
        there.otherwise = status(500)
        await here.record(lost("failing"))
        await here.tried(4)
        await here.rests()
        clock.at += 3 * DAY_MS
        await here.alerts._on_housekeeping("Application.housekeeping!")
        (kept,) = await here.alerts.deliveries()
        assert kept.cluster == "failing"
        assert here.alerts.delivery_stats.count_deliveries() == {"owed": 1, "sent": 0, "failed": 0, "dropped": 0}
        assert len(await here.alerts.incidents()) == 3
        clock.at += 2 * DAY_MS
        await here.alerts._on_housekeeping("Application.housekeeping!")
        await prune(store, clock.now() - 4 * DAY_MS, event_rows.prune, event_rows.prune_runs)
        assert {incident.cluster for incident in await here.alerts.incidents()} == {"open", "failing"}
        assert [event.cluster for event in await here.events.find(after=0)] == ["done", "open", "failing"]


async def test_result_of_a_delivery_that_a_restored_database_does_not_know_is_left_out(store: Store) -> None:
    sent = new_delivery(1, DeliveryKind.FIRING, "ops", "{}", T0, delivery_id="msg_gone")
    attempt = Attempt("msg_gone", 1, T0, 5, 204, "", "", "")
    await store.write(record_attempts, delivery_rows=[to_row(sent)], attempt_rows=[to_row(attempt)])
    assert await store.read(find_by_ids, ["msg_gone"]) == []
