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
from zkdash.znodes.reader import NOT_YOURS, UNSEEN
from zkdash.zookeeper import ReplyTooLarge, paths
from zkdash.zookeeper.bulk_reads import BulkReads

DENIED = "no read permission"
AHEAD = 2000
"""How many znodes may be read ahead."""
AHEAD_BYTES = 4 << 20
"""Once this much data has been read ahead, only the znode that is needed next is read."""
BATCH_BYTES = 1 << 20
"""A batch ends as soon as its data reaches this size."""


@dataclass(slots=True)
class WalkedZnode:
    """A znode of the walk. `value` and `stat` are None if data wasn't requested, or if it couldn't be read;
    `trouble` then says why.
    """

    path: str
    value: bytes | None = None
    stat: ZnodeStat | None = None
    acls: list[ACL] | None = None
    trouble: str = ""


@dataclass(slots=True, eq=False)
class _Entry:
    node: WalkedZnode
    ready: bool = False
    skip: bool = False
    gone: bool = False
    child_names: list[str] | None = None
    at: int = 0
    ahead: deque[_Entry] = field(default_factory=deque)

    @property
    def done(self) -> bool:
        return self.child_names is not None and self.at == len(self.child_names) and not self.ahead


class TreeWalk:
    """A walk over `root` and its subtree, starting after the path `after`.

    It counts the znodes that it couldn't read: `denied` by ACLs, `too_large`, or `gone` during the walk.
    `at` is the last returned path.
    """

    def __init__(self, reads: BulkReads, root: str, *, data: bool, acls: bool = False, after: str = "") -> None:
        self._reads = reads
        self._data = data or acls
        self._acls = acls
        self._root = root
        self._after = after
        self._ahead = 0
        self._ahead_bytes = 0
        self.at = after
        self.seen = 0
        self.denied = 0
        self.too_large = 0
        self.gone = 0

    async def batches(self) -> AsyncIterator[list[WalkedZnode]]:
        """Yield the znodes in order. Raises ClusterUnavailable, and for the root also NoNodeError and NoAuthError.

        After ClusterUnavailable, calling it again continues where it stopped.
        """
        self._after = self.at
        self._ahead = 0
        self._ahead_bytes = 0
        top = _Entry(WalkedZnode(self._root), skip=bool(self._after))
        stack = [top]
        await self._read([top])
        if top.gone:
            if self.seen:
                return  # it was deleted while the cluster wasn't available
            raise NoNodeError
        if top.node.trouble == DENIED:
            raise NoAuthError

        while stack:
            while batch := self._take_ready(stack):
                yield batch
            if stack:
                await self._read(list(self._find_next_to_read(stack)))

    def _take_ready(self, stack: list[_Entry]) -> list[WalkedZnode]:
        """Return the next znodes that are ready, up to BATCH_BYTES. `stack` leads to the znode after them."""
        out: list[WalkedZnode] = []
        size = 0
        while stack and size < BATCH_BYTES:
            here = stack[-1]
            if here.ready:
                here.ready = False
                self._ahead_bytes -= len(here.node.value or b"")
                if self._add_to_batch(here, out):
                    size += len(here.node.value or b"")
            if here.child_names is None:
                break
            if here.ahead:
                if not here.ahead[0].ready:
                    break
                stack.append(here.ahead.popleft())
                self._ahead -= 1
            elif here.at < len(here.child_names):
                break
            else:
                stack.pop()
        return out

    def _add_to_batch(self, entry: _Entry, out: list[WalkedZnode]) -> bool:
        if entry.skip or entry.gone:
            return False
        self.seen += 1
        self.at = entry.node.path
        if entry.node.trouble == DENIED:
            self.denied += 1
        elif entry.node.trouble and entry.node.trouble != NOT_YOURS:
            self.too_large += 1
        out.append(entry.node)
        return True

    def _find_next_to_read(self, stack: Sequence[_Entry]) -> Iterator[_Entry]:
        """Yield as many entries as one request can read, in the order in which they are needed."""
        remaining = 1
        if self._ahead_bytes < AHEAD_BYTES:
            remaining = max(1, min(self._reads.size, AHEAD - self._ahead))

        for ancestor in reversed(stack):
            for entry in self._find_next_below(ancestor):
                yield entry
                remaining -= 1
                if remaining == 0:
                    return

    def _find_next_below(self, entry: _Entry) -> Iterator[_Entry]:
        if entry.child_names is None:
            yield entry
            return
        for znode in entry.ahead:
            yield from self._find_next_below(znode)
        while entry.at < len(entry.child_names):
            name = entry.child_names[entry.at]
            entry.at += 1
            path = paths.join(entry.node.path, name)
            fresh = _Entry(WalkedZnode(path), skip=self._is_before(path))
            entry.ahead.append(fresh)
            self._ahead += 1
            yield fresh

    def _is_before(self, path: str) -> bool:
        return bool(self._after) and paths.is_within(self._after, path)

    async def _read(self, entries: list[_Entry]) -> None:
        lacking_data = [entry for entry in entries if self._data and entry.node.stat is None]
        lacking_children = [entry for entry in entries if not self._data or entry.node.stat is not None]
        if lacking_children:
            await self._read_children(lacking_children)
        if lacking_data:
            await self._read_data(lacking_data)

    async def _read_data(self, entries: list[_Entry]) -> None:
        answers = await self._reads.data([entry.node.path for entry in entries])
        for entry, answer in zip(entries, answers, strict=True):
            entry.ready = True
            if isinstance(answer, Exception):
                self._fail(entry, answer)
                continue
            value, entry.node.stat = answer
            entry.node.value = value
            self._ahead_bytes += len(value or b"")
            if entry.node.stat is UNSEEN:
                entry.node.trouble = NOT_YOURS
            if not entry.node.stat.numChildren:
                entry.child_names = []

        if self._acls:
            await self._read_acls([entry for entry in entries if entry.node.stat is not None])

    async def _read_acls(self, entries: list[_Entry]) -> None:
        answers = await self._reads.acls([entry.node.path for entry in entries])
        for entry, acls in zip(entries, answers, strict=True):
            entry.node.acls = None if isinstance(acls, Exception) else acls

    async def _read_children(self, entries: list[_Entry]) -> None:
        answers = await self._reads.children([entry.node.path for entry in entries])
        for entry, answer in zip(entries, answers, strict=True):
            if isinstance(answer, Exception):
                self._fail(entry, answer)
            else:
                few = len(answer) <= sorting.PART
                names = sorted(answer) if few else await asyncio.to_thread(sorting.sort_in_steps, answer)
                entry.child_names = self._skip_passed(entry.node.path, names)
            if not self._data:
                entry.ready = True

    def _skip_passed(self, path: str, names: list[str]) -> list[str]:
        """Return the names that the walk hasn't passed yet, without those before `after`."""
        if not self._after or not (path == self._root or self._is_before(path)) or path == self._after:
            return names
        first_name = self._after.removeprefix(path if path != "/" else "").lstrip("/").split("/")[0]
        return [name for name in names if name >= first_name]

    def _fail(self, entry: _Entry, error: Exception) -> None:
        entry.child_names = []
        if isinstance(error, NoNodeError):
            if not entry.node.stat:
                entry.gone = True
            self.gone += 1
        elif isinstance(error, NoAuthError):
            entry.node.trouble = DENIED
        elif isinstance(error, ReplyTooLarge):
            entry.node.trouble = f"{error}"
        else:
            raise error
