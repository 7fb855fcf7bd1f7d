"""The format of a block, in which rolled-up samples are stored.

A block is a version byte and zstd of: the number of names (u16), each name (u8 length, UTF-8), the number of
buckets (u16), and for each name three columns (minimum, average, maximum) of float32, NaN for unknown. The bytes
of a column's numbers are grouped by significance, which compresses better.
"""

from __future__ import annotations

import math
import struct
import sys
from array import array
from collections.abc import Collection, Iterable, Mapping, Sequence
from compression import zstd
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
    if block[:1] != VERSION:
        raise BrokenBlock(f"a block of version {block[:1]!r}")
    try:
        data = zstd.ZstdDecompressor().decompress(block[1:], max_length=_MAX_UNPACKED_BYTES)
        names, bucket_count, header_bytes = _parse_header(data)
    except (zstd.ZstdError, struct.error, IndexError, UnicodeDecodeError) as error:
        raise BrokenBlock(str(error)) from error

    bytes_per_metric = _COLUMNS_PER_METRIC * _FLOAT_BYTES * bucket_count
    if len(data) != header_bytes + len(names) * bytes_per_metric:
        raise BrokenBlock("a block of another length than it says")

    columns_by_metric = {}
    for index, name in enumerate(names):
        if metrics is None or name in metrics:
            start = header_bytes + index * bytes_per_metric
            columns_by_metric[name] = _decode_columns(data[start : start + bytes_per_metric])
    return columns_by_metric


def _parse_header(data: bytes) -> tuple[list[str], int, int]:
    """Return the names of the metrics, the number of buckets, and the size of the header."""
    (name_count,) = struct.unpack_from(">H", data)
    offset = 2

    names = []
    for _ in range(name_count):
        length = data[offset]
        names.append(data[offset + 1 : offset + 1 + length].decode())
        offset += 1 + length

    (bucket_count,) = struct.unpack_from(">H", data, offset)
    return names, bucket_count, offset + 2


def _decode_columns(data: bytes) -> Columns:
    column_bytes = len(data) // _COLUMNS_PER_METRIC
    return Columns(
        minimums=_decode_column(data[:column_bytes]),
        averages=_decode_column(data[column_bytes : 2 * column_bytes]),
        maximums=_decode_column(data[2 * column_bytes :]),
    )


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


def _decode_column(data: bytes) -> array[float]:
    count = len(data) // _FLOAT_BYTES
    interleaved = bytearray(len(data))
    for significance in range(_FLOAT_BYTES):
        interleaved[significance::_FLOAT_BYTES] = data[significance * count : (significance + 1) * count]

    numbers = array("f", bytes(interleaved))
    if sys.byteorder == "big":
        numbers.byteswap()
    return numbers
