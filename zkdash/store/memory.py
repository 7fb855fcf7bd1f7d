"""An SQLite database in memory, which stands in for the tables of events and alerts. See `fallback.py`."""

from __future__ import annotations

import sqlite3
import uuid
from collections.abc import Sequence
from typing import Any

from sqlalchemy import ColumnElement, Table, delete, false, func, literal_column, select, text, update
from sqlalchemy.engine import URL

from zkdash.store import Store
from zkdash.store import events as event_rows
from zkdash.store.deliveries import IS_OPEN_NOTIFICATION, IS_PENDING
from zkdash.store.incidents import IS_OPEN
from zkdash.store.live_rows import TABLES, RowSet
from zkdash.store.queries import Upsert, delete_first, fetch, fetch_one, find_row, save
from zkdash.store.schema import (
    Connection,
    attempts,
    deliveries,
    delivery_incidents,
    episodes,
    events,
    incidents,
    metadata,
    mutes,
    notifications,
    runs,
    silences,
)

MAX_BYTES = 64 * 2**20
_MIN_SQLITE_VERSION = (3, 36)
"""The first in which several connections share a database of the VFS `memdb`."""
_ROWS_PER_STEP = 250
_ROW_NUMBER: ColumnElement[int] = literal_column("rowid")
_SELECT_USED_BYTES = text(
    "SELECT (page_count - freelist_count) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
)
_SILENCE_ID_GAP = 100
"""Other replicas may create silences in the database before those in memory are saved."""


class MemoryStore(Store):
    """Begins with `stored_rows`, which the database has, and can copy what has changed since then back to it."""

    def __init__(self, stored_rows: RowSet) -> None:
        super().__init__("sqlite://")
        self.where = "the memory"
        self.unsaved_event_count = 0
        self.dropped_event_count = 0
        self._stored_rows = stored_rows
        self._last_stored_event_id = stored_rows.find_highest(events.c.id)
        self._name = f"file:/{uuid.uuid4().hex}"
        # The data lasts as long as a connection is open, and SQLAlchemy closes its own after a cancellation.
        self._keeper = sqlite3.connect(f"{self._name}?vfs=memdb", uri=True)

    async def fill(self, unconfirmed: Sequence[Upsert]) -> None:
        """Create the tables with the stored rows, and with those of a transaction whose commit has failed."""
        url = URL.create("sqlite+aiosqlite", database=self._name, query={"vfs": "memdb", "uri": "true"})
        self._writer = self._reader = self._create_engine(url, is_for_writing=True)
        last_silence_id = self._stored_rows.find_highest(silences.c.id) + _SILENCE_ID_GAP

        async with self.begin() as connection:
            await connection.run_sync(metadata.create_all, TABLES, checkfirst=False)
            await connection.execute(
                text("INSERT INTO sqlite_sequence VALUES ('silences', :id)"), {"id": last_silence_id}
            )
            await save(connection, *self._stored_rows.to_upserts(), *unconfirmed)
            await self.count_and_limit(connection)

    def _connect_sqlite(self, *args: Any, **options: Any) -> Any:
        return super()._connect_sqlite(*args, checks_references=False, **options)  # older rows aren't here

    async def close(self) -> None:
        await super().close()
        self._keeper.close()

    # Limiting the size

    async def count_and_limit(self, connection: Connection) -> None:
        """Drop the oldest finished history while there is more than MAX_BYTES, transitions last, and count events."""
        for drop_some in (self._drop_attempts, self._drop_deliveries, self._drop_incidents, self._drop_events):
            has_dropped = True
            while has_dropped and await connection.scalar(_SELECT_USED_BYTES) > MAX_BYTES:
                has_dropped = await drop_some(connection)

        newest_id = await connection.scalar(select(func.max(events.c.id))) or 0
        self.unsaved_event_count = newest_id - self._last_stored_event_id - self.dropped_event_count

    async def _drop_attempts(self, connection: Connection) -> bool:
        oldest = select(_ROW_NUMBER).select_from(attempts).order_by(_ROW_NUMBER).limit(_ROWS_PER_STEP).correlate(None)
        result = await connection.execute(delete(attempts).where(_ROW_NUMBER.in_(oldest)))
        return result.rowcount > 0

    async def _drop_deliveries(self, connection: Connection) -> bool:
        about_open_incidents = select(delivery_incidents.c.delivery_id).join(incidents).where(IS_OPEN)
        count = await delete_first(
            connection,
            deliveries.c.number,
            deliveries.c.number > self._stored_rows.find_highest(deliveries.c.number),
            ~IS_PENDING,
            deliveries.c.id.not_in(about_open_incidents) | (deliveries.c.kind == "repeat"),
            limit=_ROWS_PER_STEP,
        )
        is_orphan = delivery_incidents.c.delivery_id.not_in(select(deliveries.c.id))
        await connection.execute(delete(delivery_incidents).where(is_orphan))
        return count > 0

    async def _drop_incidents(self, connection: Connection) -> bool:
        count = await delete_first(
            connection,
            incidents.c.id,
            incidents.c.id > self._stored_rows.find_highest(incidents.c.id),
            ~IS_OPEN,
            incidents.c.id.not_in(select(delivery_incidents.c.incident_id)),
            incidents.c.id.not_in(select(notifications.c.incident_id).where(IS_OPEN_NOTIFICATION)),
            limit=_ROWS_PER_STEP,
        )
        for table in (notifications, mutes):
            await connection.execute(delete(table).where(table.c.incident_id.not_in(select(incidents.c.id))))
        return count > 0

    async def _drop_events(self, connection: Connection) -> bool:
        is_droppable = (events.c.id > self._last_stored_event_id) & event_rows.is_dispensable()
        count = await delete_first(
            connection, events.c.id, is_droppable, events.c.kind != "state", limit=_ROWS_PER_STEP
        )
        if not count:
            count = await delete_first(connection, events.c.id, is_droppable, limit=_ROWS_PER_STEP)
        self.dropped_event_count += count
        return count > 0

    # Back to the database

    async def continues_log_of(self, database: Connection) -> bool:
        """Return whether the database has lost no rows, and has got no events from another replica."""
        for column in (events.c.id, incidents.c.id, deliveries.c.number):
            highest = await database.scalar(select(func.max(column))) or 0
            if highest < self._stored_rows.find_highest(column):
                return False

        newest = await fetch_one(database, select(events).order_by(events.c.id.desc()).limit(1))
        if newest is None:
            return True
        own = await self.read(find_row, events, id=newest["id"])
        # Its cluster may have been renamed in memory.
        return own is not None and all(own[name] == newest[name] for name in own.keys() - {"cluster"})

    async def copy_changes_to(self, database: Connection) -> None:
        """Write the new and changed rows with their ids, which receivers already know. Repeating it is harmless."""
        for table in TABLES:
            await self._copy_table(table, database)

        if database.dialect.name == "postgresql":  # SQLite continues after the highest id by itself
            for table in (events, incidents, notifications, silences, episodes):
                sequence = func.pg_get_serial_sequence(table.name, "id")
                last_id = func.greatest(func.max(table.c.id), func.nextval(sequence))
                await database.execute(select(func.setval(sequence, last_id)))

    async def _copy_table(self, table: Table, database: Connection) -> None:
        page = select(table).order_by(_ROW_NUMBER).limit(_ROWS_PER_STEP)
        offset = 0
        while rows := await self.read(fetch, page.offset(offset)):
            await save(database, Upsert(table, [row for row in rows if not self._stored_rows.contains(table, row)]))
            offset += len(rows)


def explain_missing_support() -> str:
    """Return why this Python can't have a `MemoryStore`; empty if it can."""
    if sqlite3.sqlite_version_info >= _MIN_SQLITE_VERSION:
        return ""
    needed = ".".join(map(str, _MIN_SQLITE_VERSION))
    return f"Python's SQLite is {sqlite3.sqlite_version}. Use a Python with SQLite {needed} or later."


async def try_writing(database: Connection) -> None:
    """Fail or wait wherever copying would: at a table that is locked or read-only, or at the commit on a full disk."""
    for table in TABLES:
        await database.execute(delete(table).where(false()))
    newest_run = update(runs).where(runs.c.id == select(func.max(runs.c.id)).correlate(None).scalar_subquery())
    for step in (1, -1):  # SQLite skips a write that changes nothing
        await database.execute(newest_run.values(alive_at=runs.c.alive_at + step))
