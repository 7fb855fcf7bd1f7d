"""Track which znodes a crawl still has to read, and decide how many to request next. Pure.

Names stay in the server's raw format until they are needed, and the deepest znodes are read first. Memory use
therefore depends on the tree's depth, not on its size.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable
from dataclasses import dataclass, field

from kazoo.exceptions import NoNodeError, ZookeeperError
from kazoo.protocol.serialization import GetChildren, GetData
from kazoo.protocol.states import ZnodeStat

from zkdash.zookeeper import InvalidReply, ReplyTooLarge
from zkdash.zookeeper.protocol import END, ERROR_TYPE, HEADER, INT, STAT, read_names, skip_names, to_kazoo_error

CHILDREN, DATA = GetChildren.type, GetData.type
MAX_OPERATIONS = 512
REPLY_BYTES = 256 * 1024
"""The target size of a reply: far below jute.maxbuffer, and small enough not to delay the requests behind it."""
SAMPLE_SIZE = 4
"""The number of a znode's children to read first, to estimate the size of the others."""
MAX_UNSAMPLED_OPERATIONS = {CHILDREN: 256, DATA: 64}
"""How many operations of unknown size a batch may contain. If every value had the maximum size of 1 MiB, the reply
would take 64 MiB.
"""
MAX_PARENTS_PER_REQUEST = 64
MAX_GROWTH_FACTOR = 8
ASSUMED_REPLY_BYTES = 64.0
ASSUMED_NAME_BYTES = 24
DATA_HEAD = struct.Struct("!iBii")
EMPTY_CHILDREN_RESULT = HEADER.pack(CHILDREN, False, 0) + INT.pack(0)
EMPTY_CHILDREN_RUN = re.compile(b"(?:" + re.escape(EMPTY_CHILDREN_RESULT) + b")++")
REQUEST_BYTES = 128 * 1024
"""The maximum size of a request. Servers hang up if it exceeds their jute.maxbuffer (1 MiB by default)."""
OPERATION_BYTES = 14
"""The size of an operation in a request, without its path."""


@dataclass(slots=True)
class CrawlReply:
    """The content of a reply: `paths` and the number of `children` of each; with data, also `data` (None: no value) and
    `stats`. `failed` contains unreadable znodes with the error; `gone` counts deleted znodes.
    """

    paths: list[str] = field(default_factory=list)
    children: list[int] = field(default_factory=list)
    data: list[bytes | None] = field(default_factory=list)
    stats: list[ZnodeStat] = field(default_factory=list)
    failed: list[tuple[str, Exception]] = field(default_factory=list)
    gone: int = 0


@dataclass(slots=True)
class _Budget:
    """What still fits into the request that is being planned, and into its reply."""

    operations: int
    unsampled_operations: int
    request_bytes: int = REQUEST_BYTES
    reply_bytes: float = REPLY_BYTES

    @property
    def is_used_up(self) -> bool:
        return self.operations <= 0 or self.reply_bytes <= 0 or self.request_bytes <= 0


class Frontier:
    """The znodes that a crawl still has to read. Those whose displayed path `passes` rejects are skipped."""

    def __init__(self, real: str, shown: str, *, data: bool, passes: Callable[[str], bool] | None = None) -> None:
        self.data = data
        self._passes = passes
        self._first_opcode = DATA if data else CHILDREN
        self._max_operations = MAX_OPERATIONS
        name = real.encode()
        self._pending = [PendingChildren(b"", "", INT.pack(len(name)) + name, 0, 1)]
        self._unlisted_parents: list[tuple[bytes, str, int]] = []
        self._root = (name, shown)

    def take(self, most: int = MAX_OPERATIONS) -> list[ReadBatch]:
        """Return the next operations to request. Empty if nothing is left or the rest depends on pending replies."""
        segments = self._plan_request(most)
        while not segments and self._pending and self._passes is not None:
            segments = self._plan_request(most)  # `passes` rejected everything that was taken
        return segments

    def _plan_request(self, max_operations: int) -> list[ReadBatch]:
        budget = _Budget(
            operations=min(max_operations, self._max_operations),
            unsampled_operations=MAX_UNSAMPLED_OPERATIONS[self._first_opcode],
        )
        segments: list[ReadBatch] = []

        # First, list the children of znodes whose data has been read.
        while self._unlisted_parents and not budget.is_used_up:
            path, shown, child_count = self._unlisted_parents.pop()
            znode = PendingChildren(path, shown, buffer=b"", at=0, left=0)
            segments.append(ReadBatch(CHILDREN, znode, names=[b""]))
            budget.operations -= 1
            budget.request_bytes -= OPERATION_BYTES + len(path)
            budget.reply_bytes -= child_count * ASSUMED_NAME_BYTES

        for siblings in reversed(self._pending[-MAX_PARENTS_PER_REQUEST:]):  # the deepest first
            if budget.is_used_up:
                break
            if names := self._take_names(siblings, budget):
                segments.append(ReadBatch(self._first_opcode, siblings, names))

        self._pending = [siblings for siblings in self._pending if siblings.left]
        return segments

    def _take_names(self, siblings: PendingChildren, budget: _Budget) -> list[bytes]:
        """Take as many children as the budget allows, judging their size by the siblings that have been read."""
        is_sampled = siblings.operations >= SAMPLE_SIZE
        if is_sampled:
            reply_bytes_each = siblings.size / siblings.operations
            max_count = siblings.operations * MAX_GROWTH_FACTOR
        else:
            reply_bytes_each = ASSUMED_REPLY_BYTES
            max_count = min(SAMPLE_SIZE, budget.unsampled_operations)

        request_bytes_each = OPERATION_BYTES + len(siblings.parent)
        fitting_reply = int(budget.reply_bytes / reply_bytes_each) or 1
        fitting_request = budget.request_bytes // request_bytes_each + 1
        count = min(max_count, budget.operations, fitting_reply, fitting_request)
        if count <= 0:
            return []

        names = siblings.take(count)
        if self._passes is not None and siblings.parent:
            names = [name for name in names if self._passes(siblings.shown + name.decode(errors="replace"))]

        budget.operations -= len(names)
        budget.reply_bytes -= len(names) * reply_bytes_each
        budget.request_bytes -= len(names) * request_bytes_each + sum(map(len, names))
        if not is_sampled:
            budget.unsampled_operations -= len(names)
        return names

    def put_back(self, segments: list[ReadBatch]) -> None:
        """Return `segments` to the queue if they were taken but not requested."""
        for segment in reversed(segments):
            if segment.opcode != self._first_opcode:
                self._unlisted_parents.append((segment.siblings.parent, segment.siblings.shown, 0))
                continue
            buffer = b"".join([INT.pack(len(name)) + name for name in segment.names])
            siblings = segment.siblings
            self._pending.append(PendingChildren(siblings.parent, siblings.shown, buffer, 0, len(segment.names)))

    def process_reply(self, segments: list[ReadBatch], reply: bytes, at: int) -> CrawlReply:
        """Process the reply to these segments, starting at `at`. Raises InvalidReply."""
        result = CrawlReply()
        new_pending: list[PendingChildren] = []
        unlisted_parents: list[tuple[bytes, str, int]] = []
        try:
            for segment in segments:
                begin = at
                if segment.opcode == DATA:
                    at = self._parse_data_results(segment, reply, at, result, unlisted_parents)
                else:
                    at = self._parse_children_results(segment, reply, at, result, new_pending)
                segment.siblings.operations += len(segment.names)
                segment.siblings.size += at - begin
        except struct.error as error:
            raise InvalidReply(f"a MultiRead reply that can't be read: {error}") from None
        if reply[at:] != END:
            raise InvalidReply("a MultiRead reply that doesn't end where it should")
        self._pending += reversed(new_pending)
        self._unlisted_parents += unlisted_parents
        self._max_operations = min(self._max_operations * 2, MAX_OPERATIONS)
        return result

    def handle_too_large_reply(self, segments: list[ReadBatch], error: ReplyTooLarge) -> CrawlReply:
        """Request fewer znodes at a time after a reply was too large, or record a single znode as failed."""
        result = CrawlReply()
        operations = sum(len(segment.names) for segment in segments)
        self._max_operations = max(1, operations // 4)
        if operations > 1:
            self.put_back(segments)
            return result
        path = self._get_displayed_paths(segments[0])[0]
        result.failed.append((path, ReplyTooLarge(path, error.length, error.limit)))
        return result

    def _get_displayed_paths(self, segment: ReadBatch) -> list[str]:
        if segment.siblings.parent:
            return segment.shown() if segment.names != [b""] else [segment.siblings.shown]
        return [self._root[1]]

    def _parse_children_results(
        self, segment: ReadBatch, reply: bytes, at: int, result: CrawlReply, new_pending: list[PendingChildren]
    ) -> int:
        shown = self._get_displayed_paths(segment)
        names = segment.names
        children_only = not self.data
        index, total = 0, len(names)
        while index < total:
            if leaves := EMPTY_CHILDREN_RUN.match(reply, at):
                run = min((leaves.end() - at) // len(EMPTY_CHILDREN_RESULT), total - index)
                if children_only:
                    result.paths += shown[index : index + run]
                    result.children += [0] * run
                index, at = index + run, at + run * len(EMPTY_CHILDREN_RESULT)
                continue
            opcode, done, _ = HEADER.unpack_from(reply, at)
            (number,) = INT.unpack_from(reply, at + HEADER.size)
            at += HEADER.size + 4
            if opcode == CHILDREN and not done:
                number = max(number, 0)
                end = skip_names(reply, at, number)
                if number:
                    path = segment.siblings.parent + names[index]
                    prefix = b"/" if path == b"/" else path + b"/"
                    shown_prefix = "/" if path == b"/" else shown[index].rstrip("/") + "/"
                    new_pending.append(PendingChildren(prefix, shown_prefix, reply, at, left=number))
                if children_only:
                    result.paths.append(shown[index])
                    result.children.append(number)
                at = end
            else:
                _record_failure(opcode, number, shown[index], result)
            index += 1
        return at

    def _parse_data_results(
        self,
        segment: ReadBatch,
        reply: bytes,
        at: int,
        result: CrawlReply,
        unlisted_parents: list[tuple[bytes, str, int]],
    ) -> int:
        # Half of a crawl's time is spent in this loop, so it avoids function calls.
        shown, total = self._get_displayed_paths(segment), len(reply)
        unpack_head = DATA_HEAD.unpack_from
        unpack_stat = STAT.unpack_from
        new_tuple = tuple.__new__
        values, stats = result.data, result.stats
        first_new_index = len(stats)
        missing = []
        for index in range(len(shown)):
            opcode, _, _, length = unpack_head(reply, at)
            at += DATA_HEAD.size
            if opcode != DATA:
                _record_failure(opcode, length, shown[index], result)
                missing.append(index)
                continue
            if length >= 0:
                end = at + length
                if end > total:
                    raise InvalidReply("a value that is longer than its reply")
                values.append(reply[at:end])
                at = end
            else:
                values.append(None)
            stat = new_tuple(ZnodeStat, unpack_stat(reply, at))
            at += STAT.size
            stats.append(stat)
            if stat.numChildren > 0:
                unlisted_parents.append(
                    (segment.siblings.parent + segment.names[index], shown[index], stat.numChildren)
                )
        for index in reversed(missing):
            del shown[index]
        result.paths += shown
        result.children += [stat.numChildren for stat in stats[first_new_index:]]
        return at


def _record_failure(opcode: int, code: int, path: str, result: CrawlReply) -> None:
    if opcode != ERROR_TYPE:
        raise InvalidReply(f"a result of the operation {opcode}, which was not asked for")
    error: ZookeeperError = to_kazoo_error(code)
    if isinstance(error, NoNodeError):
        result.gone += 1
    else:
        result.failed.append((path, error))


class PendingChildren:
    """Unread children of a znode.

    `parent` and `shown` are the prefixes of their real and displayed paths, ending in "/", or the whole path of a
    single znode.
    """

    __slots__ = ("at", "buffer", "left", "operations", "parent", "shown", "size")

    def __init__(self, parent: bytes, shown: str, buffer: bytes, at: int, left: int) -> None:
        self.parent, self.shown = parent, shown
        self.buffer, self.at, self.left = buffer, at, left
        self.operations = self.size = 0

    def take(self, most: int) -> list[bytes]:
        """Return up to `most` names that fit into a request."""
        names, at = read_names(self.buffer, self.at, min(most, self.left))
        room = REQUEST_BYTES - sum(map(len, names)) - len(names) * (OPERATION_BYTES + len(self.parent))
        while room < 0 and len(names) > 1:
            last = names.pop()
            at -= 4 + len(last)
            room += len(last) + OPERATION_BYTES + len(self.parent)
        self.at, self.left = at, self.left - len(names)
        return names


@dataclass(slots=True)
class ReadBatch:
    """Operations of one type below one znode, in the order of a request."""

    opcode: int
    siblings: PendingChildren
    names: list[bytes]

    def request(self) -> bytes:
        """Return the operations, serialised for a MultiRead."""
        head = HEADER.pack(self.opcode, False, -1)
        return head + (b"\0" + head).join(self.paths()) + b"\0"

    def paths(self) -> list[bytes]:
        """Return each path in jute's format: its length and bytes."""
        parent, pack = self.siblings.parent, INT.pack
        length = len(parent)
        return [pack(length + len(name)) + parent + name for name in self.names]

    def shown(self) -> list[str]:
        """Return the paths to display. Raises InvalidReply for invalid names."""
        joined = b"\0".join(self.names)
        try:
            names = joined.decode().split("\0")
        except UnicodeDecodeError as error:
            raise InvalidReply(f"a znode's name that is not UTF-8: {error}") from None
        if len(names) != len(self.names) or b"/" in joined:
            raise InvalidReply("a znode's name with a NUL or a /")
        prefix = self.siblings.shown
        return [prefix + name for name in names]
