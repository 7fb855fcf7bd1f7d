"""The one way to say which clusters: by names, patterns, labels or tags. Pure.

Options, silences and links keep a selector as its *items*: names and patterns, one of which must match, or a single
text with tags. Joined with commas, the items are what a person would write.

Whatever chooses clusters asks a `ClusterSelector`. If a match shows a cluster to more people, use `matches_for_access`,
because untrusted tags must not grant anything.
"""

from __future__ import annotations

import difflib
import enum
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import lru_cache

from zkdash.common.duplicate_names import to_written_name
from zkdash.common.globs import unmatched
from zkdash.common.retired_names import strip_retired_suffix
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


class Reading(enum.Enum):
    """What a selector does with a cluster if only a pattern for its former name, or a slip, would decide."""

    AS_WRITTEN = enum.auto()
    """Neither counts: filters and thresholds."""
    WIDE = enum.auto()
    """It's selected: routes, znode rules and denials."""
    NARROW = enum.auto()
    """It's left out: silences, and whatever gives access."""

    def follows_patterns(self, requirement: Requirement) -> bool:
        """Return whether a former name counts in a condition that doesn't spell it out."""
        return self is (Reading.NARROW if requirement.is_negated else Reading.WIDE)


class ClusterSelector:
    """Selects the clusters that match one of `items` and, if there are `labels`, one of those patterns, too.

    Without items it selects nothing: where that means all, pass ALL. Get one from `get_selector`.
    """

    def __init__(self, items: tuple[str, ...], labels: tuple[str, ...]) -> None:
        self.items = items
        self.labels = labels
        self.alternatives: Alternatives = ()
        if len(items) == 1 and has_tag_syntax(items[0]):
            with suppress(ValueError):  # an earlier version has stored it as a pattern, which matches nothing
                self.alternatives = parse_alternatives(items[0])

        self.name_patterns = () if self.alternatives else items
        """Its names and patterns; none if it has tags."""
        self._names = frozenset(self.name_patterns)
        self._wildcard_patterns = tuple(filter(_WILDCARD.search, self.name_patterns))
        self.exclusions = tuple(item[1:] for item in self.name_patterns if item.startswith("!"))
        """What follows a ! in a list of names. Only the narrow reading leaves these out."""

    def __str__(self) -> str:
        return ", ".join(self.items)

    @property
    def has_tags(self) -> bool:
        return bool(self.alternatives)

    @property
    def required_tags(self) -> Tags:
        """The tags that every cluster has that it can ever match."""
        return tuple(
            (each.key, each.values[0])
            for each in dict.fromkeys(self.list_requirements())
            if all(each in requirements for requirements in self.alternatives)
            and not (each.key == NAME_KEY or each.is_negated or each.is_regex)
            and len(each.values) == 1
            and is_plain_name(each.values[0])
        )

    def matches(self, cluster: ClusterIdentity, reading: Reading = Reading.AS_WRITTEN) -> bool:
        """In every reading, a former name counts as the cluster's name where it's spelt out."""
        if self.labels and not self._matches_label(cluster, reading):
            return False
        if not self.has_tags:
            return self._matches_list(cluster, reading)
        return any(all(_is_met(each, cluster, reading) for each in part) for part in self.alternatives)

    def matches_for_access(self, cluster: ClusterIdentity) -> bool:
        """For whatever shows a cluster: another case, and what isn't trusted, only count against it."""
        if not self.has_tags:
            is_named = cluster.is_trusted or cluster.is_saved or self.matches_name(cluster.name)
            return is_named and self.matches(cluster, Reading.NARROW)
        return any(
            all(all(_list_results(each, cluster, Reading.NARROW)) for each in part) for part in self.alternatives
        )

    def matches_for_denial(self, cluster: ClusterIdentity) -> bool:
        """The opposite: another case, what isn't trusted, and a retired name never let a cluster escape."""
        if self._matches_in_any_way(cluster):
            return True

        # It may have the past of a removed cluster with another name, whose tags aren't stored.
        names = (cluster.name, *cluster.former_names)
        removed_names = [name for name in map(strip_retired_suffix, cluster.former_names) if name not in names]
        if not removed_names:
            return False
        unknown_keys = {each.key for each in self.list_requirements() if not cluster.list_values(each.key)}
        with_past = cluster._replace(former_names=(*cluster.former_names, *removed_names))
        return self._matches_in_any_way(with_past, unknown_keys)

    def _matches_in_any_way(self, cluster: ClusterIdentity, unknown_keys: Collection[str] = ()) -> bool:
        if not self.has_tags:
            return self.matches(cluster, Reading.WIDE)
        return any(
            all(each.key in unknown_keys or any(_list_results(each, cluster, Reading.WIDE)) for each in part)
            for part in self.alternatives
        )

    def list_certain_patterns(self, *, is_denial: bool) -> tuple[str, ...]:
        """Return the names and patterns whose every match a grant with this selector covers."""
        return self.name_patterns if is_denial or not self.exclusions else ()

    def matches_name(self, name: str) -> bool:
        """Return whether one of its names and patterns matches. Tags and labels play no part."""
        return name in self._names or any(fnmatchcase(name, pattern) for pattern in self._wildcard_patterns)

    def select(self, clusters: Iterable[ClusterIdentity], reading: Reading = Reading.AS_WRITTEN) -> list[str]:
        """Return the names of the clusters that match."""
        return [cluster.name for cluster in clusters if self.matches(cluster, reading)]

    def list_spelt_out(self, *, is_negated: bool = False) -> set[str]:
        """Return the clusters that it selects, or excludes, by their exact names."""
        names = set(Requirement(NAME_KEY, self.exclusions if is_negated else self.name_patterns).spelt_out)
        for requirement in self.list_requirements():
            if requirement.key == NAME_KEY and requirement.is_negated == is_negated:
                names.update(requirement.spelt_out)
        return names

    def _matches_list(self, cluster: ClusterIdentity, reading: Reading) -> bool:
        if self.exclusions and reading is Reading.NARROW:
            exclusion = Requirement(NAME_KEY, self.exclusions, is_negated=True)
            if not all(_list_results(exclusion, cluster, reading)):
                return False
        if self.matches_name(cluster.name) or not self._names.isdisjoint(cluster.former_names):
            return True
        return reading is Reading.WIDE and any(map(self.matches_name, _list_other_names(cluster)))

    def _matches_label(self, cluster: ClusterIdentity, reading: Reading) -> bool:
        """Without a label of its own, a cluster's names count as labels."""
        if cluster.label in ("", cluster.name):
            return _is_met(Requirement(NAME_KEY, self.labels), cluster, reading)
        return any(fnmatchcase(cluster.label, pattern) for pattern in self.labels)

    def includes(self, item: str) -> bool:
        """Return whether its items certainly match every current and future cluster that another item can match."""
        if "*" in self.items or item in self.items:
            return True
        other = get_selector((item,))
        if other.has_tags:
            return all(map(self._includes_alternative, other.alternatives))
        if self.has_tags:
            return False
        # A pattern without any wildcard but * includes every pattern whose text it matches.
        with_only_stars = [pattern for pattern in self.items if "?" not in pattern and "[" not in pattern]
        return "[" not in item and any(fnmatchcase(item, pattern) for pattern in with_only_stars)

    def _includes_alternative(self, requirements: Collection[Requirement]) -> bool:
        if any(set(own).issubset(requirements) for own in self.alternatives):
            return True
        on_name = [each for each in requirements if each.key == NAME_KEY and not (each.is_negated or each.is_regex)]
        return any(all(map(self.includes, requirement.values)) for requirement in on_name)

    def describe_mismatch(self, clusters: Sequence[ClusterIdentity]) -> str:
        """Return the first name, key or value in it that none of the clusters has, or else say if it matches none.

        Return "" if all is well. A misspelt `env!=prod` matches every cluster, so a match alone doesn't prove that.
        """
        if not self.has_tags:
            names = [name for cluster in clusters for name in cluster.list_values(NAME_KEY)]
            return unmatched(self.items, names, "cluster")
        for requirement in self.list_requirements():
            if message := _describe_unknown_tag(requirement, clusters):
                return message
        return "" if self.select(clusters, Reading.WIDE) else f"{self} matches no cluster"

    def reveals_only(self, clusters: Sequence[ClusterIdentity]) -> bool:
        """Return whether it names nothing but what these clusters have, so that somebody who sees them may read it."""
        labels = [cluster.label or cluster.name for cluster in clusters]
        if not all(any(fnmatchcase(label, pattern) for label in labels) for pattern in self.labels):
            return False
        if not self.has_tags:
            patterns = (item.removeprefix("!") for item in self.items)
            return all(get_selector((pattern,)).select(clusters, Reading.WIDE) for pattern in patterns)
        has_regex = any(requirement.is_regex for requirement in self.list_requirements())
        return not has_regex and not self.describe_mismatch(clusters)

    def limit_to(self, clusters: Sequence[ClusterIdentity]) -> ClusterSelector:
        """Return what selects the same among these clusters for a route, and reveals nothing about others."""
        labels = tuple(label for label in self.labels if get_selector(ALL, (label,)).select(clusters, Reading.WIDE))
        if self.labels and not labels:
            return get_selector(())

        items = tuple(item for item in self.items if get_selector((item,)).reveals_only(clusters))
        if self.has_tags and not items:
            items = tuple(self.select(clusters, Reading.WIDE))
        return get_selector(items, labels)

    def list_requirements(self) -> Iterator[Requirement]:
        for requirements in self.alternatives:
            yield from requirements


@lru_cache(maxsize=4096)
def get_selector(items: tuple[str, ...], labels: tuple[str, ...] = ()) -> ClusterSelector:
    """Return the selector for items as `parse_selector` returns them."""
    return ClusterSelector(items, labels)


def _is_met(requirement: Requirement, cluster: ClusterIdentity, reading: Reading) -> bool:
    if requirement.key == NAME_KEY:
        return requirement.is_met_by(_list_counting_names(requirement, cluster, reading))
    return requirement.is_met_by(cluster.list_values(requirement.key))


def _list_counting_names(requirement: Requirement, cluster: ClusterIdentity, reading: Reading) -> list[str]:
    if reading.follows_patterns(requirement):
        return [cluster.name, *_list_other_names(cluster)]
    return [cluster.name, *(name for name in cluster.former_names if name in requirement.spelt_out)]


def _list_other_names(cluster: ClusterIdentity) -> tuple[str, ...]:
    """Return its former names and, for a duplicate, the name in its section."""
    written_name = to_written_name(cluster.name)
    return cluster.former_names if written_name == cluster.name else (*cluster.former_names, written_name)


def _list_results(requirement: Requirement, cluster: ClusterIdentity, reading: Reading) -> Iterator[bool]:
    """Yield whether a condition is met: as written, in any case, and if what isn't trusted were untrue."""
    yield _is_met(requirement, cluster, reading)
    if requirement.key == NAME_KEY:
        yield requirement.is_met_ignoring_case(_list_counting_names(requirement, cluster, reading))
        if not cluster.is_trusted and not cluster.is_saved:
            yield requirement.is_met_by([cluster.name])
    elif cluster.is_trusted:
        yield requirement.is_met_ignoring_case(cluster.list_values_in_any_case(requirement.key))
    else:
        yield from (True, False)


def _describe_unknown_tag(requirement: Requirement, clusters: Sequence[ClusterIdentity]) -> str:
    key = requirement.key
    known_values = list(dict.fromkeys(value for cluster in clusters for value in cluster.list_values(key)))
    if known_values or key == NAME_KEY:
        kind = "cluster" if key == NAME_KEY else f"value of {key}"
        return "" if requirement.is_regex else unmatched(requirement.values, known_values, kind)

    known_keys = {own_key for cluster in clusters for own_key, _ in cluster.tags}
    similar = [NAME_KEY] if key == "name" else difflib.get_close_matches(key.lower(), known_keys, 1)
    return f"no cluster has the tag {key}" + (f": did you mean {similar[0]}?" if similar else "")
