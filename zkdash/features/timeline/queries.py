"""Queries on the leaders of many clusters."""

from __future__ import annotations

from collections.abc import Collection

from sqlalchemy import func, select

from zkdash.store.queries import fetch
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, server_changes

_change = server_changes.c


async def leaders(connection: Connection, clusters: Collection[str], since: int, until: int, limit: int) -> list[Row]:
    """Return the last `limit` changes to a leader in [since, until), and each cluster's last one before, by time."""
    leads = (_change.cluster.in_(clusters), _change.now == "leader")
    within = select(server_changes).where(*leads, _change.at >= since, _change.at < until)
    rows = await fetch(connection, within.order_by(_change.at.desc(), _change.id.desc()).limit(limit))
    if not rows:
        return []
    last = select(func.max(_change.id)).where(*leads, _change.at < rows[-1]["at"]).group_by(_change.cluster)
    rows += await fetch(connection, select(server_changes).where(_change.id.in_(last)))
    return sorted(rows, key=lambda row: (int(row["at"]), int(row["id"])))
