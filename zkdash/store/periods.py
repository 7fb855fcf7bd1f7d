"""Find the rows that overlap any of many periods, each of which belongs to one cluster."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from sqlalchemy import BigInteger, Column, ColumnElement, Text, column, select, union_all, values

from zkdash.store.queries import fetch, split_by_end
from zkdash.store.rows import Row
from zkdash.store.schema import Connection

_PERIODS_PER_QUERY = 100
"""SQLAlchemy compiles each of these statements anew, on the event loop."""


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
    table = start.table
    rows_by_id: dict[int, Row] = {}
    for index in range(0, len(periods), _PERIODS_PER_QUERY):
        batch = periods[index : index + _PERIODS_PER_QUERY]
        columns = (column("cluster", Text), column("since", BigInteger), column("until", BigInteger))
        wanted = values(*columns).data(batch).cte("wanted")
        ids = select(table.c.id).where(table.c.cluster == wanted.c.cluster, start <= wanted.c.until, *conditions)
        query = select(table).where(table.c.id.in_(union_all(*split_by_end(ids.correlate(None), end, wanted.c.since))))
        rows_by_id |= {row["id"]: row for row in await fetch(connection, query)}
    return list(rows_by_id.values())
