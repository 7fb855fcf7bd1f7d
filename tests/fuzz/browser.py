"""Input from browsers and other HTTP clients: URLs, live pages, and bytes on an open websocket."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import logging
import tempfile
from collections.abc import AsyncIterator, Coroutine
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NoReturn, TypeVar
from urllib.parse import quote

import aiohttp
from yarl import URL

from tests.support.until import until
from tests.support.website.site import Cluster, running_site
from zkdash.common.events import State
from zkdash.web.live.service import LIVE_PAGES
from zkdash.zookeeper import ClusterUnavailable
from zkdash.zookeeper.read_only_client import CrawlLimiter

T = TypeVar("T")
CLUSTERS = ("a", "b")
PAGES = (
    "/",
    "/timeline",
    "/clusters/a",
    "/clusters/a/charts",
    "/clusters/a/availability",
    "/go",
    "/compare",
    "/search",
    "/alerts",
    "/alerts/history",
    "/alerts/rules",
    "/alerts/receivers",
    "/alerts/deliveries",
    "/alerts/silences/new",
    "/glossary",
    "/views",
    "/audit",
    "/api/v1/clusters",
    "/api/v1/clusters/a/series",
    "/api/v1/clusters/a/availability",
    "/api/v1/events",
    "/api/v1/incidents",
    "/api/v1/deliveries",
    "/api/v1/audit",
    "/timeline/events/",
    "/clusters/",
    "/clusters/a/znodes/",
    "/api/v1/clusters/a/znodes",
    "/s/",
    "/static/",
)
"""The first byte selects one of these; the rest of the URL follows."""
STREAMS = ("/live?page=/", "/api/v1/events/stream?after=0")
HANDSHAKE = (
    "GET {} HTTP/1.1\r\nHost: {}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)
SENDS_S = 5.0
OUT_OF_REACH = 503


class Troubles(logging.Handler):
    """Collects logged errors: failed handlers and forgotten tasks."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.lines.append(record.getMessage())


def _out_of_reach(path: str) -> NoReturn:
    """Raise the error of a read from a lost cluster."""
    raise ClusterUnavailable("a", State.LOST, 0, "out of reach")


def _let_reads_fail(cluster: Cluster) -> None:
    """Let reads of single znodes, searches and comparisons find the cluster lost."""

    async def read(path: str) -> NoReturn:
        _out_of_reach(path)

    cluster.stat = cluster.data = cluster.children = cluster.acl = read
    cluster._to_server_path = _out_of_reach
    cluster.ZooKeeper = SimpleNamespace(Client=SimpleNamespace(crawls=CrawlLimiter()))


@contextlib.asynccontextmanager
async def _session() -> AsyncIterator[aiohttp.ClientSession]:
    """Yield a normal client, because aiohttp's test client keeps every response in memory."""
    async with aiohttp.ClientSession() as session:
        yield session


class Browser:
    """A site in this process, with its own event loop, that runs until it's closed."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._stack = contextlib.AsyncExitStack()
        self._troubles = Troubles()
        folder = Path(self._stack.enter_context(tempfile.TemporaryDirectory()))
        logging.getLogger().addHandler(self._troubles)
        self._site = self._run(self._stack.enter_async_context(running_site(folder, *CLUSTERS)))
        self._session = self._run(self._stack.enter_async_context(_session()))
        for name in CLUSTERS:
            _let_reads_fail(self._site[name])

    def close(self) -> None:
        logging.getLogger().removeHandler(self._troubles)
        self._run(self._stack.aclose())
        self._run(self._loop.shutdown_default_executor())
        self._loop.close()

    def get(self, address: str) -> int:
        """Return the status of a response."""
        return self._run(self._get(address))

    def send(self, stream: str, data: bytes) -> None:
        """Open a websocket, send bytes, and disconnect. Fails if zkdash logs an error or keeps the viewer."""
        self._run(self._send(stream, data))

    async def _get(self, address: str) -> int:
        self._troubles.lines.clear()
        url = URL(f"http://127.0.0.1:{self._site.client.server.port}{address}", encoded=True)
        async with self._session.get(url, allow_redirects=False) as answer:
            text = await answer.text(errors="replace")
            assert answer.status < 500 or (answer.status == 503 and "znodes" in address), (
                f"{address}: {answer.status} {text[:500]}"
            )
            self._check()
            return answer.status

    async def _send(self, stream: str, data: bytes) -> None:
        self._troubles.lines.clear()
        server = self._site.client.server
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
        writer.write(HANDSHAKE.format(stream, f"127.0.0.1:{server.port}").encode())
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(data)
            await writer.drain()
            writer.write_eof()
            async with asyncio.timeout(SENDS_S):
                while await reader.read(1 << 16):
                    pass
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()
        pages = self._site.client.server.app[LIVE_PAGES]  # type: ignore[attr-defined]  # of a TestServer, not of a raw one
        await until(lambda: not pages.broadcaster.viewers, what="the viewer to be gone")
        self._check()

    def _check(self) -> None:
        assert not self._troubles.lines, "\n".join(self._troubles.lines)

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        return self._loop.run_until_complete(work)


def address_of(data: bytes) -> str:
    """Return a page's URL. Characters that are impossible in a request line are encoded, and others stay unchanged."""
    page = PAGES[data[0] % len(PAGES)]
    rest = "".join(chr(byte) if 0x21 <= byte < 0x7F and byte not in b"#" else f"%{byte:02X}" for byte in data[1:])
    return page + ("" if page.endswith("/") and page != "/" else "?") + rest


def topic_of(data: bytes) -> str:
    """Return the URL for live pages, one per line."""
    return "/live?" + "&".join(f"page={quote(line, safe='')}" for line in data.split(b"\n"))


_browsers: list[Browser] = []


def browser() -> Browser:
    """Return the browser of this process."""
    if not _browsers:
        _browsers.append(Browser())
    return _browsers[0]


@atexit.register
def close() -> None:
    """Close this process's browser, if there is one."""
    while _browsers:
        _browsers.pop().close()
