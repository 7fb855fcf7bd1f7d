"""Open znode pages without a browser, and follow their live messages."""

from __future__ import annotations

import asyncio
import contextlib
import html
import re
from collections.abc import AsyncIterator
from urllib.parse import urlencode

import aiohttp

from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import ZkDashProcess


class Viewer:
    """A browser's websocket. `shown` has the last version of each element."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket
        self.shown: dict[str, str] = {}

    async def see(self, piece: str, *parts: str, without: str = "") -> str:
        """Wait until an element contains all of the parts, and not `without`."""
        try:
            async with asyncio.timeout(patience_s()):
                while not self._has(piece, parts, without):
                    text = await self._socket.receive_str()
                    for name, body in re.findall(r'<hx-partial id="([^"]*)"[^>]*>(.*?)</hx-partial>', text, re.DOTALL):
                        self.shown[name] = html.unescape(body)
        except TimeoutError:
            raise AssertionError(f"{piece} has no {parts}: {self.shown.get(piece)}") from None
        return self.shown[piece]

    async def grow_old(self) -> None:
        """Wait for a heartbeat which says that the page hasn't been current for a second."""
        async with asyncio.timeout(patience_s()):
            while not re.search(r'"age_ms":\d{4}', await self._socket.receive_str()):
                pass

    def _has(self, piece: str, parts: tuple[str, ...], without: str) -> bool:
        text = self.shown.get(piece)
        return text is not None and all(part in text for part in parts) and not (without and without in text)


def looking(dash: ZkDashProcess, path: str, **view: str) -> contextlib.AbstractAsyncContextManager[Viewer]:
    return open_page(dash, f"/clusters/prod/znodes{path}" + (f"?{urlencode(view)}" if view else ""))


@contextlib.asynccontextmanager
async def open_page(dash: ZkDashProcess, address: str) -> AsyncIterator[Viewer]:
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(f"{dash.url('/live')}?{urlencode({'page': address})}") as socket,
    ):
        yield Viewer(socket)
