"""What servers usually do, according to their history alone: a restart of zkdash doesn't change it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from statistics import median, median_low

from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.ensemble.samples import CHARTED_METRICS
from zkdash.features.slowness.activity import COUNTERS, RECEIVED, Activities, Activity
from zkdash.history import HistoryService
from zkdash.history.rollups import Bucket, Series

STORED_COUNTERS = tuple(name for name in COUNTERS if name in CHARTED_METRICS)
RECENT_MS = 3 * HOUR_MS
"""How far zkdash looks back if it doesn't know this time of the day from earlier days."""
RECENT_POINTS = 1000
MIN_BASELINE_TTL_MS = 5_000
# Indexes in a Bucket
AVERAGE = 1
MAXIMUM = 2


@dataclass(frozen=True, slots=True)
class Baseline:
    """What each server usually does. It has to be read again at `valid_until` (UTC ms)."""

    by_server: Activities = field(default_factory=dict)
    valid_until: int = 0


async def read_baseline(history: HistoryService, cluster: str, present: Activities, now: int) -> Baseline:
    """Read what is usual for the servers that have a `present` activity. Raises StoreUnavailable."""
    week = await history.series(cluster, None, STORED_COUNTERS, now - 7 * DAY_MS, now, 7 * 24 + 1)
    earlier_days = {
        server: usual for server, usual in compute_baseline_of_hour(week, now).items() if RECEIVED in usual.rates
    }
    if present.keys() <= earlier_days.keys():
        return Baseline(earlier_days, now + HOUR_MS)

    recent = await history.series(cluster, None, STORED_COUNTERS, now - RECENT_MS, now, RECENT_POINTS)
    by_server = compute_recent_baseline(recent, present) | earlier_days
    # A short history changes quickly.
    history_ms = min(_measure_history_ms(recent, server, now) for server in present.keys() - earlier_days.keys())
    return Baseline(by_server, now + min(max(history_ms // 2, MIN_BASELINE_TTL_MS), HOUR_MS))


def _measure_history_ms(recent: Series, server: str, now: int) -> int:
    points = recent.series.get((server, RECEIVED), ())
    times = [at for at, point in zip(recent.times, points, strict=False) if point is not None]
    return now - min(times, default=now)


def compute_baseline_of_hour(week: Series, until: int) -> dict[str, Activity]:
    """Return what servers did around this time (UTC ms) on earlier days: the median of each day's busiest hour.

    So a job that runs every night is usual, even if it's over within the hour or begins a little earlier. Today doesn't
    count, because it has the present trouble.
    """
    indexes_by_day = defaultdict[int, list[int]](list)
    for index, at in enumerate(week.times):
        days_ago, earlier_ms = divmod(until - at + HOUR_MS, DAY_MS)
        if days_ago > 0 and earlier_ms <= 3 * HOUR_MS:
            indexes_by_day[days_ago].append(index)

    rates_by_server = defaultdict[str, dict[str, float]](dict)
    for (server, name), points in week.series.items():
        statistic = AVERAGE if name.startswith(("sum_", "cnt_")) else MAXIMUM  # a short job hardly changes an average
        daily_peaks = []
        for indexes in indexes_by_day.values():
            buckets = [points[index] for index in indexes]
            if values := [bucket[statistic] for bucket in buckets if bucket is not None]:
                daily_peaks.append(max(values))
        if daily_peaks:
            rates_by_server[server][name] = median(daily_peaks)

    return {server: Activity(rates) for server, rates in rates_by_server.items()}


def compute_recent_baseline(recent: Series, present: Activities) -> dict[str, Activity]:
    """Return the median of each rate before it rose to its `present` level, or of all values if it hasn't risen."""
    rates_by_server = defaultdict[str, dict[str, float]](dict)
    for (server, name), points in recent.series.items():
        # A sum and its count must be from the same time.
        sum_name = name.replace("cnt_", "sum_", 1)
        present_rate = present.get(server, Activity()).rate(sum_name)
        end = _find_rise(recent.series.get((server, sum_name), ()), present_rate)
        if values := [point[AVERAGE] for point in points[:end] if point is not None]:
            rates_by_server[server][name] = median_low(values)
    return {server: Activity(rates) for server, rates in rates_by_server.items()}


def _find_rise(points: Sequence[Bucket | None], present_rate: float) -> int | None:
    """Return the index after the last value that was below a third of the present one; None if there is none."""
    for index in reversed(range(len(points))):
        point = points[index]
        if point is not None and point[AVERAGE] < present_rate / 3:
            return index + 1
    return None
