"""A strict OpenID provider whose habits tests can choose."""

from __future__ import annotations

import base64
import hashlib
import json
import time
from dataclasses import replace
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


class StrictProvider:
    """An OpenID provider that accepts exactly one way for a client to identify itself (RFC 6749, section 2.3).

    It refuses scopes that it doesn't offer. If it offers the scope groups, it sends groups only for that scope.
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
        app = web.Application(middlewares=[answer_in_pieces])
        app.router.add_get("/.well-known/openid-configuration", self.metadata)
        app.router.add_get("/authorize", self.authorize)
        app.router.add_get("/userinfo", self.send_userinfo)
        app.router.add_get("/keys", self.keys)
        app.router.add_post("/token", self.token)
        self.server = TestServer(app, host="127.0.0.1")

    @property
    def issuer(self) -> str:
        return str(self.server.make_url("/")).rstrip("/")

    async def metadata(self, _request: web.Request) -> web.Response:
        endpoints = {"authorization_endpoint": "/authorize", "token_endpoint": "/token", "jwks_uri": "/keys"}
        said: dict[str, Any] = {name: self.issuer + path for name, path in endpoints.items()}
        said |= {"userinfo_endpoint": f"{self.issuer}/userinfo", "scopes_supported": self.scopes}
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
        if self.userinfo is None or request.headers.get("Authorization") != "Bearer access":
            raise web.HTTPUnauthorized
        return web.json_response({"sub": "1"} | self._limit_to_scopes(self.userinfo))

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
        challenge = base64.urlsafe_b64encode(hashlib.sha256(form["code_verifier"].encode()).digest()).rstrip(b"=")
        if (unquote(found) if basic else found) != f"{CLIENT}:{SECRET}" or challenge.decode() != self.asked[
            "code_challenge"
        ]:
            return web.json_response({"error": "invalid_client"}, status=401)
        now = int(time.time())
        claims = {"iss": self.issuer, "aud": CLIENT, "sub": "1", "iat": now, "exp": now + 300}
        claims |= {"nonce": self.asked["nonce"]} | self._limit_to_scopes(self.claims)
        return web.json_response({"id_token": self._sign(claims), "access_token": "access"})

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
