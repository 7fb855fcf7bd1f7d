"""The weekly message about what breaks next in all clusters, for routes that want it."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any
from urllib.parse import quote

from aiohttp import web

from zkdash.alerts.deliveries import WEEKLY_TITLE, Delivery, DeliveryKind, new_delivery
from zkdash.alerts.planner import selects
from zkdash.common.clock import iso, now_ms
from zkdash.common.log import get_logger
from zkdash.common.tasks import Work
from zkdash.common.words import listed
from zkdash.ensemble.forecast import Forecast
from zkdash.ensemble.forecast_service import ForecastService, by_ensemble
from zkdash.ensemble.notifications import may_send_names
from zkdash.store import deliveries
from zkdash.store.errors import StoreUnavailable
from zkdash.store.schema import Connection
from zkdash.web.core import Dashboard, SitePart

L = get_logger(__name__)
LOOK_S = 900.0
WEEKLY: web.AppKey[WeeklyMessages] = web.AppKey("weekly messages")


class WeeklyMessages(SitePart):
    """Sends one message in each calendar week (UTC) to each route with `weekly`, if there is anything to say."""

    def __init__(self, dashboard: Dashboard, forecasts: ForecastService) -> None:
        super().__init__(dashboard)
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
        config, alerts, now = self._dashboard.config, self._dashboard.alerts, now_ms()
        routes = [route for route in config.alerts if route.weekly]
        if not routes or not self._dashboard.replicas.records:
            return
        known = await self._forecasts.of(self._dashboard.clusters.names())
        week = f"weekly-{datetime.fromtimestamp(now / 1000, UTC):%G-%V}"
        for route in routes:
            lines = [
                f"{listed(map(alerts.names.label, names))}: {in_words(forecast)}"
                for names, forecast in by_ensemble(
                    {name: made for name, made in known.items() if selects(route, alerts.names, name)},
                    alerts.names.together,
                )
                if not forecast.path or may_send_names(config.access, names)
            ]
            if not lines:
                continue
            data = {"kind": "test", "route": route.name, "title": f"{WEEKLY_TITLE} {len(lines)}", "doubt": None}
            url = f"{config.web.public_url.rstrip('/')}/next" if config.web.public_url else None
            message: dict[str, Any] = data | {"text": "\n".join(lines), "url": url, "incidents": []}
            payload = json.dumps({"type": "test", "timestamp": iso(now), "data": message})
            made = new_delivery(0, DeliveryKind.TEST, route.name, payload, now, f"{week}-{quote(route.name)}")
            if await self._dashboard.store.write(_add, made):
                alerts._on_created(made)  # noqa: SLF001 - wakes the sender, as for a test message


async def _add(connection: Connection, delivery: Delivery) -> bool:
    """Add a delivery, unless there is one with its id."""
    if await deliveries.by_id(connection, [delivery.id]):
        return False
    await deliveries.add(connection, [replace(delivery, number=1 + await deliveries.last_number(connection)).row], [])
    return True


def in_words(forecast: Forecast) -> str:
    """Return a forecast as a line of text."""
    when = f"{iso(forecast.at)[:10]}: " if forecast.at is not None and forecast.dated else ""
    path = f"{forecast.path}: " if forecast.path else ""
    return f"{when}{path}{forecast.text} {forecast.fix} {forecast.setting}".rstrip()
