"""Filtering and sorting children, their details, quotas, and completion of paths."""

from __future__ import annotations

import html
import re

import pytest
from kazoo.client import KazooClient

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.website.znode_pages import ROOT, links, page
from zkdash.zookeeper.admin.stats import find_zookeeper_version

NAMES = re.compile(r'<th scope="row"[^>]*><a[^>]*>([^<]*)</a>')


@pytest.fixture(scope="module", autouse=True)
def sorted_tree(client: KazooClient) -> None:
    client.create(f"{ROOT}/sort", b"")
    for name, size in (("b", 30), ("a", 20), ("c", 10), ("d", 20)):
        client.create(f"{ROOT}/sort/{name}", b"x" * size)
    client.create(f"{ROOT}/sort/a/inner", b"")


@pytest.fixture
def has_stats(zookeeper: ZooKeeperServer) -> None:
    if find_zookeeper_version(zookeeper.send_four_letter_word("srvr")) < (3, 6, 0):
        pytest.skip("nothing is read of each child before 3.6")


def names(zkdash: ZkDashProcess, path: str, query: str) -> list[str]:
    return NAMES.findall(page(zkdash, path, query=f"?tab=children&{query}").text)


@pytest.mark.parametrize(
    ("sort", "expected"),
    [
        ("name", "abcd"),
        ("-name", "dcba"),
        ("size", "cadb"),
        ("-size", "badc"),
        ("-children", "abcd"),
    ],
)
def test_url_selects_the_order_of_children(zkdash: ZkDashProcess, sort: str, expected: str) -> None:
    assert "".join(names(zkdash, "/sort", f"sort={sort}")) == expected


@pytest.mark.parametrize(("sort", "field"), [("created", "ctime"), ("modified", "mtime")])
def test_children_are_sorted_by_time(zkdash: ZkDashProcess, client: KazooClient, sort: str, field: str) -> None:
    times = {name: getattr(client.get(f"{ROOT}/sort/{name}")[1], field) for name in "abcd"}
    assert names(zkdash, "/sort", f"sort={sort}") == sorted("abcd", key=times.__getitem__)
    assert names(zkdash, "/sort", f"sort=-{sort}") == sorted("abcd", key=times.__getitem__, reverse=True)


@pytest.mark.parametrize(
    ("query", "found"),
    [
        ("filter=12", [f"n{number:03}" for number in range(450) if "12" in f"{number:03}"]),
        ("filter=n44%3F&match=glob", [f"n44{digit}" for digit in range(10)]),
        ("filter=44[13]%24&match=regex", ["n441", "n443"]),
        ("filter=n44&match=prefix&sort=-name", [f"n44{digit}" for digit in reversed(range(10))]),
    ],
)
def test_children_are_filtered_by_the_server(zkdash: ZkDashProcess, query: str, found: list[str]) -> None:
    assert names(zkdash, "/many", query) == found


def test_a_filtered_and_sorted_list_has_pages(zkdash: ZkDashProcess) -> None:
    seen: list[str] = []
    href = "/clusters/up/znodes/many?tab=children&filter=n&sort=-name"
    for shown in ("1–200 of 450", "201–400 of 450", "401–450 of 450"):
        answer = zkdash.get(href)
        assert shown in answer.text
        seen += NAMES.findall(answer.text)
        href = next((link for link in links(answer, "skip=") if link.endswith(f"skip={len(seen)}")), "")
    assert seen == [f"n{number:03}" for number in reversed(range(450))]


def test_invalid_expression_is_explained(zkdash: ZkDashProcess) -> None:
    assert "Invalid regular expression" in page(zkdash, "/many", query="?tab=children&filter=(&match=regex").text
    assert "Backreferences" in page(zkdash, "/many", query="?tab=children&filter=(a)%5C1&match=regex").text


@pytest.mark.parametrize("query", ["sort=colour", "match=fuzzy", "skip=-1"])
def test_invalid_sort_order_is_rejected(zkdash: ZkDashProcess, query: str) -> None:
    page(zkdash, "/many", 400, f"?tab=children&{query}")


def test_tree_shows_the_type_of_each_znode(zkdash: ZkDashProcess, has_stats: None) -> None:
    text = page(zkdash, "/").text
    assert re.search(r'aria-description="ephemeral, 0 children">.*>ephemeral</a>', text)
    assert re.search(r'aria-expanded="false" aria-description="450 children">.*>many</a>', text)


def test_stats_are_shown_for_children_with_large_data(
    zkdash: ZkDashProcess, client: KazooClient, has_stats: None
) -> None:
    client.create(f"{ROOT}/large", b"")
    for number in range(40):
        client.create(f"{ROOT}/large/n{number:02}", b"x" * 200_000)
    # A page waits only briefly for stats, so a busy machine may need several requests.
    zkdash.wait_for(
        lambda: page(zkdash, "/large", query="?tab=children").text.count("200,000 B") == 40, 10, "all stats"
    )
    client.delete(f"{ROOT}/large", recursive=True)


def test_typed_path_is_completed(zkdash: ZkDashProcess) -> None:
    def completions(path: str) -> list[str]:
        answer = zkdash.get(f"/clusters/up/znodes?complete=1&path={path}", HX_Request="true")
        assert answer.status == 200
        return [html.unescape(value) for value in re.findall(r'value="([^"]*)"', answer.text)]

    assert completions("/many/n44") == [f"/many/n44{digit}" for digit in range(10)]
    assert completions("/so") == ["/sort"]
    assert len(completions("/many/")) == 20
    for nothing in ("/nope/x", "/acl/hidden/", "/../x", ""):
        assert completions(nothing) in ([], completions("/"))


def test_invisible_quota_is_shown_as_unknown(zkdash: ZkDashProcess) -> None:
    assert "Unknown: zkdash is limited to" in page(zkdash, "/many", query="?tab=stat").text


def test_quota_shows_its_usage(shared_dash: ZkDashProcess, root_client: KazooClient) -> None:
    root_client.ensure_path(f"/zookeeper/quota{ROOT}")
    root_client.create(f"/zookeeper/quota{ROOT}/zookeeper_limits", b"count=200000,bytes=-1")
    root_client.create(f"/zookeeper/quota{ROOT}/zookeeper_stats", b"count=1000,bytes=5")
    try:
        text = shared_dash.get(f"/clusters/prod/znodes{ROOT}/many?tab=stat").text
        progress = re.search(r"([\d,]+) of 200,000 znodes.*? ([\d,]+)%", text)
        assert progress
        count, _ = root_client.get(f"/zookeeper/quota{ROOT}/zookeeper_stats")  # the server's own count
        used = int(re.findall(rb"count=(\d+)", count)[0])
        assert (progress[1], progress[2]) == (f"{used:,}", f"{used * 100 // 200_000}")
    finally:
        root_client.delete(f"/zookeeper/quota{ROOT}", recursive=True)


def test_quota_does_not_reveal_the_length_of_masked_values(
    shared_dash: ZkDashProcess, root_client: KazooClient
) -> None:
    root_client.ensure_path(f"/zookeeper/quota{ROOT}")
    root_client.create(f"/zookeeper/quota{ROOT}/zookeeper_limits", b"count=-1,bytes=100000000")
    root_client.create(f"/zookeeper/quota{ROOT}/zookeeper_stats", b"count=1000,bytes=5003")
    try:
        text = shared_dash.get(f"/clusters/prod/znodes{ROOT}/many?tab=stat").text
        found = re.search(r"at least ([\d,]+) of 100,000,000 bytes", text)
        assert found
        assert int(found[1].replace(",", "")) % 1024 == 0
    finally:
        root_client.delete(f"/zookeeper/quota{ROOT}", recursive=True)
