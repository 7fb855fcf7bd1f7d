"""Crawls whose subtree or cluster disappears, or that run at the same time as others."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import json
import re
import subprocess
import sys
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.network.faults import Proxy
from tests.support.processes.crawl_gate import CrawlGate
from tests.support.processes.zkdash_process import REPO, SITE, ZkDashProcess
from tests.support.servers.trees import Tree, delete_tree, wide
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.znode_viewers import open_page
from zkdash.demo import python_environment

NUMBER = 2_000
ALL = NUMBER + 1


class Scene:
    """A zkdash that sees the shared server twice: as "far" through a relay, and as "near"."""

    def __init__(self, server: ZooKeeperServer, network: Proxy, dash: ZkDashProcess, gate: CrawlGate) -> None:
        self.server, self.network, self.dash, self.gate = server, network, dash, gate

    def wait_under_way(self, page: Callable[[], Page]) -> None:
        """Wait until a crawl of NUMBER children has read more than their parent."""

        def seen() -> bool:
            said = re.search(rf"([\d,]+) of {ALL:,} znodes", page().text)
            return said is not None and int(said[1].replace(",", "")) > 1

        self.dash.wait_for(seen, 10, "it to be under way")

    def lose(self) -> None:
        self.gate.break_connection(self.network)

    def back(self) -> None:
        self.gate.open()
        self.network.heal()
        self.dash.wait_state("far", "CONNECTED", 20)


@pytest.fixture(scope="module")
def life(zookeeper: ZooKeeperServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    folder = tmp_path_factory.mktemp("dash")
    gate = CrawlGate(folder / "crawls")
    with Proxy(zookeeper.address) as network:
        config = f"""\
{gate.config}
session_timeout = 40s
probe = no
sync_every = off
commit_every = off
[zookeeper:far]
servers = {network.address}
label = Far away
[zookeeper:near]
servers = {zookeeper.address}
"""
        dash = ZkDashProcess(folder, config, environment=gate.environment).start()
        try:
            for name in ("far", "near"):
                dash.wait_state(name, "CONNECTED", 10)
            yield Scene(zookeeper, network, dash, gate)
        finally:
            dash.close()


@pytest.fixture
def scene(life: Scene) -> Iterator[Scene]:
    yield life
    life.back()


@pytest.fixture
def wood(zookeeper: ZooKeeperServer) -> Iterator[Tree]:
    """A test's tree with NUMBER children."""
    root = f"/wood-{uuid.uuid4().hex[:12]}"
    with kazoo_client(zookeeper.address) as client:
        client.create(root, b"")
        tree = Tree(zookeeper, client, root)
        wide(tree, NUMBER, b"x" * 100)
        yield tree
        delete_tree(client, root)


def cut_down(tree: Tree) -> None:
    """Delete the children."""
    for start in range(0, NUMBER, 1000):
        request = tree.client.transaction()
        for index in range(start, min(start + 1000, NUMBER)):
            request.delete(f"{tree.root}/doc-{index:06}")
        request.commit()


def usage_page(scene: Scene, tree: Tree, **query: object) -> Page:
    return Page(scene.dash.get(f"/clusters/far/usage?{urlencode({'path': tree.root} | query)}").text)


def search_page(scene: Scene, query: str) -> Page:
    return Page(scene.dash.get(f"/search?{query}").text)


def ended_search(scene: Scene, query: str) -> Page | None:
    page = search_page(scene, query)
    return page if page.attribute("data-phase")[0] in ("done", "failed", "stopped") else None


def compare_query(left: Tree, right: Tree) -> str:
    return urlencode({"left": f"far:{left.root}", "right": f"near:{right.root}", "acl": 0})


def end_of_comparison(scene: Scene, left: Tree, right: Tree) -> dict[str, Any]:
    answer = scene.dash.get(f"/api/v1/compare?{compare_query(left, right)}")
    end: dict[str, Any] = json.loads(answer.body.splitlines()[-1])["end"]
    return end


@contextlib.contextmanager
def stream(scene: Scene, path: str, /, **query: object) -> Iterator[http.client.HTTPResponse]:
    """Start a request of the API whose response is read as it arrives."""
    link = http.client.HTTPConnection("127.0.0.1", scene.dash.port, timeout=patience_s())
    with contextlib.closing(link):
        link.request("GET", f"/api/v1{path}?{urlencode(query)}")
        with link.getresponse() as answer:
            yield answer


def download(
    scene: Scene, tree: Tree, cluster: str = "far", **query: object
) -> contextlib.AbstractContextManager[http.client.HTTPResponse]:
    """Start an export."""
    return stream(scene, f"/clusters/{cluster}/export", path=tree.root, **query)


def received(scene: Scene, cluster: str) -> int:
    """Return how many packets the server has received in the session that zkdash reads a cluster with."""
    session = scene.dash.cluster(cluster)["session_id"]
    found = re.search(
        rf"recved=(\d+),sent=\d+,sid={session},", scene.server.send_four_letter_word("cons", patience_s())
    )
    assert found is not None
    return int(found[1])


def znodes_of(body: bytes) -> list[str]:
    return [node["path"] for node in json.loads(body)["znodes"]]


# Its subtree is deleted


def test_usage_counts_what_is_deleted_meanwhile(scene: Scene, wood: Tree) -> None:
    scene.gate.close()
    scene.wait_under_way(lambda: usage_page(scene, wood))
    cut_down(wood)
    scene.gate.open()
    usage = scene.dash.api("/clusters/far/usage", path=wood.root)
    assert (usage["end"]["phase"], usage["znodes"] + usage["end"]["gone"]) == ("done", ALL)
    assert usage["end"]["gone"] > 0
    assert f"{usage['end']['gone']:,} deleted during the scan" in usage_page(scene, wood).text


def test_search_counts_znodes_deleted_meanwhile(scene: Scene, wood: Tree) -> None:
    scene.gate.close()
    with stream(scene, "/search", cluster="far", root=wood.root, data="x") as answer:
        assert json.loads(answer.readline())["path"].startswith(wood.root)
        cut_down(wood)
        scene.gate.open()
        end = json.loads(answer.read().splitlines()[-1])["end"]
    (crawled,) = end["clusters"]
    assert (end["phase"], crawled["znodes"] + crawled["gone"]) == ("done", ALL)
    assert crawled["gone"] > 0


def test_comparison_counts_znodes_deleted_meanwhile(scene: Scene, wood: Tree) -> None:
    scene.gate.close()
    page = f"/compare?{compare_query(wood, wood)}"
    scene.wait_under_way(lambda: Page(scene.dash.get(page).text))
    cut_down(wood)
    scene.gate.open()
    end = end_of_comparison(scene, wood, wood)
    assert (end["phase"], end["unreadable"], end["changed"]) == ("done", 0, 0)
    for side in ("left", "right"):
        assert end[side]["znodes"] + end[side]["gone"] == ALL
    assert end["left"]["gone"] > 0
    assert end["same"] + end["added"] == end["right"]["znodes"]


def test_export_is_complete_and_lists_znodes_deleted_meanwhile(scene: Scene, wood: Tree) -> None:
    scene.gate.close()
    with download(scene, wood) as answer:
        begin = answer.read(1000)
        cut_down(wood)
        scene.gate.open()
        body = begin + answer.read()
    gone = json.loads(body)["missing"]["gone"]
    assert gone > 0
    assert len(znodes_of(body)) + gone == ALL


def test_crawls_of_a_deleted_subtree_end_with_a_reason(scene: Scene, wood: Tree) -> None:
    scene.gate.close()
    scene.wait_under_way(lambda: usage_page(scene, wood))
    delete_tree(wood.client, wood.root)
    scene.gate.open()
    found = scene.dash.api("/clusters/far/usage", path=wood.root)
    assert (found["end"]["phase"], found["znodes"] + found["end"]["gone"]) == ("done", ALL)
    end = end_of_comparison(scene, wood, wood)
    assert end["phase"] == "failed"
    assert f"{wood.root} doesn't exist." in (end["left"]["trouble"], end["right"]["trouble"])
    with download(scene, wood) as answer:
        assert answer.status == 404
    wood.client.create(wood.root, b"")


# Its cluster is lost


def test_interrupted_usage_reports_progress_and_resumes_or_restarts(scene: Scene, wood: Tree) -> None:
    def failed() -> Page | None:
        page = usage_page(scene, wood)
        return page if page.attribute("data-phase")[0] == "failed" else None

    scene.gate.close()
    scene.wait_under_way(lambda: usage_page(scene, wood))
    scene.lose()
    page = scene.dash.wait_for(failed, 10, "it to fail")
    assert f"Last znode: {wood.root}/doc-" in page.text
    assert "Resume" in page.text
    assert "As of" in page.text
    scene.back()
    for run in ("on", "again"):
        assert scene.dash.get(f"/clusters/far/usage?{urlencode({'path': wood.root, 'run': run})}").status == 303
        found = scene.dash.api("/clusters/far/usage", path=wood.root)
        assert (found["end"]["phase"], found["znodes"], found["bytes"]) == ("done", ALL, NUMBER * 100)


def test_interrupted_comparison_reports_progress_and_resumes_or_restarts(scene: Scene, wood: Tree, tree: Tree) -> None:
    wide(tree, NUMBER, b"x" * 100)
    for number in range(10):
        tree.client.delete(f"{tree.root}/doc-{number:06}")
    page = f"/compare?{compare_query(wood, tree)}"

    def failed() -> Page | None:
        shown = Page(scene.dash.get(page).text)
        return shown if shown.attribute("data-phase")[0] == "failed" else None

    scene.gate.close()
    scene.dash.wait_for(lambda: "10 removed" in Page(scene.dash.get(page).text).text, 10, "the first differences")
    scene.lose()
    assert "Last znode:" in scene.dash.wait_for(failed, 10, "it to fail").text
    scene.back()
    for run in ("on", "again"):
        assert scene.dash.get(f"{page}&run={run}").status == 303
        end = end_of_comparison(scene, wood, tree)
        assert (end["phase"], end["same"], end["left"]["znodes"]) == ("done", ALL - 10, ALL)
        assert (end["added"], end["removed"], end["changed"]) == (0, 10, 0)


def test_interrupted_search_reports_progress_and_resumes(scene: Scene, wood: Tree) -> None:
    query = urlencode({"cluster": "far", "root": wood.root, "data": "x", "name": "doc-"})
    scene.gate.close()
    scene.dash.wait_for(lambda: "so far" in search_page(scene, query).text, 10, "results")
    scene.lose()
    failed = scene.dash.wait_for(lambda: ended_search(scene, query), 10, "the search to fail")
    assert failed.attribute("data-phase")[0] == "failed"
    assert f"Last znode: {wood.root}/doc-" in failed.text
    scene.back()
    assert scene.dash.get(f"/search?{query}&run=on").status == 303
    done = scene.dash.wait_for(lambda: ended_search(scene, query), 20, "the search to be done")
    assert done.attribute("data-phase")[0] == "done"
    assert f"of {NUMBER:,}" in done.text


async def test_open_search_continues_when_its_cluster_is_back_even_while_it_searches_others(
    scene: Scene, wood: Tree
) -> None:
    scene.gate.close()
    scene.network.refuse()
    await until(lambda: scene.dash.state("far") != "CONNECTED", what="the outage to be noticed")
    search = "/search?" + urlencode({"root": wood.root, "name": "doc-"})
    async with open_page(scene.dash, search) as both, open_page(scene.dash, f"{search}&cluster=far") as far:
        await both.see("run", "Far away is ", 'data-phase="running"')  # SUSPENDED, or LOST if this test is slow
        await far.see("run", "Far away is ", 'data-phase="failed"')
        scene.network.heal()
        await asyncio.to_thread(scene.dash.wait_state, "far", "CONNECTED", 20)
        scene.gate.open()
        await both.see("run", 'data-phase="done"', f'value="{2 * NUMBER}"')
        await far.see("run", 'data-phase="done"', f'value="{NUMBER}"')


@pytest.mark.gate
def test_lost_cluster_truncates_the_export(scene: Scene, wood: Tree) -> None:
    scene.gate.close()
    with download(scene, wood) as answer:
        answer.read(1000)
        scene.lose()
        try:
            rest = answer.read()
        except (http.client.IncompleteRead, ConnectionError) as error:
            rest = getattr(error, "partial", b"")
    assert b'"missing"' not in rest


def test_export_resumes_when_the_cluster_is_back(scene: Scene, wood: Tree) -> None:
    with download(scene, wood, "near", stat=0, acl=0) as answer:
        whole = answer.read().replace(b'"near"', b'"far"', 1)
    scene.gate.close()
    with download(scene, wood, stat=0, acl=0, wait=30) as answer:
        begin = answer.read(1000)
        scene.lose()
        scene.back()
        assert begin + answer.read() == whole


def test_interrupted_command_line_export_reports_progress(scene: Scene, wood: Tree, tmp_path: Path) -> None:
    scene.gate.close()
    target = tmp_path / "export.json"
    part = tmp_path / "export.json.part"
    command = [sys.executable, "-m", "zkdash", "export", f"far:{wood.root}", f"far={scene.network.address}"]
    environment = python_environment(PYTHONPATH=f"{SITE}:{REPO}", **scene.gate.environment)
    running = subprocess.Popen([*command, "-o", str(target)], stderr=subprocess.PIPE, env=environment)
    with running:
        scene.dash.wait_for(lambda: part.exists() and part.stat().st_size > 10_000, 20, "a part of the file")
        scene.lose()
        _, said = running.communicate(timeout=patience_s())
    assert running.returncode == 1
    assert f"the last znode was {wood.root}/doc-".encode() in said
    assert list(tmp_path.iterdir()) == []


# Others crawl the same tree


def test_searches_of_one_cluster_run_one_at_a_time(scene: Scene, wood: Tree) -> None:
    second = urlencode({"cluster": "far", "root": wood.root, "data": "y"})
    scene.gate.close()
    with stream(scene, "/search", cluster="far", root=wood.root, data="x") as first:
        first.readline()
        assert "queued behind another scan of Far away" in search_page(scene, second).text
    scene.gate.open()
    scene.dash.wait_for(lambda: ended_search(scene, second), 30, "the second search")


def test_concurrent_usage_requests_share_one_crawl(scene: Scene, wood: Tree) -> None:
    before = received(scene, "near")
    scene.dash.api("/clusters/near/usage", path=wood.root)
    alone = received(scene, "near") - before
    scene.gate.close()
    before = received(scene, "far")
    with ThreadPoolExecutor() as both:
        answers = [both.submit(scene.dash.api, "/clusters/far/usage", path=wood.root) for _ in range(2)]
        scene.wait_under_way(lambda: usage_page(scene, wood))
        scene.gate.open()
    assert answers[0].result() == answers[1].result()
    # Two separate crawls would need at least twice as much.
    assert received(scene, "far") - before < 2 * alone


def test_simultaneous_crawls_of_a_tree_are_correct(scene: Scene, wood: Tree) -> None:
    def exported() -> bytes:
        with download(scene, wood) as answer:
            return answer.read()

    with ThreadPoolExecutor() as crawls:
        first, other = crawls.submit(exported), crawls.submit(exported)
        compared = crawls.submit(end_of_comparison, scene, wood, wood)
        used = crawls.submit(scene.dash.api, "/clusters/far/usage", path=wood.root)
        assert first.result() == other.result()
        assert len(znodes_of(first.result())) == ALL
        assert (compared.result()["phase"], compared.result()["same"]) == ("done", ALL)
        assert used.result()["znodes"] == ALL
