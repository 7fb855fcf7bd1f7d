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

    site.page("/views", views.list_views)
    site.action("/views", views.save_view, RequiredRole.VIEWER)
    site.action("/views/{id}", views.change_view, RequiredRole.VIEWER)
    site.action("/views/{id}/remove", views.remove_view, RequiredRole.VIEWER)

    site.page("/shares", links.list_links)
    site.action("/shares", links.create_link)
    site.page("/shares/new", links.show_form, RequiredRole.OPERATOR)
    site.action("/shares/{id}/revoke", links.revoke_link)
    site.action("/shares/{id}/release", links.release_link, RequiredRole.ADMIN)

    view_updates = Live(VIEW_TOPICS, guard=viewer.end_updates_if_expired)
    site.page("/s/{token}", viewer.show_view, RequiredRole.NOTHING, live=view_updates)
    site.action("/s/{token}", viewer.unlock_view, RequiredRole.NOTHING)
    site.resource("/s/{token}/live", viewer.serve_updates, RequiredRole.NOTHING)

    site.page("/status/{page}", status.show_page, RequiredRole.NOTHING)
    site.resource("/status/{page}/badge.svg", status.show_badge, RequiredRole.NOTHING)
    site.resource("/status/{page}/feed.atom", status.show_feed, RequiredRole.NOTHING)

    menus.add(
        Menu.OTHERS,
        MenuItem(key="views", text="Saved views", href="/views", shortcut="g v", also="filters named pinned"),
    )
    menus.add(
        Menu.OTHERS, MenuItem(key="shares", text="Shared links", href="/shares", shortcut="g l", also="links read-only")
    )
