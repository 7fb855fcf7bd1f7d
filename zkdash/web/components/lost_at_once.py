"""Recognise clusters that were lost at the same time, and probably for the same reason."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import chain
from typing import Generic, TypeVar

from zkdash.web.components.labels import casefold_parts

SIMULTANEOUS_WINDOW_MS = 120_000
"""Clusters that are lost within this time of each other probably have the same problem."""
MIN_GROUP_SIZE = 3
NEARLY_ALL_RATIO = 0.8
"""If this share of all clusters is lost at once, zkdash's own network is the likeliest cause."""
T = TypeVar("T")


@dataclass(frozen=True, slots=True, eq=False)
class _Loss(Generic[T]):
    at: int
    label_parts: frozenset[str]
    item: T


def group_simultaneous_losses(lost: Iterable[tuple[int, str, T]], cluster_count: int) -> list[list[T]]:
    """Group clusters that were lost at about the same time and share a part of their labels, such as the region.

    `lost` has each one's time (UTC ms), its label and what to return for it. If nearly all clusters were
    lost at once, they're one group, whatever they're called. Each of the other clusters is a group of its own.
    """
    ungrouped = [_Loss(at, casefold_parts(label), item) for at, label, item in lost]
    ungrouped.sort(key=lambda loss: loss.at)

    groups = []
    while ungrouped:
        group = _find_next_group(ungrouped, cluster_count)
        groups.append([loss.item for loss in group])
        ungrouped = [loss for loss in ungrouped if loss not in group]
    return groups


def _find_next_group(losses: list[_Loss[T]], cluster_count: int) -> list[_Loss[T]]:
    """Return the largest group among the losses around the earliest one; otherwise that one alone."""
    earliest = losses[0]
    simultaneous = [loss for loss in losses if loss.at - earliest.at <= SIMULTANEOUS_WINDOW_MS]
    if len(simultaneous) >= max(MIN_GROUP_SIZE, NEARLY_ALL_RATIO * cluster_count):
        return simultaneous

    count_by_label_part = Counter(chain.from_iterable(loss.label_parts for loss in simultaneous))
    if count_by_label_part:
        commonest_part, occurrences = count_by_label_part.most_common(1)[0]
        if occurrences >= MIN_GROUP_SIZE:
            return [loss for loss in simultaneous if commonest_part in loss.label_parts]
    return [earliest]
