"""Compressed data is decompressed within limits, also when it is damaged."""

from __future__ import annotations

import gzip
import struct
import time
import zlib
from collections.abc import Callable
from compression import zstd

import cramjam
import lz4.frame
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from zkdash.znodes.formats import LIMITS, Dump, End, registry
from zkdash.znodes.formats.registry import STORED, detect, may_be_packed, render_body

JSON = b'{"path": "/a", "path": "/b", "values": [1, 2, 3]}'
MIB = 1024 * 1024


def snappy_block(data: bytes) -> bytes:
    return bytes(cramjam.snappy.compress_raw(data))


def snappy_java(data: bytes) -> bytes:
    blocks = (snappy_block(data[at : at + 32_768]) for at in range(0, len(data), 32_768))
    return b"\x82SNAPPY\x00" + struct.pack(">ii", 1, 1) + b"".join(struct.pack(">i", len(b)) + b for b in blocks)


PACKINGS: dict[str, tuple[str, Callable[[bytes], bytes]]] = {
    "gzip": ("gzip", gzip.compress),
    "zlib": ("zlib", zlib.compress),
    "zlib, small window": (
        "zlib",
        lambda data: (c := zlib.compressobj(9, zlib.DEFLATED, 9)).compress(data) + c.flush(),
    ),
    "zstd": ("zstd", zstd.compress),
    "lz4": ("lz4", lz4.frame.compress),
    "lz4, linked blocks": ("lz4", lambda data: lz4.frame.compress(data, block_linked=True, content_checksum=True)),
    "snappy frames": ("snappy", lambda data: bytes(cramjam.snappy.compress(data))),
    "snappy block": ("snappy", snappy_block),
    "snappy-java": ("snappy", snappy_java),
}


@pytest.mark.parametrize("packing", PACKINGS)
def test_compressed_data_is_unpacked_and_recognised(packing: str) -> None:
    name, pack = PACKINGS[packing]
    stored = pack(JSON)
    recognised = detect(stored)
    assert recognised.description == f"{name} → JSON"
    assert (recognised.content.data, recognised.note) == (JSON, "")
    assert [reading.view for reading in recognised.readings] == ["json", "text", "hex", STORED]
    assert render_body(recognised, STORED) == Dump(stored)


@pytest.mark.gate
@pytest.mark.parametrize("packing", PACKINGS)
@given(data=st.binary() | st.text(min_size=20).map(str.encode))
@settings(max_examples=30, deadline=None)
def test_unpacking_returns_the_original_data(packing: str, data: bytes) -> None:
    _name, pack = PACKINGS[packing]
    recognised = detect(pack(data))
    if recognised.layers:  # snappy blocks are recognised only if they contain text, and the data may be compressed
        assert data.startswith(recognised.content.data) or len(recognised.layers) > 1
    else:
        assert packing == "snappy block" or not data


def test_nested_compression_is_unpacked() -> None:
    inner = zlib.compress(zstd.compress(JSON))
    assert detect(gzip.compress(inner)).description == "gzip → zlib → zstd → JSON"
    four = detect(lz4.frame.compress(gzip.compress(inner)))
    assert four.description == "lz4 → gzip → zlib → bytes"
    assert four.note == "The content is still compressed. zkdash decompresses at most 3 layers."


BOMB_BYTES = 4 * LIMITS.decompressed_bytes
BOMBS = {
    "gzip": lambda: gzip.compress(bytes(BOMB_BYTES), 1),
    "zlib": lambda: zlib.compress(bytes(BOMB_BYTES), 1),
    "zstd": lambda: zstd.compress(bytes(160 * MIB)),  # with less, the limit of the ratio would stop it first
    "lz4": lambda: lz4.frame.compress(bytes(BOMB_BYTES)),
    "snappy": lambda: bytes(cramjam.snappy.compress(bytes(BOMB_BYTES))),
    "snappy-java": lambda: snappy_java(bytes(BOMB_BYTES)),
    "gzip in gzip": lambda: gzip.compress(gzip.compress(gzip.compress(bytes(BOMB_BYTES), 1))),
}


@pytest.mark.gate
@pytest.mark.parametrize("name", BOMBS)
def test_decompression_stops_at_the_limit(name: str) -> None:
    bomb = BOMBS[name]()
    before = time.process_time()
    recognised = detect(bomb)
    assert time.process_time() - before < 5  # takes minutes if the time isn't linear
    size = len(recognised.content.data)
    assert 64 * 1024 <= size <= LIMITS.decompressed_bytes
    assert recognised.layers[-1].end is End.LIMIT
    assert f"decompressed up to {size:,} bytes; there is more." in recognised.note


@pytest.mark.gate
@pytest.mark.parametrize("packing", ["gzip", "zlib", "zstd", "lz4", "snappy frames", "snappy-java"])
def test_truncated_or_damaged_data_is_partly_decompressed(packing: str) -> None:
    _name, pack = PACKINGS[packing]
    text = b"".join(b"line %d of a long text\n" % (number * number) for number in range(30_000))
    stored = pack(text)
    half = detect(stored[: len(stored) // 2])
    assert half.layers[0].end in (End.CUT, End.DAMAGED)
    assert text.startswith(half.content.data)
    assert len(half.content.data) > 10_000
    assert "as far as possible" in half.note


def test_compression_header_without_data_shows_the_bytes() -> None:
    for header in (b"\x1f\x8b\x08\x00", b"\x28\xb5\x2f\xfd", b"\x04\x22\x4d\x18", b"\xff\x06\x00\x00sNaPpY\x01"):
        recognised = detect(header)
        assert recognised.best.view == "hex"
        assert "can't be decompressed" in recognised.note


def test_text_that_starts_like_compressed_data_stays_text() -> None:
    for text in (b"x^2 + y^2 = z^2, said somebody", b"h\x81 not at all", b"x\x9c"):
        assert detect(text).layers == ()


def test_frame_requiring_too_much_memory_is_refused() -> None:
    parameter = zstd.CompressionParameter
    options = {parameter.window_log: 27, parameter.enable_long_distance_matching: 1, parameter.compression_level: 1}
    frame = zstd.ZstdCompressor(options=options)
    recognised = detect(frame.compress(bytes(300 * 1024)) + frame.flush())
    assert recognised.layers == ()


@pytest.mark.gate
@pytest.mark.parametrize(
    "many",
    [
        gzip.compress(b"") * 50_000,
        zstd.compress(b"") * 100_000,
        lz4.frame.compress(b"") * 60_000,
        b"\xff\x06\x00\x00sNaPpY" + b"\xfe\x00\x00\x00" * 250_000,
        b"\x82SNAPPY\x00" * 120_000,
        b"\x1f\x8b\x08" + bytes(7) + b"\x00\x00\x00\xff\xff" * 200_000,
    ],
    ids=["gzip", "zstd", "lz4", "snappy", "snappy-java", "deflate blocks"],
)
def test_recognising_a_million_equal_bytes_is_fast(many: bytes) -> None:
    before = time.process_time()
    detect(many)
    assert time.process_time() - before < 5  # takes minutes if the time isn't linear


@pytest.mark.slow
@given(st.sampled_from(sorted(PACKINGS)), st.binary(min_size=1), st.integers(0, 400), st.binary(max_size=8))
def test_damaged_data_never_makes_unpacking_fail(packing: str, data: bytes, at: int, damage: bytes) -> None:
    stored = PACKINGS[packing][1](data * 20)
    recognised = detect(stored[:at] + damage + stored[at + len(damage) :])
    assert recognised.readings


@given(st.binary(max_size=60))
def test_data_without_a_magic_number_is_not_decompressed(data: bytes) -> None:
    if not may_be_packed(data):
        assert all(packing.unpack(data) is None for packing in registry.PACKINGS)
