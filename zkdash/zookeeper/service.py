"""The containers of all watched clusters, and temporary connections to a single cluster."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Hashable, Iterator, Sequence
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import asab

from zkdash.common.bus import Bus
from zkdash.common.priority import TimeSlicedQueue
from zkdash.common.tasks import add_task
from zkdash.config.clusters import ClusterConfig, group_by_ensemble
from zkdash.zookeeper import ClusterUnavailable
from zkdash.zookeeper.asab_types import ZooKeeperService
from zkdash.zookeeper.container import ClusterContainer
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

_DEFAULT_SESSION_COUNT = 2
"""Assumed for a cluster that was removed."""


class ClusterService(ZooKeeperService):
    """One ClusterContainer for each configured cluster, in the order of the configuration.

    It's asab's ZooKeeperService, so `app.get_service("asab.ZooKeeperService").Containers` contains them as well.
    """

    def __init__(self, app: asab.Application) -> None:
        super().__init__(app, "asab.ZooKeeperService")
        self._bus = Bus(app.PubSub)
        self._container_by_name: dict[str, ClusterContainer] = {}
        self._names_on_same_ensemble: dict[str, list[str]] = {}
        """For each cluster, the names of all clusters on the same ensemble, including itself."""
        self.moments: dict[str, ClusterContainer] = {}
        """The past moments that are open. `get` finds them by name, but they aren't listed, counted or watched."""
        self._work_queue = TimeSlicedQueue()
        self._closing_tasks: set[asyncio.Task[None]] = set()

    def __iter__(self) -> Iterator[ClusterContainer]:
        return iter(list(self._container_by_name.values()))

    def __len__(self) -> int:
        return len(self._container_by_name)

    def names(self) -> list[str]:
        return list(self._container_by_name)

    def get(self, name: str) -> ClusterContainer | None:
        return self._container_by_name.get(name) or self.moments.get(name)

    def on_same_ensemble(self, name: str) -> Sequence[str]:
        """Return the names of all clusters on the same ensemble as this one, in the order of the configuration."""
        return self._names_on_same_ensemble.get(name) or (name,)

    def apply(self, configs: tuple[ClusterConfig, ...]) -> None:
        """Start and stop containers so that exactly these clusters are watched. Unchanged clusters stay connected."""
        previous_by_name = self._container_by_name
        container_by_name = {}
        added = []
        has_new_label = False
        for config in configs:
            container = previous_by_name.get(config.name)
            if container is not None:
                container.apply_if_only_credentials_changed(config)
                has_new_label |= container.apply_if_only_label_changed(config)
            if container is None or container.config != config:
                container = ClusterContainer(self, config, self._work_queue)
                added.append(container)
            container_by_name[config.name] = container

        for name, container in previous_by_name.items():
            if container_by_name.get(name) is not container:
                self._close(container)

        self._container_by_name = container_by_name
        self.Containers = list(container_by_name.values())
        self._names_on_same_ensemble = group_by_ensemble(container.config for container in container_by_name.values())
        self._share_write_checks()
        for container in added:
            container.start()

        if added or has_new_label or list(previous_by_name) != list(container_by_name):
            self._bus.publish(CLUSTERS_CHANGED)

    def rename(self, former_name: str, config: ClusterConfig) -> None:
        """Give a watched cluster the name in this configuration, and keep its session. `apply` must follow at once."""
        container = self._container_by_name.pop(former_name)
        container.config = replace(container.config, name=config.name, section=config.section)
        container.name = config.name
        container.label = container.config.label or config.name
        self._container_by_name[config.name] = container

    def count_sessions_on_ensemble(self, name: str) -> int:
        """Count the lasting sessions of this process on a cluster's servers: one for each path and each sync check."""
        if name not in self._container_by_name:
            return _DEFAULT_SESSION_COUNT
        paths = [self._container_by_name[path] for path in self.on_same_ensemble(name)]
        sync_checks = {path.clusters_sharing_write_checks[0].name for path in paths if path.config.sync_every_s}
        return len(paths) + len(sync_checks)

    def _share_write_checks(self) -> None:
        """Let clusters share their write checks if each of them would run the same ones."""
        group_by_settings: dict[Hashable, list[ClusterContainer]] = {}
        for container in self._container_by_name.values():
            config = container.config
            check_settings = (config.ensemble, config.auth, config.sasl, config.sync_every_s, config.commit_every_s)
            group = group_by_settings.setdefault(check_settings, [])
            group.append(container)
            container.clusters_sharing_write_checks = group

    async def finalize(self, app: asab.Application) -> None:
        """Do nothing: ZkDashApplication.finalize() stops the clusters at the right time."""

    async def stop(self) -> None:
        """Stop watching all clusters, and close every session at the same time."""
        for container in self._container_by_name.values():
            self._close(container)
        self.Containers = []
        if self._closing_tasks:
            await asyncio.gather(*self._closing_tasks, return_exceptions=True)

    def _close(self, container: ClusterContainer) -> None:
        container.stop_watching()
        add_task(self._closing_tasks, container._stop())


TEMPORARY_CONNECT_TIMEOUT_S = 15.0
TEMPORARY_READ_TIMEOUT_S = 5.0
"""How long a server may be silent on a temporary connection. It's longer than for pages, which must load quickly."""


@contextlib.asynccontextmanager
async def temporary_container(
    config: ClusterConfig, timeout_s: float = TEMPORARY_CONNECT_TIMEOUT_S
) -> AsyncIterator[ClusterContainer]:
    """Connect to a cluster, and disconnect on exit. Raises ClusterUnavailable if connecting exceeds `timeout_s`."""
    state_changed = asyncio.Event()
    bus = SimpleNamespace(publish=lambda *_: state_changed.set())
    service: Any = SimpleNamespace(App=SimpleNamespace(PubSub=bus), ProactorService=None)
    container = ClusterContainer(service, config)
    container.read_timeout_s = TEMPORARY_READ_TIMEOUT_S

    container.start()
    try:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while not container.is_connected():
                    state_changed.clear()
                    await state_changed.wait()

        if not container.is_connected():
            status = container.status
            raise ClusterUnavailable(
                cluster=container.name,
                state=status.state,
                since=status.since,
                reason=status.reason,
                diagnosis=status.diagnosis,
            )
        yield container
    finally:
        await container._stop()
