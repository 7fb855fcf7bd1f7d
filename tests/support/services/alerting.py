"""The alerting services with one store, for tests that follow an event to its receiver."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

from tests.support.fakes.bus import Bus
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import Receiver
from tests.support.until import until
from zkdash.alerts.deliveries import Delivery, DeliveryState, MessageType
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.common.events import Observation
from zkdash.config.alerts import AlertConfig
from zkdash.store import Store
from zkdash.timeline.service import EventService


class AlertingServices:
    """The alerting services with one store, started and stopped as in the application. The test advances the clock."""

    def __init__(self, store: Store, clock: Clock, *routes: AlertConfig) -> None:
        self.store = store
        self.clock = clock
        self.routes = routes
        self.has_lease = True
        self.bus = Bus(
            "Event.recorded!",
            "Delivery.changed!",
            "Incident.changed!",
            alerts=routes,
            public_url="https://zkdash.example",
        )

    async def start(self, *, alongside: bool = False) -> None:
        times = {"now": self.clock.now, "later": self.clock.later}
        self.events = EventService(self.bus, self.store, **times)
        await self.events.start()
        self.alerts = self.bus.alert_service(
            self.store, self.events, self.routes, may_send=lambda: self.has_lease, chance=lambda: 0.5, **times
        )
        await self.alerts.start(sends=not alongside)
        if alongside:
            await self.alerts.start_sending(alongside=True)

    async def stop(self) -> None:
        await self.alerts.stop()
        await self.events.stop()

    async def record(self, *observations: Observation) -> None:
        before = len(self.bus.heard["Event.recorded!"])
        for observation in observations:
            self.events.record(observation)
        await until(lambda: len(self.bus.heard["Event.recorded!"]) == before + len(observations))

    async def rests(self) -> None:
        """Wait until the services have nothing left to do at the clock's current time."""
        await until(self.is_resting)

    def is_resting(self) -> bool:
        alerts = self.alerts
        workers = [
            alerts._sender,
            alerts._dispatcher.worker,
            alerts._refresher.worker,
            alerts._outage_reporter.worker,
            *(reporter.worker for reporter in alerts._source_reporters),
            self.events.live_store.worker,
            self.events._writer._items_added,
        ]
        return all(worker.resting for worker in workers)

    async def observe(self, *observations: Observation) -> None:
        """Like `record`, but also while the database is away, and until everything that is due has been sent."""
        for observation in observations:
            self.events.record(replace(observation, at=self.clock.at))
        await self.rests()

    async def wait(self, seconds: float) -> None:
        await self.rests()
        self.clock.advance(seconds)
        await self.rests()

    def changes(self) -> list[tuple[MessageType, DeliveryState, int]]:
        """Return (type, state, attempts) of each "Delivery.changed!"."""
        return [(one.what, one.state, one.tries) for one in self.bus.heard["Delivery.changed!"] if one]

    async def tried(self, times: int) -> Delivery:
        """Wait until this many attempts are recorded. Returns the delivery that was attempted last."""

        def tries() -> list[Delivery]:
            return [one for one in self.bus.heard["Delivery.changed!"] if one and one.tries]

        await until(lambda: len(tries()) >= times, what=f"{times} tries")
        return tries()[-1]


@asynccontextmanager
async def alerting(
    store: Store, clock: Clock, *routes: AlertConfig, differ: bool = False, alongside: bool = False
) -> AsyncIterator[AlertingServices]:
    """Start the services. `differ`: other replicas have or recently had another configuration.

    With `alongside`, they take over from another replica.
    """
    services = AlertingServices(store, clock, *routes)
    services.bus.replicas.config_differed_recently = differ
    await services.start(alongside=alongside)
    try:
        yield services
    finally:
        await services.stop()


def route(there: Receiver | str, name: str = "ops", secret: bytes | None = None, **more: object) -> AlertConfig:
    url = there if isinstance(there, str) else there.url
    return replace(AlertConfig(name, "webhook", settings=WebhookSettings(url, secret)), **more)
