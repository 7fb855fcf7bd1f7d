"""GET /live?page=URL, and the requests with which zkdash runs the handlers of its own pages."""

from __future__ import annotations

from collections.abc import Collection

from aiohttp import web
from yarl import URL

from zkdash.access.permissions import Decision, RequiredRole, decide
from zkdash.web.core import LIVE
from zkdash.web.core.middleware import refuse_foreign_origin
from zkdash.web.core.permissions import PERSON, current_person, get_required_role, get_route
from zkdash.web.core.team_view import current_team_view
from zkdash.web.core.urls import site_url_for, url_for
from zkdash.web.core.visibility import visible_to
from zkdash.web.live.service import LIVE_PAGES

MAX_PAGES = 8


async def live_updates(request: web.Request) -> web.StreamResponse:
    """GET /live?page=…&page=…: a websocket with live updates, or the present state as an HTTP response."""
    refuse_foreign_origin(request)
    addresses = list(dict.fromkeys(filter(None, request.query.getall("page", []))))
    if not 0 < len(addresses) <= MAX_PAGES:
        raise web.HTTPBadRequest(text=f"Specify 1 to {MAX_PAGES} pages: /live?page=/timeline")
    return await serve_pages(request, [await _to_live_page_request(request, address) for address in addresses])


async def serve_pages(request: web.Request, pages: Collection[web.Request]) -> web.StreamResponse:
    """Send the live elements of pages over a websocket, or once as an HTTP response."""
    if is_websocket(request):
        return await request.app[LIVE_PAGES].listen(request, pages)
    return await request.app[LIVE_PAGES].poll(pages)


def is_websocket(request: web.Request) -> bool:
    """Return whether the request asks for a websocket."""
    return bool(web.WebSocketResponse().can_prepare(request))


async def _to_live_page_request(request: web.Request, address: str) -> web.Request:
    """Return a request for one of zkdash's live pages by the same user. Raises 400 if there is none for them."""
    not_found = web.HTTPBadRequest(text=f"There is no live page {address}.")
    if not address.startswith("/") or address.startswith("//"):
        raise not_found
    try:
        page_request = await build_content_request(request, address)
    except ValueError:
        raise not_found from None

    person = current_person(request)
    page_request[PERSON] = person
    if page_request.match_info.http_exception is not None or get_route(page_request) not in request.app[LIVE]:
        raise not_found
    if get_required_role(page_request) is RequiredRole.NOTHING:  # a shared page, which may need a password
        raise not_found

    cluster = page_request.match_info.get("name")
    if cluster is not None and visible_to(page_request).clusters.get(cluster) is None:
        raise not_found
    if decide(person, get_required_role(page_request), cluster) is not Decision.YES:
        raise not_found
    if view := current_team_view():
        view.admit(page_request, get_route(page_request))
    return page_request


async def build_content_request(request: web.Request, address: str) -> web.Request:
    """Return a request for only the content of a page, without the tree of znodes. Raises ValueError.

    Of the original request's headers, only Host is passed on.
    """
    headers = {"Host": request.host, "HX-Request": "true", "HX-Request-Type": "partial", "HX-Target": "div#node"}
    return await reroute(request.clone(method="GET", headers=headers), address)


async def reroute(request: web.Request, address: str) -> web.Request:
    """Return a copy of a request for another URL, given without base_path, with its handler. Raises ValueError."""
    match = await request.app.router.resolve(request.clone(rel_url=URL(site_url_for(address), encoded=True)))
    match.add_app(request.app)
    page_request = request.clone(rel_url=URL(url_for(address), encoded=True))
    page_request._match_info = match  # aiohttp has no public way to pass a request to another handler
    return page_request
