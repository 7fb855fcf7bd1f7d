"""Probe the servers of all clusters, and publish the results.

`EnsembleService` has one `EnsembleProber` for each ensemble (prober.py). It also checks whether zkdash itself is the
problem (offline.py).
"""

from __future__ import annotations

import asyncio
import math
import os
import time
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from zkdash.common import describe_local_shortage
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.priority import TimeSlicedQueue
from zkdash.common.services import Service
from zkdash.common.tasks import TimedCache, Work, add_task
from zkdash.config import Config
from zkdash.config.alerts import is_proof_wanted
from zkdash.ensemble.comebacks import Presence
from zkdash.ensemble.extra_rounds import RoundBudget
from zkdash.ensemble.failures import ProvenOutage
from zkdash.ensemble.offline import (
    MAX_LOOP_DELAY_S,
    ON_TIME_LOOP_DELAY_S,
    OwnProblem,
    Reachability,
    find_connectivity_problem,
    find_own_problem,
)
from zkdash.ensemble.prober import EnsembleProber
from zkdash.ensemble.receivers import ReceiverStatus, check_receivers
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.topics import OFFLINE_CHANGED, RAN_ON_TIME, SERVERS_SAMPLED, VERDICT_CHANGED
from zkdash.ensemble.verdict import NOT_PROBED, EnsembleStatus, account_for_stuck_writes
from zkdash.zookeeper.admin.commands import ProbeClient
from zkdash.zookeeper.states import WriteStatus
from zkdash.zookeeper.topics import CLUSTER_SUSPENDED, CLUSTERS_CHANGED, WRITES_CHECKED

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer
    from zkdash.zookeeper.facts import ClusterFacts
    from zkdash.zookeeper.service import ClusterService

L = get_logger(__name__)
SELF_CHECK_INTERVAL_S = 1.0
"""How often zkdash checks itself."""
RECEIVER_CHECK_INTERVAL_S = 10.0
"""How often to check whether a receiver of alerts can be reached while no cluster answers."""
_ONLY_CACHE_KEY = ""
SESSION_HEAD_START_S = 0.1
START_STAGGER_S = 0.005
"""The delay between the first rounds of two clusters, so that a thousand don't all start at once."""


class EnsembleService(Service):
    """Probes the servers of every cluster, each ensemble in its own loop.

    `hold_alerts` is called when zkdash itself seems to have a problem, and with None once it's solved. The guess
    that zkdash is offline holds back no alerts that may reach a receiver.
    """

    def __init__(
        self,
        bus: Bus,
        config: Callable[[], Config],
        clusters: ClusterService,
        hold_alerts: Callable[[OwnProblem | None], None],
    ) -> None:
        self._bus = bus
        self._config = config
        self.earlier_restarts: Mapping[str, Mapping[str, int]] = {}
        """Recent restarts of servers, recorded before zkdash started: cluster -> server -> UTC ms."""
        self.earlier_presence: dict[str, Mapping[str, Presence]] = {}
        """The same for servers that were only seen to stop and to come back."""
        self.earlier_servers: Mapping[str, Collection[str]] = {}
        """The servers of each cluster that were seen serving before zkdash started."""
        self.earlier_outages: dict[str, ProvenOutage] = {}
        """The outages that were going on when zkdash last stopped, by cluster. Each is removed when probes begin."""
        self.offline = ""
        """Why zkdash can't judge the clusters, such as being offline or overloaded. Empty if it can."""
        self._clusters = clusters
        self._hold_alerts = hold_alerts
        self._client = ProbeClient()
        self._prober_by_ensemble: dict[Hashable, EnsembleProber] = {}
        self._extra_round_budget = RoundBudget()
        self._work_queue = TimeSlicedQueue()
        self._prober_by_cluster: dict[str, EnsembleProber] = {}
        self._stopping_tasks: set[asyncio.Task[None]] = set()
        self._last_loop_delay_s = 0.0
        self._last_loop_delay_at = -math.inf
        """When (monotonic) the last long delay of the event loop ended."""
        self._file_shortage_reason = ""
        self._receiver_check_cache = TimedCache[ReceiverStatus]()
        self._holds_alerts = False

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)
        yield WRITES_CHECKED.subscriber(self._bus, self._on_writes_checked)
        yield CLUSTER_SUSPENDED.subscriber(self._bus, self._on_suspended)

    def background(self) -> Iterable[Work]:
        return (self._check_own_health_regularly,)

    async def start(self) -> None:
        """Start probing all clusters."""
        await super().start()
        self._start_and_stop_probers()

    async def stop(self) -> None:
        """Stop all probes immediately."""
        await super().stop()
        for prober in self._prober_by_ensemble.values():
            add_task(self._stopping_tasks, prober.stop())
        self._prober_by_ensemble = {}
        self._prober_by_cluster = {}
        await asyncio.gather(*self._stopping_tasks, return_exceptions=True)
        await self._client.close()

    def latest(self, cluster: str) -> EnsembleStatus | None:
        """Return the latest status of a cluster's servers from memory, or None if the cluster doesn't exist."""
        prober = self._prober_by_cluster.get(cluster)
        if prober is not None:
            return prober.get_status_of(cluster)

        container = self._clusters.get(cluster)
        if container is None:
            return None
        if container.config.probe:
            return EnsembleStatus(cluster)  # its prober hasn't been started yet
        return EnsembleStatus(
            cluster, verdict=account_for_stuck_writes(NOT_PROBED, container.writes), writes=container.writes
        )

    def _on_clusters_changed(self, _message: str) -> None:
        self._start_and_stop_probers()

    def _start_and_stop_probers(self) -> None:
        """Start probing new ensembles, and stop probing removed ones."""
        clusters_by_ensemble: dict[Hashable, list[ClusterContainer]] = {}
        for container in self._clusters:
            if container.config.probe:
                clusters_by_ensemble.setdefault(container.config.ensemble, []).append(container)

        for ensemble in self._prober_by_ensemble.keys() - clusters_by_ensemble.keys():
            add_task(self._stopping_tasks, self._prober_by_ensemble.pop(ensemble).stop())

        started_count = 0
        for ensemble, clusters in clusters_by_ensemble.items():
            if ensemble in self._prober_by_ensemble:
                self._prober_by_ensemble[ensemble].clusters = clusters
                continue
            self._prober_by_ensemble[ensemble] = self._start_prober(clusters, stagger_s=started_count * START_STAGGER_S)
            started_count += 1

        self._prober_by_cluster = {
            cluster.name: prober for prober in self._prober_by_ensemble.values() for cluster in prober.clusters
        }

    def _start_prober(self, clusters: Sequence[ClusterContainer], *, stagger_s: float) -> EnsembleProber:
        max_stagger_s = 2 * clusters[0].config.probe_every_s
        # zkdash's session connects first, because it reads the list of servers.
        initial_delay_s = SESSION_HEAD_START_S + stagger_s % max_stagger_s
        prober = EnsembleProber(clusters, self._client, self._on_sampled, initial_delay_s=initial_delay_s)
        restarts, presence = self.earlier_restarts.get(prober.name, {}), self.earlier_presence.pop(prober.name, {})
        prober.status = replace(prober.status, restarts=restarts, presence=presence)
        prober.earlier_servers = {name for each in clusters for name in self.earlier_servers.get(each.name, ())}
        for cluster in clusters:
            if outage := self.earlier_outages.pop(cluster.name, None):
                prober.continue_outage(outage)
        return prober

    def _on_suspended(self, _message: str, cluster: ClusterFacts) -> None:
        prober = self._prober_by_cluster.get(cluster.name)
        if prober is not None and is_proof_wanted(self._config().alerts, cluster.config.identity):
            prober.look_for_proof(cluster, self._extra_round_budget)

    def _on_writes_checked(self, _message: str, clusters: Sequence[str], writes: WriteStatus) -> None:
        prober = self._prober_by_cluster.get(clusters[0])
        if prober is None:
            # These clusters aren't probed, so there are no samples, but subscribers must see the result of the check.
            self._bus.publish(SERVERS_SAMPLED, clusters, [])
            return

        published_stuck_since = prober.status.writes.stuck_since
        if not published_stuck_since and not writes.stuck_since:
            return  # the usual case, in which `prober.writes` needn't look at all clusters of the ensemble
        if published_stuck_since != prober.writes.stuck_since:
            prober.update(samples=[])  # publishes the new verdict

    def _on_sampled(self, prober: EnsembleProber, samples: list[Sample], has_verdict_changed: bool) -> None:
        if self._prober_by_cluster.get(prober.clusters[0].name) is not prober:
            return  # it has been removed
        cluster_names = [cluster.name for cluster in prober.clusters]
        self._bus.publish(SERVERS_SAMPLED, cluster_names, samples)
        if not has_verdict_changed:
            return
        for name in cluster_names:
            self._work_queue.do(partial(self._publish_verdict, prober, name, prober.status))

    def _publish_verdict(self, prober: EnsembleProber, name: str, status: EnsembleStatus) -> None:
        if self._prober_by_cluster.get(name) is prober:
            self._bus.publish(VERDICT_CHANGED, name, replace(status, cluster=name))

    async def _check_own_health_regularly(self) -> None:
        while True:
            has_started = len(self._clusters) > 0
            due_at = time.monotonic() + SELF_CHECK_INTERVAL_S
            await asyncio.sleep(SELF_CHECK_INTERVAL_S)
            loop_delay_s = time.monotonic() - due_at if has_started else 0.0  # delays during startup don't matter

            receivers = await self._check_receivers() if self._seems_offline() else None
            self.check_for_own_problem(loop_delay_s, receivers)

    def _seems_offline(self) -> bool:
        if self._has_any_server_answered():
            return False
        return bool(find_connectivity_problem(self._collect_reachabilities()))

    async def _check_receivers(self) -> ReceiverStatus:
        server_ips = {ip for reachability in self._collect_reachabilities() for ip in reachability.hosts}
        ask_receivers = partial(check_receivers, self._config().alerts, server_ips)
        return await self._receiver_check_cache.get(_ONLY_CACHE_KEY, ask_receivers, RECEIVER_CHECK_INTERVAL_S)

    def _collect_reachabilities(self) -> list[Reachability]:
        reachabilities = (prober.get_reachability() for prober in self._prober_by_ensemble.values())
        return [reachability for reachability in reachabilities if reachability is not None]

    def _has_any_server_answered(self) -> bool:
        return any(prober.has_any_server_answered() for prober in self._prober_by_ensemble.values())

    def check_for_own_problem(self, loop_delay_s: float, receivers: ReceiverStatus | None = None) -> None:
        """Check whether zkdash itself has a problem, and hold or release the alerts accordingly."""
        if loop_delay_s > MAX_LOOP_DELAY_S:
            self._last_loop_delay_s = loop_delay_s
            self._last_loop_delay_at = time.monotonic()

        is_online = receivers is ReceiverStatus.REACHABLE or self._has_any_server_answered()
        reachabilities = [] if is_online else self._collect_reachabilities()
        since_loop_delay_s = time.monotonic() - self._last_loop_delay_at
        problem = find_own_problem(
            reachabilities, loop_delay_s=self._last_loop_delay_s, since_loop_delay_s=since_loop_delay_s
        )
        file_shortage_reason = describe_file_shortage()
        if file_shortage_reason:
            problem = OwnProblem(file_shortage_reason)

        reason = "" if problem is None else problem.reason
        # Keep the first reason, unless a shortage of open files begins or ends.
        has_changed = bool(reason) != bool(self.offline) or file_shortage_reason != self._file_shortage_reason
        if has_changed:
            self.offline = reason
            self._file_shortage_reason = file_shortage_reason
            L.log(NOTICE, reason or "zkdash can reach the clusters again.")
            self._bus.publish(OFFLINE_CHANGED, reason)

        is_guess = problem is not None and not problem.is_pause and not file_shortage_reason
        holds_alerts = problem is not None and not (is_guess and receivers is ReceiverStatus.WORTH_TRYING)
        if holds_alerts != self._holds_alerts or (holds_alerts and has_changed):
            self._holds_alerts = holds_alerts
            self._hold_alerts(problem if holds_alerts else None)

        can_connect = not file_shortage_reason and not find_connectivity_problem(reachabilities)
        if can_connect and loop_delay_s <= ON_TIME_LOOP_DELAY_S:
            self._bus.publish(RAN_ON_TIME, SELF_CHECK_INTERVAL_S)


def describe_file_shortage() -> str:
    """Return the reason why zkdash can't open more connections, such as too many open files, or "" if it can."""
    try:
        os.close(os.open(os.devnull, os.O_RDONLY))  # only tests whether a file descriptor is left
    except OSError as error:
        return describe_local_shortage(error)
    return ""
