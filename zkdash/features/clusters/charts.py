"""The charts page, GET /clusters/{name}/charts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple
from urllib.parse import quote

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.common.priority import give_way
from zkdash.ensemble.names import map_to_brief_names
from zkdash.ensemble.verdict import Health
from zkdash.features.clusters import chart_data
from zkdash.features.clusters.chart_data import DISPLAY_TITLES, ChartKind, ChartQuery, ChartSeries, Point
from zkdash.features.clusters.chart_marks import read_lanes
from zkdash.features.clusters.chart_panel import read_panel
from zkdash.web.core import ZKDASH, query
from zkdash.web.core.elements import FIGURES_INTERVAL_S, render_again
from zkdash.web.core.failures import redact_store_error
from zkdash.web.core.formatting import format_value
from zkdash.web.core.permissions import is_for_share_link
from zkdash.web.core.rendering import render
from zkdash.web.core.time_range import RANGE_WORDS, keep_range_in_tabs
from zkdash.web.core.urls import url_for, with_query
from zkdash.web.core.visibility import require_cluster, visible_to

MAX_TABLE_ROWS = 600
"""The maximum number of rows in a table, newest first."""


@dataclass(frozen=True, slots=True)
class Cell:
    """A table's value, with the minimum and maximum of its interval if they differ."""

    average: float | None
    text: str
    min_to_max: str = ""


class TableRow(NamedTuple):
    """The start of an interval (UTC ms), and a cell for each server."""

    at: int
    cells: list[Cell]


@dataclass(frozen=True, slots=True)
class ChartTable:
    """The numbers of a chart, newest first."""

    chart: ChartKind
    servers: Sequence[str]
    rows: list[TableRow]
    unlisted_count: int
    api_url: str


async def show_charts(request: web.Request) -> web.Response:
    """GET /clusters/{name}/charts?range=&from=&to=&server=&metric=&as="""
    cluster = require_cluster(request)
    dashboard = request.app[ZKDASH]
    ensemble = dashboard.ensemble.latest(cluster.name)
    all_servers = [server.name for server in ensemble.servers] if ensemble is not None else []

    chart_query, problems = chart_data.parse_chart_query(cluster.name, request.query, all_servers)
    servers = list(chart_query.servers) or all_servers
    now = now_ms()
    since = chart_query.time.since(now)
    until = chart_query.time.until(now)

    lanes = None
    tables = []
    panel = None
    if servers and not problems:
        lanes = await read_lanes(
            visible_to(request), cluster, servers, since=since, until=until, live_span_ms=chart_query.time.live
        )
        since = lanes.since  # later than requested if zkdash hasn't watched the cluster that long
        if chart_query.display_as == "tables":
            series = await chart_data.read_series(
                dashboard.history, cluster.name, servers=servers, charts=chart_query.charts, since=since, until=until
            )
            tables = [
                _build_table(chart_query, chart, servers, series, since=since, until=until)
                for chart in chart_query.charts
            ]
        else:
            panel = await read_panel(request, cluster, chart_query, lanes)

    groups = [chart_data.ONLY_STATES]
    if panel and chart_query.metrics:
        panel = replace(panel, has_only_srvr=False)  # a chart that is asked for by name is always shown
    elif panel:
        groups = chart_data.list_groups(has_only_srvr=panel.has_only_srvr)

    await give_way()  # both the lanes and the page may take a while
    if until >= now:
        render_again(FIGURES_INTERVAL_S)
    typed_range = {key: request.query.get(key, "") for key in ("from", "to")}
    return render(
        request,
        "clusters/charts.html",
        status=400 if problems else 200,
        cluster=cluster,
        chart_query=chart_query,
        problems=problems,
        typed_range=typed_range | _format_custom_range(chart_query),
        ranges=RANGE_WORDS,
        cluster_menu=keep_range_in_tabs(chart_query.time),
        forms={"" if name == "charts" else name: title for name, title in DISPLAY_TITLES.items()},
        servers=all_servers,
        name_by_address=map_to_brief_names(ensemble),
        selected_servers=servers,
        is_probed=ensemble is None or ensemble.verdict.health is not Health.NOT_PROBED,
        history_error=redact_store_error(request, dashboard.history.trouble),
        lanes=lanes,
        tables=tables,
        is_shared=is_for_share_link(request),
        panel=panel,
        main_charts=chart_query.charts if chart_query.metrics else chart_data.MAIN_CHARTS,
        groups=groups,
        leader=ensemble.verdict.leader if ensemble is not None and chart_query.time.end is None else None,
    )


def _format_custom_range(chart_query: ChartQuery) -> dict[str, str]:
    """Return the values of the form's fields for a custom time range."""
    fields = {
        "from": query.format_datetime_local(chart_query.time.start),
        "to": query.format_datetime_local(chart_query.time.end),
    }
    return {key: text for key, text in fields.items() if text}


def _build_table(
    chart_query: ChartQuery, chart: ChartKind, servers: Sequence[str], series: ChartSeries, since: int, until: int
) -> ChartTable:
    """Return a chart's numbers as a table, leaving out times without data."""
    points_of_servers = [series.get_points(server, chart.metric) for server in servers]
    rows = []
    for index, at in enumerate(series.times):
        points_at_time = [points[index] for points in points_of_servers]
        if any(point is not None for point in points_at_time):
            rows.append(TableRow(at, [_to_cell(point, chart.unit) for point in points_at_time]))
    rows.reverse()  # newest first

    api_url = with_query(
        url_for(f"/api/v1/clusters/{quote(chart_query.cluster, safe='')}/series"),
        {"metric": chart.metric, "server": list(chart_query.servers), "since": since, "until": until},
    )
    return ChartTable(
        chart=chart,
        servers=servers,
        rows=rows[:MAX_TABLE_ROWS],
        unlisted_count=max(len(rows) - MAX_TABLE_ROWS, 0),
        api_url=api_url,
    )


def _to_cell(point: Point, unit: str) -> Cell:
    """Format a data point as a table cell."""
    if point is None:
        return Cell(None, "–")

    minimum, average, maximum = point
    min_to_max = (
        "" if minimum == maximum else f"{_format_cell_value(minimum, unit)} to {_format_cell_value(maximum, unit)}"
    )
    return Cell(average, _format_cell_value(average, unit), min_to_max)


def _format_cell_value(value: float, unit: str) -> str:
    # The table's heading names the unit. Only bytes keep theirs, because they may be shown as KiB or MiB.
    return format_value(value, "B" if unit == "B" else "")
