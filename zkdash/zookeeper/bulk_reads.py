"""Read many given znodes at once."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, islice
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, TypeVar

from kazoo.exceptions import NoAuthError, NoNodeError, UnimplementedError, ZookeeperError
from kazoo.protocol.serialization import GetChildren, GetData
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL

from zkdash.common.priority import in_slices
from zkdash.zookeeper import ReplyTooLarge
from zkdash.zookeeper.crawl import MAX_ZNODES_PER_S
from zkdash.zookeeper.protocol import GetAllChildrenNumber, pack_read, parse_result
from zkdash.zookeeper.read_pipeline import MAX_PIPELINED_REQUESTS, NO_STAT, RawResult, ReadPipeline
from zkdash.zookeeper.reply_budget import turn_to_count
from zkdash.zookeeper.sized_reads import (
    MAX_SET_BYTES,
    MAX_SET_SIZE,
    SMALL_VALUE_BYTES,
    count_bytes,
    read_set,
    suggest_set_size,
)

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer
    from zkdash.zookeeper.read_only_client import LoopResult

T = TypeVar("T")
type DataAnswer = tuple[bytes | None, ZnodeStat] | Exception
type AclAnswer = list[ACL] | Exception
type ChildrenAnswer = list[str] | Exception
NO_STATS: Mapping[str, ZnodeStat] = MappingProxyType({})
MAX_PARSED_ON_LOOP_BYTES = 128 * 1024
"""More results are parsed outside the event loop."""
MAX_UNPACED_SIZE = 2000
"""Beside a crawl, this many znodes are read without waiting for its rate limit. That's the most that a page shows."""
CONNECTION_POLL_INTERVAL_S = 0.1
SINGLE_ZNODE_ERRORS = (NoNodeError, NoAuthError, ReplyTooLarge)
"""Errors that affect only the requested znode. All others affect the whole cluster."""
MAX_STATS_REPLY_BYTES = 1024 * 1024
"""How much data `read_stats` reads for previews, besides that of the first ALWAYS_PREVIEWED znodes."""
ALWAYS_PREVIEWED = 10
MAX_PENDING_GROUPS = 3
"""How many groups of MAX_PIPELINED_REQUESTS are queued for a distant server at once. The connection's RequestWindow
decides how many of their requests are on their way.
"""
GROUP_INTERVAL_S = 0.01
"""The time between such groups, in which the server can finish one before the next arrives."""


class BulkReads:
    """Reads many znodes of one cluster. Each result is an answer, or the exception for its path.

    The methods named `first_…` limit zkdash's memory: they answer for as many of the first paths as fit into
    MAX_SET_BYTES, but at least for one. `size` is how many paths are worth passing to them.

    The methods that read raise ClusterUnavailable, and InvalidPath for invalid paths.

    The first read fails quickly if the server is silent. Later ones wait through stalls, because work would be lost.
    With `patient`, the first one does too: for reads in the middle of other work.

    The answer for a huge list of children is a HugeList, unless somebody has asked for the `whole` tree.
    """

    def __init__(
        self, container: ClusterContainer, *, beside_crawls: bool = False, patient: bool = False, whole: bool = False
    ) -> None:
        self.cluster = container.name
        self.size = MAX_SET_SIZE
        self._may_run_during_crawl = beside_crawls
        """Whether these reads may run during a crawl. Only set it for a few reads that somebody is waiting for."""
        self._is_patient = patient
        self.max_children = math.inf if whole else container.max_unasked_children
        self._shortest_wait_s = math.inf
        self._cluster_container = container
        self._client = container.ZooKeeper.Client

    @property
    def view(self) -> Hashable:
        """What the answers depend on besides the tree: the cluster's credentials, and any permissions and masking."""
        return self._cluster_container.config

    async def count_subtree(self, path: str) -> int | None:
        """Return the number of znodes in the subtree of `path`; None if the server can't count them or the path
        doesn't exist.
        """
        server_path = self._cluster_container._to_server_path(path)
        if not (await self._client.features.get()).all_children_number:
            return None
        try:
            async with turn_to_count(self._client.connection.address, server_path):
                descendant_count: int = await self._ask(lambda: self._client.ask(GetAllChildrenNumber(server_path)))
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

    async def children(self, paths: Sequence[str]) -> Sequence[ChildrenAnswer]:
        """Return the names of the children of each path, unordered."""
        return await self._read_all(self.first_children, paths)

    async def data(self, paths: Sequence[str], max_value_bytes: float = math.inf) -> Sequence[DataAnswer]:
        """Return the value and stat of each path. Larger values are left out: see `was_left_out`."""
        return await self._read_all(partial(self.first_data, max_value_bytes=max_value_bytes), paths)

    async def _read_all(
        self, read_first: Callable[[Sequence[str]], Awaitable[Sequence[T]]], paths: Sequence[str]
    ) -> list[T]:
        answers: list[T] = []
        while len(answers) < len(paths):
            answers += await read_first(paths[len(answers) : len(answers) + self.size])
        return answers

    async def first_children(
        self, paths: Sequence[str], stats: Mapping[str, ZnodeStat] = NO_STATS
    ) -> Sequence[ChildrenAnswer]:
        """Like `children`. Pass the `stats` that have just been read, by path: they tell the size of the lists."""
        async with self._take_turn(len(paths)):
            return await self._read_first(GetChildren.type, paths, stats=stats)

    async def first_data(self, paths: Sequence[str], max_value_bytes: float = math.inf) -> Sequence[DataAnswer]:
        async with self._take_turn(len(paths)):
            return await self._read_first(GetData.type, paths, max_value_bytes=max_value_bytes)

    async def first_data_and_acls(self, paths: Sequence[str]) -> tuple[Sequence[DataAnswer], Sequence[AclAnswer]]:
        async with self._take_turn(len(paths)):
            acls_and_stats = await self._read_first_acls(paths)
            paths = paths[: len(acls_and_stats)]
            stats = {path: stat for path, (_, stat) in zip(paths, acls_and_stats, strict=True) if stat is not NO_STAT}
            data = await self._read_first(GetData.type, paths, stats=stats)
            return data, [acls for acls, _ in acls_and_stats[: len(data)]]

    @contextlib.asynccontextmanager
    async def _take_turn(self, znode_count: int) -> AsyncIterator[None]:
        async with contextlib.nullcontext() if self._may_run_during_crawl else self._client.crawls.turn:
            if not self._may_run_during_crawl or znode_count > MAX_UNPACED_SIZE:
                await self._client.crawls.pace(znode_count, MAX_ZNODES_PER_S)
            yield

    async def _read_first(
        self,
        opcode: int,
        paths: Sequence[str],
        *,
        stats: Mapping[str, ZnodeStat] = NO_STATS,
        max_value_bytes: float = math.inf,
    ) -> list[Any]:
        container = self._cluster_container
        reads = [pack_read(opcode, container._to_server_path(path).encode()) async for path in in_slices(paths)]
        stat_by_index = {index: stats[path] for index, path in enumerate(paths) if path in stats}
        max_pending = MAX_PIPELINED_REQUESTS * self._count_pending_groups()
        pipeline = ReadPipeline(
            self._client, self._ask, is_crawl=not self._may_run_during_crawl, max_pending=max_pending
        )
        try:
            results = await read_set(
                pipeline, reads, stats=stat_by_index, max_value_bytes=max_value_bytes, max_children=self.max_children
            )
        except UnimplementedError:
            self._client.features.note_unimplemented()
            raise container._unavailable_error("the server doesn't support MultiRead; try again without it") from None

        self.size = suggest_set_size(self.size, results)
        is_long = sum(map(count_bytes, results)) >= MAX_PARSED_ON_LOOP_BYTES
        return await container._parse_reply(partial(_parse_results, results), on_thread=is_long)

    def _count_pending_groups(self) -> int:
        is_distant = MAX_PENDING_GROUPS * GROUP_INTERVAL_S <= self._shortest_wait_s < math.inf
        return MAX_PENDING_GROUPS if is_distant else 1

    async def _read_first_acls(self, paths: Sequence[str]) -> list[tuple[AclAnswer, ZnodeStat]]:
        """Read ACLs until the data of their znodes reaches MAX_SET_BYTES. Each takes its own request."""
        group_count = self._count_pending_groups()
        answers_by_start = {}
        starts = iter(range(0, len(paths), MAX_PIPELINED_REQUESTS))
        send_at = -math.inf
        data_bytes = 0

        async def read_next_groups() -> None:
            nonlocal send_at, data_bytes
            while data_bytes < MAX_SET_BYTES and (start := next(starts, None)) is not None:
                if group_count > 1:
                    send_at = max(send_at + GROUP_INTERVAL_S, time.monotonic())
                    await asyncio.sleep(send_at - time.monotonic())
                answers_by_start[start] = await self._read_acls(paths[start : start + MAX_PIPELINED_REQUESTS])
                data_bytes += sum(stat.dataLength for _, stat in answers_by_start[start])

        await _run_together(*(read_next_groups() for _ in range(group_count)))
        return list(chain.from_iterable(answers_by_start[start] for start in sorted(answers_by_start)))

    async def _read_acls(self, paths: Sequence[str]) -> list[tuple[AclAnswer, ZnodeStat]]:
        server_paths = [self._cluster_container._to_server_path(path) for path in paths]
        return await self._ask(lambda: _await_acls([self._client.get_acls_async(path) for path in server_paths]))

    async def _ask(self, send: Callable[[], Awaitable[T]]) -> T:
        """Send requests, and wait for their replies."""
        if not self._cluster_container.is_connected():
            raise self._cluster_container._unavailable_error()  # kazoo would wait for the next connection
        sent_at = time.monotonic()
        reply = await self._cluster_container._await_reply(send(), patient=self._is_patient)
        self._shortest_wait_s = min(self._shortest_wait_s, time.monotonic() - sent_at)
        self._is_patient = True
        return reply


def _parse_results(results: Sequence[RawResult]) -> list[Any]:
    return [parse_result(result) if isinstance(result, bytes) else result for result in results]


def was_left_out(value: bytes | None, stat: ZnodeStat) -> bool:
    """Return whether a znode has a value that wasn't read, because it exceeds `max_value_bytes`."""
    return value is None and stat.dataLength > 0


async def _run_together[T](*reads: Awaitable[T]) -> list[T]:
    """Like `asyncio.gather`, but an error cancels the other reads."""
    tasks = [asyncio.ensure_future(read) for read in reads]
    try:
        return await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()


async def _await_acls(requests: Sequence[LoopResult]) -> list[tuple[AclAnswer, ZnodeStat]]:
    results: list[tuple[AclAnswer, ZnodeStat]] = []
    for request in requests:
        try:
            results.append(await request)
        except SINGLE_ZNODE_ERRORS as error:
            results.append((error, NO_STAT))
    return results


@dataclass(frozen=True, slots=True)
class StatsOfPaths:
    """The stats of some znodes, any `values` that were read with them, and the paths whose ACLs `refused` zkdash."""

    stats: Mapping[str, ZnodeStat] = field(default_factory=dict)
    values: Mapping[str, bytes | None] = field(default_factory=dict)
    refused: frozenset[str] = frozenset()


async def read_stats(container: ClusterContainer, paths: Sequence[str]) -> StatsOfPaths:
    """Return the stats of all readable znodes among these paths.

    The smallest values come with them. Nothing is read from servers before 3.6. Raises ClusterUnavailable and
    InvalidPath.
    """
    client = container.ZooKeeper.Client
    if not paths or not (await client.features.get()).multi_read:
        return StatsOfPaths()

    reads = BulkReads(container, beside_crawls=True)
    # Small values are always read, because their masked size can't be derived from their stat.
    equal_share_bytes = max(SMALL_VALUE_BYTES, MAX_STATS_REPLY_BYTES / len(paths))
    answers = dict(zip(paths, await reads.data(paths, equal_share_bytes), strict=True))
    further_paths = _choose_further_values(answers)
    answers |= zip(further_paths, await reads.data(further_paths), strict=True)

    found = {path: answer for path, answer in answers.items() if isinstance(answer, tuple)}
    return StatsOfPaths(
        stats={path: stat for path, (_, stat) in found.items()},
        values={path: value for path, (value, stat) in found.items() if not was_left_out(value, stat)},
        refused=frozenset(path for path, answer in answers.items() if isinstance(answer, NoAuthError)),
    )


def _choose_further_values(answers: Mapping[str, DataAnswer]) -> list[str]:
    """Return the paths of those values that were left out, but belong to the first znodes or are small enough."""
    found = {path: answer for path, answer in answers.items() if isinstance(answer, tuple)}
    wanted_paths = set(islice(answers, ALWAYS_PREVIEWED))
    total_bytes = 0
    for size, path in sorted((stat.dataLength, path) for path, (_, stat) in found.items() if path not in wanted_paths):
        total_bytes += size
        if total_bytes <= MAX_STATS_REPLY_BYTES:
            wanted_paths.add(path)
    return [path for path, answer in found.items() if path in wanted_paths and was_left_out(*answer)]
