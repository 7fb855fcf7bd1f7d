"""Unpack compressed snapshots (since ZooKeeper 3.6) into a temporary file that has no name."""

from __future__ import annotations

import gzip
import tempfile
import zlib
from collections.abc import Iterator
from typing import BinaryIO

import cramjam

from zkdash.common.progress import Progress
from zkdash.features.files.errors import DamagedFile, FileError
from zkdash.features.files.folders import (
    MAX_FILE_BYTES,
    SNAPPY_MAGIC,
    SNAPSHOT_MAGIC,
    StoredFile,
    map_file,
    open_file,
    show_path,
)
from zkdash.features.files.znodes import Content

MAX_BLOCK_BYTES = 1 << 20
MAX_COMPRESSION_RATIO = 200
"""Real snapshots shrink to about a tenth. The limit only applies beyond ALWAYS_UNPACKED_BYTES."""
ALWAYS_UNPACKED_BYTES = 64 << 20
_SNAPPY_HEADER_BYTES = 16


def map_snapshot(file: StoredFile, progress: Progress) -> Content:
    """Return a snapshot's plain content. Raises FileError."""
    with open_file(file.path) as source:
        if not file.compression:
            return map_file(source)

        try:
            with tempfile.TemporaryFile() as plain:
                for block in _unpack_with_limit(file, source):
                    plain.write(block)
                    progress(f"Unpacking {file.name}", source.tell() / max(file.size, 1))
                plain.flush()
                return map_file(plain)
        except OSError as error:
            message = (
                f"can't unpack {show_path(file.path)}: {error.strerror}. Set TMPDIR to a directory with free space"
            )
            raise FileError(message) from None


def _unpack_with_limit(file: StoredFile, source: BinaryIO) -> Iterator[bytes]:
    blocks = unpack_gzip(source) if file.compression == ".gz" else unpack_snappy(source)
    unpacked_bytes = 0
    for block in blocks:
        if unpacked_bytes == 0 and not block.startswith(SNAPSHOT_MAGIC):
            raise DamagedFile("it has no snapshot header")

        unpacked_bytes += len(block)
        max_bytes = min(ALWAYS_UNPACKED_BYTES + MAX_COMPRESSION_RATIO * source.tell(), MAX_FILE_BYTES)
        if unpacked_bytes > max_bytes:
            raise FileError(
                f"{show_path(file.path)} unpacks to far more than snapshots do. If you trust it, unpack a copy yourself"
            )
        yield block


def unpack_gzip(source: BinaryIO) -> Iterator[bytes]:
    try:
        with gzip.open(source) as stream:
            while block := stream.read(MAX_BLOCK_BYTES):
                yield block
    except EOFError:
        raise DamagedFile("it's truncated") from None
    except zlib.error, gzip.BadGzipFile:
        raise DamagedFile("it isn't valid gzip") from None


def unpack_snappy(source: BinaryIO) -> Iterator[bytes]:
    """Unpack the format of snappy-java: a header, then blocks that each begin with their length."""
    if not source.read(_SNAPPY_HEADER_BYTES).startswith(SNAPPY_MAGIC):
        raise DamagedFile("it isn't valid snappy")

    while length := source.read(4):
        packed = source.read(min(int.from_bytes(length), MAX_BLOCK_BYTES))
        try:
            if not packed or cramjam.snappy.decompress_raw_len(packed) > MAX_BLOCK_BYTES:
                raise DamagedFile("it isn't valid snappy")
            yield bytes(cramjam.snappy.decompress_raw(packed))
        except cramjam.DecompressionError:
            raise DamagedFile("it's truncated, or isn't valid snappy") from None
