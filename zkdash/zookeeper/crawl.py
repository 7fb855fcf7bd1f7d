"""Read a whole subtree quickly, in constant memory, without slowing down the server.

One crawl of a cluster runs at a time. It's never more than one batch ahead of its reader, so that other requests
wait for at most two batches, and its rate is limited. Unreadable and deleted znodes are counted.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, Awaitable, Generator, Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from kazoo.exceptions import (
    AuthFailedError,
    BadArgumentsError,
    ConnectionClosedError,
    ConnectionLoss,
    NoAuthError,
    NoNodeError,
    SessionExpiredError,
    UnimplementedError,
    ZookeeperError,
)
from kazoo.protocol.states import ZnodeStat

from zkdash.zookeeper import InvalidReply, ReplyTooLarge
from zkdash.zookeeper.frontier import MAX_OPERATIONS, CrawlReply, Frontier, ReadBatch
from zkdash.zookeeper.protocol import (
    ERROR_TYPE,
    INT,
    MULTI_END,
    NO_WATCH,
    GetAllChildrenNumber,
    MultiRead,
    RawRead,
    RawReply,
    pack_operation_header,
)
from zkdash.zookeeper.reply_timeout import ReplyTimedOut, wait_for_reply

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer
    from zkdash.zookeeper.read_only_client import ReadOnlyClient

MAX_ZNODES_PER_S = 100_000.0
"""Znodes per second: about half of what a server can return to a single client."""
MAX_PARSED_ON_LOOP_BYTES = 1024 * 1024
"""Longer replies contain very long lists of children and are parsed outside the event loop."""
MAX_BATCH_DURATION_S = 0.1
"""The target duration of a batch. Slow crawls request smaller batches, so that they report progress regularly."""
CONNECTION_ERRORS = (ConnectionLoss, SessionExpiredError, ConnectionClosedError, AuthFailedError, UnimplementedError)
MAX_PIPELINED_REQUESTS = 64
"""The maximum number of pending requests if the server doesn't support MultiRead."""
SINGLE_ZNODE_ERRORS = (NoNodeError, NoAuthError, BadArgumentsError)
"""Errors that affect only the requested znode. All others affect the connection."""


@dataclass(frozen=True, slots=True)
class CrawlProgress:
    """The progress of a crawl: how many `znodes` were read, how many `failed`, and how many were deleted meanwhile
    (`gone`). `total` is the server's count at the start (None if it can't count). `rate` is in znodes per second;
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
) -> AsyncGenerator[Batch, None]:
    """Read every znode from `root` down: its path and number of children, and with `data` its value and stat.

    To stop early, close the generator: `async with contextlib.aclosing(crawl(…)) as batches`.

    Raises ClusterUnavailable and InvalidPath immediately. During the crawl, raises CrawlStopped, and kazoo's
    NoNodeError and NoAuthError for `root` itself.
    """
    client = container.ZooKeeper.Client
    return crawl_with_client(
        client, container._to_server_path(root), root, data=data, rate_limit=rate_limit, resume=resume
    )


async def crawl_with_client(
    client: ReadOnlyClient,
    server_root: str,
    displayed_root: str,
    *,
    data: bool,
    rate_limit: float | None = MAX_ZNODES_PER_S,
    resume: Frontier | None = None,
) -> AsyncGenerator[Batch, None]:
    """Like `crawl`, but for the path `server_root` on the server, which is displayed as `displayed_root`."""
    async with client.crawls.turn:
        running_crawl = _Crawl(client, resume or Frontier(server_root, displayed_root, data=data))
        await running_crawl.prepare(server_root)
        is_root_reply = resume is None
        async with contextlib.aclosing(running_crawl.read_replies(rate_limit)) as replies:
            async for reply in replies:
                if is_root_reply:
                    is_root_reply = False
                    _raise_if_root_is_unreadable(reply)
                yield Batch(
                    reply.paths, reply.children, reply.data, reply.stats, reply.failed, running_crawl.get_progress()
                )


class _PendingRequest(NamedTuple):
    batches: list[ReadBatch]
    reply: Awaitable[RawReply]


class _Crawl:
    def __init__(self, client: ReadOnlyClient, frontier: Frontier) -> None:
        self._client = client
        self._frontier = frontier
        self._started_at = time.monotonic()
        self._total_count: int | None = None
        self._read_count = self._failed_count = self._deleted_count = 0
        self._max_operations = MAX_OPERATIONS
        self._uses_multi_read = True

    def get_progress(self) -> CrawlProgress:
        elapsed_s = time.monotonic() - self._started_at
        return CrawlProgress(
            znodes=self._read_count,
            failed=self._failed_count,
            gone=self._deleted_count,
            total=self._total_count,
            elapsed_s=elapsed_s,
        )

    async def prepare(self, server_root: str) -> None:
        """Find out what the server supports, and count the znodes."""
        features = await self._client.features.get()
        if not features.multi_read:
            self._uses_multi_read = False
            self._max_operations = MAX_PIPELINED_REQUESTS
        if features.all_children_number and self._client.connected:
            try:
                reply = self._client.ask(GetAllChildrenNumber(server_root))
                self._total_count = 1 + await wait_for_reply(self._client.connection, reply)
            except (*CONNECTION_ERRORS, ReplyTimedOut) as error:
                raise self._to_crawl_stopped(error) from None
            except (ZookeeperError, InvalidReply):
                self._total_count = None  # the first reply will contain the error

    async def read_replies(self, rate_limit: float | None) -> AsyncGenerator[CrawlReply, None]:
        """Yield the replies. The next request is always sent before the current reply is awaited."""
        current_request: _PendingRequest | None = None
        while True:
            next_request = None
            try:
                current_request = current_request or await self._send_next_request(rate_limit)
                if current_request is None:
                    return
                next_request = await self._send_next_request(rate_limit)
                reply = await self._receive_reply(current_request.batches, current_request.reply)
            except BaseException as error:
                self._put_back(next_request)
                self._put_back(current_request)
                if isinstance(error, (*CONNECTION_ERRORS, InvalidReply, ReplyTimedOut)):
                    raise self._to_crawl_stopped(error) from None
                raise

            self._read_count += len(reply.paths)
            self._failed_count += len(reply.failed)
            self._deleted_count += reply.deleted_count

            current_request = next_request
            try:
                yield reply
            except GeneratorExit:
                self._put_back(current_request)
                raise

    def _put_back(self, request: _PendingRequest | None) -> None:
        if request is not None:
            self._frontier.put_back(request.batches)

    async def _send_next_request(self, rate_limit: float | None) -> _PendingRequest | None:
        max_operations = self._max_operations
        if rate_limit is not None:
            max_operations = min(max_operations, max(1, int(rate_limit * MAX_BATCH_DURATION_S)))
        batches = self._frontier.take(max_operations)
        if not batches:
            return None

        try:
            await self._client.crawls.pace(sum(len(batch.names) for batch in batches), rate_limit)
            if not self._client.connected:
                raise ConnectionLoss  # kazoo would wait for the next connection
        except BaseException:
            self._frontier.put_back(batches)
            raise

        if self._uses_multi_read:
            payload = b"".join([*(batch.serialize() for batch in batches), MULTI_END])
            return _PendingRequest(batches, self._client.ask(RawRead(MultiRead.type, payload)))

        operations: list[tuple[int, bytes]] = []
        for batch in batches:
            operations += [(batch.opcode, path) for path in batch.serialize_paths()]
        return _PendingRequest(batches, send_pipelined(self._client, operations))

    async def _receive_reply(self, batches: list[ReadBatch], pending_reply: Any) -> CrawlReply:
        try:
            frame, offset = await wait_for_reply(self._client.connection, pending_reply)
        except ReplyTooLarge as error:
            return self._frontier.handle_too_large_reply(batches, error)
        await asyncio.sleep(0)  # let other tasks run first
        try:
            if len(frame) < MAX_PARSED_ON_LOOP_BYTES:
                return self._frontier.process_reply(batches, frame, offset)
            return await asyncio.to_thread(self._frontier.process_reply, batches, frame, offset)
        except InvalidReply as error:
            self._client.connection.drop_after_invalid_reply(str(error))
            raise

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


def send_pipelined(client: ReadOnlyClient, operations: Iterable[tuple[int, bytes]]) -> Awaitable[RawReply]:
    """Send each operation (opcode, path in jute's format) as a separate request, for servers without MultiRead.

    Returns the replies in the format of a MultiRead reply, and the offset where they start.
    """
    return _PipelinedReads([(opcode, client.ask(RawRead(opcode, path + NO_WATCH))) for opcode, path in operations])


class _PipelinedReads:
    def __init__(self, pending_replies: list[tuple[int, Any]]) -> None:
        self._pending_replies = pending_replies

    def __await__(self) -> Generator[Any, None, RawReply]:
        parts: list[bytes] = []
        for opcode, pending_reply in self._pending_replies:
            try:
                frame, offset = yield from pending_reply.__await__()
            except SINGLE_ZNODE_ERRORS as error:
                parts += pack_operation_header(ERROR_TYPE, error_code=error.code), INT.pack(error.code)
            else:
                parts += pack_operation_header(opcode, error_code=0), frame[offset:]
        return RawReply(b"".join([*parts, MULTI_END]), offset=0)
