"""The notice about clusters that notify nobody, and receivers without clusters."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import replace
from html import unescape
from pathlib import Path

import pytest

from tests.support.services.alerting import route
from tests.support.website.html import Page
from tests.support.website.people import Door, person
from tests.support.website.share_links import share, share_as_of_1_3
from tests.support.website.site import Site, message_with, running_site
from zkdash.access.permissions import Role
from zkdash.alerts.coverage import find_coverage
from zkdash.config import load
from zkdash.config.alerts import AlertConfig
from zkdash.config.clusters import ClusterConfig
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

EMPTY = load([], {"STATE_DIRECTORY": "/nonexistent"})
PAGES = ("/", "/alerts/receivers", "/alerts/rules")


def pager(*clusters: str, name: str = "pager", **options: object) -> AlertConfig:
    return route("http://hook.invalid", name, clusters=clusters, **options)


def cover(*routes: AlertConfig):
    clusters = tuple(ClusterConfig(name, (("zk", 2181),)) for name in ("a", "b"))
    return find_coverage(replace(EMPTY, clusters=clusters, alerts=routes))


@pytest.mark.parametrize(
    ("routes", "share_servers", "unheard"),
    [
        ([], False, ["a", "b"]),
        ([pager("*")], False, []),
        ([pager("a")], False, ["b"]),
        ([pager("a")], True, []),
        ([pager("a"), pager("b", on=frozenset({"CRITICAL"}))], False, []),
        ([pager("a"), pager("b", on=frozenset({"WARNING"}))], False, []),
        ([pager("a"), pager("b", on=frozenset({"server-down"}))], False, ["b"]),
        ([pager("*", on=frozenset({"RECOVERED"}))], True, ["a", "b"]),
    ],
)
def test_cluster_is_unheard_unless_a_route_gets_the_loss_of_its_ensemble(routes, share_servers, unheard):
    clusters = cover(*routes).list_unheard(lambda name: ["a", "b"] if share_servers else [name])
    assert [cluster.name for cluster in clusters] == unheard


def test_route_lacks_clusters_unless_it_matches_one_or_gets_escalations():
    coverage = cover(pager("a", escalate_to="boss"), pager("gone", name="boss"), pager("gone", name="idle"))
    assert coverage.routes_without_clusters == {"idle"}
    assert not find_coverage(replace(EMPTY, alerts=(pager("*"),))).routes_without_clusters


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "shop", "test", "zqrival") as running:
        change_routes(running, pager("shop"))
        yield running


def change_routes(site: Site, *routes: AlertConfig) -> None:
    clusters = tuple(cluster.config for cluster in site.platform.clusters)
    site.platform.config = replace(site.platform.config, clusters=clusters, alerts=routes)
    site.bus.publish(CLUSTERS_CHANGED)


async def read_unheard(site: Site, path: str) -> str:
    names = re.search("Outages in (.*) would notify nobody", await site.text(path))
    return names[1] if names else ""


async def test_receiver_of_a_team_does_not_count_as_that_of_its_cluster(site: Site) -> None:
    team = pager("test", name="team", paths=("/kafka",))
    change_routes(site, pager("shop", "zqrival"), team)
    assert "Outages in test would notify only teams" in await site.text("/")

    change_routes(site, pager("shop"), team)
    assert "Outages in test, zqrival would notify nobody, or only teams" in await site.text("/")
    assert "only teams" not in await site.text("/clusters/zqrival")

    change_routes(site, pager("*"), team)
    assert "would notify" not in await site.text("/")


async def test_pages_name_the_clusters_that_notify_nobody(site: Site) -> None:
    assert [await read_unheard(site, path) for path in PAGES] == ["test, zqrival"] * 3
    assert [await read_unheard(site, f"/clusters/{name}") for name in ("shop", "test")] == ["", "test"]
    assert "No clusters" not in await site.text("/alerts/receivers")

    change_routes(site, pager("gone"))
    assert "No receiver covers these clusters." in await site.text("/")
    for path in ("/alerts/receivers", "/alerts/routes/pager"):
        assert "No clusters" in await site.text(path)

    change_routes(site, pager("*", on=frozenset({"server-down"})))
    assert "No receiver gets their LOST alerts." in await site.text("/")
    change_routes(site)
    assert "No receivers in use." in await site.text("/")
    change_routes(site, pager("*"))
    assert [await read_unheard(site, path) for path in PAGES] == [""] * 3


@pytest.mark.gate
async def test_notice_is_only_hidden_for_the_chosen_cluster_also_on_an_open_page(site: Site) -> None:
    assert await read_unheard(site, "/") == "test, zqrival"
    keys = re.search('name="keys" value="([^"]+)"', await site.text("/clusters/test"))[1]
    response = await site.client.post("/hide-unheard", data={"keys": keys}, headers={"Sec-Fetch-Site": "same-origin"})
    assert response.status == 200

    assert [await read_unheard(site, path) for path in ("/", "/clusters/test")] == ["zqrival", ""]
    assert "Hidden in this browser: outages in test would" in Page(await site.text("/alerts/receivers")).text

    live_url = unescape(re.search(r'"(/live\?[^"]+)"', await site.text("/"))[1])
    async with site.client.ws_connect(live_url) as socket:
        await message_with(socket, "Outages in zqrival would")
        change_routes(site, pager("zqrival"))
        await message_with(socket, "Outages in shop would")

    site["test"].config = replace(site["test"].config, servers=(("other", 2181),))
    change_routes(site, pager("shop", "zqrival"))
    assert await read_unheard(site, "/") == "test"


async def test_notice_names_no_hidden_cluster_and_is_not_in_links(site: Site) -> None:
    site.platform.access = door = Door(site.platform.access)
    for path in ("/", "/clusters/test"):
        for create_link in (share, share_as_of_1_3):
            door.person = person(Role.ADMIN)
            assert "notify nobody" not in await site.text(await create_link(site, path))

    door.person = person(Role.VIEWER, ("shop", "test"))
    assert [await read_unheard(site, path) for path in PAGES] == ["test"] * 3
    assert await read_unheard(site, "/live?page=/frame%3Funheard=*") == "test"
    assert await read_unheard(site, "/live?page=/frame%3Funheard=zqrival") == ""
