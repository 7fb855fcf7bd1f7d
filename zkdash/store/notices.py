"""Notices between the replicas on one PostgreSQL database, sent with its NOTIFY."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable

_CHANNEL = "zkdash"
MAX_NOTICE_LENGTH = 7_900
"""The maximum length of a notice. PostgreSQL rejects payloads of 8,000 bytes or more."""
_TIMEOUT_S = 3.0


class NoticeChannel:
    """Calls `on_notice` with each notice from any replica on the database, including this one.

    Its methods raise StoreUnavailable. Then it must be closed, and can be opened again.
    """

    def __init__(self, store: Store, on_notice: Callable[[str], None]) -> None:
        self._store = store
        self._on_notice = on_notice
        self._connection: Any = None

    async def open(self) -> bool:
        """Connect if necessary. Returns whether the connection is new."""
        if self._connection is not None and self._connection.is_usable:
            return False

        await self.close()
        with _translate_errors("listen"):
            self._connection = await self._store.connect_without_pool(_TIMEOUT_S)
            await self._connection.add_listener(_CHANNEL, self._on_notification)
        return True

    def _on_notification(self, _connection: object, _pid: int, _channel: str, payload: str) -> None:
        self._on_notice(payload)

    async def send(self, notice: str) -> None:
        """Send a notice to all replicas."""
        with _translate_errors("notify"):
            await self._connection.execute("SELECT pg_notify($1, $2)", _CHANNEL, notice)

    async def close(self) -> None:
        connection = self._connection
        self._connection = None
        if connection is not None:
            await connection.discard()


@contextmanager
def _translate_errors(action: str) -> Iterator[None]:
    from zkdash.store.postgresql_connection import DRIVER_ERRORS  # loads asyncpg, which is slow

    try:
        yield
    except DRIVER_ERRORS as error:
        raise StoreUnavailable(f"can't {action}: {error or type(error).__name__}") from error
