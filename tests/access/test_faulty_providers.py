"""Nobody is signed in by a provider whose answers don't fit together."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from joserfc import jwt
from joserfc.jwk import ECKey

from zkdash.access import oidc
from zkdash.access.oidc import Flow, Identity, Provider, ProviderDown, SignInRejected
from zkdash.config.access import OidcConfig

METADATA = "/.well-known/openid-configuration"


class ScriptedProvider:
    """Signs in ada for a client without a secret, until a test changes its `answers`, which are by path."""

    def __init__(self, issuer: str, answers: dict[str, Any]) -> None:
        self.answers = answers
        self._issuer = issuer
        self._flow = Flow("/")
        self._client = Provider(OidcConfig(issuer, "zkdash"))
        endpoints = ("authorization_endpoint", "token_endpoint", "jwks_uri", "userinfo_endpoint")
        answers[METADATA] = {"issuer": issuer} | {name: f"{issuer}/{name}" for name in endpoints}
        answers["/userinfo_endpoint"] = {"sub": "1", "preferred_username": "ada", "groups": ["ops"]}
        self.use_new_key("first")

    def use_new_key(self, name: str) -> None:
        key = ECKey.generate_key("P-256", parameters={"kid": name})
        now = int(time.time())
        claims = {"iss": self._issuer, "aud": "zkdash", "sub": "1", "nonce": self._flow.nonce}
        token = jwt.encode({"alg": "ES256", "kid": name}, claims | {"iat": now, "exp": now + 3600}, key)
        self.answers["/token_endpoint"] = {"id_token": token, "access_token": "access"}
        self.answers["/jwks_uri"] = {"keys": [key.as_dict(private=False)]}

    async def sign_in(self) -> Identity:
        return await self._client.complete_sign_in({"code": "1"}, self._flow, "/sign-in/callback")


@pytest.fixture
async def provider() -> AsyncIterator[ScriptedProvider]:
    answers: dict[str, Any] = {}

    async def answer(request: web.Request) -> web.Response:
        return web.json_response(answers.get(request.path, {}), status=200 if request.path in answers else 503)

    app = web.Application()
    app.router.add_route("*", "/{path:.*}", answer)
    async with TestServer(app, host="127.0.0.1") as server:
        yield ScriptedProvider(f"http://127.0.0.1:{server.port}", answers)


@pytest.mark.parametrize(
    ("path", "change", "error", "reason"),
    [
        ("/userinfo_endpoint", {"sub": "2"}, SignInRejected, "the userinfo belongs to another user"),
        ("/token_endpoint", {"id_token": None}, SignInRejected, "the response has no ID token"),
        ("/jwks_uri", {"keys": None}, ProviderDown, "its keys can't be read"),
        (METADATA, {"issuer": "other"}, ProviderDown, "its metadata names another issuer"),
        (METADATA, {"token_endpoint": None}, ProviderDown, "its token_endpoint is missing"),
    ],
)
async def test_wrong_answer_ends_the_sign_in(
    provider: ScriptedProvider, path: str, change: dict[str, Any], error: type[Exception], reason: str
) -> None:
    provider.answers[path] |= change
    with pytest.raises(error, match=reason):
        await provider.sign_in()


async def test_server_error_is_an_outage_and_not_a_rejection(provider: ScriptedProvider) -> None:
    del provider.answers["/token_endpoint"]
    with pytest.raises(ProviderDown, match="returned HTTP 503"):
        await provider.sign_in()


async def test_rotated_key_is_fetched_but_not_at_every_sign_in(
    provider: ScriptedProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    ada = await provider.sign_in()
    assert ada.groups == ("ops",)
    provider.use_new_key("second")

    monkeypatch.setattr(oidc, "KEYS_MIN_INTERVAL_S", 3600)
    with pytest.raises(SignInRejected, match="signed by an unknown key"):
        await provider.sign_in()

    monkeypatch.setattr(oidc, "KEYS_MIN_INTERVAL_S", 0)
    assert await provider.sign_in() == ada
