"""Metrics for Prometheus: GET /metrics."""

from __future__ import annotations

import asyncio
import platform
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from types import SimpleNamespace

from aiohttp import web
from prometheus_client import CollectorRegistry, GCCollector, Histogram, ProcessCollector
from prometheus_client.core import Metric
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector

import zkdash
from zkdash.access.permissions import Permissions
from zkdash.alerts.deliveries import DeliveryState
from zkdash.common.bus import Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, State
from zkdash.common.tasks import Work
from zkdash.ensemble.server_states import ServerState
from zkdash.features.metrics.families import (
    ClusterAndServer,
    build_family,
    build_server_families,
    build_state_families,
    build_status_families,
    build_tag_family,
    build_verdict_families,
    build_write_families,
)
from zkdash.features.recorder.service import RecorderService
from zkdash.features.sessions.service import SessionService
from zkdash.features.sessions.topics import SESSION_VISIBILITY_CHANGED, SESSIONS_LOST
from zkdash.features.sessions.verdict import LossKind
from zkdash.features.timeline.api import EventStreams
from zkdash.status.model import ClusterCondition
from zkdash.store.errors import StoreUnavailable
from zkdash.store.server_history import find_servers_ever_in_state
from zkdash.web.core import Dashboard, SitePart
from zkdash.web.core.visibility import Visible, get_permissions_key
from zkdash.web.live.service import LivePages
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.topics import CLUSTERS_CHANGED, STATE_CHANGES

LAG_NAME = "zkdash_loop_lag_seconds"
LAG_HELP = "Event loop lag."
LAG_MEASURING_INTERVAL_S = 0.1
STORE_RETRY_DELAY_S = 10.0
LAG_BUCKETS_S = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0)
TRANSITIONS = (
    (State.CONNECTED, Cause.CONNECTED),
    (State.CONNECTED, Cause.RECONNECTED),
    (State.SUSPENDED, Cause.CONNECTION_LOST),
    (State.LOST, Cause.SESSION_TIMEOUT),
    (State.LOST, Cause.SESSION_EXPIRED),
    (State.LOST, Cause.NEW_SESSION),
    (State.LOST, Cause.AUTH_FAILED),
)
"""The changes of state that can occur while a cluster is watched."""
ClusterStateAndCause = tuple[str, str, str]
ClusterAndLossKind = tuple[str, str]
METRICS: web.AppKey[Metrics] = web.AppKey("metrics")


class Metrics(SitePart, Collector):
    """The metrics of one zkdash in its own registry. Values that are available at the scrape aren't counted in
    advance.
    """

    def __init__(
        self,
        dashboard: Dashboard,
        live_pages: LivePages,
        *,
        streams: EventStreams,
        recorder: RecorderService,
        sessions: SessionService,
    ) -> None:
        super().__init__(dashboard)
        self._live_pages = live_pages
        self._streams = streams
        self._recorder = recorder
        self._sessions = sessions
        self._transition_counts: Counter[ClusterStateAndCause] = Counter()
        self._lost_session_counts: Counter[ClusterAndLossKind] = Counter()
        self._servers_reached_in_earlier_runs: frozenset[ClusterAndServer] = frozenset()

        self.registry = CollectorRegistry()
        self._event_loop_lag = Histogram(LAG_NAME, LAG_HELP, buckets=LAG_BUCKETS_S, registry=self.registry)
        self.registry.register(self)
        ProcessCollector(registry=self.registry)
        GCCollector(registry=self.registry)

    def subscribers(self) -> Iterable[Subscriber]:
        for topic in STATE_CHANGES:
            yield topic.subscriber(self._bus, self._on_state_changed)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)
        yield SESSIONS_LOST.subscriber(self._bus, self._on_lost_sessions)
        yield SESSION_VISIBILITY_CHANGED.subscriber(self._bus, self._on_session_visibility_changed)

    def background(self) -> Iterable[Work]:
        return self._measure_event_loop_lag, self._load_reached_servers

    def collect_visible(self, permissions: Permissions) -> Iterable[Metric]:
        """Return everything that somebody may see: all metrics, or those of visible clusters."""
        if permissions.may_monitor_zkdash:
            return self.registry.collect()
        visible = Visible(self._dashboard, permissions)
        return self._collect_clusters(visible.clusters.names(), visible.status.get)

    def collect(self) -> Iterator[Metric]:
        """Return all metrics except the histogram and those of the process."""
        yield from self._collect_clusters(self._dashboard.clusters.names(), self._dashboard.status.get)
        yield from self._collect_own_metrics()

    def _collect_clusters(
        self, names: Collection[str], get_status: Callable[[str], ClusterCondition]
    ) -> Iterator[Metric]:
        """Return the metrics of these clusters and their servers."""
        included = set(names)
        clusters = [cluster for cluster in self._dashboard.clusters if cluster.name in included]
        condition_by_cluster = {name: get_status(name) for name in names}
        yield from build_status_families(condition_by_cluster)
        yield from build_state_families(clusters, condition_by_cluster)
        yield build_tag_family(clusters)

        # Each counter begins at 0, because increase() doesn't see the first value of a series.
        no_transitions = {(name, state.value, cause.value): 0 for name in names for state, cause in TRANSITIONS}
        yield build_family("zkdash_transitions", no_transitions | _select_counts(self._transition_counts, included))
        yield build_family("zkdash_sessions_lost", _select_counts(self._lost_session_counts, included))

        recorded_names = [cluster.name for cluster in clusters if cluster.config.record]
        has_recorder_error = {(name,): bool(self._recorder.list_problems(name)) for name in recorded_names}
        yield build_family("zkdash_recorder_trouble", has_recorder_error)
        yield from build_write_families(clusters)

        latest_statuses = [self._dashboard.ensemble.latest(name) for name in names]
        ensembles = [status for status in latest_statuses if status is not None]
        yield from build_verdict_families(ensembles)
        yield from build_server_families(ensembles, now_ms(), self._servers_reached_in_earlier_runs)

    def _collect_own_metrics(self) -> Iterator[Metric]:
        dashboard = self._dashboard
        broadcaster = self._live_pages.broadcaster
        values_without_labels = {
            "zkdash_server_history_trouble": bool(dashboard.history.trouble),
            "zkdash_server_history_bytes": dashboard.history.size().bytes,
            "zkdash_viewers": len(broadcaster.viewers),
            "zkdash_viewers_dropped": broadcaster.dropped + self._streams.dropped,
            "zkdash_stream_listeners": len(self._streams.listeners),
            "zkdash_history_trouble": bool(dashboard.events.trouble),
            "zkdash_config_last_reload_successful": not (dashboard.reload_trouble or dashboard.access.users.trouble),
            "zkdash_records": dashboard.replicas.is_active,
        }
        for name, value in values_without_labels.items():
            yield build_family(name, {(): value})

        repairs = {(reason,): count for reason, count in self._live_pages.repairs.items()}
        yield build_family("zkdash_page_repairs", repairs)

        delivery_counts = dashboard.alerts.delivery_stats.count_deliveries()
        yield build_family("zkdash_deliveries", {(state,): delivery_counts.get(state, 0) for state in DeliveryState})

        replicas = dashboard.replicas.peers.running_replicas
        if replicas:
            replica_info = {
                (replica.name, replica.zone, replica.version, replica.config_hash): 1 for replica in replicas
            }
            yield build_family("zkdash_replica_info", replica_info)
        yield build_family("zkdash_build_info", {(zkdash.__version__, platform.python_version()): 1})

    def _on_state_changed(self, _message: str, cluster: ClusterFacts) -> None:
        observation = cluster.observation
        if observation is None or observation.cause in (Cause.STARTING, Cause.STOPPED):
            return  # the start and the end of watching are no losses
        if observation.to_state is not None:
            self._transition_counts[cluster.name, observation.to_state, observation.cause] += 1

    def _on_lost_sessions(self, _message: str, cluster: str, counts_by_kind: Mapping[str, int]) -> None:
        for kind, count in counts_by_kind.items():
            self._lost_session_counts[cluster, kind] += count

    def _on_session_visibility_changed(self, _message: str, cluster: str) -> None:
        """Begin the counters at 0 once they can rise. Otherwise, 0 would claim that no session has expired."""
        visibility = self._sessions.get_visibility(cluster)
        if visibility is None or (visibility.checked_since is None and not visibility.has_only_counts):
            return
        for kind in LossKind:
            if kind is not LossKind.NOT_CLOSED:
                self._lost_session_counts.setdefault((cluster, kind.value), 0)

    def _on_clusters_changed(self, _message: str) -> None:
        watched_clusters = set(self._dashboard.clusters.names())
        self._transition_counts = Counter(_select_counts(self._transition_counts, watched_clusters))
        self._lost_session_counts = Counter(_select_counts(self._lost_session_counts, watched_clusters))

    async def _load_reached_servers(self) -> None:
        serving_states = [state for state in ServerState if state.serves]
        while True:
            with suppress(StoreUnavailable):
                servers = await self._dashboard.store.read(find_servers_ever_in_state, serving_states)
                self._servers_reached_in_earlier_runs = frozenset(servers)
                return
            await asyncio.sleep(STORE_RETRY_DELAY_S)

    async def _measure_event_loop_lag(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            due_at = loop.time() + LAG_MEASURING_INTERVAL_S
            await asyncio.sleep(LAG_MEASURING_INTERVAL_S)
            self._event_loop_lag.observe(max(0.0, loop.time() - due_at))


def _select_counts[Labels: tuple[str, ...]](
    counts: Mapping[Labels, int], clusters: Collection[str]
) -> dict[Labels, int]:
    """Return the counts of these clusters, sorted by their labels, of which the cluster is the first."""
    return {labels: count for labels, count in sorted(counts.items()) if labels[0] in clusters}


async def serve_metrics(request: web.Request) -> web.Response:
    """GET /metrics, as text or OpenMetrics according to the Accept header."""
    families = []
    for family in request.app[METRICS].collect_visible(get_permissions_key(request)):
        families.append(family)
        await asyncio.sleep(0)  # with a thousand clusters, each of dozens takes milliseconds

    encode, content_type = choose_encoder(request.headers.get("Accept", ""))
    collector = SimpleNamespace(collect=lambda: families)
    body = await asyncio.to_thread(encode, collector)
    return web.Response(body=body, headers={"Content-Type": content_type})
