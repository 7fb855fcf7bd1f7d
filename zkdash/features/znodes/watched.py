"""The znodes that somebody is viewing. All viewers of a znode with the same permissions share one watch."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Callable, Iterable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, TypeAlias

from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError, ZookeeperError
from kazoo.protocol.states import ZnodeStat

from zkdash.access.permissions import Permissions
from zkdash.common.bus import Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.common.tasks import Version, rest_after
from zkdash.features.znodes.view import ZnodeQuery
from zkdash.web.core import Dashboard, SitePart
from zkdash.web.core.visibility import Visible, level_of
from zkdash.znodes import data_view
from zkdash.znodes.diff import Difference, difference, line_notes
from zkdash.znodes.masking import masked_by
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, ReplyTooLarge
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.states import State
from zkdash.zookeeper.topics import STATE_CHANGES

ZNODES: web.AppKey[WatchedZnodes] = web.AppKey("znodes")
UNREADABLE = (ClusterUnavailable, InvalidPath, ReplyTooLarge, ZookeeperError)
Key: TypeAlias = tuple[str, str, Permissions]
"""A znode as seen with certain permissions: cluster, path and permissions."""
L = get_logger("zkdash.web.znodes.watched")  # its name in released versions
REST_S = 0.1
MAX_REST_S = 2.0
REST_SHARE = 5.0
"""The pause after each read, as a multiple of how long the read took."""
WAIT_FOR_CLUSTER_S = 1.0


class WatchedZnodes(SitePart):
    """The znodes that somebody is viewing."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self._znodes: dict[Key, WatchedZnode] = {}

    def subscribers(self) -> Iterable[Subscriber]:
        """Subscribe to state changes of clusters, because pages of a lost cluster say that their data is outdated."""
        for topic in STATE_CHANGES:
            yield topic.subscriber(self._bus, self._on_state)

    def _on_state(self, _message: str, cluster: ClusterFacts) -> None:
        for (name, _, _), znode in self._znodes.items():
            if name == cluster.name:
                znode.stir()

    def _find(self, cluster: str, level: Permissions) -> ClusterReader | None:
        return Visible(self._dashboard, level).clusters.get(cluster)

    def get(self, request: web.Request, path: str) -> WatchedZnode | None:
        """Return the watched znode behind an open page."""
        return self._znodes.get((request.match_info["name"], path, level_of(request)))

    async def follow(self, request: web.Request, path: str) -> AsyncGenerator[None, None]:
        """Watch a znode while its page is open, and yield whenever there is something new to show."""
        cluster, level = request.match_info["name"], level_of(request)
        key = cluster, path, level
        znode = self._znodes.get(key)
        if znode is None:
            find = partial(self._find, cluster, level)
            znode = self._znodes[key] = WatchedZnode(find, path)
            znode.start()
        znode.viewers += 1
        try:
            await znode.ready()
            number = -1
            while True:
                number = await znode.version.after(number)
                yield
        finally:
            znode.viewers -= 1
            if not znode.viewers:
                del self._znodes[key]
                znode.stop()


async def news_of(news: ZnodeNotice, now: ZnodeSnapshot | None, query: ZnodeQuery) -> dict[str, Any]:
    """Return the context of `_news.html`: the news, and how the data has changed, as a whole and in each line."""
    differs: Difference | None = None
    notes: dict[int, str] = {}
    if news.before is not None and now is not None and not news.deleted:
        differs, notes = await asyncio.to_thread(_compare, news.before.value or b"", now.value or b"", query)
    masked = any(znode is not None and masked_by(znode.value) for znode in (news.before, now))
    return {"news": news, "now": now, "difference": differs, "line_notes": notes, "masked": masked}


def _compare(before: bytes, after: bytes, query: ZnodeQuery) -> tuple[Difference, dict[int, str]]:
    old, new = (data_view.as_text(value, query.view, query.codec) if value else "" for value in (before, after))
    return difference(old, new), line_notes(old, new)


async def keep_watching(find: Callable[[], ClusterReader | None], path: str, on_change: Callable[[], None]) -> None:
    """Call `on_change` whenever a znode may have changed, even after its cluster was reconnected or reconfigured."""
    while True:
        cluster = find()
        if cluster is not None:
            try:
                changes = cluster.watch(path)
            except InvalidPath:
                return  # no znode can have this path
            async with changes:
                async for _ in changes:
                    on_change()
        await asyncio.sleep(WAIT_FOR_CLUSTER_S)


class WatchedZnode:
    """Watches a znode, and reads it after each change. `version` increases when there is something new to show."""

    def __init__(self, find: Callable[[], ClusterReader | None], path: str) -> None:
        self.find = find
        self.path = path
        self.viewers = 0
        self.version = Version()
        self.now: ZnodeSnapshot | None = None
        self.news = ZnodeNotice()
        self._dirty = asyncio.Event()
        self._lock = asyncio.Lock()
        self._tasks: tuple[asyncio.Task[None], ...] = ()

    def start(self) -> None:
        """Set the watch."""
        watching = keep_watching(self.find, self.path, self.stir)
        self._tasks = asyncio.create_task(watching), asyncio.create_task(self._work())

    async def ready(self) -> None:
        """Wait for the first read."""
        if self.now is None:
            await self.read()

    def stop(self) -> None:
        """Remove the watch."""
        for task in self._tasks:
            task.cancel()

    def stir(self) -> None:
        """Schedule another read, because the znode may have changed."""
        self._dirty.set()

    async def read(self) -> bool:
        """Update `now` and `news`. Return whether either has changed."""
        async with self._lock:
            before = self.now, self.news
            cluster = self.find()
            trouble = "" if cluster is not None else "its cluster is no longer configured"
            try:
                if cluster is not None:
                    self._take(await self._fetch(cluster))
            except UNREADABLE as error:
                trouble = _words(error)
                if is_temporary(error):
                    self.stir()  # no event would cause another read
            if trouble:
                self.news = replace(self.news, trouble=trouble)
            return (self.now, self.news) != before

    async def _fetch(self, cluster: ClusterReader) -> ZnodeSnapshot:
        """Read the data only if it has changed."""
        try:
            if self.now is not None and self.now.stat is not None:
                stat = await cluster.stat(self.path)
                if stat is None:
                    return ZnodeSnapshot(None, None)
                if (stat.mzxid, stat.czxid) == (self.now.stat.mzxid, self.now.stat.czxid):
                    return ZnodeSnapshot(self.now.value, stat._replace(dataLength=self.now.stat.dataLength))
            return ZnodeSnapshot(*await cluster.data(self.path))
        except NoNodeError:
            return ZnodeSnapshot(None, None)

    def _take(self, read: ZnodeSnapshot) -> None:
        was, self.now = self.now, read
        if read.stat is None:
            deleted_at = self.news.at if self.news.deleted else now_ms()
            self.now = was if was is not None else read
            self.news = ZnodeNotice(deleted_at, self.news.before, deleted=True)
        elif was is not None and was.stat is not None and was.stat.mzxid != read.stat.mzxid:
            self.news = ZnodeNotice(now_ms(), was)
        elif self.news.deleted:
            self.news = ZnodeNotice(now_ms(), was if was is not None and was.stat is not None else None)
        elif self.news.trouble:
            self.news = ZnodeNotice(self.news.at, self.news.before)

    async def _work(self) -> None:
        while True:
            await self._dirty.wait()
            self._dirty.clear()
            began = time.monotonic()
            try:
                if await self.read():
                    self.version.increase()
            except Exception:  # whatever goes wrong with one reading, the page must follow later changes
                L.exception("Reading a displayed znode failed.", struct_data={"path": self.path})
            await rest_after(began, REST_SHARE, at_least_s=REST_S, at_most_s=MAX_REST_S)


@dataclass(frozen=True, slots=True)
class ZnodeNotice:
    """Changes to a znode since somebody opened its page. `at` is UTC ms.

    `before` is the snapshot before its data last changed. `deleted` says whether it no longer exists. `trouble` says
    why it can't be read; the page then shows the last known data.
    """

    at: int = 0
    before: ZnodeSnapshot | None = None
    deleted: bool = False
    trouble: str = ""


@dataclass(frozen=True, slots=True)
class ZnodeSnapshot:
    """A znode's data and stat at one time. `stat` is None if it didn't exist."""

    value: bytes | None
    stat: ZnodeStat | None


def is_temporary(error: Exception) -> bool:
    """Return whether a read failed although the cluster is connected, for example because a server was too slow."""
    return isinstance(error, ClusterUnavailable) and error.state is State.CONNECTED


def _words(error: Exception) -> str:
    if isinstance(error, ClusterUnavailable):
        return f"{error.label} " + ("doesn't answer" if is_temporary(error) else f"is {error.state.lower()}")
    if isinstance(error, NoAuthError):
        return "zkdash may not read it"
    return str(error) or type(error).__name__
