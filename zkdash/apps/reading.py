"""Read the znodes that an application asks for, and later only those that have changed."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.apps.application import Application, Subtree
from zkdash.apps.model import Snapshot, Znode
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.common.tasks import Wakeup, pause_after_work
from zkdash.znodes.stat import SEQUENTIAL
from zkdash.znodes.walk import DENIED
from zkdash.zookeeper import ClusterUnavailable, paths
from zkdash.zookeeper.bulk_reads import BulkReads
from zkdash.zookeeper.container import watch
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.watches import ChangeKind, Subscription, ZnodeChange

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

L = get_logger(__name__)
MAX_ZNODES = 100_000
"""The maximum number of znodes to read from an application."""
FIRST_BATCH_SIZE = 32
MAX_BATCH_SIZE = 512
MIN_PAUSE_BETWEEN_READS_S = 0.1
PAUSE_FACTOR = 5.0
"""After a slow read, the next one waits this many times as long as it took."""
POLL_INTERVAL_S = 5.0
"""How often to read again if the server is too old for recursive watches."""
FIRST_READ_TIMEOUT_S = 2.0
RETRY_DELAY_S = 0.5
"""How long to wait before following an application again after its root znodes or its cluster have changed."""
FULL_READ_INTERVAL_S = 60.0
"""How often everything is read although watches report changes. They don't report those of ACLs."""
EVERYTHING_CHANGED = ZnodeChange(ChangeKind.GAP, "/")


@dataclass(slots=True)
class _ReadPlan:
    """What an application's patterns match: the paths whose data to read, and the names of children by path."""

    paths: dict[str, None] = field(default_factory=dict)
    """A dict, because it keeps the order."""
    child_names: dict[str, tuple[str, ...]] = field(default_factory=dict)
    is_complete: bool = True


_PartialMatch = tuple[str, list[str]]
"""A path that the start of a pattern matches, and the pattern's remaining parts."""


class ApplicationReader:
    """Reads an application, and caches its znodes until `forget` reports a change."""

    def __init__(self, application: Application) -> None:
        self.application = application
        self._child_names_by_path: dict[str, tuple[str, ...]] = {}
        self._znodes_by_path: dict[str, Znode | None] = {}
        self._listing_error_by_path: dict[str, str] = {}

    def forget(self, change: ZnodeChange) -> None:
        """Remove changed znodes from the cache, so that the next read() fetches them again."""
        if change.kind is ChangeKind.GAP:  # changes may have been missed
            self._child_names_by_path.clear()
            self._znodes_by_path.clear()
            self._listing_error_by_path.clear()
            return

        self._znodes_by_path.pop(change.path, None)
        may_affect_children = change.kind is not ChangeKind.CHANGED
        if may_affect_children:
            parent = paths.parent(change.path) or "/"
            for path in (change.path, parent):
                self._child_names_by_path.pop(path, None)
                self._znodes_by_path.pop(path, None)

    async def read(self, reads: BulkReads) -> Snapshot:
        """Return the application's current znodes. Raises ClusterUnavailable."""
        began_at = now_ms()
        subtrees = self.application.places
        plan = await self._expand_patterns(reads, subtrees)
        is_complete = plan.is_complete

        # If there are too many znodes, read some subtrees completely instead of all of them in part.
        while not plan.is_complete and len(subtrees) > 1:
            subtrees = subtrees[: len(subtrees) // 2]
            plan = await self._expand_patterns(reads, subtrees)

        await self._read_data(reads, [path for path in plan.paths if path not in self._znodes_by_path])

        # The cache keeps only what is still needed.
        self._znodes_by_path = {path: self._znodes_by_path.get(path) for path in plan.paths}
        self._child_names_by_path = plan.child_names
        return Snapshot(
            at=began_at,
            znodes={path: znode for path, znode in self._znodes_by_path.items() if znode is not None},
            child_names=plan.child_names,
            listing_errors=dict(self._listing_error_by_path),
            complete=is_complete,
        )

    async def _expand_patterns(self, reads: BulkReads, subtrees: Iterable[Subtree]) -> _ReadPlan:
        """Follow the patterns down the tree, one level at a time. "a/*" reads all children of a, "a/" their names."""
        plan = _ReadPlan()
        partial_matches: list[_PartialMatch] = []
        for subtree in subtrees:
            partial_matches += [_begin_pattern_match(subtree, pattern) for pattern in subtree.read_patterns]

        while partial_matches:
            parents = dict.fromkeys(path for path, pattern_rest in partial_matches if _needs_child_names(pattern_rest))
            await self._read_child_names(reads, [path for path in parents if path not in self._child_names_by_path])
            plan.child_names |= {path: self._child_names_by_path[path] for path in parents}

            plan.paths |= dict.fromkeys(path for path, pattern_rest in partial_matches if not pattern_rest)
            partial_matches = self._match_next_part(partial_matches)

            remaining_znode_budget = MAX_ZNODES - len(plan.paths)
            if _has_more_paths_than(partial_matches, remaining_znode_budget):
                partial_matches = partial_matches[:remaining_znode_budget]
                plan.is_complete = False
        return plan

    def _match_next_part(self, partial_matches: Iterable[_PartialMatch]) -> list[_PartialMatch]:
        next_matches: list[_PartialMatch] = []
        for path, pattern_rest in partial_matches:
            if not pattern_rest or not pattern_rest[0]:
                continue  # the pattern is complete, or ends with a slash
            next_part, *remaining_parts = pattern_rest
            names = self._child_names_by_path[path] if next_part == "*" else (next_part,)
            next_matches += [(paths.join(path, name), remaining_parts) for name in names]
        return next_matches

    async def _read_child_names(self, reads: BulkReads, parents: list[str]) -> None:
        for batch in _split_into_batches(parents):
            for path, answer in zip(batch, await reads.children(batch), strict=True):
                self._listing_error_by_path.pop(path, None)
                if isinstance(answer, NoAuthError):
                    self._listing_error_by_path[path] = DENIED
                elif isinstance(answer, Exception) and not isinstance(answer, NoNodeError):
                    self._listing_error_by_path[path] = str(answer)

                self._child_names_by_path[path] = (
                    () if isinstance(answer, Exception) else self._sort_and_limit_children(answer)
                )

    def _sort_and_limit_children(self, names: list[str]) -> tuple[str, ...]:
        limit = self.application.type.children_max
        if limit is not None and len(names) > limit:
            names = sorted(names, key=_sequence_sort_key)[:limit]
        return tuple(sorted(names))

    async def _read_data(self, reads: BulkReads, znode_paths: list[str]) -> None:
        for batch in _split_into_batches(znode_paths):
            for path, answer in zip(batch, await reads.data(batch), strict=True):
                if isinstance(answer, NoNodeError):
                    self._znodes_by_path[path] = None
                elif isinstance(answer, NoAuthError):
                    self._znodes_by_path[path] = Znode(error=DENIED)
                elif isinstance(answer, Exception):
                    self._znodes_by_path[path] = Znode(error=str(answer))
                else:
                    self._znodes_by_path[path] = Znode(*answer)


def _begin_pattern_match(subtree: Subtree, pattern: str) -> _PartialMatch:
    if not pattern:
        return subtree.path, []
    start = "/" if pattern.startswith("/") else subtree.path
    return start, pattern.removeprefix("/").split("/")


def _needs_child_names(pattern_rest: list[str]) -> bool:
    if not pattern_rest:
        return False
    next_part = pattern_rest[0]
    return next_part in ("*", "")  # "" is what follows a final slash


def _has_more_paths_than(partial_matches: list[_PartialMatch], limit: int) -> bool:
    if len(partial_matches) <= limit:
        return False
    distinct_paths = {path for path, _ in partial_matches}  # patterns may share paths
    return len(distinct_paths) > limit


def _split_into_batches(znode_paths: list[str]) -> Iterator[list[str]]:
    """Yield batches that double in size. The first ones are small because the size of the data is still unknown."""
    start = 0
    size = FIRST_BATCH_SIZE
    while start < len(znode_paths):
        yield znode_paths[start : start + size]
        start += size
        size = min(2 * size, MAX_BATCH_SIZE)


def _sequence_sort_key(name: str) -> tuple[str, str]:
    match = SEQUENTIAL.search(name)
    sequence_number = match[0] if match else ""
    return sequence_number, name


class ApplicationWatcher:
    """Reads an application after each change, until stop(). `get_application` returns its current description."""

    def __init__(
        self,
        cluster: str,
        *,
        clusters: ClusterService,
        open_reads: Callable[[ClusterContainer], BulkReads],
        get_application: Callable[[], Application | None],
        on_snapshot: Callable[[Snapshot], Awaitable[None]],
    ) -> None:
        self.viewer_count = 0
        self.is_current = False
        """Whether the data is current: the server would have reported a change since the last read."""
        self._cluster = cluster
        self._clusters = clusters
        self._open_reads = open_reads
        self._get_application = get_application
        self._on_snapshot = on_snapshot
        self._pending_changes: list[ZnodeChange] = []
        self._wakeup = Wakeup()
        self._first_read = asyncio.Event()
        self._task = asyncio.create_task(self._follow_forever())

    def stop(self) -> None:
        self._task.cancel()

    async def wait_for_first_read(self) -> None:
        """Wait until the application has been read once, but only briefly, because its cluster may not answer."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(FIRST_READ_TIMEOUT_S):
                await self._first_read.wait()

    async def _follow_forever(self) -> None:
        while True:
            container = self._clusters.get(self._cluster)
            application = self._get_application()
            if container is not None and application is not None:
                try:
                    await self._follow_until_replaced(container, application)
                except Exception:
                    L.exception("Failed to watch an application.")
            await asyncio.sleep(RETRY_DELAY_S)

    async def _follow_until_replaced(self, container: ClusterContainer, application: Application) -> None:
        """Read the application after each change, until its description or its cluster changes."""
        reader = ApplicationReader(application)
        subscriptions: list[Subscription] = []
        for subtree in application.places:
            subscriptions += [watch(container, path, recursive=True) for path in subtree.paths_to_watch]
        listeners = [asyncio.create_task(self._collect_changes(subscription)) for subscription in subscriptions]

        read_all_at = time.monotonic()
        try:
            while self._clusters.get(self._cluster) is container and self._get_application() == application:
                await self._wakeup.sleep(POLL_INTERVAL_S)
                interval_s = POLL_INTERVAL_S if _may_miss_changes(subscriptions) else FULL_READ_INTERVAL_S
                if time.monotonic() - read_all_at >= interval_s:
                    read_all_at = time.monotonic()
                    self._pending_changes = [EVERYTHING_CHANGED]
                if self._pending_changes:
                    await self._read_changes(container, reader, subscriptions)
        finally:
            for listener, subscription in zip(listeners, subscriptions, strict=True):
                listener.cancel()
                subscription.close()

    async def _read_changes(
        self, container: ClusterContainer, reader: ApplicationReader, subscriptions: list[Subscription]
    ) -> None:
        changes = self._pending_changes
        self._pending_changes = []
        for change in changes:
            reader.forget(change)

        started_at = time.monotonic()
        try:
            snapshot = await reader.read(self._open_reads(container))
            await self._on_snapshot(snapshot)
            self._first_read.set()
            self.is_current = not self._pending_changes and not _may_miss_changes(subscriptions)
        except ClusterUnavailable:
            # After a lost connection, a GAP causes the next read. After a timeout, nothing would.
            if container.is_connected():
                self._pending_changes = [*changes, *self._pending_changes]
                self._wakeup.wake()
        await pause_after_work(started_at, PAUSE_FACTOR, MIN_PAUSE_BETWEEN_READS_S)

    async def _collect_changes(self, subscription: Subscription) -> None:
        async for change in subscription:
            self._pending_changes.append(change)
            self.is_current = False
            self._wakeup.wake()


def _may_miss_changes(subscriptions: Iterable[Subscription]) -> bool:
    # Without recursive watches, changes further down aren't reported.
    return any(subscription.shallow for subscription in subscriptions)
