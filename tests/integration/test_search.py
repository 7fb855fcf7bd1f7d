"""Search on real servers: matches, reports of unreadable znodes, and interruptions."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable
from typing import Any
from urllib.parse import urlencode

import pytest
from kazoo.security import make_digest_acl

from tests.support.network.faults import Proxy
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree, wide
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.website.html import Page

MakeProcess = Callable[..., ZkDashProcess]
HOSTILE = ["<script>alert(1)</script>", "a b%2F?#&", "ünï☃", "..txt", "\u202egnp.exe", "'\"", "-"]


def search(dash: ZkDashProcess, **query: object) -> tuple[list[dict[str, Any]], dict[str, Any]]:
    """Return all matches of a search, and how it ended."""
    answer = dash.get("/api/v1/search?" + urlencode(query, doseq=True))
    assert answer.status == 200, answer.text
    *hits, end = (json.loads(line) for line in answer.body.splitlines())
    return hits, end["end"]


def found(dash: ZkDashProcess, tree: Tree, **query: object) -> list[str]:
    """Return the paths found in a test's tree, relative to it, in order."""
    hits, end = search(dash, root=tree.root, **query)
    assert end["phase"] == "done", end
    return sorted(hit["path"].removeprefix(tree.root) for hit in hits)


def searched(dash: ZkDashProcess, **query: str) -> Page:
    """Return the page of a search that has ended. The first response may come before the results."""
    url = "/search?" + urlencode(query)

    def done() -> Page | None:
        page = Page(dash.get(url).text)
        return page if page.attribute("data-phase") == ["done"] else None

    return dash.wait_for(done, 0, f"the results of {url}")


@pytest.mark.main_way
def test_search_finds_by_name_data_owner_and_size(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.make("/brokers/ids/1", b'{"host": "kafka1"}')
    tree.make("/brokers/ids/2", b"x" * 5000)
    tree.make("/config", None)
    tree.make("/live", b"here", ephemeral=True)
    owner = tree.client.client_id[0]
    assert found(shared_dash, tree, name="BROKER") == ["/brokers"]
    assert found(shared_dash, tree, name="ids/") == ["/brokers/ids/1", "/brokers/ids/2"]
    assert found(shared_dash, tree, name="[12]", name_as="glob") == ["/brokers/ids/1", "/brokers/ids/2"]
    assert found(shared_dash, tree, data="KAFKA") == ["/brokers/ids/1"]
    assert found(shared_dash, tree, data="kafka[0-9]", data_as="regex") == ["/brokers/ids/1"]
    assert found(shared_dash, tree, data="KAFKA", case=1) == []
    assert found(shared_dash, tree, larger="4k") == ["/brokers/ids/2"]
    assert found(shared_dash, tree, owner=f"0x{owner:x}") == ["/live"]
    assert found(shared_dash, tree, newer="1h", name="config") == ["/config"]
    assert found(shared_dash, tree, older="1h") == []


@pytest.mark.parametrize("name", HOSTILE)
def test_hostile_names_and_data_are_found_and_shown_as_text(shared_dash: ZkDashProcess, tree: Tree, name: str) -> None:
    tree.make(f"/{name}", f"<b>{name}</b>".encode())
    assert found(shared_dash, tree, name=name, data="</B>") == [f"/{name}"]
    page = searched(shared_dash, name=name, data="</b>", root=tree.root)
    assert ("b", {}) not in page.tags
    assert f"/clusters/prod/znodes{tree.root}/" in "".join(page.links)


def test_match_in_data_links_to_its_position(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.make("/long", b"hay\n" * 5000 + b"a needle & more\n")
    for data_as, find in (("text", "?find=Needle+%26"), ("regex", "")):
        page = searched(shared_dash, data="Needle &", data_as=data_as, root=tree.root)
        assert [link for link in page.links if "/long" in link] == [f"/clusters/prod/znodes{tree.root}/long{find}"]
    node = shared_dash.get(f"/clusters/prod/znodes{tree.root}/long?find=Needle+%26").text
    assert "1 of 1" in node
    assert "needle &amp;</" in node


def test_tree_of_200_levels_is_searched_completely(shared_dash: ZkDashProcess, tree: Tree) -> None:
    path = "".join(f"/d{level}" for level in range(200))
    tree.make(path, b"deepest")
    assert found(shared_dash, tree, data="deepest") == [path]
    assert found(shared_dash, tree, name="d199") == [path]


def test_unreadable_znodes_are_counted_and_search_continues(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.client.add_auth("digest", "ada:right")
    tree.make("/a/locked/inside", b"needle")
    tree.make("/b", b"needle")
    tree.client.set_acls(f"{tree.root}/a/locked", [make_digest_acl("ada", "right", all=True)])
    hits, end = search(shared_dash, root=tree.root, data="needle")
    assert [hit["path"] for hit in hits] == [f"{tree.root}/b"]
    assert (end["phase"], end["clusters"][0]["denied"]) == ("done", 1)
    page = shared_dash.get("/search?" + urlencode({"data": "needle", "root": tree.root})).text
    assert "1 skipped (no read permission)" in page


def test_search_below_a_missing_or_unreadable_znode_fails_with_a_reason(shared_dash: ZkDashProcess, tree: Tree) -> None:
    _, end = search(shared_dash, root=f"{tree.root}/nope", name="x")
    assert (end["phase"], end["trouble"]) == ("failed", "prod: The starting znode doesn't exist.")
    tree.client.add_auth("digest", "ada:right")
    tree.make("/locked", acl=[make_digest_acl("ada", "right", all=True)])
    _, end = search(shared_dash, root=f"{tree.root}/locked", name="x")
    assert (end["phase"], "ACL" in end["trouble"]) == ("failed", True)


def test_huge_values_are_searched_whole(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.make("/huge", b"a" * 1_000_000 + b"needle")
    assert found(shared_dash, tree, data="needle$", data_as="regex") == ["/huge"]
    assert found(shared_dash, tree, data="(a+)+c$", data_as="regex") == []  # other regex engines would take forever


def test_search_decompresses_data_within_limits(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.make("/packed", gzip.compress(b"x" * 1000 + b"needle"))
    bomb = gzip.compress(bytes(50_000_000))
    for number in range(10):
        tree.make(f"/bomb{number}", bomb)
    hits, end = search(shared_dash, root=tree.root, data="needle")
    assert [(hit["path"], hit["packed"], hit["excerpt"]["match"]) for hit in hits] == [
        (f"{tree.root}/packed", ["gzip"], "needle")
    ]
    assert (end["phase"], end["clusters"][0]["znodes"]) == ("done", 12)
    assert "in gzip" in Page(shared_dash.get("/search?" + urlencode({"data": "needle", "root": tree.root})).text).text


def test_expensive_expression_is_rejected_on_the_page_and_by_the_api(shared_dash: ZkDashProcess) -> None:
    page = shared_dash.get("/search?name=(a)%5C1&name_as=regex")
    assert (page.status, "Backreferences" in page.text) == (200, True)
    answer = shared_dash.get("/api/v1/search?data=(%3F%3Da)&data_as=regex")
    assert (answer.status, "Lookahead" in answer.json()["detail"]) == (400, True)


def test_results_are_paged_and_complete_in_the_api(shared_dash: ZkDashProcess, tree: Tree) -> None:
    wide(tree, 250)
    query = urlencode({"name": "doc-", "root": tree.root})

    def third() -> Page | None:
        page = Page(shared_dash.get(f"/search?{query}&page=3").text)
        return page if "Page 3 of 3" in page.text and "done" in page.attribute("data-phase") else None

    page = shared_dash.wait_for(third, 10, "the third page")
    assert len([link for link in page.links if "/doc-" in link]) == 50
    hits, end = search(shared_dash, name="doc-", root=tree.root)
    assert (len(hits), end["results"]) == (250, 250)


def test_opening_a_crawl_that_failed_in_an_outage_continues_it_afterwards(
    zookeeper: ZooKeeperServer, tree: Tree, zkdash: MakeProcess, proxy: Callable[..., Proxy]
) -> None:
    tree.make("/lock")
    network = proxy(zookeeper.address)
    network.refuse()
    dash = zkdash(f"prod={network.address}{tree.root}").start()

    def phases() -> set[str]:
        urls = ("/search?name=lock", "/compare?left=prod:/&right=prod:/")
        return {Page(dash.get(url).text).attribute("data-phase")[0] for url in urls}

    dash.wait_for(lambda: phases() == {"failed"}, 10, "both to fail")
    network.heal()
    dash.wait_state("prod", "CONNECTED", 20)
    dash.wait_for(lambda: phases() == {"done"}, 20, "both to be done")
