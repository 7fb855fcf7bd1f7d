"""Recognise clusters that were lost at the same time, and probably for the same reason."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import chain

from zkdash.web.components.labels import Traits

SIMULTANEOUS_WINDOW_MS = 120_000
"""Clusters that are lost within this time of each other probably have the same problem."""
MIN_GROUP_SIZE = 3
NEARLY_ALL_RATIO = 0.8
"""If this share of all clusters is lost at once, zkdash's own network is the likeliest cause."""


@dataclass(frozen=True, slots=True, eq=False)
class _Loss[T]:
    at: int
    end: float
    traits: Traits
    item: T


def group_simultaneous_losses[T](
    lost: Iterable[tuple[int, Traits, T]], cluster_count: int, get_end: Callable[[T], int | None] = lambda _item: None
) -> list[list[T]]:
    """Group clusters that were lost at about the same time and share a tag or a part of their labels.

    `lost` has each one's time (UTC ms), its traits and what to return for it. If nearly all clusters were
    lost at once, they're one group, whatever they're called. Each of the other clusters is a group of its own.

    All losses of a group overlap. `get_end` returns when one ended, or None if it's ongoing, as all are by default.
    """
    ungrouped = [_Loss(at, get_end(item) or math.inf, traits, item) for at, traits, item in lost]
    ungrouped.sort(key=lambda loss: loss.at)

    groups = []
    while ungrouped:
        group = _find_next_group(ungrouped, cluster_count)
        groups.append([loss.item for loss in group])
        ungrouped = [loss for loss in ungrouped if loss not in group]
    return groups


def _find_next_group[T](losses: list[_Loss[T]], cluster_count: int) -> list[_Loss[T]]:
    """Return the largest group among the losses around the earliest one; otherwise that one alone."""
    earliest = losses[0]
    nearby = [loss for loss in losses if loss.at - earliest.at <= SIMULTANEOUS_WINDOW_MS]
    simultaneous = _keep_overlapping(nearby)
    if len(simultaneous) >= max(MIN_GROUP_SIZE, NEARLY_ALL_RATIO * cluster_count):
        return simultaneous

    count_by_trait = Counter(chain.from_iterable(loss.traits for loss in nearby))
    candidates = [
        _keep_overlapping([loss for loss in nearby if trait in loss.traits])
        for trait, occurrences in count_by_trait.items()
        if occurrences >= MIN_GROUP_SIZE
    ]
    largest = max(candidates, key=len, default=[])
    return largest if len(largest) >= MIN_GROUP_SIZE else [earliest]


def _keep_overlapping[T](losses: list[_Loss[T]]) -> list[_Loss[T]]:
    """Return the most losses that were ongoing at one moment. They are sorted by their start."""
    ends = sorted(loss.end for loss in losses)
    ongoing_count_by_time = {loss.at: begun - bisect_left(ends, loss.at) for begun, loss in enumerate(losses, 1)}
    worst_moment = max(ongoing_count_by_time, key=lambda at: ongoing_count_by_time[at])
    return [loss for loss in losses if loss.at <= worst_moment <= loss.end]
