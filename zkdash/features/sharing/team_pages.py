"""The pages of a team view, GET /s/{token}/{page}: each request is passed on to the handler of the ordinary page."""

from __future__ import annotations

import time
from urllib.parse import urlencode

from aiohttp import web

from zkdash.access.permissions import Person
from zkdash.access.sharing import ShareLink
from zkdash.common.clock import now_ms
from zkdash.features.sharing import entrance, viewer
from zkdash.features.sharing.pages import NotShared
from zkdash.features.sharing.team_views import TEAM_VIEWS, is_served_as_team_view
from zkdash.web.core import PAGE_ROUTES
from zkdash.web.core.elements import is_live_update
from zkdash.web.core.former_names import redirect_from_former_names
from zkdash.web.core.middleware import answer_failures
from zkdash.web.core.permissions import PERSON, authorize_person, get_route
from zkdash.web.core.rendering import is_partial
from zkdash.web.core.team_view import NOT_IN_VIEW, TeamView, serving
from zkdash.web.core.urls import url_for
from zkdash.web.live.endpoint import reroute


async def open_link(request: web.Request) -> web.Response:
    """GET /s/{token}, for both kinds of links. A team view begins with its overview."""
    if not is_live_update():
        share = await _find_link(request)
        if share is not None and is_served_as_team_view(share) and not share.is_over(now_ms()):
            location = f"{entrance.get_link_url(request)}/"
            return web.Response(status=303, headers=entrance.PRIVACY_HEADERS | {"Location": location})
    return await viewer.show_shared_page(request)


async def serve_updates(request: web.Request) -> web.StreamResponse:
    """GET /s/{token}/live, for both kinds of links."""
    share = await _find_link(request)
    if share is not None and is_served_as_team_view(share):
        return await _serve(request, share)
    return await viewer.serve_updates(request)


async def show_page(request: web.Request) -> web.StreamResponse:
    """GET /s/{token}/{page}"""
    started_at = time.monotonic()
    share = await _find_link(request)
    if share is None or share.is_over(now_ms()):
        return _reload_if_partial(request, await entrance.reject_link(request, started_at))
    if not is_served_as_team_view(share):
        raise web.HTTPNotFound(text="This link shows only one page. Remove what follows its token in the URL.")
    return await _serve(request, share)


async def _find_link(request: web.Request) -> ShareLink | None:
    return await request.app[TEAM_VIEWS].find_link(request.match_info["token"])


async def _serve(request: web.Request, share: ShareLink) -> web.StreamResponse:
    started_at = time.monotonic()
    views = request.app[TEAM_VIEWS]
    try:
        permissions = views.require_permissions(share)
    except NotShared:
        return _reload_if_partial(request, await entrance.reject_link(request, started_at))
    if not entrance.is_unlocked(request, share):
        is_opened_by_person = "text/html" in request.headers.get("Accept", "")
        return _reload_if_partial(request, entrance.render_password_form(status=200 if is_opened_by_person else 403))

    view = views.open(request, share, permissions)
    if view.wall_query is not None and not request.match_info.get("page") and not request.query:
        raise web.HTTPSeeOther(f"{request.rel_url}?{urlencode(view.wall_query)}")

    address = _find_address_within(request)
    with serving(view):
        page_request = await reroute(request, address)
        page_request[PERSON] = Person(permissions, via="share", session=f"share {share.id}")
        response = await answer_failures(page_request, lambda _: _run_handler(page_request, view))

    is_page = get_route(page_request) in request.app[PAGE_ROUTES] and response.status == 200
    if is_page and views.is_new_visit(view, request.remote or ""):
        await entrance.record_visit(request, share)
    if not response.prepared:
        response.headers.update(entrance.PRIVACY_HEADERS)
    return response


def _find_address_within(request: web.Request) -> str:
    """Return what follows the token in the URL, still encoded."""
    segments_before = url_for("/s/TOKEN").count("/")
    return "/" + request.rel_url.raw_path_qs.split("/", segments_before + 1)[-1].lstrip("/")  # // would begin a host


async def _run_handler(request: web.Request, view: TeamView) -> web.StreamResponse:
    if request.match_info.http_exception is not None:
        raise web.HTTPNotFound(text=NOT_IN_VIEW)
    view.admit(request, get_route(request))
    redirect_from_former_names(request)
    authorize_person(request)
    return await request.match_info.handler(request)


def _reload_if_partial(request: web.Request, response: web.Response) -> web.Response:
    """Let htmx load the whole page again, instead of putting this one into a part of it."""
    if is_partial(request):
        response.headers["HX-Refresh"] = "true"
    return response
