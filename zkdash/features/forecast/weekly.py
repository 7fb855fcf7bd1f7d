"""The weekly message about what breaks next in all clusters, for routes that want it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

from zkdash.alerts.planner import selects
from zkdash.alerts.service import AlertService
from zkdash.common.clock import iso, now_ms
from zkdash.common.log import get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import Work
from zkdash.common.words import listed
from zkdash.config import Config
from zkdash.ensemble.notifications import may_send_names
from zkdash.features.forecast.checks import Forecast
from zkdash.features.forecast.service import ForecastService, by_ensemble
from zkdash.store.errors import StoreUnavailable
from zkdash.zookeeper.facts import Clusters

L = get_logger("zkdash.web.forecast.weekly")  # its name in released versions
LOOK_S = 900.0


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
        return (self._look_regularly,)

    async def _look_regularly(self) -> None:
        while True:
            await asyncio.sleep(LOOK_S)
            try:
                await self.send()
            except StoreUnavailable as error:
                L.warning("The weekly message could not be sent.", struct_data={"why": str(error)})

    async def send(self) -> None:
        """Queue this week's messages, unless that has been done. Raises StoreUnavailable."""
        config, alerts, now = self._config(), self._alerts, now_ms()
        routes = [route for route in config.alerts if route.weekly]
        if not routes:
            return
        known = await self._forecasts.of(self._clusters.names())
        for route in routes:
            lines = [
                f"{listed(map(alerts.names.label, names))}: {in_words(forecast)}"
                for names, forecast in by_ensemble(
                    {name: made for name, made in known.items() if selects(route, alerts.names, name)},
                    alerts.names.together,
                )
                if not forecast.path or may_send_names(config.access, names)
            ]
            if lines:
                title = f"What breaks next: {len(lines)}"
                await alerts.send_weekly(route.name, now, title=title, text="\n".join(lines), path="/next")


def in_words(forecast: Forecast) -> str:
    """Return a forecast as a line of text."""
    when = f"{iso(forecast.at)[:10]}: " if forecast.at is not None and forecast.dated else ""
    path = f"{forecast.path}: " if forecast.path else ""
    return f"{when}{path}{forecast.text} {forecast.fix} {forecast.setting}".rstrip()
