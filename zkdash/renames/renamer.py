"""Carry out renames: in the memory of every replica, and in the store by the active one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Protocol

from zkdash.access.service import AccessService
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.alerts.service import AlertService
from zkdash.apps.memory import ApplicationMemory
from zkdash.common import crashpoints
from zkdash.common.bus import Bus
from zkdash.common.clock import now_ms
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.retired_names import choose_retired_name, is_retired
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig
from zkdash.history import HistoryService
from zkdash.history.state_log import ServerStateLog
from zkdash.renames.live import begin_renames
from zkdash.renames.names import KnownName
from zkdash.renames.past import PastMover
from zkdash.renames.registry import NameRegistry
from zkdash.renames.versions import VersionKeeper
from zkdash.rules.engine import FiringRule, RuleEngine
from zkdash.status.recorder import OutageRecorder
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.store.rows import from_row
from zkdash.timeline.renames import Rename
from zkdash.timeline.service import EventService
from zkdash.timeline.topics import HISTORY_MOVED
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

L = get_logger(__name__)


class NamedThings(Protocol):
    """All that keeps something under a cluster's name."""

    config: Config
    store: Store
    clusters: ClusterService
    access: AccessService
    events: EventService
    alerts: AlertService
    rules: RuleEngine
    history: HistoryService
    server_states: ServerStateLog
    outage_recorder: OutageRecorder
    app_memory: ApplicationMemory

    def set_clusters(self, clusters: tuple[ClusterConfig, ...]) -> None: ...


class Renamer:
    """A rename is queued, begun and finished. Every coroutine raises StoreUnavailable, and can then be called again."""

    def __init__(
        self,
        bus: Bus,
        platform: NamedThings,
        names: NameRegistry,
        versions: VersionKeeper,
        on_begun: Callable[[], None],
    ) -> None:
        self._bus = bus
        self._platform = platform
        self._names = names
        self._versions = versions
        self._on_begun = on_begun
        self._log = platform.events.renames
        self._names_with_rule_states: set[str] = set()
        """The new names that got the states of their rules from memory, until their rename has begun."""
        self._begin_lock = asyncio.Lock()
        platform.events.before_writing.append(self.begin_pending)

    def rename_in_memory(self, clusters: Iterable[ClusterConfig]) -> None:
        platform = self._platform
        platform.app_memory.follow_renames(self._names.new_names)
        config_by_name = {cluster.name: cluster for cluster in clusters}
        for former_name, name in self._names.new_names.items():
            if platform.clusters.get(former_name) is None or platform.clusters.get(name) is not None:
                continue
            if name not in self._names.known:  # else the last event under that name may say that it's no longer watched
                platform.clusters.rename(former_name, config_by_name[name])
            for service in (platform.rules, platform.events, platform.history, platform.server_states):
                service.rename(former_name, name)
            self._names_with_rule_states.add(name)

    def retire_in_memory(self, name: str, retired_name: str) -> None:
        platform = self._platform
        if platform.clusters.get(name) is None:  # else this replica's configuration is behind
            platform.app_memory.follow_renames({name: retired_name})
            for service in (platform.events, platform.history, platform.server_states):
                service.rename(name, retired_name)

    def queue(self, names_in_use: Collection[str]) -> None:
        """Queue the renames of the running configuration that haven't been carried out."""
        last_renames = {rename.former_name: rename for rename in self._log.stored}
        for former_name, name in self._names.new_names.items():
            last = last_renames.get(former_name)
            was_used_again = former_name in self._names.known or former_name in names_in_use
            if last is None or (last.is_finished and was_used_again):
                self._log.pending.setdefault(former_name, name)
        if self._log.pending:
            self._platform.events.wake()

    async def begin_retirement(self, removed: KnownName) -> None:
        """Begin to move the rows of a removed cluster to a retired name."""
        await self._names.save([removed])
        if self._platform.clusters.get(removed.name) is not None:  # a reload has brought it back meanwhile
            return
        taken_names = {name for rename in self._log.stored for name in (rename.former_name, rename.name)}
        retired_name = choose_retired_name(removed.name, removed.removed_at or now_ms(), taken_names)
        self.retire_in_memory(removed.name, retired_name)
        self._log.pending[removed.name] = retired_name
        await self.begin_pending()

    async def begin_pending(self) -> None:
        """The event log calls this before it writes. Alerts aren't planned until then."""
        async with self._begin_lock:
            while new_names := dict(self._log.pending):
                try:
                    await self._begin(new_names)
                except StoreUnavailable:
                    raise
                except Exception:  # it must not hold up events; the next start tries again
                    L.exception("Failed to rename a cluster.", struct_data={"names": new_names})
                for former_name in new_names:
                    self._log.pending.pop(former_name, None)

    async def _begin(self, new_names: Mapping[str, str]) -> None:
        platform = self._platform
        changes = await platform.events.live_store.record(
            lambda connection: begin_renames(connection, new_names, self._names.known, now_ms())
        )
        crashpoints.crash_if_enabled("rename-begun")
        self._log.stored += changes.renames
        # The rules have forgotten a cluster that was removed before its new name was added.
        forgotten = [row for row in changes.conditions if row["cluster"] not in self._names_with_rule_states]
        self._names_with_rule_states -= set(new_names.values())
        platform.rules.load(from_row(FiringRule, row) for row in forgotten if not is_retired(row["cluster"]))
        platform.alerts.on_changed_by_other_replica(changes.incidents)
        self._bus.publish(ACCESS_CHANGED)  # other replicas extend their denials before most rows have moved
        self._on_begun()

    async def move_ongoing_records(self) -> None:
        """Until this is done, no outage of any cluster is recorded."""
        for rename in self._log.unfinished:
            if rename.number not in self._log.with_moved_records:
                await self._build_mover(rename).move_ongoing_records()
                self._log.with_moved_records.add(rename.number)
                self._platform.outage_recorder.wake()

    async def finish(self) -> None:
        """Move all remaining rows."""
        await self.begin_pending()
        for rename in self._log.unfinished:
            if self._platform.events.live_store.is_in_memory:
                raise StoreUnavailable("a history can't be moved while the database can't be written")
            await self.move_ongoing_records()
            if rename.is_retirement:
                await self._finish_retirement(rename)
            else:
                await self._finish_rename(rename)
            self._platform.alerts.on_changed_by_other_replica([])
            self._bus.publish(ACCESS_CHANGED)
            self.announce_moved_history()

    async def _finish_rename(self, rename: Rename) -> None:
        mover = self._build_mover(rename)
        if is_retired(rename.former_name):
            await mover.restore_references(self._names.known[rename.former_name])
        await mover.move_references()
        await self._platform.access.tokens.refresh()
        await mover.move_history()
        await self._names.mark_as_finished(rename)
        details = {"cluster": rename.name, "former_name": rename.former_name}
        L.log(NOTICE, "The cluster has the history of its former name now.", struct_data=details)

    async def _finish_retirement(self, rename: Rename) -> None:
        self._versions.rename(rename.former_name, rename.name)
        await self._versions.save(self._platform.config.store)
        mover = self._build_mover(rename)
        await mover.retire_references(self._names.known[rename.former_name])
        await mover.move_history()
        self.retire_in_memory(rename.former_name, rename.name)  # what was read from the store meanwhile
        await self._names.mark_as_finished(rename)
        details = {"cluster": rename.former_name, "retired_name": rename.name}
        L.log(NOTICE, "The history of a removed cluster has a retired name now.", struct_data=details)

    def _build_mover(self, rename: Rename) -> PastMover:
        return PastMover(self._platform.store, self._platform.history, self._platform.outage_recorder, rename)

    def announce_moved_history(self) -> None:
        self._bus.publish(HISTORY_MOVED)
        self._bus.publish(CLUSTERS_CHANGED)
