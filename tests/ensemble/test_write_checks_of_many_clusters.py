"""Many clusters can be paths of one ensemble. One of them checks for all whether it accepts writes."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from tests.support.fakes.bus import Bus
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.service import EnsembleService
from zkdash.zookeeper.container import ClusterContainer
from zkdash.zookeeper.states import CheckStatus, ConnectionStatus, WriteStatus
from zkdash.zookeeper.write_checks import WriteChecks

STUCK = WriteStatus(sync=CheckStatus(answered=False, unanswered_since=1))


class Prober:
    """Counts how often the writes of all clusters are compared."""

    def __init__(self, ensemble: WriteStatus) -> None:
        self.status = SimpleNamespace(writes=WriteStatus())
        self.compared, self.updates = 0, 0
        self._ensemble = ensemble

    @property
    def writes(self) -> WriteStatus:
        self.compared += 1
        return self._ensemble

    def update(self, samples: list[Any]) -> None:
        self.updates += 1


def check(prober: Prober, writes: WriteStatus) -> None:
    """Let one of the clusters finish a check."""
    service: Any = SimpleNamespace(_prober_by_cluster={"shop": prober})
    EnsembleService._on_writes_checked(service, "Cluster.writes!", ["shop"], writes)


def test_answered_check_does_not_look_at_all_clusters() -> None:
    prober = Prober(WriteStatus())
    check(prober, WriteStatus())
    assert (prober.compared, prober.updates) == (0, 0)


def test_stuck_writes_of_one_cluster_concern_the_ensemble() -> None:
    prober = Prober(STUCK)
    check(prober, STUCK)
    assert prober.updates == 1


class Path(ClusterContainer):
    """A path of an ensemble, without a connection. Its checks have no result of their own."""

    def __init__(self, bus: Any, name: str) -> None:
        super().__init__(SimpleNamespace(App=bus, ProactorService=None), ClusterConfig(name, (("zk1.example", 2181),)))  # type: ignore[arg-type]  # all it needs
        self.has_session = True
        self._status = ConnectionStatus()
        self._write_checks = WriteChecks(
            self.ZooKeeper.Client,
            sync_every_s=0,
            commit_every_s=0,
            on_status_changed=self._on_write_status,
            should_check=self._is_checking_writes,
        )

    def is_connected(self) -> bool:
        return self.has_session

    def found(self, sync: CheckStatus) -> None:
        """Complete a check."""
        assert self._write_checks is not None
        self._write_checks._update_status(sync=sync)


async def test_first_connected_path_checks_writes_for_all() -> None:
    bus = Bus()
    paths = [Path(bus, name) for name in ("shop", "search", "billing")]
    for path in paths:
        path.clusters_sharing_write_checks = paths
    shop, search, billing = paths
    assert [path._is_checking_writes() for path in paths] == [True, False, False]
    shop.found(CheckStatus(answered=True, latency_ms=3.0))
    assert [path.writes.sync.latency_ms for path in paths] == [3.0, 3.0, 3.0]

    shop.has_session = billing.has_session = False
    assert [path._is_checking_writes() for path in paths][1]
    search.found(STUCK.sync)
    assert [path.writes.stuck_since for path in paths] == [None, 1, None]
