"""Keep the log of how each cluster was configured, in memory and in the store."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig, group_by_ensemble
from zkdash.config.store import StoreConfig
from zkdash.store import Store
from zkdash.store import renames as queries
from zkdash.store.rows import Row
from zkdash.timeline.cluster_log import ClusterLog, ClusterVersion, advance_versions
from zkdash.timeline.service import EventService
from zkdash.zookeeper.facts import Clusters


class VersionKeeper:
    """A change counts at once, also while the database is away. Only the active replica saves it."""

    def __init__(self, events: EventService, store: Store) -> None:
        self._events = events
        self._store = store
        self._saved: set[ClusterVersion] = set()

    def adopt(self, rows: Iterable[Row]) -> None:
        self._saved = set(map(ClusterVersion.from_row, rows))
        self._use(self._saved)

    def follow(
        self, clusters: Clusters, config: Config, new_names: Mapping[str, str], known_names: Collection[str], now: int
    ) -> None:
        """Note how the clusters are configured now. `new_names` are by former name."""
        ensembles = _list_ensembles(clusters, config)
        versions = self._events.cluster_log.versions
        former_names = {name: former for former, name in new_names.items() if former in known_names}
        if former_names and not versions:  # they are being renamed along with an upgrade
            earlier = [[_undo_rename(path, former_names) for path in paths] for paths in ensembles]
            versions = advance_versions((), earlier, now, new_names={})

        may_have = config.may_have_cluster
        self._use(advance_versions(versions, ensembles, now, new_names=new_names, may_be_discovered=may_have))

    def rename(self, former_name: str, name: str) -> None:
        versions = self._events.cluster_log.versions
        self._use(replace(each, cluster=name) if each.cluster == former_name else each for each in versions)

    async def save(self, config: StoreConfig) -> None:
        """Save the changes, and delete the versions that no row needs any more. Raises StoreUnavailable."""
        kept_days = max(config.keep_events_days, config.keep_deliveries_days)  # an alert stays with its deliveries
        forget_before = now_ms() - kept_days * DAY_MS
        kept = {version for version in self._events.cluster_log.versions if version.until >= forget_before}
        if kept != self._saved:
            self._use(kept)
            rows = [version.to_row() for version in kept - self._saved]
            await self._store.write(queries.save_versions, rows, forget_before)
            self._saved = kept

    def _use(self, versions: Iterable[ClusterVersion]) -> None:
        versions = set(versions)
        if versions != set(self._events.cluster_log.versions):
            self._events.cluster_log = ClusterLog(versions)


def _list_ensembles(clusters: Clusters, config: Config) -> list[list[ClusterConfig]]:
    watched = [cluster.config for cluster in clusters]
    find_paths = clusters.on_same_ensemble if watched else group_by_ensemble(config.clusters).__getitem__
    ensembles: dict[str, list[ClusterConfig]] = {}
    for cluster in watched or config.clusters:  # at the start, they aren't watched yet
        ensembles.setdefault(find_paths(cluster.name)[0], []).append(cluster)
    return list(ensembles.values())


def _undo_rename(cluster: ClusterConfig, former_names: Mapping[str, str]) -> ClusterConfig:
    name = former_names.get(cluster.name)
    return cluster if name is None else replace(cluster, name=name, former_names=())
