"""Read the znodes that an application asks for, and later only those that have changed."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import TYPE_CHECKING

from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.apps.application import Application, Place
from zkdash.apps.model import Snapshot, Znode
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.common.tasks import Wakeup, later, rest_after
from zkdash.znodes.stat import SEQUENTIAL
from zkdash.znodes.walk import DENIED
from zkdash.zookeeper import ClusterUnavailable, paths
from zkdash.zookeeper.bulk_reads import BulkReads
from zkdash.zookeeper.container import watch
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.watches import ChangeKind, Subscription, ZnodeChange

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

L = get_logger(__name__)
ZNODES_MAX = 100_000
"""The maximum number of znodes to read from an application."""
FIRST, MOST = 32, 512
"""The size of the first and of the largest batch. Each batch is twice as large as the one before."""
REST_S = 0.1
REST_SHARE = 5.0
"""After a slow read, the next one waits this many times as long as it took."""
POLL_S = 5.0
"""How often to read again if the server is too old for recursive watches."""
READY_S = 2.0
AGAIN_S = 0.5
"""How long to wait before following an application again after its root znodes or its cluster have changed."""
EVERYTHING = ZnodeChange(ChangeKind.GAP, "/")


class ApplicationReader:
    """Reads an application, and caches its znodes until `forget` reports a change."""

    def __init__(self, application: Application) -> None:
        self.application = application
        self._names: dict[str, tuple[str, ...]] = {}
        self._znodes: dict[str, Znode | None] = {}
        self._unlisted: dict[str, str] = {}

    def forget(self, change: ZnodeChange) -> None:
        """Remove changed znodes from the cache, so that the next read() fetches them again."""
        if change.kind is ChangeKind.GAP:
            self._names.clear()
            self._znodes.clear()
            self._unlisted.clear()
            return
        self._znodes.pop(change.path, None)
        if change.kind is not ChangeKind.CHANGED:
            above = paths.parent(change.path) or "/"
            for path in (change.path, above):
                self._names.pop(path, None)
                self._znodes.pop(path, None)

    async def read(self, reads: BulkReads) -> Snapshot:
        """Return the application's current znodes. Raises ClusterUnavailable."""
        at = now_ms()
        places = self.application.places
        wanted, names, complete = await self._expand(reads, places)
        fits = complete
        while not fits and len(places) > 1:  # read some places completely instead of all of them in part
            places = places[: len(places) // 2]
            wanted, names, fits = await self._expand(reads, places)
        await self._read_data(reads, [path for path in wanted if path not in self._znodes])
        znodes = {path: self._znodes.get(path) for path in wanted}
        self._znodes, self._names = znodes, names
        there = {path: znode for path, znode in znodes.items() if znode is not None}
        return Snapshot(at, there, names, dict(self._unlisted), complete)

    async def _expand(
        self, reads: BulkReads, places: Iterable[Place]
    ) -> tuple[dict[str, None], dict[str, tuple[str, ...]], bool]:
        """Return the paths to read, the names of children, and whether the list of paths is complete."""
        wanted: dict[str, None] = {}
        names: dict[str, tuple[str, ...]] = {}
        complete = True
        level = [
            ("/" if read.startswith("/") else place.path, read.removeprefix("/").split("/") if read else [])
            for place in places
            for read in place.reads
        ]
        while level:
            # "a/*" reads all children of a, "a/" only their names.
            listing = dict.fromkeys(path for path, rest in level if rest and rest[0] in ("*", ""))
            await self._read_names(reads, [path for path in listing if path not in self._names])
            names |= {path: self._names[path] for path in listing}
            below: list[tuple[str, list[str]]] = []
            for path, rest in level:
                if not rest:
                    wanted[path] = None
                elif rest[0] == "*":
                    left = rest[1:]
                    below += [(paths.join(path, name), left) for name in self._names[path]]
                elif rest[0]:
                    below.append((paths.join(path, rest[0]), rest[1:]))
            level = below
            most = ZNODES_MAX - len(wanted)
            if len(level) > most and len({path for path, _ in level}) > most:  # patterns may share paths
                level, complete = level[:most], False
        return wanted, names, complete

    async def _read_names(self, reads: BulkReads, of: list[str]) -> None:
        most = self.application.type.children_max
        for some in _batches(of):
            for path, answer in zip(some, await reads.children(some), strict=True):
                self._unlisted.pop(path, None)
                if isinstance(answer, Exception) and not isinstance(answer, NoNodeError):
                    self._unlisted[path] = DENIED if isinstance(answer, NoAuthError) else str(answer)
                names = [] if isinstance(answer, Exception) else answer
                if most is not None and len(names) > most:
                    names = sorted(names, key=_by_sequence)[:most]
                self._names[path] = tuple(sorted(names))

    async def _read_data(self, reads: BulkReads, of: list[str]) -> None:
        for some in _batches(of):
            for path, answer in zip(some, await reads.data(some), strict=True):
                if isinstance(answer, NoNodeError):
                    self._znodes[path] = None
                elif isinstance(answer, NoAuthError):
                    self._znodes[path] = Znode(trouble=DENIED)
                elif isinstance(answer, Exception):
                    self._znodes[path] = Znode(trouble=str(answer))
                else:
                    self._znodes[path] = Znode(*answer)


def _batches(of: list[str]) -> Iterator[list[str]]:
    """Split paths into growing batches. The first ones are small because the size of the data is still unknown."""
    start, size = 0, FIRST
    while start < len(of):
        yield of[start : start + size]
        start, size = start + size, min(2 * size, MOST)


def _by_sequence(name: str) -> tuple[str, str]:
    match = SEQUENTIAL.search(name)
    return match[0] if match else "", name


class Follower:
    """Reads an application after each change, until stop(). `application` returns its current description."""

    def __init__(
        self,
        clusters: ClusterService,
        reads: Callable[[ClusterContainer], BulkReads],
        cluster: str,
        application: Callable[[], Application | None],
        read: Callable[[Snapshot], Awaitable[None]],
    ) -> None:
        self.viewers = 0
        self.current = False
        """Whether the data is current: the server would have reported a change since the last read."""
        self._clusters = clusters
        self._reads = reads
        self._cluster = cluster
        self._application = application
        self._read = read
        self._changes: list[ZnodeChange] = []
        self._changed = Wakeup(later)
        self._ready = asyncio.Event()
        self._task = asyncio.create_task(self._work())

    def stop(self) -> None:
        self._task.cancel()

    async def ready(self) -> None:
        """Wait until the application has been read once, for READY_S at most, because its cluster may not answer."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(READY_S):
                await self._ready.wait()

    async def _work(self) -> None:
        while True:
            container, application = self._clusters.get(self._cluster), self._application()
            if container is not None and application is not None:
                try:
                    await self._follow(container, application)
                except Exception:
                    L.exception("Following an application failed.")
            await asyncio.sleep(AGAIN_S)

    async def _follow(self, container: ClusterContainer, application: Application) -> None:
        """Read the application after each change, until its description or its cluster changes."""
        reader = ApplicationReader(application)
        watched = (path for place in application.places for path in place.watched)
        subscriptions = [watch(container, path, recursive=True) for path in watched]
        listening = [asyncio.create_task(self._listen(subscription)) for subscription in subscriptions]
        try:
            while self._clusters.get(self._cluster) is container and self._application() == application:
                await self._changed.sleep(POLL_S)
                changes, self._changes = self._changes, []
                if not changes:
                    if not any(subscription.shallow for subscription in subscriptions):
                        continue
                    changes = [EVERYTHING]
                for change in changes:
                    reader.forget(change)
                began = time.monotonic()
                try:
                    await self._read(await reader.read(self._reads(container)))
                    self._ready.set()
                    self.current = not self._changes and not any(subscription.shallow for subscription in subscriptions)
                except ClusterUnavailable:
                    if container.is_connected():  # a timeout: retry; otherwise a GAP follows after the reconnect
                        self._changes = [*changes, *self._changes]
                        self._changed.wake()
                await rest_after(began, REST_SHARE, REST_S)
        finally:
            for task, subscription in zip(listening, subscriptions, strict=True):
                task.cancel()
                subscription.close()

    async def _listen(self, subscription: Subscription) -> None:
        async for change in subscription:
            self._changes.append(change)
            self.current = False
            self._changed.wake()
