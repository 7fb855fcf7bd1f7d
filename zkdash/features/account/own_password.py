"""Choose a password with a link, at /sign-in/password, or change it: POST /account/password."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Mapping
from dataclasses import replace

from aiohttp import web

from zkdash.access.password_links import LinkState, check_link
from zkdash.access.passwords import TooManySignIns, find_problem_of_password, hash_password
from zkdash.access.service import RetryLater, check_password, start_password_session
from zkdash.common.clock import now_ms
from zkdash.common.words import capitalise
from zkdash.config.access import User
from zkdash.features.account.pages import render_account, require_account
from zkdash.features.account.sign_in import redirect_with_session_cookie
from zkdash.features.account.users_file import TURN, change_users, explain_why_no_passwords, require_user
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for

_NEW_PASSWORD_FIELDS = ("username", "password", "again")
"""The username is only for password managers."""


async def show_link_form(request: web.Request) -> web.Response:
    """GET /sign-in/password?user=: the same page for every name, because chats fetch it for a preview."""
    return _render_link_form(request, code="", problems={})


def _render_link_form(request: web.Request, code: str, problems: Mapping[str, str]) -> web.Response:
    name = Query(request, ("user",)).text("user")
    status = 400 if problems else 200
    return render(request, "account/password.html", status=status, name=name, code=code, problems=problems)


async def submit_link_form(request: web.Request) -> web.Response:
    """POST /sign-in/password?user= (code, password, again, action): `code` is the link's secret, or the whole link.

    The page's script sends the action "check", which only finds out whether the link works.
    """
    dashboard = request.app[ZKDASH]
    form = await forms.read_form(request, ("code", "action", *_NEW_PASSWORD_FIELDS))
    code = form["code"].rpartition("#")[2]
    await dashboard.access.reload_users()
    user = dashboard.access.users.get(Query(request, ("user",)).text("user"))
    state = check_link(user, code, dashboard.access.users.get, now_ms())
    if user is None or state is not LinkState.VALID or explain_why_no_passwords(dashboard.config):
        status = 200 if form["action"] == "check" else 400
        return render(request, "account/password_refusal.html", status=status, state=state)
    if form["action"] == "check":
        return web.Response(status=204)
    if problems := _check_new_password(form):
        return _render_link_form(request, code, problems)
    return await asyncio.shield(_set_password(request, user, form["password"], next_url=url_for("/")))


async def change_password(request: web.Request) -> web.Response:
    """POST /account/password (current, password, again)"""
    person, dashboard = require_account(request), request.app[ZKDASH]
    if reason := explain_why_no_passwords(dashboard.config):
        raise web.HTTPForbidden(text=reason)
    form = await forms.read_form(request, ("current", *_NEW_PASSWORD_FIELDS))

    def refuse(problems: Mapping[str, str]) -> web.Response:
        return render_account(request, person, password_problems=problems, status=400)

    if problems := _check_new_password(form):
        return refuse(problems)
    try:
        user = await check_password(dashboard.access, person.name, form["current"], request)
    except RetryLater as later:
        return refuse({"current": f"Too many wrong passwords. Try again in {math.ceil(later.seconds)} s."})
    except TooManySignIns:
        return refuse({"current": "Too many sign-ins at once. Try again."})
    if user is None:
        return refuse({"current": "This isn't your current password."})
    return await asyncio.shield(_set_password(request, user, form["password"], next_url=url_for("/account")))


def _check_new_password(form: Mapping[str, str]) -> dict[str, str]:
    if problem := find_problem_of_password(form["password"]):
        return {"password": f"{capitalise(problem)}."}
    return {} if form["again"] == form["password"] else {"again": "The passwords don't match."}


async def _set_password(request: web.Request, user: User, password: str, next_url: str) -> web.Response:
    """The new hash ends all of the user's sessions, so this browser gets a new one."""

    def change(users: dict[str, User]) -> None:
        if require_user(users, user.name).hash != user.hash:  # a link works once, and a reset wins
            raise web.HTTPConflict(text="This password has just been changed or reset.")
        users[user.name] = replace(users[user.name], hash=new_hash)

    access = request.app[ZKDASH].access
    async with request.app[TURN]:
        new_hash = await asyncio.to_thread(hash_password, password)
        await change_users(request, change)
    session, secret = await start_password_session(access, replace(user, hash=new_hash), request)
    await access.audit.record("password-change", access.get_session_owner(session), address=request.remote or "")
    return forms.add_flash(redirect_with_session_cookie(request, secret, next_url), "password-saved")
