"""Which applications the readers of a team view will get, and which paths would add the others, for the Share form."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from zkdash.access.permissions import Permissions, Role
from zkdash.access.sharing import TeamScope
from zkdash.apps.application import Application
from zkdash.common.paths import is_within, keep_outermost
from zkdash.common.team_paths import find_common_ancestor
from zkdash.web.core import Dashboard
from zkdash.web.core.visibility import Visible


class Offer(NamedTuple):
    """An application, with the paths that a view lacks for it."""

    title: str
    paths: tuple[str, ...]


class TeamApplications(NamedTuple):
    included_titles: list[str]
    offers: list[Offer]


def find_team_applications(dashboard: Dashboard, permissions: Permissions, scope: TeamScope) -> TeamApplications:
    """Return the applications that are known now. `permissions` are the creator's. It sends no requests."""
    creator = Visible(dashboard, permissions.at_least(Role.OPERATOR))

    def is_shared(path: str) -> bool:
        return any(is_within(path, root) for root in scope.paths)

    included_titles = set()
    offers = set()
    for cluster in filter(creator.permissions.sees_cluster, scope.list_clusters(creator.clusters.identities())):
        for status in dashboard.apps.latest(cluster).statuses:
            title = status.application.type.title
            for needed in _list_shareable_parts(status.application, creator.permissions, cluster):
                missing = tuple(path for path in needed if not is_shared(path))
                if not missing:
                    included_titles.add(title)
                elif not status.application.type.together and status.model and status.model.within(is_shared):
                    included_titles.add(f"{title} (in part)")  # adding it would share the other teams' services
                else:
                    offers.add(Offer(title, missing))
    return TeamApplications(sorted(included_titles), sorted(offers))


def _list_shareable_parts(application: Application, creator: Permissions, cluster: str) -> Iterator[tuple[str, ...]]:
    """Yield the paths that a team needs for an application, or for each of its unrelated parts."""
    if application.type.together:
        # The locks of two teams have only / in common, which would share everything.
        places_by_top_level = defaultdict(list)
        for place in application.places:
            if creator.sees(cluster, place.path):
                places_by_top_level[place.path.split("/")[1]].append(place.path)
        for places in places_by_top_level.values():
            ancestor = find_common_ancestor(places)
            yield (ancestor,) if creator.sees(cluster, ancestor) else keep_outermost(places)
    elif creator.sees(cluster, application.home):
        needed = (application.home, *application.paths_of_page)
        yield keep_outermost(path for path in needed if creator.sees(cluster, path))
