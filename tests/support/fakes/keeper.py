"""A stand-in for one ClickHouse Keeper: a proxy that makes a ZooKeeper server speak as Keeper's source says it does.

Sources: KeeperTCPHandler.cpp, KeeperDispatcher.cpp, KeeperStorageImpl.cpp and ZooKeeperCommon.cpp of ClickHouse.
That a follower's reads don't keep a session alive is from ClickHouse's issue 111102.
The znodes and their stats remain ZooKeeper's, so Keeper's `pzxid`, `cversion` and /keeper aren't simulated.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import struct
from typing import NamedTuple

from tests.support.network.faults import Proxy, _Link, _on_loop
from tests.support.network.serving import connected_to

VERSION = "v25.8.4.13-lts-abc"
NOT_SERVING = b"This instance is not currently serving requests"

CLOSE, EXISTS, GET, GET_ACL, LIST, SYNC, PING, LIST_WITH_STAT, MULTI_READ, AUTH = -11, 3, 4, 6, 8, 9, 11, 12, 22, 100
THROUGH_LEADER = (SYNC, PING, AUTH)
CONNECTION_LOSS, OPERATION_TIMEOUT, SESSION_EXPIRED, AUTH_FAILED = -4, -7, -112, -115
WATCH_XID = -1
DELETED = 2
HANDSHAKE_LENGTHS = (44, 45)
REJECTION = 42
STAT_BYTES = 68

INT = struct.Struct("!i")
REPLY_HEADER = struct.Struct("!iqi")
MULTI_HEADER = struct.Struct("!ibi")
MULTI_END = MULTI_HEADER.pack(-1, True, -1)
OPEN_ACL = struct.pack("!iii5si6s", 1, 31, 5, b"world", 6, b"anyone")


class Request(NamedTuple):
    """`reads` are the opcodes within a MultiRead. `error` is set if Keeper refuses what ZooKeeper accepts."""

    opcode: int
    reads: tuple[int, ...] = ()
    error: int = 0


class Keeper(Proxy):
    """Several in front of one server are an ensemble. `role` and `has_leader` may be changed at any time.

    Without `has_words`, its four-letter commands are switched off. At its end, it fails the test if it has received a
    request that would have harmed a real Keeper.
    """

    def __init__(self, target: str, *, role: str = "standalone", has_words: bool = True, **options: object) -> None:
        super().__init__(target, **options)
        self.role = role
        self.has_leader = True
        self.has_words = has_words
        self.min_session_timeout_ms = 10_000
        self.harmful_requests: list[str] = []
        self._packet_count = 0
        self._clients: set[asyncio.StreamWriter] = set()

    def end_sessions(self) -> None:
        """Tell the clients that their sessions have ended, in a reply without a request, and hang up."""

        async def end() -> None:
            for client in self._clients:
                _send(client, REPLY_HEADER.pack(0, 0, SESSION_EXPIRED))
                client.close()

        _on_loop(end())

    def __exit__(self, *_: object) -> None:
        self.close()
        assert not self.harmful_requests

    async def _forward(self, link: _Link, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        host, _, port = self.target.rpartition(":")
        with contextlib.suppress(EOFError), contextlib.closing(writer):
            head = await reader.readexactly(4)
            (length,) = INT.unpack(head)
            async with connected_to(host, int(port)) as (far_reader, far_writer):
                if length not in HANDSHAKE_LENGTHS:
                    writer.write(await self._answer_word(head, far_reader, far_writer))
                elif timeout_ms := await self._shake_hands(
                    await reader.readexactly(length), writer, far_reader, far_writer
                ):
                    await self._serve_session(reader, writer, far_reader, far_writer, timeout_ms / 1000)
        with contextlib.suppress(OSError):
            await writer.wait_closed()

    async def _answer_word(
        self, word: bytes, far_reader: asyncio.StreamReader, far_writer: asyncio.StreamWriter
    ) -> bytes:
        """A command that isn't allowed gets no answer. Commands don't count as packets."""
        if not self.has_words or word not in (b"srvr", b"mntr"):
            return b""
        if not self.has_leader:
            return NOT_SERVING

        far_writer.write(b"srvr")
        fields = dict(re.findall(r"(?m)^([\w ]+): (.*)$", (await far_reader.read()).decode()))
        if word == b"mntr":
            return (
                f"zk_version\t{VERSION}\nzk_packets_received\t{self._packet_count}\n"
                f"zk_server_state\t{self.role}\nzk_znode_count\t{fields['Node count']}\n"
            ).encode()
        return (
            f"ClickHouse Keeper version: {VERSION}\nLatency min/avg/max: 0/0/0\nReceived: {self._packet_count}\n"
            f"Connections: {len(self._clients)}\nOutstanding: 0\nZxid: {fields['Zxid']}\nMode: {self.role}\n"
            f"Node count: {fields['Node count']}\n"
        ).encode()

    async def _shake_hands(
        self,
        request: bytes,
        writer: asyncio.StreamWriter,
        far_reader: asyncio.StreamReader,
        far_writer: asyncio.StreamWriter,
    ) -> int | None:
        """Open a new session, whichever session and zxid the client names. Return its timeout (ms) if there is one."""
        timeout_ms = max(INT.unpack_from(request, 12)[0], self.min_session_timeout_ms)
        no_password = INT.pack(16) + bytes(16)
        if not self.has_leader:
            _send(writer, struct.pack("!iiq", REJECTION, timeout_ms, -1) + no_password)
            return None

        _send(far_writer, struct.pack("!iqiq", 0, 0, timeout_ms, 0) + no_password + b"\0")
        _send(writer, (await _receive(far_reader))[:16] + no_password)
        return timeout_ms

    async def _serve_session(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        far_reader: asyncio.StreamReader,
        far_writer: asyncio.StreamWriter,
        timeout_s: float,
    ) -> None:
        request_by_xid: dict[int, Request] = {}
        pumps = [
            asyncio.create_task(self._pass_requests(reader, far_writer, request_by_xid, timeout_s)),
            asyncio.create_task(self._pass_replies(far_reader, writer, request_by_xid)),
        ]
        self._clients.add(writer)
        try:
            (ended, *_), _ = await asyncio.wait(pumps, return_when=asyncio.FIRST_COMPLETED)
            ended.result()
        finally:
            self._clients.discard(writer)
            for pump in pumps:
                pump.cancel()
            await asyncio.gather(*pumps, return_exceptions=True)

        # Closing just as a request arrives would reset the connection, so the client hangs up last.
        writer.write_eof()
        await reader.read()

    async def _pass_requests(
        self,
        reader: asyncio.StreamReader,
        far_writer: asyncio.StreamWriter,
        request_by_xid: dict[int, Request],
        timeout_s: float,
    ) -> None:
        """Hang up if the leader doesn't hear of the session in time. The others serve reads without telling it."""
        loop = asyncio.get_running_loop()
        expires_at = loop.time() + timeout_s
        while True:
            try:
                async with asyncio.timeout_at(expires_at):
                    frame = await _receive(reader)
            except TimeoutError:
                return
            xid, opcode = struct.unpack_from("!ii", frame)
            request = self._parse_request(opcode, Fields(frame, 8))
            if request is None:
                return
            if opcode in THROUGH_LEADER or self.role in ("leader", "standalone"):
                expires_at = loop.time() + timeout_s
            self._packet_count += 1
            request_by_xid[xid] = request
            _send(far_writer, frame)

    def _parse_request(self, opcode: int, fields: Fields) -> Request | None:
        """Return None for an opcode that Keeper doesn't know, such as SASL or getAllChildrenNumber: it hangs up."""
        request = Request(opcode)
        if opcode in (EXISTS, GET, LIST, LIST_WITH_STAT):
            fields.take_buffer()
            fields.take(1)
        elif opcode in (GET_ACL, SYNC):
            fields.take_buffer()
        elif opcode == AUTH:
            fields.take_int()
            is_valid = fields.take_buffer() == b"digest"
            is_valid &= fields.take_buffer().count(b":") == 1
            request = Request(opcode, error=0 if is_valid else AUTH_FAILED)
        elif opcode == MULTI_READ:
            request = Request(opcode, _parse_reads(fields))
            if not request.reads:
                self.harmful_requests.append("an empty MultiRead, which ends a Keeper with quorum_reads")
        elif opcode not in (PING, CLOSE):
            return None

        if fields.rest():
            self.harmful_requests.append(f"more bytes than opcode {opcode} has: Keeper takes them for the next request")
        return request

    async def _pass_replies(
        self, far_reader: asyncio.StreamReader, writer: asyncio.StreamWriter, request_by_xid: dict[int, Request]
    ) -> None:
        while True:
            frame = await _receive(far_reader)
            xid, zxid, error = REPLY_HEADER.unpack_from(frame)
            body = Fields(frame, REPLY_HEADER.size)
            if xid == WATCH_XID:
                _send_event(writer, body.rest())
                continue

            request = request_by_xid[xid]
            if request.opcode == CLOSE:
                return  # without a reply
            if not self.has_leader:
                zxid = 0
                error = OPERATION_TIMEOUT if request.opcode in THROUGH_LEADER else CONNECTION_LOSS
            error = error or request.error
            _send(writer, REPLY_HEADER.pack(xid, zxid, error) + (b"" if error else _convert_body(request, body)))
            await writer.drain()


class Fields:
    """Reads the fields of a frame in turn."""

    def __init__(self, frame: bytes, offset: int) -> None:
        self._frame = frame
        self._offset = offset

    def take(self, size: int) -> bytes:
        self._offset += size
        return self._frame[self._offset - size : self._offset]

    def take_int(self) -> int:
        return INT.unpack(self.take(INT.size))[0]

    def take_buffer(self) -> bytes:
        """Keeper has no null: it's empty."""
        return self.take(max(0, self.take_int()))

    def rest(self) -> bytes:
        return self._frame[self._offset :]


def _parse_reads(fields: Fields) -> tuple[int, ...]:
    opcodes = []
    while (header := fields.take(MULTI_HEADER.size)) != MULTI_END:
        opcodes.append(MULTI_HEADER.unpack(header)[0])
        fields.take_buffer()
        fields.take(1)
    return tuple(opcodes)


def _convert_body(request: Request, body: Fields) -> bytes:
    if request.opcode == GET:
        return _convert_result(GET, body)
    if request.opcode == GET_ACL and body.rest().startswith(OPEN_ACL):
        return INT.pack(0) + body.rest()[-STAT_BYTES:]  # it stores no ACL for an open znode
    if request.opcode != MULTI_READ:
        return body.rest()

    parts = []
    for opcode in request.reads:
        _, _, error = MULTI_HEADER.unpack(body.take(MULTI_HEADER.size))
        parts.append(MULTI_HEADER.pack(opcode, False, error))
        if error:
            body.take_int()  # only ZooKeeper repeats it
        else:
            parts.append(_convert_result(opcode, body))
    return b"".join([*parts, MULTI_END])


def _convert_result(opcode: int, body: Fields) -> bytes:
    if opcode == GET:
        return _with_length(body.take_buffer()) + body.take(STAT_BYTES)
    names = [_with_length(body.take_buffer()) for _ in range(body.take_int())]
    return b"".join([INT.pack(len(names)), *names])


def _send_event(writer: asyncio.StreamWriter, event: bytes) -> None:
    """An event has no zxid. A deletion is reported to the watch on the data, and again to that on the children."""
    for _ in range(2 if INT.unpack_from(event)[0] == DELETED else 1):
        _send(writer, REPLY_HEADER.pack(WATCH_XID, -1, 0) + event)


async def _receive(reader: asyncio.StreamReader) -> bytes:
    (length,) = INT.unpack(await reader.readexactly(INT.size))
    return await reader.readexactly(length)


def _send(writer: asyncio.StreamWriter, frame: bytes) -> None:
    if not writer.is_closing():
        writer.write(_with_length(frame))


def _with_length(data: bytes) -> bytes:
    return INT.pack(len(data)) + data
