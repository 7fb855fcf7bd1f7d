"""The website as an aiohttp application, put together from its features."""

from __future__ import annotations

from aiohttp import web

from zkdash.access.permissions import RequiredRole
from zkdash.ensemble.clients import RequestCounts
from zkdash.web import account, alerts, apps, changes, clusters, forecast, overview, sessions, sharing, timeline, znodes
from zkdash.web import help as help_pages
from zkdash.web import live as live_pages
from zkdash.web.api import openapi as api
from zkdash.web.core import CHILDREN, HOLDERS, REQUEST_COUNTS, Dashboard, actions, assets
from zkdash.web.core.audit import UNMASKED, RecentUnmasking
from zkdash.web.core.forms import MAX_BODY_BYTES
from zkdash.web.core.middleware import MIDDLEWARES, add_security_headers
from zkdash.web.core.site import Site
from zkdash.web.core.urls import at, mount
from zkdash.znodes.children import ChildrenReader
from zkdash.znodes.holders import Holders

FEATURES = (
    *(live_pages, api, overview, clusters, sessions, forecast, apps, changes, znodes, timeline, alerts, sharing),
    *(account, help_pages),
)
"""What the website consists of. Each has a function `setup(site)`, and is started in this order."""


def site_of(dashboard: Dashboard) -> Site:
    """Put the website together: each feature adds its pages and services."""
    mount(dashboard.config.web.base_path)
    site = Site(dashboard, web.Application(middlewares=MIDDLEWARES, client_max_size=MAX_BODY_BYTES))
    site.app[CHILDREN], site.app[REQUEST_COUNTS] = ChildrenReader(), RequestCounts()
    site.app[UNMASKED] = RecentUnmasking()
    site.serve(HOLDERS, Holders())
    for feature in FEATURES:
        feature.setup(site)
    site.resource("/acts.css", actions.stylesheet)
    site.resource("/static/{version}/{path:.+}", assets.serve, RequiredRole.NOTHING)
    site.app.on_response_prepare.append(add_security_headers)
    if at(""):  # users are redirected to it
        for path in ("/", at("")):
            site.app.router.add_get(path, below)
    return site


async def below(_request: web.Request) -> web.Response:
    """GET / if base_path is set: redirect to the overview."""
    raise web.HTTPFound(at("/"))
