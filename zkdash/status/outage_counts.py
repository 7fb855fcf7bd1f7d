"""Count the records of several clusters. What paths of one ensemble had at the same time counts once. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

from zkdash.status.uptime import Period
from zkdash.store.outages import OutageKind
from zkdash.timeline.cluster_log import ClusterLog

PeriodsByKind = Mapping[OutageKind, Sequence[Period]]
"""The times of one cluster's records."""


def count_records(periods_by_cluster: Mapping[str, PeriodsByKind], log: ClusterLog) -> dict[OutageKind, int]:
    """Return the number of each kind that occurs, in the order of OutageKind."""
    counts = dict.fromkeys(OutageKind, 0)
    for kind in OutageKind:
        of_kind = {cluster: periods[kind] for cluster, periods in periods_by_cluster.items() if kind in periods}
        for periods_of_paths in group_by_ensemble(of_kind, log):
            if len(periods_of_paths) == 1 or kind is OutageKind.APPLICATION:  # each path has applications of its own
                counts[kind] += sum(map(len, periods_of_paths))
            else:
                counts[kind] += _count_simultaneous_once(periods_of_paths)
    return {kind: number for kind, number in counts.items() if number}


def keep_one_for_each_failure(records: PeriodsByKind) -> PeriodsByKind:
    """Of a failure that crossed edges of maintenance, keep only the first part that wasn't planned."""
    if OutageKind.PLANNED not in records:
        return records
    ends = {period.end for period in _list_unplanned(records)}
    resumed_at = {planned.end for planned in records[OutageKind.PLANNED] if planned.start in ends}
    kept = {}
    for kind, periods in drop_planned_parts(records).items():
        if first_parts := [period for period in periods if period.start not in resumed_at]:
            kept[kind] = first_parts
    return kept


def drop_planned_parts(records: PeriodsByKind) -> PeriodsByKind:
    """Leave out the planned parts of failures that crossed an edge of maintenance."""
    if OutageKind.PLANNED not in records:
        return records
    edges = {at for period in _list_unplanned(records) for at in (period.start, period.end)}
    planned = [each for each in records[OutageKind.PLANNED] if each.start not in edges and each.end not in edges]
    return {**records, OutageKind.PLANNED: planned}


def _list_unplanned(records: PeriodsByKind) -> list[Period]:
    return [period for kind, periods in records.items() if kind is not OutageKind.PLANNED for period in periods]


def group_by_ensemble(
    periods_by_cluster: Mapping[str, Sequence[Period]], log: ClusterLog
) -> list[list[Sequence[Period]]]:
    """Return for each ensemble the periods of each path that began while it was there."""
    groups: dict[str, list[Sequence[Period]]] = defaultdict(list)
    for cluster, periods in periods_by_cluster.items():
        homes = log.list_homes(cluster)
        for home in homes:
            there = periods if len(homes) == 1 else [each for each in periods if home.since <= each.start < home.until]
            groups[home.ensemble].append(there)
    return list(groups.values())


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
