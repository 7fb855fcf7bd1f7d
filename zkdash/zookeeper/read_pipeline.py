"""Send the requests that `sized_reads` has planned, within the server's budget, and take their replies apart."""

from __future__ import annotations

import asyncio
import struct
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from itertools import chain, islice
from typing import TYPE_CHECKING, Any, NamedTuple

from kazoo.exceptions import BadArgumentsError, ConnectionLoss, NoAuthError, NoNodeError
from kazoo.protocol.serialization import Exists, GetACL
from kazoo.protocol.states import ZnodeStat
from kazoo.security import Permissions

from zkdash.zookeeper import HugeList, InvalidReply, ReplyTooLarge
from zkdash.zookeeper.protocol import (
    MAX_PARSED_ON_LOOP_BYTES,
    MULTI_END,
    MULTI_HEADER,
    NO_WATCH,
    STAT,
    BulkRead,
    MultiRead,
    RawReply,
    get_opcode,
    pack_error_result,
    pack_operation_header,
    split_results,
)
from zkdash.zookeeper.reply_budget import get_reply_budget

if TYPE_CHECKING:
    from zkdash.zookeeper.read_only_client import LoopResult, ReadOnlyClient

type RawResult = bytes | ReplyTooLarge | HugeList
"""One result in the format of a MultiRead reply. Its lengths have been checked."""
type Ask = Callable[[Callable[[], Awaitable[Any]]], Awaitable[Any]]
"""Calls a function that sends requests, and returns its result unless the server takes too long."""
MAX_PIPELINED_REQUESTS = 64
"""How many requests one reader has pending by default."""
MAX_PENDING_STATS_BESIDE_CRAWLS = 256
"""Enough for a page of children in one round trip."""
MAX_UNPARSED_REPLIES = 256
"""Without MultiRead, a request and its reply take several times the memory of its result."""
NO_STAT = ZnodeStat._make(STAT.unpack(bytes(STAT.size)))
"""Stands for the stat of a znode whose read will only return an error."""
_ZNODE_ERRORS = (NoNodeError, NoAuthError, BadArgumentsError, ReplyTooLarge)
"""Errors that affect only their request. All others affect the connection."""


class StatAnswer(NamedTuple):
    stat: ZnodeStat
    is_readable: bool = False
    """Whether the reply proves that zkdash may read the znode."""


class ReadPipeline:
    """Sends reads, as `pack_read` returns them, on the client's current connection. Raises ConnectionLoss after it."""

    def __init__(
        self, client: ReadOnlyClient, ask: Ask, *, is_crawl: bool, max_pending: int = MAX_PIPELINED_REQUESTS
    ) -> None:
        self._client = client
        self._connection_number = client.connection.connection_number
        self._ask = ask
        self._is_crawl = is_crawl
        self._max_pending = max_pending
        self._last_reply: LoopResult | None = None

    async def fetch_stats(self, reads: Sequence[bytes], *, checks_acl: bool) -> list[StatAnswer]:
        """Return the stat of each read's znode, or NO_STAT.

        Before 3.8.4 and 3.9.2, anybody gets a stat from Exists. With `checks_acl`, it takes a GetACL instead.
        """
        payloads = [read[MULTI_HEADER.size :] for read in reads]
        if checks_acl:
            requests = [BulkRead(GetACL.type, payload.removesuffix(NO_WATCH)) for payload in payloads]
        else:
            requests = [BulkRead(Exists.type, payload) for payload in payloads]
        answers: list[StatAnswer] = await self._ask(partial(self._fetch_stats, requests))
        return answers

    async def _fetch_stats(self, requests: Sequence[BulkRead]) -> list[StatAnswer]:
        max_pending = self._max_pending if self._is_crawl else MAX_PENDING_STATS_BESIDE_CRAWLS
        replies = await self._exchange(requests, max_pending)
        try:
            return [_parse_stat(request.type, reply) for request, reply in zip(requests, replies, strict=True)]
        except (struct.error, ValueError) as error:
            raise self._reject_reply(f"a stat that can't be read: {error}") from None

    async def fetch_results(self, groups: Sequence[Sequence[bytes]], reply_bytes: int) -> list[RawResult]:
        """Return the results of all reads, in order. Each group is one request, if the server has MultiRead.

        `reply_bytes` is how large all replies are expected to be.
        """
        budget = get_reply_budget(self._client.connection.address, is_crawl=self._is_crawl)
        has_multi_read = (await self._client.features.get()).multi_read
        fetch = self._fetch_together if has_multi_read else self._fetch_separately

        await budget.reserve(reply_bytes)  # outside `ask`, because it's not the server that takes this time
        try:
            results: list[RawResult] = await self._ask(partial(fetch, groups))
        finally:
            if self._last_reply is None:
                budget.release(reply_bytes)
            else:  # the server also builds the replies for a reader that has given up
                self._last_reply.rawlink(lambda _: budget.release(reply_bytes))
        return results

    async def _fetch_together(self, groups: Sequence[Sequence[bytes]]) -> list[RawResult]:
        # Even a single value takes a MultiRead: servers cache their last 400 replies to a plain GetData.
        requests = [BulkRead(MultiRead.type, b"".join([*group, MULTI_END])) for group in groups]

        results: list[RawResult] = []
        for group, reply in zip(groups, await self._exchange(requests, self._max_pending), strict=True):
            if isinstance(reply, RawReply):
                results += await self._split_reply(reply, len(group))
            elif len(group) > 1 and isinstance(reply, ReplyTooLarge | BadArgumentsError):  # above multiRead.maxOps
                half = len(group) // 2
                results += await self._fetch_together([group[:half]])
                results += await self._fetch_together([group[half:]])
            elif isinstance(reply, ReplyTooLarge):
                results.append(reply)
            else:
                raise reply
        return results

    async def _fetch_separately(self, groups: Sequence[Sequence[bytes]]) -> list[RawResult]:
        reads = chain.from_iterable(groups)
        results: list[RawResult] = []
        while some_reads := list(islice(reads, MAX_UNPARSED_REPLIES)):
            results += await self._fetch_each(some_reads)
        return results

    async def _fetch_each(self, reads: Sequence[bytes]) -> list[RawResult]:
        requests = [BulkRead(get_opcode(read), read[MULTI_HEADER.size :]) for read in reads]

        results: list[RawResult] = []
        for request, reply in zip(requests, await self._exchange(requests, self._max_pending), strict=True):
            if isinstance(reply, RawReply):
                header = pack_operation_header(request.type, error_code=0)
                frame = b"".join([header, memoryview(reply.frame)[reply.offset :], MULTI_END])
                results += await self._split_reply(RawReply(frame, offset=0), count=1)
            elif isinstance(reply, ReplyTooLarge):
                results.append(reply)
            else:
                results.append(pack_error_result(reply.code))
        return results

    async def _exchange(self, requests: Iterable[BulkRead], max_pending: int) -> list[Any]:
        """Return the reply to each request, or the error that affects only that request."""
        pending: deque[LoopResult] = deque()
        replies = []
        for request in requests:
            if len(pending) == max_pending:
                replies.append(await _await_reply_or_error(pending.popleft()))
            pending.append(self._send(request))
        while pending:
            replies.append(await _await_reply_or_error(pending.popleft()))
        return replies

    def _send(self, request: BulkRead) -> LoopResult:
        if not self._client.connected or self._client.connection.connection_number != self._connection_number:
            raise ConnectionLoss  # kazoo would use the next connection, whose server may lack MultiRead
        self._last_reply = self._client.ask(request)
        return self._last_reply

    async def _split_reply(self, reply: RawReply, count: int) -> list[bytes]:
        try:
            if len(reply.frame) < MAX_PARSED_ON_LOOP_BYTES:
                results = split_results(*reply)
            else:
                results = await asyncio.to_thread(split_results, *reply)
        except InvalidReply as error:
            raise self._reject_reply(str(error)) from None
        if len(results) != count:
            raise self._reject_reply(f"{len(results)} results for {count} reads")
        return results

    def _reject_reply(self, reason: str) -> InvalidReply:
        self._client.connection.drop_after_invalid_reply(reason)
        return InvalidReply(reason)


def _parse_stat(opcode: int, reply: object) -> StatAnswer:
    if not isinstance(reply, RawReply):
        return StatAnswer(NO_STAT)
    if opcode == Exists.type:
        return StatAnswer(ZnodeStat._make(STAT.unpack_from(*reply)))

    acls, stat = GetACL.deserialize(*reply)
    # GetACL needs READ or ADMIN. So it proves READ, unless somebody has only the latter.
    admins = [acl for acl in acls if acl.perms & Permissions.ADMIN]
    return StatAnswer(stat, is_readable=all(acl.perms & Permissions.READ for acl in admins))


async def _await_reply_or_error(reply: LoopResult) -> Any:
    try:
        return await reply
    except _ZNODE_ERRORS as error:
        return error
