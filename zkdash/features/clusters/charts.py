"""The charts page, GET /clusters/{name}/charts, with live lanes of events and server states above the charts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from aiohttp import web

from zkdash.common.clock import duration, now_ms
from zkdash.ensemble.verdict import Health
from zkdash.features.clusters import chart_data
from zkdash.features.clusters.chart_data import FORMS, ChartKind, ChartQuery, ChartSeries, Point
from zkdash.features.clusters.chart_marks import draw
from zkdash.web.core import ZKDASH, query
from zkdash.web.core.formatting import value_in_words
from zkdash.web.core.rendering import render
from zkdash.web.core.time_range import RANGE_WORDS
from zkdash.web.core.urls import at, with_query
from zkdash.web.core.visibility import cluster_of, visible_to

ROWS = 600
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
    more: int
    api: str


async def index(request: web.Request) -> web.Response:
    """GET /clusters/{name}/charts?range=&from=&to=&server=&metric=&as="""
    container, dashboard, now = cluster_of(request), request.app[ZKDASH], now_ms()
    known = dashboard.ensemble.latest(container.name)
    servers = [server.name for server in known.servers] if known is not None else []
    view, problems = chart_data.parse_chart_query(container.name, request.query, servers)
    shown = list(view.servers) or servers
    since, until = view.time.since(now), view.time.until(now)
    context: dict[str, Any] = {"drawn": None, "tables": []}
    if not problems and servers:
        context["drawn"] = await draw(visible_to(request), container, shown, since, until, view.time.live)
        since = context["drawn"]["since"]
        if view.form == "tables":
            numbers = await chart_data.read_series(dashboard.history, container.name, shown, view.charts, since, until)
            context["tables"] = [table(view, chart, shown, numbers, since, until) for chart in view.charts]
    return render(
        request,
        "clusters/charts.html",
        status=400 if problems else 200,
        cluster=container,
        view=view,
        problems=problems,
        asked={key: request.query.get(key, "") for key in ("from", "to")} | own(view),
        ranges=RANGE_WORDS,
        forms=FORMS,
        servers=servers,
        shown=shown,
        probed=known is None or known.verdict.health is not Health.NOT_PROBED,
        history_trouble=dashboard.history.trouble,
        size=dashboard.history.size(),
        resolution=f"{duration(until - since)}; drag to zoom",
        **context,
    )


def own(view: ChartQuery) -> dict[str, str]:
    """Return the values of the form's fields for a custom time range."""
    given = {"from": query.minute(view.time.start), "to": query.minute(view.time.end)}
    return {key: text for key, text in given.items() if text}


def table(
    view: ChartQuery, chart: ChartKind, servers: Sequence[str], numbers: ChartSeries, since: int, until: int
) -> ChartTable:
    """Return a chart's numbers as a table, leaving out times without data."""
    lines = [numbers.line(server, chart.metric) for server in servers]
    rows = [
        (at, [cell(line[index], chart.unit) for line in lines])
        for index, at in enumerate(numbers.times)
        if any(line[index] is not None for line in lines)
    ]
    api = with_query(
        at(f"/api/v1/clusters/{quote(view.cluster, safe='')}/series"),
        {"metric": chart.metric, "server": list(view.servers), "since": since, "until": until},
    )
    return ChartTable(chart, servers, rows[::-1][:ROWS], max(len(rows) - ROWS, 0), api)


def cell(point: Point, unit: str) -> Cell:
    """Format a data point as a table cell."""
    if point is None:
        return Cell(None, "–")
    low, average, high = point
    bounds = "" if low == high else f"{_plain(low, unit)} to {_plain(high, unit)}"
    return Cell(average, _plain(average, unit), bounds)


def _plain(value: float, unit: str) -> str:
    return value_in_words(value, "B" if unit == "B" else "")
