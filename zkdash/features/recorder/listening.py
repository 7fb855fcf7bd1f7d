"""Record the changes of a cluster by listening to its ensemble, which sends every transaction.

One task receives transactions, so that the leader never waits, and puts them into a queue. Another one records them.
The last recorded transaction is stored with the changes. After a crash or a lost connection, recording continues from
there if the leader still has the transactions that followed. Otherwise the subtrees are read and compared with the
recorded state, and the gap is shown.

If transactions are committed faster than they arrive, listening pauses, and for longer each time.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import time
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from kazoo.exceptions import NoAuthError

from zkdash.common.clock import format_duration
from zkdash.common.log import get_logger
from zkdash.common.storable import is_shortened, to_storable_text
from zkdash.features.recorder import queries
from zkdash.features.recorder.changes import (
    NO_ZXID,
    Change,
    ChangeWithData,
    KnownZnode,
    Operation,
    rows_to_known_znodes,
)
from zkdash.features.recorder.frequent import MAX_HELD_BYTES, FrequentChanges
from zkdash.features.recorder.masked_rows import to_masked_rows
from zkdash.features.recorder.queries import INITIAL_GAP_START
from zkdash.features.recorder.readable import ReadableZnodes
from zkdash.features.recorder.subtree import (
    RETRY_DELAY_S,
    Recorder,
    apply_missed_deletions,
    record_differences,
)
from zkdash.store.errors import StoreUnavailable
from zkdash.store.rows import Row
from zkdash.store.schema import Connection
from zkdash.zookeeper import ClusterUnavailable, paths
from zkdash.zookeeper.bulk_reads import BulkReads
from zkdash.zookeeper.crawl import CrawlStopped
from zkdash.zookeeper.observer import (
    CannotListen,
    FellBehind,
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
from zkdash.zookeeper.pauses import KEPT_UP_S, choose_pause_s

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

L = get_logger(__name__)
T = TypeVar("T")
MIN_RECONNECT_DELAY_S = 0.25
MAX_RECONNECT_DELAY_S = 60.0
"""The first and the longest delay before listening again. It doubles until a connection is stable."""
STABLE_CONNECTION_S = 60.0
MAX_MISSED_JOINS = 3
"""For how many attempts in a row a server may begin to send a snapshot. After an election, one or two are normal."""
MAX_QUEUED_BYTES = 32 * 1024 * 1024
"""If the queue grows beyond this, it's dropped, and the subtrees are read again."""
TRANSACTION_OVERHEAD_BYTES = 500
"""The estimated size of a transaction without its values."""
MAX_BATCH_CHANGES = 500
MAX_BATCH_BYTES = 4 * 1024 * 1024
"""The maximum number of changes, and bytes of their values, that are masked and stored at once."""
BATCH_WINDOW_S = 0.5
"""A commit costs as much as 50 changes, so after one, changes are gathered for this long or until a batch is full."""
GAP_STORE_TIMEOUT_S = 5.0
"""How long a recorder that is stopping waits for the store."""
POSITION_SAVE_INTERVAL_S = 5.0
"""How often the position is stored if nothing is recorded."""


class _RepeatedWrite(NamedTuple):
    """The last of a transaction's writes of one kind to one znode, and their number."""

    last_write: ZnodeWrite
    write_count: int


class ListeningRecorder(Recorder):
    """Records the transactions of an ensemble until it's cancelled."""

    def __init__(
        self,
        container: ClusterContainer,
        on_session_transactions: Callable[[list[Transaction]], object] = lambda _: None,
        **dependencies: Any,
    ) -> None:
        """`on_session_transactions` is called with the transactions that open and close sessions."""
        super().__init__(container, **dependencies)
        self._on_session_transactions = on_session_transactions
        self._roots = container.config.record
        self._listen_error = ""
        self._record_error = ""
        self._reread_error = ""
        self._missed_join_count = 0

        self._last_received_zxid: int | None = None
        """The last received transaction; None if the ensemble can no longer send what followed it."""
        self._last_received_at: int | None = None
        self._queue: deque[Transaction | Callable[[], Awaitable[object]]] = deque()
        """The queue of transactions to record and functions to run."""
        self._queued_bytes = 0
        self._queue_changed = asyncio.Event()
        self._batch_is_full = asyncio.Event()
        self._readable = ReadableZnodes()

        self._stored_resume_zxid = NO_ZXID
        """The transaction up to which everything is stored; NO_ZXID until the subtrees have been read."""
        self._position_save_due_at = 0.0
        self._frequent_changes: FrequentChanges[ChangeWithData] = FrequentChanges(_measure_value_bytes)
        self._first_held_zxid = NO_ZXID
        """The first transaction among the frequent changes; NO_ZXID if there are none."""

    @property
    def problem(self) -> str:  # type: ignore[override]  # it's computed from several attributes
        # The most serious one comes first.
        return self._record_error or self._listen_error or self._reread_error

    async def run(self) -> None:
        while True:
            try:
                await self._load_recorded_state()
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(self._receive_forever(), name="zkdash: listen to an ensemble")
                    tasks.create_task(self._record_forever(), name="zkdash: record transactions")
            except Exception:
                self._record_error = "Changes can't be recorded because of an internal error. See zkdash's log."
                L.exception("Failed to record transactions.", struct_data={"cluster": self._cluster_name})
            self.observed_server = ""
            self.publish_update()
            await asyncio.sleep(RETRY_DELAY_S)

    async def record_gap_start(self) -> None:
        has_recorded = self._stored_resume_zxid != NO_ZXID
        if has_recorded and self._last_received_at is not None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(GAP_STORE_TIMEOUT_S):
                    await self._store_gap_starts(since=self._last_received_at)

    async def on_connection_lost(self) -> None:
        """Do nothing: transactions don't arrive through zkdash's session."""

    async def _load_recorded_state(self) -> None:
        """Continue after the last transaction in the store."""

        async def read_position_and_znodes(connection: Connection) -> tuple[Row | None, list[Row]]:
            znode_rows = []
            for root in self._roots:
                znode_rows += await queries.find_existing_znodes(connection, self._cluster_name, root)
            return await queries.find_resume_position(connection, self._cluster_name), znode_rows

        position, znode_rows = await self._run_in_store_with_retries(read_position_and_znodes)
        self._known_znodes = rows_to_known_znodes(znode_rows)
        self._readable = ReadableZnodes()
        self._clear_queue()
        self._reset_frequent_changes()

        if position is not None and position["paths"] == " ".join(self._roots):  # the same subtrees were recorded
            self._last_received_zxid = position["zxid"]
            self._stored_resume_zxid = position["zxid"]
            self._last_received_at = max(position["at"], self.previous_run_ended_at or 0)
        else:
            self._last_received_zxid = None
            self._stored_resume_zxid = NO_ZXID

    def _clear_queue(self) -> None:
        self._queue.clear()
        self._queued_bytes = 0

    # Receiving

    async def _receive_forever(self) -> None:
        delay_s = MIN_RECONNECT_DELAY_S
        pause_s = 0.0
        while True:
            began = time.monotonic()
            listen_error = ""
            reason_to_pause = ""
            try:
                await self._listen_to_any_server()
            except FellBehind as error:
                # The gap begins with what was still on its way.
                self._last_received_at = min(self._last_received_at or self.now(), error.last_committed_at)
                reason_to_pause = f"it can't receive the transactions from {self.observed_server} fast enough"
            except TransactionsMissed:
                self._last_received_zxid = None  # so that the next connection reads the subtrees again
                self._missed_join_count += 1
                if self._missed_join_count >= MAX_MISSED_JOINS:
                    reason_to_pause = "it can't join without a snapshot"
            except CannotListen as error:
                listen_error = f"zkdash can't observe the ensemble and is retrying: {error}."

            listened_s = time.monotonic() - began
            if reason_to_pause:
                pause_s = choose_pause_s(pause_s, listened_s)
                listen_error = (
                    f"zkdash has paused observing for {format_duration(round(pause_s * 1000))} to protect the servers: "
                    f"{reason_to_pause}. If this recurs, record with watches (observer = no)."
                )
            elif listened_s >= KEPT_UP_S:
                pause_s = 0.0
            self._note_end_of_listening(listen_error)

            if reason_to_pause:
                await asyncio.sleep(pause_s)
            if listened_s > STABLE_CONNECTION_S:
                delay_s = MIN_RECONNECT_DELAY_S
            if self.container.is_connected():
                await asyncio.sleep(delay_s * random.uniform(0.5, 1.0))  # noqa: S311 - no secret
                delay_s = min(2 * delay_s, MAX_RECONNECT_DELAY_S)
            while not self.container.is_connected():  # noqa: ASYNC110 - each attempt needs zkdash's session
                await asyncio.sleep(MIN_RECONNECT_DELAY_S)

    def _note_end_of_listening(self, listen_error: str) -> None:
        was_connected = bool(self.observed_server)
        if was_connected and self._last_received_at is not None:
            self._enqueue_work(partial(self._store_gap_starts, self._last_received_at))
        if was_connected or listen_error != self._listen_error:
            self.observed_server = ""
            self._listen_error = listen_error
            self.publish_update()

    async def _listen_to_any_server(self) -> None:
        """Listen to the first server that accepts the connection, usually the leader. Never returns."""
        members, addresses = await find_quorum_servers(self.container)
        latest_zxid = await fetch_last_zxid(self.container)

        if self._last_received_zxid is not None and is_recent(self._last_received_zxid, latest_zxid):
            after_zxid = self._last_received_zxid
        else:
            after_zxid = latest_zxid

        resolve_gap: Callable[[], Awaitable[None]]
        if after_zxid == self._last_received_zxid:
            resolve_gap = self._resume  # the ensemble sends everything that was missed
        else:
            resolve_gap = partial(self._reread_subtrees, after_zxid, since=self._last_received_at)

        config = self.container.config
        errors = []
        for address in addresses:
            try:
                messages = listen(address, after_zxid, members, config.observer_tls, config.observer_sasl)
                async with contextlib.aclosing(messages):
                    async for received in messages:
                        if not self.observed_server:  # the first message
                            self.observed_server = address.server
                            self._listen_error = ""
                            self._missed_join_count = 0
                            self._enqueue_work(resolve_gap)
                            self.publish_update()
                        self._report_sessions(received.transactions)
                        self._enqueue_transactions(received)
            except CannotListen as error:
                errors.append(str(error))
                if self.observed_server:
                    break  # the connection had worked, so `after_zxid` is outdated
        raise CannotListen("; ".join(errors))

    def _report_sessions(self, transactions: Iterable[Transaction]) -> None:
        session_transactions = list(filter(_opens_or_closes_session, transactions))
        if session_transactions:
            self._on_session_transactions(session_transactions)

    def _enqueue_transactions(self, received: NewTransactions) -> None:
        for transaction in received.transactions:
            relevant_part = self._select_recorded_writes(transaction)
            has_unlisted_deletions = relevant_part.writes is None  # those of a closed session's ephemeral znodes
            if has_unlisted_deletions or relevant_part.writes:
                self._queue.append(relevant_part)
                self._queued_bytes += TRANSACTION_OVERHEAD_BYTES + relevant_part.size
        self._last_received_zxid = received.zxid
        self._last_received_at = self.now() - round(received.age_s * 1000)  # later changes may be on their way

        if self._queued_bytes > MAX_QUEUED_BYTES:
            self._replace_queue_with_reread(received.zxid, self._last_received_at)
        self._queue_changed.set()
        if self._queued_bytes > MAX_BATCH_BYTES:
            self._batch_is_full.set()

    def _replace_queue_with_reread(self, received_zxid: int, received_at: int) -> None:
        oldest_dropped = next(self._iter_queued_transactions(), None)
        gap_start = received_at if oldest_dropped is None else min(oldest_dropped.at, received_at)
        self._clear_queue()
        self._enqueue_work(partial(self._reread_subtrees, received_zxid, since=gap_start))

    def _iter_queued_transactions(self) -> Iterator[Transaction]:
        return (item for item in self._queue if isinstance(item, Transaction))

    def _enqueue_work(self, work: Callable[[], Awaitable[object]]) -> None:
        """Queue work to run after everything received so far is recorded."""
        self._queue.append(work)
        self._queue_changed.set()

    def _select_recorded_writes(self, transaction: Transaction) -> Transaction:
        """Return a transaction with only the writes to recorded subtrees.

        Their paths become relative to the cluster's path.
        """
        if not transaction.writes:
            return transaction

        chroot = self.container.config.path
        recorded_writes = []
        for write in transaction.writes:
            if not paths.is_within(write.path, chroot):
                continue
            relative_write = _strip_chroot(write, chroot)
            if any(paths.is_within(relative_write.path, root) for root in self._roots):
                recorded_writes.append(relative_write)
        return transaction._replace(writes=tuple(recorded_writes))

    # Recording

    async def _record_forever(self) -> None:
        while True:
            await _wait_at_most(self._queue_changed, self._frequent_changes.until_flush_s)
            self._queue_changed.clear()
            self._batch_is_full.clear()

            changes = await self._process_queue()
            if self._frequent_changes.is_flush_due or self._frequent_changes.held_bytes > MAX_HELD_BYTES:
                changes += self._drain_frequent_changes()
            # The queue is empty, so this records everything that was received.
            await self._save_changes(changes, self._last_received_zxid)

            # After changes, gather more. After none, record the next one at once, while its client is still connected.
            if changes:
                await _wait_at_most(self._batch_is_full, BATCH_WINDOW_S)

    async def _process_queue(self) -> list[ChangeWithData]:
        """Work through the queue, saving each full batch. Returns the last batch, which isn't saved yet."""
        batch: list[ChangeWithData] = []
        batch_bytes = 0
        last_zxid = None
        while self._queue:
            if not isinstance(work := self._queue[0], Transaction):
                self._queue.popleft()
                # Queued work relies on all earlier changes being stored.
                await self._save_changes(batch + self._drain_frequent_changes(), last_zxid)
                await work()
                batch, batch_bytes = [], 0

            for transaction in await self._readable.withhold_denied(self._take_transactions(), self._ask_if_readable):
                batch += self._apply_transaction(transaction)
                batch_bytes += transaction.size
                last_zxid = transaction.zxid
                if len(batch) >= MAX_BATCH_CHANGES or batch_bytes >= MAX_BATCH_BYTES:
                    await self._save_changes(batch, last_zxid)
                    batch, batch_bytes = [], 0
        return batch  # it isn't full, and is left for the caller to save

    def _take_transactions(self) -> list[Transaction]:
        """Remove up to a batch of them from the start of the queue."""
        transactions: list[Transaction] = []
        taken_bytes = 0
        while self._queue and isinstance(transaction := self._queue[0], Transaction):
            self._queue.popleft()
            transactions.append(transaction)
            taken_bytes += TRANSACTION_OVERHEAD_BYTES + transaction.size
            if len(transactions) >= MAX_BATCH_CHANGES or taken_bytes >= MAX_BATCH_BYTES:
                break
        self._queued_bytes -= taken_bytes
        return transactions

    async def _ask_if_readable(self, znode_paths: Collection[str]) -> dict[str, bool]:
        """See `readable.Ask`. Waits until the cluster answers."""
        while True:
            try:
                await fetch_last_zxid(self.container)  # sync: reads must not be older than received transactions
                reads = BulkReads(self.container, beside_crawls=True, patient=True)
                answers = await reads.data(list(znode_paths), max_value_bytes=0)
                await self._wait_until_caught_up()
                break
            except ClusterUnavailable, CannotListen:
                await asyncio.sleep(MIN_RECONNECT_DELAY_S if not self.container.is_connected() else RETRY_DELAY_S)

        changed_paths = self._find_paths_with_queued_acl()
        return {
            path: isinstance(answer, tuple)
            for path, answer in zip(znode_paths, answers, strict=True)
            if isinstance(answer, tuple | NoAuthError) and path not in changed_paths
        }

    def _find_paths_with_queued_acl(self) -> set[str]:
        """Return the znodes that may have been read with a later ACL than that of the transactions being recorded."""
        writes = (write for transaction in self._iter_queued_transactions() for write in transaction.writes or ())
        return {write.path for write in writes if write.readers is not None}

    def _apply_transaction(self, transaction: Transaction) -> Iterator[ChangeWithData]:
        """Update the known znodes, and yield the changes to store now."""
        writes = transaction.writes
        if writes is None:  # a session was closed, and the server doesn't list its ephemeral znodes
            writes = self._list_deletions_of_ephemerals(transaction.session)
        for write, write_count in _merge_repeated_writes(writes):
            yield from self._apply_write(write, write_count, transaction)

    def _list_deletions_of_ephemerals(self, session: int) -> tuple[ZnodeWrite, ...]:
        ephemeral_paths = [path for path, znode in self._known_znodes.items() if znode.owner == session]
        return tuple(ZnodeWrite(WriteKind.DELETE, path, ephemeral=True) for path in ephemeral_paths)

    def _apply_write(self, write: ZnodeWrite, write_count: int, transaction: Transaction) -> Iterator[ChangeWithData]:
        """Update the known znodes, and yield the changes to store now. Frequent ones are held for the next flush."""
        now = self.now()
        change = self._to_change(write, write_count, transaction, now)
        if write.kind is WriteKind.DELETE:
            yield from self._apply_deletion(change)
            return

        path = write.path
        znode = KnownZnode(transaction.zxid, write.version, change.owner)
        change_with_data = ChangeWithData(change, None if write.is_withheld else write)
        if write.kind is WriteKind.CREATE and self._frequent_changes.try_hold_creation(path, change_with_data, now):
            self._remember_first_held_zxid(transaction.zxid)
            if path in self._frequent_changes.held_new_paths:  # otherwise it was only counted
                self._known_znodes[path] = znode
            return

        if write.kind is not WriteKind.ACL:  # known znodes have the version of the data, not of the ACL
            self._known_znodes[path] = znode
        if write.kind is WriteKind.SET and not self._frequent_changes.try_admit_write(path, now):
            self._remember_first_held_zxid(transaction.zxid)
            self._frequent_changes.hold(path, change_with_data._replace(change=self._merge_with_held(change)), now)
        else:
            yield change_with_data

    def _remember_first_held_zxid(self, zxid: int) -> None:
        if self._first_held_zxid == NO_ZXID:
            self._first_held_zxid = zxid

    def _to_change(self, write: ZnodeWrite, write_count: int, transaction: Transaction, now: int) -> Change:
        before = self._known_znodes.get(write.path)
        owner = None if before is None else before.owner
        if write.ephemeral:
            owner = transaction.session

        ended_with_session = write.kind is WriteKind.DELETE and write.ephemeral
        return Change(
            cluster=self._cluster_name,
            path=write.path,
            operation=Operation(write.kind),
            at=min(transaction.at, now),  # the leader's clock may be ahead
            zxid=transaction.zxid,
            version=write.version,
            writes=0 if ended_with_session else write_count,  # then no client has written
            session=transaction.session,
            owner=owner,
        )

    def _apply_deletion(self, change: Change) -> Iterator[ChangeWithData]:
        path = change.path
        was_known = self._known_znodes.pop(path, None) is not None

        has_held_changes = path in self._frequent_changes.held_by_path or path in self._frequent_changes.child_counts
        if has_held_changes and path not in self._frequent_changes.held_new_paths:
            yield from self._drain_frequent_changes()  # they happened before the deletion
        if not self._frequent_changes.try_count_deletion(path, was_recorded=was_known):
            yield ChangeWithData(change)

    def _merge_with_held(self, change: Change) -> Change:
        """Return a change that also stands for the one that is held for its znode, if there is one."""
        if change.path not in self._frequent_changes.held_by_path:
            return change

        earlier = self._frequent_changes.held_by_path[change.path].change
        change = replace(change, writes=change.writes + earlier.writes)
        if (
            change.path in self._frequent_changes.held_new_paths
        ):  # its creation isn't recorded yet, so this stands for it
            return replace(change, operation=Operation.CREATE, since=earlier.since or earlier.at)
        return change

    def _drain_frequent_changes(self) -> list[ChangeWithData]:
        """Return the held changes: frequent writes, new children that still exist, and the counts of other children."""
        changes = list(self._frequent_changes.held_by_path.values())
        changes += map(ChangeWithData, self._frequent_changes.child_counts.to_changes(self._cluster_name, self.now()))
        self._reset_frequent_changes()
        return changes

    def _reset_frequent_changes(self) -> None:
        self._frequent_changes = self._frequent_changes.copy_without_changes()
        self._first_held_zxid = NO_ZXID

    async def _save_changes(self, changes: list[ChangeWithData], up_to_zxid: int | None = None) -> None:
        """Store changes, and the transaction up to which everything is recorded. Waits until the store accepts them."""
        resume_zxid = self._choose_resume_zxid(up_to_zxid)
        is_position_due = resume_zxid != self._stored_resume_zxid and time.monotonic() >= self._position_save_due_at
        if not changes and not is_position_due:
            return

        sessions = {change.session for change, _ in changes if change.session is not None}
        address_by_session = await self.writer_lookup.find_addresses(sessions)
        rows = await to_masked_rows(changes, self.get_masking_rules())
        for row, (change, _) in zip(rows, changes, strict=True):
            row["client"] = to_storable_text(address_by_session.get(change.session or 0, ""))

        await self._store_rows_and_position(rows, resume_zxid)
        if changes:
            self.publish_update()

    def _choose_resume_zxid(self, up_to_zxid: int | None) -> int:
        """Return the transaction after which recording would have to continue after a crash."""
        if up_to_zxid is None or self._stored_resume_zxid == NO_ZXID:
            return self._stored_resume_zxid  # nothing new is complete, or the subtrees haven't been read yet
        if self._first_held_zxid != NO_ZXID:
            return min(up_to_zxid, self._first_held_zxid - 1)  # held changes would have to be received again
        return up_to_zxid

    async def _store_rows_and_position(self, rows: Sequence[Row], resume_zxid: int) -> None:
        async def write_rows_and_position(connection: Connection) -> None:
            if rows:
                await queries.insert_changes(connection, rows)
            if resume_zxid != NO_ZXID:
                await self._set_resume_position(connection, resume_zxid)

        await self._run_in_store_with_retries(write_rows_and_position)
        self._stored_resume_zxid = resume_zxid
        self._position_save_due_at = time.monotonic() + POSITION_SAVE_INTERVAL_S

    async def _set_resume_position(self, connection: Connection, zxid: int) -> None:
        await queries.set_resume_position(connection, self._cluster_name, self._roots, zxid=zxid, at=self.now())

    async def _run_in_store_with_retries(self, work: Callable[[Connection], Awaitable[T]]) -> T:
        """Run `work` in a transaction, retry until the store accepts it, and return its result."""
        while True:
            try:
                async with self.store.begin_recording() as connection:
                    result = await work(connection)
            except StoreUnavailable as error:
                self._record_error = self._report_store_error(error)
                self.publish_update()
                await asyncio.sleep(RETRY_DELAY_S)
            else:
                self._record_error = ""
                return result

    # Gaps

    async def _store_gap_starts(self, since: int | None) -> None:
        """Open a gap from a time (UTC ms) on for each subtree, unless one is open."""
        await self._run_in_store_with_retries(partial(self._find_or_store_gap_starts, since))
        self.publish_update()

    async def _find_or_store_gap_starts(self, since: int | None, connection: Connection) -> dict[str, int]:
        """Return the start (UTC ms) of each subtree's open gap, after opening those that are missing."""
        return {root: await self._find_or_store_gap_start(connection, root, since) for root in self._roots}

    async def _find_or_store_gap_start(self, connection: Connection, root: str, since: int | None) -> int:
        """Return the start (UTC ms) of a subtree's open gap, after opening one if necessary."""
        last_gap = await queries.find_last_gap(connection, self._cluster_name, root)
        if last_gap is not None and last_gap["until"] is None:
            # The initial gap stays open if the subtree can't be read as a whole. Later gaps are stored beside it.
            is_initial = last_gap["since"] == INITIAL_GAP_START
            needs_separate_gap = is_initial and bool(since)
            if not needs_separate_gap:
                return int(last_gap["since"])

        if last_gap is None:
            gap_start = INITIAL_GAP_START  # recording begins now
        elif since:
            gap_start = since
        else:
            gap_start = max(last_gap["until"] or 0, self.previous_run_ended_at or 0)  # an earlier process was killed
        await queries.open_gap(connection, self._cluster_name, root, gap_start)
        return gap_start

    async def _resume(self) -> None:
        """Delete the gap that was opened when the connection was lost, because no transaction was missed.

        After a start, also ask which znodes are readable. One may be deleted too soon after its next write to ask then.
        """

        async def delete_gaps(connection: Connection) -> None:
            for root in self._roots:
                await queries.delete_open_gap(connection, self._cluster_name, root)

        await self._run_in_store_with_retries(delete_gaps)
        self.publish_update()
        if self._readable.is_empty and (known := [path for path in self._known_znodes if not is_shortened(path)]):
            answers = await self._ask_if_readable(known)
            self._readable.note_readable(path for path, is_readable in answers.items() if is_readable)

    async def _reread_subtrees(self, until_zxid: int, since: int | None) -> None:
        """Read the subtrees and record what has changed since a time (UTC ms).

        Changes after the transaction `until_zxid` are ignored, because they will be received.
        """

        async def open_gaps(connection: Connection) -> tuple[dict[str, int], int]:
            await queries.delete_resume_position(connection, self._cluster_name)
            newest_recorded_zxid = await queries.find_newest_zxid(connection, self._cluster_name)
            return await self._find_or_store_gap_starts(since, connection), newest_recorded_zxid

        async def close_gaps(connection: Connection) -> None:
            for root in self._roots:
                await queries.close_gaps(
                    connection,
                    self._cluster_name,
                    root,
                    until=self.now(),
                    include_time_before_recording=not self._reread_error,
                )
            await self._set_resume_position(connection, until_zxid)

        gap_start_by_root, newest_recorded_zxid = await self._run_in_store_with_retries(open_gaps)
        self._stored_resume_zxid = NO_ZXID  # recording can't resume anywhere until the subtrees have been read
        self._readable = ReadableZnodes()

        while True:
            try:
                await fetch_last_zxid(self.container)  # sync: reads must not be older than received transactions
                self._reread_error = ""
                for root, gap_start in gap_start_by_root.items():
                    is_first_read = gap_start == INITIAL_GAP_START
                    await self._reread_subtree(
                        root,
                        until_zxid=until_zxid,
                        gap_start=gap_start,
                        newest_recorded_zxid=NO_ZXID if is_first_read else newest_recorded_zxid,
                    )
                break
            except ClusterUnavailable, CrawlStopped, CannotListen:
                await asyncio.sleep(RETRY_DELAY_S)

        await self._run_in_store_with_retries(close_gaps)
        self._stored_resume_zxid = until_zxid
        self.publish_update()

    async def _reread_subtree(self, root: str, *, until_zxid: int, gap_start: int, newest_recorded_zxid: int) -> None:
        """Record what has changed in a subtree. `newest_recorded_zxid` is from before the gap."""
        reread = await record_differences(
            self.container,
            root,
            known_znodes=self._known_znodes,
            newest_recorded_zxid=newest_recorded_zxid,
            gap_start=gap_start,
            now=self.now,
            save=self._save_changes,
            until_zxid=until_zxid,
        )
        if reread.problem:
            self._reread_error = reread.problem

        # Deletions that have been received meanwhile are recorded from their transactions.
        await self._wait_until_caught_up()
        self._readable.note_readable(reread.read_paths - self._find_paths_with_queued_acl())
        missing_paths = set(reread.missing_paths)
        for transaction in self._iter_queued_transactions():
            missing_paths -= {write.path for write in transaction.writes or () if write.kind is WriteKind.DELETE}
        deletions = apply_missed_deletions(
            self._cluster_name, self._known_znodes, missing_paths, gap_start=gap_start, gap_end=self.now()
        )
        await self._save_changes(deletions)

    async def _wait_until_caught_up(self) -> None:
        """Wait until every transaction committed so far is received, or the connection is lost."""
        latest_zxid = await fetch_last_zxid(self.container)
        # Without a connection or a received transaction, there is nothing to wait for.
        while self.observed_server and self._last_received_zxid is not None and self._last_received_zxid < latest_zxid:
            self._queue_changed.clear()
            await self._queue_changed.wait()


def _merge_repeated_writes(writes: Iterable[ZnodeWrite]) -> Iterable[_RepeatedWrite]:
    """A transaction may repeat an operation on a znode. Return each only once, in the order of their last writes."""
    by_path_and_kind: dict[tuple[str, WriteKind], _RepeatedWrite] = {}
    for write in writes:
        earlier = by_path_and_kind.pop((write.path, write.kind), None)  # so that it moves to the end
        earlier_count = 0 if earlier is None else earlier.write_count
        by_path_and_kind[write.path, write.kind] = _RepeatedWrite(write, earlier_count + 1)
    return by_path_and_kind.values()


def _strip_chroot(write: ZnodeWrite, chroot: str) -> ZnodeWrite:
    if chroot == "/":
        return write
    return write._replace(path=write.path.removeprefix(chroot) or "/")


async def _wait_at_most(event: asyncio.Event, timeout_s: float) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await event.wait()


def _opens_or_closes_session(transaction: Transaction) -> bool:
    opens_session = transaction.timeout is not None  # no other transaction has a session timeout
    closes_session = transaction.closed_by is not None
    return opens_session or closes_session


def _measure_value_bytes(change: ChangeWithData) -> int:
    if change.value_source is None:
        return 0
    return len(change.value_source.value or b"")
