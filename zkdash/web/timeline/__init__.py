"""The timeline of events."""

from __future__ import annotations

from zkdash.web.core import STATE_MESSAGES, Live, Shared, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.site import Site
from zkdash.web.timeline import page
from zkdash.web.timeline.views import RECORDS, TIMELINE, TimelineViews


def setup(site: Site) -> None:
    site.serve(TIMELINE, TimelineViews(site.dashboard))
    site.page("/timeline", page.index, live=Live((*RECORDS, *STATE_MESSAGES)), shared=Shared.LIVE)
    site.page("/timeline/events/{id}", page.event, shared=Shared.LIVE)
    site.page("/timeline/events/{id}/story", page.story, shared=Shared.LIVE)
    site.resource("/timeline/events/{id}/story.md", page.markdown)
    menus.add(Menu.MAIN, MenuItem("timeline", "Timeline", "/timeline", "g t", "events transitions"))
    menus.add(Menu.CLUSTER, MenuItem("timeline", "Timeline", "/timeline?cluster={name}", "c t", "events", order=10))
