"""Pages about the applications that use ZooKeeper."""

from __future__ import annotations

from zkdash.apps.service import CHANGED
from zkdash.web.apps import page
from zkdash.web.core import STATE_MESSAGES, Live, Shared, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.site import Site


def setup(site: Site) -> None:
    site.page("/clusters/{name}/apps", page.index, live=Live((CHANGED, *STATE_MESSAGES)), shared=Shared.LIVE)
    live = Live((CHANGED, *STATE_MESSAGES), follow=page.follow, check_interval_s=60.0)
    site.page("/clusters/{name}/apps/{app}", page.show, live=live, shared=Shared.LIVE)
    site.page("/clusters/{name}/rule", page.try_rule)
    also = "kafka locks elections services"
    menus.add(Menu.CLUSTER, MenuItem("apps", "Applications", "/clusters/{name}/apps", "c p", also, order=3))
