"""Recorded changes are derived from watch events and the reads that follow them."""

from __future__ import annotations

import math
from types import SimpleNamespace

import pytest
from kazoo.protocol.states import ZnodeStat

from zkdash.features.recorder.changes import (
    MAX_VALUE_BYTES,
    Change,
    KnownZnode,
    Operation,
    ReadZnode,
    Step,
    change_from_row,
    change_to_row,
    derive_missed_steps,
    derive_steps,
    find_ephemeral_owner,
    find_last_changed_children,
    step_to_change,
    value_to_columns,
)
from zkdash.features.recorder.frequent import MAX_CHILDREN_PER_MINUTE, FrequentChanges, RateLimit
from zkdash.features.recorder.writers import WriterLookup
from zkdash.zookeeper.admin import Command, CommandAnswer, Transport
from zkdash.zookeeper.admin.answers import ClientConnection, parse_connections
from zkdash.zookeeper.watches import ChangeKind, ZnodeChange

CREATED, CHANGED, DELETED = ChangeKind.CREATED, ChangeKind.CHANGED, ChangeKind.DELETED


def read(version: int = 0, *, created: int = 10, changed: int = 10, owner: int = 0) -> ReadZnode:
    return ReadZnode(b"now", ZnodeStat(created, changed, 1, 2, version, 0, 0, owner, 3, 0, created))


BEFORE = KnownZnode(zxid=5, version=2)


@pytest.mark.parametrize(
    ("kinds", "before", "now", "expected"),
    [
        ([CREATED], None, read(), [("create", 1, True)]),
        ([CREATED, CHANGED], None, read(1), [("create", 1, False), ("set", 1, True)]),
        ([CHANGED], BEFORE, read(3, created=1), [("set", 1, True)]),
        ([CHANGED], BEFORE, read(9, created=1), [("set", 7, True)]),
        ([CHANGED], None, read(9, created=1), [("set", 1, True)]),
        ([DELETED], BEFORE, None, [("delete", 1, False)]),
        ([DELETED], None, None, [("delete", 1, False)]),
        ([CREATED, DELETED], None, None, [("create", 1, False), ("delete", 1, False)]),
        ([CHANGED, CHANGED, DELETED], BEFORE, None, [("set", 2, False), ("delete", 1, False)]),
        ([DELETED, CREATED], BEFORE, read(), [("delete", 1, False), ("create", 1, True)]),
        ([CHANGED], BEFORE, None, [("set", 1, False)]),
        ([CREATED], KnownZnode(10, 0), read(), []),
        ([CHANGED], KnownZnode(10, 3), read(3), []),
    ],
)
def test_watch_events_and_a_read_become_operations(
    kinds: list[ChangeKind], before: KnownZnode | None, now: ReadZnode | None, expected: list[tuple[str, int, bool]]
) -> None:
    found = derive_steps(kinds, before, now)
    assert [(one.operation, one.writes, one.znode_after is not None) for one in found] == expected


@pytest.mark.parametrize(
    ("before", "now", "newest", "expected"),
    [
        (None, read(), 0, ["seen"]),
        (None, read(created=4), 5, ["seen"]),
        (None, read(created=6), 5, ["create"]),
        (KnownZnode(10, 0), read(), 10, []),
        (BEFORE, read(4, created=1), 10, ["set"]),
        (BEFORE, read(created=6), 10, ["delete", "create"]),
    ],
)
def test_missed_changes_are_derived_from_transactions(
    before: KnownZnode | None, now: ReadZnode, newest: int, expected: list[str]
) -> None:
    assert [one.operation for one in derive_missed_steps(before, now, newest)] == expected


def test_a_long_value_is_kept_as_its_beginning_and_a_hash() -> None:
    whole, long, none = (
        Change("prod", "/a", Operation.SET, 1, **value_to_columns(value))
        for value in (b"x" * MAX_VALUE_BYTES, b"x" * (MAX_VALUE_BYTES + 1), None)
    )
    assert whole.is_value_complete
    assert (long.is_value_complete, long.size, len(long.value or b""), len(long.hash)) == (
        False,
        MAX_VALUE_BYTES + 1,
        MAX_VALUE_BYTES,
        64,
    )
    assert (none.was_value_recorded, none.value) == (True, None)


def test_change_is_unchanged_after_storing() -> None:
    change = Change("prod", "/a", Operation.SET, 5, session=0xFFFF_0000_0000_0001, owner=7, value=b"x", size=1, id=3)
    assert change_from_row({**change_to_row(change), "id": 3}) == change


@pytest.mark.parametrize("server_id", [0, 1, 127, 128, 254, 255])
def test_sessions_of_servers_with_any_id_own_ephemeral_znodes(server_id: int) -> None:
    session = server_id << 56 | 0x00AB_CDEF_0123_0001
    signed = session - (1 << 64) if server_id > 127 else session
    assert find_ephemeral_owner(read(owner=signed).stat) == session
    assert find_ephemeral_owner(read(owner=0).stat) is None


@pytest.mark.parametrize(("now", "session"), [(read(owner=7), 7), (read(1, owner=7), None), (read(), None)])
def test_ephemeral_znode_was_created_by_its_owner(now: ReadZnode, session: int | None) -> None:
    assert step_to_change("prod", "/a", Step(Operation.CREATE, znode_after=now), 5).session == session


def test_flood_ends_after_a_minute() -> None:
    flood = RateLimit(2)
    assert [flood.try_acquire("/a", 0) for _ in range(3)] == [True, True, False]
    assert flood.try_acquire("/b", 0)
    assert flood.try_acquire("/a", 60_000)


def test_new_children_beyond_the_limit_wait_for_the_sample_or_are_counted() -> None:
    sample: FrequentChanges[str] = FrequentChanges()
    assert not any(sample.try_hold_creation(f"/a/{number}", "", 5) for number in range(MAX_CHILDREN_PER_MINUTE))
    assert sample.flush_due_at == math.inf
    assert sample.try_hold_creation("/a/stays", "kept", 6)
    assert sample.try_hold_creation("/a/goes", "", 7)
    assert sample.try_count_deletion("/a/goes", was_recorded=False)
    assert not sample.try_count_deletion("/a/1", was_recorded=True)
    assert sample.held_by_path == {"/a/stays": "kept"}
    (counted,) = sample.child_counts.to_changes("prod", 9)
    assert (counted.path, counted.operation, counted.writes, counted.since) == ("/a", "children", 1, 6)
    assert sample.flush_due_at < math.inf
    following = sample.copy_without_changes()
    assert following.held_by_path == {}
    assert following.try_hold_creation("/a/next", "", 8)


async def test_busy_client_is_found_by_a_transaction_that_is_asked_for_later(monkeypatch: pytest.MonkeyPatch) -> None:
    # By the time a server lists the connection, the client has written again.
    lines = [b" /10.0.0.7:45946[1](sid=0x1b,lop=SETD,lzxid=0x%x)\n" % zxid for zxid in (7, 9)]
    cluster = SimpleNamespace(name="prod", label="prod", config=None)
    writers = WriterLookup(cluster)  # type: ignore[arg-type]  # no server is asked

    async def ask() -> tuple[ClientConnection, ...]:
        return (
            parse_connections(CommandAnswer("zk1:2181", Command.CONS, Transport.WORD, lines.pop(0), 0)) if lines else ()
        )

    monkeypatch.setattr(writers, "_poll_connections", ask)
    assert await writers.find_by_zxid({5, 6}) == {}
    assert {zxid: one.session for zxid, one in (await writers.find_by_zxid({7, 8})).items()} == {7: 0x1B}
    assert {zxid: one.session for zxid, one in (await writers.find_by_zxid({9})).items()} == {9: 0x1B}


def test_last_deleted_child_is_found_by_parent() -> None:
    changes = [ZnodeChange(CREATED, "/a/1"), ZnodeChange(CREATED, "/b"), ZnodeChange(DELETED, "/a/2")]
    assert list(find_last_changed_children([*changes, ZnodeChange(CHANGED, "/b")]).items()) == [
        ("/", "/b"),
        ("/a", "/a/2"),
    ]
