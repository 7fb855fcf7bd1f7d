"""Read the changes of the servers that have failed. That costs about what a lane can show, however they flap."""

from __future__ import annotations

import json
import math
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from functools import cache
from typing import Any, NamedTuple

from sqlalchemy import CTE, BigInteger, ColumnElement, Select, Text, cast, func, literal_column, or_, select

from zkdash.store.queries import ItemAt, fetch, select_ids_for_each, to_parameter_table
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, server_changes

MAX_EXACT_CHANGES = 120
"""So many of a server's newest changes are always read."""
SLOT_COUNT = 48
"""Of older ones, only the first failure and the last changes in each of so many slots are."""
_ABSENT = ("down", "silent", "closes connections", "not reachable")
_FAILING = (*_ABSENT, "not serving", "read-only")

_change = server_changes.c


class FailedServers(NamedTuple):
    """The `changes` are sorted by time, and begin with each server's last one before the period."""

    changes: Sequence[Row]
    exact_since: dict[tuple[str, str], int]
    """By cluster and server: the time (UTC ms) up to which some of its changes were left out."""
    server_counts: Counter[str]
    """How many servers each cluster has ever had."""


class _Slot(NamedTuple):
    """The changes of one server with since < time <= until."""

    cluster: str
    server: str
    since: int
    until: int


async def find_failed_servers(
    connection: Connection, clusters: Collection[str], since: int, until: int
) -> FailedServers:
    """Return the changes of the servers that were failing at some time of a period, in clusters that have several."""
    servers = await fetch(connection, _select_servers(), {"clusters": json.dumps(list(clusters))})
    server_counts = Counter(row["cluster"] for row in servers)
    members = [
        _Slot(row["cluster"], row["server"], since, until) for row in servers if server_counts[row["cluster"]] > 1
    ]
    rows = await fetch(connection, _select_failures(), {"members": json.dumps(members)}) if members else []
    failed = [row for row in rows if row["has_failed"]]
    if not failed:
        return FailedServers((), {}, server_counts)

    exact_since = {(row["cluster"], row["server"]): row["cut_at"] for row in failed if row["cut_at"] is not None}
    whole_slots = [_Slot(row["cluster"], row["server"], row["cut_at"] or since, until) for row in failed]
    thinned_slots = [_Slot(row["cluster"], row["server"], since, since) for row in failed]
    for (cluster, server), cut_at in exact_since.items():
        thinned_slots += _split(_Slot(cluster, server, since, cut_at), math.ceil((until - since) / SLOT_COUNT))

    slots = {"whole": json.dumps(whole_slots), "thinned": json.dumps(thinned_slots)}
    return FailedServers(await fetch(connection, _select_changes(), slots), exact_since, server_counts)


def _split(slot: _Slot, length_ms: int) -> Iterator[_Slot]:
    """The edges are multiples of the length, so that they stay where they are while the period moves."""
    for start in range(slot.since - slot.since % length_ms, slot.until, length_ms):
        yield _Slot(slot.cluster, slot.server, max(start, slot.since), min(start + length_ms, slot.until))


@cache  # building them takes longer than running them
def _select_servers() -> Select[Any, Any]:
    """Jump through the index from each server to the next, and select its `cluster` and `server`."""
    clusters = to_parameter_table("clusters")
    lowest = select(func.min(_change.server)).correlate_except(server_changes)
    first = lowest.where(_change.cluster == clusters.c.value).scalar_subquery()
    found = select(cast(clusters.c.value, Text).label("cluster"), first.label("server")).cte("servers", recursive=True)
    following = lowest.where(_change.cluster == found.c.cluster, _change.server > found.c.server).scalar_subquery()
    found = found.union_all(select(found.c.cluster, following).where(found.c.server.is_not(None)))
    return select(found.c.cluster, found.c.server).where(found.c.server.is_not(None))


@cache
def _select_failures() -> Select[Any, Any, bool, Any]:
    """Select for the server of each slot whether it `has_failed`, and the `cut_at` before its newest changes."""
    slots = _to_slots("members")
    is_its = (_change.cluster == slots.c.cluster) & (_change.server == slots.c.server)
    last = select(_change.at).where(is_its).order_by(_change.at.desc()).limit(1).correlate(slots)
    first_state = last.with_only_columns(_change.now).where(_change.at <= slots.c.since)
    newest = last.where(_change.at > slots.c.since, _change.at <= slots.c.until)
    has_failed = or_(
        first_state.scalar_subquery().in_(_FAILING),
        newest.where(_change.now.in_(_FAILING)).scalar_subquery().is_not(None),  # for EXISTS, PostgreSQL reads all
    )
    cut_at = newest.offset(MAX_EXACT_CHANGES).scalar_subquery()
    return select(slots.c.cluster, slots.c.server, has_failed.label("has_failed"), cut_at.label("cut_at"))


@cache
def _select_changes() -> Select[Any]:
    whole, thinned = _to_slots("whole"), _to_slots("thinned")
    all_ids = select_ids_for_each(whole, _select_ids_in(whole).where(_change.at > whole.c.since))

    up_to_end = _select_ids_in(thinned).correlate(thinned).limit(1)
    in_slot = up_to_end.where(_change.at > thinned.c.since)
    few_ids = (
        in_slot.where(_change.now.in_(_ABSENT)).order_by(_change.at),
        in_slot.where(_change.was.in_(_FAILING)).order_by(_change.at.desc()),
        up_to_end.order_by(_change.at.desc()),
    )
    ids = all_ids.union_all(*(select(each.scalar_subquery()).select_from(thinned) for each in few_ids))
    return select(server_changes).where(_change.id.in_(ids)).order_by(_change.at, _change.id)


def _to_slots(parameter: str) -> CTE:
    slot = to_parameter_table(parameter).c.value
    types = (Text, Text, BigInteger, BigInteger)
    columns: list[ColumnElement[Any]] = [
        cast(ItemAt(slot, literal_column(str(index))), types[index]).label(name)
        for index, name in enumerate(_Slot._fields)
    ]
    return select(*columns).cte(f"{parameter}_slots")


def _select_ids_in(slots: CTE) -> Select[Any]:
    is_its = (_change.cluster == slots.c.cluster) & (_change.server == slots.c.server)
    return select(_change.id).where(is_its, _change.at <= slots.c.until)


async def find_leader_changes(connection: Connection, periods: Collection[tuple[str, int, int]]) -> list[Row]:
    """Return the changes to and from the leader's role in each (cluster, since, until), sorted by time."""
    is_about_leader = (_change.now == "leader") | (_change.was == "leader")
    is_in_period = or_(*((_change.cluster == name) & _change.at.between(start, end) for name, start, end in periods))
    return await fetch(connection, select(server_changes).where(is_in_period, is_about_leader).order_by(_change.at))
