"""Turn samples and blocks into tracks: the values of a cluster for a part of a time range, at the stored resolution.

Values are plain arrays with NaN for "no data": with an object for each, as in `rollups.Series`, many clusters would
take seconds.
"""

from __future__ import annotations

from array import array
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import reduce
from itertools import compress, count, filterfalse
from math import inf, isnan, nan, sumprod
from operator import add, mul
from statistics import fmean
from typing import NamedTuple

from zkdash.common.priority import in_thread_slices
from zkdash.history import blocks
from zkdash.history.blocks import BrokenBlock, Buckets, Column, Columns, OpenBlock
from zkdash.history.measures import ROLLED_UP, Measure
from zkdash.history.rollups import SUMMARIES, Grid, Resolution
from zkdash.store.server_history import Block

SUMMARISED_MEASURES = tuple(
    map(Measure, ("sync_latency", "packets_received", "num_alive_connections", "znode_count", "approximate_data_size"))
)
"""Those that are shown for all clusters at once."""
_AVERAGE_PRECISION = 1 / 1024
"""Blocks round averages down by up to this fraction."""
_UNKNOWN = array("f", [nan])
Values = Sequence[float]


class Figures(NamedTuple):
    """The figures of a track. The true peak is between `peak` and `ceiling`. `covered_ms` is the time with data."""

    average: float
    peak: float
    ceiling: float
    covered_ms: float


class Track(NamedTuple):
    """The `Figures` of each interval. Without `covered_ms`, an interval with data counts as a whole."""

    grid: Grid
    averages: Values
    peaks: Values
    ceilings: Values
    covered_ms: Values | None = None
    has_rounded_averages: bool = True

    @classmethod
    def of_buckets(cls, grid: Grid, buckets: Buckets) -> Track:
        _minimums, averages, maximums = Columns.of(buckets)
        return cls(grid, averages, maximums, maximums, has_rounded_averages=False)

    def sum_up(self, part: slice = slice(None)) -> Figures | None:
        """Return the figures of some intervals, by default of all; None if they have no data."""
        averages, peaks = _list_known(self.averages[part]), _list_known(self.peaks[part])
        if not averages or len(peaks) != len(averages):
            return None

        if self.covered_ms:
            weights = _list_known(self.covered_ms[part])
            covered_ms = sum(weights)
            average = sumprod(averages, weights) / covered_ms
        else:
            covered_ms, average = self.grid.step * len(averages), fmean(averages)
        if self.has_rounded_averages and fmean(peaks) <= average * (1 + _AVERAGE_PRECISION):
            average = fmean(peaks)  # or 85,037 znodes that never change would be 84,992 on average

        peak = max(peaks)
        ceiling = peak if self.ceilings is self.peaks else max(_list_known(self.ceilings[part]), default=peak)
        return Figures(average, peak, ceiling, covered_ms)


class StoredColumns:
    """The blocks of one server or cluster, sorted by time. They are read on a grid with their own step."""

    def __init__(self, stored: Sequence[Block], resolution: Resolution, grid: Grid, names: Iterable[str]) -> None:
        self.grid = grid
        self._encoded: dict[str, list[bytes]] = {}
        """For each name, its columns from the first block to the last."""
        if not stored:
            return

        first_at = stored[0].at
        self._offset = (first_at - grid.start) // grid.step
        block_count = (stored[-1].at - first_at) // resolution.span_ms + 1
        unknown = blocks.encode_unknown_columns(resolution.buckets_per_block)
        encoded = {name: [unknown] * block_count for name in names}
        for block in in_thread_slices(stored):
            try:
                opened = OpenBlock(block.data)
            except BrokenBlock:
                continue
            if opened.bucket_count == resolution.buckets_per_block:
                index = (block.at - first_at) // resolution.span_ms
                for name in encoded.keys() & opened.metrics.keys():
                    encoded[name][index] = opened.get_columns(name)
                    self._encoded[name] = encoded[name]

    def has(self, *names: str) -> bool:
        return all(name in self._encoded for name in names)

    def read(self, name: str, column: Column) -> Values:
        values = _UNKNOWN * self.grid.intervals
        if name in self._encoded:
            decoded = blocks.decode_column(self._encoded[name], column)
            decoded = decoded[max(-self._offset, 0) : max(len(values) - self._offset, 0)]
            first = max(self._offset, 0)
            values[first : first + len(decoded)] = decoded
        return values


def list_names_in_server_blocks(measures: Iterable[Measure]) -> list[str]:
    return ["up", *(metric for measure in measures for metric in measure.stored_metrics)]


def list_names_in_cluster_blocks(measures: Iterable[Measure]) -> list[str]:
    return [ROLLED_UP, *(measure.combined_name for measure in measures)]


def combine_blocks(
    measures: Collection[Measure], cluster: StoredColumns, servers: Sequence[StoredColumns]
) -> dict[Measure, Track]:
    """Return the tracks that may have data. Where the cluster's own blocks are missing, the servers' give bounds."""
    is_any_combined = any(measure.is_combined for measure in measures)
    not_rolled_up = set(find_gaps(cluster.read(ROLLED_UP, Column.MAXIMUM))) if is_any_combined else set()
    if not_rolled_up:
        not_rolled_up -= not_rolled_up.intersection(*(find_gaps(each.read("up", Column.MAXIMUM)) for each in servers))
    shares = _measure_shares(servers) if not_rolled_up else {}

    tracks = {}
    for measure in in_thread_slices(measures):
        reporting = [server for server in servers if server.has(*measure.stored_metrics)]
        if not reporting:
            continue
        if not measure.is_combined:
            tracks[measure] = _take_highest_server(measure, reporting)
            continue

        peaks = cluster.read(measure.combined_name, Column.MAXIMUM)
        track = Track(cluster.grid, cluster.read(measure.combined_name, Column.AVERAGE), peaks, peaks)
        if not_rolled_up:
            bounds = _bound_sum(measure, reporting, shares) if measure.is_summed else _bound_average(measure, reporting)
            track = _fill_in(track, bounds, not_rolled_up)
        tracks[measure] = track
    return tracks


def _take_highest_server(measure: Measure, servers: Sequence[StoredColumns]) -> Track:
    averages = reduce(take_higher, (server.read(measure.name, Column.AVERAGE) for server in servers))
    peaks = reduce(take_higher, (server.read(measure.name, Column.MAXIMUM) for server in servers))
    return Track(servers[0].grid, averages, peaks, peaks)


def _measure_shares(servers: Sequence[StoredColumns]) -> dict[StoredColumns, Values]:
    """Return for which part of each interval each server was serving. Clients that move would otherwise count twice.

    It's unknown when within an interval a server was added or removed, so its share of that one is 0.
    """
    shares = {server: list(server.read("up", Column.AVERAGE)) for server in servers}
    gaps_of_servers = [set(find_gaps(values)) for values in shares.values()]
    for values, gaps in zip(shares.values(), gaps_of_servers, strict=True):
        absences = gaps.difference(set.intersection(*gaps_of_servers))
        for index in {index + distance for index in absences for distance in (-1, 1)} - gaps - {-1, len(values)}:
            values[index] = 0
    return dict(shares)


def _bound_sum(measure: Measure, servers: Sequence[StoredColumns], shares: dict[StoredColumns, Values]) -> Track:
    """The peak of a sum is at least its average and any server's maximum, and at most the sum of the maximums."""
    maximums = [server.read(measure.name, Column.MAXIMUM) for server in servers]
    parts = [[*map(mul, each.read(measure.name, Column.AVERAGE), shares[each], strict=True)] for each in servers]
    averages: Values = reduce(_add, parts)
    return Track(servers[0].grid, averages, reduce(take_higher, maximums, averages), reduce(_add, maximums))


def _bound_average(measure: Measure, servers: Sequence[StoredColumns]) -> Track:
    """The peak of a duration is at least its average. Nothing limits it."""
    quotients = [_divide(*(each.read(name, Column.AVERAGE) for name in measure.stored_metrics)) for each in servers]
    averages = reduce(take_higher, quotients)
    return Track(servers[0].grid, averages, averages, [inf if average > 0 else average for average in averages])


def _fill_in(track: Track, other: Track, indexes: Collection[int]) -> Track:
    """Return a track with the values of another one at these indexes."""
    if len(indexes) == track.grid.intervals:
        return other
    averages, peaks, ceilings = list(track.averages), list(track.peaks), list(track.ceilings)
    for index in indexes:
        averages[index], peaks[index] = other.averages[index], other.peaks[index]
        ceilings[index] = other.ceilings[index]
    return Track(track.grid, averages, peaks, ceilings)


def list_names_in_summaries(measure: Measure) -> list[str]:
    """Return a name for each of the `Figures`. They are stored as maximums, which keep their precision."""
    return [f"{measure.name}:{figure}" for figure in Figures._fields]


def pack_summary(tracks: dict[Measure, Track], block_at: int) -> bytes:
    """Return the block of SUMMARIES that starts at `block_at`, from tracks with a finer grid."""
    buckets_by_name: dict[str, Buckets] = {}
    for measure, track in tracks.items():
        times = range(block_at, block_at + SUMMARIES.span_ms, SUMMARIES.step_ms)
        figures = [track.sum_up(track.grid.find_indexes(at, at + SUMMARIES.step_ms)) for at in times]
        for index, name in enumerate(list_names_in_summaries(measure)):
            buckets_by_name[name] = [(0, 0, each[index]) if each else None for each in figures]
    return blocks.pack(buckets_by_name)


def read_summaries(measures: Iterable[Measure], cluster: StoredColumns) -> dict[Measure, Track]:
    tracks = {}
    for measure in in_thread_slices(measures):
        columns = (cluster.read(name, Column.MAXIMUM) for name in list_names_in_summaries(measure))
        averages, peaks, ceilings, covered_ms = columns
        tracks[measure] = Track(cluster.grid, averages, peaks, ceilings, covered_ms, has_rounded_averages=False)
    return tracks


def _divide(sums: Values, counts: Values) -> Values:
    return [total / number if number > 0 else nan for total, number in zip(sums, counts, strict=True)]


def _add(first: Values, second: Values) -> Values:
    totals = list(map(add, first, second, strict=True))
    for index in find_gaps(totals):
        totals[index] = second[index] if isnan(first[index]) else first[index]
    return totals


def take_higher(first: Values, second: Values) -> Values:
    return [one if one >= other or isnan(other) else other for one, other in zip(first, second, strict=True)]


def find_gaps(values: Iterable[float]) -> Iterator[int]:
    return compress(count(), map(isnan, values))


def _list_known(values: Values) -> Values:
    return [*filterfalse(isnan, values)] if isnan(sum(values)) else values
