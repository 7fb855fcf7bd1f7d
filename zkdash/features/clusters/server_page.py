"""The page of a server: GET /clusters/{name}/servers/{server}"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from itertools import groupby

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.common.spans import HOUR_MS, MINUTE_MS
from zkdash.ensemble.connection_advice import find_connection_step
from zkdash.ensemble.failures import FirstStep
from zkdash.ensemble.samples import Sample, Server
from zkdash.ensemble.server_states import ServerStateChange
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.clusters.chart_data import CHART_BY_METRIC, ChartQuery, ChartSeries, format_label, read_series
from zkdash.features.clusters.chart_marks import read_lanes
from zkdash.features.clusters.chart_panel import (
    ChartPanel,
    build_captions,
    build_gap,
    format_current_values,
    read_panel,
)
from zkdash.features.clusters.metrics import build_metric_rows
from zkdash.features.clusters.server_summary import (
    ServerSummary,
    choose_server_alert,
    choose_server_step,
    summarize_server,
)
from zkdash.features.clusters.views import CLUSTER_VIEWS
from zkdash.history.state_log import ServerStateLog
from zkdash.web.components.notified import AlertSummary, redact_alert_summary, summarize_silences
from zkdash.web.components.numbers import CONNECTIONS, LATENCY, OUTSTANDING, REQUESTS, ZNODES
from zkdash.web.components.silenced import list_silenced_servers, mutes_absence, name_servers_of_cluster
from zkdash.web.core import ZKDASH
from zkdash.web.core.elements import FIGURES_INTERVAL_S, render_again
from zkdash.web.core.failures import redact_store_error
from zkdash.web.core.permissions import get_policy
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.time_range import TimelineQuery
from zkdash.web.core.urls import url_for_server
from zkdash.web.core.visibility import Visible, require_cluster, visible_to
from zkdash.znodes.reader import ClusterReader

FSYNC = "fsynctime"
SERVER_CHARTS = tuple(CHART_BY_METRIC[each] for each in (LATENCY, REQUESTS, CONNECTIONS, FSYNC, OUTSTANDING, ZNODES))
_CHARTS_OF_OLD_LINKS = tuple(chart for chart in SERVER_CHARTS if chart.metric not in (REQUESTS, ZNODES))
MAX_CHANGES_SINCE_SERVING = 8
_MAX_CURRENT_AGE_MS = 2 * MINUTE_MS
"""The recorded values of a serving server count as current for this long."""
_NAME_AND_UNIT_BY_SETTING = {
    "tick_time": ("tickTime", "ms"),
    "init_limit": ("initLimit", "ticks"),
    "sync_limit": ("syncLimit", "ticks"),
    "max_client_cnxns": ("maxClientCnxns", ""),
    "min_session_timeout": ("minSessionTimeout", "ms"),
    "max_session_timeout": ("maxSessionTimeout", "ms"),
    "client_port_listen_backlog": ("clientPortListenBacklog", ""),
}


async def show_server(request: web.Request) -> web.Response:
    """GET /clusters/{name}/servers/{server}?q="""
    cluster = require_cluster(request)
    dashboard = request.app[ZKDASH]
    now = now_ms()
    ensemble, server = require_server(request)
    search_text = Query(request, ("q",)).text("q").strip()

    row = request.app[CLUSTER_VIEWS].build_row(ensemble, server)
    changes = [] if row.serving_since else await _read_changes(dashboard.server_states, cluster.name, server.name, now)
    summary = summarize_server(ensemble, server, row, changes)
    sample = ensemble.merge_samples(server.name)
    has_figures = sample is not None and sample.ok
    measured = sample if has_figures else ensemble.last_serving_samples.get(server.name)

    charts = SERVER_CHARTS if get_policy(request).server_context else _CHARTS_OF_OLD_LINKS
    metrics = tuple(chart.metric for chart in charts)
    query = ChartQuery(cluster.name, TimelineQuery(range="1h"), servers=(server.name,), metrics=metrics)
    lanes = await read_lanes(
        visible_to(request), cluster, [server.name], query.time.since(now), now, live_span_ms=query.time.live
    )
    panel = await read_panel(request, cluster, query, lanes)
    if panel is not None:
        recorded = await _read_last_values(request, query, summary, now, has_figures=has_figures)
        panel = _add_figures(panel, ensemble, measured, recorded, is_current=has_figures)
        panel = _add_gap(panel, summary)

    metric_rows = build_metric_rows(measured.metrics if measured is not None else {})
    matching_rows = [each for each in metric_rows if each.matches(search_text)]
    alerts = (alert for group in dashboard.alerts.current.get(cluster.name).groups for alert in group.incidents)
    render_again(FIGURES_INTERVAL_S)
    return render(
        request,
        "clusters/server.html",
        cluster=cluster,
        server=server,
        row=row,
        sample=sample,
        summary=summary,
        step=None if summary.is_serving else _choose_step(request, cluster, ensemble, server),
        alert=choose_server_alert(alerts, server.name),
        silencing=_find_silencing(visible_to(request), cluster.name, server.name),
        paths=visible_to(request).clusters.clusters_on_same_ensemble(cluster.name) or [cluster.name],
        is_standalone=dashboard.alerts.names.has_single_server(cluster.name),
        charts=charts,
        chart_query=query,
        lanes=lanes,
        panel=panel,
        history_error=redact_store_error(request, dashboard.history.trouble),
        groups=[(group, [*rows]) for group, rows in groupby(matching_rows, key=lambda each: each.group)],
        metric_count=len(metric_rows),
        old_metrics_at=measured.at if measured is not None and not has_figures else None,
        search_text=search_text,
        unfiltered_url=url_for_server(cluster.name, server.name),
        settings=list_settings(ensemble, server.name) if get_policy(request).controls else None,
        server_config=ensemble.server_configs.get(server.name),
        refusals=ensemble.refusals.get(server.name, ()),
        restarted_at=ensemble.restarts.get(server.name),
    )


def require_server(request: web.Request) -> tuple[EnsembleStatus, Server]:
    """Return the status of the ensemble, and its server that the URL names. Raises 404."""
    name = request.match_info["server"]
    cluster = require_cluster(request)
    ensemble = request.app[CLUSTER_VIEWS].latest_status(cluster.name)
    for server in ensemble.servers:
        if server.name == name:
            return ensemble, server
    raise web.HTTPNotFound(text=f"{cluster.label} has no server {name}.")


async def _read_changes(log: ServerStateLog, cluster: str, server: str, until: int) -> list[ServerStateChange]:
    """Return a server's changes, newest first, back to the last one in which it served. Raises StoreUnavailable."""
    changes: list[ServerStateChange] = []
    while len(changes) < MAX_CHANGES_SINCE_SERVING and not (changes and changes[-1].now.serves):
        change = next((each for each in await log.between(cluster, until, until) if each.server == server), None)
        if change is None:
            break
        changes.append(change)
        until = change.at - 1
    return changes


def _find_silencing(visible: Visible, cluster: str, server: str) -> AlertSummary:
    """Return a summary that has only the silence that mutes this server's absence, if there is one."""
    dashboard = visible.unfiltered
    name = name_servers_of_cluster(dashboard, cluster).get(server, server)
    silences = [
        silence
        for silence in dashboard.alerts.current.get(cluster).active_silences
        if mutes_absence(silence.matchers) and list_silenced_servers(silence.matchers, {server: name})
    ]
    return redact_alert_summary(summarize_silences(dashboard, cluster, silences), visible.reader)


def _choose_step(
    request: web.Request, cluster: ClusterReader, ensemble: EnsembleStatus, server: Server
) -> FirstStep | None:
    """As on the failure card, a connection problem comes first, and a maintenance needs no next step."""
    condition = visible_to(request).status.get(cluster.name)
    if not get_policy(request).advice or (condition.maintenance and not condition.is_lost_unplanned):
        return None
    return find_connection_step(cluster, ensemble) or choose_server_step(ensemble, server)


async def _read_last_values(
    request: web.Request, query: ChartQuery, summary: ServerSummary, now: int, *, has_figures: bool
) -> dict[str, str]:
    """Return the last recorded value of each chart, also of a server that stopped before the charts begin."""
    until = now
    if summary.last_known is not None and summary.last_known.until is not None:
        until = min(summary.last_known.until + MINUTE_MS, now)
    since = until - (_MAX_CURRENT_AGE_MS if has_figures else HOUR_MS)
    history = request.app[ZKDASH].history
    series = await read_series(history, query.cluster, query.servers, SERVER_CHARTS, since, until)
    return _format_last_values(series, query.servers[0])


def _format_last_values(series: ChartSeries, server: str) -> dict[str, str]:
    values = {}
    for chart in SERVER_CHARTS:
        if point := next(filter(None, reversed(series.get_points(server, chart.metric))), None):
            _minimum, average, _maximum = point
            values[chart.metric] = format_label(round(average, 1 if average < 10 else 0), chart.unit)
    return values


def _add_figures(
    panel: ChartPanel, ensemble: EnsembleStatus, sample: Sample | None, recorded: Mapping[str, str], *, is_current: bool
) -> ChartPanel:
    """Show the values of `sample`, the last one with metrics, and the `recorded` ones where it has none."""
    servers = panel.query.servers
    values = {**recorded, **panel.value_by_metric}
    if not is_current:
        samples = {} if sample is None else {sample.server: sample}
        ensemble = EnsembleStatus(ensemble.cluster, samples=samples, full_samples=samples)
        values |= format_current_values(ensemble, servers, history=None)

    captions = build_captions(ensemble, servers, values) | {FSYNC: ""}
    if not is_current:
        captions |= {metric: ", ".join(filter(None, ("last known", captions[metric]))) for metric in values}
    return replace(panel, value_by_metric=values, caption_by_metric=captions)


def _add_gap(panel: ChartPanel, summary: ServerSummary) -> ChartPanel:
    """Shade the time since the server failed, unless the band of an outage already does."""
    if summary.is_serving or summary.start is None or any(band.end is None for band in panel.bands):
        return panel
    return replace(panel, bands=[*panel.bands, build_gap(summary.start.at, summary.word, panel.lanes)])


def list_settings(ensemble: EnsembleStatus, server: str) -> list[tuple[str, str]]:
    """Return the name in zoo.cfg and the value of each setting that a server has reported."""
    config = ensemble.server_configs.get(server)
    reported = (config.settings if config is not None else None) or {}
    return [
        (name, f"{int(reported[setting]):,} {unit}".rstrip())
        for setting, (name, unit) in _NAME_AND_UNIT_BY_SETTING.items()
        if int(reported.get(setting, -1)) >= 0  # ZooKeeper reports -1 for no value
    ]
