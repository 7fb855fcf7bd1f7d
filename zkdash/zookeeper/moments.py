"""Read a past moment through the same container as a cluster.

A moment is a tree of znodes that was replayed from ZooKeeper's files. One of zkdash's own processes serves it.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import socket
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

from zkdash.common.events import Observation
from zkdash.config.clusters import ClusterConfig
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.container import ClusterContainer

SERVER = ("moment.invalid", 1)
"""Stands in the place of a moment's servers, because a client needs one. Nothing looks it up or connects to it."""
SESSION_TIMEOUT_S = 3600.0
"""The server answers no pings while it works on a long request."""
READ_TIMEOUT_S = 20.0


class MomentContainer(ClusterContainer):
    as_of_ms: int | None = None
    """When the moment was (UTC ms); None if the files don't say."""

    def _log_observation(self, observation: Observation) -> None:
        """Log nothing, because opening and closing a moment isn't a change of any cluster."""


@contextlib.asynccontextmanager
async def connect_to_moment(
    config: ClusterConfig, private_socket: socket.socket, as_of_ms: int | None
) -> AsyncIterator[MomentContainer]:
    """Connect through the socket, and disconnect on exit. Raises TimeoutError.

    The container has a bus of its own, so that no service hears of it.
    """
    state_changed = asyncio.Event()
    private_bus = SimpleNamespace(publish=lambda *_: state_changed.set())
    stub_service: Any = SimpleNamespace(App=SimpleNamespace(PubSub=private_bus), ProactorService=None)

    container = MomentContainer(stub_service, config)
    container.as_of_ms = as_of_ms
    container.read_timeout_s = READ_TIMEOUT_S
    container.max_unasked_children = math.inf  # its server is zkdash's own process
    host, port = SERVER
    container.connection.private_address = Address(host, port, ip="", private_socket=private_socket)

    container.start()
    try:
        async with asyncio.timeout(READ_TIMEOUT_S):
            while not container.is_connected():
                state_changed.clear()
                await state_changed.wait()
        yield container
    finally:
        await container._stop()
