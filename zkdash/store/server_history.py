"""Queries on samples, roll-ups and server states."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import cache, lru_cache
from typing import Any, NamedTuple

from sqlalchemy import BigInteger, BindParameter, Integer, Select, bindparam, delete, func, insert, select

from zkdash.store.queries import delete_first, execute_batch, fetch, insert_into, select_distinct, select_ids_for_each
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, probed_servers, sample_blocks, samples, server_changes

WHOLE_CLUSTER = ""
"""The name of the row in `probed_servers` to which a cluster's own blocks belong. It has no samples."""
_block = sample_blocks.c
_change = server_changes.c
_sample = samples.c
_server = probed_servers.c

# Each chart runs these statements, and building them takes longer than that.
_CLUSTERS: BindParameter[Any] = bindparam("clusters", expanding=True)
_SERVER_IDS: BindParameter[Any] = bindparam("server_ids", expanding=True)
_SINCE, _UNTIL = bindparam("since", type_=BigInteger), bindparam("until", type_=BigInteger)
_STEP_S = bindparam("step_s", type_=Integer)
_SELECT_SERVERS_OF_CLUSTERS = select(probed_servers).where(_server.cluster.in_(_CLUSTERS)).order_by(_server.id)
_SELECT_BLOCKS = (
    select(_block.server_id, _block.at, _block.data)
    .where(_block.server_id.in_(_SERVER_IDS), _block.step_s == _STEP_S, _block.at >= _SINCE, _block.at < _UNTIL)
    .order_by(_block.at)
)


class Block(NamedTuple):
    """The rolled-up samples of a server from `at` on (UTC ms)."""

    server_id: int
    at: int
    data: bytes


class Extent(NamedTuple):
    """How far the data of a server reaches. Times are UTC ms, None without such data."""

    server_id: int
    cluster: str
    first_block_at: int | None
    last_block_at: int | None
    first_sample_at: int | None
    last_sample_at: int | None


class BlockTotal(NamedTuple):
    """The number and size of all blocks of one resolution, and the start of the oldest (UTC ms)."""

    blocks: int
    data_bytes: int
    oldest_at: int


async def find_or_create_server_ids(
    connection: Connection, servers: Collection[tuple[str, str]]
) -> dict[tuple[str, str], int]:
    """Return {(cluster, server): id}, adding servers that are missing."""
    query = select(probed_servers).where(_server.cluster.in_({cluster for cluster, _ in servers}))
    ids = {(row.cluster, row.server): row.id for row in await connection.execute(query)}
    missing = [{"cluster": cluster, "server": server} for cluster, server in servers if (cluster, server) not in ids]
    if not missing:
        return ids

    await connection.execute(insert_into(connection, probed_servers).on_conflict_do_nothing(), missing)
    return {(row.cluster, row.server): row.id for row in await connection.execute(query)}


async def find_servers(connection: Connection, cluster: str | None = None) -> list[Row]:
    """Return `id`, `cluster` and `server` of all servers with samples, optionally only those of one cluster."""
    query = select(probed_servers).where(_server.server != WHOLE_CLUSTER).order_by(_server.id)
    if cluster is not None:
        query = query.where(_server.cluster == cluster)
    return await fetch(connection, query)


async def find_servers_of_clusters(connection: Connection, clusters: Collection[str]) -> list[Row]:
    """Like `find_servers`, for several clusters, and with their rows for WHOLE_CLUSTER."""
    return await fetch(connection, _SELECT_SERVERS_OF_CLUSTERS, {"clusters": list(clusters)})


async def add_samples(connection: Connection, rows: Sequence[Mapping[str, Any]]) -> None:
    """Insert samples, except those that another replica has already recorded."""
    await connection.execute(insert_into(connection, samples).on_conflict_do_nothing(), rows)


async def read_samples(
    connection: Connection,
    server_ids: Collection[int],
    columns: Sequence[str],
    since: int,
    until: int,
    *,
    skip_empty: bool = False,
) -> list[tuple[Any, ...]]:
    """Return (server_id, at, *columns) for since <= at < until, sorted by server and time.

    `skip_empty` leaves out the samples without a value in the first column.
    """
    parameters = {"server_ids": list(server_ids), "since": since, "until": until}
    return list(
        map(tuple, (await connection.execute(_select_samples(*columns, skip_empty=skip_empty), parameters)).fetchall())
    )


@lru_cache(maxsize=64)
def _select_samples(*columns: str, skip_empty: bool) -> Select[Any]:
    query = select(_sample.server_id, _sample.at, *(_sample[name] for name in columns))
    query = query.where(_sample.server_id.in_(_SERVER_IDS), _sample.at >= _SINCE, _sample.at < _UNTIL)
    if skip_empty:
        query = query.where(_sample[columns[0]].is_not(None))
    return query.order_by(_sample.server_id, _sample.at)


async def put_block(connection: Connection, server_id: int, *, step_s: int, at: int, data: bytes) -> None:
    """Insert or replace a block."""
    row = {"server_id": server_id, "step_s": step_s, "at": at, "bytes": len(data), "data": data}
    statement = insert_into(connection, sample_blocks).values(row)
    new_values = {name: statement.excluded[name] for name in ("bytes", "data")}
    await connection.execute(
        statement.on_conflict_do_update(index_elements=["server_id", "step_s", "at"], set_=new_values)
    )


async def find_blocks(
    connection: Connection, server_ids: Collection[int], step_s: int, *, since: int, until: int
) -> list[Block]:
    """Return the blocks that start in since <= at < until, sorted by time."""
    parameters = {"server_ids": list(server_ids), "step_s": step_s, "since": since, "until": until}
    return [Block(*row) for row in await connection.execute(_SELECT_BLOCKS, parameters)]


async def find_extents(connection: Connection, step_s: int, clusters: Collection[str] | None = None) -> list[Extent]:
    """Return the extent of every server's samples, and of its blocks with this step; optionally of some clusters."""
    query = _select_extents(is_of_all=clusters is None)
    parameters = {"step_s": step_s, "clusters": list(clusters or ())}
    return [Extent(*row) for row in await connection.execute(query, parameters)]


@cache
def _select_extents(*, is_of_all: bool) -> Select[*tuple[Any, ...]]:
    has_block = (_block.server_id == _server.id) & (_block.step_s == _STEP_S)
    has_sample = _sample.server_id == _server.id
    times = (
        select(func.min(_block.at)).where(has_block),
        select(func.max(_block.at)).where(has_block),
        select(func.min(_sample.at)).where(has_sample),
        select(func.max(_sample.at)).where(has_sample),
    )
    query = select(_server.id, _server.cluster, *(time.scalar_subquery() for time in times))
    return query if is_of_all else query.where(_server.cluster.in_(_CLUSTERS))


async def count_samples_and_legacy_bytes(connection: Connection) -> tuple[int, int]:
    """Return the number of samples, and the bytes in their column `rest`, which only earlier versions filled."""
    legacy_metrics = _sample.rest
    sum_of_legacy_bytes = func.coalesce(func.sum(func.length(legacy_metrics)), 0)
    result = await connection.execute(select(func.count(), sum_of_legacy_bytes).select_from(samples))
    count, legacy_bytes = result.one()
    return count, legacy_bytes


async def sum_up_blocks(connection: Connection) -> dict[int, BlockTotal]:
    """Return the totals of each resolution, by its step in seconds."""
    query = select(_block.step_s, func.count(), func.sum(_block.bytes), func.min(_block.at)).group_by(_block.step_s)
    return {
        step_s: BlockTotal(blocks, data_bytes, oldest_at)
        for step_s, blocks, data_bytes, oldest_at in await connection.execute(query)
    }


async def find_oldest_sample_time(connection: Connection) -> int | None:
    extents = await find_extents(connection, step_s=0)
    return min((extent.first_sample_at for extent in extents if extent.first_sample_at is not None), default=None)


async def prune_samples(connection: Connection, server_ids: Collection[int], before: int) -> int:
    """Delete these servers' samples from before a given time. Returns the number deleted."""
    statement = delete(samples).where(_sample.server_id.in_(server_ids), _sample.at < before)
    return (await connection.execute(statement)).rowcount


async def prune_blocks(connection: Connection, step_s: int, before: int, limit: int) -> int:
    """Delete the oldest `limit` blocks with this step that start before `before`. Returns the number deleted."""
    return await delete_first(connection, _block.at, _block.step_s == step_s, _block.at < before, limit=limit)


async def delete_blocks_of_clusters(connection: Connection, clusters: Collection[str], step_s: int) -> None:
    """Delete all blocks with this step that these clusters have."""
    ids = select(_server.id).where(_server.cluster.in_(clusters))
    await connection.execute(delete(sample_blocks).where(_block.server_id.in_(ids), _block.step_s == step_s))


async def delete_servers_without_data(connection: Connection) -> None:
    """Delete servers that have no data left."""
    its_samples = select(_sample.at).where(_sample.server_id == _server.id)
    its_blocks = select(_block.id).where(_block.server_id == _server.id)
    await connection.execute(delete(probed_servers).where(~its_samples.exists(), ~its_blocks.exists()))


async def add_state_changes(connection: Connection, rows: Sequence[Row]) -> None:
    """Insert state changes."""
    await connection.execute(insert(server_changes), rows)


async def find_state_changes_between(
    connection: Connection, cluster: str, since: int, until: int, limit: int
) -> list[Row]:
    """Return each server's last change up to `since`, then the first `limit` changes up to `until`, sorted by time."""
    last_rows, rows = await execute_batch(
        connection, *_build_state_change_queries(), cluster=cluster, since=since, until=until, limit=limit
    )
    last_by_server = {row["server"]: row for row in last_rows}
    return sorted([*last_by_server.values(), *rows], key=lambda row: (int(row["at"]), int(row["id"])))


def select_last_state_changes() -> Select[Any]:
    """Select each server's last change up to the parameter `since`, in the parameter `cluster`."""
    last_changes, _later_changes = _build_state_change_queries()
    return last_changes


@cache  # building them takes longer than running them
def _build_state_change_queries() -> tuple[Select[Any], Select[Any]]:
    since = bindparam("since", type_=BigInteger)
    until = bindparam("until", type_=BigInteger)
    is_in_cluster = _change.cluster == bindparam("cluster")
    servers = select_distinct(_change.server, is_in_cluster).subquery()
    is_of_server = is_in_cluster & (_change.server == servers.c.value)
    # The index has no ids. To sort by them, too, PostgreSQL would read all of the server's changes.
    last_at = select(_change.at).where(is_of_server, _change.at <= since).order_by(_change.at.desc()).limit(1)
    is_last = _change.at == last_at.correlate(servers).scalar_subquery()
    last_ids = select_ids_for_each(servers, select(_change.id).where(is_of_server, is_last))
    select_in_range = select(server_changes).where(is_in_cluster, _change.at > since, _change.at <= until)

    return (
        select(server_changes).where(_change.id.in_(last_ids)).order_by(_change.id),
        select_in_range.order_by(_change.at, _change.id).limit(bindparam("limit", type_=Integer)),
    )


async def find_newest_state_changes(
    connection: Connection, cluster: str, since: int, until: int, limit: int
) -> list[Row]:
    """Return the last state changes for since < time <= until, newest first."""
    query = select(server_changes).where(_change.cluster == cluster, _change.at > since, _change.at <= until)
    return await fetch(connection, query.order_by(_change.at.desc()).limit(limit))


async def find_time_before_newest(connection: Connection, cluster: str, since: int, until: int, count: int) -> int:
    """Return `since`, or a later time if more than `count` state changes follow it up to `until`."""
    query = select(_change.at).where(_change.cluster == cluster, _change.at > since, _change.at <= until)
    return await connection.scalar(query.order_by(_change.at.desc()).offset(count).limit(1)) or since


async def find_state_changes_since(connection: Connection, since: int) -> list[Row]:
    """Return the changes of all servers since a given time, oldest first."""
    return await fetch(connection, select(server_changes).where(_change.at >= since).order_by(_change.at, _change.id))


async def find_last_state_changes(connection: Connection, clusters: Collection[str]) -> list[Row]:
    """Return the last state change of every server of these clusters, including former servers."""
    last_ids = (
        select(func.max(_change.id)).where(_change.cluster.in_(clusters)).group_by(_change.cluster, _change.server)
    )
    return await fetch(connection, select(server_changes).where(_change.id.in_(last_ids)))


async def find_servers_ever_in_state(connection: Connection, states: Collection[str]) -> set[tuple[str, str]]:
    """Return the (cluster, server) pairs that have ever been in one of these states and were probed until now."""
    last_ids = select(func.max(_change.id)).group_by(_change.cluster, _change.server)
    select_removed = select(_change.cluster, _change.server).where(
        _change.id.in_(last_ids), _change.now == "not probed"
    )
    select_matching = select(_change.cluster, _change.server).where(_change.now.in_(states)).distinct()

    matching = {(cluster, server) for cluster, server in await connection.execute(select_matching)}
    removed = {(cluster, server) for cluster, server in await connection.execute(select_removed)}
    return matching - removed


async def prune_state_changes(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` changes older than `before`, except each server's last. Returns the number deleted."""
    newer = server_changes.alias("newer")
    newer_changes = select(newer.c.id).where(
        newer.c.cluster == _change.cluster, newer.c.server == _change.server, newer.c.at > _change.at
    )
    return await delete_first(connection, _change.at, _change.at < before, newer_changes.exists(), limit=limit)
