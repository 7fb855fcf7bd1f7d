"""Keep what was stored for a removed cluster from applying to another one that gets its name."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import partial

from zkdash.access.removed_clusters import confirm
from zkdash.alerts.silences import SilenceSource
from zkdash.common.priority import in_slices
from zkdash.common.retired_names import is_retired
from zkdash.common.selector_edits import remove_name
from zkdash.common.spans import DAY_MS
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig
from zkdash.renames.names import KnownName, may_take_over
from zkdash.renames.references import rename_in_silence
from zkdash.renames.stored_selectors import list_names_in_link, list_names_in_token
from zkdash.store import Store, access, schema
from zkdash.store import renames as queries
from zkdash.store.periods import FOREVER
from zkdash.store.rows import Row
from zkdash.timeline.renames import Rename, RenameLog, RetiredHistory
from zkdash.zookeeper.addresses import is_same_cluster

_ENDED_BY_REUSE = "zkdash, because a different cluster now has this name"


def find_reused_names(clusters: Iterable[ClusterConfig], known: Mapping[str, KnownName]) -> set[str]:
    """Return the names that clusters have taken from different ones."""
    removed = {name: entry for name, entry in known.items() if entry.removed_at is not None}
    return {each.name for each in clusters if each.name in removed and not removed[each.name].is_same_as(each)}


def list_retired_histories(
    config: Config, known: Mapping[str, KnownName], log: RenameLog, now: int
) -> list[RetiredHistory]:
    """Return those that haven't been given back, newest first, until their events have expired."""
    cluster_by_name = {cluster.name: cluster for cluster in config.clusters}
    histories = []
    for rename in reversed(log.stored):
        entry = known.get(rename.name)
        if entry is None or not rename.is_retirement or now - rename.at > config.store.keep_events_days * DAY_MS:
            continue
        successor = None if _was_for_earlier_owner(rename, log) else cluster_by_name.get(rename.former_name)
        history = RetiredHistory(
            name=rename.name,
            former_name=rename.former_name,
            address=entry.address.removesuffix("/"),
            added_at=entry.added_at,
            removed_at=entry.removed_at or rename.at,
            is_recent=now - rename.at < DAY_MS,
            line_to_restore=_format_line(successor, rename.name) if successor else "",
            needs_main_file=successor is not None and not may_take_over(successor, rename.name, known),
        )
        histories.append(history)
    return histories


def _was_for_earlier_owner(retirement: Rename, log: RenameLog) -> bool:
    """Return whether the name went back to a cluster that has got its own retired history, so this one is another's."""
    later = [each for each in log.stored if each.number > retirement.number and each.name == retirement.former_name]
    return any(is_retired(each.former_name) and not each.is_late for each in later)


def _format_line(cluster: ClusterConfig, retired_name: str) -> str:
    used_names = [name for name in cluster.former_names if not is_retired(name)]
    return f"former_name = {', '.join([*used_names, retired_name])}"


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


def retire_in_silence(rename: Rename, removed: KnownName, row: Row) -> Row:
    """Return new values for a silence if it was meant for the removed cluster. It ends if it has no other one."""
    is_configured = row["source"] == SilenceSource.CONFIG and row["ended_at"] is None
    if is_configured or row["created_at"] > (removed.removed_at or rename.at):
        return {}

    matchers = json.loads(row["matchers"])
    has_others = all(remove_name(matchers[key], removed.name) for key in ("clusters", "labels") if matchers.get(key))
    is_over = row["ended_at"] is not None or (row["ends_at"] or FOREVER) <= rename.at
    renamed = rename_in_silence(rename, row)
    return renamed if is_over or has_others else {**renamed, "ended_at": rename.at, "ended_by": _ENDED_BY_REUSE}


def resume_silence(rename: Rename, row: Row) -> Row:
    """Return new values for a silence that a retirement has ended, if this rename gives that past back."""
    is_due = row["ended_by"] == _ENDED_BY_REUSE and (row["ends_at"] or FOREVER) > rename.at
    renamed = rename_in_silence(rename, row)
    return {**renamed, "ended_at": None, "ended_by": ""} if is_due and renamed else {}


def confirm_restored_cluster(rename: Rename, retired: KnownName, row: Row) -> Row:
    """Return new values for a link or token, once the cluster that it has left out is declared to be the same."""
    last_address = json.loads(row["removed_clusters"]).get(rename.name, "")
    if not is_same_cluster(rename.name, last_address, retired.address):
        return {}
    return {"removed_clusters": confirm(row["removed_clusters"], rename.name)}
