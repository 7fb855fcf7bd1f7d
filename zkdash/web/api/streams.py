"""Responses that are sent while they are read, such as exports."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing

from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.store.errors import StoreUnavailable
from zkdash.znodes.huge_lists import HugeListFound
from zkdash.zookeeper import ClusterUnavailable, InvalidReply


def has_disconnected(request: web.Request) -> bool:
    """Return whether the client has disconnected."""
    return request.transport is None or request.transport.is_closing()


async def stream(
    request: web.Request, content_type: str, pieces: AsyncGenerator[bytes], file_name: str = ""
) -> web.StreamResponse:
    """Stream a response piece by piece, no faster than the client reads, until it disconnects.

    Errors before the first piece are raised. Later ones close the connection, so that the client notices that the
    response is incomplete.
    """
    response = web.StreamResponse(headers={"Content-Type": content_type})
    if file_name:
        response.headers["Content-Disposition"] = f'attachment; filename="{file_name}"'
    async with aclosing(pieces):
        first_piece = await anext(pieces)
        try:
            await response.prepare(request)
            await response.write(first_piece)
            async for piece in pieces:
                if has_disconnected(request):
                    return response
                await response.write(piece)
            await response.write_eof()
        except ClusterUnavailable, InvalidReply, NoNodeError, NoAuthError, StoreUnavailable, HugeListFound:
            if request.transport is not None:
                request.transport.close()  # after the last piece, which may say so too: HTTP/1.0 has no other way
        except ConnectionError:
            pass  # the client disconnected
    return response
