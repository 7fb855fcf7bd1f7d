"""What a link may show because of who owns it, and who has owned it before."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from zkdash.access.link_limits import Limit, apply_limit, record_grants
from zkdash.access.permissions import OPERATOR_OF_ALL, Grant, Permissions, Role, Scope, covers
from zkdash.access.removed_clusters import leave_out_unconfirmed
from zkdash.access.sharing import ShareLink, TeamScope
from zkdash.common.selectors import is_plain_name
from zkdash.common.tags import ClusterIdentity
from zkdash.config.views import hides_denied_clusters, list_hidden_subtrees
from zkdash.features.sharing.pages import NotShared
from zkdash.web.core import Dashboard

VIA_OF_FORMER_NAME = "former"
"""The `via` of links whose owner's name has passed to another person."""


def get_link_permissions(dashboard: Dashboard, share: ShareLink) -> Permissions:
    """Return the most that a link may show now: what its owner may share, and each of its former owners could."""
    if share.is_declared:
        return _get_declared_permissions(dashboard, share.team_scope or TeamScope())

    return apply_limits(dashboard, _get_owner_permissions(dashboard, share), share.limits)


def _get_declared_permissions(dashboard: Dashboard, scope: TeamScope) -> Permissions:
    """Denials for everybody apply as they are, and others to the clusters and subtrees that the view doesn't list."""
    everybody = dashboard.access.permissions("*", ("*",))
    denials = set()
    for denial in dashboard.access.list_denials():
        if denial in everybody.grants:
            denials.add(denial)
        elif hides_denied_clusters(scope.patterns, denial.clusters, denial.paths):
            denials.add(_spare_named_clusters(dashboard, denial, scope.patterns))
        elif hidden_paths := list_hidden_subtrees(scope.paths, denial.paths):
            denials.add(replace(denial, paths=hidden_paths))
    return Permissions(OPERATOR_OF_ALL.grants | denials)


def _spare_named_clusters(dashboard: Dashboard, denial: Grant, patterns: Collection[str]) -> Grant:
    if not any(map(is_plain_name, patterns)):
        return denial
    return denial.narrow_to(cluster.name for cluster in dashboard.config.clusters if cluster.name not in patterns)


def apply_limits(dashboard: Dashboard, permissions: Permissions, limits: Iterable[Limit]) -> Permissions:
    """Return what somebody with these permissions may share in a link that has these limits."""
    permissions = permissions.at_least(Role.OPERATOR)
    for limit in limits:
        permissions = apply_limit(permissions, limit, _list_watched_clusters(dashboard))
    return permissions


def _list_watched_clusters(dashboard: Dashboard) -> tuple[ClusterIdentity, ...]:
    return tuple(cluster.config.identity for cluster in dashboard.clusters)


def _get_owner_permissions(dashboard: Dashboard, share: ShareLink) -> Permissions:
    return dashboard.access.get_creator_permissions(share.made_by, share.groups, share.via)


def require_link_permissions(dashboard: Dashboard, share: ShareLink, scope: Scope) -> Permissions:
    """Return what a link's readers may see. Raises NotShared with the reason unless that covers its clusters."""
    permissions = get_link_permissions(dashboard, share)
    if covers(permissions, scope, share.clusters):
        permissions = leave_out_unconfirmed(permissions, share.removed_clusters, dashboard.config.clusters)
        if scope.clusters and not any(map(permissions.sees_cluster, scope.clusters)):
            raise NotShared("Its cluster was removed")
        return permissions

    sign_in = dashboard.access.config.sign_in
    if share.via == VIA_OF_FORMER_NAME:
        raise NotShared("Its owner's name now belongs to somebody else")
    if share.via not in (sign_in, "token"):
        raise NotShared("Stopped working when the sign-in method changed. Create a new link.")
    if dashboard.access.current_groups(share.made_by, share.groups, sign_in) is None:
        raise NotShared("Its owner can no longer sign in")

    own_permissions = _get_owner_permissions(dashboard, share).at_least(Role.OPERATOR)
    if own_permissions.role_anywhere is None:
        raise NotShared("Its owner is no longer an operator")
    if covers(own_permissions, scope, share.clusters):
        raise NotShared("Its former owner couldn't share this")
    raise NotShared("Its owner may no longer share this page")


def list_shown_clusters(dashboard: Dashboard, share: ShareLink) -> list[str]:
    """Return the watched clusters that a team view shows now."""
    if share.team_scope is None:
        return []
    watched = {cluster.name: cluster for cluster in _list_watched_clusters(dashboard)}
    permissions = get_link_permissions(dashboard, share)
    permissions = leave_out_unconfirmed(permissions, share.removed_clusters, dashboard.config.clusters)
    selected = share.team_scope.list_clusters(watched.values())
    return [name for name in selected if name in watched and permissions.sees_cluster(name)]


def find_current_grants(dashboard: Dashboard, share: ShareLink) -> Limit | None:
    """Return what a link's owner may share; None if that's no longer enough for the link to show anything."""
    permissions = _get_owner_permissions(dashboard, share).at_least(Role.OPERATOR)
    if not covers(permissions, Scope(share.clusters)):
        return None
    if share.team_scope is not None and not list_shown_clusters(dashboard, replace(share, limits=())):
        return None
    return record_grants(permissions)


def find_last_grants(dashboard: Dashboard, share: ShareLink) -> Limit:
    """Return what a link's owner could share when the link last worked, less what is denied to them now."""
    current = find_current_grants(dashboard, share)
    if current is not None:
        return current

    is_anonymous = share.via == "none"
    by_name = record_grants(
        OPERATOR_OF_ALL if is_anonymous else dashboard.access.permissions(share.made_by, share.groups)
    )
    if share.owner_grants is None:  # it has never worked since they are recorded
        return by_name
    return tuple(sorted({*share.owner_grants, *(grant for grant in by_name if grant.is_denial)}))
