"""Charts that the server draws, for share links, whose readers can't request the data."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from aiohttp import web

from zkdash.features.clusters.chart_data import ChartKind, ChartSeries, Point, format_label, read_series
from zkdash.features.clusters.chart_marks import ClusterLanes
from zkdash.web.components.sparkline import to_svg_path
from zkdash.web.core import ZKDASH
from zkdash.web.core.permissions import get_policy, is_for_share_link
from zkdash.znodes.reader import ClusterReader

MAX_POINTS = 120
MIN_WIDTH_PERCENT = 0.1
"""Browsers draw nothing in an SVG without a width, not even a single value."""


@dataclass(frozen=True, slots=True)
class Line:
    """A server's averages and maximums of each interval as paths of a sparkline, and its last value."""

    averages: str
    maximums: str
    last: str


@dataclass(frozen=True, slots=True)
class Drawing:
    """A chart with the labels of its scale. `x` and `width` are percent of the time axis."""

    line_by_server: Mapping[str, Line]
    bottom: str
    top: str
    x: float
    width: float


async def draw_for_share_link(
    request: web.Request,
    cluster: ClusterReader,
    servers: Sequence[str],
    charts: Sequence[ChartKind],
    lanes: ClusterLanes,
) -> dict[str, Drawing] | None:
    """Return the charts with data by metric; None unless a share link may show them. Raises StoreUnavailable."""
    if not is_for_share_link(request) or not get_policy(request).details:
        return None

    # Shorter intervals than between two samples would look like gaps.
    sample_interval_ms = 1000 * (cluster.config.probe_full_every_s + cluster.config.probe_every_s)
    max_points = max(min(MAX_POINTS, int((lanes.until - lanes.since) / sample_interval_ms)), 2)
    history = request.app[ZKDASH].history
    series = await read_series(history, cluster.name, servers, charts, lanes.since, lanes.until, max_points)

    drawing_by_metric = {}
    for chart in charts:
        if drawing := draw_chart(chart, servers, series, lanes.since, lanes.until):
            drawing_by_metric[chart.metric] = drawing
    return drawing_by_metric


def draw_chart(chart: ChartKind, servers: Sequence[str], series: ChartSeries, since: int, until: int) -> Drawing | None:
    """Return a chart with a line for each server that has data; None if none has."""
    points_by_server = {server: series.get_points(server, chart.metric) for server in servers}
    known_points = [point for points in points_by_server.values() for point in points if point]
    if not known_points:
        return None

    top = max(maximum for _, _, maximum in known_points)
    lowest = min(average for _, average, _ in known_points)
    bottom = 0 if chart.scale_starts_at_zero or lowest == top else lowest
    if top <= bottom:
        top = bottom + 1

    # Each value is drawn in the middle of its interval, unless that's outside the axis.
    start, end = (min(max(at + series.step_ms // 2, since), until) for at in (series.times[0], series.times[-1]))
    return Drawing(
        line_by_server={
            server: _draw_line(points, bottom, top, chart.unit)
            for server, points in points_by_server.items()
            if any(points)
        },
        bottom=format_label(bottom, chart.unit),
        top=format_label(top, chart.unit),
        x=round(100 * (start - since) / max(until - since, 1), 2),
        width=max(round(100 * (end - start) / max(until - since, 1), 2), MIN_WIDTH_PERCENT),
    )


def _draw_line(points: Sequence[Point], bottom: float, top: float, unit: str) -> Line:
    averages = [point[1] - bottom if point else None for point in points]
    maximums = [point[2] - bottom if point else None for point in points]
    last_point = points[-1] or points[-2:][0]  # the last interval may have just begun
    return Line(
        averages=to_svg_path(averages, floor=top - bottom),
        maximums="" if maximums == averages else to_svg_path(maximums, floor=top - bottom),
        last=format_label(last_point[1], unit) if last_point else "–",
    )
