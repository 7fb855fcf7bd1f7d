"""Responses that are sent while they are read."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator

import pytest
from aiohttp import web

from tests.support.until import until
from zkdash.web.api.streams import has_disconnected, stream


async def test_download_that_is_abandoned_before_its_first_byte_is_no_error(caplog: pytest.LogCaptureFixture) -> None:
    steps = []

    async def read_slowly(request: web.Request) -> AsyncGenerator[bytes]:
        steps.append("started")
        await until(lambda: has_disconnected(request))
        try:
            yield b"late"
        finally:
            steps.append("closed")

    async def download(request: web.Request) -> web.StreamResponse:
        return await stream(request, "text/plain", read_slowly(request))

    app = web.Application()
    app.router.add_get("/", download)
    runner = web.AppRunner(app)  # aiohttp's TestServer would cancel the handler
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        _, writer = await asyncio.open_connection(*runner.addresses[0])
        writer.write(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await until(lambda: "started" in steps)
        writer.close()
        await until(lambda: "closed" in steps)
    finally:
        await runner.cleanup()
    assert [record.exc_info for record in caplog.records if record.levelname == "ERROR"] == []
