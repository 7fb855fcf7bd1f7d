"""TCP connections within one process. Each is a pair of real sockets, so nothing can leave the process.

Unlike loopback, a pair delivers at once on every system, so the clock never jumps past data that is under way. And
addresses are the same in each run, however many stories play at the same time.
"""

from __future__ import annotations

import errno
import os
import socket
from collections import deque

Address = tuple[str, int]
_RealSocket = socket.socket

listeners: dict[Address, SimulatedSocket] = {}
dropping: set[Address] = set()
"""Attempts to connect to these never end."""
refusing: set[Address] = set()


def install() -> None:
    socket.socket = SimulatedSocket


def _create_pair() -> tuple[socket.socket, socket.socket]:
    return tuple(_RealSocket(fileno=end.detach()) for end in socket.socketpair())


class SimulatedSocket(_RealSocket):
    own_address: Address = ("127.0.0.1", 50_000)
    peer_address: Address | None = None

    def bind(self, address: Address) -> None:
        self.own_address = address

    def listen(self, _backlog: int = 0) -> None:
        """Become readable for each connection that waits to be accepted."""
        own_end, self._doorbell = _create_pair()
        self._become(own_end)
        self._waiting: deque[SimulatedSocket] = deque()
        listeners[self.own_address] = self

    def accept(self) -> tuple[socket.socket, Address]:
        self.recv(1)
        connection = self._waiting.popleft()
        return connection, connection.peer_address

    def connect(self, address: Address) -> None:
        if error := self.connect_ex(address):
            raise OSError(error, os.strerror(error))

    def connect_ex(self, address: Address) -> int:
        if self.type != socket.SOCK_STREAM:  # a datagram socket only asks for a route
            return 0
        if address in dropping:
            self._hang()
            return errno.EINPROGRESS
        if address in refusing or address not in listeners:
            return errno.ECONNREFUSED

        own_end, other_end = _create_pair()
        self._become(own_end)
        self.peer_address = address
        listeners[address].add_connection(other_end, self.own_address)
        return 0

    def add_connection(self, end: socket.socket, peer_address: Address) -> None:
        connection = SimulatedSocket(socket.AF_INET, socket.SOCK_STREAM, fileno=end.detach())
        connection.own_address = self.own_address
        connection.peer_address = peer_address
        self._waiting.append(connection)
        self._doorbell.send(b"!")

    def getsockname(self) -> Address:
        return self.own_address

    def getpeername(self) -> Address | None:
        return self.peer_address

    def setsockopt(self, *_arguments: object) -> None:
        """A pair of sockets has none of TCP's options."""

    def close(self) -> None:
        if listeners.get(self.own_address) is self:
            del listeners[self.own_address]
            self._doorbell.close()
            for connection in self._waiting:
                connection.close()
        super().close()

    def _hang(self) -> None:
        """Never become writable, because the buffer is full."""
        own_end, self._other_end = _create_pair()
        own_end.setblocking(False)
        own_end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1024)
        own_end.send(bytes(100_000))
        self._become(own_end)

    def _become(self, end: socket.socket) -> None:
        with end:
            os.dup2(end.fileno(), self.fileno(), inheritable=False)
        self.setblocking(False)
