"""Signing in by password or OpenID Connect, and signing out: GET /sign-in."""

from __future__ import annotations

import asyncio
import hashlib
import math
import re
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from aiohttp import web

from zkdash.access.oidc import (
    SIGN_IN_TIMEOUT_S,
    Flow,
    Provider,
    ProviderDown,
    ScopeRefused,
    SignInRejected,
    UnusableClaims,
    check_response,
)
from zkdash.access.passwords import MAX_PASSWORD_CHARS, TooManySignIns
from zkdash.access.saver import RevocationNotSaved
from zkdash.access.sealed_tokens import derive_key, open_tokens
from zkdash.access.service import RetryLater, sign_in_with_password, sign_in_with_provider
from zkdash.access.sessions import Session
from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.forms import read_form
from zkdash.web.core.permissions import current_person, safe_return_url, url_for_sign_in
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for

WRONG_CREDENTIALS = "Incorrect username or password."
L = get_logger(__name__)
CALLBACK_PATH = "/sign-in/callback"
MAX_NEXT_URL_CHARS = 1000
MAX_FLOW_COOKIES_BYTES = 5000
"""Enough for about a dozen unfinished sign-ins. Proxies commonly refuse a header of more than 8 KB."""
PROVIDER_IS_DOWN = "The sign-in provider isn't responding. Existing sessions still work."
PROVIDER_REFUSED = "Single sign-on failed. Try again."
INSECURE_CONNECTION_WARNING = "Sign-in requires HTTPS. If this page's URL begins with http://, open {} instead."
TOO_MANY_FAILURES = "Too many failed sign-ins from your network. Try again in a minute."
NAME_NOT_SAVED = (
    "Your username has changed or was somebody else's, and zkdash can't save that while its database is unavailable. "
    "Sign in again when the database is back."
)
SIGN_OUT_PATIENCE_S = 2.0


_warn_provider_down = RepeatedWarning(L, "The OpenID provider is down.")
_warn_of_many_refusals = RepeatedWarning(L, "Too many rejected OpenID sign-ins to log them all.")
_warn_of_refused_scope = RepeatedWarning(
    L, "The OpenID provider may have refused the scope groups, so zkdash retries without it. Allow it for this client."
)
_warn_too_many_failures = RepeatedWarning(L, "Too many failed sign-ins: this one wasn't sent to the OpenID provider.")


async def show_sign_in(request: web.Request) -> web.Response:
    """GET /sign-in?next="""
    next_url = safe_return_url(Query(request, ("next",)).text("next"))
    method = request.app[ZKDASH].config.access.sign_in
    if method == "none" or current_person(request) is not None:
        raise web.HTTPSeeOther(next_url)
    return _render_sign_in(request, next_url, status=401 if method == "proxy" else 200)


def _render_sign_in(
    request: web.Request, next_url: str, *, status: int = 200, problem: str = "", user: str = ""
) -> web.Response:
    """Return the sign-in page, with an error message if there is a problem."""
    method = request.app[ZKDASH].config.access.sign_in
    oidc = request.app[ZKDASH].config.access.oidc
    if not problem and _may_lose_secure_cookie(request):
        problem = INSECURE_CONNECTION_WARNING.format(request.app[ZKDASH].config.web.public_url)
    return render(
        request,
        "account/sign_in.html",
        status=status,
        method=method,
        after=next_url,
        problem=problem,
        user=user,
        provider=urlsplit(oidc.issuer).hostname if oidc is not None else "",
    )


async def sign_in(request: web.Request) -> web.Response:
    """POST /sign-in (user, password, next)"""
    access = request.app[ZKDASH].access
    form = await read_form(request, ("user", "password", "next"))
    next_url = safe_return_url(form["next"])
    if access.config.sign_in != "basic":
        raise web.HTTPConflict(text="Password sign-in isn't enabled.")

    try:
        signed_in = await sign_in_with_password(access, form["user"], form["password"][:MAX_PASSWORD_CHARS], request)
    except RetryLater as retry_later:
        seconds = math.ceil(retry_later.seconds)
        problem = f"Too many failed sign-ins. Try again in {seconds} s."
        response = _render_sign_in(request, next_url, status=429, problem=problem, user=form["user"])
        response.headers["Retry-After"] = f"{seconds}"
        return response
    except TooManySignIns:
        return _render_sign_in(
            request, next_url, status=503, problem="Too many sign-ins at once. Try again.", user=form["user"]
        )

    if signed_in is None:
        return _render_sign_in(request, next_url, status=403, problem=WRONG_CREDENTIALS, user=form["user"])
    _, secret = signed_in
    return redirect_with_session_cookie(request, secret, next_url)


def redirect_with_session_cookie(request: web.Request, secret: str, next_url: str) -> web.Response:
    """Set the cookie of the new session, and redirect to the originally requested page."""
    access = request.app[ZKDASH].access
    response = web.Response(status=303, headers={"Location": next_url})
    response.set_cookie(
        access.cookie_name(request), secret, max_age=round(access.config.lifetime_s), **_build_cookie_options(request)
    )
    return response


async def sign_out(request: web.Request) -> web.Response:
    """POST /sign-out"""
    dashboard = request.app[ZKDASH]
    session = dashboard.access.find_valid_session(request)
    person = current_person(request)
    if session is not None or (person is not None and person.via == "proxy"):
        await dashboard.audit.record("sign-out", person, address=request.remote or "")
    if session is not None:
        with suppress(RevocationNotSaved):  # without its cookie, the browser is signed out at every replica
            await dashboard.access.end([session])
    return await finish_sign_out(request, session)


async def finish_sign_out(request: web.Request, session: Session | None) -> web.Response:
    """Delete the cookie of an ended session, and go on to the provider or proxy, or else to the sign-in page."""
    access = request.app[ZKDASH].access
    if next_url := access.config.sign_out_url or await _find_sign_out_url_of_provider(request, session):
        # Browsers wouldn't follow a redirect to another origin, because of the policy form-action 'self'.
        response = render(request, "account/sign_out.html", next_url=next_url)
    else:
        response = forms.redirect(url_for_sign_in(), "signed-out")
    response.del_cookie(access.cookie_name(request), **_build_cookie_options(request))
    return response


async def _find_sign_out_url_of_provider(request: web.Request, session: Session | None) -> str:
    access = request.app[ZKDASH].access
    provider = access.provider
    if provider is None or session is None:
        return ""
    key = derive_key(request.cookies.get(access.cookie_name(request), ""))
    tokens = open_tokens(session.provider_tokens, provider.config, key)
    if tokens is None:
        return ""

    try:
        async with asyncio.timeout(SIGN_OUT_PATIENCE_S):
            return await provider.build_sign_out_url(tokens)
    except (ProviderDown, TimeoutError) as error:
        _warn_provider_down(issuer=provider.config.issuer, error=f"{error}" or "timed out")
        return ""


async def start_oidc_sign_in(request: web.Request) -> web.StreamResponse:
    """GET /sign-in/start?next="""
    next_url = safe_return_url(Query(request, ("next",)).text("next"))
    return await _redirect_to_provider(request, next_url, wants_groups=request.app[ZKDASH].config.access.uses_groups)


async def _redirect_to_provider(request: web.Request, next_url: str, *, wants_groups: bool) -> web.Response:
    provider = _require_provider(request)
    try:
        flow = Flow(
            after=next_url if len(next_url) <= MAX_NEXT_URL_CHARS else url_for("/"),
            adds_groups_scope=wants_groups and await provider.can_add_groups_scope(),
        )
        provider_url = await provider.build_sign_in_url(flow, _build_redirect_uri(request))
    except ProviderDown as error:
        _warn_provider_down(issuer=provider.config.issuer, error=f"{error}")
        return _render_sign_in(request, next_url, status=503, problem=PROVIDER_IS_DOWN)

    response = web.Response(status=303, headers={"Location": provider_url})
    _add_flow_cookie(request, response, flow)
    return response


def _add_flow_cookie(request: web.Request, response: web.Response, flow: Flow) -> None:
    """Store a sign-in beside those of the browser's other tabs. If there are too many, the oldest are dropped."""
    options = _build_cookie_options(request)
    new_name = _get_flow_cookie_name(request, flow.state)
    new_value = flow.to_cookie()
    response.set_cookie(new_name, new_value, max_age=SIGN_IN_TIMEOUT_S, **options)

    total_bytes = len(new_name) + len(new_value)
    for name, value in reversed(list(request.cookies.items())):  # the oldest is sent first (RFC 6265, section 5.4)
        if re.fullmatch(f"{_get_flow_cookie_prefix(request)}-[0-9a-f]+", name):
            total_bytes += len(name) + len(value)
            if total_bytes > MAX_FLOW_COOKIES_BYTES:
                response.del_cookie(name, **options)


async def finish_oidc_sign_in(request: web.Request) -> web.StreamResponse:
    """GET /sign-in/callback?code=&state="""
    provider = _require_provider(request)
    access = request.app[ZKDASH].access
    address = request.remote or ""
    query = {name: request.query.getall(name)[0] for name in request.query}

    cookie_name = _get_flow_cookie_name(request, query.get("state", ""))

    next_url = url_for("/")
    try:
        flow = Flow.from_cookie(request.cookies.get(cookie_name, ""))
        next_url = safe_return_url(flow.after)
        check_response(query, flow)
        if not access.oidc_code_limit.allows(address):
            _warn_too_many_failures(address=address)
            response = _render_sign_in(request, next_url, status=429, problem=TOO_MANY_FAILURES)
            response.headers["Retry-After"] = "60"
            return response
        identity = await provider.complete_sign_in(
            query, flow, _build_redirect_uri(request), needs_groups=access.config.uses_groups
        )
    except SignInRejected as error:
        if isinstance(error, ScopeRefused) and flow.adds_groups_scope:
            # This isn't remembered for other sign-ins, because anybody can send such an error.
            _warn_of_refused_scope(error=f"{error}")
            response = await _redirect_to_provider(request, next_url, wants_groups=False)
            response.del_cookie(cookie_name, **_build_cookie_options(request))
            return response
        _log_refusal(request, error)
        await access.audit.record("sign-in-failed", None, "oidc", address=address, reason=f"{error}")
        reason = f"Sign-in failed: {error}." if isinstance(error, UnusableClaims) else PROVIDER_REFUSED
        response = _render_sign_in(request, next_url, status=403, problem=reason)
    except ProviderDown as error:
        _warn_provider_down(issuer=provider.config.issuer, error=f"{error}")
        _log_refusal(request, error)
        response = _render_sign_in(request, next_url, status=503, problem=PROVIDER_IS_DOWN)
    else:
        access.oidc_code_limit.forgive(address)
        access.throttle.trust(access.config.normalize(identity.name), address)
        try:
            _, secret = await sign_in_with_provider(access, provider, identity, request)
            response = redirect_with_session_cookie(request, secret, next_url)
        except StoreUnavailable as error:
            _log_refusal(request, error)
            response = _render_sign_in(request, next_url, status=503, problem=NAME_NOT_SAVED)

    response.del_cookie(cookie_name, **_build_cookie_options(request))
    return response


def _log_refusal(request: web.Request, error: Exception) -> None:
    address = request.remote or ""
    if request.app[ZKDASH].access.refusal_log_limit.allows(address):
        L.warning("An OpenID sign-in was refused.", struct_data={"address": address, "reason": f"{error}"})
    else:
        _warn_of_many_refusals(address=address, reason=f"{error}")


def _may_lose_secure_cookie(request: web.Request) -> bool:
    """Return whether the browser may have opened zkdash over http, and drops the session's cookie, which needs TLS.

    A proxy may hide that the browser uses TLS, but browsers send Sec-Fetch-Site only with TLS and to localhost.
    """
    is_browser = request.headers.get("User-Agent", "").startswith("Mozilla/")
    browser_uses_tls = request.secure or "Sec-Fetch-Site" in request.headers
    cookie_needs_tls = request.app[ZKDASH].access.is_secure(request)
    return is_browser and not browser_uses_tls and cookie_needs_tls


def _build_cookie_options(request: web.Request) -> dict[str, Any]:
    secure = request.app[ZKDASH].access.is_secure(request)
    return {"path": url_for("/"), "httponly": True, "samesite": "Lax", "secure": secure}


def _require_provider(request: web.Request) -> Provider:
    """Return the OpenID provider. Raises 404 if none is used for sign-in."""
    dashboard = request.app[ZKDASH]
    provider = None if dashboard.config.access.oidc is None else dashboard.access.provider
    if provider is None:
        raise web.HTTPNotFound(text="Single sign-on isn't enabled.")
    return provider


def _build_redirect_uri(request: web.Request) -> str:
    """Return the URL that the provider redirects to. It must be registered there."""
    public_url = request.app[ZKDASH].config.web.public_url
    if public_url:
        return public_url + CALLBACK_PATH
    return f"{request.scheme}://{request.host}{url_for(CALLBACK_PATH)}"


def _get_flow_cookie_name(request: web.Request, state: str) -> str:
    """Return the name of one sign-in's cookie. Tabs that start at the same time would overwrite a shared one."""
    return f"{_get_flow_cookie_prefix(request)}-{hashlib.sha256(state.encode(errors='replace')).hexdigest()[:12]}"


def _get_flow_cookie_prefix(request: web.Request) -> str:
    session_cookie_name = request.app[ZKDASH].access.cookie_name(request)
    return session_cookie_name.replace("session", "way")  # keeps a prefix such as __Host-
