"""WebKit, Safari's engine, as Debian packages it for GTK, controlled by WebDriver on a virtual screen."""

from __future__ import annotations

import asyncio
import subprocess
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import aiohttp

from tests.support.until import until
from zkdash.demo import free_port, python_environment, spawn, stop_process


class WebKit:
    """A running WebKit with one tab. Its methods are those of `Firefox` that the main flows use."""

    def __init__(self, client, url):
        self._client = client
        self._url = url

    async def call(self, path, **parameters):
        async with self._client.post(self._url + path, json=parameters) as response:
            reply = await response.json()
        assert response.status == 200, reply
        return reply["value"]

    async def open(self, url):
        await self.call("/url", url=url)
        return ""

    async def evaluate(self, _tab, expression):
        return await self.call("/execute/sync", script=f"return {expression}", args=[])

    async def wait_for(self, tab, expression):
        await until(lambda: self.evaluate(tab, f"Boolean({expression})"), what=expression)

    async def perform(self, _tab, source):
        await self.call("/actions", actions=[source])


@asynccontextmanager
async def running_webkit(folder, **variables):
    """Run WebKit with its files in this empty folder. `.ci/ensure webkit` installs it."""
    port = free_port()
    async with AsyncExitStack() as stack:
        display_file = folder / "display"
        with display_file.open("wb") as output:
            screen = spawn(["Xvfb", "-displayfd", "1", "-nolisten", "tcp"], folder=folder, output=output)
        stack.push_async_callback(asyncio.to_thread, stop_process, screen)
        display = await until(lambda: "".join(filter(str.isdigit, display_file.read_text().split())), what="a screen")

        variables |= {"HOME": str(folder), "DISPLAY": f":{display}", "WEBKIT_DISABLE_COMPOSITING_MODE": "1"}
        environment = python_environment(**variables)
        driver = spawn(
            ["WebKitWebDriver", f"--port={port}"], folder=folder, output=subprocess.DEVNULL, environment=environment
        )
        stack.push_async_callback(asyncio.to_thread, stop_process, driver)

        client = await stack.enter_async_context(aiohttp.ClientSession())
        url = f"http://127.0.0.1:{port}"
        await until(lambda: is_listening(client, url), what="WebKit's driver to listen")
        options = {"webkitgtk:browserOptions": {"binary": find_browser(), "args": ["--automation"]}}
        session = await WebKit(client, url).call("/session", capabilities={"alwaysMatch": options})
        webkit = WebKit(client, f"{url}/session/{session['sessionId']}")
        await webkit.call("/window/rect", width=1270, height=1000)
        yield webkit


def find_browser():
    return str(next(Path("/usr/lib").glob("*/webkit2gtk-4.1/MiniBrowser")))


async def is_listening(client, url):
    try:
        async with client.get(f"{url}/status"):
            return True
    except aiohttp.ClientConnectionError:
        return False
