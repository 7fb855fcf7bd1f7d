"""How much of a time window a cluster was up, down and not monitored. Pure. Times are UTC ms."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from zkdash.common.spans import DAY_MS, format_spans, parse_spans_ms

WINDOWS_MS = parse_spans_ms("24h", "7d", "30d", "90d")
WINDOW_WORDS = format_spans(WINDOWS_MS)
LONGEST_WINDOW_MS = max(WINDOWS_MS.values())


@dataclass(frozen=True, slots=True, order=True)
class Period:
    start: int
    end: int


@dataclass(frozen=True, slots=True)
class Uptime:
    """A cluster's uptime in one window. `monitored_since` is the first monitored time in it, or else `until`."""

    since: int
    until: int
    monitored_since: int
    monitored_ms: int
    down_ms: int
    outage_count: int

    @property
    def up_ms(self) -> int:
        return self.monitored_ms - self.down_ms

    @property
    def not_monitored_ms(self) -> int:
        return self.until - self.since - self.monitored_ms

    @property
    def ratio(self) -> float | None:
        """The share of the monitored time without an outage, 0 to 1; None if nothing was monitored."""
        return 1 - self.down_ms / self.monitored_ms if self.monitored_ms else None

    @property
    def monitored_fraction(self) -> float:
        return self.monitored_ms / (self.until - self.since) if self.monitored_ms else 0.0


@dataclass(frozen=True, slots=True)
class DayUptime:
    """One day, or as much of it as has passed. `outage_ms` includes time in which zkdash restarted during an outage."""

    length_ms: int
    monitored_ms: int
    outage_ms: int


@dataclass(frozen=True, slots=True)
class UptimeHistory:
    """When a cluster was monitored, in order and without overlaps, and the periods of its outages."""

    monitored: Sequence[Period] = ()
    outages: Sequence[Period] = ()

    def compute_uptime_by_window(self, now: int) -> dict[str, Uptime]:
        return {name: self.compute_uptime(now - window_ms, now) for name, window_ms in WINDOWS_MS.items()}

    def compute_uptime(self, since: int, until: int) -> Uptime:
        clipped = (Period(max(period.start, since), min(period.end, until)) for period in self.monitored)
        monitored = merge_periods(clipped)
        monitored_ms = _sum_ms(monitored)
        return Uptime(
            since=since,
            until=until,
            monitored_since=monitored[0].start if monitored else until,
            monitored_ms=monitored_ms,
            down_ms=monitored_ms - _sum_ms(subtract_periods(monitored, self.outages)),
            outage_count=sum(outage.end >= since and outage.start <= until for outage in self.outages),
        )

    def compute_days(self, since: int, until: int) -> list[DayUptime]:
        """Return the days from `since`, at which the first one starts, to the one that contains `until`."""
        lengths = _sum_ms_by_day([Period(since, until)], since, until)
        monitored = _sum_ms_by_day(self.monitored, since, until)
        outages = _sum_ms_by_day(self.outages, since, until)
        return list(map(DayUptime, lengths, monitored, outages))


def _sum_ms_by_day(periods: Iterable[Period], since: int, until: int) -> list[int]:
    sums = [0] * ((until - since) // DAY_MS + 1)
    for period in merge_periods(periods):
        start = max(period.start, since)
        end = min(period.end, until)
        while start < end:
            day = (start - since) // DAY_MS
            end_in_day = min(end, since + (day + 1) * DAY_MS)
            sums[day] += end_in_day - start
            start = end_in_day
    return sums


def _sum_ms(periods: Iterable[Period]) -> int:
    return sum(period.end - period.start for period in periods)


def merge_periods(periods: Iterable[Period]) -> list[Period]:
    """Return the same time as periods that are in order, and neither overlap nor are empty."""
    merged: list[Period] = []
    for period in sorted(periods):
        if period.end <= period.start:
            continue
        if merged and period.start <= merged[-1].end:
            merged[-1] = Period(merged[-1].start, max(merged[-1].end, period.end))
        else:
            merged.append(period)
    return merged


def subtract_periods(periods: Iterable[Period], gaps: Iterable[Period]) -> list[Period]:
    """Return the parts of the periods that are in none of the gaps, in order."""
    remaining_gaps = deque(merge_periods(gaps))
    parts = []
    for period in merge_periods(periods):
        start = period.start
        while remaining_gaps and remaining_gaps[0].start < period.end:
            gap = remaining_gaps[0]
            parts.append(Period(start, gap.start))
            start = max(start, gap.end)
            if gap.end > period.end:
                break  # it may reach into the next period
            remaining_gaps.popleft()
        parts.append(Period(start, period.end))
    return [part for part in parts if part.start < part.end]
