"""Queries on outages, and on the periods in which zkdash watched clusters or was blind."""

from __future__ import annotations

import enum
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from sqlalchemy import ColumnElement, Table, delete, false, func, or_, select

from zkdash.store.periods import ClusterPeriod, find_overlapping
from zkdash.store.queries import build_conditions, delete_first, fetch, insert_into, update_rows
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, blind_periods, incidents, outage_progress, outages, runs, watch_periods


class OutageKind(enum.StrEnum):
    """What a record turned out to be. Only DOWNTIME is called an outage."""

    DOWNTIME = "downtime"
    DISCONNECT = "disconnect"
    OWN_FAULT = "own-fault"


_HAS_IMPACT = outages.c.impact != "none"
_IS_OF_KIND = {
    OutageKind.DOWNTIME: _HAS_IMPACT & ~outages.c.is_own_fault,
    OutageKind.DISCONNECT: ~_HAS_IMPACT,
    OutageKind.OWN_FAULT: _HAS_IMPACT & outages.c.is_own_fault,
}


@dataclass(frozen=True, slots=True)
class OutageFilter:
    """Which records to return; None matches all. They overlap [since, until] (UTC ms). `before` is an id."""

    clusters: Collection[str] | None = None
    since: int | None = None
    until: int | None = None
    before: int | None = None
    event_id: int | None = None
    kinds: Collection[OutageKind] = (OutageKind.DOWNTIME,)


def _to_conditions(filters: OutageFilter) -> list[ColumnElement[bool]]:
    return build_conditions(
        (filters.clusters, outages.c.cluster.in_),
        (filters.since, lambda since: _lasts_until(outages, since)),
        (filters.until, lambda until: outages.c.started_at <= until),
        (filters.before, lambda before: outages.c.id < before),
        (filters.event_id, lambda event_id: outages.c.event_id == event_id),
        (filters.kinds, lambda kinds: or_(false(), *(_IS_OF_KIND[kind] for kind in kinds))),
    )


def _lasts_until(table: Table, at: int) -> ColumnElement[bool]:
    return table.c.ended_at.is_(None) | (table.c.ended_at >= at)


async def find(connection: Connection, filters: OutageFilter, limit: int) -> list[Row]:
    """Return the records that match the filter, highest id first."""
    query = select(outages).where(*_to_conditions(filters)).order_by(outages.c.id.desc()).limit(limit)
    return await fetch(connection, query)


async def find_latest_in_turns(connection: Connection, filters: OutageFilter, limit: int) -> list[Row]:
    """Choose the ongoing records, then the latest of each cluster, the second latest, and so on. In any order."""
    turn = func.row_number().over(partition_by=outages.c.cluster, order_by=outages.c.id.desc()).label("turn")
    has_ended = outages.c.ended_at.is_not(None).label("has_ended")
    ranked = select(outages.c.id, has_ended, turn).where(*_to_conditions(filters)).subquery()
    chosen = select(ranked.c.id).order_by(ranked.c.has_ended, ranked.c.turn, ranked.c.id.desc()).limit(limit)
    return await fetch(connection, select(outages).where(outages.c.id.in_(chosen)))


async def find_during(connection: Connection, periods: Sequence[ClusterPeriod]) -> list[Row]:
    return await find_overlapping(connection, periods, start=outages.c.started_at, end=outages.c.ended_at)


async def count_by_cluster(connection: Connection, filters: OutageFilter) -> dict[str, int]:
    query = select(outages.c.cluster, func.count()).where(*_to_conditions(filters)).group_by(outages.c.cluster)
    return {cluster: count for cluster, count in await connection.execute(query)}


async def find_periods(connection: Connection, filters: OutageFilter) -> list[Row]:
    """Return only the columns that the uptime needs."""
    columns = outages.c["cluster", "started_at", "ended_at", "is_own_fault", "fault"]
    return await fetch(connection, select(*columns).where(*_to_conditions(filters)))


async def find_watch_periods(connection: Connection, clusters: Collection[str], since: int) -> list[Row]:
    """Return the periods that lasted until `since` or haven't been closed, in order."""
    query = select(watch_periods).where(watch_periods.c.cluster.in_(clusters), _lasts_until(watch_periods, since))
    return await fetch(connection, query.order_by(watch_periods.c.event_id))


async def find_blind_periods(connection: Connection, since: int) -> list[Row]:
    return await fetch(connection, select(blind_periods).where(blind_periods.c.ended_at >= since))


async def find_runs(connection: Connection, ids: Collection[int]) -> list[Row]:
    return await fetch(connection, select(runs).where(runs.c.id.in_(ids)))


# Deriving and correcting the records


async def find_ongoing(connection: Connection) -> list[Row]:
    return await fetch(connection, select(outages).where(outages.c.ended_at.is_(None)))


async def find_open_watch_periods(connection: Connection, clusters: Collection[str]) -> list[Row]:
    query = select(watch_periods).where(watch_periods.c.cluster.in_(clusters), watch_periods.c.ended_at.is_(None))
    return await fetch(connection, query)


async def find_closing_times(connection: Connection, reason: str) -> dict[str, list[int]]:
    """Return when alerts were closed for this reason, and not by an event: cluster -> times (UTC ms), in order."""
    query = (
        select(incidents.c.cluster, incidents.c.resolved_at)
        .where(incidents.c.resolved_event_id.is_(None), incidents.c.resolved_why == reason)
        .distinct()
    )
    times_by_cluster: dict[str, list[int]] = {}
    for cluster, at in sorted(await connection.execute(query)):
        times_by_cluster.setdefault(cluster, []).append(at)
    return times_by_cluster


async def find_due_for_review(connection: Connection, now: int, limit: int) -> list[Row]:
    query = select(outages).where(outages.c.review_at <= now).order_by(outages.c.review_at.desc()).limit(limit)
    return await fetch(connection, query)


async def update_if_unchanged(connection: Connection, row: Row, values: Mapping[str, object]) -> None:
    await update_rows(connection, outages, outages.c.id == row["id"], outages.c.revision == row["revision"], **values)


async def find_changed_clusters(connection: Connection, after_revision: int) -> set[str]:
    return set(await connection.scalars(select(outages.c.cluster).where(outages.c.revision > after_revision)))


async def save_next_progress(connection: Connection, progress: Row) -> bool:
    """Save the progress if its revision follows the stored one. Returns False if another replica was faster."""
    is_next = outage_progress.c.revision == progress["revision"] - 1
    statement = insert_into(connection, outage_progress).values(id=1, **progress)
    statement = statement.on_conflict_do_update(index_elements=["id"], set_=progress, where=is_next)
    return bool(await fetch(connection, statement.returning(outage_progress.c.id)))


async def prune(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` records that ended before a time, and all such periods. Returns the number of records."""
    await connection.execute(delete(watch_periods).where(watch_periods.c.ended_at < before))
    await connection.execute(delete(blind_periods).where(blind_periods.c.ended_at < before))
    return await delete_first(connection, outages.c.ended_at, outages.c.ended_at < before, limit=limit)
