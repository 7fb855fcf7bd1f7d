"""Saved views: GET /views."""

from __future__ import annotations

from aiohttp import web

from zkdash.access.permissions import Role
from zkdash.access.sharing import SavedView, SavedViews
from zkdash.features.sharing.rail import SAVED_VIEW_CACHE, is_view_visible
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import MAX_AUDIT_TEXT_LENGTH, write_audit_entry
from zkdash.web.core.forms import read_form, read_text_field
from zkdash.web.core.page_address import is_page, is_page_visible, resolve_page
from zkdash.web.core.permissions import require_person
from zkdash.web.core.query import Query, parse_id
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for

MAX_NAME_LENGTH = 80
EMPTY_FORM = {"of": "", "name": "", "for": "", "pinned": ""}


async def list_views(request: web.Request) -> web.Response:
    """GET /views?of="""
    page_url = Query(request, ("of",)).text("of")
    if not await is_page(request, page_url):
        page_url = ""
    return await _render_list(request, form=EMPTY_FORM | {"of": page_url}, problems={})


async def _render_list(request: web.Request, *, form: dict[str, str], problems: dict[str, str]) -> web.Response:
    """Return the list with a form to save a view."""
    person = require_person(request)
    views = await _get_saved_views(request).all(person.name)
    visible_views = [view for view in views if await is_view_visible(request, view)]
    changeable_ids = {view.id for view in visible_views if await _may_change(request, view)}

    return render(
        request,
        "sharing/views.html",
        status=400 if problems else 200,
        views=visible_views,
        changeable_ids=changeable_ids,
        form=form,
        problems=problems,
        person=person,
        may_save_for_team=person.role >= Role.OPERATOR,
    )


async def save_view(request: web.Request) -> web.Response:
    """POST /views (of, name, for, pinned)"""
    person = require_person(request)
    unread_request = request.clone()  # a request can't be cloned once its body was read
    form = await read_form(request, EMPTY_FORM)
    page_url = form["of"]
    owner = person.name if form["for"] == "me" else ""

    problems: dict[str, str] = {}
    name = _read_name(form, problems)
    if not await is_page(unread_request, page_url):
        problems["of"] = "Only zkdash's own pages can be saved."
    if not owner and not problems and not await _is_operator_of_page(unread_request, page_url):
        problems["for"] = (
            "Saving for the team requires the operator role on every cluster in this view. Save it for yourself "
            "instead."
        )
    if problems:
        return await _render_list(unread_request, form=form, problems=problems)

    try:
        await _get_saved_views(request).save(name, page_url, owner, person.name, pinned=form["pinned"] == "yes")
    except ValueError as error:
        return await _render_list(unread_request, form=form, problems={"name": f"{str(error).capitalize()}."})
    await write_audit_entry(request, "view-save", name, of=page_url[:MAX_AUDIT_TEXT_LENGTH])
    await request.app[SAVED_VIEW_CACHE].refresh()
    return forms.redirect(url_for("/views"), "saved")


async def change_view(request: web.Request) -> web.Response:
    """POST /views/{id} (name, pinned)"""
    view = await _require_changeable_view(request)
    unread_request = request.clone()
    form = await read_form(request, ("name", "pinned"))

    problems: dict[str, str] = {}
    name = _read_name(form, problems)
    if problems:
        return await _render_list(unread_request, form=EMPTY_FORM | {"name": form["name"]}, problems=problems)

    await _get_saved_views(request).change(view.id, name, pinned=form["pinned"] == "yes")
    await write_audit_entry(request, "view-save", name, of=view.address[:MAX_AUDIT_TEXT_LENGTH])
    await request.app[SAVED_VIEW_CACHE].refresh()
    return forms.redirect(url_for("/views"), "saved")


async def remove_view(request: web.Request) -> web.Response:
    """POST /views/{id}/remove"""
    view = await _require_changeable_view(request)
    await read_form(request, ())

    await _get_saved_views(request).remove(view.id)
    await write_audit_entry(request, "view-remove", view.name, of=view.address[:MAX_AUDIT_TEXT_LENGTH])
    await request.app[SAVED_VIEW_CACHE].refresh()
    return forms.redirect(url_for("/views"), "removed")


def _get_saved_views(request: web.Request) -> SavedViews:
    dashboard = request.app[ZKDASH]
    return SavedViews(dashboard.store, dashboard.access.normalize)


def _read_name(form: dict[str, str], problems: dict[str, str]) -> str:
    """Return the name in the form, and add its error to `problems`."""
    name = read_text_field(form, "name", MAX_NAME_LENGTH, problems)
    if not name:
        problems.setdefault("name", "Enter a name.")
    return name


async def _require_changeable_view(request: web.Request) -> SavedView:
    """Return the view in the URL if the user may change it. Raises 404."""
    view_id = parse_id(request.match_info["id"])
    view = None if view_id is None else await _get_saved_views(request).get(view_id)
    if view is None or not await _may_change(request, view):
        raise web.HTTPNotFound(text="View not found, or you don't have permission to edit it.")
    return view


async def _may_change(request: web.Request, view: SavedView) -> bool:
    """Return whether the user may change a view: their own, or the team's if they are an operator of its clusters."""
    if view.owner:
        return view.owner == require_person(request).name
    return await _is_operator_of_page(request, view.address)


async def _is_operator_of_page(request: web.Request, page_url: str) -> bool:
    """Return whether the user is an operator of everything that a URL names, or of a whole cluster if it names none."""
    permissions = require_person(request).permissions
    operator_permissions = permissions.at_least(Role.OPERATOR)
    page = await resolve_page(request, page_url)
    if page is None or not await is_page_visible(request, page_url, operator_permissions):
        return False

    znodes = page.list_znodes()
    if not znodes:
        return permissions.operates_some
    return all(operator_permissions.sees(cluster, path) for cluster, path in znodes)
