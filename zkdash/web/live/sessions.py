"""Closes the websockets of people who have signed out or whose permissions have changed."""

from __future__ import annotations

import math
import time
from collections.abc import Iterable
from weakref import WeakKeyDictionary

from aiohttp import web

from zkdash.access.permissions import Person
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.common.bus import Subscriber
from zkdash.common.tasks import Wakeup, Work, later
from zkdash.config.masking import MaskingConfig
from zkdash.web.core import Dashboard, SitePart
from zkdash.web.core.permissions import current_person
from zkdash.web.live.viewers import send_away

LOOK_S = 1.5
PROXY_S = 300.0
"""The lifetime of a websocket if a proxy handles sign-in.

zkdash doesn't know when the user signs out there. The page reconnects immediately, unless the proxy rejects it.
"""
SESSIONS: web.AppKey[WebsocketSessions] = web.AppKey("sessions")


class WebsocketSessions(SitePart):
    """Closes the websockets of users who have signed out or whose permissions have changed. Their pages reconnect."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self._open: WeakKeyDictionary[web.WebSocketResponse, tuple[Person, float, MaskingConfig]] = WeakKeyDictionary()
        self._wake = Wakeup(later)

    def subscribers(self) -> Iterable[Subscriber]:
        yield ACCESS_CHANGED.subscriber(self._bus, self._on_change)

    def background(self) -> Iterable[Work]:
        return (self._check_regularly,)

    def opened(self, response: web.WebSocketResponse, person: Person) -> None:
        """Register a websocket that has just opened."""
        until = time.monotonic() + PROXY_S if person.via == "proxy" else math.inf
        self._open[response] = person, until, self._dashboard.config.masking

    def _on_change(self, _message: str) -> None:
        self._wake.wake()

    async def _check_regularly(self) -> None:
        while True:
            await self._wake.sleep(LOOK_S)
            await self.look()

    async def look(self) -> None:
        """Close (1001, "come back") the websockets of users whose sessions or permissions have changed."""
        holds, masking, now = self._dashboard.access.holds, self._dashboard.config.masking, time.monotonic()
        over = [
            response
            for response, (person, until, rules) in self._open.items()
            if response.closed or now >= until or rules != masking or not holds(person)
        ]
        for response in over:
            self._open.pop(response, None)
        await send_away(over)


async def remember_websockets(request: web.Request, response: web.StreamResponse) -> None:
    """Register every websocket when it opens, whichever handler serves it."""
    person = current_person(request)
    if isinstance(response, web.WebSocketResponse) and person is not None:
        request.app[SESSIONS].opened(response, person)
