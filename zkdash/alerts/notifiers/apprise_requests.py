"""Amend what Apprise posts, or hold it back, keep local requests from the proxy, and keep the responses.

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
    held_bodies: list[bytes] | None = None


_ATTEMPT: ContextVar[_Attempt | None] = ContextVar("attempt", default=None)


def intercept_requests(amend: Amendment | None) -> list[Response]:
    """Amend this thread's requests. Returns a list that will receive their responses."""
    attempt = _Attempt(amend)
    _ATTEMPT.set(attempt)
    return attempt.responses


def hold_requests(amend: Amendment | None) -> list[bytes]:
    """Amend this thread's requests, and accept them without sending. Returns a list that will receive their bodies."""
    bodies: list[bytes] = []
    _ATTEMPT.set(_Attempt(amend, held_bodies=bodies))
    return bodies


@cache
def wrap_requests() -> None:
    requests = import_module("requests")
    session_class = requests.Session
    original = session_class.request

    def request(session: Any, method: str, url: str, *args: Any, **options: Any) -> Any:
        attempt = _ATTEMPT.get()
        if attempt is None:
            return original(session, method, url, *args, **options)

        if attempt.amend and (body := options.get("data")):
            url, options["data"] = attempt.amend(url, body.encode() if isinstance(body, str) else body)
        if attempt.held_bodies is not None:
            body = options["data"]
            attempt.held_bodies.append(body.encode() if isinstance(body, str) else body)
            acceptance = requests.Response()
            acceptance.status_code = 200
            return acceptance
        if bypasses_proxy(url):  # requests would send localhost to the proxy, too
            options["proxies"] = {"http": None, "https": None, "all": None}
        response = original(session, method, url, *args, **options)
        if not options.get("stream"):  # such as a template that Apprise downloads
            attempt.responses.append(Response(response.status_code, response.reason, response.content))
        return response

    session_class.request = request
