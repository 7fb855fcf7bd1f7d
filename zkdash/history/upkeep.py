"""Keep the servers' history small: roll up samples, delete old data, and enforce the size limit."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from zkdash.common.priority import give_way
from zkdash.common.spans import HOUR_MS, MINUTE_MS
from zkdash.config.store import SamplesConfig
from zkdash.ensemble.samples import CHARTED_METRICS, MAX_GAP_MS
from zkdash.history.rollups import (
    MINUTES,
    QUARTER_MS,
    QUARTERS,
    SAMPLES_STEP_S,
    Resolution,
    add_samples_to_block,
    get_column_name,
    merge_blocks,
)
from zkdash.store import BATCH, Store, renames, server_history

WRITE_DELAY_MS = 20_000
"""How long after the end of a quarter of an hour its last samples may still be written."""
_SERVERS_PER_DELETION = 10
_SHRINK_TO_FRACTION = 0.95
_SAMPLE_ROW_BYTES = 200
"""The estimated size of a sample's row, including its share of half-empty pages."""
_BLOCK_ROW_BYTES = 160
"""The estimated size of a block's row without its data."""
_CHARTED_COLUMNS = tuple(get_column_name(metric) for metric in CHARTED_METRICS)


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
        """The time (UTC ms) up to which each server's samples are rolled up, by its id."""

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

    async def move_servers(self, former_name: str, name: str) -> None:
        """Add the servers of a cluster's former name, with all their data, to those of its new one."""
        async with self._lock:
            for server in await self._store.read(server_history.find_servers, former_name):
                await give_way()
                await self._store.write(renames.move_server, server, name, merge_blocks)

    async def _roll_up_new_samples(self) -> None:
        complete_until = _round_down(self._now() - WRITE_DELAY_MS, QUARTER_MS)
        for extent in await self._store.read(server_history.find_extents, MINUTES.step_s):
            if extent.first_sample_at is None or extent.last_sample_at is None:
                continue
            if extent.first_sample_at >= complete_until:
                continue

            first_hour = max(extent.last_block_at or 0, _round_down(extent.first_sample_at, HOUR_MS))
            for hour in range(first_hour, min(complete_until, extent.last_sample_at + 1), HOUR_MS):
                until = min(hour + HOUR_MS, complete_until)
                if self.rolled_up_until.get(extent.server_id, 0) < until:
                    await self._roll_up_hour(extent.server_id, hour, until)

    async def _roll_up_hour(self, server_id: int, hour: int, until: int) -> None:
        """Merge the samples of one hour into its block of minutes, and into its day's block of quarters."""
        await give_way()
        block_starts = {resolution: _round_down(hour, resolution.span_ms) for resolution in (MINUTES, QUARTERS)}

        blocks: dict[Resolution, bytes | None] = {}
        async with self._store.connect() as connection:
            samples = await server_history.read_samples(
                connection, [server_id], _CHARTED_COLUMNS, hour - MAX_GAP_MS, until
            )
            for resolution, at in block_starts.items():
                stored = await server_history.find_blocks(
                    connection, [server_id], resolution.step_s, since=at, until=at + 1
                )
                blocks[resolution] = stored[0].data if stored else None

        for resolution, at in block_starts.items():
            blocks[resolution] = await asyncio.to_thread(
                add_samples_to_block, blocks[resolution], resolution, block_at=at, rows=samples, since=hour, until=until
            )

        async with self._store.begin() as connection:
            for resolution, data in blocks.items():
                if data is not None:
                    at = block_starts[resolution]
                    await server_history.put_block(connection, server_id, step_s=resolution.step_s, at=at, data=data)
        self.rolled_up_until[server_id] = until

    async def _delete_expired_data(self) -> None:
        now = self._now()
        await self._delete_samples(before=now - round(self._config.keep_samples_s * 1000))

        for resolution, keep_s in ((MINUTES, self._config.keep_minutes_s), (QUARTERS, self._config.keep_quarters_s)):
            before = now - round(keep_s * 1000) - resolution.span_ms
            deleted = BATCH
            while deleted == BATCH:
                deleted = await self._delete_some_blocks(resolution.step_s, before=before)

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


def _find_safe_cutoff(extent: server_history.Extent, before: int) -> int:
    """Return up to when a server's samples can be deleted. Its last block will be created again from its samples."""
    if extent.last_sample_at is not None and extent.last_sample_at < before - HOUR_MS:
        return before  # there are no new samples, so the last block is complete

    cutoff = _round_down(before, HOUR_MS)
    return cutoff if extent.last_block_at is None else min(cutoff, extent.last_block_at)


def _round_down(at: int, step_ms: int) -> int:
    return at // step_ms * step_ms
