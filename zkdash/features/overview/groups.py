"""Group many clusters by a part of their labels, such as the team, the environment or the region."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import combinations

from zkdash.web.components.labels import MAX_LABEL_PARTS, split_label

MAX_CACHED_LEVELS = 100
"""The maximum number of visibility levels in each cache."""
MIN_AVERAGE_GROUP_SIZE = 2
MAX_AVERAGE_GROUP_SIZE = 15
MIN_GROUPED_SHARE = 0.6
"""The minimum share of clusters that aren't alone in their group."""
MAX_SHARE_OF_ONE_GROUP = 0.9
PRODUCTION = frozenset({"prod", "production", "prd", "live"})
OTHER_STAGES = frozenset(
    {"dev", "devel", "development", "test", "testing", "qa", "uat", "int", "stage", "staging", "preprod", "demo",
     "sandbox", "lab", "ci"}
)  # fmt: skip


def stage_rank(label: str) -> int:
    """Return 0 for a production cluster, 2 for one for development and tests, and 1 if the label doesn't say."""
    words = {word.casefold() for word in re.split(r"[^A-Za-z0-9]+", label)}
    if words & PRODUCTION:
        return 0
    if words & OTHER_STAGES:
        return 2
    return 1


@dataclass(frozen=True, slots=True)
class Grouping:
    """The parts of the labels that name the groups, counted from 0; empty for a single group."""

    parts: tuple[int, ...] = ()

    @property
    def key(self) -> str:
        """The grouping as in URLs: "1", "1-2", or "none"."""
        return "-".join(f"{part + 1}" for part in self.parts) or "none"

    def split(self, label: str) -> tuple[str, str]:
        """Return a cluster's group ("" for none) and the rest of its label."""
        pieces = split_label(label)
        if len(pieces) <= max(self.parts, default=-1):
            return "", label

        group = " ".join(pieces[index] for index in self.parts)
        rest = " ".join(text for index, text in enumerate(pieces) if index not in self.parts)
        return group, rest or label


def parse_grouping(text: str) -> Grouping | None:
    """Parse a grouping; None if it's invalid."""
    if text == "none":
        return Grouping()
    if text == "label":
        return Grouping((0,))  # as in views that were saved by earlier versions
    if not re.fullmatch(rf"[1-{MAX_LABEL_PARTS}](-[1-{MAX_LABEL_PARTS}])?", text):
        return None
    return Grouping(tuple(int(part) - 1 for part in text.split("-")))


@lru_cache(MAX_CACHED_LEVELS)
def list_groupings(labels: tuple[str, ...]) -> dict[Grouping, str]:
    """Return the groupings that make sense for these labels, each described by its first groups."""
    split_labels = [split_label(label) for label in labels]
    candidates = [*combinations(range(MAX_LABEL_PARTS), 1), *combinations(range(MAX_LABEL_PARTS), 2)]

    descriptions: dict[Grouping, str] = {}
    offered_partitions: set[tuple[int, ...]] = set()
    for indexes in candidates:
        if len(indexes) > 1 and not all(Grouping((index,)) in descriptions for index in indexes):
            continue  # only parts that make sense alone are combined

        group_names = [_name_group(pieces, indexes) for pieces in split_labels]
        sizes = Counter(name for name in group_names if name)
        partition = _to_partition(group_names)
        if partition not in offered_partitions and _are_groups_helpful(sizes, len(labels)):
            offered_partitions.add(partition)
            descriptions[Grouping(indexes)] = _list_first_groups(list(sizes), limit=3 if len(indexes) == 1 else 1)
    return descriptions


def _name_group(pieces: Sequence[str], indexes: tuple[int, ...]) -> str:
    if indexes[-1] >= len(pieces):
        return ""
    return " ".join(pieces[index] for index in indexes)


def _to_partition(group_names: Sequence[str]) -> tuple[int, ...]:
    """Number the groups, so that two groupings are equal if they divide the clusters in the same way."""
    numbers: dict[str, int] = {}
    return tuple(numbers.setdefault(name, len(numbers)) for name in group_names)


def _list_first_groups(names: Sequence[str], limit: int) -> str:
    text = ", ".join(names[:limit])
    return f"{text}…" if len(names) > limit else text


def _are_groups_helpful(sizes: Counter[str], total: int) -> bool:
    """Return whether groups of these sizes make it easier to find one of `total` clusters.

    At least one group needs a real name, not a number or a single letter.
    """
    not_alone = sum(size for size in sizes.values() if size > 1)
    return (
        1 < len(sizes) <= total / MIN_AVERAGE_GROUP_SIZE
        and not_alone >= MIN_GROUPED_SHARE * total
        and max(sizes.values()) <= MAX_SHARE_OF_ONE_GROUP * total
        and any(len(name) > 1 and not name.isdigit() for name in sizes)
    )


@lru_cache(MAX_CACHED_LEVELS)
def guess_grouping(labels: tuple[str, ...]) -> Grouping:
    """Return the first grouping whose groups are neither tiny nor huge, else the one with the smallest groups."""
    groupings = list_groupings(labels)
    for grouping in groupings:
        if _average_group_size(labels, grouping) <= MAX_AVERAGE_GROUP_SIZE:
            return grouping
    return min(groupings, key=lambda grouping: _average_group_size(labels, grouping), default=Grouping())


def _average_group_size(labels: Sequence[str], grouping: Grouping) -> float:
    return len(labels) / max(1, len({grouping.split(label)[0] for label in labels}))


@lru_cache(MAX_CACHED_LEVELS)
def group_clusters(labels: tuple[tuple[str, str], ...], grouping: Grouping) -> list[tuple[str, list[tuple[str, str]]]]:
    """Return the groups by name, each with (name, rest of the label) of its clusters; those without a group last.

    `labels` contains the name and the label of each cluster.
    """
    titles: dict[str, str] = {}
    members: dict[str, list[tuple[str, str]]] = {}
    for name, label in labels:
        title, rest = grouping.split(label)
        key = title.casefold()
        titles.setdefault(key, title)
        members.setdefault(key, []).append((name, rest))

    keys = sorted(titles, key=lambda key: (key == "", key))
    return [(titles[key], members[key]) for key in keys]
