"""Denials for groups apply behind providers and proxies, or admins learn that they don't."""

from __future__ import annotations

import html
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from sqlalchemy import update
from yarl import URL

from tests.support.fakes.openid import CLIENT, SECRET, StrictProvider, sign_in, switch_provider
from tests.support.services.logs import logged
from tests.support.website.share_links import LINK
from tests.support.website.signed import GRANTS, LOOPBACK, OURS
from tests.support.website.site import READS, Site, message, message_with, running_site
from zkdash.config.access import AccessConfig, GrantConfig, OidcConfig
from zkdash.store import schema

pytestmark = [pytest.mark.gate, READS]
WITH_DENIAL = (*GRANTS, GrantConfig("no-guests", role="none", groups=("guests",), clusters=("prod",)))
BY_PROXY = AccessConfig("proxy", WITH_DENIAL, proxies=LOOPBACK)
PROD = "/api/v1/clusters/prod"
NOTICE = "Group deny rules aren't enforced"


@pytest_asyncio.fixture(loop_scope="module")
async def provider() -> AsyncIterator[StrictProvider]:
    provider = StrictProvider()
    provider.scopes.append("groups")
    async with provider.server:
        yield provider


def by_provider(provider: StrictProvider) -> AccessConfig:
    return AccessConfig("oidc", WITH_DENIAL, oidc=OidcConfig(provider.issuer, CLIENT, SECRET))


@pytest.fixture(scope="module")
async def running(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "prod") as one:
        yield one


@pytest_asyncio.fixture(loop_scope="module")
async def site(running: Site, provider: StrictProvider) -> Site:
    switch_provider(running, by_provider(provider))
    return running


@pytest_asyncio.fixture(loop_scope="module")
async def own_site(tmp_path: Path, provider: StrictProvider) -> AsyncIterator[Site]:
    """A site at which nobody has signed in."""
    async with running_site(tmp_path, "prod", access=by_provider(provider)) as one:
        yield one


@pytest.fixture(scope="module")
async def behind_proxy(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("behind-proxy"), "prod", access=BY_PROXY) as one:
        yield one


async def test_denial_applies_if_groups_need_their_scope(site: Site, provider: StrictProvider) -> None:
    provider.claims["groups"] = ["guests"]
    await sign_in(site)
    await site.text(PROD, 404)


@pytest.mark.parametrize("in_token", [{}, {"groups": None}, {"groups": []}], ids=repr)
async def test_denial_applies_to_groups_from_userinfo(
    site: Site, provider: StrictProvider, in_token: dict[str, Any]
) -> None:
    provider.claims = {"preferred_username": "ada"} | in_token
    provider.userinfo = {"groups": ["guests"]}
    await sign_in(site)
    await site.text(PROD, 404)


async def test_scope_is_not_requested_unless_offered(site: Site, provider: StrictProvider) -> None:
    provider.scopes.remove("groups")
    await sign_in(site)
    assert provider.asked_scopes == ["openid profile email"]


async def test_scope_is_not_requested_unless_grants_use_groups(tmp_path: Path, provider: StrictProvider) -> None:
    async with running_site(tmp_path, "prod", access=replace(by_provider(provider), grants=GRANTS[:1])) as site:
        await sign_in(site)
    assert provider.asked_scopes == ["openid profile email"]


@pytest.mark.parametrize(
    "error", [{"error": "invalid_scope"}, {"error": "access_denied", "error_description": "No policy matches"}]
)
async def test_refused_scope_is_left_out_for_one_sign_in(
    site: Site, provider: StrictProvider, error: dict[str, str]
) -> None:
    provider.error_for_groups_scope = error
    await sign_in(site)
    await site.text(PROD)
    await sign_in(site)
    assert provider.asked_scopes == ["openid profile email groups", "openid profile email"] * 2


@pytest.mark.parametrize(("error", "attempts"), [("invalid_scope", 2), ("access_denied", 1)])
async def test_lasting_error_ends_the_sign_in(site: Site, provider: StrictProvider, error: str, attempts: int) -> None:
    provider.error = {"error": error}
    status, _ = await sign_in(site)
    assert status == 403
    assert len(provider.asked_scopes) == attempts


async def test_missing_claim_is_logged_and_shown_to_admins(
    own_site: Site, provider: StrictProvider, caplog: pytest.LogCaptureFixture
) -> None:
    provider.claims = {"preferred_username": "<ada>"}
    _, page = await sign_in(own_site)

    (line,) = logged(caplog, NOTICE)
    assert "groups_claim" in line["fix"]
    assert NOTICE not in page

    provider.claims = {"preferred_username": "root"}
    _, page = await sign_in(own_site)

    assert "no groups for &lt;ada&gt;, root." in page
    assert "groups_claim" in page


async def test_empty_claim_ends_the_notice(own_site: Site, provider: StrictProvider) -> None:
    provider.claims = {"preferred_username": "root"}
    await sign_in(own_site)

    provider.claims["groups"] = []
    await sign_in(own_site)
    await own_site.platform.access.reload_and_clean_up()

    assert NOTICE not in await own_site.text("/account")


async def test_missing_header_is_shown_to_admins_while_there_are_denials(tmp_path: Path) -> None:
    root = {"X-Forwarded-User": "root"}
    async with running_site(tmp_path, "prod", access=BY_PROXY) as site:
        assert "groups in the X-Forwarded-Groups header" in await site.text("/", headers=root)
        site.platform.access.reload(replace(BY_PROXY, grants=GRANTS))
        await site.platform.access.reload_and_clean_up()
        assert NOTICE not in await site.text("/", headers=root)


@pytest.mark.parametrize(
    "header", ["", ",", "(null)", "-", "[]", "<no value>", "{http.auth.user.groups}", "$groups", "%{groups}e"]
)
async def test_header_without_a_name_counts_as_missing(
    behind_proxy: Site, caplog: pytest.LogCaptureFixture, header: str
) -> None:
    root = {"X-Forwarded-User": "root"}
    assert NOTICE not in await behind_proxy.text("/", headers=root | {"X-Forwarded-Groups": "ops"})

    page = await behind_proxy.text("/", headers=root | {"X-Forwarded-Groups": header})

    assert NOTICE in page
    assert len(logged(caplog, NOTICE)) == 1


async def test_notice_comes_and_goes_on_open_pages_of_admins_only(tmp_path: Path) -> None:
    root = {"X-Forwarded-User": "root", "X-Forwarded-Groups": "ops"}
    ada = {"X-Forwarded-User": "ada"}
    async with running_site(tmp_path, "prod", access=BY_PROXY) as site:
        socket_url = re.findall(r'/live\?[^"]*', await site.text("/account", headers=root))[0]
        frame = URL(html.unescape(socket_url)).query["page"]
        async with await site.listen(frame, **root) as viewer:
            assert NOTICE not in await message(viewer)

            assert NOTICE not in await site.text(frame, headers=ada)
            await message_with(viewer, "no groups for ada.")
            assert NOTICE not in await site.text("/frame", headers=root)

            await site.text("/", headers=ada | {"X-Forwarded-Groups": "ops"})
            assert NOTICE not in await message_with(viewer, 'id="banners"')


async def test_pattern_of_a_denial_matches_pieces_of_a_quoted_name(tmp_path: Path) -> None:
    denial = GrantConfig("no-outsiders", role="none", groups=("*@*",))
    async with running_site(tmp_path, "prod", access=replace(BY_PROXY, grants=(*GRANTS, denial))) as site:
        await site.text(PROD, 404, headers={"X-Forwarded-User": "ada", "X-Forwarded-Groups": '"x,guests@acme,y"'})


@pytest.mark.parametrize(
    "form", ["dev|{}", '["dev","{}"]', "/dev/{}", "cn={},dc=example", r"CN=x\,{},DC=y", '"x,{},y"']
)
async def test_reading_of_a_header_denies_but_never_grants(behind_proxy: Site, form: str) -> None:
    as_guest = {"X-Forwarded-User": "ada", "X-Forwarded-Groups": form.format("guests")}
    as_operator = {"X-Forwarded-User": "ada", "X-Forwarded-Groups": form.format("ops")}

    await behind_proxy.text(PROD, 404, headers=as_guest)
    assert 'data-role="viewer"' in await behind_proxy.text("/", headers=as_operator)


async def test_unclear_claim_matches_no_pattern_of_a_grant(site: Site, provider: StrictProvider) -> None:
    site.platform.access.reload(replace(by_provider(provider), grants=(GrantConfig("any", groups=("*",)),)))
    provider.claims["groups"] = [{"name": "ops"}]
    await sign_in(site)
    await site.text(PROD, 404)


async def create_link(site: Site) -> str:
    form = {"of": "/clusters/prod", "title": "prod", "lasts": "7d", "kind": "live"}
    async with site.client.post("/shares", data=form, headers=OURS) as answer:
        return LINK.findall(await answer.text())[0]


async def create_token(site: Site) -> str:
    form = {"name": "a script", "role": "viewer", "clusters": "", "lasts": "7"}
    async with site.client.post("/account/tokens", data=form, headers=OURS) as answer:
        return re.findall(r"zkd_[\w-]{43}", await answer.text())[0]


@pytest.mark.parametrize(("stored", "status"), [('["ops","dev|guests"]', 404), ('["ops","dev|hosts"]', 200)])
async def test_denial_covers_groups_that_earlier_versions_stored(site: Site, stored: str, status: int) -> None:
    await sign_in(site)
    link = await create_link(site)
    token = await create_token(site)
    async with site.platform.store.begin() as connection:
        for table in (schema.sessions, schema.tokens, schema.shares):
            await connection.execute(update(table).values(groups=stored))
    await site.platform.access.sessions.refresh()
    await site.platform.access.tokens.refresh()

    await site.text(PROD, status)
    await site.text(PROD, status, headers={"Authorization": f"Bearer {token}"})
    await site.text(link, 200 if status == 200 else 410)


async def test_link_that_a_token_created_follows_its_owners_groups(site: Site, provider: StrictProvider) -> None:
    await sign_in(site)
    link = await create_link(site)
    async with site.platform.store.begin() as connection:
        await connection.execute(update(schema.shares).values(via="token"))
    await site.text(link)

    provider.claims["groups"] = ["ops", "guests"]
    await sign_in(site)
    await site.text(link, 410)


@pytest.mark.parametrize("table_name", ["sessions", "tokens", "shares"])
async def test_stored_access_without_groups_is_shown_until_it_ends(
    tmp_path: Path, provider: StrictProvider, table_name: str
) -> None:
    table = schema.metadata.tables[table_name]
    async with running_site(tmp_path, "prod", access=by_provider(provider)) as site:
        await sign_in(site)
        await create_link(site)
        await create_token(site)
        async with site.platform.store.begin() as connection:
            await connection.execute(update(table).values(groups="[]"))

    provider.claims["preferred_username"] = "root"
    async with running_site(tmp_path, access=by_provider(provider)) as site:
        await sign_in(site)
        assert "no groups for ada." in await site.text("/account/everybody")

        async with site.platform.store.begin() as connection:
            await connection.execute(table.delete().where(table.c.groups == "[]"))
        await site.platform.access.reload_and_clean_up()
        assert NOTICE not in await site.text("/account/everybody")
