"""What a request gets if its handler fails: an error page, or problem+json."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Any, TypeVar

import orjson
from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.common.clock import iso
from zkdash.common.log import get_logger
from zkdash.common.words import capitalised
from zkdash.config.access import ALLOW_SILENCING
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core import Dashboard, formatting, urls
from zkdash.web.core.forms import InvalidFields
from zkdash.web.core.permissions import OperatorRequired, current_person
from zkdash.web.core.rendering import is_partial, render
from zkdash.web.core.urls import loggable_path
from zkdash.web.core.visibility import visible_to
from zkdash.web.core.words import STATE_WORDS, DisplayState
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, ReplyTooLarge, paths
from zkdash.zookeeper.states import State

L = get_logger(__name__)
KEPT_HEADERS = ("WWW-Authenticate", "HX-Redirect", "Retry-After")
"""The headers of an exception that are kept in the response."""
FORBIDDEN = "The znode's ACL doesn't allow zkdash to read it. Set credentials with the option auth of the cluster."
BROKEN = "Try again. If the problem remains, look at zkdash's log."
T = TypeVar("T")
PATIENCE_S = 10.0
"""How long a page waits for the database."""
AWAY_S = 1.0
"""How long a page waits for the database if it didn't respond last time."""
RETRY_S = 2.0
"""The delay before live updates retry after an error."""


@dataclass(frozen=True, slots=True)
class Failure:
    """An error response. `retry` says whether trying again may help."""

    status: int
    title: str
    detail: str
    retry: bool = False
    cluster: str | None = None
    state: State | None = None
    since: int | None = None
    reference: str | None = None
    headers: tuple[tuple[str, str], ...] = ()
    errors: tuple[tuple[str, str], ...] = ()
    """Errors in the request: (field, message)."""
    display_state: DisplayState | None = None
    """The cluster's state as pages show it."""


def failure_of(error: Exception, request: web.Request) -> Failure:
    """Return the response for an exception. Unexpected ones are logged with a reference."""
    match error:
        case ClusterUnavailable():
            return cluster_unavailable(error, request)
        case NoNodeError():
            return Failure(404, "Znode not found", "This znode doesn't exist, or it has just been deleted.")
        case NoAuthError():
            return Failure(403, "Not allowed to read", FORBIDDEN)
        case ReplyTooLarge():
            return Failure(502, "Too large to read", f"{error}")
        case InvalidPath():
            return Failure(400, "Invalid path", f"{error}")
        case StoreUnavailable():
            return Failure(503, "The database can't be read", f"{error}", True)
        case InvalidFields():
            return replace(http_failure(error, request), errors=tuple(error.errors.items()))
        case web.HTTPException():
            return http_failure(error, request)
    return unexpected(request)


def cluster_unavailable(error: ClusterUnavailable, request: web.Request) -> Failure:
    """Describe an unavailable cluster: its state, when that began, and why. Pages show its label, the API its name."""
    label = error.cluster if is_for_api(request) else visible_to(request).clusters.label(error.cluster)
    word = DisplayState.CONNECTING if error.starting else DisplayState(STATE_WORDS[error.state])
    title = f"{label} does not answer" if error.state is State.CONNECTED else f"{label} is {word}"
    detail = capitalised(error.reason) or f"It is {word} since {formatting.utc(error.since)}"
    return Failure(
        503, title, f"{detail.rstrip('.')}.", True, error.cluster, error.state, error.since, display_state=word
    )


def http_failure(error: web.HTTPException, request: web.Request) -> Failure:
    """Convert an aiohttp exception to a failure, with the handler's text if there is one."""
    status = HTTPStatus(error.status)
    given = (error.text or "").removeprefix(f"{error.status}: ")
    detail = "" if given == error.reason else given
    person = current_person(request)
    if isinstance(error, OperatorRequired) and person is not None and person.via == "none":
        detail += f" To allow it without sign-in, {ALLOW_SILENCING}."
    headers: tuple[tuple[str, str], ...] = ()
    if isinstance(error, web.HTTPMethodNotAllowed):
        only = ": zkdash is read-only" if error.allowed_methods <= {"GET", "HEAD"} else ""
        detail = f"{request.method} is not possible here{only}."
        headers = (("Allow", ", ".join(sorted(error.allowed_methods))),)
    kept = (name for name in KEPT_HEADERS if name in error.headers)
    headers += tuple((name, error.headers[name]) for name in kept)
    if error.status == 404 and not detail:
        detail = "There is no page at this URL."
    return Failure(error.status, status.phrase.capitalize(), detail, error.status in (429, 503), headers=headers)


def unexpected(request: web.Request) -> Failure:
    """Log an unexpected error with a reference that the error page shows."""
    reference = secrets.token_hex(4)
    # Called while the exception is being handled, so that the log has its traceback.
    L.exception(
        "Request failed.",
        struct_data={"reference": reference, "method": request.method, "path": loggable_path(request)},
    )
    return Failure(500, "Something went wrong in zkdash", BROKEN, True, reference=reference)


def answer(request: web.Request, failure: Failure) -> web.Response:
    """Respond with a failure: problem+json under /api/, a fragment for htmx, otherwise an error page."""
    if is_for_api(request):
        response = problem(failure, request.path)
    else:
        template = "errors/_error.html" if is_partial(request) else "errors/page.html"
        name = request.match_info.get("name", "")
        cluster = visible_to(request).clusters.get(name)
        response = render(
            request,
            template,
            status=failure.status,
            failure=failure,
            live_page="",
            ways_back=ways_back(request),
            current=name if cluster is not None else "",
            cluster=cluster,
            awaited=cluster if failure.cluster is not None and request.method == "GET" else None,
            here_in_cluster=page_of_cluster(request),
        )
    response.headers.extend(failure.headers)
    if failure.retry and failure.status == 503:
        response.headers["Retry-After"] = "5"
    return response


def is_for_api(request: web.Request) -> bool:
    """Return whether this is a request to the API, which responds with JSON."""
    return urls.own_path(request).startswith("/api/")


def problem(failure: Failure, instance: str) -> web.Response:
    """Return a failure as problem+json (RFC 9457)."""
    body: dict[str, Any] = {
        "type": "about:blank",
        "title": failure.title,
        "status": failure.status,
        "detail": failure.detail,
        "instance": instance,
    }
    if failure.cluster is not None:
        body |= {"cluster": failure.cluster, "state": failure.state}
        body["since"] = iso(failure.since) if failure.since is not None else None
    if failure.errors:
        body["errors"] = [{"field": field, "detail": detail} for field, detail in failure.errors]
    if failure.reference is not None:
        body["reference"] = failure.reference
    return web.Response(body=orjson.dumps(body), status=failure.status, content_type="application/problem+json")


def page_of_cluster(request: web.Request) -> str:
    """Return the name of the requested page of a cluster: "znodes" for /clusters/prod/znodes/a; "" for others."""
    return [*urls.own_path(request).split("/"), "", "", ""][3]


def ways_back(request: web.Request) -> list[tuple[str, str]]:
    """Return links to the closest existing pages for an error page: (text, URL)."""
    back = []
    name = request.match_info.get("name")
    cluster = visible_to(request).clusters.get(name) if name is not None else None
    if name is not None and cluster is not None:
        if "path" in request.match_info:
            above = paths.parent("/" + request.match_info["path"].strip("/"))
            if above not in (None, "/"):
                back.append((f"Up to {above}", urls.url_for_znode(name, above or "/")))
            if above is not None:
                back.append(("The root of its znodes", urls.url_for_znode(name)))
        if request.path != urls.url_for_cluster(name):
            back.append((f"State of {cluster.label}", urls.url_for_cluster(name)))
    back.append(("Overview", urls.at("/")))
    return back


async def if_readable(dashboard: Dashboard, reading: Awaitable[T]) -> T | None:
    """Return the result of `reading`, or None if the database can't be read or doesn't answer in time."""
    try:
        async with asyncio.timeout(AWAY_S if dashboard.store.is_away else PATIENCE_S):
            return await reading
    except StoreUnavailable:
        return None
    except TimeoutError:
        dashboard.store.is_away = True
        return None
