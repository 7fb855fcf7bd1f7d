"""API tokens."""

from __future__ import annotations

import html
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio
from aiohttp import WSMsgType

from tests.support.deadlines import patience_s
from tests.support.services.stores import ONE_ENGINE
from tests.support.website.signed import OURS, actions, by_password, sign_in, user
from tests.support.website.site import READS, Site, running_site
from zkdash.access import passwords
from zkdash.access.permissions import Role
from zkdash.access.service import AccessService
from zkdash.access.sessions import Tokens, hash_secret
from zkdash.common.clock import now_ms
from zkdash.config.access import AccessConfig, write_users
from zkdash.features.sharing.service import SHARING
from zkdash.store import Store, access, schema
from zkdash.store.errors import StoreUnavailable


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    access = by_password(tmp_path, user("ada", "ops"), user("bob"), user("root"))
    async with running_site(tmp_path, "prod", "other", access=access) as running:
        await sign_in(running, "ada")
        yield running


@pytest.fixture(scope="module")
async def running(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    folder = tmp_path_factory.mktemp("site")
    async with running_site(folder, "prod", "other", access=by_password(folder, user("ada", "ops"))) as one:
        yield one


@pytest_asyncio.fixture(loop_scope="module")
async def shared_site(running: Site) -> Site:
    """A site that has tokens of other tests."""
    await sign_in(running, "ada")
    return running


async def made(site: Site, **changes: str) -> str:
    """Create a token, and return its text, which the page shows once."""
    form = {"name": "a script", "role": "operator", "clusters": "", "lasts": "30"} | changes
    async with site.client.post("/account/tokens", data=form, headers=OURS) as answer:
        page = await answer.text()
        assert answer.status == 200, page
    (secret,) = set(re.findall(r"zkd_[\w-]{43}", page))
    return secret


async def status_of(site: Site, path: str, secret: str, method: str = "GET", **options: object) -> int:
    site.client.session.cookie_jar.clear()
    headers = {"Authorization": f"Bearer {secret}"}
    async with site.client.request(method, path, headers=headers, **options) as answer:  # type: ignore[arg-type]  # json=
        return answer.status


@pytest.mark.main_way
async def test_token_is_shown_once_and_stored_as_a_hash(site: Site) -> None:
    secret = await made(site)
    page = await site.text("/account")
    assert secret not in page
    assert "a script" in page
    (token,) = site.platform.access.tokens.list_entries("ada")
    assert token.key == hash_secret(secret)
    async with site.platform.store.connect() as connection:
        assert secret not in repr(await access.all_rows(connection, schema.tokens))
    assert (await actions(site))[-1] == ("token-create", "ada", "a script")


@pytest.mark.gate
async def test_token_permissions_are_limited_by_owner_role_and_clusters(site: Site) -> None:
    secret, lesser, narrow = await made(site), await made(site, role="viewer"), await made(site, clusters="prod")
    assert await status_of(site, "/api/v1/clusters/prod", narrow) == 200
    assert await status_of(site, "/api/v1/clusters/other", narrow) == 404
    body = {"clusters": ["prod"], "lasts": "1h", "reason": "a test"}
    assert await status_of(site, "/api/v1/clusters", secret) == 200
    assert await status_of(site, "/metrics", secret) == 200
    assert await status_of(site, "/api/v1/silences", lesser, "POST", json=body) == 403
    assert await status_of(site, "/api/v1/silences", secret, "POST", json=body) in (201, 400)
    access = site.platform.config.access
    site.platform.access.reload(replace(access, grants=access.grants[:1]))  # ops is no longer an operator
    assert await status_of(site, "/api/v1/silences", secret, "POST", json=body) == 403


@pytest.mark.gate
@READS
async def test_invalid_token_is_rejected_even_with_a_valid_cookie(shared_site: Site) -> None:
    async with shared_site.client.get("/api/v1/clusters", headers={"Authorization": "Bearer zkd_wrong"}) as answer:
        assert answer.status == 401

    for secret in ["zkd_", "zkd_wrong", "wrong", "zkd_" + "a" * 43, ""]:
        assert await status_of(shared_site, "/api/v1/clusters", secret) == 401


@pytest.mark.gate
async def test_expired_revoked_and_orphaned_tokens_are_rejected(site: Site, tmp_path: Path) -> None:
    expired, revoked, orphaned = await made(site), await made(site), await made(site)
    tokens = site.platform.access.tokens
    tokens.find(expired).ends_at = now_ms() - 1
    assert await status_of(site, "/api/v1/clusters", expired) == 401
    await sign_in(site, "ada")
    assert "expired" in await site.text("/account")
    found = tokens.find(revoked)
    await site.client.post(f"/account/tokens/{found.id}/revoke", headers=OURS)
    assert await status_of(site, "/api/v1/clusters", revoked) == 401
    assert await status_of(site, "/api/v1/clusters", orphaned) == 200
    write_users(tmp_path / "users", [user("bob")])
    await site.platform.access.reload_and_clean_up()
    assert await status_of(site, "/api/v1/clusters", orphaned) == 401


async def shared(site: Site) -> str:
    """Create a share link, and return its URL."""
    form = {"of": "/clusters/prod", "title": "", "lasts": "7d", "kind": "live", "password": ""}
    async with site.client.post("/shares", data=form, headers=OURS) as answer:
        (link,) = set(re.findall(r"/s/[\w-]{43}", await answer.text()))
    return link


async def works(site: Site, secret: str, link: str) -> tuple[int, int]:
    """Return the status of requests with a token and with a share link."""
    await site.platform.access.reload_and_clean_up()
    return await status_of(site, "/api/v1/clusters", secret), await status_of(site, link, "")


@pytest.mark.gate
async def test_tokens_and_links_of_a_removed_user_stay_revoked_when_the_name_is_reused(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(passwords, "MIN_UNCHANGED_MS", 0)
    secret, link = await made(site), await shared(site)
    assert await works(site, secret, link) == (200, 200)
    write_users(tmp_path / "users", [user("bob")])
    assert await works(site, secret, link) == (401, 410)
    write_users(tmp_path / "users", [user("ada", "ops", password="another horse"), user("bob")])
    assert await works(site, secret, link) == (401, 410)
    assert {(action, who) for action, who, _ in (await actions(site))[-2:]} == {
        ("token-revoke", ""),
        ("share-revoke", ""),
    }


@pytest.mark.gate
async def test_expired_link_of_a_removed_user_is_revoked_since_it_could_be_extended(site, tmp_path, monkeypatch):
    monkeypatch.setattr(passwords, "MIN_UNCHANGED_MS", 0)
    await shared(site)
    links = site.find(SHARING).links
    (link,) = await links.all()
    await links.extend(link.id, now_ms() - 1)

    write_users(tmp_path / "users", [user("bob")])
    await site.platform.access.reload_and_clean_up()

    (link,) = await links.all()
    assert link.revoked_at is not None


@pytest.mark.gate
async def test_tokens_of_a_user_removed_while_zkdash_was_stopped_are_revoked_at_startup(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret, link = await made(site), await shared(site)
    assert await works(site, secret, link) == (200, 200)
    await site.platform.access.stop()
    monkeypatch.setattr(passwords, "MIN_UNCHANGED_MS", 0)
    write_users(tmp_path / "users", [user("bob")])
    again = AccessService(site.bus, lambda: site.platform.config, site.platform.store, site.platform.audit)
    await again.start()
    await again.stop()
    assert again.tokens.list_entries() == []
    write_users(tmp_path / "users", [user("ada", "ops")])
    assert (await works(site, "", link))[1] == 410


@pytest.mark.gate
async def test_incomplete_users_file_revokes_no_token(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret, link = await made(site), await shared(site)
    path = tmp_path / "users"
    whole = path.read_text()
    monkeypatch.setattr(passwords, "MIN_UNCHANGED_MS", 0)
    monkeypatch.setattr(passwords, "MAX_UNFINISHED_S", 0)
    for half in ("", "\n", "ada:$argon2id$v=1"):
        path.write_text(half)
        await site.platform.access.reload_and_clean_up()
        path.write_text(whole)
        assert await works(site, secret, link) == (200, 200), repr(half)


@pytest.mark.gate
async def test_missing_users_file_removes_no_user(site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(passwords, "MIN_UNCHANGED_MS", 0)
    secret, link = await made(site), await shared(site)
    before = site.platform.config.access
    site.platform.access.reload(replace(before, sign_in="proxy", users_file=None, users=()))
    assert (await works(site, secret, link))[0] == 401
    site.platform.access.reload(before)
    assert await works(site, secret, link) == (200, 200)


@pytest.mark.gate
@READS
async def test_a_revoked_token_ends_its_stream(shared_site: Site) -> None:
    secret = await made(shared_site)
    headers = {"Authorization": f"Bearer {secret}"}
    socket = await shared_site.client.ws_connect("/api/v1/events/stream", headers=headers)

    await shared_site.platform.access.revoke(shared_site.platform.access.tokens.find(secret))

    while (message := await socket.receive(timeout=patience_s())).type is WSMsgType.TEXT:
        pass
    assert message.data == 1001


@pytest.mark.gate
async def test_last_use_of_a_token_is_shown_and_saved_once_a_minute(site: Site) -> None:
    secret = await made(site)
    assert "never" in await site.text("/account")
    await status_of(site, "/api/v1/clusters", secret)
    await site.platform.access.reload_and_clean_up()
    token = site.platform.access.tokens.find(secret)
    first = token.used_at
    token.used_at += 59_000
    await site.platform.access.reload_and_clean_up()
    again = Tokens(site.platform.store)
    await again.refresh()
    assert again.find(secret) is not None
    assert (again.find(secret).used_at, again.find(secret).used_from) == (first, "127.0.0.1")  # type: ignore[union-attr]  # as above


@pytest.mark.gate
@READS
async def test_token_is_not_accepted_for_account_pages_and_share_links(shared_site: Site) -> None:
    secret, narrow = await made(shared_site), await made(shared_site, clusters="prod")

    form = {"of": "/clusters/other", "lasts": "7d", "kind": "live"}
    headers = {"Authorization": f"Bearer {narrow}"} | OURS
    async with shared_site.client.post("/shares", data=form, headers=headers) as answer:
        assert answer.status == 403
        assert "Sign in to create one" in await answer.text()

    assert await status_of(shared_site, "/account", secret) == 403
    headers = {"Authorization": f"Bearer {secret}"} | OURS
    async with shared_site.client.post("/account/tokens", data={"name": "x"}, headers=headers) as answer:
        assert answer.status == 403


@pytest.mark.gate
@READS
async def test_invalid_token_form_is_rejected(shared_site: Site) -> None:
    before = shared_site.platform.access.tokens.list_entries()

    for changes, message in [
        ({"name": ""}, "Enter a token name."),
        ({"name": "x" * 81}, "name has 81 characters, but at most 80 are allowed."),
        ({"role": "admin"}, "You don't have this role."),
        ({"role": "god"}, "You don't have this role."),
        ({"clusters": "nowhere"}, "Enter names of existing clusters, separated by commas, or tags such as env=prod."),
        ({"lasts": "9999"}, "Choose an expiration."),
    ]:
        form = {"name": "a script", "role": "viewer", "clusters": "", "lasts": "30"} | changes
        async with shared_site.client.post("/account/tokens", data=form, headers=OURS) as answer:
            assert answer.status == 400
            assert message in html.unescape(await answer.text())
        assert shared_site.platform.access.tokens.list_entries() == before


@pytest.mark.gate
async def test_only_the_owner_and_admins_can_revoke_a_token(site: Site) -> None:
    token = site.platform.access.tokens.find(await made(site))
    site.client.session.cookie_jar.clear()
    await sign_in(site, "bob")
    async with site.client.post(f"/account/tokens/{token.id}/revoke", headers=OURS) as answer:
        assert answer.status == 404
    site.client.session.cookie_jar.clear()
    await sign_in(site, "root")
    await site.client.post(f"/account/tokens/{token.id}/revoke", headers=OURS)
    assert site.platform.access.tokens.list_entries() == []
    assert (await actions(site))[-1] == ("token-revoke", "root", "a script")


@pytest.mark.gate
async def test_failed_deletion_of_a_token_is_retried_later(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    token = site.platform.access.tokens.find(await made(site))

    async def fails(*_: object) -> None:
        raise StoreUnavailable("the disk is full")

    with monkeypatch.context() as broken:
        broken.setattr(access, "remove_rows", fails)
        async with site.client.post(f"/account/tokens/{token.id}/revoke", headers=OURS) as answer:
            assert answer.status == 503
    assert site.platform.access.tokens.list_entries() == []  # revoked although the database failed
    await site.platform.access.reload_and_clean_up()
    again = Tokens(site.platform.store)
    await again.refresh()
    assert again.list_entries() == []  # and still revoked after a restart


@pytest.mark.gate
async def test_only_tokens_that_were_made_for_it_see_secrets(tmp_path: Path) -> None:
    access = by_password(tmp_path, user("ada", "ops"), user("bob"), user("root"))
    access = replace(access, grants=tuple(replace(grant, unmask=True) for grant in access.grants))
    async with running_site(tmp_path, "prod", access=access) as site:
        await sign_in(site, "ada")
        assert "Allow unmasking secrets" in await site.text("/account")
        for secret, unmasks in ((await made(site), False), (await made(site, unmask="1"), True)):
            token = site.platform.access.tokens.find(secret)
            person = site.platform.access._get_token_owner(token)
            assert person.permissions.unmasks("prod", "/a") is unmasks
            assert person.permissions.sees("prod", "/a")
            await sign_in(site, "ada")


@ONE_ENGINE
async def test_entries_belong_to_users_as_the_configuration_compares_names(store: Store) -> None:
    await Tokens(store).make("script", "Ada", (), "basic", role=Role.VIEWER, clusters=(), lifetime_ms=60_000)
    again = Tokens(store)

    again.set_normalizer(AccessConfig().normalize)
    await again.refresh()

    assert [token.name for token in again.list_entries("ada")] == ["script"]

    again.set_normalizer(AccessConfig(ignore_case=False).normalize)

    assert again.list_entries("ada") == []
    assert len(again.list_entries("Ada")) == 1


@pytest.mark.gate
async def test_links_that_tokens_made_before_1_0_have_their_owners_permissions(site: Site) -> None:
    secret, link = await made(site), await shared(site)
    async with site.platform.store.begin() as connection:
        await connection.execute(schema.shares.update().values(via="token"))
    assert await works(site, secret, link) == (200, 200)
    site.platform.access.reload(replace(site.platform.access.config, grants=()))
    assert (await works(site, secret, link))[1] == 410
