"""Queries on lost sessions and their causes."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Sequence
from functools import partial

import sqlalchemy as sa
from sqlalchemy import delete, func, select

from zkdash import store
from zkdash.common.log import get_logger
from zkdash.common.priority import give_way
from zkdash.common.tasks import pause_after_work
from zkdash.store.errors import StoreUnavailable
from zkdash.store.periods import SharedRows, is_shared
from zkdash.store.queries import delete_first, fetch, insert_one, update_row
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, losses

L = get_logger(__name__)
MAX_TOTAL_BYTES = 256 << 20
"""The limit for the losses of all clusters together."""
ROW_OVERHEAD_BYTES = 100
"""About how much a row needs besides its texts: for numbers and indexes."""
ROWS_MEASURED_AT_ONCE = 2_000
_MAX_LOSSES_OF_CLIENT = 100
"""In each cluster. It may have shared its servers with different ones at different times."""
NEW_LOSS_ID = 0
"""Stands for the id of a loss that isn't stored yet."""
NOT_ANNOUNCED = ""
"""In the column `announced`, which otherwise has the kind with which a loss was added to the event log."""


async def save_loss(connection: Connection, loss_id: int, columns: Row) -> int:
    """Insert a loss if its id is NEW_LOSS_ID, or update columns of an earlier one. Returns its id."""
    if loss_id == NEW_LOSS_ID:
        return await insert_one(connection, losses, columns)
    await update_row(connection, losses, loss_id, **columns)
    return loss_id


async def delete_losses(connection: Connection, loss_ids: Collection[int]) -> None:
    """Delete losses."""
    await connection.execute(delete(losses).where(losses.c.id.in_(loss_ids)))


async def find_losses(
    connection: Connection,
    cluster: str,
    *,
    shared: Sequence[SharedRows] = (),
    began_since: int = 0,
    client: str = "",
    since: int = 0,
    until: int | None = None,
    before_id: int | None = None,
    kinds: Collection[str] | None = None,
    limit: int,
) -> list[Row]:
    """Return the losses in [since, until) (UTC ms), newest first, optionally only those of a client.

    They are those of a cluster, and those that it has `shared` with others.
    """
    # `first` and `last` are when the first and the last session of a loss expired.
    clusters = {cluster}.union(*(each.clusters for each in shared))
    conditions: list[sa.ColumnElement[bool]] = [losses.c.cluster.in_(sorted(clusters))]  # for its index
    if shared:
        conditions.append((losses.c.cluster == cluster) | is_shared(shared, start=losses.c.first, end=losses.c.last))
    if began_since:
        conditions.append(losses.c.first >= began_since)
    if since:
        conditions.append(losses.c.last >= since)
    if client:
        conditions.append(_has_client(client))
    if until is not None:
        conditions.append(losses.c.first < until)
    if before_id is not None:
        conditions.append(losses.c.id < before_id)
    if kinds is not None:
        conditions.append(losses.c.kind.in_(kinds))
    order = losses.c.id + 0 if since else losses.c.id  # `+ 0` keeps the database from searching all losses by id
    return await fetch(connection, select(losses).where(*conditions).order_by(order.desc()).limit(limit))


async def find_time_of_last_loss(connection: Connection, cluster: str) -> int | None:
    last_at: int | None = await connection.scalar(select(func.max(losses.c.last)).where(losses.c.cluster == cluster))
    return last_at


async def find_times_of_client(connection: Connection, client: str) -> list[Row]:
    """Return the `cluster`, `first` and `last` of a client's latest losses in each cluster, newest first."""
    place = sa.func.row_number().over(partition_by=losses.c.cluster, order_by=losses.c.id.desc()).label("place")
    found = select(*losses.c["id", "cluster", "first", "last"], place).where(_has_client(client)).subquery()
    latest = select(*found.c["cluster", "first", "last"]).where(found.c.place <= _MAX_LOSSES_OF_CLIENT)
    return await fetch(connection, latest.order_by(found.c.id.desc()))


def _has_client(client: str) -> sa.ColumnElement[bool]:
    # The column is JSON text, and a client is its address.
    return losses.c.sessions.contains(f'"client":"{client}"', autoescape=True)


async def prune(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` losses older than `before`. Returns the number deleted."""
    last_expired_at = losses.c.last
    return await delete_first(connection, last_expired_at, last_expired_at < before, limit=limit)


async def prune_to_size(database: store.Store) -> list[str]:
    """Delete losses beyond MAX_TOTAL_BYTES, or log why that isn't possible now. Returns the affected clusters."""
    try:
        first_kept_id_by_cluster = await _find_first_ids_to_keep(database)
    except StoreUnavailable as error:
        L.warning("Failed to measure the size of expired session records.", struct_data={"why": str(error)})
        return []

    # The clusters with the most data lose their oldest, so that a noisy one doesn't cost the others their history.
    for cluster, first_kept_id in first_kept_id_by_cluster.items():
        L.warning(
            "Expired session records exceed their size limit; deleting the oldest.", struct_data={"cluster": cluster}
        )
        await store.prune(database, first_kept_id, partial(_prune_cluster, cluster))
    return list(first_kept_id_by_cluster)  # the clusters that were pruned


async def _find_first_ids_to_keep(database: store.Store) -> dict[str, int]:
    """Return the id of the oldest loss that fits, for each cluster that has more than its share."""
    bytes_by_cluster = Counter[str]()
    last_id = 0
    began = time.monotonic()
    while sizes := await database.read(_measure_next_rows, last_id):
        bytes_by_cluster.update({row["cluster"]: int(row["bytes"]) for row in sizes})
        last_id = max(row["last_id"] for row in sizes)
        await pause_after_work(began, times=2)
        await give_way()
        began = time.monotonic()

    share_bytes = _compute_fair_share_bytes(bytes_by_cluster.values(), MAX_TOTAL_BYTES)
    return {
        cluster: await database.read(_find_first_id_to_keep, cluster, share_bytes)
        for cluster, size_bytes in bytes_by_cluster.items()
        if size_bytes > share_bytes
    }


async def _measure_next_rows(connection: Connection, after_id: int) -> list[Row]:
    """Return the size and the last id of each cluster among the rows after this one."""
    columns = (losses.c.id, losses.c.cluster, _build_row_size_expression(connection).label("bytes"))
    rows = select(*columns).where(losses.c.id > after_id).order_by(losses.c.id).limit(ROWS_MEASURED_AT_ONCE).subquery()
    sizes = select(rows.c.cluster, func.sum(rows.c.bytes).label("bytes"), func.max(rows.c.id).label("last_id"))
    return await fetch(connection, sizes.group_by(rows.c.cluster))


async def _find_first_id_to_keep(connection: Connection, cluster: str, max_bytes: int) -> int:
    bytes_including_newer = func.sum(_build_row_size_expression(connection)).over(order_by=losses.c.id.desc())
    rows = select(losses.c.id, bytes_including_newer.label("bytes")).where(losses.c.cluster == cluster).subquery()
    last_excess_id = await connection.scalar(select(func.max(rows.c.id)).where(rows.c.bytes > max_bytes))
    return (last_excess_id or 0) + 1


def _build_row_size_expression(connection: Connection) -> sa.ColumnElement[int]:
    """Return an expression for the bytes of a row."""
    size_bytes: sa.ColumnElement[int] = sa.literal(ROW_OVERHEAD_BYTES)
    for column in losses.columns:
        if not isinstance(column.type, sa.Text):
            continue
        if connection.dialect.name == "postgresql":
            length = func.octet_length(column)
        else:
            length = func.length(sa.cast(column, sa.LargeBinary))
        size_bytes += func.coalesce(length, 0)
    return size_bytes


def _compute_fair_share_bytes(sizes_bytes: Collection[int], max_bytes: int) -> int:
    """Return how many bytes each cluster may keep, if those that need less leave the rest to the others."""
    # From the smallest up, each cluster that fits into an equal share leaves the rest to the larger ones.
    free_bytes = max_bytes
    for index, size_bytes in enumerate(sorted(sizes_bytes)):
        share_bytes = free_bytes // (len(sizes_bytes) - index)
        if size_bytes > share_bytes:
            return share_bytes
        free_bytes -= size_bytes
    return max_bytes  # all of them fit


async def _prune_cluster(cluster: str, connection: Connection, before_id: int, limit: int) -> int:
    return await delete_first(
        connection, losses.c.id, losses.c.cluster == cluster, losses.c.id < before_id, limit=limit
    )
