"""The timeline: GET /timeline."""

from __future__ import annotations

from aiohttp import web
from markupsafe import Markup

from zkdash.common.events import State
from zkdash.common.priority import give_way, in_slices
from zkdash.features.timeline.address import TimelineAddress, View, parse_address
from zkdash.features.timeline.views import TIMELINE, RenderedLanes, TimelineView, find_matching_clusters
from zkdash.web.components.page_filter import parse_page_filter
from zkdash.web.core.permissions import is_for_share_link
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.time_range import RANGE_WORDS, keep_range_in_tabs
from zkdash.web.core.urls import url_for_cluster
from zkdash.web.core.visibility import Visible, visible_to

MAX_OUTAGES_SHOWN = 100
"""How many outages of a row are listed beside the list."""


async def show_timeline(request: web.Request) -> web.Response:
    """GET /timeline?view=&q=&range=&from=&to=&cluster=&state=&before=&outage=&down=&in="""
    visible = visible_to(request)
    views = request.app[TIMELINE]
    address, problems = parse_address(request.query, is_shared=is_for_share_link(request))
    # An invalid start leaves the default range. A link must not show a range that nobody has shared.
    has_content = not problems or (problems.keys() == {"from"} and not is_for_share_link(request))
    permissions = visible.permissions
    content = await views.read(address, permissions) if has_content else TimelineView(address, permissions)

    watched_names = visible.clusters.names()
    selected_names = address.filters.clusters
    unwatched_names = [name for name in selected_names if name not in watched_names]
    cluster = visible.clusters.get(selected_names[0]) if len(selected_names) == 1 else None
    lanes = await views.render_lanes(content)
    lane_rows = (
        await _render_lane_rows(visible, address, lanes, is_of_cluster=cluster is not None) if has_content else {}
    )
    await give_way()
    return render(
        request,
        "timeline/page.html",
        status=400 if problems else 200,
        address=address,
        page_filter=parse_page_filter(address.search, visible, is_for_link=is_for_share_link(request)),
        problems=problems,
        has_content=has_content,
        typed_times={key: request.query.get(key, "") for key in ("from", "to")},
        ranges=RANGE_WORDS,
        names=[*watched_names, *unwatched_names],
        cluster=cluster,
        sees_clients=cluster is not None and cluster.may_see_clients(),
        cluster_menu=keep_range_in_tabs(address.filters),
        states={state: state for state in State},
        content=content,
        rows=await views.render_rows(content),
        unprobed_count=_count_unprobed_clusters(visible, content) if address.view is View.ELECTIONS else 0,
        lacks_recent_events=visible.events.lacks_recent,
        lanes=lanes,
        lane_rows=lane_rows,
        is_shared=is_for_share_link(request),
        max_outages=MAX_OUTAGES_SHOWN,
    )


def _count_unprobed_clusters(visible: Visible, content: TimelineView) -> int:
    return sum(cluster.name in content.segments and not cluster.config.probe for cluster in visible.clusters)


async def _render_lane_rows(
    visible: Visible, address: TimelineAddress, lanes: RenderedLanes, *, is_of_cluster: bool
) -> dict[str, Markup]:
    watched_names = set(visible.clusters.names())
    rows = {}
    async for lane in in_slices(lane for group in lanes.groups for lane in group.lanes):
        url = url_for_cluster(lane.name) if is_of_cluster else address.url(clusters=(lane.name,))
        rows[lane.name] = fragment(
            "timeline/_lane_row.html",
            lane=lane,
            markup=lanes.markup[lane.name],
            label=visible.clusters.label(lane.name),
            url=url if lane.name in watched_names else "",
        )
    return rows


def filter_clusters(request: web.Request) -> list[str] | None:
    """Return the clusters that a link with the timeline's search shows; None without a search."""
    address, _problems = parse_address(request.query)
    return find_matching_clusters(visible_to(request), address, is_for_link=True) if address.search else None
