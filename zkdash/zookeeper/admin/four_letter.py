"""Send commands as four-letter words to the client port.

`ask_over_raw_socket` uses a socket and two callbacks, because asyncio's streams take three times as long as their
system calls.
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import ssl
import time
from collections.abc import Callable

from zkdash.zookeeper.admin import (
    ByteCounter,
    CommandError,
    FailureReason,
    TlsFailed,
    make_hung_up_error,
    make_too_large_error,
    to_command_error,
)
from zkdash.zookeeper.handshake import describe_tls_error, diagnose_tls_error

MAX_ANSWER_BYTES = 32 * 1024 * 1024
CHUNK_BYTES = 256 * 1024
MAX_REFUSAL_BYTES = 200
NOT_ALLOWED_TEXT = b"is not executed because it is not in the whitelist"
NOT_SERVING_TEXT = b"instance is not currently serving requests"
EXPECTED_TEXT_BY_WORD = {
    "conf": b"clientPort",
    "cons": b"recved=",
    "dump": b"Sessions with Ephemerals",
    "mntr": b"zk_",
    "srvr": b"eeper version: ",
}
"""Text that valid answers contain, both from ZooKeeper and from ClickHouse Keeper."""
MAX_PROBE_ANSWER_BYTES = 1024 * 1024
MAX_MNTR_BYTES = 16 * 1024 * 1024
"""`mntr` has several lines for each child of the root that has ever existed since the server started."""
RAW_SOCKET_CHUNK_BYTES = 64 * 1024


async def ask(
    ip: str,
    port: int,
    word: str,
    *,
    tls: Callable[[], ssl.SSLContext] | None,
    host: str,
    limit: int = MAX_ANSWER_BYTES,
    counter: ByteCounter | None = None,
) -> bytes:
    """Send a four-letter word and return the raw answer. Raises CommandError. There is no timeout."""
    try:
        context = await asyncio.to_thread(tls) if tls is not None else None
        reader, writer = await asyncio.open_connection(ip, port, ssl=context, server_hostname=host if context else None)
        try:
            writer.write(word.encode())
            body = await _read_to_end(reader, limit, counter or ByteCounter())
        finally:
            writer.transport.abort()
    except ssl.SSLError as error:
        raise TlsFailed(describe_tls_error(error), diagnose_tls_error(error)) from None
    except OSError as error:
        raise to_command_error(error) from None
    return validate_answer(word, body)


async def _read_to_end(reader: asyncio.StreamReader, limit: int, counter: ByteCounter) -> bytes:
    body = bytearray()
    try:
        while chunk := await reader.read(CHUNK_BYTES):
            body += chunk
            counter.received_bytes += len(chunk)
            if len(body) > limit:
                raise make_too_large_error(limit)
    except ConnectionResetError:
        if not body:
            raise
        # Some relays reset the connection after the answer.
    return bytes(body)


def validate_answer(word: str, body: bytes) -> bytes:
    """Return the answer if it's valid. Raises CommandError."""
    head = body[:MAX_REFUSAL_BYTES]
    if NOT_ALLOWED_TEXT in head:
        raise CommandError(FailureReason.NOT_ALLOWED, "not in 4lw.commands.whitelist")
    if NOT_SERVING_TEXT in head:
        raise CommandError(FailureReason.NOT_SERVING, "it's not serving requests")
    if not body:
        raise make_hung_up_error()
    if not _looks_like_answer_to(word, body):
        raise CommandError(FailureReason.NONSENSE, f"unexpected response to {word}")
    return body


def _looks_like_answer_to(word: str, body: bytes) -> bool:
    if word in EXPECTED_TEXT_BY_WORD:
        return EXPECTED_TEXT_BY_WORD[word] in body
    if word == "wchp":
        return not body.strip() or body.startswith(b"/")  # no watches, or a watched path
    return True


class RawSocketAnswer(asyncio.Future[bytes]):
    """The future answer to a four-letter word. `connected` is true once the host has accepted the connection."""

    connected = False
    answered_at = 0.0
    """When the answer was complete (time.monotonic()), which may be long before anybody looks at it."""


def ask_over_raw_socket(ip: str, port: int, word: bytes) -> RawSocketAnswer:
    """Send a four-letter word. Return a future with the raw answer or a CommandError.

    There is no timeout. Cancelling the future closes the socket.
    """
    return _Exchange(asyncio.get_running_loop(), ip, port, word).future


class _Exchange:
    __slots__ = ("_chunks", "_fd", "_loop", "_received_bytes", "_socket", "_word", "future")

    def __init__(self, loop: asyncio.AbstractEventLoop, ip: str, port: int, word: bytes) -> None:
        self.future = RawSocketAnswer(loop=loop)
        self._loop = loop
        self._word = word
        self._chunks: list[bytes] = []
        self._received_bytes = 0
        try:
            self._socket = socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET, socket.SOCK_STREAM)
        except OSError as error:
            self.future.set_exception(to_command_error(error))
            return
        self._fd = self._socket.fileno()
        self.future.add_done_callback(self._close)
        try:
            self._socket.setblocking(False)
            error_code = self._socket.connect_ex((ip, port))
        except (OSError, ValueError, OverflowError) as error:
            self._fail(to_command_error(error if isinstance(error, OSError) else OSError(str(error))))
            return
        if error_code == 0:
            self._send_word()
        elif error_code == errno.EINPROGRESS:
            loop.add_writer(self._fd, self._on_connect_finished)
        else:
            self._fail(to_command_error(OSError(error_code, os.strerror(error_code))))

    def _on_connect_finished(self) -> None:
        self._loop.remove_writer(self._fd)
        error_code = self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if error_code:
            self._fail(to_command_error(OSError(error_code, os.strerror(error_code))))
        else:
            self._send_word()

    def _send_word(self) -> None:
        self.future.connected = True
        try:
            self._socket.send(self._word)  # four bytes always fit
        except OSError as error:
            self._fail(to_command_error(error))
            return
        self._loop.add_reader(self._fd, self._read_answer)

    def _read_answer(self) -> None:
        try:
            while chunk := self._socket.recv(RAW_SOCKET_CHUNK_BYTES):
                self._chunks.append(chunk)
                self._received_bytes += len(chunk)
                limit = MAX_MNTR_BYTES if self._word == b"mntr" else MAX_PROBE_ANSWER_BYTES
                if self._received_bytes > limit:
                    self._fail(make_too_large_error(limit))
                    return
                if len(chunk) == RAW_SOCKET_CHUNK_BYTES:
                    return  # let other work run before reading more of a long answer
        except BlockingIOError:
            return
        except OSError as error:
            if not self._chunks:  # some relays reset the connection after the answer
                self._fail(to_command_error(error))
                return
        if not self.future.done():
            self.future.answered_at = time.monotonic()
            self.future.set_result(b"".join(self._chunks))

    def _fail(self, error: CommandError) -> None:
        if not self.future.done():
            self.future.set_exception(error)

    def _close(self, _: asyncio.Future[bytes]) -> None:
        if self._fd >= 0:
            self._loop.remove_writer(self._fd)
            self._loop.remove_reader(self._fd)
            self._fd = -1
            self._socket.close()
