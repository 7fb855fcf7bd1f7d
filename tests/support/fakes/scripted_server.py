"""A server that sends what a real ZooKeeper doesn't: nonsense, half a reply, another session, nothing."""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field

from tests.support.network.pieces import write_in_pieces
from tests.support.network.serving import serving_tcp
from zkdash.zookeeper.protocol import OWN_MS

Conversation = Callable[["Wire"], Awaitable[None]]


@dataclass
class Wire:
    """One connection, seen from the server's side."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def frame(self) -> bytes:
        (length,) = struct.unpack("!i", await self.reader.readexactly(4))
        return await self.reader.readexactly(length)

    async def send(self, data: bytes) -> None:
        await write_in_pieces(self.writer, data)

    async def say(self, payload: bytes) -> None:
        await self.send(struct.pack("!i", len(payload)) + payload)

    async def welcome(self, session_id: int = 1, timeout_ms: int = 20_000) -> bytes:
        """Accept the session and answer the first ping. Returns the payload of the ConnectRequest."""
        request = await self.frame()
        own_ms = OWN_MS if timeout_ms else 0  # otherwise, zkdash would open another session
        await self.say(connect_response(session_id, timeout_ms // 100 * 100 + own_ms))
        xid, _ = struct.unpack("!ii", (await self.frame())[:8])
        await self.say(struct.pack("!iqi", xid, 0, 0))
        return request

    async def answer_pings(self) -> None:
        while True:
            xid, _ = struct.unpack("!ii", (await self.frame())[:8])
            await self.say(struct.pack("!iqi", xid, 0, 0))


def connect_response(session_id: int, timeout_ms: int) -> bytes:
    """Return ZooKeeper's ConnectResponse: protocol, timeout, session, password, read-only."""
    return struct.pack("!iiqi", 0, timeout_ms, session_id, 16) + b"never only zeros" + b"\0"


@dataclass
class ScriptedServer:
    """The server. `script` has a function for each connection in turn; the last one serves all later ones."""

    script: list[Conversation]
    port: int = 0
    connections: int = 0
    tasks: set[asyncio.Task[None] | None] = field(default_factory=set)
    """The tasks of its open connections."""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.tasks.add(task := asyncio.current_task())
        talk = self.script[min(self.connections, len(self.script) - 1)]
        self.connections += 1
        try:
            await talk(Wire(reader, writer))
        finally:
            self.tasks.discard(task)


@contextlib.asynccontextmanager
async def scripted_server(*script: Conversation) -> AsyncIterator[ScriptedServer]:
    """Run a scripted server on a free loopback port."""
    one = ScriptedServer(list(script))
    async with serving_tcp(one.serve) as one.port:
        yield one
