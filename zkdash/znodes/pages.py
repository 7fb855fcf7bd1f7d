"""Pages of children: filtering and paging, and a short-lived cache of names."""

from __future__ import annotations

import enum
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from time import monotonic

from cachetools import TTLCache
from kazoo.protocol.states import ZnodeStat

from zkdash.common.natural_order import to_natural_key
from zkdash.znodes import patterns
from zkdash.znodes.stat import decoded_url

PAGE_SIZE = 200
FIRST_PAGE = ""
"""The name after which the first page starts."""
LAST_CODE_POINT = "\U0010ffff"
MAX_NATURALLY_SORTED = 2000
"""Sorting so many names by their numbers takes a few milliseconds."""


class Sort(enum.StrEnum):
    """The sort orders for children, as used in URLs. A leading minus means descending."""

    NAME = "name"
    NAME_DOWN = "-name"
    CREATED = "created"
    CREATED_DOWN = "-created"
    MODIFIED = "modified"
    MODIFIED_DOWN = "-modified"
    SIZE = "size"
    SIZE_DOWN = "-size"
    CHILDREN = "children"
    CHILDREN_DOWN = "-children"

    @property
    def column(self) -> str:
        """The column to sort by."""
        return self.removeprefix("-")

    @property
    def is_descending(self) -> bool:
        """Whether the order is descending."""
        return self.startswith("-")

    @property
    def needs_stats(self) -> bool:
        """Whether sorting requires the stat of every child."""
        return self.column != "name"

    def reverse_direction(self) -> Sort:
        """Return the reverse sort order for the same column."""
        return Sort(self.column if self.is_descending else f"-{self}")


SORT_KEY_BY_COLUMN: dict[str, Callable[[ZnodeStat], int]] = {
    "created": lambda stat: stat.ctime,
    "modified": lambda stat: stat.mtime,
    "size": lambda stat: stat.dataLength,
    "children": lambda stat: stat.numChildren,
}


SEQUENCE_DIGITS = 10
"""The number of digits that servers append to the name of a sequential znode."""


class Match(enum.StrEnum):
    """How the filter text is matched against names. The values are used in URLs."""

    TEXT = "text"
    PREFIX = "prefix"
    GLOB = "glob"
    REGEX = "regex"


@dataclass(frozen=True, slots=True)
class ChildrenQuery:
    """Which children to list: those whose names match `filter`, sorted by `sort`.

    The page starts after the name `after` if sorted by name, otherwise after the first `skip`. The API sorts
    names `by_code_point`, and pages naturally.
    """

    filter: str = ""
    match: Match = Match.TEXT
    sort: Sort = Sort.NAME
    after: str = ""
    skip: int = 0
    by_code_point: bool = False


def compile_filter(query: ChildrenQuery) -> Callable[[str], bool]:
    """Return a function that tests whether a name matches the filter. Raises patterns.BadPattern.

    Only prefixes are case-sensitive. The other modes also match the URL encoded in a name, because pages show that URL.
    """
    if query.match is Match.PREFIX:
        return lambda name: name.startswith(query.filter)

    matches = patterns.compile_name_matcher(query.filter, patterns.MatchMode(query.match))

    def matches_name_or_url(name: str) -> bool:
        if matches(name):
            return True
        url = decoded_url(name) if "%" in name else ""
        return bool(url) and matches(url)

    return matches_name_or_url


def find_page_at(names: Sequence[str], skip: int, limit: int = PAGE_SIZE) -> Page:
    """Return the page that starts after the first `skip` names. `names` can be in any order.

    `next` and `previous` only indicate whether there are more pages.
    """
    page_names = tuple(names[skip : skip + limit])
    return Page(
        names=page_names,
        start=skip,
        matching=len(names),
        total=len(names),
        next=page_names[-1] if page_names and skip + limit < len(names) else None,
        previous=FIRST_PAGE if skip else None,
    )


@dataclass(frozen=True, slots=True)
class Page:
    """A page of children, sorted by name, or by number if all are sequential and fit on one page.

    `start` is the number of matching children before `names[0]`. `matching` and `total` are the numbers of matching and
    of all children. `next` is the name after which the next page starts, None on the last page. `previous` is the same
    for the previous page, None on the first and "" on the second.

    A huge list either `is_unlisted`, or is shown as it was `listed_at` (UTC ms).
    """

    names: tuple[str, ...]
    start: int
    matching: int
    total: int
    next: str | None
    previous: str | None
    is_unlisted: bool = False
    listed_at: int | None = None

    @property
    def end(self) -> int:
        """The number of matching children up to and including the last on this page."""
        return self.start + len(self.names)


class _NaturalNames(tuple[str, ...]):
    """Names in natural order. All other sorted names are in the order of their code points."""


def sort_naturally(names: Sequence[str]) -> Sequence[str]:
    """Return sorted names in the order for people, in which 2 comes before 10. Very many stay as they are."""
    return names if len(names) > MAX_NATURALLY_SORTED else _sort_few_naturally(tuple(names))


@lru_cache(maxsize=16)
def _sort_few_naturally(names: tuple[str, ...]) -> _NaturalNames:
    return _NaturalNames(sorted(names, key=_to_sort_key))


def _to_sort_key(name: str) -> tuple[str, str]:
    return to_natural_key(name), name


def count_names_before(names: Sequence[str], name: str) -> int:
    """Return the place that a name has among sorted names, or would have."""
    if isinstance(names, _NaturalNames):
        return bisect_left(names, _to_sort_key(name), key=_to_sort_key)
    return bisect_left(names, name)


def sort_by_sequence(names: tuple[str, ...]) -> tuple[str, ...]:
    """Sort sequential znodes by their number. If any name isn't sequential, the order stays the same.

    This shows the queue of a lock in the right order, even if the names start with random IDs.
    """
    suffixes = [name[-SEQUENCE_DIGITS:] for name in names]
    if not all(len(suffix) == SEQUENCE_DIGITS and suffix.isascii() and suffix.isdigit() for suffix in suffixes):
        return names
    return tuple(name for _, name in sorted(zip(suffixes, names, strict=True)))


def find_page_after(names: Sequence[str], after: str = "", limit: int = PAGE_SIZE, prefix: str = "") -> Page:
    """Return the page of sorted `names` that follows the name `after`. Only names that start with `prefix` count.

    The child `after` may have been deleted.
    """
    total = len(names)
    if prefix and isinstance(names, _NaturalNames):  # in this order, other names may stand between the matches
        names = _NaturalNames(name for name in names if name.startswith(prefix))
        prefix = ""
    matches_start = bisect_left(names, prefix) if prefix else 0
    matches_end = bisect_right(names, prefix + LAST_CODE_POINT, matches_start) if prefix else len(names)
    match_count = matches_end - matches_start

    index = count_names_before(names, after) if after else 0
    if after in names[index : index + 1]:
        index += 1
    page_start = min(max(index, matches_start), matches_end)
    page_end = min(page_start + limit, matches_end)
    page_names = tuple(names[page_start:page_end])
    is_only_page = len(page_names) == match_count
    if is_only_page:
        page_names = sort_by_sequence(page_names)

    if page_start == matches_start:
        previous_after = None
    elif page_start - limit <= matches_start:
        previous_after = FIRST_PAGE
    else:
        previous_after = names[page_start - limit - 1]

    return Page(
        names=page_names,
        start=page_start - matches_start,
        matching=match_count,
        total=total,
        next=page_names[-1] if page_names and page_end < matches_end else None,
        previous=previous_after,
    )


def build_unlisted_page(child_count: int, known_names: tuple[str, ...] = ()) -> Page:
    """Return the page of a huge list that nobody has asked for."""
    return Page(
        known_names, start=0, matching=child_count, total=child_count, next=None, previous=None, is_unlisted=True
    )


def find_page_around(names: Sequence[str], name: str, limit: int = PAGE_SIZE) -> Page:
    """Return the page that contains `name`, or would contain it if it existed."""
    page_start = count_names_before(names, name) // limit * limit
    after = names[page_start - 1] if page_start else ""
    return find_page_after(names, after, limit)


@dataclass(frozen=True, slots=True)
class Version:
    """The version of a list of children. It changes whenever a child is added or removed, or the ACL changes."""

    pzxid: int
    cversion: int
    aversion: int = 0


@dataclass(slots=True)
class _CachedListing:
    version: Version
    names: tuple[str, ...]


class ListingCache:
    """A cache of sorted names of children, limited in age (seconds) and number of names."""

    def __init__(self, ttl_s: float = 60.0, max_names: int = 1_500_000, clock: Callable[[], float] = monotonic) -> None:
        self._listing_by_key: TTLCache[Hashable, _CachedListing] = TTLCache(
            max_names, ttl_s, timer=clock, getsizeof=lambda listing: len(listing.names)
        )

    def get(self, key: Hashable, version: Version) -> tuple[str, ...] | None:
        """Return the names cached for `key`, if the version still matches; else None."""
        self._listing_by_key.expire()  # frees their memory
        listing = self._listing_by_key.get(key)
        if listing is None or listing.version != version:
            return None
        return listing.names

    def __contains__(self, key: Hashable) -> bool:
        """Return whether there is an entry for `key`, which may be outdated."""
        self._listing_by_key.expire()
        return key in self._listing_by_key

    def put(self, key: Hashable, version: Version, names: tuple[str, ...]) -> None:
        """Cache `names` (sorted). The least recently used entries are removed if there are too many."""
        self._listing_by_key.pop(key, None)
        if len(names) <= self._listing_by_key.maxsize:
            self._listing_by_key[key] = _CachedListing(version, names)

    def __len__(self) -> int:
        """Return the number of cached names."""
        return int(self._listing_by_key.currsize)
