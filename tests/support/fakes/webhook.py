"""Webhook receivers on loopback that record requests: one on the test's event loop, and one in a thread."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hashlib
import hmac
import json
import ssl
import threading
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import dataclass, field
from http.server import ThreadingHTTPServer
from typing import Any

from aiohttp import web

from tests.support.network.http import serving
from tests.support.network.pieces import HandlerInPieces, answer_in_pieces

How = Callable[[web.Request], Awaitable[web.StreamResponse]]


@dataclass(frozen=True)
class Hit:
    """One request. `at` is the loop's time when its last byte was read."""

    method: str
    path: str
    headers: dict[str, str]
    body: bytes
    at: float

    @property
    def id(self) -> str:
        return self.headers["webhook-id"]

    def json(self) -> Any:
        return json.loads(self.body)

    def is_signed_with(self, key: bytes) -> bool:
        """Return whether the signature is correct, computed independently from the text of Standard Webhooks."""
        content = f"{self.headers['webhook-id']}.{self.headers['webhook-timestamp']}.{self.body.decode()}"
        expected = base64.b64encode(hmac.digest(key, content.encode(), hashlib.sha256)).decode()
        return f"v1,{expected}" in self.headers["webhook-signature"].split(" ")


@dataclass
class Receiver:
    """Answers each request with the next entry of `script`, or with `otherwise` when that is empty."""

    url: str = ""
    script: deque[How] = field(default_factory=deque)
    hits: list[Hit] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.otherwise = status(200)

    @property
    def port(self) -> int:
        return int(self.url.partition("://")[2].partition("/")[0].rpartition(":")[2])

    @property
    def whats(self) -> list[tuple[str, str]]:
        """Return (cluster, type) of each hit."""
        return [(hit.json()["data"]["cluster"], hit.json()["type"]) for hit in self.hits]

    async def handle(self, request: web.Request) -> web.StreamResponse:
        body = await request.read()
        headers = {name.lower(): value for name, value in request.headers.items()}
        self.hits.append(Hit(request.method, request.path, headers, body, asyncio.get_running_loop().time()))
        how = self.script.popleft() if self.script else self.otherwise
        return await how(request)


def status(code: int, body: str = "", **headers: str) -> How:
    """Return an answer with this status; `Retry_After="5"` is a header."""

    async def how(request: web.Request) -> web.StreamResponse:
        return web.Response(
            status=code, text=body, headers={name.replace("_", "-"): value for name, value in headers.items()}
        )

    return how


def slow(until: asyncio.Event) -> How:
    """Don't answer until the event is set."""

    async def how(request: web.Request) -> web.StreamResponse:
        await until.wait()
        return web.Response()

    return how


async def hang_up(request: web.Request) -> web.StreamResponse:
    """Close the connection without an answer."""
    assert request.transport is not None
    request.transport.abort()
    return web.Response()


async def endless(request: web.Request) -> web.StreamResponse:
    """Answer 200 with an endless body."""
    response = web.StreamResponse()
    await response.prepare(request)
    with contextlib.suppress(ConnectionError):
        while True:
            await response.write(b"x" * 65_536)
    return response


async def headers_only(request: web.Request) -> web.StreamResponse:
    """Answer 200 without ever sending the body."""
    response = web.StreamResponse()
    await response.prepare(request)
    await asyncio.Event().wait()
    return response


@contextlib.asynccontextmanager
async def receiver(port: int = 0, tls: ssl.SSLContext | None = None) -> AsyncIterator[Receiver]:
    """Run a receiver on this loopback port, or on a free one."""
    hooks = Receiver()
    app = web.Application(middlewares=[answer_in_pieces])
    app.router.add_route("*", "/{path:.*}", hooks.handle)
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", port, ssl_context=tls).start()
        hooks.url = f"{'https' if tls else 'http'}://127.0.0.1:{runner.addresses[0][1]}/hook"
        yield hooks
    finally:
        await runner.cleanup()


SILENT_S = 60.0


class HookSink:
    """Records every POST, and answers each with `status`."""

    def __init__(self) -> None:
        self.hits: list[Hit] = []
        self.taken: list[Hit] = []
        """The accepted requests."""
        self.status = 204
        self.answers = threading.Event()
        """While this isn't set, requests get no answer, and their connections are closed after SILENT_S."""
        self.answers.set()
        sink = self

        class Handler(HandlerInPieces):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
                headers = {name.lower(): value for name, value in self.headers.items()}
                hit, status = Hit("POST", self.path, headers, body, time.monotonic()), sink.status
                sink.hits.append(hit)
                if not sink.answers.is_set():
                    sink.answers.wait(SILENT_S)
                    self.close_connection = True
                    return
                if status < 300:
                    sink.taken.append(hit)
                self.send_response(status)
                self.end_headers()

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True
        self.url = f"http://127.0.0.1:{self._server.server_port}/hook"

    def answer(self, status: int) -> None:
        """Answer with this status from now on."""
        self.status = status

    def config(self, **more: str) -> str:
        """Return an [alert:…] section that posts here."""
        lines = {"type": "webhook", "url": self.url, **more}
        return "[alert:sink]\n" + "".join(f"{key} = {value}\n" for key, value in lines.items())

    def types(self, cluster: str) -> list[str]:
        """Return the types of the messages for a cluster, in the order of their arrival."""
        return [hit.json()["type"] for hit in self.hits if hit.json()["data"].get("cluster") == cluster]

    @contextlib.contextmanager
    def serving(self) -> Iterator[HookSink]:
        with serving(self._server):
            yield self
