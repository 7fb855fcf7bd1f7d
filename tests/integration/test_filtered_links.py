"""No byte that the reader of a filtered share link gets has anything from outside the filter."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from aiohttp import ClientSession

from tests.support.builders.client_lists import cons, taken, text
from tests.support.fakes.broken_store import away
from tests.support.fakes.ensembles import serving
from tests.support.servers.timeouts import LONG_SESSION_S, extend_timeouts
from tests.support.servers.trees import Tree
from tests.support.until import until
from tests.support.website.fleet import MARKER, acknowledge, add_connected, lose
from tests.support.website.html import Page
from tests.support.website.routes import SHAREABLE_PAGES
from tests.support.website.share_links import creating_links_of_edition
from tests.support.website.signed import by_password, user
from tests.support.website.site import Site, running_site
from tests.support.website.visitors import browser, listening, share, sockets_of
from tests.support.website.watching import watched
from zkdash.access.policies import CURRENT_EDITION, SECOND_EDITION
from zkdash.apps.model import Unclear
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.ensemble.clients import ConnectedClients
from zkdash.features.recorder.pages import RECORDER
from zkdash.web.core import ShareMode
from zkdash.zookeeper.admin import Command
from zkdash.zookeeper.admin.stats import find_zookeeper_version

pytestmark = [pytest.mark.gate, pytest.mark.zookeeper, pytest.mark.usefixtures("sqlite_without_thread")]
FILTERED_URLS = {
    "/": ("/?q=acme", "/?q=acme&state=lost&group=1", "/?q=acme&view=wall", "/?q=ACME+eu&sort=latency", "/?q=none"),
    "/timeline": (
        "/timeline?q=acme",
        "/timeline?q=acme&view=outages",
        "/timeline?q=acme&view=elections",
        "/timeline?q=none&view=events",
        "/timeline?cluster=acme-eu&cluster=acme-us&view=outages",
        "/timeline?cluster=acme-eu&view=outages",
    ),
    "/charts": ("/charts?q=acme", "/charts?q=acme-*&others=znode_count", "/charts?q=none"),
    "/timeline/uptime": ("/timeline/uptime?q=acme", "/timeline/uptime?cluster=acme-eu&zone=Asia/Tokyo"),
    "/timeline/outages/{id}": ("/timeline/outages/{outage}?cluster=acme-eu",),
    "/timeline/events/{id}": ("/timeline/events/{event}?cluster=acme-eu",),
    "/timeline/events/{id}/story": ("/timeline/events/{event}/story?cluster=acme-eu",),
    "/alerts": (
        "/alerts?cluster=acme-eu",
        "/alerts?cluster=acme-eu&cluster=acme-us",
        "/alerts?q=acme",
        "/alerts?q=ACME+critical",
    ),
    "/alerts/history": ("/alerts/history?cluster=acme-eu", "/alerts/history?state=over"),
    "/alerts/incidents/{id}": ("/alerts/incidents/{incident}?cluster=acme-eu",),
    "/clusters/{name}": ("/clusters/acme-eu",),
    "/clusters/{name}/availability": ("/clusters/acme-eu/availability",),
    "/clusters/{name}/charts": ("/clusters/acme/charts?server=zk1:2181&metric=avg_latency",),
    "/clusters/{name}/servers/{server}": ("/clusters/acme/servers/zk1:2181?q=latency",),
    "/clusters/{name}/clients": ("/clusters/acme/clients?find=10.0.0.", "/clusters/acme/clients?address=10.0.0.1"),
    "/clusters/{name}/clients/{address}": ("/clusters/acme/clients/10.0.0.1",),
    "/clusters/{name}/losses": ("/clusters/acme/losses",),
    "/clusters/{name}/apps": ("/clusters/acme-eu/apps",),
    "/clusters/{name}/apps/{app}": ("/clusters/acme/apps/locks?path=/open/lock",),
    "/clusters/{name}/changes": (
        "/clusters/acme/changes?path=/open",
        "/clusters/acme/changes?path=/open/unchanged",
        "/clusters/acme/changes?path=/unrecorded",
    ),
    "/clusters/{name}/restore": ("/clusters/acme/restore?path=/open&at={now}",),
    "/clusters/{name}/znodes": ("/clusters/acme/znodes?filter=open",),
    "/clusters/{name}/znodes/{path}": ("/clusters/acme/znodes/open",),
    "/clusters/{name}/usage": ("/clusters/acme/usage?path=/open",),
    "/clusters/{name}/count": ("/clusters/acme/count?path=/open",),
    "/clusters/{name}/holder": ("/clusters/acme/holder?path=/open/member",),
    "/clusters/{name}/watchers": ("/clusters/acme/watchers?path=/open",),
    "/search": ("/search?cluster=acme&root=/open&name=lock", "/search?root=/open&name=lock"),
    "/compare": ("/compare?left=acme:/open&right=acme:/open/lock",),
}
"""The URLs that are shared of each route. Everything outside their filters has a MARKER."""


async def fetch_clients(*_: object, **__: object) -> ConnectedClients:
    """Return a client, and one with a marker that is at its connection limit."""
    addresses = ("10.0.0.1", *["10.66.66.66"] * 20)
    lines = [f"{address}:{port}[1](queued=0,sid=0x{port:x})" for port, address in enumerate(addresses, 1)]
    limit = text(Command.CONF, "clientPort=2181\nmaxClientCnxns=20\n", "zk1:2181")
    return taken(cons("zk1:2181", *lines), limits=[limit])


def can_be_recorded(tree: Tree) -> bool:
    version = find_zookeeper_version(tree.server.send_four_letter_word("srvr"))
    assert version is not None
    return version >= (3, 6, 0)


@pytest.fixture
async def site(tmp_path: Path, tree: Tree, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    extend_timeouts(monkeypatch)
    monkeypatch.setattr("zkdash.features.clusters.clients.fetch_clients", fetch_clients)
    monkeypatch.setattr("zkdash.features.sessions.pages.fetch_clients", fetch_clients)
    for root in ("/open", "/zqout"):
        tree.make(f"{root}/lock/{'a' * 32}__lock__", root.encode(), ephemeral=True, sequence=True)

    async with (
        running_site(tmp_path, access=by_password(tmp_path, user("root"))) as site,
        watched(site, "acme", tree, record=("/open", "/zqout"), session_timeout_s=LONG_SESSION_S),
    ):

        async def is_recording() -> bool:
            recorder = site.find(RECORDER)
            return not await recorder.explain_unknown_state("acme", "/open", now_ms())

        if can_be_recorded(tree):
            await until(is_recording)
        tree.make("/open/member", ephemeral=True)
        tree.make("/zqout/member", ephemeral=True)
        await type(site.platform.apps).refresh_if_older(site.platform.apps, "acme", 0)

        site.platform.clusters.paths = ["zqout-neighbour", "acme-eu"]
        add_connected(site, "zqout-neighbour", "acme-eu", "acme-us", *(f"zqout{number}-eu" for number in range(12)))
        site.platform.ensemble.told(serving("zk1:2181", cluster="acme", zqout_metric=1.0))
        yield site


async def read(session: ClientSession, url: str) -> str:
    async with session.get(url, raise_for_status=True) as response:
        return f"{response.headers} {await response.text()}"


@pytest.mark.only_pushes
@pytest.mark.parametrize("edition", [SECOND_EDITION, CURRENT_EDITION])
async def test_no_shareable_page_has_anything_from_outside_its_filter(site: Site, edition: int) -> None:
    assert FILTERED_URLS.keys() == SHAREABLE_PAGES.keys()
    await lose(site, "zqout-neighbour", "acme-eu", "zqout0-eu", "zqout1-eu")
    await acknowledge(site, "zqout0-eu", "zqout hasn't paid")
    incident = await acknowledge(site, "zqout-neighbour", "zqout has filled the disk")
    (event,) = await site.platform.events.find(clusters=["acme-eu"], limit=1)
    outage = await site.platform.outages.find_of_event(event)
    values = {"outage": outage.id, "event": event.id, "incident": incident.id, "now": format_iso_time(now_ms())}

    async with browser(site, "root") as creator, browser(site) as reader:
        assert MARKER.search(await read(creator, "/?q=acme"))
        url_by_link: dict[str, str] = {}
        for route, urls in FILTERED_URLS.items():
            with creating_links_of_edition(edition):
                links_by_url = await share(creator, [url.format(**values) for url in urls])
            for url, links in links_by_url.items():
                assert len(links) == (2 if SHAREABLE_PAGES[route] is ShareMode.LIVE_PAGE else 1), url
                url_by_link |= dict.fromkeys(links, url)

        received = {link: await read(reader, f"{link}?q=&state=&path=/") for link in url_by_link}
        async with listening(reader, sockets_of(received.values())) as listeners:
            assert listeners.keys() == sockets_of(received.values())
            await lose(site, "zqout2-eu", "acme-us")
            await until(lambda: any('us" data-state="LOST"' in listener.heard for listener in listeners.values()))
            for socket_url, listener in listeners.items():
                link, _, own_query = socket_url.partition("/live")
                # Only a wall's URL names its page, and it refuses others: see test_team_views.py.
                polled = await read(reader, socket_url if own_query else f"{socket_url}?page=/")
                received[link] += polled + listener.heard

    leaks = {}
    for link, content in received.items():
        if MARKER.search(content):
            leaks[url_by_link[link]] = re.findall(f".{{0,80}}(?:{MARKER.pattern})", content)[:3]
    assert leaks == {}


async def read_as_creator_and_reader(site: Site, url: str) -> tuple[str, str]:
    async with browser(site, "root") as creator, browser(site) as reader:
        link, *_ = (await share(creator, [url]))[url]
        return Page(await read(creator, url)).text, Page(await read(reader, link)).text


async def test_filtered_lists_say_so_and_have_no_totals(site: Site) -> None:
    _, shared = await read_as_creator_and_reader(site, "/clusters/acme/clients?find=10.0.0.")
    assert "matching “10.0.0.”" in shared

    own, shared = await read_as_creator_and_reader(site, "/clusters/acme/znodes?filter=open")
    assert "2 total" in own
    assert "of 1 matching" in shared
    assert "2 total" not in shared


async def test_single_lock_names_only_its_own_unreadable_znodes(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    unclear = (Unclear("/open/lock/odd", "it isn't text"), Unclear("/open/lock-zqout/odd", "it isn't text"))
    applications = site.platform.apps.latest("acme")
    statuses = tuple(replace(status, unclear=unclear) for status in applications.statuses)
    monkeypatch.setattr(site.platform.apps, "latest", lambda _: replace(applications, statuses=statuses))

    own, shared = await read_as_creator_and_reader(site, "/clusters/acme/apps/locks?path=/open/lock")
    assert "/open/lock-zqout/odd" in own
    assert "/open/lock/odd" in shared
    assert "zqout" not in shared


async def test_recording_problem_names_neither_the_database_nor_other_subtrees(site: Site, tree: Tree) -> None:
    if not can_be_recorded(tree):
        pytest.skip("a server before 3.6 has no recursive watches")
    recorder = site.find(RECORDER)
    assert recorder.list_problems("acme") == []

    with away(site.platform.store, "the PostgreSQL database zkdash at db.internal:5432"):
        tree.make("/open/new")
        (problem,) = await until(lambda: recorder.list_problems("acme", "/open"))
        assert "can't be stored" in problem
        assert "db.internal" not in problem
        assert recorder.list_problems("acme", "/unrecorded") == []


async def test_shared_holder_does_not_count_the_other_znodes_of_the_session(site: Site) -> None:
    own, shared = await read_as_creator_and_reader(site, "/clusters/acme/holder?path=/open/member")

    assert "Other ephemeral znodes" in own
    assert "Session" in shared
    assert "Other ephemeral znodes" not in shared
