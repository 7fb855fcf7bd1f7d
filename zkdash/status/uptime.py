"""How much of a time window a cluster was up, down, in maintenance and not monitored. Pure. Times are UTC ms."""

from __future__ import annotations

import operator
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import accumulate, pairwise

from zkdash.common.spans import format_spans, parse_spans_ms

WINDOWS_MS = parse_spans_ms("24h", "7d", "30d", "90d")
WINDOW_WORDS = format_spans(WINDOWS_MS)
LONGEST_WINDOW_MS = max(WINDOWS_MS.values())


@dataclass(frozen=True, slots=True, order=True)
class Period:
    start: int
    end: int


class PeriodIndex:
    """Measures any number of periods, which may overlap, by bisection. Starts and ends needn't be in pairs."""

    def __init__(self, starts: Iterable[int] = (), ends: Iterable[int] = ()) -> None:
        self._starts = sorted(starts)
        self._ends = sorted(ends)
        # From these starts to the ends, the same time is covered without overlaps.
        self._piece_starts = list(map(max, self._starts, [0, *self._ends], strict=False))
        self._ms_before_piece: list[int] = list(
            accumulate(map(operator.sub, self._ends, self._piece_starts, strict=False), initial=0)
        )

    @classmethod
    def of(cls, periods: Collection[Period]) -> PeriodIndex:
        return cls((period.start for period in periods), (period.end for period in periods))

    def count(self, since: int, until: int) -> int:
        """Return how many periods overlap or touch a window."""
        return bisect_right(self._starts, until) - bisect_left(self._ends, since)

    def sum_ms(self, since: int, until: int) -> int:
        """Return how much of a window is in any period."""
        return self._sum_ms_until(until) - self._sum_ms_until(since)

    def sum_ms_between(self, edges: Iterable[int]) -> list[int]:
        return [later - earlier for earlier, later in pairwise(map(self._sum_ms_until, edges))]

    def _sum_ms_until(self, at: int) -> int:
        index = bisect_right(self._ends, at)
        if index == len(self._ends):
            return self._ms_before_piece[index]
        return self._ms_before_piece[index] + max(at - self._piece_starts[index], 0)

    def list_pieces(self, window: Period) -> list[Period]:
        """Return periods that cover the same time of a window, and may reach beyond it."""
        indexes = slice(bisect_left(self._ends, window.start), bisect_right(self._piece_starts, window.end))
        return list(map(Period, self._piece_starts[indexes], self._ends[indexes], strict=False))


@dataclass(frozen=True, slots=True)
class Uptime:
    """A cluster's uptime in one window. `monitored_since` is the first monitored time in it, or else `until`."""

    since: int
    until: int
    monitored_since: int
    monitored_ms: int
    down_ms: int
    outage_count: int
    maintenance_ms: int = 0
    """The part of the monitored time that counts as neither up nor down."""
    is_known: bool = True

    @property
    def up_ms(self) -> int:
        return self.monitored_ms - self.maintenance_ms - self.down_ms

    @property
    def not_monitored_ms(self) -> int:
        return self.until - self.since - self.monitored_ms

    @property
    def ratio(self) -> float | None:
        """The share of the monitored time outside maintenance without downtime, 0 to 1; None if there is none."""
        counted_ms = self.monitored_ms - self.maintenance_ms
        return 1 - self.down_ms / counted_ms if counted_ms else None

    @property
    def monitored_fraction(self) -> float:
        return self.monitored_ms / (self.until - self.since) if self.monitored_ms else 0.0


@dataclass(frozen=True, slots=True)
class DayUptime:
    """One day, or as much of it as has passed. `outage_ms` includes time in which zkdash restarted during an outage."""

    length_ms: int
    monitored_ms: int
    outage_ms: int
    maintenance_ms: int = 0


@dataclass(frozen=True, slots=True)
class UptimeHistory:
    """When a cluster was monitored, in order and without overlaps, and the periods of its downtime."""

    monitored: Sequence[Period] = ()
    outages: PeriodIndex = field(default_factory=PeriodIndex)
    new_addresses_at: int = 0
    """Outages that ended until then don't count, because they may be those of another ensemble."""
    maintenance: PeriodIndex = field(default_factory=PeriodIndex)
    """It lies within the monitored time, and overlaps no downtime."""
    is_known: bool = True
    """Otherwise it's empty, because the records are still being derived."""

    def compute_uptime_by_window(self, now: int) -> dict[str, Uptime]:
        return {name: self.compute_uptime(now - window_ms, now) for name, window_ms in WINDOWS_MS.items()}

    def compute_uptime(self, since: int, until: int) -> Uptime:
        clipped = (Period(max(period.start, since), min(period.end, until)) for period in self.monitored)
        monitored = merge_periods(clipped)
        return Uptime(
            since=since,
            until=until,
            monitored_since=monitored[0].start if monitored else until,
            monitored_ms=sum(period.end - period.start for period in monitored),
            down_ms=sum(self.outages.sum_ms(period.start, period.end) for period in monitored),
            outage_count=self._count_outages(since, until),
            maintenance_ms=self.maintenance.sum_ms(since, until),
            is_known=self.is_known,
        )

    def _count_outages(self, since: int, until: int) -> int:
        if self.new_addresses_at and since <= self.new_addresses_at:
            since = self.new_addresses_at + 1
        return self.outages.count(since, until) if since <= until else 0

    def compute_days_between(self, edges: Sequence[int]) -> list[DayUptime]:
        lengths = [end - start for start, end in pairwise(edges)]
        indexes = (PeriodIndex.of(self.monitored), self.outages, self.maintenance)
        return list(map(DayUptime, lengths, *(index.sum_ms_between(edges) for index in indexes), strict=False))


def merge_periods(periods: Iterable[Period]) -> list[Period]:
    """Return the same time as periods that are in order, and neither overlap nor are empty."""
    merged: list[Period] = []
    for period in sorted(periods, key=operator.attrgetter("start")):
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


def intersect_periods(periods: Collection[Period], others: Iterable[Period]) -> list[Period]:
    """Return the parts of the periods that are in any of the others, in order."""
    return subtract_periods(periods, subtract_periods(periods, others))
