"""Read a whole subtree quickly, in constant memory, without slowing down the server.

One crawl of a cluster runs at a time. It reads two sets of znodes at once (see `sized_reads`), stops while its
caller is busy with the first, and limits its rate. Unreadable and deleted znodes are counted.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from kazoo.exceptions import (
    AuthFailedError,
    ConnectionClosedError,
    ConnectionLoss,
    NoAuthError,
    NoNodeError,
    SessionExpiredError,
    UnimplementedError,
    ZookeeperError,
)
from kazoo.protocol.states import ZnodeStat

from zkdash.zookeeper import InvalidReply
from zkdash.zookeeper.frontier import CrawlReply, Frontier, ReadBatch, split_batches
from zkdash.zookeeper.protocol import GetAllChildrenNumber
from zkdash.zookeeper.read_pipeline import RawResult, ReadPipeline
from zkdash.zookeeper.reply_budget import turn_to_count
from zkdash.zookeeper.reply_timeout import ReplyTimedOut, wait_for_reply
from zkdash.zookeeper.sized_reads import MAX_SET_SIZE, count_bytes, read_set, suggest_set_size

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer
    from zkdash.zookeeper.read_only_client import ReadOnlyClient

MAX_ZNODES_PER_S = 100_000.0
"""Znodes per second: about half of what a server can return to a single client."""
MAX_SET_DURATION_S = 0.1
"""Slow crawls request smaller sets, so that they report progress regularly."""
MAX_BATCH_SIZE = 512
MAX_BATCH_BYTES = 256 * 1024
"""A Batch ends with the znode that reaches one of these, so that its processing doesn't block the event loop."""
MAX_WAIT_FOR_COUNT_S = 0.25
"""How long a crawl waits for other counts at its server, if its own would only show the progress."""
CONNECTION_ERRORS = (ConnectionLoss, SessionExpiredError, ConnectionClosedError, AuthFailedError, UnimplementedError)


@dataclass(frozen=True, slots=True)
class CrawlProgress:
    """The progress of a crawl: how many `znodes` were read, how many `failed`, and how many were deleted meanwhile
    (`gone`). `total` is the server's count at the start (None if it hasn't counted). `rate` is in znodes per second;
    `left_s` is the estimated time left.
    """

    znodes: int
    failed: int
    gone: int
    total: int | None
    elapsed_s: float

    @property
    def rate(self) -> float:
        return self.znodes / self.elapsed_s if self.elapsed_s > 0 else 0.0

    @property
    def left_s(self) -> float | None:
        if self.total is None or not self.rate:
            return None
        return max(0, self.total - self.znodes - self.failed - self.gone) / self.rate


@dataclass(frozen=True, slots=True)
class Batch:
    """Some znodes: their `paths`, the number of `children` of each, and with data also `data` (None: no value) and
    `stats`. Parents come before their children. `failed` contains unreadable paths with the reason.
    """

    paths: Sequence[str]
    children: Sequence[int]
    data: Sequence[bytes | None]
    stats: Sequence[ZnodeStat]
    failed: Sequence[tuple[str, Exception]]
    progress: CrawlProgress


class CrawlStopped(Exception):
    """The crawl was interrupted. `progress` is the progress up to then. To continue, pass `rest` as `resume`.

    `disconnected` is whether the session or its connection ended.
    """

    def __init__(self, reason: str, progress: CrawlProgress, rest: Frontier, *, disconnected: bool = False) -> None:
        super().__init__(f"stopped after {progress.znodes} znodes: {reason}")
        self.reason = reason
        self.progress = progress
        self.rest = rest
        self.disconnected = disconnected


def crawl(
    container: ClusterContainer,
    root: str,
    *,
    data: bool,
    rate_limit: float | None = MAX_ZNODES_PER_S,
    resume: Frontier | None = None,
    needs_total: bool = True,
    whole: bool = False,
) -> AsyncGenerator[Batch]:
    """Read every znode from `root` down: its path and number of children, and with `data` its value and stat.

    A huge list of children fails with HugeList, unless somebody has asked for the `whole` tree.

    To stop early, close the generator: `async with contextlib.aclosing(crawl(…)) as batches`.
    Without `needs_total`, the znodes aren't counted first if the server is busy with other counts.

    Raises ClusterUnavailable and InvalidPath immediately. During the crawl, raises CrawlStopped, and kazoo's
    NoNodeError and NoAuthError for `root` itself.
    """
    client = container.ZooKeeper.Client
    return crawl_with_client(
        client,
        container._to_server_path(root),
        root,
        data=data,
        rate_limit=rate_limit,
        resume=resume,
        needs_total=needs_total,
        max_children=math.inf if whole else container.max_unasked_children,
    )


async def crawl_with_client(
    client: ReadOnlyClient,
    server_root: str,
    displayed_root: str,
    *,
    data: bool,
    rate_limit: float | None = MAX_ZNODES_PER_S,
    resume: Frontier | None = None,
    needs_total: bool = True,
    max_children: float = math.inf,
) -> AsyncGenerator[Batch]:
    """Like `crawl`, but for the path `server_root` on the server, which is displayed as `displayed_root`."""
    async with client.crawls.turn:
        running_crawl = _Crawl(client, resume or Frontier(server_root, displayed_root, data=data), max_children)
        await running_crawl.prepare(server_root, max_wait_s=None if needs_total else MAX_WAIT_FOR_COUNT_S)
        is_root_reply = resume is None
        async with contextlib.aclosing(running_crawl.read_replies(rate_limit)) as replies:
            async for reply in replies:
                if is_root_reply:
                    is_root_reply = False
                    _raise_if_root_is_unreadable(reply)
                yield Batch(
                    reply.paths, reply.children, reply.data, reply.stats, reply.failed, running_crawl.get_progress()
                )


@dataclass(slots=True)
class _PendingSet:
    unprocessed: list[ReadBatch]
    results: asyncio.Task[list[RawResult]]


class _Crawl:
    def __init__(self, client: ReadOnlyClient, frontier: Frontier, max_children: float) -> None:
        self._max_children = max_children
        self._client = client
        self._frontier = frontier
        self._started_at = time.monotonic()
        self._total_count: int | None = None
        self._read_count = self._failed_count = self._deleted_count = 0
        self._set_size = MAX_SET_SIZE

    def get_progress(self) -> CrawlProgress:
        elapsed_s = time.monotonic() - self._started_at
        return CrawlProgress(
            znodes=self._read_count,
            failed=self._failed_count,
            gone=self._deleted_count,
            total=self._total_count,
            elapsed_s=elapsed_s,
        )

    async def prepare(self, server_root: str, max_wait_s: float | None) -> None:
        """Count the znodes, if the server can, and has finished other counts within `max_wait_s`."""
        if not (await self._client.features.get()).all_children_number:
            return
        async with turn_to_count(self._client.connection.address, server_root, max_wait_s) as has_turn:
            if not has_turn or not self._client.connected:
                return
            try:
                reply = self._client.ask(GetAllChildrenNumber(server_root))
                self._total_count = 1 + await wait_for_reply(self._client.connection, reply)
            except (*CONNECTION_ERRORS, ReplyTimedOut) as error:
                raise self._to_crawl_stopped(error) from None
            except ZookeeperError, InvalidReply:
                self._total_count = None  # the first reply will contain the error

    async def read_replies(self, rate_limit: float | None) -> AsyncGenerator[CrawlReply]:
        """Yield the replies. The next set is always started before the current one is awaited."""
        current_set: _PendingSet | None = None
        next_set: _PendingSet | None = None
        try:
            while current_set := current_set or await self._start_next_set(rate_limit):
                next_set = await self._start_next_set(rate_limit)
                for results in _split_into_batches(await current_set.results):
                    yield await self._process_results(current_set, results)
                self._put_back(current_set)  # those that didn't fit
                current_set, next_set = next_set, None
        except (*CONNECTION_ERRORS, InvalidReply, ReplyTimedOut) as error:
            raise self._to_crawl_stopped(error) from None
        finally:
            self._put_back(next_set)
            self._put_back(current_set)

    def _put_back(self, pending: _PendingSet | None) -> None:
        if pending is None:
            return
        if not pending.results.cancel() and not pending.results.cancelled():
            pending.results.exception()  # mark it as retrieved
        self._frontier.put_back(pending.unprocessed)

    async def _start_next_set(self, rate_limit: float | None) -> _PendingSet | None:
        max_count = self._set_size
        if rate_limit is not None:
            max_count = min(max_count, max(1, int(rate_limit * MAX_SET_DURATION_S)))
        batches = self._frontier.take(max_count)
        if not batches:
            return None

        try:
            await self._client.crawls.pace(sum(len(batch.names) for batch in batches), rate_limit)
        except BaseException:
            self._frontier.put_back(batches)
            raise
        return _PendingSet(batches, asyncio.create_task(self._read_set(batches)))

    async def _read_set(self, batches: list[ReadBatch]) -> list[RawResult]:
        reads: list[bytes] = []
        stats = {}
        for batch in batches:
            if batch.stat is not None:
                stats[len(reads)] = batch.stat
            reads += batch.pack_reads()

        pipeline = ReadPipeline(self._client, self._ask, is_crawl=True)
        results = await read_set(pipeline, reads, stats=stats, max_children=self._max_children)
        self._set_size = suggest_set_size(self._set_size, results)
        return results

    async def _ask(self, send: Callable[[], Awaitable[Any]]) -> Any:
        return await wait_for_reply(self._client.connection, send())

    async def _process_results(self, pending: _PendingSet, results: list[RawResult]) -> CrawlReply:
        await asyncio.sleep(0)  # let other tasks run first
        batches, rest = split_batches(pending.unprocessed, len(results))
        try:
            reply = self._frontier.process_results(batches, results)
        except InvalidReply as error:
            self._client.connection.drop_after_invalid_reply(str(error))
            raise
        pending.unprocessed = rest

        self._read_count += len(reply.paths)
        self._failed_count += len(reply.failed)
        self._deleted_count += reply.deleted_count
        return reply

    def _to_crawl_stopped(self, error: BaseException) -> CrawlStopped:
        if isinstance(error, UnimplementedError):
            self._client.features.note_unimplemented()
        reason = {
            ConnectionLoss: "the connection was lost",
            SessionExpiredError: "the session has expired",
            ConnectionClosedError: "the connection was closed",
            AuthFailedError: "the credentials were rejected",
            UnimplementedError: "the server doesn't support MultiRead; the next crawl won't use it",
        }.get(type(error), str(error))
        is_disconnected = isinstance(error, (ConnectionLoss, SessionExpiredError, ConnectionClosedError))
        return CrawlStopped(reason, self.get_progress(), self._frontier, disconnected=is_disconnected)


def _raise_if_root_is_unreadable(reply: CrawlReply) -> None:
    """Raise the root znode's error if nothing else was found."""
    if reply.paths:
        return
    if reply.deleted_count:
        raise NoNodeError
    if reply.failed:
        _root, error = reply.failed[0]
        if isinstance(error, NoAuthError):
            raise error


def _split_into_batches(results: list[RawResult]) -> Iterator[list[RawResult]]:
    start = batch_bytes = 0
    for end, result in enumerate(results, 1):
        batch_bytes += count_bytes(result)
        if end - start == MAX_BATCH_SIZE or batch_bytes >= MAX_BATCH_BYTES or end == len(results):
            yield results[start:end]
            start = end
            batch_bytes = 0
