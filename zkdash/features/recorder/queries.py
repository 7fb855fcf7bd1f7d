"""Queries on recorded znode changes, and on gaps: the times when a subtree wasn't watched."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TypedDict, Unpack

from sqlalchemy import delete, func, insert, select, update
from sqlalchemy.sql import ColumnElement

from zkdash.store.events import take_event_lock
from zkdash.store.queries import build_conditions, delete_first, fetch, fetch_one, find_row, insert_into
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, recorder_gaps, recorder_positions, znode_changes

ROW_BYTES = 250
"""The estimated size of a row without its value, including its share of the indexes."""
_MAX_PATHS_PER_QUERY = 500
_c, _gap = znode_changes.c, recorder_gaps.c
_OF_ACL = _c.operation == "acl"
"""Changes of a znode's ACL. Their value is the ACL, and they don't describe the znode's data."""
_OF_DATA = _c.operation.not_in(("acl", "children"))
"""Changes that record a znode's data, or that it was deleted."""


async def add(connection: Connection, rows: Sequence[Row]) -> None:
    """Insert changes in this order, except those that another replica has already recorded."""
    await take_event_lock(connection)
    deleted = {(row["cluster"], row["path"]) for row in rows if row["operation"] == "delete"}
    new = await _without_repeated_deletions(connection, rows, deleted) if deleted else rows
    if new:
        await connection.execute(insert_into(connection, znode_changes).on_conflict_do_nothing(), new)


async def _without_repeated_deletions(
    connection: Connection, rows: Sequence[Row], deleted: Collection[tuple[str, str]]
) -> list[Row]:
    """Return the rows without deletions of znodes that are already recorded as deleted.

    Comparing zxids isn't enough, because the zxid of a deletion is often unknown.
    """
    gone, known = set(), set()
    for cluster in {cluster for cluster, _ in deleted}:
        names = [path for of, path in deleted if of == cluster]
        last = await find_last_changes(connection, cluster, names)
        gone |= {(cluster, row["path"]) for row in last if row["operation"] == "delete"}
        zxids = {row["zxid"] for row in rows if (cluster, row["path"]) in gone} - {None}
        there = select(_c.path, _c.zxid).where(_c.cluster == cluster, _c.zxid.in_(zxids))
        known |= {(cluster, path, zxid) for path, zxid in await connection.execute(there)}
    new = []
    for row in rows:
        key = row["cluster"], row["path"]
        if row["operation"] == "delete" and key in gone:
            continue
        if (*key, row["zxid"]) not in known:
            gone.discard(key)
        new.append(row)
    return new


def _is_within(path: str) -> ColumnElement[bool]:
    """Return a condition that matches a znode and its subtree. It doesn't use LIKE, which ignores case in SQLite."""
    if path == "/":
        return _c.path != ""
    return (_c.path == path) | (func.substr(_c.path, 1, len(path) + 1) == f"{path}/")


async def find_last_changes(
    connection: Connection,
    cluster: str,
    paths: Collection[str] | None = None,
    *,
    below: str = "/",
    at: int | None = None,
) -> list[Row]:
    """Return the last data change of each znode, optionally as of a time (UTC ms), sorted by path."""
    rows: list[Row] = []
    path_list = list(paths or ())
    for start in range(0, max(len(path_list), 1), _MAX_PATHS_PER_QUERY):
        last = select(func.max(_c.id)).where(_c.cluster == cluster, _is_within(below), _OF_DATA).group_by(_c.path)
        if paths is not None:
            last = last.where(_c.path.in_(path_list[start : start + _MAX_PATHS_PER_QUERY]))
        if at is not None:
            last = last.where(_c.at <= at)
        query = select(znode_changes).where(_c.id.in_(last)).order_by(_c.path)
        rows += await fetch(connection, query)
    return rows


async def find_counted_parents(connection: Connection, cluster: str, path: str, at: int) -> list[str]:
    """Return the znodes whose children, as of `at` (UTC ms), were only counted and not recorded individually.

    This covers the subtree of `path` and its parent. The children are known again once their parent was deleted, or was
    read again after a gap.
    """
    later = znode_changes.alias("later")
    same_znode = (later.c.cluster == _c.cluster, later.c.path == _c.path, later.c.id > _c.id)
    deleted = select(later.c.id).where(*same_znode, later.c.operation == "delete", later.c.at <= at)
    over = (_gap.path == "/") | (func.substr(_c.path + "/", 1, func.length(_gap.path) + 1) == _gap.path + "/")
    read = select(_gap.id).where(_gap.cluster == _c.cluster, over, _gap.until >= _c.at, _gap.until <= at)
    left = _c.since.is_(None) & (_c.at <= at) & ~deleted.exists() & ~read.exists()
    short_lived = (_c.since <= at) & (_c.at > at)
    here = _is_within(path) | (_c.path == (path.rpartition("/")[0] or "/"))
    query = select(_c.path).distinct().where(_c.cluster == cluster, _c.operation == "children", here)
    return list((await connection.execute(query.where(left | short_lived).order_by(_c.path))).scalars())


async def find_existing(connection: Connection, cluster: str, below: str) -> list[Row]:
    """Return the last data change of each znode that exists, without its value."""
    last = select(func.max(_c.id)).where(_c.cluster == cluster, _is_within(below), _OF_DATA).group_by(_c.path)
    columns = (_c.path, _c.zxid, _c.version, _c.owner, _c.size)
    query = select(*columns).where(_c.id.in_(last), _c.operation != "delete")
    return await fetch(connection, query)


async def find_newest_zxid(connection: Connection, cluster: str, below: str = "/") -> int:
    """Return the highest recorded zxid in a subtree, or 0 if nothing was recorded."""
    return await connection.scalar(select(func.max(_c.zxid)).where(_c.cluster == cluster, _is_within(below))) or 0


class ChangeFilter(TypedDict, total=False):
    """Which changes to return, newest first: those of a subtree, or with `alone`, of one znode.

    `client` is the beginning of an address, and `session` a signed id. `since` <= time < `until`, UTC ms. `before` is
    an id. The default `limit` is 100.
    """

    path: str
    alone: bool
    client: str
    session: int | None
    operations: Collection[str]
    since: int | None
    until: int | None
    before: int | None
    limit: int


async def find(connection: Connection, cluster: str, **filters: Unpack[ChangeFilter]) -> list[Row]:
    """Return the changes of a cluster's znodes that match the filter."""
    path = filters.get("path", "/")
    conditions = build_conditions(
        (filters.get("client") or None, lambda client: func.substr(_c.client, 1, len(client)) == client),
        (filters.get("session"), lambda session: _c.session == session),
        (filters.get("operations") or None, _c.operation.in_),
        (filters.get("since"), lambda since: _c.at >= since),
        (filters.get("until"), lambda until: _c.at < until),
        (filters.get("before"), lambda before: _c.id < before),
    )
    here = _c.path == path if filters.get("alone") else _is_within(path)
    query = select(znode_changes).where(_c.cluster == cluster, here, *conditions)
    return await fetch(connection, query.order_by(_c.id.desc()).limit(filters.get("limit", 100)))


async def count_writes(connection: Connection, cluster: str, since: int, most: int) -> list[tuple[str, str, str, int]]:
    """Return (client, path, operation, number of writes) since a time (UTC ms), from the last `most` changes."""
    last = select(znode_changes).where(_c.cluster == cluster).order_by(_c.id.desc()).limit(most).subquery().c
    total = func.sum(last.writes)
    query = select(last.client, last.path, last.operation, total).where(last.at >= since, last.operation != "seen")
    rows = await connection.execute(query.group_by(last.client, last.path, last.operation))
    return [(client, path, operation, int(number)) for client, path, operation, number in rows]


async def find_previous(connection: Connection, ids: Collection[int]) -> dict[int, Row]:
    """Return {id: previous change of the same znode}: the previous ACL change for an ACL change, else the previous data
    change.
    """
    earlier = znode_changes.alias("earlier")
    last = (
        select(func.max(earlier.c.id))
        .where(earlier.c.cluster == _c.cluster, earlier.c.path == _c.path, earlier.c.id < _c.id)
        .where((earlier.c.operation == "acl") == _OF_ACL, earlier.c.operation != "children")
        .scalar_subquery()
    )
    pairs = {id: before for id, before in await connection.execute(select(_c.id, last).where(_c.id.in_(ids)))}
    rows = await fetch(connection, select(znode_changes).where(_c.id.in_(set(pairs.values()) - {None})))
    by_id = {row["id"]: row for row in rows}
    return {id: by_id[before] for id, before in pairs.items() if before in by_id}


async def estimate_size(connection: Connection) -> int:
    """Return the estimated total size of all recorded changes, in bytes."""
    query = select(func.count(), func.coalesce(func.sum(func.length(_c.value)), 0)).select_from(znode_changes)
    count, size = (await connection.execute(query)).one()
    return int(count) * ROW_BYTES + int(size)


async def prune(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` changes that were superseded before a time, and older deletions. Returns the number deleted.

    The last change of each existing znode is kept. The cluster's initial gaps are extended over the time for which the
    history is now incomplete.
    """
    newer = znode_changes.alias("newer")
    left = (_c.operation == "children") & _c.since.is_(None)  # such children may still exist
    left_again = (newer.c.operation == "delete") | ((newer.c.operation == "children") & newer.c.since.is_(None))
    of_kind = ((newer.c.operation == "acl") == _OF_ACL) & (newer.c.operation != "children")
    same_znode = (
        newer.c.cluster == _c.cluster,
        newer.c.path == _c.path,
        newer.c.id > _c.id,
        (left & left_again) | ((_c.operation != "children") & of_kind),
    )
    superseded = select(newer.c.id).where(*same_znode, newer.c.at < before).exists()
    short_lived = (_c.operation == "children") & _c.since.is_not(None)
    old = select(_c.id).where(_c.at < before, superseded | short_lived | _c.operation.in_(("delete", "acl")))
    ids = list((await connection.execute(old.order_by(_c.id).limit(limit))).scalars())
    if not ids:
        return 0
    next_at = select(func.min(newer.c.at)).where(*same_znode).scalar_subquery()
    known_since = select(_c.cluster, func.max(func.coalesce(next_at, _c.at))).where(_c.id.in_(ids)).group_by(_c.cluster)
    for cluster, at in (await connection.execute(known_since)).all():
        beginnings = (_gap.cluster == cluster, _gap.since == 0, _gap.until < at)
        await connection.execute(update(recorder_gaps).where(*beginnings).values(until=at))
    return (await connection.execute(delete(znode_changes).where(_c.id.in_(ids)))).rowcount


async def forget_values(connection: Connection, limit: int) -> int:
    """Delete the `limit` oldest znode values but keep their change records. Returns the number deleted."""
    old = select(_c.id).where(_c.value.is_not(None)).order_by(_c.id).limit(limit)
    unknown = {"value": None, "size": None, "hash": ""}
    return (await connection.execute(update(znode_changes).where(_c.id.in_(old)).values(unknown))).rowcount


# Gaps


async def open_gap(connection: Connection, cluster: str, path: str, since: int) -> None:
    """Record that a subtree hasn't been watched since the given time, unless such a gap is already open."""
    here = (_gap.cluster == cluster, _gap.path == path, _gap.until.is_(None), (_gap.since > 0) == (since > 0))
    if await connection.scalar(select(_gap.id).where(*here).limit(1)) is None:
        await connection.execute(insert(recorder_gaps).values(cluster=cluster, path=path, since=since))


async def close_gaps(connection: Connection, cluster: str, path: str, until: int, *, whole: bool = True) -> None:
    """Record that a subtree has been watched since `until`. Its initial gap is only closed if `whole` is true."""
    here = [_gap.cluster == cluster, _gap.path == path, _gap.until.is_(None)]
    if not whole:
        here.append(_gap.since > 0)
    await connection.execute(update(recorder_gaps).where(*here).values(until=until))


async def find_last_gap(connection: Connection, cluster: str, path: str) -> Row | None:
    """Return the last gap of a recorded subtree; None if it has never been recorded."""
    query = select(recorder_gaps).where(_gap.cluster == cluster, _gap.path == path).order_by(_gap.id.desc()).limit(1)
    return await fetch_one(connection, query)


async def gaps(connection: Connection, cluster: str, since: int, until: int) -> list[Row]:
    """Return the gaps that overlap a time range, newest first. A gap from 0 is the time before recording."""
    within = (_gap.cluster == cluster, _gap.since < until, _gap.until.is_(None) | (_gap.until > since))
    query = select(recorder_gaps).where(*within).order_by(_gap.since.desc(), _gap.id.desc())
    return await fetch(connection, query)


async def forget_gap(connection: Connection, cluster: str, path: str) -> None:
    """Delete the open gap of a subtree, because no changes were missed."""
    here = (_gap.cluster == cluster, _gap.path == path, _gap.until.is_(None), _gap.since > 0)
    await connection.execute(delete(recorder_gaps).where(*here))


async def prune_gaps(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` gaps that ended before `before`, except initial gaps. Returns the number deleted."""
    return await delete_first(connection, _gap.id, _gap.until < before, _gap.since > 0, limit=limit)


# Positions of recorders that listen to an ensemble


async def find_position(connection: Connection, cluster: str) -> Row | None:
    """Return the last transaction that was recorded by listening to the ensemble.

    None if the cluster was never recorded that way, or has been recorded with watches since.
    """
    return await find_row(connection, recorder_positions, cluster=cluster)


async def set_position(connection: Connection, cluster: str, paths: str, zxid: int, at: int) -> None:
    await forget_position(connection, cluster)
    await connection.execute(insert(recorder_positions).values(cluster=cluster, paths=paths, zxid=zxid, at=at))


async def forget_position(connection: Connection, cluster: str) -> None:
    await connection.execute(delete(recorder_positions).where(recorder_positions.c.cluster == cluster))
