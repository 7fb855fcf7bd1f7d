"""What a link to one page shows now.

A link has no permissions of its own. Each time it's opened, its page is rendered for its creator, with the creator's
current permissions restricted to that page and its filter.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError
from markupsafe import Markup

from zkdash.access.audit import AuditEntry, add_entry
from zkdash.access.permissions import Person
from zkdash.access.sharing import LinkChanged, ShareLink, ShareLinks
from zkdash.access.throttle import GuessThrottle
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.alerts.topics import INCIDENT_CHANGED
from zkdash.common.bus import Subscriber, Topic
from zkdash.common.clock import now_ms
from zkdash.common.tasks import TimedCache, Wakeup, Work
from zkdash.ensemble.topics import VERDICT_CHANGED
from zkdash.features.sharing.lifetimes import find_reason_to_expire, format_expiry
from zkdash.features.sharing.old_snapshots import redact_snapshot
from zkdash.features.sharing.owners import find_current_grants, find_last_grants, require_link_permissions
from zkdash.features.sharing.pages import NotShared, SharedPage, build_outage_title, find_shared_page, render_content
from zkdash.status.topics import OUTAGES_CHANGED
from zkdash.store.errors import StoreUnavailable
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.web.core import ZKDASH, Dashboard, SitePart
from zkdash.web.core.audit import MAX_AUDIT_TEXT_LENGTH
from zkdash.web.core.elements import is_live_update
from zkdash.web.core.failures import to_failure
from zkdash.web.core.reader import find_routes_of_clusters
from zkdash.web.core.visibility import VisibleClusters
from zkdash.zookeeper import ClusterUnavailable
from zkdash.zookeeper.topics import CLUSTERS_CHANGED, STATE_CHANGES

RECORD_INTERVAL_S = 60.0
"""How often the grants of links' owners are recorded, besides after each change of access."""
CONTENT_TTL_S = 1.0
CONTENT_TTL_PER_RENDER_TIME = 4.0
"""A view is cached for this many times as long as rendering took, so that one link can't use a whole processor core."""
SHARED_PAGE_TOPICS: tuple[Topic[...], ...] = (
    ACCESS_CHANGED,
    EVENT_RECORDED,
    INCIDENT_CHANGED,
    OUTAGES_CHANGED,
    CLUSTERS_CHANGED,
    VERDICT_CHANGED,
    *STATE_CHANGES,
)
"""The messages after which a view may look different."""
SHARING: web.AppKey[Sharing] = web.AppKey("sharing")


@dataclass(frozen=True, slots=True)
class LinkAccess:
    """The page behind a link, and the link's creator with the permissions that apply to the page now."""

    page: SharedPage
    creator: Person


@dataclass(frozen=True, slots=True)
class SharedPageContent:
    title: Markup
    content: Markup


class Sharing(SitePart):
    """Share links, their cached content, and the throttling of wrong guesses."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self.links = ShareLinks(dashboard.store, dashboard.access.normalize, partial(find_last_grants, dashboard))
        self.throttle = GuessThrottle()
        self._content_cache = TimedCache[SharedPageContent]()
        self._access_changes = Wakeup()

    def subscribers(self) -> Iterable[Subscriber]:
        for topic in SHARED_PAGE_TOPICS:
            yield topic.subscriber(self._bus, self._clear_content_cache)
        for topic in (ACCESS_CHANGED, CLUSTERS_CHANGED):
            yield topic.subscriber(self._bus, self._on_access_change)

    def background(self) -> Iterable[Work]:
        yield self._record_owner_grants_regularly

    def _on_access_change(self, _message: str) -> None:
        self._access_changes.wake()

    async def _record_owner_grants_regularly(self) -> None:
        """A link is taken over when its owner has lost their grants, so these must be known from before."""
        while True:
            with suppress(StoreUnavailable):
                await self.links.record_owner_grants(partial(find_current_grants, self._dashboard))
                await self.add_due_expiries()
            await self._access_changes.sleep(RECORD_INTERVAL_S)

    async def add_due_expiries(self) -> None:
        """Give the longest lifetime to the views that may no longer last until they're revoked."""
        for view in await self.links.list_views_without_expiry():
            if reason := find_reason_to_expire(self._dashboard, view):
                with suppress(LinkChanged):  # the next round decides again
                    await self._add_expiry(view, reason)

    async def _add_expiry(self, view: ShareLink, reason: str) -> None:
        expires_at = now_ms() + self._dashboard.config.sharing.longest_ms
        await self.links.add_expiry(view, expires_at)
        shown = view.shown_address[:MAX_AUDIT_TEXT_LENGTH]
        details = {"changed": "expiry", "until": format_expiry(expires_at), "reason": reason, "of": shown}
        await self._dashboard.store.write(add_entry, AuditEntry("share-edit", view.audit_name, details=details))

    async def stop(self) -> None:
        await super().stop()
        await self._content_cache.stop()
        await self.links.stop()

    def _clear_content_cache(self, _message: str, *_: object) -> None:
        self._content_cache.clear()

    def lacks_recent_events(self, share: ShareLink) -> bool:
        """Return whether a live link misses events because they can't be saved. Its readers don't learn why."""
        return not share.fixed and bool(self._dashboard.events.trouble)

    async def require_working_link(self, request: web.Request, share: ShareLink) -> LinkAccess:
        """Return the page behind a link, and the person to render it for. Raises NotShared if it no longer works."""
        if share.is_over(now_ms()):
            raise NotShared
        access = await self.require_creator_access(request, share)
        if share.fixed and not share.may_show(access.creator.permissions, self._dashboard.config.masking):
            raise NotShared("It may show something that is now denied or masked")
        return access

    async def require_creator_access(self, request: web.Request, share: ShareLink) -> LinkAccess:
        """Return the page behind a link, and its creator. Raises NotShared if the creator may no longer share it."""
        page = await find_shared_page(request, share.address, share.edition)
        operator_permissions = require_link_permissions(self._dashboard, share, page.scope)
        page_permissions = page.restrict(operator_permissions)
        creator = Person(page_permissions, share.made_by, share.groups, via="share", session=f"share {share.id}")
        return LinkAccess(page, creator)

    async def get_content(self, request: web.Request, share: ShareLink) -> SharedPageContent:
        """Return what a link shows now. Raises NotShared if the link no longer works."""
        access = await self.require_working_link(request, share)
        if is_live_update():  # all open pages of a link share it already, and it must not be older than they say
            return await _render_link(share, access)
        cache_key = (share.id, access.creator.permissions)
        return await self._content_cache.get(
            cache_key,
            lambda: _render_link(share, access),
            CONTENT_TTL_S,
            keep_times=CONTENT_TTL_PER_RENDER_TIME,
        )


async def _render_link(share: ShareLink, access: LinkAccess) -> SharedPageContent:
    """Return what a link shows now, without the cache. Raises NotShared."""
    if share.fixed:
        return await _read_snapshot(share, access)
    return await _render_live_content(share, access)


async def _read_snapshot(share: ShareLink, access: LinkAccess) -> SharedPageContent:
    dashboard = access.page.request.app[ZKDASH]
    clusters = VisibleClusters(dashboard, access.creator.permissions)
    name_by_label = {clusters.label(name): name for name in share.clusters}

    other_routes: set[str] = set()
    if access.page.scope.clusters:
        own_routes = find_routes_of_clusters(dashboard, access.page.scope.clusters)
        other_routes = {route.name for route in dashboard.config.alerts} - own_routes

    content = await asyncio.to_thread(
        redact_snapshot, share.content, access.page, name_by_label=name_by_label, other_routes=other_routes
    )
    return SharedPageContent(Markup.escape(share.title), content)


async def _render_live_content(share: ShareLink, access: LinkAccess) -> SharedPageContent:
    try:
        content = await render_content(access.page, access.creator)
    except (ClusterUnavailable, NoNodeError, NoAuthError) as error:
        failure = to_failure(error, access.page.request)
        content = Markup('<p class="empty"><strong>{0.title}.</strong> {0.detail}</p>').format(failure)
    except web.HTTPException:
        raise NotShared("Its page no longer exists") from None

    title = share.title
    if share.title_follows_outage:  # an outage that was ongoing when it was shared may have ended
        title = await build_outage_title(access.page) or share.title
    return SharedPageContent(Markup.escape(title), content)
