"""Start a worker, follow its progress, ask it questions, and end it. worker.py is the other side."""

from __future__ import annotations

import asyncio
import os
import pickle
import socket
import struct
import sys

from zkdash.common.tasks import end
from zkdash.features.files.messages import Task

LENGTH = struct.Struct(">i")
"""What multiprocessing's Connection puts before each message."""
MAX_MESSAGE_BYTES = 64 << 20


class WorkerEndedError(Exception):
    """The process has ended, or sent something that isn't a message."""


class WorkerProcess:
    """`private_socket` leads to the process's server of a moment. No other process can connect to that."""

    def __init__(
        self,
        process: asyncio.subprocess.Process,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        private_socket: socket.socket,
    ) -> None:
        self._process = process
        self._reader = reader
        self._writer = writer
        self.private_socket = private_socket

    @classmethod
    async def start(cls, task: Task) -> WorkerProcess:
        """Raises OSError if the machine can't start another process."""
        messages, their_messages = socket.socketpair()
        private_socket, their_private_socket = socket.socketpair()
        with their_messages, their_private_socket:
            try:
                process = await _spawn(their_messages, their_private_socket)
            except BaseException:
                messages.close()
                private_socket.close()
                raise

        reader, writer = await asyncio.open_connection(sock=messages)
        worker = cls(process, reader, writer, private_socket)
        worker.send(task)
        return worker

    def send(self, message: object) -> None:
        pickled = pickle.dumps(message)
        self._writer.write(LENGTH.pack(len(pickled)) + pickled)

    async def receive(self) -> object:
        """Return the next message. Raises WorkerEndedError."""
        try:
            (length,) = LENGTH.unpack(await self._reader.readexactly(LENGTH.size))
            if not 0 < length <= MAX_MESSAGE_BYTES:
                raise WorkerEndedError
            return pickle.loads(await self._reader.readexactly(length))  # noqa: S301 - from worker.py
        except EOFError, OSError:
            raise WorkerEndedError from None

    async def wait_until_ended(self) -> None:
        await self._process.wait()

    async def end(self) -> None:
        self._writer.close()
        self.private_socket.close()
        await end(self._process)


async def _spawn(messages: socket.socket, private_socket: socket.socket) -> asyncio.subprocess.Process:
    environment = {"PYTHONPATH": os.pathsep.join(sys.path), "PYTHONUTF8": "1"}
    if "TMPDIR" in os.environ:  # where compressed snapshots are unpacked
        environment["TMPDIR"] = os.environ["TMPDIR"]

    command = [sys.executable, "-P", "-B", "-m", "zkdash.features.files.worker", str(private_socket.fileno())]
    return await asyncio.create_subprocess_exec(
        *command,
        stdin=messages.fileno(),
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.DEVNULL,
        pass_fds=[private_socket.fileno()],
        env=environment,
        start_new_session=True,
    )
