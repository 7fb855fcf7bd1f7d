"""The overview of all clusters, and the frame around every page."""

from __future__ import annotations

from zkdash.access.permissions import RequiredRole
from zkdash.web.core import Live, Shared, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.rendering import FRAMES
from zkdash.web.core.site import Site
from zkdash.web.overview import page
from zkdash.web.overview.board import BOARD, Board
from zkdash.web.overview.page import KEPT_PAGES, KeptPages


def setup(site: Site) -> None:
    board = site.serve(BOARD, Board(site.dashboard))
    site.app[FRAMES], site.app[KEPT_PAGES] = board, KeptPages()
    site.page("/", page.index, live=Live(follow=page.follow, urgent=True), shared=Shared.LIVE)
    site.resource("/frame", page.frame, live=Live(follow=page.follow, urgent=True))
    site.resource("/favicon.svg", page.favicon, RequiredRole.NOTHING)
    site.resource("/favicon.ico", page.favicon, RequiredRole.NOTHING)
    site.action("/acknowledge", page.acknowledge)
    menus.add(Menu.MAIN, MenuItem("overview", "Overview", "/", "g o", "home clusters"))
    menus.add(Menu.OTHERS, MenuItem("wall", "Wall screen", "/?view=wall", "g b", "big board kiosk tv"))
