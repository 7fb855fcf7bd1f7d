"""No connection to a test's own server stays open after the test."""

from __future__ import annotations

import asyncio
import contextlib
import socket

import pytest

from tests.support.network.faults import Proxy
from tests.support.network.serving import serving_tcp


@pytest.mark.gate
def test_proxy_cuts_connections_however_late_they_came() -> None:
    for _ in range(200):
        with Proxy() as tarpit:
            client = socket.create_connection((tarpit.host, tarpit.port), 5)
        with client, pytest.raises(ConnectionResetError):
            client.recv(1)


async def nothing(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Wait forever."""
    await asyncio.Event().wait()


@pytest.mark.parametrize("turns", range(1, 7))
async def test_connection_is_closed_however_late_it_came(turns: int) -> None:
    async with serving_tcp(nothing) as port:
        client = socket.create_connection(("127.0.0.1", port), 5)
        for _ in range(turns):
            await asyncio.sleep(0)
    with client, contextlib.suppress(ConnectionResetError):
        assert await asyncio.to_thread(client.recv, 1) == b""
