"""The one way to say which clusters: by names, patterns, labels or tags. Pure.

Options, silences and links keep a selector as its *items*: names and patterns, one of which must match, or a single
text with tags. Joined with commas, the items are what a person would write.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import lru_cache

from zkdash.common.globs import unmatched
from zkdash.common.selector_syntax import (
    Alternatives,
    Requirement,
    format_alternatives,
    has_tag_syntax,
    parse_alternatives,
)
from zkdash.common.tags import NAME_KEY, ClusterIdentity, Tags

ALL = ("*",)
_WILDCARD = re.compile(r"[*?\[]")


def parse_selector(text: str) -> tuple[str, ...]:
    """Parse a selector to its items; none for an empty text. Raises ValueError with what to write instead."""
    if has_tag_syntax(text):
        return (format_alternatives(parse_alternatives(text)),)
    items = tuple(dict.fromkeys(re.findall(r"[^,;\s]+", text)))
    if unprintable := [character for character in "".join(items) if not character.isprintable()]:
        raise ValueError(f"write printable text: it has the character U+{ord(unprintable[0]):04X}")
    return items


def parse_required_selector(text: str) -> tuple[str, ...]:
    items = parse_selector(text)
    if not items:
        raise ValueError("write names of clusters, or * for all")
    return items


def is_plain_name(item: str) -> bool:
    """Return whether an item names one cluster, and is neither a pattern nor has tags."""
    return _WILDCARD.search(item) is None and not has_tag_syntax(item)


class ClusterSelector:
    """Selects the clusters that match one of `items` and, if there are `labels`, one of those patterns, too.

    Without items it selects nothing: where that means all, pass ALL. Get one from `get_selector`.
    """

    def __init__(self, items: tuple[str, ...], labels: tuple[str, ...]) -> None:
        self.items = items
        self.labels = labels
        self._alternatives: Alternatives = ()
        if len(items) == 1 and has_tag_syntax(items[0]):
            with suppress(ValueError):  # an earlier version has stored it as a pattern, which matches nothing
                self._alternatives = parse_alternatives(items[0])

        self.name_patterns = () if self._alternatives else items
        """Its names and patterns; none if it has tags."""
        self._names = frozenset(self.name_patterns)
        self._spelt_out_names = self._names.union(
            *(requirement.values for requirement in self._list_requirements() if requirement.key == NAME_KEY)
        )
        self._wildcard_patterns = tuple(filter(_WILDCARD.search, self.name_patterns))

    def __str__(self) -> str:
        return ", ".join(self.items)

    @property
    def has_tags(self) -> bool:
        return bool(self._alternatives)

    @property
    def required_tags(self) -> Tags:
        """The tags that every cluster has that it can ever match."""
        return tuple(
            (each.key, each.values[0])
            for each in dict.fromkeys(self._list_requirements())
            if all(each in requirements for requirements in self._alternatives)
            and not (each.key == NAME_KEY or each.is_negated or each.is_regex)
            and len(each.values) == 1
            and is_plain_name(each.values[0])
        )

    def matches(self, cluster: ClusterIdentity) -> bool:
        """A former name selects a cluster as its name does. To exclude it, it must be spelt out, not only match."""
        return self._matches(cluster, selecting=cluster.former_names, excluding=self._keep_spelt_out(cluster))

    def matches_for_access(self, cluster: ClusterIdentity) -> bool:
        """Like `matches`, for whatever shows a cluster to more people: what isn't trusted only counts against it."""
        former_names = cluster.former_names
        if cluster.is_trusted:
            return self._matches(cluster, selecting=former_names, excluding=former_names)
        return self._matches(cluster, selecting=(), excluding=former_names, tags_are_met=False)

    def matches_for_grant(self, cluster: ClusterIdentity) -> bool:
        """Whoever renames dev-orders to prod-orders doesn't mean to leave it to those who have dev-*."""
        by_spelt_out_names = cluster._replace(former_names=self._keep_spelt_out(cluster))
        return self.matches_for_access(cluster) and self.matches_for_access(by_spelt_out_names)

    def matches_for_denial(self, cluster: ClusterIdentity) -> bool:
        """Like `matches`, but a cluster that isn't trusted may have any tags, and no former name excludes it."""
        if cluster.is_trusted:
            return self.matches(cluster)
        return self._matches(cluster, selecting=cluster.former_names, excluding=(), tags_are_met=True)

    def matches_name(self, name: str) -> bool:
        """Return whether one of its names and patterns matches. Tags and labels play no part."""
        return name in self._names or any(fnmatchcase(name, pattern) for pattern in self._wildcard_patterns)

    def select(self, clusters: Iterable[ClusterIdentity]) -> list[str]:
        """Return the names of the clusters that match."""
        return [cluster.name for cluster in clusters if self.matches(cluster)]

    def spells_out(self, name: str) -> bool:
        """Return whether a cluster's name stands in the selector as it is."""
        return name in self._spelt_out_names

    def _keep_spelt_out(self, cluster: ClusterIdentity) -> tuple[str, ...]:
        return tuple(filter(self.spells_out, cluster.former_names))

    def _matches(
        self,
        cluster: ClusterIdentity,
        *,
        selecting: Sequence[str],
        excluding: Sequence[str],
        tags_are_met: bool | None = None,
    ) -> bool:
        """`selecting` and `excluding` are the former names that count in plain and in negated conditions.

        Unless `tags_are_met` is None, it's the result of each condition on a tag.
        """
        if self.labels and not self._matches_label(cluster):
            return False
        if not self._alternatives:
            return self.matches_name(cluster.name) or any(map(self.matches_name, selecting))

        def is_met(requirement: Requirement) -> bool:
            if requirement.key == NAME_KEY:
                return requirement.is_met_by([cluster.name, *(excluding if requirement.is_negated else selecting)])
            if tags_are_met is not None:
                return tags_are_met
            return requirement.is_met_by(_list_values(cluster, requirement.key))

        return any(all(map(is_met, requirements)) for requirements in self._alternatives)

    def _matches_label(self, cluster: ClusterIdentity) -> bool:
        """Without a label of its own, a cluster's names count as labels."""
        labels = _list_values(cluster, NAME_KEY) if cluster.label in ("", cluster.name) else [cluster.label]
        return any(fnmatchcase(label, pattern) for label in labels for pattern in self.labels)

    def includes(self, item: str) -> bool:
        """Return whether its items certainly match every current and future cluster that another item can match."""
        if "*" in self.items or item in self.items:
            return True
        other = get_selector((item,))
        if other.has_tags:
            return all(map(self._includes_alternative, other._alternatives))
        if self.has_tags:
            return False
        # A pattern without any wildcard but * includes every pattern whose text it matches.
        with_only_stars = [pattern for pattern in self.items if "?" not in pattern and "[" not in pattern]
        return "[" not in item and any(fnmatchcase(item, pattern) for pattern in with_only_stars)

    def _includes_alternative(self, requirements: Collection[Requirement]) -> bool:
        if any(set(own).issubset(requirements) for own in self._alternatives):
            return True
        on_name = [each for each in requirements if each.key == NAME_KEY and not (each.is_negated or each.is_regex)]
        return any(all(map(self.includes, requirement.values)) for requirement in on_name)

    def describe_mismatch(self, clusters: Sequence[ClusterIdentity]) -> str:
        """Return the first name, key or value in it that none of the clusters has, or else say if it matches none.

        Return "" if all is well. A misspelt `env!=prod` matches every cluster, so a match alone doesn't prove that.
        """
        if not self.has_tags:
            names = [name for cluster in clusters for name in _list_values(cluster, NAME_KEY)]
            return unmatched(self.items, names, "cluster")
        for requirement in self._list_requirements():
            if message := _describe_unknown_tag(requirement, clusters):
                return message
        return "" if any(map(self.matches, clusters)) else f"{self} matches no cluster"

    def reveals_only(self, clusters: Sequence[ClusterIdentity]) -> bool:
        """Return whether it names nothing but what these clusters have, so that somebody who sees them may read it."""
        labels = [cluster.label or cluster.name for cluster in clusters]
        if not all(any(fnmatchcase(label, pattern) for label in labels) for pattern in self.labels):
            return False
        if not self.has_tags:
            return all(any(map(get_selector((item,)).matches, clusters)) for item in self.items)
        has_regex = any(requirement.is_regex for requirement in self._list_requirements())
        return not has_regex and not self.describe_mismatch(clusters)

    def limit_to(self, clusters: Sequence[ClusterIdentity]) -> ClusterSelector:
        """Return a selector that matches the same among these clusters, and reveals nothing about others."""
        labels = tuple(label for label in self.labels if get_selector(ALL, (label,)).select(clusters))
        if self.labels and not labels:
            return get_selector(())

        items = tuple(item for item in self.items if get_selector((item,)).reveals_only(clusters))
        if self.has_tags and not items:
            items = tuple(self.select(clusters))
        return get_selector(items, labels)

    def _list_requirements(self) -> Iterator[Requirement]:
        for requirements in self._alternatives:
            yield from requirements


@lru_cache(maxsize=4096)
def get_selector(items: tuple[str, ...], labels: tuple[str, ...] = ()) -> ClusterSelector:
    """Return the selector for items as `parse_selector` returns them."""
    return ClusterSelector(items, labels)


def _list_values(cluster: ClusterIdentity, key: str) -> list[str]:
    if key == NAME_KEY:
        return [cluster.name, *cluster.former_names]
    return [value for own_key, value in cluster.tags if own_key == key]


def _describe_unknown_tag(requirement: Requirement, clusters: Sequence[ClusterIdentity]) -> str:
    key = requirement.key
    known_values = list(dict.fromkeys(value for cluster in clusters for value in _list_values(cluster, key)))
    if known_values or key == NAME_KEY:
        kind = "cluster" if key == NAME_KEY else f"value of {key}"
        return "" if requirement.is_regex else unmatched(requirement.values, known_values, kind)

    known_keys = {own_key for cluster in clusters for own_key, _ in cluster.tags}
    similar = [NAME_KEY] if key == "name" else difflib.get_close_matches(key.lower(), known_keys, 1)
    return f"no cluster has the tag {key}" + (f": did you mean {similar[0]}?" if similar else "")
