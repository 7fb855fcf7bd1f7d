"""zkdash asks the OpenID provider whether its users are still there, and signs them out there."""

from __future__ import annotations

import asyncio
import html
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import aiohttp
import pytest
from sqlalchemy import update

from tests.support.fakes.broken_store import away, failing_commits
from tests.support.fakes.openid import CLIENT, SECRET, StrictProvider, new_key, switch_provider
from tests.support.services.stores import PostgreSQL
from tests.support.until import until
from tests.support.website.browsers import Visitor, come_from_provider, come_through_proxy
from tests.support.website.signed import GRANTS, LOOPBACK, actions
from tests.support.website.site import Site, close_code, running_site
from zkdash.access import provider_checks
from zkdash.access.oidc import GOOGLE_ISSUER, Flow, Provider
from zkdash.access.sealed_tokens import open_tokens
from zkdash.config.access import AccessConfig, OidcConfig
from zkdash.store import schema
from zkdash.store.access import all_rows

OPERATOR = 'data-role="operator"'
REFUSALS = {
    "Keycloak": (400, {"error": "invalid_grant", "error_description": "User disabled"}),
    "Okta": (400, {"error": "invalid_grant", "error_description": "The refresh token is invalid or expired."}),
    "Entra": (400, {"error": "interaction_required", "error_description": "AADSTS50076"}),
    "Dex": (400, {"error": "invalid_request", "error_description": "Refresh token is invalid or has been claimed."}),
    "Dex, expired": (400, {"error": "invalid_request", "error_description": "Refresh token expired."}),
}
FAILURES = {
    "an outage": (503, {"error": "temporarily_unavailable"}),
    "Dex without its directory": (500, {"error": "invalid_request"}),
    "a rate limit": (429, {"errorCode": "E0000047"}),
    "an expired client secret": (401, {"error": "invalid_client"}),
    "no refresh for this client": (400, {"error": "unauthorized_client"}),
    "a malformed request": (400, {"error": "invalid_request", "error_description": "Missing parameter: scope"}),
}


@pytest.fixture(autouse=True)
def _patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, the provider would count as slow."""
    monkeypatch.setattr(provider_checks, "CONFIRM_PATIENCE_S", 60)
    monkeypatch.setattr(provider_checks, "OVERDUE_PATIENCE_S", 60)
    monkeypatch.setattr(provider_checks, "LOOK_INTERVAL_S", 0.02)
    monkeypatch.setattr(provider_checks, "RETRY_DELAY_S", 0)  # each check sets it for the next one


def check_constantly(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(provider_checks, "CHECK_INTERVAL_S", 0)


@pytest.fixture
async def provider() -> AsyncIterator[StrictProvider]:
    provider = StrictProvider()
    async with provider.server:
        yield provider
        provider.may_respond.set()


def by_provider(provider: StrictProvider) -> AccessConfig:
    return AccessConfig("oidc", GRANTS, oidc=OidcConfig(provider.issuer, CLIENT, SECRET))


@pytest.fixture
async def site(tmp_path: Path, provider: StrictProvider) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "prod", access=by_provider(provider)) as running:
        yield running


async def wait_for_refreshes(provider: StrictProvider, count: int = 3) -> None:
    total = provider.refresh_count + count
    await until(lambda: provider.refresh_count >= total, what=f"{count} refreshes")


@pytest.mark.gate
async def test_ended_session_closes_its_open_page_but_no_token_or_link(
    site: Site, provider: StrictProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    leo = await come_from_provider(site, provider, "leo", "ops")
    script, link = await leo.create_token(), await leo.create_link()
    open_page = await site.listen("/", **leo.headers)

    provider.end_sessions()
    check_constantly(monkeypatch)

    assert await close_code(open_page) == 1001
    assert (await leo.status(), await script.status(), await Visitor(site).status(link)) == (401, 200, 200)
    await site.settled()
    assert ("session-end", "", "leo") in await actions(site)


async def test_users_page_shows_a_refusal_until_the_next_sign_in(site: Site, provider: StrictProvider) -> None:
    async def count_refusals_after_signing_out() -> int:
        sessions = site.platform.access.sessions
        await sessions.end(sessions.list_entries("leo"))
        await site.settled()
        root = await come_from_provider(site, provider, "root", "admins")
        return (await root.text("/account/everybody")).count("The provider refused their session")

    leo = await come_from_provider(site, provider, "leo", "ops")
    await leo.create_token()
    provider.end_sessions()
    assert await leo.create_token() is None
    assert await count_refusals_after_signing_out() == 1

    await come_from_provider(site, provider, "leo", "ops")
    assert await count_refusals_after_signing_out() == 0


async def test_refused_user_creates_no_token(site: Site, provider: StrictProvider) -> None:
    for name, provider.refresh_error in REFUSALS.items():
        leo = await come_from_provider(site, provider, "leo", "ops")
        assert (name, await leo.create_token(), await leo.status()) == (name, None, 401)


async def test_refused_user_creates_no_link(site: Site, provider: StrictProvider) -> None:
    leo = await come_from_provider(site, provider, "leo", "ops")
    provider.end_sessions()
    assert (await leo.create_link(), await leo.status()) == ("", 401)


async def test_failing_provider_signs_nobody_out(site: Site, provider: StrictProvider) -> None:
    leo = await come_from_provider(site, provider, "leo", "ops")
    for name, provider.refresh_error in FAILURES.items():
        assert await leo.create_token("operator"), name
    assert provider.refresh_count == len(FAILURES)

    await provider.server.close()
    assert await leo.create_token("operator")


async def test_provider_without_refresh_signs_nobody_out(site: Site, provider: StrictProvider) -> None:
    provider.offers_refresh = False
    leo = await come_from_provider(site, provider, "leo", "ops")
    provider.end_sessions()
    assert await leo.create_token("operator")
    assert provider.refresh_count == 0


async def test_slow_provider_holds_up_no_page(
    site: Site, provider: StrictProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    leo = await come_from_provider(site, provider, "leo", "ops")
    provider.may_respond.clear()
    check_constantly(monkeypatch)
    monkeypatch.setattr(provider_checks, "OVERDUE_S", 0)
    monkeypatch.setattr(provider_checks, "CONFIRM_PATIENCE_S", 0.05)
    await until(lambda: provider.refresh_count, what="a refresh")

    assert await leo.status() == 200
    assert await leo.create_token()
    assert provider.refresh_count == 1

    provider.may_respond.set()
    await wait_for_refreshes(provider)
    assert await leo.status() == 200


async def test_lost_group_applies_to_session_token_and_link(
    site: Site, provider: StrictProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    leo = await come_from_provider(site, provider, "leo", "ops")
    link = await leo.create_link()
    await leo.create_token("operator")

    del provider.claims["groups"]
    assert await leo.create_token("operator") is None

    assert OPERATOR not in await leo.text("/account")
    assert await Visitor(site).status(link) == 410
    assert [token.groups for token in site.platform.access.tokens.list_entries()] == [()]

    provider.claims["groups"] = ["ops"]
    check_constantly(monkeypatch)
    await wait_for_refreshes(provider)
    assert OPERATOR in await leo.text("/account")


@pytest.mark.parametrize("omitted", [("id_token",), ("refresh_token",), ("id_token", "access_token")], ids=str)
async def test_sparse_refresh_takes_nothing_away(site: Site, provider: StrictProvider, omitted: tuple[str]) -> None:
    leo = await come_from_provider(site, provider, "leo", "ops")
    provider.omitted_from_refresh = omitted
    provider.userinfo = {"preferred_username": "leo"}
    for _ in range(2):
        assert await leo.create_token("operator")


async def test_unverified_id_token_changes_no_groups_and_loses_no_refresh_token(
    site: Site, provider: StrictProvider
) -> None:
    leo = await come_from_provider(site, provider, "leo")
    provider.claims["groups"] = ["ops"]
    key, provider.key = provider.key, new_key("one")
    site.platform.access.provider._keys_fetched_at = float("inf")  # so it doesn't learn the new key
    assert await leo.create_token("operator") is None

    provider.key = key
    assert await leo.create_token("operator")


async def test_user_whose_groups_become_incomplete_is_signed_out(site: Site, provider: StrictProvider) -> None:
    leo = await come_from_provider(site, provider, "leo")
    provider.claims["hasgroups"] = True
    assert (await leo.create_token(), await leo.status()) == (None, 401)


async def test_another_provider_never_gets_the_refresh_token(site: Site, provider: StrictProvider) -> None:
    leo = await come_from_provider(site, provider, "leo")
    other = StrictProvider()
    async with other.server:
        switch_provider(site, by_provider(other))
        assert await leo.create_token()
    assert other.refresh_count == 0


def read_database_files(folder: Path) -> bytes:
    return b"".join(file.read_bytes() for file in folder.glob("zkdash.sqlite*"))


async def test_database_has_no_usable_token(site: Site, provider: StrictProvider, tmp_path: Path) -> None:
    leo = await come_from_provider(site, provider, "leo")
    await leo.create_token()

    files = read_database_files(tmp_path)
    (row,) = await site.platform.store.read(all_rows, schema.sessions)
    assert row["provider_tokens"][:40].encode() in files
    assert not [token for token in provider.sessions if token[-40:].encode() in files]
    assert open_tokens(row["provider_tokens"], by_provider(provider).oidc, bytes.fromhex(row["key"])) is None


@pytest.mark.parametrize(("is_disabled", "status"), [(False, 200), (True, 401)])
async def test_first_request_after_a_restart_is_checked(
    tmp_path: Path, provider: StrictProvider, is_disabled: bool, status: int
) -> None:
    async with running_site(tmp_path, "prod", access=by_provider(provider)) as site:
        leo = await come_from_provider(site, provider, "leo")
        await leo.create_token()
        await until(lambda: not site.platform.access.provider_checks._unsaved, what="the refresh to be saved")
        async with site.platform.store.begin() as connection:
            await connection.execute(update(schema.sessions).values(checked_at=1))
    if is_disabled:
        provider.end_sessions()

    async with running_site(tmp_path, access=by_provider(provider)) as site:
        assert await replace(leo, site=site).status("/api/v1/clusters") == status
    assert provider.refresh_count == 2


async def test_checks_go_on_while_the_disk_is_full(
    site: Site, provider: StrictProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    leo = await come_from_provider(site, provider, "leo")
    with failing_commits(site.platform.store):
        check_constantly(monkeypatch)
        await wait_for_refreshes(provider)
        assert await leo.status() == 200

        provider.end_sessions()
        await until(lambda: not site.platform.access.sessions.list_entries(), what="the session to end")


async def test_replicas_and_concurrent_requests_never_use_a_refresh_token_twice(
    tmp_path: Path, provider: StrictProvider, postgresql: PostgreSQL, monkeypatch: pytest.MonkeyPatch
) -> None:
    options = {"access": by_provider(provider), "store_url": postgresql.new_database()}
    async with running_site(tmp_path, **options) as first, running_site(tmp_path, **options) as second:
        here = await come_from_provider(first, provider, "leo")
        there = replace(here, site=second)
        assert all(await asyncio.gather(*(each.create_token() for each in (here, there) * 4)))

        check_constantly(monkeypatch)
        await wait_for_refreshes(provider, 10)
        with away(first.platform.store):  # perhaps with a refresh token that only it has
            assert await here.status("/account") == 200
        await wait_for_refreshes(provider)
        assert await there.create_token()

        provider.end_sessions()
        assert (await here.create_token(), await there.create_token()) == (None, None)


async def test_google_is_asked_for_a_refresh_token_in_its_own_way(monkeypatch: pytest.MonkeyPatch) -> None:
    google = Provider(OidcConfig(GOOGLE_ISSUER, CLIENT, scopes="openid email offline_access"))

    async def get_metadata() -> dict[str, str]:
        return {"issuer": GOOGLE_ISSUER, "authorization_endpoint": f"{GOOGLE_ISSUER}/auth"}

    monkeypatch.setattr(google, "_get_metadata", get_metadata)
    query = parse_qs(urlsplit(await google.build_sign_in_url(Flow("/"), "/")).query)
    assert (query["scope"], query["access_type"], query["prompt"]) == (["openid email"], ["offline"], ["consent"])


# Signing out


def find_next_url(page: str) -> str:
    return html.unescape(re.findall(r'http-equiv="refresh" content="0; url=([^"]+)"', page)[0])


@pytest.mark.parametrize("action", ["/sign-out", "/account/sessions/end"])
async def test_sign_out_ends_the_session_at_the_provider(site: Site, provider: StrictProvider, action: str) -> None:
    leo = await come_from_provider(site, provider, "leo")

    _, page = await leo.post(action)

    assert await leo.status() == 401
    async with aiohttp.request("GET", find_next_url(page)) as response:
        assert await response.text() == "You are logged out"


@pytest.mark.gate
async def test_sign_out_works_while_the_provider_is_down(site: Site, provider: StrictProvider) -> None:
    leo = await come_from_provider(site, provider, "leo")
    switch_provider(site, by_provider(provider))
    await provider.server.close()
    assert ((await leo.post("/sign-out"))[0], await leo.status()) == (303, 401)


async def test_sign_out_leads_to_the_proxy(site: Site) -> None:
    by_proxy = AccessConfig("proxy", GRANTS, proxies=LOOPBACK)
    leo = come_through_proxy(site, "leo")
    switch_provider(site, by_proxy)
    assert "/sign-out" not in await leo.text("/account")

    switch_provider(site, replace(by_proxy, sign_out_url="/oauth2/sign_out?rd=%2F&x=1"))
    assert 'action="/sign-out"' in await leo.text("/account")
    assert find_next_url((await leo.post("/sign-out"))[1]) == "/oauth2/sign_out?rd=%2F&x=1"
