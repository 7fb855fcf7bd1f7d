"""Suspend single threads of a Java process through its debug interface (JDWP), to simulate a server that is stuck."""

from __future__ import annotations

import re
import socket
import struct
from pathlib import Path
from typing import Self

from tests.support.deadlines import patience_s
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until

AGENT = "-agentlib:jdwp=transport=dt_socket,server=y,suspend=n,address=127.0.0.1:0"
"""The option of java that starts the interface; the process prints its port."""
LISTENING = re.compile(r"Listening for transport dt_socket at address: (\d+)")
HANDSHAKE = b"JDWP-Handshake"
HEADER = struct.Struct("!iiBH")
REPLY = 0x80
ID_SIZES, ALL_THREADS = (1, 7), (1, 4)
THREAD_NAME, THREAD_SUSPEND, THREAD_RESUME = (11, 1), (11, 2), (11, 3)


class Debugger:
    """A connection to a server that was started with AGENT. Suspended threads resume when it's closed."""

    def __init__(self, server: ZooKeeperServer) -> None:
        port = block_until(lambda: debug_port(server.log_file), "the port of the debug interface")
        self._link = socket.create_connection(("127.0.0.1", port), patience_s())
        self._number = 0
        self._link.sendall(HANDSHAKE)
        if self._receive(len(HANDSHAKE)) != HANDSHAKE:
            raise ConnectionError("no JDWP handshake")
        sizes = struct.unpack("!5i", self._ask(ID_SIZES))
        self._id_size = sizes[2]  # of objects, which threads are

    def suspend(self, name: str) -> None:
        """Stop the threads whose names begin with `name`. Raises LookupError if there is none."""
        self._each(name, THREAD_SUSPEND)

    def resume(self, name: str) -> None:
        """Resume the threads whose names begin with `name`."""
        self._each(name, THREAD_RESUME)

    def _each(self, name: str, command: tuple[int, int]) -> None:
        threads = [thread for thread, its_name in self._threads().items() if its_name.startswith(name)]
        if not threads:
            raise LookupError(f"no thread {name}; there are {sorted(self._threads().values())}")
        for thread in threads:
            self._ask(command, thread)

    def _threads(self) -> dict[bytes, str]:
        answer = self._ask(ALL_THREADS)
        (count,) = struct.unpack_from("!i", answer)
        threads = [answer[4 + at * self._id_size :][: self._id_size] for at in range(count)]
        return {thread: self._ask(THREAD_NAME, thread)[4:].decode() for thread in threads}

    def _ask(self, command: tuple[int, int], data: bytes = b"") -> bytes:
        self._number += 1
        which = command[0] << 8 | command[1]
        self._link.sendall(HEADER.pack(HEADER.size + len(data), self._number, 0, which) + data)
        while True:
            length, number, flags, error = HEADER.unpack(self._receive(HEADER.size))
            answer = self._receive(length - HEADER.size)
            if flags & REPLY and number == self._number:
                if error:
                    raise OSError(f"JDWP command {command}: error {error}")
                return answer

    def _receive(self, length: int) -> bytes:
        data = bytearray()
        while len(data) < length:
            chunk = self._link.recv(length - len(data))
            if not chunk:
                raise ConnectionError("the Java process has ended")
            data += chunk
        return bytes(data)

    def close(self) -> None:
        self._link.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def debug_port(log_file: Path) -> int | None:
    """Return the debug port that the server printed at its last start."""
    found = LISTENING.findall(log_file.read_text(errors="replace"))
    return int(found[-1]) if found else None
