"""Publish changes made by other replicas on this replica's bus, so that its pages stay up to date."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from zkdash.access.topics import ACCESS_CHANGED
from zkdash.alerts.incidents import Incident
from zkdash.alerts.topics import DELIVERY_CHANGED, INCIDENT_CHANGED, SILENCE_CHANGED
from zkdash.apps.topics import DISMISSALS_CHANGED
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.log import get_logger
from zkdash.common.priority import in_slices
from zkdash.common.services import Service
from zkdash.common.tasks import MinInterval, Wakeup, Work
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.store.notices import MAX_NOTICE_LENGTH, NoticeChannel
from zkdash.store.topics import HISTORY_TROUBLE
from zkdash.timeline.topics import EVENT_RECORDED

if TYPE_CHECKING:
    from zkdash.access.service import AccessService
    from zkdash.alerts.service import AlertService
    from zkdash.replicas.service import ReplicaService
    from zkdash.timeline.service import EventService

L = get_logger(__name__)
POLL_INTERVAL_S = 2.0
"""How often events are read even without a notice, in case one was missed."""
BATCH_WINDOW_S = 0.05
"""Changes within this time are combined into one notice."""
MAX_EVENTS_PER_READ = 1_000
ALERT_TOPIC_NAMES = (INCIDENT_CHANGED.name, DELIVERY_CHANGED.name, SILENCE_CHANGED.name)
CHANGES_ASSUMED_AFTER_RECONNECT = (SILENCE_CHANGED.name, ACCESS_CHANGED.name, DISMISSALS_CHANGED.name)
"""What is published after reconnecting, because notices may have been missed."""


class Relay(Service):
    """Publishes changes made by other replicas on this replica's bus, so that its pages stay up to date.

    Replicas tell each other by PostgreSQL's NOTIFY. Such a *notice* lists changes, and a *change* is only the name of a
    topic, followed by the id if it's about an incident. The new state is read from the database.
    """

    def __init__(
        self,
        bus: Bus,
        store: Store,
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
        self._channel = NoticeChannel(store, self._on_notice)
        # Changes that are still to be sent or published. Dictionaries serve as sets that keep their order.
        self._outgoing_changes: dict[str, None] = {}
        self._incoming_changes: dict[str, None] = {}
        self._is_publishing_remote_change = False
        self._wakeup = Wakeup()

    def subscribers(self) -> Iterable[Subscriber]:
        yield INCIDENT_CHANGED.subscriber(self._bus, self._on_incident_changed)
        yield DELIVERY_CHANGED.subscriber(self._bus, self._queue_outgoing_change)
        yield SILENCE_CHANGED.subscriber(self._bus, self._queue_outgoing_change)
        yield EVENT_RECORDED.subscriber(self._bus, self._queue_outgoing_change)
        yield ACCESS_CHANGED.subscriber(self._bus, self._queue_outgoing_change)
        yield DISMISSALS_CHANGED.subscriber(self._bus, self._queue_outgoing_change)
        yield HISTORY_TROUBLE.subscriber(self._bus, self._on_history_trouble)

    def background(self) -> Iterable[Work]:
        return (self._keep_exchanging_notices,)

    async def start(self) -> None:
        """Start to relay events that are recorded from now on. Raises StoreUnavailable."""
        newest_events = await self._events.find(limit=1)
        # Events up to this id count as published already.
        self._events.newest_id = newest_events[0].id if newest_events else 0
        await super().start()

    async def stop(self) -> None:
        await super().stop()
        await self._channel.close()

    def _on_incident_changed(self, topic_name: str, incident: Incident) -> None:
        change = f"{topic_name}{incident.id}"  # such as "Incident.changed!17", so that others know which one to reload
        self._queue_outgoing_change(change)

    def _on_history_trouble(self, _topic_name: str) -> None:
        self._queue_outgoing_change(DELIVERY_CHANGED.name)  # alerts that were in memory may be in the database now

    def _queue_outgoing_change(self, change: str, *_message_arguments: object) -> None:
        """Queue a notice about a change by this replica."""
        if self._is_publishing_remote_change:
            return  # it came from another replica, so don't send it back
        self._outgoing_changes[change] = None  # the dictionary serves as an ordered set
        self._wakeup.wake()

    def _on_notice(self, notice: str) -> None:
        sender_id, *changes = notice.split(" ")
        if sender_id == self._replicas.id:
            return  # PostgreSQL also delivers a replica's own notices
        self._incoming_changes |= dict.fromkeys(changes)
        self._wakeup.wake()

    async def _keep_exchanging_notices(self) -> None:
        batch_window = MinInterval(BATCH_WINDOW_S)
        has_warned_of_outage = False
        while True:
            await self._wakeup.sleep(POLL_INTERVAL_S)  # ends early when a change is queued
            await batch_window.wait()
            try:
                await self._send_and_publish_changes()
            except StoreUnavailable as error:
                if not has_warned_of_outage:
                    L.warning("Can't receive updates from other replicas.", struct_data={"why": str(error)})
                has_warned_of_outage = True
            except Exception:
                L.exception("Receiving updates from other replicas failed.")
            else:
                has_warned_of_outage = False
                continue
            await asyncio.sleep(POLL_INTERVAL_S)  # after an error, wait even if more changes are queued

    async def _send_and_publish_changes(self) -> None:
        """Send this replica's changes and publish those of others. After an error, all of them are queued again."""
        outgoing = self._outgoing_changes
        incoming = self._incoming_changes
        self._outgoing_changes = {}
        self._incoming_changes = {}

        try:
            has_reconnected = await self._channel.open()
            if has_reconnected:
                incoming |= dict.fromkeys(CHANGES_ASSUMED_AFTER_RECONNECT)
            for notice in _pack_changes_into_notices(self._replicas.id, outgoing):
                await self._channel.send(notice)

            await self._publish_events_of_active_replica()
            await self._publish_access_changes(incoming)
            await self._publish_alert_changes(incoming)
            if DISMISSALS_CHANGED.name in incoming:
                with self._suppress_outgoing_notices():
                    self._bus.publish(DISMISSALS_CHANGED)
        except Exception:
            # Start again with a new connection, and put the changes back in front of those that were queued meanwhile.
            await self._channel.close()
            self._outgoing_changes = outgoing | self._outgoing_changes
            self._incoming_changes = incoming | self._incoming_changes
            raise

    async def _publish_events_of_active_replica(self) -> None:
        while not self._replicas.is_active:  # the active replica publishes its events itself
            events = await self._events.find(after=self._events.newest_id, limit=MAX_EVENTS_PER_READ)
            async for event in in_slices(events):
                self._events.newest_id = max(self._events.newest_id, event.id)
                with self._suppress_outgoing_notices():
                    self._bus.publish(EVENT_RECORDED, event)
            if len(events) < MAX_EVENTS_PER_READ:
                return  # that was the last batch

    async def _publish_access_changes(self, changes: Collection[str]) -> None:
        if ACCESS_CHANGED.name not in changes:
            return
        await self._access.reload_and_clean_up()
        with self._suppress_outgoing_notices():
            self._bus.publish(ACCESS_CHANGED)  # reloading doesn't notice revoked share links

    async def _publish_alert_changes(self, changes: Collection[str]) -> None:
        if not any(change.startswith(ALERT_TOPIC_NAMES) for change in changes):
            return

        incidents = await self._alerts.reload_and_find_incidents(_parse_incident_ids(changes))
        with self._suppress_outgoing_notices():
            self._alerts.on_changed_by_other_replica(incidents)

    @contextmanager
    def _suppress_outgoing_notices(self) -> Iterator[None]:
        """Send no notices about what is published meanwhile, because it comes from another replica."""
        self._is_publishing_remote_change = True
        try:
            yield
        finally:
            self._is_publishing_remote_change = False


def _parse_incident_ids(changes: Iterable[str]) -> list[int]:
    """Return the ids in changes such as "Incident.changed!17". Other changes are skipped."""
    topic_name = INCIDENT_CHANGED.name
    return [int(change.removeprefix(topic_name)) for change in changes if change.startswith(topic_name)]


def _pack_changes_into_notices(sender_id: str, changes: Iterable[str]) -> list[str]:
    """Combine these changes into notices of at most MAX_NOTICE_LENGTH characters."""
    # A notice is the sender's id and some changes, separated by spaces.
    notices: list[str] = []
    for change in changes:
        fits_into_last_notice = bool(notices) and len(f"{notices[-1]} {change}") <= MAX_NOTICE_LENGTH
        if fits_into_last_notice:
            notices[-1] += f" {change}"
        else:
            notices.append(f"{sender_id} {change}")
    return notices
