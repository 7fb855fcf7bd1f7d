"""Record the changes of a cluster by listening to its ensemble, which sends every transaction.

One task receives transactions, so that the leader never waits, and puts them into a queue. Another one records them.
The last recorded transaction is stored with the changes. After a crash or a lost connection, recording continues from
there if the leader still has the transactions that followed. Otherwise the subtrees are read and compared with the
recorded state, and the gap is shown.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from zkdash.common.log import get_logger
from zkdash.features.recorder import queries
from zkdash.features.recorder.changes import Change, KnownZnode, Operation, rows_to_known_znodes
from zkdash.features.recorder.frequent import MAX_HELD_BYTES, FrequentChanges
from zkdash.features.recorder.subtree import (
    RETRY_S,
    ChangeWithData,
    Recorder,
    forget_deleted,
    record_differences,
    to_masked_rows,
)
from zkdash.store.errors import StoreUnavailable
from zkdash.store.rows import Row, to_storable_text
from zkdash.store.schema import Connection
from zkdash.zookeeper import ClusterUnavailable, paths
from zkdash.zookeeper.crawl import CrawlStopped
from zkdash.zookeeper.observer import (
    CannotListen,
    NewTransactions,
    Transaction,
    TransactionsMissed,
    WriteKind,
    ZnodeWrite,
    fetch_last_zxid,
    find_quorum_servers,
    is_recent,
    listen,
)

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

L = get_logger("zkdash.recorder.listening")  # its name in released versions
T = TypeVar("T")
MIN_RECONNECT_DELAY_S = 0.25
MAX_RECONNECT_DELAY_S = 60.0
"""The first and the longest delay before listening again. It doubles until a connection is stable."""
STABLE_CONNECTION_S = 60.0
MOST_WAITING_BYTES = 32 * 1024 * 1024
"""If the queue grows beyond this, it's dropped, and the subtrees are read again."""
TRANSACTION_BYTES = 500
"""The estimated size of a transaction without its values."""
MAX_BATCH_CHANGES = 500
MAX_BATCH_BYTES = 4 * 1024 * 1024
"""The maximum number of changes, and bytes of their values, that are masked and stored at once."""
TOGETHER_S = 0.5
"""A commit costs as much as 50 changes, so after one, changes are gathered for this long or until a batch is full."""
POSITION_SAVE_INTERVAL_S = 5.0
"""How often the position is stored if nothing is recorded."""


class ListeningRecorder(Recorder):
    """Records the transactions of an ensemble until it's cancelled."""

    def __init__(
        self,
        container: ClusterContainer,
        sessions: Callable[[list[Transaction]], object] = lambda _: None,
        **shared: Any,
    ) -> None:
        """`sessions` is called with the transactions that open and close sessions."""
        super().__init__(container, **shared)
        self._on_sessions = sessions
        self._roots = container.config.record
        self._listen_error = self._record_error = self._read_error = ""
        self._received_zxid: int | None = None
        """The last received transaction; None if the ensemble can no longer send what followed it."""
        self._received_at: int | None = None
        self._queue: deque[Transaction | Callable[[], Awaitable[object]]] = deque()
        """The queue of transactions to record and functions to run."""
        self._queued_bytes = 0
        self._wake = asyncio.Event()
        self._batch_is_full = asyncio.Event()
        self._position = 0
        self._position_due = 0.0
        self._sample: FrequentChanges[ChangeWithData] = FrequentChanges(_measure_value)
        self._first_held_zxid = 0
        """The first transaction in the sample; 0 if it's empty."""

    @property
    def trouble(self) -> str:  # type: ignore[override]  # it's computed from several attributes
        return self._record_error or self._listen_error or self._read_error

    async def run(self) -> None:
        while True:
            try:
                await self._load()
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(self._receive(), name="zkdash: listen to an ensemble")
                    tasks.create_task(self._record(), name="zkdash: record transactions")
            except Exception:
                self._record_error = "Changes can't be recorded because of an error in zkdash: its log has the details."
                L.exception("Transactions could not be recorded.", struct_data={"cluster": self._cluster})
            self.server = ""
            self.recorded()
            await asyncio.sleep(RETRY_S)

    async def open_gap(self) -> None:
        if self._position and self._received_at is not None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(RETRY_S):
                    await self._open_gaps(self._received_at)

    async def lost_connection(self) -> None:
        """Do nothing: transactions don't arrive through zkdash's session."""

    async def _load(self) -> None:
        """Continue after the last transaction in the store."""

        async def load(connection: Connection) -> tuple[Row | None, list[Row]]:
            rows = [row for root in self._roots for row in await queries.find_existing(connection, self._cluster, root)]
            return await queries.find_position(connection, self._cluster), rows

        position, rows = await self._run_in_store(load)
        self._known = rows_to_known_znodes(rows)
        self._queue.clear()
        self._queued_bytes = 0
        self._sample, self._first_held_zxid = self._sample.start_next(), 0
        self._received_zxid, self._position = None, 0
        if position is not None and position["paths"] == " ".join(self._roots):
            self._received_zxid = self._position = position["zxid"]
            self._received_at = max(position["at"], self.last_alive or 0)

    # Receiving

    async def _receive(self) -> None:
        wait_s = MIN_RECONNECT_DELAY_S
        while True:
            began = time.monotonic()
            reason = ""
            try:
                await self._listen()
            except TransactionsMissed:
                self._received_zxid = None
            except CannotListen as error:
                reason = f"zkdash can't listen to the ensemble, and tries again: {error}."

            if self.server and self._received_at is not None:
                self._enqueue_work(partial(self._open_gaps, self._received_at))
            if self.server or reason != self._listen_error:
                self.server, self._listen_error = "", reason
                self.recorded()

            if time.monotonic() - began > STABLE_CONNECTION_S:
                wait_s = MIN_RECONNECT_DELAY_S
            await asyncio.sleep(wait_s * random.uniform(0.5, 1.0))  # noqa: S311 - no secret
            wait_s = min(2 * wait_s, MAX_RECONNECT_DELAY_S)

    async def _listen(self) -> None:
        """Listen to the first server that accepts the connection, usually the leader. Never returns."""
        members, addresses = await find_quorum_servers(self.container)
        last = await fetch_last_zxid(self.container)
        after = (
            self._received_zxid if self._received_zxid is not None and is_recent(self._received_zxid, last) else last
        )
        begin = (
            self._forget_gaps
            if after == self._received_zxid
            else partial(self._reread_subtrees, after, self._received_at)
        )
        reasons, config = [], self.container.config
        for address in addresses:
            try:
                messages = listen(address, after, members, config.observer_tls, config.observer_sasl)
                async with contextlib.aclosing(messages):
                    async for received in messages:
                        if not self.server:
                            self.server, self._listen_error = address.server, ""
                            self._enqueue_work(begin)
                            self.recorded()
                        self._enqueue_transactions(received)
            except CannotListen as error:
                reasons.append(str(error))
                if self.server:
                    break
        raise CannotListen("; ".join(reasons))

    def _enqueue_transactions(self, received: NewTransactions) -> None:
        session_transactions = list(filter(_opens_or_closes_session, received.transactions))
        if session_transactions:
            self._on_sessions(session_transactions)

        for transaction in received.transactions:
            recorded = self._filter_writes(transaction)
            if recorded.writes is None or recorded.writes:
                self._queue.append(recorded)
                self._queued_bytes += TRANSACTION_BYTES + recorded.size
        self._received_zxid, self._received_at = received.zxid, self.now()

        if self._queued_bytes > MOST_WAITING_BYTES:
            since = next((item.at for item in self._queue if isinstance(item, Transaction)), self._received_at)
            self._queue.clear()
            self._queued_bytes = 0
            self._enqueue_work(partial(self._reread_subtrees, received.zxid, min(since, self._received_at)))
        self._wake.set()
        if self._queued_bytes > MAX_BATCH_BYTES:
            self._batch_is_full.set()

    def _enqueue_work(self, work: Callable[[], Awaitable[object]]) -> None:
        """Queue work to run after everything received so far is recorded."""
        self._queue.append(work)
        self._wake.set()

    def _filter_writes(self, transaction: Transaction) -> Transaction:
        """Return a transaction with only the writes to recorded subtrees.

        Their paths become relative to the cluster's path.
        """
        if not transaction.writes:
            return transaction
        base, writes = self.container.config.path, []
        for write in transaction.writes:
            if paths.is_within(write.path, base):
                write = write if base == "/" else write._replace(path=write.path[len(base) :] or "/")
                if any(paths.is_within(write.path, root) for root in self._roots):
                    writes.append(write)
        return transaction._replace(writes=tuple(writes))

    # Recording

    async def _record(self) -> None:
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(max(self._sample.due_at - time.monotonic(), 0.0)):
                    await self._wake.wait()
            self._wake.clear()
            self._batch_is_full.clear()

            changes: list[ChangeWithData] = []
            size, last = 0, None
            while self._queue:
                item = self._queue.popleft()
                if isinstance(item, Transaction):
                    self._queued_bytes -= TRANSACTION_BYTES + item.size
                    size += item.size
                    changes += self._apply_transaction(item)
                    last = item.zxid
                    if len(changes) < MAX_BATCH_CHANGES and size < MAX_BATCH_BYTES:
                        continue
                    await self._save(changes, last)
                else:
                    await self._save([*changes, *self._take_sample()], last)
                    await item()
                changes, size = [], 0

            if self._sample.due_at <= time.monotonic() or self._sample.size > MAX_HELD_BYTES:
                changes += self._take_sample()
            # The queue is empty, so this records everything that was received.
            await self._save(changes, self._received_zxid)
            if changes:  # otherwise record the next change at once, while its client is still connected
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(TOGETHER_S):
                        await self._batch_is_full.wait()

    def _apply_transaction(self, transaction: Transaction) -> Iterator[ChangeWithData]:
        writes = transaction.writes
        if writes is None:
            owned = [path for path, known in self._known.items() if known.owner == transaction.session]
            writes = tuple(ZnodeWrite(WriteKind.DELETE, path, ephemeral=True) for path in owned)

        # A transaction may repeat an operation on a znode: record that as one change.
        counted: dict[tuple[str, WriteKind], tuple[ZnodeWrite, int]] = {}
        for write in writes:
            _, number = counted.pop((write.path, write.kind), (write, 0))
            counted[write.path, write.kind] = write, number + 1
        for write, number in counted.values():
            yield from self._apply_write(write, number, transaction)

    def _apply_write(self, write: ZnodeWrite, repeats: int, transaction: Transaction) -> Iterator[ChangeWithData]:
        """Update the known znodes, and yield the changes to store now. Frequent ones are held for the next sample."""
        now = self.now()
        change = self._to_change(write, repeats, transaction, now)
        if write.kind is WriteKind.DELETE:
            yield from self._apply_deletion(change)
            return

        path = write.path
        znode = KnownZnode(transaction.zxid, write.version, change.owner)
        if write.kind is WriteKind.CREATE and self._sample.create(path, (change, write), now):
            self._first_held_zxid = self._first_held_zxid or transaction.zxid
            if path in self._sample.new:
                self._known[path] = znode
            return

        if write.kind is not WriteKind.ACL:
            self._known[path] = znode
        if write.kind is WriteKind.SET and self._sample.is_frequent(path, now):
            self._first_held_zxid = self._first_held_zxid or transaction.zxid
            self._sample.hold(path, (self._merge_with_held(change), write), now)
        else:
            yield change, write

    def _to_change(self, write: ZnodeWrite, repeats: int, transaction: Transaction, now: int) -> Change:
        before = self._known.get(write.path)
        owner = None if before is None else before.owner
        if write.ephemeral:
            owner = transaction.session

        ended_with_session = write.kind is WriteKind.DELETE and write.ephemeral
        return Change(
            cluster=self._cluster,
            path=write.path,
            operation=Operation(write.kind),
            at=min(transaction.at, now),
            zxid=transaction.zxid,
            version=write.version,
            writes=0 if ended_with_session else repeats,
            session=transaction.session,
            owner=owner,
        )

    def _apply_deletion(self, change: Change) -> Iterator[ChangeWithData]:
        path = change.path
        was_known = self._known.pop(path, None) is not None

        has_held_changes = path in self._sample.held or path in self._sample.counted
        if has_held_changes and path not in self._sample.new:
            yield from self._take_sample()  # they happened before the deletion
        if not self._sample.delete(path, known=was_known):
            yield change, None

    def _merge_with_held(self, change: Change) -> Change:
        """Return a change that also stands for the one that is held for its znode, if there is one."""
        if change.path not in self._sample.held:
            return change

        earlier, _ = self._sample.held[change.path]
        change = replace(change, writes=change.writes + earlier.writes)
        if change.path in self._sample.new:
            return replace(change, operation=Operation.CREATE, since=earlier.since or earlier.at)
        return change

    def _take_sample(self) -> list[ChangeWithData]:
        """Return the held changes: frequent writes, new children that still exist, and the counts of other children."""
        sample, self._sample, self._first_held_zxid = self._sample, self._sample.start_next(), 0
        counted = sample.counted.changes(self._cluster, self.now())
        return [*sample.held.values(), *((change, None) for change in counted)]

    async def _save(self, changes: list[ChangeWithData], zxid: int | None = None) -> None:
        """Store changes, and the transaction up to which everything is recorded. Waits until the store accepts them."""
        if zxid is not None and self._position:
            # Don't move past held changes: after a crash, they must be received again.
            position = min(zxid, self._first_held_zxid - 1) if self._first_held_zxid else zxid
        else:
            position = self._position
        idle = position == self._position or time.monotonic() < self._position_due
        if not changes and idle:
            return

        clients = await self.writers.clients({change.session for change, _ in changes if change.session is not None})
        rows = await to_masked_rows(changes, self.rules())
        for row, (change, _) in zip(rows, changes, strict=True):
            row["client"] = to_storable_text(clients.get(change.session or 0, ""))
        await self._write(rows, position)
        if changes:
            self.recorded()

    async def _write(self, rows: Sequence[Row], position: int) -> None:
        async def write(connection: Connection) -> None:
            if rows:
                await queries.add(connection, rows)
            if position:
                await self._set_position(connection, position)

        await self._run_in_store(write)
        self._position, self._position_due = position, time.monotonic() + POSITION_SAVE_INTERVAL_S

    async def _set_position(self, connection: Connection, zxid: int) -> None:
        await queries.set_position(connection, self._cluster, " ".join(self._roots), zxid, self.now())

    async def _run_in_store(self, work: Callable[[Connection], Awaitable[T]]) -> T:
        """Run `work` in a transaction, retry until the store accepts it, and return its result."""
        while True:
            try:
                async with self.store.begin_recording() as connection:
                    done = await work(connection)
            except StoreUnavailable as error:
                self._record_error = f"Changes can't be stored: {error}."
                self.recorded()
                await asyncio.sleep(RETRY_S)
            else:
                self._record_error = ""
                return done

    # Gaps

    async def _open_gaps(self, since: int | None) -> None:
        """Open a gap from a time (UTC ms) on for each subtree, unless one is open."""
        await self._run_in_store(partial(self._insert_gaps, since))
        self.recorded()

    async def _insert_gaps(self, since: int | None, connection: Connection) -> dict[str, int]:
        """Open gaps, and return the start of each subtree's gap (UTC ms); 0 if it has never been recorded."""
        starts = {}
        for root in self._roots:
            last = await queries.find_last_gap(connection, self._cluster, root)
            starts[root] = 0 if last is None else since or max(last["until"] or 0, self.last_alive or 0)
            if last is not None and last["until"] is None and (last["since"] or not since):
                starts[root] = last["since"]
            else:
                await queries.open_gap(connection, self._cluster, root, starts[root])
        return starts

    async def _forget_gaps(self) -> None:
        """Delete the gap that was opened when the connection was lost, because no transaction was missed."""

        async def forget(connection: Connection) -> None:
            for root in self._roots:
                await queries.forget_gap(connection, self._cluster, root)

        await self._run_in_store(forget)
        self.recorded()

    async def _reread_subtrees(self, zxid: int, since: int | None) -> None:
        """Read the subtrees and record what has changed since a time (UTC ms).

        Changes after the transaction `zxid` are ignored, because they will be received.
        """

        async def begin(connection: Connection) -> tuple[dict[str, int], int]:
            await queries.forget_position(connection, self._cluster)
            newest = await queries.find_newest_zxid(connection, self._cluster)
            return await self._insert_gaps(since, connection), newest

        async def end(connection: Connection) -> None:
            for root in self._roots:
                await queries.close_gaps(connection, self._cluster, root, self.now(), whole=not self._read_error)
            await self._set_position(connection, zxid)

        gaps, newest = await self._run_in_store(begin)
        self._position = 0
        while True:
            try:
                await fetch_last_zxid(self.container)  # sync: reads must not be older than received transactions
                self._read_error = ""
                for root, gap in gaps.items():
                    await self._reread_subtree(root, zxid, gap, newest if gap else 0)
                break
            except (ClusterUnavailable, CrawlStopped, CannotListen):
                await asyncio.sleep(RETRY_S)
        await self._run_in_store(end)
        self._position = zxid
        self.recorded()

    async def _reread_subtree(self, root: str, zxid: int, since: int, newest: int) -> None:
        """Record what has changed in a subtree. `newest` is the newest transaction recorded before the gap."""
        known = self._known
        unseen, limit = await record_differences(
            self.container, root, known, newest, since, self.now, self._save, until=zxid
        )
        self._read_error = limit or self._read_error
        await self._wait_until_caught_up()
        writes = (write for item in self._queue if isinstance(item, Transaction) for write in item.writes or ())
        reported = {write.path for write in writes if write.kind is WriteKind.DELETE}
        await self._save(forget_deleted(self._cluster, known, unseen - reported, since, self.now()))

    async def _wait_until_caught_up(self) -> None:
        """Wait until every transaction committed so far is received, or the connection is lost."""
        last = await fetch_last_zxid(self.container)
        while self.server and self._received_zxid is not None and self._received_zxid < last:
            self._wake.clear()
            await self._wake.wait()


def _opens_or_closes_session(transaction: Transaction) -> bool:
    return transaction.timeout is not None or transaction.closed_by is not None


def _measure_value(change: ChangeWithData) -> int:
    """Return the size of a change's value in bytes."""
    _, znode = change
    return 0 if znode is None else len(znode.value or b"")
