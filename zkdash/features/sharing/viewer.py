"""Shared pages, GET /s/{token}: rendered for people outside the team, without links, forms and scripts."""

from __future__ import annotations

import asyncio
import time
from typing import Any

from aiohttp import web

from zkdash.access.passwords import PasswordQueue, TooManySignIns
from zkdash.access.sharing import ShareLink
from zkdash.access.throttle import TooManyGuesses
from zkdash.common.clock import now_ms
from zkdash.features.sharing.pages import NotShared
from zkdash.features.sharing.service import SHARING, TICKET_TTL_S, SharedPageContent
from zkdash.features.sharing.snapshot_styles import SHARED_STYLESHEETS, read_styles
from zkdash.web.core import ZKDASH
from zkdash.web.core.assets import get_assets
from zkdash.web.core.audit import MAX_AUDIT_TEXT_LENGTH, write_audit_entry
from zkdash.web.core.elements import end_updates, is_live_update, render_again
from zkdash.web.core.forms import read_form
from zkdash.web.core.middleware import is_in_frame, refuse_foreign_origin
from zkdash.web.core.rendering import environment
from zkdash.web.core.urls import url_for
from zkdash.web.live.endpoint import build_content_request, serve_pages

TICKET_COOKIE = "zkdash-share"
MIN_REJECTION_TIME_S = 0.3
"""The minimum response time for invalid links, so that timing doesn't reveal why a link was rejected."""
RENDER_INTERVAL_S = 5.0
NO_ANIMATIONS = "*{animation:none!important}"
"""For snapshots, in which a spinner would never stop."""
PRIVACY_HEADERS = {"X-Robots-Tag": "noindex, nofollow", "Referrer-Policy": "no-referrer", "Cache-Control": "no-store"}


async def show_shared_page(request: web.Request) -> web.Response:
    """GET /s/{token}"""
    if is_live_update():
        return await _render_update(request)

    started_at = time.monotonic()
    sharing = request.app[SHARING]
    try:
        share = await _require_link(request)
        await sharing.require_working_link(request, share)
        if not _is_unlocked(request, share):
            return _render_password_form(was_wrong=False)
        page = await sharing.get_content(request, share)
    except NotShared:
        return await _reject_link(request, started_at)

    await asyncio.gather(sharing.links.opened(share), audit_link(request, "share-open", share, made_by=share.made_by))
    if share.fixed:
        return render_shared_page(request, share, page, stylesheet_url=f"{_get_link_url(request)}/snapshot.css")
    return render_shared_page(request, share, page, socket_url=f"{_get_link_url(request)}/live")


async def serve_snapshot_styles(request: web.Request) -> web.Response:
    """GET /s/{token}/snapshot.css"""
    started_at = time.monotonic()
    share = await _find_link(request)
    if share is None or not share.fixed or not _is_unlocked(request, share):
        return await _reject_link(request, started_at)
    try:
        await request.app[SHARING].require_working_link(request, share)
    except NotShared:
        return await _reject_link(request, started_at)

    css = await asyncio.to_thread(read_styles, share.content)
    static_url = url_for(f"/static/{get_assets().version}")
    css = css.replace('url("../', f'url("{static_url}/')  # the fonts
    response = web.Response(text=css + NO_ANIMATIONS, content_type="text/css", headers=PRIVACY_HEADERS)
    response.enable_compression()
    return response


async def unlock_shared_page(request: web.Request) -> web.Response:
    """POST /s/{token} (password)"""
    started_at = time.monotonic()
    share = await _find_link(request)
    if share is None or not share.password_hash or share.is_over(now_ms()):
        return await _reject_link(request, started_at)

    form = await read_form(request, ("password",))
    try:
        is_correct = await _check_password(request, share, form["password"])
    except (TooManyGuesses, TooManySignIns):
        return _reject_too_many_guesses()
    if not is_correct:
        await audit_link(request, "share-refused", share, why="wrong password")
        return _render_password_form(was_wrong=True)

    link_url = _get_link_url(request)
    response = web.Response(status=303, headers=PRIVACY_HEADERS | {"Location": link_url})
    ticket = request.app[SHARING].issue_ticket(share)
    response.headers["Set-Cookie"] = (
        f"{TICKET_COOKIE}={ticket}; HttpOnly; Max-Age={TICKET_TTL_S}; Path={link_url}; {_choose_cookie_scope(request)}"
    )
    return response


def _choose_cookie_scope(request: web.Request) -> str:
    """Return the attributes that limit where the ticket is sent. `set_cookie` lacks Partitioned before Python 3.14."""
    if is_in_frame(request):
        return "SameSite=None; Secure; Partitioned"  # only within the site that embeds the link
    uses_tls = request.secure or request.app[ZKDASH].config.web.public_url.startswith("https://")
    return "SameSite=Strict; Secure" if uses_tls else "SameSite=Strict"


async def _check_password(request: web.Request, share: ShareLink, password: str) -> bool:
    """Return whether the password is the link's. Raises TooManyGuesses and TooManySignIns."""
    throttle = request.app[SHARING].throttle
    passwords = request.app[ZKDASH].access.passwords
    client_address = request.remote or ""

    async with throttle.turn(client_address):
        is_correct = await passwords.matches(share.password_hash, password, PasswordQueue.SHARE_LINK)
        if is_correct:
            throttle.record_success(client_address)
        else:
            throttle.record_failure(client_address)
    return is_correct


async def serve_updates(request: web.Request) -> web.StreamResponse:
    """GET /s/{token}/live: a websocket that sends the page whenever it changes. Plain requests get it once."""
    started_at = time.monotonic()
    refuse_foreign_origin(request)

    share = await _find_link(request)
    if share is None or share.fixed or not _is_unlocked(request, share):
        return await _reject_link(request, started_at)
    try:
        await request.app[SHARING].require_working_link(request, share)
    except NotShared:
        return await _reject_link(request, started_at)

    page_request = await build_content_request(request, f"/s/{request.match_info['token']}")
    return await serve_pages(request, [page_request])


async def _render_update(request: web.Request) -> web.Response:
    """Render the live elements of a page that somebody has open, until the link expires or is revoked."""
    try:
        share = await _require_link(request)
        page = await request.app[SHARING].get_content(request, share)
    except NotShared:
        return _end_updates_with_expiry_page()

    render_again(RENDER_INTERVAL_S)
    return render_shared_page(request, share, page)


async def end_updates_if_expired(request: web.Request) -> None:
    """End the updates of an open page if its link has expired or was revoked."""
    try:
        share = await _require_link(request)
        await request.app[SHARING].require_working_link(request, share)
    except NotShared:
        _end_updates_with_expiry_page()


def _end_updates_with_expiry_page() -> web.Response:
    end_updates()
    return _render_bare_page("sharing/link_expired.html", status=410)


async def audit_link(request: web.Request, action: str, share: ShareLink, **details: str) -> None:
    """Record an action on a share link in the audit log."""
    await write_audit_entry(
        request, action, f"share {share.id}: {share.title}", **details, of=share.address[:MAX_AUDIT_TEXT_LENGTH]
    )


async def _find_link(request: web.Request) -> ShareLink | None:
    """Return the share link for the token in the URL, or None if the token is invalid."""
    return await request.app[SHARING].links.by_token(request.match_info["token"])


async def _require_link(request: web.Request) -> ShareLink:
    share = await _find_link(request)
    if share is None:
        raise NotShared
    return share


def _is_unlocked(request: web.Request, share: ShareLink) -> bool:
    return request.app[SHARING].is_unlocked(share, request.cookies.get(TICKET_COOKIE, ""))


def _get_link_url(request: web.Request) -> str:
    return url_for(f"/s/{request.match_info['token']}")


async def _reject_link(request: web.Request, started_at: float) -> web.Response:
    """Reject a link without revealing the reason by the response or its timing. Repeated guesses are delayed longer."""
    throttle = request.app[SHARING].throttle
    client_address = request.remote or ""
    try:
        async with throttle.turn(client_address):
            throttle.record_failure(client_address)
    except TooManyGuesses:
        return _reject_too_many_guesses()

    elapsed_s = time.monotonic() - started_at
    await asyncio.sleep(max(MIN_REJECTION_TIME_S - elapsed_s, 0))
    return _render_bare_page("sharing/link_expired.html", status=410)


def _reject_too_many_guesses() -> web.Response:
    """Return 429 for a client that sends new guesses before its earlier ones were answered."""
    return web.Response(status=429, text="Wait a little.", headers=PRIVACY_HEADERS | {"Retry-After": "10"})


def render_shared_page(
    request: web.Request, share: ShareLink, page: SharedPageContent, *, socket_url: str = "", stylesheet_url: str = ""
) -> web.Response:
    """Return a link's page. Without `stylesheet_url` it has today's styles, which also fit a snapshot's draft."""
    stylesheet_urls = [stylesheet_url] if stylesheet_url else list(map(get_assets().url, SHARED_STYLESHEETS))
    return _render_bare_page(
        "sharing/snapshot.html" if share.fixed else "sharing/viewer.html",
        stylesheet_urls=stylesheet_urls,
        share=share,
        title=page.title,
        content=page.content,
        socket_url=socket_url,
        now=now_ms(),
        lacks_recent_events=request.app[SHARING].lacks_recent_events(share),
    )


def _render_password_form(*, was_wrong: bool) -> web.Response:
    response = _render_bare_page("sharing/password.html", status=403 if was_wrong else 200, was_wrong=was_wrong)
    response.headers["Referrer-Policy"] = "same-origin"  # otherwise browsers don't send Origin with the form
    return response


def _render_bare_page(template: str, *, status: int = 200, **context: Any) -> web.Response:
    """Return a page without zkdash's usual layout and navigation."""
    html = environment().get_template(template).render(**context)
    return web.Response(text=html, status=status, content_type="text/html", headers=PRIVACY_HEADERS)
