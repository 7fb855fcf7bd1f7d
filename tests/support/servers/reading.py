"""A read-only client of a server, connected, for the tests of the protocol."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator

from tests.support.until import until
from zkdash.zookeeper.read_only_client import ReadOnlyClient
from zkdash.zookeeper.states import Signal


@contextlib.asynccontextmanager
async def reading(
    hosts: str, *, signals: list[Signal] | None = None, session_timeout_s: float = 20.0, connected: bool = True
) -> AsyncIterator[ReadOnlyClient]:
    """Return a client with its own session. `signals` collects the signals of its connection."""
    said: list[Signal] = [] if signals is None else signals
    client = ReadOnlyClient(hosts, session_timeout_s=session_timeout_s, listener=said.append)
    client.start_async()
    try:
        if connected:
            await until(lambda: client.connected, 10, f"a session with {hosts}")
        yield client
    finally:
        await client.close_async(0.5)
