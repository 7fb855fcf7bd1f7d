"""The messages that an outage of zkdash's own database makes necessary. `store/fallback.py` keeps alerts going."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, replace

from zkdash.alerts.deliveries import (
    Delivery,
    DeliveryKind,
    DeliveryState,
    Notification,
    new_delivery,
    new_delivery_id,
)
from zkdash.alerts.incidents import Incident, list_equivalent_rules
from zkdash.alerts.message import MessageContext, build_announcement, build_message
from zkdash.alerts.notifiers import is_pager
from zkdash.alerts.planner import IncidentNotification, route_matches_cluster
from zkdash.alerts.processing import AlertSettings
from zkdash.common.clock import format_duration
from zkdash.common.events import Cause, Severity
from zkdash.common.tasks import Later
from zkdash.config.alerts import AlertConfig
from zkdash.store import Store
from zkdash.store import deliveries as delivery_rows
from zkdash.store import incidents as incident_rows
from zkdash.store.deliveries import NOTICE_END_ID_SUFFIX, OUTAGE_NOTICE_ID_PREFIX
from zkdash.store.fallback import FallbackStore
from zkdash.store.rows import from_row
from zkdash.store.schema import Connection
from zkdash.store.workers import MAX_WAIT_S, Worker

NOTICE_DELAY_MS = 20_000
"""Nobody needs to hear of a restart or failover of the database that is over sooner."""
_MIN_NOTICE_GAP_MS = 15 * 60_000
"""A disk that is nearly full fails again and again."""
_CATCH_UP_MS = 20_000
"""How long the active replica may need to report what this one has reported from an abandoned memory."""


@dataclass(frozen=True, slots=True)
class _Abandoned:
    """What a memory that was discarded `at` this time (UTC ms) has left open at receivers."""

    at: int
    alerts: list[IncidentNotification]
    notices: list[Delivery]


class DatabaseOutageReporter:
    """Notifies routes once that zkdash can't record, and afterwards closes what nobody else would."""

    def __init__(
        self,
        store: FallbackStore,
        *,
        settings: Callable[[], AlertSettings],
        retired_routes: Callable[[], tuple[AlertConfig, ...]],
        on_delivery_created: Callable[[Delivery], None],
        on_delivery_dropped: Callable[[Delivery], None],
        now: Callable[[], int],
        later: Later,
    ) -> None:
        self._store = store
        self._get_settings = settings
        self._get_retired_routes = retired_routes
        self._on_delivery_created = on_delivery_created
        self._on_delivery_dropped = on_delivery_dropped
        self._now = now
        self._notified_at = -_MIN_NOTICE_GAP_MS
        self._may_have_open_notices = True  # of the previous process
        self._abandoned: list[_Abandoned] = []

        self.worker = Worker("report an outage of the database", self._report, later)
        store.on_switched.append(self.worker.wake)
        store.on_abandoned.append(self._remember_abandoned)

    async def _report(self) -> float:
        """Returns the seconds until the next run."""
        unwritable_since = self._store.unwritable_since
        if unwritable_since is not None:
            return await self._notify_when_due(unwritable_since)

        if self._may_have_open_notices:
            await self._end_notices(await self._store.read(_find_open_notices))
            self._may_have_open_notices = False

        while self._abandoned:
            wait_ms = self._abandoned[0].at + _CATCH_UP_MS - self._now()
            if wait_ms > 0:
                return wait_ms / 1000
            await self._close_abandoned(self._abandoned[0])
            del self._abandoned[0]
        return MAX_WAIT_S

    async def _queue(self, deliveries: list[Delivery]) -> None:
        if deliveries:
            for delivery in await self._store.write(_add_with_next_numbers, deliveries):
                self._on_delivery_created(delivery)

    def _find_route(self, name: str) -> AlertConfig | None:
        return next((route for route in self._get_settings().routes if route.name == name), None)

    # The notice

    async def _notify_when_due(self, unwritable_since: int) -> float:
        if self._notified_at > unwritable_since:
            return MAX_WAIT_S
        now = self._now()
        due_at = max(unwritable_since + NOTICE_DELAY_MS, self._notified_at + _MIN_NOTICE_GAP_MS)
        if now < due_at:
            return (due_at - now) / 1000

        settings = self._get_settings()
        routes = [route for route in settings.routes if _takes_new_alerts(route, now)]
        await self._queue([_build_notice(route, unwritable_since, now, settings.public_url) for route in routes])
        self._notified_at = now
        self._may_have_open_notices = True
        return MAX_WAIT_S

    async def _end_notices(self, notices: list[Delivery]) -> None:
        """Drop those that haven't arrived, and resolve the incident that each has opened at a pager."""
        unsent_ids = [notice.id for notice in notices if notice.state is DeliveryState.PENDING]
        if unsent_ids:
            for row in await self._store.write(delivery_rows.drop_by_ids, unsent_ids, "the database recovered"):
                self._on_delivery_dropped(from_row(Delivery, row))

        routes = (*self._get_settings().routes, *self._get_retired_routes())
        pagers = {route.name for route in routes if is_pager(route)}
        await self._queue([_build_end_of_notice(notice, self._now()) for notice in notices if notice.route in pagers])

    # After the memory was abandoned

    async def _remember_abandoned(self, memory: Store) -> None:
        alerts = [
            IncidentNotification(from_row(Notification, notification), from_row(Incident, incident))
            for notification, incident in await memory.read(incident_rows.find_open_at_receivers)
        ]
        self._abandoned.append(_Abandoned(self._now(), alerts, notices=await memory.read(_find_open_notices)))

    async def _close_abandoned(self, abandoned: _Abandoned) -> None:
        closings = []
        for pair in abandoned.alerts:
            route = self._find_route(pair.notification.route)
            if route is not None and route.notifies_resolved and not await self._is_continued(pair, route):
                closings.append(self._build_closing(pair, route))
        await self._end_notices(abandoned.notices)
        await self._queue(closings)

    async def _is_continued(self, pair: IncidentNotification, route: AlertConfig) -> bool:
        """Return whether the active replica has reported the same problem, and so reports its end."""
        threads = await self._store.read(
            incident_rows.find_threads_about,
            route.name,
            clusters=self._get_settings().cluster_lookup.affected_clusters(pair.incident),
            rules=list_equivalent_rules(pair.incident.rule),
            subject=pair.incident.subject,
            open_since=pair.notification.last_told_at or 0,
        )
        return pair.notification.thread in threads if is_pager(route) else bool(threads)

    def _build_closing(self, pair: IncidentNotification, route: AlertConfig) -> Delivery:
        now = self._now()
        settings = self._get_settings()
        incident = pair.incident
        if incident.is_open:
            reason = "zkdash reported it while its database was unavailable, and will alert again if it continues"
            incident = incident.close_as_unwatched(now, reason)

        context = MessageContext(
            cluster_lookup=settings.cluster_lookup,
            route_matches_cluster=lambda cluster: route_matches_cluster(route, settings.cluster_lookup, cluster),
            threads={incident.id: pair.notification.thread},
        )
        incidents = [settings.redactor.redact_incident(incident)]
        payload = build_message(DeliveryKind.RESOLVED, incidents, route.name, now, context)
        return new_delivery(0, DeliveryKind.RESOLVED, route.name, payload, now)


def _takes_new_alerts(route: AlertConfig, now: int) -> bool:
    is_off_hours = route.hours is not None and not route.hours.contains(now)
    is_only_for_escalations = route.on == {"none"}
    return route.notifies_firing and not is_off_hours and not is_only_for_escalations


def _build_notice(route: AlertConfig, unwritable_since: int, now: int, public_url: str) -> Delivery:
    text = (
        f"zkdash hasn't been able to write to its database for {format_duration(now - unwritable_since)}.\n"
        "Monitoring and notifications continue. Events are kept in memory until the database recovers.\n"
        "Check the database and its free disk space. Don't restart zkdash until then, or these events will be lost."
    )
    payload = build_announcement(
        route.name, now, title="Warning: zkdash can't record events", text=text, public_url=public_url, path="/"
    )
    delivery_id = OUTAGE_NOTICE_ID_PREFIX + new_delivery_id()
    return new_delivery(0, DeliveryKind.TEST, route.name, payload, now, delivery_id=delivery_id)


def _build_end_of_notice(notice: Delivery, now: int) -> Delivery:
    """Notifiers resolve the threads of a message's incidents, so the notice gets one, which isn't stored."""
    incident = Incident(
        id=0,
        cluster="zkdash",
        rule="database",
        subject="",
        severity=Severity.WARNING,
        cause=Cause.FIRING,
        reason="",
        opened_at=notice.created_at,
        opened_event_id=0,
        last_seen_at=now,
        resolved_at=now,
        resolved_event_id=0,
        resolved_why="the database recovered",
    )
    context = MessageContext(threads={incident.id: notice.id})
    message = json.loads(build_message(DeliveryKind.RESOLVED, [incident], notice.route, now, context))
    message["data"]["title"] = "Resolved: zkdash is recording events again"
    message["data"]["text"] = message["data"]["incidents"][0]["text"] = "zkdash can write to its database again."
    return new_delivery(
        0, DeliveryKind.RESOLVED, notice.route, json.dumps(message), now, delivery_id=notice.id + NOTICE_END_ID_SUFFIX
    )


async def _find_open_notices(connection: Connection) -> list[Delivery]:
    return [from_row(Delivery, row) for row in await delivery_rows.find_open_notices(connection)]


async def _add_with_next_numbers(connection: Connection, deliveries: list[Delivery]) -> list[Delivery]:
    first_number = await delivery_rows.find_next_number(connection)
    numbered = [replace(delivery, number=number) for number, delivery in enumerate(deliveries, first_number)]
    await delivery_rows.add(connection, [delivery.row for delivery in numbered])
    return numbered
