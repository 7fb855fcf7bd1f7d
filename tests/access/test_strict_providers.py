"""Sign-in at providers as strict as Okta, Entra and Keycloak, each with its own habits."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from joserfc import jwt
from joserfc.jwk import ECKey, KeySet

from tests.support.fakes.openid import CLIENT, SECRET, StrictProvider, new_key, sign_in, switch_provider
from tests.support.services.logs import logged
from tests.support.website.signed import GRANTS
from tests.support.website.site import READS, Site, running_site
from zkdash.access import oidc, service
from zkdash.access.oidc import MAX_GROUPS, SignInRejected, verify_id_token
from zkdash.config.access import AccessConfig, OidcConfig
from zkdash.config.web import WebConfig

BROWSER = {"User-Agent": "Mozilla/5.0"}


@pytest_asyncio.fixture(loop_scope="module")
async def provider() -> AsyncIterator[StrictProvider]:
    provider = StrictProvider()
    async with provider.server:
        yield provider


def by_provider(provider: StrictProvider) -> AccessConfig:
    return AccessConfig("oidc", GRANTS, oidc=OidcConfig(provider.issuer, CLIENT, SECRET))


@pytest.fixture(scope="module")
async def running(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "prod") as one:
        yield one


@pytest_asyncio.fixture(loop_scope="module")
async def site(running: Site, provider: StrictProvider) -> Site:
    switch_provider(running, by_provider(provider))
    return running


@READS
@pytest.mark.parametrize("methods", [["client_secret_basic", "client_secret_post"], ["client_secret_post"]])
async def test_client_identifies_itself_once(site: Site, provider: StrictProvider, methods: list[str]) -> None:
    provider.methods = methods

    status, text = await sign_in(site)

    assert status == 200
    assert 'id="who">ada<' in text


@READS
@pytest.mark.parametrize(
    "claims",
    [
        {"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {"endpoint": "https://graph.example/x"}}},
        {"_claim_names": {"groups": "src1"}, "groups": []},
        {"hasgroups": True},
    ],
)
async def test_incomplete_groups_are_never_taken_for_all(
    site: Site, provider: StrictProvider, claims: dict[str, Any]
) -> None:
    provider.claims = {"preferred_username": "ada"} | claims

    status, text = await sign_in(site)

    assert status == 403
    assert "you are in more groups than the provider sends" in text


@READS
@pytest.mark.parametrize("prefix", ["g", "/g"])
async def test_too_many_groups_are_refused_with_the_limit(site: Site, provider: StrictProvider, prefix: str) -> None:
    provider.claims["groups"] = [f"{prefix}{number}" for number in range(MAX_GROUPS + 1)]
    status, text = await sign_in(site)

    assert status == 403
    assert "you are in 501 groups and zkdash accepts at most 500" in text

    provider.claims["groups"].pop()
    status, _ = await sign_in(site)

    assert status == 200


def test_only_google_may_name_itself_without_a_scheme() -> None:
    key = ECKey.generate_key()

    def verify(host: str) -> dict[str, Any]:
        now = int(time.time())
        claims = {"iss": host, "aud": CLIENT, "sub": "1", "nonce": "n", "iat": now, "exp": now + 60}
        token = jwt.encode({"alg": "ES256"}, claims, key)
        return verify_id_token(token, KeySet([key]), issuer=f"https://{host}", client_id=CLIENT, nonce="n")

    assert verify("accounts.google.com")["sub"] == "1"
    with pytest.raises(SignInRejected):
        verify("sso.example.com")


@READS
async def test_groups_of_keycloak_match_with_and_without_their_slash(site: Site, provider: StrictProvider) -> None:
    provider.claims = {"preferred_username": "kim", "groups": ["/ops", "/ops/night"]}

    await sign_in(site)

    (session,) = site.platform.access.sessions.list_entries("kim")
    assert set(session.groups) == {"/ops", "ops", "/ops/night", "ops/night"}


@READS
async def test_page_opened_over_http_says_where_to_sign_in(tmp_path: Path, provider: StrictProvider) -> None:
    web = WebConfig(public_url="https://zkdash.example")
    advice = "open https://zkdash.example instead"
    with_tls = BROWSER | {"Sec-Fetch-Site": "none"}  # behind a proxy that hides it

    async with running_site(tmp_path, "prod", access=by_provider(provider), web=web) as site:
        assert advice in await site.text("/sign-in", headers=BROWSER)
        assert advice not in await site.text("/sign-in", headers=with_tls)
        assert advice not in await site.text("/sign-in")


@READS
@pytest.mark.parametrize(
    ("header", "expected"),
    [
        ({"kid": "one", "client_id": CLIENT}, 200),
        ({"kid": "one", "x5c": ["A" * 2000] * 3}, 200),
        ({}, 200),
        ({"kid": "one", "tenant": "a", "crit": ["tenant"]}, 403),
    ],
)
async def test_fields_in_the_token_header_only_matter_if_critical(
    site: Site, provider: StrictProvider, header: dict[str, Any], expected: int
) -> None:
    provider.header = header
    provider.old_keys = [new_key("old")]

    status, _ = await sign_in(site)

    assert status == expected


@READS
@pytest.mark.parametrize("keeps_old_key", [False, True])
async def test_replaced_key_with_the_same_id_is_fetched(
    site: Site, provider: StrictProvider, monkeypatch: pytest.MonkeyPatch, keeps_old_key: bool
) -> None:
    monkeypatch.setattr(oidc, "KEYS_MIN_INTERVAL_S", 0)
    await sign_in(site)

    if keeps_old_key:
        provider.old_keys = [provider.key]
    provider.key = new_key("one")
    status, _ = await sign_in(site)

    assert status == 200


@READS
async def test_failing_userinfo_is_ignored_if_no_grant_uses_groups(site: Site, provider: StrictProvider) -> None:
    site.platform.access.reload(replace(site.platform.config.access, grants=GRANTS[:1]))
    del provider.claims["groups"]
    provider.userinfo = None

    status, _ = await sign_in(site)

    assert status == 200


@READS
@pytest.mark.parametrize("claim", ["groups", "preferred_username"])
async def test_failing_userinfo_ends_a_sign_in_that_needs_it(
    site: Site, provider: StrictProvider, caplog: pytest.LogCaptureFixture, claim: str
) -> None:
    del provider.claims[claim]
    provider.userinfo = None

    status, _ = await sign_in(site)

    (line,) = logged(caplog, "sign-in was refused")
    assert status == 503
    assert f"no {claim} claim, and userinfo failed" in line["reason"]
    assert "returned HTTP 401" in line["reason"]


@READS
async def test_each_refusal_is_logged_with_its_reason(
    site: Site, provider: StrictProvider, caplog: pytest.LogCaptureFixture
) -> None:
    site.client.session.cookie_jar.clear()

    await site.text("/sign-in/callback", 403)
    provider.claims["aud"] = "another"
    await sign_in(site)
    provider.error = {"error": "access_denied", "error_description": "not\n assigned"}
    await sign_in(site)

    first, second, third = logged(caplog, "sign-in was refused")
    assert "didn't start the sign-in" in first["reason"]
    assert "'aud'" in second["reason"]
    assert third["reason"] == "the provider says access_denied (not assigned)"


@READS
async def test_flood_of_refusals_does_not_fill_the_log(
    tmp_path: Path, provider: StrictProvider, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(service, "LOGGED_REFUSALS_PER_ADDRESS", 3)

    async with running_site(tmp_path, access=by_provider(provider)) as site:
        for _ in range(6):
            await site.text("/sign-in/callback", 403)

    assert len(logged(caplog, "sign-in was refused")) < 6
