"""The grants of a link's former owner, which go on limiting the link after somebody else has taken it over. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import product
from typing import NamedTuple

from zkdash.access.permissions import Grant, Permissions, Role
from zkdash.common.paths import is_within
from zkdash.common.selectors import ALL, get_selector
from zkdash.common.tags import ClusterIdentity


class RecordedGrant(NamedTuple):
    """A grant as it's stored. `clusters` are a selector's items, so that patterns and tags cover later clusters."""

    is_denial: bool
    clusters: tuple[str, ...]
    paths: tuple[str, ...]


type Limit = tuple[RecordedGrant, ...]
"""All that one person could share. Without any grant, that's nothing."""


def record_grants(permissions: Permissions) -> Limit:
    """Return what somebody with these permissions may share."""
    recorded = {
        RecordedGrant(grant.is_denial, (grant.tag_selector,) if grant.tag_selector else grant.clusters, grant.paths)
        for grant in permissions.at_least(Role.OPERATOR).grants
    }
    return tuple(sorted(recorded))


def parse_limit(stored: Iterable[tuple[bool, Sequence[str], Sequence[str]]]) -> Limit:
    """Return a limit that was read from JSON."""
    return tuple(RecordedGrant(is_denial, tuple(clusters), tuple(paths)) for is_denial, clusters, paths in stored)


def allows_everything(limit: Limit) -> bool:
    has_denials = any(grant.is_denial or get_selector(grant.clusters).exclusions for grant in limit)
    return not has_denials and any("*" in grant.clusters and "/" in grant.paths for grant in limit)


@lru_cache(maxsize=256)
def apply_limit(permissions: Permissions, limit: Limit, clusters: tuple[ClusterIdentity, ...]) -> Permissions:
    """Return what both allow. `clusters` are all that are watched."""
    limiting = [_resolve_clusters(grant, clusters) for grant in limit]
    grants = {grant for grant in (*permissions.grants, *limiting) if grant.is_denial}
    for own, other in product(permissions.grants, limiting):
        if not own.is_denial and not other.is_denial:
            grants.add(_intersect(own, other, _list_names(clusters)))
    return replace(permissions, grants=frozenset(grant for grant in grants if grant.clusters and grant.paths))


def _resolve_clusters(recorded: RecordedGrant, clusters: Sequence[ClusterIdentity]) -> Grant:
    """Return the grant with the names that it would cover now if it stood in the configuration."""
    selector = get_selector(recorded.clusters)
    covers = selector.matches_for_denial if recorded.is_denial else selector.matches_for_access
    patterns = selector.list_certain_patterns(is_denial=recorded.is_denial)
    further_names = [
        name for name in _list_names(filter(covers, clusters)) if not get_selector(patterns).matches_name(name)
    ]
    return Grant(
        "",
        None if recorded.is_denial else Role.OPERATOR,
        clusters=(*patterns, *further_names),
        paths=recorded.paths,
        tag_selector=str(selector) if selector.has_tags else "",
        known_clusters=frozenset(_list_names(clusters)) if recorded.is_denial and selector.has_tags else None,
    )


def _list_names(clusters: Iterable[ClusterIdentity]) -> Iterator[str]:
    for cluster in clusters:
        yield cluster.name
        yield from cluster.former_names


def _intersect(own: Grant, other: Grant, names: Iterable[str]) -> Grant:
    pairs = product(own.paths, other.paths)
    paths = [max(one, another, key=len) for one, another in pairs if is_within(one, another) or is_within(another, one)]
    own = replace(own, paths=tuple(dict.fromkeys(paths)))

    if own.clusters == ALL:
        return replace(own, clusters=other.clusters, tag_selector=other.tag_selector)
    if other.clusters == ALL:
        return own
    return own.narrow_to(filter(other.covers_cluster, names))  # no pattern says what two patterns have in common
