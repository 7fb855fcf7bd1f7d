"""How long zkdash's syncs with the leader took in a time range, and what is usual. Times are UTC ms."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain, filterfalse
from math import isnan
from statistics import median
from typing import NamedTuple

from zkdash.common.spans import DAY_MS
from zkdash.history import HistoryService
from zkdash.history.measures import Measure
from zkdash.history.tracks import Track
from zkdash.status.uptime import Period
from zkdash.store.rows import Row

SLOW_MS = 100
MIN_RISE_FACTOR = 3
USUAL_MS = 7 * DAY_MS
"""The usual latency is the median of so much time."""
_SYNC_LATENCY = Measure("sync_latency")


class Interval(NamedTuple):
    average_ms: float
    start: int
    length_ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Latency:
    peak_ms: float
    usual_ms: float | None
    slowest: Interval
    """Among the intervals with a slow sample."""

    def is_high(self, value_ms: float) -> bool:
        return value_ms >= max(SLOW_MS, MIN_RISE_FACTOR * (self.usual_ms or 0))


async def read_latency(
    history: HistoryService, stored_servers: Sequence[Row], window: Period, sample_interval_s: float
) -> Latency | None:
    """Return None if nothing was measured. Raises StoreUnavailable."""
    is_short = window.end - window.start < USUAL_MS
    tracks, earlier = await history.read_tracks(
        stored_servers, _SYNC_LATENCY, since=window.start, until=window.end, earlier_ms=USUAL_MS if is_short else 0
    )
    own_median_ms = _find_median(tracks)
    if own_median_ms is None:
        return None

    usual_ms = _find_median(earlier)
    if usual_ms is None and is_short and own_median_ms >= SLOW_MS:  # a new cluster has no summaries yet
        earlier, _ = await history.read_tracks(
            stored_servers, _SYNC_LATENCY, since=window.start - USUAL_MS, until=window.start
        )
        usual_ms = _find_median(earlier)
    elif usual_ms is None:
        usual_ms = own_median_ms

    return Latency(
        peak_ms=max(filterfalse(isnan, chain.from_iterable(track.peaks for track in tracks))),
        usual_ms=usual_ms,
        slowest=max(_find_slowest(track, sample_interval_s * 1000) for track in tracks),
    )


def _find_median(tracks: Sequence[Track]) -> float | None:
    averages = list(filterfalse(isnan, chain.from_iterable(track.averages for track in tracks)))
    return median(averages) if averages else None


def _find_slowest(track: Track, sample_interval_ms: float) -> Interval:
    """Each average leaves out its highest sample, which may only show a hiccup of zkdash's own host or network."""
    sample_count = max(track.grid.step / sample_interval_ms, 2)
    slowest_ms, slowest_index = 0.0, 0
    for index, peak_ms in enumerate(track.peaks):
        if peak_ms >= SLOW_MS:
            average_ms = (track.averages[index] * sample_count - peak_ms) / (sample_count - 1)
            if average_ms > slowest_ms:
                slowest_ms, slowest_index = average_ms, index
    return Interval(slowest_ms, track.grid.start + slowest_index * track.grid.step, track.grid.step)
