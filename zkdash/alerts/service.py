"""AlertService connects the steps from event to message. Pages and the API call it."""

from __future__ import annotations

import asyncio
import itertools
import math
import random
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Protocol

from zkdash.alerts import actions
from zkdash.alerts.actions import Acknowledgement
from zkdash.alerts.cluster_status import DescribeStatus
from zkdash.alerts.current import NO_ALERTS, ClusterAlerts, OpenAlerts, summarize_by_cluster
from zkdash.alerts.database_outage import DatabaseOutageReporter
from zkdash.alerts.deliveries import Delivery, DeliveryKind, DeliveryState, Notification
from zkdash.alerts.dispatcher import Dispatcher
from zkdash.alerts.incidents import CLUSTER_IS_GONE, LOST, ClusterLookup, Incident
from zkdash.alerts.message import build_announcement
from zkdash.alerts.muting import AlertHold
from zkdash.alerts.planner import NEVER
from zkdash.alerts.processing import AlertSettings, build_planning_context, process_events
from zkdash.alerts.queries import AlertQueries, group_by_incident, summarize_progress
from zkdash.alerts.redaction import Redactor
from zkdash.alerts.refresher import Refresher
from zkdash.alerts.sender import Sender
from zkdash.alerts.silences import Silence, SilenceDraft, clean_line, create_silence, extend_silence
from zkdash.alerts.topics import ALERTS_CHANGED, DELIVERY_CHANGED, HOLD_CHANGED, INCIDENT_CHANGED, SILENCE_CHANGED
from zkdash.common import StartError
from zkdash.common.bus import HOUSEKEEPING, Bus
from zkdash.common.clock import now_ms
from zkdash.common.events import NO_ANSWER_S, Cause, Severity, State
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.priority import give_way, in_slices
from zkdash.common.services import Service
from zkdash.common.spans import DAY_MS
from zkdash.common.tasks import Later, later
from zkdash.config import Config
from zkdash.config.alerts import AlertConfig
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.failures import describe_quorum_loss, name_proven_outage
from zkdash.ensemble.notifications import may_send_names
from zkdash.ensemble.offline import OwnProblem
from zkdash.ensemble.service import EnsembleService
from zkdash.rules.firing import PendingRule
from zkdash.store import Store, prune
from zkdash.store import deliveries as delivery_rows
from zkdash.store import incidents as incident_rows
from zkdash.store import silences as silence_rows
from zkdash.store.errors import StoreUnavailable
from zkdash.store.rows import from_row
from zkdash.store.schema import Connection
from zkdash.store.workers import Worker
from zkdash.timeline.events import Event
from zkdash.timeline.service import EventService
from zkdash.zookeeper.facts import ClusterFacts, Clusters
from zkdash.zookeeper.topics import CLUSTERS_CHANGED, STATE_CHANGES

L = get_logger(__name__)
_RELOAD_MIN_INTERVAL_S = 0.2
"""Changes come in bursts; this delay lets one read cover a whole burst."""
_RELOAD_DELAY_S = 0.025
"""Open pages get a new state first, and its alert is sent first."""
_MANY_INCIDENTS = 100
_MAX_RELOAD_PAUSE_S = 3.0
_CLUSTERS_PER_MESSAGE = 25
"""Subscribers assess and render each cluster at once."""


class Replicas(Protocol):
    """What alerts must know about the other replicas."""

    @property
    def config_differed_recently(self) -> bool: ...

    def counts_as_lost(self, cluster: str, at: int, /) -> bool: ...

    def describe_disagreement(self, cluster: str, /) -> str: ...


class AlertService(AlertQueries, Service):
    """Connects the steps from event to message.

    Notifications are written in the transaction of the event that causes them, so none can be lost. Every coroutine
    raises StoreUnavailable; actions on something that doesn't exist raise LookupError.

    Several replicas may share a database. All of them can show and change alerts, but only one sends.
    """

    def __init__(
        self,
        bus: Bus,
        store: Store,
        events: EventService,
        routes: tuple[AlertConfig, ...],
        *,
        config: Callable[[], Config],
        clusters: Clusters,
        ensemble: EnsembleService,
        replicas: Replicas,
        may_send: Callable[[], bool],
        is_watched: Callable[[str], bool] = lambda _cluster: True,
        describe_status: DescribeStatus = lambda _cluster, _alerts: None,
        now: Callable[[], int] = now_ms,
        later: Later = later,
        chance: Callable[[], float] = random.random,
    ) -> None:
        self._bus = bus
        self._config = config
        self._clusters = clusters
        self._ensemble = ensemble
        self._replicas = replicas
        self._is_watched = is_watched
        self._describe_status = describe_status
        self._store = store
        self._live_store = events.live_store
        self._now = now

        self._delivery_counts_by_state: Counter[str] = Counter()
        self._failing_since_by_route: dict[str, int] = {}
        self._alerts_by_cluster: dict[str, ClusterAlerts] = {}
        self._pending_rules: dict[tuple[str, object], tuple[PendingRule, ...]] = {}
        """By cluster, and by the tracker that evaluates them."""
        self._unpublished_incidents: list[Incident] = []
        """Those that the last transaction of events has changed, until it's committed."""
        self._next_check_at = math.inf
        """When something may be due because of that transaction (UTC ms)."""

        self._sender = Sender(
            self._live_store,
            on_delivery_revived=self._on_delivery_revived,
            on_delivery_changed=self._on_delivery_changed,
            may_send=may_send,
            now=now,
            later=later,
            chance=chance,
        )
        self._dispatcher = Dispatcher(
            self._live_store,
            on_incidents_changed=self._on_incidents_changed,
            on_delivery_created=self._on_delivery_created,
            on_delivery_dropped=self._on_delivery_changed,
            on_delivery_revived=self._on_delivery_revived,
            on_routes_reconciled=self._sender.set_routes,
            has_unsaved_events=lambda: events.is_catching_up,
            now=now,
            later=later,
        )
        self._refresher = Refresher(
            self._live_store,
            clusters_on_same_ensemble=self._list_clusters_on_same_ensemble,
            may_send=may_send,
            now=now,
            later=later,
        )
        self._outage_reporter = DatabaseOutageReporter(
            self._live_store,
            settings=lambda: self.settings,
            retired_routes=lambda: self._dispatcher.known_routes.retired,
            on_delivery_created=self._on_delivery_created,
            on_delivery_dropped=self._on_delivery_changed,
            now=now,
            later=later,
        )
        self._current_alerts_reloader = Worker(
            "read the active alerts", self._reload_current_alerts, later, min_interval_s=_RELOAD_MIN_INTERVAL_S
        )
        self.reload(routes)

        events.consequences.append(self._process_events)
        events.after_commit.append(self._on_events_committed)
        self._live_store.on_switched.append(self._on_store_switched)
        for topic in STATE_CHANGES:
            topic.subscribe(self._bus, self._on_state_changed)
        HOUSEKEEPING.subscribe(self._bus, self._on_housekeeping)
        CLUSTERS_CHANGED.subscribe(self._bus, self.recheck)

    async def start(self, *, sends: bool = True) -> None:
        """Start reading open incidents and, with `sends`, start sending. Raises StartError."""
        if sends:
            await self.start_sending()
        self._current_alerts_reloader.start()
        self._outage_reporter.worker.start()

    async def start_sending(self, *, alongside: bool = False) -> None:
        """Start sending, beginning with what an earlier process left pending. Raises StartError.

        Delays continue if this process was already watching as a standby replica.
        """
        try:
            await asyncio.gather(self._reload_delivery_state(), self._dispatcher.start(was_standby=alongside))
        except StoreUnavailable as error:
            raise StartError(f"can't read the pending deliveries: {error}") from error
        self._sender.start()
        self._refresher.worker.start()

    async def reload_and_find_incidents(self, incident_ids: Collection[int]) -> list[Incident]:
        """Reload what another replica may have changed, and return the incidents with these ids."""
        await self._reload_delivery_state()
        if not incident_ids:
            return []
        return await self._read_incidents(incident_rows.find_by_ids, incident_ids)

    async def _reload_delivery_state(self) -> None:
        if self._live_store.is_in_memory:
            return  # the database is behind, and the memory lacks older deliveries
        counts, failing_routes = await self._store.read(delivery_rows.count_states_and_find_failing_routes)
        self._failing_since_by_route = await self._store.read(delivery_rows.find_failing_since_by_route, failing_routes)
        self._delivery_counts_by_state = Counter(counts)

    def on_changed_by_other_replica(self, incidents: list[Incident]) -> None:
        """Publish the changes that another replica made to these incidents, and recheck everything that may be sent."""
        self._live_store.request_refresh()
        self._dispatcher.request_full_check()
        self._on_incidents_changed(incidents)
        self._bus.publish(DELIVERY_CHANGED, None)
        self._bus.publish(SILENCE_CHANGED)

    async def stop_sending(self) -> None:
        """Stop within a second. Deliveries that weren't accepted stay pending."""
        await self._refresher.worker.stop()
        await self._dispatcher.worker.stop()
        await self._sender.stop()
        self._dispatcher.configure(replace(self.settings, closes_unwatched=False))

    async def stop(self) -> None:
        """Stop everything within a second."""
        await self._outage_reporter.worker.cancel()
        await self._current_alerts_reloader.stop()
        await self.stop_sending()

    def reload(self, routes: tuple[AlertConfig, ...]) -> None:
        """Replace the routes and settings. See `reconciliation.py` for what that does to open incidents."""
        config = self._config()
        cluster_lookup = ClusterLookup(
            label=self._get_cluster_label,
            clusters_on_same_ensemble=self._list_clusters_on_same_ensemble,
            is_starting=self._is_starting,
            is_connected=self._is_connected,
            has_single_server=self._has_single_server,
            counts_as_lost=self._replicas.counts_as_lost,
            describe_zone_disagreement=self._replicas.describe_disagreement,
            help_lines=self._build_owner_and_runbook_lines,
            quorum_loss=lambda cluster: describe_quorum_loss(self._ensemble.latest(cluster)),
            proven_outage=lambda cluster: name_proven_outage(self._ensemble.latest(cluster)),
        )
        settings = replace(
            self.settings,
            routes=routes,
            alerting=config.alerting,
            silences=config.silences,
            public_url=config.web.public_url,
            cluster_lookup=cluster_lookup,
            redactor=Redactor(partial(may_send_names, config.access), cluster_lookup.clusters_on_same_ensemble),
            replicas_differ=lambda: self._replicas.config_differed_recently,
            describe_status=self._describe_status,
            is_watched=self._is_watched,
            closes_unwatched=False,
        )

        self._dispatcher.configure(settings)
        self._sender.expect_routes(routes)
        self._refresher.set_routes(routes)

    def recheck(self, _message: str = "") -> None:
        """Check everything again that is scheduled or shown.

        After a change of the clusters or replicas, it may only now be known which clusters share an ensemble, or that
        other replicas have the same routes.
        """
        self._dispatcher.request_full_check()
        self._current_alerts_reloader.wake()

    def clock_was_set(self) -> None:
        """Recheck everything that is scheduled, after the clock was set."""
        self._sender.on_clock_set()
        self._refresher.worker.wake()
        self.recheck()

    def watch_only(self, clusters: Iterable[str]) -> None:
        """Close the incidents of clusters that are no longer watched: nobody will see them recover."""
        names = frozenset(clusters)

        def is_watched(name: str) -> bool:
            return name in names or self._clusters.get(name) is not None

        self._dispatcher.configure(replace(self.settings, is_watched=is_watched, closes_unwatched=True))

    # State

    @property
    def names(self) -> ClusterLookup:
        """The clusters' names, and which clusters belong to the same ensemble."""
        return self.settings.cluster_lookup

    @property
    def settings(self) -> AlertSettings:
        """The settings used to create and send alerts."""
        return self._dispatcher.settings

    @property
    def is_sending(self) -> bool:
        """Whether this process would plan and send an alert now."""
        return self._dispatcher.worker.is_healthy and self._sender.is_sending

    def current(self, cluster: str) -> ClusterAlerts:
        """Return a cluster's open incidents, notifications and silence, from memory."""
        return self._alerts_by_cluster.get(cluster, NO_ALERTS)

    def list_failing_routes(self) -> list[str]:
        """Return the routes whose last attempt failed, in the configured order."""
        return list(self.failing_since)

    @property
    def failing_since(self) -> dict[str, int]:
        """When each of these routes began to fail (UTC ms)."""
        return {
            route: self._failing_since_by_route[route]
            for route in self.settings.route_names
            if route in self._failing_since_by_route
        }

    def count_deliveries(self) -> dict[str, int]:
        """Return the number of deliveries in each state, from memory."""
        return {state.value: self._delivery_counts_by_state[state.value] for state in DeliveryState}

    @property
    def hold_reason(self) -> str:
        """The possible problem of zkdash itself that holds back all alerts; empty if they aren't held back."""
        return "" if self.settings.hold is None else self.settings.hold.reason

    # Actions

    async def acknowledge(
        self, incident_id: int, by: str, note: str = "", *, can_operate: Callable[[str], bool] = lambda _: True
    ) -> Incident:
        """Acknowledge an open incident, which stops repeats and escalation.

        This includes incidents with the same cause that aren't more severe. `can_operate` returns whether the person is
        an operator of a cluster. Raises LookupError, ValueError.
        """
        acknowledgement = Acknowledgement(
            at=self._now(),
            by=clean_line(by, description="your name"),
            note=clean_line(note, description="a note") if note.strip() else "",
        )
        return await self._set_acknowledgement(incident_id, acknowledgement, can_operate)

    async def unacknowledge(
        self, incident_id: int, by: str, *, can_operate: Callable[[str], bool] = lambda _: True
    ) -> Incident:
        """Remove the acknowledgement of an incident and of those with the same cause. Raises LookupError."""
        L.log(NOTICE, "Acknowledgement removed.", struct_data={"incident": incident_id, "by": by})
        return await self._set_acknowledgement(incident_id, None, can_operate)

    async def _set_acknowledgement(
        self, incident_id: int, acknowledgement: Acknowledgement | None, may_operate: Callable[[str], bool]
    ) -> Incident:
        changed_incidents = await self._live_store.write(
            actions.set_acknowledgement,
            incident_id,
            acknowledgement,
            cluster_lookup=self.names,
            may_operate=may_operate,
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
        if route not in self.settings.route_names:
            raise LookupError(f"route {route} not found")

        delivery = await self._live_store.write(
            actions.queue_test_message, route, by=by, now=self._now(), public_url=self.settings.public_url
        )
        self._on_delivery_created(delivery)
        return delivery

    async def send_weekly(self, route: str, at: int, *, title: str, text: str, path: str) -> None:
        """Queue a message about all clusters, unless the route has got one in the calendar week of `at` (UTC ms).

        `path` is the page that it links to.
        """
        public_url = self.settings.public_url
        payload = build_announcement(route, at, title=title, text=text, public_url=public_url, path=path)
        delivery = await self._store.write(actions.queue_weekly_message, route, payload, now=at)
        if delivery is not None:
            self._live_store.request_refresh()
            self._on_delivery_created(delivery)

    async def resend(self, delivery_id: str, by: str) -> Delivery:
        """Retry a pending or failed delivery now, or send an accepted one again with a new id.

        Raises LookupError if there is no such delivery or its route has been removed.
        """
        original, queued = await self._store.write(
            actions.resend_delivery, delivery_id, routes=self.settings.route_names, now=self._now()
        )
        self._live_store.request_refresh()
        L.log(NOTICE, "Delivery resent.", struct_data={"delivery": delivery_id, "by": by})

        if queued.id == original.id:
            self._delivery_counts_by_state[original.state] -= 1
        self._on_delivery_created(queued)
        return queued

    def set_hold(self, problem: OwnProblem | None) -> None:
        """Hold back all alerts for at most 5 minutes, because zkdash may have a problem. None ends the hold."""
        settings = self.settings
        previous_hold = settings.hold
        if problem is not None:
            since = self._now() if previous_hold is None else previous_hold.since
            settings = replace(settings, hold=AlertHold(problem.reason, since, is_pause=problem.is_pause))
        elif previous_hold is not None:
            # After a pause, zkdash has watched again since the hold began.
            recovered_at = previous_hold.since if previous_hold.is_pause else self._now()
            settings = replace(settings, hold=None, recovered_at=recovered_at)

        self._dispatcher.configure(settings)
        self._bus.publish(HOLD_CHANGED)

    def set_pending_rules(self, cluster: str, tracker: object, pending: tuple[PendingRule, ...]) -> None:
        """Remember which of a tracker's rules will fire if nothing changes, to show who will be notified."""
        self._pending_rules[cluster, tracker] = pending
        self._current_alerts_reloader.wake()

    # From an event to a delivery

    async def _process_events(self, connection: Connection, events: Sequence[Event]) -> None:
        """Open and resolve incidents, and store the notifications, in the events' transaction."""
        changes = await process_events(connection, events, self.settings, now=self._now())
        self._unpublished_incidents = changes.incidents
        self._next_check_at = changes.next_check_at

    def _on_events_committed(self, events: Sequence[Event]) -> None:
        if any(event.cause is Cause.STOPPED for event in events):
            self._dispatcher.request_full_check()  # a removed cluster's last events may have opened an incident
        self._dispatcher.wake_no_later_than(self._next_check_at)
        self._next_check_at = math.inf

        incidents = self._unpublished_incidents
        self._unpublished_incidents = []
        if incidents:
            self._on_incidents_changed(incidents)

    def _on_state_changed(self, _message: str, _cluster: ClusterFacts) -> None:
        self._current_alerts_reloader.wake()  # the loss of a suspended cluster is expected, or no longer

    def _on_incidents_changed(self, incidents: list[Incident]) -> None:
        for incident in incidents:
            self._bus.publish(INCIDENT_CHANGED, incident)
        self._sender.wake()  # an escalation may no longer be needed
        self._current_alerts_reloader.wake()

    def _on_delivery_created(self, delivery: Delivery) -> None:
        self._delivery_counts_by_state[DeliveryState.PENDING] += 1
        self._sender.wake()
        self._publish_delivery(delivery)

    def _on_delivery_changed(self, delivery: Delivery) -> None:
        """Update the counts after a pending delivery was attempted or dropped."""
        self._delivery_counts_by_state[DeliveryState.PENDING] -= 1
        self._delivery_counts_by_state[delivery.state] += 1

        if delivery.state is DeliveryState.DROPPED:
            self._dispatcher.wake()  # a part of it may still have to be sent
        elif delivery.state is DeliveryState.SENT:
            self._failing_since_by_route.pop(delivery.route, None)
            if delivery.kind is DeliveryKind.TEST:
                self._dispatcher.wake()  # alerts that were given up are planned again
        else:
            self._failing_since_by_route.setdefault(delivery.route, self._now())
        self._publish_delivery(delivery)

    def _on_delivery_revived(self, delivery: Delivery) -> None:
        self._delivery_counts_by_state[DeliveryState.FAILED] -= 1
        self._on_delivery_created(delivery)

    def _on_store_switched(self) -> None:
        self._sender.wake()
        self.recheck()

    def _publish_delivery(self, delivery: Delivery) -> None:
        self._bus.publish(DELIVERY_CHANGED, delivery)
        self._current_alerts_reloader.wake()

    def _on_silences_changed(self) -> None:
        self.recheck()
        self._bus.publish(SILENCE_CHANGED)

    # What pages show

    async def _reload_current_alerts(self) -> float:
        """Reload the open incidents, and return the seconds until a silence may begin or end."""
        await asyncio.sleep(_RELOAD_DELAY_S)
        began_cpu_s = time.thread_time()
        now = self._now()
        settings = self.settings
        open_rows, muting_rows = await self._live_store.read(incident_rows.find_open_with_muting, now, CLUSTER_IS_GONE)
        context = build_planning_context(settings, muting_rows, now)

        incidents = [from_row(Incident, row) async for row in in_slices(open_rows)]
        open_alerts = await self._read_open_alerts(incidents)

        suspended_count = sum(cluster.status.state is State.SUSPENDED for cluster in self._clusters)
        are_many = len(incidents) + suspended_count > _MANY_INCIDENTS
        if are_many:
            await give_way()
        summaries = summarize_by_cluster(
            self._clusters.names(),
            open_alerts,
            predicted_incidents=self._predict_incidents(),
            settings=settings,
            context=context,
        )
        await self._set_current_alerts({cluster: alerts async for cluster, alerts in in_slices(summaries)})

        if are_many:  # leave time for watching, since each change would reload them all
            await asyncio.sleep(min(2 * (time.thread_time() - began_cpu_s), _MAX_RELOAD_PAUSE_S))
        return (_find_next_silence_change(context.silences, now) - now) / 1000

    async def _read_open_alerts(self, incidents: list[Incident]) -> OpenAlerts:
        if not incidents:
            return OpenAlerts(incidents, notifications={}, progress={})

        ids = [incident.id for incident in incidents]
        notification_rows = await self._live_store.read(incident_rows.find_notifications, ids)
        notifications = [from_row(Notification, row) async for row in in_slices(notification_rows)]
        return OpenAlerts(
            incidents=incidents,
            notifications=group_by_incident(ids, notifications),
            progress=summarize_progress(await self._live_store.read(delivery_rows.find_states_by_incident, ids)),
        )

    async def _set_current_alerts(self, alerts_by_cluster: dict[str, ClusterAlerts]) -> None:
        previous = self._alerts_by_cluster
        self._alerts_by_cluster = alerts_by_cluster

        clusters = previous.keys() | alerts_by_cluster.keys()
        changed = [cluster for cluster in clusters if previous.get(cluster, NO_ALERTS) != self.current(cluster)]
        async for start in in_slices(range(0, len(changed), _CLUSTERS_PER_MESSAGE)):
            self._bus.publish(ALERTS_CHANGED, frozenset(changed[start : start + _CLUSTERS_PER_MESSAGE]))

    def _predict_incidents(self) -> list[Incident]:
        """Return the incidents that will open if nothing changes, with negative ids."""
        negative_ids = itertools.count(-1, -1)
        max_wait_for_answer_s = NO_ANSWER_S if self.settings.alerting.no_answer else math.inf

        incidents = []
        for cluster in self._clusters:
            status = cluster.status
            if status.state is State.SUSPENDED:
                lost_after_s = min(status.session_timeout_s, max_wait_for_answer_s)
                lost_at = status.since + round(lost_after_s * 1000)
                loss = PendingRule(LOST, subject="", severity=Severity.CRITICAL, at=lost_at)
                incidents.append(
                    _anticipate_incident(loss, cluster.name, incident_id=next(negative_ids), since=status.since)
                )

        suspended_clusters = {incident.cluster for incident in incidents}
        for (cluster_name, _tracker), pending_rules in self._pending_rules.items():
            if cluster_name in suspended_clusters:
                continue  # it will be lost first, so only the loss is sent
            for rule in pending_rules:
                incidents.append(
                    _anticipate_incident(rule, cluster_name, incident_id=next(negative_ids), since=rule.at)
                )
        return incidents

    # What alerts need to know about clusters

    def _find_cluster_config(self, cluster_name: str) -> ClusterConfig | None:
        cluster = self._clusters.get(cluster_name)
        if cluster is not None:
            return cluster.config
        # Alerts start before the clusters are watched.
        return next((config for config in self._config().clusters if config.name == cluster_name), None)

    def _get_cluster_label(self, cluster_name: str) -> str:
        config = self._find_cluster_config(cluster_name)
        return config.label if config is not None and config.label else cluster_name

    def _build_owner_and_runbook_lines(self, cluster_name: str) -> list[str]:
        config = self._find_cluster_config(cluster_name)
        if config is None:
            return []

        lines = []
        if config.owner:
            lines.append(f"Owner: {config.owner}")
        if config.runbook_url:
            lines.append(f"Runbook: {config.runbook_url}")
        return lines

    def _list_clusters_on_same_ensemble(self, cluster_name: str) -> Sequence[str]:
        config = self._find_cluster_config(cluster_name) if self._clusters.get(cluster_name) is None else None
        if config is None:
            return self._clusters.on_same_ensemble(cluster_name)
        return [other.name for other in self._config().clusters if other.ensemble == config.ensemble]  # before watching

    def _is_starting(self, cluster_name: str) -> bool:
        cluster = self._clusters.get(cluster_name)
        if cluster is None:
            return self._find_cluster_config(cluster_name) is not None
        return cluster.status.cause is Cause.STARTING

    def _is_connected(self, cluster_name: str) -> bool:
        cluster = self._clusters.get(cluster_name)
        return cluster is not None and cluster.is_connected()

    def _has_single_server(self, cluster_name: str) -> bool:
        status = self._ensemble.latest(cluster_name)
        return status is not None and len(status.servers) == 1 and status.verdict.servers <= 1

    # Retention

    async def _on_housekeeping(self, _message: str) -> None:
        """Delete old deliveries, incidents, silences and conditions."""
        now = self._now()
        config = self._config().store
        deliveries_cutoff = now - config.keep_deliveries_days * DAY_MS
        events_cutoff = now - config.keep_events_days * DAY_MS

        await prune(self._store, deliveries_cutoff, delivery_rows.prune)
        await prune(self._store, events_cutoff, incident_rows.prune_incidents, silence_rows.prune)
        await prune(self._store, now - DAY_MS, incident_rows.prune_conditions)
        self._live_store.request_refresh()

        with suppress(StoreUnavailable):
            await self._reload_delivery_state()


def _anticipate_incident(pending: PendingRule, cluster: str, *, incident_id: int, since: int) -> Incident:
    """Return the incident that a pending rule will open. Its `last_seen_at` is when that happens."""
    return Incident(
        id=incident_id,
        cluster=cluster,
        rule=pending.rule,
        subject=pending.subject,
        severity=pending.severity,
        cause=Cause.FIRING,
        reason="",
        opened_at=since,
        opened_event_id=0,
        last_seen_at=pending.at,
    )


def _find_next_silence_change(silences: Iterable[Silence], now: int) -> int:
    """Return the next time (UTC ms) when one of these silences may begin, pause or end."""
    next_change_at = NEVER
    for silence in silences:
        for at in (silence.starts_at, silence.until(now)):
            if at is not None and at > now:
                next_change_at = min(next_change_at, at)
    return next_change_at
