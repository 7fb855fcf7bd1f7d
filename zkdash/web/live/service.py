"""The pages that are open now: who has them open, and when each is rendered."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Collection, Hashable, Iterable, Mapping
from contextlib import ExitStack, aclosing, asynccontextmanager, suppress
from typing import Any

from aiohttp import WSCloseCode, web

from zkdash.access.topics import ACCESS_CHANGED
from zkdash.common.bus import Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.priority import CAN_WAIT
from zkdash.common.tasks import Work
from zkdash.config.topics import CONFIG_NOTICES_CHANGED
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core import Dashboard, Live, SitePart
from zkdash.web.core.assets import get_assets
from zkdash.web.core.elements import LiveElements, collect_elements
from zkdash.web.core.failures import LIVE_RETRY_DELAY_S, to_failure
from zkdash.web.core.permissions import current_person, get_route
from zkdash.web.core.rendering import fragment
from zkdash.web.live.broadcaster import Broadcaster, build_heartbeat
from zkdash.web.live.pages import OpenPage, get_sharing_key, identify_visitor
from zkdash.web.live.queue import RenderQueue
from zkdash.web.live.viewers import Viewer, close_websockets, websocket
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

MIN_REST_S = 0.05
MAX_REST_S = 2.0
REST_FACTOR = 2.0
"""How long a page rests after a rendering, as a multiple of how long that took."""
MAX_PAUSE_S = 0.025
"""The longest pause between the renderings of pages that aren't urgent, in which other work has the processor."""
MAX_CHECK_INTERVAL_S = 20.0
CHECKS_PER_S = 4.0
"""How many pages are rendered each second without a change. If more are open, each is checked less often."""
CHECK_COST_FACTOR = 100.0
"""A page waits for its next check at least this many times as long as its rendering took."""
GUARD_INTERVAL_S = 5.0
MAX_CATCH_UP_S = 1.5
"""How long a new viewer waits for its pages to be rendered. Then it gets those that are ready, and the others later."""
LINGER_S = 10.0
"""How long a page stays open after a poll for which it wasn't ready, so that the next poll gets it."""
MIN_REPAIR_INTERVAL_S = 1.0
REPAIR_REASONS = ("missing", "ids", "skipped")
"""What a browser sends if an element is missing, if the ids in one differ, or if it hasn't shown a message."""
LIVE_PAGES: web.AppKey[LivePages] = web.AppKey("live pages")


class LivePages(SitePart):
    """The pages that are open now, and their viewers."""

    def __init__(self, dashboard: Dashboard, routes: Mapping[str, Live]) -> None:
        super().__init__(dashboard)
        self._routes = routes
        self.repairs = Counter(dict.fromkeys(REPAIR_REASONS, 0))
        self._pages: dict[Hashable, OpenPage] = {}
        self._urgent_queue = RenderQueue(max_pause_s=0.0)
        self._ordinary_queue = RenderQueue(max_pause_s=MAX_PAUSE_S, yields_to=self._urgent_queue)
        self.broadcaster = Broadcaster(self._urgent_queue, self._ordinary_queue)
        self._stopping = False

    @property
    def pages(self) -> Collection[OpenPage]:
        """The pages that are open."""
        return self._pages.values()

    def subscribers(self) -> Iterable[Subscriber]:
        for topic in {topic for live in self._routes.values() for topic in live.topics}:
            yield topic.subscriber(self._bus, self._on_message)
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_reload)
        yield CONFIG_NOTICES_CHANGED.subscriber(self._bus, self._on_reload)
        yield ACCESS_CHANGED.subscriber(self._bus, self._on_access)

    def background(self) -> Iterable[Work]:
        yield self._urgent_queue.run
        yield self._ordinary_queue.run
        yield self.broadcaster.write_messages
        yield self.broadcaster.send_heartbeats

    async def stop(self) -> None:
        """Close every websocket (1001, "come back")."""
        self._stopping = True
        await super().stop()
        for page in self.pages:
            stop_tasks(page)
        await close_websockets([viewer.response for viewer in self.broadcaster.viewers])

    def _on_message(self, message: str, payload: Any = None, *_: object) -> None:
        for page in self.pages:
            if page.is_affected_by(message, payload):
                page.invalidate()

    def _on_reload(self, _message: str) -> None:
        for page in self.pages:
            page.invalidate()

    def _on_access(self, _message: str) -> None:
        for page in self.pages:
            page.access_changed.wake()

    # Viewers

    async def listen(self, request: web.Request, requests: Collection[web.Request]) -> web.StreamResponse:
        """Serve a websocket until it closes: first the present state of the requested pages, then every change."""
        async with self._keep_pages_open(requests) as pages:
            response = websocket()
            try:
                await response.prepare(request)
            except ConnectionResetError:
                return web.Response()  # never sent, because the viewer has disconnected
            if request.transport is None:
                return response

            person = current_person(request)
            if self._stopping or (person is not None and not self._dashboard.access.is_still_valid(person)):
                await close_websockets([response])  # while it waited for its pages
            else:
                await self._serve(Viewer(request.transport, response), pages)
        return response

    async def _serve(self, viewer: Viewer, pages: Collection[OpenPage]) -> None:
        self.broadcaster.subscribe(viewer, pages)
        viewer.allow_backlog()
        try:
            if any(page.is_over for page in pages):
                await viewer.response.close(code=WSCloseCode.POLICY_VIOLATION)
            async for message in viewer.response:
                if message.data in REPAIR_REASONS:
                    self.repairs[message.data] += 1
                    self.broadcaster.unsubscribe(viewer)
                    self.broadcaster.subscribe(viewer, pages)
                    await asyncio.sleep(MIN_REPAIR_INTERVAL_S)
        finally:
            self.broadcaster.unsubscribe(viewer)

    async def poll(self, requests: Collection[web.Request]) -> web.Response:
        """Return the present state over plain HTTP, for pages that have no websocket."""
        async with self._keep_pages_open(requests) as pages:
            for page in pages:
                was_rendered = page.renderings.number > 0
                if not was_rendered:  # keep it open for the next poll
                    page.visitors[identify_visitor(page.request)] += 1
                    asyncio.get_running_loop().call_later(LINGER_S, self._leave_page, page, page.request)
            text = "".join(page.snapshot() for page in pages)
            headers = {
                "Zkdash-Now": f"{now_ms()}",
                "Zkdash-Heartbeat": build_heartbeat(pages, version=get_assets().version),
            }
        return web.Response(text=text, content_type="text/html", headers=headers)

    @asynccontextmanager
    async def _keep_pages_open(self, requests: Collection[web.Request]) -> AsyncIterator[list[OpenPage]]:
        """Keep pages open for one viewer. Raises 400 if a URL has an invalid path or parameter."""
        if self._stopping:
            raise web.HTTPServiceUnavailable(text="zkdash is stopping.")
        with ExitStack() as stack:
            pages = []
            for request in requests:
                page = self._join_page(request)
                stack.callback(self._leave_page, page, request)
                pages.append(page)

            await wait_until_rendered(pages)
            for page in pages:
                if page.url_error:
                    raise web.HTTPBadRequest(text=page.url_error)
            yield list(dict.fromkeys(pages))

    def _join_page(self, request: web.Request) -> OpenPage:
        key = get_sharing_key(request)
        if key not in self._pages:
            self._pages[key] = self._start_page(request)
        page = self._pages[key]
        page.visitors[identify_visitor(request)] += 1
        return page

    def _leave_page(self, page: OpenPage, request: web.Request) -> None:
        visitor = identify_visitor(request)
        page.visitors[visitor] -= 1
        if not page.visitors[visitor]:
            del page.visitors[visitor]
        if not page.visitors:
            del self._pages[page.key]
            stop_tasks(page)

    # Rendering

    def _start_page(self, request: web.Request) -> OpenPage:
        page = OpenPage(self._routes[get_route(request)], request)
        if page.live.follow is not None:
            page.tasks.append(asyncio.create_task(follow_source(page, page.live.follow)))
        if page.live.guard is not None:
            page.tasks.append(asyncio.create_task(self._run_guard(page, page.live.guard)))
        page.tasks.append(asyncio.create_task(self._keep_current(page)))
        return page

    async def _keep_current(self, page: OpenPage) -> None:
        """Render a page now, after each change, and from time to time without one."""
        queue = self._urgent_queue if page.live.urgent else self._ordinary_queue
        CAN_WAIT.set(not page.live.urgent)  # a rendering that outlasts its turn goes on beside the next ones
        while not page.is_over:
            async with queue.turn(page.owner, page.cost_s):
                page.changed.clear()
                wait_s = await self._render(page)
            page.renderings.increase()

            rest_s = min(max(MIN_REST_S, REST_FACTOR * page.cost_s), MAX_REST_S)
            await asyncio.sleep(rest_s)
            if not page.is_over:
                await page.changed.sleep(max(0.0, wait_s - rest_s))
                page.invalidate()
        await self.broadcaster.close(page)

    async def _render(self, page: OpenPage) -> float:
        """Render a page and send what differs. Return after how many seconds that's needed again, at the latest."""
        began_at = time.monotonic()
        try:
            elements = await collect_live_elements(page.request.match_info.handler, page.request)
        except Exception as error:
            failure = to_failure(error, page.request)
            page.url_error = failure.detail if failure.status == 400 else ""
            self.broadcaster.send(page, page.show_error(fragment("errors/_outdated.html", failure=failure)))
            return LIVE_RETRY_DELAY_S
        finally:
            page.cost_s = time.monotonic() - began_at

        page.url_error = ""
        if not page.is_over:  # its guard may have ended it meanwhile
            self.broadcaster.send(page, page.show(elements, began_at))
        return elements.render_again_after_s or self._choose_check_interval_s(page)

    def _choose_check_interval_s(self, page: OpenPage) -> float:
        """Return when to render a page without a change, for what no message announces, such as growing durations."""
        affordable_s = max(len(self._pages) / CHECKS_PER_S, CHECK_COST_FACTOR * page.cost_s)
        return max(page.live.check_interval_s, min(affordable_s, MAX_CHECK_INTERVAL_S))

    async def _run_guard(self, page: OpenPage, guard: Callable[[web.Request], Awaitable[object]]) -> None:
        """End a page as soon as its guard says so, without waiting for its turn or for a rendering."""
        while not page.is_over:
            await page.access_changed.sleep(GUARD_INTERVAL_S)
            with suppress(StoreUnavailable):  # then it can't be rendered either, and says so
                elements = await collect_live_elements(guard, page.request)
                if elements.is_over:
                    self.broadcaster.send(page, page.show(elements, time.monotonic()))
        await self.broadcaster.close(page)


async def wait_until_rendered(pages: Iterable[OpenPage]) -> None:
    """Wait until those pages that aren't current have been rendered once more, or for MAX_CATCH_UP_S."""
    rendering_count_by_page = {page: page.renderings.number for page in pages if not page.is_current}
    with suppress(TimeoutError):
        async with asyncio.timeout(MAX_CATCH_UP_S):
            for page, rendering_count in rendering_count_by_page.items():
                await page.renderings.wait_for_change(rendering_count)


async def follow_source(page: OpenPage, source: Callable[[web.Request], AsyncGenerator[None]]) -> None:
    """Render a page again when its own source says so, such as the watch on a znode. Retries if the source fails."""
    while True:
        try:
            async with aclosing(source(page.request)) as changes:
                async for _ in changes:
                    page.invalidate()
            return
        except Exception as error:
            to_failure(error, page.request)  # logs it, unless it's one that the page shows by itself
            await asyncio.sleep(LIVE_RETRY_DELAY_S)


async def collect_live_elements(
    handler: Callable[[web.Request], Awaitable[object]], request: web.Request
) -> LiveElements:
    """Return the live elements that a handler renders. Raises what the handler raises."""
    with collect_elements() as elements:
        await handler(request)
    return elements


def stop_tasks(page: OpenPage) -> None:
    """Stop rendering a page, and following its source."""
    for task in page.tasks:
        task.cancel()
