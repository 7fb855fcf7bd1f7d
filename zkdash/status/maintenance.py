"""When clusters are in planned maintenance, which is a property of silences. Pure. Times are UTC ms."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial

from zkdash.alerts.silences import Silence
from zkdash.common.spans import DAY_MS
from zkdash.status.uptime import Period, merge_periods
from zkdash.timeline.cluster_log import DatedIdentity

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
    silences: Iterable[Silence], identities: Mapping[str, Sequence[DatedIdentity]], since: int, until: int
) -> dict[str, list[Maintenance]]:
    """Return the occurrences that overlap a window, for each cluster as far as they covered it at their time."""
    list_occurrences_once = cache(partial(list_occurrences, since=since, until=until))
    maintenance_by_cluster: dict[str, list[Maintenance]] = {cluster: [] for cluster in identities}
    for silence in silences:
        for cluster, dated in identities.items() if silence.is_maintenance else ():
            for part in silence.list_parts(dated):
                maintenance_by_cluster[cluster] += list_occurrences_once(part)
    return maintenance_by_cluster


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
        Maintenance(silence.id, period, _get_public_message(silence, period), silence.matchers.matches_every_problem)
        for period in merge_periods(periods)
        if period.start <= until and period.end > since
    ]


def _get_public_message(silence: Silence, occurrence: Period) -> str:
    """Return the message, or "" for an occurrence that ended before the last edit, and may have had another one."""
    is_edited_since = bool(silence.window) and occurrence.end <= (silence.changed_at or 0)
    return "" if is_edited_since else silence.public_message
