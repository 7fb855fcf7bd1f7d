"""Count the records of several clusters. What paths of one ensemble had at the same time counts once. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from zkdash.status.uptime import Period
from zkdash.store.outages import OutageKind

PeriodsByKind = Mapping[OutageKind, Sequence[Period]]
"""The times of one cluster's records."""
OnSameEnsemble = Callable[[str], Sequence[str]]


def count_records(
    periods_by_cluster: Mapping[str, PeriodsByKind], on_same_ensemble: OnSameEnsemble
) -> dict[OutageKind, int]:
    """Return the number of each kind that occurs, in the order of OutageKind."""
    counts = dict.fromkeys(OutageKind, 0)
    for paths in group_by_ensemble(periods_by_cluster, on_same_ensemble):
        for kind in OutageKind:
            periods_of_paths = [periods_by_cluster[path].get(kind, ()) for path in paths]
            if len(paths) == 1 or kind is OutageKind.APPLICATION:  # each path has applications of its own
                counts[kind] += sum(map(len, periods_of_paths))
            else:
                counts[kind] += _count_simultaneous_once(periods_of_paths)
    return {kind: number for kind, number in counts.items() if number}


def group_by_ensemble(clusters: Iterable[str], on_same_ensemble: OnSameEnsemble) -> list[list[str]]:
    paths_by_ensemble: dict[str, list[str]] = {}
    for cluster in clusters:
        paths_by_ensemble.setdefault(on_same_ensemble(cluster)[0], []).append(cluster)
    return list(paths_by_ensemble.values())


def _count_simultaneous_once(periods_of_paths: Sequence[Sequence[Period]]) -> int:
    """A record joins the previous outage if it overlaps that, unless its path is part of it already."""
    records: list[tuple[int, int, int]] = []
    for path, periods in enumerate(periods_of_paths):
        records += [(period.start, period.end, path) for period in periods]

    number = 0
    joined_paths: set[int] = set()
    lasts_until = -1
    for start, end, path in sorted(records):
        if start > lasts_until or path in joined_paths:
            number += 1
            joined_paths.clear()
        joined_paths.add(path)
        lasts_until = max(lasts_until, end)
    return number
