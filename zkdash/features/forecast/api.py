"""What breaks next, as JSON."""

from __future__ import annotations

from http import HTTPStatus

from aiohttp import web

from zkdash.common.checks import CheckResult
from zkdash.features.forecast.checks import Forecast
from zkdash.features.forecast.pages import get_visible_checks, read_visible_forecasts
from zkdash.web.api import Fields, Time, get
from zkdash.web.core.query import Query
from zkdash.web.core.visibility import visible_to


class ForecastJson(Fields, source=Forecast):
    """Something that will break, or that breaks if a server fails.

    cluster: The cluster's name.
    check: What was checked, such as election, certificate or disk.
    at: When it breaks; null if it isn't a matter of time.
    dated: Whether there is a week of history. If not, `at` only holds at today's rate.
    path: The znode that breaks; null for none.
    text: What breaks, in a sentence or two.
    evidence: The numbers behind it.
    fix: What prevents it.
    setting: The setting or version that belongs to `fix`; null for none.
    """

    path: str | None
    setting: str | None


class ForecastCheck(Fields, source=CheckResult):
    """The result of one check of the forecast.

    cluster: The cluster's name.
    check: The check's name, such as election, certificate or disk.
    outcome: What it has shown.
    reason: Why it wasn't checked; null if it was.
    since: Since when zkdash has seen this outcome; null if that isn't known.
    """

    reason: str | None
    since: Time | None


class Forecasts(Fields):
    """What breaks next, the nearest first.

    forecasts: What breaks within 30 days, or if a server fails.
    unknown: The clusters without data, or not checked yet: each request checks some of them.
    checks: What was and wasn't checked in the other clusters.
    """

    forecasts: list[ForecastJson]
    unknown: list[str]
    checks: list[ForecastCheck]


class ForecastsParameters(Fields):
    """The parameters of /api/v1/forecasts.

    cluster: Only these clusters: repeated, or separated by commas.
    """

    cluster: list[str]


@get("/api/v1/forecasts", tag="clusters", errors=[HTTPStatus.SERVICE_UNAVAILABLE], query=ForecastsParameters)
async def list_forecasts(request: web.Request) -> Forecasts:
    """List what breaks next in all clusters, when, and what prevents it."""
    cluster_names = visible_to(request).clusters.names()
    if requested_names := Query(request).texts("cluster"):
        cluster_names = [name for name in cluster_names if name in requested_names]
    forecasts_by_cluster = await read_visible_forecasts(request, cluster_names)

    forecasts_with_cluster: list[tuple[str, Forecast]] = []
    checks = []
    for cluster in visible_to(request).clusters:
        cluster_forecasts = forecasts_by_cluster.get(cluster.name)
        if cluster_forecasts is None:
            continue
        forecasts_with_cluster += [(cluster.name, forecast) for forecast in cluster_forecasts]
        results = get_visible_checks(request, cluster, cluster_forecasts)
        checks += [ForecastCheck.from_object(result, cluster=cluster.name) for result in results]
    forecasts_with_cluster.sort(key=lambda cluster_and_forecast: cluster_and_forecast[1].rank)

    return Forecasts(
        forecasts=[ForecastJson.from_object(forecast, cluster=name) for name, forecast in forecasts_with_cluster],
        unknown=[name for name in cluster_names if name not in forecasts_by_cluster],
        checks=checks,
    )
