"""A store that is unreachable or has lost its tables."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import NoReturn
from unittest import mock

from sqlalchemy import text

from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable


@contextmanager
def away(store: Store, message: str = "connection refused") -> Iterator[None]:
    """Make the store unreachable for a while."""

    def refuse(_engine: object) -> NoReturn:
        raise StoreUnavailable(message)

    with mock.patch.object(store, "_engine_for", refuse):
        yield


async def lose_tables(store: Store) -> None:
    """Rename the event log's tables, so that it can't be read any more."""
    async with store.begin() as connection:
        for table in ("events", "incidents", "deliveries"):
            await connection.execute(text(f"ALTER TABLE {table} RENAME TO lost_{table}"))


@contextmanager
def failing_commits(store, *, succeed_after_all=False):
    """Let every commit fail for a while, as on a full disk, or only its response. Reading still works."""

    def wrap(begin):
        @asynccontextmanager
        async def begin_and_fail(**options):
            async with begin(**options) as connection:
                yield connection
                if options.keys() - {"for_alerts"}:  # `begin_recording` calls `begin`
                    return
                if not succeed_after_all:
                    raise StoreUnavailable("the disk is full")
            raise StoreUnavailable("disconnected")

        return begin_and_fail

    with mock.patch.multiple(store, begin=wrap(store.begin), begin_recording=wrap(store.begin_recording)):
        yield
