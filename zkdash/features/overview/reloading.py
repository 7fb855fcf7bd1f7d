"""The Reload button for an edited configuration file: POST /reload."""

from __future__ import annotations

from aiohttp import web

from zkdash.web.core import ZKDASH
from zkdash.web.core.forms import find_form_page_url, read_form, redirect
from zkdash.web.core.permissions import require_person
from zkdash.web.core.urls import url_for


async def reload_configuration(request: web.Request) -> web.Response:
    """POST /reload"""
    dashboard = request.app[ZKDASH]
    person = require_person(request)
    if not dashboard.access.may_add_clusters(person):
        raise web.HTTPForbidden(
            text="Only admins of all clusters can reload the configuration. Without sign-in, "
            "this is only allowed if zkdash listens on localhost."
        )
    await read_form(request, ())
    if dashboard.reload is None:
        raise web.HTTPServiceUnavailable(text="zkdash is still starting. Try again in a moment.")

    await dashboard.audit.record("config-reload", person, address=request.remote or "")
    has_worked = await dashboard.reload()
    page_url = find_form_page_url(request, {"back": ""}, url_for("/"))
    if page_url.startswith(url_for("/add-cluster")):
        page_url = url_for("/")  # which shows the new cluster
    return redirect(page_url, "reloaded" if has_worked else "")
