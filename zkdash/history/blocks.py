"""The format of a block, in which rolled-up samples are stored.

A block is a version byte and zstd of: the number of names (u16), each name (u8 length, UTF-8), the number of
buckets (u16), and for each name three columns (minimum, average, maximum) of float32, NaN for unknown. The bytes
of a column's numbers are grouped by significance, which compresses better.
"""

from __future__ import annotations

import enum
import math
import struct
import sys
from array import array
from collections.abc import Collection, Iterable, Mapping, Sequence
from compression import zstd
from functools import cache, lru_cache
from operator import itemgetter
from typing import NamedTuple

from zkdash.ensemble.samples import COUNTERS

Buckets = list[tuple[float, float, float] | None]
"""The (minimum, average, maximum) of each interval; None if there's no data."""

VERSION = b"\x01"
_COMPRESSION_LEVEL = 6
_MAX_UNPACKED_BYTES = 1 << 20
_FLOAT_BYTES = 4
_MAX_FLOAT32 = 3.4e38
_COLUMNS_PER_METRIC = 3
_HIGH_BITS_MASK = (0xFFFF_E000).to_bytes(_FLOAT_BYTES, "little")
"""Averages and rates keep a precision of 1/1024. The other digits are noise, and would take the most space."""
_UNKNOWN_BUCKET = (math.nan, math.nan, math.nan)


class Column(enum.IntEnum):
    """The columns of a metric, in the order in which they are stored."""

    MINIMUM = 0
    AVERAGE = 1
    MAXIMUM = 2


class Columns(NamedTuple):
    """The values of consecutive buckets; NaN where there's no data. An average may be just outside of its range."""

    minimums: Sequence[float]
    averages: Sequence[float]
    maximums: Sequence[float]

    @classmethod
    def of(cls, buckets: Buckets) -> Columns:
        return cls(*zip(*(bucket or _UNKNOWN_BUCKET for bucket in buckets), strict=True))


class BrokenBlock(ValueError):
    """The bytes aren't a valid block."""


def pack(buckets_by_metric: Mapping[str, Buckets]) -> bytes:
    """Return a block of metrics that have equally many buckets. Those without any values are left out."""
    metrics_with_values = {metric: buckets for metric, buckets in buckets_by_metric.items() if any(buckets)}
    bucket_count = max((len(buckets) for buckets in metrics_with_values.values()), default=0)

    parts = [struct.pack(">H", len(metrics_with_values))]
    for metric in metrics_with_values:
        name = metric.encode()
        parts.append(struct.pack("B", len(name)) + name)
    parts.append(struct.pack(">H", bucket_count))

    for metric, buckets in metrics_with_values.items():
        minimums, averages, maximums = Columns.of(buckets)
        is_rate = metric in COUNTERS
        parts.append(_encode_column(minimums, drop_low_bits=is_rate))
        parts.append(_encode_column(averages, drop_low_bits=True))
        parts.append(_encode_column(maximums, drop_low_bits=is_rate))
    return VERSION + zstd.compress(b"".join(parts), level=_COMPRESSION_LEVEL)


def unpack(block: bytes, metrics: Collection[str] | None = None) -> dict[str, Buckets]:
    """Return the buckets of all metrics in a block, or only of some. Raises BrokenBlock."""
    return {metric: _to_buckets(columns) for metric, columns in unpack_columns(block, metrics).items()}


def unpack_columns(block: bytes, metrics: Collection[str] | None = None) -> dict[str, Columns]:
    """Like `unpack`, without an object for each bucket."""
    opened = OpenBlock(block)
    names = [name for name in opened.metrics if metrics is None or name in metrics]
    return {name: Columns(*(decode_column([opened.get_columns(name)], column) for column in Column)) for name in names}


class OpenBlock:
    """A decompressed block, whose columns are only decoded if they are read. Raises BrokenBlock."""

    def __init__(self, block: bytes) -> None:
        if block[:1] != VERSION:
            raise BrokenBlock(f"a block of version {block[:1]!r}")
        try:
            self._data = zstd.ZstdDecompressor().decompress(block[1:], max_length=_MAX_UNPACKED_BYTES)
            self._header_bytes = _measure_header(self._data)
            self.metrics, self.bucket_count = _parse_header(self._data[: self._header_bytes])
        except (zstd.ZstdError, struct.error, IndexError, UnicodeDecodeError) as error:
            raise BrokenBlock(str(error)) from error

        self._column_bytes = _FLOAT_BYTES * self.bucket_count
        if len(self._data) != self._header_bytes + len(self.metrics) * _COLUMNS_PER_METRIC * self._column_bytes:
            raise BrokenBlock("a block of another length than it says")

    def get_columns(self, metric: str) -> bytes:
        """Return the columns of one of its `metrics`, for `decode_column`."""
        length = _COLUMNS_PER_METRIC * self._column_bytes
        start = self._header_bytes + self.metrics[metric] * length
        return self._data[start : start + length]


def decode_column(columns_of_blocks: Sequence[bytes], column: Column) -> array[float]:
    """Return a column of equally long blocks, one after the other. That's much faster than one at a time."""
    count = len(columns_of_blocks[0]) // (_COLUMNS_PER_METRIC * _FLOAT_BYTES)
    interleaved = bytearray(_FLOAT_BYTES * count * len(columns_of_blocks))
    for significance in range(_FLOAT_BYTES):
        start = (column * _FLOAT_BYTES + significance) * count
        part = itemgetter(slice(start, start + count))
        interleaved[significance::_FLOAT_BYTES] = b"".join(map(part, columns_of_blocks))

    numbers = array("f", interleaved)
    if sys.byteorder == "big":
        numbers.byteswap()
    return numbers


@cache
def encode_unknown_columns(bucket_count: int) -> bytes:
    return _encode_column([math.nan] * bucket_count, drop_low_bits=False) * _COLUMNS_PER_METRIC


def _measure_header(data: bytes) -> int:
    (name_count,) = struct.unpack_from(">H", data)
    offset = 2
    for _ in range(name_count):
        offset += 1 + data[offset]
    return offset + 2


@lru_cache(maxsize=64)  # nearly all blocks have one of a few headers
def _parse_header(header: bytes) -> tuple[Mapping[str, int], int]:
    """Return the index of each metric, and the number of buckets."""
    index_by_name: dict[str, int] = {}
    offset = 2
    while offset < len(header) - 2:
        end = offset + 1 + header[offset]
        index_by_name[header[offset + 1 : end].decode()] = len(index_by_name)
        offset = end

    (bucket_count,) = struct.unpack_from(">H", header, offset)
    return index_by_name, bucket_count


def _to_buckets(columns: Columns) -> Buckets:
    return [
        None if math.isnan(low) else (low, min(max(average, low), high), high)
        for low, average, high in zip(*columns, strict=True)
    ]


def _encode_column(values: Iterable[float], *, drop_low_bits: bool) -> bytes:
    clamped = [math.nan if math.isnan(value) else max(-_MAX_FLOAT32, min(value, _MAX_FLOAT32)) for value in values]
    numbers = array("f", clamped)
    if sys.byteorder == "big":
        numbers.byteswap()
    data = numbers.tobytes()

    if drop_low_bits:  # mask all numbers at once, as one long integer
        mask = int.from_bytes(_HIGH_BITS_MASK * len(numbers), "little")
        data = (int.from_bytes(data, "little") & mask).to_bytes(len(data), "little")
    return b"".join(data[significance::_FLOAT_BYTES] for significance in range(_FLOAT_BYTES))
