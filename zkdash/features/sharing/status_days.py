"""The daily bars of a status page. Pure. Days are UTC days, and times are UTC ms."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from itertools import groupby

from zkdash.common.clock import format_duration
from zkdash.common.spans import DAY_MS
from zkdash.rules.rule import Impact
from zkdash.status.audiences import DISRUPTIONS
from zkdash.status.uptime import DayUptime, PeriodIndex, UptimeHistory

DAYS = 90
DAYS_ON_PHONES = 30
"""Also used in static/css/pages/status.css."""
MIN_MONITORED_FRACTION = 0.99
"""A day counts as monitored although zkdash was restarted."""


class DayState(enum.StrEnum):
    UP = "up"
    OUTAGE = "outage"
    DISRUPTION = "disruption"
    MAINTENANCE = "maintenance"
    PARTLY_MONITORED = "partly-monitored"
    NOT_MONITORED = "not-monitored"


@dataclass(frozen=True, slots=True)
class DayRun:
    """Consecutive days of which the same is said. `offset` is the number of days before them on the page."""

    offset: int
    length: int
    first_day_at: int
    state: DayState
    text: str

    @property
    def last_day_at(self) -> int:
        return self.first_day_at + (self.length - 1) * DAY_MS


def find_first_day(now: int, days: int) -> int:
    """Return the start of the first of so many days, of which today is the last."""
    return (now // DAY_MS - days + 1) * DAY_MS


def build_day_runs(
    history: UptimeHistory, disruptions: PeriodIndex, now: int, impact: Impact = Impact.NONE
) -> tuple[DayRun, ...]:
    """Return a service's bars, oldest first. Equal days are drawn as one shape, which keeps large pages small.

    `impact` is the current one, behind which the records lag.
    """
    since = find_first_day(now, DAYS)
    edges = [*range(since, now + 1, DAY_MS), now]
    days = history.compute_days_between(edges)
    disrupted_ms = disruptions.sum_ms_between(edges)
    descriptions = list(map(_describe_day, days, map(bool, disrupted_ms), strict=False))
    if impact in DISRUPTIONS:
        descriptions[-1] = _describe_day(days[-1], was_disrupted=True)
    elif impact is not Impact.NONE and not days[-1].outage_ms:
        descriptions[-1] = (DayState.OUTAGE, "Ongoing outage")

    runs = []
    offset = 0
    for (state, text), equal_days in groupby(descriptions):
        length = len(list(equal_days))
        runs.append(DayRun(offset=offset, length=length, first_day_at=since + offset * DAY_MS, state=state, text=text))
        offset += length
    return tuple(runs)


def _describe_day(day: DayUptime, was_disrupted: bool) -> tuple[DayState, str]:
    also_maintenance = f", and maintenance for {format_duration(day.maintenance_ms)}" if day.maintenance_ms else ""
    if day.outage_ms:
        return DayState.OUTAGE, f"Outage for {format_duration(day.outage_ms)}{also_maintenance}"
    if was_disrupted:
        return DayState.DISRUPTION, f"Disruption without downtime{also_maintenance}"
    if day.maintenance_ms:
        return DayState.MAINTENANCE, f"Maintenance for {format_duration(day.maintenance_ms)}"
    if not day.monitored_ms:
        return DayState.NOT_MONITORED, "Not monitored"
    if day.monitored_ms < day.length_ms * MIN_MONITORED_FRACTION:
        return DayState.PARTLY_MONITORED, f"Monitored for {format_duration(day.monitored_ms)}, with no downtime"
    return DayState.UP, "No downtime"
