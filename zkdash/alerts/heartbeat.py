"""Call a URL regularly while zkdash works, so that another service notices when it doesn't."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable

from zkdash.alerts.notifiers import SendResult
from zkdash.alerts.notifiers.http import HttpOptions
from zkdash.alerts.topics import HEARTBEAT_CHANGED
from zkdash.common.bus import Bus
from zkdash.common.clock import now_ms
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import MinInterval, Work
from zkdash.config import Config

L = get_logger(__name__)
INTERVAL_S = 30.0
"""Often enough for a monitor that expects a call every minute. Healthchecks ignores more than five a minute."""
_CHECK_INTERVAL_S = 1.0
_MAYBE_WRONG_METHOD = (404, 405)
_IGNORED_BY_HEALTHCHECKS = ("OK (not found)", "OK (rate limited)")
"""It sends these responses with the status 200."""


class Heartbeat(Service):
    """Calls `[alerts] heartbeat_url` while the loss of a cluster would be seen and sent. It needs no database."""

    def __init__(
        self,
        bus: Bus,
        config: Callable[[], Config],
        *,
        is_watching: Callable[[], bool],
        is_sending: Callable[[], bool],
        has_undelivered_alert: Callable[[], bool],
    ) -> None:
        self._bus = bus
        self._config = config
        self._is_watching = is_watching
        self._is_sending = is_sending
        self._has_undelivered_alert = has_undelivered_alert
        self.is_withheld = False
        """Whether calls have stopped because a critical alert has reached nobody. That is the last way to say so."""
        self._last_url = ""
        self._method = "GET"
        """The one that has last worked. Older versions of Uptime Kuma accept only GET, and GoAlert only POST."""
        self._next_call_at = 0.0
        self.error = ""
        """Why the last call failed, without secrets. Empty if it didn't, or if no calls are being made."""
        self.accepted_at: int | None = None
        """When a call was last accepted (UTC ms). None if none was, or if no calls are being made."""

    def background(self) -> Iterable[Work]:
        return (self._call_regularly,)

    async def _call_regularly(self) -> None:
        interval = MinInterval(_CHECK_INTERVAL_S)
        while True:
            await interval.wait()
            await self.call_if_due(time.monotonic())

    async def call_if_due(self, now_s: float) -> None:
        """Call the URL if it's new, or if the interval has passed. `now_s` is monotonic."""
        url = self._config().alerting.heartbeat_url
        if not url or not self._is_watching() or not self._is_sending():
            self.accepted_at = None
            self._set_error("")
            self._set_withheld(False)
            return
        if url != self._last_url:
            self._last_url, self._method, self._next_call_at, self.accepted_at = url, "GET", 0.0, None
            self._set_error("")
        if now_s < self._next_call_at:
            return

        self._set_withheld(self._has_undelivered_alert())
        if self.is_withheld:
            return

        self._next_call_at = now_s + INTERVAL_S
        error = await self._call_with_either_method(url)
        if not error:
            self.accepted_at = now_ms()
        if error and not self.error:
            L.warning("The heartbeat is failing. Check [alerts] heartbeat_url.", struct_data={"why": error})
        elif self.error and not error:
            L.log(NOTICE, "The heartbeat is working again.")
        self._set_error(error)

    async def _call_with_either_method(self, url: str) -> str:
        """Return why the call failed, or ""."""
        result = await _call(self._method, url)
        other_method = "POST" if self._method == "GET" else "GET"
        if result.status in _MAYBE_WRONG_METHOD and not (await _call(other_method, url)).error:
            self._method = other_method
            return ""
        return result.error

    def _set_withheld(self, is_withheld: bool) -> None:
        if is_withheld == self.is_withheld:
            return
        self.is_withheld = is_withheld
        if is_withheld:
            L.warning("The heartbeat is paused until a receiver accepts a critical alert.")
        self._bus.publish(HEARTBEAT_CHANGED)

    def _set_error(self, error: str) -> None:
        if error != self.error:
            self.error = error
            self._bus.publish(HEARTBEAT_CHANGED)


async def _call(method: str, url: str) -> SendResult:
    http = HttpOptions()
    result = await http.send(method, url, {}, b"", http.secrets([url]), now_ms())
    _head, _, body = result.response.partition("\n\n")
    if body.strip() in _IGNORED_BY_HEALTHCHECKS:
        return SendResult(error=f"the service ignored the call: {body.strip()}")
    return result
