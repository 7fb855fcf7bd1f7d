"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.recorder.pages import RECORDER
from zkdash.features.sessions.views import SESSIONS
from zkdash.features.timeline import api, event_page, outages_api, pages, retrospect_api, uptime_api, uptime_page
from zkdash.features.timeline.api import STREAMS, EventStreams
from zkdash.features.timeline.outage_page.pages import (
    OUTAGE_UPDATES,
    add_note,
    change_mark,
    download_postmortem,
    show_outage,
)
from zkdash.features.timeline.views import RECORD_TOPICS, TIMELINE, TimelineViews
from zkdash.status.topics import STATUS_CHANGED
from zkdash.store.topics import HISTORY_TROUBLE
from zkdash.web.core import Live, ShareMode, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.team_view import TeamViewPart
from zkdash.zookeeper.topics import STATE_TOPICS


def setup(app: App) -> None:
    site = app.site
    site.provide(STREAMS, app.services.add(EventStreams(site.dashboard)))
    site.provide(TIMELINE, app.services.add(TimelineViews(site.dashboard, site.app[SESSIONS], site.app.get(RECORDER))))
    site.add_page(
        "/timeline",
        pages.show_timeline,
        live=Live((*RECORD_TOPICS, *STATE_TOPICS, STATUS_CHANGED, HISTORY_TROUBLE)),
        share_link=ShareMode.LIVE_PAGE,
        cluster_filter=pages.filter_clusters,
    )
    site.add_page(
        "/timeline/uptime",
        uptime_page.show_uptime,
        share_link=ShareMode.LIVE_PAGE,
        cluster_filter=pages.filter_clusters,
    )
    site.add_to_team_views(TeamViewPart.STATUS, "/timeline/uptime")
    site.add_parameters_without_names("down", "month", "zone")
    site.add_api(uptime_api)
    for route, handler in (
        ("/timeline/outages/{id}", show_outage),
        ("/timeline/events/{id}", event_page.show_event),
        ("/timeline/events/{id}/story", event_page.show_story),
    ):
        site.add_page(route, handler, live=OUTAGE_UPDATES, share_link=ShareMode.LIVE_PAGE)
    site.add_to_team_views(TeamViewPart.STATUS, "/timeline", "/timeline/outages/{id}", "/timeline/events/{id}")
    site.add_resource("/timeline/outages/{id}/story.md", download_postmortem)
    site.add_resource("/timeline/events/{id}/story.md", download_postmortem)
    site.add_action("/timeline/outages/{id}/notes", add_note)
    site.add_action("/timeline/outages/{id}/mark", change_mark)
    site.add_api(api)
    site.add_api(outages_api)
    site.add_api(retrospect_api)
    menus.add(
        Menu.MAIN,
        MenuItem(
            key="timeline",
            text="Timeline",
            href="/timeline",
            shortcut="g t",
            search_terms="events transitions outages",
            order=3,
            icon="clock",
        ),
    )
    menus.add(
        Menu.OTHERS,
        MenuItem(
            key="uptime",
            text="Uptime",
            href="/timeline/uptime",
            search_terms="availability month report sla downtime csv",
            parent_key="timeline",
        ),
    )
    menus.add(
        Menu.CLUSTER,
        MenuItem(
            key="timeline",
            text="Timeline",
            href="/timeline?cluster={name}",
            shortcut="c t",
            search_terms="events",
            order=6,
        ),
    )
