"""The saved views in the rail. They are kept in memory, so that no page waits for the database because of them."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from aiohttp import web
from aiohttp.typedefs import Handler

from zkdash.access.sharing import SavedView, SavedViews
from zkdash.common.bus import MINUTE, Subscriber
from zkdash.common.tasks import Work
from zkdash.store.errors import StoreUnavailable
from zkdash.timeline.topics import HISTORY_MOVED
from zkdash.web.core import RAIL_VIEWS, Dashboard, SitePart
from zkdash.web.core.page_address import NON_PAGE_PREFIXES, is_page_visible, resolve_page
from zkdash.web.core.permissions import current_person, require_person
from zkdash.web.core.rendering import is_partial
from zkdash.web.core.urls import path_without_base
from zkdash.web.core.visibility import visible_to

MAX_CACHED_VIEWS = 5000
MAX_VIEWS_CHECKED = 40
"""The limit for the views whose permissions are checked for one page."""
MAX_VIEWS_SHOWN = 6


class SavedViewCache(SitePart):
    """Everybody's saved views. They are read every minute, since another replica may have changed them."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self._saved_views = SavedViews(dashboard.store, dashboard.access.normalize)
        self._views: list[SavedView] = []

    def subscribers(self) -> Iterable[Subscriber]:
        yield MINUTE.subscriber(self._bus, self._on_outdated)
        yield HISTORY_MOVED.subscriber(self._bus, self._on_outdated)

    def background(self) -> Iterable[Work]:
        yield self.refresh

    async def _on_outdated(self, _message: str) -> None:
        await self.refresh()

    async def refresh(self) -> None:
        """Read the views again. While the database is away, the old ones stay."""
        with suppress(StoreUnavailable):
            self._views = await self._saved_views.list_for_everybody(MAX_CACHED_VIEWS)

    def list_views_for(self, user: str) -> list[SavedView]:
        """Return the views of the team and of a user."""
        return [view for view in self._views if view.owner in ("", user)]


SAVED_VIEW_CACHE: web.AppKey[SavedViewCache] = web.AppKey("view cache")


@web.middleware
async def add_saved_views_to_rail(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Choose the views for the rail, if the request is for a whole page."""
    is_whole_page = (
        request.method == "GET"
        and not is_partial(request)
        and not path_without_base(request).startswith(NON_PAGE_PREFIXES)
    )
    if is_whole_page and current_person(request) is not None:
        request[RAIL_VIEWS] = await _find_first_visible_views(request)
    return await handler(request)


async def _find_first_visible_views(request: web.Request) -> tuple[SavedView, ...]:
    views = request.app[SAVED_VIEW_CACHE].list_views_for(require_person(request).name)
    visible: list[SavedView] = []
    for view in views[:MAX_VIEWS_CHECKED]:
        if await is_view_visible(request, view):
            visible.append(view)
        if len(visible) == MAX_VIEWS_SHOWN:
            break
    return tuple(visible)


async def is_view_visible(request: web.Request, view: SavedView) -> bool:
    """Return whether the user may see all that a view's URL names, and its name if somebody else has chosen it."""
    is_own = bool(view.owner)
    if not await is_page_visible(request, view.address, require_person(request).permissions, typed_by_them=is_own):
        return False
    if is_own:
        return True

    page = await resolve_page(request, view.address)
    clusters = [] if page is None else [cluster for cluster, _path in page.list_znodes()]
    return visible_to(request).reader.may_read_name(view.name, clusters)
