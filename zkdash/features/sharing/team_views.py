"""Who reads a team view with which permissions, and for how long their open pages get updates.

A team view has no permissions of its own: they are its scope, intersected with those that its creator has now. A live
link to the wall screen is served in the same way, with only that page.
"""

from __future__ import annotations

import hashlib
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from weakref import WeakKeyDictionary

from aiohttp import web
from yarl import URL

from zkdash.access.declared_views import find_declared_view
from zkdash.access.permissions import Permissions, Scope, restrict_to_team_view
from zkdash.access.sharing import ShareLink, ShareLinks, TeamScope
from zkdash.access.throttle import RateLimit
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.common.bus import Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.paths import keep_outermost
from zkdash.common.tasks import Wakeup, Work, later
from zkdash.features.sharing.owners import list_shown_clusters, require_link_permissions
from zkdash.features.sharing.pages import NotShared
from zkdash.web.core import Dashboard, SitePart
from zkdash.web.core.failures import read_or_none
from zkdash.web.core.permissions import get_permissions
from zkdash.web.core.team_view import READ_PERIOD_S, TEAM_VIEW_PARTS, TeamView, TeamViewPart, current_team_view
from zkdash.web.live.viewers import close_websockets
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

CHECK_INTERVAL_S = 5.0
"""How often the links in use are read again, since another replica may have revoked them."""
MAX_READS_PER_ADDRESS = 200
MAX_READS_PER_LINK = 600
"""Both per READ_PERIOD_S. Opening a znode takes about three."""
VISIT_S = 600
"""The pages that one address opens within this time are one visit. Each would use up the audit log's limits."""
MAX_VISITORS = 10_000
WALL_ROUTES = frozenset({"/", "/live"})
TEAM_VIEWS: web.AppKey[TeamViews] = web.AppKey("team views")


def find_wall_query(address: str) -> Mapping[str, str] | None:
    """Return the parameters in a URL of the wall screen; None for other pages."""
    url = URL(address, encoded=True)
    is_wall = url.path == "/" and url.query.get("view") == "wall"
    return dict(url.query) if is_wall else None


def is_served_as_team_view(share: ShareLink) -> bool:
    return share.team_scope is not None or (not share.fixed and find_wall_query(share.address) is not None)


@dataclass(slots=True)
class _LinkInUse:
    """A link as it was read last, and the permissions with which each of its websockets was opened."""

    share: ShareLink | None
    """None once its URL has been replaced."""
    requested_at: float = 0.0
    """Monotonic."""
    cluster_reads: RateLimit = field(
        default_factory=lambda: RateLimit(MAX_READS_PER_ADDRESS, MAX_READS_PER_LINK, READ_PERIOD_S)
    )
    visits: RateLimit = field(default_factory=lambda: RateLimit(1, MAX_VISITORS, VISIT_S))
    websockets: WeakKeyDictionary[web.WebSocketResponse, Permissions] = field(default_factory=WeakKeyDictionary)


class TeamViews(SitePart):
    """The team views that are in use. They keep working while the database can't be read."""

    def __init__(self, dashboard: Dashboard, links: ShareLinks) -> None:
        super().__init__(dashboard)
        self._links = links
        self._in_use_by_token: dict[str, _LinkInUse] = {}
        self._wakeup = Wakeup(later)

    def subscribers(self) -> Iterable[Subscriber]:
        for topic in (ACCESS_CHANGED, CLUSTERS_CHANGED):
            yield topic.subscriber(self._bus, self._on_change)

    def background(self) -> Iterable[Work]:
        yield self._check_regularly

    def _on_change(self, _message: str) -> None:
        self._wakeup.wake()

    async def find_link(self, token: str) -> ShareLink | None:
        """Return the link with this token, whatever its kind. Raises StoreUnavailable unless it's in use."""
        if declared := find_declared_view(self._dashboard.config.sharing.views, token):
            return declared
        in_use = self._in_use_by_token.get(token)
        if in_use is None:
            return await self._links.by_token(token)

        if in_use.share is not None and in_use.share.is_declared:
            in_use.share = None  # its secret has changed, or its section is gone
        if (reading := await read_or_none(self._dashboard, self._read_link(token))) is not None:
            (in_use.share,) = reading
        return in_use.share and self._links.apply_unsaved_revocation(in_use.share)

    async def _read_link(self, token: str) -> tuple[ShareLink | None]:
        """In a tuple, so that a token that was replaced differs from a database that can't be read."""
        return (await self._links.by_token(token),)

    def require_operator_permissions(self, share: ShareLink) -> Permissions:
        """Return what a link may show of its owner's clusters. Raises NotShared if it no longer works."""
        if share.is_over(now_ms()):
            raise NotShared
        return require_link_permissions(self._dashboard, share, Scope(share.clusters))

    def require_permissions(self, share: ShareLink) -> Permissions:
        """Return the permissions that a link's readers have now. Raises NotShared if it no longer works."""
        operator_permissions = self.require_operator_permissions(share)

        # The wall's filter narrows this for each rendering.
        scope = share.team_scope or TeamScope(share.clusters, () if share.clusters else ("*",), paths=("/",))
        clusters = scope.list_clusters(cluster.config.identity for cluster in self._dashboard.clusters)
        revision = _identify_revision(share)
        return restrict_to_team_view(operator_permissions, revision, clusters, scope.paths, share.edition)

    def list_shown_clusters(self, share: ShareLink) -> list[str]:
        """Return the clusters that a team view's readers see now; none if its link doesn't work."""
        try:
            self.require_operator_permissions(share)
        except NotShared:
            return []
        return list_shown_clusters(self._dashboard, share)

    def open(self, request: web.Request, share: ShareLink, permissions: Permissions) -> TeamView:
        """Return the view of a working link, whose token is in the request's URL. `permissions` are its readers'."""
        token = request.match_info["token"]
        in_use = self._in_use_by_token.setdefault(token, _LinkInUse(share))
        in_use.requested_at = time.monotonic()
        return TeamView(
            token=token,
            title=share.title,
            shared_by=share.made_by,
            expires_at=None if share.lasts_until_revoked else share.expires_at,
            routes=WALL_ROUTES if share.team_scope is None else _list_routes(request, share.team_scope),
            cluster_reads=in_use.cluster_reads,
            wall_query=find_wall_query(share.address),
            paths=_list_shown_paths(permissions),
            contact=share.contact,
            expires_soon=share.expires_soon(now_ms()),
        )

    def is_new_visit(self, view: TeamView, address: str) -> bool:
        """Note that somebody opens a page, and return whether it's the first of their visit."""
        return self._in_use_by_token[view.token].visits.allows(address)

    def add_websocket(self, view: TeamView, websocket: web.WebSocketResponse, permissions: Permissions) -> None:
        """Close this websocket when its link ends, or no longer has these permissions."""
        self._in_use_by_token[view.token].websockets[websocket] = permissions

    async def _check_regularly(self) -> None:
        while True:
            await self._wakeup.sleep(CHECK_INTERVAL_S)
            for token, in_use in list(self._in_use_by_token.items()):
                if in_use.websockets or time.monotonic() - in_use.requested_at < VISIT_S:
                    await self._check_link(token, in_use)
                else:
                    del self._in_use_by_token[token]

    async def _check_link(self, token: str, in_use: _LinkInUse) -> None:
        """Read a link again, and close its websockets (1001, "come back") if it has ended or has other permissions."""
        share = await self.find_link(token)
        try:
            permissions = share and self.require_permissions(share)
        except NotShared:
            permissions = None

        outdated = [socket for socket, then in in_use.websockets.items() if socket.closed or then != permissions]
        for socket in outdated:
            del in_use.websockets[socket]
        await close_websockets(outdated)


def _identify_revision(share: ShareLink) -> int:
    """Return a number for all that a link adds to its pages. Readers share markup only if theirs is the same.

    So no page with a new URL reaches the readers of the old one, and open pages reconnect after an edit.
    """
    frame = share.token_hash, share.title, share.contact, share.made_by, share.expires_at, share.expires_soon(now_ms())
    return int.from_bytes(hashlib.sha256(repr(frame).encode()).digest()[:16])


def _list_shown_paths(permissions: Permissions) -> tuple[str, ...]:
    """These may be fewer than the view lists, if its owner may not share them all."""
    return keep_outermost(path for grant in permissions.grants if not grant.is_denial for path in grant.paths)


def _list_routes(request: web.Request, scope: TeamScope) -> frozenset[str]:
    parts = request.app[TEAM_VIEW_PARTS]
    return frozenset(route for route, part in parts.items() if part is TeamViewPart.STATUS or scope.paths)


async def remember_websocket(request: web.Request, response: web.StreamResponse) -> None:
    """Note the permissions of each websocket that opens in a team view."""
    view = current_team_view()
    if view is not None and isinstance(response, web.WebSocketResponse):
        request.app[TEAM_VIEWS].add_websocket(view, response, get_permissions(request))
