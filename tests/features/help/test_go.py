"""The "Go to" box, its suggestions, and the glossary that labels link to."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import AsyncMock
from urllib.parse import quote

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kazoo.exceptions import NoAuthError

from tests.support.fakes.ensembles import serving
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.people import Door, grant, may
from tests.support.website.routes import ROUTES
from tests.support.website.signed import by_password, sign_in, user
from tests.support.website.site import READS, Site, running_site
from zkdash.access.permissions import Permissions
from zkdash.ensemble.samples import Server
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.features.help import go, pages
from zkdash.features.help.go import Hit, parse_typed_address, parse_typed_path, select_best_hits
from zkdash.features.recorder.restore import EMPTY_STAT
from zkdash.features.sessions import queries as session_queries
from zkdash.features.sessions.service import SessionService
from zkdash.web.core import menus
from zkdash.web.core.assets import find_assets_root
from zkdash.web.core.menus import Menu

OF_THE_BOX = {"HX-Request": "true", "HX-Target": "div#go-hits"}


def opened_on(page: str) -> dict[str, str]:
    """Return the headers that the "Go to" box on this page sends."""
    return OF_THE_BOX | {"HX-Current-URL": f"http://zkdash.example{page}"}


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "prod", "staging") as running:
        yield running


@pytest.fixture
async def own_site(tmp_path: Path) -> AsyncIterator[Site]:
    """A site for a test that changes something."""
    async with running_site(tmp_path, "prod", "staging") as running:
        yield running


async def test_best_match_comes_first_and_every_word_must_match() -> None:
    hits = [Hit("a prod", "1"), Hit("reproduce", "2"), Hit("prod", "3"), Hit("production", "4"), Hit("other", "5")]
    assert [hit.href for hit in await select_best_hits("prod", hits, 9)] == ["3", "4", "1", "2"]
    assert [hit.href for hit in await select_best_hits("PROD a", hits, 9)] == ["1"]
    assert [hit.href for hit in await select_best_hits("", hits, 2)] == ["1", "2"]
    assert await select_best_hits("nothing", hits, 9) == ()


@given(st.text(max_size=40))
def test_search_box_accepts_any_text(typed: str) -> None:
    assert len(asyncio.run(select_best_hits(typed, [Hit("a", "/a")], 3))) <= 1
    parse_typed_path(typed)
    parse_typed_address(typed)


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("/a/b", ("", "/a/b")), ("prod /a", ("prod", "/a")), ("prod:/a", ("prod", "/a")), ("prod/a", ("prod", "/a")),
     ("prod", None), ("orders eu /c", ("orders eu", "/c")), ("", None)],
)  # fmt: skip
def test_text_with_a_slash_is_a_path(typed: str, meant: tuple[str, str] | None) -> None:
    assert parse_typed_path(typed) == meant


@pytest.mark.parametrize(("typed", "address"), [("10.0.0.", "10.0.0."), ("::1", "::1"), ("abc", ""), ("10", "")])
def test_search_box_recognises_ip_addresses(typed: str, address: str) -> None:
    assert parse_typed_address(typed) == address


def test_shortcuts_are_unique() -> None:
    everywhere = menus.list_items(Menu.MAIN, Menu.OTHERS, Menu.SIGNED_IN, Menu.ADMINS)
    keys = [place.shortcut for place in (*everywhere, *menus.list_cluster_pages("a")) if place.shortcut]
    assert sorted(set(keys)) == sorted(keys)
    assert {place.href.partition("?")[0] for place in everywhere} <= {route.path for route in ROUTES}


@pytest.mark.main_way
async def test_clusters_pages_and_incidents_are_found(own_site: Site) -> None:
    assert 'href="/clusters/staging"' in await own_site.text("/go?q=stag")
    assert 'href="/clusters/prod/charts"' in await own_site.text("/go?q=prod+charts")
    own_site["prod"].drop()
    own_site["prod"].time_out()
    await own_site.recorded(6)
    assert "/alerts/incidents/1" in await own_site.text("/go?q=prod+lost")
    assert "/alerts/incidents/1" in await own_site.text("/go")


FLEET = [f"{team}-{number}" for team in ("chicago", "kafka", "hbase-kafka") for number in range(12)]


async def test_shortlist_of_clusters_changes_no_result(tmp_path, monkeypatch):
    typed = ("c", "kafka", "kafka ch", "ch kafka 11", "11 clients", "silence", "plan afk", "kafka-1:", "1 summary")
    urls = [f"/go?q={quote(text)}&at={at}" for text in typed for at in ("", "hbase-kafka-11")]
    async with running_site(tmp_path, *FLEET) as running:
        for name in FLEET:
            running.platform.ensemble.told(serving(f"zk.{name}:2181", cluster=name))
        await running.settled()
        results = [await running.text(url, headers=OF_THE_BOX) for url in urls]
        monkeypatch.setattr(go.Shortlist, "admits", lambda *_: True)
        assert [await running.text(url, headers=OF_THE_BOX) for url in urls] == results
    assert 'href="/clusters/hbase-kafka-11/charts"' in results[urls.index("/go?q=ch%20kafka%2011&at=")]


async def test_server_is_found_by_its_id(own_site: Site) -> None:
    for cluster, hosts in (("prod", ("zk", "zk")), ("staging", ("one", "two"))):
        servers = tuple(Server(f"{host}:218{n}", host, 2180 + n, admin="", number=n) for n, host in enumerate(hosts, 1))
        own_site.platform.ensemble.judged(cluster, Verdict(Health.NOT_PROBED, ""), servers=servers)

    async def find(typed: str) -> list[str]:
        page = await own_site.text(f"/go?q={quote(typed)}", headers=OF_THE_BOX)
        return re.findall(r'href="/clusters/(\w+)/servers/\w+(?::|%3A)2182', page)

    assert await find("server.2") == ["prod", "staging"]
    assert await find("staging server.2") == ["staging"]
    assert await find("zk:2182") == ["prod"]
    assert await find("server.1") == await find("prod") == []


@pytest.mark.parametrize("typed", ["clients", "10.0.0."])
async def test_permission_for_clients_is_checked_once_for_clusters_on_the_same_servers(tmp_path, monkeypatch, typed):
    checks = []
    monkeypatch.setattr(Permissions, "sees_clients", lambda _permissions, clusters: checks.append(clusters))
    async with running_site(tmp_path, *FLEET) as running:
        running.platform.clusters.paths = FLEET
        checks.clear()
        assert "-0/clients" not in await running.text(f"/go?q={typed}", headers=OF_THE_BOX)
    assert 0 < len(checks) < 5


async def test_resolved_incidents_come_after_what_is_there_now(own_site: Site) -> None:
    own_site["prod"].drop()
    own_site["prod"].time_out()
    await own_site.recorded(6)
    open_one = await own_site.text("/go?q=prod")
    assert open_one.index("/alerts/incidents/1") < open_one.index('href="/clusters/prod/charts"')
    own_site["prod"].connect(2)

    async def is_resolved() -> bool:
        text = await own_site.text("/go?q=prod")
        return text.find("/alerts/incidents/1") > text.index('href="/clusters/prod/charts"')

    await until(is_resolved)


async def test_search_box_offers_to_acknowledge_open_incidents(own_site: Site) -> None:
    actions = (await own_site.text("/go?q=ack")).partition('href="/help/')[0]  # the manual's hits follow them
    assert "Acknowledge" not in actions
    own_site["prod"].drop()
    own_site["prod"].time_out()
    await own_site.settled()
    assert own_site.platform.alerts.current.get("prod").groups
    for query in ("?q=ack", "", "?at=prod"):
        assert 'href="/alerts/incidents/1#act"' in await own_site.text(f"/go{query}")
    assert "Acknowledge" not in await own_site.text("/go?at=staging")


async def test_clients_are_offered_only_where_they_connect(own_site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    async def offered(query: str) -> list[str]:
        return [
            link for link in Page(await own_site.text(f"/go?{query}", headers=OF_THE_BOX)).links if "/clients" in link
        ]

    addresses = {"prod": None, "staging": None}
    monkeypatch.setattr(SessionService, "list_client_addresses", lambda _, cluster: addresses[cluster])
    assert await offered("q=10.0.0.7&at=prod") == ["/clusters/prod/clients?find=10.0.0.7"]
    assert len(await offered("q=10.0.0.7")) == 2

    addresses.update(prod={"10.0.0.8"}, staging={"10.0.0.7"})
    assert await offered("q=10.0.0.7&at=prod") == ["/clusters/staging/clients/10.0.0.7"]
    assert await offered("q=10.0.0&at=staging") == [
        "/clusters/staging/clients/10.0.0.7",
        "/clusters/prod/clients/10.0.0.8",
    ]
    assert await offered("q=10.0.0.9") == []

    loss = {"cluster": "prod", "first": 1, "last": 1, "number": 1, "kind": "client", "subject": "", "sentence": ""}
    loss |= {"evidence": "[]", "sessions": '[{"client":"10.0.0.9"}]', "announced": ""}
    await own_site.platform.store.write(session_queries.save_loss, 0, loss)
    assert await offered("q=10.0.0.9") == ["/clusters/prod/clients/10.0.0.9"]

    own_site.platform.access = door = Door(own_site.platform.access)
    door.person = may(grant(), grant(None, "/hidden"))
    assert await offered("q=10.0.0.7") == []


@READS
async def test_typed_path_is_offered_even_if_its_cluster_does_not_answer(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(site["prod"], "children", AsyncMock(side_effect=TimeoutError))
    text = await site.text("/go?q=/brokers/ids&at=prod")
    assert 'href="/clusters/prod/znodes/brokers/ids"' in text
    assert "prod timed out" in text


@READS
async def test_search_box_offers_actions_for_the_page(site: Site) -> None:
    text = await site.text("/go?at=prod", headers=opened_on("/clusters/prod/znodes/a?tab=stat"))
    assert 'href="/shares/new?of=%2Fclusters%2Fprod%2Fznodes%2Fa%3Ftab%3Dstat"' in text
    assert 'href="/views?of=%2Fclusters%2Fprod%2Fznodes%2Fa%3Ftab%3Dstat"' in text
    assert 'href="/alerts/silences/new?clusters=prod"' in text
    assert 'href="/alerts/silences/new?clusters=staging"' in await site.text("/go?q=silence+stag")
    assert "this view" not in await site.text("/go", headers=OF_THE_BOX)


@READS
@pytest.mark.parametrize("page", ["/", "/timeline?kind=state", "/alerts/silences", "/next", "/versions", "/shares"])
async def test_only_pages_that_can_be_shared_offer_it(site: Site, page: str) -> None:
    async with site.client.get(f"/shares/new?of={quote(page)}") as form:
        can_be_shared = form.status == 200
    assert ('title="Share this view"' in await site.text(page)) == can_be_shared
    assert ("Share this view" in await site.text("/go?q=share", headers=opened_on(page))) == can_be_shared


async def test_search_box_offers_viewers_no_actions(tmp_path: Path) -> None:
    async with running_site(tmp_path, "prod", access=by_password(tmp_path, user("ada"))) as site:
        await sign_in(site, "ada")
        text = await site.text("/go?q=prod&at=prod", headers=opened_on("/timeline"))
        assert "Silence prod" not in text
        text = await site.text("/go?q=this+view", headers=opened_on("/timeline"))
        assert ("Save this view" in text, "Share this view" in text) == (True, False)


@pytest.mark.parametrize(("name", "known"), [("", 0), ("ada", 1), ("root", 3)])
async def test_suggestions_contain_only_pages_that_the_person_may_open(tmp_path: Path, name: str, known: int) -> None:
    theirs = menus.list_items(Menu.SIGNED_IN, Menu.ADMINS)
    access = by_password(tmp_path, user(name)) if name else None
    async with running_site(tmp_path, "prod", access=access) as site:
        if name:
            await sign_in(site, name)
        found, keys = await site.text("/go", headers=OF_THE_BOX), await site.text("/keys")
    assert [place.href in found for place in theirs] == [index < known for index in range(len(theirs))]
    assert [f"<dd>{place.text}</dd>" in keys for place in theirs if place.shortcut] == [known > 0, known > 1]


@READS
async def test_typed_text_is_escaped_and_invalid_parameters_are_errors(site: Site) -> None:
    assert "<script>alert" not in await site.text("/go?q=<script>alert(1)</script>")
    assert "valid UTF-8" in await site.text("/go?q=%ff", 400)


@READS
async def test_every_glossary_entry_has_an_anchor(site: Site) -> None:
    text = await site.text("/glossary")
    for word in pages.GLOSSARY:
        assert f'id="{word.anchor}"' in text
        assert word.meaning.endswith(".")
    assert set(re.findall(r'href="#([^"]+)"', text)) - {"main"} <= {word.anchor for word in pages.GLOSSARY}
    linked = re.compile(r'\bterm\("([^"]+)"(?:, "([^"]+)")?\)')
    for path in (find_assets_root() / "templates").rglob("*.html"):
        for text, word in linked.findall(path.read_text()):
            assert (word or text).casefold() in pages.GLOSSARY_BY_NAME, path


@READS
async def test_components_are_not_shown_unless_that_is_configured(site: Site) -> None:
    await site.text("/components", 404)


@READS
@pytest.mark.parametrize(
    ("words", "section"),
    [
        ("slack", "alerts#send-alerts-to-slack-or-another-chat"),
        ("rename", "add-clusters#rename-a-cluster"),
        ("remove+cluster", "add-clusters#remove-a-cluster"),
    ],
)
async def test_sections_of_the_manual_are_found_by_everyday_words(site, words, section):
    assert f'href="/help/{section}"' in await site.text(f"/go?q={words}")


@READS
async def test_text_can_be_searched_in_the_data_of_znodes(site: Site) -> None:
    hits = Page(await site.text("/go?q=db7.example", headers=OF_THE_BOX))
    assert "/search?data=db7.example&run=again" in hits.links


@READS
@pytest.mark.parametrize("typed", ["team+views", "share+links", "saved+views"])
async def test_one_entry_leads_to_all_kinds_of_views(site: Site, typed: str) -> None:
    links = Page(await site.text(f"/go?q={typed}", headers=OF_THE_BOX)).links
    assert [link for link in links if link in ("/shares", "/views")] == ["/shares"]


async def test_clusters_that_are_left_out_are_counted(own_site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(go, "_complete_path", AsyncMock(return_value=[]))
    assert "for this path" not in await own_site.text("/go?q=/zqabsent")
    assert "Showing the first" not in await own_site.text("/go?switch=/clusters/prod")

    monkeypatch.setattr(go, "MAX_SEARCHED_CLUSTERS", 1)
    monkeypatch.setattr(go, "MAX_SWITCHER_CLUSTERS", 1)
    assert "Only 1 of 2 clusters were searched for this path." in await own_site.text("/go?q=/zqabsent")
    assert "for this path" not in await own_site.text("/go?q=prod:/zqabsent")
    assert "Showing the first 1." in await own_site.text("/go?switch=/clusters/prod")

    own_site["prod"].drop()
    assert "Not searched for this path: 1 disconnected cluster." in await own_site.text("/go?q=/zqabsent")


async def test_path_is_not_found_only_where_it_was_looked_for(own_site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    async def search(typed: str) -> str:
        return Page(await own_site.text(f"/go?q={typed}", headers=OF_THE_BOX)).line

    monkeypatch.setattr(own_site["prod"], "stat", AsyncMock(return_value=None))
    own_site["staging"].drop()
    for typed in ("/hbase/master", "prod+/hbase/master"):
        assert "Znode /hbase/master not found in prod." in await search(typed)
        assert "start with /" not in await search(typed)
        assert "/search?name=master&amp;cluster=prod&amp;run=again" in await own_site.text(f"/go?q={typed}")
    assert "not found" not in await search("staging+/hbase/master")

    for error, note in ((NoAuthError, "no permission"), (TimeoutError, "timed out")):
        monkeypatch.setattr(own_site["prod"], "stat", AsyncMock(side_effect=error))
        assert note in await search("/hbase/master")
        assert "not found" not in await search("/hbase/master")


async def test_suggested_znodes_are_counted_if_there_are_more(own_site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        own_site["prod"], "children", AsyncMock(return_value=([f"s{n:02}" for n in range(12)], EMPTY_STAT))
    )
    monkeypatch.setattr(own_site["prod"], "stat", AsyncMock(return_value=EMPTY_STAT._replace(numChildren=12)))
    assert (await own_site.text("/go?q=prod:/s")).count("prod · 4 more") == 1
    assert "prod · " not in await own_site.text("/go?q=prod:/s1")
