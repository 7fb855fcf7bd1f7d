"""Clients that need hardly any CPU time or threads, unlike KazooClient, and that come from any loopback address."""

from __future__ import annotations

import contextlib
import socket
import struct
import threading
import time
from collections.abc import Iterator

from kazoo.protocol.serialization import Connect, GetData

from tests.support.deadlines import patience_s
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import LOOPBACK

LONGEST_TIMEOUT_MS = 600_000
"""These clients send no pings, so they ask for a session timeout that the server has to limit."""


def _framed(body: bytes) -> bytes:
    return struct.pack(">i", len(body)) + body


def open_session(
    server: ZooKeeperServer,
    source: str = LOOPBACK,
    timeout_s: float = 0.0,
    *,
    session_timeout_ms: int = LONGEST_TIMEOUT_MS,
) -> socket.socket:
    """Open a session from this address. Raises OSError if the server refuses it, or doesn't answer in time."""
    link = socket.create_connection((LOOPBACK, server.client_port), timeout_s or patience_s(), (source, 0))
    with contextlib.ExitStack() as stack:
        stack.enter_context(link)
        link.sendall(_framed(Connect(0, 0, session_timeout_ms, 0, bytes(16), False).serialize()))
        if not link.recv(1 << 10):
            raise ConnectionRefusedError
        stack.pop_all()
    return link


@contextlib.contextmanager
def reading(server: ZooKeeperServer, path: str, per_s: float, source: str = LOOPBACK) -> Iterator[None]:
    """Read a znode again and again meanwhile, without waiting for the answers."""
    request, ends = _framed(struct.pack(">ii", 1, GetData.type) + GetData(path, None).serialize()), threading.Event()

    def send() -> None:
        began, sent = time.monotonic(), 0
        while not ends.wait(0.2):
            due = min(round(per_s * (time.monotonic() - began)) - sent, 1000)
            link.sendall(request * due)
            sent += due
        link.shutdown(socket.SHUT_RDWR)

    def discard() -> None:
        with contextlib.suppress(OSError):
            while link.recv(1 << 20):
                pass

    with open_session(server, source) as link:
        threads = [threading.Thread(target=work) for work in (send, discard)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            ends.set()
            for thread in threads:
                thread.join()
