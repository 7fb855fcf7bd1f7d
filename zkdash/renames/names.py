"""Compare the configured clusters with the names that zkdash has watched. Pure. Times are UTC ms."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from zkdash.common.retired_names import is_retired
from zkdash.common.spans import DAY_MS
from zkdash.config.clusters import ClusterConfig
from zkdash.timeline.renames import RenameLog
from zkdash.zookeeper.addresses import format_address, is_same_cluster

SUGGEST_FOR_MS = 7 * DAY_MS


@dataclass(frozen=True, slots=True)
class KnownName:
    """A name that is or was configured, and hasn't been renamed since. `address` is the last one that it had."""

    name: str
    address: str
    added_at: int
    removed_at: int | None = None

    def is_same_as(self, cluster: ClusterConfig) -> bool:
        """Return whether a cluster is this one, judging by its servers and path."""
        return is_same_cluster(cluster.name, self.address, format_address(cluster))


def update_known_names(
    known: Mapping[str, KnownName], clusters: Sequence[ClusterConfig], now: int
) -> dict[str, KnownName]:
    """Return the known names once exactly these clusters are configured.

    None is forgotten, because some rows never expire, such as the last recorded value of a znode.
    """
    updated = {name: replace(entry, removed_at=entry.removed_at or now) for name, entry in known.items()}
    for cluster in clusters:
        previous = known.get(cluster.name)
        added_at = previous.added_at if previous is not None and previous.removed_at is None else now
        updated[cluster.name] = KnownName(cluster.name, format_address(cluster), added_at)
    return updated


def find_new_names(clusters: Sequence[ClusterConfig], known: Mapping[str, KnownName], log: RenameLog) -> dict[str, str]:
    """Return the new name of each former one whose rows a cluster may have."""
    new_names: dict[str, str] = {}
    for cluster in clusters:
        new_names |= {name: cluster.name for name in cluster.former_names if may_take_over(cluster, name, known)}

    taken_names = {name for cluster in clusters for name in (cluster.name, *cluster.former_names)}
    for cluster in clusters:
        if cluster.name not in known:
            own_names = {*_find_undone_renames(cluster, known, log), *_find_own_retired_names(cluster, known, log)}
            new_names |= dict.fromkeys(own_names - taken_names, cluster.name)
    return new_names


def may_take_over(cluster: ClusterConfig, former_name: str, known: Mapping[str, KnownName]) -> bool:
    """Whoever writes an included file must not get the history and the links of another cluster."""
    former = known.get(former_name)
    if former is None:  # versions up to 1.3 stored no names, but every retired one is known
        return cluster.is_trusted and not is_retired(former_name)
    return cluster.is_trusted or former.address == format_address(cluster)


def find_refused_names(clusters: Sequence[ClusterConfig], known: Mapping[str, KnownName]) -> dict[str, str]:
    """Return the former names whose rows a cluster claims but doesn't get, each with the name of that cluster."""
    return {
        name: cluster.name
        for cluster in clusters
        for name in cluster.former_names
        if name in known and not may_take_over(cluster, name, known)
    }


def _find_own_retired_names(cluster: ClusterConfig, known: Mapping[str, KnownName], log: RenameLog) -> Iterator[str]:
    """Yield where a cluster's past is, if it's back on its servers after another one has had its name."""
    for rename in log.stored:
        entry = known.get(rename.name)
        if (
            rename.is_retirement
            and rename.former_name == cluster.name
            and entry is not None
            and entry.is_same_as(cluster)
        ):
            yield rename.name


def _find_undone_renames(cluster: ClusterConfig, known: Mapping[str, KnownName], log: RenameLog) -> Iterator[str]:
    """Yield the name that a cluster had until now, if it's back under an earlier one with the same servers and path.

    That happens when the configuration is rolled back, and when a replica takes over that hasn't got the new one yet.
    """
    for name in {rename.name for rename in log.stored}:
        entry = known.get(name)
        is_same_cluster = entry is not None and entry.removed_at is None and entry.address == format_address(cluster)
        if is_same_cluster and any(rename.former_name == cluster.name for rename in log.list_renames_of(name)):
            yield name


def suggest_former_names(
    clusters: Sequence[ClusterConfig], known: Mapping[str, KnownName], now: int
) -> dict[str, tuple[str, ...]]:
    """Return the whole value of `former_name` for each cluster that has recently replaced one with the same address."""
    taken_names = {name for cluster in clusters for name in (cluster.name, *cluster.former_names)}
    removed_by_address: dict[str, list[KnownName]] = {}
    for entry in known.values():
        if entry.removed_at is not None and entry.name not in taken_names:
            removed_by_address.setdefault(entry.address, []).append(entry)

    suggestions = {}
    for cluster in clusters:
        own = known.get(cluster.name)
        if own is None or now - own.added_at > SUGGEST_FOR_MS:
            continue
        removed = removed_by_address.get(own.address, ())
        replaced = sorted(entry.name for entry in removed if (entry.removed_at or 0) <= own.added_at)
        if replaced:
            suggestions[cluster.name] = (*cluster.former_names, *replaced)
            taken = set(replaced)  # two clusters can't have the same former name
            removed_by_address[own.address] = [entry for entry in removed if entry.name not in taken]
    return suggestions
