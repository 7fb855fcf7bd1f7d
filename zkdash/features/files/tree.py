"""A tree of znodes: a snapshot, and what transactions have changed since it began.

The snapshot may already contain some of these changes. Applying them again is harmless, because a creation overwrites
what is there, whose later changes follow again, and because a parent's counters never go down.
"""

from __future__ import annotations

import bisect
import copy
from array import array
from collections import Counter, defaultdict
from collections.abc import Iterator

from zkdash.features.files.snapshots import Snapshot
from zkdash.features.files.transactions import Operation, Transaction, TransactionKind, Write
from zkdash.features.files.znodes import (
    CONTAINER_OWNER,
    TTL_BITS,
    TTL_OWNER,
    Stat,
    Znode,
    child_path,
    parent_path,
)

SERVERS_OWN_PATH = "/zookeeper"
CONFIG_PATH = "/zookeeper/config"


class AppliedTransactions:
    """The transactions since a tree's snapshot. Emptied servers use zxids again, so each has its time, too."""

    def __init__(self) -> None:
        self._zxids = array("q")
        self._times = array("q")

    def add(self, transaction: Transaction) -> None:
        self._zxids.append(transaction.zxid)
        self._times.append(transaction.time)

    def contains(self, zxid: int, time: int) -> bool:
        position = bisect.bisect_left(self._zxids, zxid)
        return position < len(self._zxids) and self._zxids[position] == zxid and self._times[position] == time


class Tree:
    """The znodes and sessions after the transaction `zxid`. `sessions` has the timeout of each session in ms."""

    def __init__(self, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        self.zxid = snapshot.zxid
        self.sessions = dict(snapshot.sessions)
        self.applied = AppliedTransactions()
        self.digest = copy.copy(snapshot.digest)
        self.recorded_digest = self._find_first_digest()
        """What the server says that the digest is now; None if it doesn't say."""
        self.changed: dict[str, Znode | None] = {}
        """The znodes that transactions have written. None is a deleted one."""
        self._created_or_deleted: dict[str, set[str]] = defaultdict(set)
        """For each parent, the paths of those children."""
        self._added_children: Counter[str] = Counter()
        self._created_by_owner: dict[int, set[str]] = defaultdict(set)

    def _find_first_digest(self) -> int | None:
        recorded_digest = self.snapshot.recorded_digest
        if recorded_digest is None or recorded_digest.zxid > self.zxid:
            return None
        if recorded_digest.zxid == self.zxid or self.digest.matches(recorded_digest.value):
            return recorded_digest.value
        return None  # it's from an earlier transaction, so it can't contradict the snapshot

    @property
    def is_confirmed(self) -> bool:
        return self.digest.matches(self.recorded_digest)

    @property
    def is_contradicted(self) -> bool:
        return self.recorded_digest is not None and not self.is_confirmed

    # Reading

    def get(self, path: str) -> Znode | None:
        if path in self.changed:
            return self.changed[path]
        row = self.snapshot.find_row(path)
        return None if row is None else self.snapshot.read_znode(row)

    def stat(self, path: str) -> Stat | None:
        """Return a znode's stat as a server sends it to clients."""
        znode = self.get(path)
        if znode is None:
            return None

        child_count = self.count_children(path)
        creations_and_deletions = 2 * znode.children_created - child_count
        return Stat(
            czxid=znode.czxid,
            mzxid=znode.mzxid,
            ctime=znode.ctime,
            mtime=znode.mtime,
            version=znode.version,
            cversion=_to_signed(creations_and_deletions, bits=32),
            aversion=znode.aversion,
            ephemeralOwner=_to_signed(self.find_owning_session(znode), bits=64),
            dataLength=len(znode.data or b""),
            numChildren=child_count,
            pzxid=znode.pzxid,
        )

    def find_owning_session(self, znode: Znode) -> int:
        """Return the session of an ephemeral znode, and 0 for any other."""
        if znode.owner in self.sessions:  # those of server 255 begin with the same byte as a TTL
            return znode.owner
        has_ttl = znode.owner >> TTL_BITS == TTL_OWNER >> TTL_BITS
        return 0 if has_ttl or znode.owner == CONTAINER_OWNER else znode.owner

    def children(self, path: str) -> list[str]:
        """Return the names of a znode's children."""
        created_or_deleted = self._created_or_deleted.get(path, set())
        paths = [child for child in self._read_stored_children(path) if child not in created_or_deleted]
        paths += sorted(child for child in created_or_deleted if self.changed[child] is not None)
        return [child.rpartition("/")[2] for child in paths]

    def _read_stored_children(self, path: str) -> list[str]:
        row = self.snapshot.find_row(path)
        if row is None:
            return []
        return [self.snapshot.read_path(child_row) for child_row in self.snapshot.find_child_rows(row)]

    def count_children(self, path: str) -> int:
        row = self.snapshot.find_row(path)
        stored_count = 0 if row is None else self.snapshot.count_children(row)
        return stored_count + self._added_children[path]

    def count_descendants(self, path: str) -> int:
        row = self.snapshot.find_row(path)
        total = 0 if row is None else self.snapshot.find_subtree_end(row) - row - 1

        prefix = child_path(path, "")
        for parent, added in self._added_children.items():
            if parent == path or parent.startswith(prefix):
                total += added
        return total

    def walk(self, path: str = "/") -> Iterator[str]:
        """Yield the path of a znode and those of its descendants, parents first; nothing if it doesn't exist."""
        stack = [] if self.get(path) is None else [path]
        while stack:
            parent = stack.pop()
            yield parent
            stack.extend(child_path(parent, name) for name in reversed(self.children(parent)) if name)

    def read_persistent_children(self, parent: str) -> dict[str, Znode]:
        """Return a znode's children by their paths, without ephemeral ones and /zookeeper."""
        children = {}
        for name in filter(None, self.children(parent)):
            path = child_path(parent, name)
            znode = self.get(path)
            if znode is not None and path != SERVERS_OWN_PATH and not self.find_owning_session(znode):
                children[path] = znode
        return children

    def walk_persistent(self, path: str) -> Iterator[str]:
        """Like `walk`, but without ephemeral descendants and /zookeeper."""
        stack = [] if self.get(path) is None else [path]
        while stack:
            parent = stack.pop()
            yield parent
            stack.extend(reversed(self.read_persistent_children(parent)))

    def list_ephemerals(self) -> list[str]:
        once_owned = set().union(*self.snapshot.paths_by_owner.values())
        once_owned.update(path for path, znode in self.changed.items() if znode is not None and znode.owner)
        return [path for path in once_owned if (znode := self.get(path)) and self.find_owning_session(znode)]

    # Applying transactions

    def end_all_sessions(self) -> None:
        """Remove the sessions with their ephemeral znodes. A confirmed tree stays confirmed."""
        was_confirmed = self.is_confirmed
        for path in self.list_ephemerals():
            self._replace_child(Write(Operation.DELETE, path), self.get(path), None, self.zxid)
        self.sessions.clear()
        self.recorded_digest = self.digest.utf8_sum if was_confirmed else None

    def apply(self, transaction: Transaction) -> None:
        for write in transaction.writes:
            self._apply_write(write, transaction)

        if transaction.omits_ephemerals:
            for path in self._find_ephemerals(transaction.session):
                self._apply_write(Write(Operation.DELETE, path), transaction)

        if transaction.kind is TransactionKind.OPEN_SESSION:
            self.sessions[transaction.session] = transaction.timeout_ms
        elif transaction.kind is TransactionKind.CLOSE_SESSION:
            self.sessions.pop(transaction.session, None)
            self._created_by_owner.pop(transaction.session, None)

        self.zxid = transaction.zxid
        self.applied.add(transaction)
        keeps_digest = transaction.kind is TransactionKind.FAILED and transaction.digest is None
        if not keeps_digest:
            self.recorded_digest = transaction.digest
            return

        # The log has no digest for a failed transaction, but the snapshot may.
        of_snapshot = self.snapshot.recorded_digest
        if of_snapshot is not None and of_snapshot.zxid == self.zxid and self.digest.matches(of_snapshot.value):
            self.recorded_digest = of_snapshot.value

    def _find_ephemerals(self, session: int) -> list[str]:
        once_owned = {*self.snapshot.paths_by_owner.get(session, ()), *self._created_by_owner.get(session, ())}
        paths = []
        for path in once_owned:
            znode = self.get(path)
            if znode is not None and znode.owner == session:
                paths.append(path)
        return paths

    def _apply_write(self, write: Write, transaction: Transaction) -> None:
        old = self.get(write.path)
        if write.operation is Operation.CREATE:
            self._replace_child(write, old, _to_new_znode(write, transaction), transaction.zxid)
            if write.owner == transaction.session:
                self._created_by_owner[write.owner].add(write.path)
        elif write.operation is Operation.DELETE:
            self._replace_child(write, old, None, transaction.zxid)
        elif old is None:
            return  # the snapshot has seen its later deletion
        elif write.operation is Operation.SET:
            new = old._replace(data=write.data, version=write.version, mzxid=transaction.zxid, mtime=transaction.time)
            self._replace(write.path, old, new)
        else:
            self._replace(write.path, old, old._replace(acl=write.acl, aversion=write.version))

    def _replace_child(self, write: Write, old: Znode | None, new: Znode | None, zxid: int) -> None:
        """Create or delete a znode, and note that in its parent."""
        if write.path == "/":
            return  # no server logs this
        self._replace(write.path, old, new)

        path_above = parent_path(write.path)
        self._created_or_deleted[path_above].add(write.path)
        if old is not None:
            self._added_children[path_above] -= 1
        if new is not None:
            self._added_children[path_above] += 1

        parent = self.get(path_above)
        if parent is None:
            return
        children_created = parent.children_created
        if write.operation is Operation.CREATE:
            children_created = max(children_created, write.parents_children_created)
        new_parent = parent._replace(children_created=children_created, pzxid=max(parent.pzxid, zxid))
        self._replace(path_above, parent, new_parent)

    def _replace(self, path: str, old: Znode | None, new: Znode | None) -> None:
        if old is not None:
            self.digest.remove(path, old)
        if new is not None:
            self.digest.add(path, new)
        self.changed[path] = new


class LoadedTree(Tree):
    """Does what a server does with transactions that don't fit, because some before them are missing."""

    def _apply_write(self, write: Write, transaction: Transaction) -> None:
        if self.get(parent_path(write.path)) is None:
            return

        old = self.get(write.path)
        if old is not None and write.operation is Operation.CREATE:
            self._replace_child(write, old, old._replace(acl=old.acl or write.acl), transaction.zxid)
        elif old is not None and write.operation is Operation.DELETE:
            for path in reversed(list(self.walk(write.path))):  # nothing leads to its descendants any more
                super()._apply_write(Write(Operation.DELETE, path), transaction)
        else:
            super()._apply_write(write, transaction)


def _to_new_znode(write: Write, transaction: Transaction) -> Znode:
    return Znode(
        data=write.data,
        acl=write.acl,
        czxid=transaction.zxid,
        mzxid=transaction.zxid,
        ctime=transaction.time,
        mtime=transaction.time,
        version=0,
        children_created=0,
        aversion=0,
        owner=write.owner,
        pzxid=transaction.zxid,
    )


def _to_signed(number: int, bits: int) -> int:
    """Return a number as Java has it in so many bits."""
    half = 1 << (bits - 1)
    return (number + half) % (2 * half) - half
