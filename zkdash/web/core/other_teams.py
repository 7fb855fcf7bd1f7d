"""Tell the applications and znode rules of a team view's paths from those of other teams on the same cluster."""

from __future__ import annotations

import re

from zkdash.access.permissions import Permissions
from zkdash.apps.application import Application
from zkdash.apps.rules import list_incident_subjects
from zkdash.web.core import Dashboard

_FROM_FIRST_WILDCARD = re.compile(r"/[^/]*[*?\[].*")


def is_of_other_team(dashboard: Dashboard, permissions: Permissions, cluster: str, subject: str) -> bool:
    """Return whether a subject such as "kafka /prod" is outside the paths of a team view that has some."""
    if not is_shared_with_other_teams(permissions, cluster):
        return False

    for status in dashboard.apps.latest(cluster).statuses:
        is_meant = subject in list_incident_subjects(status.application, dashboard.apps.aliases)
        if is_meant and _shares_znodes(status.application, permissions, cluster):
            return False

    name, _, path = subject.partition(" ")
    rule_paths = [rule.path for rule in dashboard.config.znode_rules if rule.name == name]
    roots = (_FROM_FIRST_WILDCARD.sub("", each) for each in ([path] if path.startswith("/") else rule_paths))
    return not any(root.strip("/") and permissions.sees_name(cluster, root) for root in roots)


def is_shared_with_other_teams(permissions: Permissions, cluster: str) -> bool:
    """Return whether these are the permissions of a team view that only has some paths of a cluster."""
    return permissions.team_view is not None and bool(permissions.paths(cluster)) and not permissions.sees(cluster, "/")


def _shares_znodes(application: Application, permissions: Permissions, cluster: str) -> bool:
    granted = [path for path in permissions.paths(cluster) if permissions.sees(cluster, path)]
    return any(
        permissions.sees(cluster, place.path) or any(map(place.contains, granted)) for place in application.places
    )
