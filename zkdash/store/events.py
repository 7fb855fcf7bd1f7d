"""Queries on events, and on the processes (runs) that recorded them."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import lru_cache
from typing import Any, TypedDict, Unpack, cast

from sqlalchemy import ColumnElement, Integer, bindparam, case, func, literal_column, select, text
from sqlalchemy.ext.asyncio import AsyncConnection
from sqlalchemy.sql import Select

from zkdash.store.queries import (
    Upsert,
    delete_first,
    execute_batch,
    fetch,
    fetch_one,
    select_distinct,
    to_table,
    update_rows,
)
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, conditions, deliveries, delivery_incidents, events, incidents, runs
from zkdash.store.teams import Teams, concerns_teams

# The key of PostgreSQL's advisory lock for assigning event ids. Any number works if all replicas use the same.
EVENT_LOCK_KEY = 7_264_737_001
# A literal instead of a parameter, so that the query planner can use the partial index.
IS_TRANSITION = events.c.kind == literal_column("'state'")


async def take_event_lock(connection: AsyncConnection) -> None:
    """Let one transaction at a time assign ids to events, so that they become visible in order.

    PostgreSQL assigns ids before the commit, and another process could commit a higher one first. A reader of
    "everything after id n" would then miss the lower one. SQLite only has one writer.
    """
    if connection.dialect.name == "postgresql":
        await connection.execute(text("SELECT pg_advisory_xact_lock(:key)"), {"key": EVENT_LOCK_KEY})


async def add(connection: Connection, rows: Sequence[Row], run: Row) -> list[int]:
    """Insert events in this order, and save the present state of their run. Returns their ids, which increase."""
    inserted, _ = await execute_batch(connection, Upsert(events, rows, returning="id"), Upsert(runs, [run]))
    return sorted(row["id"] for row in inserted)


async def link_notices_to_last_loss(connection: Connection, notice_ids: Collection[int]) -> dict[int, int]:
    """Link each notice to the last transition to LOST before it. Returns {notice id: transition id}."""
    earlier = events.alias("earlier")
    last_loss_id = (
        select(func.max(earlier.c.id))
        .where(
            earlier.c.cluster == events.c.cluster,
            earlier.c.kind == "state",
            earlier.c.to_state == "LOST",
            earlier.c.id < events.c.id,
        )
        .scalar_subquery()
    )
    notices = await update_rows(connection, events, events.c.id.in_(notice_ids), about=last_loss_id)
    return {notice["id"]: notice["about"] for notice in notices if notice["about"] is not None}


async def find_cluster_names(connection: Connection) -> list[str]:
    """Return the names of all clusters that have recorded events."""
    return list(await connection.scalars(select_distinct(events.c.cluster)))


async def find_notices_about(connection: Connection, event_id: int) -> list[Row]:
    """Return the notices that belong to the transition `event_id`, oldest first."""
    return await fetch(connection, select(events).where(events.c.about == event_id).order_by(events.c.id))


class EventFilter(TypedDict, total=False):
    """Which events to return: newest first, or with `after`, oldest first. The default `limit` is 200.

    For `ids`, `clusters`, `subjects` and `states` (those after transitions), None matches all and an empty collection
    nothing. `since` <= time < `until`, UTC ms. `before` and `after` are ids, exclusive.
    """

    ids: Collection[int] | None
    clusters: Collection[str] | None
    states: Collection[str] | None
    subjects: Collection[str] | None
    since: int | None
    until: int | None
    before: int | None
    after: int | None
    limit: int
    teams: Teams | None
    by_time: bool
    """Sort by time instead of id, oldest first. This reads only the period, however many events precede it."""


async def find(connection: Connection, **filters: Unpack[EventFilter]) -> list[Row]:
    """Return the events that match the filter."""
    values = {name: value for name, value in filters.items() if value is not None}
    is_by_time = bool(values.pop("by_time", False))
    values.pop("teams", None)
    is_concerned = concerns_teams(events, filters.get("teams"))
    has_lowest_id = bool(filters.get("since")) and "clusters" not in values
    parameters = {name: list(value) if isinstance(value, Collection) else value for name, value in values.items()}
    query = _build_search(
        frozenset(values) - {"limit"}, is_concerned, is_by_time=is_by_time, has_lowest_id=has_lowest_id
    )
    return await fetch(connection, query, {"limit": 200} | parameters)


_CONDITION_BY_FILTER = {
    "ids": events.c.id.in_(bindparam("ids", expanding=True)),
    "clusters": events.c.cluster.in_(bindparam("clusters", expanding=True)),
    "states": events.c.to_state.in_(bindparam("states", expanding=True)),
    "subjects": events.c.subject.in_(bindparam("subjects", expanding=True)),
    "since": events.c.at >= bindparam("since"),
    "until": events.c.at < bindparam("until"),
    "before": events.c.id < bindparam("before"),
    "after": events.c.id > bindparam("after"),
}


@lru_cache(maxsize=1024)  # building it takes longer than running it
def _build_search(
    filter_names: frozenset[str], is_concerned: ColumnElement[bool], *, is_by_time: bool, has_lowest_id: bool
) -> Select[Any]:
    conditions = [*(_CONDITION_BY_FILTER[name] for name in sorted(filter_names)), is_concerned]
    limit = bindparam("limit", type_=Integer)
    if is_by_time:
        return select(events).where(*conditions).order_by(events.c.at, events.c.id).limit(limit)
    if has_lowest_id:
        conditions.append(events.c.id >= _select_lowest_id_since(bindparam("since")))

    # The ids are chosen first, because the database may have to sort all events of the period.
    order = events.c.id.asc() if "after" in filter_names else events.c.id.desc()
    ids = select(events.c.id).where(*conditions).order_by(order).limit(limit).correlate(None)
    return select(events).where(events.c.id.in_(ids)).order_by(order)


def _select_lowest_id_since(since: ColumnElement[int]) -> ColumnElement[int]:
    """This ends a search by id at the start of its period. `+ 0` makes the database use the index of times."""
    return select(func.min(events.c.id + 0)).where(events.c.at >= since).correlate(None).scalar_subquery()


_SELECT_LAST_RUN: Select[Any] = (
    select(
        runs,
        select(func.coalesce(func.max(events.c.seq), 0))
        .where(events.c.run_id == runs.c.id)
        .scalar_subquery()
        .label("last_seq"),
        select(func.coalesce(func.max(events.c.id), 0)).scalar_subquery().label("newest_id"),
    )
    .order_by(runs.c.id.desc())
    .limit(1)
)
_REASON_OF_START = case((events.c.cause == "starting", events.c.reason), else_="").label("moved")
TRANSITION_COLUMNS = (
    events.c.id,
    events.c.run_id,
    events.c.cluster,
    events.c.at,
    events.c.cause,
    events.c.to_state,
    _REASON_OF_START,
)


def select_last_event_ids(
    clusters: Collection[str], *conditions: ColumnElement[bool], by_time: bool = True
) -> Select[Any]:
    """Select the id of each cluster's last event that meets the conditions: the latest, or the last recorded one."""
    # One index lookup per cluster instead of a scan of the whole table.
    cluster_names = to_table(clusters)
    order = [events.c.at.desc(), events.c.id.desc()] if by_time else [events.c.id.desc()]
    last_id = (
        select(events.c.id)
        .where(events.c.cluster == cluster_names.c.value, *conditions)
        .order_by(*order)
        .limit(1)
        .correlate(cluster_names)
        .scalar_subquery()
    )
    return select(last_id).select_from(cluster_names)


async def find_last_addresses(connection: Connection, clusters: Collection[str]) -> dict[str, str]:
    """Return the server addresses with which each cluster was last watched."""
    last_ids = select_last_event_ids(clusters, events.c.cause == "starting")
    rows = await connection.execute(select(events.c.cluster, events.c.subject).where(events.c.id.in_(last_ids)))
    return {cluster: addresses for cluster, addresses in rows}


async def were_replaced_without_session(
    connection: Connection, cluster: str, start_id: int, addresses: Collection[str]
) -> bool:
    """Return whether the addresses of a start event have been replaced, and zkdash never had a session with them."""
    is_transition = (events.c.cluster == cluster) & (events.c.kind == "state")
    is_move = is_transition & (events.c.cause == "starting") & (events.c.reason != "")
    next_move_id = await connection.scalar(select(func.min(events.c.id)).where(is_move, events.c.id > start_id))
    if next_move_id is None:
        return False
    last_move_id = await connection.scalar(select(func.max(events.c.id)).where(is_move, events.c.id <= start_id))

    # A transition names a server only if there was a session. It may be one that an SRV record has led to.
    was_at_these_addresses = (events.c.id > (last_move_id or 0)) | events.c.server.in_(addresses)
    sessions = select(events.c.id).where(
        is_transition, events.c.server.is_not(None), events.c.id < next_move_id, was_at_these_addresses
    )
    return await connection.scalar(sessions.limit(1)) is None


async def read_recorded_state(
    connection: Connection, clusters: Collection[str]
) -> tuple[Row | None, list[Row], list[Row]]:
    """Return the last run like `last_run`, and the last recorded transition and all conditions of each cluster."""
    last_ids = select_last_event_ids(clusters, events.c.kind == "state", by_time=False)
    transitions: Select[Any] = select(*TRANSITION_COLUMNS).where(events.c.id.in_(last_ids))
    select_conditions = select(conditions).where(conditions.c.cluster.in_(clusters))

    run_rows, transition_rows, condition_rows = await execute_batch(
        connection, _SELECT_LAST_RUN, transitions, select_conditions
    )
    return run_rows[0] if run_rows else None, transition_rows, condition_rows


async def find_notices_after(connection: Connection, transition_id_by_cluster: Mapping[str, int]) -> list[Row]:
    """Return the notices about these clusters that were recorded after the given event of each, in order."""
    if not transition_id_by_cluster:
        return []
    query = select(events).where(
        events.c.cluster.in_(transition_id_by_cluster),
        events.c.id > min(transition_id_by_cluster.values()),
        events.c.kind == "notice",
    )
    rows = await fetch(connection, query.order_by(events.c.id))
    return [row for row in rows if row["id"] > transition_id_by_cluster[row["cluster"]]]


async def find_application_events(connection: Connection, since: int) -> list[Row]:
    """Return the events of applications after a time (UTC ms), in order."""
    query = select(events).where(events.c.at > since, events.c.kind == "application")
    return await fetch(connection, query.order_by(events.c.id))


async def find_application_subjects(connection: Connection, cluster: str, since: int) -> list[str]:
    """Return the subjects of a cluster's events about applications after a time (UTC ms): "kafka /prod", "locks"."""
    is_about_application = (events.c.kind == "application") | events.c.rule.startswith("app-")
    query = (
        select(events.c.subject)
        .where(events.c.cluster == cluster, events.c.at > since, is_about_application)
        .distinct()
    )
    return [row["subject"] for row in await fetch(connection, query)]


_SKIP_LOST_IDS = text("""
    SELECT setval(pg_get_serial_sequence(name, 'id'), greatest(known, (SELECT max(id) FROM incidents)) + 1000)
    FROM unnest(ARRAY['events', 'incidents']) AS name, CAST(:known AS bigint) AS known
    WHERE known > (SELECT coalesce(max(id), 0) FROM events)
""")


async def skip_lost_ids(connection: Connection, last_seen_id: int) -> None:
    """Let ids continue after the event `last_seen_id` if PostgreSQL has lost it.

    Otherwise, open pages and readers of everything "after id n" would miss new events or mistake them for lost ones.
    Some more ids are skipped, because others may know events that this replica hasn't seen.
    """
    await connection.execute(_SKIP_LOST_IDS, {"known": last_seen_id})


async def prune(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` dispensable events older than `before`. Returns the number deleted."""
    return await delete_first(connection, events.c.at, events.c.at < before, is_dispensable(), limit=limit)


def is_dispensable() -> ColumnElement[bool]:
    """Return an SQL condition for events that aren't the last of their cluster, and that no alert refers to."""
    newer = events.alias("newer")
    newer_events = select(newer.c.id).where(newer.c.cluster == events.c.cluster, newer.c.id > events.c.id)
    its_incidents = select(incidents.c.id).where(
        (incidents.c.opened_event_id == events.c.id) | (incidents.c.resolved_event_id == events.c.id)
    )
    its_deliveries = select(deliveries.c.id).where(deliveries.c.event_id == events.c.id)
    its_links = select(delivery_incidents.c.delivery_id).where(delivery_incidents.c.event_id == events.c.id)

    is_unused = ~its_incidents.exists() & ~its_deliveries.exists() & ~its_links.exists()
    may_open_incident = events.c.id.in_(select(conditions.c.event_id))
    return newer_events.exists() & is_unused & ~may_open_incident


async def find_last_run(connection: Connection) -> Row | None:
    """Return the most recent process that recorded events, with the number of its last event and the newest event's id.

    These are `last_seq` and `newest_id`, or 0 if there is no event.
    """
    return await fetch_one(connection, _SELECT_LAST_RUN)


async def find_first_start_time(connection: Connection) -> int | None:
    """Return the time (UTC ms) when the first process started."""
    return cast(int | None, await connection.scalar(select(func.min(runs.c.started_at))))


def select_runs_alive_since(at: int) -> Select[Any]:
    """Select the processes that were still running at or after a given time."""
    return select(runs).where(runs.c.alive_at >= at).order_by(runs.c.id)


async def prune_runs(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` processes that ended before a time and have no events left. Returns the number deleted."""
    its_events = select(events.c.id).where(events.c.run_id == runs.c.id)
    return await delete_first(connection, runs.c.id, runs.c.alive_at < before, ~its_events.exists(), limit=limit)
