"""Give Kubernetes discovery the stored names, so that new pods and other replicas name each cluster alike."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from zkdash.common import StartError
from zkdash.common.clock import now_ms
from zkdash.common.retired_names import is_retired
from zkdash.common.spans import DAY_MS
from zkdash.config import Config, reload_named_files
from zkdash.config.ini import ConfigError
from zkdash.config.kubernetes_clusters import LONG_AGO, KnownCluster
from zkdash.renames.names import KnownName
from zkdash.store import Store
from zkdash.store import renames as queries
from zkdash.store.errors import StoreUnavailable
from zkdash.store.rows import from_row


async def restore_discovered_names(config: Config, store: Store) -> Config:
    """Correct the first configuration, which was read before the store was open. Raises StartError."""
    if config.origin is None:
        return config
    try:
        stored = await store.read(queries.read_names, ())
        pass_names_to_discovery(config, [from_row(KnownName, row) for row in stored.names])
        await config.kubernetes.update_list()
        return await asyncio.to_thread(reload_named_files, config, config.origin.named_files.contents)
    except (StoreUnavailable, ConfigError) as error:
        raise StartError(f"can't restore the names of the clusters in Kubernetes: {error}") from error


def pass_names_to_discovery(config: Config, names: Iterable[KnownName]) -> None:
    reserved_since = now_ms() - config.store.keep_events_days * DAY_MS
    clusters = {}
    for entry in names:
        has_expired = entry.removed_at is not None and entry.removed_at < reserved_since
        if has_expired or is_retired(entry.name):
            continue
        servers, _, _path = entry.address.partition("/")
        cluster = KnownCluster.from_address(entry.name, servers, entry.removed_at)
        if cluster.addressed_service:
            clusters[entry.name] = cluster

    # A section replaces the discovered cluster that has its name, and no other one with the same address.
    for configured in config.clusters:
        if configured.name not in config.kubernetes_names:
            for name in (configured.name, *configured.former_names):
                clusters[name] = KnownCluster(name, removed_at=LONG_AGO)
    config.kubernetes.remember(clusters.values())
