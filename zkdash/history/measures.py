"""What the line of a cluster shows, and how its servers are combined in each round of probes.

The maximums of different servers have different times, so a cluster's peak can't be computed from their blocks. It's
computed from the samples, and stored in blocks of the cluster itself.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import groupby
from operator import itemgetter
from typing import Any

from zkdash.history import blocks, rollups
from zkdash.history.blocks import Buckets, Column
from zkdash.history.rollups import Grid, Resolution

MAX_ROUND_MS = 5000
"""How far apart the responses to one round of probes can be."""
ROLLED_UP = "rolled_up"
"""In a cluster's block, this has a value in each bucket whose samples were rolled up, even if there were none."""
_MAX_VALUE = 1e36
"""Larger ones, which only a faulty server reports, don't fit into a block."""
_SUMMED_METRICS = ("packets_received", "packets_sent", "num_alive_connections", "outstanding_requests")
_DURATIONS = ("readlatency", "updatelatency", "fsynctime", "snapshottime", "election_time")
"""Of these, servers report the sum and the number of measurements."""


@dataclass(frozen=True, slots=True)
class Measure:
    """What a line shows: the sum of the servers if it `is_summed`, else the highest of them."""

    name: str

    @property
    def is_summed(self) -> bool:
        return self.name in _SUMMED_METRICS

    @property
    def is_average(self) -> bool:
        """Whether a server's value is the first of the `stored_metrics` divided by the second."""
        return self.name in _DURATIONS

    @property
    def stored_metrics(self) -> tuple[str, ...]:
        return (f"sum_{self.name}", f"cnt_{self.name}") if self.is_average else (self.name,)

    @property
    def is_combined(self) -> bool:
        """Whether it's in the cluster's blocks. The peak of any other measure is a maximum in a server's block."""
        return self.is_summed or self.is_average

    @property
    def combined_name(self) -> str:
        """Its name in the cluster's blocks."""
        return f"combined_{self.name}"


def list_stored_metrics(measures: Sequence[Measure]) -> tuple[str, ...]:
    """Return the metrics that these measures need. Raises ValueError for one without a history."""
    return rollups.validate_metrics([metric for measure in measures for metric in measure.stored_metrics])


COMBINED_MEASURES = tuple(map(Measure, (*_SUMMED_METRICS, *_DURATIONS)))


class Rounds:
    """The samples of a cluster by round of probes. `samples` are (server, at, *metrics), sorted by server and time."""

    def __init__(self, samples: Sequence[tuple[Any, ...]], metrics: Sequence[str]) -> None:
        self._metrics = metrics
        self._samples_by_server = {server: list(rows) for server, rows in groupby(samples, key=itemgetter(0))}
        self._samples = samples

    @cached_property
    def _rounds(self) -> list[Sequence[tuple[int, int]]]:
        return list(_split_into_rounds(sorted((sample[1], sample[0]) for sample in self._samples)))

    @cached_property
    def _index_by_server_and_time(self) -> dict[int, dict[int, int]]:
        indexes: dict[int, dict[int, int]] = defaultdict(dict)
        for index, responses in enumerate(self._rounds):
            for at, server in responses:
                indexes[server][at] = index
        return indexes

    def to_buckets(self, measure: Measure, grid: Grid, *, since: int, until: int) -> Buckets:
        """Return the rounds that began at since <= time < until. Minimums are 0, because nothing shows them."""
        if not measure.is_combined:
            return self._take_highest_server(measure, grid, since=since, until=until)

        sizes_and_values_by_interval = defaultdict(list)
        for index, value in self._combine_servers(measure).items():
            responses = self._rounds[index]
            began_at, _server = responses[0]
            if since <= began_at < until:
                sizes_and_values_by_interval[(began_at - grid.start) // grid.step].append((len(responses), value))

        buckets: Buckets = [None] * grid.intervals
        for interval, sizes_and_values in sizes_and_values_by_interval.items():
            # A change of state is stored without the other servers, so such a round would lower the average.
            full_size, _value = max(sizes_and_values)
            of_full_rounds = [value for size, value in sizes_and_values if size == full_size]
            high = max(value for _size, value in sizes_and_values)
            average = sum(of_full_rounds) / len(of_full_rounds)
            buckets[interval] = 0, average, round_figure(high)
        return buckets

    def _take_highest_server(self, measure: Measure, grid: Grid, *, since: int, until: int) -> Buckets:
        """Return the highest average and maximum of any server, as from their blocks. That needs no rounds."""
        buckets: Buckets = [None] * grid.intervals
        for samples in self._samples_by_server.values():
            points = [(at, value) for at, value in self._extract_points(measure, samples) if since <= at < until]
            for index, bucket in enumerate(rollups.collect_into_buckets(points, *grid)):
                if bucket:
                    _minimum, average, high = buckets[index] or bucket
                    buckets[index] = 0, max(average, bucket[Column.AVERAGE]), max(high, bucket[Column.MAXIMUM])
        return buckets

    def _combine_servers(self, measure: Measure) -> dict[int, float]:
        """Return the value of each round that has one, by its index."""
        is_summed = measure.is_summed
        value_by_index: dict[int, float] = {}
        for server, samples in self._samples_by_server.items():
            index_by_time = self._index_by_server_and_time[server]
            for at, value in self._extract_points(measure, samples):
                index = index_by_time[at]
                so_far = value_by_index.get(index, 0)
                value_by_index[index] = so_far + value if is_summed else max(so_far, value)
        return value_by_index

    def _extract_points(self, measure: Measure, samples: Sequence[tuple[Any, ...]]) -> list[tuple[int, float]]:
        points, *of_counts = (
            rollups.extract_points(name, self._metrics.index(name), samples) for name in measure.stored_metrics
        )
        if measure.is_average:
            counts = dict(of_counts[0])
            points = [(at, total / count) for at, total in points if total is not None and (count := counts.get(at))]
        return [(at, value) for at, value in points if value is not None and 0 <= value < _MAX_VALUE]  # -1 is no value


def _split_into_rounds(responses: Sequence[tuple[int, int]]) -> Iterator[Sequence[tuple[int, int]]]:
    """Group sorted pairs of time and server. A round has each server once, and ends at the longest possible pause."""
    start = 0
    last_index_by_server: dict[int, int] = {}
    for index, (at, server) in enumerate(responses):
        earliest_start = max(start, last_index_by_server.get(server, -1) + 1)
        while at - responses[earliest_start][0] > MAX_ROUND_MS:
            earliest_start += 1
        last_index_by_server[server] = index

        if earliest_start > start:
            end = max(range(earliest_start, index + 1), key=lambda each: responses[each][0] - responses[each - 1][0])
            yield responses[start:end]
            start = end
    if responses:
        yield responses[start:]


def round_figure(value: float) -> float:
    """Return a value with as many digits as a legend shows. More would take most of the space in a block."""
    return round(value) if value >= 10 else float(f"{value:.2g}")


def add_rounds_to_block(
    block: bytes | None, resolution: Resolution, block_at: int, rounds: Rounds, *, since: int, until: int
) -> bytes:
    """Merge the rounds of since <= time < until into the cluster's block that starts at `block_at`."""
    grid = Grid(block_at, resolution.step_ms, resolution.buckets_per_block)
    new = {each.combined_name: rounds.to_buckets(each, grid, since=since, until=until) for each in COMBINED_MEASURES}
    times = range(block_at, block_at + resolution.span_ms, resolution.step_ms)
    new[ROLLED_UP] = [(1, 1, 1) if since <= at < until else None for at in times]

    # The samples of a removed server expire sooner, so a second roll-up may lack them.
    for name, old_buckets in rollups.unpack_or_ignore(block).items():
        pairs = zip(new.get(name, old_buckets), old_buckets, strict=True)
        new[name] = [max(filter(None, pair), key=itemgetter(Column.MAXIMUM), default=None) for pair in pairs]
    return blocks.pack(new)
