"""Signing in through a proxy's headers, and which proxies are trusted."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.fakes.clock import skip_ahead
from tests.support.website.signed import GRANTS, LOOPBACK, OURS, by_password, user
from tests.support.website.site import READS, Site, close_code, running_site
from zkdash.access.service import is_in_networks
from zkdash.config.access import AccessConfig, GrantConfig
from zkdash.web.core.middleware import find_client_address
from zkdash.web.live import sessions

ELSEWHERE = (ipaddress.ip_network("10.0.0.0/8"),)
BY_PROXY = AccessConfig("proxy", GRANTS, proxies=LOOPBACK)
ADA = {"X-Forwarded-User": "ada", "X-Forwarded-Groups": "ops, all"}
TOKEN = {"name": "a script", "role": "operator", "clusters": "", "lasts": "7"}


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "prod", access=BY_PROXY) as running:
        yield running


@pytest.mark.main_way
@READS
async def test_proxy_header_identifies_the_user(site: Site) -> None:
    page = await site.text("/clusters/prod", headers=ADA)
    assert 'id="who">ada<' in page
    assert "/sign-out" not in page  # only the proxy can end the session

    page = await site.text("/account", headers=ADA)
    assert "Groups: ops, all" in page
    assert "Your sessions" not in page

    keycloak = [("X-Forwarded-User", "ada"), ("X-Forwarded-Groups", "/ops")]
    assert "Groups: /ops, ops" in await site.text("/account", headers=keycloak)


@pytest.mark.main_way
@READS
async def test_request_without_a_user_header_is_anonymous(site: Site) -> None:
    for headers in [
        [],
        [("X-Forwarded-User", "")],
        [("X-Forwarded-User", "ada"), ("X-Forwarded-User", "root")],
        [("X-Forwarded-User", "a" * 201)],
        [("X_Forwarded_User", "ada")],
        [("X-Forwarded-Groups", "ops")],
    ]:
        async with site.client.get("/api/v1/clusters", headers=headers) as answer:
            assert answer.status == 401
        async with site.client.get("/", headers=headers) as answer:
            assert answer.status == 401
            assert "Sign-in is handled by a proxy in front of zkdash" in await answer.text()


@pytest.mark.gate
async def test_headers_from_untrusted_addresses_are_ignored(tmp_path: Path) -> None:
    async with running_site(tmp_path, "prod", access=AccessConfig("proxy", GRANTS, proxies=ELSEWHERE)) as site:
        for more in ({}, {"X-Forwarded-For": "10.0.0.1"}):
            async with site.client.get("/api/v1/clusters", headers=ADA | more) as answer:
                assert answer.status == 401


@pytest.mark.gate
async def test_user_header_is_ignored_without_proxy_sign_in(tmp_path: Path) -> None:
    async with running_site(tmp_path, "prod", access=by_password(tmp_path, user("ada"), proxies=LOOPBACK)) as site:
        await site.text("/api/v1/clusters", 401, headers=ADA)


@pytest.mark.gate
@pytest.mark.parametrize("trusted", [True, False])
async def test_forwarded_address_scheme_and_host_are_accepted_from_known_proxies(tmp_path: Path, trusted: bool) -> None:
    access = by_password(tmp_path, user("ada"), proxies=LOOPBACK if trusted else ELSEWHERE)
    async with running_site(tmp_path, "prod", access=access) as site:
        headers = OURS | {
            "X-Forwarded-For": "203.0.113.9, 198.51.100.7", "X-Forwarded-Proto": "https",
            "X-Forwarded-Host": "zkdash.localhost",
        }  # fmt: skip
        form = {"user": "ada", "password": "correct horse", "next": ""}
        async with site.client.post("/sign-in", data=form, headers=headers, allow_redirects=False) as answer:
            assert answer.status == 303
            assert list(answer.cookies) == ["__Host-zkdash-session" if trusted else "zkdash-session"]
        (session,) = site.platform.access.sessions.list_entries("ada")
        assert session.address == ("198.51.100.7" if trusted else "127.0.0.1")


@pytest.mark.gate
@READS
async def test_a_host_that_the_proxy_forwards_is_checked_like_any(site: Site) -> None:
    async with site.client.get("/", headers=ADA | {"X-Forwarded-Host": "evil.example"}) as answer:
        assert answer.status == 421


def test_client_is_the_last_hop_before_the_trusted_proxies() -> None:
    networks = (ipaddress.ip_network("10.0.0.0/8"), ipaddress.ip_network("fd00::/8"))
    assert find_client_address(["203.0.113.9, 198.51.100.7, 10.0.0.2"], networks) == "198.51.100.7"
    assert find_client_address(["203.0.113.9", "198.51.100.7, 10.0.0.2"], networks) == "198.51.100.7"
    assert find_client_address(["10.0.0.3, 10.0.0.2"], networks) == "10.0.0.3"
    assert find_client_address(["[2001:db8::1]"], networks) == "2001:db8::1"
    assert (find_client_address([], networks), find_client_address(["203.0.113.9, unknown"], networks)) == ("", "")


@pytest.mark.parametrize(
    ("header", "address"),
    [
        ("198.51.100.7:4711", "198.51.100.7"),
        ("203.0.113.9, 198.51.100.7:4711, 10.0.0.2:80", "198.51.100.7"),
        ("[2001:db8::1]:4711", "2001:db8::1"),
        ("2001:db8::1:47110", "2001:db8::1"),
        ("2001:db8::1:4711", "2001:db8::1:4711"),
        ("203.0.113.9, unknown:4711", ""),
        ("198.51.100.7:http", ""),
    ],
)
def test_forwarded_address_may_have_a_port(header: str, address: str) -> None:
    assert find_client_address([header], ELSEWHERE) == address


def test_address_matches_only_networks_of_its_ip_version() -> None:
    networks = (ipaddress.ip_network("10.0.0.0/8"), ipaddress.ip_network("fd00::/8"))
    inside = ("10.1.2.3", "::ffff:10.1.2.3", "fd00::1", "fd00::1%eth0")
    outside = ("11.0.0.1", "::1", "", "h", "10.1.2.3.evil.example")
    assert [is_in_networks(one, networks) for one in (*inside, *outside)] == [True] * 4 + [False] * 5


DENIAL = (*GRANTS, GrantConfig("out", role="none", users=("Bob",), groups=("Leavers",)))


@pytest.mark.gate
@pytest.mark.parametrize("headers", [{"X-Forwarded-User": "BOB"}, ADA | {"X-Forwarded-Groups": "LEAVERS"}])
async def test_user_and_group_names_ignore_case_by_default(tmp_path: Path, headers: dict[str, str]) -> None:
    access = AccessConfig("proxy", DENIAL, proxies=LOOPBACK)
    async with running_site(tmp_path, "prod", access=access) as site:
        await site.text("/api/v1/clusters/prod", 404, headers=headers)
        site.platform.access.reload(replace(access, ignore_case=False))
        await site.text("/api/v1/clusters/prod", headers=headers)


@pytest.mark.gate
@READS
async def test_tokens_use_current_groups_from_the_proxy(site: Site) -> None:
    async with site.client.post("/account/tokens", data=TOKEN, headers=ADA | OURS) as made:
        secret = re.findall(r"zkd_[\w-]{43}", await made.text())[0]
    silence = {"clusters": ["prod"], "lasts": "1h", "reason": "a test"}
    headers = {"Authorization": f"Bearer {secret}"}
    async with site.client.post("/api/v1/silences", json=silence, headers=headers) as answer:
        assert answer.status != 403

    await site.text("/", headers=ADA | {"X-Forwarded-Groups": "all"})

    async with site.client.post("/api/v1/silences", json=silence, headers=headers) as answer:
        assert answer.status == 403


@pytest.mark.gate
async def test_websocket_behind_the_proxy_is_closed_periodically(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sessions, "PROXY_WEBSOCKET_TTL_S", 0.0)
    async with running_site(tmp_path, "prod", access=BY_PROXY) as site:
        socket = await site.listen("/", **ADA)

        skip_ahead(sessions.CHECK_INTERVAL_S)

        assert await close_code(socket) == 1001
