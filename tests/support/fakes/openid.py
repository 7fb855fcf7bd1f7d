"""A strict OpenID provider whose habits tests can choose."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import json
import secrets
import time
from dataclasses import dataclass, replace
from functools import cache
from typing import Any
from urllib.parse import unquote, urlencode

from aiohttp import web
from aiohttp.test_utils import TestServer
from joserfc.jwk import RSAKey
from joserfc.jws import JWSRegistry

from tests.support.network.pieces import answer_in_pieces
from tests.support.website.site import Site
from zkdash.config.access import AccessConfig

CLIENT, SECRET = "zkdash", "s/e+c r:et"


def new_key(key_id: str) -> RSAKey:
    return RSAKey.generate_key(2048, parameters={"kid": key_id}, private=True)


@cache
def _get_first_key() -> RSAKey:
    """All providers begin with the same key, because generating one takes longer than signing in."""
    return new_key("one")


def _encode(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")


@dataclass
class ProviderSession:
    """A sign-in at the provider. `claims` are the dictionary that the provider had then, so tests can change them."""

    subject: str
    claims: dict[str, Any]
    refresh_token: str = ""
    is_active: bool = True


class StrictProvider:
    """An OpenID provider that accepts exactly one way for a client to identify itself (RFC 6749, section 2.3).

    It refuses scopes that it doesn't offer. If it offers the scope groups, it sends groups only for that scope. A
    refresh token works once, and a second use ends its session (RFC 9700, section 4.14.2).
    """

    def __init__(self) -> None:
        self.claims: dict[str, Any] = {"preferred_username": "ada", "groups": ["ops"]}
        self.methods = ["client_secret_basic", "client_secret_post"]
        self.key = _get_first_key()
        self.old_keys: list[RSAKey] = []
        self.header: dict[str, Any] = {"kid": "one"}
        self.scopes = ["openid", "profile", "email"]
        self.userinfo: dict[str, Any] | None = {}
        """None if the endpoint refuses all requests."""
        self.error: dict[str, str] = {}
        self.error_for_groups_scope: dict[str, str] = {}
        self.asked_scopes: list[str] = []
        self.asked: dict[str, str] = {}
        self.sessions: dict[str, ProviderSession] = {}
        """By each token that was ever issued."""
        self.offers_refresh = True
        self.refresh_error: tuple[int, dict[str, str]] | None = None
        self.omitted_from_refresh: tuple[str, ...] = ()
        self.may_respond = asyncio.Event()
        self.may_respond.set()
        self.refresh_count = 0
        self.id_tokens: list[str] = []
        app = web.Application(middlewares=[answer_in_pieces])
        app.router.add_get("/.well-known/openid-configuration", self.metadata)
        app.router.add_get("/authorize", self.authorize)
        app.router.add_get("/userinfo", self.send_userinfo)
        app.router.add_get("/keys", self.keys)
        app.router.add_post("/token", self.token)
        app.router.add_get("/logout", self.sign_out)
        self.server = TestServer(app, host="127.0.0.1")

    @property
    def issuer(self) -> str:
        return str(self.server.make_url("/")).rstrip("/")

    async def metadata(self, _request: web.Request) -> web.Response:
        endpoints = {"authorization_endpoint": "/authorize", "token_endpoint": "/token", "jwks_uri": "/keys"}
        said: dict[str, Any] = {name: self.issuer + path for name, path in endpoints.items()}
        said |= {"userinfo_endpoint": f"{self.issuer}/userinfo", "scopes_supported": self.scopes}
        said["end_session_endpoint"] = f"{self.issuer}/logout"
        return web.json_response(said | {"issuer": self.issuer, "token_endpoint_auth_methods_supported": self.methods})

    async def authorize(self, request: web.Request) -> web.Response:
        self.asked = dict(request.query)
        self.asked_scopes.append(self.asked["scope"])
        scopes = set(self.asked["scope"].split())
        result = self.error or {"code": "1"}
        if not scopes.issubset(self.scopes):
            result = {"error": "invalid_scope"}
        elif "groups" in scopes and self.error_for_groups_scope:
            result = self.error_for_groups_scope
        query = urlencode(result | {"state": self.asked["state"]})
        raise web.HTTPFound(f"{self.asked['redirect_uri']}?{query}")

    async def send_userinfo(self, request: web.Request) -> web.Response:
        session = self.sessions.get(request.headers.get("Authorization", "").removeprefix("Bearer "))
        if self.userinfo is None or session is None:
            raise web.HTTPUnauthorized
        return web.json_response({"sub": session.subject} | self._limit_to_scopes(self.userinfo))

    def _limit_to_scopes(self, claims: dict[str, Any]) -> dict[str, Any]:
        if "groups" in self.scopes and "groups" not in self.asked["scope"].split():
            return {name: value for name, value in claims.items() if name != "groups"}
        return claims

    async def keys(self, _request: web.Request) -> web.Response:
        """Return the key for ID tokens among others that few libraries know."""
        unknown = [
            {"kty": "EC", "crv": "brainpoolP256r1", "kid": "new", "x": "AA", "y": "AA"},
            {"kty": "OKP", "crv": "Ed9999", "kid": "newer", "x": "AA"},
            {"kty": "AKP", "alg": "ML-DSA-44", "kid": "newest", "pub": "AA"},
            {"kty": "RSA", "kid": "broken"},
        ]
        known = [key.as_dict(private=False) for key in (*self.old_keys, self.key)]
        return web.json_response({"keys": unknown + known})

    async def token(self, request: web.Request) -> web.Response:
        form = {name: str(value) for name, value in (await request.post()).items()}
        basic = request.headers.get("Authorization", "").removeprefix("Basic ")
        if basic and {"client_id", "client_secret"} & form.keys():
            return web.json_response({"error": "invalid_request"}, status=400)
        found = base64.b64decode(basic).decode() if basic else ":".join((form["client_id"], form["client_secret"]))
        if (unquote(found) if basic else found) != f"{CLIENT}:{SECRET}":
            return web.json_response({"error": "invalid_client"}, status=401)
        if form["grant_type"] == "refresh_token":
            return await self._refresh(form["refresh_token"])

        if _encode(hashlib.sha256(form["code_verifier"].encode()).digest()).decode() != self.asked["code_challenge"]:
            return web.json_response({"error": "invalid_grant"}, status=400)
        subject = self.claims.get("sub") or f"id-of-{self.claims.get('preferred_username')}"
        return web.json_response(self._issue(ProviderSession(subject, self.claims), nonce=self.asked["nonce"]))

    async def _refresh(self, refresh_token: str) -> web.Response:
        self.refresh_count += 1
        await self.may_respond.wait()
        if self.refresh_error is not None:
            return web.json_response(self.refresh_error[1], status=self.refresh_error[0])

        session = self.sessions[refresh_token]
        session.is_active &= refresh_token == session.refresh_token
        if not session.is_active:
            return web.json_response({"error": "invalid_grant", "error_description": "Session not active"}, status=400)
        response = self._issue(session)
        if "refresh_token" in self.omitted_from_refresh:
            session.refresh_token = refresh_token
        return web.json_response({name: response[name] for name in response.keys() - self.omitted_from_refresh})

    def _issue(self, session: ProviderSession, **more_claims: str) -> dict[str, str]:
        now = int(time.time())
        claims = {"iss": self.issuer, "aud": CLIENT, "sub": session.subject, "iat": now, "exp": now + 300}
        self.id_tokens.append(self._sign(claims | more_claims | self._limit_to_scopes(session.claims)))
        response = {"id_token": self.id_tokens[-1], "access_token": secrets.token_hex()}
        if self.offers_refresh:
            response["refresh_token"] = session.refresh_token = secrets.token_hex()
        self.sessions |= dict.fromkeys(response.values(), session)
        return response

    def end_sessions(self) -> None:
        """End all sessions, as when they expire or their users are disabled."""
        for session in self.sessions.values():
            session.is_active = False

    async def sign_out(self, request: web.Request) -> web.Response:
        """End the session of an ID token. No URL to return to is registered."""
        session = self.sessions.get(request.query.get("id_token_hint", ""))
        if session is None or request.query.get("client_id") != CLIENT or "post_logout_redirect_uri" in request.query:
            raise web.HTTPBadRequest
        session.is_active = False
        return web.Response(text="You are logged out")

    def _sign(self, claims: dict[str, Any]) -> str:
        """Return a token with any header, even one that joserfc wouldn't write."""
        signed = b".".join(_encode(json.dumps(part).encode()) for part in ({"alg": "RS256"} | self.header, claims))
        signature = JWSRegistry().get_alg("RS256").sign(signed, self.key)
        return f"{signed.decode()}.{_encode(signature).decode()}"


def switch_provider(site: Site, access: AccessConfig) -> None:
    """Let a running site use a provider that it hasn't talked to yet. It keeps its sessions."""
    platform = site.platform
    platform.access.provider = None  # an earlier one may have had the same port
    platform.config = replace(platform.config, access=access)
    platform.access.reload(access)


async def sign_in(site: Site) -> tuple[int, str]:
    """Sign in with a new browser, and return the status and text of the page on which the user ends."""
    site.client.session.cookie_jar.clear()
    async with site.client.get("/sign-in/start") as answer:
        return answer.status, await answer.text()
