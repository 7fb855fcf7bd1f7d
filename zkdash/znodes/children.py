"""List the children of a znode page by page, with a summary of each child."""

from __future__ import annotations

import asyncio
import codecs
import itertools
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from urllib.parse import parse_qsl, urlsplit

from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.protocol.states import ZnodeStat

from zkdash.common.services import Service
from zkdash.znodes.huge_lists import HugeLists
from zkdash.znodes.pages import (
    PAGE_SIZE,
    ChildrenQuery,
    ListingCache,
    Page,
    Sort,
    Version,
    build_unlisted_page,
    compile_filter,
    find_page_after,
    find_page_around,
    find_page_at,
    sort_naturally,
)
from zkdash.znodes.patterns import BadPattern
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.sorting import Sorter, Sorting, SortingProgress, UnsortedChildren
from zkdash.znodes.stat import ZnodeSummary, decoded_url, summarise_znode
from zkdash.zookeeper import ClusterUnavailable, HugeList, InvalidPath, paths
from zkdash.zookeeper.bulk_reads import StatsOfPaths
from zkdash.zookeeper.reply_timeout import ReplyTimedOut

MAX_CHILDREN_SORTED_BY_STAT = 1_000_000
"""The maximum number of children that can be sorted by anything but name, which requires reading every child."""
MIN_NAMES_FOR_THREAD = 20_000
STATS_S = 0.5
"""How long a page waits for stats of its children, which are optional, while the server is silent."""
MAX_STATS_FACTOR = 4
"""While replies arrive, it waits this many times as long: stats and values take several round trips."""
MAX_LEVELS = 20
"""How many levels above a znode are shown in its tree."""
MAX_ROWS = 2000
"""The maximum number of rows on all these levels. If there are more, the highest levels are left out."""
MAX_PREVIEW_CHARS = 60
"""How many characters of the data are shown in a list."""
MAX_SORTED_IMMEDIATELY = 2000
"""With more children than this, the first page is selected before all of them are sorted."""


@dataclass(frozen=True, slots=True)
class ChildrenPage:
    """A page of children with a summary of each. `problem` says why it differs from the request.

    `sorted_at` is the time (UTC ms) when the stats for sorting were read. While sorting is in progress, `progress` is
    set and the page is sorted by name.
    """

    page: Page
    summaries: Mapping[str, ZnodeSummary] = field(default_factory=dict)
    problem: str = ""
    progress: SortingProgress | None = None
    sorted_at: int | None = None


class ChildrenLister(Service):
    """Lists children for pages, and reuses what it has read for the next page."""

    def __init__(self, reader: ChildrenReader) -> None:
        self.reader = reader
        self._sorter = Sorter()

    async def start(self) -> None:
        """Do nothing, because children are only listed on request."""

    async def stop(self) -> None:
        """Cancel all sorting."""
        await self.reader.stop()
        await self._sorter.stop()

    async def read_page_with_summaries(
        self, cluster: ClusterReader, path: str, query: ChildrenQuery, known_stat: ZnodeStat | None = None
    ) -> ChildrenPage:
        """Return a page of the children of `path` with a summary of each. Raises the same as `read_page`."""
        listing = await self.page(cluster, path, query, known_stat=known_stat)
        return replace(listing, summaries=await summarise_children(cluster, path, listing.page.names))

    async def page(
        self,
        cluster: ClusterReader,
        path: str,
        query: ChildrenQuery,
        limit: int = PAGE_SIZE,
        known_stat: ZnodeStat | None = None,
    ) -> ChildrenPage:
        """Return a page with names only. `known_stat` is the stat of `path`, if it has just been read.

        Raises NoNodeError, NoAuthError, ClusterUnavailable.
        """
        if query.sort is Sort.NAME and not query.filter:
            page, _ = await self.reader.page(
                cluster, path, query.after, limit, known_stat=known_stat, by_code_point=query.by_code_point
            )
            return ChildrenPage(page)

        try:
            names, stat = await self.reader.read_names(cluster, path, known_stat)
        except HugeList as huge:
            return ChildrenPage(build_unlisted_page(huge.child_count))

        try:
            matching_names = await _filter_names(names, query)
        except BadPattern as error:
            listing = ChildrenPage(find_page_at((), skip=0), problem=str(error))
        else:
            listing = await self._sort_children(
                cluster, path, query, names=matching_names, version=_to_version(stat), limit=limit
            )
        listed_at = self.reader.find_listing_time(cluster, path, stat)
        return replace(listing, page=replace(listing.page, total=len(names), listed_at=listed_at))

    async def _sort_children(
        self,
        cluster: ClusterReader,
        path: str,
        query: ChildrenQuery,
        *,
        names: tuple[str, ...],
        version: Version,
        limit: int,
    ) -> ChildrenPage:
        """Return the requested page of `names`, which are sorted by name. They stay so if they can't be sorted now."""
        sort = query.sort
        if not sort.needs_stats:
            by_name = names if query.by_code_point else sort_naturally(names)
            if sort.is_descending:
                return ChildrenPage(find_page_at(by_name[::-1], query.skip, limit))
            return ChildrenPage(find_page_after(by_name, query.after, limit))

        page_by_name = find_page_at(names, query.skip, limit)
        if len(names) > MAX_CHILDREN_SORTED_BY_STAT:
            problem = (
                f"Sorted by name. Sorting by {sort.column} would require reading all {len(names):,} children, and "
                f"zkdash reads at most {MAX_CHILDREN_SORTED_BY_STAT:,} for that. Filter them first."
            )
            return ChildrenPage(page_by_name, problem=problem)

        cache_key = (cluster.key, path, query.filter, query.match, sort)
        try:
            result = await self._sorter.sort_or_report_progress(
                cache_key, version, Sorting(cluster=cluster, path=path, names=names, sort=sort)
            )
        except ClusterUnavailable as error:
            return ChildrenPage(page_by_name, problem=f"Not sorted: {error}.")

        if isinstance(result, SortingProgress):
            return ChildrenPage(page_by_name, progress=result)
        return ChildrenPage(find_page_at(result.names, query.skip, limit), sorted_at=result.read_at)


async def _filter_names(names: tuple[str, ...], query: ChildrenQuery) -> tuple[str, ...]:
    """Return the names that match the filter. Raises BadPattern."""
    if not query.filter:
        return names
    is_match = compile_filter(query)
    if len(names) < MIN_NAMES_FOR_THREAD:
        return tuple(filter(is_match, names))
    return await asyncio.to_thread(lambda: tuple(filter(is_match, names)))


async def summarise_children(cluster: ClusterReader, path: str, names: Sequence[str]) -> dict[str, ZnodeSummary]:
    """Return a summary of each child on a page, including the start of its data.

    If the server is too slow, the summaries are based on the names alone.
    """
    path_by_name = {name: paths.join(path, name) for name in names}
    stats_and_values = await _read_stats(cluster, list(path_by_name.values()))

    summaries = {}
    for name, child_path in path_by_name.items():
        stat = stats_and_values.stats.get(child_path)
        value = stats_and_values.values.get(child_path) or b""
        preview = preview_value(value)
        summaries[name] = summarise_znode(name, stat, summarise_url(name) or preview, value if preview else b"")
    return summaries


def preview_value(value: bytes | None) -> str:
    """Return the beginning of a value on one line; "" if it isn't text."""
    value = value or b""
    max_bytes = 4 * MAX_PREVIEW_CHARS  # a character has up to four bytes
    try:
        # An incremental decoder accepts data that ends within a character.
        text = codecs.getincrementaldecoder("utf-8")().decode(value[:max_bytes], final=len(value) <= max_bytes)
    except UnicodeDecodeError:
        return ""

    text = " ".join(text.split())
    if len(text) > MAX_PREVIEW_CHARS or len(value) > max_bytes:
        text = f"{text[: MAX_PREVIEW_CHARS - 1]}…"
    return text if text.isprintable() else ""


def summarise_url(name: str) -> str:
    """Summarise a name that is an encoded URL, as in Dubbo: "shop-stock at 10.0.0.1:20880"; "" for other names."""
    address = decoded_url(name)
    if not address:
        return ""
    try:
        url = urlsplit(address)
        application = dict(parse_qsl(url.query)).get("application", "")
    except ValueError:
        return ""
    return " at ".join(filter(None, (application, url.netloc)))[:MAX_PREVIEW_CHARS]


async def add_summaries(cluster: ClusterReader, levels: Sequence[TreeLevel]) -> tuple[TreeLevel, ...]:
    """Return the levels of a tree with a summary of each row. All stats are read at once."""
    paths_of_levels = [[paths.join(level.path, name) for name in level.page.names] for level in levels]
    stats_and_values = await _read_stats(cluster, list(itertools.chain.from_iterable(paths_of_levels)))

    def summarise(path: str) -> ZnodeSummary:
        summary = summarise_znode(paths.last_name(path), stats_and_values.stats.get(path))
        return replace(summary, is_refused=path in stats_and_values.refused)

    summarised_levels = []
    for level, child_paths in zip(levels, paths_of_levels, strict=True):
        summaries = {path: summarise(path) for path in child_paths}
        summarised_levels.append(replace(level, summaries=summaries))
    return tuple(summarised_levels)


async def _read_stats(cluster: ClusterReader, znode_paths: Sequence[str]) -> StatsOfPaths:
    """Return the stats of the readable znodes; none if they take too long, because lists work without them."""
    try:
        async with asyncio.timeout(MAX_STATS_FACTOR * STATS_S):
            return await cluster.stats(znode_paths, max_silence_s=STATS_S)
    except TimeoutError, ReplyTimedOut, ClusterUnavailable, InvalidPath:
        return StatsOfPaths()


@dataclass(frozen=True, slots=True)
class TreeLevel:
    """An expanded znode of the tree with a page of its children; `is_readable` is False without read permission.

    `summaries` has the children's summaries by path.
    """

    path: str
    page: Page
    is_readable: bool = True
    summaries: Mapping[str, ZnodeSummary] = field(default_factory=dict)

    def get_summary(self, path: str) -> ZnodeSummary:
        """Return the summary of a child, based on its name alone if there is no other data."""
        return self.summaries.get(path) or summarise_znode(path, None)


class ChildrenReader:
    """Reads pages of children, and caches the sorted names for a short time. Only `read_if_huge` reads a huge list."""

    def __init__(self, cache: ListingCache | None = None) -> None:
        self.cache = cache if cache is not None else ListingCache()
        self._unsorted_by_key: dict[Hashable, UnsortedChildren] = {}
        self._huge_lists = HugeLists()

    async def read_if_huge(self, cluster: ClusterReader, path: str) -> ZnodeStat:
        """Read a huge list for the other methods, because somebody has asked for it. Returns the znode's stat."""
        stat = await _read_stat(cluster, path)
        if cluster.is_huge(stat.numChildren):
            await self._huge_lists.read(cluster, path, stat)
        return stat

    def find_listing_time(self, cluster: ClusterReader, path: str, stat: ZnodeStat) -> int | None:
        """Return when a huge list was read (UTC ms); None for other lists, which are always current."""
        kept = self._huge_lists.find(cluster, path, stat) if cluster.is_huge(stat.numChildren) else None
        return None if kept is None else kept.listed_at

    async def read_names(
        self, cluster: ClusterReader, path: str, known_stat: ZnodeStat | None = None
    ) -> tuple[tuple[str, ...], ZnodeStat]:
        """Return all children of a znode, sorted by name, and its stat. Raises NoNodeError, NoAuthError,
        ClusterUnavailable and HugeList.

        `known_stat` is its stat, if it has just been read. That saves a request.
        """
        names, stat = await self._read_children(cluster, path, known_stat or await _read_stat(cluster, path))
        if isinstance(names, UnsortedChildren):
            names = await names.wait_until_sorted()
        return names, stat

    async def page(
        self,
        cluster: ClusterReader,
        path: str,
        after: str = "",
        limit: int = PAGE_SIZE,
        prefix: str = "",
        known_stat: ZnodeStat | None = None,
        *,
        by_code_point: bool = False,
    ) -> tuple[Page, ZnodeStat]:
        """Return a page of a znode's children like `find_page_after`, and its stat.

        See `read_names` for `known_stat` and the exceptions, but a huge list makes an unlisted page. With very many
        children, the first page doesn't wait until all of them are sorted.
        """
        stat = known_stat or await _read_stat(cluster, path)
        try:
            children, stat = await self._read_children(cluster, path, stat)
        except HugeList as huge:
            return build_unlisted_page(huge.child_count), stat

        if isinstance(children, UnsortedChildren):
            if not (after or prefix):
                return await children.select_first_page(limit), stat
            children = await children.wait_until_sorted()
        page = find_page_after(children if by_code_point else sort_naturally(children), after, limit, prefix)
        return replace(page, listed_at=self.find_listing_time(cluster, path, stat)), stat

    async def stop(self) -> None:
        """Cancel all reading and sorting."""
        await self._huge_lists.stop()
        await asyncio.gather(*(unsorted.stop() for unsorted in self._unsorted_by_key.values()))

    async def _read_children(
        self, cluster: ClusterReader, path: str, stat: ZnodeStat
    ) -> tuple[tuple[str, ...] | UnsortedChildren, ZnodeStat]:
        """Return the sorted names, from the cache if it's still valid. With very many, sorting may be in progress."""
        if cluster.is_huge(stat.numChildren):
            kept = self._huge_lists.find(cluster, path, stat)
            if kept is None:
                raise HugeList(stat.numChildren)
            return kept.names, kept.stat

        key = (cluster.key, path)
        unsorted = self._unsorted_by_key.get(key)
        if unsorted is not None and unsorted.version == _to_version(stat):
            return unsorted, stat
        if (cached := self.cache.get(key, _to_version(stat))) is not None:
            return cached, stat

        names, stat = await cluster.children(path)
        if len(names) > MAX_SORTED_IMMEDIATELY:
            if (outdated := self._unsorted_by_key.pop(key, None)) is not None:
                outdated.cancel_delayed_sorting()
            self._unsorted_by_key[key] = UnsortedChildren(names, _to_version(stat), partial(self._cache_sorted, key))
            return self._unsorted_by_key[key], stat

        sorted_names = tuple(sorted(names))
        if len(sorted_names) > PAGE_SIZE:
            self.cache.put(key, _to_version(stat), sorted_names)
        return sorted_names, stat

    def _cache_sorted(self, key: Hashable, unsorted: UnsortedChildren, names: tuple[str, ...]) -> None:
        if self._unsorted_by_key.get(key) is unsorted:
            del self._unsorted_by_key[key]
            self.cache.put(key, unsorted.version, names)

    async def read_tree_levels(self, cluster: ClusterReader, path: str, after: str = "") -> tuple[TreeLevel, ...]:
        """Return the levels of a tree that is expanded down to `path`, from the top.

        The page of each level contains the znode of the next one. The first level is the root, or a lower one to stay
        within MAX_LEVELS and MAX_ROWS. Raises the same as `read_names`.
        """
        lineage = (*paths.ancestors(path), path)[-MAX_LEVELS - 1 :]
        ancestor_reads = [
            self._read_level_around_child(cluster, parent, paths.last_name(child))
            for parent, child in itertools.pairwise(lineage)
        ]
        levels = await asyncio.gather(*ancestor_reads, self._read_last_level(cluster, path, after))
        return _select_lowest_levels(levels)

    async def _read_last_level(self, cluster: ClusterReader, path: str, after: str) -> TreeLevel:
        page, _ = await self.page(cluster, path, after)
        return TreeLevel(path, page)

    async def _read_level_around_child(self, cluster: ClusterReader, path: str, child_name: str) -> TreeLevel:
        try:
            names, stat = await self.read_names(cluster, path)
        except NoAuthError:
            return TreeLevel(path, find_page_after((child_name,)), is_readable=False)
        except HugeList as huge:
            return TreeLevel(path, build_unlisted_page(huge.child_count, (child_name,)))

        page = find_page_around(sort_naturally(names), child_name)
        listed_at = self.find_listing_time(cluster, path, stat)
        if listed_at is not None and child_name not in page.names:  # it's newer than the list
            page = replace(page, names=tuple(sorted((*page.names, child_name))))
        return TreeLevel(path, replace(page, listed_at=listed_at))

    async def find_existing_ancestor(self, cluster: ClusterReader, path: str) -> str:
        """Return the lowest existing ancestor of a missing znode, with about log2(depth) requests."""
        ancestors = paths.ancestors(path)
        existing_index = 0
        missing_index = len(ancestors)
        while missing_index - existing_index > 1:
            middle = (existing_index + missing_index) // 2
            if not await cluster.exists(ancestors[middle]):
                missing_index = middle
            else:
                existing_index = middle
        return ancestors[existing_index] if ancestors else "/"


async def _read_stat(cluster: ClusterReader, path: str) -> ZnodeStat:
    stat = await cluster.stat(path)
    if stat is None:
        raise NoNodeError
    return stat


def _select_lowest_levels(levels: Sequence[TreeLevel]) -> tuple[TreeLevel, ...]:
    """Return the level of the znode itself, and as many above it as MAX_ROWS allows."""
    row_totals = itertools.accumulate(len(level.page.names) for level in reversed(levels))
    fitting_level_count = sum(total <= MAX_ROWS for total in row_totals)
    return tuple(levels[-max(1, fitting_level_count) :])


def _to_version(stat: ZnodeStat) -> Version:
    return Version(stat.pzxid, stat.cversion, stat.aversion)
