"""What breaks next, as JSON."""

from __future__ import annotations

from http import HTTPStatus

from aiohttp import web

from zkdash.common.checks import CheckResult
from zkdash.features.forecast.checks import Forecast
from zkdash.features.forecast.pages import get_visible_checks, read_visible_forecasts
from zkdash.web.api import Fields, Time, get
from zkdash.web.core.selectors import select_clusters
from zkdash.web.core.visibility import visible_to


class ForecastJson(Fields, source=Forecast):
    """A risk: a limit that will be reached, or a problem that a server failure would cause.

    cluster: The cluster's name.
    check: What was checked, such as election, certificate or disk.
    at: When it's due; null if it has no date.
    dated: Whether there is a week of history. If not, `at` assumes the current rate.
    path: The affected znode; null for none.
    text: The risk, in a sentence or two.
    evidence: The numbers behind it.
    fix: The mitigation.
    setting: The setting or version that `fix` refers to; null for none.
    """

    path: str | None
    setting: str | None


class ForecastCheck(Fields, source=CheckResult):
    """The result of one forecast check.

    cluster: The cluster's name.
    check: The check's name, such as election, certificate or disk.
    outcome: Its result.
    reason: Why it wasn't checked; null if it was.
    since: When zkdash first saw this outcome; null if unknown.
    """

    reason: str | None
    since: Time | None


class Forecasts(Fields):
    """The forecast risks, soonest first.

    forecasts: The risks that are due within 30 days or have no date.
    unknown: The clusters without data, or not checked yet: each request checks some of them.
    checks: What was and wasn't checked in the other clusters.
    """

    forecasts: list[ForecastJson]
    unknown: list[str]
    checks: list[ForecastCheck]


class ForecastsParameters(Fields):
    """The parameters of /api/v1/forecasts.

    cluster: Only these clusters: names or patterns, separated by commas, or tags such as env=prod,team=payments.
    """

    cluster: list[str]


@get("/api/v1/forecasts", tag="clusters", errors=[HTTPStatus.SERVICE_UNAVAILABLE], query=ForecastsParameters)
async def list_forecasts(request: web.Request) -> Forecasts:
    """List the forecast risks of all clusters, with their dates and mitigations."""
    cluster_names = visible_to(request).clusters.names()
    if requested_names := select_clusters(request):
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
