"""What admins do about other people: GET /account/everybody, removing a person, and reassigning a token."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from aiohttp import web

from zkdash.access.permissions import Person
from zkdash.access.saver import RevocationNotSaved
from zkdash.access.sharing import LinkChanged, ShareLink
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.common.clock import now_ms
from zkdash.features.account.pages import confirm_account, require_account
from zkdash.store import people
from zkdash.store.errors import StoreUnavailable
from zkdash.web.components.name_changes import NameChanges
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


@dataclass(frozen=True, slots=True)
class Owner:
    """Somebody, and how much they have in zkdash."""

    name: str
    sessions: int
    tokens: int
    links: int
    saved_views: int


async def show_all_sessions_and_tokens(request: web.Request) -> web.Response:
    """GET /account/everybody"""
    person = require_account(request)
    access = request.app[ZKDASH].access
    reader = visible_to(request).reader
    tokens = [
        token if reader.may_read_name(token.name) else replace(token, name=NO_PERMISSION)
        for token in access.tokens.list_entries()
    ]
    owners = None
    refused_at_by_name: dict[str, int] = {}
    with suppress(StoreUnavailable):  # sessions and tokens can be ended without it
        owners = await _list_owners(request)
        if access.config.sign_in == "oidc":
            refused_at_by_name = await request.app[ZKDASH].store.read(people.find_refusals, access.normalize)
    return render(
        request,
        "account/everybody.html",
        person=person,
        owners=owners,
        refused_at_by_name=refused_at_by_name,
        sessions=access.sessions.list_entries(),
        tokens=tokens,
        sign_in=access.config.sign_in,
        new_owners=sorted(access.list_known_users()),
        name_changes=NameChanges(request),
    )


async def _list_owners(request: web.Request) -> list[Owner]:
    dashboard = request.app[ZKDASH]
    access = dashboard.access
    counts = (
        Counter(session.who for session in access.sessions.list_entries()),
        Counter(token.who for token in access.tokens.list_entries()),
        await dashboard.store.read(people.count_links_by_owner, now_ms(), access.normalize),
        await dashboard.store.read(people.count_saved_views_by_owner, access.normalize),
    )
    names = {name for counter in counts for name in counter if name}
    return [Owner(name, *(counter[name] for counter in counts)) for name in sorted(names)]


async def show_removal(request: web.Request) -> web.Response:
    """GET /account/remove?user="""
    name = _require_other_user(request, Query(request, ("user",)).text("user"))
    owner = next((owner for owner in await _list_owners(request) if owner.name == name), None)
    if owner is None:
        raise web.HTTPNotFound(text=f"“{name}” has no sessions, tokens, share links or saved views.")

    views = [(view, await _get_visible_title(request, view)) for view in await _list_team_views(request, name)]
    return render(
        request, "account/remove.html", owner=owner, views=views, sign_in=request.app[ZKDASH].config.access.sign_in
    )


async def _list_team_views(request: web.Request, name: str) -> list[ShareLink]:
    if SHARE_LINKS not in request.app:
        return []
    return [view for view in await request.app[SHARE_LINKS].list_team_views() if view.made_by == name]


async def _get_visible_title(request: web.Request, view: ShareLink) -> str:
    is_visible = await is_page_visible(request, view.shown_address, require_account(request).permissions)
    return view.title if is_visible and visible_to(request).reader.may_read_name(view.title) else NO_PERMISSION


def _require_other_user(request: web.Request, typed_name: str) -> str:
    person = require_account(request)
    name = request.app[ZKDASH].access.normalize(typed_name)
    if not name or not name.isprintable():
        raise InvalidFields({"user": "Choose a person on the Users page."})
    if name == person.name:
        raise web.HTTPConflict(text="You can't remove yourself. Ask another admin.")
    return name


async def remove_person(request: web.Request) -> web.Response:
    """POST /account/remove (user, take_over): `take_over` has the ids of the team views that the admin keeps."""
    require_account(request)
    form = await read_form(request, ("user", "take_over"), MAX_REMOVAL_FIELDS)
    admin = await confirm_account(request)
    name = _require_other_user(request, form["user"])
    dashboard = request.app[ZKDASH]
    access = dashboard.access

    sessions, tokens = access.sessions.list_entries(name), access.tokens.list_entries(name)
    with suppress(RevocationNotSaved):  # they end at once, even if the rest fails
        await access.sessions.end(sessions)
    with suppress(RevocationNotSaved):
        await access.tokens.end(tokens)
    try:
        await write_audit_entry(request, "person-remove", name, sessions=len(sessions), tokens=len(tokens))
        await _take_over_views(request, name, form["take_over"].split(","), admin)
        revoked = await dashboard.store.write(people.remove_person, name, access.normalize, now_ms(), admin.name)
    finally:
        dashboard.bus.publish(ACCESS_CHANGED)

    for link in revoked:
        await write_audit_entry(request, "share-revoke", f"share {link['id']}: {link['title']}", owner=name)
    return forms.redirect(url_for("/account/everybody"), "person-removed")


async def _take_over_views(request: web.Request, name: str, view_ids: Sequence[str], admin: Person) -> None:
    for view in await _list_team_views(request, name):
        if f"{view.id}" not in view_ids:
            continue
        try:
            await request.app[SHARE_LINKS].take_over(view, admin)
        except LinkChanged:
            raise web.HTTPConflict(text="A team view has just been changed. Go back, and try again.") from None
        address = view.shown_address[:MAX_AUDIT_TEXT_LENGTH]
        await write_audit_entry(request, "share-take-over", view.audit_name, owner=name, of=address)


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
