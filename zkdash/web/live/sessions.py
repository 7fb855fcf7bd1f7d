"""Closes the websockets of people who have signed out or whose permissions have changed."""

from __future__ import annotations

import math
import time
from collections.abc import Iterable
from dataclasses import dataclass
from weakref import WeakKeyDictionary

from aiohttp import web

from zkdash.access.permissions import Person
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.common.bus import Subscriber
from zkdash.common.tasks import Wakeup, Work, later
from zkdash.config.masking import MaskingConfig
from zkdash.web.core import Dashboard, SitePart
from zkdash.web.core.permissions import current_person
from zkdash.web.live.viewers import close_websockets

CHECK_INTERVAL_S = 1.5
PROXY_WEBSOCKET_TTL_S = 300.0
"""The lifetime of a websocket if a proxy handles sign-in.

zkdash doesn't know when the user signs out there. The page reconnects immediately, unless the proxy rejects it.
"""
SESSIONS: web.AppKey[WebsocketSessions] = web.AppKey("sessions")


@dataclass(frozen=True, slots=True)
class _Admission:
    """For whom and under which masking a websocket was opened, and when it must be closed at the latest (monotonic)."""

    person: Person
    masking: MaskingConfig
    expires_at: float


class WebsocketSessions(SitePart):
    """Closes the websockets of users who have signed out or whose permissions have changed. Their pages reconnect."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self._admission_by_socket: WeakKeyDictionary[web.WebSocketResponse, _Admission] = WeakKeyDictionary()
        self._wake = Wakeup(later)

    def subscribers(self) -> Iterable[Subscriber]:
        yield ACCESS_CHANGED.subscriber(self._bus, self._on_change)

    def background(self) -> Iterable[Work]:
        return (self._check_regularly,)

    def register(self, response: web.WebSocketResponse, person: Person) -> None:
        """Register a websocket that has just opened."""
        expires_at = time.monotonic() + PROXY_WEBSOCKET_TTL_S if person.via == "proxy" else math.inf
        self._admission_by_socket[response] = _Admission(person, self._dashboard.config.masking, expires_at)

    def _on_change(self, _message: str) -> None:
        self._wake.wake()

    async def _check_regularly(self) -> None:
        while True:
            await self._wake.sleep(CHECK_INTERVAL_S)
            await self.close_outdated()

    async def close_outdated(self) -> None:
        """Close (1001, "come back") the websockets of users whose sessions or permissions have changed."""
        outdated = [
            socket
            for socket, admission in self._admission_by_socket.items()
            if socket.closed or not self._is_valid(admission)
        ]
        for socket in outdated:
            self._admission_by_socket.pop(socket, None)
        await close_websockets(outdated)

    def _is_valid(self, admission: _Admission) -> bool:
        return (
            time.monotonic() < admission.expires_at
            and admission.masking == self._dashboard.config.masking
            and self._dashboard.access.is_still_valid(admission.person)
        )


async def remember_websockets(request: web.Request, response: web.StreamResponse) -> None:
    """Register every websocket when it opens, whichever handler serves it."""
    person = current_person(request)
    if isinstance(response, web.WebSocketResponse) and person is not None:
        request.app[SESSIONS].register(response, person)
