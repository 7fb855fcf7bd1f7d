"""Queries on what routes remember of causes: see `alerts/episodes.py`."""

from __future__ import annotations

from collections.abc import Collection

from sqlalchemy import select

from zkdash.store.queries import delete_first, fetch, update_rows
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, episodes

_FORGOTTEN = {"state": "ended", "thread": "", "former_thread": "", "page_times": "[]", "began_at": 0, "ended_at": 0}
"""Live rows are only deleted by retention, because a copy in memory wouldn't notice that."""


async def find_all(connection: Connection) -> list[Row]:
    return await fetch(connection, select(episodes))


async def forget_other_routes(connection: Connection, routes: Collection[str]) -> None:
    await update_rows(connection, episodes, episodes.c.route.not_in(routes), episodes.c.began_at > 0, **_FORGOTTEN)


async def forget_route(connection: Connection, route: str) -> None:
    await update_rows(connection, episodes, episodes.c.route == route, **_FORGOTTEN)


async def rename_route(connection: Connection, old_name: str, new_name: str) -> None:
    await update_rows(connection, episodes, episodes.c.route == old_name, route=new_name)


async def rename_cluster(connection: Connection, former_name: str, name: str) -> None:
    await update_rows(connection, episodes, episodes.c.cluster == former_name, cluster=name)


async def prune(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` episodes that ended before a time (UTC ms). Returns the number deleted."""
    is_old = (episodes.c.state == "ended") & (episodes.c.ended_at < before)
    return await delete_first(connection, episodes.c.id, is_old, limit=limit)
