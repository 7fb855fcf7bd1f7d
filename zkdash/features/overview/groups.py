"""Group clusters by a tag, or many of them by a part of their labels, such as the team or the region."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import combinations
from typing import NamedTuple

from zkdash.common.natural_order import to_natural_key
from zkdash.common.tags import KEY, ClusterIdentity
from zkdash.web.components.labels import MAX_LABEL_PARTS, split_label

MAX_CACHE_ENTRIES = 100
"""The limit of each cache that has an entry for each set of permissions."""
MIN_AVERAGE_GROUP_SIZE = 2
MAX_AVERAGE_GROUP_SIZE = 15
MIN_GROUPED_RATIO = 0.6
"""The minimum share of clusters that aren't alone in their group."""
MAX_RATIO_OF_ONE_GROUP = 0.9
PRODUCTION_WORDS = frozenset({"prod", "production", "prd", "live"})
NON_PRODUCTION_WORDS = frozenset(
    {"dev", "devel", "development", "test", "testing", "qa", "uat", "int", "stage", "staging", "demo", "sandbox",
     "lab", "ci"}
)  # fmt: skip
NEGATED_PRODUCTION = re.compile(rf"(?<![a-z0-9])(?:no[nt]?|pre)[^a-z0-9]*(?:{'|'.join(PRODUCTION_WORDS)})(?![a-z0-9])")
ENVIRONMENT_KEYS = ("env", "environment")
TAG_PREFIX = "tag:"
type Clusters = tuple[ClusterIdentity, ...]


def rank_environment(cluster: ClusterIdentity) -> int:
    """Return 0 for production, 2 for development and tests, and else 1. Without a tag for it, the label says which."""
    environments = (value for key, value in cluster.tags if key.lower() in ENVIRONMENT_KEYS)
    return _rank_environment_text(next(environments, cluster.label))


def _rank_environment_text(text: str) -> int:
    text = text.lower()
    if NEGATED_PRODUCTION.search(text):
        return 2

    words = set(re.split(r"[^a-z0-9]+", text))
    if words & PRODUCTION_WORDS:
        return 0
    return 2 if words & NON_PRODUCTION_WORDS else 1


@dataclass(frozen=True, slots=True)
class Grouping:
    """What names the groups: a tag's value, or parts of the labels, counted from 0. Neither for a single group."""

    label_part_indexes: tuple[int, ...] = ()
    tag_key: str = ""

    @property
    def query_value(self) -> str:
        """The grouping as in URLs: "tag:env", "1", "1-2", or "none"."""
        if self.tag_key:
            return TAG_PREFIX + self.tag_key
        return "-".join(str(index + 1) for index in self.label_part_indexes) or "none"

    def find_group(self, cluster: ClusterIdentity) -> str:
        """Return the title of a cluster's group; "" for none."""
        if self.tag_key:
            return dict(cluster.tags).get(self.tag_key, "")
        return self.split_off_group(cluster.label)[0]

    def split_off_group(self, label: str) -> tuple[str, str]:
        """Return the group that a label names ("" for none) and the rest of it."""
        label_parts = split_label(label)
        if not self.label_part_indexes or len(label_parts) <= max(self.label_part_indexes):
            return "", label

        group = " ".join(label_parts[index] for index in self.label_part_indexes)
        rest = " ".join(text for index, text in enumerate(label_parts) if index not in self.label_part_indexes)
        return group, rest or label


class Group(NamedTuple):
    """Clusters with a tag or a part of their labels in common. The title is empty for those in no group."""

    title: str
    cluster_names: list[str]


def parse_grouping(text: str) -> Grouping | None:
    """Parse a grouping; None if it's invalid."""
    if text == "none":
        return Grouping()
    if text == "label":
        return Grouping((0,))  # as in views that were saved by earlier versions
    if re.fullmatch(TAG_PREFIX + KEY, text):
        return Grouping(tag_key=text.removeprefix(TAG_PREFIX))
    if not re.fullmatch(rf"[1-{MAX_LABEL_PARTS}](-[1-{MAX_LABEL_PARTS}])?", text):
        return None
    return Grouping(label_part_indexes=tuple(int(number) - 1 for number in text.split("-")))


@lru_cache(MAX_CACHE_ENTRIES)
def offer_groupings(clusters: Clusters, *, are_many: bool) -> dict[Grouping, str]:
    """Return the groupings to choose from, with their descriptions. Only many clusters are grouped by their labels."""
    by_tags = {Grouping(tag_key=key): key for key in _list_dividing_keys(clusters)}
    return by_tags | list_groupings(tuple(cluster.label for cluster in clusters)) if are_many else by_tags


@lru_cache(MAX_CACHE_ENTRIES)
def choose_grouping(clusters: Clusters, wanted: Grouping | None, *, are_many: bool) -> Grouping:
    """Return the wanted grouping if it applies to these clusters, else the first helpful tag, else a guess."""
    keys = _list_dividing_keys(clusters)
    if wanted is not None:
        lacks_tag = wanted.tag_key and wanted.tag_key not in keys
        lacks_clusters = wanted.label_part_indexes and not are_many
        if not lacks_tag and not lacks_clusters:
            return wanted

    for grouping in (Grouping(tag_key=key) for key in keys):
        if _are_groups_helpful(Counter(filter(None, map(grouping.find_group, clusters))), len(clusters)):
            return grouping
    return guess_grouping(tuple(cluster.label for cluster in clusters)) if are_many else Grouping()


def _list_dividing_keys(clusters: Clusters) -> list[str]:
    """Return the keys of the tags that not all clusters have alike: the environment first, then as they're written."""
    count_by_tag = Counter(tag for cluster in clusters for tag in cluster.tags)
    keys = dict.fromkeys(key for (key, _), count in count_by_tag.items() if count < len(clusters))
    return sorted(keys, key=lambda key: key.lower() not in ENVIRONMENT_KEYS)


@lru_cache(MAX_CACHE_ENTRIES)
def list_groupings(labels: tuple[str, ...]) -> dict[Grouping, str]:
    """Return the groupings that make sense for these labels, each described by its first groups."""
    split_labels = [split_label(label) for label in labels]
    candidates = [*combinations(range(MAX_LABEL_PARTS), 1), *combinations(range(MAX_LABEL_PARTS), 2)]

    descriptions: dict[Grouping, str] = {}
    offered_partitions: set[tuple[int, ...]] = set()
    for indexes in candidates:
        if len(indexes) > 1 and not all(Grouping((index,)) in descriptions for index in indexes):
            continue  # only parts that make sense alone are combined

        group_names = [_build_group_name(label_parts, indexes) for label_parts in split_labels]
        sizes = Counter(name for name in group_names if name)
        partition = _to_partition(group_names)
        if partition not in offered_partitions and _are_groups_helpful(sizes, len(labels)):
            offered_partitions.add(partition)
            descriptions[Grouping(indexes)] = _format_first_groups(list(sizes), limit=3 if len(indexes) == 1 else 1)
    return descriptions


def _build_group_name(label_parts: Sequence[str], indexes: tuple[int, ...]) -> str:
    if indexes[-1] >= len(label_parts):
        return ""
    return " ".join(label_parts[index] for index in indexes)


def _to_partition(group_names: Sequence[str]) -> tuple[int, ...]:
    """Number the groups, so that two groupings are equal if they divide the clusters in the same way."""
    number_by_group: dict[str, int] = {}
    return tuple(number_by_group.setdefault(name, len(number_by_group)) for name in group_names)


def _format_first_groups(names: Sequence[str], limit: int) -> str:
    text = ", ".join(names[:limit])
    return f"{text}…" if len(names) > limit else text


def _are_groups_helpful(group_sizes: Counter[str], cluster_count: int) -> bool:
    """Return whether groups of these sizes make it easier to find one of `cluster_count` clusters.

    At least one group needs a real name, not a number or a single letter.
    """
    grouped_count = sum(size for size in group_sizes.values() if size > 1)
    return (
        1 < len(group_sizes) <= cluster_count / MIN_AVERAGE_GROUP_SIZE
        and grouped_count >= MIN_GROUPED_RATIO * cluster_count
        and max(group_sizes.values()) <= MAX_RATIO_OF_ONE_GROUP * cluster_count
        and any(len(name) > 1 and not name.isdigit() for name in group_sizes)
    )


@lru_cache(MAX_CACHE_ENTRIES)
def guess_grouping(labels: tuple[str, ...]) -> Grouping:
    """Return the first grouping whose groups are neither tiny nor huge, else the one with the smallest groups."""
    groupings = list_groupings(labels)
    for grouping in groupings:
        if _compute_average_group_size(labels, grouping) <= MAX_AVERAGE_GROUP_SIZE:
            return grouping
    return min(groupings, key=lambda grouping: _compute_average_group_size(labels, grouping), default=Grouping())


def _compute_average_group_size(labels: Sequence[str], grouping: Grouping) -> float:
    group_names = {group_name for group_name, _ in map(grouping.split_off_group, labels)}
    return len(labels) / max(1, len(group_names))


@lru_cache(MAX_CACHE_ENTRIES)
def group_clusters(clusters: Clusters, grouping: Grouping) -> list[Group]:
    """Return the groups in alphabetical order, but production first. The clusters that belong to none come last.

    Within a group, clusters are sorted by their labels, like the rows of the table.
    """
    groups: dict[str, Group] = {}
    for cluster in sorted(clusters, key=lambda each: f"{to_natural_key(each.label.casefold())} {each.name}"):
        title = grouping.find_group(cluster)
        key = title if grouping.tag_key else title.casefold()  # to selectors, eu and EU are different values
        groups.setdefault(key, Group(title, cluster_names=[])).cluster_names.append(cluster.name)

    def to_sort_key(group: Group) -> tuple[bool, int, str]:
        is_environment = grouping.tag_key.lower() in ENVIRONMENT_KEYS
        return group.title == "", _rank_environment_text(group.title) if is_environment else 0, group.title.casefold()

    return sorted(groups.values(), key=to_sort_key)
