"""Snapshots for a made-up log."""

from __future__ import annotations

from pathlib import Path

from tests.support.made_up_log import MadeUpLog
from zkdash.features.files.archive import Archive
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.writer import write_snapshot


def write_with_snapshots(log: MadeUpLog, folder: Path, *zxids: int) -> Path:
    """Write a log and a snapshot after each of the zxids, and return their version-2."""
    archive = Archive(find_server_files(log.write_to(folder)))
    for zxid in zxids:
        with (archive.files.folder / f"snapshot.{zxid:x}").open("wb") as file:
            write_snapshot(archive.moment_at(zxid).tree, file, members=b"")
    return archive.files.folder
