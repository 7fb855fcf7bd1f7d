"""When clusters are in planned maintenance, which is a property of silences. Pure. Times are UTC ms."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

from zkdash.alerts.silences import Silence
from zkdash.common.selector_edits import has_lost_by_rename
from zkdash.common.spans import DAY_MS
from zkdash.common.tags import ClusterIdentity
from zkdash.status.uptime import Period, merge_periods
from zkdash.timeline.renames import RenameLog

_LONGEST_WINDOW_MS = 7 * DAY_MS


@dataclass(frozen=True, slots=True)
class Maintenance:
    """One occurrence of a planned maintenance. It has nothing of its silence that is private."""

    silence_id: int
    period: Period
    public_message: str
    is_of_whole_cluster: bool
    """Otherwise it's limited to some servers, rules or severities. Then it's announced, but excuses no outage."""


def list_maintenance(
    silences: Iterable[Silence], clusters: Collection[ClusterIdentity], since: int, until: int, renames: RenameLog
) -> dict[str, list[Maintenance]]:
    """Return the occurrences that overlap a window, for each of the clusters."""
    maintenance_by_cluster: dict[str, list[Maintenance]] = {cluster.name: [] for cluster in clusters}
    for silence in silences:
        if not silence.is_maintenance:
            continue
        for applied, covered in group_by_coverage(silence, clusters, renames).items():
            occurrences = list_occurrences(applied, since, until)
            for cluster in covered:
                maintenance_by_cluster[cluster.name] += occurrences
    return maintenance_by_cluster


def group_by_coverage(
    silence: Silence, clusters: Iterable[ClusterIdentity], renames: RenameLog
) -> dict[Silence, list[ClusterIdentity]]:
    """Return a silence with its clusters. For those that a rename took out of its patterns, it has ended then."""
    groups: dict[Silence, list[ClusterIdentity]] = {}
    renamed_since = {rename.name for rename in renames.stored if rename.at > silence.created_at}
    for cluster in clusters:
        if silence.matchers.covers(cluster):
            groups.setdefault(silence, []).append(cluster)
        elif cluster.name in renamed_since and (applied := _find_part_before_rename(silence, cluster, renames)):
            groups.setdefault(applied, []).append(cluster)
    return groups


def _find_part_before_rename(silence: Silence, cluster: ClusterIdentity, renames: RenameLog) -> Silence | None:
    for rename in renames.list_renames_of(cluster.name):
        if rename.upgraded_at is not None:
            break  # version 1.4 has rewritten the silence, so it no longer tells about the former name
        had_begun = max(silence.starts_at, silence.created_at) < rename.at
        if had_begun and has_lost_by_rename(silence.matchers.selector, cluster, rename.former_name):
            was_over = any(at is not None and at <= rename.at for at in (silence.ends_at, silence.ended_at))
            return silence if was_over else replace(silence, ended_at=rename.at)
    return None


def list_current_maintenance(silences: Iterable[Silence], now: int) -> tuple[Maintenance, ...]:
    """Return what is going on of a cluster's maintenance: that of the whole cluster first, the latest end first."""
    current = (each for silence in silences for each in list_occurrences(silence, now, now))
    return tuple(sorted(current, key=lambda each: (not each.is_of_whole_cluster, -each.period.end)))


def find_next_maintenance(silence: Silence, now: int, until: int) -> Maintenance | None:
    """Return the first occurrence of a planned maintenance that begins after `now`, and by `until`."""
    return next((each for each in list_occurrences(silence, now, until) if each.period.start > now), None)


def list_excused_periods(maintenance: Iterable[Maintenance]) -> list[Period]:
    """Return the time in which a cluster counts as neither up nor down, in order."""
    return merge_periods(each.period for each in maintenance if each.is_of_whole_cluster)


def list_occurrences(silence: Silence, since: int, until: int) -> list[Maintenance]:
    start = max(silence.starts_at, silence.created_at)  # a start in the past excuses nothing that has happened
    ends = [at for at in (silence.ends_at, silence.ended_at) if at is not None]
    if silence.windows is None:
        periods = [Period(start, min(ends, default=until))]
    else:
        start, end = max(start, since - _LONGEST_WINDOW_MS), min([*ends, until + _LONGEST_WINDOW_MS])
        periods = [Period(*times) for times in silence.windows.list_open_times(start, end)]
    return [
        Maintenance(silence.id, period, silence.public_message, silence.matchers.matches_every_problem)
        for period in merge_periods(periods)
        if period.start <= until and period.end > since
    ]
