"""The websockets of open pages."""

from __future__ import annotations

import asyncio
import struct
import zlib
from collections.abc import Iterable
from functools import lru_cache

from aiohttp import WSCloseCode, web

PING_INTERVAL_S = 20.0
MAX_INCOMING_BYTES = 1024
MAX_CACHED_FRAMES = 16
"""How many of the latest messages are kept as frames, because many viewers get the same ones."""
CLOSE_TIMEOUT_S = 1.0
VIEWERS_PER_SLICE = 500
"""The number of viewers to write to before yielding to the event loop."""
TEXT_FRAME = 0x81
DEFLATED_TEXT_FRAME = 0xC1
SYNC_FLUSH_MARKER = b"\x00\x00\xff\xff"
"""The end of each compressed message, which isn't sent (RFC 7692, 7.2.1)."""
LENGTH_IN_2_BYTES = 126
LENGTH_IN_8_BYTES = 127
BACKLOG_BYTES = 1 << 20
"""The maximum unsent data for a viewer, besides the initial state. Slower viewers are disconnected, then reconnect."""


def websocket() -> web.WebSocketResponse:
    """Return a websocket that only sends."""
    return web.WebSocketResponse(heartbeat=PING_INTERVAL_S, max_msg_size=MAX_INCOMING_BYTES, timeout=CLOSE_TIMEOUT_S)


async def close_websockets(responses: Iterable[web.WebSocketResponse]) -> None:
    """Close websockets (1001, "come back") within `CLOSE_TIMEOUT_S`."""
    response_by_task = {}
    for response in responses:
        task = asyncio.create_task(response.close(code=WSCloseCode.GOING_AWAY, drain=False))
        response_by_task[task] = response
    if not response_by_task:
        return

    _, unfinished = await asyncio.wait(response_by_task, timeout=CLOSE_TIMEOUT_S)
    for task in unfinished:
        task.cancel()
        request = response_by_task[task]._req
        if request is not None and request.transport is not None:
            request.transport.abort()


class Viewer:
    """An open websocket. Frames are written directly to the transport, whose buffer serves as a bounded queue.

    Its messages are compressed if the browser `inflates` them.
    """

    __slots__ = ("inflates", "max_backlog_bytes", "response", "transport")

    def __init__(self, transport: asyncio.Transport, response: web.WebSocketResponse) -> None:
        self.transport = transport
        self.response = response
        self.inflates = response.compress == zlib.MAX_WBITS
        self.max_backlog_bytes = BACKLOG_BYTES

    def write(self, frames: bytes) -> bool:
        """Send frames. Returns False if the viewer was disconnected because it's too slow."""
        if self.transport.is_closing():
            return True
        if self.transport.get_write_buffer_size() > self.max_backlog_bytes:
            self.transport.abort()
            return False
        self.transport.write(frames)
        return True

    def allow_backlog(self) -> None:
        """Don't count what is unsent now against the limit, because the initial state may be large."""
        self.max_backlog_bytes = BACKLOG_BYTES + self.transport.get_write_buffer_size()


class Audience:
    """Viewers that get the same bytes, because they have the same pages open. So little work is left for each."""

    def __init__(self, *, inflates: bool) -> None:
        self.viewers: dict[Viewer, None] = {}
        self.message_count = 0
        """How many messages were added, without heartbeats. Browsers compare it with those that they have shown."""
        self.inflates = inflates
        self._frames: list[bytes] = []

    @property
    def has_unwritten(self) -> bool:
        """Whether messages wait for `write`. A viewer that joined now would get them after a newer state."""
        return bool(self._frames)

    def add(self, text: str) -> None:
        """Add a message to those that `write` sends."""
        self.message_count += 1
        self._frames.append(to_text_frame(text, deflated=self.inflates))

    def add_heartbeat(self, text: str) -> None:
        """Add a heartbeat, which is too short to be worth compressing."""
        self._frames.append(to_frame(text.encode(), first_byte=TEXT_FRAME))

    async def write(self) -> int:
        """Send the added messages. Returns how many viewers were disconnected because they are too slow."""
        frames = b"".join(self._frames)
        self._frames = []

        dropped_count = 0
        for written_count, viewer in enumerate(tuple(self.viewers), 1):
            if viewer in self.viewers and not viewer.write(frames):
                dropped_count += 1
            if written_count % VIEWERS_PER_SLICE == 0:
                await asyncio.sleep(0)
        return dropped_count


@lru_cache(MAX_CACHED_FRAMES)
def to_text_frame(text: str, *, deflated: bool = False) -> bytes:
    """Return the text as a websocket frame.

    It's `deflated` alone (RFC 7692, section 7.2.1), so that all viewers share one frame.
    """
    if not deflated:
        return to_frame(text.encode(), first_byte=TEXT_FRAME)
    deflate = zlib.compressobj(wbits=-zlib.MAX_WBITS)
    payload = deflate.compress(text.encode()) + deflate.flush(zlib.Z_SYNC_FLUSH)
    return to_frame(payload.removesuffix(SYNC_FLUSH_MARKER), first_byte=DEFLATED_TEXT_FRAME)


def to_frame(payload: bytes, first_byte: int) -> bytes:
    """Return an unmasked frame (RFC 6455, section 5.2)."""
    size = len(payload)
    if size < LENGTH_IN_2_BYTES:
        return struct.pack("!BB", first_byte, size) + payload
    if size < 1 << 16:
        return struct.pack("!BBH", first_byte, LENGTH_IN_2_BYTES, size) + payload
    return struct.pack("!BBQ", first_byte, LENGTH_IN_8_BYTES, size) + payload
