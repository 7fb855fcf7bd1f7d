"""Recorded changes on both engines."""

from __future__ import annotations

import random
from dataclasses import replace
from types import SimpleNamespace

import pytest
from kazoo.protocol.states import ZnodeStat

from zkdash.common.storable import fit_key
from zkdash.features.recorder import queries, subtree
from zkdash.features.recorder.changes import (
    Change,
    Operation,
    change_from_row,
    change_to_row,
    rows_to_known_znodes,
    value_to_columns,
)
from zkdash.store import Store

LONG_PATH = "/a/" + random.Random(1).randbytes(6_000).hex()


def change(path: str, operation: Operation, zxid: int | None, value: bytes | None = b"", at: int = 5) -> Change:
    made = Change("prod", path, operation, at, zxid=zxid, session=0xF000_0000_0000_0001, client="10.0.0.7:1")
    return made if operation is Operation.DELETE else replace(made, **value_to_columns(value))


async def test_changes_are_found_by_subtree_and_recorded_once(store: Store) -> None:
    made = [change("/a", Operation.SET, 1, b"1"), change("/a/b", Operation.CREATE, 2), change("/A/c", Operation.SET, 3)]
    made += [change("/a", Operation.SET, 4, b"\0\xff", 9), change("/a/b", Operation.DELETE, None, at=9)]
    for _ in range(2):  # as if another replica recorded the same
        async with store.begin() as connection:
            await queries.insert_changes(connection, [change_to_row(one) for one in made])
    async with store.connect() as connection:
        stored = [change_from_row(row) for row in await queries.find_changes(connection, "prod", path="/a", limit=9)]
        before = await queries.find_previous_by_id(connection, [one.id for one in stored])
        then = await queries.find_last_changes(connection, "prod", root="/a", at=8)
        known = await queries.find_existing_znodes(connection, "prod", "/")
        size = await queries.estimate_total_bytes(connection)
    assert [(one.path, str(one.operation)) for one in stored] == [
        ("/a/b", "delete"), ("/a", "set"), ("/a/b", "create"), ("/a", "set"),
    ]  # fmt: skip
    assert (stored[1].value, stored[1].session) == (b"\0\xff", 0xF000_0000_0000_0001)
    assert before[stored[1].id]["value"] == b"1"
    assert [(row["path"], row["operation"]) for row in then] == [("/a", "set"), ("/a/b", "create")]
    assert {row["path"] for row in known} == {"/a", "/A/c"}
    assert size == 5 * queries.ROW_BYTES + 3


@pytest.mark.gate
async def test_only_paths_that_the_index_refuses_are_shortened(store: Store) -> None:
    all_paths = ["/a", LONG_PATH, LONG_PATH + "2", "/a/" + "x" * 6_000, "/b"]
    made = [change(path, Operation.CREATE, 1) for path in all_paths] + [change(LONG_PATH, Operation.DELETE, None)]
    async with store.begin() as connection:
        await queries.insert_changes(connection, [change_to_row(one) for one in made])
        stored = await queries.find_changes(connection, "prod")
        own = await queries.find_changes(connection, "prod", path=LONG_PATH, excludes_descendants=True)

    if connection.dialect.name == "postgresql":
        all_paths[1:3] = map(fit_key, all_paths[1:3])
    assert [row["path"] for row in reversed(stored)][:5] == all_paths
    assert [row["operation"] for row in own] == ["delete", "create"]


async def test_znode_with_a_shortened_path_is_recognised_after_a_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    async def crawl(*_arguments, **_options):
        stat = ZnodeStat(1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1)
        yield SimpleNamespace(paths=[LONG_PATH], data=[b""], stats=[stat], failed=[], progress=SimpleNamespace(total=1))

    async def save(changes):
        assert changes == []

    monkeypatch.setattr(subtree, "crawl", crawl)
    row = change_to_row(replace(change(fit_key(LONG_PATH), Operation.CREATE, 1), version=0))
    known = rows_to_known_znodes([row])

    result = await subtree.record_differences(
        SimpleNamespace(name="prod"), "/a", known_znodes=known, newest_recorded_zxid=1, gap_start=2, now=int, save=save
    )

    assert result.missing_paths == set()
    assert list(known) == [LONG_PATH]


async def test_pruning_moves_the_start_of_the_recording(store: Store) -> None:
    async with store.begin() as connection:
        await queries.open_gap(connection, "prod", "/", 0)
        await queries.close_gaps(connection, "prod", "/", 1)
        rows = [change_to_row(change("/a", Operation.SET, at, b"x", at)) for at in (2, 4, 6)]
        await queries.insert_changes(connection, rows)
        assert await queries.prune_changes(connection, 5, 10) == 1
        (gap,) = await queries.find_gaps(connection, "prod", 0, 10)
        assert (gap["since"], gap["until"]) == (0, 4)
        assert await queries.delete_oldest_values(connection, 10) == 2
        assert await queries.delete_oldest_values(connection, 10) == 0


async def test_children_that_were_only_counted_are_unknown_until_their_parent_is_read_again(store: Store) -> None:
    async with store.begin() as connection:
        short_lived = replace(change("/a", Operation.CHILDREN, None, at=6), since=4)
        lasting = change("/a/b", Operation.CHILDREN, None, at=10)
        await queries.insert_changes(connection, [change_to_row(one) for one in (short_lived, lasting)])

        async def counted(path: str, *times: int) -> list[list[str]]:
            return [await queries.find_parents_with_unrecorded_children(connection, "prod", path, at) for at in times]

        assert await counted("/", 3, 4, 6, 10, 99) == [[], ["/a"], [], ["/a/b"], ["/a/b"]]
        assert await counted("/a/b/c", 99) == [["/a/b"]]
        assert await counted("/a/bc", 99) == [[]]
        for path, until in (("/a/bc", 20), ("/a", 30)):
            await queries.open_gap(connection, "prod", path, 15)
            await queries.close_gaps(connection, "prod", path, until)
        assert await counted("/", 29, 30) == [["/a/b"], []]
        assert await queries.prune_changes(connection, 50, 10) == 1
        assert await counted("/", 4, 29) == [[], ["/a/b"]]
