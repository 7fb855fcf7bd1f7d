"""Queries about the histories of applications, and about what operators have retired or forgotten."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from sqlalchemy import delete, select, tuple_

from zkdash.store.queries import Upsert, fetch, save
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, application_dismissals, application_histories

_KEY_NAMES = ("cluster", "type", "root")


async def find_histories(connection: Connection) -> list[Row]:
    return await fetch(connection, select(application_histories))


async def find_dismissals(connection: Connection) -> list[Row]:
    return await fetch(connection, select(application_dismissals))


async def save_changes(
    connection: Connection, *, histories: Sequence[Row], removed: Iterable[Row], ended_dismissals: Iterable[Row]
) -> None:
    """Replace and delete histories, and delete dismissals. The last two are the values that identify rows."""
    await save(connection, Upsert(application_histories, histories))
    for values in removed:
        await connection.execute(delete(application_histories).filter_by(**values))
    for values in ended_dismissals:
        await delete_dismissal(connection, values)


async def save_dismissal(connection: Connection, row: Row) -> None:
    await save(connection, Upsert(application_dismissals, [row]))


async def delete_dismissal(connection: Connection, values: Row) -> None:
    await connection.execute(delete(application_dismissals).filter_by(**values))


async def prune(connection: Connection, before: int, _limit: int) -> int:
    """Delete all about applications that zkdash hasn't read since a time. There are too few to need a limit."""
    result = await connection.execute(delete(application_histories).where(application_histories.c.saved_at < before))

    known_keys = select(*application_histories.c[_KEY_NAMES])
    is_orphan = tuple_(*application_dismissals.c[_KEY_NAMES]).not_in(known_keys)
    await connection.execute(delete(application_dismissals).where(is_orphan, application_dismissals.c.at < before))
    return result.rowcount
