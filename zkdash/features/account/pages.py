"""Sessions, API tokens and the format of numbers: GET /account and /locale."""

from __future__ import annotations

from typing import Any

from aiohttp import web

from zkdash.access.groups import list_group_names
from zkdash.access.permissions import Person, Role
from zkdash.access.service import AccessService
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.common.selector_edits import exclude_present_names
from zkdash.common.selectors import get_selector
from zkdash.common.spans import DAY_MS
from zkdash.config.access import GROUP_BY_ROLE
from zkdash.features.account.roles import group_by_role
from zkdash.features.account.sign_in import finish_sign_out
from zkdash.features.account.users_file import explain_why_no_passwords
from zkdash.web.components.name_changes import NameChanges, read_cluster_to_confirm
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.forms import read_form, read_text_field
from zkdash.web.core.page_address import is_page
from zkdash.web.core.permissions import PERSON, authorize_person, require_person
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.selectors import check_tags_for_access, read_selector_field
from zkdash.web.core.urls import url_for
from zkdash.web.core.visibility import visible_to

LIFETIME_LABELS = {"7": "7 days", "30": "30 days", "90": "90 days", "365": "1 year"}
MAX_TOKEN_NAME_CHARS = 80
MAX_TOKENS_PER_PERSON = 50
BROWSER_SIGN_IN_METHODS = ("basic", "proxy", "oidc")


async def show_account(request: web.Request) -> web.Response:
    """GET /account"""
    return render_account(request, require_account(request))


async def show_locale_settings(request: web.Request) -> web.Response:
    """GET /locale?of=: choose the format of numbers and dates, which is stored in the browser"""
    previous_page = Query(request, ("of",)).text("of")
    return_url = previous_page if await is_page(request, previous_page) else ""
    return render(request, "account/locale.html", of=return_url)


def render_account(request: web.Request, person: Person, **overrides: Any) -> web.Response:
    access = request.app[ZKDASH].access
    cluster_names = visible_to(request).clusters.names()
    context: dict[str, Any] = {"typed": {}, "problems": {}, "password_problems": {}, "secret": "", "status": 200}
    return render(
        request,
        "account/page.html",
        person=person,
        groups=[name for name in list_group_names(person.groups) if name not in GROUP_BY_ROLE.values()],
        sessions=access.sessions.list_entries(person.name) if person.via != "proxy" else [],
        tokens=access.tokens.list_entries(person.name),
        roles=[role.word for role in Role if role <= person.role],
        role_groups=group_by_role(person.permissions, cluster_names),
        sign_in=access.config.sign_in,
        has_sign_out_url=bool(access.config.sign_out_url),
        lifetimes=_list_token_lifetimes(access),
        name_changes=NameChanges(request),
        may_change_password=not explain_why_no_passwords(request.app[ZKDASH].config),
        **context | overrides,
    )


async def end_session(request: web.Request) -> web.Response:
    """POST /account/sessions/{id}/end"""
    person = require_account(request)
    access = request.app[ZKDASH].access
    session = access.sessions.get(request.match_info["id"])
    if session is None or (session.who != person.name and not person.is_admin):
        raise web.HTTPNotFound(text="This session has already ended.")

    await write_audit_entry(request, "session-end", session.who)
    await access.end([session])
    if session.id == person.session:
        return await finish_sign_out(request, session)
    return forms.redirect(_url_for_account_page(person, owner_name=session.who), "session-ended")


async def end_all_own_sessions(request: web.Request) -> web.Response:
    """POST /account/sessions/end"""
    person = require_account(request)
    access = request.app[ZKDASH].access
    await write_audit_entry(request, "sign-out-everywhere")
    session = access.find_valid_session(request)
    await access.end(access.sessions.list_entries(person.name))
    return await finish_sign_out(request, session)


async def create_token(request: web.Request) -> web.Response:
    """POST /account/tokens (name, role, clusters, lasts, unmask)"""
    access = request.app[ZKDASH].access
    require_account(request)
    form = await read_form(request, ("name", "role", "clusters", "lasts", "unmask"))
    person = await confirm_account(request)

    problems: dict[str, str] = {}
    name = read_text_field(form, "name", MAX_TOKEN_NAME_CHARS, problems)
    if not name and not problems:
        problems["name"] = "Enter a token name."
    role = _parse_role_held_by(person, form["role"])
    if role is None:
        problems["role"] = "You don't have this role."
    clusters = _read_clusters_of_token(request, form["clusters"], problems)
    lifetime_days = form["lasts"]
    if lifetime_days not in _list_token_lifetimes(access):
        problems["lasts"] = "Choose an expiration."
    if len(access.tokens.list_entries(person.name)) >= MAX_TOKENS_PER_PERSON:
        problems["name"] = f"You already have {MAX_TOKENS_PER_PERSON} tokens. Revoke one first."
    if problems or role is None:
        return render_account(request, person, typed=form, problems=problems, status=400)

    token, secret = await access.tokens.make(
        name=name,
        who=person.name,
        groups=person.groups,
        via=person.via,
        role=role,
        clusters=clusters,
        lifetime_ms=int(lifetime_days) * DAY_MS,
        unmask=form["unmask"] == "1",
    )

    details = {"role": role.word, "clusters": ",".join(clusters), "days": lifetime_days}
    if token.unmask:
        details["unmask"] = "1"
    await write_audit_entry(request, "token-create", token.name, **details)
    return render_account(request, person, secret=secret)


def _parse_role_held_by(person: Person, role_name: str) -> Role | None:
    return next((role for role in Role if role.word == role_name and role <= person.role), None)


def _read_clusters_of_token(request: web.Request, text: str, problems: dict[str, str]) -> tuple[str, ...]:
    items = read_selector_field(text, "clusters", problems)
    selector = get_selector(items)
    if selector.has_tags:
        check_tags_for_access(selector, visible_to(request).clusters.identities(), "clusters", problems)
    elif selector.describe_mismatch(visible_to(request).clusters.identities()):
        problems["clusters"] = "Enter names of existing clusters, separated by commas, or tags such as env=prod."
    return exclude_present_names(items, visible_to(request).clusters.identities())


async def confirm_cluster(request: web.Request) -> web.Response:
    """POST /account/tokens/{id}/confirm (cluster): it then includes the cluster that has the name of a removed one"""
    person = await confirm_account(request)
    dashboard = request.app[ZKDASH]
    token = dashboard.access.tokens.get(request.match_info["id"])
    if token is None or (token.who, token.via) != (person.name, person.via):
        raise web.HTTPNotFound(text="Token not found.")
    name = await read_cluster_to_confirm(request, token.removed_clusters)

    await dashboard.access.tokens.confirm_cluster(token, name)
    dashboard.bus.publish(ACCESS_CHANGED)
    await write_audit_entry(request, "token-confirm", token.name, clusters=name)
    return forms.redirect(url_for("/account"), "cluster-confirmed")


async def revoke_token(request: web.Request) -> web.Response:
    """POST /account/tokens/{id}/revoke"""
    person = require_account(request)
    access = request.app[ZKDASH].access
    token = access.tokens.get(request.match_info["id"])
    if token is None or (token.who != person.name and not person.is_admin):
        raise web.HTTPNotFound(text="Token not found.")

    await write_audit_entry(request, "token-revoke", token.name, owner=token.who)
    await access.revoke(token)
    return forms.redirect(_url_for_account_page(person, owner_name=token.who), "token-revoked")


def _url_for_account_page(viewer: Person, *, owner_name: str) -> str:
    """Return the URL of the page on which the viewer sees the owner's sessions and tokens."""
    return url_for("/account" if owner_name == viewer.name else "/account/everybody")


def _list_token_lifetimes(access: AccessService) -> dict[str, str]:
    """Return the available token lifetimes: a label for each number of days."""
    max_days = int(access.config.token_lifetime_s / 86_400)
    allowed = {days: label for days, label in LIFETIME_LABELS.items() if int(days) <= max_days}
    return allowed or {f"{max_days}": f"{max_days} days"}


async def confirm_account(request: web.Request) -> Person:
    """Like `require_account`, but ask the provider first, and check the route's role again."""
    request[PERSON] = await request.app[ZKDASH].access.confirm_with_provider(require_account(request))
    authorize_person(request)
    return require_person(request)


def require_account(request: web.Request) -> Person:
    """Return the signed-in user. Raises 403 for a token and 404 if sign-in is switched off."""
    person = require_person(request)
    if person.via == "none":
        raise web.HTTPNotFound(text="There are no accounts, because sign-in is disabled. See [access] sign_in.")
    if person.via not in BROWSER_SIGN_IN_METHODS:
        raise web.HTTPForbidden(text="Tokens can't manage sessions and tokens. Sign in to do that.")
    return person
