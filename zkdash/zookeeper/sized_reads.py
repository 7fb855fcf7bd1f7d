"""The only way to read many values or lists of children, without asking a server for a huge reply.

A server builds each reply in its heap, whatever its size. A stat tells a znode's size, but costs the server as much as
twenty values in a MultiRead. So a large *set* of reads is sent in random order: then the znodes that have been read are
a fair sample of the rest, whatever the tree's shape. They say nothing about another set.

A *batch* is the part of a set that is on its way at once. It's divided into several requests.
"""

from __future__ import annotations

import math
import random
from array import array
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice, takewhile
from types import MappingProxyType

from kazoo.protocol.serialization import GetChildren, GetData
from kazoo.protocol.states import ZnodeStat

from zkdash.zookeeper import HugeList
from zkdash.zookeeper.protocol import (
    CHILD_COUNT,
    MULTI_HEADER,
    NO_CHILDREN,
    RESULT_HEADER,
    STAT,
    get_opcode,
    pack_operation_header,
    pack_result_without_value,
)
from zkdash.zookeeper.read_pipeline import RawResult, ReadPipeline

MAX_SET_SIZE = 8192
MAX_SET_GROWTH = 4
MAX_SET_BYTES = 4 * 1024 * 1024
"""For zkdash's own memory: a set ends with the result that reaches this size."""
TARGET_BATCH_BYTES = 512 * 1024
"""A click on the same session waits behind this much. A value or list that is known to be larger is read alone."""
REQUESTS_PER_BATCH = 4
"""They share a round trip, but the server builds one reply at a time, which takes up to three times its size."""
MAX_REQUEST_BYTES = 128 * 1024
"""Servers hang up if a request exceeds their jute.maxbuffer (1 MiB by default)."""
MAX_READS_PER_REQUEST = 512
MAX_SMALL_SET_SIZE = 256
"""Up to this many znodes, all their stats take fewer round trips than sampling."""
SAMPLE_SIZE = 64
GROWTH = 0.5
"""A batch's size, as a share of the znodes seen. The chance that k of its znodes are larger than all of those is at
most 3 ** -k, and 9 ** -k for one of its requests.
"""
CAUTION = 4
"""How many more times the largest result counts in the mean size."""
MIN_BATCH_SIZE = 32
"""If fewer znodes fit into a batch, their stats are worth their price."""
RESULT_BYTES = RESULT_HEADER.size + STAT.size
"""The size of a result without its value."""
MIN_NAME_BYTES = 128
"""A stat has the number of children, but not the length of their names. So that needs a sample of its own."""
MIN_LISTS_PER_BATCH = 8
SMALL_VALUE_BYTES = 1024
"""Such values cost a server much less than the request for their stat."""
NO_STATS: Mapping[int, ZnodeStat] = MappingProxyType({})


async def read_set(
    pipeline: ReadPipeline,
    reads: Sequence[bytes],
    *,
    stats: Mapping[int, ZnodeStat] = NO_STATS,
    max_value_bytes: float = math.inf,
    max_children: float = math.inf,
) -> list[RawResult]:
    """Return the results of the first reads, in order: at least one, and all unless they are too large together.

    `stats` are those that have just been read, by the index of their read. Values above `max_value_bytes` are left out.
    The result for a list of more than `max_children` is a HugeList.
    """
    reader = _SetReader(pipeline, reads, max_value_bytes=max_value_bytes, max_children=max_children)
    for index, stat in stats.items():
        reader.note_stat(index, stat)
    if max_children < math.inf:
        await reader.count_children()
    await reader.read_in_random_order()
    return await reader.read_rest_in_order()


def suggest_set_size(last_size: int, last_results: Sequence[RawResult]) -> int:
    """Return how many reads to pass to `read_set` next, which is safe with any number.

    Those that don't fit are prepared in vain, and each new sample is another chance to miss a tree's large values.
    """
    fitting_count = len(last_results) * MAX_SET_BYTES // 2 // sum(map(count_bytes, last_results))
    grown_size = max(MAX_SMALL_SET_SIZE, MAX_SET_GROWTH * last_size)
    return max(1, min(MAX_SET_SIZE, fitting_count, grown_size))


def choose_batch_size(seen_count: int, seen_bytes: int, largest_bytes: int) -> int:
    """Return how many znodes of a shuffled set to read next without their stats; 0 if the rest needs them."""
    size = int(seen_count * min(GROWTH, TARGET_BATCH_BYTES / (seen_bytes + CAUTION * largest_bytes)))
    return size if size >= MIN_BATCH_SIZE else 0


def choose_request_size(batch_size: int) -> int:
    return min(MAX_READS_PER_REQUEST, batch_size // REQUESTS_PER_BATCH)


class _SetReader:
    """Reads one set. It refers to reads by their index."""

    def __init__(
        self, pipeline: ReadPipeline, reads: Sequence[bytes], *, max_value_bytes: float, max_children: float
    ) -> None:
        self._pipeline = pipeline
        self._reads = reads
        self._stats: dict[int, ZnodeStat] = {}
        self._max_value_bytes = max_value_bytes
        self._max_children = max_children
        self._results: list[RawResult | None] = [None] * len(reads)
        self._received_bytes = 0
        self._largest_bytes = 0
        self._name_bytes = MIN_NAME_BYTES
        self._maybe_unreadable: set[int] = set()
        """Their values can't be left out, because only the read shows whether zkdash may have them."""

    def note_stat(self, index: int, stat: ZnodeStat) -> None:
        self._stats[index] = stat
        if stat.numChildren > self._max_children and self._has_names(index):
            self._results[index] = HugeList(stat.numChildren)

    async def count_children(self) -> None:
        """Get the stat of each znode that is to be listed, because a sample would miss a single huge list.

        Stats are cheapest together with small values. Those also settle the result for a leaf or an unreadable znode.
        """
        indexes = [index for index in self._find_without_stat(0) if get_opcode(self._reads[index]) == GetChildren.type]
        if len(indexes) <= MAX_SMALL_SET_SIZE:
            return  # a small set is read by its stats anyway

        header = pack_operation_header(GetData.type)
        value_reads = [header + self._reads[index][MULTI_HEADER.size :] for index in indexes]
        values = await read_set(self._pipeline, value_reads, max_value_bytes=SMALL_VALUE_BYTES)
        if len(values) < len(indexes):
            del self._results[indexes[len(values)] :]

        for index, value in zip(indexes, values, strict=False):
            if not isinstance(value, bytes) or get_opcode(value) != GetData.type:
                self._results[index] = value  # listing needs the same permission, and would fail in the same way
            elif CHILD_COUNT.unpack_from(value, -CHILD_COUNT.size) == (0,):
                self._results[index] = NO_CHILDREN
            else:
                self.note_stat(index, ZnodeStat._make(STAT.unpack_from(value, -STAT.size)))

    async def read_in_random_order(self) -> None:
        """Read a large set in growing batches, for as long as its znodes are small."""
        indexes = array("I", self._find_without_stat(0))
        while len(indexes) > MAX_SMALL_SET_SIZE:
            random.shuffle(indexes)
            sample = indexes[:SAMPLE_SIZE]
            await self._fetch_stats(sample)
            if self._are_small(sample):
                await self._read_lists([index for index in sample if self._has_names(index)])
            if not self._are_small(sample):  # their names may have been longer than expected
                return

            sample_sizes = [self._estimate_bytes(index) for index in sample]
            fitting_count = SAMPLE_SIZE * MAX_SET_BYTES // sum(sample_sizes)
            if len(indexes) <= fitting_count:
                await self._read_growing_batches(indexes, sample_sizes)
                return
            indexes = array("I", sorted(indexes)[: fitting_count // 2])  # another set, which needs its own sample
            del self._results[indexes[-1] + 1 :]

    def _are_small(self, sample: Sequence[int]) -> bool:
        sizes = [self._estimate_bytes(index) for index in sample]
        has_room = (1 + GROWTH) * sum(sizes) <= TARGET_BATCH_BYTES  # the first batch includes the sample
        return has_room and self._choose_batch_size(len(sizes), sum(sizes), max(sizes)) > 0

    async def _read_growing_batches(self, shuffled: Sequence[int], sample_sizes: list[int]) -> None:
        read_count = 0
        seen_count = len(sample_sizes)
        seen_bytes = sum(sample_sizes)
        largest_bytes = max(sample_sizes)
        while read_count < len(shuffled) and self._received_bytes < MAX_SET_BYTES:
            batch_size = self._choose_batch_size(seen_count, seen_bytes, largest_bytes)
            if not batch_size:
                return
            batch = shuffled[read_count : seen_count + batch_size]
            unread = (index for index in batch if self._results[index] is None)
            await self._read_batch(dict.fromkeys(unread, seen_bytes // seen_count), choose_request_size(batch_size))

            read_count += len(batch)
            seen_count = read_count
            seen_bytes = self._received_bytes
            largest_bytes = self._largest_bytes

    def _choose_batch_size(self, seen_count: int, seen_bytes: int, largest_bytes: int) -> int:
        has_seen_unwanted_value = largest_bytes - RESULT_BYTES > self._max_value_bytes
        return 0 if has_seen_unwanted_value else choose_batch_size(seen_count, seen_bytes, largest_bytes)

    async def read_rest_in_order(self) -> list[RawResult]:
        """Read what is missing after its stats, and return the first results, up to MAX_SET_BYTES."""
        results = [result for result in self._results if result is not None]
        if len(results) == len(self._results) and self._received_bytes < MAX_SET_BYTES:
            return results

        results = []
        total_bytes = 0
        while len(results) < len(self._results) and total_bytes < MAX_SET_BYTES:
            result = self._results[len(results)]
            if result is None:
                await self._read_batch_from(len(results))
            else:
                results.append(result)
                total_bytes += count_bytes(result)
        return results

    async def _read_batch_from(self, start: int) -> None:
        if start not in self._stats:
            await self._fetch_stats(list(islice(self._find_without_stat(start), MAX_SMALL_SET_SIZE)))
            return  # its stat may have settled its result

        with_stats = takewhile(self._stats.__contains__, self._find_unread(start))
        if self._has_names(start):
            await self._read_lists(list(self._take_fitting(filter(self._has_names, with_stats), MAX_SET_BYTES)))
        elif self._needs_only_stat(start):
            self._results[start] = pack_result_without_value(STAT.pack(*self._stats[start]))
        else:
            batch = self._take_fitting(filter(self._has_known_size_and_is_needed, with_stats), TARGET_BATCH_BYTES)
            await self._read_batch(batch, MAX_READS_PER_REQUEST)

    async def _read_lists(self, indexes: list[int]) -> None:
        """Read lists with known stats in random order, at first each in its own request, up to MAX_SET_BYTES."""
        random.shuffle(indexes)
        max_received_bytes = self._received_bytes + MAX_SET_BYTES
        seen_count = 0
        while seen_count < len(indexes) and self._received_bytes < max_received_bytes:
            batch_size = max(MIN_LISTS_PER_BATCH, int(seen_count * GROWTH))
            batch = self._take_fitting(indexes[seen_count : seen_count + batch_size], TARGET_BATCH_BYTES)
            await self._read_batch(batch, max(1, choose_request_size(int(seen_count * GROWTH))))
            seen_count += len(batch)

    def _take_fitting(self, indexes: Iterable[int], max_bytes: int) -> dict[int, int]:
        """Return the expected size of the first reads that fit into `max_bytes`, but at least of one."""
        size_by_index: dict[int, int] = {}
        for index in indexes:
            size = self._estimate_bytes(index)
            max_bytes -= size
            if size_by_index and max_bytes < 0:
                break
            size_by_index[index] = size
        return size_by_index

    def _find_unread(self, start: int) -> Iterator[int]:
        return (index for index in range(start, len(self._results)) if self._results[index] is None)

    def _find_without_stat(self, start: int) -> Iterator[int]:
        return (index for index in self._find_unread(start) if index not in self._stats)

    def _has_names(self, index: int) -> bool:
        return bool(self._stats[index].numChildren > 0 and get_opcode(self._reads[index]) == GetChildren.type)

    def _has_known_size_and_is_needed(self, index: int) -> bool:
        return not self._has_names(index) and not self._needs_only_stat(index)

    def _needs_only_stat(self, index: int) -> bool:
        return self._is_unwanted(index, self._stats[index].dataLength) and index not in self._maybe_unreadable

    def _is_unwanted(self, index: int, value_bytes: int) -> bool:
        return value_bytes > self._max_value_bytes and get_opcode(self._reads[index]) == GetData.type

    async def _fetch_stats(self, indexes: Sequence[int]) -> None:
        may_replace_reads = self._max_value_bytes < math.inf  # then they must be refused as the reads would be
        reads = [self._reads[index] for index in indexes]
        answers = await self._pipeline.fetch_stats(reads, checks_acl=may_replace_reads)
        for index, (stat, is_readable) in zip(indexes, answers, strict=True):
            self.note_stat(index, stat)
            if may_replace_reads and not is_readable:
                self._maybe_unreadable.add(index)

    def _estimate_bytes(self, index: int) -> int:
        stat = self._stats[index]
        is_value = get_opcode(self._reads[index]) == GetData.type
        content_bytes: int = stat.dataLength if is_value else stat.numChildren * self._name_bytes
        return RESULT_BYTES + max(0, content_bytes)

    async def _read_batch(self, size_by_index: Mapping[int, int], max_reads_per_request: int) -> None:
        groups = list(self._split_into_requests(size_by_index, max_reads_per_request))
        results = await self._pipeline.fetch_results(groups, sum(size_by_index.values()))

        for index, result in zip(size_by_index, results, strict=True):
            self._results[index] = result
            size = count_bytes(result)
            self._received_bytes += size
            if size > self._largest_bytes:
                self._largest_bytes = size
            if size > MIN_NAME_BYTES and isinstance(result, bytes):
                self._inspect(index, result)

    def _inspect(self, index: int, result: bytes) -> None:
        """Drop a value that wasn't wanted, and expect longer names if a list had them."""
        opcode, _, _, length = RESULT_HEADER.unpack_from(result)
        if opcode == GetChildren.type:
            self._name_bytes = max(self._name_bytes, len(result) // length)
        elif self._is_unwanted(index, length):
            self._results[index] = pack_result_without_value(result[-STAT.size :])

    def _split_into_requests(self, size_by_index: Mapping[int, int], max_reads: int) -> Iterator[list[bytes]]:
        max_reply_bytes = TARGET_BATCH_BYTES // REQUESTS_PER_BATCH
        group: list[bytes] = []
        request_bytes = reply_bytes = 0
        for index, size in size_by_index.items():
            read = self._reads[index]
            request_bytes += len(read)
            reply_bytes += size
            is_full = len(group) == max_reads or request_bytes > MAX_REQUEST_BYTES or reply_bytes > max_reply_bytes
            if group and is_full:
                yield group
                group = []
                request_bytes = len(read)
                reply_bytes = size
            group.append(read)
        yield group


def count_bytes(result: RawResult) -> int:
    if isinstance(result, bytes):
        return len(result)
    return RESULT_BYTES if isinstance(result, HugeList) else result.length
