"""Split the bytes that a server sends into frames."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any

from zkdash.zookeeper.protocol import INT

MAX_FRAME_BYTES = 64 * 1024 * 1024
"""Longer replies are skipped. jute.maxbuffer is 1 MiB by default; a list of a million children takes about 30 MiB."""

LONG_BYTES = 1024 * 1024
STALLED_S = 0.5
"""A long frame without new data for this time no longer counts as being received."""

MAX_FRAMES_PER_TURN = 64
HEAD_BYTES = 16
"""The number of bytes of a reply that are needed to identify its request."""


class NotAFrame(ValueError):
    """The server sent something that isn't a frame. `head` contains the first four bytes."""

    def __init__(self, length: int) -> None:
        super().__init__(f"a frame of {length} bytes")
        self.head = INT.pack(length)


class Frames(asyncio.Protocol):
    """A connection that splits the received bytes into frames.

    At first, frames are read one by one with `read()`. After `serve()`, each one is passed to `on_frame` as it
    arrives. Frames longer than MAX_FRAME_BYTES are skipped: their first HEAD_BYTES and length go to
    `on_too_long`, which raises if no request is waiting for them. An exception from these functions ends the
    connection.
    """

    def __init__(self, heard: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._on_data_received = heard
        self._transport: asyncio.Transport | None = None
        self._frames: deque[bytes] = deque()
        self._reader: asyncio.Future[None] | None = None
        self._on_frame: Callable[[bytes], None] | None = None
        self._on_too_long: Callable[[bytes, int], None] | None = None
        self._chunks: list[bytes] = []
        self._buffered_bytes = 0
        self._needed_bytes = 4
        self._bytes_to_skip = 0
        self._last_data_at = 0.0
        self._is_continuation_scheduled = False
        self._error: BaseException | None = None
        self.ended = self._loop.create_future()

    async def read(self) -> bytes:
        """Return the next frame.

        Raises IncompleteReadError if the connection has ended, OSError, and ValueError for an invalid length.
        """
        while not self._frames:
            if self.ended.done():
                self.ended.result()
                raise asyncio.IncompleteReadError(b"", None)
            self._reader = self._loop.create_future()
            await self._reader
        return self._frames.popleft()

    async def serve(self, on_frame: Callable[[bytes], None], on_too_long: Callable[[bytes, int], None]) -> None:
        """Pass on frames until the connection ends.

        Raises the reason: IncompleteReadError if the server hung up, OSError, or an exception from a callback.
        """
        self._on_frame, self._on_too_long = on_frame, on_too_long
        try:
            while self._frames:
                on_frame(self._frames.popleft())
        except Exception as error:
            self._fail(error)
        await self.ended
        raise asyncio.IncompleteReadError(b"", None)

    def put(self, payload: bytes | bytearray) -> None:
        """Send a frame. After the connection has ended, this does nothing; `serve` will report it."""
        if self._transport is not None:
            self._transport.write(INT.pack(len(payload)) + payload)

    def send(self, xid: int, request: Any) -> None:
        """Send a request with its number."""
        self.put(INT.pack(xid) + INT.pack(request.type) + request.serialize())

    def abort(self) -> None:
        """Disconnect immediately."""
        if self._transport is not None:
            self._transport.abort()

    def arriving(self) -> bool:
        """Whether a long frame is being received."""
        return (
            max(self._needed_bytes, self._bytes_to_skip) > LONG_BYTES
            and self._loop.time() - self._last_data_at < STALLED_S
        )

    def peer(self) -> tuple[str, int] | None:
        """Return the server's address (ip, port), or None if there is no connection or it's a private socket."""
        peername = None if self._transport is None else self._transport.get_extra_info("peername")
        return (peername[0], peername[1]) if peername else None

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]  # streams always have an asyncio.Transport

    def connection_lost(self, exc: Exception | None) -> None:
        error = self._error or exc
        if not self.ended.done():
            if error is None:
                self.ended.set_result(None)
            else:
                self.ended.set_exception(error)
                self.ended.exception()  # mark it as retrieved, because nobody may be waiting for it
        self._transport = None
        self._wake()

    def data_received(self, data: bytes) -> None:
        self._on_data_received()
        self._last_data_at = self._loop.time()
        if self._bytes_to_skip:
            skipped = min(self._bytes_to_skip, len(data))
            self._bytes_to_skip -= skipped
            data = data[skipped:]
        self._chunks.append(data)
        self._buffered_bytes += len(data)
        if not self._is_continuation_scheduled:
            self._split_frames()

    def _split_frames(self) -> None:
        """Pass on complete frames, at most MAX_FRAMES_PER_TURN at a time, so that other work gets a turn."""
        self._is_continuation_scheduled = False
        if self._buffered_bytes < self._needed_bytes or self._error is not None:
            return
        data = b"".join(self._chunks) if len(self._chunks) > 1 else self._chunks[0]
        offset = 0
        try:
            for _ in range(MAX_FRAMES_PER_TURN):
                rest = len(data) - offset
                self._needed_bytes = 4
                if rest < 4:
                    break
                (length,) = INT.unpack_from(data, offset)
                if not 0 <= length <= MAX_FRAME_BYTES:
                    if length < 0 or self._on_too_long is None:
                        raise NotAFrame(length)
                    self._needed_bytes = 4 + HEAD_BYTES
                    if rest < self._needed_bytes:
                        break
                    self._on_too_long(data[offset + 4 : offset + 4 + HEAD_BYTES], length)
                    end = min(offset + 4 + length, len(data))
                    self._bytes_to_skip = 4 + length - (end - offset)
                    offset, self._needed_bytes = end, 4
                    continue
                self._needed_bytes = 4 + length
                if rest < self._needed_bytes:
                    break
                end = offset + self._needed_bytes
                self._deliver_frame(data[offset + 4 : end])
                offset = end
            else:
                self._needed_bytes = 4
                self._continue_later()
        except Exception as error:
            self._fail(error)
        left = data[offset:]
        self._chunks = [left] if left else []
        self._buffered_bytes = len(left)

    def _deliver_frame(self, frame: bytes) -> None:
        if self._on_frame is not None:
            self._on_frame(frame)
        else:
            self._frames.append(frame)
            self._wake()

    def _continue_later(self) -> None:
        self._is_continuation_scheduled = True
        if self._transport is not None:
            self._transport.pause_reading()
        self._loop.call_soon(self._go_on)

    def _go_on(self) -> None:
        self._split_frames()
        if not self._is_continuation_scheduled and self._transport is not None:
            self._transport.resume_reading()

    def _fail(self, error: Exception) -> None:
        self._error = error
        self.abort()

    def _wake(self) -> None:
        if self._reader is not None and not self._reader.done():
            self._reader.set_result(None)
