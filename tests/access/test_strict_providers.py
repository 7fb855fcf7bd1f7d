"""Sign-in at providers as strict as Okta, Entra and Keycloak, each with its own habits."""

from __future__ import annotations

import base64
import hashlib
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from joserfc import jwt
from joserfc.jwk import RSAKey

from tests.support.pieces import answer_in_pieces
from tests.support.signed import GRANTS
from tests.support.site import Site, running_site
from zkdash.access.oidc import MAX_GROUPS
from zkdash.config.access import AccessConfig, OidcConfig
from zkdash.config.web import WebConfig

CLIENT, SECRET = "zkdash", "s/e+c r:et"
BROWSER = {"User-Agent": "Mozilla/5.0"}


class StrictProvider:
    """An OpenID provider that accepts exactly one way for a client to identify itself (RFC 6749, section 2.3)."""

    def __init__(self) -> None:
        self.claims: dict[str, Any] = {"preferred_username": "ada", "groups": ["ops"]}
        self.methods = ["client_secret_basic", "client_secret_post"]
        self.key = RSAKey.generate_key(2048, parameters={"kid": "one"}, private=True)
        self.asked: dict[str, str] = {}
        app = web.Application(middlewares=[answer_in_pieces])
        app.router.add_get("/.well-known/openid-configuration", self.metadata)
        app.router.add_get("/keys", self.keys)
        app.router.add_post("/token", self.token)
        self.server = TestServer(app, host="127.0.0.1")

    @property
    def issuer(self) -> str:
        return str(self.server.make_url("/")).rstrip("/")

    async def metadata(self, _request: web.Request) -> web.Response:
        endpoints = {"authorization_endpoint": "/authorize", "token_endpoint": "/token", "jwks_uri": "/keys"}
        said: dict[str, Any] = {name: self.issuer + path for name, path in endpoints.items()}
        return web.json_response(said | {"issuer": self.issuer, "token_endpoint_auth_methods_supported": self.methods})

    async def keys(self, _request: web.Request) -> web.Response:
        """Return the key for ID tokens among others that few libraries know."""
        unknown = [
            {"kty": "EC", "crv": "brainpoolP256r1", "kid": "new", "x": "AA", "y": "AA"},
            {"kty": "OKP", "crv": "Ed9999", "kid": "newer", "x": "AA"},
            {"kty": "AKP", "alg": "ML-DSA-44", "kid": "newest", "pub": "AA"},
            {"kty": "RSA", "kid": "broken"},
        ]
        return web.json_response({"keys": [*unknown, self.key.as_dict(private=False)]})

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
        claims |= {"nonce": self.asked["nonce"]} | self.claims
        return web.json_response({"id_token": jwt.encode({"alg": "RS256", "kid": "one"}, claims, self.key)})


@pytest.fixture
async def provider() -> AsyncIterator[StrictProvider]:
    provider = StrictProvider()
    async with provider.server:
        yield provider


@pytest.fixture
async def site(tmp_path: Path, provider: StrictProvider) -> AsyncIterator[Site]:
    access = AccessConfig("oidc", GRANTS, oidc=OidcConfig(provider.issuer, CLIENT, SECRET))
    async with running_site(tmp_path, "prod", access=access) as running:
        yield running


async def sign_in(site: Site, provider: StrictProvider) -> tuple[int, str]:
    """Sign in, and return the status and text of the page on which the user ends."""
    async with site.client.get("/sign-in/start", allow_redirects=False) as answer:
        provider.asked = {
            name: value for name, (value,) in parse_qs(urlsplit(answer.headers["Location"]).query).items()
        }
    async with site.client.get("/sign-in/callback", params={"code": "1", "state": provider.asked["state"]}) as answer:
        return answer.status, await answer.text()


@pytest.mark.parametrize("methods", [["client_secret_basic", "client_secret_post"], ["client_secret_post"]])
async def test_client_identifies_itself_once(site: Site, provider: StrictProvider, methods: list[str]) -> None:
    provider.methods = methods
    status, text = await sign_in(site, provider)
    assert (status, 'id="who">ada<' in text) == (200, True)


@pytest.mark.parametrize(
    "claims",
    [
        {"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {"endpoint": "https://graph.example/x"}}},
        {"hasgroups": True},
        {"groups": [f"g{number}" for number in range(MAX_GROUPS + 1)]},
    ],
)
async def test_incomplete_groups_are_never_taken_for_all(
    site: Site, provider: StrictProvider, claims: dict[str, Any]
) -> None:
    provider.claims = {"preferred_username": "ada"} | claims
    status, text = await sign_in(site, provider)
    assert status == 403
    assert "you are in more groups than the provider sends" in text


async def test_groups_of_keycloak_match_with_and_without_their_slash(site: Site, provider: StrictProvider) -> None:
    provider.claims["groups"] = ["/ops", "/ops/night"]
    await sign_in(site, provider)
    (session,) = site.platform.access.sessions.list_entries("ada")
    assert set(session.groups) == {"/ops", "ops", "/ops/night", "ops/night"}


async def test_page_opened_over_http_says_where_to_sign_in(tmp_path: Path, provider: StrictProvider) -> None:
    access = AccessConfig("oidc", GRANTS, oidc=OidcConfig(provider.issuer, CLIENT, SECRET))
    async with running_site(
        tmp_path, "prod", access=access, web=WebConfig(public_url="https://zkdash.example")
    ) as site:
        advice = "open https://zkdash.example instead"
        for headers, is_shown in (
            (BROWSER, True),
            (BROWSER | {"Sec-Fetch-Site": "none"}, False),  # a browser that uses TLS, behind a proxy that hides it
            ({}, False),
        ):
            async with site.client.get("/sign-in", headers=headers) as answer:
                assert (advice in await answer.text()) == is_shown, headers
