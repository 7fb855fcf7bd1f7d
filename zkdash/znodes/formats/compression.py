"""Decompress gzip, zlib, Zstandard, LZ4 and Snappy, within limits.

Sources: google/snappy framing_format.txt and format_description.txt; snappy-java's SnappyOutputStream. The CRC-32C
of frames is not checked.
"""

from __future__ import annotations

import itertools
import re
import zlib
from collections.abc import Callable, Iterator
from compression.zstd import DecompressionParameter, ZstdDecompressor, ZstdError
from functools import partial
from typing import Protocol

from cramjam import DecompressionError
from cramjam import snappy as snappy_library
from lz4.frame import LZ4FrameDecompressor

from zkdash.znodes.formats import LIMITS, End, Packing, Unpacked
from zkdash.znodes.formats.text import is_plain

GZIP_MAGIC = b"\x1f\x8b\x08"
GZIP_WINDOW = 16 + zlib.MAX_WBITS
MIN_ZLIB_BYTES = 8
ZLIB_PROOF_BYTES = 256
"""Other data may look like zlib's two-byte header. Without a valid checksum, at least this much output is required."""
LZ4_MAGIC = b"\x04\x22\x4d\x18"
SLICE_BYTES = 64 * 1024
ALWAYS_ALLOWED_BYTES = 64 * 1024
"""Up to this much output is always allowed, regardless of the ratio."""
SNAPPY_FRAMED_MAGIC = b"\xff\x06\x00\x00sNaPpY"
SNAPPY_JAVA_MAGIC = b"\x82SNAPPY\x00"
JAVA_HEADER_BYTES = 16
JAVA_BLOCK_SIZE_BYTES = 4
COMPRESSED_CHUNK = 0x00
UNCOMPRESSED_CHUNK = 0x01
LAST_UNSKIPPABLE_CHUNK = 0x7F
CHUNK_HEADER_BYTES = 4
CRC_BYTES = 4
MAX_VARINT_BYTES = 5
INVALID_LENGTH = 1 << 32
MAX_CHUNK_BYTES = 65_536
MIN_BLOCK_BYTES = 12
"""Shorter blocks could be anything."""
ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
ZSTD_SKIPPABLE_MAGICS = tuple(bytes([0x50 + number]) + b"\x2a\x4d\x18" for number in range(16))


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


def unpack_zlib(data: bytes) -> Unpacked | None:
    """Unpack a zlib stream. Its header alone isn't enough to recognise one."""
    if len(data) < MIN_ZLIB_BYTES or not _is_zlib_header(method=data[0], flags=data[1]):
        return None
    unpacked = _unpack_streams(
        data, magics=(), create_decompressor=partial(Inflate, zlib.MAX_WBITS), error_type=zlib.error
    )
    is_really_zlib = unpacked.end in (End.WHOLE, End.LIMIT) or len(unpacked.data) >= ZLIB_PROOF_BYTES
    return unpacked if is_really_zlib else None


def _is_zlib_header(method: int, flags: int) -> bool:
    """Return whether two bytes can begin a stream without a preset dictionary (RFC 1950, 2.2)."""
    is_deflate = method & 0x0F == 8 and method >> 4 <= 7
    has_valid_checksum = (method << 8 | flags) % 31 == 0
    needs_dictionary = flags & 0x20
    return is_deflate and has_valid_checksum and not needs_dictionary


_DEFLATE_METHODS = range(0x08, 0x80, 0x10)
ZLIB_HEADERS = [
    bytes([first, second]) for first in _DEFLATE_METHODS for second in range(256) if _is_zlib_header(first, second)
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


def compute_output_limit(size: int) -> int:
    """Return the maximum number of output bytes for `size` bytes of input."""
    return min(LIMITS.decompressed_bytes, max(ALWAYS_ALLOWED_BYTES, size * LIMITS.compression_ratio))


def _unpack_streams(
    data: bytes, magics: tuple[bytes, ...], create_decompressor: Callable[[], Decompressor], error_type: type[Exception]
) -> Unpacked:
    """Unpack a stream, and any that follow it and start with one of `magics`."""
    output = bytearray()
    max_bytes = compute_output_limit(len(data))
    position = 0
    for _ in range(LIMITS.members):
        end, position = _unpack_stream(
            data, position, output, decompressor=create_decompressor(), error_type=error_type, max_bytes=max_bytes
        )
        if end is End.WHOLE and position < len(data):
            if data.startswith(magics, position):
                continue
            end = End.MORE
        return Unpacked(bytes(output[:max_bytes]), end)
    return Unpacked(bytes(output), End.LIMIT)


def _unpack_stream(
    data: bytes,
    position: int,
    output: bytearray,
    *,
    decompressor: Decompressor,
    error_type: type[Exception],
    max_bytes: int,
) -> tuple[End, int]:
    """Unpack one stream into `output`. Returns how it ended and where the remaining data starts."""
    is_stuck = False
    while not decompressor.eof:
        chunk = b""
        if decompressor.needs_input or is_stuck:
            if position == len(data):
                return End.CUT, position
            chunk = data[position : position + SLICE_BYTES]
            position += len(chunk)
        try:
            piece = decompressor.decompress(chunk, max_length=min(SLICE_BYTES, max_bytes - len(output) + 1))
        except error_type as error:
            if "allocation" in str(error).lower():  # zstd and lz4. As damaged data, it wouldn't be searched for secrets
                raise MemoryError from None
            return End.DAMAGED, position
        is_stuck = not chunk and not piece
        output += piece
        if len(output) > max_bytes:
            return End.LIMIT, position
    return End.WHOLE, position - len(decompressor.unused_data or b"")


def unpack_snappy(data: bytes) -> Unpacked | None:
    """Unpack framed Snappy, snappy-java's format, or a single block of text."""
    if not data.startswith((SNAPPY_FRAMED_MAGIC, SNAPPY_JAVA_MAGIC)):
        return _unpack_raw_snappy_text(data)
    output = bytearray()
    max_bytes = compute_output_limit(len(data))
    blocks = _read_snappy_frames(data) if data.startswith(SNAPPY_FRAMED_MAGIC) else _read_snappy_java(data, max_bytes)
    for block in itertools.islice(blocks, LIMITS.chunks):
        if isinstance(block, End):
            return Unpacked(bytes(output), block)
        output += block
        if len(output) > max_bytes:
            break
    return Unpacked(bytes(output[:max_bytes]), End.LIMIT)


def _read_snappy_frames(data: bytes) -> Iterator[bytes | End]:
    """Yield the blocks of framed Snappy, and then the reason why they ended."""
    position = 0
    while position < len(data):
        chunk_type = data[position]
        size = int.from_bytes(data[position + 1 : position + CHUNK_HEADER_BYTES], "little")
        body_start = position + CHUNK_HEADER_BYTES
        chunk = data[body_start + CRC_BYTES : body_start + size]
        position = body_start + size
        if position > len(data):
            yield End.CUT
        elif chunk_type == UNCOMPRESSED_CHUNK:
            yield chunk
        elif chunk_type <= LAST_UNSKIPPABLE_CHUNK:
            block = _unpack_snappy_block(chunk, MAX_CHUNK_BYTES) if chunk_type == COMPRESSED_CHUNK else None
            yield End.DAMAGED if block is None else block
    yield End.WHOLE


def _read_snappy_java(data: bytes, max_bytes: int) -> Iterator[bytes | End]:
    """Yield the blocks of snappy-java's format, and then the reason why they ended."""
    position = 0
    while position != len(data):
        if data.startswith(SNAPPY_JAVA_MAGIC, position):
            position += JAVA_HEADER_BYTES
            continue
        block_start = position + JAVA_BLOCK_SIZE_BYTES
        position = block_start + int.from_bytes(data[position:block_start], "big")
        if position > len(data):
            yield End.CUT
        elif (block := _unpack_snappy_block(data[block_start:position], max_bytes)) is not None:
            yield block
        else:
            declared_length = _read_declared_length(data[block_start : block_start + MAX_VARINT_BYTES])
            yield End.DAMAGED if declared_length <= max_bytes else End.LIMIT
    yield End.WHOLE


def _unpack_raw_snappy_text(data: bytes) -> Unpacked | None:
    """Unpack a raw block. Blocks have no magic number, so the result is only accepted if it's plain text and the input
    isn't.
    """
    if len(data) < MIN_BLOCK_BYTES or is_plain(data):
        return None
    content = _unpack_snappy_block(data, compute_output_limit(len(data)))
    return Unpacked(content, End.WHOLE) if content and is_plain(content) else None


def _unpack_snappy_block(data: bytes, max_bytes: int) -> bytes | None:
    """Return a block's content; None if it's damaged or declares too much output."""
    if _read_declared_length(data) > max_bytes:
        return None
    try:
        return bytes(snappy_library.decompress_raw(data))
    except DecompressionError:
        return None


def _read_declared_length(data: bytes) -> int:
    """Return the output length that a block declares (a varint); INVALID_LENGTH if it's invalid."""
    size = 0
    for position, byte in enumerate(data[:MAX_VARINT_BYTES]):
        size |= (byte & 0x7F) << (7 * position)
        if byte < 0x80:
            return size
    return INVALID_LENGTH


SNAPPY_LITERAL_TAG = b"[" + b"".join(map(re.escape, map(bytes, zip(range(0, 256, 4))))) + b"]"
SNAPPY_BLOCK_START = rb"(?=[\x80-\xff]{0,4}[\x01-\x7f]" + SNAPPY_LITERAL_TAG + rb")[\t\n\f\r -~]*+."
"""The beginning of a raw block: its length, then a literal, because there is nothing to copy yet. Text is none."""


def _make_packing(
    name: str, create_decompressor: Callable[[], Decompressor], error_type: type[Exception], *magics: bytes
) -> Packing:
    """Return a format of consecutive streams.

    Data begins with the first of `magics`, further streams with any of them.
    """

    def unpack_if_recognised(data: bytes) -> Unpacked | None:
        return _unpack_streams(data, magics, create_decompressor, error_type) if data.startswith(magics[0]) else None

    return Packing(name, re.escape(magics[0]), unpack_if_recognised)


ZSTD_OPTIONS: dict[int, int] = {DecompressionParameter.window_log_max: LIMITS.window_bytes.bit_length() - 1}
"""A frame that requires more memory counts as damaged."""
PACKINGS = (
    _make_packing("gzip", partial(Inflate, GZIP_WINDOW), zlib.error, GZIP_MAGIC),
    _make_packing(
        "zstd", partial(ZstdDecompressor, options=ZSTD_OPTIONS), ZstdError, ZSTD_MAGIC, *ZSTD_SKIPPABLE_MAGICS
    ),
    _make_packing("lz4", LZ4FrameDecompressor, RuntimeError, LZ4_MAGIC),
    Packing(
        "snappy",
        b"|".join([re.escape(SNAPPY_FRAMED_MAGIC), re.escape(SNAPPY_JAVA_MAGIC), SNAPPY_BLOCK_START]),
        unpack_snappy,
    ),
    Packing("zlib", b"|".join(map(re.escape, ZLIB_HEADERS)), unpack_zlib),
)
"""All formats, in the order in which they are tried."""
