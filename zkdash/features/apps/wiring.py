"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.apps.topics import APPLICATIONS_CHANGED
from zkdash.context import App
from zkdash.features.apps import api, pages
from zkdash.web.core import Live, Shared, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.zookeeper.topics import STATE_TOPICS


def setup(app: App) -> None:
    site = app.site
    site.page(
        "/clusters/{name}/apps", pages.index, live=Live((APPLICATIONS_CHANGED, *STATE_TOPICS)), shared=Shared.LIVE
    )
    live = Live((APPLICATIONS_CHANGED, *STATE_TOPICS), follow=pages.follow, check_interval_s=60.0)
    site.page("/clusters/{name}/apps/{app}", pages.show, live=live, shared=Shared.LIVE)
    site.page("/clusters/{name}/rule", pages.try_rule)
    site.api(api)
    also = "kafka locks elections services"
    menus.add(Menu.CLUSTER, MenuItem("apps", "Applications", "/clusters/{name}/apps", "c p", also, order=3))
