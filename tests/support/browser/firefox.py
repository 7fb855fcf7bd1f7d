"""The machine's own Firefox, controlled by WebDriver BiDi. Playwright needs a build of its own."""

from __future__ import annotations

import asyncio
import itertools
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp

from tests.support.deadlines import patience_s
from tests.support.servers.programs import program
from tests.support.until import until
from zkdash.demo import python_environment, spawn, stop_process


class Firefox:
    """A running Firefox. `errors` are those of its pages' scripts, and their warnings."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self.errors: list[str] = []
        self._socket = socket
        self._ids = itertools.count(1)

    async def call(self, method: str, **parameters: Any) -> Any:
        """Send a command, and return its result."""
        command_id = next(self._ids)
        await self._socket.send_json({"id": command_id, "method": method, "params": parameters})
        while True:
            reply = await self._socket.receive_json(timeout=2 * patience_s())
            if reply.get("id") == command_id:
                assert reply["type"] == "success", reply
                return reply["result"]
            if reply.get("method") == "log.entryAdded" and reply["params"]["level"] in ("error", "warn"):
                self.errors.append(reply["params"]["text"])

    async def open(self, url: str) -> str:
        """Open a URL in a new tab, which hides the others. Returns the tab."""
        tab = (await self.call("browsingContext.create", type="tab"))["context"]
        await self.call("browsingContext.navigate", context=tab, url=url, wait="complete")
        return str(tab)

    async def evaluate(self, tab: str, expression: str) -> Any:
        """Return the value of an expression, which must be a text, a number or a truth value."""
        answer = await self.call("script.evaluate", expression=expression, target={"context": tab}, awaitPromise=True)
        assert answer["type"] == "success", answer
        return answer["result"].get("value")

    async def wait_for(self, tab: str, expression: str) -> None:
        await until(lambda: self.evaluate(tab, f"Boolean({expression})"), what=expression)

    async def perform(self, tab, source):
        """Perform WebDriver's actions of a mouse or a keyboard."""
        await self.call("input.performActions", context=tab, actions=[source])


@asynccontextmanager
async def running_firefox(folder: Path) -> AsyncIterator[Firefox]:
    """Run Firefox with a new profile in this empty folder. Skips the test if it isn't installed."""
    command = [program("firefox-esr"), "--headless", "--profile", str(folder), "--remote-debugging-port", "0"]
    with (folder / "log").open("wb") as log:
        process = spawn(command, folder=folder, output=log, environment=python_environment(HOME=str(folder)))
    try:
        address_file = folder / "WebDriverBiDiServer.json"
        address = json.loads(await until(lambda: read_if_complete(address_file), 2 * patience_s(), "Firefox to listen"))
        url = f"ws://{address['ws_host']}:{address['ws_port']}/session"
        async with aiohttp.ClientSession() as session, session.ws_connect(url) as socket:
            firefox = Firefox(socket)
            await firefox.call("session.new", capabilities={})
            await firefox.call("session.subscribe", events=["log.entryAdded"])
            yield firefox
    finally:
        await asyncio.to_thread(stop_process, process)


def read_if_complete(file: Path) -> str:
    text = file.read_text().strip() if file.exists() else ""
    return text if text.endswith("}") else ""
