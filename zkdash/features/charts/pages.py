"""The charts across clusters: GET /charts."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.ensemble.refusals import do_all_refuse_mntr
from zkdash.features.charts.address import CHARTS, ChartsAddress, parse_address
from zkdash.features.charts.comparison import COLOURS, Comparison, Ensemble, choose_colours, compare, find_finest_grid
from zkdash.features.charts.drawing import Plot, draw
from zkdash.features.charts.outages import list_named_bands
from zkdash.features.clusters.chart_panel import MAX_BANDS, Band
from zkdash.features.overview.board import BOARD
from zkdash.history.rollups import Grid
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.store.periods import FOREVER
from zkdash.web.components.lanes import MIN_LANE_SPAN_MS, Tick, list_ticks
from zkdash.web.components.page_filter import PageFilter, parse_page_filter
from zkdash.web.core import ZKDASH
from zkdash.web.core.elements import FIGURES_INTERVAL_S, render_again
from zkdash.web.core.failures import redact_store_error
from zkdash.web.core.permissions import is_for_share_link
from zkdash.web.core.rendering import render
from zkdash.web.core.time_range import RANGE_WORDS
from zkdash.web.core.visibility import Visible, get_permissions_key, visible_to

MAX_REFRESH_INTERVAL_S = 60.0
_TICK_COUNT = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class Charts:
    """The content of the page, from `since` to `until` (UTC ms). Without any data, it has no `grid` and no `plots`."""

    since: int
    until: int
    ensembles: Sequence[Ensemble]
    grid: Grid | None
    plots: Sequence[tuple[Comparison, Plot | None]]
    ticks: Sequence[Tick]
    bands: Sequence[Band]
    may_lack_older_bands: bool


async def show_charts(request: web.Request) -> web.Response:
    """GET /charts?q=&range=&from=&to=&by=&others="""
    visible = visible_to(request)
    address, problems = parse_address(request.query)
    page_filter = parse_page_filter(address.search, visible, is_for_link=is_for_share_link(request))
    names = _list_matching_names(request, page_filter)
    charts = await _read_charts(request, address, names) if names and not problems else None

    if charts and charts.grid:  # many clusters take a while, and a long range hardly changes
        half_step_s = charts.grid.step / 2000
        render_again(min(max(half_step_s, FIGURES_INTERVAL_S), MAX_REFRESH_INTERVAL_S))
    return render(
        request,
        "charts/page.html",
        status=400 if problems else 200,
        address=address,
        page_filter=page_filter,
        problems=problems,
        typed_times={key: request.query.get(key, "") for key in ("from", "to")},
        ranges=RANGE_WORDS,
        shown_count=len(names),
        visible_count=len(visible.clusters.names()),
        history_error=redact_store_error(request, request.app[ZKDASH].history.trouble),
        charts=charts,
        top_count=len(COLOURS),
        is_shared=is_for_share_link(request),
    )


def filter_clusters(request: web.Request) -> list[str] | None:
    """Return the clusters that a link with the page's filter shows now; None without a filter."""
    page_filter = parse_page_filter(request.query.get("q", ""), visible_to(request), is_for_link=True)
    return None if page_filter.is_empty else _list_matching_names(request, page_filter)


def _list_matching_names(request: web.Request, page_filter: PageFilter) -> list[str]:
    """Return the clusters that the overview finds with this filter, in the order of the configuration."""
    names = list(filter(page_filter.selects, visible_to(request).clusters.names()))
    if not page_filter.words:
        return names
    found = set(request.app[BOARD].cards.list_matching_names(get_permissions_key(request), page_filter.words))
    return [name for name in names if name in found]


async def _read_charts(request: web.Request, address: ChartsAddress, names: Sequence[str]) -> Charts:
    """Raises StoreUnavailable."""
    visible = visible_to(request)
    dashboard = request.app[ZKDASH]
    now = now_ms()
    since, until = address.time.since(now), address.time.until(now)
    first_watched = await visible.outages.find_first_watched(names)
    if address.time.live:  # don't show the time before zkdash began to watch
        since = max(since, min(min(first_watched.values(), default=since), until - MIN_LANE_SPAN_MS))

    label_by_names = _group_by_servers(visible, names)
    label_by_name = {_choose_source(visible, group, first_watched): label for group, label in label_by_names.items()}
    measures = [chart.measure for chart in CHARTS.values()]
    lines = await dashboard.history.read_lines(list(label_by_name), measures, since=since, until=until)
    ensembles = [
        Ensemble(
            name=name,
            label=label,
            line_by_metric=lines[name],
            has_only_srvr=do_all_refuse_mntr(dashboard.ensemble.latest(name)),
        )
        for name, label in label_by_name.items()
    ]

    filters = OutageFilter(names, since, until, kinds=(OutageKind.DOWNTIME, OutageKind.PLANNED))
    outages = await visible.outages.find(filters, MAX_BANDS)
    grid = find_finest_grid(ensembles)
    return Charts(
        since=since,
        until=until,
        ensembles=ensembles,
        grid=grid,
        plots=await asyncio.to_thread(_draw_all, address, ensembles, grid, since=since, until=until) if grid else [],
        ticks=list_ticks(since, until, _TICK_COUNT) if grid else [],
        bands=list_named_bands(outages, label_by_names, since=since, until=until, now=now),
        may_lack_older_bands=len(outages) >= MAX_BANDS,
    )


def _group_by_servers(visible: Visible, names: Sequence[str]) -> dict[tuple[str, ...], str]:
    """Return the groups of these clusters that are on the same servers, each with their labels."""
    groups = defaultdict(list)
    for name in names:
        groups[visible.clusters.clusters_on_same_ensemble(name) or (name,)].append(name)
    return {tuple(group): ", ".join(map(visible.clusters.label, group)) for group in groups.values()}


def _choose_source(visible: Visible, names: Sequence[str], first_watched: Mapping[str, int]) -> str:
    """Return the cluster with the longest history of their servers. Each has a copy for the time that it was probed."""
    probed = [name for name in names if (cluster := visible.clusters.get(name)) and cluster.config.probe]
    return min(probed or names, key=lambda name: first_watched.get(name, FOREVER))


def _draw_all(
    address: ChartsAddress, ensembles: Sequence[Ensemble], grid: Grid, *, since: int, until: int
) -> list[tuple[Comparison, Plot | None]]:
    colours = choose_colours(ensembles, address.ranked_by)
    comparisons = [compare(chart, ensembles, colours, grid) for chart in CHARTS.values()]
    return [(comparison, draw(comparison, grid, since=since, until=until)) for comparison in comparisons]
