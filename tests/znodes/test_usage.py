"""Data size by subtree: correct totals, limits, and the treemap's layout."""

from __future__ import annotations

import random
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import Any
from unittest.mock import Mock

import pytest

from zkdash.znodes import usage
from zkdash.znodes.treemap import squarify
from zkdash.znodes.usage import Ranking, Usage, UsageJob
from zkdash.zookeeper import paths
from zkdash.zookeeper.frontier import GET_CHILDREN, Frontier, ReadBatch, split_batches
from zkdash.zookeeper.protocol import INT, RESULT_HEADER, STAT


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


def make_random_tree(randomness: random.Random, root: str) -> dict[str, tuple[int, bool]]:
    """Return the size of each znode, and whether it's ephemeral. A few are large, and may be leaves or far down."""
    tree = {root: (3, False)}

    def add(path: str, depth: int) -> None:
        child_count = randomness.choice([0, 0, 1, 1, 2, 30 if randomness.random() < 0.1 else 1]) if depth < 4 else 0
        size = randomness.randrange(10**6 if randomness.random() < 0.02 else 10)
        tree[path] = size, not child_count and randomness.random() < 0.5
        for number in range(child_count):
            add(f"{path}/n{number}", depth + 1)

    for number in range(300):
        add(paths.join(root, f"n{number}"), 1)
    return tree


def crawl_in_memory(frontier: Frontier, tree: dict[str, tuple[int, bool]], randomness: random.Random) -> Iterator[Any]:
    """Yield replies like a crawl, which has two sets of reads under way, and may only get a part of each."""
    names_by_parent = defaultdict(list)
    for path in tree:
        names_by_parent[paths.parent(path)].append(paths.last_name(path).encode())

    def answer(opcode: int, path: str) -> bytes:
        names = names_by_parent[path]
        if opcode == GET_CHILDREN:
            return RESULT_HEADER.pack(opcode, 0, 0, len(names)) + b"".join(INT.pack(len(name)) + name for name in names)
        size, is_ephemeral = tree[path]
        return RESULT_HEADER.pack(opcode, 0, 0, 0) + STAT.pack(0, 0, 0, 0, 0, 0, 0, is_ephemeral, size, len(names), 0)

    current: list[ReadBatch] = []
    while current := current or frontier.take(10):
        following = frontier.take(10)
        answered, unanswered = split_batches(current, randomness.randint(1, 15))
        results = [
            answer(batch.opcode, (batch.siblings.server_prefix + name).decode())
            for batch in answered
            for name in batch.names
        ]
        yield frontier.process_results(answered, results)
        frontier.put_back(unanswered)
        current = following


@pytest.mark.gate
@pytest.mark.parametrize(("seed", "root"), [(1, "/"), (2, "/r"), (3, "/r/s")])
async def test_largest_of_very_many_children_equal_a_plain_sum(
    monkeypatch: pytest.MonkeyPatch, seed: int, root: str
) -> None:
    monkeypatch.setattr(usage, "NEW_TOTALS_PER_CLEANUP", 10)
    monkeypatch.setattr(usage, "MAX_LISTED_CHILDREN", 5)
    randomness = random.Random(seed)
    tree = make_random_tree(randomness, root)
    job = UsageJob(Mock(), root)
    (crawl,) = job.parts
    crawl.frontier = Frontier(root, root, data=True)

    for reply in crawl_in_memory(crawl.frontier, tree, randomness):
        await job.process_batch(crawl, reply)
        assert job.usage._count_totals() < 100

    sums: dict[str, Counter[str]] = defaultdict(Counter)
    for path, (size, is_ephemeral) in tree.items():
        if path != root:
            sums[PurePosixPath(path).relative_to(root).parts[0]].update(bytes=size, znodes=1, ephemerals=+is_ephemeral)
    assert job.usage.child_count == len(sums)
    for unit in usage.UNITS:
        largest = sorted(sums.items(), key=lambda child: (-child[1][unit], child[0]))[:5]
        assert [
            (child.name, {"bytes": child.bytes, "znodes": child.znodes, "ephemerals": child.ephemerals})
            for child in job.usage.find_largest_children(unit)
        ] == largest

    ephemerals = Counter(paths.parent(path) for path, (_, is_ephemeral) in tree.items() if is_ephemeral)
    ranking = sorted(ephemerals.items(), key=lambda parent: (-parent[1], parent[0]))[: usage.RANKING_SIZE]
    assert job.usage.rank_parents_by_ephemerals() == [(count, parent) for parent, count in ranking]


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
