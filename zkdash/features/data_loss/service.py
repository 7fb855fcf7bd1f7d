"""Look for lost data after each round of probes, and remember a loss until somebody has acknowledged it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace

from zkdash.alerts.incidents import Incident
from zkdash.alerts.service import AlertService
from zkdash.alerts.topics import INCIDENT_CHANGED
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.log import get_logger
from zkdash.common.services import Service
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.topics import SERVERS_SAMPLED
from zkdash.features.data_loss import queries
from zkdash.features.data_loss.positions import Positions, advance_positions, find_loss
from zkdash.features.data_loss.rules import DATA_LOST, LossStatus
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.zookeeper.facts import Clusters
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

L = get_logger(__name__)


class DataLossService(Service):
    """Follows the last transaction of each server. `on_loss` is called when an ensemble has lost data."""

    def __init__(
        self,
        bus: Bus,
        *,
        store: Store,
        clusters: Clusters,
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
        loss = find_loss(furthest, status)
        if loss is not None:
            furthest = {}  # begin anew, so that the loss is reported once
            self._loss_statuses |= dict.fromkeys(clusters, LossStatus(loss))
            self._on_loss()
        self._furthest_positions[cluster] = advance_positions(furthest, status)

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
        watched = set(self._clusters.names())
        self._furthest_positions = {
            cluster: positions for cluster, positions in self._furthest_positions.items() if cluster in watched
        }
        self._loss_statuses = {cluster: status for cluster, status in self._loss_statuses.items() if cluster in watched}
