"""The asyncio connection, with servers that misbehave on purpose."""

from __future__ import annotations

import asyncio
import socket
import ssl
import struct
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from kazoo.exceptions import ConnectionLoss, NoNodeError, OperationTimeoutError

from tests.support.builders import responses
from tests.support.deadlines import patience_s
from tests.support.fakes.scripted_server import ScriptedServer, Wire, connect_response, scripted_server
from tests.support.linux import NEEDS_LOOPBACK_ALIASES
from tests.support.network.serving import serving_tcp
from tests.support.servers.certificates import self_signed, server_context
from tests.support.until import until
from zkdash.common.events import Diagnosis
from zkdash.config.clusters import SaslConfig
from zkdash.zookeeper import BlockingCall, WriteRefused, addresses, connection, handshake
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.admin import four_letter
from zkdash.zookeeper.connection import summarize_failures
from zkdash.zookeeper.handshake import describe_tls_error, diagnose_tls_error
from zkdash.zookeeper.protocol import OWN_MS
from zkdash.zookeeper.read_only_client import ReadOnlyClient
from zkdash.zookeeper.states import AuthFailed, Connected, Dropped, Expired, Signal, SwitchedServer, Unreachable
from zkdash.zookeeper.write_checks import CheckSession


@asynccontextmanager
async def watching(
    port: int, host: str = "127.0.0.1", session_timeout_s: float = 20.0, **options: object
) -> AsyncIterator[tuple[ReadOnlyClient, list[Signal]]]:
    """Connect to a server. An attempt ends after 5 seconds, or after the session timeout if that is shorter."""
    signals: list[Signal] = []
    client = ReadOnlyClient(f"{host}:{port}", session_timeout_s=session_timeout_s, listener=signals.append, **options)
    client.start_async()
    try:
        yield client, signals
    finally:
        await client.close_async(0.2)


def seen(signals: list[Signal], kind: type) -> Callable[[], bool]:
    return lambda: any(isinstance(one, kind) for one in signals)


async def stay(wire: Wire) -> None:
    await wire.welcome()
    await wire.answer_pings()


async def test_a_session_is_opened_and_kept_with_the_negotiated_timeout() -> None:
    async with scripted_server(stay) as server, watching(server.port, session_timeout_s=30.0) as (client, signals):
        await until(seen(signals, Connected))
        assert signals == [Connected(1, f"127.0.0.1:{server.port}")]
        assert client.connected
        assert client.connection.session_timeout_s == 20.0


async def test_requested_timeout_shows_that_the_session_is_zkdashs() -> None:
    requested = []

    async def note(wire: Wire) -> None:
        request = await wire.welcome(timeout_ms=10_000 + OWN_MS)
        requested.extend(struct.unpack_from("!i", request, 12))
        await wire.answer_pings()

    async with scripted_server(note) as server, watching(server.port, session_timeout_s=10.0) as (client, signals):
        await until(seen(signals, Connected))
        assert requested == [10_000 + OWN_MS]
        assert client.connection.session_timeout_s == 10.0


async def test_no_thread_is_started() -> None:
    before = set(threading.enumerate())
    async with scripted_server(stay) as server, watching(server.port) as (_, signals):
        await until(seen(signals, Connected))
        assert set(threading.enumerate()) <= before  # those of earlier tests may end meanwhile


@pytest.mark.slow
@pytest.mark.parametrize(("least", "most", "granted"), [(0, 4000, 3903), (30_000, 40_000, 30_003), (5000, 5000, 5000)])
async def test_only_the_first_session_is_replaced_if_the_servers_limits_hide_whose_it_is(
    least: int, most: int, granted: int
) -> None:
    timeouts: list[int] = []

    async def limited(wire: Wire) -> None:
        timeouts.append(max(least, min(most, struct.unpack_from("!i", await wire.frame(), 12)[0])))
        await wire.say(connect_response(len(timeouts), timeouts[-1]))
        await wire.answer_pings()

    async with scripted_server(limited) as server, watching(server.port) as (client, signals):
        await until(seen(signals, Connected))
        assert signals == [Connected(2, f"127.0.0.1:{server.port}")]
        assert timeouts[1:] == [granted]
        check = CheckSession(client, 20.0)
        for _ in range(3):
            await check.measure_close_ms()
        assert timeouts[3:] == [granted] * 3


async def test_a_silent_server_is_dropped_after_two_thirds_of_the_session_timeout() -> None:
    async def mute(wire: Wire) -> None:
        await wire.welcome(timeout_ms=600)
        await asyncio.Event().wait()

    async with scripted_server(mute) as server, watching(server.port) as (client, signals):
        await until(seen(signals, Dropped))
        assert signals[1] == Dropped("no response for 0.4 s")
        assert not client.connected


@pytest.mark.gate
@pytest.mark.long
async def test_silent_server_delays_only_its_own_attempt() -> None:
    async def tarpit(wire: Wire) -> None:
        await asyncio.Event().wait()

    async with scripted_server(tarpit) as server, watching(server.port, session_timeout_s=2.0) as (_, signals):
        await until(seen(signals, Unreachable))
        assert signals[0] == Unreachable(f"127.0.0.1:{server.port}: no response within 2.0 s", Diagnosis.NO_RESPONSE)


@pytest.mark.parametrize("ips", [("127.0.0.1", "::1"), ("::1", "127.0.0.1")])
async def test_closed_port_does_not_hide_the_reason_of_another_server(
    monkeypatch: pytest.MonkeyPatch, ips: tuple[str, ...]
) -> None:
    async def resolve(host: str, port: int, deadline_s: float) -> list[Address]:
        return [Address(host, port, ip) for ip in ips]

    async def web(wire: Wire) -> None:
        await wire.frame()
        wire.writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        await wire.writer.drain()

    monkeypatch.setattr(connection, "resolve", resolve)
    async with scripted_server(web) as server, watching(server.port, "localhost") as (_, signals):
        await until(seen(signals, Unreachable))
        assert signals[0] == Unreachable(
            f"localhost:{server.port}: an HTTP server is listening on this port", Diagnosis.NOT_ZOOKEEPER
        )


async def test_closed_port_is_named_in_the_reason() -> None:
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        async with watching(port) as (_, signals):
            await until(seen(signals, Unreachable))
    assert signals[0] == Unreachable(f"127.0.0.1:{port}: connection refused", Diagnosis.REFUSED)


@pytest.mark.slow
@pytest.mark.parametrize(
    "nonsense",
    [
        b"HTTP/1.1 400 Bad Request\r\n\r\n",
        struct.pack("!i", -5),
        struct.pack("!i", 2**31 - 1),
        struct.pack("!i", 3) + b"abc",
        b"",
    ],
    ids=["http", "negative length", "2 GiB", "too short", "hang-up"],
)
async def test_server_with_another_protocol_is_unreachable(nonsense: bytes) -> None:
    async def talk(wire: Wire) -> None:
        await wire.frame()
        wire.writer.write(nonsense)
        await wire.writer.drain()

    async with scripted_server(talk) as server, watching(server.port) as (_, signals):
        await until(seen(signals, Unreachable))
        assert not seen(signals, Connected)()


@pytest.mark.parametrize(
    ("first", "protocol_name", "diagnosis"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "an HTTP server is listening on this port", Diagnosis.NOT_ZOOKEEPER),
        (b"SSH-2.0-OpenSSH_9.2\r\n", "an SSH server is listening on this port", Diagnosis.NOT_ZOOKEEPER),
        (b"\x15\x03\x03\x00\x02\x02\x32", "this port expects TLS", Diagnosis.TLS_MISMATCH),
        (b"-ERR unknown command\r\n", "a Redis server is listening on this port", Diagnosis.NOT_ZOOKEEPER),
        (b"220 mail.example ESMTP\r\n", "a mail or FTP server is listening on this port", Diagnosis.NOT_ZOOKEEPER),
        (b"\x7fELF", "the response isn't ZooKeeper's protocol (a frame of 2135247942 bytes)", None),
    ],
)
async def test_another_protocol_is_named(first: bytes, protocol_name: str, diagnosis: Diagnosis | None) -> None:
    async def talk(wire: Wire) -> None:
        wire.writer.write(first)
        await asyncio.Event().wait()

    async with scripted_server(talk) as server, watching(server.port) as (_, signals):
        await until(seen(signals, Unreachable))
        assert signals[0] == Unreachable(f"127.0.0.1:{server.port}: {protocol_name}", diagnosis)


@pytest.mark.slow
async def test_no_other_reason_is_given_while_a_server_is_slow_to_show_that_it_expects_tls(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(handshake, "DIAGNOSIS_TIMEOUT_S", 0.2)
    monkeypatch.setattr(connection, "NO_EXPLANATION_TTL_S", 0.0)
    monkeypatch.setattr(connection, "EXPLANATION_TTL_S", 3600.0)
    handshakes = 0

    async def talk(wire: Wire) -> None:
        nonlocal handshakes
        first = await wire.reader.read(64)
        handshakes += first.startswith(b"\x16\x03")
        if handshakes > 1:
            wire.writer.write(b"\x15\x03\x03\x00\x02\x02\x32")
        elif first.startswith(b"\x16\x03"):
            await wire.reader.read()  # no answer

    async with scripted_server(talk) as server, watching(server.port) as (_, signals):
        await until(lambda: any(handshake.EXPECTS_TLS in str(one) for one in signals))
    assert not any(connection.CLOSES_EVERYTHING_REASON in str(one) for one in signals)


@pytest.mark.gate
async def test_a_relay_that_speaks_tls_but_whose_server_is_down_is_recognised(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection, "MIN_ATTEMPT_TIMEOUT_S", patience_s())  # time for its answer to srvr
    certificate, key = self_signed(tmp_path)

    async def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)

    def tls() -> ssl.SSLContext:
        return ssl.create_default_context(cafile=certificate)

    async with (
        serving_tcp(hang_up, tls=server_context(certificate, key)) as port,
        watching(port, tls=tls) as (_, signals),
    ):
        await until(seen(signals, Unreachable))
        assert signals[0] == Unreachable(
            f"127.0.0.1:{port}: {connection.CLOSES_EVERYTHING_WITH_TLS_REASON}", Diagnosis.CLOSES_CONNECTIONS
        )


@pytest.mark.gate
@pytest.mark.long
async def test_an_http_server_that_waits_for_the_end_of_a_line_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(handshake, "DIAGNOSIS_TIMEOUT_S", patience_s())
    with ThreadingHTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            async with watching(server.server_port, session_timeout_s=2.0) as (_, signals):
                await until(seen(signals, Unreachable))
            said = f"127.0.0.1:{server.server_port}: an HTTP server is listening on this port"
            assert signals[0] == Unreachable(said, Diagnosis.NOT_ZOOKEEPER)
        finally:
            server.shutdown()
            thread.join()


@pytest.mark.parametrize(
    ("credentials", "message"),
    [
        ({}, "zkdash has no credentials"),
        ({"auth": (("digest", "ada:right"),)}, "the server doesn't accept digest credentials"),
    ],
)
async def test_a_server_that_refuses_the_first_request_was_never_connected(
    credentials: dict[str, object], message: str
) -> None:
    async def enforce(wire: Wire) -> None:
        await wire.frame()
        await wire.say(connect_response(1, 2000))
        for error in (*(0 for _ in credentials), -124):
            xid, _ = struct.unpack("!ii", (await wire.frame())[:8])
            await wire.say(struct.pack("!iqi", xid, 0, error))

    async with scripted_server(enforce) as server, watching(server.port, **credentials) as (_, signals):
        await until(lambda: signals)
        assert signals == [AuthFailed(f"authentication required: {message}")]


@pytest.mark.parametrize("challenge", [b"rspauth=0", b'realm="zk"'], ids=["answer before the question", "no nonce"])
async def test_nonsense_instead_of_a_sasl_challenge_is_reported(challenge: bytes) -> None:
    async def confuse(wire: Wire) -> None:
        await wire.frame()
        await wire.say(connect_response(1, 2000))
        xid, _ = struct.unpack("!ii", (await wire.frame())[:8])
        await wire.say(struct.pack("!iqii", xid, 0, 0, len(challenge)) + challenge)
        await wire.frame()

    sasl = SaslConfig("ada", "right")
    async with scripted_server(confuse) as server, watching(server.port, sasl=sasl) as (_, signals):
        await until(seen(signals, AuthFailed))


async def test_unexpected_error_does_not_end_the_attempts_to_connect(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "resolve", AsyncMock(side_effect=[ZeroDivisionError, [Address("zk", 1, "::1")]]))
    async with watching(1) as (_, signals):
        await until(seen(signals, Unreachable))


@pytest.mark.parametrize(
    ("error", "reason", "diagnosis"),
    [
        (10, "the server's certificate has expired", Diagnosis.CERTIFICATE_DATES),
        (62, "the server's certificate is for another name (Hostname mismatch)", Diagnosis.WRONG_CERTIFICATE_NAME),
        (20, "the server's certificate is signed by an unknown authority", Diagnosis.UNKNOWN_CA),
        (23, "the server's certificate was rejected: certificate revoked", Diagnosis.TLS_FAILED),
    ],
)
def test_a_refused_certificate_has_a_reason(error: int, reason: str, diagnosis: Diagnosis) -> None:
    words = {62: "Hostname mismatch.", 23: "certificate revoked"}
    refused = ssl.SSLCertVerificationError(1, "certificate verify failed")
    refused.verify_code, refused.verify_message = error, words.get(error, "")
    assert describe_tls_error(refused) == reason
    assert diagnose_tls_error(refused) is diagnosis


@pytest.mark.slow
@pytest.mark.parametrize(
    "nonsense",
    [
        b"",
        b"\0",
        struct.pack("!iqi", 99, 0, 0),
        struct.pack("!iqi", 1, 0, -31999),
        struct.pack("!iqi", -1, 0, 0) + b"\xff" * 12,
    ],
    ids=["empty", "short", "wrong xid", "unknown error", "broken watch event"],
)
async def test_invalid_reply_closes_the_connection_and_the_next_one_works(nonsense: bytes) -> None:
    async def lie(wire: Wire) -> None:
        await wire.welcome()
        await wire.frame()
        await wire.say(nonsense)
        await asyncio.Event().wait()

    async with scripted_server(lie, stay) as server, watching(server.port) as (client, signals):
        await until(seen(signals, Connected))
        with pytest.raises((ConnectionLoss, RuntimeError, KeyError)):
            await client.get_async("/a")
        await until(lambda: len([one for one in signals if isinstance(one, Connected)]) == 2)


async def test_incomplete_frame_drops_the_connection() -> None:
    async def half(wire: Wire) -> None:
        await wire.welcome()
        await wire.frame()
        wire.writer.write(struct.pack("!i", 100) + b"half")

    async with scripted_server(half, stay) as server, watching(server.port) as (client, signals):
        await until(seen(signals, Connected))
        with pytest.raises(ConnectionLoss):
            await client.get_async("/a")
        assert signals[1] == Dropped("closed by server")


@pytest.mark.slow
async def test_expired_session_is_reported_and_a_new_one_opened() -> None:
    async def expired(wire: Wire) -> None:
        await wire.welcome(session_id=0, timeout_ms=0)

    async with scripted_server(stay_briefly, expired, stay) as server, watching(server.port) as (client, signals):
        await until(seen(signals, Connected))
        client.connection.negotiated_timeout_s = 0.0  # it has passed
        await until(lambda: len(signals) >= 4)
        assert [type(one) for one in signals[:4]] == [Connected, Dropped, Expired, Connected]


async def test_a_session_that_cannot_have_expired_is_replaced_without_a_loss() -> None:
    """With localSessionsEnabled, only the server that has opened a session knows it."""

    async def refuse(wire: Wire) -> None:
        await wire.welcome(session_id=0, timeout_ms=0)

    async with scripted_server(stay_briefly, refuse, stay) as server, watching(server.port) as (_, signals):
        await until(lambda: len(signals) >= 4)
        assert [type(one) for one in signals[:4]] == [Connected, Dropped, SwitchedServer, Connected]


async def stay_briefly(wire: Wire) -> None:
    await wire.welcome()


@pytest.mark.gate
@pytest.mark.long
async def test_new_session_is_requested_if_servers_keep_rejecting_the_old_one() -> None:
    wanted: list[int] = []

    async def wiped(wire: Wire) -> None:
        request = await wire.frame()
        wanted.append(struct.unpack("!iqiq", request[:24])[3])
        if wanted[-1] == 0:
            await wire.say(struct.pack("!iiqi", 0, 2000, 2, 16) + bytes(17))
            await wire.answer_pings()

    async with scripted_server(stay_briefly, wiped) as server, watching(server.port) as (client, signals):
        await until(seen(signals, Unreachable))
        assert set(wanted) == {1}
        client.connection.is_session_overdue = True
        await until(lambda: Connected(2, f"127.0.0.1:{server.port}") in signals)
        assert wanted[-1] == 0


SRVR = """\
Zookeeper version: 3.9.4-7246445ec281f3dbf53dc54e970c914f39713903, built on 2025-08-19 19:53 UTC
Latency min/avg/max: 0/0.0/0
Received: 1
Sent: 0
Connections: 1
Outstanding: 0
Zxid: 0x500000001
Mode: {role}
Node count: 5
"""


@pytest.mark.parametrize(
    ("password", "srvr", "is_loss"),
    [
        pytest.param(bytes(16), b"", False, id="Keeper without srvr"),
        pytest.param(b"x" * 16, responses.KEEPER, False, id="Keeper with a password"),
        pytest.param(b"x" * 16, SRVR.format(role="leader").encode(), True, id="ZooKeeper"),
        pytest.param(b"x" * 16, b"", True, id="unknown"),
    ],
)
async def test_only_keeper_may_replace_a_session_without_notice(
    password: bytes, srvr: bytes, is_loss: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def replace(wire: Wire) -> None:
        await wire.frame()
        await wire.say(struct.pack("!iiqi", 0, 20_000, 2, 16) + password)
        await wire.answer_pings()

    monkeypatch.setattr(connection, "FIRST_RETRY_DELAY_S", 0.001)
    monkeypatch.setattr(four_letter, "ask", AsyncMock(return_value=srvr))
    async with scripted_server(stay_briefly, replace) as server, watching(server.port) as (_, signals):
        await until(lambda: Connected(2, f"127.0.0.1:{server.port}") in signals)
        assert (SwitchedServer() not in signals) == is_loss


@pytest.mark.parametrize(
    ("fell_silent", "silence_s", "is_harmless"),
    [
        pytest.param(True, 7.0, True, id="one server froze"),
        pytest.param(True, 11.0, False, id="all servers froze"),
        pytest.param(False, 11.0, True, id="closed while idle or paused"),
    ],
)
async def test_keepers_session_is_lost_if_no_server_responded_for_its_timeout(
    fell_silent: bool, silence_s: float, is_harmless: bool
) -> None:
    link = ReadOnlyClient("keeper:9181", session_timeout_s=10.0, listener=print).connection
    link.negotiated_timeout_s = 10.0
    link._last_server_fell_silent = fell_silent
    link._heartbeat.silence_s = lambda: silence_s
    assert await link._is_replacement_harmless(Address("keeper", 9181, "127.0.0.1"), bytes(16)) == is_harmless


@pytest.mark.slow
@pytest.mark.parametrize(("role", "asks_anew"), [("follower", False), ("leader", True)])
async def test_only_a_leader_proves_that_an_ensemble_was_recreated(
    role: str, asks_anew: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After an election, a follower that is still an epoch behind disconnects clients that have seen the new epoch."""
    wanted: list[int] = []

    async def behind(wire: Wire) -> None:
        wanted.append(struct.unpack("!iqiq", (await wire.frame())[:24])[3])

    monkeypatch.setattr(connection, "MAX_RETRY_DELAY_S", connection.FIRST_RETRY_DELAY_S)
    monkeypatch.setattr(four_letter, "ask", AsyncMock(return_value=SRVR.format(role=role).encode()))
    async with scripted_server(stay_briefly, behind) as server, watching(server.port) as (client, signals):
        await until(seen(signals, Connected))
        client.last_zxid = 6 << 32
        await until(lambda: 0 in wanted if asks_anew else len(wanted) > 5)
        assert (0 in wanted) == asks_anew


async def test_replies_and_errors_reach_their_callers() -> None:
    async def answer(wire: Wire) -> None:
        await wire.welcome()
        for error, payload in ((0, struct.pack("!i", 2) + b"hi" + bytes(68)), (NoNodeError.code, b"")):
            xid, _ = struct.unpack("!ii", (await wire.frame())[:8])
            await wire.say(struct.pack("!iqi", xid, 7, error) + payload)
        await asyncio.Event().wait()

    async with scripted_server(answer) as server, watching(server.port) as (client, signals):
        await until(seen(signals, Connected))
        assert (await client.get_async("/a"))[0] == b"hi"
        assert client.last_zxid == 7
        with pytest.raises(NoNodeError):
            await client.get_async("/b")


@pytest.mark.parametrize("auth", [(), (("digest", "user:password"),)], ids=["ping", "credentials"])
async def test_keeper_that_loses_its_leader_during_the_handshake_is_not_serving(auth: tuple) -> None:
    async def time_out(wire: Wire) -> None:
        await wire.frame()
        await wire.say(connect_response(1, 20_000 + OWN_MS))
        await wire.say((await wire.frame())[:4] + struct.pack("!qi", 0, OperationTimeoutError.code))
        await wire.answer_pings()

    async with scripted_server(time_out) as server, watching(server.port, auth=auth) as (_, signals):
        await until(lambda: signals)
        assert signals[0] == Unreachable(f"127.0.0.1:{server.port}: not serving requests", Diagnosis.NOT_SERVING)


async def test_writes_and_blocking_calls_are_refused_before_the_socket() -> None:
    async with scripted_server(stay) as server, watching(server.port) as (client, signals):
        await until(seen(signals, Connected))
        for write in (
            lambda: client.create("/a", b""),
            lambda: client.create("/a", b"", include_data=True),
            lambda: client.set("/a", b""),
            lambda: client.delete("/a"),
            lambda: client.set_acls("/a", []),
            lambda: client.transaction().commit(),
            lambda: client.reconfig("server.1=a:1:2", None, None),
        ):
            with pytest.raises(WriteRefused):
                write()
        for wait in (client.start, client.stop, client.command, lambda: client.get("/a"), lambda: client.sync("/a")):
            with pytest.raises(BlockingCall):
                wait()


def test_reason_is_worded_the_same_in_every_round() -> None:
    assert summarize_failures({"b:1": "refused", "a:1": "refused"}) == "all 2 servers: refused"
    assert summarize_failures({"b:1": "refused", "a:1": "no answer"}) == "a:1: no answer; b:1: refused"
    assert summarize_failures({}) == "no server to try"


async def test_server_of_another_ensemble_is_left_for_the_right_one() -> None:
    async def other(wire: Wire) -> None:
        await wire.welcome(session_id=2)
        await wire.answer_pings()

    async with (
        scripted_server(stay) as wrong,
        watching(wrong.port) as (client, signals),
        scripted_server(other) as right,
    ):
        await until(seen(signals, Connected))
        client.set_hosts(f"127.0.0.1:{wrong.port},127.0.0.1:{right.port}")
        client.connection.avoid(frozenset({("127.0.0.1", wrong.port)}))
        await until(lambda: len(signals) == 3)
        assert signals[1:] == [SwitchedServer(), Connected(2, f"127.0.0.1:{right.port}")]
        assert wrong.connections == 1


async def test_backlog_of_events_is_left_once_and_is_no_failure_of_the_server(monkeypatch: pytest.MonkeyPatch) -> None:
    async with scripted_server(stay) as server, watching(server.port) as (client, signals):
        await until(seen(signals, Connected))
        monkeypatch.setattr(client.watches, "rest_busiest", Mock())
        client.connection._backlog = Mock(needs_ping=False, complete_until=0, is_too_long=lambda _now: True)

        for _event in range(2):
            client.connection._limit_backlog(100)

        await until(lambda: signals[1:])
        assert (signals[1], client.watches.rest_busiest.call_count) == (SwitchedServer(), 1)


@pytest.mark.gate
@pytest.mark.long
async def test_a_server_that_restarts_is_found_before_silent_ones_are_tried_again() -> None:
    restart = asyncio.Event()

    async def serve_until_restart(wire: Wire) -> None:
        await wire.welcome(timeout_ms=6000)
        await restart.wait()

    async def start(wire: Wire) -> None:
        """Disconnect, like a server that isn't serving yet."""

    async def tarpit(wire: Wire) -> None:
        await asyncio.Event().wait()

    async with (
        scripted_server(tarpit) as stuck,
        scripted_server(tarpit) as other,
        scripted_server(serve_until_restart, start, stay) as server,
        watching(server.port) as (client, signals),
    ):
        await until(seen(signals, Connected))
        client.set_hosts(",".join(f"127.0.0.1:{port}" for port in (stuck.port, other.port, server.port)))
        restart.set()
        await until(lambda: sum(isinstance(signal, Connected) for signal in signals) == 2)
        assert (stuck.connections, other.connections) == (1, 1)


async def test_addresses_of_one_name_share_the_session_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise, the two addresses of a pod that is gone would use it up."""
    pods = [Address("pods", 2181, f"10.0.0.{number}") for number in range(1, 6)]
    gone, electing = pods[:2], pods[2:]
    attempts = []

    async def connect(_: object, address: Address, attempt_s: float) -> None:
        attempts.append((address, attempt_s))
        raise handshake.ConnectFailed("no session", timed_out=address in gone, got_answer=False)

    monkeypatch.setattr(connection, "resolve", AsyncMock(return_value=pods))
    monkeypatch.setattr(connection, "identify_other_service", AsyncMock(return_value=None))
    monkeypatch.setattr(connection.LoopConnection, "_connect", connect)
    async with watching(2181, "pods", session_timeout_s=10.0):
        await until(lambda: len(attempts) >= 10)

    first_round, second_round = [*gone, *electing], [*electing, *gone]
    assert attempts[:10] == [(address, pytest.approx(2.0, abs=0.05)) for address in (*first_round, *second_round)]


async def test_the_address_of_a_connection_that_has_just_ended_is_unknown() -> None:
    async with scripted_server(stay) as server, watching(server.port) as (client, signals):
        await until(seen(signals, Connected))
        frames = client._connection._frames
        assert frames is not None
        assert frames.get_peer_endpoint() == ("127.0.0.1", server.port)
        frames.connection_lost(None)
        assert frames.get_peer_endpoint() is None
        client.connection.avoid(frozenset({("127.0.0.1", server.port)}))  # before the connection has noticed


async def test_last_addresses_are_used_during_a_dns_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    answers = [[(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", 0))]]

    def getaddrinfo(*_: object, **__: object) -> list[object]:
        if not answers:
            raise socket.gaierror(socket.EAI_AGAIN, "")
        return list(answers.pop())

    async def hang_up(wire: Wire) -> None:
        await wire.welcome()

    monkeypatch.setattr(addresses.socket, "getaddrinfo", getaddrinfo)
    async with scripted_server(hang_up, stay) as server, watching(server.port, host="pod-7") as (_, signals):
        await until(lambda: sum(isinstance(one, Connected) for one in signals) == 2)
        assert not seen(signals, Unreachable)()


async def test_a_name_that_takes_long_to_look_up_does_not_delay_the_other_servers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    asked: list[float] = []

    async def resolve(host: str, port: int, deadline_s: float) -> list[Address]:
        if host == "slow":
            asked.append(deadline_s)
            raise TimeoutError("no answer from the name service")
        return [Address(host, port, "127.0.0.1")]

    monkeypatch.setattr(connection, "resolve", resolve)
    monkeypatch.setattr(connection.random, "shuffle", lambda hosts: hosts.sort(reverse=True))
    async with (
        scripted_server(stay) as server,
        watching(server.port, host=f"slow:{server.port},fast") as (_, signals),
    ):
        await until(seen(signals, Connected))
    assert asked == [addresses.KNOWN_HOST_TIMEOUT_S]


@pytest.mark.slow
@NEEDS_LOOPBACK_ALIASES
async def test_after_a_connection_is_lost_its_server_is_found_at_a_new_address(monkeypatch: pytest.MonkeyPatch) -> None:
    addresses = {"pod": "127.0.0.2"}

    async def resolve(host: str, port: int, deadline_s: float) -> list[Address]:
        return [Address(host, port, addresses[host])]

    async def hang_up(wire: Wire) -> None:
        await wire.welcome()
        addresses["pod"] = "127.0.0.1"

    monkeypatch.setattr(connection, "resolve", resolve)
    async with scripted_server(stay) as new, serving_tcp(ScriptedServer([hang_up]).serve, "127.0.0.2", new.port):
        async with watching(new.port, host="pod") as (_, signals):
            await until(lambda: sum(isinstance(one, Connected) for one in signals) == 2)
        assert new.connections == 1
