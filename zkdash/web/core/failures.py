"""What a request gets if its handler fails: an error page, or problem+json."""

from __future__ import annotations

import asyncio
import difflib
import secrets
from collections.abc import Awaitable
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Any

import orjson
from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.access.saver import RevocationNotSaved
from zkdash.common.clock import format_iso_time
from zkdash.common.events import State
from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.common.words import capitalise
from zkdash.config.access import ALLOW_SILENCING
from zkdash.ensemble.connection_advice import CREDENTIALS_HELP, advise_on_refused_znode, find_connection_step
from zkdash.ensemble.failures import ProvenOutage, name_proven_outage
from zkdash.status.model import ClusterCondition, Problem
from zkdash.status.service import NOT_WATCHED
from zkdash.status.wording import describe_zookeeper
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core import Dashboard, formatting, urls
from zkdash.web.core.forms import InvalidFields
from zkdash.web.core.permissions import (
    PERSON,
    OperatorRequired,
    current_person,
    get_permissions,
    get_policy,
    get_route,
    is_for_outsiders,
    url_for_sign_in,
)
from zkdash.web.core.rendering import is_partial, render
from zkdash.web.core.team_view import current_team_view
from zkdash.web.core.urls import loggable_path
from zkdash.web.core.visibility import visible_to
from zkdash.web.core.words import LEVEL_SYMBOLS, STATE_WORDS, DisplayState
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, ReplyTooLarge, paths

L = get_logger(__name__)
FORWARDED_HEADERS = ("WWW-Authenticate", "HX-Redirect", "Retry-After")
"""The headers of an exception that are kept in the response."""
ACL_DENIED_MESSAGE = "The znode's ACL doesn't allow zkdash to read it."
INTERNAL_ERROR_ADVICE = "Try again. If the problem persists, check zkdash's log."
UNAVAILABLE_TITLES = {
    DisplayState.CONNECTING: "Connecting to {}",
    DisplayState.CONNECTED: "{} isn't responding",
    DisplayState.SUSPENDED: "{} is disconnected",
    DisplayState.LOST: "{} is unreachable",
}
TITLES_BY_PROBLEM = {
    Problem.NOT_MONITORED: "{} isn't being monitored",
    Problem.DISCONNECTED: "{} is disconnected",
    Problem.UNREACHABLE: "{} is unreachable",
    Problem.NEVER_CONNECTED: "Never connected to {}",
    Problem.ACCESS_DENIED: "Access to {} is denied",
    Problem.NO_WRITES: "Writes to {} are stalled",
    Problem.NO_QUORUM: "{} has no quorum",
}
"""The problems of a cluster's status that explain why it can't be read."""
STANDALONE_TITLES = {ProvenOutage.DOWN: "{} is down", ProvenOutage.NOT_SERVING: "{} isn't serving requests"}
MIN_NAME_SIMILARITY = 0.8
GENERIC_STORE_ERROR = "An administrator can find the reason in zkdash's log."
UNSAVED_CHANGE = "Your change wasn't saved. Try again when the database is back."
UNSAVED_REVOCATION = (
    "This zkdash already refuses the access, and will save that as soon as the database can be written. "
    "Until then, other replicas still allow it. If zkdash restarts before that, revoke it again."
)
STORE_TIMEOUT_S = 10.0
"""How long a page waits for the database."""
UNAVAILABLE_STORE_TIMEOUT_S = 1.0
"""How long a page waits for the database if it didn't respond last time."""
RETRY_AFTER_S = 5
LIVE_RETRY_DELAY_S = 2.0
"""The delay before live updates retry after an error."""
_warn_of_unavailable_store = RepeatedWarning(L, "A request failed because the database is unavailable.")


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
    symbol: str = ""
    """The shape and colour of the cluster's status."""
    help_path: str = ""
    """The manual's section about it."""
    written: tuple[str, ...] = ()
    """What was written into the refused form."""


SIGNED_OUT = Failure(401, "You've been signed out", "Nothing was saved. Copy your text, and sign in again.")


def to_failure(error: Exception, request: web.Request) -> Failure:
    """Return the response for an exception. Unexpected ones are logged with a reference."""
    match error:
        case ClusterUnavailable():
            return _describe_unavailable_cluster(error, request)
        case NoNodeError():
            return Failure(404, "Znode not found", "This znode doesn't exist, or it has just been deleted.")
        case NoAuthError():
            return _describe_refused_znode(request)
        case ReplyTooLarge():
            return Failure(502, "Too large to read", f"{error}")
        case InvalidPath():
            return Failure(400, "Invalid path", f"{error}")
        case StoreUnavailable():
            return _describe_unavailable_store(error, request)
        case InvalidFields():
            return replace(_describe_http_error(error, request), errors=tuple(error.errors.items()))
        case web.HTTPException():
            return _describe_http_error(error, request)
    return _log_unexpected_error(request)


def _describe_refused_znode(request: web.Request) -> Failure:
    failure = Failure(403, "No read permission", ACL_DENIED_MESSAGE)
    if not get_policy(request).advice:
        return failure

    cluster = visible_to(request).clusters.get(request.match_info.get("name", ""))
    advice = advise_on_refused_znode(cluster.config) if cluster else "Check the cluster's sasl or auth option."
    return replace(failure, detail=f"{failure.detail} {advice}", help_path=CREDENTIALS_HELP)


def _describe_unavailable_store(error: StoreUnavailable, request: web.Request) -> Failure:
    reason = describe_store_error(request, error)
    if isinstance(error, RevocationNotSaved):
        return Failure(503, "Revoked, but not saved yet", f"{UNSAVED_REVOCATION} {reason}")
    if request.method in ("GET", "HEAD") or is_for_outsiders(request):
        return Failure(503, "The database can't be read", reason, retry=True)
    return Failure(503, "The database can't be written", f"{UNSAVED_CHANGE} {reason}", retry=True)


def describe_store_error(request: web.Request, error: StoreUnavailable) -> str:
    """Log why the database has failed a request, and return a sentence about it for the reader."""
    _warn_of_unavailable_store(error=str(error))
    return redact_store_error(request, f"Reason: {error}.")


def redact_store_error(request: web.Request, message: str) -> str:
    """Return a database error as the reader may see it; empty for none. The message names the host or the file."""
    may_see_details = get_permissions(request).sees_everything and not is_for_outsiders(request)
    return GENERIC_STORE_ERROR if message and not may_see_details else message


def _describe_unavailable_cluster(error: ClusterUnavailable, request: web.Request) -> Failure:
    """Describe an unavailable cluster: what is wrong, since when, and why.

    Pages show its label and its status, the API its name and the state of zkdash's session.
    """
    label = error.cluster if is_for_api(request) else visible_to(request).clusters.label(error.cluster)
    display_state = DisplayState.CONNECTING if error.starting else DisplayState(STATE_WORDS[error.state])
    detail = capitalise(error.reason) or f"Since {formatting.format_utc(error.since)}"

    failure = Failure(
        status=503,
        title=UNAVAILABLE_TITLES[display_state].format(label),
        detail=f"{detail.rstrip('.')}.",
        retry=True,
        cluster=error.cluster,
        state=error.state,
        since=error.since,
        symbol=DisplayState.SUSPENDED if error.state is State.CONNECTED else display_state,
    )
    if is_for_api(request):
        return failure

    visible = visible_to(request)
    condition, cluster = visible.status.get(error.cluster), visible.clusters.get(error.cluster)
    if cluster and visible.policy.advice and (step := find_connection_step(cluster, condition.ensemble)):
        failure = replace(failure, detail=f"{failure.detail} {step.text}", help_path=step.help_path)
    return _explain_by_status(failure, condition, label)


def _explain_by_status(failure: Failure, condition: ClusterCondition, label: str) -> Failure:
    """Return the failure with the name and the start of the cluster's problem, if it has one that explains it."""
    finding = condition.zookeeper
    title = TITLES_BY_PROBLEM.get(finding.problem)
    if title is None or condition is NOT_WATCHED:
        return failure

    if finding.problem is Problem.NO_QUORUM and (outage := name_proven_outage(condition.ensemble)):
        title = STANDALONE_TITLES.get(outage, title)
        description = describe_zookeeper(condition)
        failure = replace(failure, detail=f"{description.sentence} {description.effect_on_clients}")
    since = condition.since if condition.problem is finding.problem else finding.since or failure.since
    return replace(failure, title=title.format(label), since=since, symbol=LEVEL_SYMBOLS[finding.level])


def _describe_http_error(error: web.HTTPException, request: web.Request) -> Failure:
    """Convert an aiohttp exception to a failure, with the handler's text if there is one."""
    headers = [(name, error.headers[name]) for name in FORWARDED_HEADERS if name in error.headers]
    if isinstance(error, web.HTTPMethodNotAllowed):
        headers.insert(0, ("Allow", ", ".join(sorted(error.allowed_methods))))

    return Failure(
        status=error.status,
        title=HTTPStatus(error.status).phrase.capitalize(),
        detail=_explain_http_error(error, request),
        retry=error.status in (429, 503),
        headers=tuple(headers),
    )


def _explain_http_error(error: web.HTTPException, request: web.Request) -> str:
    if isinstance(error, web.HTTPMethodNotAllowed):
        if error.allowed_methods <= {"GET", "HEAD"}:
            return f"{request.method} isn't allowed here: zkdash is read-only."
        return f"{request.method} isn't allowed here."

    text = (error.text or "").removeprefix(f"{error.status}: ")
    if text == error.reason:  # aiohttp's default, which only repeats the title
        text = ""
    if error.status == 404 and not text:
        return _advise_on_unknown_url(request)

    person = current_person(request)
    if isinstance(error, OperatorRequired) and person is not None and person.via == "none":
        return f"{text} To allow it without sign-in, {ALLOW_SILENCING}."
    return text


def _advise_on_unknown_url(request: web.Request) -> str:
    if urls.path_without_base(request).rstrip("/") == "/status":
        return "Add the name of the status page to the URL: /status/NAME."
    if is_for_api(request):
        return f"Check the URL. {urls.url_for('/api/docs')} lists all operations."
    if current_person(request) is None or is_for_outsiders(request):  # their pages have no Go to
        return "Check the URL."
    return "Check the URL, or search with Go to."


def _log_unexpected_error(request: web.Request) -> Failure:
    """Log an unexpected error with a reference that the error page shows."""
    reference = secrets.token_hex(4)
    # Called while the exception is being handled, so that the log has its traceback.
    L.exception(
        "Request failed.",
        struct_data={"reference": reference, "method": request.method, "path": loggable_path(request)},
    )
    return Failure(500, "Something went wrong in zkdash", INTERNAL_ERROR_ADVICE, retry=True, reference=reference)


def respond_with_failure(request: web.Request, failure: Failure) -> web.Response:
    """Respond with a failure: problem+json under /api/, a fragment for htmx, otherwise an error page."""
    response = _to_problem_json(failure, request.path) if is_for_api(request) else _render_error(request, failure)
    response.headers.extend(failure.headers)
    if failure.retry and failure.status == 503:
        response.headers["Retry-After"] = str(RETRY_AFTER_S)
    return response


def _render_error(request: web.Request, failure: Failure) -> web.Response:
    view = current_team_view()
    is_for_wall_link = view is not None and view.wall_query is not None
    if is_for_outsiders(request) or is_for_wall_link:
        request[PERSON] = None  # a user's page has the rail with their clusters, and banners

    name = request.match_info.get("name", "")
    cluster = visible_to(request).clusters.get(name)
    waits_for_cluster = failure.cluster is not None and request.method == "GET"

    return render(
        request,
        "errors/_error.html" if is_partial(request) else "errors/page.html",
        status=failure.status,
        failure=failure,
        live_page="",
        ways_back=[("Sign in", url_for_sign_in())] if failure.title == SIGNED_OUT.title else _list_links_back(request),
        current=name if cluster is not None else "",
        cluster=cluster,
        awaited=cluster if waits_for_cluster else None,
        here_in_cluster=_find_cluster_page_name(request),
    )


def is_for_api(request: web.Request) -> bool:
    """Return whether this is a request to the API, or for other JSON."""
    return urls.path_without_base(request).startswith("/api/") or get_route(request).endswith(".json")


def _to_problem_json(failure: Failure, instance: str) -> web.Response:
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
        body["since"] = format_iso_time(failure.since) if failure.since is not None else None
    if failure.errors:
        body["errors"] = [{"field": field, "detail": detail} for field, detail in failure.errors]
    if failure.reference is not None:
        body["reference"] = failure.reference
    return web.Response(body=orjson.dumps(body), status=failure.status, content_type="application/problem+json")


def _find_cluster_page_name(request: web.Request) -> str:
    """Return the name of the requested page of a cluster: "znodes" for /clusters/prod/znodes/a; "" for others."""
    segments = urls.path_without_base(request).split("/")
    below_cluster = segments[3:]  # after "", "clusters" and the cluster's name
    return below_cluster[0] if below_cluster else ""


def _list_links_back(request: web.Request) -> list[tuple[str, str]]:
    """Return links to the closest existing pages for an error page: (text, URL)."""
    overview_link = ("All clusters", urls.url_for("/"))
    name = request.match_info.get("name", "")
    cluster = visible_to(request).clusters.get(name)
    if cluster is None:
        return [*_suggest_clusters(request, name), overview_link]

    links = []
    znode_path = "/" + request.match_info.get("path", "").strip("/")
    parent = paths.parent(znode_path)
    if parent is not None:
        has_encoded_slash = "%2f" in request.rel_url.raw_path.lower()  # decoded, it looks like one more level
        if parent != "/" and not has_encoded_slash:
            links.append((f"Up to {parent}", urls.url_for_znode(name, parent)))
        links.append(("Root znode", urls.url_for_znode(name)))

    if request.path != urls.url_for_cluster(name):
        links.append((f"Summary of {cluster.label}", urls.url_for_cluster(name)))
    return [*links, overview_link]


def _suggest_clusters(request: web.Request, mistyped_name: str) -> list[tuple[str, str]]:
    """Return a link to the reader's cluster with a similar name, if there is one."""
    if not mistyped_name:
        return []
    names = visible_to(request).clusters.names()
    similar_names = difflib.get_close_matches(mistyped_name, names, n=1, cutoff=MIN_NAME_SIMILARITY)
    return [(f"Did you mean “{name}”?", urls.url_for_cluster(name)) for name in similar_names]


async def read_or_none[T](dashboard: Dashboard, reading: Awaitable[T]) -> T | None:
    """Return the result of `reading`, or None if the database can't be read or doesn't answer in time."""
    try:
        async with asyncio.timeout(UNAVAILABLE_STORE_TIMEOUT_S if dashboard.store.is_unavailable else STORE_TIMEOUT_S):
            return await reading
    except StoreUnavailable:
        return None
    except TimeoutError:
        dashboard.store.is_unavailable = True
        return None
