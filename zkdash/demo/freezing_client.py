"""A client that freezes and so loses its session. kazoo can't do that, so this speaks ZooKeeper's protocol itself."""

from __future__ import annotations

import contextlib
import socket
import struct
import threading
import time
from typing import NoReturn

from kazoo.protocol.serialization import Connect, Create, Ping
from kazoo.security import OPEN_ACL_UNSAFE

from zkdash.demo import LOOPBACK

SESSION_TIMEOUT_S = 20
"""Four times the 5 s in which zkdash asks for sessions. With a shorter one, it may not know how this one ended."""
PING_DURATION_S = 8
"""How long it sends pings, so that zkdash knows its session."""
FIRST_PAUSE_S = 5
"""On a busy machine, zkdash may miss the first session while it's still starting. So the next ones follow soon."""
MAX_PAUSE_S = 300
_EPHEMERAL = 1
_CREATE_XID = 1
_PING_XID = -2


def start(port: int, path: str) -> None:
    """Start a client that owns the ephemeral znode `path` and freezes, again and again until the process ends."""
    threading.Thread(target=_freeze_repeatedly, args=(port, path), name="freezing client", daemon=True).start()


def _freeze_repeatedly(port: int, path: str) -> NoReturn:
    pause_s = FIRST_PAUSE_S
    while True:
        # The demo may have stopped the server.
        with contextlib.suppress(OSError), socket.create_connection((LOOPBACK, port), SESSION_TIMEOUT_S) as connection:
            _create_and_ping(connection, path)
            time.sleep(2 * SESSION_TIMEOUT_S)  # frozen: the server expires the session
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, MAX_PAUSE_S)


def _create_and_ping(connection: socket.socket, path: str) -> None:
    handshake = Connect(
        protocol_version=0,
        last_zxid_seen=0,
        time_out=SESSION_TIMEOUT_S * 1000,
        session_id=0,
        passwd=bytes(16),
        read_only=False,
    )
    _send_request(connection, handshake.serialize())

    create = Create(path=path, data=b"nightly-export", acl=OPEN_ACL_UNSAFE, flags=_EPHEMERAL)
    _send_request(connection, struct.pack(">ii", _CREATE_XID, Create.type) + create.serialize())

    for _ in range(PING_DURATION_S):
        time.sleep(1)
        _send_request(connection, struct.pack(">ii", _PING_XID, Ping.type))


def _send_request(connection: socket.socket, request: bytes) -> None:
    """Send a request, and wait for the answer without reading it."""
    connection.sendall(struct.pack(">i", len(request)) + request)
    connection.recv(4096)
