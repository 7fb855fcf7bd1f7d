"""What people outside the team learn from errors, and what the form promises about them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio

from tests.support.fakes.broken_store import away
from tests.support.fakes.ensembles import serving
from tests.support.website.people import Door, person
from tests.support.website.share_links import share
from tests.support.website.signed import OURS, by_password, sign_in, user
from tests.support.website.site import READS, Site, message, message_with, running_site
from zkdash.access.permissions import Role
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.sharing.status import STATUS_PAGE_CACHE

pytestmark = [pytest.mark.gate, READS]
HOST = "db.internal"
STORE_ERROR = f"the PostgreSQL database zkdash at {HOST}:5432: connection refused"
FORM = {"of": "/", "lasts": "7d", "kind": "live"}


@pytest.fixture(scope="module")
async def running(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "acme", "rival") as one:
        platform = one.platform
        platform.access = Door(platform.access)
        statuses = (StatusConfig("shop", ("acme",), title="Shop", public=True),)
        platform.config = replace(platform.config, sharing=SharingConfig(statuses=statuses))
        yield one


@pytest_asyncio.fixture(loop_scope="module")
async def site(running: Site, monkeypatch: pytest.MonkeyPatch) -> Site:
    """A site without sign-in that can save neither events nor samples."""
    platform = running.platform
    platform.access.person = Door.person
    running.find(STATUS_PAGE_CACHE).clear()
    for service in (platform.events, platform.history):
        monkeypatch.setattr(type(service), "trouble", STORE_ERROR)
    platform.ensemble.told(serving("zk1:2181", cluster="acme"))
    return running


@pytest.mark.parametrize("has_sign_in", [True, False])
async def test_public_urls_name_neither_the_database_nor_other_clusters(site: Site, has_sign_in: bool) -> None:
    link = await share(site, "/?q=acme")
    site.platform.access.person = None if has_sign_in else Door.person
    status_urls = (
        "/status/shop",
        "/status/shop/badge.svg",
        "/status/shop/feed.atom",
        "/status/shop/status.json",
        "/status/unknown",
    )
    with away(site.platform.store, STORE_ERROR):
        await site.text(link, 503)
        for url in (link, f"{link}/live", f"{link}/unknown", *status_urls, "/static/1/none", "/healthz", "/readyz"):
            async with site.client.get(url, allow_redirects=False) as response:
                assert HOST not in await response.text(), url
                assert "rival" not in await response.text(), url


async def test_live_message_does_not_name_the_database(site: Site) -> None:
    link = await share(site, "/")
    site.platform.access.person = Door.person
    async with site.client.ws_connect(f"{link}/live") as socket:
        await message(socket)
        with away(site.platform.store, STORE_ERROR):
            site.bus.PubSub.publish("Clusters.changed!")
            assert HOST not in await message_with(socket, "last known data")


@pytest.mark.parametrize("url", ["/clusters/acme/charts", "/clusters/acme/servers/zk1:2181"])
async def test_banner_of_a_shared_page_does_not_name_the_database(site: Site, url: str) -> None:
    html = await site.text(await share(site, url))
    assert "Metrics aren't being recorded" in html
    assert HOST not in html


@pytest.mark.parametrize(("url", "status"), [("/?q=", 200), ("/alerts/history", 503), ("/api/v1/events", 503)])
async def test_only_users_who_see_everything_get_the_database_error(site: Site, url: str, status: int) -> None:
    with away(site.platform.store, STORE_ERROR):
        assert HOST in await site.text(url, status)
        site.platform.access.person = person(Role.OPERATOR, ("acme",))
        assert HOST not in await site.text(url, status)


async def test_share_warns_that_readers_can_open_other_pages_without_sign_in(site: Site) -> None:
    form = await site.text("/shares/new")
    assert "can also open all other pages" in form
    assert "change anything" not in form
    async with site.client.post("/shares", data=FORM, headers=OURS | {"HX-Request": "true"}) as popup:
        assert "can also open all other pages" in await popup.text()


async def test_share_does_not_warn_with_sign_in(tmp_path: Path) -> None:
    async with running_site(tmp_path, "acme", access=by_password(tmp_path, user("root"))) as site:
        await sign_in(site, "root")
        assert "Replace the URL when somebody leaves the team." in await site.text("/shares/new")
        async with site.client.post("/shares", data=FORM, headers=OURS, raise_for_status=True) as created:
            assert "Sign-in is off" not in await created.text()
