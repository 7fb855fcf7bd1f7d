"""asyncpg's connections, replaced when PostgreSQL becomes read-only or writable.

A connection stays with its server after a switchover, and keeps the `default_transaction_read_only` that it began with.
This module is only imported for PostgreSQL, because asyncpg takes 0.1 s to load.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any
from weakref import WeakSet

import asyncpg

DRIVER_ERRORS = (OSError, asyncpg.PostgresError, asyncpg.InterfaceError, asyncpg.InternalClientError)
_SESSION_SETTINGS = "SET jit = off; SET idle_in_transaction_session_timeout = '5s'"
"""Without the timeout, a process that hangs in a transaction would keep its locks and block all others."""
_SELECT_ROW_IF_READ_ONLY = "SELECT WHERE current_setting('transaction_read_only') = 'on'"
_DISCARD_TIMEOUT_S = 0.5


class PostgresqlConnection(asyncpg.Connection):  # type: ignore[misc]  # asyncpg has no types
    is_read_only = False
    is_outdated = False

    @property
    def is_usable(self) -> bool:
        return not self.is_closed() and not self.is_outdated

    async def close(self, **options: Any) -> None:
        if self.is_read_only or self.is_outdated:
            await self.discard()
        else:
            await super().close(**options)

    async def discard(self) -> None:
        """Disconnect within a transaction. Only then does PgBouncer close its own connection instead of reusing it."""
        try:
            with suppress(*DRIVER_ERRORS):
                await self.execute("BEGIN", timeout=_DISCARD_TIMEOUT_S)
        finally:
            self.terminate()


class PostgresqlConnector:
    """Opens all connections of a store, so that those that only read or listen follow the ones that write."""

    def __init__(self) -> None:
        self._connections: WeakSet[PostgresqlConnection] = WeakSet()

    async def connect(self, *args: Any, **options: Any) -> PostgresqlConnection:
        """Connect, then apply the settings: PgBouncer rejects a startup message with unknown settings."""
        try:
            connection: PostgresqlConnection = await asyncpg.connect(
                *args, connection_class=PostgresqlConnection, **options
            )
        except OSError:
            raise  # an invalid certificate is a ValueError, too
        except ValueError as error:  # such as for a passfile that is being written
            raise ConnectionError(f"an option of the connection, or its passfile, is invalid: {error}") from error

        try:
            status = await connection.execute(f"{_SESSION_SETTINGS}; {_SELECT_ROW_IF_READ_ONLY}")
        except BaseException:
            connection.terminate()
            raise

        connection.is_read_only = status == "SELECT 1"
        self.note_mode(is_read_only=connection.is_read_only)
        self._connections.add(connection)
        return connection

    def note_mode(self, *, is_read_only: bool) -> None:
        """Mark the connections as outdated that were opened while the database was in the other mode."""
        for connection in self._connections:
            if connection.is_read_only != is_read_only:
                connection.is_outdated = True
