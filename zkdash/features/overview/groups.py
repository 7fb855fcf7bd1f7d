"""Group many clusters by a part of their labels, such as the team, the environment or the region."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import combinations
from typing import NamedTuple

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
    {"dev", "devel", "development", "test", "testing", "qa", "uat", "int", "stage", "staging", "preprod", "demo",
     "sandbox", "lab", "ci"}
)  # fmt: skip


def rank_environment(label: str) -> int:
    """Return 0 for a production cluster, 2 for one for development and tests, and 1 if the label doesn't say."""
    words = {word.casefold() for word in re.split(r"[^A-Za-z0-9]+", label)}
    if words & PRODUCTION_WORDS:
        return 0
    if words & NON_PRODUCTION_WORDS:
        return 2
    return 1


@dataclass(frozen=True, slots=True)
class Grouping:
    """The parts of the labels that name the groups, counted from 0; empty for a single group."""

    label_part_indexes: tuple[int, ...] = ()

    @property
    def query_value(self) -> str:
        """The grouping as in URLs: "1", "1-2", or "none"."""
        return "-".join(str(index + 1) for index in self.label_part_indexes) or "none"

    def split_off_group(self, label: str) -> tuple[str, str]:
        """Return a cluster's group ("" for none) and the rest of its label."""
        label_parts = split_label(label)
        if len(label_parts) <= max(self.label_part_indexes, default=-1):
            return "", label

        group = " ".join(label_parts[index] for index in self.label_part_indexes)
        rest = " ".join(text for index, text in enumerate(label_parts) if index not in self.label_part_indexes)
        return group, rest or label


class Group(NamedTuple):
    """Clusters whose labels have a part in common. The title is empty for those that belong to no group."""

    title: str
    cluster_names: list[str]


def parse_grouping(text: str) -> Grouping | None:
    """Parse a grouping; None if it's invalid."""
    if text == "none":
        return Grouping()
    if text == "label":
        return Grouping((0,))  # as in views that were saved by earlier versions
    if not re.fullmatch(rf"[1-{MAX_LABEL_PARTS}](-[1-{MAX_LABEL_PARTS}])?", text):
        return None
    return Grouping(label_part_indexes=tuple(int(number) - 1 for number in text.split("-")))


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
def group_clusters(names_and_labels: tuple[tuple[str, str], ...], grouping: Grouping) -> list[Group]:
    """Return the groups in alphabetical order. The clusters that belong to none come last."""
    groups: dict[str, Group] = {}
    for cluster_name, label in names_and_labels:
        title, _ = grouping.split_off_group(label)
        group = groups.setdefault(title.casefold(), Group(title, cluster_names=[]))
        group.cluster_names.append(cluster_name)

    return sorted(groups.values(), key=lambda group: (group.title == "", group.title.casefold()))
