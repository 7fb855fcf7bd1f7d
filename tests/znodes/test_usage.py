"""Data size by subtree: correct totals, limits, and the treemap's layout."""

from __future__ import annotations

import pytest

from zkdash.znodes import usage
from zkdash.znodes.treemap import squarify
from zkdash.znodes.usage import Ranking, Usage


def seen(root: str = "/") -> Usage:
    usage = Usage(root)
    for path, size, children, ephemeral in [
        ("", 1, 3, False),
        ("/a", 10, 1, False),
        ("/a/x", 100, 0, True),
        ("/b", 50, 0, False),
        ("/c<>", 0, 2, False),
        ("/c<>/1", 5, 0, True),
        ("/c<>/2", 5, 0, True),
    ]:
        usage.add_znode(root.rstrip("/") + path or "/", size, children, ephemeral)
    return usage


@pytest.mark.parametrize("root", ["/", "/r", "/r/s"])
def test_children_add_up_to_the_whole(root: str) -> None:
    usage = seen(root)
    shown = usage.find_largest_children()
    assert [(one.name, one.znodes, one.bytes, one.ephemerals) for one in shown] == [
        ("a", 2, 110, 1),
        ("b", 1, 50, 0),
        ("c<>", 3, 10, 2),
    ]
    assert (usage.total.znodes, usage.total.bytes, usage.total.ephemerals) == (7, 171, 3)
    rest = usage.sum_other_children(shown)
    assert (rest.znodes, rest.bytes, rest.ephemerals) == (0, 0, 0)
    assert [one.name for one in usage.find_largest_children("znodes")] == ["c<>", "a", "b"]
    assert usage.rank_parents_by_ephemerals()[0] == (2, root.rstrip("/") + "/c<>")
    assert [one.has_children for one in shown] == [True, False, True]


def test_a_znode_with_very_many_children_keeps_the_large_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(usage, "MAX_TRACKED_CHILDREN", 10)
    totals = Usage("/")
    totals.add_znode("/", 0, 1000, False)
    for number in range(1000):
        totals.add_znode(f"/n{number}", 5000 if number == 3 else number % 7, 0, True)
    assert totals.find_largest_children()[0].name == "n3"
    assert len(totals.find_largest_children()) <= 10
    assert totals.child_count == 1000
    rest = totals.sum_other_children(totals.find_largest_children())
    assert rest.znodes + sum(one.znodes for one in totals.find_largest_children()) == 1000
    assert rest.bytes + sum(one.bytes for one in totals.find_largest_children()) == totals.total.bytes


def test_largest_values_are_kept_in_order() -> None:
    top = Ranking(3)
    for number, path in [(1, "/a"), (9, "/b"), (5, "/c"), (5, "/d"), (2, "/e")]:
        top.add(number, path)
    assert top.list_largest_first() == [(9, "/b"), (5, "/c"), (5, "/d")]


@pytest.mark.parametrize("numbers", [[1], [5, 3, 2, 1, 1], [1000, 1], [1] * 60, [10, 0, 0], [7, 5, 3, 3, 2, 1, 0]])
def test_a_treemap_fills_its_frame_in_proportion(numbers: list[float]) -> None:
    boxes = squarify(numbers, 100, 30)
    total = sum(numbers)
    assert len(boxes) == sum(number > 0 for number in numbers)
    for box in boxes:
        assert box.width * box.height == pytest.approx(3000 * numbers[box.index] / total)
        assert -1e-6 <= box.x <= box.x + box.width <= 100 + 1e-6
        assert -1e-6 <= box.y <= box.y + box.height <= 30 + 1e-6


def test_treemap_without_values_is_empty() -> None:
    assert squarify([], 10, 10) == []
    assert squarify([0], 10, 10) == []
