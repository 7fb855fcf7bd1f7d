"""Team views: the site's own pages below the URL of a share link, for a viewer with the link's permissions.

While a request is served in one, URLs begin with the link's path, which is secret. So whatever keeps markup for other
requests needs the viewer's permissions or `get_base_path()` in its key.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import lru_cache

from aiohttp import web

from zkdash.access.throttle import RateLimit

READ_PERIOD_S = 10
LIVE_ROUTE = "/live"
NOT_IN_VIEW = "This page isn't part of this view."
TOO_MANY_READS = "Too many znode requests through this link. Try again in a few seconds."


class TeamViewPart(enum.Enum):
    """Which team views have a page."""

    STATUS = enum.auto()
    """All of them."""
    ZNODES = enum.auto()
    """Those that include znodes. Each request counts as a read of the cluster."""


TEAM_VIEW_PARTS: web.AppKey[Mapping[str, TeamViewPart]] = web.AppKey("team view parts")
"""The pages and resources that team views may have, by route."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TeamView:
    """A team view while it serves a request."""

    token: str
    title: str
    shared_by: str
    expires_at: int | None
    routes: frozenset[str]
    cluster_reads: RateLimit
    wall_query: Mapping[str, str] | None = None
    """If it has only a wall screen: the parameters of that page, which its readers can't change."""
    paths: tuple[str, ...] = ()
    """The roots of the subtrees that its readers see."""
    contact: str = ""
    expires_soon: bool = False

    @property
    def path(self) -> str:
        """The link's path, without base_path."""
        return f"/s/{self.token}"

    def has_page(self, path: str) -> bool:
        """Return whether it has a page at this path, given without the link's own."""
        return self.wall_query is None and _compile_routes(self.routes).fullmatch(path) is not None

    def admit(self, request: web.Request, route: str) -> None:
        """Raise 404 unless the view has the requested page, and 429 if its readers read clusters too often."""
        is_other_than_wall = self.wall_query is not None and (route != "/" or dict(request.query) != self.wall_query)
        if route not in self.routes or (is_other_than_wall and route != LIVE_ROUTE):
            raise web.HTTPNotFound(text=NOT_IN_VIEW)
        if request.app[TEAM_VIEW_PARTS][route] is TeamViewPart.ZNODES:
            for _ in request.query.getall("branch", [""]):  # one request for the tree lists many branches
                self.count_cluster_read(request)

    def count_cluster_read(self, request: web.Request) -> None:
        """Raise 429 if the sender of the request, or all readers together, have read clusters too often."""
        if not self.cluster_reads.allows(request.remote or ""):
            raise web.HTTPTooManyRequests(text=TOO_MANY_READS, headers={"Retry-After": str(READ_PERIOD_S)})


_current_view: ContextVar[TeamView | None] = ContextVar("team view", default=None)


def current_team_view() -> TeamView | None:
    """Return the team view that the running request belongs to; None outside of one."""
    return _current_view.get()


@contextmanager
def serving(view: TeamView) -> Iterator[None]:
    """Render pages for a team view in the meantime, also in tasks that are started meanwhile."""
    token = _current_view.set(view)
    try:
        yield
    finally:
        _current_view.reset(token)


@lru_cache(maxsize=8)
def _compile_routes(routes: frozenset[str]) -> re.Pattern[str]:
    """Return a pattern for the paths of these routes. Only the path of a znode contains slashes."""
    patterns = [re.sub(r"\{\w+\}", "[^/]+", route.replace("{path}", ".*")) for route in routes]
    return re.compile("|".join(patterns))
