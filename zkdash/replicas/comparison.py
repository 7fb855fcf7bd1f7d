"""Compare a configuration with the running replicas: by its hash, and for `zkdash check`."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import fields, replace

import orjson

from zkdash.common import StartError
from zkdash.config import Config
from zkdash.replicas.replica import Replica, replica_from_row
from zkdash.store import Store
from zkdash.store import replicas as rows
from zkdash.store.errors import EmptyStore, StoreUnavailable
from zkdash.store.replicas import LEASE_MS


async def describe_unwatched_clusters(config: Config) -> str:
    """Return a sentence about the configured clusters that the active replica doesn't watch."""
    try:
        active_replica = await _read_active_replica(config.store.url)
    except EmptyStore:
        return "zkdash has no data in this database yet. To bring yours from SQLite, run zkdash restore FILE first"
    except (StartError, StoreUnavailable) as error:
        return f"The running zkdash can't be asked which clusters it watches: {error}"

    if active_replica is None:
        return "No zkdash is recording events or sending alerts"

    unwatched = sorted({cluster.name for cluster in config.clusters} - active_replica.watched_clusters)
    if unwatched:
        return f"Until {active_replica.name} has this configuration, nobody is notified about {', '.join(unwatched)}"
    if active_replica.config_hash != hash_shared_config(config):
        return f"{active_replica.name} records events, with another configuration: only its own routes are notified"
    return f"{active_replica.name} records events and sends alerts about all of these clusters"


async def _read_active_replica(store_url: str) -> Replica | None:
    store = Store(store_url)
    try:
        await store.open_read_only()
        async with store.connect() as connection:
            lease = await rows.read_lease(connection)
            database_now_ms = await rows.read_clock(connection)
            replica_rows = await rows.find_all(connection)
    finally:
        await store.close()

    for row in replica_rows:
        is_alive = database_now_ms - row["seen_at"] < LEASE_MS
        if row["id"] == lease.holder and is_alive:
            return replica_from_row(row)
    return None


def hash_shared_config(config: Config) -> str:
    """Return a short hash of the settings that must be the same in all replicas."""
    per_replica_sections = {
        "web",
        "store",
        "files",
        "includes",
        "warnings",
        "warning_places",
        "asab",
        "replicas",
        "kubernetes",
        "kubernetes_names",
        "origin",
        "listen_argument",
    }
    shared_settings = {
        setting.name: getattr(config, setting.name)
        for setting in fields(config)
        if setting.name not in per_replica_sections
    }
    shared_settings["samples"] = config.store.samples  # the only option of [store] that must be the same
    shared_settings["rules"] = replace(config.rules, sources={})  # each replica may have its files elsewhere
    # Leave out servers from DNS (SRV records), because replicas may see a change at different times.
    shared_settings["clusters"] = [
        replace(cluster, servers=()) if cluster.srv else cluster for cluster in config.clusters
    ]

    text = orjson.dumps(shared_settings, default=_to_json_value, option=orjson.OPT_SORT_KEYS | orjson.OPT_NON_STR_KEYS)
    return hashlib.sha256(text).hexdigest()[:8]


def _to_json_value(value: object) -> object:
    """Convert a value that orjson doesn't support to one that is the same in every process."""
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, (set, frozenset)):
        return sorted(map(str, value))  # the order of a set differs between processes
    return str(value)
