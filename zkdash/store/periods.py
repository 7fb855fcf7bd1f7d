"""Find the rows that overlap any of many periods, each of which belongs to one cluster."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from sqlalchemy import BigInteger, Column, ColumnElement, Text, cast, literal_column, select

from zkdash.store.queries import ItemAt, fetch, find_ids_for_each, is_among, split_by_end, to_table
from zkdash.store.rows import Row
from zkdash.store.schema import Connection


class ClusterPeriod(NamedTuple):
    """A period of one cluster, in UTC ms, with both ends included."""

    cluster: str
    since: int
    until: int


async def find_overlapping(
    connection: Connection,
    periods: Sequence[ClusterPeriod],
    *conditions: ColumnElement[bool],
    start: Column[int],
    end: Column[int],
) -> list[Row]:
    """Return the rows of the table with these two columns that overlap a period. Rows without an end still last."""
    if not periods:
        return []
    period = to_table(periods).c.value
    wanted = select(
        cast(ItemAt(period, literal_column("0")), Text).label("cluster"),
        cast(ItemAt(period, literal_column("1")), BigInteger).label("since"),
        cast(ItemAt(period, literal_column("2")), BigInteger).label("until"),
    ).cte("wanted")

    table = start.table
    candidates = select(table.c.id).where(table.c.cluster == wanted.c.cluster, start <= wanted.c.until, *conditions)
    ids = await find_ids_for_each(connection, wanted, *split_by_end(candidates, end, wanted.c.since))
    return await fetch(connection, select(table).where(is_among(table.c.id, ids)))
