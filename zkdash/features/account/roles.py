"""A user's roles in short: the one that they have on most clusters, and the exceptions. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass

from zkdash.access.permissions import Permissions, Role


@dataclass(frozen=True, slots=True)
class RoleGroup:
    """Clusters on which a user has the same role. `is_partial` means that it doesn't cover all of their znodes."""

    role: Role
    is_partial: bool
    clusters: tuple[str, ...]


def group_by_role(permissions: Permissions, clusters: Iterable[str]) -> list[RoleGroup]:
    """Group the clusters that a user may see by the highest role on them. The largest group comes first."""
    clusters_by_access: dict[tuple[Role, bool], list[str]] = defaultdict(list)
    for cluster in clusters:
        if (role := permissions.role_on(cluster)) is not None:
            is_partial = permissions.role(cluster) != role or not permissions.sees_whole(cluster)
            clusters_by_access[role, is_partial].append(cluster)

    groups = [RoleGroup(role, is_partial, tuple(names)) for (role, is_partial), names in clusters_by_access.items()]
    return sorted(groups, key=lambda group: (-len(group.clusters), group.role, group.is_partial))
