"""Whatever only reads keeps working while the database can't be written."""

from __future__ import annotations

import asyncio
import re
import sqlite3
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from dataclasses import replace
from pathlib import Path
from unittest import mock

import asyncpg
import pytest

from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import receiver
from tests.support.servers.trees import Tree
from tests.support.services.alerting import route
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from tests.support.website.routes import EXAMPLES, ROUTES
from tests.support.website.share_links import share
from tests.support.website.signed import GRANTS, LOOPBACK, OURS, actions, by_password, sign_in, user
from tests.support.website.site import SERVER, Site, close_code, message_with, running_site
from tests.support.website.watching import watched
from zkdash.access import audit, saver
from zkdash.access.sessions import Sessions, Tokens
from zkdash.access.sharing import ShareLinks
from zkdash.config.access import AccessConfig
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.store import Store, to_asyncpg_arguments

SILENCE = {"clusters": "other", "reason": "new disks"}
TOKEN = {"name": "a script", "role": "operator", "lasts": "7"}
QUERIES = {
    "/api/v1/audit": "format=csv",
    "/api/v1/clusters/{name}/export": "path=/",
    "/timeline/events/{id}/story.md": "",
    "/api/v1/search": "larger=0B",
    "/clusters/{name}/znodes/{path:.*}": "unmask=1",
    "/shares/new": "of=/clusters/prod",
}


@pytest.fixture
async def site(tmp_path: Path, store_url: str, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    """A site at which an admin is signed in."""
    monkeypatch.setattr(saver, "RETRY_DELAY_S", 0.02)
    grants = tuple(replace(grant, unmask=True) for grant in GRANTS)
    access = replace(by_password(tmp_path, user("root"), user("ada")), grants=grants)
    async with (
        receiver() as there,
        running_site(tmp_path, "prod", access=access, routes=(route(there),), store_url=store_url) as running,
    ):
        sharing = SharingConfig(statuses=(StatusConfig(EXAMPLES["page"], ("*",), public=True),))
        running.platform.config = replace(running.platform.config, sharing=sharing)
        await sign_in(running, "root")
        yield running


@asynccontextmanager
async def unwritable(site: Site) -> AsyncIterator[None]:
    """Let another program lock the SQLite file, or make PostgreSQL read-only."""
    url = site.platform.config.store.url
    if site.platform.store.is_sqlite:
        async with site.platform.store.begin() as connection:
            await connection.exec_driver_sql("PRAGMA busy_timeout = 0")
        with closing(sqlite3.connect(url.removeprefix("sqlite:///"), check_same_thread=False)) as other:
            await asyncio.to_thread(other.execute, "BEGIN IMMEDIATE")
            yield
    else:
        await set_read_only(url, "on")
        yield
        await set_read_only(url, "off")


async def set_read_only(url: str, value: str) -> None:
    arguments = to_asyncpg_arguments(url)
    name = arguments["database"]
    admin = await asyncpg.connect(**arguments | {"database": "postgres"})
    await admin.execute(f"ALTER DATABASE {name} SET default_transaction_read_only = {value}")
    await admin.execute("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = $1", name)
    await admin.close()


@asynccontextmanager
async def hanging_writes(store: Store) -> AsyncIterator[None]:
    """Let no write return, so that a request that waits for one never ends."""
    released = asyncio.Event()
    begin = store.begin

    @asynccontextmanager
    async def begin_later(**options):
        await released.wait()
        async with begin(**options) as connection:
            yield connection

    with mock.patch.object(store, "begin", begin_later), mock.patch.object(saver, "PATIENCE_S", 0.01):
        try:
            yield
        finally:
            released.set()


async def post(site: Site, path: str, status: int = 200, **form: str) -> str:
    async with site.client.post(path, data=form, headers=OURS) as answer:
        text = await answer.text()
        assert answer.status == status, text
        return text


async def make_token(site: Site) -> dict[str, str]:
    secret = re.findall(r"zkd_[\w-]{43}", await post(site, "/account/tokens", **TOKEN))[0]
    return {"Authorization": f"Bearer {secret}"}


async def sweep(site: Site, link: str, token: dict[str, str]) -> dict[str, int]:
    """Return the status of every GET route. The API is read with the token, except for the audit log."""
    values = EXAMPLES | {
        "name": "prod",
        "app": "kafka",
        "route": "ops",
        "server": SERVER,
        "path": "",
        "token": link[3:],
    }
    incident = (await site.platform.alerts.incidents())[-1]
    statuses = {}
    for each in ROUTES:
        if each.method == "GET":
            path = re.sub(r"\{(\w+)[^}]*\}", lambda match: values.get(match[1], "1"), each.path)
            path = path.replace("/events/1", f"/events/{incident.opened_event_id}")
            headers = token if path.startswith("/api/") and "audit" not in path else {}
            async with (
                asyncio.timeout(patience_s()),
                site.client.get(path, params=QUERIES.get(each.path), headers=headers) as answer,
            ):
                statuses[each.path] = answer.status
                if answer.content_type != "text/event-stream":
                    await answer.read()
    return statuses


async def test_every_get_route_responds_as_with_a_working_database(site: Site, tree: Tree) -> None:
    await post(site, "/alerts/silences", **SILENCE)
    link, token = await share(site, "/"), await make_token(site)
    site["prod"].drop()
    site["prod"].time_out()
    await until(site.platform.alerts.deliveries)
    await until(site.platform.outages.find_ongoing)  # it's derived after the alert

    async with watched(site, "prod", tree, session_timeout_s=30.0):
        async with unwritable(site):
            while_unwritable = await sweep(site, link, token)
        usual = await sweep(site, link, token)
        async with hanging_writes(site.platform.store):
            while_hanging = await sweep(site, link, token)

    assert while_unwritable == while_hanging == usual
    assert max(usual.values()) < 500
    assert {usual[path] for path in ("/s/{token}", "/status/{page}", "/metrics", *QUERIES)} == {200}


async def test_share_links_open_and_their_visits_are_saved_later(site: Site) -> None:
    live = await share(site, "/")
    snapshot = await share(site, "/", kind="fixed")
    protected = await share(site, "/", password="open sesame")
    async with unwritable(site):
        await post(site, protected, 403, password="wrong")
        await post(site, protected, password="open sesame")
        for link in (live, snapshot, snapshot, protected):
            assert "prod" in await site.text(link)
        async with site.client.ws_connect(f"{protected}/live") as viewer:
            site["prod"].drop()
            site["prod"].time_out()
            await message_with(viewer, "trouble--lost")
        await until(lambda: site.platform.events.trouble)
        assert "Recent events are missing" in await site.text(live)

    async def is_saved() -> bool:
        visits = [link.opened for link in await ShareLinks(site.platform.store).all()]
        return visits == [2, 2, 2] and [entry[0] for entry in await actions(site)].count("share-open") == 6

    await until(is_saved)


async def test_revocations_apply_at_once_and_are_saved_later(site: Site) -> None:
    link, token = await share(site, "/"), await make_token(site)
    (entry,) = site.platform.access.tokens.list_entries()
    async with unwritable(site), site.client.ws_connect(f"{link}/live") as viewer:
        for path in ("/shares/1/revoke", f"/account/tokens/{entry.id}/revoke"):
            assert "Revoked, but not saved yet" in await post(site, path, 503)
        await close_code(viewer)
        await site.platform.access.reload_and_clean_up()
        await site.text(link, 410)
        await site.text("/api/v1/clusters", 401, headers=token)

    async def is_saved() -> bool:
        await site.platform.access.reload_and_clean_up()
        tokens = Tokens(site.platform.store)
        await tokens.refresh()
        (stored,) = await ShareLinks(site.platform.store).all()
        is_audited = {"share-revoke", "token-revoke"} <= {entry[0] for entry in await actions(site)}
        return stored.revoked_by == "root" and not tokens.list_entries() and is_audited

    await until(is_saved)


async def test_people_can_sign_in_and_out(site: Site) -> None:
    async with unwritable(site):
        await sign_in(site, "root")
        assert "Signed out." in await post(site, "/sign-out")
        await site.text("/api/v1/clusters", 401)
        await sign_in(site, "ada")
        await site.platform.access.reload_and_clean_up()
        assert 'id="who">ada<' in await site.text("/")

    async def is_saved() -> bool:
        await site.platform.access.reload_and_clean_up()
        sessions = Sessions(site.platform.store)
        await sessions.refresh()
        return [session.who for session in sessions.list_entries()] == ["ada"]

    await until(is_saved)


async def test_links_and_tokens_follow_the_groups_from_a_proxy(site: Site) -> None:
    site.platform.access.reload(AccessConfig("proxy", GRANTS[1:], proxies=LOOPBACK))
    site.client.session.headers.update({"X-Forwarded-User": "ada", "X-Forwarded-Groups": "ops"})
    link, token = await share(site, "/"), await make_token(site)
    async with hanging_writes(site.platform.store), asyncio.timeout(patience_s()):
        await site.text("/clusters/prod", headers={"X-Forwarded-Groups": "ops, new"})
        site.client.session.headers["X-Forwarded-Groups"] = "former"
        await site.text("/clusters/prod", 404)
        await site.platform.access.tokens.refresh()
        await site.text(link, 410)
        await site.text("/api/v1/clusters/prod", 404, headers=token)

    async def is_saved() -> bool:
        (stored,) = await ShareLinks(site.platform.store).all()
        return stored.groups == ("former",)

    await until(is_saved)


async def test_active_replica_creates_and_lists_a_silence(site: Site) -> None:
    async with unwritable(site):
        await post(site, "/alerts/silences", **SILENCE)
        assert [silence.reason for silence in await site.platform.alerts.silences()] == ["new disks"]


async def test_actions_say_that_nothing_was_saved(site: Site) -> None:
    await site.platform.events.live_store.pause()  # as on a standby replica
    async with unwritable(site):
        form = await post(site, "/alerts/silences", 503, **SILENCE)
        assert "mute notifications at the receiver" in form
        assert 'value="new disks"' in form
        page = await post(site, "/account/tokens", 503, **TOKEN)
        assert "The database can&#39;t be written" in page
        assert "Try again when the database is back." in page


@ONE_ENGINE
async def test_waiting_audit_entries_are_limited_and_saved_on_stop(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audit, "MAX_UNSAVED_ENTRIES", 2)
    monkeypatch.setattr(saver, "RETRY_DELAY_S", 3600)
    monkeypatch.setattr(saver, "GRACE_S", patience_s())
    async with unwritable(site):
        for path in ("/a", "/b", "/c"):
            await site.platform.audit.record("export", None, path)
    await site.platform.audit.stop()
    assert [what for action, _, what in await actions(site) if action == "export"] == ["/a", "/b"]
