"""Compare two subtrees."""

from __future__ import annotations

import asyncio
import enum
import time
from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import dataclass, replace
from typing import Any

from kazoo.exceptions import NoNodeError
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL

from zkdash.common.events import State
from zkdash.common.paths import is_within, to_relative_path
from zkdash.common.worker import Failed, Unavailable, run_limited_async
from zkdash.znodes import stat
from zkdash.znodes.diff import Diff, compare_values
from zkdash.znodes.jobs import Job, Phase, ReadSubtree, ResultFile, describe_failure
from zkdash.znodes.masking import list_applied_rules
from zkdash.znodes.patterns import MatchMode, compile_name_matcher
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.stat import SEQUENTIAL, compute_next_sequence_number, is_ephemeral
from zkdash.znodes.walk import DENIED, TreeWalk, WalkedZnode
from zkdash.zookeeper import ClusterUnavailable
from zkdash.zookeeper.crawl import CrawlProgress

MAX_UNDECIDED_PATHS = 20


class DifferenceKind(enum.StrEnum):
    """The kind of a difference."""

    ADDED = "added"
    REMOVED = "removed"
    CHANGED = "changed"
    UNREADABLE = "unreadable"


@dataclass(frozen=True, slots=True)
class IgnoreRules:
    """What to ignore. `paths` are patterns relative to the two roots; a match is ignored with its subtree. `fields`
    are JSON fields, see `compare_values`. If `acl` or `ephemerals` is False, those are ignored.
    """

    paths: tuple[str, ...] = ()
    fields: tuple[str, ...] = ()
    acl: bool = True
    ephemerals: bool = True


def compile_ignored_path(pattern: str) -> Callable[[str], bool]:
    """Return a test of relative paths, such as /a/b. The pattern's outer slashes are optional. Raises BadPattern."""
    glob = pattern.removeprefix("./").strip("/")
    if not pattern.startswith("*"):  # */lock also matches /lock
        glob = f"/{glob}"
    return compile_name_matcher(glob, MatchMode.GLOB, case_sensitive=True)


@dataclass(slots=True)
class CompareSide(ReadSubtree):
    """One of the two subtrees, and the progress of reading it."""

    total: int | None = None
    read_count: int = 0
    gone: int = 0
    elapsed_s: float = 0.0
    walk: TreeWalk | None = None

    @property
    def at(self) -> str:
        return self.walk.at if self.walk is not None else ""

    @property
    def progress(self) -> CrawlProgress:
        return CrawlProgress(
            znodes=self.read_count,
            failed=self.denied + self.too_large,
            gone=self.gone,
            total=self.total,
            elapsed_s=self.elapsed_s,
        )

    def update_counts(self, before_resuming: CompareSide) -> None:
        """Set the counts to those of earlier walks (`before_resuming`) plus those of the current one."""
        if self.walk is None:
            return
        self.read_count = before_resuming.read_count + self.walk.seen
        self.denied = before_resuming.denied + self.walk.denied
        self.too_large = before_resuming.too_large + self.walk.too_large
        self.huge_lists = before_resuming.huge_lists | self.walk.huge_lists
        self.gone = before_resuming.gone + self.walk.gone

    def to_absolute_path(self, relative_path: str) -> str:
        """Convert a path relative to the root to a path in the cluster."""
        if self.root == "/":
            return relative_path
        return self.root if relative_path == "/" else self.root + relative_path


@dataclass(slots=True)
class Counts:
    """The number of znodes for each result, including those below an added or removed znode."""

    added: int = 0
    removed: int = 0
    changed: int = 0
    same: int = 0
    ignored: int = 0
    unreadable: int = 0
    masked: int = 0
    """How many of the changed and the same znodes have masked secrets, which may differ."""


ZnodePair = tuple[str, WalkedZnode | None, WalkedZnode | None]


async def merge_walks(
    left_walk: AsyncIterator[WalkedZnode], right_walk: AsyncIterator[WalkedZnode], left: CompareSide, right: CompareSide
) -> AsyncIterator[ZnodePair]:
    """Merge two walks by path. Yields (relative path, left znode, right znode), with None for a missing znode."""
    left_znode, right_znode = await asyncio.gather(anext(left_walk, None), anext(right_walk, None))
    while left_znode is not None or right_znode is not None:
        left_path = None if left_znode is None else to_relative_path(left_znode.path, left.root)
        right_path = None if right_znode is None else to_relative_path(right_znode.path, right.root)

        if left_path is not None and _comes_first(left_path, right_path):
            yield left_path, left_znode, None
            left_znode = await anext(left_walk, None)
        elif right_path is not None and _comes_first(right_path, left_path):
            yield right_path, None, right_znode
            right_znode = await anext(right_walk, None)
        else:
            yield left_path or right_path or "/", left_znode, right_znode
            left_znode, right_znode = await asyncio.gather(anext(left_walk, None), anext(right_walk, None))


def _comes_first(path: str, other: str | None) -> bool:
    """Return whether a walk reaches `path` before `other`, which is None if its walk has ended."""
    return other is None or _to_walk_order(path) < _to_walk_order(other)


def _to_walk_order(path: str) -> list[str]:
    """Return the key that sorts paths in the order of a walk."""
    return [name for name in path.split("/") if name]


def _describe_type(znode_stat: ZnodeStat) -> str:
    return "ephemeral" if is_ephemeral(znode_stat.ephemeralOwner) else "persistent"


def _describe_acls(acls: Iterable[ACL]) -> list[str]:
    return sorted(entry.sentence for entry in stat.describe_acl(acls))


async def _has_sequential_child(cluster: ClusterReader, path: str) -> bool:
    """Return True also if the children can't be listed, so that no difference is hidden."""
    (names,) = await cluster.bulk(beside_crawls=True, patient=True).children([path])
    if isinstance(names, Exception):
        return True
    return await asyncio.to_thread(any, (SEQUENTIAL.search(name) for name in names))


class CompareJob(Job):
    """A comparison. `records` has one for each difference, sorted by path. `charset` is for text that isn't UTF-8."""

    def __init__(
        self, left: tuple[ClusterReader, str], right: tuple[ClusterReader, str], rules: IgnoreRules, charset: str = ""
    ) -> None:
        super().__init__()
        self._subtrees = (left, right)
        self._rules = rules
        self._charset = charset
        self.needs_charset = False
        self._matcher_by_pattern = {pattern: compile_ignored_path(pattern) for pattern in rules.paths}
        self._used_patterns: set[str] = set()
        self._reset_sides()
        self.counts = Counts()
        self.undecided_count = 0
        """How many of the same znodes have masked parts. Comparing these would let people guess a secret."""
        self.undecided_paths: list[str] = []
        self.records = ResultFile()
        self._last_compared_path = ""
        self._pending_subtree_record: dict[str, Any] | None = None
        self._skipped_subtree = ""
        self._is_disconnected = False

    def _reset_sides(self) -> None:
        self.left, self.right = (CompareSide(cluster, root) for cluster, root in self._subtrees)
        self.parts = (self.left, self.right)

    @property
    def can_recover(self) -> bool:
        are_both_connected = all(side.cluster.status.state is State.CONNECTED for side in self.parts)
        return self.phase is Phase.FAILED and self.may_recover and self._is_disconnected and are_both_connected

    @property
    def is_root_missing(self) -> bool:
        return self.phase is Phase.FAILED and any(side.is_missing for side in self.parts)

    @property
    def unused_patterns(self) -> list[str]:
        """The patterns of ignored paths that haven't matched a compared znode so far."""
        return [pattern for pattern in self._rules.paths if pattern not in self._used_patterns]

    def close(self) -> None:
        self.records.close()

    async def work(self) -> None:
        started_s = time.monotonic()
        earlier_elapsed_s = self.left.elapsed_s
        try:
            left_walk = self._walk_side(self.left)
            right_walk = self._walk_side(self.right)
            async for path, left, right in merge_walks(left_walk, right_walk, self.left, self.right):
                await self._compare_znodes(path, left, right)
                self._last_compared_path = path
                self.left.elapsed_s = self.right.elapsed_s = earlier_elapsed_s + time.monotonic() - started_s
            self.phase = Phase.DONE
        except Exception as error:
            self.phase = Phase.FAILED
            self.trouble = describe_failure(error)
            self._is_disconnected = isinstance(error, ClusterUnavailable)
            if not self._last_compared_path:
                # Nothing has been compared, so the next run starts over. Only the errors are kept.
                failed_sides = self.parts
                self._reset_sides()
                for side, failed_side in zip(self.parts, failed_sides, strict=True):
                    side.trouble = failed_side.trouble
                    side.is_missing = failed_side.is_missing
        finally:
            self._flush_subtree_record()
            for side in self.parts:
                if not side.phase.ended:
                    side.phase = self.phase if self.phase.ended else Phase.STOPPED
        self.notify_viewers()

    async def _walk_side(self, side: CompareSide) -> AsyncIterator[WalkedZnode]:
        reads = side.cluster.bulk(whole=self.reads_huge_lists)
        resume_after = side.to_absolute_path(self._last_compared_path) if self._last_compared_path else ""
        before_resuming = replace(side)
        side.phase = Phase.RUNNING
        side.trouble = ""
        side.is_missing = False
        side.waits = side.cluster.is_being_crawled
        self.notify_viewers()
        try:
            if side.total is None:
                side.total = await reads.count_subtree(side.root)
            side.walk = TreeWalk(reads, side.root, data=True, acls=self._rules.acl, after=resume_after)
            async for batch in side.walk.read_batches():
                side.waits = False
                side.update_counts(before_resuming)
                self.notify_viewers()
                for znode in batch:
                    yield znode
                await asyncio.sleep(0)
            side.update_counts(before_resuming)  # includes znodes that were deleted after the last batch
            side.phase = Phase.DONE
        except Exception as error:
            if isinstance(error, NoNodeError) and resume_after:
                return  # the subtree was deleted while the comparison was interrupted
            side.phase = Phase.FAILED
            side.is_missing = isinstance(error, NoNodeError)
            side.trouble = f"{side.root} doesn't exist." if side.is_missing else describe_failure(error)
            raise

    async def _compare_znodes(self, path: str, left: WalkedZnode | None, right: WalkedZnode | None) -> None:
        """Compare the two znodes at a path, and record any difference."""
        if self._skipped_subtree and is_within(path, self._skipped_subtree):
            return
        if self._is_ignored(path, left, right):
            self.counts.ignored += 1
            self._skipped_subtree = path
            return
        if left is None or right is None:
            self._add_added_or_removed(path, DifferenceKind.ADDED if left is None else DifferenceKind.REMOVED)
            return
        if left.read_error or right.read_error:
            self._add_unreadable(path, left, right)
            return
        if self._skips_children(self.left, left) or self._skips_children(self.right, right):
            self._skipped_subtree = path  # the other side's children would look as if they had been added

        if changes := await self._find_changes(left, right):
            self.counts.changed += 1
            self._add_record({"path": path, "what": DifferenceKind.CHANGED, **changes})
        else:
            self.counts.same += 1
        if list_applied_rules(left.value) or list_applied_rules(right.value):
            self.counts.masked += 1
            self.undecided_count += not changes
            if not changes and len(self.undecided_paths) < MAX_UNDECIDED_PATHS:
                self.undecided_paths.append(path)

    def _skips_children(self, side: CompareSide, znode: WalkedZnode) -> bool:
        return not self.reads_huge_lists and znode.stat is not None and side.cluster.is_huge(znode.stat.numChildren)

    def _is_ignored(self, path: str, left: WalkedZnode | None, right: WalkedZnode | None) -> bool:
        if patterns := [pattern for pattern, matches in self._matcher_by_pattern.items() if matches(path)]:
            self._used_patterns.update(patterns)
            return True
        compares_ephemerals = self._rules.ephemerals
        if compares_ephemerals:
            return False
        stats = [znode.stat for znode in (left, right) if znode is not None]
        return any(znode_stat is not None and is_ephemeral(znode_stat.ephemeralOwner) for znode_stat in stats)

    def _add_added_or_removed(self, path: str, kind: DifferenceKind) -> None:
        if kind is DifferenceKind.ADDED:
            self.counts.added += 1
        else:
            self.counts.removed += 1

        record = self._pending_subtree_record
        if record is not None and record["what"] == kind and is_within(path, record["path"]):
            record["below"] += 1  # only the top of an added or removed subtree is listed
            return
        self._flush_subtree_record()
        self._pending_subtree_record = {"path": path, "what": kind, "below": 0}

    def _add_unreadable(self, path: str, left: WalkedZnode, right: WalkedZnode) -> None:
        self.counts.unreadable += 1
        unreadable_sides = [name for name, znode in (("left", left), ("right", right)) if znode.read_error]
        reason = left.read_error or right.read_error
        self._add_record({"path": path, "what": DifferenceKind.UNREADABLE, "sides": unreadable_sides, "why": reason})
        if DENIED in (left.read_error, right.read_error):
            self._skipped_subtree = path  # its subtree is unknown on at least one side

    async def _find_changes(self, left: WalkedZnode, right: WalkedZnode) -> dict[str, Any]:
        changes: dict[str, Any] = {}
        if left.value != right.value:
            difference = await self._diff_values(left.value, right.value)
            if difference is not None:
                changes["data"] = {
                    "kind": difference.kind,
                    "lines": list(difference.lines),
                    "marks": difference.marks,
                    "note": difference.note,
                }
                self.needs_charset |= difference.needs_charset

        if self._rules.acl and left.acls is not None and right.acls is not None:
            is_same_acl = sorted(map(repr, left.acls)) == sorted(map(repr, right.acls))
            if not is_same_acl:
                changes["acl"] = {"left": _describe_acls(left.acls), "right": _describe_acls(right.acls)}

        if left.stat is None or right.stat is None:
            return changes
        if _describe_type(left.stat) != _describe_type(right.stat):
            changes["type"] = {"left": _describe_type(left.stat), "right": _describe_type(right.stat)}

        next_numbers = {
            "left": compute_next_sequence_number(left.stat),
            "right": compute_next_sequence_number(right.stat),
        }
        if next_numbers["left"] != next_numbers["right"] and await self._may_use_sequence_numbers(left, right):
            changes["sequence"] = next_numbers
        return changes

    async def _diff_values(self, left: bytes | None, right: bytes | None) -> Diff | None:
        try:
            return await run_limited_async(compare_values, left, right, self._rules.fields, self._charset)
        except Unavailable:
            return Diff("large", note="The line diff failed. Try comparing again.")
        except Failed:
            return Diff("large", note="Too complex to compare line by line.")

    async def _may_use_sequence_numbers(self, left: WalkedZnode, right: WalkedZnode) -> bool:
        """Return whether clients may rely on a parent's next number. All parents have one, but most don't use it.

        A parent without children may use it: ClickHouse takes its block numbers from such znodes.
        """
        sides = ((self.left.cluster, left), (self.right.cluster, right))
        if any(cluster.hides_a_child(znode.path) for cluster, znode in sides):
            return False  # the number would count hidden children

        for cluster, znode in sides:
            if znode.stat is not None and znode.stat.numChildren and await _has_sequential_child(cluster, znode.path):
                return True
        # Without children on either side, sequential ones may have been deleted.
        return all(znode.stat is not None and not znode.stat.numChildren for znode in (left, right))

    def _add_record(self, record: dict[str, Any]) -> None:
        self._flush_subtree_record()
        self.records.add(record)

    def _flush_subtree_record(self) -> None:
        if self._pending_subtree_record is not None:
            self.records.add(self._pending_subtree_record)
            self._pending_subtree_record = None
