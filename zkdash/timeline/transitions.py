"""Read the transitions for lanes. A lane costs about what it can show, however often its cluster has flapped."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from zkdash.common.events import State
from zkdash.common.priority import in_slices
from zkdash.store import Store
from zkdash.store import transitions as transition_rows
from zkdash.store.queries import parse_numbers
from zkdash.store.rows import Row
from zkdash.store.schema import Connection
from zkdash.timeline.events import Flapping, Transition, transition_from_row

MAX_EXACT_TRANSITIONS = 640
"""So many of a cluster's newest transitions are always read."""
SLOT_COUNT = 360
"""The older ones are summed up in so many slots."""
_MIN_CONNECTIONS_TO_SUM_UP = 3
_TRANSITIONS_PER_READ = 1_000


async def read_transitions(
    store: Store, clusters: Collection[str], since: int, until: int, count_rows: Sequence[Row]
) -> AsyncIterator[tuple[str, list[Transition]]]:
    """Yield each cluster's last transition before a period and those in it, in order. Raises StoreUnavailable.

    `count_rows` are those of `store.transitions.select_counts`.
    """
    count_by_cluster = {row["cluster"]: row["count"] for row in count_rows}
    calm_counts = {}
    for cluster in clusters:
        if count_by_cluster.get(cluster, 0) > MAX_EXACT_TRANSITIONS:
            yield cluster, await store.read(_read_summed_up, cluster, since, until)
        else:
            calm_counts[cluster] = count_by_cluster.get(cluster, 0)

    async for batch in in_slices(_split_into_batches(calm_counts)):
        rows_by_cluster: dict[str, list[Row]] = {cluster: [] for cluster in batch}
        for row in await store.read(transition_rows.find, batch, since, until, last_before=since):
            rows_by_cluster[row["cluster"]].append(row)
        for cluster, rows in rows_by_cluster.items():
            yield cluster, _to_transitions(rows)


def _split_into_batches(count_by_cluster: Mapping[str, int]) -> Iterator[list[str]]:
    batch: list[str] = []
    total = 0
    for cluster, count in count_by_cluster.items():
        batch.append(cluster)
        total += count + 1
        if total >= _TRANSITIONS_PER_READ:
            yield batch
            batch = []
            total = 0
    if batch:
        yield batch


def _to_transitions(rows: Sequence[Row]) -> list[Transition]:
    return sorted(map(transition_from_row, rows), key=lambda transition: transition.event_id)


async def _read_summed_up(connection: Connection, cluster: str, since: int, until: int) -> list[Transition]:
    """In a slot with flapping, leave out what is between the first and the last connection."""
    exact_since = await transition_rows.find_start_of_newest(connection, cluster, MAX_EXACT_TRANSITIONS, until) or since
    slot_ms = math.ceil((until - since) / SLOT_COUNT)
    slots = await transition_rows.sum_up_slots(connection, cluster, since, exact_since, slot_ms)

    kept_ids_of_slots = [_choose_ids_to_keep(slot) for slot in slots]
    kept_rows = await transition_rows.find_by_ids(connection, [each for ids in kept_ids_of_slots for each in ids])
    row_by_id = {row["id"]: row for row in kept_rows}
    flapping_by_id = {}
    for slot, kept_ids in zip(slots, kept_ids_of_slots, strict=True):
        if _is_flapping(slot):
            outer_ids = (row_by_id.keys() & kept_ids) - {slot["last_connection_id"]}
            flapping_by_id[slot["first_connection_id"]] = _sum_up(slot, [row_by_id[each] for each in outer_ids])

    rows = await transition_rows.find(connection, [cluster], max(exact_since, since), until, last_before=since)
    return [
        replace(transition, flapping=flapping_by_id[transition.event_id])
        if transition.event_id in flapping_by_id
        else transition
        for transition in _to_transitions(kept_rows + rows)
    ]


def _is_flapping(slot: Row) -> bool:
    was_watched_throughout = slot["restart_count"] == 0 and slot["further_run_count"] == 0
    return bool(was_watched_throughout and slot["connection_count"] >= _MIN_CONNECTIONS_TO_SUM_UP)


def _choose_ids_to_keep(slot: Row) -> list[int]:
    ids = parse_numbers(slot["ids"])
    if not _is_flapping(slot):
        return ids
    first_id, last_id = slot["first_connection_id"], slot["last_connection_id"]
    return [event_id for event_id in ids if not first_id < event_id < last_id]


def _sum_up(slot: Row, outer_rows: Sequence[Row]) -> Flapping:
    """`outer_rows` are the slot's transitions that end a state before its first connection or after its last."""
    ms_by_state = {}
    count_by_state = {State.CONNECTED: slot["connection_count"] - 1}
    for state in (State.SUSPENDED, State.LOST):
        outer_ms = [row["lasted_ms"] or 0 for row in outer_rows if row["from_state"] == state]
        ms_by_state[state] = int(slot[f"{state}_ms"]) - sum(outer_ms)
        count_by_state[state] = slot[f"{state}_count"] - len(outer_ms)
    return Flapping(ms_by_state, count_by_state)
