"""Read the body of an HTTP response, up to a limit."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from aiohttp import ClientResponse


class BodyTooLarge(ValueError):
    """A body is larger than its limit."""

    def __init__(self, received: bytearray, max_bytes: int) -> None:
        super().__init__(f"the response exceeds {max_bytes:,} bytes")
        self._received = received
        self._max_bytes = max_bytes

    @property
    def beginning(self) -> bytes:
        """The part of the body within the limit. It's only copied on demand, because that blocks the event loop."""
        return bytes(self._received[: self._max_bytes])


async def read_body(response: ClientResponse, max_bytes: int) -> bytes:
    """Return the whole body, in however many pieces it arrives. The caller limits the time.

    Raises BodyTooLarge as soon as more than `max_bytes` have arrived, and aiohttp.ClientError if the body is cut off.
    """
    body = bytearray()
    async for piece in response.content.iter_any():
        body += piece
        if len(body) > max_bytes:
            _abort(response)
            raise BodyTooLarge(body, max_bytes)
    return bytes(body)


async def stream_body(response: ClientResponse, max_bytes: int) -> AsyncIterator[bytes]:
    """Like `read_body`, but yield each piece as it arrives. BodyTooLarge has no `beginning`."""
    received_bytes = 0
    async for piece in response.content.iter_any():
        received_bytes += len(piece)
        if received_bytes > max_bytes:
            _abort(response)
            raise BodyTooLarge(bytearray(), max_bytes)
        yield piece


def _abort(response: ClientResponse) -> None:
    """Disconnect at once. aiohttp would end TLS politely, which keeps the socket open while the server sends on."""
    if response.connection is not None and response.connection.transport is not None:
        response.connection.transport.abort()
