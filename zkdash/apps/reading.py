"""Read the znodes that an application asks for, and later only those that have changed."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
import zlib
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from itertools import chain
from typing import TYPE_CHECKING

from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.apps.application import Application, Subtree
from zkdash.apps.coverage import is_within_any
from zkdash.apps.large_values import LARGE_VALUE_BYTES, LargeValues
from zkdash.apps.model import Snapshot, Znode
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.common.priority import in_slices
from zkdash.common.tasks import Wakeup, pause_after_work
from zkdash.znodes.stat import SEQUENTIAL
from zkdash.znodes.walk import DENIED
from zkdash.zookeeper import ClusterUnavailable, paths
from zkdash.zookeeper.bulk_reads import BulkReads, DataAnswer, was_left_out
from zkdash.zookeeper.container import watch
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.watches import ChangeKind, Subscription, ZnodeChange

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

L = get_logger(__name__)
MAX_ZNODES = 100_000
"""The maximum number of znodes to read from an application at a time."""
MAX_PARTS = 64
"""In how many parts a larger one is read, at most."""
MIN_PAUSE_BETWEEN_READS_S = 0.1
PAUSE_FACTOR = 5.0
"""After a slow read, the next one waits this many times as long as it took."""
MAX_PAUSE_WHILE_VIEWED_S = 0.5
"""An open page waits no longer, unless a read takes more CPU time than this. Then it waits for that long."""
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
    """False if the matches of some patterns were cut off."""
    skipped: set[str] = field(default_factory=set)
    """The subtrees that belong to other parts."""
    large_patterns: frozenset[str] = frozenset()
    """If it was given up because it has too many znodes: the patterns that match most of them."""


@dataclass(slots=True)  # there is one for each znode, and a named tuple or a frozen class takes longer to create
class _PartialMatch:
    """A path that the start of a pattern matches, and the pattern's remaining parts."""

    path: str
    rest: list[str]
    pattern: str


@dataclass(frozen=True, slots=True)
class _Part:
    """One of `count` parts of an application.

    Several subtrees are divided among the parts. In a single one, the names at the first * of `patterns` are. The name
    alone decides, so that all znodes of a topic are read together.
    """

    turn: int = 0
    count: int = 1
    patterns: frozenset[str] = frozenset()

    def includes(self, name: str) -> bool:
        return zlib.crc32(name.encode(errors="replace")) % self.count == self.turn % self.count


class ApplicationReader:
    """Reads an application, and caches its znodes until `forget` reports a change.

    Those in `large_values` are only downloaded again if their stat shows a change. Without it, none are remembered.
    """

    def __init__(self, application: Application, large_values: LargeValues | None = None) -> None:
        self.application = application
        self._large_values = large_values
        self._child_names_by_path: dict[str, tuple[str, ...]] = {}
        self._znodes_by_path: dict[str, Znode | None] = {}
        self._listing_error_by_path: dict[str, str] = {}
        self._missing_parents: set[str] = set()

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

    async def read(self, reads: BulkReads, turn: int | None = None) -> Snapshot:
        """Return the application's current znodes. Raises ClusterUnavailable.

        If there are too many, successive values of `turn` read one part after another. Without it, the rest is cut off.
        """
        began_at = now_ms()
        part = _Part(turn or 0)
        plan = await self._expand_patterns(reads, part, may_give_up=turn is not None)
        while plan.large_patterns:
            part = _Part(part.turn, 2 * part.count, part.patterns | plan.large_patterns)
            plan = await self._expand_patterns(reads, part, may_give_up=part.count < MAX_PARTS)

        await self._read_data(reads, [path for path in plan.paths if path not in self._znodes_by_path])

        # The caches keep only what is still needed.
        if self._large_values is not None:
            self._large_values.retain(lambda path: path in plan.paths or is_within_any(path, plan.skipped))
        self._znodes_by_path = {path: self._znodes_by_path.get(path) for path in plan.paths}
        self._child_names_by_path = plan.child_names
        self._missing_parents &= plan.child_names.keys()
        errors = self._listing_error_by_path
        self._listing_error_by_path = {path: errors[path] for path in errors if path in plan.child_names}

        znodes = {path: znode for path, znode in self._znodes_by_path.items() if znode is not None}
        return Snapshot(
            at=began_at,
            znodes=znodes,
            child_names=dict(plan.child_names),
            listing_errors=dict(self._listing_error_by_path),
            complete=plan.is_complete,
            has_own_znodes=self._has_own_znodes(znodes, plan),
            part_count=part.count,
            turn=part.turn if part.count > 1 else 0,
            skipped=frozenset(plan.skipped),
        )

    def _has_own_znodes(self, znodes: Iterable[str], plan: _ReadPlan) -> bool:
        roots = {subtree.path for subtree in self.application.places}
        listed_parents = (path for path in plan.child_names if path not in self._missing_parents)
        found_paths = chain(znodes, listed_parents, plan.skipped)
        return any(not roots.isdisjoint((path, *paths.ancestors(path))) for path in found_paths)

    async def _expand_patterns(self, reads: BulkReads, part: _Part, *, may_give_up: bool) -> _ReadPlan:
        """Follow the patterns down the tree, one level at a time. "a/*" reads all children of a, "a/" their names."""
        plan = _ReadPlan()
        partial_matches: list[_PartialMatch] = []
        for subtree in self.application.places:
            if len(self.application.places) > 1 and not part.includes(subtree.path):
                plan.skipped.add(subtree.path)
            else:
                partial_matches += [_begin_pattern_match(subtree, pattern) for pattern in subtree.read_patterns]

        read_counts: Counter[str] = Counter()
        while partial_matches:
            parents = dict.fromkeys(match.path for match in partial_matches if _needs_child_names(match.rest))
            await self._read_child_names(reads, [path for path in parents if path not in self._child_names_by_path])
            plan.child_names |= {path: self._child_names_by_path[path] for path in parents}

            plan.paths |= dict.fromkeys(match.path for match in partial_matches if not match.rest)
            read_counts.update(match.pattern for match in partial_matches if not match.rest)
            partial_matches = await self._match_next_part(partial_matches, part, plan)

            remaining_znode_budget = MAX_ZNODES - len(plan.paths)
            if not _has_more_paths_than(partial_matches, remaining_znode_budget):
                continue
            if may_give_up:
                counts = read_counts + Counter(match.pattern for match in partial_matches)
                largest = max(counts.values())
                return _ReadPlan(large_patterns=frozenset(name for name in counts if counts[name] >= largest / 4))
            partial_matches = partial_matches[:remaining_znode_budget]
            plan.is_complete = False
        return plan

    async def _match_next_part(
        self, partial_matches: Iterable[_PartialMatch], part: _Part, plan: _ReadPlan
    ) -> list[_PartialMatch]:
        divided_patterns = part.patterns if len(self.application.places) == 1 else frozenset()
        next_matches: list[_PartialMatch] = []
        async for match in in_slices(partial_matches):
            if not match.rest or not match.rest[0]:
                continue  # the pattern is complete, or ends with a slash
            next_part, *remaining_parts = match.rest
            names = self._child_names_by_path[match.path] if next_part == "*" else (next_part,)

            if next_part == "*" and match.pattern in divided_patterns and _is_at_first_wildcard(match):
                plan.skipped.update(paths.join(match.path, name) for name in names if not part.includes(name))
                names = tuple(filter(part.includes, names))
            next_matches += [
                _PartialMatch(paths.join(match.path, name), remaining_parts, match.pattern) for name in names
            ]
        return next_matches

    async def _read_child_names(self, reads: BulkReads, parents: list[str]) -> None:
        async for path, answer in in_slices(zip(parents, await reads.children(parents), strict=True)):
            self._listing_error_by_path.pop(path, None)
            self._missing_parents.discard(path)
            if isinstance(answer, NoAuthError):
                self._listing_error_by_path[path] = DENIED
            elif isinstance(answer, NoNodeError):
                self._missing_parents.add(path)
            elif isinstance(answer, Exception):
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
        if self._large_values is not None:
            self._large_values.use_view(reads.view)
            self._znodes_by_path |= await self._check_large_znodes(reads, znode_paths, self._large_values)

        unread_paths = [path for path in znode_paths if path not in self._znodes_by_path]
        znodes = await _fetch_znodes(reads, unread_paths, with_large_values=self.application.needs_values)
        self._znodes_by_path |= znodes
        if self._large_values is not None:
            await self._large_values.remember(znodes)

    async def _check_large_znodes(
        self, reads: BulkReads, znode_paths: list[str], large_values: LargeValues
    ) -> dict[str, Znode | None]:
        """Read the stats of the znodes that were large. Returns those whose value needn't be downloaded."""
        large_paths = [path for path in znode_paths if path in large_values]
        znodes = await _fetch_znodes(reads, large_paths, with_large_values=False)
        stats_without_value = {
            path: znode.stat
            for path, znode in znodes.items()
            if znode is not None and znode.stat is not None and was_left_out(znode.value, znode.stat)
        }
        complete = {path: znode for path, znode in znodes.items() if path not in stats_without_value}
        await large_values.remember(complete)

        if not self.application.needs_values:
            return znodes
        return complete | await large_values.restore_unchanged(stats_without_value)


async def _fetch_znodes(
    reads: BulkReads, znode_paths: list[str], *, with_large_values: bool
) -> dict[str, Znode | None]:
    answers = await reads.data(znode_paths, math.inf if with_large_values else LARGE_VALUE_BYTES - 1)
    return {path: _to_znode(answer) async for path, answer in in_slices(zip(znode_paths, answers, strict=True))}


def _to_znode(answer: DataAnswer) -> Znode | None:
    if isinstance(answer, NoNodeError):
        return None
    if isinstance(answer, NoAuthError):
        return Znode(error=DENIED)
    if isinstance(answer, Exception):
        return Znode(error=str(answer))
    return Znode(*answer)


def _begin_pattern_match(subtree: Subtree, pattern: str) -> _PartialMatch:
    if not pattern:
        return _PartialMatch(subtree.path, [], pattern)
    start = "/" if pattern.startswith("/") else subtree.path
    return _PartialMatch(start, pattern.removeprefix("/").split("/"), pattern)


def _is_at_first_wildcard(match: _PartialMatch) -> bool:
    return match.rest.count("*") == match.pattern.split("/").count("*")


def _needs_child_names(pattern_rest: list[str]) -> bool:
    if not pattern_rest:
        return False
    next_part = pattern_rest[0]
    return next_part in ("*", "")  # "" is what follows a final slash


def _has_more_paths_than(partial_matches: list[_PartialMatch], limit: int) -> bool:
    if len(partial_matches) <= limit:
        return False
    distinct_paths = {match.path for match in partial_matches}  # patterns may share paths
    return len(distinct_paths) > limit


def _sequence_sort_key(name: str) -> tuple[str, str]:
    match = SEQUENTIAL.search(name)
    sequence_number = match[0] if match else ""
    return sequence_number, name


class ApplicationWatcher:
    """Reads an application after each change, until stop(). `get_application` returns its current description.

    `get_next_turn` returns the `turn` for ApplicationReader.read. It's asked whenever everything is read again.
    """

    def __init__(
        self,
        cluster: str,
        *,
        clusters: ClusterService,
        open_reads: Callable[[ClusterContainer], BulkReads],
        get_application: Callable[[], Application | None],
        on_snapshot: Callable[[Snapshot], Awaitable[None]],
        get_next_turn: Callable[[], int | None] = lambda: None,
    ) -> None:
        self._get_next_turn = get_next_turn
        self._turn: int | None = None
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
        self._pause = Wakeup()
        self._first_read = asyncio.Event()
        self._task = asyncio.create_task(self._follow_forever())

    @property
    def has_read(self) -> bool:
        return self._first_read.is_set()

    def stop(self) -> None:
        self._task.cancel()

    def restart(self) -> None:
        """Begin again, without the cached znodes."""
        self.stop()
        self.is_current = False
        self._task = asyncio.create_task(self._follow_forever())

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
        reader = ApplicationReader(application, LargeValues())
        subscriptions: list[Subscription] = []
        for subtree in application.places:
            subscriptions += [watch(container, path, recursive=True) for path in subtree.paths_to_watch]
        for subscription in subscriptions:
            subscription.pause = self._pause
        listeners = [asyncio.create_task(self._collect_changes(subscription)) for subscription in subscriptions]

        read_all_at = time.monotonic()
        try:
            while self._clusters.get(self._cluster) is container and self._get_application() == application:
                await self._wakeup.sleep(POLL_INTERVAL_S)
                is_shallow = any(subscription.shallow for subscription in subscriptions)
                interval_s = POLL_INTERVAL_S if is_shallow else FULL_READ_INTERVAL_S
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
        if self._turn is None or any(change.kind is ChangeKind.GAP for change in changes):
            self._turn = self._get_next_turn()

        started_at = time.monotonic()
        cpu_before_s = time.process_time()
        max_pause_s = math.inf
        try:
            snapshot = await reader.read(self._open_reads(container), self._turn)
            await self._on_snapshot(snapshot)
            self._first_read.set()
            self.is_current = not self._pending_changes and not _may_miss_changes(subscriptions)
            if self.viewer_count and not _may_miss_changes(subscriptions):  # the next read only fetches changes
                max_pause_s = max(MAX_PAUSE_WHILE_VIEWED_S, time.process_time() - cpu_before_s)
        except ClusterUnavailable:
            # After a lost connection, a GAP causes the next read. After a timeout, nothing would.
            if container.is_connected():
                self._pending_changes = [*changes, *self._pending_changes]
                self._wakeup.wake()
        except Exception:
            await pause_after_work(started_at, PAUSE_FACTOR)  # the caller reads everything again
            raise
        pause_s = max(MIN_PAUSE_BETWEEN_READS_S, PAUSE_FACTOR * (time.monotonic() - started_at))
        await self._pause.sleep(min(pause_s, max_pause_s))

    async def _collect_changes(self, subscription: Subscription) -> None:
        async for change in subscription:
            self._pending_changes.append(change)
            if len(self._pending_changes) > MAX_ZNODES:  # they pile up during a long pause
                self._pending_changes = [EVERYTHING_CHANGED]
            self.is_current = False
            self._wakeup.wake()


def _may_miss_changes(subscriptions: Iterable[Subscription]) -> bool:
    # Without recursive watches, changes further down aren't reported.
    return any(subscription.shallow or subscription.is_resting for subscription in subscriptions)
