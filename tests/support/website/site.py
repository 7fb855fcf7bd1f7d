"""The whole platform with its features in one process. Only the network to ZooKeeper is left out."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, TypeVar

import pytest
from aiohttp import ClientWebSocketResponse, WSMsgType
from aiohttp.test_utils import TestClient, TestServer
from aiohttp.web import AppKey

from tests.support.deadlines import patience_s
from tests.support.fakes.bus import Bus
from tests.support.fakes.ensembles import Ensembles
from tests.support.services.stores import sqlite_store
from tests.support.services.workers import are_workers_resting
from tests.support.until import until
from zkdash.common.clock import now_ms
from zkdash.common.events import Observation, State
from zkdash.config import Config
from zkdash.config.access import AccessConfig
from zkdash.config.alerts import AlertConfig
from zkdash.config.clusters import ClusterConfig
from zkdash.config.rules import RulesConfig, default_rule_settings
from zkdash.config.store import StoreConfig
from zkdash.config.web import WebConfig
from zkdash.features import FEATURES
from zkdash.features.sessions.service import SessionService
from zkdash.platform import Platform
from zkdash.replicas.service import ReplicaService
from zkdash.store import Store
from zkdash.store.periods import FOREVER
from zkdash.timeline.cluster_log import ClusterLog
from zkdash.zookeeper.container import ClusterContainer
from zkdash.zookeeper.states import NOT_CHECKED, Connected, Dropped, Signal, Started
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

T = TypeVar("T")
SERVER = "zk1.example:2181"
QUIET_RULES = RulesConfig({"disk-use": default_rule_settings()["disk-use"]}, {})
"""The other rules are off, because they would fire in slow runs only. Forecasts need this one's limit."""
READS = pytest.mark.asyncio(loop_scope="module")
"""For tests that change nothing that others would notice: they share the site of their file, and its event loop."""


class Cluster(ClusterContainer):
    """The real container. Its client never connects: the test sends the signals, and says when time has passed.

    Reads raise ClusterUnavailable. To read znodes, see `watching.py`.
    """

    writes = NOT_CHECKED
    """Tests can set it, because no write checks run."""

    def __init__(self, bus: Bus, config: ClusterConfig) -> None:
        super().__init__(SimpleNamespace(App=bus, ProactorService=None), config)

    def is_connected(self) -> bool:
        return self.status.state is State.CONNECTED

    def _update_timers(self, signal: Signal) -> None:
        """Start no timers, which would end a session in slow runs only."""

    def _log_observation(self, observation: Observation) -> None:
        """Log nothing: benchmarks cause thousands of transitions."""

    def signal(self, signal: Signal) -> None:
        self._apply_signal(signal)

    def connect(self, session_id: int = 1) -> None:
        self.signal(Connected(session_id, SERVER))

    def drop(self, reason: str = "connection reset by peer") -> None:
        self.signal(Dropped(reason))

    def time_out(self) -> None:
        self._report_session_timeout()


class Clusters:
    """Replaces the ClusterService."""

    def __init__(self) -> None:
        self.all: dict[str, Cluster] = {}
        self.moments: dict[str, Any] = {}
        self._paths: list[str] = []
        self.on_paths_set: Callable[[], None] = lambda: None

    @property
    def paths(self) -> list[str]:
        """The clusters that are paths of one ensemble. Those that are watched count as if they had always been."""
        return self._paths

    @paths.setter
    def paths(self, names: list[str]) -> None:
        self._paths = names
        self.on_paths_set()

    def __iter__(self) -> Iterator[Cluster]:
        return iter(list(self.all.values()))

    def __len__(self) -> int:
        return len(self.all)

    async def stop(self) -> None:
        """Do nothing."""

    def names(self) -> list[str]:
        return list(self.all)

    def get(self, name: str) -> Cluster | None:
        return self.all.get(name) or self.moments.get(name)

    def remove(self, name: str) -> None:
        del self.all[name]
        self._paths = [path for path in self._paths if path != name]

    def rename(self, former_name: str, config: ClusterConfig) -> None:
        cluster = self.all[config.name] = self.all.pop(former_name)
        cluster.config, cluster.name, cluster.label = config, config.name, config.label or config.name

    def on_same_ensemble(self, name: str) -> list[str]:
        return self.paths if name in self.paths else [name]

    def count_sessions_on_ensemble(self, name: str) -> int:
        return 0


class Site:
    """A running site: its services, its bus with the messages that were heard, and a client for its pages."""

    def __init__(self, platform: Platform, client: TestClient[Any, Any]) -> None:
        self.platform = platform
        self.bus = platform.bus
        self.client = client
        platform.clusters.on_paths_set = self._rewrite_past_ensembles

    def _rewrite_past_ensembles(self) -> None:
        versions = []
        for version in self.platform.events.cluster_log.versions:
            servers = version.ensemble.partition(" ")[0]
            is_path = version.cluster in self.platform.clusters.paths
            ensemble = f"{servers} {'shared' if is_path else version.cluster}"
            versions.append(replace(version, ensemble=ensemble) if version.until == FOREVER else version)
        self.platform.events.cluster_log = ClusterLog(versions)

    def find(self, key: AppKey[T]) -> T:
        """Return what a feature provides under an AppKey."""
        return self.platform.site.app[key]

    def service(self, kind: type[T]) -> T:
        """Return a feature's service of this class."""
        services = self.platform.services
        (found,) = (each for each in (*services.in_every_replica, *services.in_active_replica) if type(each) is kind)
        return found

    def __getitem__(self, name: str) -> Cluster:
        cluster: Cluster = self.platform.clusters.all[name]
        return cluster

    def add(self, *configs: ClusterConfig) -> None:
        """Start watching a cluster, as a reload does."""
        for config in configs:
            self.platform.clusters.all[config.name] = Cluster(self.bus, config)
        for config in configs:
            self[config.name].signal(Started())
        self.bus.publish(CLUSTERS_CHANGED)

    def remove(self, name: str) -> None:
        """Stop watching a cluster, as a reload does."""
        self.platform.clusters.remove(name)
        self.bus.publish(CLUSTERS_CHANGED)

    async def recorded(self, count: int) -> None:
        """Wait until this many events are in the log."""
        await until(lambda: len(self.bus.heard["Event.recorded!"]) >= count, what=f"{count} events recorded")

    async def settled(self) -> None:
        """Wait until all that has happened lies in the past, and is in the log, the alerts, outages and history.

        It doesn't wait for receivers to respond.
        """
        began = now_ms()
        await until(lambda: are_workers_resting() and now_ms() > began, what="all workers to rest")
        if not self.platform.events.trouble:
            await self.platform.outage_recorder.update()  # by itself, it would review some outages much later
            await until(are_workers_resting, what="all workers to rest")

    async def text(self, path: str, status: int = 200, **options: Any) -> str:
        """Return a page's text, and check its status."""
        async with self.client.get(path, **options) as answer:
            text = await answer.text()
            assert answer.status == status, f"{path} answered {answer.status} instead of {status}:\n{text}"
            return text

    async def listen(self, *pages: str, **headers: str) -> Any:
        """Open a websocket for the live elements of these pages. Read it with `message` and `message_with`."""
        query = [("page", page) for page in pages]
        return await self.client.ws_connect("/live", params=query, headers=headers)


async def message(viewer: ClientWebSocketResponse) -> str:
    """Return the next message for a page that isn't a heartbeat. The first one has the present state."""
    while True:
        text = str(await viewer.receive_str(timeout=patience_s()))
        if not text.startswith("{"):
            return text


async def message_with(viewer: ClientWebSocketResponse, *texts: str) -> str:
    """Wait for a message for a page that contains all these texts, and return it."""
    async with asyncio.timeout(patience_s()):
        while True:
            received = await message(viewer)
            if all(text in received for text in texts):
                return received


async def close_code(viewer: ClientWebSocketResponse) -> int:
    """Skip all messages until zkdash closes the websocket, and return the code that it has sent."""
    async with asyncio.timeout(patience_s()):
        while (received := await viewer.receive()).type is WSMsgType.TEXT:
            pass
    assert received.type is WSMsgType.CLOSE
    return int(received.data)


class LoneHost:
    """The process of a replica without others."""

    config = Config((), WebConfig(), StoreConfig(""))
    offline_reason = recording_error = ""

    def get_cluster_state(self, _cluster: str) -> str:
        return State.CONNECTED

    async def become_active(self, alongside: bool) -> None:
        """Do nothing."""

    async def become_standby(self, in_time: bool) -> None:
        """Do nothing."""

    async def has_savable_memory(self) -> bool:
        return False

    async def forget_stored_observations(self) -> None:
        """Do nothing."""

    async def on_replicas_changed(self) -> None:
        """Do nothing."""


def lone_replica(store: Store) -> ReplicaService:
    """Return a ReplicaService without other replicas."""
    return ReplicaService(store, "here", LoneHost())


def config_of(name: str, **options: Any) -> ClusterConfig:
    return replace(ClusterConfig(name, (("zk1.example", 2181),)), **options)


def stop_polling(platform: Platform) -> None:
    """Let no service ask clusters by itself, so that a site only changes when its test wants that."""

    async def latest_applications(cluster, _max_age_s):
        return platform.apps.latest(cluster)

    platform.apps.refresh_if_older = latest_applications
    platform.apps.start_refresh_if_older = lambda _cluster, _max_age_s: False
    for service in (platform.apps, platform.app_rules, platform.znode_rules):
        service.background = tuple
    active = platform.services.in_active_replica
    active[:] = [service for service in active if not isinstance(service, SessionService)]


@asynccontextmanager
async def running_site(
    folder: Path,
    *names: str,
    web: WebConfig | None = None,
    access: AccessConfig | None = None,
    routes: tuple[AlertConfig, ...] = (),
    features: tuple[str, ...] = FEATURES,
    store_url: str = "",
) -> AsyncIterator[Site]:
    """Run a site that watches clusters with these names, all of them connected."""
    config = Config(
        clusters=(),
        web=web or WebConfig(),
        store=StoreConfig(store_url or sqlite_store(folder)),
        access=access or AccessConfig(),
        alerts=routes,
        rules=QUIET_RULES,
    )
    bus = Bus("Event.recorded!", "Delivery.changed!")
    platform = Platform(bus, config, Clusters(), ensemble_type=Ensembles, features=features)
    stop_polling(platform)
    client = TestClient(TestServer(platform.site.app))
    site = Site(platform, client)
    try:
        await platform.start()
        await client.start_server()
        site.add(*(config_of(name) for name in names))
        for name in names:
            site[name].connect()
        await site.recorded(2 * len(names))
        yield site
    finally:
        await client.close()
        await platform.stop()
