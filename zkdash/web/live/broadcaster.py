"""Sends the messages of open pages, and heartbeats, to their viewers."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from contextlib import suppress

import orjson
from aiohttp import WSCloseCode

from zkdash.common.clock import now_ms
from zkdash.common.tasks import Version
from zkdash.web.core.assets import get_assets
from zkdash.web.live.pages import OpenPage, find_oldest_age_ms
from zkdash.web.live.queue import RenderQueue
from zkdash.web.live.viewers import VIEWERS_PER_SLICE, Audience, Viewer, to_text_frame

HEARTBEAT_INTERVAL_S = 2.0
BATCH_WINDOW_S = 0.01
"""How long a message waits for those of other pages, because one write for each viewer takes less time than two."""


class Broadcaster:
    """Knows who has which pages open. Messages wait a moment for the renderings in these `queues`."""

    def __init__(self, *queues: RenderQueue) -> None:
        self.viewers: dict[Viewer, Audience] = {}
        self.dropped = 0
        """How many viewers were disconnected because they were too slow."""
        self._queues = queues
        self._pages_by_audience: dict[Audience, Collection[OpenPage]] = {}
        self._audiences_to_write: dict[Audience, None] = {}
        self._has_unwritten = asyncio.Event()
        self._write_counter = Version()

    def subscribe(self, viewer: Viewer, pages: Collection[OpenPage]) -> None:
        """Send all elements of the pages that are ready, a heartbeat, and then each change.

        It's one step, so that no change is missed or sent twice.
        """
        audience = self._find_or_create_audience(viewer, pages)
        self.viewers[viewer] = audience
        audience.viewers[viewer] = None

        texts = [page.snapshot() for page in pages if page.snapshot()]
        frames = [to_text_frame(text, deflated=viewer.inflates) for text in texts]
        first_heartbeat = build_heartbeat(
            pages, messages=audience.message_count, whole=True, version=get_assets().version
        )
        viewer.write(b"".join([*frames, to_text_frame(first_heartbeat)]))

    def unsubscribe(self, viewer: Viewer) -> None:
        """Stop sending to a viewer, even what is waiting."""
        audience = self.viewers.pop(viewer)
        del audience.viewers[viewer]
        if not audience.viewers:
            for page in self._pages_by_audience.pop(audience):
                del page.audiences[audience]

    def _find_or_create_audience(self, viewer: Viewer, pages: Collection[OpenPage]) -> Audience:
        page_with_fewest_audiences = min(pages, key=lambda page: len(page.audiences))
        for audience in page_with_fewest_audiences.audiences:
            is_alike = self._pages_by_audience[audience] == pages and audience.inflates == viewer.inflates
            if is_alike and not audience.has_unwritten:
                return audience

        audience = Audience(inflates=viewer.inflates)
        self._pages_by_audience[audience] = pages
        for page in pages:
            page.audiences[audience] = None
        return audience

    def send(self, page: OpenPage, text: str) -> None:
        """Send a message to the viewers of a page soon, unless it's empty."""
        if not text:
            return
        for audience in page.audiences:
            audience.add(text)
            self._audiences_to_write[audience] = None
        self._has_unwritten.set()

    async def close(self, page: OpenPage) -> None:
        """Send the last message of a page that is over, and close its websockets so that they don't reconnect."""
        while any(audience.has_unwritten for audience in page.audiences):
            await self._write_counter.wait_for_change(self._write_counter.number)
        viewers = [viewer for audience in page.audiences for viewer in audience.viewers]
        await asyncio.gather(*(viewer.response.close(code=WSCloseCode.POLICY_VIOLATION) for viewer in viewers))

    async def send_heartbeats(self) -> None:
        """Send heartbeats until cancelled."""
        while True:
            await asyncio.sleep(HEARTBEAT_INTERVAL_S)
            for audience, pages in self._pages_by_audience.items():
                audience.add_heartbeat(build_heartbeat(pages, messages=audience.message_count))
                self._audiences_to_write[audience] = None
            self._has_unwritten.set()

    async def write_messages(self) -> None:
        """Write messages to the websockets until cancelled."""
        while True:
            await self._has_unwritten.wait()
            with suppress(TimeoutError):
                async with asyncio.timeout(BATCH_WINDOW_S):
                    for queue in self._queues:
                        await queue.idle.wait()

            self._has_unwritten.clear()
            audiences, self._audiences_to_write = self._audiences_to_write, {}
            for written_count, audience in enumerate(audiences, 1):
                self.dropped += await audience.write()
                if written_count % VIEWERS_PER_SLICE == 0:
                    await asyncio.sleep(0)
            self._write_counter.increase()


def build_heartbeat(pages: Collection[OpenPage], **fields: object) -> str:
    """Return the JSON that says what time it is, and how old the pages are."""
    return orjson.dumps({"now": now_ms(), "age_ms": find_oldest_age_ms(pages), **fields}).decode()
