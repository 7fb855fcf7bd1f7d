"""Run the planner for every route when something is due, and create deliveries."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable
from dataclasses import KW_ONLY, dataclass, replace
from functools import partial
from typing import TypeAlias

from zkdash.alerts import processing, silences
from zkdash.alerts.deliveries import Delivery, Notification, new_delivery, new_id
from zkdash.alerts.incidents import CLUSTER_IS_GONE, Incident
from zkdash.alerts.message import Context, build_message, event_id_of, outage_of
from zkdash.alerts.planner import IncidentNotification, MessageRates, PlannedMessage, plan, selects
from zkdash.alerts.processing import AlertSettings
from zkdash.alerts.silences import HOLD_MS, PlanningContext
from zkdash.common import crashpoints
from zkdash.common.tasks import Later
from zkdash.config.alerts import AlertConfig
from zkdash.store import Store
from zkdash.store import deliveries as delivery_rows
from zkdash.store import incidents as incident_rows
from zkdash.store import silences as silence_rows
from zkdash.store.queries import save
from zkdash.store.rows import Row, of_row
from zkdash.store.schema import Connection
from zkdash.store.workers import LONGEST_WAIT_S, Worker
from zkdash.timeline.events import event_of

_GATHER_S = 0.03
"""Changes within this time are planned together."""
_SETTLES_MS = 10_000
"""How long after a takeover the check of everything waits: it would delay an outage that began at the same time."""
_MOST_HISTORIES = 10
"""The maximum number of incidents in a message that list earlier changes."""
_CHANGES_BEFORE = 3
Cases: TypeAlias = dict[str, list[IncidentNotification]]
"""The open notifications of each route."""
RouteMessages: TypeAlias = list[tuple[AlertConfig, PlannedMessage]]


@dataclass(eq=False)
class Dispatcher:
    """Plans notifications in one worker.

    After each commit, `changed` is called with the changed incidents, `dropped` with each delivery of a removed route,
    and `made` with each new delivery. While `is_outdated`, the store lacks earlier events, so nothing is planned.
    """

    store: Store
    _: KW_ONLY
    made: Callable[[Delivery], None]
    dropped: Callable[[Delivery], None]
    changed: Callable[[list[Incident]], None]
    is_outdated: Callable[[], bool]
    now: Callable[[], int]
    later: Later

    def __post_init__(self) -> None:
        self.settings = AlertSettings()
        self._limits: dict[str, MessageRates] = {}
        self.worker = Worker("plan notifications", self._run, self.later, _GATHER_S)
        self._asked = 1
        """The number of requests to check everything; `_checked` of them are done."""
        self._checked = 0
        self._next_at = math.inf
        """When the worker runs at the latest to check what is due (UTC ms)."""
        self._settled_at = 0
        """When a replica that has taken over checks everything (UTC ms). Until then, it only sends what is due."""
        self._watched: tuple[str, ...] | None = None
        """The watched clusters, until the incidents of all others are closed."""

    def configure(self, settings: AlertSettings) -> None:
        """Replace the routes and settings."""
        self.settings = settings
        self.wake(everything=True)

    def watch_only(self, clusters: Iterable[str]) -> None:
        """Close the incidents of all other clusters."""
        self._watched = tuple(clusters)
        self.wake(everything=True)

    def wake(self, everything: bool = False) -> None:
        """Check due notifications. With `everything`, check the routes and all open notifications, due or not."""
        self._asked += everything
        self.worker.wake()

    def expect(self, at: float) -> None:
        """Check due notifications at this time (UTC ms) at the latest."""
        wait_s = (at - self.now()) / 1000
        if wait_s <= 0:
            self.worker.wake()
        elif at < self._next_at:
            self._next_at = at
            self.later(wait_s, self.worker.wake)

    async def start(self, *, alongside: bool = False) -> None:
        """Start the worker. Raises StoreUnavailable.

        Conditions that must last for a while start over, unless this process was already watching `alongside` the
        previous planner.
        """
        if not alongside:
            self.settings = replace(self.settings, started_at=self.now())
            async with self.store.begin_recording() as connection:
                rows = await incident_rows.firing_conditions(connection)
                await processing.process_elapsed_time(connection, self.settings, self.now(), rows, unwatched=True)
        self._settled_at = self.now() + _SETTLES_MS if alongside else 0
        self.wake(everything=True)
        self.worker.start()

    async def _run(self) -> float:
        """Create the deliveries that are due. Returns the seconds until something may be due next."""
        if self.is_outdated():
            return _GATHER_S  # without taking the store's lock from the writer of these events
        settings, limits, asked, watched = self.settings, dict(self._limits), self._asked, self._watched
        changed, dropped = [], []
        async with self.store.begin_recording() as connection:
            if self.is_outdated():
                return _GATHER_S
            now = self.now()  # read only now: the clock may have been set while we waited for the store
            if settings.replicas_differ():
                watched = None  # another replica may watch clusters that are unknown here
            if watched is not None:
                changed += await processing.close_others(connection, watched, now)
            routes = [route.name for route in settings.routes]
            context, to_check, cases = await _situation(connection, settings, now, routes, only_due=True)
            if elapsed := await processing.process_elapsed_time(connection, settings, now, to_check):
                changed += elapsed
                context, _, cases = await _situation(connection, settings, now, routes, only_due=True)
            hurries = now < self._settled_at <= now + _SETTLES_MS  # unless the clock was set back
            if asked != self._checked and (settings.silences or not hurries):
                await silences.sync(connection, settings.silences, now)
                if not hurries:
                    dropped = await processing.apply_routes(connection, settings, now)
                context, _, cases = await _situation(connection, settings, now, routes, only_due=hurries)
            deliveries = await self._plan(connection, context, cases, limits) if cases else []
            if hurries and deliveries:
                nexts = [now]  # look again after the commit, which sends them
            else:
                nexts = await incident_rows.next_checks(connection, routes)
                if hurries:
                    nexts.append(self._settled_at)
            if deliveries:
                crashpoints.reached("before-delivery-commit")
        if deliveries:
            crashpoints.reached("after-delivery-commit")
        self._limits, self._checked = limits, self._checked if hurries else asked
        if self._watched is watched:
            self._watched = None
        if changed:
            self.changed(changed)
        for delivery in dropped:
            self.dropped(delivery)
        for delivery in deliveries:
            self.made(delivery)
        self._next_at = min(nexts, default=math.inf)
        return max(0.0, min(LONGEST_WAIT_S, (self._next_at - now) / 1000))

    async def _plan(
        self, connection: Connection, context: PlanningContext, cases: Cases, limits: dict[str, MessageRates]
    ) -> list[Delivery]:
        routes, now = {route.name: route for route in self.settings.routes}, context.now
        messages: RouteMessages = []
        changed: list[Notification] = []
        for _ in range(1 + len(routes)):  # an escalation may lead to further ones
            due, changed = set(), []
            for name, own_cases in cases.items():
                planned, limits[name] = plan(routes[name], own_cases, context, limits.get(name, MessageRates()), new_id)
                messages += [(routes[name], message) for message in planned.messages]
                changed += planned.notifications
                await silence_rows.mute(connection, planned.mutes, now)
                target = routes.get(routes[name].escalate_to)
                if planned.escalated and target is not None:
                    await processing.escalate(connection, target, planned.escalated, now)
                    due.add(target.name)
            if not due:
                break
            await save(connection, *processing.puts(changed))
            _, _, cases = await _situation(connection, self.settings, now, due)
        return await self._deliver(connection, messages, changed, now)

    async def _deliver(
        self, connection: Connection, messages: RouteMessages, changed: list[Notification], now: int
    ) -> list[Delivery]:
        """Save the messages, and the notifications that they have changed."""
        if not messages:
            await save(connection, *processing.puts(changed))
            return []
        first, context = await self._message_context(connection, [message for _, message in messages], now)
        deliveries, about = [], []
        for number, (route, message) in enumerate(messages, first):
            redacted = tuple(map(self.settings.redactor.redact_incident, message.incidents))
            deliveries.append(_delivery(number, route, replace(message, incidents=redacted), now, context))
            about += [
                {
                    "delivery_id": message.id,
                    "incident_id": incident.id,
                    "event_id": event_id_of(message.kind, incident),
                    "about": " ".join(incident.key),
                }
                for incident in message.incidents
            ]
        rows = [delivery.row for delivery in deliveries]
        await delivery_rows.add(connection, rows, about, *processing.puts(changed))
        return deliveries

    async def _message_context(
        self, connection: Connection, messages: list[PlannedMessage], now: int
    ) -> tuple[int, Context]:
        """Return the first message's number, and the data that the messages need besides their incidents."""
        outages = ((message.kind, outage_of(message.incidents)) for message in messages)
        ids = {event_id_of(kind, outage) for kind, outage in outages if outage is not None}
        incidents = {each.id: each for message in messages for each in message.incidents[:_MOST_HISTORIES]}
        shown = [incident for incident in incidents.values() if incident.is_open][:_MOST_HISTORIES]
        last, rows, histories = await delivery_rows.background(
            connection, ids, ((each.cluster, each.opened_event_id) for each in shown), _CHANGES_BEFORE
        )
        events = {row["id"]: event_of(row) for row in rows}
        before = {
            incident.id: self.settings.redactor.redact_history(map(event_of, history))
            for incident, history in zip(shown, histories, strict=True)
        }
        hold = self.settings.hold
        doubt = hold.reason if hold is not None and now >= hold.since + HOLD_MS else ""
        return last + 1, Context(events, before, self.settings.names, self.settings.public_url, doubt)


async def _situation(
    connection: Connection, settings: AlertSettings, now: int, routes: Collection[str], *, only_due: bool = False
) -> tuple[PlanningContext, list[Row], Cases]:
    """Return what plans depend on, the conditions to check, and the open notifications of these routes.

    With `only_due`, routes without a notification that is due are left out.
    """
    silences, lost, to_check, rows = await incident_rows.situation(
        connection, now, CLUSTER_IS_GONE, routes, only_due=only_due
    )
    cases: Cases = {}
    for row in rows:
        incident = of_row(Incident, {name.removeprefix("its_"): row[name] for name in row if name.startswith("its_")})
        cases.setdefault(row["route"], []).append(IncidentNotification(of_row(Notification, row), incident))
    return processing.context_of(settings, now, silences, lost), to_check, cases


def _delivery(number: int, route: AlertConfig, message: PlannedMessage, now: int, context: Context) -> Delivery:
    clusters = {cluster for incident in message.incidents for cluster in context.names.of(incident)}
    first = message.incidents[0]
    selected = partial(selects, route, context.names)
    context = replace(context, threads=message.threads, back=message.back, selects=selected)
    payload = build_message(message.kind, message.incidents, route.name, now, context)
    return replace(
        new_delivery(number, message.kind, route.name, payload, now, message.id),
        incident_id=first.id,
        event_id=event_id_of(message.kind, first),
        cluster=first.cluster if len(clusters) == 1 else "",
    )
