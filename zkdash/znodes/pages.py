"""Pages of children: filtering and paging, and a short-lived cache of names."""

from __future__ import annotations

import enum
from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from time import monotonic

from kazoo.protocol.states import ZnodeStat

from zkdash.znodes import patterns
from zkdash.znodes.stat import decoded_url

PAGE_SIZE = 200
LAST_CODE_POINT = "\U0010ffff"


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
    def down(self) -> bool:
        """Whether the order is descending."""
        return self.startswith("-")

    @property
    def needs_stats(self) -> bool:
        """Whether sorting requires the stat of every child."""
        return self.column != "name"

    def other_way(self) -> Sort:
        """Return the reverse sort order for the same column."""
        return Sort(self.column if self.down else f"-{self}")


KEYS: dict[str, Callable[[ZnodeStat], int]] = {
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

    The page starts after the name `after` if sorted by name, otherwise after the first `skip`.
    """

    filter: str = ""
    match: Match = Match.TEXT
    sort: Sort = Sort.NAME
    after: str = ""
    skip: int = 0


def matcher(choice: ChildrenQuery) -> Callable[[str], bool]:
    """Return a function that tests whether a name matches the filter. Raises patterns.BadPattern.

    Only prefixes are case-sensitive. The other modes also match the URL encoded in a name, because pages show that URL.
    """
    if choice.match is Match.PREFIX:
        return lambda name: name.startswith(choice.filter)
    fits = patterns.compile_name_matcher(choice.filter, patterns.MatchMode(choice.match))
    return lambda name: fits(name) or ("%" in name and bool(url := decoded_url(name)) and fits(url))


def find_page_at(names: Sequence[str], skip: int, limit: int = PAGE_SIZE) -> Page:
    """Return the page that starts after the first `skip` names. `names` can be in any order.

    `next` and `previous` only indicate whether there are more pages.
    """
    shown = tuple(names[skip : skip + limit])
    return Page(
        names=shown,
        start=skip,
        matching=len(names),
        total=len(names),
        next=shown[-1] if shown and skip + limit < len(names) else None,
        previous="" if skip else None,
    )


@dataclass(frozen=True, slots=True)
class Page:
    """A page of children, sorted by name (by code point), or by number if all are sequential and fit on one page.

    `start` is the number of matching children before `names[0]`. `matching` and `total` are the numbers of matching and
    of all children. `next` is the name after which the next page starts, None on the last page. `previous` is the same
    for the previous page, None on the first and "" on the second.
    """

    names: tuple[str, ...]
    start: int
    matching: int
    total: int
    next: str | None
    previous: str | None

    @property
    def end(self) -> int:
        """The number of matching children up to and including the last on this page."""
        return self.start + len(self.names)


def sort_by_sequence(names: tuple[str, ...]) -> tuple[str, ...]:
    """Sort sequential znodes by their number. If any name isn't sequential, the order stays the same.

    This shows the queue of a lock in the right order, even if the names start with random IDs.
    """
    numbers = [name[-SEQUENCE_DIGITS:] for name in names]
    if not all(len(number) == SEQUENCE_DIGITS and number.isascii() and number.isdigit() for number in numbers):
        return names
    return tuple(name for _, name in sorted(zip(numbers, names, strict=True)))


def find_page_after(names: Sequence[str], after: str = "", limit: int = PAGE_SIZE, prefix: str = "") -> Page:
    """Return the page of sorted `names` that follows the name `after`. Only names that start with `prefix` count.

    The child `after` may have been deleted.
    """
    low = bisect_left(names, prefix)
    high = bisect_right(names, prefix + LAST_CODE_POINT, low) if prefix else len(names)
    begin = max(low, bisect_right(names, after, low, high)) if after else low
    end = min(begin + limit, high)
    shown = tuple(names[begin:end])
    if len(shown) == high - low:
        shown = sort_by_sequence(shown)
    previous = None
    if begin > low:
        before = begin - limit
        previous = names[before - 1] if before > low else ""
    return Page(
        names=shown,
        start=begin - low,
        matching=high - low,
        total=len(names),
        next=shown[-1] if shown and end < high else None,
        previous=previous,
    )


def find_page_around(names: Sequence[str], name: str, limit: int = PAGE_SIZE) -> Page:
    """Return the page that contains `name`, or would contain it if it existed."""
    begin = bisect_left(names, name) // limit * limit
    return find_page_after(names, names[begin - 1] if begin else "", limit)


@dataclass(frozen=True, slots=True)
class Version:
    """The version of a list of children. It changes whenever a child is added or removed."""

    pzxid: int
    cversion: int


@dataclass(slots=True)
class _Kept:
    version: Version
    names: tuple[str, ...]
    until: float


@dataclass(slots=True)
class ListingCache:
    """A cache of sorted names of children, limited in age (seconds) and number of names."""

    keep_s: float = 60.0
    max_names: int = 1_500_000
    clock: Callable[[], float] = monotonic
    _kept: OrderedDict[Hashable, _Kept] = field(default_factory=OrderedDict)
    _size: int = 0

    def get(self, key: Hashable, version: Version) -> tuple[str, ...] | None:
        """Return the names cached for `key`, if the version still matches; else None."""
        self._drop_old()
        kept = self._kept.get(key)
        if kept is None or kept.version != version:
            return None
        return kept.names

    def __contains__(self, key: Hashable) -> bool:
        """Return whether there is an entry for `key`, which may be outdated."""
        self._drop_old()
        return key in self._kept

    def put(self, key: Hashable, version: Version, names: tuple[str, ...]) -> None:
        """Cache `names` (sorted). The oldest entries are removed if there are too many."""
        self._drop(key)
        self._drop_old()
        if len(names) > self.max_names:
            return
        self._kept[key] = _Kept(version, names, self.clock() + self.keep_s)
        self._size += len(names)
        while self._size > self.max_names:
            self._drop(next(iter(self._kept)))

    def __len__(self) -> int:
        """Return the number of cached names."""
        return self._size

    def _drop_old(self) -> None:
        now = self.clock()
        while self._kept and next(iter(self._kept.values())).until <= now:
            self._drop(next(iter(self._kept)))

    def _drop(self, key: Hashable) -> None:
        kept = self._kept.pop(key, None)
        if kept is not None:
            self._size -= len(kept.names)
