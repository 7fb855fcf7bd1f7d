"""Pages of children and the tree, including missing, unreadable and deleted znodes."""

from __future__ import annotations

import html
import re

import pytest
from kazoo.client import KazooClient

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.stopwatch import Stopwatch
from tests.support.website.znode_pages import ROOT, links, page, shown_path, value

# Children and tree


@pytest.mark.main_way
def test_children_are_paged_through_by_name(zkdash: ZkDashProcess) -> None:
    seen: list[str] = []
    href = "/clusters/up/znodes/many?tab=children"
    for shown in ("1–200 of 450", "201–400 of 450", "401–450 of 450"):
        answer = zkdash.get(href)
        assert shown in answer.text
        section = answer.text.partition('<tbody class="children')[2]
        seen += re.findall(r"/znodes/many/(n\d+)\"", section)
        href = next((link for link in links(answer, "tab=children&after=") if link.endswith(seen[-1])), "")
    assert seen == [f"n{number:03}" for number in range(450)]
    assert not href


def test_children_are_filtered_by_prefix(zkdash: ZkDashProcess) -> None:
    text = page(zkdash, "/many", query="?tab=children&prefix=n12").text
    assert "1–10 of 10 matching<span data-not-shared>, 450 total" in text
    assert "n129</a>" in text


@pytest.mark.main_way
def test_tree_is_expanded_to_the_shown_znode(zkdash: ZkDashProcess) -> None:
    text = page(zkdash, "/many/n250").text
    rows = re.findall(
        r'role="treeitem" aria-level="(\d+)" aria-setsize="(\d+)" aria-posinset="(\d+)" aria-selected="(\w+)"'
        r'( aria-expanded="\w+")?.*?<a class="tree__link"[^>]*>([^<]*)</a>',
        text,
    )
    assert rows[0] == ("1", "1", "1", "false", ' aria-expanded="true"', "/")
    assert ("2", "6", "5", "false", "", "hostile") not in rows
    assert [row for row in rows if row[3] == "true"] == [("3", "450", "251", "true", "", "n250")]
    assert [row[5] for row in rows if row[0] == "3"] == [f"n{number:03}" for number in range(200, 400)]
    assert "Show previous 200 of 450" in text
    assert "Show next 50 of 450" in text


def test_tree_level_ends_with_a_row_for_more_children(zkdash: ZkDashProcess) -> None:
    answer = page(zkdash, "/many", query="?tree=more", HX_Request="true")
    assert answer.text.count('role="treeitem"') == 201
    assert "<html" not in answer.text
    (more,) = re.findall(r'hx-get="([^"]*tree=more[^"]*)"', answer.text)
    following = zkdash.get(html.unescape(more), HX_Request="true").text
    assert 'aria-posinset="201"' in following
    assert "Show next 50 of 450" in following
    assert "before" not in following


def test_tree_errors_are_shown_as_rows(zkdash: ZkDashProcess) -> None:
    for path, status, says in (("/acl/closed", 403, "No read permission"), ("/nope", 404, "Znode not found")):
        text = page(zkdash, path, status, "?tree=more", HX_Request="true").text
        assert text.strip().startswith('<li role="treeitem"')
        assert says in text


def test_znode_below_a_forbidden_one_is_shown(zkdash: ZkDashProcess) -> None:
    answer = page(zkdash, "/acl/hidden/child")
    assert value(answer) == "inner"
    assert "No permission to list other children" in answer.text


def test_tree_of_a_deep_znode_shows_the_nearest_levels_above_it(zkdash: ZkDashProcess) -> None:
    path = "/deep/" + "/".join(f"l{level}" for level in range(40))
    answer = page(zkdash, path)
    assert shown_path(answer) == path
    assert answer.text.count('aria-expanded="true"') == 20
    way = answer.text.partition('class="way__list')[2].partition("</ol>")[0]
    assert [name for name in ("l0", "l1", "l2", "l33", "l34", "l38", "l39") if f">{name}<" in way] == [
        "l0",
        "l34",
        "l38",
        "l39",
    ]
    assert "33 more levels" in way


def test_htmx_receives_only_the_znode_and_the_title(zkdash: ZkDashProcess) -> None:
    answer = page(zkdash, "/data/json", HX_Request="true", HX_Target="div#node")
    assert "<html" not in answer.text
    assert 'role="tree"' not in answer.text
    assert 'data-title="/data/json · up"' in answer.text
    assert shown_path(answer) == "/data/json"


# Errors


def test_missing_znode_links_to_the_nearest_existing_ancestor(zkdash: ZkDashProcess) -> None:
    answer = page(zkdash, "/data/nope/<b>/further", 404)
    assert "/data/nope/&lt;b&gt;/further doesn&#39;t exist" in answer.text
    assert "/clusters/up/znodes/data" in links(answer)
    assert "/clusters/up/znodes/" in links(page(zkdash, "/nope", 404))


def test_a_missing_znode_is_a_fragment_for_htmx(zkdash: ZkDashProcess) -> None:
    answer = page(zkdash, "/nope", 404, HX_Request="true", HX_Target="div#node")
    assert "<html" not in answer.text
    assert "Znode not found" in answer.text


def test_a_znode_that_was_just_deleted_is_missing(zkdash: ZkDashProcess, client: KazooClient) -> None:
    client.create(f"{ROOT}/brief", b"")
    page(zkdash, "/brief")
    client.delete(f"{ROOT}/brief")
    page(zkdash, "/brief", 404)


def test_missing_configured_path_is_reported(zkdash: ZkDashProcess) -> None:
    answer = zkdash.get("/clusters/wrong/znodes/")
    assert answer.status == 404
    assert "/nope, doesn&#39;t exist" in answer.text
    assert zkdash.get("/clusters/wrong/znodes/a/b").status == 404


def test_unreadable_znode_is_403_with_a_link_to_its_parent(zkdash: ZkDashProcess) -> None:
    answer = page(zkdash, "/acl/closed", 403)
    assert "ACL" in answer.text
    assert "/clusters/up/znodes/acl" in links(answer)


def test_lost_cluster_returns_503_quickly_with_time_of_loss(zkdash: ZkDashProcess) -> None:
    zkdash.wait_cause("gone", "never-connected", 30)
    took_s = []
    for _ in range(3):  # because the machine may pause during one of them
        watch = Stopwatch(zkdash.pid)
        answer = zkdash.get("/clusters/gone/znodes/a")
        took_s.append(watch.seconds)
    assert min(took_s) < 2
    assert answer.status == 503
    assert "Never connected to gone" in answer.text
    assert re.search(r'since <time datetime="20', answer.text)


def test_unknown_cluster_is_404(zkdash: ZkDashProcess) -> None:
    answer = zkdash.get("/clusters/%3Cb%3E/znodes/a")
    assert answer.status == 404
    assert "Cluster “&lt;b&gt;” not found." in answer.text


def test_next_page_includes_changes_since_the_previous_one(zkdash: ZkDashProcess, client: KazooClient) -> None:
    href = "/clusters/up/znodes/many?tab=children&after=n199"
    assert "201–400 of 450" in zkdash.get(href).text
    client.create(f"{ROOT}/many/n100b", b"")
    try:
        assert "202–401 of 451" in zkdash.get(href).text
    finally:
        client.delete(f"{ROOT}/many/n100b")
    assert "201–400 of 450" in zkdash.get(href).text


def test_pages_list_numbers_by_value_and_the_api_by_code_point(zkdash: ZkDashProcess, client: KazooClient) -> None:
    for number in range(11):
        client.create(f"{ROOT}/partitions/{number}", makepath=True)

    tree, _, table = page(zkdash, "/partitions", query="?tab=children").text.partition('<tbody class="children')

    for part in (tree, table):
        assert list(dict.fromkeys(re.findall(r'/znodes/partitions/(\d+)"', part))) == [str(each) for each in range(11)]
    children = zkdash.api("/clusters/up/znodes?path=/partitions")["children"]
    assert [child["name"] for child in children][:4] == ["0", "1", "10", "2"]
