"""Public status pages, with their badges, feeds and JSON: GET /status/{page}."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from aiohttp import web

from zkdash.access.permissions import Permissions
from zkdash.alerts.topics import SILENCE_CHANGED
from zkdash.common.bus import Subscriber
from zkdash.common.tasks import TimedCache
from zkdash.config.web import StatusConfig
from zkdash.features.notes.model import NOTES_CHANGED
from zkdash.features.sharing.feed_ids import FeedIds, read_feed_ids
from zkdash.features.sharing.status_content import StatusPage, build_status_page, describe_level
from zkdash.features.sharing.status_days import DAYS, DAYS_ON_PHONES
from zkdash.features.sharing.status_json import format_status_json
from zkdash.status.model import Level
from zkdash.status.topics import OUTAGES_CHANGED, STATUS_CHANGED
from zkdash.web.core import ZKDASH, Dashboard, SitePart
from zkdash.web.core.permissions import SIGN_IN_MESSAGE, current_person, sign_in_required
from zkdash.web.core.query import Query, check_for_unknown_parameters
from zkdash.web.core.rendering import fragment
from zkdash.web.core.urls import absolute_url, url_for
from zkdash.web.core.visibility import get_permissions_key
from zkdash.web.core.words import LEVEL_SYMBOLS

STATUS_TTL_S = 5.0
PUBLIC_CACHE_CONTROL = "public, max-age=30"
SUFFIXES_FOR_PROGRAMS = ("/badge.svg", "/feed.atom", "/status.json")
BADGE_CHARACTER_PX = 6.6
BADGE_PADDING_PX = 6.0
BADGE_COLOURS: Mapping[Level, str] = {
    Level.OK: "#15742f",
    Level.WARNING: "#8f4f00",
    Level.CRITICAL: "#b91c2c",
    Level.MAINTENANCE: "#2f4ac0",
}
UNKNOWN_COLOUR = "#5b5b64"


@dataclass(frozen=True, slots=True)
class CachedStatus:
    """A status page's content, and its HTML and JSON, which are rendered once for all readers."""

    content: StatusPage
    html: str
    json: str
    feed_ids: FeedIds


class StatusPageCache(SitePart):
    """Forgets the pages when their content changes, so that a retracted note or a wrong outage is gone at once."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self.pages: TimedCache[CachedStatus] = TimedCache()

    def subscribers(self) -> Iterable[Subscriber]:
        yield NOTES_CHANGED.subscriber(self._bus, self._on_announcement_changed)
        yield SILENCE_CHANGED.subscriber(self._bus, self._on_announcement_changed)
        yield OUTAGES_CHANGED.subscriber(self._bus, self._on_cluster_changed)
        yield STATUS_CHANGED.subscriber(self._bus, self._on_cluster_changed)

    def _on_announcement_changed(self, _message: str) -> None:
        self.pages.clear()

    def _on_cluster_changed(self, _message: str, _cluster: str) -> None:
        self.pages.expire()  # in a large outage, changes are too frequent to begin a page again for each


STATUS_PAGE_CACHE: web.AppKey[TimedCache[CachedStatus]] = web.AppKey("statuses")


async def show_page(request: web.Request) -> web.Response:
    """GET /status/{page}"""
    check_for_unknown_parameters(request)
    status = await _require_status_page(request)
    return _build_response(status.html, "text/html", status.content.config)


async def show_badge(request: web.Request) -> web.Response:
    """GET /status/{page}/badge.svg?cluster="""
    cluster = Query(request, ("cluster",)).text("cluster")
    status = (await _require_status_page(request)).content

    former_names = request.app[ZKDASH].alerts.names.former_names
    services_by_cluster = {name: each for each in status.services for name in (each.name, *former_names(each.name))}
    if not cluster:
        svg = _render_badge(status.config.title, status.level)
    elif cluster in services_by_cluster:
        service = services_by_cluster[cluster]
        svg = _render_badge(service.label, service.level)
    else:
        raise web.HTTPNotFound(text="Service not found on this status page.")
    return _build_response(svg, "image/svg+xml", status.config)


def _render_badge(label: str, level: Level) -> str:
    state_text = describe_level(level)
    return fragment(
        "sharing/status_badge.svg",
        label=label,
        label_width=_estimate_width_px(label),
        state_text=state_text,
        state_width=_estimate_width_px(state_text),
        colour=BADGE_COLOURS.get(level, UNKNOWN_COLOUR),
    )


def _estimate_width_px(text: str) -> int:
    return round(len(text) * BADGE_CHARACTER_PX + 2 * BADGE_PADDING_PX)


async def show_feed(request: web.Request) -> web.Response:
    """GET /status/{page}/feed.atom"""
    check_for_unknown_parameters(request)
    cached = await _require_status_page(request)
    status = cached.content

    # Without public_url, links are relative: anybody can forge a Host header, and caches would keep its URLs.
    page_url = url_for(f"/status/{status.config.name}")
    if request.app[ZKDASH].config.web.public_url:
        page_url = absolute_url(page_url, request)

    xml = fragment("sharing/status_feed.xml", status=status, ids=cached.feed_ids, page_url=page_url)
    return _build_response(xml, "application/atom+xml", status.config)


async def show_json(request: web.Request) -> web.Response:
    """GET /status/{page}/status.json"""
    check_for_unknown_parameters(request)
    status = await _require_status_page(request)

    response = _build_response(status.json, "application/json", status.content.config)
    if status.content.config.public:
        response.headers["Access-Control-Allow-Origin"] = "*"
    return response


async def _require_status_page(request: web.Request) -> CachedStatus:
    """Return the status page in the URL. Raises 404.

    If the user isn't signed in, raises 401 for all but public pages, so that it doesn't reveal which pages exist.
    """
    dashboard = request.app[ZKDASH]
    config = _find_page_config(dashboard.config.sharing.statuses, request.match_info["page"])

    is_public = config is not None and config.public
    if current_person(request) is None and not is_public:
        if request.path.endswith(SUFFIXES_FOR_PROGRAMS):
            raise web.HTTPUnauthorized(text=SIGN_IN_MESSAGE)
        raise sign_in_required(request)

    user_permissions = get_permissions_key(request)
    if config is None or not (is_public or user_permissions.role_anywhere):
        raise web.HTTPNotFound(text="Status page not found.")

    permissions = None if is_public else user_permissions
    key = (config, permissions, dashboard.config.origin)  # a reload may change the tags, and so what the page shows
    return await request.app[STATUS_PAGE_CACHE].get(
        key, lambda: _build_and_render(dashboard, config, permissions), STATUS_TTL_S
    )


def _find_page_config(configs: Sequence[StatusConfig], name: str) -> StatusConfig | None:
    """Return the page with this name, or else with this name in another case: people type these URLs from memory."""
    similar = [config for config in configs if config.name.lower() == name.lower()]
    exact = [config for config in similar if config.name == name]
    return next(iter(exact or similar), None)


async def _build_and_render(
    dashboard: Dashboard, config: StatusConfig, permissions: Permissions | None
) -> CachedStatus:
    content = await build_status_page(dashboard, config, permissions)
    # With hundreds of services, rendering would hold up the event loop.
    html = await asyncio.to_thread(
        fragment, "sharing/status.html", status=content, symbols=LEVEL_SYMBOLS, days=DAYS, days_on_phones=DAYS_ON_PHONES
    )
    return CachedStatus(content, html, format_status_json(content), await read_feed_ids(dashboard.store))


def _build_response(text: str, content_type: str, config: StatusConfig) -> web.Response:
    """Return a response. For public pages, it can be cached for a short time and embedded in other sites."""
    headers = {"Referrer-Policy": "no-referrer"}
    if config.public:
        headers["Cache-Control"] = PUBLIC_CACHE_CONTROL
        headers["Cross-Origin-Resource-Policy"] = "cross-origin"
    return web.Response(text=text, content_type=content_type, headers=headers)
