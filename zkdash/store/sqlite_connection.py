"""aiosqlite's connection, with fewer turns of its thread and a safe end."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Callable, Iterable
from typing import Any, Self

import aiosqlite
from aiosqlite.context import contextmanager


class SqliteConnection(aiosqlite.Connection):
    """A connection that closes properly after a cancellation.

    After a cancellation, SQLAlchemy stops the thread a second time and would wait forever for it to respond.
    """

    begins_with_next_statement = False
    """Set this instead of sending BEGIN, which would take a turn of the thread."""
    _is_stopping = False
    _stopped: asyncio.Future[None] | None = None
    _opened: sqlite3.Connection | None = None
    """Only the thread uses this. aiosqlite forgets a connection if it's cancelled or stopped while that opens."""

    def __init__(self, connector: Callable[[], sqlite3.Connection], iter_chunk_size: int) -> None:
        super().__init__(self._open, iter_chunk_size)
        self._open_database = connector

    def _open(self) -> sqlite3.Connection:
        self._opened = self._open_database()
        return self._opened

    def _close_opened(self) -> None:
        if self._opened is not None:
            self._opened.close()

    async def _connect(self) -> Self:
        await super()._connect()
        if self._stopped is None:
            return self

        await self._stopped
        self._connection = None
        raise sqlite3.OperationalError("the store is closed")

    @contextmanager
    async def cursor(self) -> aiosqlite.Cursor:
        """Create a cursor. That doesn't touch the database, so it needs no turn of the thread."""
        return _EagerCursor(self, self._conn.cursor())

    async def rollback(self) -> None:
        """Roll back the current transaction, if there is one: SQLAlchemy also asks for this after a commit."""
        self.begins_with_next_statement = False
        if self.in_transaction:
            await super().rollback()

    async def close(self) -> None:
        """After `stop`, the thread closes it. aiosqlite would raise an error, which SQLAlchemy logs."""
        if not self._is_stopping:
            await super().close()

    def stop(self) -> asyncio.Future[None] | None:
        """Stop the thread after its current task. Returns a future that is done then; None if it never ran."""
        if not self._is_stopping:
            self._is_stopping = True
            self._tx.put_nowait((None, self._close_opened))
            self._stopped = super().stop()
        return self._stopped


class _EagerCursor(aiosqlite.Cursor):
    """Runs a statement and fetches its rows in one turn of the thread, because a turn takes longer than most queries.

    Only `fetchall` returns the rows, so results can't be streamed.
    """

    _rows: list[sqlite3.Row] | None = None
    """The result, once the statement has run to its end."""

    def __init__(self, connection: SqliteConnection, cursor: sqlite3.Cursor) -> None:
        super().__init__(connection, cursor)
        self._sqlite_connection = connection
        self._sqlite_cursor = cursor

    async def execute(self, sql: str, parameters: Iterable[Any] | None = None) -> Self:
        self._rows = None
        self._rows = await self._execute(self._execute_and_fetch, sql, parameters or ())  # type: ignore[no-untyped-call]  # private
        return self

    async def fetchall(self) -> list[sqlite3.Row]:
        return self._rows or []

    async def close(self) -> None:
        """Release the locks of a statement that was interrupted. One that has ended holds none."""
        if self._rows is None:
            await super().close()

    def _execute_and_fetch(self, sql: str, parameters: Any) -> list[sqlite3.Row]:
        if self._sqlite_connection.begins_with_next_statement:
            self._sqlite_connection.begins_with_next_statement = False
            self._sqlite_cursor.execute("BEGIN")
        return self._sqlite_cursor.execute(sql, parameters).fetchall()
