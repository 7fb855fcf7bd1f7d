"""Pages for people outside the team: share links and status pages. Also saved views."""

from __future__ import annotations

from zkdash.access.permissions import RequiredRole
from zkdash.common.tasks import TimedCache
from zkdash.web.core import Live, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.site import Site
from zkdash.web.sharing import links, status, viewer, views
from zkdash.web.sharing.status import STATUSES
from zkdash.web.sharing.viewer import SHARING, WAKES, Sharing


def setup(site: Site) -> None:
    site.serve(SHARING, Sharing(site.dashboard))
    site.app[STATUSES] = TimedCache()
    site.page("/views", views.index)
    site.action("/views", views.save, RequiredRole.VIEWER)
    site.action("/views/{id}", views.change, RequiredRole.VIEWER)
    site.action("/views/{id}/remove", views.remove, RequiredRole.VIEWER)
    site.page("/shares", links.index)
    site.action("/shares", links.create)
    site.page("/shares/new", links.new, RequiredRole.OPERATOR)
    site.action("/shares/{id}/revoke", links.revoke)
    site.action("/shares/{id}/release", links.release, RequiredRole.ADMIN)
    site.page("/s/{token}", viewer.show, RequiredRole.NOTHING, live=Live(WAKES, guard=viewer.guard))
    site.action("/s/{token}", viewer.unlock, RequiredRole.NOTHING)
    site.resource("/s/{token}/live", viewer.live, RequiredRole.NOTHING)
    site.page("/status/{page}", status.show, RequiredRole.NOTHING)
    site.resource("/status/{page}/badge.svg", status.badge, RequiredRole.NOTHING)
    site.resource("/status/{page}/feed.atom", status.feed, RequiredRole.NOTHING)
    menus.add(Menu.OTHERS, MenuItem("views", "Saved views", "/views", "g v", "filters named pinned"))
    menus.add(Menu.OTHERS, MenuItem("shares", "Shared links", "/shares", "g l", "links read-only"))
