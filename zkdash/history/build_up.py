"""Whether the znodes or their data had grown unusually before a failure. Pure. Times are UTC ms.

Servers keep all znodes in their heap, which few of them report. So growth is only a reason to look, and no cause.
"""

import math
from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.history.lines import Line

MIN_GROWTH_BY_METRIC = {"znode_count": 20_000, "approximate_data_size": 16 << 20}
"""Less would hardly fill even a small heap."""
LOOKBACKS_MS = (HOUR_MS, DAY_MS, 7 * DAY_MS, 90 * DAY_MS)
"""The history is read in these parts, so that it has more detail near the failure."""
_MIN_FACTOR = 2
_SHARE_OF_USUAL_PEAK = 0.75
"""A tree that has been this close to its last size before, and has shrunk again, fills and drains."""
_SHARE_OF_FULL_SIZE = 0.9
_MIN_TIME_TO_SETTLE_MS = 6 * HOUR_MS
_SHARE_OF_NOISE = 0.05
_CHART_POINTS = 60
_MAX_STEPS_WITHOUT_GAP = 3


class Point(NamedTuple):
    """The highest value in the `step` ms up to `at`."""

    at: int
    value: float
    step: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Growth:
    """A metric rose from `before` at `since` to `after` at the failure.

    `values` are evenly spaced, None without data, and begin a little before `since`.
    """

    metric: str
    since: int
    before: int
    after: int
    values: Sequence[float | None]


def list_points(line: Line, until: int) -> list[Point]:
    start, step, _intervals = line.grid
    return [
        Point(min(start + number * step, until), value, step)
        for number, value in enumerate(line.values, 1)
        if not math.isnan(value)
    ]


def find_growth(metric: str, points: Sequence[Point]) -> Growth | None:
    """Return the growth that led up to the last of these points, oldest first; None if there was no unusual one."""
    last = points[-1]
    low_times = [point.at for point in points if point.value * _MIN_FACTOR <= last.value]
    if not low_times:
        return None

    earlier = [point for point in points if point.at <= low_times[-1]]
    if max(point.value for point in earlier) >= _SHARE_OF_USUAL_PEAK * last.value:
        return None

    start = _find_start(earlier, last)
    if last.value - start.value < MIN_GROWTH_BY_METRIC[metric] or _has_settled(points, start):
        return None
    return Growth(
        metric=metric,
        since=start.at,
        before=round(start.value),
        after=round(last.value),
        values=_space_evenly(points, since=max(start.at - (last.at - start.at) // 4, points[0].at)),
    )


def _find_start(earlier: Sequence[Point], last: Point) -> Point:
    """Return the bend after which the line rises: the point that lies furthest below half of the average slope."""
    first = earlier[0]
    slope = (last.value - first.value) / max(last.at - first.at, 1) / 2
    bend = min(earlier, key=lambda point: point.value - slope * (point.at - first.at))

    still_low = min(bend.value + _SHARE_OF_NOISE * (last.value - bend.value), last.value / _MIN_FACTOR)
    return next((point for point in reversed(earlier) if point.value <= still_low), earlier[-1])


def _has_settled(points: Sequence[Point], start: Point) -> bool:
    """Return whether the servers have carried the full size for longer than it took to grow, as after an import."""
    last = points[-1]
    full_at = next(point.at for point in points if point.value >= _SHARE_OF_FULL_SIZE * last.value)
    return last.at - full_at > max(full_at - start.at, _MIN_TIME_TO_SETTLE_MS)


def _space_evenly(points: Sequence[Point], since: int) -> list[float | None]:
    span_ms = points[-1].at - since
    return [_interpolate(points, since + index * span_ms // (_CHART_POINTS - 1)) for index in range(_CHART_POINTS)]


def _interpolate(points: Sequence[Point], at: int) -> float | None:
    index = bisect_left(points, at, key=lambda point: point.at)
    following = points[index]
    if following.at == at:
        return following.value

    previous = points[index - 1]
    distance_ms = following.at - previous.at
    if distance_ms > _MAX_STEPS_WITHOUT_GAP * max(previous.step, following.step):
        return None
    return previous.value + (following.value - previous.value) * (at - previous.at) / distance_ms
