"""What the form for a silence says about planned maintenance: where it will appear, and what it excuses."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from aiohttp import web
from markupsafe import Markup

from zkdash.access.declared_views import list_declared_views
from zkdash.access.permissions import find_reason_against_silencing
from zkdash.access.removed_clusters import list_unconfirmed
from zkdash.access.sharing import ShareLink
from zkdash.alerts.silences import Matchers
from zkdash.common.tags import ClusterIdentity
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core import SHARE_LINKS, ZKDASH
from zkdash.web.core.permissions import get_permissions, require_person
from zkdash.web.core.rendering import fragment
from zkdash.web.core.visibility import visible_to

_TEAM_VIEWS_TIMEOUT_S = 1.0
"""The dialog must open quickly even if the database doesn't respond."""


async def render_maintenance_hint(request: web.Request, matchers: Matchers) -> Markup:
    """Return the hint for a maintenance with these filters; nothing unless the user can create it for a cluster."""
    dashboard = request.app[ZKDASH]
    clusters = list(filter(matchers.covers, visible_to(request).clusters.identities()))
    if matchers.is_empty or not clusters or find_reason_against_silencing(get_permissions(request), matchers.clusters):
        return Markup()

    names = {cluster.name for cluster in clusters}
    pages = [page for page in dashboard.config.sharing.statuses if any(map(page.shows, clusters))]
    team_views = await _find_team_views(request, clusters)
    return fragment(
        "alerts/_maintenance_hint.html",
        page_titles=[page.title or page.name for page in pages],
        team_views=team_views,
        team_view_titles=[view.title for view in team_views or () if _may_know_title(request, view)],
        is_of_whole_cluster=matchers.matches_every_problem,
        leaves_out_neighbours=any(not names.issuperset(dashboard.clusters.on_same_ensemble(name)) for name in names),
    )


async def _find_team_views(request: web.Request, clusters: Sequence[ClusterIdentity]) -> list[ShareLink] | None:
    """Return the team views that include one of the clusters; None if the database can't be read."""
    if SHARE_LINKS not in request.app:
        return []
    try:
        async with asyncio.timeout(_TEAM_VIEWS_TIMEOUT_S):
            views = await request.app[SHARE_LINKS].list_team_views()
    except (StoreUnavailable, TimeoutError):
        return None
    views += list_declared_views(request.app[ZKDASH].config.sharing.views)
    names = {cluster.name for cluster in clusters}
    showing = []
    for view in views:
        confirmed = names.difference(list_unconfirmed(view.removed_clusters, request.app[ZKDASH].config.clusters))
        if view.team_scope and not confirmed.isdisjoint(view.team_scope.list_clusters(clusters)):
            showing.append(view)
    return showing


def _may_know_title(request: web.Request, view: ShareLink) -> bool:
    """As in the list of share links, people know their own, and admins everybody's."""
    person = require_person(request)
    is_own = view.made_by == person.name and not view.is_declared
    return is_own or (person.is_admin and visible_to(request).reader.may_read_name(view.title))
