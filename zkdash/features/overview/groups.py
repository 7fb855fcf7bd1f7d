"""Group many clusters by a part of their labels, such as the team, the environment or the region."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import combinations

from zkdash.web.components.labels import MOST_PARTS, parts

KEPT_LEVELS = 100
"""The maximum number of visibility levels in each cache."""
FEWEST, MOST = 2, 15
"""The minimum and maximum average number of clusters in a group."""
FEWEST_GROUPED, MOST_TOGETHER = 0.6, 0.9
"""The minimum share of clusters that aren't alone in their group, and the maximum share of a single group."""
PRODUCTION = frozenset({"prod", "production", "prd", "live"})
OTHER_STAGES = frozenset(
    {"dev", "devel", "development", "test", "testing", "qa", "uat", "int", "stage", "staging", "preprod", "demo",
     "sandbox", "lab", "ci"}
)  # fmt: skip


def stage_rank(label: str) -> int:
    """Return 0 for a production cluster, 2 for one for development and tests, and 1 if the label doesn't say."""
    words = {word.casefold() for word in re.split(r"[^A-Za-z0-9]+", label)}
    return 0 if words & PRODUCTION else 2 if words & OTHER_STAGES else 1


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
        pieces = parts(label)
        group = " ".join(pieces[part] for part in self.parts if part < len(pieces))
        rest = " ".join(text for index, text in enumerate(pieces) if index not in self.parts)
        return (group, rest or label) if len(pieces) > max(self.parts, default=-1) else ("", label)


def grouping_of(text: str) -> Grouping | None:
    """Parse a grouping; None if it's invalid."""
    if text == "none":
        return Grouping()
    if text == "label":
        return Grouping((0,))  # as in views that were saved by earlier versions
    if not re.fullmatch(rf"[1-{MOST_PARTS}](-[1-{MOST_PARTS}])?", text):
        return None
    return Grouping(tuple(int(part) - 1 for part in text.split("-")))


@lru_cache(KEPT_LEVELS)
def choices(labels: tuple[str, ...]) -> dict[Grouping, str]:
    """Return the groupings that make sense for these labels, each described by its first groups."""
    descriptions: dict[Grouping, str] = {}
    known: set[tuple[int, ...]] = set()
    divisions = [parts(label) for label in labels]
    for grouping in map(Grouping, (*combinations(range(MOST_PARTS), 1), *combinations(range(MOST_PARTS), 2))):
        if len(grouping.parts) > 1 and not all(Grouping((part,)) in descriptions for part in grouping.parts):
            continue
        last = grouping.parts[-1]
        groups = [
            " ".join(division[part] for part in grouping.parts) if last < len(division) else ""
            for division in divisions
        ]
        sizes = Counter(filter(None, groups))
        first = {group: at for at, group in reversed(list(enumerate(groups)))}
        divided = tuple(first[group] for group in groups)
        if divided not in known and _makes_sense(sizes, len(labels)):
            known.add(divided)  # another part may divide the clusters in the same way
            shown = 3 if len(grouping.parts) == 1 else 1
            descriptions[grouping] = ", ".join(list(sizes)[:shown]) + ("…" if len(sizes) > shown else "")
    return descriptions


def _makes_sense(sizes: Counter[str], total: int) -> bool:
    """Return whether groups of these sizes make it easier to find one of `total` clusters.

    At least one group needs a real name, not a number or a single letter.
    """
    together = sum(size for size in sizes.values() if size > 1)
    return (
        1 < len(sizes) <= total / FEWEST
        and together >= FEWEST_GROUPED * total
        and max(sizes.values()) <= MOST_TOGETHER * total
        and any(len(name) > 1 and not name.isdigit() for name in sizes)
    )


@lru_cache(KEPT_LEVELS)
def guessed(labels: tuple[str, ...]) -> Grouping:
    """Return the first grouping whose groups are neither tiny nor huge, else the one with the smallest groups."""
    sensible = choices(labels)
    fitting = (grouping for grouping in sensible if _size(labels, grouping) <= MOST)
    return next(fitting, None) or min(sensible, key=lambda one: _size(labels, one), default=Grouping())


def _size(labels: Sequence[str], grouping: Grouping) -> float:
    return len(labels) / max(1, len({grouping.split(label)[0] for label in labels}))


@lru_cache(KEPT_LEVELS)
def grouped(labels: tuple[tuple[str, str], ...], grouping: Grouping) -> list[tuple[str, list[tuple[str, str]]]]:
    """Return the groups by name, each with (name, rest of the label) of its clusters; those without a group last.

    `labels` contains the name and the label of each cluster.
    """
    groups: dict[str, tuple[str, list[tuple[str, str]]]] = {}
    for name, label in labels:
        group, rest = grouping.split(label)
        groups.setdefault(group.casefold(), (group, []))[1].append((name, rest))
    return sorted(groups.values(), key=lambda group: (group[0] == "", group[0].casefold()))
