"""Decompress gzip, zlib, Zstandard, LZ4 and Snappy, within limits.

Sources: google/snappy framing_format.txt and format_description.txt; snappy-java's SnappyOutputStream. The CRC-32C
of frames is not checked.
"""

from __future__ import annotations

import itertools
import re
import sys
import zlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import Protocol

from cramjam import DecompressionError
from cramjam import snappy as library
from lz4.frame import LZ4FrameDecompressor

from zkdash.znodes.formats import LIMITS, End, Packing, Unpacked
from zkdash.znodes.formats.text import is_plain

GZIP_MAGIC = b"\x1f\x8b\x08"
GZIP_WINDOW = 16 + zlib.MAX_WBITS
ZLIB_PROOF_BYTES = 256
"""Other data may look like zlib's two-byte header. Without a valid checksum, at least this much output is required."""
LZ4_MAGIC = b"\x04\x22\x4d\x18"
SLICE_BYTES = 64 * 1024
FLOOR_BYTES = 64 * 1024
"""Up to this much output is always allowed, regardless of the ratio."""
FRAMED = b"\xff\x06\x00\x00sNaPpY"
JAVA = b"\x82SNAPPY\x00"
JAVA_HEADER_BYTES = 16
COMPRESSED, PLAIN, LAST_RESERVED = 0x00, 0x01, 0x7F
CRC_BYTES = 4
CHUNK_BYTES = 65_536
MIN_BLOCK_BYTES = 12
"""Shorter blocks could be anything."""
if sys.version_info >= (3, 14):
    from compression.zstd import DecompressionParameter, ZstdDecompressor, ZstdError
else:
    from backports.zstd import DecompressionParameter, ZstdDecompressor, ZstdError
ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
SKIPPABLE = tuple(bytes([0x50 + number]) + b"\x2a\x4d\x18" for number in range(16))


class Inflate:
    """zlib's decompressor with the interface of the others."""

    def __init__(self, window: int) -> None:
        self._inner = zlib.decompressobj(window)

    @property
    def eof(self) -> bool:
        return self._inner.eof

    @property
    def needs_input(self) -> bool:
        return not self._inner.unconsumed_tail

    @property
    def unused_data(self) -> bytes:
        return self._inner.unused_data

    def decompress(self, data: bytes, /, max_length: int = 0) -> bytes:
        return self._inner.decompress(self._inner.unconsumed_tail + data, max_length)


def open_zlib(data: bytes) -> Unpacked | None:
    """Unpack a zlib stream. Its header alone isn't enough to recognise one."""
    if len(data) < 8 or not _is_zlib_header(data[0], data[1]):
        return None
    opened = unpack(data, (), partial(Inflate, zlib.MAX_WBITS), zlib.error)
    return opened if opened.end in (End.WHOLE, End.LIMIT) or len(opened.data) >= ZLIB_PROOF_BYTES else None


def _is_zlib_header(method: int, flags: int) -> bool:
    return method & 0x0F == 8 and method >> 4 <= 7 and not (method << 8 | flags) % 31 and not flags & 32


ZLIB_HEADERS = [
    bytes([first, second]) for first in range(256) for second in range(256) if _is_zlib_header(first, second)
]


class Decompressor(Protocol):
    """The common interface of the standard library's newer decompressors, such as lzma's."""

    @property
    def eof(self) -> bool: ...
    @property
    def needs_input(self) -> bool: ...
    @property
    def unused_data(self) -> bytes | None: ...
    def decompress(self, data: bytes, /, max_length: int = ...) -> bytes: ...


def allowed_bytes(size: int) -> int:
    """Return the maximum number of output bytes for `size` bytes of input."""
    return min(LIMITS.opened_bytes, max(FLOOR_BYTES, size * LIMITS.opened_ratio))


def unpack(data: bytes, magic: tuple[bytes, ...], new: Callable[[], Decompressor], error: type[Exception]) -> Unpacked:
    """Unpack consecutive streams that start with one of `magic`, each with a `new` decompressor."""
    out = bytearray()
    allowed = allowed_bytes(len(data))
    at = 0
    for _ in range(LIMITS.members):
        end, at = _unpack_stream(data, at, out, new(), error, allowed)
        if end is End.WHOLE and at < len(data):
            if data.startswith(magic, at):
                continue
            end = End.MORE
        return Unpacked(bytes(out[:allowed]), end)
    return Unpacked(bytes(out), End.LIMIT)


def _unpack_stream(
    data: bytes, at: int, out: bytearray, stream: Decompressor, error: type[Exception], allowed: int
) -> tuple[End, int]:
    """Unpack one stream into `out`. Returns how it ended and where the remaining data starts."""
    stuck = False
    while not stream.eof:
        chunk = b""
        if stream.needs_input or stuck:
            if at == len(data):
                return End.CUT, at
            chunk = data[at : at + SLICE_BYTES]
            at += len(chunk)
        try:
            opened = stream.decompress(chunk, max_length=min(SLICE_BYTES, allowed - len(out) + 1))
        except error:
            return End.DAMAGED, at
        stuck = not chunk and not opened
        out += opened
        if len(out) > allowed:
            return End.LIMIT, at
    return End.WHOLE, at - len(stream.unused_data or b"")


def open_snappy(data: bytes) -> Unpacked | None:
    """Unpack framed Snappy, snappy-java's format, or a single block of text."""
    if not data.startswith((FRAMED, JAVA)):
        return _unpack_text_block(data)
    out = bytearray()
    allowed = allowed_bytes(len(data))
    blocks = _read_snappy_frames(data) if data.startswith(FRAMED) else _read_snappy_java(data, allowed)
    for block in itertools.islice(blocks, LIMITS.chunks):
        if isinstance(block, End):
            return Unpacked(bytes(out), block)
        out += block
        if len(out) > allowed:
            break
    return Unpacked(bytes(out[:allowed]), End.LIMIT)


def _read_snappy_frames(data: bytes) -> Iterator[bytes | End]:
    """Yield the blocks of framed Snappy, and then the reason why they ended."""
    at = 0
    while at < len(data):
        kind, size = data[at], int.from_bytes(data[at + 1 : at + 4], "little")
        chunk = data[at + 4 + CRC_BYTES : at + 4 + size]
        at += 4 + size
        if at > len(data):
            yield End.CUT
        elif kind == PLAIN:
            yield chunk
        elif kind <= LAST_RESERVED:
            block = _unpack_block(chunk, CHUNK_BYTES) if kind == COMPRESSED else None
            yield End.DAMAGED if block is None else block
    yield End.WHOLE


def _read_snappy_java(data: bytes, allowed: int) -> Iterator[bytes | End]:
    """Yield the blocks of snappy-java's format, and then the reason why they ended."""
    at = 0
    while at != len(data):
        if data.startswith(JAVA, at):
            at += JAVA_HEADER_BYTES
            continue
        start = at + 4
        at = start + int.from_bytes(data[at:start], "big")
        if at > len(data):
            yield End.CUT
        elif (block := _unpack_block(data[start:at], allowed)) is not None:
            yield block
        else:
            yield End.DAMAGED if _read_declared_length(data[start : start + 5]) <= allowed else End.LIMIT
    yield End.WHOLE


def _unpack_text_block(data: bytes) -> Unpacked | None:
    """Unpack a raw block. Blocks have no magic number, so the result is only accepted if it's plain text and the input
    isn't.
    """
    if len(data) < MIN_BLOCK_BYTES or is_plain(data):
        return None
    opened = _unpack_block(data, allowed_bytes(len(data)))
    return Unpacked(opened, End.WHOLE) if opened and is_plain(opened) else None


def _unpack_block(data: bytes, allowed: int) -> bytes | None:
    """Return a block's content; None if it's damaged or declares too much output."""
    if _read_declared_length(data) > allowed:
        return None
    try:
        return bytes(library.decompress_raw(data))
    except DecompressionError:
        return None


def _read_declared_length(data: bytes) -> int:
    """Return the output length that a block declares (a varint); 2**32 if it's invalid."""
    size = 0
    for position, byte in enumerate(data[:5]):
        size |= (byte & 0x7F) << (7 * position)
        if byte < 0x80:
            return size
    return 1 << 32


LITERAL = b"[" + b"".join(map(re.escape, map(bytes, zip(range(0, 256, 4))))) + b"]"
BLOCK = rb"(?=[\x80-\xff]{0,4}[\x01-\x7f]" + LITERAL + rb")[\t\n\f\r -~]*+."
"""The beginning of a raw block: its length, then a literal, because there is nothing to copy yet. Text is none."""


def _make_packing(name: str, new: Callable[[], Decompressor], error: type[Exception], *magic: bytes) -> Packing:
    """Return a format of consecutive streams. Data begins with the first `magic`, further streams with any of them."""

    def open_streams(data: bytes) -> Unpacked | None:
        return unpack(data, magic, new, error) if data.startswith(magic[0]) else None

    return Packing(name, re.escape(magic[0]), open_streams)


ZSTD_OPTIONS: dict[int, int] = {DecompressionParameter.window_log_max: LIMITS.window_bytes.bit_length() - 1}
"""A frame that requires more memory counts as damaged."""
PACKINGS = (
    _make_packing("gzip", partial(Inflate, GZIP_WINDOW), zlib.error, GZIP_MAGIC),
    _make_packing("zstd", partial(ZstdDecompressor, options=ZSTD_OPTIONS), ZstdError, ZSTD_MAGIC, *SKIPPABLE),
    _make_packing("lz4", LZ4FrameDecompressor, RuntimeError, LZ4_MAGIC),
    Packing("snappy", b"|".join([re.escape(FRAMED), re.escape(JAVA), BLOCK]), open_snappy),
    Packing("zlib", b"|".join(map(re.escape, ZLIB_HEADERS)), open_zlib),
)
"""All formats, in the order in which they are tried."""
