"""Queries on the transitions of zkdash's sessions, from which lanes are drawn. Periods are since <= at < until."""

from __future__ import annotations

from collections.abc import Collection

from sqlalchemy import ColumnElement, Select, func, select, union_all

from zkdash.store.events import IS_TRANSITION, TRANSITION_COLUMNS, select_last_event_ids
from zkdash.store.queries import collect_numbers, fetch, is_among, select_ids_for_each, to_table
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, events

_SELECT_TRANSITIONS = select(*TRANSITION_COLUMNS, events.c.from_state, events.c.lasted_ms)


def _is_in_period(since: int, until: int) -> ColumnElement[bool]:
    return IS_TRANSITION & (events.c.at >= since) & (events.c.at < until)


def select_counts(clusters: Collection[str], since: int, until: int) -> Select[str, int]:
    """Select `cluster` and `count` for each cluster that has transitions."""
    query = select(events.c.cluster, func.count().label("count")).group_by(events.c.cluster)
    return query.where(events.c.cluster.in_(clusters), _is_in_period(since, until))


async def find(
    connection: Connection, clusters: Collection[str], since: int, until: int, *, last_before: int
) -> list[Row]:
    """Return the transitions in a period, and each cluster's last one before a time, in any order."""
    wanted = to_table(clusters)
    of_cluster = select(events.c.id).where(events.c.cluster == wanted.c.value, _is_in_period(since, until))
    id_queries = (
        select_last_event_ids(clusters, IS_TRANSITION, events.c.at < last_before),
        select_ids_for_each(wanted, of_cluster),
    )
    return await fetch(connection, union_all(*(_SELECT_TRANSITIONS.where(events.c.id.in_(ids)) for ids in id_queries)))


async def find_by_ids(connection: Connection, ids: Collection[int]) -> list[Row]:
    return await fetch(connection, _SELECT_TRANSITIONS.where(is_among(events.c.id, ids)))


async def find_start_of_newest(connection: Connection, cluster: str, count: int, until: int) -> int | None:
    """Return the time of the oldest of a cluster's newest transitions; None if it doesn't have so many."""
    query = select(events.c.at).where(events.c.cluster == cluster, _is_in_period(0, until)).order_by(events.c.at.desc())
    start: int | None = await connection.scalar(query.offset(count - 1).limit(1))
    return start


async def sum_up_slots(connection: Connection, cluster: str, since: int, until: int, slot_ms: int) -> list[Row]:
    """Return a row for each slot with transitions. The first slot begins at `since`.

    `ids` are all its transitions, for `parse_numbers`. The durations and counts are of the states that they ended.
    """
    is_connected = events.c.to_state == "CONNECTED"
    query = select(
        collect_numbers(events.c.id).label("ids"),
        func.min(events.c.id).filter(is_connected).label("first_connection_id"),
        func.max(events.c.id).filter(is_connected).label("last_connection_id"),
        func.count().filter(is_connected).label("connection_count"),
        func.count().filter(events.c.cause.in_(("starting", "stopped"))).label("restart_count"),
        (func.max(events.c.run_id) - func.min(events.c.run_id)).label("further_run_count"),
    )
    for state in ("SUSPENDED", "LOST"):
        has_ended_state = events.c.from_state == state
        query = query.add_columns(
            func.coalesce(func.sum(events.c.lasted_ms).filter(has_ended_state), 0).label(f"{state}_ms"),
            func.count().filter(has_ended_state).label(f"{state}_count"),
        )

    slot = (events.c.at - since) // slot_ms
    return await fetch(connection, query.where(events.c.cluster == cluster, _is_in_period(since, until)).group_by(slot))
