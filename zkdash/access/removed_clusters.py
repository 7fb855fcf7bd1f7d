"""A link or token that names a removed cluster leaves out another one that gets this name. Pure.

Its column `removed_clusters` is a JSON object with the last address of each such name, which is empty if unknown.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable
from dataclasses import replace

from zkdash.access.permissions import Grant, Permissions
from zkdash.config.clusters import ClusterConfig
from zkdash.zookeeper.addresses import format_address, is_same_cluster

NONE_REMOVED = "{}"


def list_unconfirmed(removed_clusters: str, clusters: Iterable[ClusterConfig]) -> list[str]:
    """Return the clusters that have, or had, the name of a removed one, but other servers or another path."""
    if removed_clusters == NONE_REMOVED:
        return []
    address_by_name = json.loads(removed_clusters)
    unconfirmed = []
    for cluster in clusters:
        names = address_by_name.keys() & {cluster.name, *cluster.former_names}
        if not all(is_same_cluster(name, address_by_name[name], format_address(cluster)) for name in names):
            unconfirmed.append(cluster.name)
    return unconfirmed


def leave_out_unconfirmed(
    permissions: Permissions, removed_clusters: str, clusters: Collection[ClusterConfig]
) -> Permissions:
    unconfirmed = list_unconfirmed(removed_clusters, clusters)
    if not unconfirmed:
        return permissions
    former_names = [name for cluster in clusters if cluster.name in unconfirmed for name in cluster.former_names]
    return replace(permissions, grants=permissions.grants | {Grant("", None, clusters=(*unconfirmed, *former_names))})


def confirm(removed_clusters: str, name: str) -> str:
    """Return the column once the owner has said that the cluster which has this name now is meant."""
    return json.dumps({each: address for each, address in json.loads(removed_clusters).items() if each != name})
