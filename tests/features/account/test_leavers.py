"""Admins remove people, and reassign the tokens that a change of sign_in has ended."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.fakes.broken_store import away
from tests.support.fakes.openid import CLIENT, SECRET, StrictProvider, switch_provider
from tests.support.services.stores import sqlite_store
from tests.support.website.browsers import Visitor, come_from_provider, come_through_proxy, come_with_password
from tests.support.website.html import Page
from tests.support.website.signed import LOOPBACK, actions, by_password, user
from tests.support.website.site import Site, close_code, config_of, running_site
from tests.support.website.team_views import team_form
from zkdash.cli.program import main
from zkdash.config.access import AccessConfig, GrantConfig, OidcConfig

GRANTS = (
    GrantConfig("ops", role="operator", groups=("ops",), clusters=("prod",)),
    GrantConfig("look", groups=("ops",), clusters=("test*",)),
    GrantConfig("not-secret", role="none", groups=("ops",), paths=("/secret",)),
    GrantConfig("root", role="admin", users=("root",), unmask=True),
)
BY_PROXY = AccessConfig("proxy", GRANTS, proxies=LOOPBACK)
CLUSTERS = ("prod", "test", "payroll")


@pytest.fixture
async def provider() -> AsyncIterator[StrictProvider]:
    provider = StrictProvider()
    async with provider.server:
        yield provider


@pytest.fixture
async def site(tmp_path: Path, store_url: str) -> AsyncIterator[Site]:
    async with running_site(tmp_path, *CLUSTERS, store_url=store_url) as running:
        running.platform.config = replace(running.platform.config, clusters=tuple(map(config_of, CLUSTERS)))
        yield running


async def use_method(site: Site, method: str, provider: StrictProvider, folder: Path) -> tuple[Visitor, Visitor]:
    """Switch to a sign-in method, and return the operator leo and the admin root."""
    if method == "proxy":
        switch_provider(site, BY_PROXY)
        return come_through_proxy(site, "leo", "ops"), come_through_proxy(site, "root")
    if method == "basic":
        switch_provider(site, replace(by_password(folder, user("leo", "ops"), user("root")), grants=GRANTS))
        return await come_with_password(site, "leo"), await come_with_password(site, "root")
    switch_provider(site, AccessConfig("oidc", GRANTS, oidc=OidcConfig(provider.issuer, CLIENT, SECRET)))
    return await come_from_provider(site, provider, "leo", "ops"), await come_from_provider(site, provider, "root")


@pytest.mark.parametrize("method", ["basic", "proxy", "oidc"])
async def test_removal_ends_everything_but_the_views_taken_over(
    site: Site, provider: StrictProvider, tmp_path: Path, method: str
) -> None:
    leo, root = await use_method(site, method, provider, tmp_path)
    script, own_script = await leo.create_token(), await root.create_token()
    link, own_link = await leo.create_link(), await root.create_link()
    kept, dropped = [await leo.create_link(**team_form(pattern="*", name=title)) for title in ("kept", "<b>dropped")]
    await leo.post("/views", name="my own view", of="/clusters/prod", **{"for": "me"})
    open_page = await site.listen("/", **script.headers)

    assert 'href="/account/remove?user=leo"' in await root.text("/account/everybody")
    page = await root.text("/account/remove?user=Leo")
    assert "revokes 1 API token and 3 share links, and deletes 1 saved view" in " ".join(page.split())
    assert "&lt;b&gt;dropped" in page
    (kept_id,) = re.findall(r'value="(\d+)" checked> kept', page)
    for _ in range(2):
        assert (await root.post("/account/remove", user="Leo", take_over=kept_id))[0] == 303

    reader = Visitor(site)
    assert await close_code(open_page) == 1001
    assert (await script.status(), await leo.status()) == (401, 200 if method == "proxy" else 401)
    assert [await reader.status(each) for each in (link, dropped)] == [410, 410]
    assert [await reader.status(f"{kept}/clusters/{name}") for name in CLUSTERS] == [200, 404, 404]
    assert (await root.status(), await own_script.status(), await reader.status(own_link)) == (200, 200, 200)
    if method == "oidc":  # nothing else says that leo exists
        assert await root.status("/account/remove?user=leo") == 404
    else:
        nothing = "ends 0 sessions, revokes 0 API tokens and 0 share links, and deletes 0 saved views"
        assert nothing in Page(await root.text("/account/remove?user=leo")).line
    assert ("person-remove", "root", "leo") in await actions(site)


@pytest.mark.gate
async def test_only_admins_remove_and_only_others(site: Site, provider: StrictProvider, tmp_path: Path) -> None:
    leo, root = await use_method(site, "basic", provider, tmp_path)
    admin_script = await root.create_token("admin")
    for sender, name, status in ((leo, "root", 403), (admin_script, "leo", 403), (root, "Root", 409), (root, "", 400)):
        assert (await sender.post("/account/remove", user=name))[0] == status
    assert (await leo.status(), await root.status()) == (200, 200)


async def test_removal_without_the_database_ends_sessions_and_says_that_it_failed(
    site: Site, provider: StrictProvider, tmp_path: Path
) -> None:
    leo, root = await use_method(site, "basic", provider, tmp_path)
    script = await leo.create_token()
    with away(site.platform.store):
        assert "a script" in await root.text("/account/everybody")
        assert (await root.post("/account/remove", user="leo"))[0] == 503
        assert (await leo.status(), await script.status()) == (401, 401)


async def reassign(admin: Visitor, to: str) -> int:
    (action,) = re.findall(r"/account/tokens/\w+/reassign", await admin.text("/account/everybody"))
    return (await admin.post(action, user=to))[0]


async def test_reassigned_token_works_again_and_never_does_more(
    site: Site, provider: StrictProvider, tmp_path: Path
) -> None:
    leo, _ = await use_method(site, "basic", provider, tmp_path)
    script = await leo.create_token("operator", unmask="1")

    for method in ("proxy", "oidc"):
        _, root = await use_method(site, method, provider, tmp_path)
        assert await script.status() == 401
        assert "when the sign-in method changed." in await root.text("/account/everybody")
        assert await reassign(root, to="nobody") == 409
        assert await reassign(root, to="root") == 303
        await site.platform.access.tokens.refresh()

        assert [await script.status(f"/api/v1/clusters/{name}") for name in CLUSTERS] == [200, 200, 404]
        access = site.platform.access
        permissions = access._get_token_owner(access.tokens.list_entries()[0]).permissions
        assert (permissions.can_operate("prod"), permissions.can_operate("test")) == (True, False)
        assert (permissions.sees("prod", "/secret"), permissions.unmasks_some) == (False, False)
        assert permissions.sees_cluster("test-added-later")
        assert "Stopped working" not in await root.text("/account/everybody")


async def test_reassigned_token_gets_no_more_than_its_new_owner(
    site: Site, provider: StrictProvider, tmp_path: Path
) -> None:
    _, root = await use_method(site, "basic", provider, tmp_path)
    script = await root.create_token("admin")
    _, root = await use_method(site, "oidc", provider, tmp_path)
    await come_from_provider(site, provider, "guest")

    assert await reassign(root, to="guest") == 409
    assert await reassign(root, to="leo") == 303

    assert [await script.status(path) for path in ("/api/v1/audit", "/api/v1/clusters/payroll")] == [403, 404]
    assert await script.status() == 200


@pytest.mark.gate
async def test_token_of_a_names_former_holder_can_be_reassigned(
    site: Site, provider: StrictProvider, tmp_path: Path
) -> None:
    leo, root = await use_method(site, "oidc", provider, tmp_path)
    script = await leo.create_token()
    await come_from_provider(site, provider, "leo", sub="somebody else")
    assert "name passed to somebody else" in await root.text("/account/everybody")

    assert await reassign(root, to="root") == 303

    assert [await script.status(f"/api/v1/clusters/{name}") for name in CLUSTERS] == [200, 200, 404]


async def test_check_says_what_a_change_of_sign_in_ends(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    async with running_site(tmp_path, "prod", access=BY_PROXY) as site:
        leo = come_through_proxy(site, "leo", "ops")
        await leo.create_token()
        await leo.create_link()

    async def check(sign_in: str) -> str:
        file = tmp_path / "zkdash.conf"
        access = f"sign_in = {sign_in}\nproxy_addresses = ::1\nissuer = https://sso.example\nclient_id = zkdash"
        file.write_text(f"[store]\nurl = {sqlite_store(tmp_path)}\n[access]\n{access}\n[grant:all]\nusers = *\n")
        assert await asyncio.to_thread(main, ["check", "-c", str(file)]) == 0
        return capsys.readouterr().out

    assert "another sign-in method" not in await check("proxy")
    assert "sign_in = oidc ends 1 API token and 1 share link that another sign-in method" in await check("oidc")
