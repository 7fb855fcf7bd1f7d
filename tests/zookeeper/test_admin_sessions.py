"""What servers say about sessions, also if it's nonsense."""

from __future__ import annotations

import ast
from pathlib import Path
from typing import Any

import pytest

import zkdash
from tests.support.builders.responses import CONS, DUMP, FIRST, SECOND, said, signed
from zkdash.common.worker import run_limited
from zkdash.features.sessions.tracker import SessionTracker
from zkdash.zookeeper.admin import Command, sessions
from zkdash.zookeeper.admin.sessions import (
    ConnectedSession,
    parse_connected_sessions,
    parse_expired_count,
    parse_expiry_times,
)
from zkdash.zookeeper.observer import parse_quorum_addresses

HEADING = b"1 expire at Sun Nov 22 01:02:03 GMT+05:30 2026:\n"
LINE = b" /10.0.0.7:1[1](queued=0,recved=4,sent=3,sid=0x1b,lop=PING,est=17,to=6000,lcxid=0x3)\n"
LONG = 100_000


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (CONS, ConnectedSession(FIRST, "10.0.0.7", 4, 10_000)),
        (LINE.replace(b"/10.0.0.7", b"host/[0:0:0:0:0:0:0:1]"), ConnectedSession(0x1B, "0:0:0:0:0:0:0:1", 4, 6000)),
        (LINE.replace(b"10.0.0.7", b"0:0:0:0:0:0:0:1"), ConnectedSession(0x1B, "0:0:0:0:0:0:0:1", 4, 6000)),
        (b" [::1]:5(recved=4,sent=3,sid=0x001b,lop=List,est=17,to=30)\n", ConnectedSession(0x1B, "::1", 4, 30)),
    ],
    ids=["ZooKeeper", "IPv6", "IPv6 before Java 14", "ClickHouse Keeper"],
)
def test_connected_sessions_are_read(body: bytes, expected: ConnectedSession) -> None:
    assert list(parse_connected_sessions(said(Command.CONS, body))) == [expected]


@pytest.mark.parametrize(
    "line",
    [
        LINE.replace(b"0x1b", b"0xzz"),
        LINE.replace(b"0x1b", b"0x" + b"1" * 17),
        LINE.replace(b"6000", b"9" * 30),
        LINE.partition(b"00,lcxid")[0],
    ],
    ids=["invalid id", "long id", "long timeout", "cut off"],
)
def test_invalid_connection_costs_only_itself(line: bytes) -> None:
    tracker = SessionTracker()
    tracker.add_answers([said(Command.CONS, LINE.replace(b"0x1b", b"0x5") + line)], 0)
    assert list(tracker.session_by_id) == [5]


def test_expiry_times_are_read_for_sessions_but_not_for_connections() -> None:
    assert parse_expiry_times(said(Command.DUMP, HEADING + b"\t0x5\n\t0x6\n" + DUMP)) == {5: 3_723_000, 6: 3_723_000}
    assert parse_expiry_times(said(Command.DUMP, DUMP)) == {}

    answer = {"expiry_time_to_session_ids": {"-2000": [signed(SECOND)], "4000": []}}
    assert parse_expiry_times(said(Command.DUMP, answer)) == {SECOND: -2000}


@pytest.mark.parametrize(
    "body",
    [
        HEADING + b"\t0x5\n\t0xzz\n",
        HEADING + b"\t0x5\n1 expire at some time:\n\t0x6\n",
        HEADING + b"\t0x5\nnonsense\n\t0x6\n",
        HEADING + b"\t0x5\n\t0x6\n\t0x7\n",
        {"expiry_time_to_session_ids": {"1": [5], "soon": [6]}},
        {"expiry_time_to_session_ids": {"1": [5, "6"]}},
        {"expiry_time_to_session_ids": {"1": [5], "2": 6}},
        {"expiry_time_to_session_ids": {"1": [5, 6, 7]}},
    ],
)
def test_invalid_or_too_long_list_of_sessions_is_not_used_in_part(
    body: bytes | dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sessions, "MAX_SESSIONS", 2)
    assert parse_expiry_times(said(Command.DUMP, body)) == {}


@pytest.mark.parametrize(
    ("body", "count"),
    [
        (b"zk_version\t3\nzk_stale_sessions_expired\t7.0\n", 7),
        (b'zk_read_per_namespace{key="stale_sessions_expired"}\t9\nzk_stale_sessions_expired\t0\n', 0),
        (b"zk_version\t3\nzk_stale_sessions_expired\t" + b"7" * 5000, None),
        (b"zk_version\t3\n", None),
        ({'read_per_namespace{key="stale_sessions_expired"}': 9, "stale_sessions_expired": 7}, 7),
    ],
    ids=["fraction", "znode of that name", "too long", "missing", "JSON"],
)
def test_count_of_expired_sessions_is_read(body: bytes | dict[str, Any], count: int | None) -> None:
    assert parse_expired_count(said(Command.MNTR, body)) == count


def parse_nonsense() -> None:
    endless_time = b"1 expire at " + b"1" * LONG + b":1:" + b"1" * LONG + b"x" * LONG + b"\n"
    endless_id = b" /h:1(recved=1,sent=1,sid=0x" + b"1," * LONG
    SessionTracker().add_answers([said(Command.DUMP, endless_time), said(Command.CONS, endless_id)], 0)
    parse_quorum_addresses("server.1=[\n" * LONG)


@pytest.mark.gate
def test_nonsense_is_parsed_within_the_limits_of_a_process() -> None:
    run_limited(parse_nonsense)


def test_parsers_of_answers_do_not_use_patterns_that_backtrack() -> None:
    root = Path(zkdash.__file__).parent
    for module in [*root.glob("zookeeper/admin/*.py"), root / "features/sessions/tracker.py"]:
        for node in ast.walk(ast.parse(module.read_text())):
            if isinstance(node, ast.Import):
                assert "re" not in [alias.name for alias in node.names], module
            if isinstance(node, ast.ImportFrom):
                assert node.module != "re", module
