"""Keep each cluster's alerts in memory, for pages and the status. `current.py` summarizes them."""

from __future__ import annotations

import asyncio
import itertools
import math
import time
from collections.abc import Callable, Iterable

from zkdash.alerts.candidates import NEVER
from zkdash.alerts.current import NO_ALERTS, ClusterAlerts, OpenAlerts, summarize_by_cluster
from zkdash.alerts.deliveries import Notification
from zkdash.alerts.episodes import parse_episodes
from zkdash.alerts.incidents import CLUSTER_IS_GONE, LOST, Incident
from zkdash.alerts.processing import AlertSettings, build_planning_context
from zkdash.alerts.queries import group_by_incident, summarize_progress
from zkdash.alerts.silences import Silence
from zkdash.alerts.topics import ALERTS_CHANGED
from zkdash.common.bus import Bus
from zkdash.common.events import NO_ANSWER_S, Cause, Severity, State
from zkdash.common.priority import give_way, in_slices
from zkdash.common.sentences import Sentence
from zkdash.common.tasks import Later
from zkdash.rules.firing import PendingRule
from zkdash.store import deliveries as delivery_rows
from zkdash.store import episodes as episode_rows
from zkdash.store import incidents as incident_rows
from zkdash.store.fallback import FallbackStore
from zkdash.store.rows import from_row
from zkdash.store.workers import Worker
from zkdash.zookeeper.facts import Clusters

_RELOAD_MIN_INTERVAL_S = 0.2
"""Changes come in bursts; this delay lets one read cover a whole burst."""
_RELOAD_DELAY_S = 0.025
"""Open pages get a new state first, and its alert is sent first."""
_MANY_INCIDENTS = 100
_MAX_RELOAD_PAUSE_S = 3.0
_CLUSTERS_PER_MESSAGE = 25
"""Subscribers assess and render each cluster at once."""


class CurrentAlerts:
    """The open incidents and silences of each cluster. Wake `worker` when they may have changed."""

    def __init__(
        self,
        bus: Bus,
        live_store: FallbackStore,
        clusters: Clusters,
        *,
        settings: Callable[[], AlertSettings],
        now: Callable[[], int],
        later: Later,
    ) -> None:
        self._bus = bus
        self._live_store = live_store
        self._clusters = clusters
        self._settings = settings
        self._now = now
        self._alerts_by_cluster: dict[str, ClusterAlerts] = {}
        self._pending_rules: dict[tuple[str, object], tuple[PendingRule, ...]] = {}
        """By cluster, and by the tracker that evaluates them."""
        self.worker = Worker(
            "read the active alerts", self._reload_current_alerts, later, min_interval_s=_RELOAD_MIN_INTERVAL_S
        )

    def get(self, cluster: str) -> ClusterAlerts:
        """Return a cluster's open incidents, notifications and silence, from memory."""
        return self._alerts_by_cluster.get(cluster, NO_ALERTS)

    def has_undelivered_critical_alert(self) -> bool:
        """Having no receiver is somebody's choice, unless a saved one can't be used."""
        may_lack_routes = self._settings().may_lack_routes
        return any(
            alerts.has_undelivered_critical_alert or (may_lack_routes and alerts.has_unrouted_critical_alert)
            for alerts in self._alerts_by_cluster.values()
        )

    def set_pending_rules(self, cluster: str, tracker: object, pending: tuple[PendingRule, ...]) -> None:
        """Remember which of a tracker's rules will fire if nothing changes, to show who will be notified."""
        if pending:
            self._pending_rules[cluster, tracker] = pending
        else:
            self._pending_rules.pop((cluster, tracker), None)
        self.worker.wake()

    async def _reload_current_alerts(self) -> float:
        """Reload the open incidents, and return the seconds until a silence may begin or end."""
        await asyncio.sleep(_RELOAD_DELAY_S)
        await give_way()
        began_cpu_s = time.thread_time()
        now = self._now()
        settings = self._settings()
        open_rows, muting_rows = await self._live_store.read(incident_rows.find_open_with_muting, now, CLUSTER_IS_GONE)
        context = build_planning_context(settings, muting_rows, now)

        incidents = [from_row(Incident, row) async for row in in_slices(open_rows)]
        open_alerts = await self._read_open_alerts(incidents)

        await give_way()
        summaries = summarize_by_cluster(
            self._clusters.names(),
            open_alerts,
            predicted_incidents=self.predict_incidents(),
            settings=settings,
            context=context,
        )
        await self._set_current_alerts({cluster: alerts async for cluster, alerts in in_slices(summaries)})

        suspended_count = sum(cluster.status.state is State.SUSPENDED for cluster in self._clusters)
        if len(incidents) + suspended_count > _MANY_INCIDENTS:  # leave time for watching: each change reloads all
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
            episodes=parse_episodes(await self._live_store.read(episode_rows.find_all)),
        )

    async def _set_current_alerts(self, alerts_by_cluster: dict[str, ClusterAlerts]) -> None:
        previous = self._alerts_by_cluster
        self._alerts_by_cluster = alerts_by_cluster

        clusters = previous.keys() | alerts_by_cluster.keys()
        changed = [cluster for cluster in clusters if previous.get(cluster, NO_ALERTS) != self.get(cluster)]
        async for start in in_slices(range(0, len(changed), _CLUSTERS_PER_MESSAGE)):
            self._bus.publish(ALERTS_CHANGED, frozenset(changed[start : start + _CLUSTERS_PER_MESSAGE]))

    def predict_incidents(self) -> list[Incident]:
        """Return the incidents that will open if nothing changes, with negative ids."""
        negative_ids = itertools.count(-1, -1)
        max_wait_for_answer_s = NO_ANSWER_S if self._settings().alerting.no_answer else math.inf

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
        reason_phrases=Sentence(
            (), cluster, since=pending.since, level=pending.level, servers=pending.servers
        ).to_json(),
        opened_at=since,
        opened_event_id=0,
        last_seen_at=pending.at,
        paths=pending.paths,
    )


def _find_next_silence_change(silences: Iterable[Silence], now: int) -> int:
    """Return the next time (UTC ms) when one of these silences may begin, pause or end."""
    next_change_at = NEVER
    for silence in silences:
        for at in (silence.starts_at, silence.until(now)):
            if at is not None and at > now:
                next_change_at = min(next_change_at, at)
    return next_change_at
