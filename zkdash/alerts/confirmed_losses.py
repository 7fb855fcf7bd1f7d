"""Tell a cluster's outage from a session that zkdash has only lost because it stood still."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass

from zkdash.alerts.incidents import STATE_RULES, Incident
from zkdash.common.bus import HOUSEKEEPING, Bus
from zkdash.common.events import Cause, State
from zkdash.common.spans import HOUR_MS
from zkdash.ensemble.offline import is_outage_proven_without_timeouts
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.topics import RAN_ON_TIME, SERVERS_SAMPLED
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.topics import STATE_CHANGES

_ENOUGH_TO_RECONNECT_S = 8.0
"""A little less than the default session timeout, so that a loss right before a stall is confirmed."""
_ORDINARY_ELECTION_MS = 3_000
_MAX_KEPT_PER_CLUSTER = 10


@dataclass(slots=True)
class _Disconnect:
    """Times are UTC ms: `since` by this machine's clock, like samples, and the others by that of incidents."""

    since: int
    watched_s: float = 0.0
    confirmed_at: float = math.inf
    ended_at: float = math.inf


class ConfirmedLosses:
    """A loss is confirmed by the servers' own responses, or once zkdash has run on time long enough to reconnect."""

    def __init__(
        self, bus: Bus, ensemble: EnsembleService, *, on_confirmed: Callable[[], None], now: Callable[[], int]
    ) -> None:
        self._ensemble = ensemble
        self._on_confirmed = on_confirmed
        self._now = now
        self._ongoing_by_cluster: dict[str, _Disconnect] = {}
        self._confirmed_by_cluster: dict[str, deque[_Disconnect]] = {}

        for topic in STATE_CHANGES:
            topic.subscribe(bus, self._on_state_changed)
        SERVERS_SAMPLED.subscribe(bus, self._on_sampled)
        RAN_ON_TIME.subscribe(bus, self._on_ran_on_time)
        HOUSEKEEPING.subscribe(bus, self._forget_removed_clusters)

    def includes(self, incident: Incident) -> bool:
        """Return whether an incident, open or resolved, is about a confirmed loss."""
        resolved_at = incident.resolved_at or math.inf
        return incident.rule in STATE_RULES and any(
            disconnect.confirmed_at <= resolved_at and incident.opened_at < disconnect.ended_at
            for disconnect in self._confirmed_by_cluster.get(incident.cluster, ())
        )

    def start_over(self) -> None:
        """Forget the evidence so far, because zkdash was offline before it noticed that."""
        for disconnect in self._ongoing_by_cluster.values():
            disconnect.watched_s = 0.0
            disconnect.confirmed_at = math.inf
        self._confirmed_by_cluster.clear()

    def _forget_removed_clusters(self, _message: str) -> None:
        """Keep their losses for at least an hour, because notifications about them may still be waiting."""
        for cluster in list(self._ongoing_by_cluster):
            if self._ensemble.latest(cluster) is None:  # a former name, under which the loss never ends
                self._ongoing_by_cluster.pop(cluster).ended_at = self._now()
        for cluster, disconnects in list(self._confirmed_by_cluster.items()):
            if self._ensemble.latest(cluster) is None and disconnects[-1].ended_at < self._now() - HOUR_MS:
                del self._confirmed_by_cluster[cluster]

    def _on_state_changed(self, _message: str, cluster: ClusterFacts) -> None:
        observation = cluster.observation
        if observation is None:
            return

        if observation.to_state is State.CONNECTED or observation.cause in (Cause.STARTING, Cause.STOPPED):
            ended = self._ongoing_by_cluster.pop(cluster.name, None)
            if ended is not None:
                ended.ended_at = self._now()
        if observation.to_state is not State.CONNECTED and observation.cause is not Cause.STOPPED:
            self._ongoing_by_cluster.setdefault(cluster.name, _Disconnect(since=observation.at))

    def _on_sampled(self, _message: str, clusters: Sequence[str], samples: Collection[Sample]) -> None:
        for cluster in self._ongoing_by_cluster.keys() & clusters:
            counts_from = self._ongoing_by_cluster[cluster].since + _ORDINARY_ELECTION_MS
            # A response may have waited for zkdash, so only the time of its request is certain.
            has_lasted = any(not sample.ok and sample.at - sample.took_ms >= counts_from for sample in samples)
            status = self._ensemble.latest(cluster)
            if has_lasted and status is not None and is_outage_proven_without_timeouts(status.verdict):
                self._confirm(cluster)

    def _on_ran_on_time(self, _message: str, seconds: float) -> None:
        for cluster, disconnect in self._ongoing_by_cluster.items():
            disconnect.watched_s += seconds
            if disconnect.watched_s >= _ENOUGH_TO_RECONNECT_S:
                self._confirm(cluster)

    def _confirm(self, cluster: str) -> None:
        disconnect = self._ongoing_by_cluster[cluster]
        if disconnect.confirmed_at == math.inf:
            disconnect.confirmed_at = self._now()
            self._confirmed_by_cluster.setdefault(cluster, deque(maxlen=_MAX_KEPT_PER_CLUSTER)).append(disconnect)
            self._on_confirmed()
