"""Look up what alerts need to know about clusters, in the configuration, the sessions and the probes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from zkdash.alerts.incidents import ClusterLookup
from zkdash.common.events import Cause
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig, group_by_ensemble
from zkdash.ensemble.connection_advice import find_connection_step
from zkdash.ensemble.failures import FirstStep, describe_quorum_loss, name_proven_outage
from zkdash.ensemble.service import EnsembleService
from zkdash.timeline.service import EventService
from zkdash.zookeeper.facts import Clusters


class Zones(Protocol):
    """What alerts must know about the replicas in other zones."""

    def counts_as_lost(self, cluster: str, at: int, /) -> bool: ...

    def describe_disagreement(self, cluster: str, /) -> str: ...


class ClusterDirectory:
    """The source of the `ClusterLookup`. It also knows the clusters that aren't watched yet."""

    def __init__(
        self,
        config: Callable[[], Config],
        clusters: Clusters,
        ensemble: EnsembleService,
        zones: Zones,
        events: EventService,
    ) -> None:
        self._config = config
        self._clusters = clusters
        self._ensemble = ensemble
        self._zones = zones
        self._events = events

    def build_lookup(self) -> ClusterLookup:
        return ClusterLookup(
            label=self._get_cluster_label,
            clusters_on_same_ensemble=self._list_clusters_on_same_ensemble,
            tags=lambda cluster: config.tags if (config := self._find_cluster_config(cluster)) else (),
            former_names=lambda cluster: config.former_names if (config := self._find_cluster_config(cluster)) else (),
            earlier_names=self._list_earlier_names,
            is_starting=self._is_starting,
            is_connected=self._is_connected,
            has_single_server=self._has_single_server,
            counts_as_lost=self._zones.counts_as_lost,
            describe_zone_disagreement=self._zones.describe_disagreement,
            help_lines=self._build_owner_and_runbook_lines,
            ensemble=lambda cluster: self._ensemble.latest(cluster),
            quorum_loss=lambda cluster: describe_quorum_loss(self._ensemble.latest(cluster)),
            connection_step=self._find_connection_step,
            proven_outage=lambda cluster: name_proven_outage(self._ensemble.latest(cluster)),
            log=lambda: self._events.cluster_log,
        )

    def _list_earlier_names(self, cluster_name: str) -> list[str]:
        return [rename.former_name for rename in self._events.renames.list_renames_of(cluster_name)]

    def _find_cluster_config(self, cluster_name: str) -> ClusterConfig | None:
        cluster = self._clusters.get(cluster_name)
        if cluster is not None:
            return cluster.config
        # Alerts start before the clusters are watched.
        return next((config for config in self._config().clusters if config.name == cluster_name), None)

    def _get_cluster_label(self, cluster_name: str) -> str:
        config = self._find_cluster_config(cluster_name)
        return config.label if config is not None and config.label else cluster_name

    def _build_owner_and_runbook_lines(self, cluster_name: str) -> list[str]:
        config = self._find_cluster_config(cluster_name)
        if config is None:
            return []

        lines = []
        if config.owner:
            lines.append(f"Owner: {config.owner}")
        if config.runbook_url:
            lines.append(f"Runbook: {config.runbook_url}")
        return lines

    def _list_clusters_on_same_ensemble(self, cluster_name: str) -> Sequence[str]:
        config = self._find_cluster_config(cluster_name) if self._clusters.get(cluster_name) is None else None
        if config is None:
            return self._clusters.on_same_ensemble(cluster_name)
        return group_by_ensemble(self._config().clusters)[cluster_name]  # before watching

    def _is_starting(self, cluster_name: str) -> bool:
        cluster = self._clusters.get(cluster_name)
        if cluster is None:
            return self._find_cluster_config(cluster_name) is not None
        return cluster.status.cause is Cause.STARTING

    def _is_connected(self, cluster_name: str) -> bool:
        cluster = self._clusters.get(cluster_name)
        return cluster is not None and cluster.is_connected()

    def _find_connection_step(self, cluster_name: str) -> FirstStep | None:
        cluster = self._clusters.get(cluster_name)
        return None if cluster is None else find_connection_step(cluster, self._ensemble.latest(cluster_name))

    def _has_single_server(self, cluster_name: str) -> bool:
        status = self._ensemble.latest(cluster_name)
        return status is not None and len(status.servers) == 1 and status.verdict.servers <= 1
