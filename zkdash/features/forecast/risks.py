"""The rows of the Risks table: forecasts and risky versions in one ranking. Pure."""

from __future__ import annotations

import enum
import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from zkdash.common.events import Severity
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.common.words import count
from zkdash.config.releases import ReleaseStatus
from zkdash.features.forecast.checks import FIX_BY_CHECK, HORIZON_MS, Forecast, Usage

CRITICAL_WITHIN_MS = 7 * DAY_MS
TREND_WIDTH = 100
TREND_HEIGHT = 30
MAX_TREND_POINTS = 28


class Category(enum.StrEnum):
    CAPACITY = "capacity"
    VERSIONS = "versions"
    CONFIGURATION = "configuration"


class Urgency(enum.IntEnum):
    """The groups of the ranking, the most urgent first."""

    DUE = enum.auto()
    ANY_TIME = enum.auto()
    DUE_LATER = enum.auto()
    UNSUPPORTED = enum.auto()
    OUTDATED = enum.auto()


TITLE_AND_CATEGORY_BY_CHECK = {
    "election": ("zxid rollover", Category.CAPACITY),
    "sequence": ("Sequence counter overflow", Category.CAPACITY),
    "list": ("High child count", Category.CAPACITY),
    "znode": ("Large znode", Category.CAPACITY),
    "disk": ("Disk usage", Category.CAPACITY),
    "heap": ("Heap exhaustion", Category.CAPACITY),
    "files": ("File descriptor limit", Category.CAPACITY),
    "certificate": ("TLS certificate expiry", Category.CONFIGURATION),
    "certificate between servers": ("Quorum TLS certificate expiry", Category.CONFIGURATION),
    "rejoin": ("Snapshots too slow for initLimit", Category.CONFIGURATION),
    "voters": ("No fault tolerance", Category.CONFIGURATION),
    "quorum": ("Quorum depends on one host", Category.CONFIGURATION),
}


@dataclass(frozen=True, slots=True)
class Trend:
    """Coordinates for a chart whose top is the limit: the `past` as SVG points, which end at `x`, `y`."""

    past: str
    x: float
    y: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Risk:
    """A row of the table. It's about either a `forecast` or a `release`."""

    title: str
    description: str
    category: Category
    urgency: Urgency
    clusters: Sequence[str]
    mitigation: str
    mitigation_details: str = ""
    severity: Severity = Severity.INFO
    due_in_ms: int | None = None
    """0 or less if the limit has been reached."""
    forecast: Forecast | None = None
    release: ReleaseStatus | None = None

    @property
    def when(self) -> str:
        if self.due_in_ms is None:
            return "Could happen now" if self.urgency is Urgency.ANY_TIME else "Ongoing"
        if self.due_in_ms <= 0:
            return "Now"
        if self.due_in_ms < HOUR_MS:
            return "Within an hour"
        if self.due_in_ms < 2 * DAY_MS:
            return f"In {count(round(self.due_in_ms / HOUR_MS), 'hour')}"
        return f"In {count(round(self.due_in_ms / DAY_MS), 'day')}"

    @property
    def trend(self) -> Trend | None:
        """The way to the limit; None without a history or a date."""
        usage = self.forecast.usage if self.forecast else None
        if usage is None or len(usage.fractions) < 2 or self.due_in_ms is None:
            return None
        return _plot_trend(usage, max(self.due_in_ms, 0))


def rank_risks(risks: Iterable[Risk]) -> list[Risk]:
    """Return the most urgent first. Equal ones keep their order."""
    return sorted(risks, key=lambda risk: (risk.urgency, risk.due_in_ms or 0))


def describe_forecast(forecast: Forecast, clusters: Sequence[str], now: int) -> Risk:
    """Return the row for a forecast. Those about versions are part of `describe_release`."""
    due_in_ms = None
    if forecast.at is not None:
        due_in_ms = forecast.at - now
    elif forecast.usage is not None and forecast.usage.fractions[-1] >= 1:
        due_in_ms = 0

    if due_in_ms is None:
        urgency, severity = Urgency.ANY_TIME, Severity.WARNING
    elif due_in_ms >= HORIZON_MS:
        urgency, severity = Urgency.DUE_LATER, Severity.INFO
    else:
        urgency, severity = Urgency.DUE, Severity.CRITICAL if due_in_ms < CRITICAL_WITHIN_MS else Severity.WARNING

    title, category = TITLE_AND_CATEGORY_BY_CHECK[forecast.check]
    fix = FIX_BY_CHECK[forecast.check]
    return Risk(
        title=title,
        description=forecast.text,
        category=category,
        urgency=urgency,
        severity=severity,
        due_in_ms=due_in_ms,
        clusters=clusters,
        mitigation=fix.action,
        mitigation_details=fix.details,
        forecast=forecast,
    )


def describe_release(release: ReleaseStatus, clusters: Sequence[str], *, can_lose_data: bool) -> Risk:
    """Return the row for a release, headed by its worst problem. Only ensembles `can_lose_data`."""
    ended = release.branch.ended if release.branch else None
    description = f"No fixes since {ended}." if ended else ""
    if can_lose_data:
        title, urgency = "has a known data loss bug", Urgency.ANY_TIME
        description = f"{release.data_loss[0].id}: {release.data_loss[0].summary} {description}".rstrip()
    elif ended:
        title, urgency = "is end of life", Urgency.UNSUPPORTED
    elif release.vulnerabilities:
        title, urgency = f"has {count(len(release.vulnerabilities), 'known CVE')}", Urgency.UNSUPPORTED
    else:
        title, urgency, description = "is outdated", Urgency.OUTDATED, "No known CVEs."

    # A standalone server has no rolling upgrade.
    upgrade = FIX_BY_CHECK["version"].action if can_lose_data else "Upgrade to"
    return Risk(
        title=f"{release.version} {title}",
        description=description,
        category=Category.VERSIONS,
        urgency=urgency,
        severity=Severity.WARNING if can_lose_data else Severity.INFO,
        clusters=clusters,
        mitigation=f"{upgrade} {release.upgrade}" if release.upgrade else "No fixed release is known",
        release=release,
    )


def _plot_trend(usage: Usage, due_in_ms: int) -> Trend:
    last_hour = len(usage.fractions) - 1
    width_per_hour = TREND_WIDTH / (last_hour + due_in_ms / HOUR_MS)
    hours = range(last_hour, -1, -math.ceil(last_hour / MAX_TREND_POINTS))[::-1]
    points = [
        (round(hour * width_per_hour, 1), round(TREND_HEIGHT * (1 - min(usage.fractions[hour], 1)), 1))
        for hour in hours
    ]
    return Trend(" ".join(f"{x},{y}" for x, y in points), *points[-1])
