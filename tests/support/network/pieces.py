"""Answer in pieces, as a real network delivers data. On loopback, one write would arrive whole."""

from __future__ import annotations

import asyncio
import io
import time
from http.server import BaseHTTPRequestHandler
from typing import Any

from aiohttp import web
from aiohttp.typedefs import Handler

GAP_S = 0.002
"""The time between two pieces, in which the client can read the first."""


def split_in_two(data: bytes) -> tuple[bytes, bytes]:
    middle = len(data) // 2
    return data[:middle], data[middle:]


async def write_in_pieces(writer: asyncio.StreamWriter, data: bytes) -> None:
    first, second = split_in_two(data)
    writer.write(first)
    await asyncio.sleep(GAP_S)
    writer.write(second)
    await writer.drain()


@web.middleware
async def answer_in_pieces(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Send the body of an aiohttp response in pieces."""
    whole = await handler(request)
    if not isinstance(whole, web.Response) or not isinstance(whole.body, bytes) or not whole.body:
        return whole

    response = web.StreamResponse(status=whole.status, headers=whole.headers)
    response.content_length = len(whole.body)
    await response.prepare(request)

    first, second = split_in_two(whole.body)
    await response.write(first)
    await asyncio.sleep(GAP_S)
    await response.write_eof(second)
    return response


class FileInPieces(io.BufferedIOBase):
    """Passes each write on to the unbuffered file of a socket in pieces."""

    def __init__(self, file: Any) -> None:
        self._file = file

    def write(self, data: Any) -> int:
        first, second = split_in_two(data)
        self._file.write(first)
        time.sleep(GAP_S)
        self._file.write(second)
        return len(data)


class HandlerInPieces(BaseHTTPRequestHandler):
    """A request handler that sends heads and bodies in pieces, and logs nothing."""

    disable_nagle_algorithm = True

    def setup(self) -> None:
        super().setup()
        self.wfile = FileInPieces(self.wfile)

    def log_message(self, format: str, *args: object) -> None:
        """Do nothing."""
