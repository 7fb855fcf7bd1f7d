"""What admins do about other people's access: removing a person, ending their sessions, and reassigning a token."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from aiohttp import web

from zkdash.access.saver import RevocationNotSaved
from zkdash.access.sharing import LinkChanged, ShareLink
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.common.clock import now_ms
from zkdash.features.account.pages import confirm_account, require_account
from zkdash.features.account.user_list import list_members
from zkdash.features.account.users_file import change_users, explain_why_no_passwords, take_turn
from zkdash.store import people
from zkdash.store.rows import Row
from zkdash.web.core import SHARE_LINKS, ZKDASH, forms
from zkdash.web.core.audit import MAX_AUDIT_TEXT_LENGTH, write_audit_entry
from zkdash.web.core.forms import InvalidFields, read_form
from zkdash.web.core.page_address import is_page_visible
from zkdash.web.core.query import Query
from zkdash.web.core.reader import NO_PERMISSION
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for
from zkdash.web.core.visibility import visible_to

MAX_REMOVAL_FIELDS = 501
"""The user, and each link that can be listed."""


async def show_removal(request: web.Request) -> web.Response:
    """GET /account/remove?user="""
    name = require_other_name(request, Query(request, ("user",)).text("user"))
    owner = next((owner for owner in await list_members(request) if owner.name == name), None)
    if owner is None:
        raise web.HTTPNotFound(text=f"“{name}” has no sessions, tokens, share links or saved views.")

    views = [(view, await _get_visible_title(request, view)) for view in await _list_team_views(request, name)]
    config = request.app[ZKDASH].config
    keeps_account = bool(explain_why_no_passwords(config))
    return render(
        request,
        "account/remove.html",
        owner=owner,
        views=views,
        keeps_account=keeps_account,
        sign_in=config.access.sign_in,
    )


async def _list_team_views(request: web.Request, name: str) -> list[ShareLink]:
    if SHARE_LINKS not in request.app:
        return []
    return [view for view in await request.app[SHARE_LINKS].list_team_views() if view.made_by == name]


async def _get_visible_title(request: web.Request, view: ShareLink) -> str:
    is_visible = await is_page_visible(request, view.shown_address, require_account(request).permissions)
    return view.title if is_visible and visible_to(request).reader.may_read_name(view.title) else NO_PERMISSION


def require_other_name(request: web.Request, typed_name: str) -> str:
    """Return the name as zkdash spells it. Nobody changes or removes themselves, so that an admin remains."""
    person = require_account(request)
    name = request.app[ZKDASH].access.normalize(typed_name)
    if not name or not name.isprintable():
        raise InvalidFields({"user": "Choose a person on the Users page."})
    if name == person.name:
        raise web.HTTPConflict(text="You can't do this to your own account. Ask another admin.")
    return name


async def remove_person(request: web.Request) -> web.Response:
    """POST /account/remove (user, take_over): `take_over` has the ids of the team views that the admin keeps."""
    require_account(request)
    form = await read_form(request, ("user", "take_over"), MAX_REMOVAL_FIELDS)
    await confirm_account(request)
    name = require_other_name(request, form["user"])
    has_taken_over = await asyncio.shield(_remove_in_turn(request, name, form["take_over"].split(",")))
    outcome = "views-taken-over" if has_taken_over else "person-removed"
    if request.app[ZKDASH].access.users.get(name):
        outcome = "password-remains"
    return forms.redirect(url_for("/account/everybody"), outcome)


async def _remove_in_turn(request: web.Request, name: str, view_ids: Sequence[str]) -> bool:
    """Return whether the admin has taken over views. A removal escapes no denial, so it works with any grants."""
    dashboard, admin = request.app[ZKDASH], require_account(request).name
    access = dashboard.access
    async with take_turn(request):
        sessions, tokens = access.sessions.list_entries(name), access.tokens.list_entries(name)
        with suppress(RevocationNotSaved):  # they end at once, even if the rest fails
            await access.tokens.end(tokens)
        with suppress(RevocationNotSaved):
            await access.end(sessions)
        await write_audit_entry(request, "person-remove", name, sessions=len(sessions), tokens=len(tokens))
        has_taken_over = await _take_over_views(request, name, view_ids)
        if (user := access.users.get(name)) and not explain_why_no_passwords(dashboard.config):
            await change_users(request, lambda users: users.pop(user.name, None))
        revoked = await dashboard.store.write(people.remove_person, name, access.normalize, now_ms(), admin)
        await _announce_revoked_links(request, name, revoked)
    return has_taken_over


async def clear_name(request: web.Request, name: str) -> None:
    """End the tokens and links of somebody who had a name until a moment ago. Raises StoreUnavailable."""
    dashboard, admin = request.app[ZKDASH], require_account(request).name
    access = dashboard.access
    await access.tokens.end([token for token in access.tokens.list_entries(name) if token.via == "basic"])
    revoked = await dashboard.store.write(people.clear_name, name, access.normalize, now_ms(), admin)
    await _announce_revoked_links(request, name, revoked)


async def _announce_revoked_links(request: web.Request, name: str, links: Sequence[Row]) -> None:
    request.app[ZKDASH].bus.publish(ACCESS_CHANGED)
    for link in links:
        await write_audit_entry(request, "share-revoke", f"share {link['id']}: {link['title']}", owner=name)


async def _take_over_views(request: web.Request, name: str, view_ids: Sequence[str]) -> bool:
    views = [view for view in await _list_team_views(request, name) if f"{view.id}" in view_ids]
    for view in views:
        try:
            await request.app[SHARE_LINKS].take_over(view, require_account(request))
        except LinkChanged:
            raise web.HTTPConflict(text="A team view has just been changed. Go back, and try again.") from None
        address = view.shown_address[:MAX_AUDIT_TEXT_LENGTH]
        await write_audit_entry(request, "share-take-over", view.audit_name, owner=name, of=address)
    return bool(views)


async def end_sessions(request: web.Request) -> web.Response:
    """POST /account/everybody/sessions/end (user)"""
    require_account(request)
    access = request.app[ZKDASH].access
    name = require_other_name(request, (await read_form(request, ("user",)))["user"])
    await write_audit_entry(request, "session-end", name)
    await access.end(access.sessions.list_entries(name))
    return forms.redirect(url_for("/account/everybody"), "sessions-ended")


async def reassign_token(request: web.Request) -> web.Response:
    """POST /account/tokens/{id}/reassign (user)"""
    require_account(request)
    form = await read_form(request, ("user",))
    await confirm_account(request)
    access = request.app[ZKDASH].access
    token = access.tokens.get(request.match_info["id"])
    if token is None:
        raise web.HTTPNotFound(text="Token not found.")

    former_owner, new_owner = token.who, access.normalize(form["user"])
    try:
        await access.reassign(token, new_owner)
    except LookupError as error:
        raise forms.as_conflict(error) from None
    await write_audit_entry(request, "token-reassign", token.name, owner=former_owner, to=new_owner)
    return forms.redirect(url_for("/account/everybody"), "token-reassigned")
