"""Queries on recorded znode changes, and on gaps: the times when a subtree wasn't watched."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import groupby
from typing import Any, NamedTuple, TypedDict, Unpack

from sqlalchemy import delete, false, func, insert, or_, select, update
from sqlalchemy.exc import DBAPIError
from sqlalchemy.sql import ColumnElement, Select

from zkdash.common.storable import fit_key, is_long_key
from zkdash.features.recorder.changes import NO_ZXID
from zkdash.store.errors import is_too_large
from zkdash.store.events import take_event_lock
from zkdash.store.queries import build_conditions, delete_first, fetch, fetch_one, find_row, insert_into
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, recorder_gaps, recorder_positions, znode_changes
from zkdash.zookeeper import paths

INITIAL_GAP_START = 0
"""The start of a subtree's initial gap, which is all the time before its recording began."""
ROW_BYTES = 250
"""The estimated size of a row without its value, including its share of the indexes."""
_MAX_PATHS_PER_QUERY = 500
_DEFAULT_LIMIT = 100
_change = znode_changes.c
_gap = recorder_gaps.c
_newer_change = znode_changes.alias("newer").c
_IS_ACL_CHANGE = _change.operation == "acl"
"""Changes of a znode's ACL. Their value is the ACL, and they don't describe the znode's data."""
_IS_DATA_CHANGE = _change.operation.not_in(("acl", "children"))
"""Changes that record a znode's data, or that it was deleted."""
_IS_INITIAL_GAP = _gap.since == INITIAL_GAP_START
"""The time before recording."""
_IS_LATER_GAP = _gap.since > INITIAL_GAP_START


async def insert_changes(connection: Connection, rows: Sequence[Row]) -> None:
    """Insert changes in this order, except those that another replica has already recorded."""
    await take_event_lock(connection)  # one writer at a time, so that ids become visible in order
    new_rows = await _drop_repeated_deletions(connection, rows)
    for has_long_path, group in groupby(new_rows, lambda row: is_long_key(row["path"])):
        if has_long_path and connection.dialect.name == "postgresql":
            for row in group:
                await _insert_whole_or_shortened(connection, row)
        else:
            await _insert_rows(connection, list(group))


async def _insert_whole_or_shortened(connection: Connection, row: Row) -> None:
    """Whether a long path fits into PostgreSQL's index depends on how well it compresses, so only trying tells."""
    try:
        async with connection.begin_nested():
            await _insert_rows(connection, [row])
    except DBAPIError as error:
        if not is_too_large(error):
            raise
        shortened = {**row, "path": fit_key(row["path"])}
        await _insert_rows(connection, await _drop_repeated_deletions(connection, [shortened]))


async def _insert_rows(connection: Connection, rows: Sequence[Row]) -> None:
    if rows:
        await connection.execute(insert_into(connection, znode_changes).on_conflict_do_nothing(), rows)


async def _drop_repeated_deletions(connection: Connection, rows: Sequence[Row]) -> Sequence[Row]:
    """Return the rows without deletions of znodes that are already recorded as deleted."""
    deleted_paths_by_cluster: dict[str, set[str]] = {}
    for row in rows:
        if row["operation"] == "delete":
            deleted_paths_by_cluster.setdefault(row["cluster"], set()).add(row["path"])
    if not deleted_paths_by_cluster:
        return rows

    # Compare with each znode's last change, because the zxid of a deletion is often unknown.
    already_deleted: set[tuple[str, str]] = set()  # (cluster, path)
    stored_changes: set[tuple[str, str, int]] = set()  # (cluster, path, zxid)
    for cluster, deleted_paths in deleted_paths_by_cluster.items():
        last_changes = await find_last_changes(connection, cluster, deleted_paths)
        already_deleted |= {(cluster, row["path"]) for row in last_changes if row["operation"] == "delete"}

        zxids = {row["zxid"] for row in rows if (cluster, row["path"]) in already_deleted} - {None}
        query = select(_change.path, _change.zxid).where(_change.cluster == cluster, _change.zxid.in_(zxids))
        stored_changes |= {(cluster, path, zxid) for path, zxid in await connection.execute(query)}

    new_rows = []
    for row in rows:
        znode = row["cluster"], row["path"]
        if row["operation"] == "delete" and znode in already_deleted:
            continue
        if (row["cluster"], row["path"], row["zxid"]) not in stored_changes:
            already_deleted.discard(znode)  # it exists again, so its next deletion is a new one
        new_rows.append(row)
    return new_rows


def _is_within(root: str) -> ColumnElement[bool]:
    """Return a condition that matches a znode and its subtree."""
    if root == "/":
        return _change.path != ""  # always true
    is_descendant = func.substr(_change.path, 1, len(root) + 1) == f"{root}/"  # LIKE would ignore case in SQLite
    return _is_znode(root) | is_descendant


def _is_znode(path: str) -> ColumnElement[bool]:
    """Return a condition that matches a znode, even if its path had to be shortened."""
    return _change.path.in_([path, fit_key(path)]) if is_long_key(path) else _change.path == path


def _is_within_any(roots: Collection[str]) -> ColumnElement[bool]:
    return or_(false(), *map(_is_within, sorted(roots)))


def _reveals_nothing_of(roots: Collection[str]) -> ColumnElement[bool]:
    """Return a condition that excludes these subtrees, and the counts of children that may include their roots."""
    parents = sorted({paths.parent(root) or "/" for root in roots})
    counts_roots = (_change.operation == "children") & _change.path.in_(parents)
    return ~(_is_within_any(roots) | counts_roots)


def _select_last_data_change_ids(cluster: str, root: str) -> Select[Any]:
    """Return a query for the id of the last data change of each znode in a subtree."""
    conditions = (_change.cluster == cluster, _is_within(root), _IS_DATA_CHANGE)
    return select(func.max(_change.id)).where(*conditions).group_by(_change.path)


async def find_last_changes(
    connection: Connection,
    cluster: str,
    paths: Collection[str] | None = None,
    *,
    root: str = "/",
    at: int | None = None,
) -> list[Row]:
    """Return the last data change of each znode, optionally as of a time (UTC ms), sorted by path."""
    last_ids = _select_last_data_change_ids(cluster, root)
    if at is not None:
        last_ids = last_ids.where(_change.at <= at)
    if paths is None:
        return await _fetch_changes_by_id(connection, last_ids)

    rows: list[Row] = []
    path_list = list(paths)
    for start in range(0, len(path_list), _MAX_PATHS_PER_QUERY):
        batch = path_list[start : start + _MAX_PATHS_PER_QUERY]
        rows += await _fetch_changes_by_id(connection, last_ids.where(_change.path.in_(batch)))
    return rows


async def _fetch_changes_by_id(connection: Connection, ids: Select[Any]) -> list[Row]:
    return await fetch(connection, select(znode_changes).where(_change.id.in_(ids)).order_by(_change.path))


async def find_parents_with_unrecorded_children(connection: Connection, cluster: str, path: str, at: int) -> list[str]:
    """Return the znodes whose children, as of `at` (UTC ms), were only counted and not recorded individually.

    This covers the subtree of `path` and its parent. The children are known again once their parent was deleted, or was
    read again after a gap.
    """
    later = znode_changes.alias("later").c
    later_deletion = select(later.id).where(
        later.cluster == _change.cluster,
        later.path == _change.path,
        later.id > _change.id,
        later.operation == "delete",
        later.at <= at,
    )
    path_prefix = func.substr(_change.path + "/", 1, func.length(_gap.path) + 1)
    gap_covers_znode = (_gap.path == "/") | (path_prefix == _gap.path + "/")
    # At the end of a gap, the whole subtree is read again.
    later_reread = select(_gap.id).where(
        _gap.cluster == _change.cluster, gap_covers_znode, _gap.until >= _change.at, _gap.until <= at
    )

    # A count without `since` is of children that may still exist. With it, they existed from `since` to `at`.
    has_lasting_children = (
        _change.since.is_(None) & (_change.at <= at) & ~later_deletion.exists() & ~later_reread.exists()
    )
    has_short_lived_children = (_change.since <= at) & (_change.at > at)
    parent = path.rpartition("/")[0] or "/"
    query = select(_change.path).where(
        _change.cluster == cluster,
        _change.operation == "children",
        _is_within(path) | (_change.path == parent),
        has_lasting_children | has_short_lived_children,
    )
    return list(await connection.scalars(query.distinct().order_by(_change.path)))


async def find_existing_znodes(connection: Connection, cluster: str, root: str) -> list[Row]:
    """Return the last data change of each znode that exists, without its value."""
    last_ids = _select_last_data_change_ids(cluster, root)
    columns = (_change.path, _change.zxid, _change.version, _change.owner, _change.size)
    query = select(*columns).where(_change.id.in_(last_ids), _change.operation != "delete")
    return await fetch(connection, query)


async def find_newest_zxid(connection: Connection, cluster: str, root: str = "/") -> int:
    """Return the highest recorded zxid in a subtree, or NO_ZXID if nothing was recorded."""
    query = select(func.max(_change.zxid)).where(_change.cluster == cluster, _is_within(root))
    return await connection.scalar(query) or NO_ZXID


class ChangeFilter(TypedDict, total=False):
    """Which changes of the subtree at `path` to return, newest first.

    `client` is the beginning of an address, and `session` a signed id. `since` <= time < `until`, UTC ms. The default
    `limit` is 100. Changes must be within one of the subtrees at `granted_paths`, and outside those at `denied_paths`.
    """

    path: str
    excludes_descendants: bool
    granted_paths: Collection[str]
    denied_paths: Collection[str]
    client: str
    session: int | None
    operations: Collection[str]
    since: int | None
    until: int | None
    before_id: int | None
    limit: int


async def find_changes(connection: Connection, cluster: str, **filters: Unpack[ChangeFilter]) -> list[Row]:
    """Return the changes of a cluster's znodes that match the filter."""
    path = filters.get("path", "/")
    conditions = build_conditions(  # each condition applies only if its filter isn't None
        (filters.get("client") or None, lambda client: func.substr(_change.client, 1, len(client)) == client),
        (filters.get("granted_paths"), _is_within_any),
        (filters.get("denied_paths") or None, _reveals_nothing_of),
        (filters.get("session"), lambda session: _change.session == session),
        (filters.get("operations") or None, _change.operation.in_),
        (filters.get("since"), lambda since: _change.at >= since),
        (filters.get("until"), lambda until: _change.at < until),
        (filters.get("before_id"), lambda before_id: _change.id < before_id),
    )
    matches_path = _is_znode(path) if filters.get("excludes_descendants") else _is_within(path)
    query = select(znode_changes).where(_change.cluster == cluster, matches_path, *conditions)
    return await fetch(connection, query.order_by(_change.id.desc()).limit(filters.get("limit", _DEFAULT_LIMIT)))


class WriteCount(NamedTuple):
    """How often a client ("address:port") has applied an operation to a znode."""

    client: str
    path: str
    operation: str
    writes: int


async def has_more_changes(connection: Connection, cluster: str, since: int, max_changes: int) -> bool:
    """Return whether `count_writes` leaves out changes."""
    newest_first = select(_change.at).where(_change.cluster == cluster).order_by(_change.id.desc())
    first_left_out_at = await connection.scalar(newest_first.offset(max_changes).limit(1))
    return first_left_out_at is not None and first_left_out_at >= since


async def count_writes(connection: Connection, cluster: str, since: int, max_changes: int) -> list[WriteCount]:
    """Count the writes since a time (UTC ms) in the last `max_changes` changes."""
    newest_first = select(znode_changes).where(_change.cluster == cluster).order_by(_change.id.desc())
    recent = newest_first.limit(max_changes).subquery().c
    query = (
        select(recent.client, recent.path, recent.operation, func.sum(recent.writes))
        .where(recent.at >= since, recent.operation != "seen")
        .group_by(recent.client, recent.path, recent.operation)
    )
    rows = await connection.execute(query)
    return [WriteCount(client, path, operation, int(writes)) for client, path, operation, writes in rows]


async def find_previous_by_id(connection: Connection, ids: Collection[int]) -> dict[int, Row]:
    """Return the previous change of the same znode and kind (ACL or data), by the id of the later change."""
    earlier = znode_changes.alias("earlier").c
    is_same_kind = (earlier.operation == "acl") == _IS_ACL_CHANGE  # both are of the ACL, or both of the data
    select_previous_id = (
        select(func.max(earlier.id))
        .where(earlier.cluster == _change.cluster, earlier.path == _change.path, earlier.id < _change.id)
        .where(is_same_kind, earlier.operation != "children")
        .scalar_subquery()
    )
    id_pairs = (await connection.execute(select(_change.id, select_previous_id).where(_change.id.in_(ids)))).all()

    previous_ids = {previous_id for _, previous_id in id_pairs if previous_id is not None}
    rows = await fetch(connection, select(znode_changes).where(_change.id.in_(previous_ids)))
    row_by_id = {row["id"]: row for row in rows}
    return {later_id: row_by_id[previous_id] for later_id, previous_id in id_pairs if previous_id in row_by_id}


async def estimate_total_bytes(connection: Connection) -> int:
    """Return the estimated total size of all recorded changes, in bytes."""
    query = select(func.count(), func.coalesce(func.sum(func.length(_change.value)), 0)).select_from(znode_changes)
    row_count, value_bytes = (await connection.execute(query)).one()
    return int(row_count) * ROW_BYTES + int(value_bytes)


async def prune_changes(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` changes that were superseded before a time, and older deletions. Returns the number deleted.

    The last change of each existing znode is kept. The cluster's initial gaps are extended over the time for which the
    history is now incomplete.
    """
    is_superseded = select(_newer_change.id).where(_is_superseded_by_newer_change(), _newer_change.at < before).exists()
    counts_short_lived_children = (_change.operation == "children") & _change.since.is_not(None)
    is_obsolete = is_superseded | counts_short_lived_children | _change.operation.in_(("delete", "acl"))
    query = select(_change.id).where(_change.at < before, is_obsolete).order_by(_change.id).limit(limit)
    ids = list(await connection.scalars(query))
    if not ids:
        return 0

    await _extend_initial_gaps(connection, ids)  # without these changes, the state at their time is unknown
    result = await connection.execute(delete(znode_changes).where(_change.id.in_(ids)))
    return result.rowcount


def _is_superseded_by_newer_change() -> ColumnElement[bool]:
    """Return the condition that the row `_newer_change` makes the row `_change` unnecessary from its own time on."""
    is_later_change_of_znode = (
        (_newer_change.cluster == _change.cluster)
        & (_newer_change.path == _change.path)
        & (_newer_change.id > _change.id)
    )

    # A count of children that may still exist is superseded by another such count, or by deleting their parent.
    counts_lasting_children = (_change.operation == "children") & _change.since.is_(None)
    newer_counts_lasting_children = (_newer_change.operation == "children") & _newer_change.since.is_(None)
    supersedes_count = counts_lasting_children & ((_newer_change.operation == "delete") | newer_counts_lasting_children)

    is_same_kind = ((_newer_change.operation == "acl") == _IS_ACL_CHANGE) & (_newer_change.operation != "children")
    supersedes_value = (_change.operation != "children") & is_same_kind
    return is_later_change_of_znode & (supersedes_count | supersedes_value)


async def _extend_initial_gaps(connection: Connection, pruned_ids: Collection[int]) -> None:
    """Let the initial gaps last until the time from which the history is complete without these changes."""
    superseded_at = select(func.min(_newer_change.at)).where(_is_superseded_by_newer_change()).scalar_subquery()
    needed_until = func.max(func.coalesce(superseded_at, _change.at))
    query = select(_change.cluster, needed_until).where(_change.id.in_(pruned_ids)).group_by(_change.cluster)

    for cluster, complete_since in (await connection.execute(query)).all():
        conditions = (_gap.cluster == cluster, _IS_INITIAL_GAP, _gap.until < complete_since)
        await connection.execute(update(recorder_gaps).where(*conditions).values(until=complete_since))


async def delete_oldest_values(connection: Connection, limit: int) -> int:
    """Delete the `limit` oldest znode values but keep their change records. Returns the number deleted."""
    oldest_ids = select(_change.id).where(_change.value.is_not(None)).order_by(_change.id).limit(limit)
    unknown_value = {"value": None, "size": None, "hash": ""}
    result = await connection.execute(update(znode_changes).where(_change.id.in_(oldest_ids)).values(unknown_value))
    return result.rowcount


# Gaps


async def open_gap(connection: Connection, cluster: str, path: str, since: int) -> None:
    """Record that a subtree hasn't been watched since the given time, unless such a gap is already open."""
    # The initial gap is all the time before recording began. It may be open beside a later interruption.
    is_same_kind = _IS_LATER_GAP if since > INITIAL_GAP_START else ~_IS_LATER_GAP
    query = select(_gap.id).where(_is_open_gap(cluster, path), is_same_kind).limit(1)
    if await connection.scalar(query) is None:
        await connection.execute(insert(recorder_gaps).values(cluster=cluster, path=path, since=since))


def _is_open_gap(cluster: str, path: str) -> ColumnElement[bool]:
    return (_gap.cluster == cluster) & (_gap.path == path) & _gap.until.is_(None)


async def close_gaps(
    connection: Connection, cluster: str, path: str, until: int, *, include_time_before_recording: bool = True
) -> None:
    """Record that a subtree has been watched since `until`. The time before recording is a gap since 0."""
    statement = update(recorder_gaps).where(_is_open_gap(cluster, path)).values(until=until)
    if not include_time_before_recording:
        statement = statement.where(_IS_LATER_GAP)
    await connection.execute(statement)


async def find_last_gap(connection: Connection, cluster: str, path: str) -> Row | None:
    """Return the last gap of a recorded subtree; None if it has never been recorded."""
    query = select(recorder_gaps).where(_gap.cluster == cluster, _gap.path == path).order_by(_gap.id.desc()).limit(1)
    return await fetch_one(connection, query)


async def find_gaps(connection: Connection, cluster: str, since: int, until: int) -> list[Row]:
    """Return the gaps that overlap a time range, newest first. A gap from 0 is the time before recording."""
    ends_after_since = _gap.until.is_(None) | (_gap.until > since)
    conditions = (_gap.cluster == cluster, _gap.since < until, ends_after_since)
    query = select(recorder_gaps).where(*conditions).order_by(_gap.since.desc(), _gap.id.desc())
    return await fetch(connection, query)


async def delete_open_gap(connection: Connection, cluster: str, path: str) -> None:
    """Delete the open gap of a subtree, because no changes were missed."""
    await connection.execute(delete(recorder_gaps).where(_is_open_gap(cluster, path), _IS_LATER_GAP))


async def prune_gaps(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` gaps that ended before `before`, except initial gaps. Returns the number deleted."""
    return await delete_first(connection, _gap.id, _gap.until < before, _IS_LATER_GAP, limit=limit)


# Where recorders that listen to an ensemble resume after a restart


async def find_resume_position(connection: Connection, cluster: str) -> Row | None:
    """Return the last transaction that was recorded by listening to the ensemble.

    None if the cluster was never recorded that way, or has been recorded with watches since.
    """
    return await find_row(connection, recorder_positions, cluster=cluster)


async def set_resume_position(connection: Connection, cluster: str, roots: Sequence[str], zxid: int, at: int) -> None:
    await delete_resume_position(connection, cluster)
    await connection.execute(
        insert(recorder_positions).values(cluster=cluster, paths=" ".join(roots), zxid=zxid, at=at)
    )


async def delete_resume_position(connection: Connection, cluster: str) -> None:
    await connection.execute(delete(recorder_positions).where(recorder_positions.c.cluster == cluster))
