"""Queries on the elections of many clusters."""

from __future__ import annotations

from collections.abc import Collection

from sqlalchemy import and_, func, select

from zkdash.store.queries import fetch
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, server_changes

_change = server_changes.c


async def find_leader_changes(
    connection: Connection, clusters: Collection[str], since: int, until: int, limit: int
) -> list[Row]:
    """Return the last `limit` changes to a leader in [since, until), and each cluster's last one before, by time."""
    is_leader_change = and_(_change.cluster.in_(clusters), _change.now == "leader")
    in_period = select(server_changes).where(is_leader_change, _change.at >= since, _change.at < until)
    rows = await fetch(connection, in_period.order_by(_change.at.desc(), _change.id.desc()).limit(limit))
    if not rows:
        return []

    oldest_at = rows[-1]["at"]
    previous_ids = (
        select(func.max(_change.id)).where(is_leader_change, _change.at < oldest_at).group_by(_change.cluster)
    )
    rows += await fetch(connection, select(server_changes).where(_change.id.in_(previous_ids)))
    return sorted(rows, key=lambda row: (int(row["at"]), int(row["id"])))
