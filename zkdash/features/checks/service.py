"""Remember since when the probes can or can't see something."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from zkdash.common.bus import Bus, Subscriber
from zkdash.common.checks import CheckResult, carry_over_since
from zkdash.common.clock import now_ms
from zkdash.common.services import Service
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.topics import SERVERS_SAMPLED
from zkdash.features.checks.servers import check_servers


class ServerChecks(Service):
    """Updates the results after each full round of probes, also if nobody is looking."""

    def __init__(self, bus: Bus, ensemble: EnsembleService) -> None:
        self._bus = bus
        self._ensemble = ensemble
        self._results_by_cluster: dict[str, tuple[CheckResult, ...]] = {}

    def subscribers(self) -> Iterable[Subscriber]:
        yield SERVERS_SAMPLED.subscriber(self._bus, self._on_servers_sampled)

    def _on_servers_sampled(self, _message: str, clusters: Collection[str], samples: Collection[Sample]) -> None:
        if any(sample.full for sample in samples):
            for cluster in clusters:
                self.update_results(cluster)

    def update_results(self, cluster: str) -> tuple[CheckResult, ...]:
        """Return the results for the latest probes."""
        status = self._ensemble.latest(cluster)
        if status is None:
            return ()

        previous_results = self._results_by_cluster.get(cluster, ())
        results = carry_over_since(check_servers(status), previous_results, now_ms())
        self._results_by_cluster[cluster] = results
        return results
