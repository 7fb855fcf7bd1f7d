"""Signed-in visitors, their share links, and what their open pages hear."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from html import unescape
from itertools import product

import pytest
from aiohttp import ClientSession, ClientWebSocketResponse, CookieJar, WSServerHandshakeError

from tests.support.until import until
from tests.support.website.signed import OURS, PASSWORD
from tests.support.website.site import Site


@asynccontextmanager
async def browser(site: Site, name: str = "", **headers: str) -> AsyncIterator[ClientSession]:
    """Return an HTTP client that is signed in as a user, or anonymous."""
    async with ClientSession(site.client.make_url("/"), cookie_jar=CookieJar(unsafe=True), headers=headers) as session:
        if name:
            form = {"user": name, "password": PASSWORD, "next": ""}
            async with session.post("/sign-in", data=form, headers=OURS) as answer:
                assert answer.status == 200
        yield session


async def share(session: ClientSession, urls: Iterable[str]) -> dict[str, list[str]]:
    """Return live and fixed links to each of these pages. Pages that can't be shared have none."""
    links: dict[str, list[str]] = {url: [] for url in urls}
    for url, kind in product(links, ("live", "fixed")):
        form = {"of": url, "title": "a view", "lasts": "7d", "kind": kind}
        async with session.post("/shares", data=form, headers=OURS) as made:
            links[url] += re.findall(r'value="http://[^"/]*(/s/[\w-]{43})"', await made.text())
    return links


class Listener:
    """Everything that a websocket has received."""

    def __init__(self, socket: ClientWebSocketResponse) -> None:
        self.heard = ""
        self._socket = socket

    async def listen(self) -> None:
        async for message in self._socket:
            self.heard += message.data


@asynccontextmanager
async def listening(session: ClientSession, urls: Iterable[str]) -> AsyncIterator[dict[str, Listener]]:
    """Open websockets to these URLs, and wait for their initial state. Refused ones are left out."""
    listeners, tasks = {}, []
    async with AsyncExitStack() as stack:
        # The site shares its event loop with the listeners, so on a busy machine it would drop them as too slow.
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr("zkdash.web.live.viewers.PING_INTERVAL_S", None)
        patch.setattr("zkdash.web.live.viewers.BACKLOG_BYTES", 1 << 30)
        patch.setattr("zkdash.features.timeline.api.SEND_TIMEOUT_S", None)
        for url in urls:
            try:
                socket = await stack.enter_async_context(session.ws_connect(url))
            except WSServerHandshakeError:
                continue
            listeners[url] = Listener(socket)
            tasks.append(asyncio.create_task(listeners[url].listen()))
        await until(lambda: all(one.heard for one in listeners.values()), 20, "a first state each")
        yield listeners
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def sockets_of(pages: Iterable[str]) -> set[str]:
    """Return the URLs of the websockets that pages open."""
    return {unescape(url) for page in pages for url in re.findall(r'hx-ws:connect="([^"]+)"', page)}
