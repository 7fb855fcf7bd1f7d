"""Queries on internal and public notes."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from sqlalchemy import Select, func, select

from zkdash.alerts.incidents import Incident
from zkdash.features.notes.model import Destination, InternalNote, Note, PublicNote
from zkdash.store.incidents import find_by_ids
from zkdash.store.queries import execute_batch, fetch, find_row, insert_one, is_among, update_rows
from zkdash.store.rows import Row, from_row
from zkdash.store.schema import Connection, incidents, outage_notes, public_notes
from zkdash.store.teams import Teams, concerns_teams

MAX_INTERNAL_NOTES = 200
"""For each outage."""


async def find_internal(connection: Connection, outage_id: int) -> list[InternalNote]:
    """Return the notes about an outage, oldest first."""
    return [from_row(InternalNote, row) for row in await fetch(connection, _select_internal(outage_id))]


def _select_internal(outage_id: int) -> Select[Any]:
    query = select(outage_notes).where(outage_notes.c.outage_id == outage_id)
    return query.order_by(outage_notes.c.id).limit(MAX_INTERNAL_NOTES)


async def find_internal_by_id(connection: Connection, note_id: int) -> InternalNote | None:
    row = await find_row(connection, outage_notes, id=note_id)
    return None if row is None else from_row(InternalNote, row)


async def find_public(connection: Connection, incident_ids: Collection[int]) -> list[tuple[PublicNote, Incident]]:
    """Return the notes on these alerts, oldest first."""
    return await _add_alerts(connection, await fetch(connection, _select_public(incident_ids)))


def _select_public(incident_ids: Collection[int]) -> Select[Any]:
    return select(public_notes).where(is_among(public_notes.c.incident_id, incident_ids)).order_by(public_notes.c.id)


async def find_internal_and_public(
    connection: Connection, outage_id: int, incident_ids: Collection[int]
) -> tuple[list[InternalNote], list[tuple[PublicNote, Incident]]]:
    internal, public = await execute_batch(connection, _select_internal(outage_id), _select_public(incident_ids))
    return [from_row(InternalNote, row) for row in internal], await _add_alerts(connection, public)


async def find_public_by_id(connection: Connection, note_id: int) -> tuple[PublicNote, Incident] | None:
    rows = await fetch(connection, select(public_notes).where(public_notes.c.id == note_id))
    return next(iter(await _add_alerts(connection, rows)), None)


async def find_latest_public(
    connection: Connection, clusters: Collection[str] | None, before: int | None, limit: int, teams: Teams
) -> list[tuple[PublicNote, Incident]]:
    """Return notes that aren't retracted, on alerts of these clusters (None: all), newest first. `before` is an id."""
    query = select(public_notes).join(incidents).where(public_notes.c.text != "", concerns_teams(incidents, teams))
    if clusters is not None:
        query = query.where(incidents.c.cluster.in_(clusters))
    if before is not None:
        query = query.where(public_notes.c.id < before)
    return await _add_alerts(connection, await fetch(connection, query.order_by(public_notes.c.id.desc()).limit(limit)))


async def find_ids_of_noted_alerts(connection: Connection, since: int, limit: int) -> set[int]:
    """Return the alerts of the latest public notes since a time (UTC ms), even if those were retracted."""
    query = select(public_notes.c.incident_id).where(public_notes.c.at >= since)
    return set(await connection.scalars(query.order_by(public_notes.c.id.desc()).limit(limit)))


async def _add_alerts(connection: Connection, rows: list[Row]) -> list[tuple[PublicNote, Incident]]:
    if not rows:
        return []
    alert_rows = await find_by_ids(connection, {row["incident_id"] for row in rows})
    alert_by_id = {row["id"]: from_row(Incident, row) for row in alert_rows}

    notes = []
    for row in rows:
        destination = Destination.parse(row["destination"]) if row["destination"] else None
        if alert := alert_by_id.get(row["incident_id"]):  # it may just have been pruned
            notes.append((from_row(PublicNote, row, destination=destination), alert))
    return notes


async def count_unreviewed(connection: Connection) -> int:
    """Return the number of public notes without a destination."""
    query = select(func.count()).where(public_notes.c.destination == "", public_notes.c.text != "")
    return await connection.scalar(query) or 0


async def add_internal(connection: Connection, row: Row) -> int:
    return await insert_one(connection, outage_notes, row)


async def add_public(connection: Connection, row: Row) -> int:
    return await insert_one(connection, public_notes, row)


async def change(connection: Connection, note: Note, values: Row) -> bool:
    """Change a note. Returns False if it has been retracted."""
    table = public_notes if isinstance(note, PublicNote) else outage_notes
    return bool(await update_rows(connection, table, table.c.id == note.id, table.c.text != "", **values))
