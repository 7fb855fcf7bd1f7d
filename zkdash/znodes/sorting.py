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
from typing import Any, TypeVar

from zkdash.common.clock import now_ms
from zkdash.common.tasks import cancel
from zkdash.znodes.pages import KEYS, ListingCache, Page, Sort, Version, find_page_after
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import paths

T = TypeVar("T")
PART = 10_000
SAMPLES = 100
"""How many samples of each part are used to determine where to split."""
SORTED_TTL_S = 30.0
AT_ONCE_S = 1.0
"""How long a page waits for sorting to finish before it shows the progress instead."""
ABANDON_AFTER_S = 10.0
"""Sorting stops if nobody has asked for its progress for this long."""
Done = Callable[["Unsorted", tuple[str, ...]], None]
LATER_S = 0.2
"""How long sorting is delayed, so that it doesn't slow down the first page."""
AT_ONCE = 150_000
"""Selecting the first page of up to this many names takes about 5 ms, no longer than starting a thread."""


def sort_in_steps(items: Sequence[T], key: Callable[[T], Any] | None = None) -> list[T]:
    """Return the same as `sorted`, but in short steps: sort parts, split all of them at the same values, and merge the
    matching pieces.
    """
    if len(items) <= PART:
        return sorted(items, key=key)  # type: ignore[type-var,arg-type]  # like sorted, raises if not comparable

    sort_key: Callable[[T], Any] = key if key is not None else lambda item: item
    parts = [sorted(items[start : start + PART], key=sort_key) for start in range(0, len(items), PART)]
    samples = sorted(sort_key(part[at]) for part in parts for at in range(0, len(part), PART // SAMPLES))
    pivots = samples[SAMPLES::SAMPLES]
    cuts = [[0, *(bisect_left(part, pivot, key=key) for pivot in pivots), len(part)] for part in parts]

    ordered: list[T] = []
    for index in range(len(pivots) + 1):
        bucket = [item for part, cut in zip(parts, cuts, strict=True) for item in part[cut[index] : cut[index + 1]]]
        bucket.sort(key=key)
        ordered += bucket
    return ordered


@dataclass(frozen=True, slots=True)
class Sorted:
    """Sorted names. `at` is the time (UTC ms) when zkdash started to read the sort keys."""

    names: tuple[str, ...]
    at: int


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
    done: int = 0
    asked_at: float = field(default_factory=time.monotonic)

    async def run(self) -> Sorted | None:
        """Return the sorted names, or None if nobody is waiting for them any more. Raises ClusterUnavailable."""
        reads = self.cluster.bulk()
        measure = KEYS[self.sort.column]
        sign = -1 if self.sort.down else 1
        began = now_ms()

        keys = array("q")
        while self.done < len(self.names):
            if time.monotonic() - self.asked_at > ABANDON_AFTER_S:
                return None
            batch = self.names[self.done : self.done + reads.size]
            results = await reads.data([paths.join(self.path, name) for name in batch])
            keys.extend(sign * (-1 if isinstance(result, Exception) else measure(result[1])) for result in results)
            self.done += len(batch)
        return Sorted(await asyncio.to_thread(self._sort_names, keys), began)

    def _sort_names(self, keys: array[int]) -> tuple[str, ...]:
        """Sort the names by their keys, and by name if the keys are equal."""
        order = sort_in_steps(range(len(keys)), keys.__getitem__)
        names: list[str] = []
        for start in range(0, len(order), PART):
            names += map(self.names.__getitem__, order[start : start + PART])
        return tuple(names)


class Sorter:
    """Sorts children, caches the results for a short time, and runs identical requests only once."""

    def __init__(self) -> None:
        self._cache = ListingCache(keep_s=SORTED_TTL_S)
        self._read_at_by_key: dict[Hashable, int] = {}
        self._running: dict[Hashable, tuple[Sorting, asyncio.Task[Sorted | None]]] = {}

    async def stop(self) -> None:
        """Cancel all sorting."""
        await cancel(*(task for _, task in self._running.values()))

    async def get(self, key: Hashable, version: Version, sorting: Sorting) -> Sorted | SortingProgress:
        """Return the sorted names if they are cached or ready soon, otherwise the progress of `sorting`.

        Raises ClusterUnavailable.
        """
        kept = self._cache.get(key, version)
        if kept is not None:
            return Sorted(kept, self._read_at_by_key[key])
        if key not in self._running:
            task = asyncio.create_task(self._sort_and_cache(key, version, sorting))
            self._running[key] = sorting, task
        running, task = self._running[key]
        running.asked_at = time.monotonic()
        await asyncio.wait((task,), timeout=AT_ONCE_S)
        done = task.result() if task.done() and not task.cancelled() else None
        return done if done is not None else SortingProgress(running.done, len(running.names))

    async def _sort_and_cache(self, key: Hashable, version: Version, sorting: Sorting) -> Sorted | None:
        try:
            done = await sorting.run()
            if done is not None:
                self._cache.put(key, version, done.names)
                self._read_at_by_key = {
                    kept: at for kept, at in self._read_at_by_key.items() if kept in self._cache
                } | {key: done.at}
            return done
        finally:
            del self._running[key]


class Unsorted:
    """The unsorted children of a znode at a `version`. `done` is called with this object and the sorted names.

    Sorting runs on a thread, after LATER_S or as soon as somebody needs it.
    """

    def __init__(self, names: Sequence[str], version: Version, done: Done) -> None:
        self.version = version
        self._names = names
        self._done = done
        self._task: asyncio.Task[tuple[str, ...]] | None = None
        self._timer = asyncio.get_running_loop().call_later(LATER_S, self._start_sorting)

    async def first(self, limit: int) -> Page:
        """Return the first page without sorting the rest."""
        names, few = self._names, len(self._names) <= AT_ONCE
        shown = heapq.nsmallest(limit, names) if few else await asyncio.to_thread(heapq.nsmallest, limit, names)
        page = find_page_after(shown, "", limit)
        more = shown[-1] if len(names) > len(shown) else None
        return Page(page.names, 0, len(names), len(names), more, None)

    async def in_order(self) -> tuple[str, ...]:
        """Return all names, sorted."""
        return await asyncio.shield(self._start_sorting())

    def let_go(self) -> None:
        """Cancel sorting if it hasn't started yet."""
        self._timer.cancel()

    async def stop(self) -> None:
        """Cancel sorting."""
        self.let_go()
        if self._task is not None:
            await cancel(self._task)

    def _start_sorting(self) -> asyncio.Task[tuple[str, ...]]:
        self._timer.cancel()
        if self._task is None:
            self._task = asyncio.get_running_loop().create_task(self._sort())
        return self._task

    async def _sort(self) -> tuple[str, ...]:
        names = tuple(await asyncio.to_thread(sort_in_steps, self._names))
        self._done(self, names)
        return names
