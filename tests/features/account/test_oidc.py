"""Signing in with a real OpenID provider, and rejecting its invalid responses."""

from __future__ import annotations

import asyncio
import hashlib
import time
import warnings
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import aiohttp
import pytest
from joserfc import jwt
from joserfc.jwk import KeySet, OctKey, RSAKey

from tests.support.network.pieces import HandlerInPieces
from tests.support.website.signed import GRANTS, OURS, actions
from tests.support.website.site import Site, running_site
from zkdash.access.groups import list_group_names
from zkdash.access.oidc import (
    CODES_PER_ADDRESS,
    Flow,
    Identity,
    Provider,
    ProviderDown,
    SignInRejected,
    UnknownKey,
    read_identity,
    verify_id_token,
)
from zkdash.config.access import AccessConfig, OidcConfig
from zkdash.demo import free_port

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")  # from the provider's libraries

ISSUER, CLIENT = "https://sso.example", "zkdash"
ENDPOINTS = ("authorization_endpoint", "token_endpoint", "jwks_uri", "userinfo_endpoint")


@pytest.fixture(scope="module")
def provider() -> Iterator[str]:
    """Run a provider where ada is in the group ops, and return its issuer."""
    with warnings.catch_warnings(record=True):  # from the provider's libraries
        from oidc_provider_mock import User, run_server_in_thread
    ada = User(sub="1", claims={"preferred_username": "ada", "groups": ["ops", "all"]})
    with run_server_in_thread(user_claims=(ada, User(sub="2", claims={}))) as server:
        server.RequestHandlerClass = type("Handler", (server.RequestHandlerClass, HandlerInPieces), {})
        yield f"http://localhost:{server.server_port}"


@pytest.fixture
async def site(tmp_path: Path, provider: str) -> AsyncIterator[Site]:
    access = AccessConfig("oidc", GRANTS, oidc=OidcConfig(provider, CLIENT, "hidden"))
    async with running_site(tmp_path, "prod", access=access) as running:
        yield running


async def to_the_provider(site: Site, after: str = "/clusters/prod") -> str:
    async with site.client.get("/sign-in/start", params={"next": after}, allow_redirects=False) as answer:
        assert answer.status == 303, await answer.text()
        return answer.headers["Location"]


async def and_back(address: str, sub: str = "1") -> str:
    """Return the URL that the provider redirects the browser to, without its host."""
    async with (
        aiohttp.ClientSession() as session,
        session.post(address, data={"sub": sub}, allow_redirects=False) as answer,
    ):
        assert answer.status == 302, await answer.text()
        parts = urlsplit(answer.headers["Location"])
        return f"{parts.path}?{parts.query}"


@pytest.mark.main_way
async def test_sign_in_at_the_provider_opens_a_session(site: Site) -> None:
    assert 'href="/sign-in/start?next=%2Fclusters%2Fprod"' in await site.text("/clusters/prod")
    address = await to_the_provider(site)
    asked = parse_qs(urlsplit(address).query)
    assert asked["code_challenge_method"] == ["S256"]
    assert asked["redirect_uri"][0].endswith("/sign-in/callback")
    assert {"state", "nonce", "code_challenge"} < set(asked)
    (flow_cookie,) = site.client.session.cookie_jar
    async with site.client.get(await and_back(address), allow_redirects=False) as answer:
        assert (answer.status, answer.headers["Location"]) == (303, "/clusters/prod")
        assert answer.cookies[flow_cookie.key]["max-age"] == "0"
    assert 'id="who">ada<' in await site.text("/clusters/prod")
    assert "Groups: ops, all" in await site.text("/account")
    assert await actions(site) == [("sign-in", "ada", "")]


@pytest.mark.gate
async def test_another_browsers_answer_and_a_second_use_are_refused(site: Site) -> None:
    back = await and_back(await to_the_provider(site))
    async with aiohttp.ClientSession() as stranger, stranger.get(site.client.make_url(back)) as answer:
        assert (answer.status, "zkdash-session" in answer.cookies) == (403, False)
        assert "Single sign-on failed" in await answer.text()
    site.client.session.cookie_jar.clear()
    await to_the_provider(site)  # another browser with a sign-in of its own
    async with site.client.get(back, allow_redirects=False) as answer:
        assert answer.status == 403
    back = await and_back(await to_the_provider(site))
    async with site.client.get(back, allow_redirects=False) as answer:
        assert answer.status == 303
    async with site.client.get(back, allow_redirects=False) as answer:
        assert answer.status == 403
    assert [what for what, _, _ in await actions(site)] == ["sign-in-failed"] * 2 + ["sign-in", "sign-in-failed"]


@pytest.mark.gate
@pytest.mark.parametrize("order", [(0, 1, 2), (2, 0, 1)])
async def test_tabs_sign_in_at_the_same_time_and_return_to_their_own_pages(site: Site, order: tuple[int, ...]) -> None:
    pages = ("/alerts", "/timeline", "/clusters/prod")
    addresses = await asyncio.gather(*(to_the_provider(site, page) for page in pages))
    for tab in order:
        async with site.client.get(await and_back(addresses[tab]), allow_redirects=False) as answer:
            assert (answer.status, answer.headers.get("Location")) == (303, pages[tab])
        assert 'id="who">ada<' in await site.text(pages[tab])
    assert [cookie.key for cookie in site.client.session.cookie_jar if "-way" in cookie.key] == []


@pytest.mark.gate
async def test_failure_in_one_tab_does_not_end_the_sign_in_of_another(site: Site) -> None:
    address = await to_the_provider(site)
    other_state = parse_qs(urlsplit(await to_the_provider(site)).query)["state"][0]
    for query in (f"state={other_state}&error=access_denied", "state=%C3%BC;%20&code=1", ""):
        await site.text(f"/sign-in/callback?{query}", 403)
    assert 'id="who">ada<' in await site.text(await and_back(address))


@pytest.mark.gate
@pytest.mark.parametrize(("page", "kept"), [("/alerts", 10), ("/?q=" + "x" * 900, 3)], ids=["short", "long"])
async def test_abandoned_sign_ins_give_way_to_the_newest(site: Site, page: str, kept: int) -> None:
    cookies: dict[str, str] = {}  # in the order of their creation, unlike in aiohttp's jar
    created = []
    async with aiohttp.ClientSession(cookie_jar=aiohttp.DummyCookieJar()) as browser:
        for _ in range(30):
            header = "; ".join(f"{name}={value}" for name, value in cookies.items())
            assert len(header) < 6000
            url = site.client.make_url("/sign-in/start").with_query(next=page)
            async with browser.get(url, headers={"Cookie": header}, allow_redirects=False) as answer:
                for name, cookie in answer.cookies.items():
                    if cookie.value:
                        cookies[name] = cookie.coded_value
                        created.append(name)
                    else:
                        del cookies[name]
    assert list(cookies)[-kept:] == created[-kept:]


@pytest.mark.gate
async def test_a_refusal_of_the_provider_a_foreign_issuer_and_a_wrong_code_are_refused(site: Site) -> None:
    for change in ("error=access_denied", "iss=https%3A%2F%2Fevil.example&code=1", "code=wrong", ""):
        state = parse_qs(urlsplit(await to_the_provider(site)).query)["state"][0]
        async with site.client.get(f"/sign-in/callback?state={state}&{change}", allow_redirects=False) as answer:
            assert (change, answer.status) == (change, 403)


@pytest.mark.gate
async def test_sign_in_without_a_user_claim_is_rejected(site: Site) -> None:
    async with site.client.get(await and_back(await to_the_provider(site), "2"), allow_redirects=False) as answer:
        assert answer.status == 403


@pytest.mark.gate
async def test_provider_callback_redirects_only_to_own_pages(site: Site) -> None:
    back = await and_back(await to_the_provider(site, "//evil.example"))
    async with site.client.get(back, allow_redirects=False) as answer:
        assert (answer.status, answer.headers["Location"]) == (303, "/")


@pytest.mark.gate
async def test_provider_outage_is_reported_and_sessions_continue(site: Site) -> None:
    async with site.client.get(await and_back(await to_the_provider(site)), allow_redirects=False) as answer:
        assert answer.status == 303
    oidc = replace(site.platform.config.access.oidc, issuer=f"http://localhost:{free_port()}")
    site.platform.config = replace(site.platform.config, access=replace(site.platform.config.access, oidc=oidc))
    site.platform.access.reload(site.platform.config.access)
    async with site.client.get("/sign-in/start") as answer:
        assert answer.status == 503
        assert "The sign-in provider isn&#39;t responding." in await answer.text()
    await site.text("/clusters/prod")


@pytest.mark.gate
async def test_flood_of_invalid_codes_causes_few_requests_to_the_provider(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    provider, asked = site.platform.access.provider, []
    exchange = provider._exchange_code_for_tokens

    async def counted(*arguments: Any) -> Any:
        asked.append(arguments)
        return await exchange(*arguments)

    monkeypatch.setattr(provider, "_exchange_code_for_tokens", counted)
    flow = Flow("/")  # anybody can write this cookie
    cookie = f"zkdash-way-{hashlib.sha256(flow.state.encode()).hexdigest()[:12]}={flow.to_cookie()}"
    answers = []
    async with aiohttp.ClientSession() as stranger:
        for _ in range(CODES_PER_ADDRESS + 5):
            url = site.client.make_url(f"/sign-in/callback?code=wrong&state={flow.state}")
            async with stranger.get(url, headers={"Cookie": cookie}) as answer:
                answers.append(answer.status)
    assert answers == [403] * CODES_PER_ADDRESS + [429] * 5
    assert len(asked) == CODES_PER_ADDRESS


async def test_provider_outage_causes_one_request_for_concurrent_sign_ins(monkeypatch: pytest.MonkeyPatch) -> None:
    provider, asked = Provider(OidcConfig(ISSUER, CLIENT)), []

    async def ask(url: str) -> dict[str, str]:
        asked.append(url)
        await asyncio.sleep(0)
        raise ProviderDown("no route to host")

    monkeypatch.setattr(provider, "_request_json", ask)
    found = await asyncio.gather(
        *(provider.build_sign_in_url(Flow("/"), "/") for _ in range(50)), return_exceptions=True
    )
    assert {f"{one}" for one in found} == {"no route to host"}
    assert len(asked) == 1


@pytest.mark.gate
async def test_tokens_use_the_groups_of_the_last_sign_in(site: Site) -> None:
    async with site.client.get(await and_back(await to_the_provider(site)), allow_redirects=False) as answer:
        assert answer.status == 303
    form = {"name": "a script", "role": "operator", "clusters": "", "lasts": "7"}
    await site.client.post("/account/tokens", data=form, headers=OURS)
    (earlier,) = site.platform.access.sessions.list_entries("ada")
    earlier.groups = (*earlier.groups, "left")  # as if she had been in the group when she signed in
    site.client.session.cookie_jar.clear()
    async with site.client.get(await and_back(await to_the_provider(site)), allow_redirects=False) as answer:
        assert answer.status == 303
    (token,) = site.platform.access.tokens.list_entries("ada")
    assert {each.groups for each in (token, *site.platform.access.sessions.list_entries("ada"))} == {("ops", "all")}


@pytest.mark.parametrize("endpoint", ["userinfo_endpoint", "jwks_uri"])
async def test_oidc_provider_without_tls_is_rejected(monkeypatch: pytest.MonkeyPatch, endpoint: str) -> None:
    provider = Provider(OidcConfig(issuer="https://sso.example", client_id="zkdash"))
    document = {"issuer": "https://sso.example"} | dict.fromkeys(ENDPOINTS, "https://sso.example/x")

    async def answer(_url: str) -> dict[str, str]:
        return document | {endpoint: "http://sso.example/x"}

    monkeypatch.setattr(provider, "_request_json", answer)
    with pytest.raises(ProviderDown, match=f"its {endpoint} is missing, or not https"):
        await provider.build_sign_in_url(Flow("/"), "https://zkdash.example/sign-in/callback")


# ID tokens


@cache
def keys() -> KeySet:
    """Return the provider's keys."""
    return KeySet([new_key()])


def new_key() -> RSAKey:
    return RSAKey.generate_key(2048, parameters={"kid": "one"}, private=True)


def id_token(key: Any = None, alg: str = "RS256", kid: str = "one", **changes: Any) -> str:
    now = int(time.time())
    claims = {"iss": ISSUER, "aud": CLIENT, "sub": "1", "exp": now + 300, "iat": now, "nonce": "n"} | changes
    claims = {name: value for name, value in claims.items() if value is not None}
    return jwt.encode({"alg": alg, "kid": kid}, claims, key or keys().keys[0], algorithms=[alg])


def test_valid_id_token_is_accepted() -> None:
    assert verify_id_token(id_token(), keys(), ISSUER, CLIENT, "n")["sub"] == "1"
    assert verify_id_token(id_token(aud=[CLIENT, "x"], azp=CLIENT), keys(), ISSUER, CLIENT, "n")["azp"] == CLIENT


LONG_AGO, FAR_AHEAD = 1_700_000_000, 32_500_000_000
"""Fixed times (2023 and 2999), so that every process collects the same tests."""


@pytest.mark.parametrize(
    "changes",
    [
        {"iss": "https://evil.example"}, {"iss": None}, {"aud": "another"}, {"aud": ["another"]}, {"aud": None},
        {"exp": LONG_AGO}, {"exp": None}, {"iat": None}, {"sub": None}, {"nonce": "another"}, {"nonce": None},
        {"aud": [CLIENT, "x"]}, {"azp": "x"}, {"iat": FAR_AHEAD}, {"nbf": FAR_AHEAD},
    ],
    ids=repr,
)  # fmt: skip
def test_an_id_token_of_another_issuer_client_sign_in_or_time_is_refused(changes: dict[str, Any]) -> None:
    with pytest.raises(SignInRejected):
        verify_id_token(id_token(**changes), keys(), ISSUER, CLIENT, "n")


def test_signatures_with_other_keys_are_rejected() -> None:
    header, claims, _ = id_token().split(".")
    for token in (
        id_token(new_key()),
        f"{header}.{claims}.",
        f"eyJhbGciOiJub25lIn0.{claims}.",
        id_token(OctKey.import_key("client secret of some length, 32"), "HS256"),
        "nonsense",
        "",
    ):
        with pytest.raises(SignInRejected):
            verify_id_token(token, keys(), ISSUER, CLIENT, "n")
    with pytest.raises(UnknownKey):
        verify_id_token(id_token(kid="two"), keys(), ISSUER, CLIENT, "n")


def test_sign_in_cookie_is_validated() -> None:
    flow = Flow("/")
    assert Flow.from_cookie(flow.to_cookie()) == flow
    old = replace(flow, at=flow.at - 601)
    for text in ("", "x", "bm9uc2Vuc2U=", "e30=", old.to_cookie(), flow.to_cookie()[:-8]):
        with pytest.raises(SignInRejected):
            Flow.from_cookie(text)


def test_identity_comes_from_configured_claims() -> None:
    config = OidcConfig(ISSUER, CLIENT)
    assert read_identity({"preferred_username": "ada", "groups": ["a", "b"]}, config) == Identity("ada", ("a", "b"))
    assert read_identity({"preferred_username": "ada", "groups": "a"}, config) == Identity("ada", ("a",))
    for sent in ("a, b", {"a": {"1": "org"}, "b": {}}, ["a", 1, "b"]):
        assert list_group_names(read_identity({"preferred_username": "ada", "groups": sent}, config).groups) == [
            "a",
            "b",
        ]
    in_ldap = "CN=a,OU=b"
    assert read_identity({"preferred_username": "ada", "groups": in_ldap}, config).groups == (in_ldap,)
    nested = replace(config, groups_claim="realm_access.roles")
    assert read_identity({"preferred_username": "ada", "realm_access": {"roles": ["a"]}}, nested).groups == ("a",)
    by_mail = replace(config, user_claim="email")
    assert read_identity({"email": "ada@h", "email_verified": True}, by_mail) == Identity("ada@h", None)
    for claims, by in (
        ({}, config),
        ({"preferred_username": ""}, config),
        ({"preferred_username": 7}, config),
        ({"preferred_username": "a\nb"}, config),
        ({"email": "ada@h", "email_verified": False}, by_mail),
    ):
        with pytest.raises(SignInRejected):
            read_identity(claims, by)
