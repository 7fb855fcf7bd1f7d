"""The website before any feature has added to it: middlewares, static files and live updates."""

from __future__ import annotations

from aiohttp import web

from zkdash.access.permissions import RequiredRole
from zkdash.common.services import Services
from zkdash.ensemble.clients import RequestCounts
from zkdash.web.core import CHILDREN, LIVE, REQUEST_COUNTS, SERVER_QUERIES, Dashboard, actions, assets
from zkdash.web.core.audit import RECENT_UNMASKING, RecentUnmasking
from zkdash.web.core.forms import MAX_BODY_BYTES
from zkdash.web.core.middleware import MIDDLEWARES, add_security_headers
from zkdash.web.core.team_view import TeamViewPart
from zkdash.web.core.urls import get_base_path, set_base_path, url_for
from zkdash.web.live.endpoint import live_updates
from zkdash.web.live.service import LIVE_PAGES, LivePages
from zkdash.web.live.sessions import SESSIONS, WebsocketSessions, remember_websockets
from zkdash.web.site import Site
from zkdash.znodes.children import ChildrenReader
from zkdash.znodes.holders import ServerQueries

ENTRY_PATH = "/start"


def create_site(dashboard: Dashboard, services: Services) -> Site:
    """Return a website with what all features need, and add its services."""
    set_base_path(dashboard.config.web.base_path)
    site = Site(dashboard, web.Application(middlewares=MIDDLEWARES, client_max_size=MAX_BODY_BYTES))
    site.provide(CHILDREN, ChildrenReader())
    site.provide(REQUEST_COUNTS, RequestCounts())
    site.provide(RECENT_UNMASKING, RecentUnmasking())
    site.provide(SERVER_QUERIES, services.add(ServerQueries()))

    site.provide(SESSIONS, services.add(WebsocketSessions(dashboard)))
    site.provide(LIVE_PAGES, services.add(LivePages(dashboard, site.app[LIVE])))
    site.add_resource("/live", live_updates)
    site.add_to_team_views(TeamViewPart.STATUS, "/live")
    site.app.on_response_prepare.append(remember_websockets)

    site.add_resource("/acts.css", actions.serve_actions_stylesheet)
    site.add_resource("/static/{version}/{path:.+}", assets.serve_asset, RequiredRole.NOTHING)
    site.app.on_response_prepare.append(add_security_headers)
    if get_base_path():
        site.app.router.add_get("/", redirect_to_base_path)
        site.app.router.add_get(get_base_path(), redirect_to_overview)
        site.add_resource(ENTRY_PATH, redirect_to_overview, RequiredRole.NOTHING)
    return site


async def redirect_to_base_path(_request: web.Request) -> web.Response:
    """GET / if base_path is set. Behind a proxy that removes it, a redirect straight to the overview would loop."""
    raise web.HTTPFound(url_for(ENTRY_PATH))


async def redirect_to_overview(_request: web.Request) -> web.Response:
    """Redirect to the overview."""
    raise web.HTTPFound(url_for("/"))
