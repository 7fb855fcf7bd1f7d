"""Risks: GET /next for all clusters, GET /clusters/{name}/next for one, and a section on its page."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain

from aiohttp import web
from markupsafe import Markup

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.clock import now_ms
from zkdash.common.spans import HOUR_MS
from zkdash.common.words import listed
from zkdash.ensemble.clients import ConnectedClients, fetch_clients
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.forecast.checks import Forecast
from zkdash.features.forecast.coverage import ALL_FORECASTS_CHECK, hide_znode_checks, mark_findings
from zkdash.features.forecast.failures import FailureImpact, group_servers_by_host, predict_failure
from zkdash.features.forecast.service import MAX_FORECAST_AGE_MS, ForecastService, merge_by_ensemble
from zkdash.features.versions.pages import find_old_versions, find_vulnerable_releases
from zkdash.web.components.checks import find_oldest_count_time, group_by_reason, list_checked
from zkdash.web.core import REQUEST_COUNTS, SERVER_QUERIES, ZKDASH
from zkdash.web.core.failures import read_or_none
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.visibility import require_cluster, visible_to
from zkdash.znodes.reader import ClusterReader

FORECASTS: web.AppKey[ForecastService] = web.AppKey("forecasts")


@dataclass(frozen=True, slots=True)
class ForecastRow:
    clusters: list[ClusterReader]
    forecast: Forecast


@dataclass(frozen=True, slots=True)
class SkippedChecks:
    titles: list[str]
    clusters: list[ClusterReader]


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
    """GET /next?q=: forecasts and old versions; `q` are words to filter them by."""
    filter_text = Query(request, ("q",)).text("q").strip()
    visible = visible_to(request)
    cluster_by_name = {cluster.name: cluster for cluster in visible.clusters}

    forecasts_by_cluster = await read_or_none(request.app[ZKDASH], read_visible_forecasts(request, cluster_by_name))
    is_history_readable = forecasts_by_cluster is not None
    if forecasts_by_cluster is None:
        forecasts_by_cluster = {}
        unchecked_clusters = []
        clusters_without_data = []
    else:
        unchecked_clusters = request.app[FORECASTS].find_unchecked_clusters(cluster_by_name)
        clusters_without_data = [
            name for name in cluster_by_name if name not in forecasts_by_cluster and name not in unchecked_clusters
        ]

    rows = []
    for shared_forecast in merge_by_ensemble(
        forecasts_by_cluster, visible.alerts.names_of_clusters.clusters_on_same_ensemble
    ):
        rows.append(ForecastRow([cluster_by_name[name] for name in shared_forecast.clusters], shared_forecast.forecast))
    rows.sort(key=lambda row: row.forecast.rank)

    checks_by_cluster = {
        name: get_visible_checks(request, cluster_by_name[name], forecasts)
        for name, forecasts in forecasts_by_cluster.items()
    }
    cluster_names_by_skipped_check = _find_clusters_by_skipped_check(checks_by_cluster)

    return render(
        request,
        "forecast/page.html",
        filter_text=filter_text,
        is_history_readable=is_history_readable,
        has_any_data=bool(forecasts_by_cluster),
        rows=rows,
        completed_checks=_list_checks_made_everywhere(
            checks_by_cluster, titles_skipped_somewhere=cluster_names_by_skipped_check.keys()
        ),
        znodes_counted_at=find_oldest_count_time(chain.from_iterable(checks_by_cluster.values())),
        skipped_checks=_group_skipped_checks(cluster_names_by_skipped_check, cluster_by_name),
        unchecked_clusters=unchecked_clusters,
        clusters_without_data=clusters_without_data,
        versions=find_old_versions(request),
        now=now_ms(),
    )


def _find_clusters_by_skipped_check(results_by_cluster: Mapping[str, Sequence[CheckResult]]) -> dict[str, list[str]]:
    """Return the clusters in which a check couldn't be made, by its title."""
    clusters_by_check_title: dict[str, list[str]] = {}
    for cluster, results in results_by_cluster.items():
        for result in results:
            if result.outcome is Outcome.NOT_CHECKED:
                clusters_by_check_title.setdefault(result.title, []).append(cluster)
    return clusters_by_check_title


def _group_skipped_checks(
    cluster_names_by_check_title: Mapping[str, list[str]], cluster_by_name: Mapping[str, ClusterReader]
) -> list[SkippedChecks]:
    """Merge the checks that were skipped in the same clusters."""
    check_titles_by_cluster_names: dict[tuple[str, ...], list[str]] = {}
    for check_title, cluster_names in cluster_names_by_check_title.items():
        check_titles_by_cluster_names.setdefault(tuple(cluster_names), []).append(check_title)
    return [
        SkippedChecks(check_titles, [cluster_by_name[name] for name in cluster_names])
        for cluster_names, check_titles in check_titles_by_cluster_names.items()
    ]


def _list_checks_made_everywhere(
    results_by_cluster: Mapping[str, Sequence[CheckResult]], titles_skipped_somewhere: Collection[str]
) -> list[str]:
    all_results = chain.from_iterable(results_by_cluster.values())
    titles_checked_somewhere = dict.fromkeys(list_checked(all_results))
    return [title for title in titles_checked_somewhere if title not in titles_skipped_somewhere]


async def render_section(request: web.Request, cluster: ClusterReader) -> Markup:
    """Render what breaks next on a cluster's page."""
    forecasts_by_cluster = await read_visible_forecasts(request, [cluster.name], max_age_ms=HOUR_MS)
    forecasts = forecasts_by_cluster.get(cluster.name)
    checks = get_visible_checks(request, cluster, forecasts or ())
    return fragment(
        "forecast/_section.html",
        cluster=cluster,
        forecasts=forecasts,
        vulnerable_releases=find_vulnerable_releases(request, cluster),
        checks_made=len(list_checked(checks)),
        checks_in_all=len(checks),
        now=now_ms(),
    )


async def read_checks(request: web.Request, cluster: ClusterReader) -> Sequence[CheckResult]:
    """Return the results of the forecast's checks, for the list of what zkdash can see."""
    pending_forecasts = read_visible_forecasts(request, [cluster.name], max_age_ms=HOUR_MS)
    forecasts_by_cluster = await read_or_none(request.app[ZKDASH], pending_forecasts)
    if forecasts_by_cluster is None:
        return [ALL_FORECASTS_CHECK.not_checked("the history of the servers can't be read")]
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
        raise web.HTTPNotFound(text=f"{cluster.label} has no server {unknown_servers[0]}.")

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
    forecasts = (forecasts_by_cluster or {}).get(cluster.name)
    checks = () if forecasts is None else get_visible_checks(request, cluster, forecasts)

    return render(
        request,
        "forecast/cluster.html",
        cluster=cluster,
        is_history_readable=forecasts_by_cluster is not None,
        has_data=forecasts is not None,
        rows=[ForecastRow([cluster], forecast) for forecast in forecasts or ()],
        completed_checks=list_checked(checks),
        znodes_counted_at=find_oldest_count_time(checks),
        gaps=group_by_reason(checks),
        servers=servers,
        verdict=status.verdict,
        chosen_servers=chosen_servers,
        failures=failures,
        now=now_ms(),
    )


def _list_scenarios(status: EnsembleStatus, servers: list[str], chosen_servers: list[str]) -> list[_Scenario]:
    """Return what can fail: the user's choice, hosts with several servers, and each server."""
    scenarios = []
    if len(chosen_servers) > 1:
        scenarios.append(_Scenario(listed(chosen_servers), chosen_servers))
    for host, servers_on_host in group_servers_by_host(status).items():
        if len(servers_on_host) > 1:
            scenarios.append(_Scenario(f"Host {host}", servers_on_host))
    return scenarios + [_Scenario(server, [server]) for server in servers]
