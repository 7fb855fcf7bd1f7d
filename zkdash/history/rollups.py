"""Roll up samples by minutes and quarters of an hour, as compressed blocks, and read them as series for charts.

A block is a version byte and zstd of: the number of names (u16), each name (u8 length, UTF-8), the number of
buckets (u16), and for each name three columns (minimum, average, maximum) of float32, NaN for unknown. The bytes
of a column's numbers are grouped by significance, which compresses better.

Merging never removes values: where there are no samples, a block keeps its values. So it's safe to repeat.
"""

from __future__ import annotations

import math
import struct
import sys
from array import array
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby, pairwise
from typing import Any

from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.ensemble.samples import CHARTED, COUNTERS, MAX_GAP_MS, increase
from zkdash.store import server_history
from zkdash.store.schema import Connection

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd
VERSION = b"\x01"
LEVEL = 6
MAX_BYTES = 1 << 20
_NAN = math.nan
_LARGEST = 3.4e38
# Averages and rates are stored with a precision of 1/1024. The other digits are noise, and would take the most space.
_COARSE = b"\xff\xff\xe0\x00"[::-1]
Bucket = tuple[float, float, float]
"""(minimum, average, maximum)."""
Buckets = list[Bucket | None]
"""One bucket for each interval; None if there's no data."""
QUARTER_MS = 15 * MINUTE_MS
COLUMNS = {"up": "ok"}
"""The columns of metrics whose column has a different name."""
Points = Iterable[tuple[int, float | None]]


class BrokenBlock(ValueError):
    """The bytes aren't a valid block."""


def pack(columns: Mapping[str, Buckets]) -> bytes:
    """Return a block with these `columns`, which have equal lengths. Metrics without any values are left out."""
    known = {name: buckets for name, buckets in columns.items() if any(buckets)}
    count = len(next(iter(known.values()), ()))
    parts = [struct.pack(">H", len(known))]
    parts += [struct.pack("B", len(raw)) + raw for raw in (name.encode() for name in known)]
    parts.append(struct.pack(">H", count))
    for name, buckets in known.items():
        for place in range(3):
            parts.append(_column((_NAN if bucket is None else bucket[place] for bucket in buckets),
                                 coarse=place == 1 or name in COUNTERS))  # fmt: skip
    return VERSION + zstd.compress(b"".join(parts), level=LEVEL)


def unpack(block: bytes, wanted: Iterable[str] | None = None) -> dict[str, Buckets]:
    """Return the columns of a block, or only the `wanted` ones. Raises BrokenBlock."""
    if block[:1] != VERSION:
        raise BrokenBlock(f"a block of version {block[:1]!r}")
    try:
        raw = zstd.ZstdDecompressor().decompress(block[1:], max_length=MAX_BYTES)
        (names_count,) = struct.unpack_from(">H", raw)
        at, names = 2, []
        for _ in range(names_count):
            length = raw[at]
            names.append(raw[at + 1 : at + 1 + length].decode())
            at += 1 + length
        (count,) = struct.unpack_from(">H", raw, at)
        at += 2
        if len(raw) != at + names_count * 3 * 4 * count:
            raise BrokenBlock("a block of another length than it says")
    except (zstd.ZstdError, struct.error, IndexError, UnicodeDecodeError) as error:
        raise BrokenBlock(str(error)) from error
    asked = None if wanted is None else set(wanted)
    size = 4 * count
    buckets: dict[str, Buckets] = {}
    for number, name in enumerate(names):
        if asked is None or name in asked:
            low, average, high = (_numbers(raw, at + (3 * number + place) * size, count) for place in range(3))
            buckets[name] = [
                None if a != a else (a, min(max(b, a), c), c) for a, b, c in zip(low, average, high, strict=True)
            ]
    return buckets


def _column(values: Iterable[float], *, coarse: bool) -> bytes:
    numbers = array("f", [max(-_LARGEST, min(value, _LARGEST)) if value == value else _NAN for value in values])
    if sys.byteorder == "big":
        numbers.byteswap()
    raw = numbers.tobytes()
    if coarse:
        mask = int.from_bytes(_COARSE * len(numbers), "little")
        raw = (int.from_bytes(raw, "little") & mask).to_bytes(len(raw), "little")
    return b"".join(raw[place::4] for place in range(4))


def _numbers(raw: bytes, at: int, count: int) -> array[float]:
    whole = bytearray(4 * count)
    for place in range(4):
        whole[place::4] = raw[at + place * count : at + (place + 1) * count]
    numbers = array("f", bytes(whole))
    if sys.byteorder == "big":
        numbers.byteswap()
    return numbers


def rates(points: Iterable[tuple[int, float | None]], *, begins_at_0: bool = True) -> Iterator[tuple[int, float]]:
    """Yield (time, increase per second since the previous point) of a counter.

    `points` are (UTC ms, value), sorted by time. If a counter falls without beginning at 0 again, its increase is
    unknown.
    """
    known = ((at, value) for at, value in points if value is not None)
    for (before_at, before), (at, value) in pairwise(known):
        if 0 < at - before_at <= MAX_GAP_MS and (begins_at_0 or value >= before):
            yield at, increase(before, value) * 1000 / (at - before_at)


def transactions(points: Sequence[tuple[int, int | None]]) -> Iterator[tuple[int, float]]:
    """Yield (time, transactions per second since the previous point), from zxids.

    Across an election, it's unknown. The zxid falls if somebody restores a backup.
    """
    known = ((at, zxid) for at, zxid in points if zxid is not None)
    for _, epoch in groupby(known, key=lambda point: point[1] >> 32):
        yield from rates(epoch, begins_at_0=False)


def collect(points: Iterable[tuple[int, float | None]], start: int, step: int, count: int) -> Buckets:
    """Group points into `count` buckets of `step` ms, beginning at `start`. Points outside this range are ignored."""
    grouped: list[list[float]] = [[] for _ in range(count)]
    for at, value in points:
        index = (at - start) // step
        if value is not None and 0 <= index < count:
            grouped[index].append(value)
    return [_bucket(min(values), values, max(values)) if values else None for values in grouped]


def merge(
    parts: Iterable[tuple[int, Sequence[Bucket | None]]], part_step: int, start: int, step: int, count: int
) -> Buckets:
    """Combine narrow buckets into wider ones. Their averages have equal weights.

    `parts` are (start, buckets of `part_step` ms).
    """
    grouped: list[list[Bucket]] = [[] for _ in range(count)]
    for part_start, buckets in parts:
        for number, bucket in enumerate(buckets):
            index = (part_start + number * part_step - start) // step
            if bucket is not None and 0 <= index < count:
                grouped[index].append(bucket)
    return [_union(several) if several else None for several in grouped]


def _union(several: list[Bucket]) -> Bucket:
    low, average, high = zip(*several, strict=True)
    return _bucket(min(low), average, max(high))


def _bucket(low: float, averages: Sequence[float], high: float) -> Bucket:
    """Return a bucket whose average is between `low` and `high`, even after rounding errors."""
    return low, min(max(sum(averages) / len(averages), low), high), high


@dataclass(frozen=True, slots=True)
class Resolution:
    """A resolution of the history: buckets of `step_ms`, in blocks of `span_ms`."""

    step_ms: int
    span_ms: int

    @property
    def step_s(self) -> int:
        return self.step_ms // 1000

    @property
    def count(self) -> int:
        """The number of buckets in a block."""
        return self.span_ms // self.step_ms


MINUTES = Resolution(MINUTE_MS, HOUR_MS)
QUARTERS = Resolution(QUARTER_MS, DAY_MS)
LEVELS = (MINUTES, QUARTERS)
# Charts use the coarsest resolution that still has nearly as many points as requested.
_WIDEST_OF_SAMPLES_MS = 30_000
_WIDEST_OF_MINUTES_MS = 5 * MINUTE_MS


def level_for(since: int, until: int, points: int, oldest: Mapping[int, int]) -> Resolution | None:
    """Return the resolution for a chart; None for the samples themselves.

    `oldest` is {step in seconds, 0 for samples: start of the oldest data}, UTC ms. A resolution without data at
    `since` is skipped if another one has some. Blocks may begin before their first data, so a block that contains the
    oldest data of a finer resolution adds none.
    """
    oldest = dict(oldest)
    for level, finer in ((MINUTES, 0), (QUARTERS, MINUTES.step_s)):
        at, finer_at = oldest.get(level.step_s), oldest.get(finer)
        if at is not None and finer_at is not None and at <= finer_at < at + level.span_ms:
            oldest[level.step_s] = finer_at
    width = (until - since) / max(1, points)
    begin = max(since, min(oldest.values(), default=since))
    if width <= _WIDEST_OF_SAMPLES_MS and oldest.get(0, begin) <= begin:
        return None
    if width <= _WIDEST_OF_MINUTES_MS and oldest.get(MINUTES.step_s, begin) <= begin + MINUTE_MS:
        return MINUTES
    return QUARTERS


def grid(since: int, until: int, points: int, unit: int) -> tuple[int, int, int]:
    """Return (start, step, count) of the intervals that cover a range.

    There are at most `points` of them (at least 2), and `step` is a multiple of `unit` ms.
    """
    span, points = until - since, max(2, points)
    step = _multiple(span, points, unit)
    if _steps(since, until, step) > points:
        step = _multiple(span, points - 1, unit)  # a range that begins within a step needs one more
    return since // step * step, step, _steps(since, until, step)


def _multiple(span: int, points: int, unit: int) -> int:
    """Return the smallest multiple of `unit` that covers `span` in `points` steps."""
    return max(1, -(-span // (unit * points))) * unit


def _steps(since: int, until: int, step: int) -> int:
    """Return how many aligned steps overlap a range."""
    return max(1, -(-(until - since // step * step) // step))


def column_of(metric: str) -> str:
    return COLUMNS.get(metric, metric)


def points_of(metric: str, points: Sequence[tuple[int, Any]]) -> Points:
    """Return the values of a metric for charts: the rate per second for a counter, else the value itself.

    `points` are (time, the column's value).
    """
    if metric == "zxid":
        return transactions(points)
    if metric in COUNTERS:
        return rates(points)
    return [(at, None if value is None else float(value)) for at, value in points]


def add_hour(
    before: bytes | None, level: Resolution, block_at: int, rows: Sequence[tuple[Any, ...]], since: int, until: int
) -> bytes | None:
    """Merge samples of since <= at < until into the block that starts at `block_at`. Return None if there's no data.

    `rows` are (server, at, *the columns of CHARTED). They may start before `since`, to calculate the first rate.
    """
    known = _opened(before)
    columns: dict[str, Buckets] = {}
    for number, name in enumerate(CHARTED):
        points = points_of(name, [(row[1], row[2 + number]) for row in rows])
        new = collect((point for point in points if since <= point[0] < until), block_at, level.step_ms, level.count)
        old = known.get(name, new)
        columns[name] = [kept if added is None else added for added, kept in zip(new, old, strict=True)]
    return pack(columns) if any(map(any, columns.values())) else None


def _opened(block: bytes | None, wanted: Iterable[str] | None = None) -> dict[str, Buckets]:
    """Return the columns of a block, or only the `wanted` ones. Return {} if the block is missing or invalid."""
    try:
        return unpack(block or b"", wanted)
    except BrokenBlock:
        return {}


SAMPLE_MS = 1000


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
    """The stored data: `blocks` are (server, start, block), `samples` (server, at, *columns) for data not rolled up.

    `rolled` is {server: time (UTC ms) up to which blocks are used}.
    """

    level: Resolution | None
    rolled: Mapping[int, int]
    blocks: list[tuple[int, int, bytes]] = field(default_factory=list)
    samples: list[tuple[Any, ...]] = field(default_factory=list)


async def fetch(
    connection: Connection, query: SeriesQuery, oldest: Mapping[int, int], rolled: Mapping[int, int]
) -> SeriesRows:
    """Read the data for a query. `rolled` is {server: time (UTC ms) up to which its samples are rolled up}."""
    level = level_for(query.since, query.until, query.points, oldest)
    rows = SeriesRows(level, {server: rolled.get(server, 0) if level else 0 for server in query.servers})
    columns = [column_of(metric) for metric in query.metrics]
    if level is not None:
        ids, since = list(query.servers), query.since // level.span_ms * level.span_ms
        rows.blocks = await server_history.blocks(connection, ids, level.step_s, since, query.until)
    begins: dict[int, list[int]] = {}
    for server in query.servers:
        begins.setdefault(max(query.since, rows.rolled[server]), []).append(server)
    for begin, servers in begins.items():
        if begin < query.until:
            rows.samples += await server_history.read(connection, servers, columns, begin - MAX_GAP_MS, query.until)
    return rows


def draw(query: SeriesQuery, rows: SeriesRows) -> Series:
    """Return the series for the data. Pure; run it in a thread if there's a lot of data."""
    level = rows.level
    start, step, count = grid(query.since, query.until, query.points, _unit(rows))
    by_server: dict[int, list[tuple[Any, ...]]] = {server: [] for server in query.servers}
    for row in rows.samples:
        by_server[row[0]].append(row)
    opened: dict[int, list[tuple[int, dict[str, Buckets]]]] = {server: [] for server in query.servers}
    for server, at, data in rows.blocks:
        opened[server].append((at, _opened(data, query.metrics)))
    series: dict[tuple[str, str], Sequence[Bucket | None]] = {}
    for server, name in query.servers.items():
        fresh = max(query.since, rows.rolled[server])
        for number, metric in enumerate(query.metrics):
            points = points_of(metric, [(row[1], row[2 + number]) for row in by_server[server]])
            within = [point for point in points if fresh <= point[0] < query.until]
            if level is None:
                series[name, metric] = collect(within, start, step, count)
                continue
            parts = [(at, columns[metric]) for at, columns in opened[server] if metric in columns]
            tail_start, _, tail_count = grid(fresh, max(query.until, fresh + 1), 1 << 30, level.step_ms)
            parts.append((tail_start, collect(within, tail_start, level.step_ms, tail_count)))
            series[name, metric] = _only_since(query, merge(parts, level.step_ms, start, step, count), start, step)
    times = [start + number * step for number in range(count)]
    return Series(times, series, step, rolled=level is not None)


def _only_since(query: SeriesQuery, buckets: Buckets, start: int, step: int) -> Buckets:
    """Replace all buckets after the end of the query with None."""
    return [bucket if start + number * step < query.until else None for number, bucket in enumerate(buckets)]


def _unit(rows: SeriesRows) -> int:
    """Return the smallest step for a chart: that of rolled-up data, else the samples' interval, to avoid gaps."""
    if rows.level is not None:
        return rows.level.step_ms
    gaps = sorted(
        later[1] - earlier[1]
        for earlier, later in zip(rows.samples, rows.samples[1:], strict=False)
        if earlier[0] == later[0]
    )
    usual = gaps[len(gaps) // 2] if gaps else SAMPLE_MS
    # A little wider, because samples aren't exactly periodic.
    return max(SAMPLE_MS, min(-(-(usual + usual // 10) // SAMPLE_MS) * SAMPLE_MS, MINUTES.step_ms * 5))


def known(metrics: Collection[str]) -> tuple[str, ...]:
    """Return the requested metrics, each once. Raises ValueError for one without a history."""
    for metric in metrics:
        if metric not in CHARTED:
            raise ValueError(f"{metric} has no history; there are {', '.join(CHARTED)}")
    return tuple(dict.fromkeys(metrics))
