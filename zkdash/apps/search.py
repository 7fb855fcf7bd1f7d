"""The search for applications by znode names, which takes only a few requests.

The search is breadth-first, and lists one level of the tree at a time. It stops at the root of an application that it
has recognised.

Two sets of limits apply. Most of a cluster gets a *shallow search*. A *deep search* covers the *trees* of
applications like ClickHouse, whose parts can be anywhere below one root.
"""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from kazoo.exceptions import NoAuthError

from zkdash.apps.application import Application, ApplicationType, ChildNames, Signature, Subtree
from zkdash.apps.coverage import is_within_any
from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.znodes.stat import SEQUENTIAL
from zkdash.zookeeper import HugeList, paths
from zkdash.zookeeper.bulk_reads import BulkReads, ChildrenAnswer

L = get_logger(__name__)
_warn_of_failed_signature = RepeatedWarning(L, "A plugin failed while it looked for its application.")
MAX_LEVELS_IN_SHALLOW_SEARCH = 5
"""How many levels are searched outside of trees, including the cluster's own path."""
MAX_LISTED_IN_SHALLOW_SEARCH = 3000
"""How many znodes outside of trees have their children listed."""
MAX_CHILDREN_IN_SHALLOW_SEARCH = 500
"""If a znode outside of trees has more children than this, only the first ones are searched."""
MAX_LEVELS_IN_DEEP_SEARCH = 10
MAX_LISTED_IN_DEEP_SEARCH = 20_000
MAX_CHILDREN_TO_LIST_AGAIN = 20_000
"""A znode with more children than this is listed only once, because each listing transfers megabytes."""
ZOOKEEPER_SYSTEM_PATH = "/zookeeper"
PATH_SEPARATOR = "\0"


@dataclass(frozen=True, slots=True)
class SearchResult:
    """The applications found in a cluster.

    `complete` is False if it has more znodes than were searched, or if a plugin failed to look at some.
    zkdash has no permission to list the `denied_paths`, and the `wide_paths` have too many children.
    """

    applications: tuple[Application, ...]
    complete: bool
    denied_paths: frozenset[str] = frozenset()
    wide_paths: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class _Match:
    type: ApplicationType
    subtree: Subtree


@dataclass(frozen=True, slots=True)
class _Level:
    """One level of a search, in little memory."""

    packed_paths: bytes
    listings_hash: int


@dataclass(slots=True)
class LastSearch:
    """What the last search in a cluster has listed and found. Without a `result`, it can't be reused."""

    levels: Sequence[_Level] = ()
    result: SearchResult | None = None


async def find_applications(
    reads: BulkReads,
    types: Collection[ApplicationType],
    configured: Collection[tuple[ApplicationType, str]] = (),
    too_wide: set[str] | None = None,
    last: LastSearch | None = None,
) -> SearchResult:
    """Look for applications, and add those whose paths are `configured`. Raises ClusterUnavailable.

    `too_wide` collects the znodes with so many children that later searches skip them. If no name has changed since the
    `last` search, its result is reused, because matching takes much longer than listing. Otherwise, `last` is updated.
    """
    too_wide = set() if too_wide is None else too_wide
    last = last or LastSearch()
    listings_by_paths: dict[bytes, Sequence[ChildrenAnswer]] = {}
    if last.result is not None and await _is_unchanged(reads, last.levels, listings_by_paths):
        return last.result

    last.result = None
    search = _Search(types, configured, too_wide)
    too_wide_count = len(too_wide)
    levels: list[_Level] = []
    while search.paths_to_list and len(levels) < MAX_LEVELS_IN_DEEP_SEARCH:
        packed_paths = zlib.compress(PATH_SEPARATOR.join(search.paths_to_list).encode(), zlib.Z_BEST_SPEED)
        listings = listings_by_paths.pop(packed_paths, None) or await reads.children(search.paths_to_list)
        levels.append(_Level(packed_paths, _hash_listings(listings)))
        await asyncio.to_thread(search.descend, listings)
    result = await asyncio.to_thread(search.build_result)

    must_list_less = len(too_wide) > too_wide_count
    if not must_list_less and not search.has_failed_signature:  # a plugin may succeed next time
        last.levels = levels
        last.result = result
    return result


async def _is_unchanged(
    reads: BulkReads, levels: Iterable[_Level], listings_by_paths: dict[bytes, Sequence[ChildrenAnswer]]
) -> bool:
    """List the levels again, down to the first that has changed, and add them to `listings_by_paths`."""
    for level in levels:
        listings = await reads.children(zlib.decompress(level.packed_paths).decode().split(PATH_SEPARATOR))
        listings_by_paths[level.packed_paths] = listings
        if _hash_listings(listings) != level.listings_hash:
            return False
    return True


def _hash_listings(listings: Iterable[ChildrenAnswer]) -> int:
    return hash(tuple(type(names) if isinstance(names, Exception) else tuple(names) for names in listings))


def add_known_applications(search: SearchResult, known: Iterable[Application]) -> list[Application]:
    """Return the applications that were found, and the known ones, whose znodes will show what has become of them.

    The search misses an application whose members have all left, or whose znodes it may no longer list.
    """
    applications_by_key = {application.key: application for application in search.applications}
    for old in known:
        new = applications_by_key.get(old.key)
        if new is None:
            applications_by_key[old.key] = replace(old, is_recognised=False)
        elif old.type.is_one_per_cluster:
            old_subtrees = [place for place in old.places if old.type.lasting or _is_unsearched(place.path, search)]
            subtree_by_path = {subtree.path: subtree for subtree in (*old_subtrees, *new.places)}
            merged_subtrees = tuple(subtree_by_path[path] for path in sorted(subtree_by_path))
            applications_by_key[old.key] = replace(new, places=merged_subtrees)
    return list(applications_by_key.values())


def _is_unsearched(path: str, search: SearchResult) -> bool:
    return is_within_any(path, search.denied_paths) or is_within_any(path, search.wide_paths)


class _Search:
    """The state of one search.

    The methods take a tenth of a second for a large cluster, so they run outside the event loop.
    """

    def __init__(
        self,
        types: Collection[ApplicationType],
        configured: Collection[tuple[ApplicationType, str]],
        too_wide: set[str],
    ) -> None:
        self._types = types
        self._deep_root_signatures = [app_type.tree for app_type in types if app_type.tree is not None]
        self._too_wide_paths = too_wide
        self._child_names = ChildNames()
        self._denied_paths: set[str] = set()
        self._huge_paths: set[str] = set()
        self._depth = 0
        self._shallow_listing_count = 0
        self._has_skipped_children = False
        self.has_failed_signature = False
        self._is_deep_search_complete = True

        self._matches_by_path: dict[str, _Match] = {}
        self._deep_search_paths: set[str] = set()
        """The znodes in trees that have been listed, or will be next."""
        for app_type, path in configured:
            needs_deep_search = app_type.tree is not None
            if not needs_deep_search:
                default_layout = app_type.forms[0]
                self._matches_by_path[path] = _Match(app_type, subtree=default_layout.at(path))
            else:
                self._deep_search_paths.add(path)

        self.paths_to_list = [] if "/" in too_wide else ["/"]
        self.paths_to_list += sorted(self._deep_search_paths - {"/"})

    def descend(self, listings: Sequence[list[str] | Exception]) -> None:
        """Process the children of the current level, and choose those to list next."""
        self._child_names.add(self.paths_to_list, listings)
        for path, listing in zip(self.paths_to_list, listings, strict=True):
            if isinstance(listing, NoAuthError):
                self._denied_paths.add(path)
            elif isinstance(listing, HugeList):
                self._huge_paths.add(path)
        self._depth += 1
        if not self._huge_paths.isdisjoint(self._deep_search_paths):
            self._is_deep_search_complete = False
        self._too_wide_paths.update(
            path
            for path in self.paths_to_list
            if len(self._child_names.get_children(path)) > MAX_CHILDREN_TO_LIST_AGAIN
        )

        # Signatures also look at grandchildren, so the parents may match only now.
        parents = [paths.parent(path) or "/" for path in self.paths_to_list]
        candidates = list(dict.fromkeys([*parents, *self.paths_to_list]))
        self._mark_paths_for_deep_search(candidates)
        self._match_applications(candidates)

        deep_parents = [path for path in self.paths_to_list if path in self._deep_search_paths]
        shallow_parents = [path for path in self.paths_to_list if path not in self._deep_search_paths]
        application_roots = self._find_exclusive_roots()
        self.paths_to_list = self._choose_children_for_shallow_search(shallow_parents, application_roots)
        self.paths_to_list += self._choose_children_for_deep_search(deep_parents, application_roots)

    def _mark_paths_for_deep_search(self, candidates: Iterable[str]) -> None:
        for path in candidates:
            if any(self._fits(signature, path) for signature in self._deep_root_signatures):
                self._deep_search_paths.add(path)

        below_deep_paths = [path for path in self.paths_to_list if paths.parent(path) in self._deep_search_paths]
        self._deep_search_paths.update(below_deep_paths)

    def _match_applications(self, candidates: Iterable[str]) -> None:
        for path in candidates:
            if path not in self._matches_by_path and (match := self._find_first_match(path)) is not None:
                self._matches_by_path[path] = match

    def _find_first_match(self, path: str) -> _Match | None:
        for app_type in self._types:
            for layout in app_type.forms:
                if self._fits(layout.fits, path):
                    return _Match(app_type, subtree=layout.at(path))
        return None

    def _fits(self, signature: Signature, path: str) -> bool:
        try:
            return signature(self._child_names, path)
        except Exception as error:  # a plugin's mistake must not hide the other applications
            _warn_of_failed_signature(module=signature.__module__, error=repr(error))
            self.has_failed_signature = True
            return False

    def _choose_children_for_shallow_search(
        self, parents: Sequence[str], application_roots: Mapping[str, Subtree]
    ) -> list[str]:
        self._shallow_listing_count += len(parents)
        if any(len(self._child_names.get_children(parent)) > MAX_CHILDREN_IN_SHALLOW_SEARCH for parent in parents):
            self._has_skipped_children = True
        if self._depth >= MAX_LEVELS_IN_SHALLOW_SEARCH:
            return []

        children = []
        for parent in parents:
            all_names = self._child_names.get_children(parent)
            names = sorted(name for name in all_names if not SEQUENTIAL.search(name))  # no queue entries
            children += [paths.join(parent, name) for name in names[:MAX_CHILDREN_IN_SHALLOW_SEARCH]]

        children = [child for child in children if self._needs_listing(child, application_roots)]
        return children[: MAX_LISTED_IN_SHALLOW_SEARCH - self._shallow_listing_count]

    def _choose_children_for_deep_search(
        self, parents: Sequence[str], application_roots: Mapping[str, Subtree]
    ) -> list[str]:
        children = []
        for parent in parents:
            children += [paths.join(parent, name) for name in sorted(self._child_names.get_children(parent))]
        children = [child for child in children if self._needs_listing(child, application_roots)]

        remaining_budget = max(0, MAX_LISTED_IN_DEEP_SEARCH - len(self._deep_search_paths))
        is_last_level = bool(children) and self._depth >= MAX_LEVELS_IN_DEEP_SEARCH
        if is_last_level or len(children) > remaining_budget:
            self._is_deep_search_complete = False  # some children will never be listed

        chosen = children[:remaining_budget]
        self._deep_search_paths.update(chosen)
        return chosen

    def _needs_listing(self, path: str, application_roots: Mapping[str, Subtree]) -> bool:
        if path == ZOOKEEPER_SYSTEM_PATH or path in self._too_wide_paths or self._child_names.was_listed(path):
            return False
        return not _is_inside_application(path, application_roots)

    def _find_exclusive_roots(self) -> dict[str, Subtree]:
        """Return the root znodes of applications below which no other application is looked for."""
        subtree_by_root = {}
        for path, match in self._matches_by_path.items():
            # Other applications may be below a lock, which can be anywhere.
            can_be_anywhere = match.type.tree is None and match.type.is_one_per_cluster
            is_identified_by_names = match.type.certain
            if is_identified_by_names and not can_be_anywhere:
                subtree_by_root[path] = match.subtree
        return subtree_by_root

    def build_result(self) -> SearchResult:
        """Return the applications, except those inside another application."""
        exclusive_roots = self._find_exclusive_roots()
        applications = []
        matches_to_merge_by_type: dict[str, list[_Match]] = {}

        for path, match in sorted(self._matches_by_path.items()):
            if _is_inside_application(path, exclusive_roots):
                continue
            if not match.type.certain and any(path in paths.ancestors(root) for root in exclusive_roots):
                continue  # the znodes that look like this type belong to an application further down
            if match.type.is_one_per_cluster:
                matches_to_merge_by_type.setdefault(match.type.name, []).append(match)
            else:
                applications.append(Application(match.type, root=path, places=(match.subtree,)))

        applications += [self._merge_matches(matches) for matches in matches_to_merge_by_type.values()]
        wide_paths = frozenset([*self._huge_paths, *filter(self._child_names.exists, self._too_wide_paths)])
        return SearchResult(
            tuple(applications),
            complete=self._is_within_limits() and not wide_paths and not self.has_failed_signature,
            denied_paths=frozenset(self._denied_paths),
            wide_paths=wide_paths,
        )

    def _merge_matches(self, matches: Sequence[_Match]) -> Application:
        """Return the one application that all subtrees of a type form."""
        app_type = matches[0].type
        needs_deep_search = app_type.tree is not None
        return Application(
            type=app_type,
            root="/",
            places=tuple(match.subtree for match in matches),
            complete=not needs_deep_search or self._is_deep_search_complete,
        )

    def _is_within_limits(self) -> bool:
        has_reached_listing_limit = self._shallow_listing_count >= MAX_LISTED_IN_SHALLOW_SEARCH
        return self._is_deep_search_complete and not self._has_skipped_children and not has_reached_listing_limit


def _is_inside_application(path: str, application_roots: Mapping[str, Subtree]) -> bool:
    """Return whether a znode belongs to an application whose root is above it."""
    return any(
        ancestor in application_roots and application_roots[ancestor].contains(path)
        for ancestor in paths.ancestors(path)
    )
