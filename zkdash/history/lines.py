"""Read the history of a cluster's servers as one line, with its average and peak.

A time range is put together from pieces: the coarsest resolution that is fine enough for most of it, and finer ones for
its ends. All of them keep the peak of the samples, so it doesn't depend on how many points are drawn.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import reduce
from itertools import batched, filterfalse
from math import isnan, nan
from typing import Any, NamedTuple

from zkdash.common.priority import in_thread_slices
from zkdash.common.spans import DAY_MS
from zkdash.ensemble.samples import MAX_GAP_MS
from zkdash.history import rollups, tracks
from zkdash.history.measures import MAX_ROUND_MS, Measure, Rounds, list_stored_metrics
from zkdash.history.rollups import MINUTES, QUARTERS, SAMPLES_STEP_S, SUMMARIES, Grid, Resolution, round_down, round_up
from zkdash.history.tracks import SUMMARISED_MEASURES, StoredColumns, Track, Values
from zkdash.store import server_history
from zkdash.store.rows import Row
from zkdash.store.schema import Connection
from zkdash.store.server_history import WHOLE_CLUSTER, Block, Extent

MAX_POINTS = 300
_MIN_RANGE_FOR_SUMMARIES_MS = 25 * DAY_MS
"""From here on, they have at least 200 points."""


@dataclass(frozen=True, slots=True)
class Line:
    """The highest value in each interval of the grid, NaN without data. The average leaves out gaps.

    The true peak is between `peak` and `ceiling`. They only differ if it has to be estimated from the servers' blocks.
    """

    grid: Grid
    values: Values
    average: float
    peak: float
    ceiling: float


@dataclass(frozen=True, slots=True, kw_only=True)
class LineQuery:
    """A query for since <= time < until (UTC ms). Empty `servers` mean all. `resolution` is the coarsest to use."""

    measures: Sequence[Measure]
    servers: Collection[str]
    since: int
    until: int
    resolution: Resolution | None


class Piece(NamedTuple):
    """A part of a time range, and the resolution in which it's read; None for the samples."""

    resolution: Resolution | None
    since: int
    until: int


@dataclass(slots=True)
class ClusterRows:
    """The stored data of a cluster for a query. `own_id` is that of its own blocks; None if they don't apply."""

    server_ids: list[int]
    own_id: int | None
    pieces: list[Piece]
    blocks: dict[tuple[Piece, int], list[Block]] = field(default_factory=lambda: defaultdict(list))
    samples: dict[Piece, list[tuple[Any, ...]]] = field(default_factory=lambda: defaultdict(list))

    def list_ids(self, piece: Piece) -> list[int]:
        """Return whose rows a piece needs."""
        own_ids = [] if self.own_id is None or piece.resolution is None else [self.own_id]
        return own_ids if piece.resolution is SUMMARIES else [*self.server_ids, *own_ids]


def choose_resolution(
    measures: Collection[Measure], since: int, until: int, oldest_at_by_step_s: Mapping[int, int]
) -> Resolution | None:
    """Return the resolution of the servers' own charts, or SUMMARIES for a long range."""
    if until - since >= _MIN_RANGE_FOR_SUMMARIES_MS and set(measures) <= set(SUMMARISED_MEASURES):
        return SUMMARIES
    return rollups.choose_resolution(since, until, rollups.DEFAULT_POINTS, oldest_at_by_step_s)


async def plan_pieces(
    connection: Connection,
    query: LineQuery,
    server_rows: Iterable[Row],
    *,
    oldest_at_by_step_s: Mapping[int, int],
    rolled_up_until_by_id: Mapping[int, int],
) -> dict[str, ClusterRows]:
    """Return what has to be read for each cluster that has a history."""
    id_by_name_by_cluster: dict[str, dict[str, int]] = defaultdict(dict)
    for row in server_rows:
        id_by_name_by_cluster[row["cluster"]][row["server"]] = row["id"]
    clusters = list(id_by_name_by_cluster)

    async def find_extents(resolution: Resolution) -> dict[int | None, Extent]:
        return {
            each.server_id: each for each in await server_history.find_extents(connection, resolution.step_s, clusters)
        }

    own_ids = [id_by_name.get(WHOLE_CLUSTER, 0) for id_by_name in id_by_name_by_cluster.values()]
    is_rolled_up = all(rolled_up_until_by_id.get(own_id, 0) >= query.until for own_id in own_ids)
    extents = await find_extents(MINUTES) if query.resolution and not is_rolled_up else {}
    summaries = await find_extents(SUMMARIES) if query.resolution is SUMMARIES else {}

    rows_by_cluster = {}
    for cluster, id_by_name in id_by_name_by_cluster.items():
        own_id = id_by_name.pop(WHOLE_CLUSTER, None)
        server_ids = [each for name, each in id_by_name.items() if not query.servers or name in query.servers]

        samples_since = query.since
        if query.resolution:
            last_block_at = extents[own_id].last_block_at if own_id in extents else None  # it may be incomplete
            rolled_up_until = rolled_up_until_by_id.get(own_id or 0, last_block_at or 0)
            samples_since = _find_start_of_samples(query, rolled_up_until, filter(None, map(extents.get, server_ids)))

        if len(server_ids) < len(id_by_name):
            own_id = None
        pieces = _cover_with_blocks(query, samples_since, summaries.get(own_id), oldest_at_by_step_s)
        if samples_since < query.until:
            pieces.append(Piece(None, samples_since, query.until))
        rows_by_cluster[cluster] = ClusterRows(server_ids, own_id, pieces)
    return rows_by_cluster


def _find_start_of_samples(query: LineQuery, rolled_up_until: int, servers: Iterable[Extent]) -> int:
    """Return the time in the range from which the samples are used, because they may not be rolled up yet."""
    first_times = [each.first_sample_at for each in servers if each.first_sample_at is not None]
    if not first_times:
        return query.until
    return min(max(query.since, rolled_up_until, round_down(min(first_times), QUARTERS.step_ms)), query.until)


def _cover_with_blocks(
    query: LineQuery, until: int, summaries: Extent | None, oldest_at_by_step_s: Mapping[int, int]
) -> list[Piece]:
    """Return the pieces from the start of the range to `until`."""
    if query.resolution is not SUMMARIES:
        return _cover(Piece(query.resolution, query.since, until), oldest_at_by_step_s)

    start = end = until
    if summaries and summaries.first_block_at is not None and summaries.last_block_at is not None:
        start = max(round_up(query.since, SUMMARIES.step_ms), summaries.first_block_at)
        end = min(round_down(until, SUMMARIES.step_ms), summaries.last_block_at + SUMMARIES.span_ms)
    if start >= end:
        return _cover(Piece(QUARTERS, query.since, until), oldest_at_by_step_s)
    return [
        *_cover(Piece(QUARTERS, query.since, start), oldest_at_by_step_s),
        Piece(SUMMARIES, start, end),
        *_cover(Piece(QUARTERS, end, until), oldest_at_by_step_s),
    ]


def _cover(piece: Piece, oldest_at_by_step_s: Mapping[int, int]) -> list[Piece]:
    """Split off the ends that lie within a bucket, as far as a finer resolution still has them."""
    resolution, since, until = piece
    if since >= until:
        return []
    if resolution is None:
        return [piece]

    finer = MINUTES if resolution is QUARTERS else None
    finer_since = oldest_at_by_step_s.get(finer.step_s if finer else SAMPLES_STEP_S, until)
    last_bucket_at = max(round_down(until, resolution.step_ms), since)
    end = last_bucket_at if finer_since <= last_bucket_at else until
    start = min(round_up(since, resolution.step_ms), end) if finer_since <= since else since
    return [
        *_cover(Piece(finer, since, start), oldest_at_by_step_s),
        *([Piece(resolution, start, end)] if start < end else []),
        *_cover(Piece(finer, end, until), oldest_at_by_step_s),
    ]


async def read_rows(connection: Connection, measures: Sequence[Measure], clusters: Iterable[ClusterRows]) -> None:
    """Add the blocks and samples of their pieces to these clusters. Most have the same pieces, and share the query."""
    cluster_by_id_by_piece: dict[Piece, dict[int, ClusterRows]] = defaultdict(dict)
    for cluster in clusters:
        for piece in cluster.pieces:
            cluster_by_id_by_piece[piece] |= dict.fromkeys(cluster.list_ids(piece), cluster)

    columns = list_stored_metrics(measures)
    is_one_gauge = len(columns) == 1 and not measures[0].is_combined  # then rounds don't matter
    for piece, cluster_by_id in cluster_by_id_by_piece.items():
        resolution, since, until = piece
        ids = list(cluster_by_id)
        if resolution is None:  # the first rate needs an earlier sample, and the last round later ones
            samples = await server_history.read_samples(
                connection, ids, columns, since - MAX_GAP_MS, until + MAX_ROUND_MS, skip_empty=is_one_gauge
            )
            for sample in samples:
                cluster_by_id[sample[0]].samples[piece].append(sample)
        else:
            since = round_down(since, resolution.span_ms)
            for block in await server_history.find_blocks(connection, ids, resolution.step_s, since=since, until=until):
                cluster_by_id[block.server_id].blocks[piece, block.server_id].append(block)


def build_lines(query: LineQuery, rows_by_cluster: Mapping[str, ClusterRows]) -> dict[str, dict[str, Line]]:
    """Return the lines with data by cluster and measure. Run it in a thread."""
    return {cluster: _build_cluster_lines(query, rows) for cluster, rows in in_thread_slices(rows_by_cluster.items())}


def _build_cluster_lines(query: LineQuery, rows: ClusterRows) -> dict[str, Line]:
    if query.resolution:
        step_ms, sample_step_ms = query.resolution.step_ms, MINUTES.step_ms
    else:
        step_ms = sample_step_ms = rollups.estimate_sample_interval_ms(rows.samples[rows.pieces[0]])
    grid = rollups.build_grid(query.since, query.until, MAX_POINTS, step_ms)

    tracks_by_measure = build_tracks(query, rows, sample_step_ms)
    lines = {measure.name: _build_line(each, grid) for measure, each in in_thread_slices(tracks_by_measure.items())}
    return {name: line for name, line in lines.items() if line is not None}


def build_tracks(query: LineQuery, rows: ClusterRows, sample_step_ms: int) -> Mapping[Measure, list[Track]]:
    """Return a track for each piece that may have data. Run it in a thread."""
    tracks_by_measure = defaultdict(list)
    for piece in rows.pieces:
        if piece.resolution:
            found = build_tracks_of_blocks(query.measures, rows, piece)
        else:
            found = _build_tracks_of_samples(query.measures, rows.samples[piece], piece, sample_step_ms)
        for measure, track in found.items():
            tracks_by_measure[measure].append(track)
    return tracks_by_measure


def build_tracks_of_blocks(measures: Sequence[Measure], rows: ClusterRows, piece: Piece) -> dict[Measure, Track]:
    resolution, since, until = piece
    times = [block.at for each in rows.list_ids(piece) for block in rows.blocks[piece, each]]
    if resolution is None or not times:
        return {}
    since, until = max(since, min(times)), min(until, max(times) + resolution.span_ms)  # it may be a thousand years
    grid = rollups.align_grid(since, until, step=resolution.step_ms)

    def open_blocks(owner_id: int | None, names: Iterable[str]) -> StoredColumns:
        return StoredColumns([] if owner_id is None else rows.blocks[piece, owner_id], resolution, grid, names)

    if resolution is SUMMARIES:
        names = [name for measure in measures for name in tracks.list_names_in_summaries(measure)]
        return tracks.read_summaries(measures, open_blocks(rows.own_id, names))
    servers = [open_blocks(each, tracks.list_names_in_server_blocks(measures)) for each in rows.server_ids]
    own_id = rows.own_id if any(measure.is_combined for measure in measures) else None
    cluster = open_blocks(own_id, tracks.list_names_in_cluster_blocks(measures))
    return tracks.combine_blocks(measures, cluster, servers)


def _build_tracks_of_samples(
    measures: Sequence[Measure], samples: Sequence[tuple[Any, ...]], piece: Piece, step_ms: int
) -> dict[Measure, Track]:
    times = [sample[1] for sample in samples if piece.since <= sample[1] < piece.until]
    if not times:
        return {}
    grid = rollups.align_grid(min(times), max(times) + 1, step=step_ms)
    rounds = Rounds(samples, list_stored_metrics(measures))
    return {
        measure: Track.of_buckets(grid, rounds.to_buckets(measure, grid, since=piece.since, until=piece.until))
        for measure in in_thread_slices(measures)
    }


def _build_line(parts: Sequence[Track], grid: Grid) -> Line | None:
    """Return None if there's no data."""
    figures = [each for track in parts if (each := track.sum_up())]
    if not figures:
        return None
    return Line(
        grid,
        values=reduce(tracks.take_higher, (_keep_highest(track.peaks, track.grid, grid) for track in parts)),
        average=sum(each.average * each.covered_ms for each in figures) / sum(each.covered_ms for each in figures),
        peak=max(each.peak for each in figures),
        ceiling=max(each.ceiling for each in figures),
    )


def _keep_highest(values: Values, narrow: Grid, wide: Grid) -> Values:
    """Return the highest value in each interval of a wider grid."""
    first_index, offset_ms = divmod(narrow.start - wide.start, wide.step)
    per_group = wide.step // narrow.step
    first_length = per_group - offset_ms // narrow.step
    groups = [values[:first_length], *batched(values[first_length:], per_group, strict=False)]
    highs = list(map(max, groups))
    for index in tracks.find_gaps(highs):  # max() only returns NaN if it comes first
        highs[index] = max(filterfalse(isnan, groups[index]), default=nan)

    return [nan] * first_index + highs + [nan] * (wide.intervals - first_index - len(highs))
