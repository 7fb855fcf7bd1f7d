"""Which paths ZooKeeper accepts: the bounds of each refused range."""

from __future__ import annotations

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import BadArgumentsError

from tests.support.servers.trees import Tree
from zkdash.config.values import path_error
from zkdash.zookeeper import InvalidPath
from zkdash.zookeeper.paths import check

EDGES = (
    (0x01, 0x1F), (0x20, 0x7E), (0x7F, 0x9F), (0xA0, 0xD7FF), (0xE000, 0xF8FF), (0xF900, 0xFFEF), (0xFFF0, 0xFFFF),
    (0x10000, 0x10FFFF),
)  # fmt: skip
"""The first and the last character of each range that ZooKeeper either accepts or refuses as a whole."""


@pytest.mark.gate
def test_a_real_server_accepts_the_same_characters(tree: Tree, root_client: KazooClient) -> None:
    for code in (code for edges in EDGES for code in edges):
        path = f"{tree.root}/a{chr(code)}b"
        try:
            root_client.create(path)
            accepted = True
        except BadArgumentsError:
            accepted = False
        assert (path_error(path) == "") is accepted, f"U+{code:04X}"


@pytest.mark.parametrize("code", [0x00, 0x1F, 0xD800, 0xFFFF, 0x1F600])
def test_a_character_that_zookeeper_refuses_is_named(code: int) -> None:
    with pytest.raises(InvalidPath, match=rf"allow the character U\+{code:04X} in a path"):
        check(f"/a{chr(code)}b")


@pytest.mark.parametrize(
    ("path", "why"),
    [
        ("a", "must start with /"),
        ("", "must start with /"),
        ("//a", "can't contain // or end with /"),
        ("/a/", "can't contain // or end with /"),
        ("/a//b", "can't contain // or end with /"),
        ("/a/./b", r"can't contain \. or \.\."),
        ("/..", r"can't contain \. or \.\."),
    ],
)
def test_invalid_path_is_rejected_with_the_reason(path: str, why: str) -> None:
    with pytest.raises(InvalidPath, match=why):
        check(path)


@pytest.mark.parametrize("path", ["/", "/a", "/a/b.c", "/...", "/.a"])
def test_valid_path_is_accepted(path: str) -> None:
    assert check(path) == path
