"""Predict whether a server fails with "Failed to fetch acls" on intact files (ZOOKEEPER-4846).

A snapshot begins with the table of ACLs. A znode that gets a new ACL while the snapshot is written is stored with a
number that the table lacks. A starting server numbers new ACLs anew while it replays the log, and fails if it looks up
a number that hasn't come back by chance. So this replays the log as a server does, but only the numbers.

Sources: ZooKeeper's DataTree and ReferenceCountedACLCache.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from zkdash.features.files.snapshots import OPEN_ACL_NUMBER, Snapshot
from zkdash.features.files.transactions import Operation, Transaction, Write
from zkdash.features.files.znodes import Acl, parent_path


class _MissingAcl(Exception):
    pass


def fails_on_missing_acl(snapshot: Snapshot, transactions: Iterable[Transaction], repairs_znodes: bool) -> bool:
    """Return whether a server fails. Since 3.9.4, it `repairs_znodes` whose creation it replays."""
    use_counts = snapshot.acl_use_counts
    if use_counts.keys() <= snapshot.acls.keys():
        return False

    server = _ReplayingServer(snapshot, _AclTable(snapshot.acls, use_counts), repairs_znodes)
    try:
        for transaction in transactions:
            for write in transaction.writes:
                server.apply(write)
    except _MissingAcl:
        return True
    return False


class _AclTable:
    """A server's ACLs by number. It forgets those that no znode uses."""

    def __init__(self, stored_acls: dict[int, Acl], use_counts: Counter[int]) -> None:
        self._acls = {number: acl for number, acl in stored_acls.items() if use_counts[number]}
        self._acls[OPEN_ACL_NUMBER] = stored_acls[OPEN_ACL_NUMBER]
        self._numbers = {acl: number for number, acl in self._acls.items()}
        self._use_counts = Counter({number: use_counts[number] for number in self._acls})
        self._last_number = max(0, *stored_acls)

    def raise_if_missing(self, number: int) -> None:
        if number not in self._acls:
            raise _MissingAcl

    def add_use(self, acl: Acl) -> int:
        if acl not in self._numbers:
            self._last_number += 1
            self._numbers[acl] = self._last_number
            self._acls[self._last_number] = acl

        number = self._numbers[acl]
        self._use_counts[number] += 1
        return number

    def remove_use(self, number: int) -> None:
        if number == OPEN_ACL_NUMBER or number not in self._acls:
            return
        self._use_counts[number] -= 1
        if self._use_counts[number] <= 0:
            self._numbers.pop(self._acls.pop(number), None)


class _ReplayingServer:
    def __init__(self, snapshot: Snapshot, table: _AclTable, repairs_znodes: bool) -> None:
        self._snapshot = snapshot
        self._table = table
        self._repairs_znodes = repairs_znodes
        self._changed_acl_number_by_path: dict[str, int | None] = {}

    def _find_acl_number(self, path: str) -> int | None:
        """Return the number of a znode's ACL; None if the znode doesn't exist."""
        if path in self._changed_acl_number_by_path:
            return self._changed_acl_number_by_path[path]
        row = self._snapshot.find_row(path)
        return None if row is None else self._snapshot.read_acl_number(row)

    def apply(self, write: Write) -> None:
        acl_number = self._find_acl_number(write.path)
        parent_acl_number = self._find_acl_number(parent_path(write.path))
        if parent_acl_number is None:
            return

        if write.operation is Operation.CREATE:
            self._table.raise_if_missing(parent_acl_number)
            new_number = self._table.add_use(write.acl)
            if acl_number is None or self._repairs_znodes:
                self._changed_acl_number_by_path[write.path] = new_number
        elif acl_number is None:
            return
        elif write.operation is Operation.SET:
            self._table.raise_if_missing(acl_number)
        elif write.operation is Operation.ACL:
            self._table.remove_use(acl_number)
            self._changed_acl_number_by_path[write.path] = self._table.add_use(write.acl)
        elif write.operation is Operation.DELETE:
            self._table.raise_if_missing(acl_number)
            self._table.remove_use(acl_number)
            self._table.raise_if_missing(parent_acl_number)
            self._changed_acl_number_by_path[write.path] = None
