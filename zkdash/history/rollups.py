"""Roll up samples by minutes and quarters of an hour, and read them as series for charts.

Merging never removes values: where there are no samples, a block keeps its values. So it's safe to repeat.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import filterfalse, groupby, pairwise
from typing import Any, NamedTuple

from zkdash.common.priority import in_thread_slices
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.ensemble.samples import CHARTED_METRICS, COUNTERS, MAX_GAP_MS, compute_counter_increase
from zkdash.history.blocks import BrokenBlock, Buckets, Columns, pack, unpack, unpack_columns
from zkdash.store import server_history
from zkdash.store.schema import Connection

Bucket = tuple[float, float, float]
"""(minimum, average, maximum)."""
Points = Iterable[tuple[int, float | None]]
"""Pairs of time (UTC ms) and value."""
QUARTER_MS = 15 * MINUTE_MS
SAMPLES_STEP_S = 0
"""Stands for the samples themselves where resolutions are keyed by their step in seconds."""
DEFAULT_POINTS = 600
_MIN_STEP_MS = 1000
_MIN_RATE_SPAN_MS = 250
"""A full probe may follow a stored change of state at once. Its own packet within 2 ms isn't 500 requests a second."""
# The indexes in a row of samples.
_SERVER_ID_COLUMN = 0
_AT_COLUMN = 1
_FIRST_METRIC_COLUMN = 2


def compute_rates(
    points: Iterable[tuple[int, float | None]], *, begins_at_0: bool = True
) -> Iterator[tuple[int, float]]:
    """Yield (time, increase per second since the previous point) of a counter.

    `points` are (UTC ms, value), sorted by time. If a counter falls without beginning at 0 again, its increase is
    unknown.
    """
    known_points = ((at, value) for at, value in points if value is not None)
    for (before_at, before), (at, value) in pairwise(known_points):
        if _MIN_RATE_SPAN_MS <= at - before_at <= MAX_GAP_MS and (begins_at_0 or value >= before):
            yield at, compute_counter_increase(before, value) * 1000 / (at - before_at)


def _compute_transaction_rates(points: Sequence[tuple[int, int | None]]) -> Iterator[tuple[int, float]]:
    """Yield (time, transactions per second since the previous point), from zxids.

    Across an election, it's unknown. The zxid falls if somebody restores a backup.
    """
    known_points = ((at, zxid) for at, zxid in points if zxid is not None)
    for _epoch, points_of_epoch in groupby(known_points, key=_get_epoch):
        yield from compute_rates(points_of_epoch, begins_at_0=False)


def _get_epoch(point: tuple[int, int]) -> int:
    _at, zxid = point
    return zxid >> 32


def collect_into_buckets(points: Iterable[tuple[int, float | None]], start: int, step: int, count: int) -> Buckets:
    """Group points into `count` buckets of `step` ms, beginning at `start`. Points outside this range are ignored."""
    grouped: list[list[float]] = [[] for _ in range(count)]
    for at, value in points:
        index = (at - start) // step
        if value is not None and 0 <= index < count:
            grouped[index].append(value)
    return [_make_bucket(min(values), sum(values) / len(values), max(values)) if values else None for values in grouped]


class BucketMerger:
    """Combines narrow buckets into the wider ones of a grid, part by part. Their averages have equal weights."""

    def __init__(self, grid: Grid, narrow_step_ms: int) -> None:
        self._grid = grid
        self._narrow_step_ms = narrow_step_ms
        self._totals: dict[int, tuple[float, float, float, int]] = {}
        """The minimum, the sum of the averages, the maximum, and the number of buckets, by index in the grid."""

    def add(self, start: int, columns: Columns) -> None:
        """Add the narrow buckets that begin at a time (UTC ms)."""
        narrow_per_wide = self._grid.step // self._narrow_step_ms
        offset = (start - self._grid.start) // self._narrow_step_ms
        first_index = max(offset // narrow_per_wide, 0)
        end_index = min(_divide_rounding_up(offset + len(columns.minimums), narrow_per_wide), self._grid.intervals)
        for index in range(first_index, end_index):
            first = index * narrow_per_wide - offset
            part = slice(max(first, 0), first + narrow_per_wide)
            self._add_to(index, columns.minimums[part], columns.averages[part], columns.maximums[part])

    def _add_to(self, index: int, lows: Sequence[float], averages: Sequence[float], highs: Sequence[float]) -> None:
        total = sum(averages)
        if math.isnan(total):
            lows, averages, highs = ([*filterfalse(math.isnan, values)] for values in (lows, averages, highs))
            total = sum(averages)
        if not averages:
            return

        low, high, count = min(lows), max(highs), len(averages)
        if index in self._totals:
            old_low, old_total, old_high, old_count = self._totals[index]
            low, total, high, count = min(low, old_low), total + old_total, max(high, old_high), count + old_count
        self._totals[index] = low, total, high, count

    def to_buckets(self) -> Buckets:
        buckets: Buckets = [None] * self._grid.intervals
        for index, (low, total, high, count) in self._totals.items():
            buckets[index] = _make_bucket(low, total / count, high)
        return buckets


def _make_bucket(low: float, average: float, high: float) -> Bucket:
    """Return a bucket whose average is between `low` and `high`, even after rounding errors."""
    return low, min(max(average, low), high), high


@dataclass(frozen=True, slots=True)
class Resolution:
    """A resolution of the history: buckets of `step_ms`, in blocks of `span_ms`."""

    step_ms: int
    span_ms: int

    @property
    def step_s(self) -> int:
        return self.step_ms // 1000

    @property
    def buckets_per_block(self) -> int:
        """The number of buckets in a block."""
        return self.span_ms // self.step_ms


MINUTES = Resolution(MINUTE_MS, HOUR_MS)
QUARTERS = Resolution(QUARTER_MS, DAY_MS)
SUMMARIES = Resolution(3 * HOUR_MS, 4 * DAY_MS)
"""Only for the lines of whole clusters. They are computed from the quarters, so that a long range is quick to read."""
# Charts use the coarsest resolution that still has nearly as many points as requested.
_MAX_MS_PER_POINT_FOR_SAMPLES = 30_000
_MAX_MS_PER_POINT_FOR_MINUTES = 5 * MINUTE_MS


def choose_resolution(since: int, until: int, points: int, oldest_at_by_step_s: Mapping[int, int]) -> Resolution | None:
    """Return the resolution for a chart; None for the samples themselves.

    A resolution without data at `since` is skipped if another one has some. Blocks may begin before their first data,
    so a block that contains the oldest data of a finer resolution adds none.
    """
    oldest_at_by_step_s = dict(oldest_at_by_step_s)
    for resolution, finer_step_s in ((MINUTES, SAMPLES_STEP_S), (QUARTERS, MINUTES.step_s)):
        block_at = oldest_at_by_step_s.get(resolution.step_s)
        finer_at = oldest_at_by_step_s.get(finer_step_s)
        if block_at is not None and finer_at is not None and block_at <= finer_at < block_at + resolution.span_ms:
            oldest_at_by_step_s[resolution.step_s] = finer_at

    ms_per_point = (until - since) / max(1, points)
    data_begins_at = max(since, min(oldest_at_by_step_s.values(), default=since))
    # After zkdash was stopped for days, only coarse data may be left.
    samples_begin_at = oldest_at_by_step_s.get(SAMPLES_STEP_S, math.inf if oldest_at_by_step_s else since)
    samples_reach_back = samples_begin_at <= data_begins_at
    minutes_reach_back = oldest_at_by_step_s.get(MINUTES.step_s, samples_begin_at) <= data_begins_at + MINUTE_MS

    if samples_reach_back and ms_per_point <= _MAX_MS_PER_POINT_FOR_SAMPLES:
        return None
    if minutes_reach_back and ms_per_point <= _MAX_MS_PER_POINT_FOR_MINUTES:
        return MINUTES
    return QUARTERS


class Grid(NamedTuple):
    """`intervals` intervals of `step` ms, the first of which begins at `start` (UTC ms)."""

    start: int
    step: int
    intervals: int

    def find_indexes(self, since: int, until: int) -> slice:
        """Return the intervals that overlap a range."""
        first, end = (since - self.start) // self.step, _divide_rounding_up(until - self.start, self.step)
        return slice(max(first, 0), max(end, 0))


def build_grid(since: int, until: int, points: int, unit_ms: int) -> Grid:
    """Return at most `points` (at least 2) intervals that cover a range. Their step is a multiple of `unit_ms`."""
    points = max(2, points)
    grid = align_grid(since, until, step=_find_smallest_step(until - since, points, unit_ms))
    if grid.intervals > points:  # a range that begins within a step needs one more
        grid = align_grid(since, until, step=_find_smallest_step(until - since, points - 1, unit_ms))
    return grid


def _find_smallest_step(span_ms: int, points: int, unit_ms: int) -> int:
    """Return the smallest multiple of `unit_ms` that covers a span in `points` steps."""
    return max(1, _divide_rounding_up(span_ms, unit_ms * points)) * unit_ms


def align_grid(since: int, until: int, *, step: int) -> Grid:
    """Return the intervals that overlap a range, each beginning at a multiple of `step`."""
    start = since // step * step
    return Grid(start, step, intervals=max(1, _divide_rounding_up(until - start, step)))


def round_down(at: int, step_ms: int) -> int:
    return at // step_ms * step_ms


def round_up(at: int, step_ms: int) -> int:
    return _divide_rounding_up(at, step_ms) * step_ms


def _divide_rounding_up(dividend: int, divisor: int) -> int:
    return (dividend + divisor - 1) // divisor


def get_column_name(metric: str) -> str:
    return "ok" if metric == "up" else metric


def to_chart_points(metric: str, points: Sequence[tuple[int, Any]]) -> Points:
    """Return the values of a metric for charts: the rate per second for a counter, else the value itself.

    `points` are (time, the column's value).
    """
    if metric == "zxid":
        return _compute_transaction_rates(points)
    if metric in COUNTERS:
        return compute_rates(points)
    return [(at, None if value is None else float(value)) for at, value in points]


def extract_points(metric: str, metric_index: int, rows: Iterable[tuple[Any, ...]]) -> Points:
    """Return the values for charts from rows of (server, at, one column for each metric)."""
    return to_chart_points(metric, [(row[_AT_COLUMN], row[_FIRST_METRIC_COLUMN + metric_index]) for row in rows])


def add_samples_to_block(
    block: bytes | None, resolution: Resolution, block_at: int, rows: Sequence[tuple[Any, ...]], since: int, until: int
) -> bytes | None:
    """Merge samples of since <= at < until into the block that starts at `block_at`. Return None if there's no data.

    `rows` are (server, at, *the columns of CHARTED). They may start before `since`, to calculate the first rate.
    """
    stored = unpack_or_ignore(block)

    merged: dict[str, Buckets] = {}
    for index, metric in enumerate(CHARTED_METRICS):
        points = [(at, value) for at, value in extract_points(metric, index, rows) if since <= at < until]
        new_buckets = collect_into_buckets(
            points, start=block_at, step=resolution.step_ms, count=resolution.buckets_per_block
        )
        old_buckets = stored.get(metric, new_buckets)
        merged[metric] = [new or old for new, old in zip(new_buckets, old_buckets, strict=True)]

    has_data = any(any(buckets) for buckets in merged.values())
    return pack(merged) if has_data else None


def merge_blocks(older: bytes, newer: bytes) -> bytes:
    """Return a block with the buckets of two that cover the same time. Where both have one, the newer counts."""
    merged = unpack_or_ignore(older)
    for metric, buckets in unpack_or_ignore(newer).items():
        merged[metric] = [new or old for new, old in zip(buckets, merged.get(metric, buckets), strict=True)]
    return pack(merged)


def unpack_or_ignore(block: bytes | None) -> dict[str, Buckets]:
    try:
        return unpack(block) if block else {}
    except BrokenBlock:
        return {}


@dataclass(frozen=True, slots=True)
class Series:
    """Series for charts, by (server, metric). Each has one value for each of `times`, None if there's no data.

    `times` are UTC ms, `step_ms` apart. Counters are shown as increases per second, never negative. `rolled` is whether
    the values are rolled up, with the minimum and maximum of a minute or more.
    """

    times: list[int]
    series: dict[tuple[str, str], Sequence[Bucket | None]]
    step_ms: int
    rolled: bool


@dataclass(frozen=True, slots=True)
class SeriesQuery:
    """A query for since <= time < until (UTC ms). `servers` are {id in the store: name}."""

    servers: Mapping[int, str]
    metrics: tuple[str, ...]
    since: int
    until: int
    points: int


@dataclass(slots=True)
class SeriesRows:
    """The stored data for a query."""

    resolution: Resolution | None
    """None if only samples are used."""
    samples_since: Mapping[int, int]
    """For each server, the time (UTC ms) from which samples are used instead of blocks."""
    blocks: list[server_history.Block] = field(default_factory=list)
    samples: list[tuple[Any, ...]] = field(default_factory=list)
    """Rows of (server, at, one column for each metric)."""


async def read_series_rows(
    connection: Connection,
    query: SeriesQuery,
    *,
    oldest_at_by_step_s: Mapping[int, int],
    rolled_up_until_by_server: Mapping[int, int],
) -> SeriesRows:
    """Read blocks as far as each server's samples are rolled up, and samples for the rest."""
    resolution = choose_resolution(query.since, query.until, query.points, oldest_at_by_step_s)
    if resolution is None or not query.servers:
        rows = SeriesRows(resolution, samples_since=dict.fromkeys(query.servers, query.since))
    else:
        samples_since = {server: max(query.since, rolled_up_until_by_server.get(server, 0)) for server in query.servers}
        first_block_at = query.since // resolution.span_ms * resolution.span_ms
        blocks = await server_history.find_blocks(
            connection, list(query.servers), resolution.step_s, since=first_block_at, until=query.until
        )
        rows = SeriesRows(resolution, samples_since, blocks)

    servers_by_start: dict[int, list[int]] = {}
    for server, start in rows.samples_since.items():
        servers_by_start.setdefault(start, []).append(server)

    columns = [get_column_name(metric) for metric in query.metrics]
    for start, servers in servers_by_start.items():
        if start < query.until:  # the first rate needs an earlier sample
            rows.samples += await server_history.read_samples(
                connection, servers, columns, start - MAX_GAP_MS, query.until
            )
    return rows


def build_series(query: SeriesQuery, rows: SeriesRows) -> Series:
    """Return the series for the data. Run it in a thread."""
    resolution = rows.resolution
    unit_ms = estimate_sample_interval_ms(rows.samples) if resolution is None else resolution.step_ms
    grid = build_grid(query.since, query.until, query.points, unit_ms)

    samples_by_server: dict[int, list[tuple[Any, ...]]] = {server: [] for server in query.servers}
    for sample in rows.samples:
        samples_by_server[sample[_SERVER_ID_COLUMN]].append(sample)

    series: dict[tuple[str, str], Sequence[Bucket | None]] = {}
    for server, name in query.servers.items():
        mergers = {metric: BucketMerger(grid, unit_ms) for metric in query.metrics}
        _merge_blocks(query, (block for block in rows.blocks if block.server_id == server), mergers, unit_ms)

        for index, metric in enumerate(in_thread_slices(query.metrics)):
            all_points = extract_points(metric, index, samples_by_server[server])
            points = [(at, value) for at, value in all_points if rows.samples_since[server] <= at < query.until]
            if resolution is None:
                series[name, metric] = collect_into_buckets(points, *grid)
                continue

            if points:  # the newest samples are rolled up like the older ones, so that they have the same weight
                unrolled_grid = align_grid(points[0][0], points[-1][0] + 1, step=unit_ms)
                mergers[metric].add(unrolled_grid.start, Columns.of(collect_into_buckets(points, *unrolled_grid)))
            series[name, metric] = mergers[metric].to_buckets()

    times = [grid.start + index * grid.step for index in range(grid.intervals)]
    return Series(times, series, step_ms=grid.step, rolled=resolution is not None)


def _merge_blocks(
    query: SeriesQuery, blocks: Iterable[server_history.Block], mergers: Mapping[str, BucketMerger], step_ms: int
) -> None:
    """Unpack one block at a time: a year of them would take hundreds of megabytes.

    The grid may be much wider than the range, and its first and last interval mustn't have a peak from outside.
    """
    for block in in_thread_slices(blocks):
        in_range = Grid(block.at, step_ms, 0).find_indexes(query.since, query.until)
        with suppress(BrokenBlock):
            for metric, columns in unpack_columns(block.data, mergers).items():
                mergers[metric].add(block.at + in_range.start * step_ms, Columns(*(each[in_range] for each in columns)))


def estimate_sample_interval_ms(samples: Sequence[tuple[Any, ...]]) -> int:
    """Return the smallest step that leaves no gaps in a chart of these rows of (server, at, …)."""
    gaps_ms = []
    for earlier, later in pairwise(samples):
        if earlier[_SERVER_ID_COLUMN] == later[_SERVER_ID_COLUMN]:
            gaps_ms.append(later[_AT_COLUMN] - earlier[_AT_COLUMN])
    gaps_ms.sort()
    median_ms = gaps_ms[len(gaps_ms) // 2] if gaps_ms else _MIN_STEP_MS

    with_margin_ms = median_ms + median_ms // 10  # samples aren't exactly periodic
    step_ms = _divide_rounding_up(with_margin_ms, _MIN_STEP_MS) * _MIN_STEP_MS
    return max(_MIN_STEP_MS, min(step_ms, 5 * MINUTE_MS))


def validate_metrics(metrics: Collection[str]) -> tuple[str, ...]:
    """Return the requested metrics, each once. Raises ValueError for one without a history."""
    for metric in metrics:
        if metric not in CHARTED_METRICS:
            raise ValueError(f"{metric} has no history; there are {', '.join(CHARTED_METRICS)}")
    return tuple(dict.fromkeys(metrics))
