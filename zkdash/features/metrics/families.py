"""Build Prometheus' metric families from the states of clusters and servers. Unknown values are left out."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from zkdash.common.events import State
from zkdash.common.files import read_toml
from zkdash.common.tags import to_label_name
from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus, Health
from zkdash.rules.rule import Impact
from zkdash.status.model import ClusterCondition, Level, is_state_known
from zkdash.zookeeper.facts import ClusterFacts

MAX_SAMPLE_AGE_MS = 120_000
"""Servers that haven't been probed for this long are left out, because their values aren't known."""
ClusterAndServer = tuple[str, str]


@dataclass(frozen=True, slots=True)
class MetricDefinition:
    """A metric as metrics.toml describes it. `sources` and `scale` are those of a server's metric."""

    help: str
    labels: Sequence[str] = ()
    counter: bool = False
    sources: Sequence[str] = ()
    scale: float = 1.0

    def read_value(self, sample: Sample) -> float | None:
        """Return its value; None if the server doesn't report it."""
        for source in self.sources:
            if source in sample.metrics:
                return sample.metrics[source] * self.scale
        return None


METRIC_KINDS = {
    name: MetricDefinition(**definition) for name, definition in read_toml(__file__, "metrics.toml").items()
}


def build_family[Labels: tuple[str, ...]](name: str, values: Mapping[Labels, float | None]) -> Metric:
    """Return a metric. The keys of `values` are the values of its labels; None is a value that isn't known."""
    definition = METRIC_KINDS[name]
    family_type = CounterMetricFamily if definition.counter else GaugeMetricFamily
    family = family_type(name, definition.help, labels=definition.labels)
    for labels, value in values.items():
        if value is not None:
            family.add_metric(labels, value)
    return family


def build_status_families(condition_by_cluster: Mapping[str, ClusterCondition]) -> Iterator[Metric]:
    """Yield the level and the impact of each cluster's status."""
    conditions = condition_by_cluster.items()
    has_level = {(name, level): level is condition.level for name, condition in conditions for level in Level}
    yield build_family("zkdash_cluster_status", has_level)

    has_impact = {(name, impact): impact is condition.impact for name, condition in conditions for impact in Impact}
    yield build_family("zkdash_cluster_impact", has_impact)


def build_state_families(
    clusters: Sequence[ClusterFacts], condition_by_cluster: Mapping[str, ClusterCondition]
) -> Iterator[Metric]:
    """Yield the state of each cluster, and since when it's in that state."""
    is_in_state = {}
    for cluster in clusters:
        is_known = is_state_known(cluster.status, condition_by_cluster[cluster.name])
        for state in State:
            is_in_state[cluster.name, state] = is_known and state is cluster.status.state
    yield build_family("zkdash_cluster_state", is_in_state)

    since_s = {(cluster.name,): cluster.status.since / 1000 for cluster in clusters}
    yield build_family("zkdash_cluster_since_seconds", since_s)


def build_tag_family(clusters: Iterable[ClusterFacts]) -> Metric:
    """Return the tags of each cluster. One without tags has a series, too, so that a join doesn't drop it."""
    family = build_family("zkdash_cluster_tags_info", {})
    for cluster in clusters:
        tag_labels = {f"tag_{to_label_name(key)}": value for key, value in cluster.config.tags}
        family.add_sample(family.name, {"cluster": cluster.name, **tag_labels}, 1)
    return family


def build_write_families(clusters: Iterable[ClusterFacts]) -> Iterator[Metric]:
    """Yield the results of the checks of whether clusters accept writes."""
    checks = {}
    for cluster in clusters:
        checks[cluster.name, "sync"] = cluster.writes.sync
        checks[cluster.name, "commit"] = cluster.writes.commits

    yield build_family("zkdash_cluster_writes_answered", {labels: check.answered for labels, check in checks.items()})
    yield build_family(
        "zkdash_cluster_writes_latency_seconds",
        {labels: _to_seconds(check.latency_ms) for labels, check in checks.items()},
    )
    yield build_family(
        "zkdash_cluster_writes_confirmed_seconds",
        {labels: _to_seconds(check.confirmed_at) for labels, check in checks.items()},
    )


def build_verdict_families(ensembles: Sequence[EnsembleStatus]) -> Iterator[Metric]:
    """Yield the verdict on each cluster."""
    has_health = {}
    for ensemble in ensembles:
        for health in Health:
            has_health[ensemble.cluster, health] = health is ensemble.verdict.health
    yield build_family("zkdash_cluster_health", has_health)

    verdicts = {(ensemble.cluster,): ensemble.verdict for ensemble in ensembles}
    yield build_family("zkdash_cluster_may_fail", {labels: verdict.may_fail for labels, verdict in verdicts.items()})

    probed = {labels: verdict for labels, verdict in verdicts.items() if verdict.health is not Health.NOT_PROBED}
    yield build_family(
        "zkdash_cluster_servers_serving", {labels: verdict.serving for labels, verdict in probed.items()}
    )
    yield build_family("zkdash_cluster_servers", {labels: verdict.servers for labels, verdict in probed.items()})


def build_server_families(
    ensembles: Sequence[EnsembleStatus], now: int, servers_reached_in_earlier_runs: Collection[ClusterAndServer]
) -> Iterator[Metric]:
    """Yield the metrics of all servers at `now` (UTC ms)."""
    samples = _find_fresh_samples(ensembles, now)
    yield build_family("zkdash_server_up", _assess_servers_up(ensembles, samples, servers_reached_in_earlier_runs))
    yield build_family(
        "zkdash_server_probe_seconds", {labels: _to_seconds(sample.took_ms) for labels, sample in samples.items()}
    )
    yield build_family(
        "zkdash_server_uptime_seconds", {labels: _to_seconds(sample.uptime_ms) for labels, sample in samples.items()}
    )
    yield build_family("zkdash_server_zxid", {labels: sample.zxid for labels, sample in samples.items()})

    has_role = {}
    for (cluster, server), sample in samples.items():
        for role in ServerRole:
            has_role[cluster, server, role] = sample.role is role
    yield build_family("zkdash_server_role", has_role)

    full_samples = _find_fresh_full_samples(ensembles, samples, now)
    for name, definition in METRIC_KINDS.items():
        if definition.sources:
            yield build_family(name, {labels: definition.read_value(sample) for labels, sample in full_samples.items()})


def _find_fresh_samples(ensembles: Iterable[EnsembleStatus], now: int) -> dict[ClusterAndServer, Sample]:
    samples = {}
    for ensemble in ensembles:
        for server in ensemble.servers:
            sample = ensemble.merge_samples(server.name)
            if sample is not None and now - sample.at <= MAX_SAMPLE_AGE_MS:
                samples[ensemble.cluster, server.name] = sample
    return samples


def _find_fresh_full_samples(
    ensembles: Iterable[EnsembleStatus], latest_samples: Mapping[ClusterAndServer, Sample], now: int
) -> dict[ClusterAndServer, Sample]:
    """Return the last sample with all metrics of each server that still answers."""
    ensembles_by_cluster = {ensemble.cluster: ensemble for ensemble in ensembles}
    full_samples = {}
    for (cluster, server), latest in latest_samples.items():
        full_sample = ensembles_by_cluster[cluster].full_samples.get(server)
        if latest.ok and full_sample is not None and full_sample.ok and now - full_sample.at <= MAX_SAMPLE_AGE_MS:
            full_samples[cluster, server] = full_sample
    return full_samples


def _assess_servers_up(
    ensembles: Iterable[EnsembleStatus],
    samples: Mapping[ClusterAndServer, Sample],
    servers_reached_in_earlier_runs: Collection[ClusterAndServer],
) -> dict[ClusterAndServer, float]:
    """Return 1 or 0 for each server that was ever reached, or is a missing voter.

    Servers that were only reached before zkdash started count too, so that alerts about them don't resolve.
    """
    missing_voters = {(ensemble.cluster, name) for ensemble in ensembles for name in ensemble.verdict.missing}
    is_up = {}
    for labels, sample in samples.items():
        was_reached_in_this_run = not sample.never_reached
        if was_reached_in_this_run or labels in missing_voters or labels in servers_reached_in_earlier_runs:
            is_up[labels] = float(sample.ok)

    # zkdash learns of some servers only from their peers. While no peer answers, they have no sample.
    silent_clusters = {ensemble.cluster for ensemble in ensembles if _has_no_answering_server(ensemble)}
    for cluster, server in sorted(servers_reached_in_earlier_runs):
        if cluster in silent_clusters:
            is_up.setdefault((cluster, server), 0.0)
    return is_up


def _has_no_answering_server(ensemble: EnsembleStatus) -> bool:
    return bool(ensemble.samples) and not any(sample.ok for sample in ensemble.samples.values())


def _to_seconds(ms: float | None) -> float | None:
    return None if ms is None else ms / 1000
