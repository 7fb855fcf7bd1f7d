"""Hold back the changes of znodes that change very often.

Every few seconds they are flushed: the last value of each znode is recorded, and the rest is only counted.
"""

from __future__ import annotations

import math
import time
from collections import Counter
from collections.abc import Callable

from zkdash.common.spans import MINUTE_MS
from zkdash.features.recorder.changes import Change, Operation
from zkdash.zookeeper import paths

MAX_SETS_PER_MINUTE = 30
"""If a znode is written more often, only its last value is recorded at each flush, with the number of writes."""
MAX_CHILDREN_PER_MINUTE = 100
"""If a znode gets more new children than this, the rest are only recorded if they still exist at the next flush."""
FLUSH_INTERVAL_S = 10.0
MAX_NEW_CHILDREN = 10_000
"""The maximum number of new children recorded at a flush. Further ones are only counted."""
MAX_HELD_BYTES = 8 * 1024 * 1024
"""The maximum size of the data held in memory until the next flush."""


class RateLimit:
    """Detects paths that occur more than `max_per_minute` times in a minute."""

    def __init__(self, max_per_minute: int) -> None:
        self._max_per_minute = max_per_minute
        self._current_minute = 0
        self._count_by_path: Counter[str] = Counter()

    def try_acquire(self, path: str, now: int) -> bool:
        """Count an occurrence at a time (UTC ms). Returns False if it exceeds the limit."""
        minute = now // MINUTE_MS
        if minute != self._current_minute:
            self._current_minute = minute
            self._count_by_path.clear()

        self._count_by_path[path] += 1
        return self._count_by_path[path] <= self._max_per_minute


class CountedChildren:
    """The numbers of children that have been counted instead of recorded since a time (UTC ms), by parent."""

    def __init__(self, since: int) -> None:
        self.counting_since = since
        self._deleted_count_by_parent: Counter[str] = Counter()
        self._existing_count_by_parent: Counter[str] = Counter()

    def __contains__(self, parent: str) -> bool:
        return parent in self._deleted_count_by_parent or parent in self._existing_count_by_parent

    def add_creation(self, parent: str) -> None:
        """Count a new child that isn't recorded and may still exist."""
        self._existing_count_by_parent[parent] += 1

    def add_short_lived_child(self, parent: str) -> None:
        """Count a child that was deleted before it was recorded."""
        self._deleted_count_by_parent[parent] += 1

    def try_mark_one_deleted(self, parent: str) -> bool:
        """Count the deletion of an unrecorded child. Returns False if no such child is left."""
        if self._existing_count_by_parent[parent] == 0:
            return False
        self._existing_count_by_parent[parent] -= 1
        self._deleted_count_by_parent[parent] += 1
        return True

    def to_changes(self, cluster: str, now: int) -> list[Change]:
        """Return the counts of children up to now (UTC ms) as changes."""
        changes = []
        # `since` marks children that existed only between it and `at`. The others may still exist.
        for parent, count in self._deleted_count_by_parent.items():
            changes.append(Change(cluster, parent, Operation.CHILDREN, at=now, since=self.counting_since, writes=count))
        for parent, count in self._existing_count_by_parent.items():
            if count:
                changes.append(Change(cluster, parent, Operation.CHILDREN, at=self.counting_since, writes=count))
        return changes


class FrequentChanges[T]:
    """Holds back frequent writes to a znode, and frequently created children, until the next flush.

    `measure_bytes` returns how many bytes of data are kept with a held change.
    """

    def __init__(self, measure_bytes: Callable[[T], int] = lambda _: 0) -> None:
        self.held_by_path: dict[str, T] = {}
        self.held_new_paths: set[str] = set()
        """Held new children. Those deleted before the flush are only counted."""
        self.child_counts = CountedChildren(since=0)
        self.held_bytes = 0
        self.flush_due_at = math.inf
        """When the flush is due (monotonic clock); infinite if nothing is held or counted."""

        self._measure_bytes = measure_bytes
        self._write_limit = RateLimit(MAX_SETS_PER_MINUTE)
        self._creation_limit = RateLimit(MAX_CHILDREN_PER_MINUTE)

    @property
    def is_flush_due(self) -> bool:
        return self.flush_due_at <= time.monotonic()

    @property
    def until_flush_s(self) -> float:
        """How long it is until the flush is due; infinite if nothing is held or counted."""
        return max(self.flush_due_at - time.monotonic(), 0.0)

    def make_flush_due(self) -> None:
        self.flush_due_at = 0.0  # long ago

    def copy_without_changes(self) -> FrequentChanges[T]:
        """Return an empty collection that keeps the rate limits of this one."""
        empty = FrequentChanges(self._measure_bytes)
        empty._write_limit = self._write_limit
        empty._creation_limit = self._creation_limit
        return empty

    def try_admit_write(self, path: str, now: int) -> bool:
        """Count a write at a time (UTC ms). Returns False if it must be held because there are too many."""
        if path in self.held_by_path:
            return False  # it must not be recorded before the held change
        return self._write_limit.try_acquire(path, now)

    def hold(self, path: str, change: T, now: int) -> None:
        """Hold a change back, replacing the one already held for this path."""
        self._schedule_flush(now)
        if path in self.held_by_path:
            self.held_bytes -= self._measure_bytes(self.held_by_path[path])
        self.held_bytes += self._measure_bytes(change)
        self.held_by_path[path] = change

    def try_hold_creation(self, path: str, change: T, now: int) -> bool:
        """Hold or count a new child if its parent gets too many. Returns False if the child should be recorded now."""
        parent = paths.parent(path) or "/"
        if self._creation_limit.try_acquire(parent, now):
            return False  # few enough to record each at once

        has_room = (
            len(self.held_new_paths) < MAX_NEW_CHILDREN
            and self.held_bytes + self._measure_bytes(change) <= MAX_HELD_BYTES
        )
        if has_room:
            self.held_new_paths.add(path)
            self.hold(path, change, now)
        else:
            self._schedule_flush(now)
            self.child_counts.add_creation(parent)
        return True

    def try_count_deletion(self, path: str, *, was_recorded: bool) -> bool:
        """Count a deleted child if its creation was held or counted. Returns False if it wasn't."""
        parent = paths.parent(path) or "/"
        if path in self.held_new_paths:
            self.held_new_paths.remove(path)
            self.held_bytes -= self._measure_bytes(self.held_by_path.pop(path))
            self.child_counts.add_short_lived_child(parent)
            return True
        if was_recorded:
            return False  # a recorded child needs a recorded deletion
        return self.child_counts.try_mark_one_deleted(parent)

    def _schedule_flush(self, now: int) -> None:
        is_scheduled = self.flush_due_at != math.inf
        if not is_scheduled:
            self.flush_due_at = time.monotonic() + FLUSH_INTERVAL_S
            self.child_counts.counting_since = now
