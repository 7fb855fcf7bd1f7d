"""Shared code for all pages: requests, permissions, templates. It imports no feature package.

`request.app[ZKDASH]` is the running application; the other keys hold the services of the website.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable
from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING, Any, Protocol

from aiohttp import web

from zkdash.common.tasks import Service
from zkdash.zookeeper.states import STATE_CHANGES

if TYPE_CHECKING:
    from collections.abc import Mapping

    from zkdash.access.audit import AuditLog
    from zkdash.access.permissions import RequiredRole
    from zkdash.access.service import AccessService
    from zkdash.alerts.service import AlertService
    from zkdash.apps.service import ApplicationService
    from zkdash.config import Config
    from zkdash.ensemble.clients import RequestCounts
    from zkdash.ensemble.history import HistoryService
    from zkdash.ensemble.history.state_log import ServerStateLog
    from zkdash.ensemble.service import EnsembleService
    from zkdash.recorder.service import RecorderService
    from zkdash.replicas.service import ReplicaService
    from zkdash.store import Store
    from zkdash.timeline.service import EventService
    from zkdash.znodes.children import ChildrenReader
    from zkdash.znodes.holders import Holders
    from zkdash.znodes.reader import Clusters
    from zkdash.zookeeper.admin import PathLoad


class Dashboard(Protocol):
    """The interface of `ZkDashApplication` that the website uses. The website must not import that class."""

    config: Config
    PubSub: Any  # asab is not typed
    store: Store
    access: AccessService
    audit: AuditLog
    server_states: ServerStateLog
    history: HistoryService
    events: EventService
    alerts: AlertService
    ensemble: EnsembleService
    apps: ApplicationService
    recorder: RecorderService
    replicas: ReplicaService
    reload_trouble: str

    @property
    def clusters(self) -> Clusters: ...


class SitePart(Service):
    """A part of the website that subscribes to messages and runs background tasks."""

    def __init__(self, dashboard: Dashboard) -> None:
        self.App = self._dashboard = dashboard


STATE_MESSAGES = (*STATE_CHANGES, "ZooKeeperContainer.notice!", "Cluster.reason!")
"""The messages on `Dashboard.PubSub` that announce a change of a cluster's state or of the reason for it."""
ZKDASH: web.AppKey[Dashboard] = web.AppKey("zkdash")
HOLDERS: web.AppKey[Holders] = web.AppKey("holders")
REQUIRED_ROLES: web.AppKey[Mapping[tuple[str, str], RequiredRole]] = web.AppKey("required roles")
CHILDREN: web.AppKey[ChildrenReader] = web.AppKey("children")
OBSTACLE: web.AppKey[Callable[[str], Awaitable[str]]] = web.AppKey("obstacle")
"""Returns why a server of a cluster that is restarted now may not get back in, "" if nothing speaks against it."""
LOADS: web.AppKey[Callable[[str], Mapping[str, PathLoad]]] = web.AppKey("loads")
"""Returns the present requests per second below each top-level znode of a cluster's servers."""
REQUEST_COUNTS: web.AppKey[RequestCounts] = web.AppKey("request counts")


@dataclass(frozen=True, slots=True)
class Live:
    """When an open page is rendered again: after these messages on the bus, and after each reload."""

    messages: tuple[str, ...] = ()
    follow: Callable[[web.Request], AsyncGenerator[None, None]] | None = None
    """Runs while the page is open, and yields whenever it must be rendered again."""
    check_interval_s: float = 5.0
    """How often it's rendered without a change, at most. Longer for pages that send admin commands to servers."""
    urgent: bool = False
    """Whether it shows outages and is rendered from memory. It then never waits for pages that aren't urgent."""
    guard: Callable[[web.Request], Awaitable[object]] | None = None
    """Runs when access may have changed. It can call `end_updates` and render what the page shows from then on."""


class Shared(Enum):
    """How a page can be shared with people outside the team."""

    LIVE = "live"
    SNAPSHOT = "snapshot"
    """As it is now, because it's expensive for the cluster or zkdash."""
    CLIENTS = "clients"
    """As it is now, with the clients of all clusters on the same servers."""


LIVE: web.AppKey[Mapping[str, Live]] = web.AppKey("live")
"""The pages that update themselves, by route."""
SHARED: web.AppKey[Mapping[str, Shared]] = web.AppKey("shared")
"""The pages that can be shared, by route."""
