"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.access.permissions import RequiredRole
from zkdash.common.tasks import TimedCache
from zkdash.context import App
from zkdash.features.sharing import links, status, viewer, views
from zkdash.features.sharing.rail import VIEW_CACHE, ViewCache, add_rail_views
from zkdash.features.sharing.service import SHARING, VIEW_TOPICS, Sharing
from zkdash.features.sharing.status import STATUS_PAGE_CACHE
from zkdash.web.core import Live, menus
from zkdash.web.core.menus import Menu, MenuItem


def setup(app: App) -> None:
    site = app.site
    site.provide(SHARING, app.services.add(Sharing(site.dashboard)))
    site.provide(STATUS_PAGE_CACHE, TimedCache())
    site.provide(VIEW_CACHE, app.services.add(ViewCache(site.dashboard)))
    site.app.middlewares.append(add_rail_views)

    site.add_page("/views", views.list_views)
    site.add_action("/views", views.save_view, RequiredRole.VIEWER)
    site.add_action("/views/{id}", views.change_view, RequiredRole.VIEWER)
    site.add_action("/views/{id}/remove", views.remove_view, RequiredRole.VIEWER)

    site.add_page("/shares", links.list_links)
    site.add_action("/shares", links.create_link)
    site.add_page("/shares/new", links.show_form, RequiredRole.OPERATOR)
    site.add_action("/shares/{id}/revoke", links.revoke_link)
    site.add_action("/shares/{id}/release", links.release_link, RequiredRole.ADMIN)

    view_updates = Live(VIEW_TOPICS, guard=viewer.end_updates_if_expired)
    site.add_page("/s/{token}", viewer.show_view, RequiredRole.NOTHING, live=view_updates)
    site.add_action("/s/{token}", viewer.unlock_view, RequiredRole.NOTHING)
    site.add_resource("/s/{token}/live", viewer.serve_updates, RequiredRole.NOTHING)

    site.add_page("/status/{page}", status.show_page, RequiredRole.NOTHING)
    site.add_resource("/status/{page}/badge.svg", status.show_badge, RequiredRole.NOTHING)
    site.add_resource("/status/{page}/feed.atom", status.show_feed, RequiredRole.NOTHING)

    menus.add(
        Menu.OTHERS,
        MenuItem(key="views", text="Saved views", href="/views", shortcut="g v", search_terms="filters named pinned"),
    )
    menus.add(
        Menu.OTHERS,
        MenuItem(key="shares", text="Shared links", href="/shares", shortcut="g l", search_terms="links read-only"),
    )
