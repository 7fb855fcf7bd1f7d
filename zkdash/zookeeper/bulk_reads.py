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
from zkdash.zookeeper.crawl import MAX_PIPELINED_REQUESTS, MAX_ZNODES_PER_S, send_pipelined
from zkdash.zookeeper.frontier import ASSUMED_NAME_BYTES
from zkdash.zookeeper.protocol import GetAllChildrenNumber, MultiRead, RawRead, RawReply
from zkdash.zookeeper.watches import take_paths_for_one_request

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer
    from zkdash.zookeeper.read_only_client import LoopResult

INITIAL_BATCH_SIZE = 8
MAX_BATCH_SIZE = 512
TARGET_REPLY_BYTES = 256 * 1024
MAX_PARSED_ON_LOOP_BYTES = 2 * TARGET_REPLY_BYTES
"""Longer replies contain very long lists of children and are parsed outside the event loop."""
STAT_BYTES = 80
CONNECTION_POLL_INTERVAL_S = 0.1
SINGLE_ZNODE_ERRORS = (NoNodeError, NoAuthError, ReplyTooLarge)
"""Errors that affect only the requested znode. All others affect the whole cluster."""
SAMPLE_SIZE = 10
"""The number of znodes to read first, to decide whether the others can be read with their data."""
MAX_STATS_REPLY_BYTES = 1024 * 1024


class BulkReads:
    """Reads many znodes of one cluster. Each result is an answer, or the exception for its path.

    The methods that read raise ClusterUnavailable, and InvalidPath for invalid paths.
    """

    def __init__(self, container: ClusterContainer, *, beside_crawls: bool = False) -> None:
        self.cluster = container.name
        self.size = INITIAL_BATCH_SIZE
        self._may_run_during_crawl = beside_crawls
        """Whether these reads may run during a crawl. Only set it for a few reads that somebody is waiting for."""
        self._cluster_container = container
        self._client = container.ZooKeeper.Client

    async def count_subtree(self, path: str) -> int | None:
        """Return the number of znodes in the subtree of `path`; None if the server can't count them or the path
        doesn't exist.
        """
        server_path = self._cluster_container._to_server_path(path)
        if not (await self._client.features.get()).all_children_number:
            return None
        try:
            descendant_count: int = await self._cluster_container._await_reply(
                self._client.ask(GetAllChildrenNumber(server_path))
            )
        except ZookeeperError:
            return None
        return descendant_count + 1  # with the znode itself

    async def wait_until_connected(self, wait_s: float) -> bool:
        """Wait until the cluster is connected, for at most `wait_s`. Returns whether it is."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                while not self._cluster_container.is_connected():  # noqa: ASYNC110 - there is no event to wait for
                    await asyncio.sleep(CONNECTION_POLL_INTERVAL_S)
        return bool(self._cluster_container.is_connected())

    async def children(self, paths: Sequence[str]) -> Sequence[list[str] | Exception]:
        """Return the names of the children of each path, unordered."""
        return await self._read_with_rate_limit(
            [GetChildren(self._cluster_container._to_server_path(path), watcher=None) for path in paths]
        )

    async def data(self, paths: Sequence[str]) -> Sequence[tuple[bytes | None, ZnodeStat] | Exception]:
        """Return the value and stat of each path."""
        return await self._read_with_rate_limit(
            [GetData(self._cluster_container._to_server_path(path), watcher=None) for path in paths]
        )

    async def acls(self, paths: Sequence[str]) -> Sequence[list[ACL] | Exception]:
        """Return the ACL of each path."""
        results: list[list[ACL] | Exception] = []
        for start in range(0, len(paths), MAX_PIPELINED_REQUESTS):
            server_paths = [
                self._cluster_container._to_server_path(path) for path in paths[start : start + MAX_PIPELINED_REQUESTS]
            ]
            results += await self._cluster_container._await_reply(
                _await_acls([self._client.get_acls_async(path) for path in server_paths])
            )
        return results

    async def _read_with_rate_limit(self, operations: list[Any]) -> list[Any]:
        async with contextlib.nullcontext() if self._may_run_during_crawl else self._client.crawls.turn:
            await self._client.crawls.pace(len(operations), MAX_ZNODES_PER_S)
            results = await self._read_in_batches(operations)
        self._adjust_batch_size(results)
        return results

    async def _read_in_batches(self, operations: list[Any]) -> list[Any]:
        results: list[Any] = []
        if (await self._client.features.get()).multi_read:
            while operations:
                batch_size = len(take_paths_for_one_request([operation.path for operation in operations]))
                results += await self._read_batch(operations[:batch_size], self._send_multi_read)
                operations = operations[batch_size:]
            return results
        for start in range(0, len(operations), MAX_PIPELINED_REQUESTS):
            results += await self._read_batch(operations[start : start + MAX_PIPELINED_REQUESTS], self._send_pipelined)
        return results

    def _send_multi_read(self, operations: Sequence[Any]) -> Awaitable[RawReply]:
        return self._client.ask(RawRead(MultiRead.type, MultiRead(operations).serialize()))

    def _send_pipelined(self, operations: Sequence[Any]) -> Awaitable[RawReply]:
        return send_pipelined(
            self._client, [(operation.type, write_string(operation.path)) for operation in operations]
        )

    async def _read_batch(
        self, operations: list[Any], send: Callable[[Sequence[Any]], Awaitable[RawReply]]
    ) -> list[Any]:
        try:
            frame, offset = await self._cluster_container._await_reply(send(operations))
            return await self._cluster_container._parse_reply(
                MultiRead.deserialize, frame, offset, MAX_PARSED_ON_LOOP_BYTES
            )
        except ReplyTooLarge as error:
            if len(operations) == 1:
                return [error]
            half = len(operations) // 2
            return await self._read_batch(operations[:half], send) + await self._read_batch(operations[half:], send)
        except UnimplementedError:
            self._client.features.note_unimplemented()
            raise self._cluster_container._unavailable_error(
                "the server doesn't support MultiRead; try again without it"
            ) from None

    def _adjust_batch_size(self, results: list[Any]) -> None:
        """Set how many znodes to request next: as many as fit into a reply, but at most twice as many as before."""
        reply_bytes = 1  # never divide by zero
        for result in results:
            if isinstance(result, tuple):
                value, _stat = result
                reply_bytes += STAT_BYTES + len(value or b"")
            elif isinstance(result, list):
                reply_bytes += ASSUMED_NAME_BYTES * len(result)
        fitting_count = len(results) * TARGET_REPLY_BYTES // reply_bytes
        self.size = max(1, min(MAX_BATCH_SIZE, 2 * self.size, fitting_count))


async def _await_acls(requests: Sequence[LoopResult]) -> list[list[ACL] | Exception]:
    results: list[list[ACL] | Exception] = []
    for request in requests:
        try:
            acl, _stat = await request
            results.append(acl)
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

    MultiRead returns stats only together with the data. If that would exceed MAX_STATS_REPLY_BYTES, each stat is
    requested separately. Nothing is read from servers before 3.6. Raises ClusterUnavailable and InvalidPath.
    """
    client = container.ZooKeeper.Client
    if not paths or not (await client.features.get()).multi_read:
        return StatsOfPaths()

    answers = await _read_data_if_small(container, paths)
    unread_paths = [path for path in paths[SAMPLE_SIZE:] if path not in answers]
    requests = [(path, client.exists_async(container._to_server_path(path))) for path in unread_paths]
    stats = {}
    for path, request in requests:
        stat = await container._await_reply(request)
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
    """Read the first few znodes, and the others too if those suggest that they fit into MAX_STATS_REPLY_BYTES."""
    reads = BulkReads(container, beside_crawls=True)
    sample_paths = paths[:SAMPLE_SIZE]
    other_paths = paths[SAMPLE_SIZE:]
    answers = dict(zip(sample_paths, await reads.data(sample_paths), strict=True))

    values = [answer[0] for answer in answers.values() if not isinstance(answer, Exception)]
    average_bytes = sum(len(value or b"") for value in values) / SAMPLE_SIZE
    if other_paths and average_bytes * len(other_paths) <= MAX_STATS_REPLY_BYTES:
        answers |= zip(other_paths, await reads.data(other_paths), strict=True)
    return answers
