"""Record the changes of one subtree of a cluster."""

from __future__ import annotations

import asyncio
import contextlib
import enum
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, TypeAlias

from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.common.log import get_logger
from zkdash.common.tasks import pause_after_work
from zkdash.features.recorder import queries
from zkdash.features.recorder.changes import (
    Change,
    KnownZnode,
    Operation,
    ReadZnode,
    Step,
    change_to_row,
    derive_missed_steps,
    derive_steps,
    find_ephemeral_owner,
    find_last_changed_children,
    missed_step_to_change,
    rows_to_known_znodes,
    step_to_change,
    value_to_columns,
)
from zkdash.features.recorder.frequent import FrequentChanges
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.znodes.masking import NOT_CHECKED, masked_by
from zkdash.znodes.masking.cache import VALUES, on_masking_thread
from zkdash.znodes.masking.rules import MaskingRules
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, paths
from zkdash.zookeeper.bulk_reads import BulkReads
from zkdash.zookeeper.container import fetch_features, watch
from zkdash.zookeeper.crawl import CrawlStopped, crawl
from zkdash.zookeeper.observer import ZnodeWrite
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
RETRY_S = 5.0
MAX_ZNODES = 100_000
"""Larger subtrees aren't read as a whole: only their changes are recorded, not their initial state."""
CRAWL_RATE = 10_000.0
"""How many znodes are read per second when recording begins and after a gap."""
MAX_SAMPLE_BYTES = 16 * 1024 * 1024
"""How much data is read for a sample. After that, the remaining new children are only counted."""
MAX_BATCH_BYTES = 4 * 1024 * 1024
"""Changes with this much data are stored immediately."""
MASKING_BATCH_SIZE = 50
"""How many values are searched for secrets at once, which is faster because few values contain one."""
MAX_PARENT_READS = 20
"""How many parents are read after a batch: their pzxid identifies the latest deletions, and so the clients."""
TOO_OLD = "Recording changes needs ZooKeeper 3.6 or newer."
VERSION_UNKNOWN = "Changes aren't being recorded, because the server hasn't reported its version. zkdash keeps asking."
ChangeWithData: TypeAlias = tuple[Change, ReadZnode | ZnodeWrite | None]


@dataclass(eq=False)
class Recorder(ABC):
    """Records changes of a cluster. `recorded` is called after each commit, and when `trouble` or `server` changes."""

    container: ClusterContainer
    store: Store
    writers: Writers
    rules: Callable[[], MaskingRules]
    now: Callable[[], int]
    last_alive: int | None
    recorded: Callable[[], None]
    server = ""
    """The server that this recorder listens to; "" for none."""
    trouble = ""
    """A description of what isn't recorded and why; empty if everything is recorded."""

    def __post_init__(self) -> None:
        self._cluster = self.container.name
        self._known: dict[str, KnownZnode] = {}

    @property
    def known(self) -> Mapping[str, KnownZnode]:
        """The recorded znodes that exist, by path."""
        return self._known

    @abstractmethod
    async def run(self) -> None:
        """Record until the cluster is no longer watched."""

    @abstractmethod
    async def lost_connection(self) -> None:
        """Open a gap if changes arrive through zkdash's session, which was lost."""

    @abstractmethod
    async def open_gap(self) -> None:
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
    size: int = 0


class SubtreeRecorder(Recorder):
    """Records the changes of a subtree until it's cancelled."""

    def __init__(self, container: ClusterContainer, root: str, **shared: Any) -> None:
        super().__init__(container, **shared)
        self.root = root
        self._is_loaded = False
        """Whether `known` and the newest transaction have been read from the store."""
        self._newest_zxid = 0
        """The newest recorded transaction. After a gap, znodes with a later czxid are recorded as created."""
        self._complete_until: int | None = None
        """The time (UTC ms) up to which no change was missed; None before the first complete read."""
        self._progress = Progress.GAP
        self._pending: list[ZnodeChange] = []
        self._sample: FrequentChanges[list[ChangeKind]] = FrequentChanges()

    async def run(self) -> None:
        with contextlib.suppress(InvalidPath):
            async with watch(
                self.container, self.root, recursive=True, most_waiting=MAX_WAITING_MESSAGES
            ) as subscription:
                while await self._wait_for_changes(subscription):
                    began = time.monotonic()
                    batch, self._pending = [*self._pending, *subscription.take()], []
                    await self._record_or_retry(batch, subscription)
                    window_s = max(MIN_BATCH_WINDOW_S, min(len(batch) / BUSY_BATCH_SIZE, BUSY_BATCH_WINDOW_S))
                    await pause_after_work(began, BATCH_WINDOW_FACTOR, window_s)

    async def _record_or_retry(self, batch: list[ZnodeChange], subscription: Subscription) -> None:
        try:
            await self._record_batch(batch, subscription)
        except (ClusterUnavailable, CrawlStopped):
            await self.open_gap()
            if self.container.is_connected():  # the server was slow; after a reconnect, the watch reports a gap
                self._pending = [ZnodeChange(ChangeKind.GAP, self.root)]
        except Exception as error:
            if isinstance(error, StoreUnavailable):
                self.trouble = f"Changes can't be stored: {error}."
            else:
                self.trouble = "Changes can't be recorded because of an error in zkdash: its log has the details."
                L.exception("Changes of znodes could not be recorded.", struct_data={"cluster": self._cluster})
            self._progress = Progress.GAP
            self._known, self._is_loaded = {}, False  # reload it from the store, which may lack the latest changes
            self._pending = [ZnodeChange(ChangeKind.GAP, self.root)]
            await asyncio.sleep(RETRY_S)

    async def _wait_for_changes(self, subscription: Subscription) -> bool:
        """Wait for changes, or until a sample of frequent ones is due. Returns False when there won't be any more."""
        if self._pending:
            return True
        if self._progress is Progress.RECORDING:
            self._progress = Progress.COMPLETE
        try:
            async with asyncio.timeout(max(self._sample.due_at - time.monotonic(), 0.0)):
                self._pending.append(await anext(subscription))
        except TimeoutError:
            pass
        except StopAsyncIteration:
            return False
        if self._progress is Progress.COMPLETE:
            self._progress = Progress.RECORDING
            if self._pending:
                self._complete_until = self.now()
        return True

    async def lost_connection(self) -> None:
        # Changes since the server's last message may have been missed as well.
        await self.open_gap(round(self.container.status.session_timeout_s * 2000 / 3))

    async def open_gap(self, silence_ms: int = 0) -> None:
        """Open a gap, because watching stops now. The server's last message arrived at most `silence_ms` ago."""
        if self._progress is Progress.COMPLETE and self._complete_until is not None:
            self._complete_until = max(self._complete_until, self.now() - silence_ms)
        self._progress = Progress.GAP
        if self._complete_until is not None:
            with contextlib.suppress(StoreUnavailable):  # then the gap is opened when the subtree is read again
                async with self.store.begin_recording() as connection:
                    await queries.open_gap(connection, self._cluster, self.root, self._complete_until)

    async def _record_batch(self, batch: list[ZnodeChange], subscription: Subscription) -> None:
        if subscription.shallow:
            await self._explain_shallow_watch()
            return
        if any(change.kind is ChangeKind.GAP for change in batch):
            last = max(at for at, change in enumerate(batch) if change.kind is ChangeKind.GAP)
            await self._reread_subtree(subscription)
            self._pending = [*batch[last + 1 :], *self._pending]
            return

        took_at = self.now()
        by_path = self._group_or_hold(batch)
        sampled = None
        if self._sample.due_at <= time.monotonic():
            sampled, self._sample = self._sample, self._sample.start_next()
            by_path |= sampled.held
        await self._record(by_path, find_last_changed_children(batch), subscription, sampled)
        if self._progress is not Progress.GAP:
            self._complete_until = took_at

    async def _explain_shallow_watch(self) -> None:
        """Say why the subtree isn't watched. A server that answers late isn't an old one, so try again then."""
        features = await fetch_features(self.container)
        trouble = TOO_OLD if features.is_known and not features.persistent_watches else VERSION_UNKNOWN
        if trouble != self.trouble:
            self.trouble = trouble
            self.recorded()

        if trouble == VERSION_UNKNOWN:
            self._pending = [ZnodeChange(ChangeKind.GAP, self.root)]
            await asyncio.sleep(RETRY_S)

    # After a gap

    async def _reread_subtree(self, subscription: Subscription) -> None:
        """Read the subtree, and record its differences from the last known state."""
        self._progress = Progress.GAP
        sample, self._sample = self._sample, self._sample.start_next()  # the read returns newer data
        since = await self._open_gap_and_load()
        known = self._known
        self.trouble = ""
        unseen, self.trouble = await record_differences(
            self.container, self.root, known, self._newest_zxid, since, self.now, self._store_all
        )
        self._pending = subscription.take()
        reported_deleted = {change.path for change in self._pending if change.kind is ChangeKind.DELETED}
        now_at = self.now()
        counted = sample.counted.changes(self._cluster, now_at)
        await self._store_all(
            [
                *forget_deleted(self._cluster, known, unseen - reported_deleted, since, now_at),
                *((change, None) for change in counted),
            ]
        )
        if self.container.is_connected():
            async with self.store.begin_recording() as connection:
                await queries.close_gaps(connection, self._cluster, self.root, now_at, whole=not self.trouble)
            self._complete_until, self._progress = now_at, Progress.RECORDING
        self.recorded()

    async def _open_gap_and_load(self) -> int:
        """Open a gap unless one is already open, and load the known znodes. Returns the gap's start (UTC ms)."""
        async with self.store.begin_recording() as connection:
            last = await queries.find_last_gap(connection, self._cluster, self.root)
            if last is None or last["until"] is not None or (last["since"] == 0 and self._complete_until is not None):
                # If this process hasn't watched it yet, either recording begins now or an earlier process was killed.
                since = self._complete_until
                if since is None:
                    since = 0 if last is None else max(last["until"] or 0, self.last_alive or 0)
                await queries.open_gap(connection, self._cluster, self.root, since)
            else:
                since = last["since"]
            await queries.forget_position(connection, self._cluster)
            if not self._is_loaded:
                rows = await queries.find_existing(connection, self._cluster, self.root)
                self._newest_zxid = await queries.find_newest_zxid(connection, self._cluster, self.root)
                self._known, self._is_loaded = rows_to_known_znodes(rows), True
        return int(since)

    # Changes as they happen

    def _group_or_hold(self, batch: Iterable[ZnodeChange]) -> dict[str, list[ChangeKind]]:
        """Group the messages by path. Messages that are too frequent are held for the next sample."""
        now, known, sample = self.now(), self._known, self._sample
        by_path: dict[str, list[ChangeKind]] = {}
        for kind, path in batch:
            unknown = path not in by_path and path not in known
            if kind is ChangeKind.DELETED and path in sample.counted:
                sample.due_at = 0.0  # record the counts now: a restore must know that some children are missing
            if kind is ChangeKind.CREATED and unknown and sample.create(path, [kind], now):
                continue
            if kind is ChangeKind.DELETED and unknown and sample.delete(path, known=False):
                continue
            if path in sample.held or (kind is ChangeKind.CHANGED and sample.is_frequent(path, now)):
                if path not in sample.held:
                    sample.hold(path, by_path.pop(path, []), now)
                sample.held[path].append(kind)
            else:
                by_path.setdefault(path, []).append(kind)
        return by_path

    async def _record(
        self,
        by_path: Mapping[str, list[ChangeKind]],
        last_children: Mapping[str, str],
        subscription: Subscription,
        sample: FrequentChanges[list[ChangeKind]] | None,
    ) -> None:
        reads = BulkReads(self.container)
        unread = list(by_path)
        read_bytes = 0
        while unread:
            if sample is not None and read_bytes > MAX_SAMPLE_BYTES:
                for path in sample.new.intersection(unread):
                    sample.counted.create(paths.parent(path) or "/")
                unread = [path for path in unread if path not in sample.new]
                read_bytes = 0
                continue

            chunk = await _read_chunk(reads, unread, by_path)
            unread = unread[len(chunk.kinds_by_path) :]
            read_bytes += chunk.size
            await self._record_chunk(chunk, last_children, subscription, sample)

        if sample is None:
            return
        child_counts = sample.counted.changes(self._cluster, self.now())
        if child_counts:
            await self._store_all([(change, None) for change in child_counts])
            self.recorded()

    async def _record_chunk(
        self,
        chunk: _Chunk,
        last_children: Mapping[str, str],
        subscription: Subscription,
        sample: FrequentChanges[list[ChangeKind]] | None,
    ) -> None:
        # The server reports a change before any reply that reflects it. So if a deletion has been reported by now,
        # the data may belong to a znode that was created later.
        self._pending += subscription.take()
        maybe_replaced = {change.path for change in self._pending if change.kind is not ChangeKind.CHANGED}

        deleted_paths = {path for path, kinds in chunk.kinds_by_path.items() if kinds[-1] is ChangeKind.DELETED}
        last_deleted = {parent: child for parent, child in last_children.items() if child in deleted_paths}
        deletion_zxids = await self._find_deletion_zxids(last_deleted, subscription)

        changes: list[ChangeWithData] = []
        for path, kinds in chunk.kinds_by_path.items():
            znode = None if path in maybe_replaced else chunk.znodes.get(path)
            steps = derive_steps(kinds, self._known.get(path), znode)
            held_since = sample.counted.since if sample is not None and path in sample.new else None
            changes += self._to_changes(path, steps, held_since=held_since, deletion_zxid=deletion_zxids.get(path))

            if path in deleted_paths:
                self._known.pop(path, None)
            elif znode is not None:
                self._known[path] = znode.known
            elif steps:
                self._known[path] = KnownZnode()

        await self._store_all(changes)
        if changes:
            self.recorded()

    def _to_changes(
        self, path: str, steps: Sequence[Step], *, held_since: int | None, deletion_zxid: int | None
    ) -> list[ChangeWithData]:
        """Return a znode's steps as changes. `held_since` (UTC ms) is set for a new child that waited for a sample."""
        before = self._known.get(path)
        changes: list[ChangeWithData] = []
        for index, step in enumerate(steps):
            if held_since is None:
                change = step_to_change(self._cluster, path, step, at=self.now())
            else:
                change = missed_step_to_change(self._cluster, path, step, since=held_since, at=self.now())

            if step.operation is Operation.DELETE:
                if before is not None:
                    change = replace(change, owner=before.owner)
                    before = None  # a further deletion is that of another znode with this path
                if index == len(steps) - 1:
                    change = replace(change, zxid=deletion_zxid)
            changes.append((change, step.now))
        return changes

    async def _find_deletion_zxids(self, last_deleted: Mapping[str, str], subscription: Subscription) -> dict[str, int]:
        """Return the zxids of the latest deletions, by path. `last_deleted` has each parent's last deleted child."""
        if not last_deleted or not (await fetch_features(self.container)).is_apache:
            return {}  # on ClickHouse Keeper, a parent's pzxid is that of the latest creation

        parents = [parent for parent in last_deleted if paths.is_within(parent, self.root)][-MAX_PARENT_READS:]
        stats = await asyncio.gather(*(self.container.stat(parent) for parent in parents))

        self._pending += subscription.take()
        parents_changed_again = find_last_changed_children(self._pending)
        return {
            last_deleted[parent]: stat.pzxid
            for parent, stat in zip(parents, stats, strict=True)
            if stat is not None and parent not in parents_changed_again
        }

    async def _store_all(self, changes: Sequence[ChangeWithData]) -> None:
        """Add the writers, mask the values, and store all changes in one transaction."""
        if not changes:
            return
        zxids = [0 if change.operation is Operation.SEEN else change.zxid or 0 for change, _ in changes]
        writers = await self.writers.find({*zxids} - {0})
        clients = await self.writers.clients({change.session for change, _ in changes if change.session is not None})
        rows = await to_masked_rows(changes, self.rules())
        for row, zxid, (change, _) in zip(rows, zxids, changes, strict=True):
            row["client"] = clients.get(change.session or 0, "")
            if (writer := writers.get(zxid)) is not None:
                row |= {"session": signed(writer.session), "client": writer.client}
        async with self.store.begin_recording() as connection:
            await queries.add(connection, rows)
        self._newest_zxid = max(self._newest_zxid, *(change.zxid or 0 for change, _ in changes))


async def _read_chunk(reads: BulkReads, unread: Sequence[str], by_path: Mapping[str, list[ChangeKind]]) -> _Chunk:
    """Read the first znodes of `unread`, until they have MAX_BATCH_BYTES of data."""
    chunk = _Chunk()
    while unread and chunk.size < MAX_BATCH_BYTES:
        next_paths = unread[: reads.size]
        unread = unread[len(next_paths) :]
        chunk.kinds_by_path |= {path: by_path[path] for path in next_paths}

        existing = [path for path in next_paths if by_path[path][-1] is not ChangeKind.DELETED]
        if not existing:
            continue
        for path, answer in zip(existing, await reads.data(existing), strict=True):
            if isinstance(answer, tuple):
                value, stat = answer
                chunk.znodes[path] = ReadZnode(value, stat)
                chunk.size += len(value or b"")
    return chunk


async def record_differences(
    container: ClusterContainer,
    root: str,
    known: dict[str, KnownZnode],
    newest: int,
    since: int,
    now: Callable[[], int],
    save: Callable[[list[ChangeWithData]], Awaitable[None]],
    until: int | None = None,
) -> tuple[set[str], str]:
    """Read a subtree, and save its differences from `known`, ignoring changes after the transaction `until`.

    Returns the known znodes that no longer exist, and why the subtree couldn't be read as a whole, or "".
    """
    unseen = {path for path in known if paths.is_within(path, root)}
    unreadable: list[str] = []
    try:
        async with contextlib.aclosing(crawl(container, root, data=True, rate_limit=CRAWL_RATE)) as batches:
            async for batch in batches:
                if limit := explain_size_limit(root, batch.progress.total or 0):
                    return set(), limit
                unreadable += [path for path, _ in batch.failed]
                unseen.difference_update(batch.paths)
                changes: list[ChangeWithData] = []
                for path, value, stat in zip(batch.paths, batch.data, batch.stats, strict=True):
                    if until is not None and stat.mzxid > until:
                        known.setdefault(path, KnownZnode(None, stat.version, find_ephemeral_owner(stat)))
                        continue
                    znode = ReadZnode(value, stat)
                    changes += [
                        (missed_step_to_change(container.name, path, step, since, now()), step.now)
                        for step in derive_missed_steps(known.get(path), znode, newest)
                    ]
                    known[path] = znode.known
                await save(changes)
    except NoNodeError:
        pass  # the whole subtree was deleted or doesn't exist yet
    except NoAuthError:
        return set(), f"zkdash may not read {root}."

    return {path for path in unseen if not any(paths.is_within(path, subtree) for subtree in unreadable)}, ""


def forget_deleted(
    cluster: str, known: dict[str, KnownZnode], gone: Collection[str], since: int, at: int
) -> list[ChangeWithData]:
    """Return the deletions of znodes that no longer exist, and remove them from `known`."""
    for path in gone:
        del known[path]
    return [(missed_step_to_change(cluster, path, Step(Operation.DELETE), since, at), None) for path in sorted(gone)]


async def to_masked_rows(changes: Sequence[ChangeWithData], rules: MaskingRules) -> list[dict[str, Any]]:
    """Return the changes as rows, with secrets masked in their values."""
    by_index = await on_masking_thread(_find_values_to_mask, changes, rules)
    masked_values = await VALUES.mask_all(list(by_index.values()), rules)
    return await on_masking_thread(_to_rows, changes, dict(zip(by_index, masked_values, strict=True)))


def _find_values_to_mask(changes: Sequence[ChangeWithData], rules: MaskingRules) -> dict[int, tuple[str, bytes]]:
    """Return the paths and values that may contain secrets, by the index of their change."""
    by_index: dict[int, tuple[str, bytes]] = {}
    for start in range(0, len(changes), MASKING_BATCH_SIZE):
        written = {}
        for index, (change, now) in enumerate(changes[start : start + MASKING_BATCH_SIZE], start):
            if now is not None and now.value and change.operation is not Operation.ACL:  # an ACL has no secrets
                written[index] = change.path, now.value
        if rules.may_any_have_secrets(list(written.values())):
            by_index |= written
    return by_index


def _to_rows(changes: Sequence[ChangeWithData], masked_by_index: dict[int, bytes]) -> list[dict[str, Any]]:
    """Return the rows. A value that couldn't be checked is stored as unknown, not as one that was all secret."""
    rows = []
    for index, (change, now) in enumerate(changes):
        row = change_to_row(change)
        if now is not None:
            value = masked_by_index.get(index, now.value)
            if NOT_CHECKED not in masked_by(value):
                row |= value_to_columns(value)
        rows.append(row)
    return rows


def explain_size_limit(root: str, total: int) -> str:
    """Explain why a subtree isn't read as a whole; "" if it is."""
    if total <= MAX_ZNODES:
        return ""
    return (
        f"{root} has {total:,} znodes. With more than {MAX_ZNODES:,}, zkdash records only changes, and not what was "
        "there before. Name smaller subtrees in the option record."
    )
