"""What the form for a maintenance says about it: where it will appear, and what it excuses."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from aiohttp import web

from zkdash.access.declared_views import list_declared_views
from zkdash.access.permissions import find_reason_against_silencing
from zkdash.access.sharing import ShareLink
from zkdash.alerts.silences import Matchers
from zkdash.common.clock import now_ms
from zkdash.common.priority import in_slices
from zkdash.common.tags import ClusterIdentity
from zkdash.common.words import listed
from zkdash.features.alerts.cluster_picker import describe_unmatched
from zkdash.features.alerts.silence_schedule import Period, Schedule
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core import SHARE_LINKS, SHOWN_CLUSTERS, ZKDASH
from zkdash.web.core.permissions import get_permissions, require_person
from zkdash.web.core.visibility import visible_to

_TEAM_VIEWS_TIMEOUT_S = 1.0
"""The form must open quickly even if the database doesn't respond."""
_MAX_NAMED_CLUSTERS = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class Audience:
    page_titles: Sequence[str]
    team_view_count: int | None
    """None if the database can't be read."""
    team_view_titles: Sequence[str]
    """Only those that the user may know."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Preview:
    """What an unfinished form means."""

    problems: Mapping[str, str]
    public_message: str
    schedule: Schedule | None
    period: Period | None
    """Its first occurrence."""
    is_of_whole_cluster: bool
    names_data_loss: bool
    cluster_count: int = 0
    cluster_labels: str = ""
    unmatched: Sequence[str] = ()
    audience: Audience | None = None
    leaves_out_neighbours: bool = False
    neighbour_labels: str = ""
    """The visible clusters on the same servers that it leaves out."""
    addable_names: Sequence[str] = ()


async def build_preview(
    request: web.Request, matchers: Matchers, schedule: Schedule | None, public_message: str, problems: dict[str, str]
) -> Preview:
    """It says nothing about clusters unless the user can plan this maintenance."""
    dashboard, permissions = request.app[ZKDASH], get_permissions(request)
    identities = visible_to(request).clusters.identities()
    clusters = [] if "clusters" in problems else list(filter(matchers.covers, identities))
    if clusters and (refusal := find_reason_against_silencing(permissions, matchers.clusters)):
        problems["clusters"] = refusal
        clusters = []

    names = {cluster.name for cluster in clusters}
    left_out = set().union(*map(dashboard.clusters.on_same_ensemble, names)) - names
    neighbours = [cluster for cluster in identities if cluster.name in left_out]
    is_list_of_names = bool(matchers.clusters) and not matchers.selector.has_tags and not matchers.labels
    return Preview(
        problems=problems,
        public_message=public_message,
        schedule=schedule,
        period=await asyncio.to_thread(schedule.find_first_period, now_ms()) if schedule else None,
        is_of_whole_cluster=matchers.matches_every_problem,
        names_data_loss=matchers.names_data_loss,
        cluster_count=len(clusters),
        cluster_labels=listed([cluster.label for cluster in clusters], _MAX_NAMED_CLUSTERS) if clusters else "",
        unmatched=[] if "clusters" in problems else describe_unmatched(matchers.clusters, identities),
        audience=await _find_audience(request, clusters) if clusters else None,
        leaves_out_neighbours=bool(left_out),
        neighbour_labels=listed([each.label for each in neighbours], _MAX_NAMED_CLUSTERS) if neighbours else "",
        addable_names=[each.name for each in neighbours if is_list_of_names and permissions.can_operate(each.name)],
    )


async def _find_audience(request: web.Request, clusters: Sequence[ClusterIdentity]) -> Audience:
    pages = [page for page in request.app[ZKDASH].config.sharing.statuses if any(map(page.shows, clusters))]
    team_views = await _find_team_views(request, clusters)
    return Audience(
        page_titles=[page.title or page.name for page in pages],
        team_view_count=None if team_views is None else len(team_views),
        team_view_titles=[view.title for view in team_views or () if _may_know_title(request, view)],
    )


async def _find_team_views(request: web.Request, clusters: Sequence[ClusterIdentity]) -> list[ShareLink] | None:
    """Return the working team views that show one of the clusters; None if the database can't be read."""
    if SHARE_LINKS not in request.app:
        return []
    try:
        async with asyncio.timeout(_TEAM_VIEWS_TIMEOUT_S):
            views = await request.app[SHARE_LINKS].list_team_views()
    except StoreUnavailable, TimeoutError:
        return None
    views += list_declared_views(request.app[ZKDASH].config.sharing.views)
    names = {cluster.name for cluster in clusters}
    list_shown_clusters = request.app[SHOWN_CLUSTERS]
    return [view async for view in in_slices(views) if not names.isdisjoint(list_shown_clusters(view))]


def _may_know_title(request: web.Request, view: ShareLink) -> bool:
    """As in the list of share links, people know their own, and admins everybody's."""
    person = require_person(request)
    is_own = view.made_by == person.name and not view.is_declared
    return is_own or (person.is_admin and visible_to(request).reader.may_read_name(view.title))
