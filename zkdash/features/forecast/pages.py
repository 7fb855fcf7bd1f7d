"""Risks: GET /next for all clusters, GET /clusters/{name}/next for one, and a section on its page."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from aiohttp import web
from markupsafe import Markup

from zkdash.common.checks import CheckResult
from zkdash.common.clock import now_ms
from zkdash.common.priority import in_slices
from zkdash.common.spans import HOUR_MS
from zkdash.common.words import listed
from zkdash.config.releases import ReleaseStatus
from zkdash.ensemble.clients import ConnectedClients, fetch_clients
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.forecast.checks import Forecast
from zkdash.features.forecast.coverage import ALL_FORECASTS_CHECK, hide_znode_checks, mark_findings
from zkdash.features.forecast.failures import FailureImpact, group_servers_by_host, predict_failure
from zkdash.features.forecast.risks import Category, Risk, Urgency, describe_forecast, describe_release, rank_risks
from zkdash.features.forecast.service import MAX_FORECAST_AGE_MS, ForecastService, LastForecast, merge_by_ensemble
from zkdash.features.versions.pages import RELEASES, group_clusters_by_release
from zkdash.web.components.checks import read_all_checks, summarize_coverage
from zkdash.web.core import REQUEST_COUNTS, SERVER_QUERIES, ZKDASH
from zkdash.web.core.failures import read_or_none
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.visibility import require_cluster, visible_to
from zkdash.znodes.reader import ClusterReader

FORECASTS: web.AppKey[ForecastService] = web.AppKey("forecasts")


@dataclass(frozen=True, slots=True)
class _Scenario:
    title: str
    failed_servers: list[str]


@dataclass(frozen=True, slots=True)
class FailureRow:
    title: str
    servers: list[str]
    impact: FailureImpact


async def show_all_risks(request: web.Request) -> web.Response:
    """GET /next?q=&category=: the risks of all clusters; `q` are words to filter them by."""
    query = Query(request, ("q", "category"))
    filter_text = query.text("q").strip()
    category = query.choice("category", Category)
    cluster_by_name = {cluster.name: cluster for cluster in visible_to(request).clusters}

    forecasts_by_cluster = await read_or_none(request.app[ZKDASH], read_visible_forecasts(request, cluster_by_name))
    is_history_readable = forecasts_by_cluster is not None
    unchecked_clusters = request.app[FORECASTS].find_unchecked_clusters(cluster_by_name) if is_history_readable else []

    checks_by_cluster = {}
    async for name, cluster in in_slices(cluster_by_name.items()):
        if name not in unchecked_clusters:
            # `read_checks` would refresh the forecasts of every cluster within this request.
            other_checks = await read_all_checks(request, cluster, without=read_checks)
            checks_by_cluster[name] = [*other_checks, *_get_checks_if_readable(request, cluster, forecasts_by_cluster)]

    clusters_by_release = await group_clusters_by_release(request, cluster_by_name.values())
    last_forecasts = _find_last_forecasts(request, cluster_by_name.values())
    risks = _list_risks(request, clusters_by_release, forecasts_by_cluster or {}, last_forecasts)
    return render(
        request,
        "forecast/page.html",
        last_forecasts=last_forecasts,
        filter_text=filter_text,
        category=category,
        count_by_category={one: sum(risk.category is one for risk in risks) for one in Category},
        risks=risks,
        due_count=_count_due(risks),
        affected_count=len({name for risk in risks for name in risk.clusters}),
        cluster_by_name=cluster_by_name,
        is_history_readable=is_history_readable,
        has_data=bool(forecasts_by_cluster),
        unchecked_clusters=unchecked_clusters,
        clusters_without_data=[
            name for name in checks_by_cluster if forecasts_by_cluster is not None and name not in forecasts_by_cluster
        ],
        coverage=summarize_coverage(checks_by_cluster, request.app[ZKDASH].ensemble.latest),
        clusters_by_release=clusters_by_release,
    )


def _find_last_forecasts(request: web.Request, clusters: Iterable[ClusterReader]) -> dict[str, LastForecast]:
    """Return what the user may see of the earlier forecasts of those clusters that have a server down."""
    last_by_cluster = {}
    for cluster in clusters:
        if last := request.app[FORECASTS].find_last_forecast(cluster.name):
            visible = [forecast for forecast in last.forecasts if _may_see_forecast(cluster, forecast)]
            last_by_cluster[cluster.name] = replace(last, forecasts=visible)
    return last_by_cluster


def _list_risks(
    request: web.Request,
    clusters_by_release: Mapping[ReleaseStatus, list[str]],
    forecasts_by_cluster: Mapping[str, Sequence[Forecast]],
    last_forecasts: Mapping[str, LastForecast],
) -> list[Risk]:
    """Return the forecasts and the risky versions of these clusters, the most urgent first."""
    now = now_ms()
    clusters_by_release = {release: list(names) for release, names in clusters_by_release.items()}
    forecasts_by_cluster = dict(forecasts_by_cluster)
    for name, last in last_forecasts.items():
        if not any(name in names for names in clusters_by_release.values()):
            for version in last.versions:
                clusters_by_release.setdefault(request.app[RELEASES]().get_status(version), []).append(name)
        forecasts_by_cluster[name] = [*forecasts_by_cluster.get(name, ()), *last.forecasts]

    clusters_on_same_ensemble = visible_to(request).alerts.names_of_clusters.clusters_on_same_ensemble

    risks = []
    clusters_by_lossy_version: dict[str, list[str]] = {}
    for shared in merge_by_ensemble(forecasts_by_cluster, clusters_on_same_ensemble):
        if shared.forecast.version:
            clusters_by_lossy_version.setdefault(shared.forecast.version, []).extend(shared.clusters)
        else:
            risks.append(describe_forecast(shared.forecast, shared.clusters, now))

    for version, names in clusters_by_lossy_version.items():
        release = request.app[RELEASES]().get_status(version)
        # The table of releases may have been reloaded since the forecast.
        risks.append(describe_release(release, names, can_lose_data=bool(release.data_loss)))
    for release, names in clusters_by_release.items():
        are_all_listed = set(names) <= set(clusters_by_lossy_version.get(release.version, ()))
        if not are_all_listed and (release.upgrade or release.vulnerabilities):
            risks.append(describe_release(release, names, can_lose_data=False))
    return rank_risks(risks)


def _count_due(risks: Iterable[Risk]) -> int:
    return sum(risk.urgency is Urgency.DUE for risk in risks)


async def render_section(request: web.Request, cluster: ClusterReader) -> Markup:
    """Render the risks on a cluster's summary."""
    forecasts_by_cluster = await read_visible_forecasts(request, [cluster.name], max_age_ms=HOUR_MS)
    clusters_by_release = await group_clusters_by_release(request, [cluster])
    last_forecasts = _find_last_forecasts(request, [cluster])
    return fragment(
        "forecast/_section.html",
        cluster=cluster,
        risks=_list_risks(request, clusters_by_release, forecasts_by_cluster, last_forecasts),
        last_forecast=last_forecasts.get(cluster.name),
        has_data=cluster.name in forecasts_by_cluster,
    )


async def read_checks(request: web.Request, cluster: ClusterReader) -> Sequence[CheckResult]:
    """Return the results of the forecast's checks, for the list of what zkdash can see."""
    pending_forecasts = read_visible_forecasts(request, [cluster.name], max_age_ms=HOUR_MS)
    return _get_checks_if_readable(request, cluster, await read_or_none(request.app[ZKDASH], pending_forecasts))


def _get_checks_if_readable(
    request: web.Request, cluster: ClusterReader, forecasts_by_cluster: Mapping[str, Sequence[Forecast]] | None
) -> Sequence[CheckResult]:
    if forecasts_by_cluster is None:
        return [ALL_FORECASTS_CHECK.not_checked("the metrics history can't be read")]
    return get_visible_checks(request, cluster, forecasts_by_cluster.get(cluster.name, ()))


def get_visible_checks(
    request: web.Request, cluster: ClusterReader, visible_forecasts: Iterable[Forecast]
) -> Sequence[CheckResult]:
    """Return the results of the checks as the user may see them."""
    results = request.app[FORECASTS].get_checks(cluster.name)
    if cluster.may_see_all():
        return results
    return mark_findings(hide_znode_checks(results), visible_forecasts)


async def read_visible_forecasts(
    request: web.Request, clusters: Collection[str], max_age_ms: int = MAX_FORECAST_AGE_MS
) -> dict[str, list[Forecast]]:
    """Return the forecasts that the user may see, for the clusters that have data. Raises StoreUnavailable."""
    forecasts_by_cluster = await request.app[FORECASTS].get_forecasts(clusters, max_age_ms)

    visible_forecasts_by_cluster = {}
    for cluster in visible_to(request).clusters:
        forecasts = forecasts_by_cluster.get(cluster.name)
        if forecasts is not None:
            visible_forecasts_by_cluster[cluster.name] = [
                forecast for forecast in forecasts if _may_see_forecast(cluster, forecast)
            ]
    return visible_forecasts_by_cluster


def _may_see_forecast(cluster: ClusterReader, forecast: Forecast) -> bool:
    return not forecast.path or cluster.may_see_all(forecast.path)


async def show_cluster_risks(request: web.Request) -> web.Response:
    """GET /clusters/{name}/next?lost=: also what happens if servers fail. Each `lost` is one."""
    cluster = require_cluster(request)
    chosen_servers = Query(request, ("lost",)).texts("lost")
    status = request.app[ZKDASH].ensemble.latest(cluster.name) or EnsembleStatus(cluster.name)
    servers = [server.name for server in status.servers if not server.other_ensemble]
    if unknown_servers := [server for server in chosen_servers if server not in servers]:
        raise web.HTTPNotFound(text=f"Server {unknown_servers[0]} not found in {cluster.label}.")

    clients: ConnectedClients | None = None
    if cluster.may_see_clients():
        server_queries = request.app[SERVER_QUERIES]
        request_counts = request.app[REQUEST_COUNTS]
        clients = await fetch_clients(server_queries, request_counts, cluster, watches=False, rates=False)
    failures = [
        FailureRow(scenario.title, scenario.failed_servers, predict_failure(status, scenario.failed_servers, clients))
        for scenario in _list_scenarios(status, servers, chosen_servers)
    ]

    await request.app[FORECASTS].read_certificate_expiries(cluster.name)  # so that the forecasts include them
    forecasts_by_cluster = await read_or_none(request.app[ZKDASH], read_visible_forecasts(request, [cluster.name]))
    clusters_by_release = await group_clusters_by_release(request, [cluster])
    last_forecasts = _find_last_forecasts(request, [cluster])
    risks = _list_risks(request, clusters_by_release, forecasts_by_cluster or {}, last_forecasts)

    return render(
        request,
        "forecast/cluster.html",
        last_forecast=last_forecasts.get(cluster.name),
        cluster=cluster,
        is_history_readable=forecasts_by_cluster is not None,
        has_data=bool(forecasts_by_cluster),
        has_versions=bool(clusters_by_release),
        risks=risks,
        due_count=_count_due(risks),
        coverage=summarize_coverage(
            {cluster.name: await read_all_checks(request, cluster)}, request.app[ZKDASH].ensemble.latest
        ),
        servers=servers,
        verdict=status.verdict,
        chosen_servers=chosen_servers,
        failures=failures,
    )


def _list_scenarios(status: EnsembleStatus, servers: list[str], chosen_servers: list[str]) -> list[_Scenario]:
    """Return what can fail: the user's choice, hosts with several servers, and each server."""

    def describe(server: str) -> str:
        return f"One server behind {server}" if server in status.verdict.balanced else server

    scenarios = []
    if len(chosen_servers) > 1:
        scenarios.append(_Scenario(listed(map(describe, chosen_servers)), chosen_servers))
    for host, servers_on_host in group_servers_by_host(status).items():
        if len(servers_on_host) > 1:
            scenarios.append(_Scenario(f"Host {host}", servers_on_host))
    return scenarios + [_Scenario(describe(server), [server]) for server in servers]
