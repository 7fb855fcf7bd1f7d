"""The space used by a subtree.

A crawl reads many subtrees at once, so a child's size is only known when all znodes below it have been read. To limit
memory use, such children are dropped from time to time, unless they are among the largest.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from operator import itemgetter

from kazoo.protocol.states import ZnodeStat

from zkdash.common.bus import Topic
from zkdash.znodes.jobs import ClusterCrawl, CrawlJob, Phase
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.stat import SEQUENTIAL, compute_next_sequence_number, is_ephemeral
from zkdash.zookeeper import paths
from zkdash.zookeeper.crawl import Batch

MAX_BUFFER = 0xF_FFFF
"""The default of jute.maxbuffer: the most bytes in a request to a server, or a response to a Java client."""
NEAR_LIMIT_FRACTION = 0.8
NEW_TOTALS_PER_CLEANUP = 20_000
"""How many totals of children and of parents of ephemeral znodes are added before the small ones are dropped."""
UNITS = ("bytes", "znodes", "ephemerals")
MAX_LISTED_CHILDREN = 100
MIN_CROWDED_CHILDREN = 3_000
MIN_CROWDED_CREATIONS = 1 << 30
"""A parent is crowded if it has, or has ever had, at least so many children."""
RANKING_SIZE = 20
EMPTY_LIST_BYTES = 88
"""The size of an answer that lists no children."""
NAME_LENGTH_BYTES = 4
USAGE_COUNTED: Topic[[str, str, Iterable[CrowdedParent]]] = Topic("Usage.counted!")
"""A subtree was counted: the cluster, its root, and its znodes with very many children."""


@dataclass(frozen=True, slots=True)
class CountedSubtree:
    """A count of somebody who may not see everything. `is_seen` returns whether they saw all children of a znode.

    `largest` are the sizes of the znodes with the most data, by path. `is_whole` is whether the count was of all znodes
    of the cluster, and `unread` how many it had to skip.
    """

    cluster: str
    root: str
    crowded: tuple[CrowdedParent, ...]
    is_seen: Callable[[str], bool]
    largest: Mapping[str, int]
    is_whole: bool
    unread: int


SUBTREE_COUNTED: Topic[[CountedSubtree]] = Topic("Usage.seen!")


class UsageJob(CrawlJob):
    """A background job that calculates the space used by a subtree."""

    def __init__(self, cluster: ClusterReader, root: str) -> None:
        super().__init__((cluster,), root, data=True)
        self.usage = Usage(root)

    def close(self) -> None:
        """Do nothing."""

    async def process_batch(self, crawl: ClusterCrawl, batch: Batch) -> None:
        usage = self.usage
        for path, stat in zip(batch.paths, batch.stats, strict=True):
            usage.add_znode(
                path, size=stat.dataLength, children=stat.numChildren, ephemeral=is_ephemeral(stat.ephemeralOwner)
            )
            usage.track_crowding(path, stat)
        if usage.needs_cleanup and crawl.frontier is not None:
            usage.drop_small_totals(crawl.frontier.find_unfinished_parents())

    async def work(self) -> None:
        await super().work()
        if self.phase is Phase.DONE:
            for crawl in self.parts:
                self._publish(crawl)

    def _publish(self, crawl: ClusterCrawl) -> None:
        counted = CountedSubtree(
            cluster=crawl.cluster.name,
            root=self.root,
            crowded=tuple(parent for parent in self.usage.crowded.values() if parent.path not in crawl.huge_lists),
            is_seen=partial(_has_seen_all_children, crawl),
            largest={path: size for size, path in self.usage.data_ranking.list_largest_first()},
            is_whole=self.root == "/" and crawl.cluster.may_see_all(),
            unread=crawl.denied + crawl.too_large + sum(crawl.huge_lists.values()),
        )
        bus = crawl.cluster._cluster.bus
        bus.publish(USAGE_COUNTED, counted.cluster, counted.root, counted.crowded)
        bus.publish(SUBTREE_COUNTED, counted)


def _has_seen_all_children(crawl: ClusterCrawl, path: str) -> bool:
    """Return whether a count has seen a znode and all of its children."""
    if any(paths.is_within(path, unlisted) for unlisted in crawl.huge_lists):
        return False
    return crawl.cluster.may_see(path) and not crawl.cluster.hides_a_child(path)


@dataclass(slots=True)
class SubtreeTotals:
    """The totals of a child and its subtree."""

    name: str
    znodes: int = 0
    bytes: int = 0
    ephemerals: int = 0
    has_children: bool = False


@dataclass(slots=True)
class CrowdedParent:
    """A parent that has or had very many children. `created_at`, and that of its newest child, are UTC ms.

    `next_number` is that of its next sequential child, if any child is `numbered`. `list_bytes` is the size of the
    answer that lists its children.
    """

    path: str
    next_number: int
    created_at: int
    list_bytes: int = EMPTY_LIST_BYTES
    numbered: bool = False
    newest_at: int = 0


def _sort_ranking(ranking: Iterable[tuple[int, str]]) -> list[tuple[int, str]]:
    """Sort pairs of a number and a path: the largest number first, and equal ones by path."""
    by_path = sorted(ranking, key=itemgetter(1))
    return sorted(by_path, key=itemgetter(0), reverse=True)


class Ranking:
    """Keeps the largest numbers and their paths."""

    def __init__(self, size: int = RANKING_SIZE) -> None:
        self._size = size
        self._heap: list[tuple[int, str]] = []

    def add(self, number: int, path: str) -> None:
        """Add a number if it's among the largest so far."""
        if len(self._heap) < self._size:
            heapq.heappush(self._heap, (number, path))
            return

        smallest_number, _ = self._heap[0]
        if number > smallest_number:
            heapq.heapreplace(self._heap, (number, path))

    def list_largest_first(self) -> list[tuple[int, str]]:
        """Return (number, path), largest first, and sorted by path if numbers are equal."""
        return _sort_ranking(self._heap)


@dataclass(slots=True)
class Usage:
    """The totals of a crawl of `root` so far. Sizes are in bytes of data, without names and ACLs."""

    root: str
    total: SubtreeTotals = field(init=False)
    own_bytes: int = 0
    child_count: int = 0
    data_ranking: Ranking = field(default_factory=Ranking)
    children_ranking: Ranking = field(default_factory=Ranking)
    crowded: dict[str, CrowdedParent] = field(default_factory=dict)
    _totals_by_child: dict[str, SubtreeTotals] = field(default_factory=dict)
    _ephemerals_by_parent: Counter[str] = field(default_factory=Counter)
    _kept_count: int = 0

    def __post_init__(self) -> None:
        self.total = SubtreeTotals(self.root)

    def add_znode(self, path: str, size: int, children: int, ephemeral: bool) -> None:
        """Add a znode to the totals."""
        self.total.znodes += 1
        self.total.bytes += size
        self.total.ephemerals += ephemeral
        if size:
            self.data_ranking.add(size, path)
        if children:
            self.children_ranking.add(children, path)
        if ephemeral:
            self._ephemerals_by_parent[paths.parent(path) or "/"] += 1

        if path == self.root:
            self.own_bytes = size
            return

        child_name, path_below_child = self._split_at_child(path)
        subtree = self._totals_by_child.get(child_name)
        if subtree is None:
            subtree = self._totals_by_child[child_name] = SubtreeTotals(child_name)
            self.child_count += 1
        subtree.znodes += 1
        subtree.bytes += size
        subtree.ephemerals += ephemeral
        if not path_below_child:
            subtree.has_children = children > 0

    def _split_at_child(self, path: str) -> tuple[str, str]:
        """Return the name of the root's child that leads to a path, and the rest of the path."""
        child_name, _, path_below_child = path.removeprefix(self.root).lstrip("/").partition("/")
        return child_name, path_below_child

    def track_crowding(self, path: str, stat: ZnodeStat) -> None:
        """Add a znode to its parent if that is crowded, and find out whether it's crowded itself."""
        if self.crowded and (parent := self.crowded.get(paths.parent(path) or "")) is not None:
            name = path.rpartition("/")[2]
            parent.list_bytes += NAME_LENGTH_BYTES + len(name.encode(errors="replace"))
            parent.numbered |= SEQUENTIAL.search(name) is not None
            parent.newest_at = max(parent.newest_at, stat.ctime)

        next_number = compute_next_sequence_number(stat)
        if stat.numChildren >= MIN_CROWDED_CHILDREN or next_number >= MIN_CROWDED_CREATIONS:
            self.crowded[path] = CrowdedParent(path, next_number, stat.ctime)

    def find_largest_children(self, unit: str = "bytes") -> list[SubtreeTotals]:
        """Return up to MAX_LISTED_CHILDREN of the largest children by one of UNITS."""
        return heapq.nsmallest(
            MAX_LISTED_CHILDREN,
            self._totals_by_child.values(),
            key=lambda subtree: (-getattr(subtree, unit), subtree.name),
        )

    def sum_other_children(self, listed_children: Iterable[SubtreeTotals]) -> SubtreeTotals:
        """Return the combined totals of all children that aren't in `listed_children`, without the root's own data."""
        total = self.total
        rest = SubtreeTotals(
            name="", znodes=max(total.znodes - 1, 0), bytes=total.bytes - self.own_bytes, ephemerals=total.ephemerals
        )
        for subtree in listed_children:
            rest.znodes -= subtree.znodes
            rest.bytes -= subtree.bytes
            rest.ephemerals -= subtree.ephemerals
        return rest

    def rank_parents_by_ephemerals(self) -> list[tuple[int, str]]:
        """Return the parents with the largest numbers of ephemeral znodes: (number, parent path)."""
        ranking = [(count, parent) for parent, count in self._ephemerals_by_parent.items()]
        return _sort_ranking(ranking)[:RANKING_SIZE]

    @property
    def needs_cleanup(self) -> bool:
        """Whether it's time for `drop_small_totals`."""
        return self._count_totals() >= self._kept_count + NEW_TOTALS_PER_CLEANUP

    def drop_small_totals(self, unfinished_parents: Collection[str]) -> None:
        """Keep only the totals that are listed now, and those that may still grow."""
        growing_names = {self._split_at_child(parent)[0] for parent in unfinished_parents}
        listed_names = {subtree.name for unit in UNITS for subtree in self.find_largest_children(unit)}
        kept_names = (growing_names | listed_names) & self._totals_by_child.keys()
        self._totals_by_child = {name: self._totals_by_child[name] for name in kept_names}

        listed_parents = {parent for _, parent in self.rank_parents_by_ephemerals()}
        kept_parents = listed_parents.union(unfinished_parents) & self._ephemerals_by_parent.keys()
        self._ephemerals_by_parent = Counter({parent: self._ephemerals_by_parent[parent] for parent in kept_parents})
        self._kept_count = self._count_totals()

    def _count_totals(self) -> int:
        return len(self._totals_by_child) + len(self._ephemerals_by_parent)


def is_near_max_buffer(size_bytes: int) -> bool:
    return size_bytes > NEAR_LIMIT_FRACTION * MAX_BUFFER
