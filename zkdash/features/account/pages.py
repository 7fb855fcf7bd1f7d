"""Sessions, API tokens and the format of numbers: GET /account and /locale."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from aiohttp import web

from zkdash.access.permissions import Person, Role
from zkdash.access.service import AccessService
from zkdash.common.spans import DAY_MS
from zkdash.features.account.sign_in import signed_out
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.forms import read_form, text_field
from zkdash.web.core.page_address import is_page
from zkdash.web.core.permissions import require_person
from zkdash.web.core.query import Query
from zkdash.web.core.reader import NO_PERMISSION
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import at
from zkdash.web.core.visibility import visible_to

LASTS = {"7": "a week", "30": "30 days", "90": "90 days", "365": "a year"}
NAME_CHARS = 80
MOST_TOKENS = 50
BY_BROWSER = ("basic", "proxy", "oidc")


async def show(request: web.Request) -> web.Response:
    """GET /account"""
    return _page(request, owner(request))


async def locale(request: web.Request) -> web.Response:
    """GET /locale?of=: choose the format of numbers and dates, which is stored in the browser"""
    of = Query(request, ("of",)).text("of")
    return render(request, "account/locale.html", of=of if await is_page(request, of) else "")


async def everybody(request: web.Request) -> web.Response:
    """GET /account/everybody"""
    person, access = owner(request), request.app[ZKDASH].access
    reader = visible_to(request).reader
    tokens = [
        token if reader.may_read_name(token.name) else replace(token, name=NO_PERMISSION)
        for token in access.tokens.of()
    ]
    return render(request, "account/everybody.html", person=person, sessions=access.sessions.of(), tokens=tokens)


def _page(request: web.Request, person: Person, **more: Any) -> web.Response:
    access = request.app[ZKDASH].access
    names = visible_to(request).clusters.names()
    context: dict[str, Any] = {"typed": {}, "problems": {}, "secret": "", "status": 200} | more
    return render(
        request,
        "account/page.html",
        person=person,
        sessions=access.sessions.of(person.name) if person.via != "proxy" else [],
        tokens=access.tokens.of(person.name),
        roles=[role.word for role in Role if role <= person.role],
        clusters=[(name, role.word) for name in names if (role := person.permissions.role_on(name)) is not None],
        lasts=lasts(access),
        **context,
    )


async def end_session(request: web.Request) -> web.Response:
    """POST /account/sessions/{id}/end"""
    person, dashboard = owner(request), request.app[ZKDASH]
    session = dashboard.access.sessions.get(request.match_info["id"])
    if session is None or (session.who != person.name and not person.is_admin):
        raise web.HTTPNotFound(text="This session has already ended.")
    await dashboard.access.end([session])
    await write_audit_entry(request, "session-end", session.who)
    if session.id == person.session:
        return signed_out(request)
    return forms.redirect(_back(session.who, person), "session-ended")


async def end_sessions(request: web.Request) -> web.Response:
    """POST /account/sessions/end"""
    person, dashboard = owner(request), request.app[ZKDASH]
    await dashboard.access.end(dashboard.access.sessions.of(person.name))
    await write_audit_entry(request, "sign-out-everywhere")
    return signed_out(request)


async def make_token(request: web.Request) -> web.Response:
    """POST /account/tokens (name, role, clusters, lasts, unmask)"""
    person, dashboard = owner(request), request.app[ZKDASH]
    form, problems = await read_form(request, ("name", "role", "clusters", "lasts", "unmask")), dict[str, str]()
    name = text_field(form, "name", NAME_CHARS, problems)
    if not name and not problems:
        problems["name"] = "Enter the token's purpose."
    role = next((role for role in Role if role.word == form["role"] and role <= person.role), None)
    if role is None:
        problems["role"] = "You don't have this role."
    clusters = tuple(dict.fromkeys(word.strip() for word in form["clusters"].split(",") if word.strip()))
    if any(not person.permissions.sees_cluster(each) or dashboard.clusters.get(each) is None for each in clusters):
        problems["clusters"] = "Enter names of existing clusters, separated by commas."
    if form["lasts"] not in lasts(dashboard.access):
        problems["lasts"] = "Choose when it expires."
    if len(dashboard.access.tokens.of(person.name)) >= MOST_TOKENS:
        problems["name"] = f"You already have {MOST_TOKENS} tokens. Revoke one first."
    if problems or role is None:
        return _page(request, person, typed=form, problems=problems, status=400)
    token, secret = await dashboard.access.tokens.make(
        name,
        person.name,
        person.groups,
        person.via,
        role=role,
        clusters=clusters,
        lifetime_ms=int(form["lasts"]) * DAY_MS,
        unmask=form["unmask"] == "1",
    )
    details = {"role": role.word, "clusters": ",".join(clusters), "days": form["lasts"]}
    if token.unmask:
        details["unmask"] = "1"
    await write_audit_entry(request, "token-create", token.name, **details)
    return _page(request, person, secret=secret)


async def revoke_token(request: web.Request) -> web.Response:
    """POST /account/tokens/{id}/revoke"""
    person, dashboard = owner(request), request.app[ZKDASH]
    token = dashboard.access.tokens.get(request.match_info["id"])
    if token is None or (token.who != person.name and not person.is_admin):
        raise web.HTTPNotFound(text="Token not found.")
    await dashboard.access.revoke(token)
    await write_audit_entry(request, "token-revoke", token.name, owner=token.who)
    return forms.redirect(_back(token.who, person), "token-revoked")


def _back(owner_name: str, person: Person) -> str:
    return at("/account" if owner_name == person.name else "/account/everybody")


def lasts(access: AccessService) -> dict[str, str]:
    """Return the available token lifetimes: a label for each number of days."""
    most = access.config.token_lifetime_s / 86_400
    return {days: words for days, words in LASTS.items() if int(days) <= most} or {f"{int(most)}": f"{int(most)} days"}


def owner(request: web.Request) -> Person:
    """Return the signed-in user. Raises 403 for a token and 404 if sign-in is switched off."""
    person = require_person(request)
    if person.via == "none":
        raise web.HTTPNotFound(text="There are no accounts, because sign-in is switched off. See [access] sign_in.")
    if person.via not in BY_BROWSER:
        raise web.HTTPForbidden(text="Tokens can't manage sessions and tokens. Sign in to do that.")
    return person
