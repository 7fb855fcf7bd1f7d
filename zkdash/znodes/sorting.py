"""Sort the children of a znode.

Large numbers of children are sorted in parts to keep the event loop responsive: a single call of `sorted` blocks all
other threads until it's done, which takes 0.8 s for a million names.
"""

from __future__ import annotations

import asyncio
import heapq
import time
from array import array
from bisect import bisect_left
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from typing import Any

from zkdash.common.clock import now_ms
from zkdash.common.tasks import cancel
from zkdash.znodes.pages import SORT_KEY_BY_COLUMN, ListingCache, Page, Sort, Version, sort_by_sequence
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import paths
from zkdash.zookeeper.bulk_reads import MAX_UNPACED_SIZE, DataAnswer

ITEMS_PER_STEP = 10_000
SAMPLES_PER_STEP = 100
"""How many samples of each part are used to determine where to split."""
UNREADABLE_VALUE = -1
"""Unreadable children count as the smallest."""
SORTED_TTL_S = 30.0
AT_ONCE_S = 1.0
"""How long a page waits for sorting to finish before it shows the progress instead."""
ABANDON_AFTER_S = 10.0
"""Sorting stops if nobody has asked for its progress for this long."""
OnSorted = Callable[["UnsortedChildren", tuple[str, ...]], None]
SORT_DELAY_S = 0.2
"""How long sorting is delayed, so that it doesn't slow down the first page."""
MAX_NAMES_ON_LOOP = 150_000
"""Selecting the first page of up to this many names takes about 5 ms, no longer than starting a thread."""


def sort_in_steps[T](items: Sequence[T], key: Callable[[T], Any] | None = None) -> list[T]:
    """Return the same as `sorted`, but in short steps."""
    # Parts are sorted one by one, and then all are split at the same pivots. The pieces between two pivots make up a
    # bucket of about the size of a part, and the sorted buckets follow each other.
    if len(items) <= ITEMS_PER_STEP:
        return sorted(items, key=key)  # type: ignore[type-var,arg-type]  # like sorted, raises if not comparable

    sort_key: Callable[[T], Any] = key if key is not None else lambda item: item
    parts = [
        sorted(items[start : start + ITEMS_PER_STEP], key=sort_key) for start in range(0, len(items), ITEMS_PER_STEP)
    ]

    sample_keys: list[Any] = []
    for part in parts:
        sample_keys += map(sort_key, part[:: ITEMS_PER_STEP // SAMPLES_PER_STEP])
    pivots = sorted(sample_keys)[SAMPLES_PER_STEP::SAMPLES_PER_STEP]

    boundaries_of_parts = []
    for part in parts:
        pivot_positions = [bisect_left(part, pivot, key=sort_key) for pivot in pivots]
        boundaries_of_parts.append([0, *pivot_positions, len(part)])

    sorted_items: list[T] = []
    for index in range(len(pivots) + 1):
        bucket = []
        for part, boundaries in zip(parts, boundaries_of_parts, strict=True):
            bucket += part[boundaries[index] : boundaries[index + 1]]
        bucket.sort(key=key)
        sorted_items += bucket
    return sorted_items


@dataclass(frozen=True, slots=True)
class SortedChildren:
    """Sorted names. `read_at` is the time (UTC ms) when zkdash started to read the sort keys."""

    names: tuple[str, ...]
    read_at: int


@dataclass(frozen=True, slots=True)
class SortingProgress:
    """The progress of sorting: `done` of `total` children have been read."""

    done: int
    total: int


@dataclass(slots=True)
class Sorting:
    """Sorting in progress. `names` are all children; unreadable ones count as the smallest."""

    cluster: ClusterReader
    path: str
    names: tuple[str, ...]
    sort: Sort
    read_count: int = 0
    last_requested_at: float = field(default_factory=time.monotonic)

    async def run(self) -> SortedChildren | None:
        """Return the sorted names, or None if nobody is waiting for them any more. Raises ClusterUnavailable."""
        reads = self.cluster.bulk(beside_crawls=len(self.names) <= MAX_UNPACED_SIZE)
        get_sorted_field = SORT_KEY_BY_COLUMN[self.sort.column]
        sign = -1 if self.sort.is_descending else 1
        started_at = now_ms()

        def to_sort_key(answer: DataAnswer) -> int:
            if isinstance(answer, Exception):
                return sign * UNREADABLE_VALUE
            _, stat = answer
            return sign * get_sorted_field(stat)

        keys = array("q")
        while self.read_count < len(self.names):
            if time.monotonic() - self.last_requested_at > ABANDON_AFTER_S:
                return None
            batch = self.names[self.read_count : self.read_count + reads.size]
            answers = await reads.first_data([paths.join(self.path, name) for name in batch])
            keys.extend(map(to_sort_key, answers))
            self.read_count += len(answers)
        return SortedChildren(await asyncio.to_thread(self._sort_names, keys), started_at)

    def _sort_names(self, keys: array[int]) -> tuple[str, ...]:
        """Sort the names by their keys, and by name if the keys are equal."""
        order = sort_in_steps(range(len(keys)), keys.__getitem__)
        names: list[str] = []
        for start in range(0, len(order), ITEMS_PER_STEP):
            names += map(self.names.__getitem__, order[start : start + ITEMS_PER_STEP])
        return tuple(names)


class Sorter:
    """Sorts children, caches the results for a short time, and runs identical requests only once."""

    def __init__(self) -> None:
        self._cache = ListingCache(ttl_s=SORTED_TTL_S)
        self._read_at_by_key: dict[Hashable, int] = {}
        self._running: dict[Hashable, tuple[Sorting, asyncio.Task[SortedChildren | None]]] = {}

    async def stop(self) -> None:
        """Cancel all sorting."""
        await cancel(*(task for _, task in self._running.values()))

    async def sort_or_report_progress(
        self, key: Hashable, version: Version, sorting: Sorting
    ) -> SortedChildren | SortingProgress:
        """Return the sorted names if they are cached or ready soon, otherwise the progress of `sorting`.

        Raises ClusterUnavailable.
        """
        cached_names = self._cache.get(key, version)
        if cached_names is not None:
            return SortedChildren(cached_names, read_at=self._read_at_by_key[key])

        if key not in self._running:
            task = asyncio.create_task(self._sort_and_cache(key, version, sorting))
            self._running[key] = sorting, task
        running, task = self._running[key]
        running.last_requested_at = time.monotonic()

        await asyncio.wait((task,), timeout=AT_ONCE_S)
        result = task.result() if task.done() and not task.cancelled() else None
        if result is None:
            return SortingProgress(done=running.read_count, total=len(running.names))
        return result

    async def _sort_and_cache(self, key: Hashable, version: Version, sorting: Sorting) -> SortedChildren | None:
        try:
            result = await sorting.run()
        finally:
            del self._running[key]

        if result is not None:
            self._cache.put(key, version, result.names)
            self._forget_read_times_of_evicted()
            self._read_at_by_key[key] = result.read_at
        return result

    def _forget_read_times_of_evicted(self) -> None:
        self._read_at_by_key = {key: at for key, at in self._read_at_by_key.items() if key in self._cache}


class UnsortedChildren:
    """The unsorted children of a znode at a `version`. `on_sorted` is called with this object and the sorted names.

    Sorting runs on a thread, after SORT_DELAY_S or as soon as somebody needs it.
    """

    def __init__(self, names: Sequence[str], version: Version, on_sorted: OnSorted) -> None:
        self.version = version
        self._names = names
        self._on_sorted = on_sorted
        self._task: asyncio.Task[tuple[str, ...]] | None = None
        self._timer = asyncio.get_running_loop().call_later(SORT_DELAY_S, self._start_sorting)

    async def select_first_page(self, limit: int) -> Page:
        """Return the first page without sorting the rest."""
        total = len(self._names)
        if total <= MAX_NAMES_ON_LOOP:
            first_names = heapq.nsmallest(limit, self._names)
        else:
            first_names = await asyncio.to_thread(heapq.nsmallest, limit, self._names)

        return Page(
            names=sort_by_sequence(tuple(first_names)),
            start=0,
            matching=total,
            total=total,
            next=first_names[-1] if total > len(first_names) else None,
            previous=None,
        )

    async def wait_until_sorted(self) -> tuple[str, ...]:
        """Return all names, sorted."""
        return await asyncio.shield(self._start_sorting())

    def cancel_delayed_sorting(self) -> None:
        """Cancel sorting if it hasn't started yet."""
        self._timer.cancel()

    async def stop(self) -> None:
        """Cancel sorting."""
        self.cancel_delayed_sorting()
        if self._task is not None:
            await cancel(self._task)

    def _start_sorting(self) -> asyncio.Task[tuple[str, ...]]:
        self._timer.cancel()
        if self._task is None:
            self._task = asyncio.get_running_loop().create_task(self._sort())
        return self._task

    async def _sort(self) -> tuple[str, ...]:
        names = tuple(await asyncio.to_thread(sort_in_steps, self._names))
        self._on_sorted(self, names)
        return names
