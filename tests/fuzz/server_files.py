"""Fuzz targets for ZooKeeper's own files. The checksums are made right, or hardly any input would get past them."""

from __future__ import annotations

import contextlib
import io
import tempfile
from pathlib import Path
from zlib import adler32

from zkdash.features.files.candidates import Candidate
from zkdash.features.files.check import CheckedFolder, check_files
from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import LOG_MAGIC, find_server_files
from zkdash.features.files.logs import LOG_HEADER_BYTES
from zkdash.features.files.plan import Plan
from zkdash.features.files.report import format_report
from zkdash.features.files.snapshots import END_MARK, Snapshot, make_empty_snapshot
from zkdash.features.files.tree import Tree
from zkdash.features.files.unpacking import unpack_gzip, unpack_snappy
from zkdash.features.files.znodes import LONG, encode_buffer

SEPARATOR = b"\n--\n"
"""Stands between the transactions of an input."""


def snapshot(data: bytes) -> None:
    """Unpack a snapshot, or open it and read each znode."""
    for unpack in (unpack_gzip, unpack_snappy):
        with contextlib.suppress(FileError):
            list(unpack(io.BytesIO(data)))

    for content in (data, data + LONG.pack(adler32(data)) + END_MARK):
        with contextlib.suppress(FileError):
            tree = Tree(Snapshot(content, zxid=1))
            for row in range(tree.snapshot.znode_count):
                path = tree.snapshot.read_path(row)
                tree.stat(path)
                tree.children(path)


def transaction_log(data: bytes) -> None:
    """Check a server's files whose log has these transactions, and then the same bytes as they are."""
    log = LOG_MAGIC.ljust(LOG_HEADER_BYTES, b"\0")
    for transaction in data.split(SEPARATOR):
        log += LONG.pack(adler32(transaction)) + encode_buffer(transaction) + b"B"

    with tempfile.TemporaryDirectory() as name, contextlib.suppress(FileError):
        folder = Path(name)
        (folder / "snapshot.0").write_bytes(make_empty_snapshot().content)
        (folder / "log.1").write_bytes(log + data)
        result = check_files(find_server_files(folder))
        candidates = [Candidate(name, result, tree) for tree in result.trees]
        format_report(Plan([CheckedFolder(folder, result)], candidates))
