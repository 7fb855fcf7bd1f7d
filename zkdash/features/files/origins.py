"""What a server's files reveal about the cluster that wrote them. ZooKeeper gives a cluster no id."""

from __future__ import annotations

import contextlib
import re
from dataclasses import dataclass

from zkdash.features.files.archive import Archive, Moment
from zkdash.features.files.errors import FileError
from zkdash.features.files.folders import ServerFiles, open_file
from zkdash.features.files.tree import CONFIG_PATH
from zkdash.features.files.znodes import counter_of

SAMPLED_TRANSACTION_INTERVAL = 100
MAX_MYID_BYTES = 64
_QUORUM_ADDRESS = re.compile(rb"^server\.\d+=([^;\s]{1,300}:\d+:\d+)", re.MULTILINE)
_ANY_HOST = (b"0.0.0.0:", b"[0:0:0:0:0:0:0:0]:", b"[::]:")


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    transactions: frozenset[tuple[int, int]]
    """The zxid and time of some logged transactions, and of those that created the top-level znodes."""
    in_use: range
    """From the creation of the oldest top-level znode to the last transaction, in UTC ms; empty if that's unknown."""
    members: frozenset[bytes]
    """The quorum addresses in /zookeeper/config. A new ensemble's first snapshots have none."""
    myid: bytes

    def shares_history_with(self, other: Origin) -> bool:
        return not self.transactions.isdisjoint(other.transactions)

    def was_used_alongside(self, other: Origin) -> bool:
        return max(self.in_use.start, other.in_use.start) < min(self.in_use.stop, other.in_use.stop)

    def has_other_members_than(self, other: Origin) -> bool:
        return bool(self.members and other.members) and self.members.isdisjoint(other.members)


def read_origin(archive: Archive, loaded: Moment | None) -> Origin:
    transactions = set()
    for zxid, time in zip(archive.zxids, archive.times, strict=True):
        if counter_of(zxid) % SAMPLED_TRANSACTION_INTERVAL == 1:
            transactions.add((zxid, time))

    in_use = range(0)
    if loaded is not None:
        top_level = loaded.tree.read_persistent_children("/").values()
        transactions.update((znode.czxid, znode.ctime) for znode in top_level)
        if top_level and loaded.doubt is None and loaded.time is not None:
            in_use = range(min(znode.ctime for znode in top_level), loaded.time)

    return Origin(
        transactions=frozenset(transactions),
        in_use=in_use,
        members=_read_members(loaded),
        myid=_read_myid(archive.files),
    )


def _read_members(loaded: Moment | None) -> frozenset[bytes]:
    config = None if loaded is None else loaded.tree.get(CONFIG_PATH)
    if config is None or not config.data:
        return frozenset()
    return frozenset(address for address in _QUORUM_ADDRESS.findall(config.data) if not address.startswith(_ANY_HOST))


def _read_myid(files: ServerFiles) -> bytes:
    with contextlib.suppress(FileError), open_file(files.folder.absolute().parent / "myid") as opened:
        return opened.read(MAX_MYID_BYTES).strip()
    return b""
