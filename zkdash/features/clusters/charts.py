"""The charts page, GET /clusters/{name}/charts, with live lanes of events and server states above the charts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import quote

from aiohttp import web

from zkdash.common.clock import format_duration, now_ms
from zkdash.ensemble.verdict import Health
from zkdash.features.clusters import chart_data
from zkdash.features.clusters.chart_data import FORMS, ChartKind, ChartQuery, ChartSeries, Point
from zkdash.features.clusters.chart_marks import read_lanes
from zkdash.web.core import ZKDASH, query
from zkdash.web.core.formatting import format_value
from zkdash.web.core.rendering import render
from zkdash.web.core.time_range import RANGE_WORDS
from zkdash.web.core.urls import url_for, with_query
from zkdash.web.core.visibility import require_cluster, visible_to

MAX_TABLE_ROWS = 600
"""The maximum number of rows in a table, newest first."""


@dataclass(frozen=True, slots=True)
class Cell:
    """A table's value, with the minimum and maximum of its interval if they differ."""

    avg: float | None
    text: str
    range: str = ""


@dataclass(frozen=True, slots=True)
class ChartTable:
    """The numbers of a chart: rows of (UTC ms, a cell for each server), newest first."""

    chart: ChartKind
    servers: Sequence[str]
    rows: list[tuple[int, list[Cell]]]
    unlisted_count: int
    api_url: str


async def show_charts(request: web.Request) -> web.Response:
    """GET /clusters/{name}/charts?range=&from=&to=&server=&metric=&as="""
    cluster = require_cluster(request)
    dashboard = request.app[ZKDASH]
    ensemble = dashboard.ensemble.latest(cluster.name)
    all_servers = [server.name for server in ensemble.servers] if ensemble is not None else []

    selection, problems = chart_data.parse_chart_query(cluster.name, request.query, all_servers)
    servers = list(selection.servers) or all_servers
    now = now_ms()
    since = selection.time.since(now)
    until = selection.time.until(now)

    lanes = None
    tables = []
    if servers and not problems:
        lanes = await read_lanes(
            visible_to(request), cluster, servers, since=since, until=until, live_span_ms=selection.time.live
        )
        since = lanes.since
        if selection.form == "tables":
            series = await chart_data.read_series(
                dashboard.history, cluster.name, servers=servers, charts=selection.charts, since=since, until=until
            )
            tables = [
                _build_table(selection, chart, servers, series, since=since, until=until) for chart in selection.charts
            ]

    typed_range = {key: request.query.get(key, "") for key in ("from", "to")}
    return render(
        request,
        "clusters/charts.html",
        status=400 if problems else 200,
        cluster=cluster,
        view=selection,
        problems=problems,
        typed_range=typed_range | _format_custom_range(selection),
        ranges=RANGE_WORDS,
        forms=FORMS,
        servers=all_servers,
        selected_servers=servers,
        probed=ensemble is None or ensemble.verdict.health is not Health.NOT_PROBED,
        history_trouble=dashboard.history.trouble,
        size=dashboard.history.size(),
        resolution=f"{format_duration(until - since)}; drag to zoom",
        lanes=lanes,
        tables=tables,
    )


def _format_custom_range(selection: ChartQuery) -> dict[str, str]:
    """Return the values of the form's fields for a custom time range."""
    fields = {
        "from": query.format_datetime_local(selection.time.start),
        "to": query.format_datetime_local(selection.time.end),
    }
    return {key: text for key, text in fields.items() if text}


def _build_table(
    selection: ChartQuery, chart: ChartKind, servers: Sequence[str], series: ChartSeries, since: int, until: int
) -> ChartTable:
    """Return a chart's numbers as a table, leaving out times without data."""
    lines = [series.line(server, chart.metric) for server in servers]
    rows = [
        (at, [_to_cell(line[index], chart.unit) for line in lines])
        for index, at in enumerate(series.times)
        if any(line[index] is not None for line in lines)
    ]

    api_url = with_query(
        url_for(f"/api/v1/clusters/{quote(selection.cluster, safe='')}/series"),
        {"metric": chart.metric, "server": list(selection.servers), "since": since, "until": until},
    )
    return ChartTable(
        chart=chart,
        servers=servers,
        rows=rows[::-1][:MAX_TABLE_ROWS],
        unlisted_count=max(len(rows) - MAX_TABLE_ROWS, 0),
        api_url=api_url,
    )


def _to_cell(point: Point, unit: str) -> Cell:
    """Format a data point as a table cell."""
    if point is None:
        return Cell(None, "–")
    low, average, high = point
    bounds = "" if low == high else f"{_format_value(low, unit)} to {_format_value(high, unit)}"
    return Cell(average, _format_value(average, unit), bounds)


def _format_value(value: float, unit: str) -> str:
    return format_value(value, "B" if unit == "B" else "")
