"""Where events and alerts are kept: in the database or, while that can't be written, in memory.

The active replica always has a copy of the live rows (`live_rows.py`): it reads them now and then, and adds the rows
that its own transactions write. When a write fails, the copy becomes a database in memory (`memory.py`), on which the
same queries go on. When the real one accepts writes again, all changes are copied back in one transaction.

If another replica has recorded in the meantime, or PostgreSQL has lost events, the two logs have parted. Then the
memory is abandoned, and the log is completed as after any takeover (`timeline/takeover.py`).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, suppress
from dataclasses import dataclass
from typing import Concatenate, ParamSpec, TypeVar

from sqlalchemy import Table, select, tuple_
from sqlalchemy.exc import IntegrityError

from zkdash.common.log import get_logger
from zkdash.common.tasks import Later, timeout_while_running
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.store.live_rows import RowSet, get_key, read_live_rows
from zkdash.store.memory import MemoryStore, explain_missing_support, try_writing
from zkdash.store.queries import Upsert, collect_written_rows, fetch
from zkdash.store.replicas import LeaseLost
from zkdash.store.rows import Row
from zkdash.store.schema import Connection
from zkdash.store.workers import MAX_WAIT_S, Worker, WriteProblem

L = get_logger(__name__)
P = ParamSpec("P")
T = TypeVar("T")
_BEGIN_TIMEOUT_S = 5.0
"""A transaction may queue behind another that waits for a locked or silent database."""
_SAVE_INTERVAL_S = 1.0
_PAUSE_PER_FAILED_COPY = 10
"""Copying holds up alerts, so a failed attempt is followed by a pause this many times as long."""
_WRITES_PER_REFRESH = 500
"""Written rows pile up in the copy, until it's read again without the finished ones."""


@dataclass(frozen=True, slots=True)
class _Outage:
    problem: WriteProblem
    memory: MemoryStore


class FallbackStore:
    """Runs the queries on events and alerts. It only falls back to memory between `start` and `pause` or `stop`.

    While there is a `lease_error`, the database counts as unwritable, because alerts may then only be sent from memory.
    """

    def __init__(
        self, database: Store, *, lease_error: Callable[[], str], now: Callable[[], int], later: Later
    ) -> None:
        self.database = database
        self.clusters: set[str] = set()
        """The clusters whose last transitions belong to the live rows."""
        self.on_switched: list[Callable[[], None]] = []
        """Called after a switch to memory, or back."""
        self.on_abandoned: list[Callable[[Store], Awaitable[None]]] = []
        """Called with the memory before it's discarded unsaved."""
        self.worker = Worker("keep alerts ready for an outage of the database", self._refresh_or_save, later)

        self._get_lease_error = lease_error
        self._now = now
        self._call_later = later
        self._lock = asyncio.Lock()
        """Held during each write, each use of the memory, and each switch."""
        self._outage: _Outage | None = None
        self._live_rows: RowSet | None = None
        self._writes_since_refresh: list[Upsert] = []
        self._needs_refresh = False

    @property
    def unwritable_since(self) -> int | None:
        """Since when (UTC ms) everything is kept in memory; None while the database is used."""
        return None if self._outage is None else self._outage.problem.since

    @property
    def is_in_memory(self) -> bool:
        return self._outage is not None

    def describe_problem(self, queued_event_count: int) -> str:
        """Say why the database isn't used, since when, and how many events are waiting; empty if it's used."""
        if self._outage is None:
            return ""
        memory = self._outage.memory
        waiting = memory.unsaved_event_count + queued_event_count
        return self._outage.problem.describe("The history", waiting=waiting, lost=memory.dropped_event_count)

    async def start(self) -> None:
        """Raises StoreUnavailable. Call `save_or_abandon` first if this replica has been active before."""
        if reason := explain_missing_support():
            L.warning("Alerts will wait whenever the database can't be written.", struct_data={"why": reason})
            return
        await self._refresh()
        self.worker.start()

    async def pause(self) -> None:
        """Stop, but keep what is in memory: this replica may be about to become active again."""
        self._live_rows = None
        await self.worker.cancel()

    async def stop(self, deadline_s: float) -> None:
        """Try once more to save what is in memory, and log how much is lost otherwise."""
        await self.pause()
        with suppress(StoreUnavailable, TimeoutError):
            async with asyncio.timeout(deadline_s):
                await self.save_or_abandon()

        if self._outage is not None:
            lost = self._outage.memory.unsaved_event_count
            L.error("The history: the last entries couldn't be saved.", struct_data={"lost": lost})
            await self._leave_memory(self._outage)

    # Queries

    async def read(
        self, query: Callable[Concatenate[Connection, P], Awaitable[T]], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Run a query that needs only live rows. Raises StoreUnavailable."""
        if self.is_in_memory:
            async with self._lock:
                if self._outage is not None:
                    return await self._outage.memory.read(query, *args, **kwargs)
        try:
            return await self.database.read_for_alerts(query, *args, **kwargs)
        except StoreUnavailable:
            if self._live_rows is None:
                raise
        # If only the reading connection fails, no write would ever switch to memory.
        return await self.record(lambda connection: query(connection, *args, **kwargs))

    async def read_with_history(
        self,
        table: Table,
        query: Callable[Concatenate[Connection, P], Awaitable[list[Row]]],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> list[Row]:
        """Return a table's rows from the database, updated by those in memory. Raises StoreUnavailable.

        The caller must apply the query's order and limit again.
        """
        if not self.is_in_memory:
            return await self.database.read(query, *args, **kwargs)

        async def read_memory(connection: Connection) -> list[Row]:
            stored_keys = {get_key(table, row) for row in stored_rows}
            known_rows = await fetch(
                connection, select(*table.primary_key).where(tuple_(*table.primary_key).in_(stored_keys))
            )
            outdated_keys = {get_key(table, row) for row in known_rows}
            older_rows = [row for row in stored_rows if get_key(table, row) not in outdated_keys]
            return older_rows + await query(connection, *args, **kwargs)

        stored_rows = await self.database.read(query, *args, **kwargs)
        return await self.read(read_memory)

    async def write(
        self, change: Callable[Concatenate[Connection, P], Awaitable[T]], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Change live rows in one transaction, in any replica. Raises StoreUnavailable unless it's the active one."""
        return await self._transact(self.database.begin, lambda connection: change(connection, *args, **kwargs))

    async def record(self, change: Callable[[Connection], Awaitable[T]]) -> T:
        """Like `write`, but only in the active replica; see `Store.begin_recording`."""
        return await self._transact(self.database.begin_recording, change)

    async def _transact(
        self,
        begin: Callable[..., AbstractAsyncContextManager[Connection]],
        change: Callable[[Connection], Awaitable[T]],
    ) -> T:
        """If the database fails halfway, `change` runs again in memory."""
        async with self._lock:
            if self._outage is None:
                try:
                    return await self._transact_in_database(begin(for_alerts=True), change)
                except StoreUnavailable as error:
                    outage = await self._enter_memory(error, unconfirmed=[])
            else:
                outage = self._outage

            async with outage.memory.begin() as connection:
                result = await change(connection)
                await outage.memory.count_and_limit(connection)
            return result

    async def _transact_in_database(
        self, transaction: AbstractAsyncContextManager[Connection], change: Callable[[Connection], Awaitable[T]]
    ) -> T:
        if lease_error := self._get_lease_error():
            raise StoreUnavailable(lease_error)

        async with AsyncExitStack() as stack:
            try:
                async with timeout_while_running(_BEGIN_TIMEOUT_S):
                    connection = await stack.enter_async_context(transaction)
            except TimeoutError:
                raise StoreUnavailable(f"{self.database.where}: timed out") from None
            with collect_written_rows() as written:
                result = await change(connection)

            try:
                await stack.aclose()
            except StoreUnavailable as error:
                # The commit may have succeeded after all, so memory goes on from the same rows with the same ids.
                await self._enter_memory(error, unconfirmed=written)
            else:
                self._remember(written)
        return result

    # The copy of the live rows

    def request_refresh(self) -> None:
        """Read the live rows again, because they were changed in another way than by `write` or `record`."""
        self._needs_refresh = True
        if not self.is_in_memory:
            self.worker.wake()

    def _remember(self, written: list[Upsert]) -> None:
        if self._live_rows is None:
            return
        self._live_rows.update(written)
        self._writes_since_refresh += written
        if len(self._writes_since_refresh) > _WRITES_PER_REFRESH:
            self.request_refresh()

    async def _refresh(self) -> None:
        self._needs_refresh = False
        self._writes_since_refresh = []
        try:
            live_rows = await self.database.read(read_live_rows, sorted(self.clusters), self._now())
        except StoreUnavailable:
            self._needs_refresh = True
            raise
        live_rows.update(self._writes_since_refresh)  # the snapshot may be older than these
        self._live_rows = live_rows

    async def _refresh_or_save(self) -> float:
        """Returns the seconds until the next run."""
        if self.is_in_memory:
            return await self._try_saving()
        if self._needs_refresh:
            await self._refresh()
        return MAX_WAIT_S

    # Switching

    async def _enter_memory(self, error: StoreUnavailable, *, unconfirmed: list[Upsert]) -> _Outage:
        """Raises the error if this isn't the active replica, or SQLite is too old."""
        if self._live_rows is None or isinstance(error, LeaseLost):
            raise error

        memory = MemoryStore(self._live_rows)
        try:
            await memory.fill(unconfirmed)
        except BaseException:
            await memory.close()
            raise

        self._outage = _Outage(WriteProblem(since=self._now(), reason=str(error)), memory)
        L.error("The history can't be written.", struct_data={"why": str(error)})
        self._call_later(_SAVE_INTERVAL_S, self.worker.wake)
        self._announce_switch()
        return self._outage

    async def _try_saving(self) -> float:
        """Returns the seconds until the next attempt."""
        if self._get_lease_error():
            return _SAVE_INTERVAL_S

        try:
            async with self.database.begin_recording() as connection:
                await try_writing(connection)  # without the lock, so that a hanging database delays no alert
        except StoreUnavailable:
            return _SAVE_INTERVAL_S

        started_at = time.monotonic()
        with suppress(StoreUnavailable):
            await self._save()
        return max(_SAVE_INTERVAL_S, _PAUSE_PER_FAILED_COPY * (time.monotonic() - started_at))

    async def _save(self) -> None:
        async with self._lock:
            outage = self._outage
            if outage is None:
                return
            async with self.database.begin_recording(for_alerts=True) as connection:
                await outage.memory.copy_changes_to(connection)
                live_rows = await read_live_rows(connection, sorted(self.clusters), self._now())

            if self._live_rows is not None:
                self._live_rows = live_rows
            L.warning("The history can be written again.")
            await self._leave_memory(outage)

    async def has_savable_memory(self) -> bool:
        """Return whether the memory is in use, and continues what the database has. Raises StoreUnavailable."""
        return self._outage is not None and await self.database.read(self._outage.memory.continues_log_of)

    async def save_or_abandon(self) -> None:
        """Leave the memory after this replica has been without the lease. Raises StoreUnavailable."""
        if await self.has_savable_memory():
            with suppress(IntegrityError):  # other rows than events have parted
                await self._save()
        await self.abandon()

    async def abandon(self) -> None:
        """Discard what is in memory, because the database's log has gone another way."""
        async with self._lock:
            outage = self._outage
            if outage is None:
                return
            for listener in self.on_abandoned:
                await listener(outage.memory)
            L.warning("The history in memory is discarded: another zkdash has recorded, or PostgreSQL was restored.")
            await self._leave_memory(outage)

    async def _leave_memory(self, outage: _Outage) -> None:
        self._outage = None
        self._announce_switch()
        await outage.memory.close()

    def _announce_switch(self) -> None:
        for listener in self.on_switched:
            listener()
