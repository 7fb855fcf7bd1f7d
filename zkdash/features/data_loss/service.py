"""Look for lost data after each round of probes, and remember a loss until somebody has acknowledged it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from typing import Any

from zkdash.alerts.incidents import Incident
from zkdash.alerts.service import AlertService
from zkdash.alerts.topics import INCIDENT_CHANGED
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.log import get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import cancel
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.topics import SERVERS_SAMPLED
from zkdash.features.data_loss import queries
from zkdash.features.data_loss.positions import DataLoss, Positions, advance_positions, find_loss, suspect_replaced_tree
from zkdash.features.data_loss.rules import DATA_LOST, LossStatus
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import CLUSTERS_CHANGED
from zkdash.zookeeper.tree_origin import read_tree_origin

L = get_logger(__name__)


class DataLossService(Service):
    """Follows the last transaction of each server. `on_loss` is called when an ensemble has lost data."""

    def __init__(
        self,
        bus: Bus,
        *,
        store: Store,
        clusters: ClusterService,
        ensemble: EnsembleService,
        alerts: AlertService,
        on_loss: Callable[[], None],
    ) -> None:
        self._bus = bus
        self._store = store
        self._clusters = clusters
        self._ensemble = ensemble
        self._alerts = alerts
        self._on_loss = on_loss
        self._positions_before_start: dict[str, Positions] = {}
        """The positions from before zkdash started, until a cluster's first round of probes."""
        self._furthest_positions: dict[str, Positions] = {}
        self._suspected_losses: dict[str, DataLoss] = {}
        """They wait until zkdash's session can read the tree."""
        self._tree_checks: dict[str, asyncio.Task[None]] = {}
        self._loss_statuses: dict[str, LossStatus] = {}

    def subscribers(self) -> Iterable[Subscriber]:
        yield SERVERS_SAMPLED.subscriber(self._bus, self._on_servers_sampled)
        yield INCIDENT_CHANGED.subscriber(self._bus, self._on_incident_changed)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)

    async def start(self) -> None:
        try:
            self._positions_before_start = dict(await self._store.read(queries.read_last_positions))
        except StoreUnavailable as error:
            L.warning(
                "Data loss that occurred while zkdash was stopped won't be detected.", struct_data={"why": str(error)}
            )
        await super().start()

    async def stop(self) -> None:
        await super().stop()
        await cancel(*self._tree_checks.values())

    def get_status(self, cluster: str) -> LossStatus:
        """Return whether a cluster has lost data, and whether that has been acknowledged."""
        for group in self._alerts.current.get(cluster).groups:
            # The acknowledgement may be older than this process.
            if group.first.rule == DATA_LOST.name and group.first.acknowledged_at is not None:
                return LossStatus(is_acknowledged=True)
        return self._loss_statuses.get(cluster, LossStatus())

    def _on_servers_sampled(self, _message: str, clusters: Sequence[str], _samples: Collection[Sample]) -> None:
        cluster = clusters[0]  # they share their servers
        status = self._ensemble.latest(cluster)
        if status is None or not status.servers:
            return

        furthest = self._positions_before_start.pop(cluster, None) or self._furthest_positions.get(cluster, {})
        if (loss := find_loss(furthest, status)) is not None:
            self._report(clusters, loss)
            furthest = {}
        elif (suspected_loss := suspect_replaced_tree(furthest, status)) is not None:
            self._suspected_losses.setdefault(cluster, suspected_loss)
        self._furthest_positions[cluster] = advance_positions(furthest, status)

        if cluster in self._suspected_losses and cluster not in self._tree_checks:
            self._tree_checks[cluster] = asyncio.create_task(self._check_tree(clusters))
            self._tree_checks[cluster].add_done_callback(lambda _task: self._tree_checks.pop(cluster))

    async def _check_tree(self, clusters: Sequence[str]) -> None:
        """Confirm or dismiss a suspected loss. If that isn't possible yet, the next round tries again."""
        container = next((one for one in map(self._clusters.get, clusters) if one and one.is_connected()), None)
        origin = None if container is None else await read_tree_origin(container)
        loss = self._suspected_losses.get(clusters[0])
        if origin is None or loss is None:
            return

        epoch_before = loss.before.epoch
        if origin.current_epoch <= epoch_before:
            return  # the session is still on a server with the old tree
        del self._suspected_losses[clusters[0]]
        if origin.first_epoch is not None and origin.first_epoch > epoch_before:
            self._report(clusters, loss)

    def _report(self, clusters: Sequence[str], loss: DataLoss) -> None:
        # Begin anew, so that the loss is reported once.
        self._furthest_positions.pop(clusters[0], None)
        self._suspected_losses.pop(clusters[0], None)
        self._loss_statuses |= dict.fromkeys(clusters, LossStatus(loss))
        self._on_loss()

    def _on_incident_changed(self, _message: str, incident: Incident) -> None:
        """Follow the incident, which another replica may have opened and resolved."""
        if incident.rule != DATA_LOST.name:
            return

        is_over = incident.acknowledged_at is not None or not incident.is_open
        for cluster in self._clusters.on_same_ensemble(incident.cluster):
            if is_over:
                self._loss_statuses[cluster] = LossStatus(is_acknowledged=True)
            elif cluster in self._loss_statuses:
                self._loss_statuses[cluster] = replace(self._loss_statuses[cluster], is_acknowledged=False)

    def _on_clusters_changed(self, _message: str) -> None:
        for cluster in self._clusters:
            for former_name in cluster.config.former_names:
                self._follow_rename(former_name, cluster.name)
        watched = set(self._clusters.names())
        self._furthest_positions = {
            cluster: positions for cluster, positions in self._furthest_positions.items() if cluster in watched
        }
        self._suspected_losses = {name: loss for name, loss in self._suspected_losses.items() if name in watched}
        self._loss_statuses = {cluster: status for cluster, status in self._loss_statuses.items() if cluster in watched}

    def _follow_rename(self, former_name: str, name: str) -> None:
        """The cluster may come back without its data from the outage in which it was renamed."""
        memories: tuple[dict[str, Any], ...] = (
            self._positions_before_start,
            self._furthest_positions,
            self._suspected_losses,
            self._loss_statuses,
        )
        for by_cluster in memories:
            if former_name in by_cluster:
                by_cluster.setdefault(name, by_cluster.pop(former_name))
