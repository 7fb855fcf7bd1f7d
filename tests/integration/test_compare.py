"""Comparing subtrees of real servers."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import urlencode

import pytest
from kazoo.security import make_acl, make_digest_acl

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from tests.support.website.html import Page


def compare(dash: ZkDashProcess, tree: Tree, **query: object) -> tuple[dict[str, dict[str, Any]], dict[str, Any]]:
    """Return the differences between /a and /b of a test's tree by path, and the result."""
    sides = {"left": f"prod:{tree.root}/a", "right": f"prod:{tree.root}/b"}
    answer = dash.get("/api/v1/compare?" + urlencode(sides | query, doseq=True))
    assert answer.status == 200, answer.text
    *found, end = (json.loads(line) for line in answer.body.splitlines())
    return {one["path"]: one for one in found}, end["end"]


@pytest.mark.main_way
def test_added_removed_and_changed_znodes_are_found(shared_dash: ZkDashProcess, tree: Tree) -> None:
    for side, value in (("a", b"1\n"), ("b", b"2\n")):
        tree.make(f"/{side}/same", b"x")
        tree.make(f"/{side}/changed", value)
        tree.make(f"/{side}/json", b'{"at": %s, "v": 1}' % value.strip())
    tree.make("/a/gone/below/deep", b"")
    tree.make("/a/gone-too", b"")
    tree.make("/b/<script>", b"")
    tree.make("/b/same/new", b"")
    tree.make("/b/live", b"", ephemeral=True)
    differences, end = compare(shared_dash, tree)
    assert {path: one["what"] for path, one in differences.items()} == {
        "/<script>": "added",
        "/changed": "changed",
        "/gone": "removed",
        "/gone-too": "removed",
        "/json": "changed",
        "/live": "added",
        "/same/new": "added",
    }
    assert differences["/gone"]["below"] == 2
    assert differences["/changed"]["data"]["lines"] == ["@@ -1 +1 @@", "-1", "+2"]
    assert (end["added"], end["removed"], end["changed"], end["same"]) == (3, 4, 2, 2)
    differences, end = compare(shared_dash, tree, fields="at", ignore=["/gone*", "/<*"], ephemerals=0)
    assert set(differences) == {"/changed", "/same/new"}
    assert end["ignored"] == 4


def test_access_lists_are_compared_unless_ignored(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.make("/a/x", b"", acl=[make_acl("world", "anyone", all=True)])
    tree.make("/b/x", b"", acl=[make_acl("world", "anyone", all=True), make_acl("ip", "10.0.0.1", read=True)])
    found, _ = compare(shared_dash, tree)
    assert found["/x"]["acl"]["right"][1] == "Clients from 10.0.0.1 can read."
    assert compare(shared_dash, tree, acl=0)[0] == {}


@pytest.mark.main_way
def test_unreadable_znodes_are_unknown_and_not_removed(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.client.add_auth("digest", "ada:right")
    for side in "ab":
        tree.make(f"/{side}/x/below", b"same")
    tree.client.set_acls(f"{tree.root}/b/x", [make_digest_acl("ada", "right", all=True)])
    found, end = compare(shared_dash, tree)
    assert (list(found), found["/x"]["what"], found["/x"]["sides"]) == (["/x"], "unreadable", ["right"])
    assert (end["unreadable"], end["removed"]) == (1, 0)


def test_deep_and_hostile_trees_are_compared_and_shown_as_text(shared_dash: ZkDashProcess, tree: Tree) -> None:
    path = "/<b>" + "".join(f"/d{level}" for level in range(200))
    tree.make(f"/a{path}", b"<script>1</script>")
    tree.make(f"/b{path}", b"<script>2</script>")
    assert list(compare(shared_dash, tree)[0]) == [path]
    query = urlencode({"left": f"prod:{tree.root}/a", "right": f"prod:{tree.root}/b"})
    page = Page(shared_dash.get(f"/compare?{query}").text)
    assert ("script", {}) not in page.tags
    assert "<script>2</script>" in page.text


def test_missing_side_of_a_comparison_is_reported(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.make("/a", b"")
    _, end = compare(shared_dash, tree)
    assert (end["phase"], end["right"]["trouble"]) == ("failed", f"{tree.root}/b doesn't exist.")


def test_relative_pattern_is_understood_and_one_that_ignores_nothing_is_named(
    shared_dash: ZkDashProcess, tree: Tree
) -> None:
    tree.make("/a/long", b"1")
    tree.make("/b/long", b"2")
    query = {"left": f"prod:{tree.root}/a", "right": f"prod:{tree.root}/b", "ignore": "long\n/a/long"}

    differences, end = compare(shared_dash, tree, ignore=query["ignore"])
    page = Page(shared_dash.get(f"/compare?{urlencode(query)}").text).line

    assert (differences, end["ignored"]) == ({}, 1)
    assert "Nothing was ignored for /a/long. " in page
