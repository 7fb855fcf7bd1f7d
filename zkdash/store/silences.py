"""Queries on silences, and on the incidents that they muted."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any

from sqlalchemy import ColumnElement, Select, select, union_all

from zkdash.store.queries import (
    Upsert,
    delete_first,
    execute_batch,
    fetch,
    insert_into,
    split_by_end,
    update_rows,
)
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, incidents, mutes, silences

_SELECT_NEWEST_FIRST = select(silences).order_by(silences.c.id.desc())


async def add(connection: Connection, row: Row) -> int:
    """Insert a silence and return its id."""
    ((inserted,),) = await execute_batch(connection, Upsert(silences, [row], returning="id"))
    return int(inserted["id"])


async def end(connection: Connection, silence_id: int, *, at: int, by: str) -> Row | None:
    """End an active silence and return it, or None if it has already ended."""
    is_active = (silences.c.id == silence_id) & silences.c.ended_at.is_(None)
    rows = await update_rows(connection, silences, is_active, ended_at=at, ended_by=by)
    return rows[0] if rows else None


async def change(connection: Connection, silence_id: int, last_changed_at: int | None, values: Row) -> Row | None:
    """Change a silence and return it, or None if it has been ended or changed in the meantime."""
    is_unchanged = silences.c.ended_at.is_(None) & silences.c.changed_at.is_not_distinct_from(last_changed_at)
    rows = await update_rows(connection, silences, silences.c.id == silence_id, is_unchanged, **values)
    return rows[0] if rows else None


async def find_all(connection: Connection) -> list[Row]:
    """Return all silences, newest first."""
    return await fetch(connection, _SELECT_NEWEST_FIRST)


async def find_by_id(connection: Connection, silence_id: int) -> list[Row]:
    return await find_by_ids(connection, [silence_id])


async def find_by_ids(connection: Connection, ids: Collection[int]) -> list[Row]:
    return await fetch(connection, select(silences).where(silences.c.id.in_(ids)))


async def find_not_ended(connection: Connection, at: int) -> list[Row]:
    return await fetch(connection, select_not_ended(at))


async def find_since(connection: Connection, since: int) -> list[Row]:
    """Return the silences that weren't over at a time (UTC ms), including those that somebody has ended since."""
    return await fetch(connection, _select_since(since))


async def find_maintenance_since(connection: Connection, since: int) -> list[Row]:
    """Like `find_since`, but only planned maintenance."""
    return await fetch(connection, select_maintenance_since(since))


def select_maintenance_since(since: int | ColumnElement[int]) -> Select[Any]:
    return _select_since(since, silences.c.is_maintenance)


def _select_since(since: int | ColumnElement[int], *conditions: ColumnElement[bool]) -> Select[Any]:
    ended_later = select(silences.c.id).where(silences.c.ended_at > since).correlate(None)
    id_queries = [query.where(*conditions) for query in (*select_ids_not_ended(since), ended_later)]
    return _SELECT_NEWEST_FIRST.where(silences.c.id.in_(union_all(*id_queries)))


async def find_last_ended(connection: Connection, now: int, limit: int) -> list[Row]:
    """Return up to `limit` silences that have expired, and as many that were ended, the latest of each."""
    expired = select(silences).where(silences.c.ended_at.is_(None), silences.c.ends_at <= now)
    ended = select(silences).where(silences.c.ended_at.is_not(None))
    rows = await fetch(connection, expired.order_by(silences.c.ends_at.desc()).limit(limit))
    return rows + await fetch(connection, ended.order_by(silences.c.ended_at.desc()).limit(limit))


async def find_configured(connection: Connection) -> list[Row]:
    """Return the silences from the configuration that nobody has ended, even if they have expired, newest first."""
    is_configured = (silences.c.source == "config") & silences.c.ended_at.is_(None)
    return await fetch(connection, _SELECT_NEWEST_FIRST.where(is_configured))


def select_not_ended(at: int | ColumnElement[int]) -> Select[Any]:
    """Select the silences that nobody has ended, and that haven't expired at a time (UTC ms), newest first."""
    return _SELECT_NEWEST_FIRST.where(silences.c.id.in_(union_all(*select_ids_not_ended(at))))


def select_ids_not_ended(at: int | ColumnElement[int]) -> list[Select[Any]]:
    ids = select(silences.c.id).where(silences.c.ended_at.is_(None)).correlate(None)
    return split_by_end(ids, silences.c.ends_at, at + 1)


async def record_mutes(connection: Connection, silence_and_incident_ids: Sequence[tuple[int, int]], at: int) -> None:
    """Record that silences muted incidents. Known pairs are skipped."""
    rows = [
        {"silence_id": silence_id, "incident_id": incident_id, "at": at}
        for silence_id, incident_id in sorted(set(silence_and_incident_ids))
    ]
    if rows:
        await connection.execute(insert_into(connection, mutes).on_conflict_do_nothing(), rows)


async def find_muted_incidents(connection: Connection, silence_id: int) -> list[Row]:
    """Return the incidents that a silence muted, newest first."""
    query = (
        select(incidents)
        .join(mutes, mutes.c.incident_id == incidents.c.id)
        .where(mutes.c.silence_id == silence_id)
        .order_by(incidents.c.id.desc())
    )
    return await fetch(connection, query)


def select_mutes(incident_ids: Collection[int]) -> Select[Any]:
    """Select the silences that muted these incidents: rows of `mutes`, with each silence's reason, kind and end."""
    return (
        select(mutes, silences.c.reason, silences.c.is_maintenance, silences.c.ended_at, silences.c.ends_at)
        .join(silences, silences.c.id == mutes.c.silence_id)
        .where(mutes.c.incident_id.in_(incident_ids))
        .order_by(mutes.c.at)
    )


async def prune(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` silences that ended before a given time. Returns the number deleted."""
    is_old = (silences.c.ended_at < before) | (silences.c.ends_at < before)
    return await delete_first(connection, silences.c.id, is_old, limit=limit)
