"""What `zkdash setup` and `zkdash user` write to the database, also while zkdash runs."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from zkdash.access.audit import AuditEntry, add_entry
from zkdash.common import StartError
from zkdash.common.clock import now_ms
from zkdash.store import Store, people
from zkdash.store.errors import StoreUnavailable
from zkdash.store.schema import Connection

_BUSY_TIMEOUT_S = 30.0


def write_store[T](url: str, change: Callable[[Connection], Awaitable[T]]) -> T:
    """Run one transaction. Raises StartError."""

    async def open_and_write() -> T:
        store = Store(url, busy_s=_BUSY_TIMEOUT_S)
        await store.open()
        try:
            return await store.write(change)
        except StoreUnavailable as error:
            raise StartError(f"can't write to {error}. Correct that, and run this command again") from error
        finally:
            await store.close()

    return asyncio.run(open_and_write())


async def note_user_change(connection: Connection, entry: AuditEntry) -> None:
    """A name passes nothing on, also if zkdash isn't running to notice that its user is gone."""
    if entry.action == "person-add":
        await people.clear_name(connection, entry.what, str.casefold, now_ms(), "")
    if entry.action == "person-remove":
        await people.remove_person(connection, entry.what, str, now_ms(), "")
    await add_entry(connection, entry)
