"""Lanes from recorded events, across restarts and clock jumps."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from tests.support.builders.observations import T0, connected, lost, record, starting, suspended
from tests.support.deadlines import patience_s
from tests.support.fakes.broken_store import failing_commits
from tests.support.fakes.bus import Bus
from tests.support.fakes.clock import Clock
from tests.support.until import until
from zkdash.common.events import Observation, State
from zkdash.store import Store
from zkdash.store import events as event_rows
from zkdash.store.rows import to_row
from zkdash.timeline.events import LaneSegment, to_event_row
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


async def test_lanes_have_gaps_while_zkdash_was_not_running(
    bus: Bus, store: Store, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.timeline.service._STOP_DEADLINE_S", patience_s())
    first = EventService(bus, store, now=clock.now, later=clock.later)
    await first.start()
    await record(first, starting("a", T0), connected("a", T0 + 10), connected("b", T0 + 10))
    clock.advance(5)  # a heartbeat is written
    await until(lambda: clock.timers)
    clock.advance(1)
    await first.stop()
    clock.advance(100)
    second = EventService(bus, store, now=clock.now, later=clock.later)
    await second.start()
    started = clock.now()
    (_, _, _, again, up) = [
        *(await first.find(after=0)),
        *await record(second, starting("a", started), connected("a", started + 20)),
    ]
    clock.advance(1000)
    lanes = await second.lanes(["a", "b", "c"], T0 + 5, clock.now() + 60_000)
    await second.stop()
    assert lanes["a"] == (
        LaneSegment(State.LOST, T0 + 5, T0 + 10, 1),
        LaneSegment(State.CONNECTED, T0 + 10, T0 + 6000, 2),
        LaneSegment(None, T0 + 6000, started),
        LaneSegment(State.LOST, started, started + 20, again.id),
        LaneSegment(State.CONNECTED, started + 20, clock.now(), up.id),
    )
    assert lanes["b"][1:] == (
        LaneSegment(State.CONNECTED, T0 + 10, T0 + 6000, 3),
        LaneSegment(None, T0 + 6000, clock.now()),
    )
    assert lanes["c"] == (LaneSegment(None, T0 + 5, clock.now()),)


async def test_lane_starts_with_the_last_state_before_its_range(service: EventService, clock: Clock) -> None:
    await record(service, starting("a"), connected("a", T0 + 1), connected("b", T0 + 1), suspended("b", T0 + 2))
    clock.advance(100_000)
    assert await service.lanes(["a", "b"], clock.now() - 1000, clock.now()) == {
        "a": (LaneSegment(State.CONNECTED, clock.now() - 1000, clock.now(), 2),),
        "b": (LaneSegment(State.SUSPENDED, clock.now() - 1000, clock.now(), 4),),
    }
    assert await service.lanes([], 0, clock.now()) == {}
    assert await service.lanes(["a"], clock.now(), T0) == {"a": ()}


async def test_lane_ignores_events_of_other_addresses(service: EventService, clock: Clock) -> None:
    def at(addresses: str, after_ms: int) -> Observation:
        return replace(starting("a", T0 + after_ms), subject=addresses)

    await record(service, at("zk1:2181, zk2:2181", 0), connected("a", T0 + 1), at("zk2:2181, zk3:2181", 10))
    clock.advance(1)
    assert (await service.lanes(["a"], T0, clock.now()))["a"][0].state is State.LOST
    (moved,) = await record(service, at("zk9:2181", 20))
    assert moved.reason == "zk9:2181 instead of zk2:2181, zk3:2181"
    await record(service, connected("a", T0 + 30), at("zk9:2181", 40))
    assert (await service.lanes(["a"], T0, clock.now()))["a"] == (
        LaneSegment(None, T0, T0 + 20),
        LaneSegment(State.LOST, T0 + 20, T0 + 30, moved.id),
        LaneSegment(State.CONNECTED, T0 + 30, T0 + 40, moved.id + 1),
        LaneSegment(State.LOST, T0 + 40, clock.now(), moved.id + 2),
    )


@pytest.mark.gate
async def test_lanes_end_at_the_last_record_while_log_is_unwritable(
    service: EventService, store: Store, clock: Clock
) -> None:
    await record(service, connected("a"))

    with failing_commits(store):
        service.record(lost("a"))
        await until(lambda: service.live_store.is_in_memory)
        clock.at += 60_000

        assert await service.lanes(["a"], T0, clock.now()) == {"a": (LaneSegment(None, T0, clock.now()),)}


async def test_lanes_are_valid_after_the_clock_was_set_back(service: EventService, clock: Clock) -> None:
    await record(service, connected("a"))
    clock.at -= 3_600_000
    await record(service, lost("a", clock.now()))
    clock.at += 1000
    lanes = await service.lanes(["a"], clock.now() - 2000, clock.now() + 2000)
    assert lanes["a"] == (
        LaneSegment(None, clock.now() - 2000, clock.now() - 1000),
        LaneSegment(State.LOST, clock.now() - 1000, clock.now(), 2),
    )


@pytest.mark.gate
async def test_lanes_of_thousands_of_events_are_complete(service: EventService, store: Store, clock: Clock) -> None:
    clusters = [f"cluster-{number}" for number in range(50)]
    await record(service, *(connected(name) for name in clusters))
    rows = [to_event_row(connected(clusters[n % 50], T0 - 5_000 + n), run_id=1, seq=1000 + n) for n in range(5_000)]
    async with store.begin() as connection:
        await event_rows.add(connection, rows, to_row(service._run))
    clock.at += 1000
    lanes = await service.lanes(clusters, T0 - 2000, T0 + 1000)
    assert set(lanes) == set(clusters)
    assert {lane[-1].state for lane in lanes.values()} == {State.CONNECTED}
    assert {lane[-1].end for lane in lanes.values()} == {T0 + 1000}
