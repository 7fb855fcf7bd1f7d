"""Accept connections on an HTTPS port.

asyncio would complete the handshake before zkdash could count a connection, so one client could use up all files. It
would also hang up on plain HTTP, which health checks send, and people who type a URL without https://.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable
from typing import Protocol, cast

from aiohttp import web

from zkdash.common.tasks import add_task, cancel

_TLS_HANDSHAKE = b"\x16"
"""The first byte of a TLS connection (RFC 8446, section 5.1). No HTTP request begins with it."""


class Limits(Protocol):
    def admit(self, address: str) -> bool: ...

    def release(self, address: str) -> None: ...


class HttpsEntrance:
    """Passes each connection on, with or without TLS. One that isn't ready within `timeout_s` is closed."""

    def __init__(self, limits: Limits, get_context: Callable[[], ssl.SSLContext], timeout_s: float) -> None:
        self._limits = limits
        self._get_context = get_context
        self._timeout_s = timeout_s
        self._handshakes: set[asyncio.Task[None]] = set()

    def create_protocol(self, create_connection: Callable[[], web.RequestHandler]) -> asyncio.Protocol:
        """Return the protocol of a new connection, for `loop.create_server`."""
        return _NewConnection(lambda client, address: self._admit(client, address, create_connection))

    async def stop(self) -> None:
        await cancel(*self._handshakes)

    def _admit(self, client: socket.socket, address: str, create_connection: Callable[[], web.RequestHandler]) -> None:
        if self._limits.admit(address):
            add_task(self._handshakes, self._pass_on(client, address, create_connection))
        else:
            client.close()

    async def _pass_on(
        self, client: socket.socket, address: str, create_connection: Callable[[], web.RequestHandler]
    ) -> None:
        try:
            with client, contextlib.suppress(OSError):  # also failed handshakes and the timeout
                async with asyncio.timeout(self._timeout_s):
                    context = self._get_context() if await _peek(client) == _TLS_HANDSHAKE else None
                    owned_by_loop = socket.socket(fileno=client.detach())
                    await asyncio.get_running_loop().connect_accepted_socket(
                        create_connection, owned_by_loop, ssl=context
                    )
        finally:
            self._limits.release(address)  # from now on, the connection counts itself


class _NewConnection(asyncio.Protocol):
    """Takes a connection's socket from asyncio before anything is read from it."""

    def __init__(self, take: Callable[[socket.socket, str], None]) -> None:
        self._take = take

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        peer = transport.get_extra_info("peername")
        with contextlib.suppress(OSError):  # no more files
            self._take(transport.get_extra_info("socket").dup(), str(peer[0]) if peer else "")
        cast(asyncio.Transport, transport).abort()


async def _peek(client: socket.socket) -> bytes:
    """Wait for the first byte, and leave it unread."""
    loop = asyncio.get_running_loop()
    is_readable = asyncio.Event()
    loop.add_reader(client, is_readable.set)
    try:
        await is_readable.wait()
    finally:
        loop.remove_reader(client)
    return client.recv(1, socket.MSG_PEEK)
