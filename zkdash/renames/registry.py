"""Which cluster has had which name, in memory and in the store."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from zkdash.common.clock import now_ms
from zkdash.common.retired_names import is_retired
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig
from zkdash.renames.names import KnownName, find_new_names, update_known_names
from zkdash.renames.reuse import Addresses
from zkdash.store import Store
from zkdash.store import renames as queries
from zkdash.store.rows import from_row, to_row
from zkdash.timeline.renames import Rename, RenameLog
from zkdash.zookeeper.addresses import format_address


class NameRegistry:
    """Only the active replica saves. Every coroutine raises StoreUnavailable."""

    def __init__(self, store: Store, log: RenameLog) -> None:
        self.known: dict[str, KnownName] = {}
        """As they are stored."""
        self.new_names: dict[str, str] = {}
        """By former name, as the running configuration has them."""
        self._store = store
        self._log = log
        self._clusters: Collection[ClusterConfig] = ()
        self._departed: dict[str, KnownName] = {}
        """The names that this process has seen go. The stored ones lag behind, most of all on a standby."""
        self._vacated: set[str] = set()
        """Those of them whose rows get another name."""

    @property
    def last_known(self) -> dict[str, KnownName]:
        return self.known | self._departed

    def adopt(self, stored: queries.StoredNames) -> list[Rename]:
        """Returns the renames that have been finished since the last time."""
        seen = set(self._log.stored)
        self._log.stored = [from_row(Rename, row) for row in stored.renames]
        self.known = {row["name"]: from_row(KnownName, row) for row in stored.names}
        finished = [rename for rename in self._log.stored if rename.is_finished and rename not in seen]
        self._vacated |= self._departed.keys() & {rename.former_name for rename in finished}
        return finished

    def follow(self, clusters: Sequence[ClusterConfig]) -> None:
        """Note that exactly these clusters are watched from now on."""
        now = now_ms()
        self.new_names = find_new_names(clusters, self.known, self._log)
        for cluster in self._clusters:
            added_at = self.known[cluster.name].added_at if cluster.name in self.known else now
            self._departed[cluster.name] = KnownName(cluster.name, format_address(cluster), added_at, removed_at=now)
        for cluster in clusters:
            self._departed.pop(cluster.name, None)
        self._vacated = self._departed.keys() & {*self._vacated, *self.new_names}
        self._clusters = clusters

    def find_predecessor(self, cluster: ClusterConfig) -> KnownName | None:
        """Return the removed or renamed cluster that still has rows under the name of this different one."""
        stored = self.known.get(cluster.name)
        if is_retired(self._log.get_destination(cluster.name)):
            return self.last_known[cluster.name]  # even if it's back: its rows must first be in one place
        if stored is not None and stored.removed_at is None and stored.is_same_as(cluster):
            return None
        if stored is not None and stored.removed_at is not None and not stored.is_same_as(cluster):
            return stored  # a standby may have missed the removal, and watched this one for a moment

        last = stored if cluster.name in self._vacated else self._departed.get(cluster.name, stored)
        if last is None or last.is_same_as(cluster):
            return None
        has_only_moved = last.removed_at is None and not self._log.is_leaving(cluster.name)
        return None if has_only_moved else last

    def collect_addresses(self, config: Config, reused_names: Collection[str] = ()) -> Addresses:
        last = {name: entry.address for name, entry in self.last_known.items()}
        present = {cluster.name: format_address(cluster) for cluster in config.clusters}
        present |= {former_name: present[name] for former_name, name in self.new_names.items() if name in present}
        for name, entry in self.last_known.items():
            if entry.removed_at is None and config.may_have_cluster(name):
                present.setdefault(name, entry.address)
        return Addresses({name: address for name, address in present.items() if name not in reused_names}, last)

    async def save_configured(self, config: Config) -> None:
        if self._log.moving_names or not config.kubernetes.is_known:
            return
        known = update_known_names(self.known, config.clusters, now_ms())
        missing_names = self.known.keys() - {cluster.name for cluster in config.clusters}
        known |= {name: self.known[name] for name in missing_names if config.may_have_cluster(name)}
        await self.save(known.values())

    async def save_removals(self, config: Config) -> None:
        """Unlike `save_configured`, this needn't wait. After a restart, a reuse would otherwise pass for a move."""
        saved_names = {name for name, entry in self.known.items() if entry.removed_at is not None}
        names = self._departed.keys() - saved_names - self._vacated - self._log.moving_names
        await self.save(self._departed[name] for name in names if not config.may_have_cluster(name))

    async def save(self, entries: Iterable[KnownName]) -> None:
        if changed := {entry.name: entry for entry in entries if entry != self.known.get(entry.name)}:
            await self._store.write(queries.save_names, [to_row(entry) for entry in changed.values()], ())
            self.known = self.known | changed

    async def mark_as_finished(self, rename: Rename) -> None:
        former = self.known.get(rename.former_name)
        renamed = {}
        if former is not None and not rename.is_late:
            removed_at = former.removed_at if rename.is_retirement else None
            renamed[rename.name] = replace(former, name=rename.name, removed_at=removed_at)

        async with self._store.begin_recording() as connection:
            await queries.finish(connection, rename.number, rename.former_name)
            await queries.save_names(connection, list(map(to_row, renamed.values())), [rename.former_name])
        self.known = {name: entry for name, entry in self.known.items() if name != rename.former_name} | renamed
        self._vacated |= self._departed.keys() & {rename.former_name}
        self._log.stored = [replace(each, is_finished=True) if each == rename else each for each in self._log.stored]
