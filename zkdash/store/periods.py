"""Find rows by their cluster and their time."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from sqlalchemy import BigInteger, Column, ColumnElement, Text, and_, cast, false, literal_column, or_, select

from zkdash.store.queries import ItemAt, fetch, select_ids_for_each, split_by_end, to_table
from zkdash.store.rows import Row
from zkdash.store.schema import Connection

FOREVER = 2**62
"""Later than any time (UTC ms)."""
_ALTERNATIVES_PER_GROUP = 100


class ClusterPeriod(NamedTuple):
    """A period of one cluster, in UTC ms, with both ends included."""

    cluster: str
    since: int
    until: int


class SharedRows(NamedTuple):
    """The rows of some clusters that began in [began_since, began_until), and hadn't ended before `ended_since`."""

    clusters: Sequence[str]
    began_since: int
    began_until: int
    ended_since: int


def is_shared(shared: Iterable[SharedRows], *, start: Column[int], end: Column[int]) -> ColumnElement[bool]:
    """Return an SQL condition for the table with these two columns. Rows without an end still last."""
    alternatives: list[ColumnElement[bool]] = []
    for each in shared:
        conditions: list[ColumnElement[bool]] = [start.table.c.cluster.in_(each.clusters)]
        if (each.began_since, each.began_until) != (0, FOREVER):
            conditions += [start >= each.began_since, start < each.began_until]
        if each.ended_since:
            conditions.append(end.is_(None) | (end >= each.ended_since))
        alternatives.append(and_(*conditions))
    # SQLite nests each OR in the one before it, and allows 1,000 levels.
    while len(alternatives) > _ALTERNATIVES_PER_GROUP:
        group, alternatives = alternatives[:_ALTERNATIVES_PER_GROUP], alternatives[_ALTERNATIVES_PER_GROUP:]
        alternatives.append(or_(*group).is_(True))
    return or_(false(), *alternatives)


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
    ids = select_ids_for_each(wanted, *split_by_end(candidates, end, wanted.c.since))
    return await fetch(connection, select(table).where(table.c.id.in_(ids)))
