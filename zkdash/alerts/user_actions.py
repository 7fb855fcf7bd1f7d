"""What users do with alerts, silences and deliveries. `actions.py` and `silences.py` store it."""

from __future__ import annotations

from collections.abc import Callable

from zkdash.alerts.actions import (
    add_attempted_test,
    add_late_note,
    queue_test_message,
    queue_weekly_message,
    resend_delivery,
    set_acknowledgement,
)
from zkdash.alerts.deliveries import Attempt, Delivery
from zkdash.alerts.delivery_stats import DeliveryStats
from zkdash.alerts.dispatcher import Dispatcher
from zkdash.alerts.incidents import Incident
from zkdash.alerts.message import build_announcement
from zkdash.alerts.responses import Response
from zkdash.alerts.silences import Silence, SilenceDraft, clean_line, create_silence, edit_silence, extend_silence
from zkdash.common.log import NOTICE, get_logger
from zkdash.config.alerts import AlertConfig
from zkdash.store import Store
from zkdash.store import silences as silence_rows
from zkdash.store.fallback import FallbackStore

L = get_logger(__name__)


class AlertActions:
    """Every coroutine raises StoreUnavailable; actions on something that doesn't exist raise LookupError."""

    def __init__(
        self,
        store: Store,
        live_store: FallbackStore,
        dispatcher: Dispatcher,
        delivery_stats: DeliveryStats,
        *,
        on_incidents_changed: Callable[[list[Incident]], None],
        on_silences_changed: Callable[[], None],
        on_delivery_created: Callable[[Delivery], None],
        now: Callable[[], int],
    ) -> None:
        self._store = store
        self._live_store = live_store
        self._dispatcher = dispatcher
        self._delivery_stats = delivery_stats
        self._on_incidents_changed = on_incidents_changed
        self._on_silences_changed = on_silences_changed
        self._on_delivery_created = on_delivery_created
        self._now = now

    async def acknowledge(
        self,
        incident_id: int,
        by: str,
        note: str = "",
        *,
        can_operate: Callable[[str], bool] = lambda _: True,
        includes: Callable[[Incident], bool] = lambda _: True,
    ) -> Incident:
        """Acknowledge an open incident, which stops repeats and escalation.

        This covers incidents with the same cause that aren't worse, as far as the request `includes` them.
        `can_operate` returns whether the person is an operator of a cluster. Raises LookupError, ValueError.
        """
        acknowledgement = Response(
            at=self._now(),
            by=clean_line(by, description="your name"),
            note=clean_line(note, description="a note") if note.strip() else "",
        )
        return await self._set_acknowledgement(incident_id, acknowledgement, may_operate=can_operate, includes=includes)

    async def unacknowledge(
        self,
        incident_id: int,
        by: str,
        *,
        can_operate: Callable[[str], bool] = lambda _: True,
        includes: Callable[[Incident], bool] = lambda _: True,
    ) -> Incident:
        """Remove the acknowledgement of an incident and of those with the same cause. Raises LookupError."""
        L.log(NOTICE, "Acknowledgement removed.", struct_data={"incident": incident_id, "by": by})
        removal = Response(self._now(), by, kind="unacknowledged")
        return await self._set_acknowledgement(incident_id, removal, may_operate=can_operate, includes=includes)

    async def add_late_note(self, incident_id: int, by: str, note: str) -> None:
        """Keep the note of an acknowledgement that came after the incident had resolved."""
        response = Response(self._now(), by, note, kind="noted")
        self._on_incidents_changed(await self._live_store.write(add_late_note, incident_id, response))

    async def _set_acknowledgement(
        self,
        incident_id: int,
        response: Response,
        *,
        may_operate: Callable[[str], bool],
        includes: Callable[[Incident], bool],
    ) -> Incident:
        changed_incidents = await self._live_store.write(
            set_acknowledgement,
            incident_id,
            response,
            cluster_lookup=self._dispatcher.settings.cluster_lookup,
            routes=self._dispatcher.settings.routes,
            may_operate=may_operate,
            includes=includes,
        )
        self._dispatcher.wake()
        self._on_incidents_changed(changed_incidents)
        return changed_incidents[0]

    async def add_silence(self, draft: SilenceDraft) -> Silence:
        """Create a silence. Raises ValueError with a readable message."""
        silence = await self._live_store.write(create_silence, draft, self._now())
        self._on_silences_changed()
        return silence

    async def extend_silence(self, silence_id: int, duration_ms: int) -> Silence:
        """Postpone the end of a silence. Raises ValueError, and LookupError if this silence can't be extended."""
        silence = await self._live_store.write(extend_silence, silence_id, duration_ms, self._now())
        self._on_silences_changed()
        return silence

    async def edit_silence(self, seen: Silence, draft: SilenceDraft) -> Silence:
        """Change a silence from now on. Raises ValueError, and LookupError unless it's still as it was `seen`."""
        silence = await self._live_store.write(
            edit_silence, seen.id, draft, self._now(), seen_changed_at=seen.changed_at
        )
        self._on_silences_changed()
        return silence

    async def end_silence(self, silence_id: int, by: str) -> Silence:
        """End a silence. Raises LookupError if there is no active one."""
        row = await self._live_store.write(
            silence_rows.end, silence_id, at=self._now(), by=clean_line(by, description="your name")
        )
        if row is None:
            raise LookupError(f"silence {silence_id} has already ended")

        self._on_silences_changed()
        return Silence.from_row(row)

    async def send_test(self, route: str, by: str) -> Delivery:
        """Queue a test message for a route. Raises LookupError."""
        config = next((each for each in self._dispatcher.settings.routes if each.name == route), None)
        if config is None:
            raise LookupError(f"route {route} not found")

        delivery = await self._live_store.write(
            queue_test_message, config, by=by, now=self._now(), public_url=self._dispatcher.settings.public_url
        )
        self._on_delivery_created(delivery)
        return delivery

    async def record_attempted_test(self, test: Delivery, attempt: Attempt) -> None:
        """Add a test to the delivery log that was sent from a receiver's form."""
        delivery = await self._live_store.write(add_attempted_test, test, attempt)
        self._delivery_stats.record_outcome(delivery)
        self._on_delivery_created(delivery)

    async def send_weekly(self, route: AlertConfig, at: int, *, title: str, text: str, path: str) -> None:
        """Queue a message about all clusters, unless the route has got one in the calendar week of `at` (UTC ms).

        `path` is the page that it links to.
        """
        public_url = self._dispatcher.settings.public_url
        payload = build_announcement(route, at, title=title, text=text, public_url=public_url, path=path)
        delivery = await self._store.write(queue_weekly_message, route.name, payload, now=at)
        if delivery is not None:
            self._live_store.request_refresh()
            self._on_delivery_created(delivery)

    async def resend(self, delivery_id: str, by: str) -> Delivery:
        """Retry a pending or failed delivery now, or send an accepted one again with a new id.

        Raises LookupError if there is no such delivery or its route has been removed.
        """
        original, queued = await self._store.write(
            resend_delivery, delivery_id, routes=self._dispatcher.settings.route_names, now=self._now()
        )
        self._live_store.request_refresh()
        L.log(NOTICE, "Delivery resent.", struct_data={"delivery": delivery_id, "by": by})

        if queued.id == original.id:
            self._delivery_stats.remove(original.state)
        self._on_delivery_created(queued)
        return queued
