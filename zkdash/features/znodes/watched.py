"""The znodes that somebody is viewing. All viewers of a znode with the same permissions share one watch."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, Callable, Iterable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, NamedTuple

from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError, ZookeeperError
from kazoo.protocol.states import ZnodeStat

from zkdash.access.permissions import Permissions
from zkdash.common.bus import Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.events import State
from zkdash.common.log import get_logger
from zkdash.common.tasks import Version, pause_after_work
from zkdash.features.znodes.view import ZnodeQuery
from zkdash.web.core import Dashboard, SitePart
from zkdash.web.core.visibility import Visible, get_permissions_key
from zkdash.znodes import data_view
from zkdash.znodes.diff import Difference, compare_texts, describe_changed_lines
from zkdash.znodes.masking import list_applied_rules
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, ReplyTooLarge
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.topics import STATE_CHANGES

WATCHED_ZNODES: web.AppKey[WatchedZnodes] = web.AppKey("znodes")
READ_ERRORS = (ClusterUnavailable, InvalidPath, ReplyTooLarge, ZookeeperError)
L = get_logger(__name__)
MIN_PAUSE_S = 0.1
MAX_PAUSE_S = 2.0
PAUSE_FACTOR = 5.0
"""The pause after each read, as a multiple of how long the read took."""
CLUSTER_POLL_INTERVAL_S = 1.0
CHECK_INTERVAL_S = 15.0
"""How often a znode's stat is read although its watch reports nothing. Watches don't report changes of ACLs."""
NOTHING_SHOWN = -1
"""Differs from every version of a znode, so that a new viewer gets the current one at once."""


class WatchKey(NamedTuple):
    """A znode as seen with certain permissions."""

    cluster: str
    path: str
    permissions: Permissions


class WatchedZnodes(SitePart):
    """The znodes that somebody is viewing."""

    def __init__(self, dashboard: Dashboard) -> None:
        super().__init__(dashboard)
        self._znode_by_key: dict[WatchKey, WatchedZnode] = {}

    def subscribers(self) -> Iterable[Subscriber]:
        """Subscribe to state changes of clusters, because pages of a lost cluster say that their data is outdated."""
        for topic in STATE_CHANGES:
            yield topic.subscriber(self._bus, self._on_cluster_state_changed)

    def _on_cluster_state_changed(self, _message: str, cluster: ClusterFacts) -> None:
        for key, znode in self._znode_by_key.items():
            if key.cluster == cluster.name:
                znode.schedule_read()

    def _find_cluster(self, cluster: str, permissions: Permissions) -> ClusterReader | None:
        return Visible(self._dashboard, permissions).clusters.get(cluster)

    def get(self, request: web.Request, path: str) -> WatchedZnode | None:
        """Return the watched znode behind an open page."""
        return self._znode_by_key.get(WatchKey(request.match_info["name"], path, get_permissions_key(request)))

    async def follow(self, request: web.Request, path: str) -> AsyncGenerator[None]:
        """Watch a znode while its page is open, and yield whenever there is something new to show."""
        cluster = request.match_info["name"]
        permissions = get_permissions_key(request)
        key = WatchKey(cluster, path, permissions)
        znode = self._znode_by_key.get(key)
        if znode is None:
            find_cluster = partial(self._find_cluster, cluster, permissions)
            znode = self._znode_by_key[key] = WatchedZnode(find_cluster, path)
            znode.start()

        znode.viewer_count += 1
        try:
            await znode.wait_for_first_read()
            shown_version = NOTHING_SHOWN
            while True:
                shown_version = await znode.version.wait_for_change(shown_version)
                yield
        finally:
            znode.viewer_count -= 1
            if not znode.viewer_count:
                del self._znode_by_key[key]
                znode.stop()


async def build_news_context(notice: ZnodeNotice, snapshot: ZnodeSnapshot | None, query: ZnodeQuery) -> dict[str, Any]:
    """Return the context of `_news.html`: the news, and how the data has changed, as a whole and in each line."""
    data_difference: Difference | None = None
    line_notes: dict[int, str] = {}
    if notice.previous_snapshot is not None and snapshot is not None and not notice.deleted:
        old_value = notice.previous_snapshot.value or b""
        new_value = snapshot.value or b""
        data_difference, line_notes = await asyncio.to_thread(_compare_values, old_value, new_value, query)

    has_masked_values = any(
        znode is not None and list_applied_rules(znode.value) for znode in (notice.previous_snapshot, snapshot)
    )
    return {
        "news": notice,
        "now": snapshot,
        "difference": data_difference,
        "line_notes": line_notes,
        "masked": has_masked_values,
    }


def _compare_values(before: bytes, after: bytes, query: ZnodeQuery) -> tuple[Difference, dict[int, str]]:
    old_text = data_view.to_text(before, query.view, query.codec) if before else ""
    new_text = data_view.to_text(after, query.view, query.codec) if after else ""
    return compare_texts(old_text, new_text), describe_changed_lines(old_text, new_text)


async def keep_watching(
    find_cluster: Callable[[], ClusterReader | None], path: str, on_change: Callable[[], None]
) -> None:
    """Call `on_change` whenever a znode may have changed, even after its cluster was reconnected or reconfigured."""
    while True:
        cluster = find_cluster()
        if cluster is not None:
            try:
                changes = cluster.watch(path)
            except InvalidPath:
                return  # no znode can have this path
            async with changes:
                async for _ in changes:
                    on_change()
        await asyncio.sleep(CLUSTER_POLL_INTERVAL_S)


class WatchedZnode:
    """Watches a znode, and reads it after each change. `version` increases when there is something new to show."""

    def __init__(self, find_cluster: Callable[[], ClusterReader | None], path: str) -> None:
        self._find_cluster = find_cluster
        self.path = path
        self.viewer_count = 0
        self.version = Version()
        self.snapshot: ZnodeSnapshot | None = None
        self.notice = ZnodeNotice()
        self._needs_read = asyncio.Event()
        self._lock = asyncio.Lock()
        self._tasks: tuple[asyncio.Task[None], ...] = ()

    def start(self) -> None:
        """Set the watch."""
        watching = keep_watching(self._find_cluster, self.path, self.schedule_read)
        self._tasks = asyncio.create_task(watching), asyncio.create_task(self._read_after_changes())

    async def wait_for_first_read(self) -> None:
        """Wait for the first read."""
        if self.snapshot is None:
            await self.refresh()

    def stop(self) -> None:
        """Remove the watch."""
        for task in self._tasks:
            task.cancel()

    def schedule_read(self) -> None:
        """Schedule another read, because the znode may have changed."""
        self._needs_read.set()

    async def refresh(self) -> bool:
        """Update `snapshot` and `notice`. Return whether either has changed."""
        async with self._lock:
            old_state = (self.snapshot, self.notice)
            await self._read_into_snapshot_and_notice()
            return (self.snapshot, self.notice) != old_state

    async def _read_into_snapshot_and_notice(self) -> None:
        cluster = self._find_cluster()
        if cluster is None:
            self.notice = replace(self.notice, read_error="its cluster is no longer configured")
            return

        try:
            self._apply_snapshot(await self._fetch_snapshot(cluster))
        except READ_ERRORS as error:
            self.notice = replace(self.notice, read_error=_describe_read_error(error))
            if is_temporary_error(error):
                self.schedule_read()  # no event would cause another read

    async def _fetch_snapshot(self, cluster: ClusterReader) -> ZnodeSnapshot:
        """Read the data only if it has changed."""
        previous = self.snapshot
        try:
            if previous is not None and previous.stat is not None:
                stat = await cluster.stat(self.path)
                if stat is None:
                    return NO_ZNODE
                has_same_data = stat.mzxid == previous.stat.mzxid and stat.czxid == previous.stat.czxid
                has_same_acl = stat.aversion == previous.stat.aversion  # else the data may no longer be readable
                if has_same_data and has_same_acl:
                    return ZnodeSnapshot(previous.value, stat._replace(dataLength=previous.stat.dataLength))

            value, stat = await cluster.data(self.path)
            return ZnodeSnapshot(value, stat)
        except NoNodeError:
            return NO_ZNODE

    def _apply_snapshot(self, snapshot: ZnodeSnapshot) -> None:
        if snapshot.stat is None:
            self._note_deletion(snapshot)
            return

        previous = self.snapshot or NO_ZNODE
        self.snapshot = snapshot

        existed_before = previous.stat is not None
        was_written = previous.stat is not None and previous.stat.mzxid != snapshot.stat.mzxid
        if was_written or self.notice.deleted:
            self.notice = ZnodeNotice(at=now_ms(), previous_snapshot=previous if existed_before else None)
        elif self.notice.read_error:
            self.notice = replace(self.notice, read_error="")

    def _note_deletion(self, empty_snapshot: ZnodeSnapshot) -> None:
        if self.snapshot is None:  # otherwise the page keeps showing the last data
            self.snapshot = empty_snapshot
        deleted_at = self.notice.at if self.notice.deleted else now_ms()
        self.notice = ZnodeNotice(at=deleted_at, previous_snapshot=self.notice.previous_snapshot, deleted=True)

    async def _read_after_changes(self) -> None:
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CHECK_INTERVAL_S):
                    await self._needs_read.wait()
            self._needs_read.clear()
            began = time.monotonic()
            try:
                has_changed = await self.refresh()
                if has_changed:
                    self.version.increase()
            except Exception:  # whatever goes wrong with one reading, the page must follow later changes
                L.exception("Failed to read an open znode.", struct_data={"path": self.path})
            await pause_after_work(began, PAUSE_FACTOR, at_least_s=MIN_PAUSE_S, at_most_s=MAX_PAUSE_S)


@dataclass(frozen=True, slots=True)
class ZnodeNotice:
    """Changes to a znode since somebody opened its page. `at` is UTC ms.

    `previous_snapshot` is from before its data last changed. `deleted` says whether it no longer exists. `read_error`
    says why it can't be read; the page then shows the last known data.
    """

    at: int = 0
    previous_snapshot: ZnodeSnapshot | None = None
    deleted: bool = False
    read_error: str = ""


@dataclass(frozen=True, slots=True)
class ZnodeSnapshot:
    """A znode's data and stat at one time. `stat` is None if it didn't exist."""

    value: bytes | None
    stat: ZnodeStat | None


NO_ZNODE = ZnodeSnapshot(value=None, stat=None)


def is_temporary_error(error: Exception) -> bool:
    """Return whether a read failed although the cluster is connected, for example because a server was too slow."""
    return isinstance(error, ClusterUnavailable) and error.state is State.CONNECTED


def _describe_read_error(error: Exception) -> str:
    if isinstance(error, ClusterUnavailable):
        if is_temporary_error(error):
            return f"{error.label} isn't responding"
        return f"zkdash's session with {error.label} is {error.state}"
    if isinstance(error, NoAuthError):
        return "zkdash has no permission to read it"
    return str(error) or type(error).__name__
