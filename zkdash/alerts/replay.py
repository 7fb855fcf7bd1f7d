"""Find out which messages a route would have received for past events."""

from __future__ import annotations

import itertools
from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from zkdash.alerts.deliveries import OPEN_STATES, DeliveryKind, Notification, NotificationState
from zkdash.alerts.episodes import Episode
from zkdash.alerts.incidents import CLUSTER_IS_GONE, ClusterLookup, Incident, IncidentKey
from zkdash.alerts.muting import AlertHold, PlanningContext
from zkdash.alerts.planner import IncidentNotification, Plan, RouteRateLimits, plan_messages, route_matches_incident
from zkdash.alerts.silences import SETTLING_MS, Silence
from zkdash.alerts.tracker import IncidentTracker
from zkdash.common.events import Cause, State
from zkdash.common.priority import in_slices
from zkdash.config.alerts import AlertConfig, AlertingConfig
from zkdash.store import Store
from zkdash.store import events as event_rows
from zkdash.store import silences as silence_rows
from zkdash.store.teams import Teams
from zkdash.timeline.events import Event, event_from_row

_PAGE_SIZE = 1000


async def read_events_since(
    store: Store, since: int, max_events: int, clusters: Collection[str] | None = None, teams: Teams | None = None
) -> tuple[list[Event], bool]:
    """Return the events of some clusters (None: all) since a time (UTC ms), oldest first.

    Also returns whether there are more than `max_events`; then only the newest are returned. Raises StoreUnavailable.
    """
    newest_first: list[Event] = []
    before_id: int | None = None
    while len(newest_first) <= max_events:  # one more shows that there are more
        limit = min(_PAGE_SIZE, max_events + 1 - len(newest_first))
        page = await store.read(
            event_rows.find, clusters=clusters, teams=teams, since=since, before=before_id, limit=limit
        )
        newest_first += [event_from_row(row) async for row in in_slices(page)]
        if len(page) < _PAGE_SIZE:
            break
        before_id = newest_first[-1].id

    is_truncated = len(newest_first) > max_events
    return list(reversed(newest_first[:max_events])), is_truncated


async def read_silences_since(store: Store, since: int) -> list[Silence]:
    """Return the silences that weren't over at a time (UTC ms). Raises StoreUnavailable."""
    return [Silence.from_row(row) for row in await store.read(silence_rows.find_since, since)]


class PastMessage(NamedTuple):
    """A message that would have been sent at a time (UTC ms)."""

    at: int
    route: str
    kind: DeliveryKind
    incidents: tuple[Incident, ...]


def replay(
    route: AlertConfig,
    events: Iterable[Event],
    silences: Sequence[Silence],
    now: int,
    alerting: AlertingConfig,
    cluster_lookup: ClusterLookup,
) -> list[PastMessage]:
    """Return the messages that a route would have received for these events until now, oldest first."""
    engine = ReplayEngine(routes=[route], silences=[], alerting=alerting, cluster_lookup=cluster_lookup)
    past_silences = _PastSilences(silences)
    for event in events:
        engine.silences = past_silences.advance(engine.at, until=event.at)
        engine.run_until(min(event.at, now))
        engine.apply_event(event)

    engine.silences = past_silences.advance(engine.at, until=now)
    engine.run_until(now)
    return engine.messages


class _PastSilences:
    """Goes through silences in the order of time, so that each plan only checks the few of its own time."""

    def __init__(self, silences: Iterable[Silence]) -> None:
        self._upcoming = deque(sorted(map(_limit_to_lifetime, silences), key=attrgetter("starts_at")))
        self._started: list[Silence] = []

    def advance(self, since: int, *, until: int) -> list[Silence]:
        """Return the silences that may matter in a period (UTC ms). `since` must never go back."""
        while self._upcoming and self._upcoming[0].starts_at <= until:
            self._started.append(self._upcoming.popleft())
        self._started = [silence for silence in self._started if not silence.is_over(since - SETTLING_MS)]
        return self._started


def _limit_to_lifetime(silence: Silence) -> Silence:
    """Return a silence that isn't active before it was created, and expires when somebody ended it.

    With `ended_at`, it would count as over at all times.
    """
    end_times = [at for at in (silence.ends_at, silence.ended_at) if at is not None]
    starts_at = max(silence.starts_at, silence.created_at)
    return replace(silence, starts_at=starts_at, ends_at=min(end_times, default=None), ended_at=None)


class _RouteEpisodes:
    """A route's episodes, kept so that a plan doesn't go through the ended ones of all other clusters."""

    def __init__(self) -> None:
        self._active: list[Episode] = []
        self._ended_by_cluster: dict[str, list[Episode]] = {}

    def take(self, clusters: Iterable[str]) -> list[Episode]:
        """Remove and return those that a plan about these clusters needs. It may end any active one."""
        taken = self._active
        self._active = []
        for cluster in clusters:
            taken += self._ended_by_cluster.pop(cluster, [])
        return taken

    def put_back(self, episodes: Iterable[Episode]) -> None:
        for episode in episodes:
            if episode.is_active:
                self._active.append(episode)
            else:
                self._ended_by_cluster.setdefault(episode.cluster, []).append(episode)


class ReplayEngine:
    """The tracker and the planner in memory, on a simulated clock. `at` is its current time (UTC ms)."""

    def __init__(
        self,
        routes: Iterable[AlertConfig],
        silences: Sequence[Silence],
        alerting: AlertingConfig,
        cluster_lookup: ClusterLookup,
    ) -> None:
        self.at = 0
        self.silences = list(silences)
        self.hold: AlertHold | None = None
        self.recovered_at: int | None = None

        self.messages: list[PastMessage] = []
        self.incidents: dict[int, Incident] = {}
        self.notifications: dict[tuple[str, int], Notification] = {}
        """The notifications, keyed by route and incident id."""

        # These are kept apart, so that an event doesn't have to go through all notifications and conditions.
        self._open_notifications_by_id: dict[int, Notification] = {}
        self._check_time_by_condition: dict[IncidentKey, int] = {}
        self._true_losses: set[IncidentKey] = set()

        self._routes_by_name = {route.name: route for route in routes}
        self._rate_limits_by_route: dict[str, RouteRateLimits] = {}
        self._episodes_by_route = {name: _RouteEpisodes() for name in self._routes_by_name}
        self._flap_changes = alerting.flap_changes
        self._flap_window_ms = round(alerting.flap_within_s * 1000)
        self._forget_at = 0
        self._ids = itertools.count(1)
        self._connected_clusters: set[str] = set()
        self._cluster_lookup = ClusterLookup(
            label=cluster_lookup.label,
            clusters_on_same_ensemble=cluster_lookup.clusters_on_same_ensemble,
            tags=cluster_lookup.tags,
            former_names=cluster_lookup.former_names,
            is_connected=lambda cluster: cluster in self._connected_clusters,
        )
        self.tracker = IncidentTracker(alerting, cluster_lookup=self._cluster_lookup)

    def apply_event(self, event: Event) -> None:
        """Apply an event at its own time. The clock never goes back."""
        self.at = max(self.at, event.at)
        if event.to_state is State.CONNECTED:
            self._connected_clusters.add(event.cluster)
        elif event.to_state is not None:
            self._connected_clusters.discard(event.cluster)

        self.tracker.apply_event(event)
        self._collect_changed_conditions()
        changed_incidents = self._collect_changed_incidents()
        self._plan_routes(self._find_routes_to_check(changed_incidents))

    def run_until(self, at: int) -> None:
        """Advance the clock, and process everything that becomes due in the meantime."""
        while (check_at := self._find_next_check_time()) is not None and check_at <= at:
            self.at = check_at
            self.check_everything()
        self.at = max(self.at, at)

    def check_everything(self) -> None:
        """Check the conditions that are due, and every open notification."""
        self.tracker.check_due_conditions(self.at)
        self._collect_changed_conditions()
        self._collect_changed_incidents()
        self._plan_routes(self._routes_by_name.keys())
        if self.at >= self._forget_at:
            self._forget_past_conditions()

    def _forget_past_conditions(self) -> None:
        """Each check goes through all conditions, and every server or znode that has ever flapped would leave one."""
        window_start = self.at - self._flap_window_ms
        self.tracker.conditions = {
            key: condition
            for key, condition in self.tracker.conditions.items()
            if condition.is_true or condition.has_scheduled_check or max(condition.changes, default=0) > window_start
        }
        self._forget_at = self.at + self._flap_window_ms

    def _find_next_check_time(self) -> int | None:
        check_times = [notification.next_at for notification in self._open_notifications_by_id.values()]
        check_times += self._check_time_by_condition.values()
        if not check_times:
            return None
        return max(min(check_times), self.at + 1)  # the clock must advance, or `run_until` would never end

    def _collect_changed_conditions(self) -> None:
        while self.tracker.changed_condition_keys:
            key = self.tracker.changed_condition_keys.pop()
            condition = self.tracker.conditions[key]

            self._check_time_by_condition.pop(key, None)
            if condition.next_check_at is not None:
                self._check_time_by_condition[key] = condition.next_check_at

            self._true_losses.discard(key)
            if condition.is_true and key.rule in CLUSTER_IS_GONE and condition.cause is not Cause.AUTH_FAILED:
                self._true_losses.add(key)

    def _collect_changed_incidents(self) -> dict[int, Incident]:
        """Take over the tracker's changes, and notify the routes of incidents that are new or have become worse."""
        changed_incidents = self.tracker.changed_incidents
        self.tracker.changed_incidents = {}

        for incident in changed_incidents.values():
            if incident.id not in self.incidents:
                self._notify_matching_routes(incident, since=min(incident.opened_at, self.at))
            elif incident.id in self.tracker.worsened_ids:
                self._notify_matching_routes(incident, since=self.at)
            self.incidents[incident.id] = incident
        return changed_incidents

    def _notify_matching_routes(self, incident: Incident, *, since: int) -> None:
        for route in self._routes_by_name.values():
            has_notification = (route.name, incident.id) in self.notifications
            if not has_notification and route_matches_incident(route, incident, self._cluster_lookup):
                self._queue_notification(route, incident, since=since, is_escalation=False)

    def _find_routes_to_check(self, changed_incidents: Mapping[int, Incident]) -> Collection[str]:
        if any(incident.rule in CLUSTER_IS_GONE for incident in changed_incidents.values()):
            return self._routes_by_name.keys()  # a lost cluster inhibits other incidents
        return {
            notification.route
            for notification in self._open_notifications_by_id.values()
            if notification.incident_id in changed_incidents or notification.next_at <= self.at
        }

    def _plan_routes(self, route_names: Collection[str]) -> None:
        """Plan for these routes, then again for those to which incidents were escalated."""
        context = self._build_context()
        for _ in range(1 + len(self._routes_by_name)):  # an escalation may lead to further ones
            escalation_targets = set()
            for route_name in sorted(route_names):
                route = self._routes_by_name[route_name]
                plan = self._plan_route(route, context)
                if plan.incidents_to_escalate and route.escalate_to in self._routes_by_name:
                    target = self._routes_by_name[route.escalate_to]
                    for incident in plan.incidents_to_escalate:
                        self._queue_notification(target, incident, since=self.at, is_escalation=True)
                    escalation_targets.add(target.name)

            if not escalation_targets:
                return
            route_names = escalation_targets

    def _build_context(self) -> PlanningContext:
        return PlanningContext(
            now=self.at,
            silences=tuple(self.silences),
            lost_clusters=frozenset(key.cluster for key in self._true_losses),
            recent_maintenance=tuple(silence for silence in self.silences if silence.is_maintenance),
            flap_changes=self._flap_changes,
            hold=self.hold,
            cluster_lookup=self._cluster_lookup,
            recovered_at=self.recovered_at,
        )

    def _plan_route(self, route: AlertConfig, context: PlanningContext) -> Plan:
        """Plan for a route, and record its messages and changed notifications."""
        open_notifications = [
            IncidentNotification(notification, self.incidents[notification.incident_id])
            for notification in self._open_notifications_by_id.values()
            if notification.route == route.name
        ]
        episodes = self._episodes_by_route[route.name]
        clusters = {pair.incident.cluster for pair in open_notifications}
        paths = clusters.union(*map(self._cluster_lookup.clusters_on_same_ensemble, clusters))
        plan = plan_messages(
            route,
            open_notifications,
            context,
            rate_limits=self._rate_limits_by_route.get(route.name, RouteRateLimits()),
            new_message_id=lambda: f"msg_{next(self._ids)}",
            episodes=episodes.take(paths),
            conditions=self.tracker.conditions,
        )

        episodes.put_back(plan.episodes)
        self._rate_limits_by_route[route.name] = plan.rate_limits
        for notification in plan.changed_notifications:
            self._set_notification(notification)
        for message in plan.messages:
            self.messages.append(PastMessage(self.at, route.name, kind=message.kind, incidents=message.incidents))
        return plan

    def _queue_notification(self, route: AlertConfig, incident: Incident, *, since: int, is_escalation: bool) -> None:
        """Let a notification start waiting, unless the route was already notified of the incident."""
        existing = self.notifications.get((route.name, incident.id))
        if existing is not None and existing.told_at is not None:
            return

        notification = Notification(
            id=next(self._ids) if existing is None else existing.id,
            route=route.name,
            incident_id=incident.id,
            state=NotificationState.WAITING,
            since=since,
            next_at=since,
            escalation=is_escalation,
        )
        self._set_notification(notification)

    def _set_notification(self, notification: Notification) -> None:
        self.notifications[notification.route, notification.incident_id] = notification
        if notification.state in OPEN_STATES:
            self._open_notifications_by_id[notification.id] = notification
        else:
            self._open_notifications_by_id.pop(notification.id, None)
