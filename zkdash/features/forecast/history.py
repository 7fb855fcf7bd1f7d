"""The history of the servers' metrics, and the trends that forecasts rely on. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from statistics import fmean, median

from zkdash.common.spans import DAY_MS

HOURS_PER_DAY = 24
DAYS_PER_WEEK = 7
HOURS_PER_WEEK = DAYS_PER_WEEK * HOURS_PER_DAY
HISTORY_HOURS = 2 * HOURS_PER_WEEK
DATA_SIZE_METRIC = "approximate_data_size"
METRICS = ("zxid", DATA_SIZE_METRIC, "znode_count", "sum_snapshottime", "cnt_snapshottime", "disk_bytes")
"""The metrics whose history the checks need."""

GROWTH_CHANGE_FACTOR = 1.3
"""Two days differ if one has grown this many times as much as the other."""
MIN_TREND_DAYS = 4
"""A change that lasts so many days in a row is a trend, and no import."""
STEADY_WEEK_FACTOR = 5
"""A week has no import if it has grown more than this many times as much as its busiest day."""
MIN_GROWING_DAYS = 4
"""Growth that is concentrated on fewer days, such as one import, says nothing about the future."""
MIN_SNAPSHOTS = 3
MIN_PERCENT_OF_HOURS_WITH_DATA = 80


@dataclass(frozen=True, slots=True)
class History:
    """Hourly averages of the servers' metrics until now, by (server, metric); None for hours without data."""

    hourly_averages: Mapping[tuple[str, str], Sequence[float | None]] = field(default_factory=dict)

    def get_hourly_averages(self, server: str, metric: str) -> list[float]:
        """Return the hourly averages of the last whole weeks, or of all hours if there's less than a week."""
        return _drop_hours_without_data(self._get_hours_of_whole_weeks(server, metric))

    def has_week_of_data(self, server: str, metric: str) -> bool:
        """Return whether there's enough for a date: at least a week, with data for four fifths of the hours."""
        hours = self._get_hours_of_whole_weeks(server, metric)
        min_hours_with_data = len(hours) * MIN_PERCENT_OF_HOURS_WITH_DATA // 100
        return len(hours) >= HOURS_PER_WEEK and len(_drop_hours_without_data(hours)) >= min_hours_with_data

    def estimate_growth_per_ms(self, server: str, metric: str) -> float:
        """Return how fast a size grows; 0 if that's unknown, it doesn't grow, or it has grown in a few steps."""
        if not self.has_week_of_data(server, metric):
            return 0.0

        size_by_day = {}
        for day, hours in enumerate(split_into_days(self._get_hours_of_whole_weeks(server, metric))):
            if sizes := _drop_hours_without_data(hours):
                size_by_day[day] = fmean(sizes)

        daily_growth = [
            (size_by_day[later_day] - size_by_day[earlier_day]) / (later_day - earlier_day)
            for earlier_day, later_day in pairwise(size_by_day)
        ]
        return max(0.0, estimate_daily_growth(daily_growth)) / DAY_MS

    def estimate_snapshot_ms(self, server: str) -> float:
        """Return how long a server usually takes to write a snapshot, 0 if unknown. One slow snapshot doesn't count."""
        totals_ms = self.hourly_averages.get((server, "sum_snapshottime"), ())
        snapshot_counts = self.hourly_averages.get((server, "cnt_snapshottime"), ())

        durations_ms = []
        for total_ms, snapshot_count in zip(totals_ms, snapshot_counts, strict=False):
            if total_ms and snapshot_count:
                durations_ms.append(total_ms / snapshot_count)
        return median(durations_ms) if len(durations_ms) >= MIN_SNAPSHOTS else 0.0

    def _get_hours_of_whole_weeks(self, server: str, metric: str) -> Sequence[float | None]:
        """Return the hours of the last whole weeks. If there's less than a week, return all since the first data."""
        hours = self.hourly_averages.get((server, metric), ())
        first_with_data = next((index for index, value in enumerate(hours) if value is not None), len(hours))
        hours = hours[first_with_data:]

        if len(hours) < HOURS_PER_WEEK:
            return hours
        hours_of_partial_week = len(hours) % HOURS_PER_WEEK
        return hours[hours_of_partial_week:]


def estimate_daily_growth(daily_growth: Sequence[float]) -> float:
    """Return the growth to expect per day, 0 if it's unknown because only a few days have grown.

    If the last days all differ in the same way from the same weekdays a week earlier, that trend goes on. Otherwise the
    latest week without an import counts, because an import says nothing about the future.
    """
    last_week = daily_growth[-DAYS_PER_WEEK:]
    previous_week = daily_growth[-2 * DAYS_PER_WEEK : -DAYS_PER_WEEK] or daily_growth

    last_days = last_week[-MIN_TREND_DAYS:]
    same_weekdays = previous_week[-MIN_TREND_DAYS:]
    if _has_trend(before=same_weekdays, after=last_days):
        return fmean(previous_week) * sum(last_days) / sum(same_weekdays)

    for week in (last_week, previous_week):
        if _is_growth_steady(week):
            return fmean(week)

    is_spread_over_several_days = sum(daily_growth) >= MIN_GROWING_DAYS * max(daily_growth)
    return fmean(daily_growth) if is_spread_over_several_days else 0.0


def _has_trend(*, before: Sequence[float], after: Sequence[float]) -> bool:
    factors = [new / old for old, new in zip(before, after, strict=False) if old > 0]
    if len(factors) != MIN_TREND_DAYS:
        return False
    did_all_days_grow_more = min(factors) > GROWTH_CHANGE_FACTOR
    did_all_days_grow_less = max(factors) < 1 / GROWTH_CHANGE_FACTOR
    return did_all_days_grow_more or did_all_days_grow_less


def _is_growth_steady(daily_growth: Sequence[float]) -> bool:
    return sum(daily_growth) > STEADY_WEEK_FACTOR * max(daily_growth)  # no single day dominates


def split_into_days[Value](hours: Sequence[Value]) -> list[Sequence[Value]]:
    return [hours[start : start + HOURS_PER_DAY] for start in range(0, len(hours), HOURS_PER_DAY)]


def _drop_hours_without_data(hours: Sequence[float | None]) -> list[float]:
    return [value for value in hours if value is not None]
