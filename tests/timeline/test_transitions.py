"""Transitions for lanes: the newest are read one by one, and older flapping is summed up."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.observations import T0, connected, lost, record, starting, suspended
from tests.support.fakes.bus import Bus
from tests.support.fakes.clock import Clock
from zkdash.common.events import State
from zkdash.store.queries import fetch
from zkdash.store.transitions import select_counts
from zkdash.timeline import transitions
from zkdash.timeline.events import Flapping
from zkdash.timeline.service import EventService

SLOT_MS = 100_000
UNTIL = T0 + transitions.SLOT_COUNT * SLOT_MS
NEWEST = (suspended("a", UNTIL - 3), lost("a", UNTIL - 2), connected("a", UNTIL - 1))


@pytest.fixture
async def read_after(store, monkeypatch):
    """A function that records observations, and returns the transitions of each cluster from T0 to UNTIL."""
    monkeypatch.setattr(transitions, "MAX_EXACT_TRANSITIONS", len(NEWEST))
    service = EventService(Bus("Event.recorded!"), store, now=Clock(T0).now)
    await service.start()

    async def read(*observations, clusters=("a",)):
        await record(service, *observations)
        counts = await store.read(fetch, select_counts(clusters, T0, UNTIL))
        return {name: found async for name, found in transitions.read_transitions(store, clusters, T0, UNTIL, counts)}

    yield read
    await service.stop()


def outage(at):
    """A second of SUSPENDED, and two of LOST."""
    return suspended("a", at), replace(lost("a", at + 1000), lasted_ms=1000), connected("a", at + 3000, lasted_ms=2000)


def list_times(found):
    return [transition.at for transition in found]


async def test_flapping_between_the_first_and_the_last_connection_of_a_slot_is_summed_up(read_after):
    before = connected("a", T0 - 1)
    first, *later = (outage(T0 + at) for at in (10_000, 20_000, 30_000, 40_000))
    calm_slot = (*outage(T0 + SLOT_MS + 10_000), *outage(T0 + SLOT_MS + 20_000))

    found = (await read_after(before, *first, *sum(later, ()), *calm_slot, *NEWEST))["a"]

    assert list_times(found) == list_times([before, *first, later[-1][-1], *calm_slot, *NEWEST])
    assert {transition.at: transition.flapping for transition in found if transition.flapping} == {
        first[-1].at: Flapping(
            trouble_ms_by_state={State.SUSPENDED: 3000, State.LOST: 6000},
            count_by_state={State.CONNECTED: 3, State.SUSPENDED: 3, State.LOST: 3},
        )
    }


async def test_slot_with_a_restart_is_not_summed_up(read_after):
    observations = (*outage(T0 + 10_000), *outage(T0 + 20_000), starting("a", T0 + 25_000), *outage(T0 + 30_000))

    found = (await read_after(*observations, *NEWEST))["a"]

    assert list_times(found) == list_times([*observations, *NEWEST])


async def test_calm_clusters_are_read_in_batches_with_their_last_earlier_transition(read_after, monkeypatch):
    monkeypatch.setattr(transitions, "_TRANSITIONS_PER_READ", 3)
    earlier = (starting("a", T0 - 2), connected("a", T0 - 1))

    found = await read_after(
        *earlier, lost("a", T0 + 1), lost("c", T0 + 2), lost("c", UNTIL + 1), clusters=["a", "b", "c"]
    )

    assert {name: list_times(each) for name, each in found.items()} == {"a": [T0 - 1, T0 + 1], "b": [], "c": [T0 + 2]}
