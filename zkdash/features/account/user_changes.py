"""Add a person, change their role, or reset their password: POST /account/everybody."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import replace
from urllib.parse import quote

from aiohttp import web

from zkdash.access.password_links import PasswordLink, count_links_of, make_link
from zkdash.common.clock import now_ms
from zkdash.common.words import capitalise
from zkdash.config import people
from zkdash.config.access import User
from zkdash.features.account.pages import require_account
from zkdash.features.account.user_list import ROLE_CHANGED, render_users
from zkdash.features.account.users import clear_name, require_other_name
from zkdash.features.account.users_file import change_users, explain_why_read_only, require_user, take_turn
from zkdash.store.people import count_links_by_owner
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.urls import url_for, with_query


async def submit_change(request: web.Request) -> web.Response:
    """POST /account/everybody (user, role, revoke_tokens, action: add, role, role-anyway or reset)"""
    require_account(request)
    form = await forms.read_form(request, ("user", "role", "revoke_tokens", "action"))
    return await asyncio.shield(_change_in_turn(request, form))  # a browser that goes away must not leave it half done


async def _change_in_turn(request: web.Request, form: Mapping[str, str]) -> web.Response:
    async with take_turn(request):
        if reason := explain_why_read_only(request.app[ZKDASH].config):
            raise web.HTTPForbidden(text=reason)
        match form["action"]:
            case "add":
                return await _add(request, form["user"], _require_role(form))
            case "role" | "role-anyway":
                user = _require_other_user(request, form)
                return await _change_role(request, user, _require_role(form), is_sure=form["action"] != "role")
            case "reset":
                user = _require_other_user(request, form)
                return await _reset_password(request, user, revokes_tokens=bool(form["revoke_tokens"]))
    raise forms.InvalidFields({"action": "Unknown action. Use one of the form's buttons."})


def _require_role(form: Mapping[str, str]) -> str:
    if form["role"] not in people.ROLES:
        raise forms.InvalidFields({"role": "Choose a role."})
    return form["role"]


def _require_other_user(request: web.Request, form: Mapping[str, str]) -> User:
    user = request.app[ZKDASH].access.users.get(require_other_name(request, form["user"]))
    if user is None:
        raise web.HTTPConflict(text="This person has been removed.")
    return user


async def _add(request: web.Request, name: str, role: str) -> web.Response:
    def add(users: dict[str, User]) -> None:
        if problem := _find_problem_of_name(name, users):  # zkdash user add may have run since
            raise web.HTTPConflict(text=problem)
        users[name] = people.with_role(User(name, link.hash), role)

    access = request.app[ZKDASH].access
    if problem := _find_problem_of_name(name, [user.name for user in access.users.all]):
        return await render_users(request, status=400, dialog="add", problem=problem)

    link = make_link(require_account(request).name, now_ms())
    await clear_name(request, access.normalize(name))
    await change_users(request, add)
    await write_audit_entry(request, "person-add", name, role=role)
    return await _show_link(request, name, link)


def _find_problem_of_name(name: str, existing: Iterable[str]) -> str:
    problem = people.find_problem_of_new_user(name, existing, "for a new link, reset their password")
    return f"{capitalise(problem)}." if problem else ""


async def _change_role(request: web.Request, user: User, role: str, *, is_sure: bool) -> web.Response:
    def change(users: dict[str, User]) -> None:
        users[user.name] = people.with_role(require_user(users, user.name), role)

    store, access = request.app[ZKDASH].store, request.app[ZKDASH].access
    name, former_role = access.normalize(user.name), people.get_role(user)
    if role == former_role:
        return forms.redirect(url_for("/account/everybody"), "")
    if not is_sure:
        links = (await store.read(count_links_by_owner, now_ms(), access.normalize))[name] if role == "viewer" else 0
        password_links = count_links_of(user, access.users.all, access.normalize, now_ms())
        if links or password_links:
            return await render_users(
                request, dialog="demote", name=name, new_role=role, links=links, password_links=password_links
            )

    await change_users(request, change)
    await write_audit_entry(request, "person-role", user.name, role=role, formerly=former_role)
    return forms.redirect(url_for("/account/everybody"), f"{ROLE_CHANGED}~{former_role}~{quote(name)}")


async def _reset_password(request: web.Request, user: User, *, revokes_tokens: bool) -> web.Response:
    def change(users: dict[str, User]) -> None:
        users[user.name] = replace(require_user(users, user.name), hash=link.hash)

    access = request.app[ZKDASH].access
    link = make_link(require_account(request).name, now_ms())
    await change_users(request, change)
    await write_audit_entry(request, "password-reset", user.name)
    for token in access.tokens.list_entries(access.normalize(user.name)) if revokes_tokens else ():
        await write_audit_entry(request, "token-revoke", token.name, owner=token.who)
        await access.revoke(token)
    return await _show_link(request, user.name, link)


async def _show_link(request: web.Request, name: str, link: PasswordLink) -> web.Response:
    """Browsers send no fragment, so the secret is in no log, Referer or preview."""
    page = with_query(f"{request.app[ZKDASH].config.web.public_url}/sign-in/password", {"user": name})
    return await render_users(request, dialog="link", name=name, link=f"{page}#{link.secret}", ends_at=link.ends_at)
