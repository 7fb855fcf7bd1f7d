"""The weekly message about what breaks next in all clusters, for routes that want it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping

from zkdash.alerts.planner import route_matches_cluster
from zkdash.alerts.service import AlertService
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.log import get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import Work
from zkdash.common.words import count, listed
from zkdash.config import Config
from zkdash.config.alerts import AlertConfig
from zkdash.ensemble.notifications import may_send_names
from zkdash.features.forecast.checks import Forecast
from zkdash.features.forecast.service import ForecastService, merge_by_ensemble
from zkdash.store.errors import StoreUnavailable
from zkdash.zookeeper.facts import Clusters

L = get_logger(__name__)
POLL_INTERVAL_S = 900.0


class WeeklyMessages(Service):
    """Sends one message in each calendar week (UTC) to each route with `weekly`, if there is anything to say."""

    def __init__(
        self, config: Callable[[], Config], clusters: Clusters, alerts: AlertService, forecasts: ForecastService
    ) -> None:
        self._config = config
        self._clusters = clusters
        self._alerts = alerts
        self._forecasts = forecasts

    def background(self) -> Iterable[Work]:
        return (self._send_regularly,)

    async def _send_regularly(self) -> None:
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            try:
                await self.send()
            except StoreUnavailable as error:
                L.warning("Failed to send the weekly risk report.", struct_data={"why": str(error)})

    async def send(self) -> None:
        """Queue this week's messages, unless that has been done. Raises StoreUnavailable."""
        now = now_ms()
        routes = [route for route in self._config().alerts if route.weekly]
        if not routes:
            return

        forecasts_by_cluster = await self._forecasts.get_forecasts(self._clusters.names())
        for route in routes:
            lines = self._format_lines(route, forecasts_by_cluster)
            if lines:
                title = f"Weekly report: {count(len(lines), 'risk')}"
                await self._alerts.actions.send_weekly(route, now, title=title, text="\n".join(lines), path="/next")

    def _format_lines(self, route: AlertConfig, forecasts_by_cluster: Mapping[str, Iterable[Forecast]]) -> list[str]:
        """Return a line for each forecast that a route may get."""
        cluster_lookup = self._alerts.names
        routed_forecasts_by_cluster = {
            cluster: forecasts
            for cluster, forecasts in forecasts_by_cluster.items()
            if route_matches_cluster(route, cluster_lookup, cluster)
        }

        lines = []
        for shared in merge_by_ensemble(routed_forecasts_by_cluster, cluster_lookup.clusters_on_same_ensemble):
            if shared.forecast.path and not may_send_names(self._config().access, shared.clusters):
                continue
            labels = [cluster_lookup.label(cluster) for cluster in shared.clusters]
            lines.append(f"{listed(labels)}: {_format_forecast(shared.forecast)}")
        return lines


def _format_forecast(forecast: Forecast) -> str:
    """Return a forecast as a line of text."""
    when = ""
    if forecast.at is not None and forecast.dated:
        date = format_iso_time(forecast.at).partition("T")[0]
        when = f"{date}: "
    path = f"{forecast.path}: " if forecast.path else ""
    return f"{when}{path}{forecast.text} {forecast.fix} {forecast.setting}".rstrip()
