"""A TCP server for tests that closes all its connections at the end."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

from zkdash.demo import LOOPBACK

Conversation = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
TURNS_TO_ACCEPT = 4
"""How many iterations of the event loop pass between an arriving connection and its handler."""


@contextlib.asynccontextmanager
async def serving_tcp(
    converse: Conversation,
    host: str | Sequence[str] | None = LOOPBACK,
    port: int = 0,
    tls: ssl.SSLContext | None = None,
) -> AsyncIterator[int]:
    """Listen on one or several hosts, or all (None), and hold a conversation on each connection. Yields the port.

    Each connection is closed when its conversation ends or the connection fails. Those that are still open at the end
    are closed, even if their conversation hasn't started.
    """
    conversations: set[asyncio.Task[None]] = set()

    async def hold(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, EOFError):
            await converse(reader, writer)

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        def close(ended: asyncio.Task[None]) -> None:
            conversations.discard(ended)
            writer.close()

        task = asyncio.create_task(hold(reader, writer))
        conversations.add(task)
        task.add_done_callback(close)  # not in hold(), which never runs if it is cancelled at once

    server = await asyncio.start_server(accept, host, port, ssl=tls)
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        await stop_listening(server)
        for task in conversations:
            task.cancel()
        await asyncio.gather(*conversations, return_exceptions=True)


async def stop_listening(server: asyncio.Server) -> None:
    """Close a server after it has accepted pending connections. Otherwise, asyncio can leave a socket open."""
    for listener in server.sockets:
        asyncio.get_running_loop().remove_reader(listener.fileno())
    for _ in range(TURNS_TO_ACCEPT):
        await asyncio.sleep(0)
    server.close()


@contextlib.asynccontextmanager
async def connected_to(host: str, port: int) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Open a connection, and close it at the end."""
    reader, writer = await asyncio.open_connection(host, port)
    try:
        yield reader, writer
    finally:
        writer.close()


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy data until the sender closes its connection, then close the receiver's."""
    with contextlib.suppress(OSError):
        while data := await reader.read(65_536):
            writer.write(data)
            await writer.drain()
    writer.close()
