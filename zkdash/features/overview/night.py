"""The outages of the last night."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from zkdash.timeline.events import Outage

EVENING_HOUR = 18
"""The hour when the night begins, in the time zone of zkdash's machine."""


@dataclass(frozen=True, slots=True)
class Night:
    """The number of outages since the evening (UTC ms), and how long the longest one took.

    `longest_ms` is None if one hasn't been seen to end. `suspensions` ended before the session was lost, or still may.
    """

    since: int
    outages: int
    longest_ms: int | None
    suspensions: int


def compute_night_start(now: int) -> int:
    """Return 18:00 of the previous day (UTC ms)."""
    local_now = datetime.fromtimestamp(now / 1000).astimezone()
    this_evening = local_now.replace(hour=EVENING_HOUR, minute=0, second=0, microsecond=0)
    yesterday_evening = this_evening - timedelta(days=1)
    return round(yesterday_evening.timestamp() * 1000)


def summarize_night(outages: Mapping[str, Collection[Outage]], cluster_names: Iterable[str], now: int) -> Night:
    """Summarise the outages of these clusters since yesterday evening."""
    night_start = compute_night_start(now)
    night_outages: list[Outage] = []
    for name in cluster_names:
        night_outages.extend(outage for outage in outages.get(name, ()) if outage.start >= night_start)
    outages_with_loss = [outage for outage in night_outages if outage.lost]

    longest_ms = None
    if outages_with_loss and all(outage.ended for outage in outages_with_loss):
        longest_ms = max(outage.lasted_ms for outage in outages_with_loss)
    return Night(
        night_start,
        outages=len(outages_with_loss),
        longest_ms=longest_ms,
        suspensions=len(night_outages) - len(outages_with_loss),
    )
