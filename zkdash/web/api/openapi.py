"""The OpenAPI document: GET /api/openapi.json and /api/docs."""

from __future__ import annotations

import asyncio
from functools import cache
from importlib import import_module
from pkgutil import iter_modules
from typing import Annotated, Any

import orjson
from aiohttp import web
from markupsafe import Markup

import zkdash
from zkdash.access.permissions import RequiredRole
from zkdash.common.files import read_table
from zkdash.web import api
from zkdash.web.api import SCHEMAS, Operation, Schema, get, metrics
from zkdash.web.api.events import STREAMS, EventStreams
from zkdash.web.api.metrics import METRICS, Metrics
from zkdash.web.api.znodes import EXPORTS, MAX_EXPORTS
from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.site import Route, Site
from zkdash.web.core.urls import at
from zkdash.web.live.service import LIVE_PAGES


@cache
def build() -> dict[str, Any]:
    """Return the document."""
    paths: dict[str, Schema] = {}
    for operation in sorted(OPERATIONS, key=lambda operation: operation.path):
        paths.setdefault(operation.path, {})[operation.method.lower()] = operation.described()
    document: Schema = read_table(__file__, "openapi.toml")
    document["info"]["version"] = zkdash.__version__
    document["components"]["schemas"] = SCHEMAS
    return document | {"paths": paths}


@get(
    "/api/openapi.json", "about", refused=(401, 403), answer=Annotated[dict[str, Any], "The document, in OpenAPI 3.1."]
)
async def get_document(_request: web.Request) -> web.Response:
    """Get this document."""
    here = await asyncio.to_thread(build) | {"servers": [{"url": at("/")}]}
    return web.Response(body=orjson.dumps(here, option=orjson.OPT_INDENT_2), content_type="application/json")


@get("/api/docs", "about", refused=(401, 403), answer=Annotated[str, "The web page."], of="text/html")
async def get_docs(request: web.Request) -> web.Response:
    """Get this document as a web page."""
    sections = await asyncio.to_thread(_sections)
    return render(request, "api/docs.html", document=build(), sections=sections)


@cache
def _sections() -> Markup:
    """Render the operations and schemas, which never change. It takes 0.2 s."""
    return fragment("api/_document.html", document=build(), schemas=SCHEMAS)


def setup(site: Site) -> None:
    """Add the API, the event stream, metrics and health checks."""
    streams = site.serve(STREAMS, EventStreams(site.dashboard))
    site.serve(METRICS, Metrics(site.dashboard, site.app[LIVE_PAGES], streams))
    site.app[EXPORTS] = asyncio.Semaphore(MAX_EXPORTS)
    for operation in OPERATIONS:
        site.add(Route(operation.method, operation.path, operation.respond, operation.role, operation is get_docs))
    menus.add(Menu.OTHERS, MenuItem("api", "API", "/api/docs", "", "json openapi"))
    site.resource("/metrics", metrics.metrics)
    for path, handler in (("/healthz", metrics.healthz), ("/readyz", metrics.readyz)):
        site.resource(path, handler, RequiredRole.NOTHING)
        if at(""):
            site.app.router.add_get(path, handler)  # health checks also work without base_path


OPERATIONS = [
    operation
    for module in iter_modules(api.__path__)
    for operation in vars(import_module(f"{api.__name__}.{module.name}")).values()
    if isinstance(operation, Operation)
]
"""The operations in all modules of this package. Of two whose paths fit a request, the first serves it."""
