"""Read many given znodes at once."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from kazoo.exceptions import NoAuthError, NoNodeError, UnimplementedError, ZookeeperError
from kazoo.protocol.serialization import GetChildren, GetData, write_string
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL

from zkdash.zookeeper import ReplyTooLarge
from zkdash.zookeeper.crawl import MAX_PIPELINED_REQUESTS, RATE_LIMIT, send_pipelined
from zkdash.zookeeper.protocol import GetAllChildrenNumber, MultiRead, RawRead
from zkdash.zookeeper.watches import take_paths_for_one_request

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer
    from zkdash.zookeeper.read_only_client import LoopResult

INITIAL_BATCH_SIZE = 8
MAX_BATCH_SIZE = 512
REPLY_BYTES = 256 * 1024
MAX_PARSED_ON_LOOP_BYTES = 2 * REPLY_BYTES
"""Longer replies contain very long lists of children and are parsed outside the event loop."""
STAT_BYTES = 80
CONNECTION_POLL_INTERVAL_S = 0.1
SINGLE_ZNODE_ERRORS = (NoNodeError, NoAuthError, ReplyTooLarge)
"""Errors that affect only the requested znode. All others affect the whole cluster."""
SAMPLE_SIZE = 10
"""The number of znodes to read first, to decide whether the others can be read with their data."""
STATS_REPLY_BYTES = 1024 * 1024


class BulkReads:
    """Reads many znodes of one cluster. Each result is an answer, or the exception for its path.

    The methods that read raise ClusterUnavailable, and InvalidPath for invalid paths.
    """

    def __init__(self, container: ClusterContainer, *, beside_crawls: bool = False) -> None:
        self.cluster = container.name
        self.size = INITIAL_BATCH_SIZE
        self._beside_crawls = beside_crawls
        """Whether these reads may run during a crawl. Only set it for a few reads that somebody is waiting for."""
        self._container = container
        self._client = container.ZooKeeper.Client

    async def count_subtree(self, path: str) -> int | None:
        """Return the number of znodes in the subtree of `path`; None if the server can't count them or the path
        doesn't exist.
        """
        real = self._container._real(path)
        if not (await self._client.features.get()).all_children_number:
            return None
        try:
            below: int = await self._container._read(self._client.ask(GetAllChildrenNumber(real)))
        except ZookeeperError:
            return None
        return below + 1

    async def wait_until_connected(self, wait_s: float) -> bool:
        """Wait until the cluster is connected, for at most `wait_s`. Returns whether it is."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                while not self._container.is_connected():  # noqa: ASYNC110 - there is no event to wait for
                    await asyncio.sleep(CONNECTION_POLL_INTERVAL_S)
        return bool(self._container.is_connected())

    async def children(self, of: Sequence[str]) -> Sequence[list[str] | Exception]:
        """Return the names of the children of each path, unordered."""
        return await self._read_paced([GetChildren(self._container._real(path), None) for path in of])

    async def data(self, of: Sequence[str]) -> Sequence[tuple[bytes | None, ZnodeStat] | Exception]:
        """Return the value and stat of each path."""
        return await self._read_paced([GetData(self._container._real(path), None) for path in of])

    async def acls(self, of: Sequence[str]) -> Sequence[list[ACL] | Exception]:
        """Return the ACL of each path."""
        results: list[list[ACL] | Exception] = []
        for start in range(0, len(of), MAX_PIPELINED_REQUESTS):
            server_paths = [self._container._real(path) for path in of[start : start + MAX_PIPELINED_REQUESTS]]
            results += await self._container._read(
                _await_acls([self._client.get_acls_async(path) for path in server_paths])
            )
        return results

    async def _read_paced(self, operations: list[Any]) -> list[Any]:
        async with contextlib.nullcontext() if self._beside_crawls else self._client.crawls.turn:
            await self._client.crawls.pace(len(operations), RATE_LIMIT)
            results = await self._read_in_batches(operations)
        self._adjust_batch_size(results)
        return results

    async def _read_in_batches(self, operations: list[Any]) -> list[Any]:
        results: list[Any] = []
        if (await self._client.features.get()).multi_read:
            while operations:
                number = len(take_paths_for_one_request([operation.path for operation in operations]))
                results += await self._read_batch(operations[:number], self._send_multi_read)
                operations = operations[number:]
            return results
        for start in range(0, len(operations), MAX_PIPELINED_REQUESTS):
            results += await self._read_batch(operations[start : start + MAX_PIPELINED_REQUESTS], self._send_pipelined)
        return results

    def _send_multi_read(self, operations: Sequence[Any]) -> Awaitable[tuple[bytes, int]]:
        return self._client.ask(RawRead(MultiRead.type, MultiRead(operations).serialize()))

    def _send_pipelined(self, operations: Sequence[Any]) -> Awaitable[tuple[bytes, int]]:
        return send_pipelined(
            self._client, [(operation.type, write_string(operation.path)) for operation in operations]
        )

    async def _read_batch(
        self, operations: list[Any], ask: Callable[[Sequence[Any]], Awaitable[tuple[bytes, int]]]
    ) -> list[Any]:
        try:
            frame, at = await self._container._read(ask(operations))
            return await self._container._parse_reply(MultiRead.deserialize, frame, at, MAX_PARSED_ON_LOOP_BYTES)
        except ReplyTooLarge as error:
            if len(operations) == 1:
                return [error]
            half = len(operations) // 2
            return await self._read_batch(operations[:half], ask) + await self._read_batch(operations[half:], ask)
        except UnimplementedError:
            self._client.features.refused()
            raise self._container._unavailable_error(
                "the server doesn't support MultiRead; try again without it"
            ) from None

    def _adjust_batch_size(self, results: list[Any]) -> None:
        """Set how many znodes to request next: as many as fit into a reply, but at most twice as many as before."""
        size = 1
        for result in results:
            if isinstance(result, tuple):
                size += STAT_BYTES + len(result[0] or b"")
            elif isinstance(result, list):
                size += 24 * len(result)
        fitting = len(results) * REPLY_BYTES // size
        self.size = max(1, min(MAX_BATCH_SIZE, 2 * self.size, fitting))


async def _await_acls(requests: Sequence[LoopResult]) -> list[list[ACL] | Exception]:
    results: list[list[ACL] | Exception] = []
    for result in requests:
        try:
            results.append((await result)[0])
        except SINGLE_ZNODE_ERRORS as error:
            results.append(error)
    return results


@dataclass(frozen=True, slots=True)
class StatsOfPaths:
    """The stats of some znodes, any `values` that were read with them, and the paths whose ACLs `refused` zkdash."""

    stats: Mapping[str, ZnodeStat] = field(default_factory=dict)
    values: Mapping[str, bytes | None] = field(default_factory=dict)
    refused: frozenset[str] = frozenset()


async def read_stats(container: ClusterContainer, paths: Sequence[str]) -> StatsOfPaths:
    """Return the stats of all readable znodes among these paths.

    MultiRead returns stats only together with the data. If that would exceed STATS_REPLY_BYTES, each stat is requested
    separately. Nothing is read from servers before 3.6. Raises ClusterUnavailable and InvalidPath.
    """
    client = container.ZooKeeper.Client
    if not paths or not (await client.features.get()).multi_read:
        return StatsOfPaths()

    answers = await _read_data_if_small(container, paths)
    unread_paths = [path for path in paths[SAMPLE_SIZE:] if path not in answers]
    requests = [(path, client.exists_async(container._real(path))) for path in unread_paths]
    stats = {}
    for path, request in requests:
        stat = await container._read(request)
        if stat is not None:
            stats[path] = stat

    values = {}
    for path, answer in answers.items():
        if not isinstance(answer, Exception):
            values[path], stats[path] = answer

    refused = frozenset(path for path, answer in answers.items() if isinstance(answer, NoAuthError))
    return StatsOfPaths(stats, values, refused)


async def _read_data_if_small(
    container: ClusterContainer, paths: Sequence[str]
) -> dict[str, tuple[bytes | None, ZnodeStat] | Exception]:
    """Read the first few znodes, and the others too if those suggest that they fit into STATS_REPLY_BYTES."""
    reads = BulkReads(container, beside_crawls=True)
    sample_paths = paths[:SAMPLE_SIZE]
    other_paths = paths[SAMPLE_SIZE:]
    answers = dict(zip(sample_paths, await reads.data(sample_paths), strict=True))

    values = [answer[0] for answer in answers.values() if not isinstance(answer, Exception)]
    average_bytes = sum(len(value or b"") for value in values) / SAMPLE_SIZE
    if other_paths and average_bytes * len(other_paths) <= STATS_REPLY_BYTES:
        answers |= zip(other_paths, await reads.data(other_paths), strict=True)
    return answers
