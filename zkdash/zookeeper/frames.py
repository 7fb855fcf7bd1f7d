"""Split the bytes that a server sends into frames."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any

from kazoo.protocol.connection import PING_XID, WATCH_XID

from zkdash.zookeeper.protocol import INT

MAX_FRAME_BYTES = 64 * 1024 * 1024
"""Longer replies are skipped. jute.maxbuffer is 1 MiB by default; a list of a million children takes about 30 MiB."""

MAX_FRAMES_PER_TURN = 64
LENGTH_BYTES = INT.size
"""Each frame begins with its length."""
REPLY_HEADER_BYTES = 16
"""The number of bytes of a reply that are needed to identify its request."""
EVENT_AND_PING_XIDS = (INT.pack(WATCH_XID), INT.pack(PING_XID))


class NotAFrame(ValueError):
    """The server sent something that isn't a frame. `head` contains the first four bytes."""

    def __init__(self, length: int) -> None:
        super().__init__(f"a frame of {length} bytes")
        self.head = INT.pack(length)


class Frames(asyncio.Protocol):
    """A connection that splits the received bytes into frames.

    At first, frames are read one by one with `read()`. After `deliver_until_closed()`, each one is passed to `on_frame`
    as it arrives. Frames longer than MAX_FRAME_BYTES are skipped: their first REPLY_HEADER_BYTES and length go to
    `on_too_long`, which raises if no request is waiting for them. An exception from these functions ends the
    connection.
    """

    def __init__(self, on_data_received: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._on_data_received = on_data_received
        self._transport: asyncio.Transport | None = None
        self._unread_frames: deque[bytes] = deque()
        self._waiting_reader: asyncio.Future[None] | None = None
        self._on_frame: Callable[[bytes], None] | None = None
        self._on_too_long: Callable[[bytes, int], None] | None = None
        self._chunks: list[bytes] = []
        self._buffered_bytes = 0
        self._needed_bytes = LENGTH_BYTES
        self._bytes_to_skip = 0
        self._is_continuation_scheduled = False
        self._error: BaseException | None = None
        self.closed = self._loop.create_future()
        self.reply_bytes = 0
        """How many bytes have arrived, also of an incomplete frame, without watch events and replies to pings."""

    async def read(self) -> bytes:
        """Return the next frame.

        Raises IncompleteReadError if the connection has ended, OSError, and ValueError for an invalid length.
        """
        while not self._unread_frames:
            if self.closed.done():
                self.closed.result()
                raise asyncio.IncompleteReadError(b"", None)
            self._waiting_reader = self._loop.create_future()
            await self._waiting_reader
        return self._unread_frames.popleft()

    async def deliver_until_closed(
        self, on_frame: Callable[[bytes], None], on_too_long: Callable[[bytes, int], None]
    ) -> None:
        """Pass on frames until the connection ends.

        Raises the reason: IncompleteReadError if the server hung up, OSError, or an exception from a callback.
        """
        self._on_frame = on_frame
        self._on_too_long = on_too_long
        try:
            while self._unread_frames:
                on_frame(self._unread_frames.popleft())
        except Exception as error:
            self._fail(error)
        await self.closed
        raise asyncio.IncompleteReadError(b"", None)

    def send_frame(self, payload: bytes | bytearray) -> None:
        """Send a frame. After the connection has ended, this does nothing; `deliver_until_closed` will report it."""
        if self._transport is not None:
            self._transport.write(INT.pack(len(payload)) + payload)

    def send_request(self, xid: int, request: Any) -> None:
        """Send a request with its number."""
        self.send_frame(INT.pack(xid) + INT.pack(request.type) + request.serialize())

    def abort(self) -> None:
        """Disconnect immediately."""
        if self._transport is not None:
            self._transport.abort()

    def get_peer_endpoint(self) -> tuple[str, int] | None:
        """Return the server's address (ip, port), or None if there is no connection or it's a private socket."""
        peername = None if self._transport is None else self._transport.get_extra_info("peername")
        return (peername[0], peername[1]) if peername else None

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]  # streams always have an asyncio.Transport

    def connection_lost(self, exc: Exception | None) -> None:
        error = self._error or exc
        if not self.closed.done():
            if error is None:
                self.closed.set_result(None)
            else:
                self.closed.set_exception(error)
                self.closed.exception()  # mark it as retrieved, because nobody may be waiting for it
        self._transport = None
        self._wake_reader()

    def data_received(self, data: bytes) -> None:
        self._on_data_received()
        self.reply_bytes += len(data)
        if self._bytes_to_skip:
            skipped_bytes = min(self._bytes_to_skip, len(data))
            self._bytes_to_skip -= skipped_bytes
            data = data[skipped_bytes:]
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
                next_offset = self._deliver_frame_at(data, offset)
                if next_offset is None:
                    break
                offset = next_offset
            else:
                self._needed_bytes = LENGTH_BYTES
                self._continue_later()
        except Exception as error:
            self._fail(error)

        unprocessed = data[offset:]
        self._chunks = [unprocessed] if unprocessed else []
        self._buffered_bytes = len(unprocessed)

    def _deliver_frame_at(self, data: bytes, offset: int) -> int | None:
        """Pass on one frame. Return the offset after it, or None if it lacks some of its `_needed_bytes`."""
        available_bytes = len(data) - offset
        if available_bytes < LENGTH_BYTES:
            self._needed_bytes = LENGTH_BYTES
            return None

        (length,) = INT.unpack_from(data, offset)
        if not 0 <= length <= MAX_FRAME_BYTES:
            return self._skip_too_long_frame(data, offset, length)

        self._needed_bytes = LENGTH_BYTES + length
        if available_bytes < self._needed_bytes:
            return None

        end: int = offset + self._needed_bytes
        frame = data[offset + LENGTH_BYTES : end]
        if frame.startswith(EVENT_AND_PING_XIDS):
            self.reply_bytes -= self._needed_bytes
        if self._on_frame is not None:
            self._on_frame(frame)
        else:
            self._unread_frames.append(frame)
            self._wake_reader()
        return end

    def _skip_too_long_frame(self, data: bytes, offset: int, length: int) -> int | None:
        """Return the offset after as much of the frame as has arrived, or None if its header is incomplete."""
        if length < 0 or self._on_too_long is None:
            self._needed_bytes = LENGTH_BYTES
            raise NotAFrame(length)

        self._needed_bytes = LENGTH_BYTES + REPLY_HEADER_BYTES
        if len(data) - offset < self._needed_bytes:
            return None

        start = offset + LENGTH_BYTES
        self._on_too_long(data[start : start + REPLY_HEADER_BYTES], length)

        arrived_bytes = min(length, len(data) - start)
        self._bytes_to_skip = length - arrived_bytes
        return start + arrived_bytes

    def _continue_later(self) -> None:
        self._is_continuation_scheduled = True
        if self._transport is not None:
            self._transport.pause_reading()
        self._loop.call_soon(self._continue_splitting)

    def _continue_splitting(self) -> None:
        self._split_frames()
        if not self._is_continuation_scheduled and self._transport is not None:
            self._transport.resume_reading()

    def _fail(self, error: Exception) -> None:
        self._error = error
        self.abort()

    def _wake_reader(self) -> None:
        if self._waiting_reader is not None and not self._waiting_reader.done():
            self._waiting_reader.set_result(None)
