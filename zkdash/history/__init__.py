"""The history of servers: store samples, return them as series for charts, and enforce the size limit."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from itertools import batched
from typing import TYPE_CHECKING, Any

from cachetools import LRUCache

from zkdash.common.bus import HOUSEKEEPING, Bus
from zkdash.common.by_cluster import forget_other_clusters
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.common.priority import give_way
from zkdash.common.services import Service
from zkdash.common.tasks import GRACE_S, Later, Wakeup, cancel, later
from zkdash.ensemble.topics import SERVERS_SAMPLED
from zkdash.history import build_up, lines, rollups
from zkdash.history.measures import Measure
from zkdash.history.rollups import MINUTES, QUARTER_MS, SUMMARIES
from zkdash.history.rows import sample_to_row, to_storable_name
from zkdash.history.tracks import Track
from zkdash.history.upkeep import WRITE_DELAY_MS, HistorySize, Upkeep
from zkdash.store import Store, server_history
from zkdash.store.errors import StoreUnavailable
from zkdash.store.rows import Row
from zkdash.store.schema import Connection
from zkdash.store.topics import HISTORY_TROUBLE
from zkdash.store.workers import BatchWriter

if TYPE_CHECKING:
    from zkdash.config.store import SamplesConfig
    from zkdash.ensemble.samples import Sample

L = get_logger(__name__)
GATHER_S = 5.0
_MAX_QUEUED_SAMPLES = 20_000
"""How many samples are queued if the store fails. Beyond that, the oldest are dropped."""
_MIB = 1 << 20
_STOP_DEADLINE_S = 2.0
_FIRST_UPKEEP_DELAY_S = 20.0  # when zkdash starts, loading pages has priority
_MAX_POINTS = 2000
_CLUSTERS_PER_QUERY = 10
"""The rows of many more would take much memory, and hold up the event loop."""
_MAX_CACHED_BUILD_UPS = 200
_WRITTEN_WITHIN_MS = round(1000 * GATHER_S) + 1000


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
        count_own_sessions: Callable[[str, int], int] = lambda _cluster, _at: 0,
        now: Callable[[], int] = now_ms,
        later: Later = later,
        free: Callable[[], int | None] | None = None,
    ) -> None:
        self.count_own_sessions = count_own_sessions
        """How many of the connections in a cluster's history are zkdash's."""
        self._bus = bus
        self._store = store
        self._now = now
        self._find_free_bytes = free or store.free_bytes
        self._keep_free_bytes = config.keep_free_bytes
        self._writer: BatchWriter[tuple[str, Sample]] = BatchWriter(
            "Server history",
            self._save,
            gather_s=GATHER_S,
            max_waiting=_MAX_QUEUED_SAMPLES,
            retry_s=(2.0, 30.0),
            problem_changed=lambda: self._bus.publish(HISTORY_TROUBLE),
            now=now,
            later=later,
        )
        self._upkeep = Upkeep(store, config, now)
        self._last_states: dict[tuple[str, str], tuple[bool, str]] = {}
        """Whether each server was serving, and its role, by cluster and server."""
        self._build_ups: LRUCache[tuple[str, int], list[build_up.Growth]] = LRUCache(_MAX_CACHED_BUILD_UPS)
        self._due = Wakeup()
        self._upkeep_task: asyncio.Task[None] | None = None
        self._is_recording = False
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
        self._is_recording = records
        if records:
            self._writer.start()
        self._upkeep_task = asyncio.create_task(
            self._run_upkeep_forever(), name="zkdash: keep the servers' history small"
        )

    async def stop(self) -> None:
        """Write the queued samples, with a timeout of 2 s."""
        task = self._upkeep_task
        self._upkeep_task = None
        if task is not None:
            await cancel(task, at_most_s=GRACE_S)
        await self._writer.stop(_STOP_DEADLINE_S)

    def record(self, samples: Collection[Sample], clusters: Collection[str] = ()) -> None:
        """Queue samples for the history of these clusters (default: of the samples' own one). Returns immediately.

        Cheap samples are only stored if the server has started or stopped serving, or its role has changed.
        """
        entries = []
        for sample in samples:
            key = (sample.cluster, sample.server)
            state = (sample.ok, str(sample.role))
            if sample.full or self._last_states.get(key) != state:
                entries += [(cluster, sample) for cluster in clusters or [sample.cluster]]
            self._last_states[key] = state

        if entries:
            self._writer.add(entries)

    def keep_clusters(self, names: set[str]) -> None:
        """Forget the last states of the servers of all other clusters."""
        forget_other_clusters(names, self._last_states)

    def rename(self, former_name: str, name: str) -> None:
        """Give a cluster its new name in the queued samples."""
        self._writer.change_waiting(lambda entry: (name, entry[1]) if entry[0] == former_name else entry)

    async def move(self, former_name: str, name: str) -> None:
        """Give a cluster its new name in the stored samples."""
        await self._upkeep.move_servers(former_name, name)

    async def find_servers(self, cluster: str) -> Sequence[Row]:
        """Return a cluster's `stored_servers`, with which `series` and `read_lines` each save a query."""
        return await self._store.read(server_history.find_servers_of_clusters, [cluster])

    async def series(
        self,
        cluster: str,
        servers: Collection[str] | None,
        metrics: Collection[str],
        since: int,
        until: int,
        points: int = rollups.DEFAULT_POINTS,
        *,
        stored_servers: Sequence[Row] | None = None,
    ) -> rollups.Series:
        """Return the history of a cluster's servers (None: all) for since <= time < until (UTC ms).

        Each series has at most `points` values. Raises ValueError for an invalid range, and for a metric without a
        history (see CHARTED).
        """
        unique_metrics = rollups.validate_metrics(metrics)
        if until <= since:
            raise ValueError("the end must be after the start")

        # This needs no snapshot: blocks are only relied on as far as they were saved before they are read.
        async def read(connection: Connection) -> tuple[rollups.SeriesQuery, rollups.SeriesRows]:
            server_rows = stored_servers
            if server_rows is None:
                server_rows = await server_history.find_servers(connection, cluster)
            server_rows = [row for row in server_rows if row["server"] != server_history.WHOLE_CLUSTER]
            if servers is not None:
                server_rows = [row for row in server_rows if row["server"] in servers]

            query = rollups.SeriesQuery(
                servers={row["id"]: row["server"] for row in server_rows},
                metrics=unique_metrics,
                since=max(0, since),
                until=until,
                points=max(1, min(points, _MAX_POINTS)),
            )
            return query, await rollups.read_series_rows(
                connection,
                query,
                oldest_at_by_step_s=self._upkeep.size.oldest,
                rolled_up_until_by_server=self._upkeep.rolled_up_until,
            )

        query, rows = await self._store.read(read)
        return await asyncio.to_thread(rollups.build_series, query, rows)

    async def read_lines(
        self,
        clusters: Sequence[str],
        measures: Sequence[Measure],
        *,
        since: int,
        until: int,
        servers: Collection[str] = (),
        stored_servers: Sequence[Row] | None = None,
    ) -> dict[str, dict[str, lines.Line]]:
        """Return the lines that have data for since <= time < until (UTC ms), by cluster and name of the measure.

        A line combines these servers; by default all that the cluster had at the time.
        """
        query = self._build_line_query(measures, servers, since=since, until=until)
        lines_by_cluster: dict[str, dict[str, lines.Line]] = {cluster: {} for cluster in clusters}
        for batch in batched(clusters if query.since < until else (), _CLUSTERS_PER_QUERY, strict=False):
            await give_way()
            rows = await self._store.read(self._read_line_rows, query, batch, stored_servers)
            lines_by_cluster |= await asyncio.to_thread(lines.build_lines, query, rows)
        return lines_by_cluster

    async def read_tracks(
        self, stored_servers: Sequence[Row], measure: Measure, *, since: int, until: int, earlier_ms: int = 0
    ) -> tuple[Sequence[Track], Sequence[Track]]:
        """Like `read_lines` for one cluster, but at the stored resolutions, with steps of at least a minute.

        The second result has the summaries of the `earlier_ms` before the range. They lack up to the last four days.
        """
        if not stored_servers or since >= until:
            return (), ()
        cluster = stored_servers[0]["cluster"]
        query = self._build_line_query([measure], (), since=since, until=until)

        async def read(connection: Connection) -> list[lines.ClusterRows]:
            rows = (await self._read_line_rows(connection, query, [cluster], stored_servers))[cluster]
            pieces = [lines.Piece(SUMMARIES, since - earlier_ms, since)] if earlier_ms else []
            earlier_rows = lines.ClusterRows([], rows.own_id, pieces)
            await lines.read_rows(connection, [measure], [earlier_rows])
            return [rows, earlier_rows]

        def build(all_rows: Sequence[lines.ClusterRows]) -> list[Sequence[Track]]:
            return [lines.build_tracks(query, rows, MINUTES.step_ms).get(measure, ()) for rows in all_rows]

        tracks, earlier_tracks = await asyncio.to_thread(build, await self._store.read(read))
        return tracks, earlier_tracks

    def _build_line_query(
        self, measures: Sequence[Measure], servers: Collection[str], *, since: int, until: int
    ) -> lines.LineQuery:
        since = max(0, since)
        resolution = lines.choose_resolution(measures, since, until, self._upkeep.size.oldest)
        return lines.LineQuery(measures=measures, servers=servers, since=since, until=until, resolution=resolution)

    async def _read_line_rows(
        self,
        connection: Connection,
        query: lines.LineQuery,
        clusters: Sequence[str],
        server_rows: Sequence[Row] | None = None,
    ) -> dict[str, lines.ClusterRows]:
        if server_rows is None:
            server_rows = await server_history.find_servers_of_clusters(connection, clusters)
        rows = await lines.plan_pieces(
            connection,
            query,
            server_rows,
            oldest_at_by_step_s=self._upkeep.size.oldest,
            rolled_up_until_by_id=self._upkeep.rolled_up_until,
        )
        await lines.read_rows(connection, query.measures, rows.values())
        return rows

    async def find_build_up(self, cluster: str, failed_at: int) -> Sequence[build_up.Growth]:
        """Return what had grown unusually before a failure (UTC ms).

        It leaves out the last seconds, which may not be written yet. So the result stays the same, and is cached.
        """
        growths = self._build_ups.get((cluster, failed_at))
        if growths is None:
            points_by_metric = await self._read_large_metrics(cluster, failed_at - _WRITTEN_WITHIN_MS)
            found = (build_up.find_growth(metric, points) for metric, points in points_by_metric.items())
            growths = [growth for growth in found if growth is not None]
            if not self.trouble:
                self._build_ups[cluster, failed_at] = growths
        return growths

    async def _read_large_metrics(self, cluster: str, end: int) -> dict[str, list[build_up.Point]]:
        """Return the history up to `end` of the metrics that were then high enough to have grown much."""
        stored_servers = await self.find_servers(cluster)
        points_by_metric: dict[str, list[build_up.Point]] = {metric: [] for metric in build_up.MIN_GROWTH_BY_METRIC}
        until = end
        for lookback_ms in build_up.LOOKBACKS_MS:
            measures, since = list(map(Measure, points_by_metric)), end - lookback_ms
            found = await self.read_lines([cluster], measures, since=since, until=until, stored_servers=stored_servers)
            for metric, line in found[cluster].items():
                points_by_metric[metric][:0] = build_up.list_points(line, until)

            points_by_metric = {
                metric: points
                for metric, points in points_by_metric.items()
                if points and points[-1].value >= build_up.MIN_GROWTH_BY_METRIC[metric]
            }
            if not points_by_metric:
                break
            until = since
        return points_by_metric

    def size(self) -> HistorySize:
        """The size of the history at the last check."""
        return self._upkeep.size

    async def run_upkeep(self) -> None:
        """Roll up samples, delete old data and enforce the size limit now. Raises StoreUnavailable."""
        await self._upkeep.run()

    async def _run_upkeep_forever(self) -> None:
        await self._due.sleep(_FIRST_UPKEEP_DELAY_S)
        is_measured = False
        while True:
            try:
                if not is_measured or not self._is_recording:
                    await self._upkeep.measure()
                    is_measured = True
                if self._is_recording:
                    await self.run_upkeep()
            except StoreUnavailable as error:
                L.warning("Pruning server history failed.", struct_data={"why": str(error)})
            except Exception:
                L.exception("Pruning server history failed.")

            ms_into_quarter = (self._now() - WRITE_DELAY_MS) % QUARTER_MS
            await self._due.sleep((QUARTER_MS - ms_into_quarter) / 1000)

    def _on_sampled(self, message: str, clusters: Collection[str], samples: Collection[Sample]) -> None:
        if self._is_recording:
            self.record(samples, clusters)

    async def _on_housekeeping(self, message: str) -> None:
        self._due.wake()

    async def _save(self, batch: list[tuple[str, Sample]]) -> None:
        """Store samples, each with the name of a cluster."""
        rows = await asyncio.to_thread(self._build_rows, batch)
        server_keys = [(cluster, to_storable_name(sample.server)) for cluster, sample in batch]
        async with self._store.begin() as connection:
            server_ids = await server_history.find_or_create_server_ids(connection, set(server_keys))
            for key, row in zip(server_keys, rows, strict=True):
                row["server_id"] = server_ids[key]
            await server_history.add_samples(connection, rows)

    def _build_rows(self, batch: list[tuple[str, Sample]]) -> list[dict[str, Any]]:
        """Return the rows of samples. Raises StoreUnavailable if the free space is reserved for the log of events."""
        free_bytes = self._find_free_bytes()
        if free_bytes is not None and free_bytes < self._keep_free_bytes:
            free_mib = free_bytes // _MIB
            raise StoreUnavailable(
                f"{free_mib} MiB is free on the database's disk, and {self._keep_free_bytes // _MIB} MiB is reserved"
                " for the event log ([store] keep_free)"
            )
        return [sample_to_row(sample) for _, sample in batch]
