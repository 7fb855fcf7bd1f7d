"""SessionService follows the sessions of every ensemble, and records why some of them are lost."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from zkdash.common.bus import HOUSEKEEPING, TICK, Bus, Subscriber
from zkdash.common.priority import TimeSlicedQueue
from zkdash.common.services import Service
from zkdash.common.tasks import add_task, cancel
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.service import EnsembleService
from zkdash.features.sessions import queries
from zkdash.features.sessions.client_counts import count_clients
from zkdash.features.sessions.counter import reports_expired_sessions
from zkdash.features.sessions.coverage import SessionVisibility
from zkdash.features.sessions.loss_log import LossLog
from zkdash.features.sessions.poller import SessionPoller
from zkdash.features.sessions.rules import RULES
from zkdash.features.sessions.topics import SESSION_VISIBILITY_CHANGED
from zkdash.features.sessions.tracked_ensemble import TrackedEnsemble
from zkdash.history.state_log import ServerStateLog
from zkdash.rules.engine import RuleEngine
from zkdash.store import Store
from zkdash.zookeeper.observer import SESSIONS_HEARD
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer
    from zkdash.zookeeper.observer import Transaction

TICKS_PER_EVALUATION = 5


class SessionService(Service):
    """Decides which ensembles are tracked, and when their losses are explained and their rules evaluated."""

    def __init__(
        self,
        bus: Bus,
        store: Store,
        clusters: ClusterService,
        ensemble_service: EnsembleService,
        server_states: ServerStateLog,
        engine: RuleEngine,
    ) -> None:
        self._bus = bus
        self._clusters = clusters
        self._ensemble_service = ensemble_service
        self._rule_log = engine.log
        self._rules = engine.track(RULES)
        self._store = store
        self._ensemble_by_cluster: dict[str, TrackedEnsemble] = {}
        self._tick_count = 0
        self._work_queue = TimeSlicedQueue()
        self._poller = SessionPoller(ensemble_service, self._now_ms, self._list_check_sessions)
        self._loss_log = LossLog(bus, store, server_states, engine)

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)
        yield SESSIONS_HEARD.subscriber(self._bus, self._on_transactions)
        yield TICK.subscriber(self._bus, self._on_tick)
        yield HOUSEKEEPING.subscriber(self._bus, self._on_housekeeping)

    async def start(self) -> None:
        await super().start()
        self._update_tracked_ensembles()

    async def stop(self) -> None:
        await super().stop()
        tasks: list[asyncio.Task[None]] = []
        for ensemble in self._ensemble_by_cluster.values():
            tasks += ensemble.tasks
        self._ensemble_by_cluster = {}
        await cancel(*tasks)

    def _now_ms(self) -> int:
        return self._rule_log.now()  # the clock of the rules, so that their times agree with those of the losses

    def list_client_addresses(self, cluster: str) -> set[str] | None:
        """Return the addresses of a cluster's open sessions; None if no server has listed them."""
        ensemble = self._find_tracked_ensemble(cluster)
        if ensemble is None:
            return None
        sessions = list(ensemble.tracker.session_by_id.values())
        addresses = {session.address for session in sessions if session.address and session.ended_at is None}
        if not addresses and not ensemble.listing_by_server:
            return None  # not known: no server has listed its connections
        return addresses

    def get_visibility(self, cluster: str) -> SessionVisibility | None:
        """Return what zkdash can see of a cluster's sessions; None if this process doesn't follow them."""
        ensemble = self._find_tracked_ensemble(cluster)
        return None if ensemble is None else ensemble.coverage.visibility

    def _find_tracked_ensemble(self, cluster: str) -> TrackedEnsemble | None:
        first_cluster_of_ensemble = self._clusters.on_same_ensemble(cluster)[0]
        return self._ensemble_by_cluster.get(first_cluster_of_ensemble)

    def _on_clusters_changed(self, _message: str) -> None:
        self._update_tracked_ensembles()

    def _update_tracked_ensembles(self) -> None:
        # Several clusters may be paths of one ensemble, which is tracked under the name of the first.
        clusters = self._clusters
        container_by_cluster = {
            name: clusters.get(name) for name in clusters.names() if clusters.on_same_ensemble(name)[0] == name
        }
        for cluster, ensemble in list(self._ensemble_by_cluster.items()):
            is_removed_or_replaced = container_by_cluster.get(cluster) is not ensemble.container
            if is_removed_or_replaced:
                self._stop_tracking(cluster)

        for cluster, container in container_by_cluster.items():
            if cluster not in self._ensemble_by_cluster and container is not None and container.config.probe:
                self._start_tracking(cluster, container)

        self._resolve_rules_of_untracked_clusters()

    def _list_check_sessions(self, cluster: str) -> list[int]:
        """Return the sessions that zkdash has lately opened to check an ensemble, for any of its clusters."""
        session_ids: list[int] = []
        for container in filter(None, map(self._clusters.get, self._clusters.on_same_ensemble(cluster))):
            session_ids += container.connection.check_session_ids
        return session_ids

    def _start_tracking(self, cluster: str, container: ClusterContainer) -> None:
        ensemble = TrackedEnsemble(container, tracked_since=self._now_ms())
        self._ensemble_by_cluster[cluster] = ensemble
        add_task(ensemble.tasks, self._poller.poll_forever(ensemble), "zkdash: follow sessions")

    def _stop_tracking(self, cluster: str) -> None:
        ensemble = self._ensemble_by_cluster.pop(cluster)
        for task in ensemble.tasks:
            task.cancel()

    def _resolve_rules_of_untracked_clusters(self) -> None:
        # They would fire forever, because nothing evaluates them any more.
        clusters_with_rules = self._rules.states_by_cluster.keys() & set(self._clusters.names())
        for cluster in clusters_with_rules - self._ensemble_by_cluster.keys():
            self._rules.end_unwatched(cluster, lambda _key: "Its sessions are no longer tracked here")
            del self._rules.states_by_cluster[cluster]

    def _on_transactions(self, _message: str, cluster: str, transactions: Sequence[Transaction]) -> None:
        ensemble = self._find_tracked_ensemble(cluster)
        if ensemble is None:
            return
        ensemble.coverage.note_transactions(self._now_ms())
        if transactions:
            ensemble.tracker.add_transactions(transactions, self._now_ms())
            # Only the transaction that opens a session has a timeout.
            openings = [transaction for transaction in transactions if transaction.timeout is not None]
            ensemble.new_session_ids |= {transaction.session for transaction in openings}
            ensemble.has_new_transactions.set()

    def _on_tick(self, _message: str) -> None:
        self._tick_count += 1
        evaluates_rules = self._tick_count % TICKS_PER_EVALUATION == 0
        for cluster in self._ensemble_by_cluster:
            self._work_queue.do(partial(self._update_ensemble, cluster, evaluates_rules=evaluates_rules))

    def _update_ensemble(self, cluster: str, *, evaluates_rules: bool) -> None:
        ensemble = self._ensemble_by_cluster.get(cluster)
        if ensemble is None:
            return  # it was removed while this was waiting

        now = self._now_ms()
        ensemble.forget_losses_before_rule_window(now)
        self._update_from_latest_samples(ensemble, now)

        is_explaining = len(ensemble.tasks) != 1  # the task that polls is always there
        is_pause_over = time.monotonic() >= ensemble.next_explanation_allowed_at
        if ensemble.needs_explaining(now) and is_pause_over and not is_explaining:
            add_task(ensemble.tasks, self._loss_log.explain_store_and_announce(ensemble, now))
        if evaluates_rules:
            self._rules.evaluate(cluster, count_clients(ensemble, now))

    def _update_from_latest_samples(self, ensemble: TrackedEnsemble, now: int) -> None:
        full_samples: Collection[Sample] = ()
        if (status := self._ensemble_service.latest(ensemble.container.name)) is not None:
            ensemble.tracker.note_answer_times(
                {server: sample.at for server, sample in status.samples.items() if sample.ok}
            )
            full_samples = status.full_samples.values()
        for sample in full_samples:
            if sample.ok and sample.uptime_ms is not None:
                ensemble.tracker.note_server_start(sample.server, sample.at - sample.uptime_ms)

        ensemble.update_expiry_counter(full_samples, now)
        self._update_and_publish_visibility(ensemble, full_samples, now)

    def _update_and_publish_visibility(
        self, ensemble: TrackedEnsemble, full_samples: Collection[Sample], now: int
    ) -> None:
        """Announce if zkdash can see more or less than before."""
        coverage = ensemble.coverage
        old_visibility = coverage.visibility
        coverage.update_visibility(
            now,
            recent_loss_count=ensemble.count_recent_losses(),
            has_expiry_counter=any(map(reports_expired_sessions, full_samples)),
        )
        if coverage.visibility != old_visibility:
            self._bus.publish(SESSION_VISIBILITY_CHANGED, ensemble.container.name)

    async def _on_housekeeping(self, _message: str) -> None:
        pruned_clusters = await queries.prune_to_size(self._store)
        for cluster in pruned_clusters:
            if cluster in self._ensemble_by_cluster:  # its list of losses is only complete from now on
                self._ensemble_by_cluster[cluster].coverage.reset_checked_since(self._now_ms())
