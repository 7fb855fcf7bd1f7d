"""Shared pages, GET /s/{token}: rendered for people outside the team, without links, forms and scripts."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from typing import Any

from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError
from markupsafe import Markup

from zkdash.access.passwords import Lane, TooManySignIns
from zkdash.access.permissions import Person, Role, covers, restricted_to
from zkdash.access.sessions import digest, new_secret
from zkdash.access.sharing import ShareLink, ShareLinks
from zkdash.access.throttle import GuessThrottle, TooManyGuesses
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.alerts.topics import INCIDENT_CHANGED
from zkdash.common.bus import Subscriber, Topic
from zkdash.common.clock import now_ms
from zkdash.common.tasks import TimedCache
from zkdash.ensemble.topics import VERDICT_CHANGED
from zkdash.features.sharing.pages import NotShared, SharedPage, drawn, target_of, title_of
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.web.core import ZKDASH, Dashboard, SitePart
from zkdash.web.core.audit import LONGEST, write_audit_entry
from zkdash.web.core.elements import end_updates, is_update, render_again
from zkdash.web.core.failures import failure_of
from zkdash.web.core.forms import read_form
from zkdash.web.core.middleware import refuse_foreign_origin
from zkdash.web.core.rendering import environment
from zkdash.web.core.urls import at
from zkdash.web.live.endpoint import content_request, serve_pages
from zkdash.zookeeper import ClusterUnavailable
from zkdash.zookeeper.topics import CLUSTERS_CHANGED, STATE_CHANGES

COOKIE = "zkdash-share"
REFUSED_S = 0.3
"""The minimum response time for invalid links, so that timing doesn't reveal why a link was rejected."""
LONGEST_PASSWORD = 200
REDRAW_S = 5.0
HEADERS = {"X-Robots-Tag": "noindex, nofollow", "Referrer-Policy": "no-referrer", "Cache-Control": "no-store"}
NOTHING_HERE = "This link has expired or was revoked, or its URL is incomplete."
UNLOCKED_S = 12 * 3600
KEEP_S = 1.0
KEEP_TIMES = 4.0
"""A view is cached for this many times as long as rendering took, so that one link can't use a whole processor core."""
WAKES: tuple[Topic[...], ...] = (
    ACCESS_CHANGED,
    EVENT_RECORDED,
    INCIDENT_CHANGED,
    CLUSTERS_CHANGED,
    VERDICT_CHANGED,
    *STATE_CHANGES,
)
SHARING: web.AppKey[Sharing] = web.AppKey("sharing")


async def show(request: web.Request) -> web.Response:
    """GET /s/{token}"""
    if is_update():
        return await update(request)
    began = time.monotonic()
    share = await found(request)
    if share is None:
        return await refused(request, began)
    sharing = request.app[SHARING]
    try:
        await sharing.target(request, share)
        if not sharing.is_unlocked(share, request.cookies.get(COOKIE, "")):
            return page("sharing/password.html", 200, wrong=False)
        title, content = await sharing.view(request, share)
    except NotShared:
        return await refused(request, began)
    await sharing.book.opened(share)
    await write_audit_entry(
        request, "share-open", f"share {share.id}: {share.title}", made_by=share.made_by, of=share.address[:LONGEST]
    )
    live = "" if share.fixed else f"{own(request)}/live"
    return page("sharing/viewer.html", 200, share=share, title=title, content=content, live=live, now=now_ms())


async def unlock(request: web.Request) -> web.Response:
    """POST /s/{token} (password)"""
    began = time.monotonic()
    share = await found(request)
    if share is None or not share.password_hash or share.is_over(now_ms()):
        return await refused(request, began)
    sharing = request.app[SHARING]
    password = (await read_form(request, ("password",)))["password"]
    place = request.remote or ""
    try:
        async with sharing.patience.turn(place):
            passwords = request.app[ZKDASH].access.passwords
            right = await passwords.matches(share.password_hash, password, Lane.SHARE_LINK)
            (sharing.patience.right if right else sharing.patience.wrong)(place)
    except (TooManyGuesses, TooManySignIns):
        return too_many()
    if not right:
        what = f"share {share.id}: {share.title}"
        await write_audit_entry(request, "share-refused", what, why="wrong password", of=share.address[:LONGEST])
        return page("sharing/password.html", 403, wrong=True)
    response = web.Response(status=303, headers=HEADERS | {"Location": own(request)})
    response.set_cookie(
        COOKIE,
        sharing.unlock(share),
        max_age=UNLOCKED_S,
        path=own(request),
        httponly=True,
        samesite="Strict",
        secure=request.secure or request.app[ZKDASH].config.web.public_url.startswith("https://"),
    )
    return response


async def live(request: web.Request) -> web.StreamResponse:
    """GET /s/{token}/live: a websocket that sends the view whenever it changes. Plain requests get it once."""
    began = time.monotonic()
    refuse_foreign_origin(request)
    share, sharing = await found(request), request.app[SHARING]
    if share is None or share.fixed or not sharing.is_unlocked(share, request.cookies.get(COOKIE, "")):
        return await refused(request, began)
    try:
        await sharing.target(request, share)
    except NotShared:
        return await refused(request, began)
    return await serve_pages(request, [await content_request(request, f"/s/{request.match_info['token']}")])


async def update(request: web.Request) -> web.Response:
    """Render the live elements of a view that somebody has open, until the link expires or is revoked."""
    share = await found(request)
    try:
        if share is None:
            raise NotShared
        title, content = await request.app[SHARING].view(request, share)
    except NotShared:
        return expire()
    render_again(REDRAW_S)
    return page("sharing/viewer.html", 200, share=share, title=title, content=content, live="", now=now_ms())


async def guard(request: web.Request) -> None:
    """End the updates of an open view if its link has expired or was revoked."""
    share = await found(request)
    try:
        if share is None:
            raise NotShared
        await request.app[SHARING].target(request, share)
    except NotShared:
        expire()


def expire() -> web.Response:
    """Render the last update of an open view."""
    end_updates()
    return page("sharing/link_expired.html", 410, words=NOTHING_HERE)


async def found(request: web.Request) -> ShareLink | None:
    """Return the share link for the token in the URL, or None if the token is invalid."""
    return await request.app[SHARING].book.by_token(request.match_info["token"])


async def refused(request: web.Request, began: float) -> web.Response:
    """Reject a link without revealing the reason by the response or its timing. Repeated guesses are delayed longer."""
    patience, place = request.app[SHARING].patience, request.remote or ""
    try:
        async with patience.turn(place):
            patience.wrong(place)
    except TooManyGuesses:
        return too_many()
    await asyncio.sleep(max(REFUSED_S - (time.monotonic() - began), 0))
    return page("sharing/link_expired.html", 410, words=NOTHING_HERE)


def too_many() -> web.Response:
    """Return 429 for a client that sends new guesses before its earlier ones were answered."""
    return web.Response(status=429, text="Wait a little.", headers=HEADERS | {"Retry-After": "10"})


def own(request: web.Request) -> str:
    """Return the share link's own URL."""
    return at(f"/s/{request.match_info['token']}")


def page(template: str, status: int, **context: Any) -> web.Response:
    """Return a page without zkdash's usual layout and navigation."""
    text = environment().get_template(template).render(**context)
    headers = dict(HEADERS)
    if template == "sharing/password.html":
        headers["Referrer-Policy"] = "same-origin"  # otherwise browsers don't send Origin with its form
    return web.Response(text=text, status=status, content_type="text/html", headers=headers)


class Sharing(SitePart):
    """Share links, their current viewers, and the throttling of wrong guesses."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self.book = ShareLinks(dashboard.store, dashboard.access.normalize)
        self.patience = GuessThrottle()
        self._unlocked: dict[str, tuple[int, float]] = {}
        self._views = TimedCache[tuple[Markup, Markup]]()

    def subscribers(self) -> Iterable[Subscriber]:
        for topic in WAKES:
            yield topic.subscriber(self._bus, self._on_change)

    async def stop(self) -> None:
        await super().stop()
        await self._views.stop()

    def _on_change(self, _message: str, *_: object) -> None:
        self._views.clear()

    def unlock(self, share: ShareLink) -> str:
        """Return a cookie value that unlocks the link for somebody who has entered the password."""
        now = time.monotonic()
        self._unlocked = {key: kept for key, kept in self._unlocked.items() if kept[1] > now}
        ticket = new_secret()
        self._unlocked[digest(ticket)] = (share.id, now + UNLOCKED_S)
        return ticket

    def is_unlocked(self, share: ShareLink, ticket: str) -> bool:
        share_id, until = self._unlocked.get(digest(ticket), (0, 0.0))
        return not share.password_hash or (share_id == share.id and until > time.monotonic())

    async def target(self, request: web.Request, share: ShareLink) -> tuple[SharedPage, Person]:
        """Return the page behind a link, and the person to render it for.

        That is the link's creator, with their current permissions restricted to this page. Raises NotShared if the link
        no longer works.
        """
        if share.is_over(now_ms()):
            raise NotShared
        target, creator = await self.creator(request, share)
        if share.fixed and not share.may_show(creator.permissions, self._dashboard.config.masking):
            raise NotShared
        return target, creator

    async def creator(self, request: web.Request, share: ShareLink) -> tuple[SharedPage, Person]:
        """Return the page behind a link, and its creator with the permissions that apply to the page now.

        Raises NotShared if the creator may no longer share it.
        """
        target = await target_of(request, share.address)
        permissions = self._dashboard.access.again(share.made_by, share.groups, share.via).at_least(Role.OPERATOR)
        if not covers(permissions, target.scope, share.clusters):
            raise NotShared
        visible = restricted_to(permissions, target.scope)
        return target, Person(visible, share.made_by, share.groups, via="share", session=f"share {share.id}")

    async def view(self, request: web.Request, share: ShareLink) -> tuple[Markup, Markup]:
        """Return the title and the content that a link shows now. Raises NotShared if the link no longer works."""
        target, viewer = await self.target(request, share)
        if share.fixed:
            return Markup.escape(share.title), Markup(share.content)  # noqa: S704 - sanitized when the link was made

        async def render() -> tuple[Markup, Markup]:
            try:
                content = await drawn(target, viewer)
            except (ClusterUnavailable, NoNodeError, NoAuthError) as error:
                failure = failure_of(error, target.request)
                content = Markup('<p class="blank"><strong>{0.title}.</strong> {0.detail}</p>').format(failure)
            except web.HTTPException:
                raise NotShared from None
            # An outage that was ongoing when it was shared may have ended, which changes its title.
            now = await title_of(target) if share.has_live_title else ""
            return Markup.escape(now or share.title), content

        if is_update():  # all open pages of a link share it already, and it must not be older than they say
            return await render()
        return await self._views.get((share.id, viewer.permissions), render, KEEP_S, keep_times=KEEP_TIMES)
