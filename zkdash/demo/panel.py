"""The panel above the pages of the demo's zkdash, in which visitors cause troubles and undo them."""

from __future__ import annotations

import asyncio
from dataclasses import replace

from aiohttp import web
from aiohttp.typedefs import Handler
from markupsafe import Markup

from zkdash.demo.mailbox import UNDO, DemoState, Mailbox
from zkdash.demo.troubles import SCRIPT, SMALL_SCRIPT, TROUBLE_BY_KEY, Trouble
from zkdash.web.core import DEMO_PANEL, PAGE_ROUTES, forms
from zkdash.web.core.permissions import get_route, is_for_outsiders
from zkdash.web.core.query import check_for_unknown_parameters
from zkdash.web.core.rendering import fragment, is_partial
from zkdash.web.core.urls import url_for
from zkdash.web.site import Site

MAILBOX = web.AppKey("demo mailbox", Mailbox)


def add_panel(site: Site, mailbox: Mailbox) -> None:
    site.provide(MAILBOX, mailbox)
    site.app.middlewares.append(put_panel_on_pages)
    site.add_resource("/demo", show_panel)
    site.add_action("/demo", request_change)


@web.middleware
async def put_panel_on_pages(request: web.Request, handler: Handler) -> web.StreamResponse:
    is_page = request.method == "GET" and get_route(request) in request.app[PAGE_ROUTES] and not is_partial(request)
    if is_page and not is_for_outsiders(request):
        request[DEMO_PANEL] = await _render_panel(request, "demo/_frame.html")
    return await handler(request)


async def show_panel(request: web.Request) -> web.Response:
    """GET /demo"""
    check_for_unknown_parameters(request)
    return web.Response(text=await _render_panel(request), content_type="text/html")


async def request_change(request: web.Request) -> web.Response:
    """POST /demo (change): the key of a trouble, or "undo"."""
    mailbox = request.app[MAILBOX]
    form = await forms.read_form(request, ("change", "back"))
    state = await asyncio.to_thread(mailbox.read_state)
    choices = [*(trouble.key for trouble in _list_offered_troubles(state)), UNDO]
    if form["change"] not in choices:
        raise web.HTTPBadRequest(text=f"The field change must be one of: {', '.join(choices)}.")

    await asyncio.to_thread(mailbox.add_request, form["change"])
    if is_partial(request):
        return web.Response(text=await _render_panel(request), content_type="text/html")
    raise web.HTTPSeeOther(forms.find_form_page_url(request, form, url_for("/")))


async def _render_panel(request: web.Request, template: str = "demo/_panel.html") -> Markup:
    state = await asyncio.to_thread(_read_state, request.app[MAILBOX])
    trouble = TROUBLE_BY_KEY.get(state.trouble_key)
    return fragment(template, state=state, trouble=trouble, offered_troubles=_list_offered_troubles(state))


def _read_state(mailbox: Mailbox) -> DemoState:
    has_requests = mailbox.has_requests()  # first, because the demo removes a request after it has written the result
    state = mailbox.read_state()
    return replace(state, progress=state.progress or "Working on it") if has_requests else state


def _list_offered_troubles(state: DemoState) -> list[Trouble]:
    return [trouble for trouble in (SMALL_SCRIPT if state.is_small else SCRIPT) if trouble.button]
