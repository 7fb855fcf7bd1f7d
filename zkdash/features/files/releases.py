"""Which releases of ZooKeeper may have written a server's files. They react differently to some damage."""

from __future__ import annotations

import contextlib
import re
from dataclasses import dataclass

from zkdash.features.files.archive import Archive
from zkdash.features.files.errors import DamagedFile
from zkdash.features.files.snapshots import Snapshot

Release = tuple[int, ...]

LAST_PATCH = 99
OLDEST: Release = (3, 4, 0)
NEWEST: Release = (3, 99, LAST_PATCH)


@dataclass(frozen=True, slots=True)
class Releases:
    """The releases from `first` to `last`, both included."""

    first: Release = OLDEST
    last: Release = NEWEST

    def describe(self) -> str:
        if self.first == self.last:
            return ".".join(map(str, self.first))
        if self.last == NEWEST:
            return f"3.{self.first[1]} and later"
        if self.first[1] == self.last[1]:
            return f"3.{self.first[1]}"
        return f"3.{self.first[1]} to 3.{self.last[1]}"

    def are_all_before(self, release: Release) -> bool:
        return self.last < release

    def are_all_since(self, release: Release) -> bool:
        return self.first >= release


def parse_release(text: str) -> Releases:
    """Parse "3.8.4", or "3.8" for all its releases. Raises ValueError."""
    match = re.fullmatch(r"3\.(\d{1,2})(?:\.(\d{1,2}))?", text, re.ASCII)
    if match is None or int(match[1]) < OLDEST[1]:
        raise ValueError("expected version 3.4 or later, such as 3.8.4")

    minor = int(match[1])
    if match[2] is None:
        return Releases((3, minor, 0), (3, minor, LAST_PATCH))
    release = (3, minor, int(match[2]))
    return Releases(release, release)


def infer_releases(archive: Archive) -> Releases:
    """Return the releases that write such snapshots and logs with their default settings."""
    snapshot = _open_newest_intact_snapshot(archive)
    if snapshot is not None and snapshot.ending.has_last_zxid:
        return Releases(first=(3, 9, 0))
    if snapshot is not None and snapshot.ending.has_digest_field:
        return Releases(first=(3, 6, 0), last=(3, 8, LAST_PATCH))

    last_transactions = archive.read_transactions(archive.zxids[-10:][0]) if archive.zxids else ()
    if any(transaction.digest is not None for transaction in last_transactions):
        return Releases(first=(3, 6, 0))
    if snapshot is None:
        return Releases()

    minor = 4 if snapshot.find_row("/zookeeper/config") is None else 5
    return Releases(first=(3, minor, 0), last=(3, minor, LAST_PATCH))


def _open_newest_intact_snapshot(archive: Archive) -> Snapshot | None:
    for file in reversed(archive.files.snapshots):
        with contextlib.suppress(DamagedFile):
            return archive.open_snapshot(file)
    return None
