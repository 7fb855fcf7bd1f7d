"""Keep the servers' history small: roll up samples, delete old data, and enforce the size limit."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import batched

from zkdash.common.priority import give_way, in_thread_slices
from zkdash.common.spans import HOUR_MS, MINUTE_MS
from zkdash.config.store import SamplesConfig
from zkdash.ensemble.samples import CHARTED_METRICS, MAX_GAP_MS
from zkdash.history import lines
from zkdash.history.measures import COMBINED_MEASURES, MAX_ROUND_MS, Rounds, add_rounds_to_block, list_stored_metrics
from zkdash.history.rollups import (
    MINUTES,
    QUARTER_MS,
    QUARTERS,
    SAMPLES_STEP_S,
    SUMMARIES,
    Resolution,
    add_samples_to_block,
    get_column_name,
    merge_blocks,
    round_down,
    round_up,
)
from zkdash.history.tracks import SUMMARISED_MEASURES, pack_summary
from zkdash.store import BATCH, Store, renames, server_history
from zkdash.store.schema import Connection
from zkdash.store.server_history import WHOLE_CLUSTER, Extent

WRITE_DELAY_MS = 20_000
"""How long after the end of a quarter of an hour its last samples may still be written."""
_SERVERS_PER_DELETION = 10
_SHRINK_TO_FRACTION = 0.95
_SAMPLE_ROW_BYTES = 200
"""The estimated size of a sample's row, including its share of half-empty pages."""
_BLOCK_ROW_BYTES = 160
"""The estimated size of a block's row without its data."""
_CHARTED_COLUMNS = tuple(get_column_name(metric) for metric in CHARTED_METRICS)
_COMBINED_METRICS = list_stored_metrics(COMBINED_MEASURES)
_SUMMARY_DELAY_MS = 6 * HOUR_MS
"""A summary is only written once, so it waits for samples that were queued while the store failed."""
_SUMMARIES_PER_TRANSACTION = 8
_Blocks = dict[tuple[Resolution, int], bytes | None]
"""The blocks of a server or a cluster, by resolution and start."""


@dataclass(frozen=True, slots=True)
class HistorySize:
    """The size of the history and its limit in bytes, and the times (UTC ms) of the oldest data."""

    bytes: int = 0
    limit: int = 0
    oldest: dict[int, int] = field(default_factory=dict)
    """{step in seconds, 0 for samples: start of the oldest data}."""


class Upkeep:
    """Works in small transactions. All methods may raise StoreUnavailable, and can then be called again."""

    def __init__(self, store: Store, config: SamplesConfig, now: Callable[[], int]) -> None:
        self.size = HistorySize(limit=config.max_bytes)
        self.rolled_up_until: dict[int, int] = {}
        """The time (UTC ms) up to which each server's samples, or a whole cluster's, are rolled up, by its id."""

        self._store = store
        self._config = config
        self._now = now
        self._bytes_by_step: dict[int, int] = {}
        self._lock = asyncio.Lock()

    async def measure(self) -> None:
        """Find out how large the history is, and how far it's rolled up, without changing it."""
        async with self._store.connect() as connection:
            extents = await server_history.find_extents(connection, MINUTES.step_s)

        for extent in extents:
            if extent.last_block_at is not None:  # the last block may be incomplete, so use samples instead
                known_until = self.rolled_up_until.get(extent.server_id, 0)
                self.rolled_up_until[extent.server_id] = max(known_until, extent.last_block_at)
        await self._update_size()

    async def run(self) -> None:
        """Run all maintenance steps that are due."""
        async with self._lock:
            await self._roll_up_new_samples()
            await self._delete_expired_data()
            await self._enforce_size_limit()
            await self._update_summaries()

    async def move_servers(self, former_name: str, name: str) -> None:
        """Add the servers of a cluster's former name, with all their data, to those of its new one."""
        async with self._lock:
            # The summaries are computed again, from the blocks of both names.
            await self._store.write(server_history.delete_blocks_of_clusters, [former_name, name], SUMMARIES.step_s)
            for server in await self._store.read(server_history.find_servers_of_clusters, [former_name]):
                await give_way()
                await self._store.write(renames.move_server, server, name, merge_blocks)

    async def _roll_up_new_samples(self) -> None:
        complete_until = round_down(self._now() - WRITE_DELAY_MS, QUARTER_MS)
        extents = await self._store.read(server_history.find_extents, MINUTES.step_s)
        sampled = _group_by_cluster(extent for extent in extents if extent.first_sample_at is not None)
        own_ids = await self._find_or_create_own_ids(sampled)
        last_block_times = {extent.server_id: extent.last_block_at for extent in extents}

        def list_due_hours(owner_id: int, servers: Sequence[Extent]) -> Iterator[tuple[int, int]]:
            """Yield the start of each hour, and the time until which it's complete."""
            first_at = min(server.first_sample_at or 0 for server in servers)
            last_at = max(server.last_sample_at or 0 for server in servers)
            first_hour = max(last_block_times.get(owner_id) or 0, round_down(first_at, HOUR_MS))
            for hour in range(first_hour, min(complete_until, last_at + 1), HOUR_MS):
                until = min(hour + HOUR_MS, complete_until)
                if max(self.rolled_up_until.get(owner_id, 0), first_at) < until:
                    yield hour, until

        for cluster, servers in sampled.items():
            for server in servers:
                for hour, until in list_due_hours(server.server_id, [server]):
                    await self._roll_up_server(server.server_id, hour, until)
            # The cluster comes last, because its lines rely on the servers' blocks as far as it's rolled up.
            for hour, until in list_due_hours(own_ids[cluster], servers):
                await self._roll_up_cluster(own_ids[cluster], [server.server_id for server in servers], hour, until)

    async def _find_or_create_own_ids(self, clusters: Iterable[str]) -> dict[str, int]:
        keys = [(cluster, WHOLE_CLUSTER) for cluster in clusters]
        ids = await self._store.write(server_history.find_or_create_server_ids, keys) if keys else {}
        return {cluster: ids[cluster, name] for cluster, name in keys}

    async def _roll_up_server(self, server_id: int, hour: int, until: int) -> None:
        await give_way()
        async with self._store.connect() as connection:
            samples = await server_history.read_samples(
                connection, [server_id], _CHARTED_COLUMNS, hour - MAX_GAP_MS, until
            )
            blocks = await _find_blocks_of_hour(connection, server_id, hour)

        for (resolution, at), data in blocks.items():
            blocks[resolution, at] = await asyncio.to_thread(
                add_samples_to_block, data, resolution, block_at=at, rows=samples, since=hour, until=until
            )
        await self._store.write(_put_blocks, server_id, blocks)
        self.rolled_up_until[server_id] = until

    async def _roll_up_cluster(self, own_id: int, server_ids: Sequence[int], hour: int, until: int) -> None:
        await give_way()
        async with self._store.connect() as connection:
            samples = await server_history.read_samples(
                connection, server_ids, _COMBINED_METRICS, hour - MAX_GAP_MS, until + MAX_ROUND_MS
            )
            blocks = await _find_blocks_of_hour(connection, own_id, hour)

        def add_rounds() -> _Blocks:
            rounds = Rounds(samples, _COMBINED_METRICS)
            return {
                key: add_rounds_to_block(data, *key, rounds, since=hour, until=until) for key, data in blocks.items()
            }

        if samples:
            await self._store.write(_put_blocks, own_id, await asyncio.to_thread(add_rounds))
        self.rolled_up_until[own_id] = until

    async def _update_summaries(self) -> None:
        """Give each cluster the summaries for the time that its quarters cover, and no others."""
        oldest_at = self.size.oldest.get(QUARTERS.step_s, self._now())
        await self._delete_blocks(SUMMARIES.step_s, before=oldest_at)

        quarters = await self._store.read(server_history.find_extents, QUARTERS.step_s)
        summaries = await self._store.read(server_history.find_extents, SUMMARIES.step_s)
        last_times = {extent.cluster: extent.last_block_at for extent in summaries if extent.last_block_at is not None}
        complete_until = round_down(self._now() - _SUMMARY_DELAY_MS, SUMMARIES.span_ms)

        for cluster, extents in _group_by_cluster(each for each in quarters if each.last_block_at is not None).items():
            since = round_up(min(each.first_block_at or 0 for each in extents), SUMMARIES.span_ms)
            if cluster in last_times:
                since = last_times[cluster] + SUMMARIES.span_ms
            until = min(complete_until, max(each.last_block_at or 0 for each in extents) + 1)
            for times in batched(range(since, until, SUMMARIES.span_ms), _SUMMARIES_PER_TRANSACTION, strict=False):
                await self._summarise(cluster, [each.server_id for each in extents], times)

    async def _summarise(self, cluster: str, ids: Sequence[int], block_times: Sequence[int]) -> None:
        """Write a cluster's summaries that begin at these times, from the quarters that belong to `ids`."""
        await give_way()
        own_id = (await self._find_or_create_own_ids([cluster]))[cluster]
        piece = lines.Piece(QUARTERS, block_times[0], block_times[-1] + SUMMARIES.span_ms)
        rows = lines.ClusterRows([each for each in ids if each != own_id], own_id, [piece])
        await self._store.read(lines.read_rows, SUMMARISED_MEASURES, [rows])

        def pack() -> _Blocks:
            tracks = lines.build_tracks_of_blocks(SUMMARISED_MEASURES, rows, piece)
            return {(SUMMARIES, at): pack_summary(tracks, at) for at in in_thread_slices(block_times)}

        await self._store.write(_put_blocks, own_id, await asyncio.to_thread(pack))

    async def _delete_expired_data(self) -> None:
        now = self._now()
        await self._delete_samples(before=now - round(self._config.keep_samples_s * 1000))

        for resolution, keep_s in ((MINUTES, self._config.keep_minutes_s), (QUARTERS, self._config.keep_quarters_s)):
            await self._delete_blocks(resolution.step_s, before=now - round(keep_s * 1000) - resolution.span_ms)

        await self._store.write(server_history.delete_servers_without_data)

    async def _delete_samples(self, *, before: int) -> int:
        """Delete whole hours of samples that have been rolled up. Return the number of deleted samples."""
        servers_by_cutoff: dict[int, list[int]] = {}
        for extent in await self._store.read(server_history.find_extents, MINUTES.step_s):
            cutoff = _find_safe_cutoff(extent, before)
            if extent.first_sample_at is not None and extent.first_sample_at < cutoff:
                servers_by_cutoff.setdefault(cutoff, []).append(extent.server_id)

        deleted = 0
        for cutoff, server_ids in servers_by_cutoff.items():
            for start in range(0, len(server_ids), _SERVERS_PER_DELETION):
                batch_ids = server_ids[start : start + _SERVERS_PER_DELETION]
                await give_way()
                deleted += await self._store.write(server_history.prune_samples, batch_ids, cutoff)
        return deleted

    async def _delete_blocks(self, step_s: int, *, before: int) -> None:
        deleted = BATCH
        while deleted == BATCH:
            deleted = await self._delete_some_blocks(step_s, before=before)

    async def _delete_some_blocks(self, step_s: int, *, before: int) -> int:
        await give_way()
        return await self._store.write(server_history.prune_blocks, step_s, before, BATCH)

    async def _enforce_size_limit(self) -> None:
        await self._update_size()
        if self.size.bytes <= self._config.max_bytes:
            return

        while self.size.bytes > self._config.max_bytes * _SHRINK_TO_FRACTION:
            deleted = await self._delete_oldest_tenth()
            if not deleted:
                return
            await self._update_size()

    async def _delete_oldest_tenth(self) -> int:
        """Delete the oldest data of the resolution that uses the most space. Return the number of rows or blocks."""
        now = self._now()
        largest_first = sorted(self.size.oldest, key=lambda step_s: self._bytes_by_step.get(step_s, 0), reverse=True)

        for step_s in largest_first:
            oldest_at = self.size.oldest[step_s]
            tenth_ms = (now - oldest_at) // 10
            if step_s == SAMPLES_STEP_S:  # one more hour, because only whole hours are deleted
                deleted = await self._delete_samples(before=oldest_at + max(HOUR_MS, tenth_ms) + HOUR_MS)
            else:
                deleted = await self._delete_some_blocks(step_s, before=oldest_at + max(MINUTE_MS, tenth_ms))
            if deleted:
                return deleted
        return 0

    async def _update_size(self) -> None:
        async with self._store.connect() as connection:
            sample_count, legacy_bytes = await server_history.count_samples_and_legacy_bytes(connection)
            block_totals = await server_history.sum_up_blocks(connection)
            oldest_sample_at = await server_history.find_oldest_sample_time(connection)

        bytes_by_step = {SAMPLES_STEP_S: sample_count * _SAMPLE_ROW_BYTES + legacy_bytes}
        oldest_by_step = {}
        for step_s, total in block_totals.items():
            data_bytes = total.data_bytes * 4 // 3  # a third more, for half-empty pages
            bytes_by_step[step_s] = data_bytes + total.blocks * _BLOCK_ROW_BYTES
            oldest_by_step[step_s] = total.oldest_at
        if oldest_sample_at is not None:
            oldest_by_step[SAMPLES_STEP_S] = oldest_sample_at

        self._bytes_by_step = bytes_by_step
        self.size = HistorySize(bytes=sum(bytes_by_step.values()), limit=self._config.max_bytes, oldest=oldest_by_step)


def _group_by_cluster(extents: Iterable[Extent]) -> Mapping[str, Sequence[Extent]]:
    groups = defaultdict(list)
    for extent in extents:
        groups[extent.cluster].append(extent)
    return groups


async def _find_blocks_of_hour(connection: Connection, owner_id: int, hour: int) -> _Blocks:
    """Return an hour's block of minutes, and its day's block of quarters."""
    blocks: _Blocks = {}
    for resolution in (MINUTES, QUARTERS):
        at = round_down(hour, resolution.span_ms)
        stored = await server_history.find_blocks(connection, [owner_id], resolution.step_s, since=at, until=at + 1)
        blocks[resolution, at] = stored[0].data if stored else None
    return blocks


async def _put_blocks(connection: Connection, owner_id: int, blocks: _Blocks) -> None:
    for (resolution, at), data in blocks.items():
        if data is not None:
            await server_history.put_block(connection, owner_id, step_s=resolution.step_s, at=at, data=data)


def _find_safe_cutoff(extent: Extent, before: int) -> int:
    """Return up to when a server's samples can be deleted. Its last block will be created again from its samples."""
    if extent.last_sample_at is not None and extent.last_sample_at < before - HOUR_MS:
        return before  # there are no new samples, so the last block is complete

    cutoff = round_down(before, HOUR_MS)
    return cutoff if extent.last_block_at is None else min(cutoff, extent.last_block_at)
