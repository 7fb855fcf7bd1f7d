"""The pages of a cluster and of a server: GET /clusters/{name}..."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import NamedTuple

from aiohttp import web
from markupsafe import Markup

from zkdash.alerts.current import ClusterAlerts
from zkdash.common.clock import now_ms
from zkdash.common.events import State
from zkdash.ensemble.verdict import EnsembleStatus, Health
from zkdash.features.clusters import chart_marks
from zkdash.features.clusters.availability import drop_redundant_windows, read_uptime_by_window
from zkdash.features.clusters.chart_marks import ClusterLanes
from zkdash.features.clusters.outage_context import OutageContext, read_outage_context
from zkdash.features.clusters.recent_events import MAX_LINES, RECENT_EVENTS_PERIOD_MS, render_recent_events
from zkdash.features.clusters.verdict import render_verdict
from zkdash.features.clusters.views import CLUSTER_VIEWS
from zkdash.features.clusters.vitals import list_vitals
from zkdash.features.overview.board import BOARD
from zkdash.features.overview.meter import ClusterMeter
from zkdash.history.state_log import NewestChanges
from zkdash.status.uptime import WINDOW_WORDS, Uptime
from zkdash.store.outages import MEASURED_KINDS, OutageFilter
from zkdash.web.components.applications import render_applications_section
from zkdash.web.components.maintenance import list_upcoming_maintenance
from zkdash.web.components.numbers import LATENCY, Numbers, compute_numbers, list_serving_samples
from zkdash.web.components.outage import format_heading
from zkdash.web.components.slots import CLUSTER_PAGE, CLUSTER_WARNINGS, render_slot
from zkdash.web.components.unheard import build_unheard_notice
from zkdash.web.core import ZKDASH
from zkdash.web.core.elements import FIGURES_INTERVAL_S, render_again
from zkdash.web.core.failures import read_or_none
from zkdash.web.core.formatting import format_value
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.time_range import RANGES_MS, TimelineQuery
from zkdash.web.core.visibility import require_cluster, visible_to
from zkdash.web.core.words import display_state
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper.states import CheckStatus

MAX_RANGE_WITHOUT_PROBLEM = "6h"
RANGE_TO_PROBLEM_RATIO = 1.3
"""Lanes are at least this many times as long as the current problem, so that they also show the time before it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredParts:
    """The parts of a cluster's page that are read from the store."""

    availability: dict[str, Uptime]
    lanes: ClusterLanes
    recent_events: Markup
    outage: OutageContext


class WriteCheckLine(NamedTuple):
    """A check of whether the cluster accepts writes, with its words: "commits confirmed", "sync completed"."""

    title: str
    success_verb: str
    status: CheckStatus
    latency: str


async def show_cluster(request: web.Request) -> web.Response:
    """GET /clusters/{name}"""
    cluster = require_cluster(request)
    dashboard = request.app[ZKDASH]
    views = request.app[CLUSTER_VIEWS]
    stored = await read_or_none(dashboard, _read_stored_parts(request, cluster))
    if stored is None:  # the store can't be read
        stored = _build_placeholders(request, cluster)

    ensemble = views.latest_status(cluster.name)
    board = request.app[BOARD]
    numbers = _compute_numbers(ensemble, board.table_rows.meters.get(cluster.name))
    visible = visible_to(request)
    condition = visible.status.get(cluster.name)
    render_again(FIGURES_INTERVAL_S)
    return render(
        request,
        "clusters/page.html",
        cluster=cluster,
        verdict=render_verdict(visible, cluster, stored.outage, board.content.failure_cards),
        is_out_of_service=condition.is_lost and bool(ensemble.samples) and not list_serving_samples(ensemble),
        card_has_contacts=condition.is_urgent and condition.needs_attention,
        shows_previous_outages=condition.is_lost_unplanned,
        previous_outages=stored.outage.previous,
        format_heading=format_heading,
        upcoming_maintenance=list_upcoming_maintenance(dashboard, [cluster], now_ms()),
        lanes=stored.lanes,
        vitals=list_vitals(numbers, views.get_sparkline_history(cluster.name), is_path=cluster.config.path != "/"),
        has_latency=numbers.latency_metric == LATENCY,
        versions=numbers.versions,
        recent_events=stored.recent_events,
        display_state=display_state(cluster.status.state, cluster.status.cause),
        checks=[
            _to_check_line("commits", "confirmed", cluster.writes.commits),
            _to_check_line("sync", "completed", cluster.writes.sync),
        ],
        is_probed=ensemble.verdict.health is not Health.NOT_PROBED,
        probed_at=max((sample.at for sample in ensemble.samples.values()), default=None),
        rows=[views.build_row(ensemble, server) for server in ensemble.servers],
        windows=stored.availability,
        window_words=WINDOW_WORDS,
        applications=render_applications_section(dashboard.apps.latest(cluster.name), cluster),
        unheard=build_unheard_notice(request, cluster.name),
        warnings=await render_slot(request, CLUSTER_WARNINGS, cluster),
        sections=await render_slot(request, CLUSTER_PAGE, cluster),
    )


def _compute_numbers(ensemble: EnsembleStatus, meter: ClusterMeter | None) -> Numbers:
    """Servers that allow only `srvr` have no first full sample, so their request rate is the overview's."""
    numbers = compute_numbers(ensemble, list(ensemble.first_full_samples.values()))
    if numbers.requests_per_s is None and meter is not None and list_serving_samples(ensemble):
        return replace(numbers, requests_per_s=meter.numbers.requests_per_s)
    return numbers


def _to_check_line(title: str, success_verb: str, status: CheckStatus) -> WriteCheckLine:
    latency = format_value(round(status.latency_ms or 0.0, 1), "ms")
    return WriteCheckLine(title=title, success_verb=success_verb, status=status, latency=latency)


async def _read_stored_parts(request: web.Request, cluster: ClusterReader) -> StoredParts:
    """Raises StoreUnavailable."""
    views = request.app[CLUSTER_VIEWS]
    visible = visible_to(request)
    now = now_ms()
    servers = [server.name for server in views.latest_status(cluster.name).servers]
    alerts = visible.alerts.current(cluster.name)

    availability = await read_uptime_by_window(visible, cluster.name, now)
    watched_ms = availability["24h"].monitored_ms
    await views.refresh_sparkline_history(cluster.name, watched_ms)  # the sparklines are drawn from this cache

    period = TimelineQuery(range=choose_time_range(cluster, alerts, watched_ms, now))
    newest = await visible.unfiltered.server_states.newest_between(cluster.name, period.since(now), now)
    lanes = await chart_marks.read_lanes_since_first_probe(
        visible, cluster, servers, newest, since=period.since(now), until=now, live_span_ms=period.live
    )

    recent = OutageFilter([cluster.name], since=now - RECENT_EVENTS_PERIOD_MS, kinds=MEASURED_KINDS)
    outages = await visible.outages.find(recent, MAX_LINES)
    return StoredParts(
        availability=drop_redundant_windows(availability),
        lanes=lanes,
        outage=await read_outage_context(visible, cluster.name, outages, now),
        recent_events=await render_recent_events(visible, cluster.name, outages),
    )


def _build_placeholders(request: web.Request, cluster: ClusterReader) -> StoredParts:
    """Return what the page shows while the store can't be read."""
    now = now_ms()
    servers = [server.name for server in request.app[CLUSTER_VIEWS].latest_status(cluster.name).servers]
    alerts = visible_to(request).alerts.current(cluster.name)
    period = TimelineQuery(range=choose_time_range(cluster, alerts, watched_ms=0, now=now))

    lanes = chart_marks.render_lanes(
        cluster,
        servers,
        session_states=(),
        events=(),
        server_changes=NewestChanges(),
        since=period.since(now),
        until=now,
        live_span_ms=period.live,
    )
    recent_events = fragment("clusters/_recent_events.html", is_store_unavailable=True)
    return StoredParts(availability={}, lanes=lanes, recent_events=recent_events, outage=OutageContext())


def choose_time_range(cluster: ClusterReader, alerts: ClusterAlerts, watched_ms: int, now: int) -> str:
    """Return the shortest range that shows the whole current problem, or the recorded time if there is no problem.

    `watched_ms` is how long zkdash has watched the cluster within the last 24 hours.
    """
    problem_starts = []
    if alerts.groups:
        problem_starts.append(alerts.groups[0].first.opened_at)  # the most important group comes first
    if cluster.status.state is not State.CONNECTED:
        problem_starts.append(cluster.status.since)

    if problem_starts:
        needed_ms = round((now - min(problem_starts)) * RANGE_TO_PROBLEM_RATIO)
    else:
        needed_ms = min(watched_ms, RANGES_MS[MAX_RANGE_WITHOUT_PROBLEM])

    for range_name, length_ms in RANGES_MS.items():  # shortest first
        if length_ms >= needed_ms:
            return range_name
    return list(RANGES_MS)[-1]
