"""Team views: one link to the ordinary pages of some clusters."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest
from aiohttp import WSCloseCode, WSServerHandshakeError

from tests.support.fakes.broken_store import away
from tests.support.until import until
from tests.support.website.fleet import acknowledge, add_connected, lose
from tests.support.website.html import Page
from tests.support.website.signed import OURS, actions, by_password, quick_hash, user
from tests.support.website.site import READS, close_code, message, message_with, running_site
from tests.support.website.team_views import LINK, find_urls, share_team_view, team_form
from tests.support.website.visitors import browser, share, sockets_of
from zkdash.access import sharing
from zkdash.access.throttle import GuessThrottle
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS, MINUTE_MS
from zkdash.config.access import GrantConfig
from zkdash.config.web import WebConfig
from zkdash.features.help.manual import render_manual_page
from zkdash.features.sharing import entrance, team_views
from zkdash.features.sharing.service import SHARING
from zkdash.features.sharing.team_views import TEAM_VIEWS
from zkdash.web.core.urls import set_base_path

pytestmark = pytest.mark.gate

GRANTS = (
    GrantConfig("admins", role="admin", users=("root",)),
    GrantConfig("kafka", role="operator", users=("ada",), clusters=("kafka-*",)),
    GrantConfig("everybody", role="viewer", users=("*",)),
)


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(entrance, "MIN_REJECTION_TIME_S", 0.0)
    monkeypatch.setattr(sharing, "hash_password", quick_hash)
    monkeypatch.setattr(GuessThrottle, "delay_s", lambda _self, _place: 0.0)
    monkeypatch.setattr(team_views, "CHECK_INTERVAL_S", 3600.0)  # changes must close pages without it


def site_with_users(folder):
    access = replace(by_password(folder, user("root"), user("ada"), user("bob")), grants=GRANTS)
    return running_site(folder, "kafka-eu", "kafka-us", "solr", access=access)


@pytest.fixture
async def site(tmp_path):
    async with site_with_users(tmp_path) as running:
        yield running


@pytest.fixture
async def ada(site):
    async with browser(site, "ada") as session:
        yield session


@pytest.fixture
async def reader(site):
    async with browser(site) as session:
        yield session


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory):
    """A site that has links of other tests."""
    async with site_with_users(tmp_path_factory.mktemp("site")) as running:
        yield running


@pytest.fixture(scope="module")
async def shared_ada(shared_site):
    async with browser(shared_site, "ada") as session:
        yield session


@pytest.fixture(scope="module")
async def shared_reader(shared_site):
    async with browser(shared_site) as session:
        yield session


async def read(session, url, status=200, **options):
    async with session.get(url, **options) as response:
        text = await response.text()
    assert response.status == status, text
    return text


async def post(session, url, **form):
    async with session.post(url, data=form, headers=OURS) as response:
        return response.status, await response.text()


def list_clusters(html):
    return sorted(set(re.findall(r'id="cluster-([\w-]+)"\s', html)))


def change_grants(site, *grants):
    access = replace(site.platform.config.access, grants=grants)
    site.platform.config = replace(site.platform.config, access=access)
    site.platform.access.reload(access)


async def get_only_link(site):
    (link,) = await site.find(SHARING).links.all()
    return link


@pytest.mark.main_way
@READS
async def test_reader_browses_the_chosen_clusters_without_signing_in(shared_ada, shared_reader):
    link = await share_team_view(shared_ada, "kafka-eu", "kafka-us")

    overview = await read(shared_reader, link)

    assert list_clusters(overview) == ["kafka-eu", "kafka-us"]
    assert "Read-only view, shared by ada" in Page(overview).text
    assert "solr" not in overview
    assert "Session timeout" in await read(shared_reader, f"{link}/clusters/kafka-eu")
    assert "Cluster “solr” not found" in await read(shared_reader, f"{link}/clusters/solr", 404)


@pytest.mark.main_way
@READS
async def test_pages_of_a_view_are_private_and_lead_only_to_each_other(shared_ada, shared_reader):
    link = await share_team_view(shared_ada, "kafka-eu", "kafka-us")

    async with shared_reader.get(f"{link}/timeline") as response:
        urls = find_urls(await response.text())

    assert response.headers["Referrer-Policy"] == "no-referrer"
    assert response.headers["X-Robots-Tag"] == "noindex, nofollow"
    assert urls
    assert [url for url in urls if not url.startswith(f"{link}/")] == []


@pytest.mark.main_way
@READS
@pytest.mark.parametrize(
    "page",
    ["//[", "/alerts", "/api/v1/clusters", "/metrics", "/shares", "/search", "/clusters/kafka-eu/znodes", "/nothing"],
)
async def test_other_pages_are_not_found_even_for_a_signed_in_reader(shared_ada, page):
    link = await share_team_view(shared_ada, "kafka-eu")

    async with shared_ada.get(link + page) as response:
        text = await response.text()

    assert response.status == 404
    assert "part of this view" in text


@pytest.mark.main_way
async def test_reader_cannot_act(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu")
    await lose(site, "kafka-eu")

    status, _ = await post(reader, f"{link}/acknowledge", clusters="kafka-eu")

    assert status == 405
    assert [incident.is_acknowledged for incident in await site.platform.alerts.incidents()] == [False]
    assert 'method="post"' not in await read(reader, f"{link}/clusters/kafka-eu")


async def test_reader_sees_who_acknowledged_but_not_the_note(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu", "kafka-us", paths="/")
    await lose(site, "kafka-eu")
    await acknowledge(site, "kafka-eu", "the disk is full")

    overview = await read(reader, link)

    assert "the disk is full" in await read(ada, "/")
    assert "Acknowledged by ada" in Page(overview).text
    assert "the disk is full" not in overview


async def test_cached_markup_never_has_the_url_of_another_link(site, ada, reader):
    add_connected(site, *(f"kafka-{number}" for number in range(12)))
    await lose(site, "kafka-eu")
    first = await share_team_view(ada, pattern="kafka-*")
    second = await share_team_view(ada, pattern="kafka-*")

    for page in ("/", "/?view=wall", "/timeline", "/timeline?view=events", "/clusters/kafka-eu", "/go?q=kafka"):
        assert first in await read(reader, first + page)
        assert first not in await read(reader, second + page), page
        assert "/s/" not in await read(ada, page), page
        assert all(url.startswith(first) for url in find_urls(await read(reader, first + page))), page


async def test_manual_has_no_url_of_the_link_that_has_searched_first(ada, reader):
    link = await share_team_view(ada, "kafka-eu")
    render_manual_page.cache_clear()

    await read(reader, f"{link}/go?q=install")

    assert link not in await read(ada, "/help/get-started")


async def test_pattern_includes_later_clusters_that_the_creator_operates(site, ada, reader):
    link = await share_team_view(ada, pattern="*-eu")
    socket = await reader.ws_connect(f"{link}/live?page=/frame")

    add_connected(site, "kafka-new-eu", "solr-eu")

    assert await close_code(socket) == WSCloseCode.GOING_AWAY
    assert list_clusters(await read(reader, link)) == ["kafka-eu", "kafka-new-eu"]


async def test_view_loses_what_its_creator_loses(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu", "kafka-us")
    socket = await reader.ws_connect(f"{link}/live?page=/")

    change_grants(site, replace(GRANTS[1], clusters=("kafka-eu",)), GRANTS[2])

    assert await close_code(socket) == WSCloseCode.GOING_AWAY
    assert "kafka-us" not in await read(reader, link)

    change_grants(site, GRANTS[2])

    assert "expired or was revoked" in await read(reader, link, 410)


@pytest.mark.main_way
async def test_loss_appears_live_and_revocation_ends_the_updates(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu", "kafka-us")
    (socket_url,) = sockets_of([await read(reader, link)])
    socket = await reader.ws_connect(socket_url)
    await message(socket)

    await lose(site, "kafka-eu")
    assert f'href="{link}/clusters/kafka-eu"' in await message_with(socket, 'data-state="LOST"')

    await post(ada, f"/shares/{(await get_only_link(site)).id}/revoke")
    assert await close_code(socket) == WSCloseCode.GOING_AWAY
    await read(reader, socket_url, 410)


async def test_expiry_ends_the_updates(site, ada, reader, monkeypatch):
    link = await share_team_view(ada, "kafka-eu")
    socket = await reader.ws_connect(f"{link}/live?page=/frame")

    monkeypatch.setattr(team_views, "now_ms", lambda: now_ms() + 8 * DAY_MS)
    site.bus.PubSub.publish("Clusters.changed!")

    assert await close_code(socket) == WSCloseCode.GOING_AWAY
    await read(reader, f"{link}/timeline", 410)


@pytest.mark.main_way
@READS
async def test_websocket_cannot_open_a_page_outside_the_view(shared_ada, shared_reader):
    link = await share_team_view(shared_ada, "kafka-eu")

    for page in ("/alerts", "/clusters/solr", "/clusters/kafka-eu/znodes"):
        with pytest.raises(WSServerHandshakeError):
            await shared_reader.ws_connect(f"{link}/live", params={"page": page})


@READS
async def test_password_leads_on_to_the_page_that_was_asked_for(shared_ada, shared_reader):
    link = await share_team_view(shared_ada, "kafka-eu", password="sesame")
    page = f"{link}/timeline?range=6h"
    assert "Password required" in await read(shared_reader, page, headers={"Accept": "text/html"})
    assert "kafka-eu" not in await read(shared_reader, f"{link}/live?page=/frame", 403)
    assert (await post(shared_reader, page, password="wrong"))[0] == 403

    async with shared_reader.post(page, data={"password": "sesame"}, headers=OURS) as response:
        assert response.url.path_qs == page

    assert "Session timeout" in await read(shared_reader, f"{link}/clusters/kafka-eu")


async def test_open_view_keeps_working_without_the_database(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu", "kafka-us")
    await read(reader, link)

    with away(site.platform.store):
        assert list_clusters(await read(reader, link)) == ["kafka-eu", "kafka-us"]


async def test_revoked_view_does_not_come_back_without_the_database(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu", "kafka-us")
    await read(reader, link)
    await post(ada, f"/shares/{(await get_only_link(site)).id}/revoke")
    await until(lambda: all(used.share.revoked_at for used in site.find(TEAM_VIEWS)._in_use_by_token.values()))

    with away(site.platform.store):
        await read(reader, f"{link}/", 410)


async def test_visit_is_audited_once_however_many_pages_it_opens(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu", "kafka-us")

    await read(reader, link)
    await read(reader, f"{link}/timeline")

    entries = [(action, what) for action, _who, what in await actions(site) if action.startswith("share-")]
    assert entries == [("share-create", "share 1: Kafka team"), ("share-open", "share 1: Kafka team")]
    assert (await get_only_link(site)).opened == 1


@pytest.mark.main_way
@READS
async def test_go_to_knows_only_the_view(shared_ada, shared_reader):
    link = await share_team_view(shared_ada, "kafka-eu")

    assert "No matches" in await read(shared_reader, f"{link}/go?q=solr")
    assert "No matches" in await read(shared_reader, f"{link}/go?q=silence+kafka")
    assert f"{link}/clusters/kafka-eu/charts" in await read(shared_reader, f"{link}/go?q=kafka+charts")


async def test_view_works_below_a_base_path(tmp_path):
    try:
        async with running_site(tmp_path, "a", "b", web=WebConfig(base_path="/zk")) as site:
            response = await site.client.post("/zk/shares", data=team_form("a", "b"), headers=OURS)
            link = LINK.search(await response.text())[1]

            overview = await site.text(link)

            assert link.startswith("/zk/s/")
            assert f'href="{link}/clusters/a"' in overview
            assert 'href="/zk/static/' in overview
            assert "Session timeout" in await site.text(f"{link}/clusters/a")
    finally:
        set_base_path("")


async def test_signed_in_viewers_are_not_offered_what_they_cannot_use(site, ada):
    change_grants(site, *GRANTS[:2], GrantConfig("brokers", role="viewer", users=("bob",), paths=("/brokers",)))
    offers = ("/clusters/kafka-eu/clients", "/alerts/silences/new", "/add-cluster")

    async def list_offered(session):
        pages = [await read(session, f"/go?q={words}") for words in ("kafka-eu+clients", "new+silence", "add+cluster")]
        return [url for url in offers if f'class="goal" href="{url}"' in "".join(pages)]

    async with browser(site, "root") as admin:
        assert await list_offered(admin) == list(offers)
    assert await list_offered(ada) == ["/clusters/kafka-eu/clients", "/alerts/silences/new"]
    async with browser(site, "bob") as bob:
        assert await list_offered(bob) == []
        assert "/clusters/kafka-eu/clients" not in find_urls(await read(bob, "/clusters/kafka-eu"))


# The form


@READS
@pytest.mark.parametrize(
    ("form", "error"),
    [
        (team_form(), "Choose at least one cluster."),
        (team_form("solr"), "Cluster “solr” not found, or you don't have the operator role on it."),
        (team_form("kafka-eu", name=""), "Enter a name"),
        (team_form(pattern="kafka"), "“kafka” matches no cluster that you can share."),
        (team_form("kafka-eu", paths=""), "Enter a path"),
        (team_form("kafka-eu", paths="/a, /b"), "Enter one path per line"),
        (team_form("kafka-eu", paths="/a/*"), "Enter paths without *."),
        (team_form("kafka-eu", paths="/a/../b"), "paths here are never relative"),
    ],
)
async def test_invalid_scope_creates_no_link(shared_site, shared_ada, form, error):
    links = shared_site.find(SHARING).links
    count_before = len(await links.all())

    status, html = await post(shared_ada, "/shares", **form)

    assert status == 400
    assert error in Page(html).text
    assert len(await links.all()) == count_before


@READS
async def test_viewer_cannot_create_a_view(shared_site):
    async with browser(shared_site, "bob") as bob:
        for url in ("/shares", "/shares/preview"):
            assert (await post(bob, url, **team_form("solr")))[0] == 403


async def test_hundreds_of_clusters_can_be_chosen(site, ada):
    names = [f"kafka-{number}" for number in range(200)]
    add_connected(site, *names)
    form = [*team_form().items(), *(("clusters", name) for name in names)]

    async with ada.post("/shares", data=form, headers=OURS) as response:
        assert response.status == 200

    assert (await get_only_link(site)).team_scope.clusters == tuple(names)


@READS
@pytest.mark.parametrize(
    ("form", "words"),
    [
        (team_form("kafka-eu", "kafka-us"), "its applications in kafka-eu and kafka-us, but no znodes."),
        (
            team_form(pattern="kafka-*"),
            "all clusters that match kafka-* (currently kafka-eu and kafka-us, and any added later)",
        ),
        (
            team_form("kafka-eu", paths="/brokers/\r\n/config"),
            "applications in /brokers and /config. Problems in other paths don't show.",
        ),
        (team_form("kafka-eu", paths="/"), "in kafka-eu, and all znodes and applications. Replace the URL"),
        (team_form("kafka-eu", password="sesame"), "anyone with the link and its password"),
        (team_form(kind="fixed"), "can see this page as it is now"),
    ],
)
async def test_summary_says_what_readers_will_see(shared_ada, form, words):
    _, html = await post(shared_ada, "/shares/summary", **form)

    assert words in " ".join(Page(html).text.split())


@READS
async def test_form_suggests_the_clusters_that_the_filter_matches(shared_ada):
    html = await read(shared_ada, "/shares/new?of=/?q=eu")

    assert re.findall(r'name="clusters" value="([\w-]+)" checked', html) == ["kafka-eu"]
    assert 'value="solr"' not in html


async def test_preview_is_a_link_for_a_few_minutes(site, ada, monkeypatch):
    status, html = await post(ada, "/shares/preview", **team_form("kafka-eu", "kafka-us"))

    assert status == 200
    assert "Preview: Kafka team" in html
    assert "solr" not in html
    preview = await get_only_link(site)
    assert preview.expires_at - preview.made_at == 10 * MINUTE_MS
    assert (await post(ada, f"/shares/{preview.id}/extend", lasts="7d"))[0] == 409

    monkeypatch.setattr(sharing, "now_ms", lambda: now_ms() + 11 * MINUTE_MS)
    assert await site.find(SHARING).links.all() == []


# Extending


async def test_owner_extends_a_link_without_changing_its_url(site, ada, reader, monkeypatch):
    link = await share_team_view(ada, "kafka-eu")
    share_id = (await get_only_link(site)).id
    assert re.findall(r'name="lasts" value="(\w+)"', await read(ada, "/shares")) == ["7d", "30d", "90d"]

    _, html = await post(ada, f"/shares/{share_id}/extend", lasts="30d")

    assert "Link extended." in html
    assert (await actions(site))[-1] == ("share-extend", "ada", "share 1: Kafka team")
    monkeypatch.setattr(team_views, "now_ms", lambda: now_ms() + 29 * DAY_MS)
    await read(reader, link)


async def test_expired_link_keeps_asking_and_works_again_once_it_is_extended(site, ada, reader):
    link = await share_team_view(ada, "kafka-eu")
    share_id = (await get_only_link(site)).id
    await site.find(SHARING).links.extend(share_id, now_ms() - 1)
    async with reader.get(f"{link}/?view=wall") as response:
        assert response.status == 410
        assert response.headers["Refresh"] == "300"
    assert f"/shares/{share_id}/revoke" in await read(ada, "/shares")

    await post(ada, f"/shares/{share_id}/extend", lasts="1d")

    await read(reader, f"{link}/?view=wall")


async def test_extending_neither_shortens_nor_revives_nor_works_for_others(site, ada):
    await share_team_view(ada, "kafka-eu")
    before = await get_only_link(site)
    url = f"/shares/{before.id}/extend"

    assert (await post(ada, url, lasts="1h"))[0] == 409
    assert (await post(ada, url, lasts="10y"))[0] == 400
    async with browser(site, "root") as root:
        assert (await post(root, url, lasts="30d"))[0] == 403
    await post(ada, f"/shares/{before.id}/revoke")
    assert (await post(ada, url, lasts="30d"))[0] == 409

    assert (await get_only_link(site)).expires_at == before.expires_at


# The wall screen


async def test_wall_link_follows_its_filter_and_has_no_other_page(site, ada, reader):
    address = "/?view=wall&state=lost"
    link, _snapshot = (await share(ada, [address]))[address]
    wall = await read(reader, link)
    (socket_url,) = sockets_of([wall])
    socket = await reader.ws_connect(socket_url)
    assert "No matches" in wall
    assert "kafka" not in wall

    await lose(site, "solr", "kafka-us")

    update = await message_with(socket, 'id="failure-kafka-us"')
    assert "solr" not in update
    assert find_urls(update) == []
    for page in ("/?view=wall", "/?state=lost", "/clusters/kafka-us", "/live?page=/", "/live?page=/frame"):
        assert "kafka-eu" not in await read(reader, link + page, 404), page
    assert "kafka-eu" not in await read(reader, link + address, headers={"HX-Request": "true"})


@READS
async def test_signed_in_wall_keeps_its_filter_and_offers_a_link(shared_ada):
    wall = await read(shared_ada, "/?view=wall&q=eu")

    assert re.findall(r'id="cell-([^"]+)"', wall) == ["kafka-eu"]
    assert "1 healthy" in wall
    (offer,) = [url for url in find_urls(wall) if url.startswith("/shares/new")]
    form = await read(shared_ada, offer)
    assert 'name="of" value="/?view=wall&amp;q=eu"' in form
    assert 'value="90d" selected' in form
    assert 'value="live" checked' in form
