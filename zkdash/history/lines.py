"""Combine the history of a cluster's servers into one line, with its average and peak.

The servers are combined at the stored resolution, so the figures don't depend on how many points are drawn. Values are
plain arrays with NaN for "no data": with an object for each, as in `rollups.Series`, many clusters would take seconds.
"""

from __future__ import annotations

from array import array
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from itertools import batched, compress, count, filterfalse
from math import isnan, nan
from operator import add
from typing import Any

from zkdash.common.priority import in_thread_slices
from zkdash.history import rollups
from zkdash.history.blocks import BrokenBlock, Column, OpenBlock, decode_columns, encode_unknown_column
from zkdash.history.rollups import Grid, Resolution, SeriesQuery, SeriesRows
from zkdash.store.server_history import Block

MAX_POINTS = 300
_AVERAGE_PRECISION = 1 / 1024
"""Blocks round averages down by up to this fraction."""
_UNKNOWN = array("f", [nan])
_MAX_VALUE = 1e38
"""Larger ones, which only a faulty server reports, don't fit into such an array."""
Values = Sequence[float]
_ColumnKey = tuple[str, Column]
"""A metric, and one of its columns."""
_ValuesByColumn = Mapping[_ColumnKey, Values]


@dataclass(frozen=True, slots=True)
class Measure:
    """What a line shows: the sum of the servers if it `is_summed`, else the highest of them.

    With two `stored_metrics`, a server's value is the first divided by the second.
    """

    name: str
    stored_metrics: tuple[str, ...]
    is_summed: bool = False

    @property
    def has_maximums(self) -> bool:
        """Whether its peak is a stored maximum. Those of different servers or metrics have different times."""
        return not self.is_summed and len(self.stored_metrics) == 1

    def list_columns(self) -> list[_ColumnKey]:
        columns = [(metric, Column.AVERAGE) for metric in self.stored_metrics]
        if self.has_maximums:
            columns.append((self.stored_metrics[0], Column.MAXIMUM))
        return columns


@dataclass(frozen=True, slots=True)
class Line:
    """The highest value in each interval of the grid, NaN without data. The average leaves out gaps."""

    grid: Grid
    values: Values
    average: float
    peak: float


def build_lines(query: SeriesQuery, rows: SeriesRows, measures: Collection[Measure]) -> dict[str, dict[str, Line]]:
    """Return the lines with data by cluster and measure. `query.servers` has their clusters. Run it in a thread."""
    histories = {server: _ServerHistory(rows.samples_since[server]) for server in query.servers}
    for block in rows.blocks:
        histories[block.server_id].blocks.append(block)
    for sample in rows.samples:
        histories[sample[0]].samples.append(sample)

    histories_by_cluster = defaultdict(list)
    for server, history in histories.items():
        if history.blocks or history.samples:
            histories_by_cluster[query.servers[server]].append(history)
    return {
        cluster: _build_cluster_lines(query, rows.resolution, servers, measures)
        for cluster, servers in histories_by_cluster.items()
    }


class _ServerHistory:
    """The stored rows of a server, sorted by time. From `samples_since` on, its samples count."""

    def __init__(self, samples_since: int) -> None:
        self.samples_since = samples_since
        self.blocks: list[Block] = []
        self.samples: list[tuple[Any, ...]] = []

    def list_times(self, block_span_ms: int) -> list[int]:
        """Return times between which all of its data lies."""
        times = []
        if self.blocks:
            times += [self.blocks[0].at, self.blocks[-1].at + block_span_ms]
        if self.samples:
            times += [self.samples[0][1], self.samples[-1][1] + 1]
        return times

    def read(
        self, query: SeriesQuery, resolution: Resolution | None, grid: Grid, columns: Collection[_ColumnKey]
    ) -> _ValuesByColumn:
        """Return those of the columns that it has, on a grid with the stored step."""
        values_by_column: dict[_ColumnKey, array[float]] = defaultdict(lambda: _UNKNOWN * grid.intervals)
        if resolution and self.blocks:
            offset = (self.blocks[0].at - grid.start) // grid.step
            for key, encoded in self._collect_columns(resolution, columns).items():
                _copy_into(values_by_column[key], offset, decode_columns(encoded))

        for metric_index, metric in enumerate(query.metrics):
            points = rollups.extract_points(metric, metric_index, self.samples)
            for index, values in self._group_by_interval(points, grid).items():
                values_by_column[metric, Column.AVERAGE][index] = sum(values) / len(values)
                if (metric, Column.MAXIMUM) in columns:
                    values_by_column[metric, Column.MAXIMUM][index] = max(values)
        return values_by_column

    def _collect_columns(self, resolution: Resolution, keys: Collection[_ColumnKey]) -> dict[_ColumnKey, list[bytes]]:
        """Return the columns from the first block to the last, with unknown ones where a block lacks them."""
        first_at = self.blocks[0].at
        block_count = (self.blocks[-1].at - first_at) // resolution.span_ms + 1
        unknown = encode_unknown_column(resolution.buckets_per_block)
        columns: dict[_ColumnKey, list[bytes]] = defaultdict(lambda: [unknown] * block_count)
        for block in in_thread_slices(self.blocks):
            try:
                opened = OpenBlock(block.data)
            except BrokenBlock:
                continue
            index = (block.at - first_at) // resolution.span_ms
            for key in keys:
                if key[0] in opened.metrics and opened.bucket_count == resolution.buckets_per_block:
                    columns[key][index] = opened.get_column(*key)
        return columns

    def _group_by_interval(self, points: rollups.Points, grid: Grid) -> dict[int, list[float]]:
        start, step, _intervals = grid
        values_by_index = defaultdict(list)
        for at, value in points:
            if value is not None and 0 <= value < _MAX_VALUE and at >= self.samples_since:  # -1 is no value
                values_by_index[(at - start) // step].append(value)
        return values_by_index


def _copy_into(target: array[float], offset: int, values: array[float]) -> None:
    """Overwrite an array from `offset` on, leaving out what lies beyond its ends."""
    if offset < 0 or offset + len(values) > len(target):
        values = values[max(-offset, 0) : max(len(target) - offset, 0)]
        offset = max(offset, 0)
    target[offset : offset + len(values)] = values


def _build_cluster_lines(
    query: SeriesQuery,
    resolution: Resolution | None,
    histories: Sequence[_ServerHistory],
    measures: Collection[Measure],
) -> dict[str, Line]:
    samples, times, columns = [], [], set()
    for history in histories:
        samples += history.samples
        times += history.list_times(resolution.span_ms if resolution else 0)
    for measure in measures:
        columns.update(measure.list_columns())

    since, until = max(query.since, min(times)), min(query.until, max(times))  # the range may be a thousand years
    if until <= since:
        return {}
    step_ms = resolution.step_ms if resolution else rollups.estimate_sample_interval_ms(samples)
    stored_grid = rollups.align_grid(since, until, step=step_ms)
    drawn_grid = rollups.build_grid(query.since, query.until, MAX_POINTS, step_ms)

    servers = [history.read(query, resolution, stored_grid, columns) for history in histories]
    lines = {each.name: _build_line(each, servers, stored_grid, drawn_grid) for each in in_thread_slices(measures)}
    return {name: line for name, line in lines.items() if line is not None}


def _build_line(measure: Measure, servers: Sequence[_ValuesByColumn], stored: Grid, drawn: Grid) -> Line | None:
    """Return None if there's no data."""
    columns = [(metric, Column.AVERAGE) for metric in measure.stored_metrics]
    servers = [server for server in servers if all(column in server for column in columns)]
    if not servers:
        return None

    averages_of_servers = [reduce(_divide, (server[column] for column in columns)) for server in servers]
    averages = reduce(_add if measure.is_summed else _take_higher, averages_of_servers)
    average = _find_mean(averages)
    if isnan(average):
        return None

    highs = averages
    if measure.has_maximums:
        highs = reduce(_take_higher, (server[measure.stored_metrics[0], Column.MAXIMUM] for server in servers))
        mean_of_highs = _find_mean(highs)
        if mean_of_highs <= average * (1 + _AVERAGE_PRECISION):
            average = mean_of_highs  # or 85,037 znodes that never change would be 84,992 on average

    values = _keep_highest(highs, stored, drawn)
    return Line(drawn, values, average=average, peak=max(filterfalse(isnan, values)))


def _divide(sums: Values, counts: Values) -> Values:
    return [total / number if number > 0 else nan for total, number in zip(sums, counts, strict=True)]


def _add(first: Values, second: Values) -> Values:
    totals = list(map(add, first, second, strict=True))
    for index in _find_gaps(totals):
        totals[index] = second[index] if isnan(first[index]) else first[index]
    return totals


def _take_higher(first: Values, second: Values) -> Values:
    return [one if one >= other or isnan(other) else other for one, other in zip(first, second, strict=True)]


def _find_gaps(values: Iterable[float]) -> Iterator[int]:
    return compress(count(), map(isnan, values))


def _find_mean(values: Values) -> float:
    total = sum(values)
    if not isnan(total):
        return total / len(values)
    known = [*filterfalse(isnan, values)]
    return sum(known) / len(known) if known else nan


def _keep_highest(values: Values, narrow: Grid, wide: Grid) -> Values:
    """Return the highest value in each interval of a wider grid."""
    first_index, offset_ms = divmod(narrow.start - wide.start, wide.step)
    groups = list(batched([nan] * (offset_ms // narrow.step) + list(values), wide.step // narrow.step, strict=False))
    highs = list(map(max, groups))
    for index in _find_gaps(highs):  # max() only returns NaN if it comes first
        highs[index] = max(filterfalse(isnan, groups[index]), default=nan)

    return [nan] * first_index + highs + [nan] * (wide.intervals - first_index - len(highs))
