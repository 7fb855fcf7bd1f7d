"""The charts that the server draws for share links."""

from __future__ import annotations

from zkdash.features.clusters.chart_data import ChartKind, ChartSeries, Point
from zkdash.features.clusters.chart_drawings import Drawing, draw_chart

LATENCY = ChartKind("latency", "Latency", "", unit="ms")
ZNODES = ChartKind("znodes", "Znodes", "", scale_starts_at_zero=False)


def draw(chart: ChartKind, **points_by_server: list[Point]) -> Drawing | None:
    """Draw four intervals that fill the axis."""
    points = {(server, chart.metric): points for server, points in points_by_server.items()}
    series = ChartSeries(times=[0, 1000, 2000, 3000], step_ms=1000, rolled=False, points_by_server_and_metric=points)
    return draw_chart(chart, list(points_by_server), series, since=0, until=4000)


def test_servers_share_a_scale_that_includes_the_maximum() -> None:
    drawing = draw(LATENCY, a=[(5, 5, 5)] * 4, b=[(0, 0, 10)] * 4)
    assert drawing is not None
    assert (drawing.bottom, drawing.top) == ("0 ms", "10 ms")
    assert drawing.line_by_server["a"].averages == "M0 12L40 12L80 12L120 12"
    assert drawing.line_by_server["b"].maximums == "M0 2L40 2L80 2L120 2"
    assert (drawing.x, drawing.width) == (12.5, 75)


def test_line_ends_where_a_server_stops_responding() -> None:
    drawing = draw(LATENCY, a=[(1, 1, 1), (1, 1, 1), None, None])
    assert drawing is not None
    assert drawing.line_by_server["a"].averages == "M0 2L40 2"
    assert drawing.line_by_server["a"].last == "–"


def test_scale_of_a_level_covers_only_its_range() -> None:
    drawing = draw(ZNODES, a=[(900, 900, 900), None, None, (910, 910, 910)])
    assert drawing is not None
    assert (drawing.bottom, drawing.top) == ("900", "910")


def test_chart_without_data_is_not_drawn() -> None:
    assert draw(LATENCY, a=[None] * 4) is None
