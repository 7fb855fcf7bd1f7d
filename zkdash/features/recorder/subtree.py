"""Record the changes of one subtree of a cluster."""

from __future__ import annotations

import asyncio
import contextlib
import enum
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.common.log import get_logger
from zkdash.common.tasks import pause_after_work
from zkdash.features.recorder import queries
from zkdash.features.recorder.changes import (
    Change,
    ChangeWithData,
    KnownZnode,
    Operation,
    ReadZnode,
    Step,
    derive_missed_steps,
    derive_steps,
    find_last_changed_children,
    missed_step_to_change,
    rows_to_known_znodes,
    step_to_change,
)
from zkdash.features.recorder.frequent import FrequentChanges
from zkdash.features.recorder.masked_rows import to_masked_rows
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.store.schema import Connection
from zkdash.znodes.masking.rules import MaskingRules
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, paths
from zkdash.zookeeper.bulk_reads import BulkReads
from zkdash.zookeeper.container import fetch_features, watch
from zkdash.zookeeper.crawl import CrawlStopped, crawl
from zkdash.zookeeper.states import signed
from zkdash.zookeeper.watches import ChangeKind, Subscription, ZnodeChange

if TYPE_CHECKING:
    from zkdash.features.recorder.writers import Writers
    from zkdash.zookeeper.container import ClusterContainer

L = get_logger("zkdash.recorder.subtree")  # its name in released versions
MAX_WAITING_MESSAGES = 20_000
"""The maximum number of waiting messages. If there are more, the subtree is read again."""
MIN_BATCH_WINDOW_S = 0.1
"""After a batch, changes are gathered for at least this long."""
BATCH_WINDOW_FACTOR = 4.0
"""After a slow batch, changes are gathered for this many times as long as the batch took."""
BUSY_BATCH_SIZE = 200
BUSY_BATCH_WINDOW_S = 1.0
"""When there are many changes, they are gathered for up to this long, which saves most reads."""
RETRY_DELAY_S = 5.0
MAX_ZNODES = 100_000
"""Larger subtrees aren't read as a whole: only their changes are recorded, not their initial state."""
CRAWL_RATE = 10_000.0
"""How many znodes are read per second when recording begins and after a gap."""
MAX_SAMPLE_BYTES = 16 * 1024 * 1024
"""How much data is read for a sample. After that, the remaining new children are only counted."""
MAX_BATCH_BYTES = 4 * 1024 * 1024
"""Changes with this much data are stored immediately."""
MAX_PARENT_READS = 20
"""How many parents are read after a batch: their pzxid identifies the latest deletions, and so the clients."""
TOO_OLD = "Recording changes needs ZooKeeper 3.6 or newer."
VERSION_UNKNOWN = "Changes aren't being recorded, because the server hasn't reported its version. zkdash keeps asking."


@dataclass(eq=False)
class Recorder(ABC):
    """Records changes of a cluster.

    `on_recorded` is called after each commit, and when `problem` or `server` changes. `last_alive` is the last time
    (UTC ms) at which an earlier zkdash process was known to run.
    """

    container: ClusterContainer
    store: Store
    writers: Writers
    get_masking_rules: Callable[[], MaskingRules]
    now: Callable[[], int]
    last_alive: int | None
    on_recorded: Callable[[], None]
    server = ""
    """The server that this recorder listens to; "" for none."""
    problem = ""
    """A description of what isn't recorded and why; empty if everything is recorded."""

    def __post_init__(self) -> None:
        self._cluster_name = self.container.name
        self._known_znodes: dict[str, KnownZnode] = {}

    @property
    def known_znodes(self) -> Mapping[str, KnownZnode]:
        """The recorded znodes that exist, by path."""
        return self._known_znodes

    @abstractmethod
    async def run(self) -> None:
        """Record until the cluster is no longer watched."""

    @abstractmethod
    async def on_connection_lost(self) -> None:
        """Open a gap if changes arrive through zkdash's session, which was lost."""

    @abstractmethod
    async def record_gap_start(self) -> None:
        """Open a gap, because recording stops now."""


class Progress(enum.Enum):
    """How complete the recorded changes of a subtree are."""

    GAP = enum.auto()
    """Changes may have been missed, so the subtree must be read again."""

    RECORDING = enum.auto()
    """Changes are being recorded."""

    COMPLETE = enum.auto()
    """All changes are recorded, and none is waiting."""


@dataclass(slots=True)
class _Chunk:
    """Changed znodes that are stored together: the watch's messages, what was read, and its size in bytes."""

    kinds_by_path: dict[str, list[ChangeKind]] = field(default_factory=dict)
    znodes: dict[str, ReadZnode] = field(default_factory=dict)
    size_bytes: int = 0


@dataclass(frozen=True, slots=True)
class RereadResult:
    """What reading a subtree again has shown, besides the changes that were saved."""

    missing_paths: set[str] = field(default_factory=set)
    """The known znodes that no longer exist."""
    problem: str = ""
    """Why the subtree couldn't be read as a whole; "" if it could."""


class SubtreeRecorder(Recorder):
    """Records the changes of a subtree until it's cancelled.

    A watch only says that a znode has changed, so each batch of its messages is followed by reading those znodes.
    Whenever messages may have been missed, a gap is stored, and the whole subtree is compared with its recorded state.
    """

    def __init__(self, container: ClusterContainer, root: str, **dependencies: Any) -> None:
        super().__init__(container, **dependencies)
        self.root = root
        self._are_known_znodes_loaded = False
        """Whether the known znodes and the newest transaction have been read from the store."""
        self._newest_zxid = 0
        """The newest recorded transaction. After a gap, znodes with a later czxid are recorded as created."""
        self._complete_until: int | None = None
        """The time (UTC ms) up to which no change was missed; None before the first complete read."""
        self._progress = Progress.GAP
        self._pending_messages: list[ZnodeChange] = []
        self._frequent: FrequentChanges[list[ChangeKind]] = FrequentChanges()

    async def run(self) -> None:
        with contextlib.suppress(InvalidPath):
            watching = watch(self.container, self.root, recursive=True, most_waiting=MAX_WAITING_MESSAGES)
            async with watching as subscription:
                while await self._wait_for_changes(subscription):
                    began = time.monotonic()
                    batch = [*self._pending_messages, *subscription.take()]
                    self._pending_messages = []
                    await self._record_or_retry(batch, subscription)

                    window_s = max(MIN_BATCH_WINDOW_S, min(len(batch) / BUSY_BATCH_SIZE, BUSY_BATCH_WINDOW_S))
                    await pause_after_work(began, BATCH_WINDOW_FACTOR, at_least_s=window_s)

    async def _record_or_retry(self, batch: list[ZnodeChange], subscription: Subscription) -> None:
        try:
            await self._record_batch(batch, subscription)
        except (ClusterUnavailable, CrawlStopped):
            await self.record_gap_start()
            if self.container.is_connected():  # the server was slow; after a reconnect, the watch reports a gap
                self._schedule_reread()
        except Exception as error:
            if isinstance(error, StoreUnavailable):
                self.problem = f"Changes can't be stored: {error}."
            else:
                self.problem = "Changes can't be recorded because of an error in zkdash: its log has the details."
                L.exception("Changes of znodes could not be recorded.", struct_data={"cluster": self._cluster_name})
            self._progress = Progress.GAP
            self._known_znodes = {}
            self._are_known_znodes_loaded = False  # the store may lack the latest changes
            self._schedule_reread()
            await asyncio.sleep(RETRY_DELAY_S)

    def _schedule_reread(self) -> None:
        self._pending_messages = [ZnodeChange(ChangeKind.GAP, self.root)]

    async def _wait_for_changes(self, subscription: Subscription) -> bool:
        """Wait for changes, or until a sample of frequent ones is due. Returns False when there won't be any more."""
        if self._pending_messages:
            return True
        if self._progress is Progress.RECORDING:
            self._progress = Progress.COMPLETE
        try:
            async with asyncio.timeout(max(self._frequent.due_at - time.monotonic(), 0.0)):
                self._pending_messages.append(await anext(subscription))
        except TimeoutError:
            pass
        except StopAsyncIteration:
            return False
        if self._progress is Progress.COMPLETE:
            self._progress = Progress.RECORDING
            if self._pending_messages:
                self._complete_until = self.now()
        return True

    async def on_connection_lost(self) -> None:
        # A client gives up after two thirds of the session timeout without a message. Changes in that time may have
        # been missed as well.
        silence_ms = round(self.container.status.session_timeout_s * 2000 / 3)
        await self.record_gap_start(silence_ms)

    async def record_gap_start(self, silence_ms: int = 0) -> None:
        """Open a gap, because watching stops now. The server's last message arrived at most `silence_ms` ago."""
        if self._progress is Progress.COMPLETE and self._complete_until is not None:
            self._complete_until = max(self._complete_until, self.now() - silence_ms)
        self._progress = Progress.GAP
        if self._complete_until is not None:
            with contextlib.suppress(StoreUnavailable):  # then the gap is opened when the subtree is read again
                async with self.store.begin_recording() as connection:
                    await queries.open_gap(connection, self._cluster_name, self.root, self._complete_until)

    async def _record_batch(self, batch: list[ZnodeChange], subscription: Subscription) -> None:
        if subscription.shallow:
            await self._report_unwatched_subtree()
            return

        gap_indexes = [index for index, message in enumerate(batch) if message.kind is ChangeKind.GAP]
        if gap_indexes:
            await self._reread_subtree(subscription)
            messages_after_gap = batch[gap_indexes[-1] + 1 :]
            self._pending_messages = messages_after_gap + self._pending_messages
            return

        batch_taken_at = self.now()
        kinds_by_path = self._group_or_hold(batch)
        due_changes = None
        if self._frequent.due_at <= time.monotonic():
            due_changes = self._drain_frequent_changes()
            kinds_by_path |= due_changes.held_by_path

        await self._read_and_record(kinds_by_path, find_last_changed_children(batch), subscription, due_changes)
        if self._progress is not Progress.GAP:
            self._complete_until = batch_taken_at

    def _drain_frequent_changes(self) -> FrequentChanges[list[ChangeKind]]:
        frequent = self._frequent
        self._frequent = frequent.start_next()
        return frequent

    async def _report_unwatched_subtree(self) -> None:
        """Say why the subtree isn't watched. A server that answers late isn't an old one, so try again then."""
        features = await fetch_features(self.container)
        problem = TOO_OLD if features.is_known and not features.persistent_watches else VERSION_UNKNOWN
        if problem != self.problem:
            self.problem = problem
            self.on_recorded()

        if problem == VERSION_UNKNOWN:
            self._schedule_reread()
            await asyncio.sleep(RETRY_DELAY_S)

    # After a gap

    async def _reread_subtree(self, subscription: Subscription) -> None:
        """Read the subtree, and record its differences from the last known state."""
        self._progress = Progress.GAP
        frequent = self._drain_frequent_changes()  # only its counts are kept, because the read returns newer data
        async with self.store.begin_recording() as connection:
            gap_start = await self._ensure_open_gap(connection)
            await queries.delete_position(connection, self._cluster_name)
            if not self._are_known_znodes_loaded:
                await self._load_known_znodes(connection)

        self.problem = ""
        reread = await record_differences(
            self.container,
            self.root,
            known_znodes=self._known_znodes,
            newest_zxid=self._newest_zxid,
            gap_start=gap_start,
            now=self.now,
            save=self._store_changes,
        )
        self.problem = reread.problem

        # Deletions that the watch has reported meanwhile are recorded with the next batch.
        self._pending_messages = subscription.take()
        reported_paths = {message.path for message in self._pending_messages if message.kind is ChangeKind.DELETED}
        missing_paths = reread.missing_paths - reported_paths

        gap_end = self.now()
        changes = remove_deleted_znodes(
            self._cluster_name, self._known_znodes, missing_paths, since=gap_start, at=gap_end
        )
        changes += [(change, None) for change in frequent.child_counts.to_changes(self._cluster_name, gap_end)]
        await self._store_changes(changes)

        if self.container.is_connected():
            await self._close_gaps(gap_end)
        self.on_recorded()

    async def _close_gaps(self, gap_end: int) -> None:
        was_read_completely = not self.problem
        async with self.store.begin_recording() as connection:
            await queries.close_gaps(
                connection,
                self._cluster_name,
                self.root,
                until=gap_end,
                include_time_before_recording=was_read_completely,
            )
        self._complete_until = gap_end
        self._progress = Progress.RECORDING

    async def _load_known_znodes(self, connection: Connection) -> None:
        rows = await queries.find_existing_znodes(connection, self._cluster_name, self.root)
        self._newest_zxid = await queries.find_newest_zxid(connection, self._cluster_name, self.root)
        self._known_znodes = rows_to_known_znodes(rows)
        self._are_known_znodes_loaded = True

    async def _ensure_open_gap(self, connection: Connection) -> int:
        """Return the start (UTC ms) of the open gap, after opening one if necessary."""
        last_gap = await queries.find_last_gap(connection, self._cluster_name, self.root)
        if last_gap is not None and last_gap["until"] is None:
            # The initial gap stays open if the subtree can't be read as a whole. Later gaps are stored beside it.
            is_initial = last_gap["since"] == 0
            if not is_initial or self._complete_until is None:
                return int(last_gap["since"])

        if self._complete_until is not None:
            gap_start = self._complete_until
        elif last_gap is None:
            gap_start = 0  # recording begins now
        else:
            gap_start = max(last_gap["until"] or 0, self.last_alive or 0)  # an earlier process was killed
        await queries.open_gap(connection, self._cluster_name, self.root, gap_start)
        return gap_start

    # Changes as they happen

    def _group_or_hold(self, batch: Iterable[ZnodeChange]) -> dict[str, list[ChangeKind]]:
        """Group the messages by path. Messages that are too frequent are held for the next sample."""
        now = self.now()
        frequent = self._frequent
        kinds_by_path: dict[str, list[ChangeKind]] = {}
        for kind, path in batch:
            if kind is ChangeKind.DELETED and path in frequent.child_counts:
                frequent.due_at = 0.0  # record the counts now: a restore must know that some children are missing

            is_unrecorded = path not in kinds_by_path and path not in self._known_znodes
            if is_unrecorded and kind is ChangeKind.CREATED and frequent.try_hold_creation(path, [kind], now):
                continue
            if is_unrecorded and kind is ChangeKind.DELETED and frequent.try_count_deletion(path, was_recorded=False):
                continue

            if path in frequent.held_by_path:
                frequent.held_by_path[path].append(kind)
            elif kind is ChangeKind.CHANGED and frequent.must_hold_write(path, now):
                earlier_kinds = kinds_by_path.pop(path, [])
                frequent.hold(path, [*earlier_kinds, kind], now)
            else:
                kinds_by_path.setdefault(path, []).append(kind)
        return kinds_by_path

    async def _read_and_record(
        self,
        kinds_by_path: Mapping[str, list[ChangeKind]],
        last_child_by_parent: Mapping[str, str],
        subscription: Subscription,
        frequent: FrequentChanges[list[ChangeKind]] | None,
    ) -> None:
        reads = BulkReads(self.container)
        unread_paths = list(kinds_by_path)
        read_bytes = 0
        while unread_paths:
            if frequent is not None and read_bytes > MAX_SAMPLE_BYTES:
                for path in frequent.held_new_paths.intersection(unread_paths):
                    frequent.child_counts.add_creation(paths.parent(path) or "/")
                unread_paths = [path for path in unread_paths if path not in frequent.held_new_paths]
                read_bytes = 0
                continue

            chunk = await _read_chunk(reads, unread_paths, kinds_by_path)
            unread_paths = unread_paths[len(chunk.kinds_by_path) :]
            read_bytes += chunk.size_bytes
            await self._derive_and_store_changes(chunk, last_child_by_parent, subscription, frequent)

        if frequent is None:
            return
        child_counts = frequent.child_counts.to_changes(self._cluster_name, self.now())
        if child_counts:
            await self._store_changes([(change, None) for change in child_counts])
            self.on_recorded()

    async def _derive_and_store_changes(
        self,
        chunk: _Chunk,
        last_child_by_parent: Mapping[str, str],
        subscription: Subscription,
        frequent: FrequentChanges[list[ChangeKind]] | None,
    ) -> None:
        # The server reports a change before any reply that reflects it. So if a deletion has been reported by now,
        # the data may belong to a znode that was created later.
        self._pending_messages += subscription.take()
        maybe_replaced = {change.path for change in self._pending_messages if change.kind is not ChangeKind.CHANGED}

        deleted_paths = {path for path, kinds in chunk.kinds_by_path.items() if kinds[-1] is ChangeKind.DELETED}
        last_deleted = {parent: child for parent, child in last_child_by_parent.items() if child in deleted_paths}
        deletion_zxids = await self._find_deletion_zxids(last_deleted, subscription)

        changes: list[ChangeWithData] = []
        for path, kinds in chunk.kinds_by_path.items():
            znode = None if path in maybe_replaced else chunk.znodes.get(path)
            steps = derive_steps(kinds, self._known_znodes.get(path), znode)
            held_since = (
                frequent.child_counts.since if frequent is not None and path in frequent.held_new_paths else None
            )
            changes += self._steps_to_changes(
                path, steps, held_since=held_since, deletion_zxid=deletion_zxids.get(path)
            )

            if path in deleted_paths:
                self._known_znodes.pop(path, None)
            elif znode is not None:
                self._known_znodes[path] = znode.state
            elif steps:
                self._known_znodes[path] = KnownZnode()

        await self._store_changes(changes)
        if changes:
            self.on_recorded()

    def _steps_to_changes(
        self, path: str, steps: Sequence[Step], *, held_since: int | None, deletion_zxid: int | None
    ) -> list[ChangeWithData]:
        """Return a znode's steps as changes. `held_since` (UTC ms) is set for a new child that waited for a sample."""
        before = self._known_znodes.get(path)
        changes: list[ChangeWithData] = []
        for index, step in enumerate(steps):
            if held_since is None:
                change = step_to_change(self._cluster_name, path, step, at=self.now())
            else:
                change = missed_step_to_change(self._cluster_name, path, step, since=held_since, at=self.now())

            if step.operation is Operation.DELETE:
                if before is not None:
                    change = replace(change, owner=before.owner)
                    before = None  # a further deletion is that of another znode with this path
                if index == len(steps) - 1:
                    change = replace(change, zxid=deletion_zxid)
            changes.append((change, step.znode_after))
        return changes

    async def _find_deletion_zxids(self, last_deleted: Mapping[str, str], subscription: Subscription) -> dict[str, int]:
        """Return the zxids of the latest deletions, by path. `last_deleted` has each parent's last deleted child."""
        if not last_deleted or not (await fetch_features(self.container)).is_apache:
            return {}  # on ClickHouse Keeper, a parent's pzxid is that of the latest creation

        parents = [parent for parent in last_deleted if paths.is_within(parent, self.root)][-MAX_PARENT_READS:]
        stats = await asyncio.gather(*(self.container.stat(parent) for parent in parents))

        self._pending_messages += subscription.take()
        parents_changed_again = find_last_changed_children(self._pending_messages)
        return {
            last_deleted[parent]: stat.pzxid
            for parent, stat in zip(parents, stats, strict=True)
            if stat is not None and parent not in parents_changed_again
        }

    async def _store_changes(self, changes: Sequence[ChangeWithData]) -> None:
        """Add the writers, mask the values, and store all changes in one transaction."""
        if not changes:
            return

        write_zxids = [_get_write_zxid(change) for change, _ in changes]
        writer_by_zxid = await self.writers.find_by_zxid(set(write_zxids) - {0})
        sessions = {change.session for change, _ in changes if change.session is not None}
        address_by_session = await self.writers.find_addresses(sessions)

        rows = await to_masked_rows(changes, self.get_masking_rules())
        for row, zxid, (change, _) in zip(rows, write_zxids, changes, strict=True):
            writer = writer_by_zxid.get(zxid)
            if writer is None:
                row["client"] = address_by_session.get(change.session or 0, "")
            else:
                row["client"] = writer.client
                row["session"] = signed(writer.session)

        async with self.store.begin_recording() as connection:
            await queries.add(connection, rows)
        self._newest_zxid = max(self._newest_zxid, *(change.zxid or 0 for change, _ in changes))


def _get_write_zxid(change: Change) -> int:
    """Return the transaction whose writer can be looked up; 0 for none."""
    if change.operation is Operation.SEEN or change.zxid is None:
        return 0
    return change.zxid


async def _read_chunk(
    reads: BulkReads, unread_paths: Sequence[str], kinds_by_path: Mapping[str, list[ChangeKind]]
) -> _Chunk:
    """Read the first znodes of `unread_paths`, until they have MAX_BATCH_BYTES of data."""
    chunk = _Chunk()
    while unread_paths and chunk.size_bytes < MAX_BATCH_BYTES:
        next_paths = unread_paths[: reads.size]
        unread_paths = unread_paths[len(next_paths) :]
        chunk.kinds_by_path |= {path: kinds_by_path[path] for path in next_paths}

        existing_paths = [path for path in next_paths if kinds_by_path[path][-1] is not ChangeKind.DELETED]
        if not existing_paths:
            continue
        for path, answer in zip(existing_paths, await reads.data(existing_paths), strict=True):
            if isinstance(answer, tuple):
                value, stat = answer
                chunk.znodes[path] = ReadZnode(value, stat)
                chunk.size_bytes += len(value or b"")
    return chunk


async def record_differences(
    container: ClusterContainer,
    root: str,
    *,
    known_znodes: dict[str, KnownZnode],
    newest_zxid: int,
    gap_start: int,
    now: Callable[[], int],
    save: Callable[[list[ChangeWithData]], Awaitable[None]],
    until_zxid: int | None = None,
) -> RereadResult:
    """Read a subtree, save its differences from `known_znodes`, and update those.

    `newest_zxid` is the newest recorded transaction, and changes after `until_zxid` are ignored.
    """

    def find_missed_changes(path: str, znode: ReadZnode) -> Iterator[ChangeWithData]:
        if until_zxid is not None and znode.stat.mzxid > until_zxid:
            known_znodes.setdefault(path, replace(znode.state, zxid=None))
            return
        for step in derive_missed_steps(known_znodes.get(path), znode, newest_zxid):
            yield missed_step_to_change(container.name, path, step, since=gap_start, at=now()), step.znode_after
        known_znodes[path] = znode.state

    missing_paths = {path for path in known_znodes if paths.is_within(path, root)}
    unreadable_roots: list[str] = []
    try:
        async with contextlib.aclosing(crawl(container, root, data=True, rate_limit=CRAWL_RATE)) as batches:
            async for batch in batches:
                if too_large := explain_size_limit(root, batch.progress.total or 0):
                    return RereadResult(problem=too_large)
                unreadable_roots += [path for path, _ in batch.failed]
                missing_paths.difference_update(batch.paths)

                changes: list[ChangeWithData] = []
                for path, value, stat in zip(batch.paths, batch.data, batch.stats, strict=True):
                    changes += find_missed_changes(path, ReadZnode(value, stat))
                await save(changes)
    except NoNodeError:
        pass  # the whole subtree was deleted or doesn't exist yet
    except NoAuthError:
        return RereadResult(problem=f"zkdash may not read {root}.")

    return RereadResult(missing_paths={path for path in missing_paths if not _is_within_any(path, unreadable_roots)})


def _is_within_any(path: str, roots: Iterable[str]) -> bool:
    return any(paths.is_within(path, root) for root in roots)


def remove_deleted_znodes(
    cluster: str, known_znodes: dict[str, KnownZnode], deleted_paths: Collection[str], *, since: int, at: int
) -> list[ChangeWithData]:
    """Remove znodes that were deleted during a gap from `known_znodes`, and return their deletions."""
    deletions: list[ChangeWithData] = []
    for path in sorted(deleted_paths):
        del known_znodes[path]
        deletion = missed_step_to_change(cluster, path, Step(Operation.DELETE), since=since, at=at)
        deletions.append((deletion, None))
    return deletions


def explain_size_limit(root: str, znode_count: int) -> str:
    """Explain why a subtree isn't read as a whole; "" if it is."""
    if znode_count <= MAX_ZNODES:
        return ""
    return (
        f"{root} has {znode_count:,} znodes. With more than {MAX_ZNODES:,}, zkdash records only changes, "
        "and not what was there before. Name smaller subtrees in the option record."
    )
