"""The main numbers of an ensemble, from the latest answers of its servers. Pure functions."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from zkdash.ensemble.samples import MAX_GAP_MS, Sample, compute_counter_increase
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.history.rollups import Bucket, Series

LATENCY = "avg_latency"
SYNC_LATENCY = "sync_latency"
REQUESTS = "packets_received"
CONNECTIONS = "num_alive_connections"
ZNODES = "znode_count"
DATA = "approximate_data_size"
OUTSTANDING = "outstanding_requests"
SUMMED_METRICS = (REQUESTS, CONNECTIONS, OUTSTANDING)
"""The metrics of which each server has a share. Of the others, the highest value counts."""


@dataclass(frozen=True, slots=True)
class Numbers:
    """An ensemble's numbers; None if unknown. If `is_partial`, the sums lack servers that may have clients, too."""

    latency_ms: float | None = None
    latency_metric: str = LATENCY
    """SYNC_LATENCY if the servers don't report their current latency, so that zkdash's own measurement stands in."""
    requests_per_s: float | None = None
    connections: float | None = None
    znodes: float | None = None
    data_bytes: float | None = None
    outstanding_requests: float | None = None
    versions: tuple[str, ...] = ()
    is_partial: bool = True
    reporting_server_count: int = 0

    @property
    def known_count(self) -> int:
        """How many facts are known."""
        values = self.latency_ms, self.requests_per_s, self.connections, self.znodes
        known_values = sum(value is not None for value in values)
        if self.latency_ms is not None and self.latency_metric == LATENCY:
            known_values += 1  # it replaces the sync latency, which is known sooner
        return known_values if self.is_partial else known_values + 1  # complete sums count as one more fact


def list_serving_samples(ensemble: EnsembleStatus | None) -> list[Sample]:
    """Return the latest answers of the ensemble's own servers that serve."""
    if ensemble is None:
        return []
    samples = ensemble.measured_samples.values()
    return [sample for sample in samples if sample.ok and sample.server not in ensemble.verdict.foreign]


def compute_numbers(ensemble: EnsembleStatus | None, earlier_samples: Sequence[Sample] = ()) -> Numbers:
    """Return an ensemble's numbers. The requests are those since the `earlier_samples` answers."""
    samples = list_serving_samples(ensemble)
    if ensemble is None or not samples:
        return Numbers()

    merged_samples = [ensemble.merge_samples(sample.server) or sample for sample in samples]

    def read_metric(metric: str) -> list[float]:
        values = (sample.metrics.get(metric) for sample in merged_samples)
        return [value for value in values if value is not None and value >= 0]  # ZooKeeper reports -1 for no value

    verdict = ensemble.verdict
    connections = read_metric(CONNECTIONS)
    outstanding = read_metric(OUTSTANDING)
    has_unseen_servers = bool(verdict.unreachable or verdict.nameless or verdict.unknown)
    latency_metric, latency_ms = _choose_latency(ensemble, merged_samples)
    return Numbers(
        latency_ms=latency_ms,
        latency_metric=latency_metric,
        requests_per_s=_compute_request_rate(earlier_samples, samples),
        connections=sum(connections) if connections else None,
        znodes=max(read_metric(ZNODES), default=None),
        data_bytes=max(read_metric(DATA), default=None),
        outstanding_requests=sum(outstanding) if outstanding else None,
        versions=tuple(sorted({sample.version for sample in samples if sample.version})),
        is_partial=has_unseen_servers or len(connections) < len(samples),
        reporting_server_count=len(outstanding),
    )


def get_current_latency(metrics: Mapping[str, float]) -> float | None:
    """Return a server's latency (ms). With only `srvr`, or before 3.6, its average counts from its start: None."""
    return metrics.get(LATENCY) if "recent_latency" in metrics else None


def _choose_latency(ensemble: EnsembleStatus, samples: Sequence[Sample]) -> tuple[str, float | None]:
    """Return the metric that says how slow the ensemble is now, and its value (ms)."""
    latencies = [get_current_latency(sample.metrics) for sample in samples if LATENCY in sample.metrics]
    known_latencies = [latency for latency in latencies if latency is not None]
    if latencies and not known_latencies:
        sync = ensemble.writes.sync
        return SYNC_LATENCY, sync.latency_ms if sync.answered else None
    return LATENCY, max(known_latencies, default=None)


def _compute_request_rate(earlier_samples: Sequence[Sample], latest: Sequence[Sample]) -> float | None:
    """Return the sum of the servers' rates; None unless that of each is known."""
    earlier_by_server = {sample.server: sample for sample in earlier_samples}
    total = 0.0
    for sample in latest:
        before = earlier_by_server.get(sample.server, sample)
        elapsed_ms = sample.at - before.at
        if not 0 < elapsed_ms <= MAX_GAP_MS or REQUESTS not in before.metrics or REQUESTS not in sample.metrics:
            return None
        total += compute_counter_increase(before.metrics[REQUESTS], sample.metrics[REQUESTS]) * 1000 / elapsed_ms
    return total


def combine_history(recorded: Series, metric: str) -> list[float | None]:
    """Combine the servers' averages of a metric into one value for each time; None where none has reported it."""
    combine: Callable[[list[float]], float] = sum if metric in SUMMED_METRICS else max
    server_series = [buckets for (_, name), buckets in recorded.series.items() if name == metric]
    points: list[float | None] = []
    for buckets in zip(*server_series, strict=True):
        averages = [average for _minimum, average, _maximum in filter(None, buckets)]
        points.append(combine(averages) if averages else None)
    return points


def get_maximum(bucket: Bucket | None) -> float | None:
    """Return the highest value of an interval; None if there is no data."""
    if bucket is None:
        return None
    _minimum, _average, maximum = bucket
    return maximum
