"""What servers usually do, according to their history alone: a restart of zkdash doesn't change it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from statistics import median, median_low

from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.ensemble.samples import CHARTED_METRICS
from zkdash.features.slowness.activity import COUNTERS, REQUESTS_METRIC, Activities, Activity
from zkdash.history import HistoryService
from zkdash.history.rollups import Bucket, Series

STORED_COUNTERS = tuple(name for name in COUNTERS if name in CHARTED_METRICS)
RECENT_MS = 3 * HOUR_MS
"""How far zkdash looks back if it doesn't know this time of the day from earlier days."""
RECENT_POINTS = 1000
HOURLY_POINTS_OF_WEEK = 7 * 24 + 1
MIN_RISE_FACTOR = 3
"""A rate has risen if it's more than this many times as high as it was."""
MIN_BASELINE_TTL_MS = 5_000
WINDOW_BEFORE_MS = 2 * HOUR_MS
WINDOW_AFTER_MS = HOUR_MS
"""How much earlier and later than the present time of day the hours are that count on earlier days."""
AVERAGE_INDEX = 1
MAXIMUM_INDEX = 2
"""In a Bucket."""


@dataclass(frozen=True, slots=True)
class Baseline:
    """What each server usually does. It has to be read again at `valid_until` (UTC ms)."""

    by_server: Activities = field(default_factory=dict)
    valid_until: int = 0


async def read_baseline(history: HistoryService, cluster: str, current_by_server: Activities, now: int) -> Baseline:
    """Read what is usual for the servers that have a current activity. Raises StoreUnavailable."""
    # The same time on earlier days is the best baseline. Servers without such a history get the last hours.
    week_series = await history.series(
        cluster, servers=None, metrics=STORED_COUNTERS, since=now - 7 * DAY_MS, until=now, points=HOURLY_POINTS_OF_WEEK
    )
    usual_on_earlier_days = {
        server: usual
        for server, usual in compute_baseline_of_hour(week_series, now).items()
        if REQUESTS_METRIC in usual.rate_by_counter
    }
    if current_by_server.keys() <= usual_on_earlier_days.keys():
        return Baseline(usual_on_earlier_days, valid_until=now + HOUR_MS)

    recent_series = await history.series(
        cluster, servers=None, metrics=STORED_COUNTERS, since=now - RECENT_MS, until=now, points=RECENT_POINTS
    )
    usual_by_server = compute_recent_baseline(recent_series, current_by_server) | usual_on_earlier_days

    # A short history changes quickly.
    servers_without_earlier_days = current_by_server.keys() - usual_on_earlier_days.keys()
    history_ms = min(
        _measure_length_of_history_ms(recent_series, server, now) for server in servers_without_earlier_days
    )
    ttl_ms = min(max(history_ms // 2, MIN_BASELINE_TTL_MS), HOUR_MS)
    return Baseline(usual_by_server, valid_until=now + ttl_ms)


def _measure_length_of_history_ms(recent_series: Series, server: str, now: int) -> int:
    buckets = recent_series.series.get((server, REQUESTS_METRIC), ())
    times = [at for at, bucket in zip(recent_series.times, buckets, strict=False) if bucket is not None]
    first_recorded_at = min(times, default=now)
    return now - first_recorded_at


def compute_baseline_of_hour(week_series: Series, now: int) -> dict[str, Activity]:
    """Return what servers did around this time (UTC ms) on earlier days: the median of each day's busiest hour.

    So a job that runs every night is usual, even if it's over within the hour or begins a little earlier. Today doesn't
    count, because it has the present trouble.
    """
    indexes_by_days_ago = _find_indexes_of_same_time_on_earlier_days(week_series.times, now)

    rates_by_server = defaultdict[str, dict[str, float]](dict)
    for (server, metric), buckets in week_series.series.items():
        # A sum is divided by its count later, so both are averages. Other metrics use the maximum, to show short jobs.
        statistic_index = AVERAGE_INDEX if metric.startswith(("sum_", "cnt_")) else MAXIMUM_INDEX
        daily_peaks = []
        for indexes in indexes_by_days_ago.values():
            buckets_of_day = [buckets[index] for index in indexes]
            if values := [bucket[statistic_index] for bucket in buckets_of_day if bucket is not None]:
                daily_peaks.append(max(values))
        if daily_peaks:  # their median makes a nightly job usual, but not the trouble of a single day
            rates_by_server[server][metric] = median(daily_peaks)

    return {server: Activity(rates) for server, rates in rates_by_server.items()}


def _find_indexes_of_same_time_on_earlier_days(times: Sequence[int], now: int) -> dict[int, list[int]]:
    """Return the indexes of the times that are around the present time of day, by how many days ago they are."""
    todays_window_end = now + WINDOW_AFTER_MS
    window_ms = WINDOW_BEFORE_MS + WINDOW_AFTER_MS

    indexes_by_days_ago = defaultdict[int, list[int]](list)
    for index, at in enumerate(times):
        days_ago, ms_before_window_end = divmod(todays_window_end - at, DAY_MS)
        is_in_window = ms_before_window_end <= window_ms
        if days_ago > 0 and is_in_window:  # today doesn't count, because it has the present trouble
            indexes_by_days_ago[days_ago].append(index)
    return indexes_by_days_ago


def compute_recent_baseline(recent_series: Series, current_by_server: Activities) -> dict[str, Activity]:
    """Return the median of each rate before it rose to its current level, or of all values if it hasn't risen."""
    rates_by_server = defaultdict[str, dict[str, float]](dict)
    for (server, metric), buckets in recent_series.series.items():
        # A sum and its count must be from the same time.
        sum_metric = metric.replace("cnt_", "sum_", 1)
        current_rate = current_by_server.get(server, Activity()).get_rate(sum_metric)
        rise_index = _find_index_of_rise(recent_series.series.get((server, sum_metric), ()), current_rate)
        # What came after the rise is the present load, not the usual one. Without a rise, all buckets count.
        buckets_before_rise = buckets[:rise_index]
        if values := [bucket[AVERAGE_INDEX] for bucket in buckets_before_rise if bucket is not None]:
            rates_by_server[server][metric] = median_low(values)
    return {server: Activity(rates) for server, rates in rates_by_server.items()}


def _find_index_of_rise(buckets: Sequence[Bucket | None], current_rate: float) -> int | None:
    """Return the index after the last value that was below a third of the present one; None if there is none."""
    for index in reversed(range(len(buckets))):
        bucket = buckets[index]
        was_much_lower = bucket is not None and bucket[AVERAGE_INDEX] < current_rate / MIN_RISE_FACTOR
        if was_much_lower:
            return index + 1
    return None
