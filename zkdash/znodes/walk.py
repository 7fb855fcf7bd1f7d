"""Walk a subtree in a stable order.

Many znodes are read ahead at the same time, starting with those that are needed next. Only these and the siblings'
names along the current path are kept in memory. Exports, comparisons and resuming after an interruption rely on the
order.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass, field

from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL

from zkdash.znodes import sorting
from zkdash.znodes.reader import ACCESS_DENIED, NAME_ONLY_STAT
from zkdash.zookeeper import MAX_UNASKED_CHILDREN, HugeList, ReplyTooLarge, paths
from zkdash.zookeeper.bulk_reads import BulkReads

DENIED = "no read permission"
MAX_ENTRIES_AHEAD = 4000
"""How many znodes may be read ahead. A read takes at most half of what is left, so that their children have room."""
MAX_BYTES_AHEAD = 4 << 20
"""Once this much has been read ahead, only the children of the current znode are read."""
MAX_BYTES_FOR_CHILDREN = 12 << 20
"""Once this much has been read ahead, only the znode that is needed next is read."""
NAME_OVERHEAD_BYTES = 57
"""The memory that a name in a list takes besides its characters."""
MAX_BATCH_SIZE = 512
MAX_BATCH_BYTES = 1 << 20
"""A batch ends as soon as its data reaches this size."""
MAX_LISTED_SKIPPED = 10


@dataclass(slots=True)
class WalkedZnode:
    """A znode of the walk. `value` and `stat` are None if data wasn't requested, or if it couldn't be read;
    `read_error` then says why.
    """

    path: str
    value: bytes | None = None
    stat: ZnodeStat | None = None
    acls: list[ACL] | None = None
    read_error: str = ""


@dataclass(slots=True, eq=False)
class _Entry:
    """A znode that the walk has reached or read ahead."""

    znode: WalkedZnode
    is_ready: bool = False
    """Whether it has been read, and is waiting to be returned."""
    was_returned_earlier: bool = False
    """Whether it's only visited because the walk resumes below it."""
    is_deleted: bool = False
    child_names: list[str] | None = None
    """None until they have been read."""
    names_bytes_ahead: int = 0
    """The size of `child_names`, until the walk reaches this znode."""
    next_child_index: int = 0
    children_ahead: deque[_Entry] = field(default_factory=deque)


async def _sort_names(names: list[str]) -> list[str]:
    if len(names) <= sorting.ITEMS_PER_STEP:
        return sorted(names)
    return await asyncio.to_thread(sorting.sort_in_steps, names)


class TreeWalk:
    """A walk over `root` and its subtree, starting after the path `after`.

    It counts the znodes that it couldn't read: `denied` by ACLs, `too_large`, or `gone` during the walk.
    `first_skipped` has the paths of the first that were denied or too large, with the reason.
    `huge_lists` has the number of children of each znode that wasn't listed.
    `at` is the last returned path.
    """

    def __init__(self, reads: BulkReads, root: str, *, data: bool, acls: bool = False, after: str = "") -> None:
        self._reads = reads
        self._needs_data = data or acls
        self._needs_acls = acls
        self.root = root
        self._resume_after = after
        self._entries_ahead = 0
        self._bytes_ahead = 0
        self.at = after
        self.seen = 0
        self.denied = 0
        self.too_large = 0
        self.first_skipped: dict[str, str] = {}
        self.huge_lists: dict[str, int] = {}
        self.is_reading_huge_list = False
        self.gone = 0

    async def read_batches(self) -> AsyncIterator[list[WalkedZnode]]:
        """Yield the znodes in order. Raises ClusterUnavailable, and for the root also NoNodeError and NoAuthError.

        After ClusterUnavailable, calling it again continues where it stopped.
        """
        self._resume_after = self.at
        self._entries_ahead = 0
        self._bytes_ahead = 0
        root_entry = _Entry(WalkedZnode(self.root), was_returned_earlier=bool(self._resume_after))
        stack = [root_entry]
        await self._read_entries([root_entry])
        if root_entry.is_deleted:
            if self.seen:
                return  # it was deleted while the cluster wasn't available
            raise NoNodeError
        if root_entry.znode.read_error == DENIED:
            raise NoAuthError

        while stack:
            while batch := self._take_ready_znodes(stack):
                yield batch
            if stack:
                await self._read_entries(list(self._find_next_to_read(stack)))

    def _take_ready_znodes(self, stack: list[_Entry]) -> list[WalkedZnode]:
        """Return the next znodes that are ready, up to MAX_BATCH_BYTES. `stack` leads to the znode after them."""
        batch: list[WalkedZnode] = []
        batch_bytes = 0
        while stack and batch_bytes < MAX_BATCH_BYTES and len(batch) < MAX_BATCH_SIZE:
            entry = stack[-1]
            self._bytes_ahead -= entry.names_bytes_ahead
            entry.names_bytes_ahead = 0
            if entry.is_ready:
                entry.is_ready = False
                value_bytes = len(entry.znode.value or b"")
                self._bytes_ahead -= value_bytes
                if not entry.was_returned_earlier and not entry.is_deleted:
                    self._count_returned(entry.znode)
                    batch.append(entry.znode)
                    batch_bytes += value_bytes

            if entry.child_names is None:
                break  # its children must be listed first
            if not entry.children_ahead and entry.next_child_index == len(entry.child_names):
                stack.pop()  # its subtree is complete
            elif entry.children_ahead and entry.children_ahead[0].is_ready:
                stack.append(entry.children_ahead.popleft())
                self._entries_ahead -= 1
            else:
                break  # its next child must be read first
        return batch

    def _count_returned(self, znode: WalkedZnode) -> None:
        self.seen += 1
        self.at = znode.path
        if not znode.read_error or znode.read_error == ACCESS_DENIED:
            return

        if znode.read_error == DENIED:
            self.denied += 1
        else:
            self.too_large += 1
        if len(self.first_skipped) < MAX_LISTED_SKIPPED:
            self.first_skipped[znode.path] = DENIED if znode.read_error == DENIED else "too large"

    def _find_next_to_read(self, stack: Sequence[_Entry]) -> Iterator[_Entry]:
        """Yield the entries for the next read, in the order in which they are needed."""
        remaining_count = max(1, min(self._reads.size, (MAX_ENTRIES_AHEAD - self._entries_ahead) // 2))
        if self._bytes_ahead >= MAX_BYTES_AHEAD:
            stack = stack[-1:]
        if self._bytes_ahead >= MAX_BYTES_FOR_CHILDREN:
            remaining_count = 1

        for ancestor in reversed(stack):
            for entry in self._find_unread_in_subtree(ancestor):
                yield entry
                remaining_count -= 1
                if remaining_count == 0:
                    return

    def _find_unread_in_subtree(self, entry: _Entry) -> Iterator[_Entry]:
        """Yield the entries in a subtree that need reading. Those of further children are created as they are taken."""
        if entry.child_names is None:
            yield entry
            return

        for child in entry.children_ahead:
            yield from self._find_unread_in_subtree(child)

        while entry.next_child_index < len(entry.child_names):
            path = paths.join(entry.znode.path, entry.child_names[entry.next_child_index])
            entry.next_child_index += 1
            child = _Entry(WalkedZnode(path), was_returned_earlier=self._leads_to_resume_point(path))
            entry.children_ahead.append(child)
            self._entries_ahead += 1
            yield child

    def _leads_to_resume_point(self, path: str) -> bool:
        return bool(self._resume_after) and paths.is_within(self._resume_after, path)

    async def _read_entries(self, entries: list[_Entry]) -> None:
        """Read as many of the first entries as fit into memory. The others stay unread."""
        lacking_data = [entry for entry in entries if self._needs_data and entry.znode.stat is None]
        lacking_children = [entry for entry in entries if not self._needs_data or entry.znode.stat is not None]
        if lacking_children:
            await self._read_children(lacking_children)
        if lacking_data:
            await self._read_data(lacking_data)

    async def _read_data(self, entries: list[_Entry]) -> None:
        znode_paths = [entry.znode.path for entry in entries]
        if self._needs_acls:
            answers, acl_answers = await self._reads.first_data_and_acls(znode_paths)
            for entry, acls in zip(entries, acl_answers, strict=False):
                entry.znode.acls = None if isinstance(acls, Exception) else acls
        else:
            answers = await self._reads.first_data(znode_paths)

        for entry, answer in zip(entries, answers, strict=False):
            entry.is_ready = True
            if isinstance(answer, Exception):
                self._note_failure(entry, answer)
                continue
            value, entry.znode.stat = answer
            entry.znode.value = value
            self._bytes_ahead += len(value or b"")
            if entry.znode.stat is NAME_ONLY_STAT:
                entry.znode.read_error = ACCESS_DENIED
            if not entry.znode.stat.numChildren:
                entry.child_names = []

    async def _read_children(self, entries: list[_Entry]) -> None:
        stats = {entry.znode.path: entry.znode.stat for entry in entries if entry.znode.stat is not None}
        self.is_reading_huge_list = any(stat.numChildren > MAX_UNASKED_CHILDREN for stat in stats.values())
        answers = await self._reads.first_children([entry.znode.path for entry in entries], stats)
        self.is_reading_huge_list = False
        for entry, answer in zip(entries, answers, strict=False):
            if isinstance(answer, Exception):
                self._note_failure(entry, answer)
            else:
                entry.child_names = self._drop_names_before_resume_point(entry.znode.path, await _sort_names(answer))
                entry.names_bytes_ahead = sum(map(len, answer)) + NAME_OVERHEAD_BYTES * len(answer)
                self._bytes_ahead += entry.names_bytes_ahead
            if not self._needs_data:
                entry.is_ready = True

    def _drop_names_before_resume_point(self, parent: str, names: list[str]) -> list[str]:
        """Return the names of the children that the walk hasn't passed yet."""
        if not self._resume_after or parent == self._resume_after:
            return names
        if parent != self.root and not self._leads_to_resume_point(parent):
            return names

        path_below_parent = self._resume_after.removeprefix(parent).lstrip("/")
        first_name, _, _ = path_below_parent.partition("/")
        return [name for name in names if name >= first_name]

    def _note_failure(self, entry: _Entry, error: Exception) -> None:
        entry.child_names = []
        if isinstance(error, NoNodeError):
            if not entry.znode.stat:
                entry.is_deleted = True
            self.gone += 1
        elif isinstance(error, NoAuthError):
            entry.znode.read_error = DENIED
        elif isinstance(error, ReplyTooLarge):
            entry.znode.read_error = f"{error}"
        elif isinstance(error, HugeList):
            self.huge_lists[entry.znode.path] = error.child_count
        else:
            raise error
