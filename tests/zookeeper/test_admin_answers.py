"""Parsing servers' answers from the AdminServer and from four-letter words, also invalid ones."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from tests.support.builders.responses import CONS, DUMP, FIRST, SECOND, said, signed
from zkdash.zookeeper.admin import Command, CommandAnswer, Transport
from zkdash.zookeeper.admin.answers import ClientConnection, parse_connections, parse_session_ephemerals, parse_watchers
from zkdash.zookeeper.members import Member, parse_dynamic_config

BUSY = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
"""A slow machine must not fail these tests."""


WCHP = f"/e1\n\t0x{SECOND:x}\n\t0x{FIRST:x}\n/e1/x\n\t0x{FIRST:x}\n\n".encode()


@pytest.mark.parametrize(
    "dump",
    [
        DUMP,
        {"session_id_to_ephemeral_paths": {str(signed(SECOND)): ["/e2"], str(FIRST): ["/with space é\u2028:", "/e1"]}},
    ],
    ids=["text", "json"],
)
def test_the_ephemeral_znodes_of_a_session(dump: bytes | dict[str, Any]) -> None:
    answer = said(Command.DUMP, dump)
    assert parse_session_ephemerals(answer, FIRST) == ("/with space é\u2028:", "/e1")
    assert parse_session_ephemerals(answer, SECOND) == ("/e2",)
    assert parse_session_ephemerals(answer, 1) == ()


def test_truncated_path_is_ignored() -> None:
    cut = DUMP[: DUMP.index(b"/e1\nConn") + 2]
    assert parse_session_ephemerals(said(Command.DUMP, cut), FIRST) == ("/with space é\u2028:",)


def test_connections_of_text() -> None:
    first, second = parse_connections(said(Command.CONS, CONS))
    assert first == ClientConnection(
        FIRST, "10.0.0.7:45946", 1795370632445, 10000, "GETC", 2, 4, 3, 1, last_zxid=0x100000005
    )
    assert second == ClientConnection(SECOND, "[0:0:0:0:0:0:0:1]:4711", None, None, "", 0, 4, 3)


def test_request_that_the_server_has_no_name_for_is_unknown() -> None:
    answer = said(Command.CONS, CONS.replace(b"lop=GETC", b"lop=null"))
    assert [connection.last_operation for connection in parse_connections(answer)] == ["", ""]


def test_connections_of_clickhouse_keeper() -> None:
    line = b" 10.0.0.7:52163(recved=4,sent=3,sid=0x1b,lop=List,est=1636454787393,to=30000,lzxid=0x0,lresp=0,llat=2)\n"
    (one,) = parse_connections(said(Command.CONS, line))
    assert one == ClientConnection(0x1B, "10.0.0.7:52163", 1636454787393, 30000, "List", None, 4, 3, 2, last_zxid=0)


def test_connections_of_json() -> None:
    answer = {
        "remote_socket_address": "10.0.0.7:45946",
        "outstanding_requests": 2,
        "packets_received": 4,
        "packets_sent": 3,
        "session_id": FIRST,
        "last_operation": "GETC",
        "established": 1795370632445,
        "session_timeout": 10000,
        "last_latency": 1,
    }
    other = {"session_id": signed(SECOND), "remote_socket_address": 7, "established": True, "packets_sent": 1 << 70}
    value = {"connections": [answer, {"session_id": 0}, "x", None], "secure_connections": [other]}
    assert parse_connections(said(Command.CONS, value)) == (
        ClientConnection(FIRST, "10.0.0.7:45946", 1795370632445, 10000, "GETC", 2, 4, 3, 1),
        ClientConnection(SECOND, "7", secure=True),
    )


@pytest.mark.parametrize(
    "wchp",
    [WCHP, {"path_to_session_ids": {"/e1": [signed(SECOND), FIRST], "/e1/x": [FIRST]}}],
    ids=["text", "json"],
)
def test_the_sessions_that_watch_a_path(wchp: bytes | dict[str, Any]) -> None:
    answer = said(Command.WCHP, wchp)
    assert parse_watchers(answer, "/e1") == (SECOND, FIRST)
    assert parse_watchers(answer, "/e1/x") == (FIRST,)
    assert parse_watchers(answer, "/e") == ()
    assert parse_watchers(answer, "/\udc80") == ()


def everything(answer: CommandAnswer) -> None:
    for session in (FIRST, SECOND, 0):
        assert all(isinstance(path, str) for path in parse_session_ephemerals(answer, session))
    assert all(0 < one.session < 1 << 64 for one in parse_connections(answer))
    assert all(0 <= session < 1 << 64 for session in parse_watchers(answer, "/e1"))


@given(st.binary(max_size=500), st.sampled_from(Transport))
@BUSY
def test_parsing_any_bytes_never_raises(body: bytes, way: Transport) -> None:
    everything(said(Command.DUMP, body, way))


@given(st.sampled_from([DUMP, CONS, WCHP]), st.integers(0, 2000), st.integers(0, 40), st.binary(max_size=20))
@BUSY
def test_damaged_real_answers_do_not_raise(body: bytes, at: int, gone: int, put: bytes) -> None:
    at %= len(body)
    everything(said(Command.DUMP, body[:at] + put + body[at + gone :]))


_leaf = st.none() | st.booleans() | st.integers(-(1 << 64), 1 << 64) | st.floats(allow_nan=False) | st.text(max_size=5)
_any = st.recursive(
    _leaf,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner, max_size=3),
    max_leaves=6,
)
_fields = st.sampled_from(
    ["session_id", "remote_socket_address", "established", "last_operation", "packets_sent", "session_timeout"]
)
_told = st.dictionaries(_fields, _any, max_size=6)
_keys = st.sampled_from(
    ["connections", "secure_connections", "session_id_to_ephemeral_paths", "path_to_session_ids", "error"]
)


@pytest.mark.gate
@settings(BUSY, max_examples=40)  # tests/fuzz tries the same for longer
@given(st.dictionaries(_keys, _any | st.lists(_told) | st.dictionaries(st.just("/e1") | st.just(str(FIRST)), _any)))
def test_json_of_any_shape_does_not_raise(value: dict[str, Any]) -> None:
    everything(said(Command.DUMP, value))


def test_the_members_of_a_dynamic_configuration() -> None:
    value = b"""\
server.1=zk1.example:2888:3888:participant;2181
server.2=ZK2.example:2888:3888:observer;0.0.0.0:2182
server.3=10.0.0.3:2888:3888;10.1.0.3:2183
server.4=[2001:db8::4]:2888:3888:participant;[2001:db8:0:0:0:0:0:44]:2184
server.5=zk5a:2888:3888|zk5b:2888:3888:participant;2185
server.6=127.0.0.1:2888:3888:participant
server.7=zk7:2888:3888:participant;99999
version=100000000
"""
    assert parse_dynamic_config(value) == (
        Member("zk1.example", 2181, 1),
        Member("zk2.example", 2182, 2, is_observer=True),
        Member("10.1.0.3", 2183, 3),
        Member("2001:db8::44", 2184, 4),
        Member("zk5a", 2185, 5, other_hosts=("zk5b",)),
        Member("127.0.0.1", None, 6),
        Member("zk7", None, 7),
    )


@given(st.binary(max_size=200).map(lambda tail: b"server.1=" + tail) | st.binary(max_size=200))
@BUSY
def test_parsing_any_dynamic_configuration_never_raises(value: bytes) -> None:
    assert all(member.host for member in parse_dynamic_config(value))


def test_hosts_that_would_change_a_copied_command_are_skipped() -> None:
    value = b"server.1=a\x03touch:2888:3888;2181\nserver.2=-oProxyCommand:2888:3888;2181\nserver.3=b:2888:3888;2181\n"
    assert [member.host for member in parse_dynamic_config(value)] == ["b"]
