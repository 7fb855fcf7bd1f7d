"""Event loops that don't end in the middle of closing a TLS connection.

A TLS connection that was closed keeps its socket until the peer says goodbye too, and aiohttp doesn't wait for that.
zkdash's loop goes on, but a test's loop may end first, which looks like a socket that nobody closed.
"""

from __future__ import annotations

import asyncio
from asyncio.sslproto import SSLProtocol, SSLProtocolState

CLOSED = (SSLProtocolState.FLUSHING, SSLProtocolState.SHUTDOWN)


def skip_goodbyes_when_loops_end() -> None:
    """Let each loop cut its closed TLS connections when it ends. One that nobody closed still fails its test."""
    asyncio.SelectorEventLoop.shutdown_asyncgens = _shutdown_asyncgens_and_tls


async def _shutdown_asyncgens_and_tls(loop: asyncio.SelectorEventLoop) -> None:
    await asyncio.BaseEventLoop.shutdown_asyncgens(loop)
    for transport in list(loop._transports.values()):
        protocol = transport.get_protocol()
        if isinstance(protocol, SSLProtocol) and protocol._state in CLOSED:
            transport.abort()
