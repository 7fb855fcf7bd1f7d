"""A TCP proxy that drops, refuses, delays or cuts connections.

Proxies run on an event loop in their own thread, so that tests can use them from anywhere.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import socket
import struct
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Self

from tests.support.deadlines import patience_s
from tests.support.network.serving import stop_listening
from zkdash.demo import LOOPBACK, free_port

CHUNK_BYTES = 65_536
_lock = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None


class ProxyMode(enum.Enum):
    """What a proxy does with the data it receives."""

    PASS = "pass"
    SWALLOW = "swallow"
    REFUSE = "refuse"


class Proxy:
    """Listens on `port` in front of the server at `target` ("host:port"). Without a target it never answers.

    `rewrite` receives the first data that a client sends on each connection and returns what to send to the
    server.
    `accepted` counts connections, `forwarded` the bytes that it passed on, and `swallowed` those that it discarded.
    """

    def __init__(
        self,
        target: str = "",
        *,
        rewrite: Callable[[bytes], bytes] | None = None,
        host: str = LOOPBACK,
        port: int | None = None,
    ) -> None:
        self.target = target
        self.rewrite = rewrite
        self.host = host
        self.port = port or free_port()
        self.accepted = 0
        self.forwarded = 0
        self.swallowed = 0
        self._mode = ProxyMode.PASS if target else ProxyMode.SWALLOW
        self._delay_s = 0.0
        self._bytes_per_s = 0
        self._listener: asyncio.Server | None = None
        self._links: set[_Link] = set()

    @property
    def address(self) -> str:
        """Where clients connect: HOST:PORT."""
        return f"{self.host}:{self.port}"

    def start(self) -> Self:
        """Start listening."""
        _on_loop(self._listen())
        return self

    def close(self) -> None:
        """Cut all connections and stop listening."""
        self.refuse()

    def heal(self) -> None:
        """Forward everything again. Connections that lost data in a black hole are cut."""
        _on_loop(self._become(ProxyMode.PASS, cut=self._mode is not ProxyMode.PASS))

    def black_hole(self) -> None:
        """Accept connections, but discard all data, also on existing ones."""
        self.swallowed = 0
        _on_loop(self._become(ProxyMode.SWALLOW, cut=False))

    def refuse(self) -> None:
        """Cut all connections and refuse new ones."""
        _on_loop(self._become(ProxyMode.REFUSE, cut=True))

    def cut(self) -> None:
        """Cut all existing connections; new ones are accepted."""
        _on_loop(self._become(self._mode, cut=True))

    def delay(self, seconds: float) -> None:
        """Delay all data in both directions by this time."""
        self._delay_s = seconds

    def throttle(self, bytes_per_s: int) -> None:
        """Limit each direction of each connection to this rate. What doesn't fit waits at its sender."""
        self._bytes_per_s = bytes_per_s

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.close()

    async def _become(self, mode: ProxyMode, *, cut: bool) -> None:
        self._mode = mode
        if mode is not ProxyMode.REFUSE:
            await self._listen()
        elif self._listener is not None:
            await stop_listening(self._listener)
            self._listener = None
        if cut:
            for link in list(self._links):
                link.cut()

    async def _listen(self) -> None:
        if self._listener is None:
            self._listener = await asyncio.start_server(self._serve, self.host, self.port)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.accepted += 1
        link = _Link([writer])
        self._links.add(link)
        try:
            await self._forward(link, reader, writer)
        except OSError:
            pass
        finally:
            self._links.discard(link)
            link.cut()

    async def _forward(self, link: _Link, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        first = await reader.read(CHUNK_BYTES)
        if self._mode is not ProxyMode.PASS or not first:
            while await reader.read(CHUNK_BYTES):
                pass
            return
        host, port = self.target.rsplit(":", 1)
        to_reader, to_writer = await asyncio.open_connection(host, int(port))
        link.writers.append(to_writer)
        await self._write(to_writer, self.rewrite(first) if self.rewrite else first)
        pumps = [asyncio.create_task(self._pump(reader, to_writer)), asyncio.create_task(self._pump(to_reader, writer))]
        _, others = await asyncio.wait(pumps, return_when=asyncio.FIRST_COMPLETED)
        for pump in others:
            pump.cancel()

    async def _pump(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while chunk := await reader.read(CHUNK_BYTES):
                await self._write(writer, chunk)

    async def _write(self, writer: asyncio.StreamWriter, chunk: bytes) -> None:
        if self._delay_s:
            await asyncio.sleep(self._delay_s)
        if self._bytes_per_s:
            await asyncio.sleep(len(chunk) / self._bytes_per_s)
        if self._mode is not ProxyMode.PASS:
            self.swallowed += len(chunk)
            return
        self.forwarded += len(chunk)
        writer.write(chunk)
        await writer.drain()


class _Link:
    """Both sides of a proxied connection."""

    def __init__(self, writers: list[asyncio.StreamWriter]) -> None:
        self.writers = writers

    def cut(self) -> None:
        """Reset both sides, like the kernel of a dying machine."""
        for writer in self.writers:
            link = writer.get_extra_info("socket")
            with contextlib.suppress(OSError):
                link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            writer.transport.abort()


def without_session(request: bytes) -> bytes:
    """A `rewrite` that makes every ConnectRequest ask for a new session, as if the server had forgotten the old one.

    ConnectRequest (zookeeper.jute): length 4, protocolVersion 4, lastZxidSeen 8, timeOut 4, sessionId 8, passwd
    (length 4, 16 bytes), readOnly 1.
    """
    return request[:20] + bytes(8) + request[28:32] + bytes(16) + request[48:]


def _on_loop[T](work: Coroutine[Any, Any, T]) -> T:
    global _loop
    with _lock:
        if _loop is None:
            _loop = asyncio.new_event_loop()
            threading.Thread(target=_loop.run_forever, name="faults", daemon=True).start()
    return asyncio.run_coroutine_threadsafe(work, _loop).result(patience_s())
