"""Remember since when the probes can or can't see something."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from zkdash.common.bus import Bus, Subscriber
from zkdash.common.by_cluster import forget_other_clusters
from zkdash.common.checks import CheckResult, carry_over_since
from zkdash.common.clock import now_ms
from zkdash.common.services import Service
from zkdash.common.spans import HOUR_MS
from zkdash.ensemble.samples import Sample, is_quiet_round
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.topics import SERVERS_SAMPLED
from zkdash.features.checks.servers import PACKETS_METRIC, check_servers, shows_restarts_by_packet_count
from zkdash.zookeeper.facts import Clusters
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

RESET_SHOWN_FOR_MS = HOUR_MS


@dataclass(frozen=True, slots=True)
class _PacketCount:
    """A server's latest packet count, and when (UTC ms) it last dropped."""

    value: float
    reset_at: int | None = None


class ServerChecks(Service):
    """Updates the results after each full round of probes, also if nobody is looking."""

    def __init__(self, bus: Bus, clusters: Clusters, ensemble: EnsembleService) -> None:
        self._bus = bus
        self._clusters = clusters
        self._ensemble = ensemble
        self._results_by_cluster: dict[str, tuple[CheckResult, ...]] = {}
        self._packet_counts_by_cluster: dict[str, dict[str, _PacketCount]] = {}

    def subscribers(self) -> Iterable[Subscriber]:
        yield SERVERS_SAMPLED.subscriber(self._bus, self._on_servers_sampled)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)

    def _on_clusters_changed(self, _message: str) -> None:
        forget_other_clusters(set(self._clusters.names()), self._results_by_cluster, self._packet_counts_by_cluster)

    def _on_servers_sampled(self, _message: str, clusters: Collection[str], samples: Collection[Sample]) -> None:
        if is_quiet_round(samples):
            return
        for cluster in clusters:
            self._note_packet_counts(cluster, samples)
        if any(sample.full for sample in samples):
            for cluster in clusters:
                self.update_results(cluster)

    def _note_packet_counts(self, cluster: str, samples: Iterable[Sample]) -> None:
        counts = self._packet_counts_by_cluster.setdefault(cluster, {})
        for sample in filter(shows_restarts_by_packet_count, samples):
            value = sample.metrics[PACKETS_METRIC]
            previous = counts.get(sample.server, _PacketCount(value))
            # Probes that have waited for a frozen server are answered in any order, so a small drop means nothing.
            was_reset = value < previous.value / 2
            counts[sample.server] = _PacketCount(value, sample.at if was_reset else previous.reset_at)

    def _find_reset_servers(self, cluster: str) -> list[str]:
        since = now_ms() - RESET_SHOWN_FOR_MS
        counts = self._packet_counts_by_cluster.get(cluster, {})
        return [server for server, count in counts.items() if count.reset_at is not None and count.reset_at > since]

    def update_results(self, cluster: str) -> tuple[CheckResult, ...]:
        """Return the results for the latest probes."""
        status = self._ensemble.latest(cluster)
        if status is None:
            return ()

        previous_results = self._results_by_cluster.get(cluster, ())
        results = carry_over_since(check_servers(status, self._find_reset_servers(cluster)), previous_results, now_ms())
        self._results_by_cluster[cluster] = results
        return results
