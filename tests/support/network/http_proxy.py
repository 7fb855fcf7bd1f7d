"""An HTTP proxy on loopback that forwards every request to one local port."""

from __future__ import annotations

import asyncio
import base64
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

from tests.support.network.pieces import write_in_pieces
from tests.support.network.serving import connected_to, copy, serving_tcp


@dataclass
class HttpProxy:
    """`asked` are the methods and targets of the received requests."""

    url: str
    asked: list[str] = field(default_factory=list)


@contextlib.asynccontextmanager
async def http_proxy(port: int, user: str = "") -> AsyncIterator[HttpProxy]:
    """Run a proxy that forwards everything to 127.0.0.1:`port`; `user` ("name:password") is required if it is given."""
    wanted = f"proxy-authorization: basic {base64.b64encode(user.encode()).decode()}".lower() if user else ""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        if wanted not in head.decode().lower():
            await write_in_pieces(writer, b"HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n")
            return
        proxy.asked.append(" ".join(head.decode().split()[:2]))
        async with connected_to("127.0.0.1", port) as (far_reader, far_writer):
            if head.startswith(b"CONNECT "):
                await write_in_pieces(writer, b"HTTP/1.1 200 Connection established\r\n\r\n")
            else:
                far_writer.write(head)
            await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))

    async with serving_tcp(serve) as its_port:
        place = f"127.0.0.1:{its_port}"
        proxy = HttpProxy(f"http://{user}@{place}" if user else f"http://{place}")
        yield proxy
