"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.context import App
from zkdash.features.clusters.wiring import LIVE
from zkdash.features.restart import pages
from zkdash.features.restart.service import RestartSilences
from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem


def setup(app: App) -> None:
    app.services.add(RestartSilences(app.bus, app.ensemble, app.alerts))

    app.site.add_page("/clusters/{name}/restart", pages.show_restart, live=LIVE)
    app.site.add_action("/clusters/{name}/restart", pages.begin_restart)

    keywords = "maintenance upgrade reboot"
    menus.add(
        Menu.CLUSTER,
        MenuItem(
            key="restart",
            text="Rolling restart",
            href="/clusters/{name}/restart",
            shortcut="c r",
            search_terms=keywords,
            order=9,
            icon="refresh-cw",
            hint="Shows which server to restart next.",
            parent_key=menus.MAINTENANCE,
        ),
    )
