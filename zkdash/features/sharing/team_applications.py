"""Which applications the readers of a team view will get, for the sentence in the Share form."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from zkdash.access.permissions import Permissions, Role, restrict_to_team_view
from zkdash.access.sharing import TeamScope
from zkdash.apps.application import Application
from zkdash.web.components.applications import visible_applications
from zkdash.web.core import Dashboard
from zkdash.web.core.visibility import Visible
from zkdash.zookeeper import paths

NO_LINK_YET = 0


class TeamApplications(NamedTuple):
    included_titles: list[str]
    missing_root_by_title: dict[str, str]
    """Applications of which readers get some znodes, but not the page, with the path that would include it."""


def find_team_applications(dashboard: Dashboard, permissions: Permissions, scope: TeamScope) -> TeamApplications:
    """Return the applications that are known now. `permissions` are the creator's. It sends no requests."""
    if not scope.paths:
        return TeamApplications([], {})

    creator = Visible(dashboard, permissions.at_least(Role.OPERATOR))
    clusters = scope.list_clusters(creator.clusters.identities())
    reader = Visible(dashboard, restrict_to_team_view(creator.permissions, NO_LINK_YET, clusters, scope.paths))

    included_titles = set()
    missing_root_by_title = {}
    for cluster in reader.clusters.names():
        included = list(_list_applications(reader, cluster))
        included_titles |= {application.type.title for application in included}
        for application in _list_applications(creator, cluster):
            if application not in included and _has_shared_znodes(application, scope):
                missing_root_by_title[application.type.title] = application.root
    return TeamApplications(sorted(included_titles), missing_root_by_title)


def _list_applications(visible: Visible, name: str) -> Iterator[Application]:
    cluster = visible.clusters.get(name)
    if cluster is not None:
        for status in visible_applications(visible.unfiltered.apps.latest(name), cluster).statuses:
            yield status.application


def _has_shared_znodes(application: Application, scope: TeamScope) -> bool:
    return any(
        place.contains(path) or paths.is_within(place.path, path)
        for place in application.places
        for path in scope.paths
    )
