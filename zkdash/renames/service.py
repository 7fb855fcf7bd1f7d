"""Decide when a rename begins and ends, and when a cluster with a reused name may be watched."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace

from zkdash.access.topics import ACCESS_CHANGED
from zkdash.alerts.topics import SILENCE_CHANGED
from zkdash.common import StartError
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import later
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig
from zkdash.config.topics import CONFIG_NOTICES_CHANGED
from zkdash.renames.advisor import RenameAdvisor
from zkdash.renames.kubernetes import pass_names_to_discovery
from zkdash.renames.names import find_refused_names
from zkdash.renames.registry import NameRegistry
from zkdash.renames.renamer import NamedThings, Renamer
from zkdash.renames.reuse import Addresses, find_reused_names, note_removed_clusters
from zkdash.renames.versions import VersionKeeper
from zkdash.store import renames as queries
from zkdash.store.errors import StoreUnavailable
from zkdash.store.workers import MAX_WAIT_S, STORE_RETRY_DELAY_S, Worker
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

L = get_logger(__name__)


class RenameService(Service):
    """Every replica renames what it has in memory. The active one also renames what is stored."""

    def __init__(self, bus: Bus, platform: NamedThings) -> None:
        self.waiting: list[ClusterConfig] = []
        """The running configuration leaves these out, because their names still have the rows of other clusters."""
        self._configured = platform.config.clusters
        """Including those that are waiting."""
        self._bus = bus
        self._platform = platform
        self._store = platform.store
        self._log = platform.events.renames
        self._is_active = False
        self._noted_addresses: Addresses | None = None
        self._lock = asyncio.Lock()
        """Held by the active replica while it moves rows, or reads or saves all known names."""
        self._worker = Worker("move the history of a renamed cluster", self._synchronize, later)
        self._urgent_worker = Worker("record a removed or renamed cluster", self._take_urgent_steps, later)
        """For what must not wait for the rest of an earlier rename."""
        self._names = NameRegistry(self._store, self._log)
        self._versions = VersionKeeper(platform.events, self._store)
        self._renamer = Renamer(bus, platform, self._names, self._versions, on_begun=self._wake_workers)
        self.advisor = RenameAdvisor(bus, self._store, self._log)

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)
        yield ACCESS_CHANGED.subscriber(self._bus, self._on_change)  # which the active replica relays after a rename
        yield SILENCE_CHANGED.subscriber(self._bus, self._on_change)

    def _on_clusters_changed(self, _message: str) -> None:
        self._note_versions()
        self._wake_workers()

    def _on_change(self, _message: str) -> None:
        self._worker.wake()

    def _wake_workers(self) -> None:
        self._urgent_worker.wake()
        self._worker.wake()

    def get_current_name(self, name: str) -> str:
        """Return the new name for a former one, and any other name as it is."""
        return self._names.new_names.get(name, name)

    async def start(self) -> None:
        """Raises StartError."""
        config = self._platform.config
        self._configured = config.clusters
        try:
            self._adopt(await self._read_names())
            self._platform.set_clusters(config.clusters)
            await self._note_reused_names(config)
        except StoreUnavailable as error:
            raise StartError(f"can't read the names of the clusters: {error}") from error
        await super().start()
        self._worker.start()
        self._urgent_worker.start()

    async def stop(self) -> None:
        await super().stop()
        await asyncio.gather(self._worker.cancel(), self._urgent_worker.stop())

    async def _read_names(self) -> queries.StoredNames:
        former_names = [name for cluster in self._configured for name in cluster.former_names]
        return await self._store.read(queries.read_names, former_names)

    def _adopt(self, stored: queries.StoredNames) -> None:
        finished = self._names.adopt(stored)
        pass_names_to_discovery(replace(self._platform.config, clusters=self._configured), self._names.known.values())
        self._versions.adopt(stored.versions)
        for rename in finished:
            if rename.is_retirement:
                self._renamer.retire_in_memory(rename.former_name, rename.name)

    def _note_versions(self) -> None:
        platform = self._platform
        self._versions.follow(platform.clusters, platform.config, self._names.new_names, self._names.known, now_ms())

    # A new configuration, or another active replica

    async def prepare(self, config: Config) -> None:
        """Call this before a reload. Raises StoreUnavailable if a name can't be used again yet."""
        if not self._is_active and {each.name for each in config.clusters} != set(self._platform.clusters.names()):
            with suppress(StoreUnavailable):
                await self._follow_active_replica()
        await self._note_reused_names(config)
        if self._is_active and (urgent := self._list_unable_to_wait(config.clusters)):
            async with self._lock:
                await self._free_names(urgent)

    def leave_out_waiting(self, config: Config) -> Config:
        """Return what can run of a new configuration. The other clusters follow as soon as their names are free."""
        self._configured = config.clusters
        waiting = self._find_waiting(config.clusters)
        if waiting != self.waiting:
            self.waiting = waiting
            self._bus.publish(CONFIG_NOTICES_CHANGED)
            for cluster in waiting:
                message = "A cluster will be monitored once the history of the last one with its name has been moved."
                L.log(NOTICE, message, struct_data={"cluster": cluster.name})
        self._restrict_access()
        if not waiting:
            return config
        return replace(config, clusters=tuple(cluster for cluster in config.clusters if cluster not in waiting))

    def apply(self, config: Config) -> None:
        """Call this for a reload, right before the clusters are changed."""
        watched_names = self._platform.clusters.names()
        self._rename_in_memory(config)
        if self._is_active:
            self._renamer.queue(watched_names)

    def _rename_in_memory(self, config: Config) -> None:
        self.advisor.warn_of_ineffective_lines(config, self._names.known)
        self._names.follow(config.clusters)
        self._renamer.rename_in_memory(config.clusters)

    async def become_active(self) -> None:
        """Begin the renames that the previous replica hasn't, before anything is recorded. Raises StartError."""
        try:
            async with self._lock:
                stored = await self._read_names()
                self._adopt_as_standby(stored)
                self._is_active = True
                if urgent := self._list_unable_to_wait(self._configured):
                    await self._free_names(urgent)
                self._rename_in_memory(self._platform.config)
                self._note_versions()
                self._renamer.queue(stored.former_names_with_events)
                await self._renamer.begin_pending()
                await self._begin_retirements(self.waiting)
        except StoreUnavailable as error:
            self.become_standby()
            raise StartError(f"can't read the names of the clusters, or rename them: {error}") from error
        self._worker.wake()

    def become_standby(self) -> None:
        self._is_active = False
        self._log.pending.clear()
        self._log.with_moved_records.clear()
        self._noted_addresses = None

    # Reused names

    def _find_waiting(self, clusters: Iterable[ClusterConfig]) -> list[ClusterConfig]:
        recorded_names = set(self._platform.clusters.names() if self._is_active else ())
        return [each for each in clusters if each.name not in recorded_names and self._names.find_predecessor(each)]

    def _list_unable_to_wait(self, clusters: Sequence[ClusterConfig]) -> list[ClusterConfig]:
        """Return the clusters whose names aren't free, and which may have open alerts under another name."""
        waiting = self._find_waiting(clusters)
        renamed = [each for each in waiting if each.former_names]
        rolled_back = [each for each in clusters if each not in waiting and self._log.is_leaving(each.name)]
        return renamed + rolled_back

    async def _free_names(self, clusters: Sequence[ClusterConfig]) -> None:
        await self._renamer.finish()  # an earlier rename may change who has had these names
        await self._begin_retirements(clusters)
        await self._renamer.finish()
        self._update_waiting()

    async def _begin_retirements(self, clusters: Iterable[ClusterConfig]) -> None:
        for cluster in clusters:
            name = cluster.name
            is_in_use = self._platform.clusters.get(name) is not None  # a reload may have come in between
            is_moving = self._log.is_leaving(name) or name in self._log.moving_names
            if not is_in_use and not is_moving and (predecessor := self._names.find_predecessor(cluster)):
                await self._renamer.begin_retirement(predecessor)

    def _update_waiting(self) -> None:
        if self._find_waiting(self._configured) != self.waiting:
            self._platform.set_clusters(self._configured)

    async def _note_reused_names(self, config: Config) -> None:
        """Links and tokens must know of a removal before another cluster has the name. Raises StoreUnavailable."""
        added = [cluster for cluster in config.clusters if self._platform.clusters.get(cluster.name) is None]
        if reused := find_reused_names(added, self._names.last_known):
            await self._note_removed_clusters(self._names.collect_addresses(self._platform.config, reused))

    async def _note_removed_clusters(self, addresses: Addresses) -> None:
        has_changed = await note_removed_clusters(self._store, addresses)
        await self._platform.access.tokens.refresh()  # another replica may have noted it first
        self._noted_addresses = addresses
        if has_changed:
            self._bus.publish(ACCESS_CHANGED)

    # In the background

    async def _synchronize(self) -> float:
        """Returns the seconds until the next run."""
        if not self._is_active:
            await self._follow_active_replica()
        else:
            async with self._lock:
                if self._log.pending or self._platform.events.live_store.is_in_memory:
                    return STORE_RETRY_DELAY_S
                await self._update_store()
        self._restrict_access()
        await self.advisor.update(self._platform.config, self._names.known)
        return STORE_RETRY_DELAY_S if self.waiting else MAX_WAIT_S

    async def _take_urgent_steps(self) -> float:
        if self._is_active and not self._platform.events.live_store.is_in_memory:
            await self._names.save_removals(self._platform.config)
            await self._renamer.move_ongoing_records()
        return MAX_WAIT_S

    async def _update_store(self) -> None:
        platform = self._platform
        await self._versions.save(platform.config.store)
        await self._free_names(self.waiting)
        addresses = self._names.collect_addresses(platform.config)
        if addresses != self._noted_addresses and platform.config.kubernetes.is_known:
            await self._note_removed_clusters(addresses)
        await self._names.save_configured(platform.config)

    async def _follow_active_replica(self) -> None:
        if self._store.is_sqlite or self._store.is_unavailable:
            return
        stored = await self._read_names()
        if not self._is_active:  # else it knows better by now
            self._adopt_as_standby(stored)
            self._note_versions()

    def _adopt_as_standby(self, stored: queries.StoredNames) -> None:
        previous = self._log.stored
        self._adopt(stored)
        if self._log.stored != previous:
            self._renamer.announce_moved_history()
        self._update_waiting()

    def _restrict_access(self) -> None:
        """Keep grants and denials from being misread where the configuration and the stored rows disagree."""
        configured = {cluster.name for cluster in self._configured}
        name_by_later_name = {
            later_name: rename.former_name
            for later_name in {rename.name for rename in self._log.stored if not rename.is_retirement} - configured
            for rename in self._log.list_renames_of(later_name)
            if rename.former_name in configured
        }
        sealed_names = {each.name for each in self.waiting}.union(
            find_refused_names(self._configured, self._names.known)
        )
        self._platform.access.restrict_names(dict(sorted(name_by_later_name.items())), frozenset(sealed_names))
