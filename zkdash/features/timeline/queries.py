"""Count what happened to a cluster in a time range, in one batch. Times are UTC ms."""

from collections.abc import Collection, Sequence
from functools import cache, lru_cache
from typing import Any, NamedTuple

import orjson
from sqlalchemy import (
    BigInteger,
    ColumnElement,
    Integer,
    Select,
    Text,
    bindparam,
    case,
    func,
    literal,
    or_,
    select,
    text,
    union_all,
)

from zkdash.store.periods import SharedRows, is_shared
from zkdash.store.queries import fetch, fetch_together, select_distinct, split_by_end
from zkdash.store.rows import Row
from zkdash.store.schema import (
    IS_ROLE_CHANGE,
    IS_SILENCE,
    Connection,
    incidents,
    losses,
    outages,
    probed_servers,
    server_changes,
)
from zkdash.store.server_history import select_last_state_changes

_CLUSTER = bindparam("cluster", type_=Text)
_SINCE, _UNTIL = bindparam("since", type_=BigInteger), bindparam("until", type_=BigInteger)
_CHANGES_UNTIL = bindparam("changes_until", type_=BigInteger)
_ID_LIMIT = literal(2**32, BigInteger)
_SELECT_STORED_SERVERS = select(probed_servers).where(probed_servers.c.cluster == _CLUSTER)
_change = server_changes.c


class RangeRows(NamedTuple):
    records: list[Row]
    """The longest of each group of similar records, with their `number`, and whether they `ended_before` the range."""
    last_changes: list[Row]
    """That of each server before the range."""
    role_changes: list[Row]
    """The newest ones to and from the role of the leader or the only server."""
    stops: list[Row]
    """Each `server` that the cluster has had. Its `now` is "down" if it went down in the range."""
    silences: list[Row]
    """The `server` and `now` of those that fell silent."""
    losses: list[Row]
    """The `number` of sessions of each `kind`, and the `last_id` of their rows."""
    stored_servers: list[Row]
    """Like those of `HistoryService.find_servers`."""
    slowness: list[Row]
    """A single row if one of the `slowness_rules` may have fired."""


class RangeQuery(NamedTuple):
    cluster: str
    since: int
    until: int
    now: int
    records_since: int
    changes_until: int
    max_changes: int
    alerts_until: int
    slowness_rules: tuple[str, ...]


async def read_range(connection: Connection, query: RangeQuery, shared: Sequence[SharedRows]) -> RangeRows:
    """`shared` are the rows of other clusters that are also about this one."""
    statements = (
        _select_longest_records(),
        select_last_state_changes(),
        _select_role_changes(),
        _select_stops(),
        _select_silences(),
        _select_loss_counts(_to_hashable(shared)),
        _SELECT_STORED_SERVERS,
        _select_any_alert(query.slowness_rules, tuple(name for each in shared for name in each.clusters)),
    )
    return RangeRows(*await fetch_together(connection, *statements, **query._asdict()))


@cache  # building them takes longer than running them
def _select_longest_records() -> Select[Any]:
    alike = outages.c["impact", "rule", "name", "fault", "mark", "is_planned", "is_own_fault"]
    end = func.coalesce(outages.c.ended_at, bindparam("now", type_=BigInteger))
    is_counted = ~outages.c.is_continuation | (outages.c.started_at <= _SINCE)
    candidates = select(
        outages.c.id,
        *alike,
        case((end > outages.c.started_at, end - outages.c.started_at), else_=0).label("duration_ms"),
        (end <= _SINCE).label("ended_before"),
        case((is_counted, 1), else_=0).label("weight"),
    ).where(outages.c.cluster == _CLUSTER, outages.c.started_at < _UNTIL, outages.c.impact != "app-unavailable")
    found = union_all(*split_by_end(candidates, outages.c.ended_at, bindparam("records_since", type_=BigInteger)))
    rows = found.subquery()

    duration_and_id = rows.c.duration_ms // 100 * _ID_LIMIT + rows.c.id  # so that its maximum names the longest
    groups = select(
        (func.max(duration_and_id) % _ID_LIMIT).label("id"),
        func.sum(rows.c.weight).label("number"),
        rows.c.ended_before,
    )
    longest = groups.group_by(rows.c.ended_before, *(rows.c[column.name] for column in alike)).subquery()
    return select(outages, *longest.c["number", "ended_before"]).join(longest, longest.c.id == outages.c.id)


@cache
def _select_role_changes() -> Select[Any]:
    is_in_range = (_change.at > _SINCE) & (_change.at <= _CHANGES_UNTIL)
    query = select(server_changes).where(_change.cluster == _CLUSTER, is_in_range, text(f"({IS_ROLE_CHANGE})"))
    return query.order_by(_change.at.desc()).limit(bindparam("max_changes", type_=Integer))


@cache
def _select_stops() -> Select[Any]:
    servers = select_distinct(_change.server, _change.cluster == _CLUSTER).subquery()
    stops = select(_change.now).where(*_match_changes(), _change.server == servers.c.value, _change.now == "down")
    return select(servers.c.value.label("server"), stops.limit(1).scalar_subquery().label("now"))


@cache
def _select_silences() -> Select[Any]:
    return select(_change.server, _change.now).where(*_match_changes(), text(IS_SILENCE)).distinct()


def _match_changes() -> list[ColumnElement[bool]]:
    """A server only counts as silent after two probes, so its row may be later than the range."""
    began_at = func.coalesce(_change.since, _change.at)
    return [_change.cluster == _CLUSTER, _change.at > _SINCE, _change.at <= _CHANGES_UNTIL, began_at <= _UNTIL]


@lru_cache(maxsize=64)
def _select_any_alert(rules: tuple[str, ...], neighbours: tuple[str, ...]) -> Select[Any]:
    query = select(incidents.c.id).where(
        or_(incidents.c.cluster == _CLUSTER, *(incidents.c.cluster == name for name in neighbours)),
        or_(*(incidents.c.rule == rule for rule in rules)),
        incidents.c.severity != "info",
        incidents.c.opened_at < bindparam("alerts_until", type_=BigInteger),
    )
    return select(union_all(*split_by_end(query, incidents.c.resolved_at, _SINCE)).subquery()).limit(1)


@lru_cache(maxsize=64)
def _select_loss_counts(shared: tuple[SharedRows, ...]) -> Select[Any]:
    counts = func.sum(losses.c.number).label("number"), func.max(losses.c.id).label("last_id")
    return select(losses.c.kind, *counts).where(*_match_losses(shared)).group_by(losses.c.kind)


async def find_losses_below(
    connection: Connection, query: RangeQuery, shared: Sequence[SharedRows], *, paths: Collection[str], limit: int
) -> list[Row]:
    """Return the `kind` and `sessions` of the newest losses that may have had znodes below these absolute paths."""
    starts_of_json = (orjson.dumps(path).decode().removesuffix('"') for path in paths)
    has_path = or_(*(losses.c.sessions.contains(start, autoescape=True) for start in starts_of_json))
    statement = select(*losses.c["kind", "sessions"]).where(*_match_losses(shared), has_path)
    return await fetch(connection, statement.order_by(losses.c.last.desc()).limit(limit), query._asdict())


def _match_losses(shared: Sequence[SharedRows]) -> list[ColumnElement[bool]]:
    is_own = losses.c.cluster == _CLUSTER
    is_in_range = [losses.c.last >= _SINCE, losses.c.first < _UNTIL]
    if not shared:
        return [is_own, *is_in_range]
    return [is_own | is_shared(shared, start=losses.c.first, end=losses.c.last), *is_in_range]


def _to_hashable(shared: Sequence[SharedRows]) -> tuple[SharedRows, ...]:
    return tuple(each._replace(clusters=tuple(each.clusters)) for each in shared)
