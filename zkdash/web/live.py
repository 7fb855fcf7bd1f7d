"""Live pages over websockets: GET /live?page=URL.

A page makes itself live: after a change, zkdash runs its handler again, and sends the elements that differ to everybody
who has it open (see core/elements.py). Viewers with the same permissions share one rendering. zkdash closes the
websockets of users whose permissions change; their pages reconnect.
"""

from __future__ import annotations

import asyncio
import math
import struct
import time
import zlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection, Iterable, Mapping
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from functools import lru_cache
from typing import Any
from weakref import WeakKeyDictionary

import orjson
from aiohttp import WSCloseCode, web
from yarl import URL

from zkdash.access.permissions import Decision, Permissions, Person, RequiredRole, decide
from zkdash.common.clock import now_ms
from zkdash.common.tasks import Wakeup, Work, later
from zkdash.config.web import MaskingConfig
from zkdash.web.core import LIVE, Dashboard, Live, SitePart
from zkdash.web.core.elements import Collected, changes, collected, partial
from zkdash.web.core.failures import RETRY_S, failure_of
from zkdash.web.core.middleware import refuse_foreign_origin
from zkdash.web.core.permissions import PERSON, current_person, required_role_of, route_of
from zkdash.web.core.rendering import fragment
from zkdash.web.core.site import Site
from zkdash.web.core.urls import at
from zkdash.web.core.visibility import level_of, visible_to

GATHER_S = 0.05
"""The minimum pause between two renderings of a page. Changes in the meantime are shown together."""
REST_SHARE = 2.0
"""How long a page rests after it has been rendered, as a multiple of the CPU time that this took.

Pages rest one after the other, so that all of them together use at most half a CPU, however many are open.
"""
AGES_S = 60.0
"""How often a page is rendered again without a change, because it mentions how long something has lasted."""
TICK_S = 5.0
PING_S = 20.0
MAX_INCOMING_BYTES = 1024
MAX_PAGES = 8
KEPT_FRAMES = 16
"""How many of the latest messages are kept as frames, because many viewers get the same ones."""
SLICE = 500
"""The number of viewers to write to before yielding to the event loop."""
CLOSE_S = 1.0
BACKLOG_BYTES = 1 << 20
"""The maximum unsent data for a viewer, besides the initial state. Slower viewers are disconnected, then reconnect."""
LOOK_S = 1.5
PROXY_S = 300.0
"""The lifetime of a websocket if a proxy handles sign-in.

zkdash doesn't know when the user signs out there. The page reconnects immediately, unless the proxy rejects it.
"""
LIVE_PAGES: web.AppKey[LivePages] = web.AppKey("live pages")
SESSIONS: web.AppKey[WebsocketSessions] = web.AppKey("sessions")


def websocket() -> web.WebSocketResponse:
    """Return a websocket that only sends."""
    return web.WebSocketResponse(heartbeat=PING_S, max_msg_size=MAX_INCOMING_BYTES, timeout=CLOSE_S)


async def send_away(responses: Iterable[web.WebSocketResponse]) -> None:
    """Close websockets (1001, "come back") within `CLOSE_S`."""
    closing = {asyncio.create_task(each.close(code=WSCloseCode.GOING_AWAY, drain=False)): each for each in responses}
    if closing:
        _, late = await asyncio.wait(closing, timeout=CLOSE_S)
        for task in late:
            task.cancel()
            request = closing[task]._req
            if request is not None and request.transport is not None:
                request.transport.abort()


class Viewer:
    """An open websocket. Frames are written directly to the transport, whose buffer serves as a bounded queue.

    Its messages are compressed if the browser `inflates` them.
    """

    __slots__ = ("_unsent", "inflates", "limit", "response", "transport")

    def __init__(self, transport: asyncio.Transport, response: web.WebSocketResponse) -> None:
        self.transport = transport
        self.response = response
        self.inflates = response.compress == zlib.MAX_WBITS
        self.limit = BACKLOG_BYTES
        self._unsent: list[bytes] = []

    def add(self, text: str) -> None:
        """Add a message to those that `send` sends."""
        self._unsent.append(frame(text, deflated=self.inflates))

    def send(self) -> bool:
        """Send the added messages. Returns False if the viewer was disconnected because it's too slow."""
        frames, self._unsent = self._unsent, []
        if not frames or self.transport.is_closing():
            return True
        if self.transport.get_write_buffer_size() > self.limit:
            self.transport.abort()
            return False
        self.transport.writelines(frames)
        return True


class OpenPage:
    """A page that somebody has open, as its viewers see it now.

    `requests` has a request for the page by each of them, of which any can render it.
    """

    def __init__(self, live: Live, cluster: str | None) -> None:
        self.live = live
        self.cluster = cluster
        self.requests: list[web.Request] = []
        self.viewers: dict[Viewer, None] = {}
        self.ready = asyncio.Event()
        self.changed = Wakeup(later)
        self.tasks: tuple[asyncio.Task[None], ...] = ()
        self._elements = Collected()
        self.invalid = ""
        """What is wrong with its URL; empty if nothing is."""
        self.is_over = False
        """Whether it's no longer available, so that browsers shouldn't reconnect."""
        self._trouble = ""
        """Why it can't be updated, as markup."""
        self._state = ""

    def show(self, elements: Collected) -> str:
        """Replace the content, and return the message about what differs; empty if nothing does."""
        text = "".join(changes(self._elements, elements))
        self._elements = elements
        return self._message(text, "")

    def fail(self, trouble: str) -> str:
        """Keep the content, and return the message that says why it's out of date."""
        return self._message("", trouble)

    def _message(self, text: str, trouble: str) -> str:
        if trouble != self._trouble:
            text += partial("outdated", trouble, "innerHTML")
        self._trouble, self._state = trouble, ""
        return text

    @property
    def content(self) -> str:
        """All live elements of the page, which are the same for all that connect before the next change."""
        if not self._state:
            self._state = "".join(changes({}, self._elements)) + partial("outdated", self._trouble, "innerHTML")
        return self._state

    def concerns(self, message: str, what: Any) -> bool:
        """Return whether a message may change the page. `what` is its first argument."""
        if message not in self.live.messages:
            return False
        clusters = clusters_in(what)
        return self.cluster is None or clusters is None or self.cluster in clusters


class LivePages(SitePart):
    """The pages that are open now, and their viewers."""

    def __init__(self, dashboard: Dashboard, routes: Mapping[str, Live]) -> None:
        super().__init__(dashboard)
        self._routes = routes
        self.viewers: dict[Viewer, None] = {}
        self.dropped = 0
        self._pages: dict[tuple[str, Permissions], OpenPage] = {}
        self._rest = asyncio.Lock()
        self._stopping = False

    def heard(self) -> Iterable[tuple[str, Callable[..., None]]]:
        messages = {message for live in self._routes.values() for message in live.messages}
        return ((message, self._on_message) for message in sorted(messages))

    def background(self) -> Iterable[Work]:
        return (self._tick,)

    async def stop(self) -> None:
        """Close every websocket (1001, "come back") within `CLOSE_S`."""
        self._stopping = True
        await super().stop()
        await send_away([viewer.response for viewer in self.viewers])

    def _on_message(self, message: str, what: Any = None, *_: object) -> None:
        for page in self._pages.values():
            if page.concerns(message, what):
                page.changed.wake()

    async def _tick(self) -> None:
        """Send a heartbeat with the current time to all viewers every few seconds."""
        while True:
            await asyncio.sleep(TICK_S)
            await self.write(tick(), self.viewers)

    async def write(self, text: str, viewers: Collection[Viewer]) -> None:
        """Send a message to these viewers, together with those of pages that are rendered at the same time."""
        for viewer in viewers:
            viewer.add(text)
        await asyncio.sleep(0)
        for index, viewer in enumerate(tuple(viewers), 1):
            if not viewer.send():
                self.dropped += 1
            if index % SLICE == 0:
                await asyncio.sleep(0)

    # Open pages

    async def _keep(self, page: OpenPage) -> None:
        """Render a page now and after each change, and send what differs."""
        while True:
            began = time.thread_time()
            wait_s = await self._refresh(page)
            page.ready.set()
            rest_s = REST_SHARE * (time.thread_time() - began)
            async with self._rest:
                await asyncio.sleep(rest_s)
            await asyncio.sleep(GATHER_S - rest_s)
            await page.changed.sleep(wait_s)

    async def _refresh(self, page: OpenPage) -> float:
        """Render a page and send what differs. Return after how many seconds that's needed again, at the latest."""
        request = page.requests[0]
        try:
            elements = await draw(request)
        except Exception as error:
            failure, wait_s = failure_of(error, request), RETRY_S
            page.invalid = failure.detail if failure.status == 400 else ""
            text = page.fail(fragment("errors/_outdated.html", failure=failure))
        else:
            page.invalid = ""
            text, wait_s = page.show(elements), elements.again_s or AGES_S
            page.is_over = elements.is_over
        if text:
            await self.write(text, page.viewers)
        if page.is_over:
            await asyncio.gather(*(viewer.response.close(code=WSCloseCode.POLICY_VIOLATION) for viewer in page.viewers))
        return wait_s

    async def _follow(self, page: OpenPage, changed: AsyncGenerator[None, None]) -> None:
        """Render a page again when its own source says so, such as the watch on a znode."""
        async with aclosing(changed):
            async for _ in changed:
                page.changed.wake()

    @asynccontextmanager
    async def _opened(self, request: web.Request) -> AsyncIterator[OpenPage]:
        """Open a page for one viewer. Raises 400 if its URL has an invalid path or parameter."""
        key = str(request.rel_url), level_of(request)
        page = self._pages.get(key)
        if page is None:
            live = request.app[LIVE][route_of(request)]
            page = self._pages[key] = OpenPage(live, request.match_info.get("name"))
            sources = () if live.follow is None else (self._follow(page, live.follow(request)),)
            page.tasks = tuple(asyncio.create_task(work) for work in (self._keep(page), *sources))
        page.requests.append(request)
        try:
            await page.ready.wait()
            if page.invalid:
                raise web.HTTPBadRequest(text=page.invalid)
            yield page
        finally:
            page.requests.remove(request)
            if not page.requests:
                del self._pages[key]
                for task in page.tasks:
                    task.cancel()

    async def listen(self, request: web.Request, pages: Collection[web.Request]) -> web.StreamResponse:
        """Serve a websocket until it closes: first the pages' present state, then every change."""
        if self._stopping:
            raise web.HTTPServiceUnavailable(text="zkdash is stopping.")
        async with AsyncExitStack() as stack:
            shown = [await stack.enter_async_context(self._opened(page)) for page in pages]
            response = websocket()
            try:
                await response.prepare(request)
            except ConnectionResetError:
                return web.Response()  # never sent, because the viewer has disconnected
            if request.transport is None:
                return response
            viewer = Viewer(request.transport, response)
            # Send the state and subscribe in one step, so that no change is missed or sent twice.
            for page in shown:
                viewer.add(page.content)
            viewer.add(tick())
            viewer.send()
            viewer.limit = BACKLOG_BYTES + request.transport.get_write_buffer_size()
            self.viewers[viewer] = None
            for page in shown:
                page.viewers[viewer] = None
            try:
                async for _ in response:
                    pass  # messages from viewers are ignored
            finally:
                self.viewers.pop(viewer, None)
                for page in shown:
                    page.viewers.pop(viewer, None)
        return response

    async def poll(self, pages: Collection[web.Request]) -> web.Response:
        """Return the present state over plain HTTP, for pages that can't open a websocket."""
        async with AsyncExitStack() as stack:
            shown = [await stack.enter_async_context(self._opened(page)) for page in pages]
            text = "".join(page.content for page in shown)
        return web.Response(text=text, content_type="text/html", headers={"Zkdash-Now": f"{now_ms()}"})


async def live_updates(request: web.Request) -> web.StreamResponse:
    """GET /live?page=…&page=…: a websocket with live updates, or the present state as an HTTP response."""
    refuse_foreign_origin(request)
    if "topic" in request.query and not web.WebSocketResponse().can_prepare(request):
        return web.Response(headers={"HX-Refresh": "true"})  # for a page that an older version of zkdash has rendered
    addresses = list(dict.fromkeys(filter(None, request.query.getall("page", []))))
    if not 0 < len(addresses) <= MAX_PAGES:
        raise web.HTTPBadRequest(text=f"Name one to {MAX_PAGES} pages: /live?page=/timeline")
    return await serve_pages(request, [await page_request(request, address) for address in addresses])


async def serve_pages(request: web.Request, pages: Collection[web.Request]) -> web.StreamResponse:
    """Send the live elements of pages over a websocket, or once as an HTTP response."""
    live_pages, upgrades = request.app[LIVE_PAGES], web.WebSocketResponse().can_prepare(request)
    return await (live_pages.listen(request, pages) if upgrades else live_pages.poll(pages))


async def page_request(request: web.Request, address: str) -> web.Request:
    """Return a request for one of zkdash's live pages by the same user. Raises 400 if there is none for them."""
    unknown = web.HTTPBadRequest(text=f"There is no live page {address}.")
    if not address.startswith("/") or address.startswith("//"):
        raise unknown
    try:
        page = await content_request(request, address)
    except ValueError:
        raise unknown from None
    page[PERSON] = person = current_person(request)
    if page.match_info.http_exception is not None or route_of(page) not in request.app[LIVE]:
        raise unknown
    if required_role_of(page) is RequiredRole.NOTHING:  # a shared page, which may need a password
        raise unknown
    name = page.match_info.get("name")
    if name is not None and visible_to(page).clusters.get(name) is None:
        raise unknown
    if decide(person, required_role_of(page), name) is not Decision.YES:
        raise unknown
    return page


async def content_request(request: web.Request, address: str) -> web.Request:
    """Return a request for only the content of a page, without the tree of znodes. Raises ValueError.

    Of the original request's headers, only Host is passed on.
    """
    headers = {"Host": request.host, "HX-Request": "true", "HX-Request-Type": "partial", "HX-Target": "div#node"}
    page = request.clone(method="GET", rel_url=URL(at(address), encoded=True), headers=headers)
    match = await request.app.router.resolve(page)
    match.add_app(request.app)
    page._match_info = match  # aiohttp has no public way to pass a request to another handler
    return page


async def draw(page: web.Request) -> Collected:
    """Return a page's live elements, as its own handler renders them. Raises what the handler raises."""
    with collected() as elements:
        await page.match_info.handler(page)
    return elements


def clusters_in(what: Any) -> Collection[str] | None:
    """Return the names of the clusters that a message is about; None if it may be about any."""
    if isinstance(what, str):
        return (what,)
    if isinstance(what, Collection):
        return what
    name = getattr(what, "cluster", None) or getattr(what, "name", None)
    return (name,) if isinstance(name, str) else None


@lru_cache(KEPT_FRAMES)
def frame(text: str, *, deflated: bool = False) -> bytes:
    """Return the text as an unmasked websocket frame (RFC 6455, section 5.2).

    It's `deflated` alone (RFC 7692, section 7.2.1), so that all viewers share one frame.
    """
    payload, first = text.encode(), 0x81
    if deflated:
        deflate = zlib.compressobj(wbits=-zlib.MAX_WBITS)
        payload = (deflate.compress(payload) + deflate.flush(zlib.Z_SYNC_FLUSH))[:-4]
        first = 0xC1
    size = len(payload)
    if size < 126:
        return struct.pack("!BB", first, size) + payload
    if size < 1 << 16:
        return struct.pack("!BBH", first, 126, size) + payload
    return struct.pack("!BBQ", first, 127, size) + payload


def tick() -> str:
    """Return the heartbeat: JSON without markup, for which htmx fires an event but swaps nothing."""
    return orjson.dumps({"now": now_ms()}).decode()


def setup(site: Site) -> None:
    """Add the websocket of all live pages. Features that add some come first."""
    site.serve(SESSIONS, WebsocketSessions(site.dashboard))
    site.serve(LIVE_PAGES, LivePages(site.dashboard, site.app[LIVE]))
    site.resource("/live", live_updates)
    site.app.on_response_prepare.append(remember_websockets)


class WebsocketSessions(SitePart):
    """Closes the websockets of users who have signed out or whose permissions have changed. Their pages reconnect."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self._open: WeakKeyDictionary[web.WebSocketResponse, tuple[Person, float, MaskingConfig]] = WeakKeyDictionary()
        self._wake = Wakeup(later)

    def heard(self) -> Iterable[tuple[str, Callable[..., None]]]:
        return (("Access.changed!", self._on_change),)

    def background(self) -> Iterable[Work]:
        return (self._check_regularly,)

    def opened(self, response: web.WebSocketResponse, person: Person) -> None:
        """Register a websocket that has just opened."""
        until = time.monotonic() + PROXY_S if person.via == "proxy" else math.inf
        self._open[response] = person, until, self._dashboard.config.masking

    def _on_change(self, _message: str) -> None:
        self._wake.wake()

    async def _check_regularly(self) -> None:
        while True:
            await self._wake.sleep(LOOK_S)
            await self.look()

    async def look(self) -> None:
        """Close (1001, "come back") the websockets of users whose sessions or permissions have changed."""
        holds, masking, now = self._dashboard.access.holds, self._dashboard.config.masking, time.monotonic()
        over = [
            response
            for response, (person, until, rules) in self._open.items()
            if response.closed or now >= until or rules != masking or not holds(person)
        ]
        for response in over:
            self._open.pop(response, None)
        await send_away(over)


async def remember_websockets(request: web.Request, response: web.StreamResponse) -> None:
    """Register every websocket when it opens, whichever handler serves it."""
    person = current_person(request)
    if isinstance(response, web.WebSocketResponse) and person is not None:
        request.app[SESSIONS].opened(response, person)
