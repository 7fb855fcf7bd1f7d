"""Missing, forbidden or just deleted znodes, and unavailable clusters: clear errors without delay."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from kazoo.security import make_digest_acl

from tests.support.deadlines import IMPATIENT
from tests.support.network.faults import Proxy
from tests.support.network.http import Answer
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from tests.support.stopwatch import Stopwatch, assert_faster
from tests.support.website.html import Page

MakeProcess = Callable[..., ZkDashProcess]


def problem(answer: Answer, status: int) -> dict[str, object]:
    """Return the problem document (RFC 9457) of a response, and check it."""
    assert (answer.status, answer.headers["content-type"].split(";")[0]) == (status, "application/problem+json")
    document: dict[str, object] = answer.json()
    assert document["status"] == status
    return document


def test_missing_znode_is_404_with_a_link_to_its_parent(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.make("/a/b")
    answer = shared_dash.get(f"/clusters/prod/znodes{tree.root}/a/b/c/d")
    assert answer.status == 404
    links = Page(answer.text).links
    assert f"/clusters/prod/znodes{tree.root}/a/b" in links  # the nearest existing one
    search = links.index("/search?name=d&cluster=prod&run=again")
    links[search] = shared_dash.get(links[search]).headers["location"]  # starting a search leads to its results
    assert all(shared_dash.get(link).status == 200 for link in links if not link.startswith("http"))
    problem(shared_dash.get(f"/api/v1/clusters/prod/znodes?path={tree.root}/a/b/c/d"), 404)


def test_deleted_znode_is_404_with_a_link_to_its_parent(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.make("/a/b")
    assert shared_dash.get(f"/clusters/prod/znodes{tree.root}/a/b").status == 200
    tree.client.delete(f"{tree.root}/a/b")
    answer = shared_dash.get(f"/clusters/prod/znodes{tree.root}/a/b")
    assert answer.status == 404
    assert f"/clusters/prod/znodes{tree.root}/a" in Page(answer.text).links


def test_a_forbidden_znode_is_403(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.client.add_auth("digest", "ada:right")  # so that it can be removed again
    tree.make("/secret", b"for ada alone", acl=[make_digest_acl("ada", "right", all=True)])
    answer = shared_dash.get(f"/clusters/prod/znodes{tree.root}/secret")
    assert answer.status == 403
    assert "for ada alone" not in answer.text
    assert [link for link in Page(answer.text).links if link.startswith("/clusters/prod")]
    problem(shared_dash.get(f"/api/v1/clusters/prod/znodes?path={tree.root}/secret"), 403)


def test_forbidden_znode_can_be_read_with_the_right_credentials(tree: Tree, zkdash: MakeProcess) -> None:
    tree.client.add_auth("digest", "ada:right")  # so that it can be removed again
    tree.make("/private", b"for ada", acl=[make_digest_acl("ada", "right", all=True)])
    section = f"[zookeeper:prod]\nz_path = zookeeper://{tree.address}\nauth = ada:right\n"
    process = zkdash(config=section).start()
    process.wait_state("prod", "CONNECTED", 10)
    assert process.api("/clusters/prod/znodes", path="/private")["data"] == "for ada"
    assert "ada:right" not in process.log


def test_a_cluster_that_does_not_exist_is_404(shared_dash: ZkDashProcess) -> None:
    assert "/" in Page(shared_dash.get("/clusters/nobody").text).links
    assert shared_dash.get("/clusters/nobody").status == 404
    problem(shared_dash.get("/api/v1/clusters/nobody"), 404)
    problem(shared_dash.get("/api/v1/events/999999"), 404)
    problem(shared_dash.get("/api/v1/nothing"), 404)


def test_missing_configured_path_is_reported_and_not_created(tree: Tree, zkdash: MakeProcess) -> None:
    process = zkdash(f"prod={tree.address}/not/made").start()
    process.wait_state("prod", "CONNECTED", 10)
    assert process.get("/clusters/prod/znodes/").status == 404
    assert tree.client.get_children(tree.root) == []


@pytest.mark.realtime
def test_lost_or_silent_cluster_returns_503_within_two_seconds(link: Proxy, zkdash: MakeProcess) -> None:
    config = "[zookeeper]\nsession_timeout = 8s\n"  # enough time for a request in each state
    process = zkdash(f"prod={link.address}", config=config, environment=IMPATIENT).start()
    process.wait_state("prod", "CONNECTED", 10)
    # The silence is noticed some time after the last answer, which should therefore be recent.
    process.wait_for(lambda: process.get("/api/v1/clusters/prod/znodes?path=/").status == 200, 0, "an answer")
    link.black_hole()
    for state in ("CONNECTED", "SUSPENDED", "LOST"):  # the silence isn't noticed at first
        process.wait_state("prod", state, 15)
        watch = Stopwatch(process.pid)
        answer = process.get("/api/v1/clusters/prod/znodes?path=/")
        assert_faster(watch.seconds, 2.5)
        document = problem(answer, 503)
        assert document["cluster"] == "prod"
        assert document["state"] == state
        assert document["since"]
        assert answer.headers["retry-after"]
    assert process.get("/clusters/prod").status == 200
    page = process.get("/clusters/prod/znodes/")
    assert page.status == 503
    assert "prod is unreachable" in Page(page.text).text.lower()
