"""Decide when a rename begins and ends, suggest those that the configuration may lack, and notice reused names."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Protocol

from zkdash.access.service import AccessService
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.alerts.service import AlertService
from zkdash.alerts.topics import SILENCE_CHANGED
from zkdash.apps.memory import ApplicationMemory
from zkdash.common import StartError, crashpoints
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.services import Service
from zkdash.common.spans import DAY_MS
from zkdash.common.tasks import later
from zkdash.config import Config
from zkdash.config.topics import CONFIG_NOTICES_CHANGED
from zkdash.history import HistoryService
from zkdash.history.state_log import ServerStateLog
from zkdash.renames.kubernetes import pass_names_to_discovery
from zkdash.renames.live import begin_renames
from zkdash.renames.names import KnownName, find_new_names, may_take_over, suggest_former_names, update_known_names
from zkdash.renames.notices import read_notices
from zkdash.renames.past import PastMover
from zkdash.renames.reuse import Addresses, Removals, find_reused_names, note_removed_clusters, remove_from_silences
from zkdash.renames.versions import VersionKeeper
from zkdash.rules.engine import FiringRule, RuleEngine
from zkdash.status.recorder import OutageRecorder
from zkdash.store import Store
from zkdash.store import renames as queries
from zkdash.store.errors import StoreUnavailable
from zkdash.store.rows import from_row, to_row
from zkdash.store.workers import MAX_WAIT_S, STORE_RETRY_DELAY_S, Worker
from zkdash.timeline.renames import Rename, RenameNotice
from zkdash.timeline.service import EventService
from zkdash.timeline.topics import HISTORY_MOVED
from zkdash.zookeeper.addresses import format_address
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


class RenameService(Service):
    """Every replica renames what it has in memory. The active one also renames what is stored."""

    def __init__(self, bus: Bus, platform: NamedThings) -> None:
        self.suggestions: Mapping[str, tuple[str, ...]] = {}
        """The value that `former_name` should probably have, by the name of the cluster."""
        self.notices: list[RenameNotice] = []
        self._bus = bus
        self._platform = platform
        self._store = platform.store
        self._log = platform.events.renames
        self._is_active = False
        self._known: dict[str, KnownName] = {}
        self._new_names: dict[str, str] = {}
        self._names_with_rule_states: set[str] = set()
        """The new names that got the states of their rules from memory, until their rename has begun."""
        self._removals = Removals()
        self._versions = VersionKeeper(platform.events, platform.store)
        self._noted_addresses: Addresses | None = None
        self._names_to_unsilence: dict[str, int] = {}
        """The reused names that stored silences may still have, with the time of their removal."""
        self._lock = asyncio.Lock()
        """Held by the active replica while it moves rows, or reads or changes the known names."""
        self._worker = Worker("move the history of a renamed cluster", self._synchronize, later)
        platform.events.before_writing.append(self._begin_pending)

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)
        yield ACCESS_CHANGED.subscriber(self._bus, self._on_change)  # which the active replica relays after a rename
        yield SILENCE_CHANGED.subscriber(self._bus, self._on_change)

    def _on_clusters_changed(self, _message: str) -> None:
        self._note_versions()
        self._worker.wake()

    def _on_change(self, _message: str) -> None:
        self._worker.wake()

    def get_current_name(self, name: str) -> str:
        """Return the new name for a former one, and any other name as it is."""
        return self._new_names.get(name, name)

    async def start(self) -> None:
        """Raises StartError."""
        try:
            self._adopt(await self._read_names())
            self._rename_in_memory(self._platform.config)
            await self._prepare_for_reuse(self._platform.config)
        except StoreUnavailable as error:
            raise StartError(f"can't read the names of the clusters: {error}") from error
        self._removals.follow(self._platform.config.clusters, now_ms())
        self._extend_denials()
        await super().start()
        self._worker.start()

    async def stop(self) -> None:
        await super().stop()
        await self._worker.cancel()

    async def _read_names(self) -> queries.StoredNames:
        former_names = [name for cluster in self._platform.config.clusters for name in cluster.former_names]
        return await self._store.read(queries.read_names, former_names)

    def _adopt(self, stored: queries.StoredNames) -> None:
        self._log.stored = [from_row(Rename, row) for row in stored.renames]
        self._known = {row["name"]: from_row(KnownName, row) for row in stored.names}
        pass_names_to_discovery(self._platform.config, self._known.values())
        self._versions.adopt(stored.versions)

    def _note_versions(self) -> None:
        self._versions.follow(self._platform.clusters, self._platform.config, self._new_names, self._known, now_ms())

    # A new configuration, or another active replica

    async def prepare(self, config: Config) -> None:
        """Call this before a reload. Raises StoreUnavailable if a name can't be used again yet."""
        if not self._is_active:
            if {cluster.name for cluster in config.clusters} != set(self._platform.clusters.names()):
                with suppress(StoreUnavailable):
                    await self._follow_active_replica()
        elif self._reuses_moving_name(config):
            if not self._may_finish:
                raise StoreUnavailable("a former name is used again, but its history hasn't been moved yet")
            async with self._lock:
                await self._finish_renames()
        await self._prepare_for_reuse(config)

    def apply(self, config: Config) -> None:
        """Call this for a reload, right before the clusters are changed."""
        watched_names = self._platform.clusters.names()
        self._rename_in_memory(config)
        if self._is_active:
            self._queue_renames(watched_names)
        self._removals.follow(config.clusters, now_ms())

    async def become_active(self) -> None:
        """Begin the renames that the previous replica hasn't, before anything is recorded. Raises StartError."""
        try:
            async with self._lock:
                stored = await self._read_names()
                self._adopt(stored)
                self._is_active = True
                if self._reuses_moving_name(self._platform.config):
                    await self._finish_renames()
                self._rename_in_memory(self._platform.config)
                self._note_versions()
                self._queue_renames(stored.former_names_with_events)
                await self._begin_pending()
        except StoreUnavailable as error:
            self.become_standby()
            raise StartError(f"can't read the names of the clusters, or rename them: {error}") from error
        self._worker.wake()

    def become_standby(self) -> None:
        self._is_active = False
        self._log.pending.clear()
        self._names_to_unsilence.clear()
        self._noted_addresses = None

    @property
    def _may_finish(self) -> bool:
        has_pending_work = self._log.pending or self._names_to_unsilence
        return not has_pending_work and not self._platform.events.live_store.is_in_memory

    def _reuses_moving_name(self, config: Config) -> bool:
        """Return whether a cluster would get the rows of another one, which are still under its former name."""
        former_names = {*self._log.pending, *(rename.former_name for rename in self._log.unfinished)}
        return any(cluster.name in former_names for cluster in config.clusters)

    def _rename_in_memory(self, config: Config) -> None:
        platform = self._platform
        self._new_names = find_new_names(config.clusters, self._known, self._log)
        for cluster in config.clusters:
            for former_name in cluster.former_names:
                if former_name in self._known and not may_take_over(cluster, former_name, self._known):
                    L.warning(
                        "An included file can't give a cluster the history of one with other servers or another path.",
                        struct_data={"cluster": cluster.name, "former_name": former_name},
                    )

        platform.app_memory.follow_renames()
        config_by_name = {cluster.name: cluster for cluster in config.clusters}
        for former_name, name in self._new_names.items():
            if platform.clusters.get(former_name) is None or platform.clusters.get(name) is not None:
                continue
            if name not in self._known:  # else the last event under that name may say that it's no longer watched
                platform.clusters.rename(former_name, config_by_name[name])
            for service in (platform.rules, platform.events, platform.history, platform.server_states):
                service.rename(former_name, name)
            self._names_with_rule_states.add(name)

    def _queue_renames(self, names_in_use: Collection[str]) -> None:
        last_renames = {rename.former_name: rename for rename in self._log.stored}
        for former_name, name in self._new_names.items():
            last = last_renames.get(former_name)
            was_used_again = former_name in self._known or former_name in names_in_use
            if last is None or (last.is_finished and was_used_again):
                self._log.pending.setdefault(former_name, name)
        self._names_to_unsilence |= find_reused_names(self._platform.config.clusters, self._last_known)
        if self._log.pending or self._names_to_unsilence:
            self._platform.events.wake()

    async def _begin_pending(self) -> None:
        """The event log calls this before it writes. Alerts aren't planned until then. Raises StoreUnavailable."""
        await self._unsilence_reused_names()
        while new_names := dict(self._log.pending):
            try:
                await self._begin(new_names)
            except StoreUnavailable:
                raise
            except Exception:  # it must not hold up events; the next start tries again
                L.exception("Failed to rename a cluster.", struct_data={"names": new_names})
            for former_name in new_names:
                self._log.pending.pop(former_name, None)
            self._worker.wake()

    async def _begin(self, new_names: Mapping[str, str]) -> None:
        platform = self._platform
        changes = await platform.events.live_store.record(
            lambda connection: begin_renames(connection, new_names, self._known, now_ms())
        )
        crashpoints.crash_if_enabled("rename-begun")
        self._log.stored += changes.renames
        # The rules have forgotten a cluster that was removed before its new name was added.
        forgotten = [row for row in changes.conditions if row["cluster"] not in self._names_with_rule_states]
        self._names_with_rule_states -= set(new_names.values())
        platform.rules.load(from_row(FiringRule, row) for row in forgotten)
        platform.alerts.on_changed_by_other_replica(changes.incidents)
        self._bus.publish(ACCESS_CHANGED)  # other replicas extend their denials before most rows have moved

    # Removed clusters, and their names

    @property
    def _last_known(self) -> dict[str, KnownName]:
        return self._known | self._removals.by_name

    async def _prepare_for_reuse(self, config: Config) -> None:
        """Links and tokens must know of a removal before another cluster has the name. Raises StoreUnavailable."""
        added = [cluster for cluster in config.clusters if self._platform.clusters.get(cluster.name) is None]
        if reused := find_reused_names(added, self._last_known):
            await self._note_removed_clusters(self._collect_addresses(reused))

    def _collect_addresses(self, reused_names: Collection[str] = ()) -> Addresses:
        config = self._platform.config
        last = {name: entry.address for name, entry in self._last_known.items()}
        present = {cluster.name: format_address(cluster) for cluster in config.clusters}
        present |= {former_name: present[name] for former_name, name in self._new_names.items() if name in present}
        for name, entry in self._last_known.items():
            if entry.removed_at is None and config.kubernetes.may_have(name):
                present.setdefault(name, entry.address)
        return Addresses({name: address for name, address in present.items() if name not in reused_names}, last)

    async def _note_removed_clusters(self, addresses: Addresses) -> None:
        has_changed = await note_removed_clusters(self._store, addresses)
        await self._platform.access.tokens.refresh()  # another replica may have noted it first
        self._noted_addresses = addresses
        if has_changed:
            self._bus.publish(ACCESS_CHANGED)

    async def _unsilence_reused_names(self) -> None:
        while reused := dict(self._names_to_unsilence):
            try:
                await self._platform.events.live_store.record(
                    partial(remove_from_silences, reused=reused, now=now_ms())
                )
            except StoreUnavailable:
                raise
            except Exception:  # it must not hold up events
                L.exception("Failed to end the silences of a removed cluster.", struct_data={"names": list(reused)})
            self._names_to_unsilence = dict(self._names_to_unsilence.items() - reused.items())
            self._platform.alerts.on_changed_by_other_replica([])

    # In the background

    async def _synchronize(self) -> float:
        """Returns the seconds until the next run."""
        if not self._is_active:
            await self._follow_active_replica()
        else:
            async with self._lock:
                if not self._may_finish:
                    return STORE_RETRY_DELAY_S
                await self._save_versions()
                await self._finish_renames()
                addresses = self._collect_addresses()
                if addresses != self._noted_addresses and self._platform.config.kubernetes.is_known:
                    await self._note_removed_clusters(addresses)
                await self._save_known_names()
        self._extend_denials()
        self._update_suggestions()
        await self._update_notices()
        return MAX_WAIT_S

    async def _follow_active_replica(self) -> None:
        if self._store.is_sqlite or self._store.is_unavailable:
            return
        previous = self._log.stored
        stored = await self._read_names()
        if not self._is_active:  # else it knows better by now
            self._adopt(stored)
            self._note_versions()
            if self._log.stored != previous:
                self._announce_moved_history()

    async def _finish_renames(self) -> None:
        platform = self._platform
        for rename in self._log.unfinished:
            mover = PastMover(self._store, platform.history, platform.outage_recorder, rename)
            await mover.move_references()
            await platform.access.tokens.refresh()
            await mover.move_history()
            await self._mark_as_finished(rename)

            details = {"cluster": rename.name, "former_name": rename.former_name}
            L.log(NOTICE, "The cluster has the history of its former name now.", struct_data=details)
            platform.alerts.on_changed_by_other_replica([])
            self._bus.publish(ACCESS_CHANGED)
            self._announce_moved_history()

    async def _mark_as_finished(self, rename: Rename) -> None:
        known = dict(self._known)
        former = known.pop(rename.former_name, None)
        if former is not None and not rename.is_late:
            known[rename.name] = replace(former, name=rename.name, removed_at=None)

        async with self._store.begin_recording() as connection:
            await queries.finish(connection, rename.number, rename.former_name)
            rows = [to_row(known[rename.name])] if rename.name in known else []
            await queries.save_names(connection, rows, [rename.former_name])
        self._known = known
        self._log.stored = [replace(each, is_finished=True) if each == rename else each for each in self._log.stored]

    def _announce_moved_history(self) -> None:
        self._bus.publish(HISTORY_MOVED)
        self._bus.publish(CLUSTERS_CHANGED)

    async def _save_versions(self) -> None:
        config = self._platform.config.store
        kept_days = max(config.keep_events_days, config.keep_deliveries_days)  # an alert stays with its deliveries
        await self._versions.save(forget_before=now_ms() - kept_days * DAY_MS)

    async def _save_known_names(self) -> None:
        config = self._platform.config
        if self._log.moving_names or not config.kubernetes.is_known:
            return
        now = now_ms()
        known = update_known_names(self._known, config.clusters, now, now - config.store.keep_events_days * DAY_MS)
        missing_names = self._known.keys() - {cluster.name for cluster in config.clusters}
        known |= {name: self._known[name] for name in missing_names if config.kubernetes.may_have(name)}
        if known != self._known:
            rows = [to_row(entry) for name, entry in known.items() if entry != self._known.get(name)]
            await self._store.write(queries.save_names, rows, self._known.keys() - known.keys())
            self._known = known

    def _extend_denials(self) -> None:
        """A replica that lacks the new configuration shows the moved rows, too."""
        configured = {cluster.name for cluster in self._platform.config.clusters}
        name_by_later_name = {
            later_name: rename.former_name
            for later_name in {rename.name for rename in self._log.stored} - configured
            for rename in self._log.list_renames_of(later_name)
            if rename.former_name in configured
        }
        self._platform.access.deny_later_names(dict(sorted(name_by_later_name.items())))

    async def _update_notices(self) -> None:
        clusters = [cluster.identity for cluster in self._platform.config.clusters]
        notices = await read_notices(self._store, clusters, self._log, now_ms())
        if notices == self.notices:
            return
        for notice in set(notices).difference(self.notices):
            details = {notice.kind: notice.id, "owner": notice.owner, "cluster": notice.cluster}
            if notice.is_widened:
                L.warning(
                    "A rename by zkdash 1.4 may have added a cluster by mistake. See /about.", struct_data=details
                )
            else:
                L.log(NOTICE, "A pattern no longer includes a renamed cluster.", struct_data=details)
        self.notices = notices
        self._bus.publish(CONFIG_NOTICES_CHANGED)

    def _update_suggestions(self) -> None:
        suggestions = suggest_former_names(self._platform.config.clusters, self._known, now_ms())
        for name in self._platform.config.kubernetes_names:
            suggestions.pop(name, None)  # it has no section
        if suggestions == self.suggestions:
            return
        for name, former_names in suggestions.items() - self.suggestions.items():
            L.warning(
                "A cluster seems to have been renamed. To keep its history, add this line to its section.",
                struct_data={"cluster": name, "line": f"former_name = {', '.join(former_names)}"},
            )
        self.suggestions = suggestions
        self._bus.publish(CONFIG_NOTICES_CHANGED)
