"""Keep what was stored for a removed cluster from applying to another one that gets its name."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import partial

from zkdash.alerts.silences import SilenceSource
from zkdash.common.priority import in_slices
from zkdash.common.selector_edits import remove_name
from zkdash.config.clusters import ClusterConfig
from zkdash.renames.names import KnownName
from zkdash.renames.stored_selectors import list_names_in_link, list_names_in_token
from zkdash.store import Store, access, schema
from zkdash.store import renames as queries
from zkdash.store import silences as silence_rows
from zkdash.store.queries import Upsert, save
from zkdash.store.rows import Row
from zkdash.store.schema import Connection
from zkdash.zookeeper.addresses import format_address, is_same_cluster


def find_reused_names(clusters: Iterable[ClusterConfig], known: Mapping[str, KnownName]) -> dict[str, int]:
    """Return the names that clusters have taken from different ones, with the time (UTC ms) of their removal."""
    reused = {}
    for cluster in clusters:
        earlier = known.get(cluster.name)
        if earlier is None or earlier.removed_at is None:
            continue
        if not is_same_cluster(cluster.name, earlier.address, format_address(cluster)):
            reused[cluster.name] = earlier.removed_at
    return reused


@dataclass(frozen=True, slots=True)
class Addresses:
    """By name: the addresses of the clusters that are `present`, and the `last` known ones, of removed clusters too."""

    present: Mapping[str, str]
    last: Mapping[str, str]

    def update_removed_clusters(self, named: Collection[str], stored: str) -> str:
        """Return that column of a link or token that names these clusters. A cluster that is back is forgotten."""
        removed = {}
        for name, address in json.loads(stored).items():
            if name not in self.present or not is_same_cluster(name, address, self.present[name]):
                removed[name] = address
        for name in sorted(named):
            if name not in self.present:
                removed.setdefault(name, self.last.get(name, ""))
        return json.dumps(removed)


async def note_removed_clusters(store: Store, addresses: Addresses) -> bool:
    """Bring all links and tokens up to date. Returns whether any has changed. Raises StoreUnavailable."""
    tokens = await store.read(access.all_rows, schema.tokens)
    links = await store.read(access.find_unrevoked_links)
    entries = [(schema.tokens, row, list_names_in_token(row)) async for row in in_slices(tokens)]
    entries += [(schema.shares, row, list_names_in_link(row, addresses.last)) async for row in in_slices(links)]

    has_changed = False
    async for table, row, named in in_slices(entries):
        update = partial(addresses.update_removed_clusters, named)
        if update(row["removed_clusters"]) != row["removed_clusters"]:
            await store.write(queries.change_removed_clusters, table, row["id"], update)
            has_changed = True
    return has_changed


async def remove_from_silences(connection: Connection, reused: Mapping[str, int], now: int) -> None:
    """Take reused names out of the silences from before their removal. These are live rows."""
    for name, removed_at in reused.items():
        changed = []
        for row in await silence_rows.find_not_ended(connection, now):
            was_for_removed_cluster = row["created_at"] <= removed_at and row["source"] != SilenceSource.CONFIG
            if was_for_removed_cluster and (values := _remove_from_silence(row, name, now)):
                changed.append({**row, **values})
        await save(connection, Upsert(schema.silences, changed))


def _remove_from_silence(row: Row, name: str, now: int) -> Row:
    matchers = json.loads(row["matchers"])
    remaining = {key: remove_name(matchers[key], name) for key in ("clusters", "labels") if matchers.get(key)}
    if not all(remaining.values()):  # an empty filter would match every cluster
        return {"ended_at": now, "ended_by": "zkdash, because a different cluster now has this name"}
    return {} if matchers | remaining == matchers else {"matchers": json.dumps(matchers | remaining)}


class Removals:
    """The clusters that this process has seen go. The stored names lag behind, most of all on a standby."""

    def __init__(self) -> None:
        self.by_name: dict[str, KnownName] = {}
        self._clusters: Collection[ClusterConfig] = ()

    def follow(self, clusters: Collection[ClusterConfig], now: int) -> None:
        for cluster in self._clusters:
            self.by_name[cluster.name] = KnownName(cluster.name, format_address(cluster), now, removed_at=now)
        for cluster in clusters:
            self.by_name.pop(cluster.name, None)
        self._clusters = clusters
