"""Add the feature to zkdash."""

from __future__ import annotations

from cachetools import TTLCache

from zkdash.access.permissions import RequiredRole
from zkdash.context import App
from zkdash.features.overview import pages, reloading
from zkdash.features.overview.board import BOARD, Board
from zkdash.features.overview.groups import MAX_CACHE_ENTRIES
from zkdash.features.versions.releases import follow_releases
from zkdash.web.core import Live, ShareMode, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.rendering import FRAME_RENDERER
from zkdash.web.core.team_view import TeamViewPart


def setup(app: App) -> None:
    site = app.site
    board = app.services.add(Board(site.dashboard, follow_releases(app.config)))
    site.provide(BOARD, board)
    site.provide(FRAME_RENDERER, board.frames)
    site.provide(pages.PAGE_CACHE, TTLCache(MAX_CACHE_ENTRIES, pages.PAGE_TTL_S))

    site.add_page(
        "/",
        pages.show_overview,
        live=Live(follow=pages.follow_board, urgent=True),
        share_link=ShareMode.LIVE_PAGE,
        cluster_filter=pages.filter_clusters,
    )
    site.add_resource("/frame", pages.show_frame_updates, live=Live(follow=pages.follow_board, urgent=True))
    site.add_resource("/favicon.svg", pages.serve_favicon, RequiredRole.NOTHING)
    site.add_resource("/favicon.ico", pages.serve_favicon, RequiredRole.NOTHING)
    site.add_to_team_views(TeamViewPart.STATUS, "/", "/frame")
    site.add_action("/acknowledge", pages.acknowledge_clusters)
    site.add_action("/hide-unheard", pages.hide_unheard, RequiredRole.VIEWER)
    site.add_action("/reload", reloading.reload_configuration)

    menus.add(
        Menu.MAIN,
        MenuItem(
            key="overview",
            text="Clusters",
            href="/",
            shortcut="g o",
            search_terms="home overview",
            order=1,
            icon="layout-dashboard",
        ),
    )
    menus.add(
        Menu.OTHERS,
        MenuItem(key="wall", text="Wall screen", href="/?view=wall", shortcut="g b", search_terms="big board kiosk tv"),
    )
