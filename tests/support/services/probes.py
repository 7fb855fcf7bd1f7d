"""The ensemble service without the rest of zkdash. It probes real servers, and its results are collected."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

from kazoo.exceptions import ConnectionLoss, NoNodeError

from tests.support.deadlines import PROBE_S
from tests.support.fakes.bus import Bus
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.stopwatch import Stopwatch
from tests.support.until import until
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.service import EnsembleService
from zkdash.ensemble.verdict import EnsembleStatus, Verdict
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.container import ClusterContainer
from zkdash.zookeeper.states import NOT_CHECKED

QUICK = {"probe_every_s": PROBE_S, "probe_full_every_s": 2 * PROBE_S}


class Container:
    """The parts of a ClusterContainer that probes need.

    `told` returns the content of /zookeeper/config, and may block. Without `told` and `session`, it isn't connected.
    """

    def __init__(self, config: ClusterConfig, answer: Callable[[], bytes] | None = None) -> None:
        self.name = config.name
        self.config = config
        self.told = answer
        self.session: str | None = None
        self.status = SimpleNamespace(server=None)
        self.writes = NOT_CHECKED
        self.ZooKeeper = SimpleNamespace(Client=self)
        self.connection = self
        self.window = SimpleNamespace(voter_count=None)
        self.others: tuple[Address, ...] = ()

    def avoid(self, places: frozenset[tuple[str, int]]) -> None:
        self.avoided = places

    async def can_move_to(self, address: Address) -> None:
        """Return None: there is no session that could move."""

    async def read_at(self, address: Address, server_path: str) -> None:
        """Return None, for the same reason."""

    @property
    def address(self) -> Address | None:
        """The server that the session is connected to."""
        if self.session is None:
            return None
        host, _, port = self.session.rpartition(":")
        return Address(host, int(port), host)

    @property
    def addresses(self) -> list[Address]:
        return [self.address] if self.address else []

    @property
    def session_addresses(self) -> list[Address]:
        return self.addresses

    def is_connected(self) -> bool:
        self.status.server = self.session
        return self.told is not None or self.session is not None

    async def exists_async(self, path: str) -> None:
        """Simulate a read by zkdash's session. Raises ConnectionLoss if there is no session."""
        if self.session is None:
            raise ConnectionLoss

    async def get_async(self, path: str) -> tuple[bytes, None]:
        if self.told is None:
            raise NoNodeError
        assert path == "/zookeeper/config"
        return await asyncio.to_thread(self.told), None


class Clusters(dict[str, Container | ClusterContainer]):
    """The parts of ClusterService that probes need."""

    def __iter__(self) -> Any:
        return iter(list(self.values()))


class Watched:
    """A running service and everything that it has published."""

    def __init__(self, bus: Bus, clusters: Clusters, service: EnsembleService, held: list[str | None]) -> None:
        self.bus, self.clusters, self.service, self.held = bus, clusters, service, held
        self.samples: list[Sample] = []
        self.verdicts: list[Verdict] = []
        bus.PubSub.subscribe("Ensemble.sampled!", self._on_samples)
        bus.PubSub.subscribe("Ensemble.verdict!", self._on_verdict)

    def _on_samples(self, message: str, clusters: list[str], samples: list[Sample]) -> None:
        self.samples += [replace(sample, cluster=cluster) for cluster in clusters for sample in samples]

    def _on_verdict(self, message: str, cluster: str, view: EnsembleStatus) -> None:
        self.verdicts.append(view.verdict)

    def view(self, cluster: str = "c") -> EnsembleStatus:
        view = self.service.latest(cluster)
        assert view is not None
        return view

    async def verdict(self, fine: Callable[[Verdict], object], deadline_s: float = 20.0, cluster: str = "c") -> Verdict:
        """Wait for a matching verdict."""
        try:
            await until(lambda: fine(self.view(cluster).verdict), deadline_s)
        except AssertionError as error:
            said = "\n".join(verdict.sentence for verdict in self.verdicts)
            raise AssertionError(f"{error}; the verdicts were:\n{said}") from None
        return self.view(cluster).verdict


@asynccontextmanager
async def watched(*containers: Container | ClusterContainer) -> AsyncIterator[Watched]:
    bus = Bus("Ensemble.offline!")
    clusters = Clusters({one.name: one for one in containers})
    held: list[str | None] = []
    service = EnsembleService(
        bus, lambda: bus.config, clusters, lambda problem: held.append(problem and problem.reason)
    )
    probing = Watched(bus, clusters, service, held)
    await service.start()
    try:
        yield probing
    finally:
        watch = Stopwatch()
        await service.stop()
        assert watch.seconds < 3  # a full probe takes up to 4 s


def config_of(*servers: ZooKeeperServer, **more: Any) -> ClusterConfig:
    options = QUICK | {"admin": tuple(server.admin_url for server in servers)} | more
    return ClusterConfig("c", tuple(("127.0.0.1", server.client_port) for server in servers), **options)
