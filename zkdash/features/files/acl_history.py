"""Which names in a server's logs the ACLs would have kept from zkdash.

A client learns a name by listing the parent. So a name is hidden if any ancestor refused zkdash at any time in the
files: that is stricter than a server, but needs no replay. The ACLs are only known where the logs lead from a snapshot
without a gap, so all other transactions are hidden.
"""

from __future__ import annotations

from zkdash.common.progress import Progress
from zkdash.features.files.acls import AclCheck
from zkdash.features.files.archive import Archive
from zkdash.features.files.errors import DamagedFile
from zkdash.features.files.snapshots import Snapshot
from zkdash.features.files.transactions import Operation
from zkdash.features.files.znodes import parent_path

ALL_ZXIDS = range(1 << 63)
ROWS_PER_STEP = 20_000


class AclHistory:
    """Unless ACLs are ignored, creating it reads all snapshots and transactions. Raises FileError."""

    def __init__(self, archive: Archive, acl_check: AclCheck, progress: Progress) -> None:
        self._archive = archive
        self._acl_check = acl_check
        self._progress = progress
        self._unreadable_paths: set[str] = set()
        self._known_zxids: list[range] = []

        if acl_check.ignores_acls:
            self._known_zxids.append(ALL_ZXIDS)
        else:
            self._read_snapshots()
            self._read_logs()

    @property
    def is_always_known(self) -> bool:
        """Whether the ACLs are known at every transaction in the logs."""
        return all(map(self.is_known_at, self._archive.zxids))

    def is_known_at(self, zxid: int) -> bool:
        return any(zxid in zxids for zxids in self._known_zxids)

    def hides_name(self, path: str, root: str) -> bool:
        """Return whether an ancestor of a znode has refused zkdash. Those above `root` don't count."""
        if not self._unreadable_paths:
            return False

        while path != root:
            path = parent_path(path)
            if path in self._unreadable_paths:
                return True
        return False

    def _read_snapshots(self) -> None:
        for file in self._archive.files.snapshots:
            try:
                snapshot = self._archive.open_snapshot(file)
            except DamagedFile:
                continue

            self._add_unreadable_paths(snapshot)
            last_reachable = self._archive.find_last_zxid_before_gap(file.zxid)
            self._known_zxids.append(range(snapshot.last_seen_zxid + 1, last_reachable + 1))

    def _add_unreadable_paths(self, snapshot: Snapshot) -> None:
        if all(map(self._acl_check.can_read, snapshot.acls.values())):
            return

        for row in range(snapshot.znode_count):
            if not self._acl_check.can_read(snapshot.read_znode(row).acl):
                self._unreadable_paths.add(snapshot.read_path(row))
            if row % ROWS_PER_STEP == 0:
                self._progress("Checking ACLs", row / snapshot.znode_count)

    def _read_logs(self) -> None:
        if self._archive.goes_back_to_beginning:
            self._known_zxids.append(range(self._archive.find_last_zxid_before_gap(0) + 1))

        for transaction in self._archive.read_transactions():
            for write in transaction.writes:
                sets_acl = write.operation in (Operation.CREATE, Operation.ACL)
                if sets_acl and not self._acl_check.can_read(write.acl):
                    self._unreadable_paths.add(write.path)
