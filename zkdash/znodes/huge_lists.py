"""Read a huge list of children when somebody asks for it, and keep it, so that paging doesn't read it again."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Hashable
from dataclasses import dataclass

from cachetools import TTLCache
from kazoo.protocol.states import ZnodeStat

from zkdash.common.clock import now_ms
from zkdash.common.invisible import escape_invisible
from zkdash.common.tasks import cancel
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.sorting import sort_in_steps

KEEP_UNUSED_S = 300.0
MAX_KEPT_NAMES = 1_500_000
"""A longer list is kept alone."""
ASSUMED_NAME_BYTES = 100
"""No stat tells the length of the names."""
COPIES_IN_HEAP = 3
"""A server's buffer grows by doubling, and is then copied."""


def estimate_heap_mb(child_count: int) -> int:
    """Return about how much free heap a server needs to list so many children, rounded up to tens."""
    return 10 * math.ceil(child_count * ASSUMED_NAME_BYTES * COPIES_IN_HEAP / 10_000_000)


@dataclass(frozen=True, slots=True)
class KeptList:
    """The sorted `names` of a znode's children, with its `stat` from just before `listed_at` (UTC ms)."""

    names: tuple[str, ...]
    stat: ZnodeStat
    listed_at: int


class HugeListFound(Exception):
    """A response would lack the children of `path`, because nobody has asked for huge lists."""

    def __init__(self, path: str, child_count: int) -> None:
        super().__init__(
            f"{escape_invisible(path)} has at least {child_count:,} children. Listing them takes about "
            f"{estimate_heap_mb(child_count)} MB of a server's heap, and can crash it"
        )
        self.path = path
        self.child_count = child_count


class HugeLists:
    """The huge lists that people have asked for. People with the same permissions share them."""

    def __init__(self) -> None:
        self._kept: TTLCache[Hashable, KeptList] = TTLCache(
            MAX_KEPT_NAMES, KEEP_UNUSED_S, getsizeof=lambda kept: min(len(kept.names), MAX_KEPT_NAMES)
        )
        self._running: dict[Hashable, asyncio.Task[None]] = {}

    def find(self, cluster: ClusterReader, path: str, stat: ZnodeStat) -> KeptList | None:
        """Return the kept list of a znode that has this `stat` now. Its children may have changed, but not its ACL."""
        kept = self._kept.pop((cluster.key, path), None)
        if kept is None or (kept.stat.czxid, kept.stat.aversion) != (stat.czxid, stat.aversion):
            return None
        self._kept[cluster.key, path] = kept  # its time starts again
        return kept

    async def read(self, cluster: ClusterReader, path: str, stat: ZnodeStat) -> None:
        """Read a list, unless it's current or already being read. Raises like `ClusterReader.children`."""
        kept = self.find(cluster, path, stat)
        if kept is not None and (kept.stat.pzxid, kept.stat.cversion) == (stat.pzxid, stat.cversion):
            return

        key = (cluster.key, path)
        if key not in self._running:
            self._running[key] = asyncio.create_task(self._read_and_keep(cluster, path, stat))
            self._running[key].add_done_callback(lambda _: self._running.pop(key))
        await asyncio.shield(self._running[key])

    async def _read_and_keep(self, cluster: ClusterReader, path: str, stat: ZnodeStat) -> None:
        listed_at = now_ms()
        # Unlike the response to `cluster.children`, this one doesn't stay in the server's cache.
        (names,) = await cluster.bulk(beside_crawls=True, patient=True, whole=True).first_children([path], {path: stat})
        if isinstance(names, Exception):
            raise names
        sorted_names = tuple(await asyncio.to_thread(sort_in_steps, names))
        self._kept[cluster.key, path] = KeptList(sorted_names, stat, listed_at)

    async def stop(self) -> None:
        for task in list(self._running.values()):
            await cancel(task)
