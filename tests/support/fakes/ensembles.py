"""A fake EnsembleService: the test sets the servers' samples and the ensemble's verdict."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from zkdash.common.clock import now_ms
from zkdash.common.services import Service
from zkdash.ensemble.samples import Sample, Server, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason, Transport

METRICS = {
    "avg_latency": 1.25,
    "recent_latency": 1.25,
    "outstanding_requests": 0.0,
    "num_alive_connections": 12.0,
    "znode_count": 1204.0,
    "watch_count": 88.0,
    "approximate_data_size": 2048.0,
    "cnt_fsynctime": 10.0,
    "sum_fsynctime": 25.0,
    "avg_fsynctime": 2.5,
}
HEALTHY = Verdict(Health.HEALTHY, "3 of 3 serving, leader zk1:2181, tolerates 1 failure", leader="zk1:2181", serving=3)


class Ensembles(Service):
    """`latest` and `offline` are those of the real service; `told` and `judged` publish its messages."""

    def __init__(self, bus: Any, _config: object, clusters: Any, hold_alerts: Any) -> None:
        self.hold_alerts = hold_alerts
        self._bus = bus
        self._clusters = clusters
        self._views: dict[str, EnsembleStatus] = {}
        self.offline = ""

    def latest(self, cluster: str) -> EnsembleStatus | None:
        return self._views.get(cluster) or (EnsembleStatus(cluster) if self._clusters.get(cluster) else None)

    def told(self, *samples: Sample) -> None:
        """Publish a round of samples of one cluster. New servers are added."""
        view = self.latest(samples[0].cluster) or EnsembleStatus(samples[0].cluster)
        names = [server.name for server in view.servers]
        new = [sample.server for sample in samples if sample.server not in names]
        hosts = [(name, *name.rsplit(":", 1)) for name in new]
        servers = (*view.servers, *(Server(name, host, int(port), admin="") for name, host, port in hosts))
        latest = {**view.samples, **{sample.server: sample for sample in samples}}
        full = {**view.full_samples, **{sample.server: sample for sample in samples if sample.full}}
        last = view.keep_last_serving_samples(samples)
        self._views[view.cluster] = replace(
            view, servers=servers, samples=latest, full_samples=full, last_serving_samples=last
        )
        self._bus.PubSub.publish("Ensemble.sampled!", [view.cluster], samples)

    def judged(self, cluster: str, verdict: Verdict, **more: Any) -> None:
        """Publish a new verdict. Further keywords are fields of the status."""
        self._views[cluster] = replace(self.latest(cluster) or EnsembleStatus(cluster), verdict=verdict, **more)
        self._bus.PubSub.publish("Ensemble.verdict!", cluster, self._views[cluster])


def serving(
    server: str, role: ServerRole = ServerRole.FOLLOWER, at: int | None = None, cluster: str = "a", **more: float
) -> Sample:
    """Return a full sample of a healthy server; further keywords are metrics."""
    return Sample(
        cluster,
        server,
        now_ms() if at is None else at,
        ok=True,
        way=Transport.ADMIN,
        role=role,
        version="3.9.3",
        zxid=0x100000005,
        uptime_ms=60_000,
        metrics={**METRICS, **more},
        took_ms=1.5,
        full=True,
    )


def dead(server: str, reason: str = "connection refused", cluster: str = "a") -> Sample:
    """Return the sample of a server whose port refuses connections."""
    refusal = CommandFailure(
        server, Command.SRVR, FailureReason.UNREACHABLE, reason, is_port_closed="refused" in reason
    )
    return Sample(cluster, server, now_ms(), ok=False, refusal=refusal)
