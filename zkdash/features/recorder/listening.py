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
from zkdash.features.recorder.changes import Change, KnownZnode, Operation, known_znodes
from zkdash.features.recorder.frequent import HELD_BYTES, FrequentChanges
from zkdash.features.recorder.subtree import RETRY_S, ChangeWithData, Recorder, deleted, masked_rows, read_since
from zkdash.store.errors import StoreUnavailable
from zkdash.store.rows import Row, storable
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
    is_recent,
    last_transaction,
    listen,
    servers_of,
)

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

L = get_logger("zkdash.recorder.listening")  # its name in released versions
T = TypeVar("T")
FIRST_WAIT_S, LONGEST_WAIT_S = 0.25, 60.0
"""The first and the longest delay before listening again. It doubles until a connection has lasted for LASTING_S."""
LASTING_S = 60.0
MOST_WAITING_BYTES = 32 * 1024 * 1024
"""If the queue grows beyond this, it's dropped, and the subtrees are read again."""
TRANSACTION_BYTES = 500
"""The estimated size of a transaction without its values."""
TOGETHER, TOGETHER_BYTES = 500, 4 * 1024 * 1024
"""The maximum number of changes, and bytes of their values, that are masked and stored at once."""
TOGETHER_S = 0.5
"""A commit costs as much as 50 changes, so after one, changes are gathered for this long or up to TOGETHER_BYTES."""
POSITION_S = 5.0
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
        self._sessions = sessions
        self._roots = container.config.record
        self._silence = self._failure = self._limit = ""
        self._heard: int | None = None
        """The last received transaction; None if the ensemble can no longer send what followed it."""
        self._heard_at: int | None = None
        self._waiting: deque[Transaction | Callable[[], Awaitable[object]]] = deque()
        """The queue of transactions to record and functions to run."""
        self._waiting_bytes = 0
        self._wake, self._much = asyncio.Event(), asyncio.Event()
        self._position = 0
        self._position_due = 0.0
        self._sample: FrequentChanges[ChangeWithData] = FrequentChanges(_size)
        self._held_from = 0
        """The first transaction in the sample; 0 if it's empty."""

    @property
    def trouble(self) -> str:  # type: ignore[override]  # it's computed from several attributes
        return self._failure or self._silence or self._limit

    async def run(self) -> None:
        while True:
            try:
                await self._load()
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(self._receive(), name="zkdash: listen to an ensemble")
                    tasks.create_task(self._record(), name="zkdash: record transactions")
            except Exception:
                self._failure = "Changes can't be recorded because of an error in zkdash: its log has the details."
                L.exception("Transactions could not be recorded.", struct_data={"cluster": self._cluster})
            self.server = ""
            self.recorded()
            await asyncio.sleep(RETRY_S)

    async def miss(self) -> None:
        if self._position and self._heard_at is not None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(RETRY_S):
                    await self._open_gaps(self._heard_at)

    async def lost_connection(self) -> None:
        """Do nothing: transactions don't arrive through zkdash's session."""

    async def _load(self) -> None:
        """Continue after the last transaction in the store."""

        async def load(connection: Connection) -> tuple[Row | None, list[Row]]:
            rows = [row for root in self._roots for row in await queries.known(connection, self._cluster, root)]
            return await queries.position(connection, self._cluster), rows

        position, rows = await self._stored(load)
        self._known = known_znodes(rows)
        self._waiting.clear()
        self._waiting_bytes = 0
        self._sample, self._held_from = self._sample.following(), 0
        self._heard, self._position = None, 0
        if position is not None and position["paths"] == " ".join(self._roots):
            self._heard = self._position = position["zxid"]
            self._heard_at = max(position["at"], self.last_alive or 0)

    # Receiving

    async def _receive(self) -> None:
        wait_s = FIRST_WAIT_S
        while True:
            began = time.monotonic()
            reason = ""
            try:
                await self._listen()
            except TransactionsMissed:
                self._heard = None
            except CannotListen as error:
                reason = f"zkdash can't listen to the ensemble, and tries again: {error}."
            if self.server and self._heard_at is not None:
                self._do(partial(self._open_gaps, self._heard_at))
            if self.server or reason != self._silence:
                self.server, self._silence = "", reason
                self.recorded()
            if time.monotonic() - began > LASTING_S:
                wait_s = FIRST_WAIT_S
            await asyncio.sleep(wait_s * random.uniform(0.5, 1.0))  # noqa: S311 - no secret
            wait_s = min(2 * wait_s, LONGEST_WAIT_S)

    async def _listen(self) -> None:
        """Listen to the first server that accepts the connection, usually the leader. Never returns."""
        members, addresses = await servers_of(self.container)
        last = await last_transaction(self.container)
        after = self._heard if self._heard is not None and is_recent(self._heard, last) else last
        begin = self._forget_gaps if after == self._heard else partial(self._read_all, after, self._heard_at)
        reasons, config = [], self.container.config
        for address in addresses:
            try:
                messages = listen(address, after, members, config.observer_tls, config.observer_sasl)
                async with contextlib.aclosing(messages):
                    async for heard in messages:
                        if not self.server:
                            self.server, self._silence = address.server, ""
                            self._do(begin)
                            self.recorded()
                        self._take(heard)
            except CannotListen as error:
                reasons.append(str(error))
                if self.server:
                    break
        raise CannotListen("; ".join(reasons))

    def _take(self, heard: NewTransactions) -> None:
        if sessions := [each for each in heard.transactions if (each.timeout, each.closed_by) != (None, None)]:
            self._sessions(sessions)
        for transaction in heard.transactions:
            recorded = self._within(transaction)
            if recorded.writes is None or recorded.writes:
                self._waiting.append(recorded)
                self._waiting_bytes += TRANSACTION_BYTES + recorded.size
        self._heard, self._heard_at = heard.zxid, self.now()
        if self._waiting_bytes > MOST_WAITING_BYTES:
            since = next((item.at for item in self._waiting if isinstance(item, Transaction)), self._heard_at)
            self._waiting.clear()
            self._waiting_bytes = 0
            self._do(partial(self._read_all, heard.zxid, min(since, self._heard_at)))
        self._wake.set()
        if self._waiting_bytes > TOGETHER_BYTES:
            self._much.set()

    def _do(self, work: Callable[[], Awaitable[object]]) -> None:
        """Queue work to run after everything received so far is recorded."""
        self._waiting.append(work)
        self._wake.set()

    def _within(self, transaction: Transaction) -> Transaction:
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
            self._much.clear()
            changes: list[ChangeWithData] = []
            size, last = 0, None
            while self._waiting:
                item = self._waiting.popleft()
                if isinstance(item, Transaction):
                    self._waiting_bytes -= TRANSACTION_BYTES + item.size
                    size += item.size
                    changes += self._changes_of(item)
                    last = item.zxid
                    if len(changes) < TOGETHER and size < TOGETHER_BYTES:
                        continue
                    await self._save(changes, last)
                else:
                    await self._save([*changes, *self._samples()], last)
                    await item()
                changes, size = [], 0
            if self._sample.due_at <= time.monotonic() or self._sample.size > HELD_BYTES:
                changes += self._samples()
            # The queue is empty, so this records everything that was received.
            await self._save(changes, self._heard)
            if changes:  # otherwise record the next change at once, while its client is still connected
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(TOGETHER_S):
                        await self._much.wait()

    def _changes_of(self, transaction: Transaction) -> Iterator[ChangeWithData]:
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
            yield from self._changes_by(write, number, transaction)

    def _changes_by(self, write: ZnodeWrite, number: int, transaction: Transaction) -> Iterator[ChangeWithData]:
        now, path = self.now(), write.path
        before = self._known.get(path)
        owner = transaction.session if write.ephemeral else None if before is None else before.owner
        change = Change(
            self._cluster,
            path,
            Operation(write.kind),
            min(transaction.at, now),
            zxid=transaction.zxid,
            version=write.version,
            writes=0 if write.kind is WriteKind.DELETE and write.ephemeral else number,
            session=transaction.session,
            owner=owner,
        )
        if write.kind is WriteKind.DELETE:
            self._known.pop(path, None)
            if path not in self._sample.new and (path in self._sample.held or path in self._sample.counted):
                yield from self._samples()
            if not self._sample.delete(path, known=before is not None):
                yield change, None
            return
        if write.kind is WriteKind.CREATE and self._sample.create(path, (change, write), now):
            self._held_from = self._held_from or transaction.zxid
            if path in self._sample.new:
                self._known[path] = KnownZnode(transaction.zxid, write.version, owner)
            return
        if write.kind is not WriteKind.ACL:
            self._known[path] = KnownZnode(transaction.zxid, write.version, owner)
        if write.kind is WriteKind.SET and self._sample.is_frequent(path, now):
            self._held_from = self._held_from or transaction.zxid
            if path in self._sample.held:
                earlier, _ = self._sample.held[path]
                change = replace(change, writes=number + earlier.writes)
                if path in self._sample.new:
                    change = replace(change, operation=Operation.CREATE, since=earlier.since or earlier.at)
            self._sample.hold(path, (change, write), now)
            return
        yield change, write

    def _samples(self) -> list[ChangeWithData]:
        """Return the held changes: frequent writes, new children that still exist, and the counts of other children."""
        sample, self._sample, self._held_from = self._sample, self._sample.following(), 0
        counted = sample.counted.changes(self._cluster, self.now())
        return [*sample.held.values(), *((change, None) for change in counted)]

    async def _save(self, changes: list[ChangeWithData], zxid: int | None = None) -> None:
        """Store changes, and the transaction up to which everything is recorded. Waits until the store accepts them."""
        if zxid is not None and self._position:
            # Don't move past held changes: after a crash, they must be received again.
            position = min(zxid, self._held_from - 1) if self._held_from else zxid
        else:
            position = self._position
        idle = position == self._position or time.monotonic() < self._position_due
        if not changes and idle:
            return
        clients = await self.writers.clients({change.session for change, _ in changes if change.session is not None})
        rows = await masked_rows(changes, self.rules())
        for row, (change, _) in zip(rows, changes, strict=True):
            row["client"] = storable(clients.get(change.session or 0, ""))
        await self._write(rows, position)
        if changes:
            self.recorded()

    async def _write(self, rows: Sequence[Row], position: int) -> None:
        async def write(connection: Connection) -> None:
            if rows:
                await queries.add(connection, rows)
            if position:
                await self._set_position(connection, position)

        await self._stored(write)
        self._position, self._position_due = position, time.monotonic() + POSITION_S

    async def _set_position(self, connection: Connection, zxid: int) -> None:
        await queries.set_position(connection, self._cluster, " ".join(self._roots), zxid, self.now())

    async def _stored(self, work: Callable[[Connection], Awaitable[T]]) -> T:
        """Run `work` in a transaction, retry until the store accepts it, and return its result."""
        while True:
            try:
                async with self.store.begin_recording() as connection:
                    done = await work(connection)
            except StoreUnavailable as error:
                self._failure = f"Changes can't be stored: {error}."
                self.recorded()
                await asyncio.sleep(RETRY_S)
            else:
                self._failure = ""
                return done

    # Gaps

    async def _open_gaps(self, since: int | None) -> None:
        """Open a gap from a time (UTC ms) on for each subtree, unless one is open."""
        await self._stored(partial(self._begin_gaps, since))
        self.recorded()

    async def _begin_gaps(self, since: int | None, connection: Connection) -> dict[str, int]:
        """Open gaps, and return the start of each subtree's gap (UTC ms); 0 if it has never been recorded."""
        starts = {}
        for root in self._roots:
            last = await queries.last_gap(connection, self._cluster, root)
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

        await self._stored(forget)
        self.recorded()

    async def _read_all(self, zxid: int, since: int | None) -> None:
        """Read the subtrees and record what has changed since a time (UTC ms).

        Changes after the transaction `zxid` are ignored, because they will be received.
        """

        async def begin(connection: Connection) -> tuple[dict[str, int], int]:
            await queries.forget_position(connection, self._cluster)
            newest = await queries.newest_zxid(connection, self._cluster)
            return await self._begin_gaps(since, connection), newest

        async def end(connection: Connection) -> None:
            for root in self._roots:
                await queries.close_gaps(connection, self._cluster, root, self.now(), whole=not self._limit)
            await self._set_position(connection, zxid)

        gaps, newest = await self._stored(begin)
        self._position = 0
        while True:
            try:
                await last_transaction(self.container)  # sync: reads must not be older than received transactions
                self._limit = ""
                for root, gap in gaps.items():
                    await self._read(root, zxid, gap, newest if gap else 0)
                break
            except (ClusterUnavailable, CrawlStopped, CannotListen):
                await asyncio.sleep(RETRY_S)
        await self._stored(end)
        self._position = zxid
        self.recorded()

    async def _read(self, root: str, zxid: int, since: int, newest: int) -> None:
        """Record what has changed in a subtree. `newest` is the newest transaction recorded before the gap."""
        known = self._known
        left, limit = await read_since(self.container, root, known, newest, since, self.now, self._save, until=zxid)
        self._limit = limit or self._limit
        await self._caught_up()
        writes = (write for item in self._waiting if isinstance(item, Transaction) for write in item.writes or ())
        reported = {write.path for write in writes if write.kind is WriteKind.DELETE}
        await self._save(deleted(self._cluster, known, left - reported, since, self.now()))

    async def _caught_up(self) -> None:
        """Wait until every transaction committed so far is received, or the connection is lost."""
        last = await last_transaction(self.container)
        while self.server and self._heard is not None and self._heard < last:
            self._wake.clear()
            await self._wake.wait()


def _size(change: ChangeWithData) -> int:
    """Return the size of a change's value in bytes."""
    return 0 if change[1] is None else len(change[1].value or b"")
