"""The history of servers: store samples, return them as series for charts, and enforce the size limit."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from zkdash.common.bus import HOUSEKEEPING, Bus
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.common.services import Service
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.common.tasks import GRACE_S, Later, Wakeup, cancel, later
from zkdash.ensemble.samples import CHARTED, MAX_GAP_MS
from zkdash.ensemble.topics import SERVERS_SAMPLED
from zkdash.history import rollups
from zkdash.history.rollups import LEVELS, MINUTES, QUARTER_MS, QUARTERS, add_hour
from zkdash.history.rows import key_of, row_of
from zkdash.store import BATCH, Store, server_history
from zkdash.store.errors import StoreUnavailable
from zkdash.store.topics import HISTORY_TROUBLE
from zkdash.store.workers import BatchWriter

if TYPE_CHECKING:
    from zkdash.config.store import SamplesConfig
    from zkdash.ensemble.samples import Sample

L = get_logger("zkdash.ensemble.history")  # its name in released versions
GATHER_S = 5.0
MAX_WAITING = 20_000
"""How many samples are queued if the store fails. Beyond that, the oldest are dropped."""
_MIB = 1 << 20
_STOP_DEADLINE_S = 2.0
_LATER_S = 20.0  # when zkdash starts, loading pages has priority
_MAX_POINTS = 2000


class HistoryService(Service):
    """Stores the samples of SERVERS_SAMPLED, and returns them as series.

    If the store fails or its disk is nearly full, only this history stops. `trouble` then contains the reason, and
    HISTORY_TROUBLE is published when it changes. All methods that read raise StoreUnavailable.
    """

    def __init__(
        self,
        bus: Bus,
        store: Store,
        config: SamplesConfig,
        *,
        now: Callable[[], int] = now_ms,
        later: Later = later,
        free: Callable[[], int | None] | None = None,
    ) -> None:
        self._bus = bus
        self._store = store
        self._now = now
        self._free = free or store.free_bytes
        self._reserve = config.keep_free_bytes
        self._writer: BatchWriter[tuple[str, Sample]] = BatchWriter(
            "The servers' history",
            self._save,
            gather_s=GATHER_S,
            max_waiting=MAX_WAITING,
            retry_s=(2.0, 30.0),
            problem_changed=lambda: self._bus.publish(HISTORY_TROUBLE),
            now=now,
            later=later,
        )
        self._upkeep = Upkeep(store, config, now)
        self._seen: dict[tuple[str, str], tuple[bool, str]] = {}
        self._due = Wakeup(later)
        self._task: asyncio.Task[None] | None = None
        self._records = False
        SERVERS_SAMPLED.subscribe(self._bus, self._on_sampled)
        HOUSEKEEPING.subscribe(self._bus, self._on_housekeeping)

    @property
    def trouble(self) -> str:
        """The reason why the history can't be written, and the time when the problem began; empty if there is none."""
        return self._writer.problem

    @property
    def waiting(self) -> int:
        """The number of samples that haven't been written yet."""
        return self._writer.waiting

    async def start(self, *, records: bool = True) -> None:
        """Start storing samples. `records` is False if another replica stores them in the same database."""
        self._records = records
        if records:
            self._writer.start()
        self._task = asyncio.create_task(self._keep_small(), name="zkdash: keep the servers' history small")

    async def stop(self) -> None:
        """Write the queued samples, with a timeout of 2 s."""
        task, self._task = self._task, None
        if task is not None:
            await cancel(task, at_most_s=GRACE_S)
        await self._writer.stop(_STOP_DEADLINE_S)

    def record(self, samples: Collection[Sample], clusters: Collection[str] = ()) -> None:
        """Queue samples for the history of these clusters (default: of the samples' own one). Returns immediately.

        Cheap samples are only stored if the server has started or stopped serving, or its role has changed.
        """
        kept = []
        for sample in samples:
            key, tells = (sample.cluster, sample.server), (sample.ok, str(sample.role))
            if sample.full or self._seen.get(key) != tells:
                kept.append(sample)
            self._seen[key] = tells
        if kept:
            self._writer.add([(cluster, sample) for sample in kept for cluster in clusters or (sample.cluster,)])

    async def series(
        self,
        cluster: str,
        servers: Collection[str] | None,
        metrics: Collection[str],
        since: int,
        until: int,
        points: int = 600,
    ) -> rollups.Series:
        """Return the history of a cluster's servers (None: all) for since <= time < until (UTC ms).

        Each series has at most `points` values. Raises ValueError for an invalid range, and for a metric without a
        history (see CHARTED).
        """
        wanted = rollups.known(metrics)
        if until <= since:
            raise ValueError("a range ends after it begins")
        async with self._store.connect() as connection:
            ids = {
                row["id"]: row["server"]
                for row in await server_history.known_servers(connection, cluster)
                if servers is None or row["server"] in servers
            }
            query = rollups.SeriesQuery(ids, wanted, max(0, since), until, max(1, min(points, _MAX_POINTS)))
            rows = await rollups.fetch(connection, query, self._upkeep.size.oldest, self._upkeep.rolled)
        return await asyncio.to_thread(rollups.draw, query, rows)

    def size(self) -> Size:
        """The size of the history at the last check."""
        return self._upkeep.size

    async def tidy(self) -> None:
        """Roll up samples, delete old data and enforce the size limit now. Raises StoreUnavailable."""
        await self._upkeep.run()

    async def _keep_small(self) -> None:
        await self._due.sleep(_LATER_S)
        looked = False
        while True:
            try:
                if not looked or not self._records:
                    await self._upkeep.look()
                    looked = True
                if self._records:
                    await self.tidy()
            except StoreUnavailable as error:
                L.warning("The servers' history could not be tidied up.", struct_data={"why": str(error)})
            except Exception:
                L.exception("The servers' history could not be tidied up.")
            now = self._now() - GRACE_MS
            await self._due.sleep((QUARTER_MS - now % QUARTER_MS) / 1000)

    def _on_sampled(self, message: str, clusters: Collection[str], samples: Collection[Sample]) -> None:
        if self._records:
            self.record(samples, clusters)

    async def _on_housekeeping(self, message: str) -> None:
        self._due.wake()

    async def _save(self, batch: list[tuple[str, Sample]]) -> None:
        """Store samples, each with the name of a cluster."""
        rows = await asyncio.to_thread(self._rows, batch)
        async with self._store.begin() as connection:
            ids = await server_history.server_ids(connection, {key_of(*entry) for entry in batch})
            for entry, row in zip(batch, rows, strict=True):
                row["server_id"] = ids[key_of(*entry)]
            await server_history.add_samples(connection, rows)

    def _rows(self, batch: list[tuple[str, Sample]]) -> list[dict[str, Any]]:
        """Return the rows of samples. Raises StoreUnavailable if the free space is reserved for the log of events."""
        free = self._free()
        if free is not None and free < self._reserve:
            raise StoreUnavailable(
                f"{free // _MIB} MiB are free on the store's disk, and {self._reserve // _MIB} MiB are kept for the log"
                " of events ([store] keep_free)"
            )
        return [row_of(sample) for _, sample in batch]


GRACE_MS = 20_000
"""How long after the end of a quarter of an hour its last samples may still be written."""
_AT_ONCE = 10  # the number of servers whose old samples are deleted in one transaction
_SHRINK_TO = 0.95
_COLUMNS = tuple(rollups.column_of(name) for name in CHARTED)


@dataclass(frozen=True, slots=True)
class Size:
    """The size of the history and its limit in bytes, and the times (UTC ms) of the oldest data."""

    bytes: int = 0
    limit: int = 0
    oldest: dict[int, int] = field(default_factory=dict)
    """{step in seconds, 0 for samples: start of the oldest data}."""


class Upkeep:
    """Rolls up the history, deletes old data and measures the size, in small steps.

    All methods may raise StoreUnavailable, and can then be called again.
    """

    def __init__(self, store: Store, kept: SamplesConfig, now: Callable[[], int]) -> None:
        self.size = Size(limit=kept.max_bytes)
        self.rolled: dict[int, int] = {}
        """{server: time (UTC ms) up to which its samples are rolled up}."""

        self._store = store
        self._kept = kept
        self._now = now
        self._weights: dict[int, int] = {}
        self._busy = asyncio.Lock()

    async def look(self) -> None:
        """Measure the size of the history without changing it."""
        async with self._store.connect() as connection:
            for server, (block_at, _, _) in (await server_history.edges(connection, MINUTES.step_s)).items():
                if block_at is not None:  # the last block may be incomplete, so use samples instead
                    self.rolled[server] = max(self.rolled.get(server, 0), block_at)
        await self._weigh()

    async def run(self) -> None:
        """Run all maintenance steps that are due."""
        async with self._busy:
            await self._roll_up()
            await self._prune()
            await self._shrink()

    async def _roll_up(self) -> None:
        now = self._now()
        end = (now - GRACE_MS) // QUARTER_MS * QUARTER_MS
        edges = await self._store.read(server_history.edges, MINUTES.step_s)
        for server, (block_at, first, last) in edges.items():
            if first is None or last is None or first >= end:
                continue
            begin = max(block_at or 0, first // HOUR_MS * HOUR_MS)
            for hour in range(begin, min(end, last + 1), HOUR_MS):
                if self.rolled.get(server, 0) < min(hour + HOUR_MS, end):
                    await self._roll_up_hour(server, hour, min(hour + HOUR_MS, end))

    async def _roll_up_hour(self, server: int, hour: int, until: int) -> None:
        async with self._store.connect() as connection:
            samples = await server_history.read(connection, [server], _COLUMNS, hour - MAX_GAP_MS, until)
            begins = {MINUTES: hour, QUARTERS: hour // DAY_MS * DAY_MS}
            before = {}
            for level in LEVELS:
                at = begins[level]
                there = await server_history.blocks(connection, [server], level.step_s, at, at + 1)
                before[level] = there[0][2] if there else None
        rolled_up = {
            level: await asyncio.to_thread(add_hour, before[level], level, begins[level], samples, hour, until)
            for level in LEVELS
        }
        async with self._store.begin() as connection:
            for level, data in rolled_up.items():
                if data is not None:
                    await server_history.put_block(connection, server, level.step_s, begins[level], data)
        self.rolled[server] = until

    async def _prune(self) -> None:
        now = self._now()
        await self._prune_samples(now - round(self._kept.keep_samples_s * 1000))
        for level, keep_s in ((MINUTES, self._kept.keep_minutes_s), (QUARTERS, self._kept.keep_quarters_s)):
            before = now - round(keep_s * 1000) - level.span_ms
            while await self._prune_blocks(level.step_s, before) == BATCH:
                pass
        async with self._store.begin() as connection:
            await server_history.forget_servers(connection)

    async def _prune_samples(self, before: int) -> int:
        """Delete whole hours of samples that have been rolled up. Return the number of deleted samples."""
        edges = await self._store.read(server_history.edges, MINUTES.step_s)
        due: dict[int, list[int]] = {}
        for server, (block_at, first, last) in edges.items():
            # Keep all samples of the current hour, because its block will be created again from them.
            end = min(before // HOUR_MS * HOUR_MS, block_at if block_at is not None else before)
            if last is not None and last < before - HOUR_MS:
                end = before  # there are no new samples, so the block is complete
            if first is not None and first < end:
                due.setdefault(end, []).append(server)
        total = 0
        for end, servers in due.items():
            for number in range(0, len(servers), _AT_ONCE):
                total += await self._store.write(server_history.prune_samples, servers[number : number + _AT_ONCE], end)
        return total

    async def _prune_blocks(self, step_s: int, before: int) -> int:
        return await self._store.write(server_history.prune_blocks, step_s, before, BATCH)

    async def _shrink(self) -> None:
        """If the history exceeds its limit, delete the oldest data of the resolution that uses the most space."""
        await self._weigh()
        if self.size.bytes <= self._kept.max_bytes:
            return
        while self.size.bytes > self._kept.max_bytes * _SHRINK_TO and await self._take_oldest():
            await self._weigh()

    async def _take_oldest(self) -> int:
        """Delete the oldest tenth of the resolution that uses the most space. Return the number of rows or blocks."""
        now, went = self._now(), 0
        for step_s in sorted(self.size.oldest, key=lambda step_s: self._weights.get(step_s, 0), reverse=True):
            oldest = self.size.oldest[step_s]
            if step_s == 0:
                went = await self._prune_samples(oldest + max(HOUR_MS, (now - oldest) // 10) + HOUR_MS)
            else:
                went = await self._prune_blocks(step_s, oldest + max(MINUTE_MS, (now - oldest) // 10))
            if went:
                break
        return went

    async def _weigh(self) -> None:
        async with self._store.connect() as connection:
            count, rests, levels = await server_history.weigh(connection)
            oldest_sample = await server_history.oldest_sample(connection)
        self._weights = {
            step_s: size * 4 // 3 + number * server_history.BLOCK_BYTES for step_s, (number, size, _) in levels.items()
        }
        self._weights[0] = count * server_history.ROW_BYTES + rests
        oldest = {step_s: at for step_s, (_, _, at) in levels.items()}
        if oldest_sample is not None:
            oldest[0] = oldest_sample
        self.size = Size(bytes=sum(self._weights.values()), limit=self._kept.max_bytes, oldest=oldest)
