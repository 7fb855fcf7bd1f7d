"""A client that freezes and so loses its session. kazoo can't do that, so this speaks ZooKeeper's protocol itself."""

from __future__ import annotations

import contextlib
import itertools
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
"""How long it sends pings before it can be frozen, so that zkdash knows its session."""
_EPHEMERAL = 1
_CREATE_XID = 1
_PING_XID = -2
_ERROR_CODE = slice(16, 20)
"""In a reply, it follows the length, the xid and the zxid."""


class FreezingClient:
    """Owns the ephemeral znode `path` until the process ends, except while it's frozen for too long."""

    def __init__(self, port: int, path: str) -> None:
        self._port = port
        self._path = path
        self._may_run = threading.Event()
        self._may_run.set()

    def start(self) -> None:
        threading.Thread(target=self._connect_repeatedly, name="freezing client", daemon=True).start()

    def freeze(self) -> None:
        """Stop its pings, so that the server expires its session."""
        self._may_run.clear()

    def thaw(self) -> None:
        """Let it go on, with a new session if it has to."""
        self._may_run.set()

    def _connect_repeatedly(self) -> NoReturn:
        while True:
            # The session may have expired, or the demo may have stopped the server.
            with (
                contextlib.suppress(OSError),
                socket.create_connection((LOOPBACK, self._port), SESSION_TIMEOUT_S) as connection,
            ):
                _open_session(connection)
                self._keep_znode(connection)
            time.sleep(1)

    def _keep_znode(self, connection: socket.socket) -> None:
        create = Create(path=self._path, data=b"nightly-export", acl=OPEN_ACL_UNSAFE, flags=_EPHEMERAL)
        has_znode = False  # that of the previous session stays until the server expires it
        for age_s in itertools.count():
            if has_znode:
                _send_request(connection, struct.pack(">ii", _PING_XID, Ping.type))
            else:
                reply = _send_request(connection, struct.pack(">ii", _CREATE_XID, Create.type) + create.serialize())
                has_znode = reply[_ERROR_CODE] == bytes(4)

            time.sleep(1)
            if has_znode and age_s >= PING_DURATION_S:
                self._may_run.wait()


def _open_session(connection: socket.socket) -> None:
    handshake = Connect(
        protocol_version=0,
        last_zxid_seen=0,
        time_out=SESSION_TIMEOUT_S * 1000,
        session_id=0,
        passwd=bytes(16),
        read_only=False,
    )
    _send_request(connection, handshake.serialize())


def _send_request(connection: socket.socket, request: bytes) -> bytes:
    """Send a request, and return the reply. Raises OSError."""
    connection.sendall(struct.pack(">i", len(request)) + request)
    reply = connection.recv(4096)
    if not reply:
        raise ConnectionResetError("the server has closed the connection")
    return reply
