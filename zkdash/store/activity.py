"""Queries on events and on the changes of servers, for lists that have both. Times are UTC ms."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

from sqlalchemy import ColumnElement, Select, and_, func, or_, select

from zkdash.store.queries import build_conditions, execute_batch
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, events, server_changes
from zkdash.store.teams import Teams, concerns_teams

_event, _change = events.c, server_changes.c
_SERVING = ("leader", "follower", "observer", "standalone", "load-balancer")
_BEGAN_AT = func.coalesce(_change.since, _change.at)


@dataclass(frozen=True, slots=True)
class ActivityFilter:
    """Which records a list has. For `clusters`, `states` and `subjects`, None matches all."""

    clusters: Collection[str] | None = None
    states: Collection[str] | None = None
    subjects: Collection[str] | None = None
    only_elections: bool = False
    only_events: bool = False
    teams: Teams | None = None

    @property
    def has_events(self) -> bool:
        return not self.only_elections

    @property
    def has_rules(self) -> bool:
        return self.has_events and self.states is None and self.subjects is None

    @property
    def has_changes(self) -> bool:
        return self.only_elections or (self.has_rules and not self.only_events)


@dataclass(frozen=True, slots=True)
class Window:
    """The period `start` <= time < `end`, and how far around it records can affect what it lists.

    Those within `margin_ms` may be the same fact. What began within it may be recorded up to `delay_ms` later.
    """

    start: int
    end: int
    margin_ms: int
    delay_ms: int

    @property
    def wide_start(self) -> int:
        return self.start - self.margin_ms

    @property
    def wide_end(self) -> int:
        return self.end + self.margin_ms


async def find_start_of_newest(
    connection: Connection, filters: ActivityFilter, since: int, until: int, count: int
) -> int:
    """Return `since`, or a later time from which there are `count` events or `count` changes before `until`."""
    queries = []
    if filters.has_events:
        queries.append(select(_event.at).where(*_match_events(filters)))
    if filters.has_changes:
        queries.append(select(_change.at).where(*_match_changes(filters)))

    def select_oldest_time(query: Select[Any]) -> Select[Any]:
        at = query.selected_columns.at
        return query.where(at >= since, at < until).order_by(at.desc()).offset(count - 1).limit(1)

    result = await connection.execute(select(*(select_oldest_time(query).scalar_subquery() for query in queries)))
    return max((int(at) for at in result.one() if at is not None), default=since)


async def find_clusters(connection: Connection, filters: ActivityFilter, window: Window) -> tuple[set[str], list[Row]]:
    """Return the clusters with records in a window, and the rules that fired after it, perhaps for something in it."""
    last_at = window.end + window.delay_ms
    queries: dict[str, Select[Any]] = {}
    if filters.has_events:
        is_within = and_(_event.at >= window.start, _event.at < window.end)
        queries["events"] = select(_event.cluster).where(*_match_events(filters), is_within).distinct()
    if filters.has_changes:
        is_within = and_(_change.at >= window.start, _change.at < last_at, window.end > _BEGAN_AT)
        queries["changes"] = select(_change.cluster).where(*_match_changes(filters), is_within).distinct()
    if filters.has_rules:
        queries["later"] = select(_event.cluster, _event.at, _event.reason, _event.reason_phrases).where(
            *_match_events(filters), _event.cause == "firing", _event.at >= window.end, _event.at <= last_at
        )

    rows_by_name = dict(zip(queries, await execute_batch(connection, *queries.values()), strict=True))
    later_rows = rows_by_name.pop("later", [])
    return {row["cluster"] for rows in rows_by_name.values() for row in rows}, later_rows


async def find_records(connection: Connection, filters: ActivityFilter, window: Window) -> tuple[list[Row], list[Row]]:
    """Return the events and the changes that decide what a window lists, each in order."""
    queries: dict[str, Select[Any]] = {}
    if filters.has_events:
        within = select(events).where(*_match_events(filters), _event.at >= window.start, _event.at < window.end)
        queries["events"] = _unite(within, _select_rule_events_around(filters, window)) if filters.has_rules else within
    if filters.has_changes:
        earlier = [_select_earlier_leaders(filters, window)]
        if not filters.only_elections:
            earlier.append(_select_states_before_gaps(filters, window))
        queries["changes"] = _unite(_select_changes_around(filters, window), *earlier)

    rows_by_name = dict(zip(queries, await execute_batch(connection, *queries.values()), strict=True))
    return (
        sorted(rows_by_name.get("events", ()), key=lambda row: int(row["id"])),
        sorted(rows_by_name.get("changes", ()), key=lambda row: (int(row["at"]), int(row["id"]))),
    )


def _unite(first: Select[Any], *others: Select[Any]) -> Select[Any]:
    """Select the rows of all in one query, because an open page repeats it every few seconds."""
    return select(first.union_all(*others).subquery())


def _match_events(filters: ActivityFilter) -> list[ColumnElement[bool]]:
    return build_conditions(
        (filters.clusters, _event.cluster.in_),
        (filters.states, _event.to_state.in_),
        (filters.subjects, _event.subject.in_),
        (filters.teams or None, lambda teams: concerns_teams(events, teams)),
    )


def _match_changes(filters: ActivityFilter) -> list[ColumnElement[bool]]:
    conditions = build_conditions((filters.clusters, _change.cluster.in_))
    return [*conditions, _change.now == "leader"] if filters.only_elections else conditions


def _select_rule_events_around(filters: ActivityFilter, window: Window) -> Select[Any]:
    """Select what rules recorded near a window, and later. Of earlier ones, only those that fire again in it count."""
    again = events.alias("again")
    fires_again = select(again.c.id).where(
        *(again.c[name] == _event[name] for name in ("cluster", "rule", "subject", "cause")),
        again.c.at >= window.wide_start,
        again.c.at < window.wide_end,
    )
    is_near = and_(_event.at >= window.wide_start, _event.at < window.wide_end)
    return select(events).where(
        *_match_events(filters),
        _event.kind == "rule",
        _event.at >= window.wide_start - window.delay_ms,
        _event.at < window.wide_end + window.delay_ms,
        or_(_event.at < window.start, _event.at >= window.end),
        or_(is_near, and_(_event.cause == "firing", or_(_event.at >= window.end, fires_again.exists()))),
    )


def _select_changes_around(filters: ActivityFilter, window: Window) -> Select[Any]:
    """Select the changes in and near a window. For elections, only those of a server near its changes to a leader."""
    is_around = and_(
        _change.at >= window.wide_start, _change.at < window.wide_end + window.delay_ms, window.wide_end > _BEGAN_AT
    )
    query = select(server_changes).where(*_match_changes(filters), is_around)
    if not filters.only_elections:
        return query

    leader = query.subquery("leader")
    is_near_leader = and_(
        _change.cluster == leader.c.cluster,
        _change.server == leader.c.server,
        _change.at.between(leader.c.at - window.margin_ms, leader.c.at + window.margin_ms),
    )
    return select(server_changes).join(leader, is_near_leader).where(is_around).distinct()


def _select_states_before_gaps(filters: ActivityFilter, window: Window) -> Select[Any]:
    """For each server whose monitoring starts in a window, select its last change before that, unless it served."""
    started = (
        select(_change.cluster, _change.server)
        .where(*_match_changes(filters), _change.was.is_(None))
        .where(_change.at >= window.wide_start, _change.at < window.wide_end)
        .subquery("started")
    )
    earlier = server_changes.alias("before_gap")
    is_its = and_(earlier.c.cluster == started.c.cluster, earlier.c.server == started.c.server)
    last = select(earlier.c.id).where(is_its, earlier.c.at < window.wide_start).order_by(earlier.c.at.desc()).limit(1)
    last_ids = select(last.correlate(started).scalar_subquery()).select_from(started)
    return select(server_changes).where(_change.id.in_(last_ids), _change.now.not_in(_SERVING))


def _select_earlier_leaders(filters: ActivityFilter, window: Window) -> Select[Any]:
    """For each server that leads in a window, select its last change to a leader before that, and its cluster's."""
    leader = (
        select(_change.cluster, _change.server)
        .where(*_match_changes(filters), _change.now == "leader")
        .where(_change.at >= window.wide_start, _change.at < window.wide_end + window.delay_ms)
        .distinct()
        .subquery("leader")
    )
    earlier = server_changes.alias("earlier")
    last_of_cluster = (
        select(earlier.c.id)
        .where(earlier.c.cluster == leader.c.cluster, earlier.c.now == "leader", earlier.c.at < window.wide_start)
        .order_by(earlier.c.at.desc())
        .limit(1)
        .correlate(leader)
    )
    last_of_server = last_of_cluster.where(earlier.c.server == leader.c.server)
    of_cluster, of_server = (
        select(query.scalar_subquery()).select_from(leader) for query in (last_of_cluster, last_of_server)
    )
    return select(server_changes).where(_change.id.in_(of_cluster.union(of_server)))
