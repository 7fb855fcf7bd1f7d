"""A row of bars, each of which says how a cluster was in one period, such as a day. Times are UTC ms."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from zkdash.common.clock import format_duration
from zkdash.common.words import capitalise
from zkdash.status.outage_counts import PeriodsByKind
from zkdash.status.uptime import DayUptime, PeriodIndex, UptimeHistory
from zkdash.store.outages import OutageKind
from zkdash.web.components.outage_kinds import NOUN_BY_KIND
from zkdash.web.core.time_range import CUSTOM_RANGE, TimelineQuery, floor_to_second
from zkdash.web.core.urls import url_for_timeline

PROBLEM_KINDS = (OutageKind.DATA_LOSS, OutageKind.APPLICATION)
"""They affect clients, but aren't downtime."""
REPORTED_KINDS = (OutageKind.DOWNTIME, *PROBLEM_KINDS, OutageKind.PLANNED, OutageKind.NOT_AN_OUTAGE)
"""What is counted beside an uptime, so that it hides nothing."""
MIN_MONITORED_FRACTION = 0.99
"""A period counts as monitored although zkdash was restarted."""


class BarState(enum.StrEnum):
    UP = "up"
    OUTAGE = "outage"
    PROBLEM = "problem"
    MAINTENANCE = "maintenance"
    PARTLY_MONITORED = "partly-monitored"
    NOT_MONITORED = "not-monitored"


@dataclass(frozen=True, slots=True)
class UptimeBar:
    """`state` is the worst that happened, and `text` says all of it."""

    since: int
    until: int
    state: BarState
    text: str

    @property
    def is_eventful(self) -> bool:
        return self.state in (BarState.OUTAGE, BarState.PROBLEM, BarState.MAINTENANCE)


def list_bars(history: UptimeHistory, records: PeriodsByKind, edges: Sequence[int]) -> list[UptimeBar]:
    """Return a bar for the time between each two edges."""
    problem_times = {
        kind: PeriodIndex.of(records[kind]).sum_ms_between(edges) for kind in PROBLEM_KINDS if kind in records
    }
    days = history.compute_days_between(edges)

    bars = []
    for index, (since, until) in enumerate(pairwise(edges)):
        problem_ms = {kind: times[index] for kind, times in problem_times.items() if times[index]}
        state, text = _describe(days[index], problem_ms)
        bars.append(UptimeBar(since, until, state, text))
    return bars


def _describe(day: DayUptime, problem_ms: Mapping[OutageKind, int]) -> tuple[BarState, str]:
    facts = []
    if day.outage_ms:
        facts.append((BarState.OUTAGE, f"outage for {format_duration(day.outage_ms)}"))
    for kind, duration_ms in problem_ms.items():
        facts.append((BarState.PROBLEM, f"{NOUN_BY_KIND[kind]} for {format_duration(duration_ms)}"))
    if day.maintenance_ms:
        facts.append((BarState.MAINTENANCE, f"maintenance for {format_duration(day.maintenance_ms)}"))
    if not day.monitored_ms:
        facts.append((BarState.NOT_MONITORED, "not monitored"))
    elif day.monitored_ms < day.length_ms * MIN_MONITORED_FRACTION:
        facts.append((BarState.PARTLY_MONITORED, f"monitored for {format_duration(day.monitored_ms)}"))

    if not facts:
        return BarState.UP, "No downtime"
    worst_state, _ = facts[0]
    return worst_state, capitalise(", ".join(text for _, text in facts))


def url_for_outages(cluster: str, since: int, until: int) -> str:
    """Return the URL of the timeline with a cluster's outages in a period."""
    period = TimelineQuery(CUSTOM_RANGE, start=floor_to_second(since), end=floor_to_second(max(since + 1, until) + 999))
    return url_for_timeline(view="outages", cluster=cluster, **period.range_parameters())
