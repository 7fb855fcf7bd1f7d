"""The event log: ordered, complete, written in few transactions, and kept while the store fails."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from sqlalchemy import event as sqlalchemy_event
from sqlalchemy import text

from tests.support.builders.observations import T0, connected, lost, notice, record, starting, suspended
from tests.support.deadlines import patience_s
from tests.support.fakes.bus import Bus
from tests.support.fakes.clock import Clock
from tests.support.services.stores import ONE_ENGINE, PostgreSQL
from tests.support.until import until
from zkdash.common import priority
from zkdash.common.events import Cause, EventKind, State
from zkdash.common.spans import DAY_MS
from zkdash.config.store import StoreConfig
from zkdash.store import Store
from zkdash.store import events as event_rows
from zkdash.store.errors import StoreUnavailable
from zkdash.store.retention import Retention
from zkdash.store.schema import Connection
from zkdash.timeline.events import Event
from zkdash.timeline.service import EventService


@pytest.fixture
def clock() -> Clock:
    return Clock(T0)


@pytest.fixture
async def bus() -> Bus:
    return Bus("Event.recorded!", "History.trouble!")


@pytest.fixture
async def service(bus: Bus, store: Store, clock: Clock) -> AsyncIterator[EventService]:
    service = EventService(bus, store, now=clock.now, later=clock.later)
    await service.start()
    yield service
    await service.stop()


@asynccontextmanager
async def broken(store: Store) -> AsyncIterator[None]:
    """Remove the store's tables for a while."""
    async with store.begin() as connection:
        await connection.execute(text("ALTER TABLE events RENAME TO elsewhere"))
    yield
    async with store.begin() as connection:
        await connection.execute(text("ALTER TABLE elsewhere RENAME TO events"))


@pytest.mark.gate
async def test_observations_are_recorded_and_published_after_the_commit(service: EventService, bus: Bus) -> None:
    bus.observe(starting("a"))
    bus.observe(connected("a"))
    bus.observe(suspended("a"))
    bus.observe(lost("a"))
    bus.observe(notice("a", Cause.SESSION_EXPIRED))
    await until(lambda: len(bus.heard["Event.recorded!"]) == 5)
    recorded = bus.heard["Event.recorded!"]
    assert await service.find() == recorded[::-1]
    assert [event.id for event in recorded] == sorted({event.id for event in recorded})
    assert recorded[1] == Event(
        id=recorded[1].id,
        cluster="a",
        at=T0,
        kind=EventKind.STATE,
        cause=Cause.CONNECTED,
        from_state=State.LOST,
        to_state=State.CONNECTED,
        session_id=-2,
        server="127.0.0.1:2181",
        lasted_ms=100,
    )


@pytest.mark.gate
async def test_notice_refers_to_the_last_loss_of_its_cluster(service: EventService) -> None:
    first, other, second, late = await record(
        service, lost("a"), lost("b"), lost("a"), notice("a", Cause.SESSION_EXPIRED)
    )
    assert late.about == second.id
    assert await service.find_notices_about(second.id) == [late]
    assert await service.find_notices_about(first.id) == []
    assert (await service.get(late.id), await service.get(99_999)) == (late, None)
    (later,) = await record(service, notice("b", Cause.NEVER_CONNECTED))
    assert later.about == other.id


@pytest.mark.gate
async def test_events_are_found_by_cluster_state_time_and_id(service: EventService) -> None:
    a1, b1, a2, a3 = await record(
        service, starting("a", T0), starting("b", T0 + 1), connected("a", T0 + 2), suspended("a", T0 + 3)
    )
    assert await service.find(clusters=["a"]) == [a3, a2, a1]
    assert await service.find(clusters=[]) == []
    assert await service.find(states=[State.LOST]) == [b1, a1]
    assert await service.find(since=T0 + 1, until=T0 + 3) == [a2, b1]
    assert await service.find(before=a2.id) == [b1, a1]
    assert await service.find(after=a1.id, limit=2) == [b1, a2]
    assert await service.find(limit=1) == [a3]


@pytest.mark.realtime
@pytest.mark.usefixtures("quick_loop")  # the slowest step takes 11 ms
async def test_two_hundred_simultaneous_losses_need_few_transactions(service: EventService, store: Store) -> None:
    commits: list[object] = []
    engine = store._recorder or store._writer
    assert engine is not None
    sqlalchemy_event.listen(engine.sync_engine, "commit", commits.append)
    events = await record(service, *(lost(f"cluster-{number}") for number in range(200)))
    assert [event.cluster for event in events] == [f"cluster-{number}" for number in range(200)]
    assert len(commits) <= 3


@pytest.mark.gate
@pytest.mark.slow
async def test_consequence_is_written_in_the_transaction_of_its_event(service: EventService, store: Store) -> None:
    async def mark(connection: Connection, events: Sequence[Event]) -> None:
        for event in events:
            await connection.execute(text("UPDATE events SET reason = 'marked' WHERE id = :id"), {"id": event.id})

    service.consequences.append(mark)
    (event,) = await record(service, lost("a"))
    found = await service.get(event.id)
    assert found is not None
    assert found.reason == "marked"


@pytest.mark.gate
async def test_transaction_that_delays_a_loss_gets_the_right_of_way(service, monkeypatch):
    monkeypatch.setattr(priority, "ALERTS", priority.RightOfWay())
    monkeypatch.setattr(priority, "MAX_URGENT_S", math.inf)
    holds_others_back = []

    async def lose_another_cluster(_connection, events):
        if events[0].cluster == "a":
            holds_others_back.append(priority.ALERTS.holds_others_back)
            service.record(lost("b"))
            holds_others_back.append(priority.ALERTS.holds_others_back)

    service.consequences.append(lose_another_cluster)
    service.record(suspended("a"))
    await until(lambda: service.newest_id == 2)

    assert holds_others_back == [False, True]
    await until(lambda: not priority.ALERTS.holds_others_back)


@pytest.mark.gate
async def test_events_are_kept_while_the_store_fails(
    service: EventService, bus: Bus, store: Store, clock: Clock
) -> None:
    async with broken(store):
        service.record(lost("a"))
        await until(lambda: service.live_store.is_in_memory and not service._writer.waiting)
        service.record(connected("a"))
        service.record(lost("b"))
        assert service.trouble.startswith("The history hasn't been writable since 2025-06-15T15:06:40.000Z: ")
        assert service.trouble.endswith("Waiting in memory: 3.")
    assert bus.heard["Event.recorded!"] == []
    clock.advance(5)
    await until(lambda: len(bus.heard["Event.recorded!"]) == 3)
    assert [event.cluster for event in await service.find(after=0)] == ["a", "a", "b"]
    assert service.trouble == ""
    assert len(bus.heard["History.trouble!"]) == 2


@pytest.mark.gate
@pytest.mark.parametrize("store_url", ["postgresql"], indirect=True)
async def test_writing_continues_after_the_store_drops_its_connections(
    service: EventService, store: Store, postgresql: PostgreSQL
) -> None:
    await record(service, lost("a"))
    database = store.where.split()[3]
    end = f"SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = '{database}'"  # noqa: S608 - our own name of a database
    await asyncio.to_thread(postgresql.psql, end)
    await record(service, lost("b"))
    assert [event.cluster for event in await service.find(after=0)] == ["a", "b"]


@ONE_ENGINE
async def test_trouble_is_known_before_a_write_fails(
    service: EventService, store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Store, "is_sqlite", False)  # a replica notices while it renews its lease
    assert not service.trouble
    store.is_unavailable = True
    assert service.trouble == f"{store.where} can't be reached."


@pytest.mark.gate
async def test_unconfirmed_commit_is_not_written_twice(
    service: EventService, store: Store, bus: Bus, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    begin = store.begin
    answers = [StoreUnavailable("the line broke after the commit")]

    @asynccontextmanager
    async def doubtful(**options: bool) -> AsyncIterator[Connection]:
        async with begin(**options) as connection:
            yield connection
        if answers:
            raise answers.pop()

    monkeypatch.setattr(store, "begin", doubtful)
    service.record(lost("a"))
    service.record(lost("b"))
    await until(lambda: service.live_store.is_in_memory and not service._writer.waiting)
    service.record(lost("c"))
    clock.advance(1)
    await until(lambda: len(bus.heard["Event.recorded!"]) == 3)
    assert [event.cluster for event in await service.find(after=0)] == ["a", "b", "c"]
    assert [event.cluster for event in bus.heard["Event.recorded!"]] == ["a", "b", "c"]


@pytest.mark.gate
@pytest.mark.parametrize("clusters", [["a", "bad", "c"], ["bad", "c"]])
async def test_failing_consequence_does_not_block_events_or_other_consequences(
    service: EventService, caplog: pytest.LogCaptureFixture, clusters: list[str]
) -> None:
    seen: list[str] = []

    async def fail(connection: Connection, events: Sequence[Event]) -> None:
        for event in events:
            if event.cluster == "bad":
                raise ZeroDivisionError
            seen.append(event.cluster)

    service.consequences.append(fail)
    await record(service, *map(lost, clusters))

    assert [event.cluster for event in await service.find(after=0)] == clusters
    assert set(seen) == set(clusters) - {"bad"}
    assert "Failed to save an event with its alerts" in caplog.text


@pytest.mark.gate
async def test_any_reason_text_can_be_stored(service: EventService) -> None:
    odd = replace(lost("a", reason="\0 \ud800 <script> 🦓" + "x" * 10_000), session_id=2**64 - 2, server="\0:1")
    (event,) = await record(service, odd)
    assert event == await service.get(event.id)
    assert event.session_id == -2
    assert event.reason.startswith("\ufffd ? <script> 🦓x")


@pytest.mark.gate
@pytest.mark.slow
async def test_waiting_events_are_written_on_shutdown(
    bus: Bus, store: Store, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.timeline.service._STOP_DEADLINE_S", patience_s())
    service = EventService(bus, store, now=clock.now, later=clock.later)
    await service.start()
    for number in range(1000):
        service.record(lost(f"cluster-{number}"))
    await service.stop()
    assert len(await service.find(limit=2000)) == 1000
    async with store.connect() as connection:
        assert await connection.scalar(text("SELECT stopped_at FROM runs")) == clock.now()


@pytest.mark.gate
async def test_failing_store_does_not_delay_the_exit(
    bus: Bus, store: Store, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("zkdash.timeline.service._STOP_DEADLINE_S", 0.1)
    service = EventService(bus, store)
    await service.start()
    async with broken(store):
        service.record(lost("a"))
        await until(lambda: service.live_store.is_in_memory and not service._writer.waiting)
        await service.stop()
    assert "the last entries couldn't be saved" in caplog.text


# Housekeeping


@pytest.mark.gate
async def test_old_events_are_deleted_except_the_last_of_each_cluster(
    service: EventService, bus: Bus, clock: Clock, store: Store
) -> None:
    bus.config = replace(bus.config, store=StoreConfig("", keep_events_days=2))
    retention = Retention(bus, store, lambda: bus.config, now=clock.now)
    retention.add(event_rows.prune, days=lambda config: config.store.keep_events_days)
    old, last_of_a, last_of_b, young = await record(
        service, lost("b", T0 - 9 * DAY_MS), lost("a", T0 - 8 * DAY_MS), lost("b", T0 - 7 * DAY_MS), connected("c")
    )
    await retention._on_housekeeping("Application.housekeeping!")
    assert await service.find(after=0) == [last_of_a, last_of_b, young]
    assert await service.get(old.id) is None


@pytest.mark.gate
async def test_ids_are_never_reused(service: EventService, bus: Bus, store: Store) -> None:
    (first,) = await record(service, lost("a"))
    async with store.begin() as connection:
        await connection.execute(text("DELETE FROM events"))
    (second,) = await record(service, lost("a"))
    assert second.id > first.id


@pytest.mark.gate
@pytest.mark.parametrize("store_url", [pytest.param("postgresql", marks=pytest.mark.postgresql)], indirect=True)
async def test_replica_that_started_after_the_last_one_died_records_what_it_saw_before_it_took_over(
    bus: Bus, store: Store, clock: Clock
) -> None:
    service = EventService(bus, store, now=clock.now, later=clock.later)
    await service.become_standby()
    service.record(replace(connected("a"), at=T0 - 20))
    service.record(replace(lost("a"), at=T0 - 10))

    await service.start_recording(was_standby=False)
    await until(lambda: len(bus.heard["Event.recorded!"]) == 2)
    assert [event.to_state for event in await service.find()] == [State.LOST, State.CONNECTED]
    await service.stop()


@pytest.mark.gate
@pytest.mark.postgresql
async def test_replica_that_records_again_compares_the_log_with_the_present(postgresql: PostgreSQL) -> None:
    url = postgresql.new_database()
    stores = Store(url), Store(url)
    first, second = (EventService(Bus("Event.recorded!"), store) for store in stores)
    for store in stores:
        await store.open()
    await first.start()
    now = first._now()
    for service in (second, first):
        await service.become_standby() if service is second else None
        service.record(replace(connected("a"), at=now))
    await until(lambda: first.newest_id)
    await first.become_standby()
    await second.start_recording(was_standby=True)
    await record(second, replace(lost("a"), at=now + 10))  # only this one has lost the cluster
    await second.become_standby()
    (again,) = await first.start_recording(was_standby=True)
    assert (again.from_state, again.to_state) == (State.LOST, State.CONNECTED)
    await until(lambda: len(first._bus.heard["Event.recorded!"]) == 2)
    assert [event.to_state for event in await first.find()] == [State.CONNECTED, State.LOST, State.CONNECTED]
    for service, store in zip((first, second), stores, strict=True):
        await service.stop()
        await store.close()


@pytest.mark.gate
async def test_events_after_a_commit_share_the_next_one_in_order(service: EventService, bus: Bus) -> None:
    transactions: list[list[str]] = []

    async def look(_connection: Connection, events: Sequence[Event]) -> None:
        transactions.append([event.cluster for event in events])

    service.consequences.append(look)
    bus.observe(starting("c0"))
    await until(lambda: len(bus.heard["Event.recorded!"]) == 1)
    for number in range(1, 6):
        bus.observe(starting(f"c{number}"))
        await asyncio.sleep(0)
    await until(lambda: len(bus.heard["Event.recorded!"]) == 6)
    assert [cluster for each in transactions for cluster in each] == [f"c{number}" for number in range(6)]
    assert transactions[0] == ["c0"]
    assert len(transactions) < 6
