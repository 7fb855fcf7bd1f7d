"""Shared code for all pages: requests, permissions, templates. It imports no feature package.

`request.app[ZKDASH]` has the platform's services; the other keys hold the services of the website.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING, Protocol

from aiohttp import web

from zkdash.common.bus import Bus, Topic
from zkdash.common.services import Service

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Mapping

    from zkdash.access.audit import AuditLog
    from zkdash.access.permissions import RequiredRole
    from zkdash.access.service import AccessService
    from zkdash.access.sharing import SavedView, ShareLink, ShareLinks
    from zkdash.alerts.heartbeat import Heartbeat
    from zkdash.alerts.service import AlertService
    from zkdash.apps.service import ApplicationService
    from zkdash.apps.znode_rules import ZnodeRules
    from zkdash.config import Config
    from zkdash.config.edits import ConfigEdits
    from zkdash.ensemble.clients import RequestCounts
    from zkdash.ensemble.service import EnsembleService
    from zkdash.history import HistoryService
    from zkdash.history.state_log import ServerStateLog
    from zkdash.replicas.service import ReplicaService
    from zkdash.status.application_causes import ReadExpiries
    from zkdash.status.blindness import BlindPeriods
    from zkdash.status.outage_log import OutageLog
    from zkdash.status.service import StatusService
    from zkdash.store import Store
    from zkdash.timeline.renames import RenameNotice, RetiredHistory
    from zkdash.timeline.service import EventService
    from zkdash.znodes.children import ChildrenReader
    from zkdash.znodes.holders import ServerQueries
    from zkdash.zookeeper.facts import Clusters


class Dashboard(Protocol):
    """What handlers may use of the platform. They know only the facts of clusters, and can't read znodes by it."""

    config: Config
    bus: Bus
    store: Store
    access: AccessService
    audit: AuditLog
    server_states: ServerStateLog
    history: HistoryService
    events: EventService
    outages: OutageLog
    blind_periods: BlindPeriods
    read_expiries: ReadExpiries
    alerts: AlertService
    heartbeat: Heartbeat
    ensemble: EnsembleService
    apps: ApplicationService
    znode_rules: ZnodeRules
    status: StatusService
    replicas: ReplicaService
    reload_trouble: str
    reload_error: str
    """The part of `reload_trouble` that says why the last reload failed; empty if it worked."""
    needs_restart: bool
    """Whether the last reload worked, but has changes that only a restart applies."""
    config_edits: ConfigEdits
    reload: Callable[[], Awaitable[bool]] | None
    """Reloads the configuration, and returns whether that worked. None until zkdash has started."""
    change_config: Callable[[Callable[[Config], Awaitable[Config]]], Awaitable[None]] | None
    """Applies what a function makes of the running configuration. None until zkdash has started."""

    @property
    def clusters(self) -> Clusters: ...

    @property
    def suggested_former_names(self) -> Mapping[str, tuple[str, ...]]:
        """The value that `former_name` should probably have, by the name of the cluster."""

    @property
    def rename_notices(self) -> Sequence[RenameNotice]: ...

    @property
    def retired_histories(self) -> Sequence[RetiredHistory]: ...

    @property
    def waiting_clusters(self) -> Sequence[str]:
        """Those that aren't watched yet, because their names still have the history of other clusters."""


class SitePart(Service):
    """A part of the website that subscribes to messages and runs background tasks."""

    def __init__(self, dashboard: Dashboard) -> None:
        self._dashboard = dashboard
        self._bus = dashboard.bus


ZKDASH: web.AppKey[Dashboard] = web.AppKey("zkdash")
SERVER_QUERIES: web.AppKey[ServerQueries] = web.AppKey("server queries")
REQUIRED_ROLES: web.AppKey[Mapping[tuple[str, str], RequiredRole]] = web.AppKey("required roles")
PAGE_ROUTES: web.AppKey[Collection[str]] = web.AppKey("page routes")
"""The routes that people open in a browser, unlike those that pages load by themselves."""
CHILDREN: web.AppKey[ChildrenReader] = web.AppKey("children")
REQUEST_COUNTS: web.AppKey[RequestCounts] = web.AppKey("request counts")
RAIL_VIEWS: web.RequestKey[tuple[SavedView, ...]] = web.RequestKey("rail views")
"""The saved views that a page lists in its rail."""
MOMENT_NOTES = web.RequestKey("moment notes", str)
"""If a page shows past moments: the markup above its content that says which."""
DEMO_PANEL = web.RequestKey("demo panel", str)
"""Only in `zkdash demo`: the markup of its panel."""


@dataclass(frozen=True, slots=True)
class Live:
    """When an open page is rendered again: after these messages on the bus, and after each reload."""

    topics: tuple[Topic[...], ...] = ()
    follow: Callable[[web.Request], AsyncGenerator[None]] | None = None
    """Runs while the page is open, and yields whenever it must be rendered again."""
    check_interval_s: float = 5.0
    """How often it's rendered without a change, at most. Longer for pages that send admin commands to servers."""
    urgent: bool = False
    """Whether it shows outages and is rendered from memory. It then never waits for pages that aren't urgent."""
    guard: Callable[[web.Request], Awaitable[object]] | None = None
    """Runs when access may have changed. It can call `end_updates` and render what the page shows from then on."""


class ShareMode(Enum):
    """How a page can be shared with people outside the team."""

    LIVE_PAGE = "live"
    SNAPSHOT = "snapshot"
    """As it is now, because it's expensive for the cluster or zkdash."""
    SNAPSHOT_WITH_CLIENTS = "clients"
    """As it is now, with the clients of all clusters on the same servers."""


LIVE: web.AppKey[Mapping[str, Live]] = web.AppKey("live")
"""The pages that update themselves, by route."""
SHARE_MODES: web.AppKey[Mapping[str, ShareMode]] = web.AppKey("shared")
"""The pages that can be shared, by route."""
ClusterFilter = Callable[[web.Request], list[str] | None]
"""Returns the visible clusters that the filter in a page's URL matches now; None if the URL has no filter."""
SHARE_LINKS: web.AppKey[ShareLinks] = web.AppKey("share links")
"""Missing without the feature that shares pages."""
SHOWN_CLUSTERS: web.AppKey[Callable[[ShareLink], list[str]]] = web.AppKey("shown clusters")
"""Returns the clusters that a team view shows now; none if its link doesn't work. Provided with SHARE_LINKS."""
CLUSTER_FILTERS: web.AppKey[Mapping[str, ClusterFilter]] = web.AppKey("cluster filters")
"""The filters that narrow the permissions of share links, by route."""
