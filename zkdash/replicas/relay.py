"""Publish changes made by other replicas on this replica's bus, so that its pages stay up to date."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from zkdash.access.topics import ACCESS_CHANGED
from zkdash.alerts.incidents import Incident
from zkdash.alerts.topics import DELIVERY_CHANGED, INCIDENT_CHANGED, SILENCE_CHANGED
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.log import get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import MinInterval, Wakeup, Work, later
from zkdash.store.errors import StoreUnavailable
from zkdash.store.notices import LONGEST, NoticeChannel
from zkdash.timeline.topics import EVENT_RECORDED

if TYPE_CHECKING:
    from zkdash.access.service import AccessService
    from zkdash.alerts.service import AlertService
    from zkdash.replicas.service import ReplicaService
    from zkdash.timeline.service import EventService

L = get_logger(__name__)
POLL_S = 2.0
"""How often events are read even without a notice, in case one was missed."""
TOGETHER_S = 0.05
"""Changes within this time are combined into one notice."""
READ = 1_000
ALERT_TOPICS = (INCIDENT_CHANGED, DELIVERY_CHANGED, SILENCE_CHANGED)
MAY_BE_MISSED = (SILENCE_CHANGED.name, ACCESS_CHANGED.name)
"""Messages to publish after reconnecting, because notices may have been missed."""


class Relay(Service):
    """Publishes changes made by other replicas on this replica's bus, so that its pages stay up to date.

    A notice only names the type of change and, for an incident, its id. The new state is read from the database.
    """

    def __init__(
        self,
        bus: Bus,
        url: str,
        replicas: ReplicaService,
        events: EventService,
        alerts: AlertService,
        access: AccessService,
    ) -> None:
        self._bus = bus
        self._replicas = replicas
        self._events = events
        self._alerts = alerts
        self._access = access
        self._channel = NoticeChannel(url, self._on_notice)
        self._own: dict[str, None] = {}
        self._heard: dict[str, None] = {}
        self._repeats = False
        """Whether the message that is being published comes from another replica."""
        self._wake = Wakeup(later)

    def subscribers(self) -> Iterable[Subscriber]:
        yield INCIDENT_CHANGED.subscriber(self._bus, self._on_incident)
        yield DELIVERY_CHANGED.subscriber(self._bus, self._on_own)
        yield SILENCE_CHANGED.subscriber(self._bus, self._on_own)
        yield EVENT_RECORDED.subscriber(self._bus, self._on_own)
        yield ACCESS_CHANGED.subscriber(self._bus, self._on_own)

    def background(self) -> Iterable[Work]:
        return (self._work,)

    async def start(self) -> None:
        """Start to relay events that are recorded from now on. Raises StoreUnavailable."""
        newest = await self._events.find(limit=1)
        self._events.newest_id = newest[0].id if newest else 0
        await super().start()

    async def stop(self) -> None:
        await super().stop()
        await self._channel.close()

    def _on_incident(self, message: str, incident: Incident) -> None:
        self._on_own(f"{message}{incident.id}")

    def _on_own(self, change: str, *_: object) -> None:
        """Queue a notice about a change by this replica."""
        if self._repeats:
            return
        self._own[change] = None
        self._wake.wake()

    def _on_notice(self, notice: str) -> None:
        sender, *changes = notice.split(" ")
        if sender != self._replicas.id:
            self._heard |= dict.fromkeys(changes)
            self._wake.wake()

    async def _work(self) -> None:
        pace, warned = MinInterval(TOGETHER_S), False
        while True:
            await self._wake.sleep(POLL_S)
            await pace.turn()
            own, self._own = self._own, {}
            heard, self._heard = self._heard, {}
            try:
                if await self._channel.open():
                    heard |= dict.fromkeys(MAY_BE_MISSED)
                for notice in _notices(self._replicas.id, own):
                    await self._channel.send(notice)
                await self._publish(heard)
                warned = False
            except Exception as error:
                await self._channel.close()
                self._own, self._heard = own | self._own, heard | self._heard
                if not isinstance(error, StoreUnavailable):
                    L.exception("Changes of other replicas couldn't be followed.")
                elif not warned:
                    L.warning("Changes of other replicas can't be followed.", struct_data={"why": str(error)})
                    warned = True
                await asyncio.sleep(POLL_S)

    async def _publish(self, heard: dict[str, None]) -> None:
        while not self._replicas.records:
            events = await self._events.find(after=self._events.newest_id, limit=READ)
            for event in events:
                self._events.newest_id = max(self._events.newest_id, event.id)
                with self._repeating():
                    self._bus.publish(EVENT_RECORDED, event)
                await asyncio.sleep(0)  # subscribers render on this loop, so let other tasks run
            if len(events) < READ:
                break
        if ACCESS_CHANGED.name in heard:
            await self._access.sweep()
            with self._repeating():
                self._bus.publish(ACCESS_CHANGED)  # also for links that were revoked
        if any(change.startswith(topic.name) for change in heard for topic in ALERT_TOPICS):
            prefix = INCIDENT_CHANGED.name
            ids = [int(change.removeprefix(prefix)) for change in heard if change.startswith(prefix)]
            incidents = await self._alerts.read(ids)
            with self._repeating():
                self._alerts.changed_elsewhere(incidents)

    @contextmanager
    def _repeating(self) -> Iterator[None]:
        """Send no notices about what is published meanwhile, because it comes from another replica."""
        self._repeats = True
        try:
            yield
        finally:
            self._repeats = False


def _notices(sender: str, changes: Iterable[str]) -> list[str]:
    """Combine these changes into notices of at most LONGEST characters."""
    notices = [sender]
    for change in changes:
        if len(notices[-1]) + 1 + len(change) > LONGEST:
            notices.append(sender)
        notices[-1] += f" {change}"
    return [notice for notice in notices if notice != sender]
