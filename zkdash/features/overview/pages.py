"""The overview page, GET /, and the action that acknowledges all incidents of clusters, POST /acknowledge."""

from __future__ import annotations

import re
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Hashable, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from aiohttp import web
from markupsafe import Markup

from zkdash.access.permissions import Permissions, Person
from zkdash.alerts.incidents import Incident
from zkdash.common.clock import now_ms
from zkdash.features.overview.board import BOARD, Board
from zkdash.features.overview.groups import Grouping, parse_grouping
from zkdash.features.overview.table import BY_NAME, TITLES, Order, parse_order
from zkdash.web.components.notified import AlertSummary
from zkdash.web.core import RAIL_VIEWS, ZKDASH, forms
from zkdash.web.core.assets import choose_encoding, compress, get_assets
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.elements import is_update
from zkdash.web.core.forms import InvalidFields, find_form_page_url, read_form
from zkdash.web.core.permissions import cluster_not_found, require_operator, require_person
from zkdash.web.core.rendering import (
    FLASH_TTL_S,
    is_partial,
    read_flash_message,
    read_pinned_and_recent_clusters,
    render,
    render_page,
)
from zkdash.web.core.urls import at, url_for_cluster, with_query
from zkdash.web.core.visibility import get_permissions_key, visible_to

PAGE_TTL_S = 1.0
"""How long a page is cached if nothing changes."""
PAGE_CACHE: web.AppKey[PageCache] = web.AppKey("kept pages")
GROUP_COOKIE = "zkdash-group"
START_COOKIE = "zkdash-start"
COOKIE_MAX_AGE_S = 365 * 86_400
STATES = {
    "": "All",
    "lost": "Lost",
    "critical": "Critical",
    "degraded": "Degraded",
    "unknown": "Unknown",
    "silenced": "Silenced",
    "fine": "Fine",
}
"""The states to filter by, as in URLs."""
RARE_STATES = ("critical", "unknown")
"""The states that are only offered while a cluster has them."""
EARLIER_STATES = {"at-risk": "degraded"}
"""Former names of states, which saved links may still contain."""
FILTERABLE_TAG = re.compile(r'(?<=<)(tr|article)( [^>]*?data-find="([^"]*)")')


class PageKey(NamedTuple):
    """Everything by which one person's overview differs from another's."""

    viewer: Permissions
    user: str
    grouping: Grouping | None
    rail: Hashable
    shows_getting_started: bool
    may_add_clusters: bool
    encoding: str


class PageCache:
    """A cache of whole pages, already compressed, which is cleared after every change."""

    def __init__(self) -> None:
        self._moment: object = None
        self._pages: dict[PageKey, bytes] = {}

    def get(self, board: Board, key: PageKey, make: Callable[[], bytes]) -> bytes:
        """Return the cached page if it's at most `PAGE_TTL_S` old; otherwise create it with `make`."""
        moment = board.version.number, time.monotonic() // PAGE_TTL_S
        if moment != self._moment:
            self._moment = moment
            self._pages = {}
        if key not in self._pages:
            self._pages[key] = make()
        return self._pages[key]


async def index(request: web.Request) -> web.Response:
    """GET /?q=&state=&group=&sort=&view="""
    viewer = get_permissions_key(request)
    board = request.app[BOARD]
    order = _read_order(request)
    await board.render_missing_rows(viewer, order)

    _redirect_if_needed(request, viewer)
    if request.query.get("view") == "wall" and (is_update() or not is_partial(request)):
        return render(request, "overview/wall.html", content=board.render_wall(viewer))

    grouping, state = _read_grouping_and_state(request)
    if not (request.query or is_partial(request) or read_flash_message(request)):  # else the page contains its own URL
        return _respond_from_cache(request, viewer, grouping)

    variables = _build_variables(request, viewer, grouping, text=request.query.get("q", ""), state=state, order=order)
    response = render(request, "overview/page.html", **variables)
    if group := request.query.get("group"):
        response.set_cookie(GROUP_COOKIE, group, max_age=COOKIE_MAX_AGE_S, path=at("/"), samesite="Strict")
    return response


def _read_order(request: web.Request) -> Order:
    order = parse_order(request.query.get("sort", ""))
    if order is None:
        raise web.HTTPBadRequest(text=f"sort is one of {', '.join(TITLES)}, with - in front for the highest first.")
    return order


def _read_grouping_and_state(request: web.Request) -> tuple[Grouping | None, str]:
    """Return the chosen grouping, if any, and the state to filter by. Raises 400, but not for a bad cookie."""
    group = request.query.get("group", "")
    grouping = parse_grouping(group or request.cookies.get(GROUP_COOKIE, ""))
    state = request.query.get("state", "")
    state = EARLIER_STATES.get(state, state)

    if (group and grouping is None) or state not in STATES:
        states = ", ".join(filter(None, STATES))
        raise web.HTTPBadRequest(text=f"group counts the parts of names, such as 1 or 1-2; state is one of {states}.")
    return grouping, state


def _respond_from_cache(request: web.Request, viewer: Permissions, grouping: Grouping | None) -> web.Response:
    encoding = choose_encoding(request)
    key = PageKey(
        viewer=viewer,
        user=require_person(request).name,
        grouping=grouping,
        rail=(read_pinned_and_recent_clusters(request), request.get(RAIL_VIEWS, ())),
        shows_getting_started=_shows_getting_started(request, viewer),
        may_add_clusters=_may_add_clusters(request),
        encoding=encoding,
    )

    def render_body() -> bytes:
        html = render_page(request, "overview/page.html", **_build_variables(request, viewer, grouping))
        return compress(html.encode(), encoding)

    body = request.app[PAGE_CACHE].get(request.app[BOARD], key, render_body)
    headers = {"Vary": "HX-Request, Accept-Encoding, Cookie"}
    if encoding:
        headers["Content-Encoding"] = encoding
    return web.Response(body=body, content_type="text/html", charset="utf-8", headers=headers)


async def frame(request: web.Request) -> web.Response:
    """GET /frame?pinned=&recent=&awaited=: what changes in the frame of a page.

    `pinned` and `recent` are the clusters in its sidebar, and `awaited` is the one that an error page waits for.
    `own` is the released name of `pinned`.
    """
    pinned = tuple(dict.fromkeys(request.query.getall("pinned", []) + request.query.getall("own", [])))
    recent = tuple(name for name in dict.fromkeys(request.query.getall("recent", [])) if name not in pinned)
    awaited = visible_to(request).clusters.get(request.query.get("awaited", ""))
    return render(request, "overview/frame.html", own=(pinned, recent), awaited=awaited)


async def follow(request: web.Request) -> AsyncGenerator[None, None]:
    """Yield whenever the board has changed."""
    version = request.app[BOARD].version
    number = version.number
    while True:
        number = await version.wait_for_change(number)
        yield


def _redirect_if_needed(request: web.Request, viewer: Permissions) -> None:
    """Raise 302 after the user hides the getting-started section, or to open the only cluster that they can see."""
    if request.query.get("start") == "hide":
        response = web.HTTPFound(at("/"))
        response.set_cookie(START_COOKIE, "hidden", max_age=COOKIE_MAX_AGE_S, path=at("/"), samesite="Strict")
        raise response

    names = list(request.app[BOARD].names(viewer))
    is_partial_or_shared = is_partial(request) or require_person(request).via == "share"
    if (
        len(names) == 1
        and not request.query
        and not is_partial_or_shared
        and not _shows_getting_started(request, viewer)
    ):
        raise web.HTTPFound(url_for_cluster(names[0]))


def _shows_getting_started(request: web.Request, viewer: Permissions) -> bool:
    """Return whether the overview should show the getting-started section."""
    choice = request.query.get("start") or request.cookies.get(START_COOKIE)  # live updates have no cookies
    hidden = choice == "hidden" or require_person(request).via == "share"
    return request.app[BOARD].is_new and viewer.sees_every_cluster and not hidden


def _may_add_clusters(request: web.Request) -> bool:
    return request.app[ZKDASH].access.may_add_clusters(require_person(request))


def _build_variables(
    request: web.Request,
    viewer: Permissions,
    grouping: Grouping | None,
    text: str = "",
    state: str = "",
    order: Order = BY_NAME,
) -> dict[str, Any]:
    """Return the template variables for the overview page."""
    board = request.app[BOARD]
    config = request.app[ZKDASH].config
    shows_getting_started = bool(board.names(viewer)) and _shows_getting_started(request, viewer)

    content = board.render_content(viewer, grouping, order, query={"q": text, "state": state})
    filter_terms = text.lower().split()
    if state:
        filter_terms.append(f":{state}")

    live_query = {"q": text, "state": state, "group": grouping.key if grouping else None, "sort": order.key}
    if board.is_new and not _shows_getting_started(request, viewer):
        live_query["start"] = "hidden"

    return {
        "content": _hide_unmatched(content, filter_terms),
        "night": board.render_night(viewer),
        "sort": order.key,
        "live_page": with_query("/", live_query),
        "large": board.is_large(viewer),
        "counts": board.count_by_state(viewer),
        "states": STATES,
        "rare_states": RARE_STATES,
        "q": text,
        "found": board.render_summaries(viewer) if shows_getting_started else "",
        "starts": shows_getting_started,
        "routes": config.alerts,
        "may_add_clusters": _may_add_clusters(request),
        "signs_in": config.access.sign_in != "none",
        "state": state,
    }


def _hide_unmatched(content: Markup, words: Sequence[str]) -> Markup:
    """Hide the clusters that don't match all words; static/js/filter.js does the same while the user types."""
    if not words or is_update():
        return content
    matching_rows = 0

    def hide(match: re.Match[str]) -> str:
        nonlocal matching_rows
        text = Markup(match[3]).unescape()  # noqa: S704 - only read
        if all(word in text for word in words):
            matching_rows += match[1] == "tr"
            return match[0]
        return f"{match[1]} hidden{match[2]}"

    marked = FILTERABLE_TAG.sub(hide, str(content))
    marked = marked.replace("<span data-shown></span>", f"<span data-shown>{matching_rows} of </span>", 1)
    return Markup(marked)  # noqa: S704 - only attributes without text are added


async def favicon(request: web.Request) -> web.Response:
    """GET /favicon.svg?state=…: the worst state as shape and colour."""
    files = get_assets().files
    asset = files.get(f"favicon/{request.query.get('state', 'none')}.svg") or files["favicon/none.svg"]
    return web.Response(
        body=asset.body, content_type="image/svg+xml", headers={"Cache-Control": "public, max-age=86400"}
    )


async def acknowledge(request: web.Request) -> web.Response:
    """POST /acknowledge (clusters, by, back, undo): acknowledge all open incidents; `back` is the page to return to

    With `undo`, remove what the same person has acknowledged within the last minute.
    """
    person = require_person(request)
    form = await read_form(request, ("clusters", "by", "back", "undo"))
    clusters = _select_operated_clusters(request, person, form["clusters"])

    problems: dict[str, str] = {}
    by = forms.determine_actor(request, person, form, problems)
    if problems:
        raise InvalidFields(problems)

    for cluster in clusters:
        await _change_acknowledgements(request, cluster, by, undo=bool(form["undo"]))

    message = "unacknowledged" if form["undo"] else forms.to_acknowledged_flash(clusters)
    response = forms.redirect(find_form_page_url(request, form, at("/")), message)
    return forms.remember_name(response, by)


def _select_operated_clusters(request: web.Request, person: Person, comma_separated: str) -> list[str]:
    """Return those of the clusters that the person operates. Raises if there are none, or if one isn't visible."""
    names = [name for name in comma_separated.split(",") if name]
    if not names:
        raise InvalidFields({"clusters": "Name a cluster."})

    visible_clusters = visible_to(request).clusters
    for name in names:
        if visible_clusters.get(name) is None:
            raise cluster_not_found(name)

    operated = [name for name in names if person.permissions.operates(name)]
    if not operated:
        require_operator(person, names[0])
    return operated


async def _change_acknowledgements(request: web.Request, cluster: str, by: str, *, undo: bool) -> None:
    alerts = request.app[ZKDASH].alerts
    attention = request.app[BOARD].alerts.get(cluster)
    incidents = _find_undoable_incidents(attention, by, now_ms()) if undo else attention.waiting
    change: Callable[..., Awaitable[Incident]] = alerts.unacknowledge if undo else alerts.acknowledge
    action = "incident-unacknowledge" if undo else "incident-acknowledge"

    for incident in incidents:
        with suppress(LookupError):  # it has resolved in the meantime
            await change(incident.id, by, operates=require_person(request).permissions.operates)
            await write_audit_entry(request, action, f"incident {incident.id}", cluster=cluster, by=by)


def _find_undoable_incidents(alerts: AlertSummary, by: str, now: int) -> list[Incident]:
    """Return an incident of each cause that this person has acknowledged within the last minute."""
    since = now - FLASH_TTL_S * 1000
    incidents = []
    for group in alerts.groups:
        first = next((incident for incident in group.incidents if incident.acknowledged_by == by), None)
        if first is not None and (first.acknowledged_at or 0) >= since:
            incidents.append(first)
    return incidents
