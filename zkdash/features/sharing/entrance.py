"""What all share links have in front of their content: the check of their token, their password, and the audit log."""

from __future__ import annotations

import asyncio
import hmac
import time
from typing import Any

from aiohttp import web

from zkdash.access.declared_views import find_declared_view
from zkdash.access.passwords import PasswordQueue, TooManySignIns
from zkdash.access.sharing import ShareLink
from zkdash.access.throttle import TooManyGuesses
from zkdash.common.clock import now_ms
from zkdash.features.sharing.service import SHARING
from zkdash.web.core import ZKDASH
from zkdash.web.core.audit import MAX_AUDIT_TEXT_LENGTH, write_audit_entry
from zkdash.web.core.forms import read_form
from zkdash.web.core.middleware import is_in_frame
from zkdash.web.core.permissions import get_route
from zkdash.web.core.rendering import environment
from zkdash.web.core.urls import url_for

UPDATES_ROUTE = "/s/{token}/live"
TICKET_COOKIE = "zkdash-share"
TICKET_TTL_S = 12 * 3600
MIN_REJECTION_TIME_S = 0.3
"""The minimum response time for invalid links, so that timing doesn't reveal why a link was rejected."""
REJECTED_RELOAD_S = 300
"""An unattended screen comes back by itself after its link was extended, or its creator's permissions were mended."""
PRIVACY_HEADERS = {"X-Robots-Tag": "noindex, nofollow", "Referrer-Policy": "no-referrer", "Cache-Control": "no-store"}


async def find_link(request: web.Request) -> ShareLink | None:
    """Return the share link for the token in the URL, or None if the token is invalid."""
    token = request.match_info["token"]
    declared = find_declared_view(request.app[ZKDASH].config.sharing.views, token)
    return declared or await request.app[SHARING].links.by_token(token)


def get_link_url(request: web.Request) -> str:
    return url_for(f"/s/{request.match_info['token']}")


async def unlock_link(request: web.Request) -> web.Response:
    """POST /s/{token} and any page below it (password): redirects to the same URL"""
    started_at = time.monotonic()
    share = await find_link(request)
    if share is None or share.is_over(now_ms()):
        return await reject_link(request, started_at)
    if not share.password_hash:
        raise web.HTTPMethodNotAllowed(request.method, ["GET", "HEAD"])

    form = await read_form(request, ("password",))
    try:
        is_correct = await _check_password(request, share, form["password"])
    except TooManyGuesses, TooManySignIns:
        return _reject_too_many_guesses()
    if not is_correct:
        await audit_link(request, "share-refused", share, why="wrong password")
        return render_password_form(status=403, was_wrong=True)

    ticket = _sign_ticket(request, share, expires_at=str(now_ms() + TICKET_TTL_S * 1000))
    attributes = f"HttpOnly; Max-Age={TICKET_TTL_S}; Path={get_link_url(request)}; {_choose_cookie_scope(request)}"
    headers = {"Location": str(request.rel_url), "Set-Cookie": f"{TICKET_COOKIE}={ticket}; {attributes}"}
    return web.Response(status=303, headers=PRIVACY_HEADERS | headers)


def _choose_cookie_scope(request: web.Request) -> str:
    """Return the attributes that say when browsers send the ticket."""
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


def _sign_ticket(request: web.Request, share: ShareLink, expires_at: str) -> str:
    """Return the proof that somebody has entered the password. It works on every replica, and after a restart.

    Forging one takes both the token and the salted hash of the password, which only the database has.
    """
    signed_text = f"{request.match_info['token']} {expires_at}"
    signature = hmac.digest(share.password_hash.encode(), signed_text.encode(), "sha256")
    return f"{expires_at}.{signature.hex()}"


def is_unlocked(request: web.Request, share: ShareLink) -> bool:
    """Return whether the link needs no password, or the reader has entered it."""
    if not share.password_hash:
        return True

    ticket = request.cookies.get(TICKET_COOKIE, "")
    expires_at, _, _signature = ticket.partition(".")
    is_genuine = ticket.isascii() and hmac.compare_digest(ticket, _sign_ticket(request, share, expires_at))
    return is_genuine and int(expires_at) > now_ms()


async def reject_link(request: web.Request, started_at: float) -> web.Response:
    """Reject a link without revealing the reason by the response or its timing. Repeated guesses are delayed longer."""
    throttle = request.app[SHARING].throttle
    client_address = request.remote or ""
    try:
        if get_route(request) == UPDATES_ROUTE:  # an open page would give up waiting, and keep its content
            throttle.record_failure(client_address)
        else:
            async with throttle.turn(client_address):
                throttle.record_failure(client_address)
    except TooManyGuesses:
        return _reject_too_many_guesses()

    elapsed_s = time.monotonic() - started_at
    await asyncio.sleep(max(MIN_REJECTION_TIME_S - elapsed_s, 0))
    response = render_bare_page("sharing/link_expired.html", status=410)
    response.headers["Refresh"] = str(REJECTED_RELOAD_S)
    return response


def _reject_too_many_guesses() -> web.Response:
    """Return 429 for a client that sends new guesses before its earlier ones were answered."""
    headers = PRIVACY_HEADERS | {"Retry-After": "10", "Refresh": str(REJECTED_RELOAD_S)}
    return web.Response(status=429, text="Too many requests. Try again shortly.", headers=headers)


async def record_visit(request: web.Request, share: ShareLink) -> None:
    """Count that somebody has opened a page of the link, and record it in the audit log."""
    await asyncio.gather(
        request.app[SHARING].links.opened(share), audit_link(request, "share-open", share, made_by=share.made_by)
    )


async def audit_link(request: web.Request, action: str, share: ShareLink, **details: str) -> None:
    """Record an action on a share link in the audit log."""
    await write_audit_entry(
        request, action, share.audit_name, **details, of=share.shown_address[:MAX_AUDIT_TEXT_LENGTH]
    )


def render_password_form(*, status: int = 200, was_wrong: bool = False) -> web.Response:
    response = render_bare_page("sharing/password.html", status=status, was_wrong=was_wrong)
    response.headers["Referrer-Policy"] = "same-origin"  # otherwise browsers don't send Origin with the form
    return response


def render_bare_page(template: str, *, status: int = 200, **context: Any) -> web.Response:
    """Return a page without zkdash's usual layout and navigation."""
    html = environment().get_template(template).render(**context)
    return web.Response(text=html, status=status, content_type="text/html", headers=PRIVACY_HEADERS)
