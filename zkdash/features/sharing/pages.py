"""The pages that can be shared, and their content as people outside the team see it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from aiohttp import web
from markupsafe import Markup

from zkdash.access.permissions import (
    Decision,
    Permissions,
    Person,
    RequiredRole,
    Scope,
    decide,
    restrict_to_clusters,
    restrict_to_scope,
)
from zkdash.access.policies import CURRENT_EDITION, ReaderPolicy, choose_page_policy
from zkdash.common.moments import is_moment
from zkdash.features.sharing.sanitizing import sanitize
from zkdash.features.timeline.outage_page.lookup import EVENT_ROUTE, OUTAGE_ROUTE, require_outage
from zkdash.store.errors import StoreUnavailable
from zkdash.web.components.outage import format_heading
from zkdash.web.core import CLUSTER_FILTERS, SHARE_MODES, ZKDASH, ShareMode, menus
from zkdash.web.core.elements import pause_collecting
from zkdash.web.core.page_address import MAX_PAGE_URL_LENGTH, PageAddress
from zkdash.web.core.permissions import PERSON, get_route
from zkdash.web.core.visibility import visible_to
from zkdash.web.live.endpoint import build_content_request
from zkdash.zookeeper import InvalidPath

CHANGES_ROUTE = "/clusters/{name}/changes"
MAX_TITLE_LENGTH = 120
RESULTS_POLL_INTERVAL_S = 0.5
INCOMPLETE_RESULTS_ATTRIBUTE = 'data-results="incomplete"'
"""The attribute that a page has while it's still collecting its results."""


class NotShared(Exception):
    """Raised if a page can't be shared or has no content. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class SharedPage:
    """A page to share: its request, its route, and the clusters and paths that it shows."""

    request: web.Request
    route: str
    scope: Scope
    can_be_live: bool
    policy: ReaderPolicy

    def restrict(self, permissions: Permissions) -> Permissions:
        """Return the permissions of a link's readers, given those of its creator."""
        return replace(restrict_to_scope(permissions, self.scope), policy=self.policy)


async def find_shared_page(request: web.Request, page_url: str, edition: int = CURRENT_EDITION) -> SharedPage:
    """Return the page at a URL, given without base_path, for a link of this edition. Raises NotShared."""
    if len(page_url) > MAX_PAGE_URL_LENGTH or not page_url.startswith("/") or page_url.startswith("//"):
        raise NotShared("Only zkdash's own pages can be shared.")
    try:
        page_request = await build_content_request(request, page_url)
    except ValueError:
        raise NotShared("The URL has invalid parameters.") from None

    route = get_route(page_request)
    sharing_mode = request.app[SHARE_MODES].get(route)
    if page_request.match_info.http_exception is not None or sharing_mode is None:
        raise NotShared("This page can't be shared.")

    try:
        scope = find_scope(page_request, sharing_mode)
    except InvalidPath as error:
        raise NotShared(str(error)) from None
    if any(is_moment(name) for name in scope.clusters):
        raise NotShared("A point in time can't be shared outside the team. Send its URL to users who can sign in.")
    policy = choose_page_policy(
        edition,
        is_about_clients=sharing_mode is ShareMode.SNAPSHOT_WITH_CLIENTS or _is_filtered_by_client(page_request),
    )
    return SharedPage(page_request, route, scope, can_be_live=sharing_mode is ShareMode.LIVE_PAGE, policy=policy)


def _is_filtered_by_client(request: web.Request) -> bool:
    return get_route(request) == CHANGES_ROUTE and bool(request.query.get("client", "").strip())


def find_scope(request: web.Request, sharing_mode: ShareMode) -> Scope:
    """Return the clusters and paths that a page shows, based on its URL. Raises InvalidPath."""
    cluster = request.match_info.get("name")
    if cluster is None:
        return Scope(_find_clusters_in_query(request))
    if sharing_mode is ShareMode.SNAPSHOT_WITH_CLIENTS:  # clients belong to the whole ensemble
        return Scope(tuple(request.app[ZKDASH].clusters.on_same_ensemble(cluster)))

    path = "/" + request.match_info.get("path", "").strip("/")
    return Scope((cluster,), path)


def _find_clusters_in_query(request: web.Request) -> tuple[str, ...]:
    parameters = {name: request.query.getall(name) for name in request.query}
    clusters = [cluster for cluster, _path in PageAddress({}, parameters).list_znodes() if cluster]
    return tuple(dict.fromkeys(clusters))


async def build_outage_title(page: SharedPage, *, as_ongoing: bool = False) -> str:
    """Return the title of a shared outage, such as "search: down for 19 s, Dec 17", or "" for other pages."""
    if not page.route.startswith((OUTAGE_ROUTE, EVENT_ROUTE)):
        return ""
    try:
        outage = await require_outage(page.request)
    except web.HTTPNotFound, StoreUnavailable:
        return ""

    label = visible_to(page.request).clusters.label(outage.cluster)
    began_at = datetime.fromtimestamp(outage.started_at / 1000, UTC)
    day = f"{began_at:%b} {began_at.day}"
    if outage.is_ongoing or as_ongoing:
        title = f"{label}: {outage.title_in_sentence} since {began_at:%H:%M} UTC, {day}"
    else:
        heading = format_heading(outage)
        title = f"{label}: {heading if outage.application_title else heading.lower()}, {day}"
    return title[:MAX_TITLE_LENGTH]


async def is_suggested_outage_title(page: SharedPage, title: str) -> bool:
    """Return whether the form suggested this title for an outage, which may have ended since then."""
    return title == await build_outage_title(page) or title == await build_outage_title(page, as_ongoing=True)


def build_menu_title(page: SharedPage) -> str:
    """Return what the menus call a page, such as "Timeline" or "Orders: Charts"; "" if they don't have it."""
    url_fields = page.request.match_info
    if "name" not in url_fields:
        return _find_menu_text(menus.list_items(menus.Menu.MAIN, menus.Menu.OTHERS), page.route)

    if "path" in url_fields:
        page_name = f"/{url_fields['path']}"
    else:
        page_name = _find_menu_text(menus.list_items(menus.Menu.CLUSTER), page.route)
    if not page_name:
        return ""

    label = visible_to(page.request).clusters.label(url_fields["name"])
    return f"{label}: {page_name}"[:MAX_TITLE_LENGTH]


def _find_menu_text(items: Iterable[menus.MenuItem], route: str) -> str:
    return next((item.text for item in items if item.href == route), "")


def find_filtered_clusters(page: SharedPage, person: Person) -> list[str] | None:
    """Return the person's clusters that the page's filter matches now; None if it has no filter. Raises NotShared."""
    cluster_filter = page.request.app[CLUSTER_FILTERS].get(page.route)
    if cluster_filter is None:
        return None

    request = page.request.clone()
    request[PERSON] = person
    try:
        return cluster_filter(request)
    except web.HTTPBadRequest as error:
        raise NotShared(error.text) from None


def restrict_to_filter(page: SharedPage, person: Person) -> Person:
    """Return the person with permissions for only the clusters that the page's filter matches. Raises NotShared."""
    clusters = find_filtered_clusters(page, person)
    if clusters is None:
        return person
    return replace(person, permissions=restrict_to_clusters(person.permissions, clusters))


async def render_content(page: SharedPage, person: Person, *, max_retries: int = 0) -> Markup:
    """Return the page's content as `person` sees it within the page's filter, without links and forms.

    If the page is still collecting results, it's requested again, up to `max_retries` times. Raises NotShared, and
    whatever the page's handler raises.
    """
    if decide(person, RequiredRole.VIEWER, page.request.match_info.get("name")) is not Decision.YES:
        raise NotShared("The page doesn't exist.")
    page.request[PERSON] = restrict_to_filter(page, person)

    html = await _request_html(page.request)
    for _ in range(max_retries):
        if INCOMPLETE_RESULTS_ATTRIBUTE not in html:
            break
        await asyncio.sleep(RESULTS_POLL_INTERVAL_S)
        html = await _request_html(page.request)
    return await asyncio.to_thread(sanitize, html)


async def _request_html(request: web.Request) -> str:
    with pause_collecting():  # links and forms must not get into an update
        response = await request.match_info.handler(request)
    if response.status != 200 or response.content_type != "text/html" or not isinstance(response, web.Response):
        raise NotShared("This URL doesn't show a page.")  # a file or plain text would be taken for HTML
    return response.text or ""
