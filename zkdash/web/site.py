"""The website while it's put together: the `setup(app)` of each feature adds its pages, sections and API."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from types import ModuleType
from typing import TypeVar

from aiohttp import web
from aiohttp.typedefs import Handler

from zkdash.access.permissions import RequiredRole
from zkdash.common import StartError
from zkdash.web.api import Operation
from zkdash.web.components.checks import CHECKS, ReadChecks
from zkdash.web.components.slots import SECTIONS, Section, Slot
from zkdash.web.core import (
    CLUSTER_FILTERS,
    LIVE,
    PAGE_ROUTES,
    REQUIRED_ROLES,
    SHARE_MODES,
    ZKDASH,
    ClusterFilter,
    Dashboard,
    Live,
    ShareMode,
)
from zkdash.web.core.page_address import COMMON_PARAMETERS_WITHOUT_NAMES, PARAMETERS_WITHOUT_NAMES
from zkdash.web.core.team_view import TEAM_VIEW_PARTS, TeamViewPart
from zkdash.web.core.urls import get_base_path, url_for

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Route:
    """A URL with its handler and the role that it requires.

    `path` has no base_path, and may have placeholders as in aiohttp. If `is_page`, people open it in a browser.
    """

    method: str
    path: str
    handler: Handler
    role: RequiredRole
    is_page: bool = False

    @property
    def name(self) -> str:
        """The path without the patterns of its placeholders, as aiohttp names the resource."""
        return re.sub(r":[^}]*", "", self.path)


class Site:
    """What features add themselves to. `app` is the aiohttp application, whose keys hold what handlers use."""

    def __init__(self, dashboard: Dashboard, app: web.Application) -> None:
        self.dashboard = dashboard
        self.app = app
        self.routes: list[Route] = []
        self.operations: list[Operation] = []
        self._sections_by_slot: dict[Slot, list[Section]] = {}
        self._checks: list[ReadChecks] = []
        self._role_by_route: dict[tuple[str, str], RequiredRole] = {}
        self._page_routes: set[str] = set()
        self._live_by_route: dict[str, Live] = {}
        self._share_mode_by_route: dict[str, ShareMode] = {}
        self._cluster_filter_by_route: dict[str, ClusterFilter] = {}
        self._team_view_part_by_route: dict[str, TeamViewPart] = {}
        self._parameters_without_names: set[str] = set(COMMON_PARAMETERS_WITHOUT_NAMES)

        app[ZKDASH] = dashboard
        app[REQUIRED_ROLES] = self._role_by_route
        app[PAGE_ROUTES] = self._page_routes
        app[LIVE] = self._live_by_route
        app[SHARE_MODES] = self._share_mode_by_route
        app[CLUSTER_FILTERS] = self._cluster_filter_by_route
        app[TEAM_VIEW_PARTS] = self._team_view_part_by_route
        app[PARAMETERS_WITHOUT_NAMES] = self._parameters_without_names
        app[SECTIONS] = self._sections_by_slot
        app[CHECKS] = self._checks

    def add_page(
        self,
        path: str,
        handler: Handler,
        role: RequiredRole = RequiredRole.VIEWER,
        live: Live | None = None,
        share_link: ShareMode | None = None,
        cluster_filter: ClusterFilter | None = None,
    ) -> None:
        """Add a page. With `live`, its elements that are marked as live stay up to date while it's open.

        With `share_link`, links for people outside the team can show it. Their readers only have permissions for the
        clusters that the URL names and that `cluster_filter` matches.
        """
        route = Route("GET", path, handler, role, is_page=True)
        self.add(route, live)
        if share_link is not None:
            self._share_mode_by_route[route.name] = share_link
        if cluster_filter is not None:
            self._cluster_filter_by_route[route.name] = cluster_filter

    def add_resource(
        self, path: str, handler: Handler, role: RequiredRole = RequiredRole.VIEWER, live: Live | None = None
    ) -> None:
        """Add a URL that programs, scripts or other pages read."""
        self.add(Route("GET", path, handler, role), live)

    def add_monitoring_resource(self, path: str, handler: Handler, role: RequiredRole = RequiredRole.VIEWER) -> None:
        """Add a URL that also works without base_path, because probes and scrapers ask zkdash directly."""
        self.add_resource(path, handler, role)
        if get_base_path():
            self.app.router.add_get(path, handler)

    def add_action(self, path: str, handler: Handler, role: RequiredRole = RequiredRole.OPERATOR) -> None:
        """Add an action. Pages of other origins can't call it (see middleware.py), and none writes to a cluster."""
        self.add(Route("POST", path, handler, role))

    def add(self, route: Route, live: Live | None = None) -> None:
        """Add a URL."""
        self.routes.append(route)
        if route.is_page:
            self._page_routes.add(route.name)
        if live is not None:
            self._live_by_route[route.name] = live
        self._role_by_route[route.method, route.name] = route.role
        if route.method == "GET":
            self.app.router.add_get(url_for(route.path), route.handler)
        else:
            self.app.router.add_route(route.method, url_for(route.path), route.handler)

    def add_to_team_views(self, part: TeamViewPart, *routes: str) -> None:
        """Let the readers of team views open these pages and resources. Routes have no patterns: "/znodes/{path}"."""
        self._team_view_part_by_route.update(dict.fromkeys(routes, part))

    def add_parameters_without_names(self, *parameters: str) -> None:
        """Declare query parameters that never name a cluster or a znode, on any page.

        Others count as free text: a saved view or a link with one is only listed for users who see all that it's about.
        """
        self._parameters_without_names.update(parameters)

    def add_api(self, module: ModuleType) -> None:
        """Add all operations in a module. Of two whose paths fit a request, the one that was added first serves it."""
        for operation in vars(module).values():
            if isinstance(operation, Operation):
                self.operations.append(operation)
                is_page = operation.content_type == "text/html"
                self.add(Route(operation.method, operation.path, operation.respond, operation.role, is_page))

    def add_section(self, slot: Slot, section: Section) -> None:
        """Add a section to another feature's page."""
        self._sections_by_slot.setdefault(slot, []).append(section)

    def add_checks(self, read: ReadChecks) -> None:
        """Add a feature's checks to the list of what zkdash can and can't see in a cluster."""
        self._checks.append(read)

    def provide(self, key: web.AppKey[T], value: T) -> None:
        """Let handlers find a service or another object as `request.app[key]`."""
        self.app[key] = value

    def require(self, key: web.AppKey[T], *, feature: str) -> T:
        """Return what another `feature` has provided. Raises StartError if it hasn't been set up."""
        if key not in self.app:
            raise StartError(f"a feature needs the feature {feature}: list that before it in FEATURES, or remove both")
        return self.app[key]

    def finish(self) -> None:
        """Let pages follow the topics of their sections, once all features have added theirs."""
        for slot, sections in self._sections_by_slot.items():
            live = self._live_by_route.get(slot.route)
            if live is not None:
                topics = [topic for section in sections for topic in section.updated_by]
                self._live_by_route[slot.route] = replace(live, topics=(*live.topics, *topics))
