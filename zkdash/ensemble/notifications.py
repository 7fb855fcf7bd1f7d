"""What notifications may name. zkdash can't know who reads them, and can't take them back."""

from __future__ import annotations

from collections.abc import Collection

from zkdash.config.access import AccessConfig


def may_send_names(access: AccessConfig, clusters: Collection[str], subtree: str = "/") -> bool:
    """Return whether notifications may name the znodes of a subtree in these clusters, or for "/" also their clients.

    They may if everybody who sees any part of one of the clusters sees that whole subtree in all of them.
    """
    # Anybody who sees one of these clusters may read the notification, so it must hide nothing from any of them.
    cluster_names = set(clusters)
    if any(access.limits_paths(name, subtree) for name in cluster_names):
        return False
    if len(cluster_names) == 1:
        return True

    for grant in access.grants:
        granted_clusters = set(filter(grant.covers_name, cluster_names))
        grants_only_some = granted_clusters and granted_clusters != cluster_names
        if grants_only_some:
            return False
    return True
