"""Amend what Apprise posts, keep local requests from the proxy, and keep the responses.

Apprise has no hook for these, so this module wraps the method of requests through which it sends. Outside of an
attempt, that behaves as before.
"""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import cache
from importlib import import_module
from typing import Any

from zkdash.common.proxies import bypasses_proxy

Amendment = Callable[[str, bytes], tuple[str, bytes]]
"""Takes the URL and body of a request, and returns those to send."""


@dataclass(frozen=True, slots=True)
class Response:
    status: int
    reason: str
    body: bytes


@dataclass(frozen=True, slots=True)
class _Attempt:
    amend: Amendment | None
    responses: list[Response] = field(default_factory=list)


_ATTEMPT: ContextVar[_Attempt | None] = ContextVar("attempt", default=None)


def intercept_requests(amend: Amendment | None) -> list[Response]:
    """Amend this thread's requests. Returns a list that will receive their responses."""
    attempt = _Attempt(amend)
    _ATTEMPT.set(attempt)
    return attempt.responses


@cache
def wrap_requests() -> None:
    session_class = import_module("requests").Session
    original = session_class.request

    def request(session: Any, method: str, url: str, *args: Any, **options: Any) -> Any:
        attempt = _ATTEMPT.get()
        if attempt is None:
            return original(session, method, url, *args, **options)

        if attempt.amend and (body := options.get("data")):
            url, options["data"] = attempt.amend(url, body.encode() if isinstance(body, str) else body)
        if bypasses_proxy(url):  # requests would send localhost to the proxy, too
            options["proxies"] = {"http": None, "https": None, "all": None}
        response = original(session, method, url, *args, **options)
        if not options.get("stream"):  # such as a template that Apprise downloads
            attempt.responses.append(Response(response.status_code, response.reason, response.content))
        return response

    session_class.request = request
