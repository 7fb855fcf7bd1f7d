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
from zkdash.zookeeper.protocol import (
    ERROR_TYPE,
    INT,
    MULTI_END,
    MULTI_HEADER,
    NO_WATCH,
    STAT,
    pack_operation_header,
    read_names,
    skip_names,
    to_kazoo_error,
)

GET_CHILDREN, GET_DATA = GetChildren.type, GetData.type
MAX_OPERATIONS = 512
TARGET_REPLY_BYTES = 256 * 1024
"""The target size of a reply: far below jute.maxbuffer, and small enough not to delay the requests behind it."""
SAMPLE_SIZE = 4
"""The number of a znode's children to read first, to estimate the size of the others."""
MAX_UNSAMPLED_OPERATIONS = {GET_CHILDREN: 256, GET_DATA: 64}
"""How many operations of unknown size a batch may contain. If every value had the maximum size of 1 MiB, the reply
would take 64 MiB.
"""
ZNODE_ITSELF = b""
"""The name in a batch whose prefix is already the whole path."""
MAX_PARENTS_PER_REQUEST = 64
MAX_GROWTH_FACTOR = 8
ASSUMED_REPLY_BYTES = 64.0
ASSUMED_NAME_BYTES = 24
DATA_RESULT_HEADER = struct.Struct("!iBii")
EMPTY_CHILDREN_RESULT = pack_operation_header(GET_CHILDREN, error_code=0) + INT.pack(0)
EMPTY_CHILDREN_RUN = re.compile(b"(?:" + re.escape(EMPTY_CHILDREN_RESULT) + b")++")
MAX_REQUEST_BYTES = 128 * 1024
"""The maximum size of a request. Servers hang up if it exceeds their jute.maxbuffer (1 MiB by default)."""
OPERATION_BYTES = 14
"""The size of an operation in a request, without its path."""


@dataclass(slots=True)
class CrawlReply:
    """The content of a reply: `paths` and the number of `children` of each; with data, also `data` (None: no value) and
    `stats`. `failed` contains unreadable znodes with the error; `deleted_count` counts deleted znodes.
    """

    paths: list[str] = field(default_factory=list)
    children: list[int] = field(default_factory=list)
    data: list[bytes | None] = field(default_factory=list)
    stats: list[ZnodeStat] = field(default_factory=list)
    failed: list[tuple[str, Exception]] = field(default_factory=list)
    deleted_count: int = 0


@dataclass(slots=True)
class _Budget:
    """What still fits into the request that is being planned, and into its reply."""

    operations: int
    unsampled_operations: int
    request_bytes: int = MAX_REQUEST_BYTES
    reply_bytes: float = TARGET_REPLY_BYTES

    @property
    def is_used_up(self) -> bool:
        return self.operations <= 0 or self.reply_bytes <= 0 or self.request_bytes <= 0


class Frontier:
    """The znodes that a crawl still has to read. Those whose displayed path `passes` rejects are skipped."""

    def __init__(
        self, server_root: str, displayed_root: str, *, data: bool, passes: Callable[[str], bool] | None = None
    ) -> None:
        self.with_data = data
        self._is_path_included = passes
        self._first_opcode = GET_DATA if data else GET_CHILDREN
        self._max_operations = MAX_OPERATIONS
        name = server_root.encode()
        self._pending = [PendingChildren(b"", "", buffer=INT.pack(len(name)) + name, offset=0, remaining_count=1)]
        self._unlisted_parents: list[tuple[bytes, str, int]] = []
        self._displayed_root = displayed_root

    def take(self, max_count: int = MAX_OPERATIONS) -> list[ReadBatch]:
        """Return the next operations to request. Empty if nothing is left or the rest depends on pending replies."""
        batches = self._plan_request(max_count)
        while not batches and self._pending and self._is_path_included is not None:
            batches = self._plan_request(max_count)  # `passes` rejected everything that was taken
        return batches

    def _plan_request(self, max_operations: int) -> list[ReadBatch]:
        budget = _Budget(
            operations=min(max_operations, self._max_operations),
            unsampled_operations=MAX_UNSAMPLED_OPERATIONS[self._first_opcode],
        )
        batches: list[ReadBatch] = []

        # First, list the children of znodes whose data has been read.
        while self._unlisted_parents and not budget.is_used_up:
            path, displayed_path, child_count = self._unlisted_parents.pop()
            znode = PendingChildren(path, displayed_path, buffer=b"", offset=0, remaining_count=0)
            batches.append(ReadBatch(GET_CHILDREN, znode, names=[ZNODE_ITSELF]))
            budget.operations -= 1
            budget.request_bytes -= OPERATION_BYTES + len(path)
            budget.reply_bytes -= child_count * ASSUMED_NAME_BYTES

        for siblings in reversed(self._pending[-MAX_PARENTS_PER_REQUEST:]):  # the deepest first
            if budget.is_used_up:
                break
            if names := self._take_names(siblings, budget):
                batches.append(ReadBatch(self._first_opcode, siblings, names))

        self._pending = [siblings for siblings in self._pending if siblings.remaining_count]
        return batches

    def _take_names(self, siblings: PendingChildren, budget: _Budget) -> list[bytes]:
        """Take as many children as the budget allows, judging their size by the siblings that have been read."""
        is_sampled = siblings.read_count >= SAMPLE_SIZE
        if is_sampled:
            reply_bytes_each = siblings.read_bytes / siblings.read_count
            max_count = siblings.read_count * MAX_GROWTH_FACTOR
        else:
            reply_bytes_each = ASSUMED_REPLY_BYTES
            max_count = min(SAMPLE_SIZE, budget.unsampled_operations)

        request_bytes_each = OPERATION_BYTES + len(siblings.server_prefix)
        fitting_reply = int(budget.reply_bytes / reply_bytes_each) or 1
        fitting_request = budget.request_bytes // request_bytes_each + 1
        name_count = min(max_count, budget.operations, fitting_reply, fitting_request)
        if name_count <= 0:
            return []

        names = siblings.take_names(name_count)
        if self._is_path_included is not None and siblings.server_prefix:
            names = [
                name
                for name in names
                if self._is_path_included(siblings.displayed_prefix + name.decode(errors="replace"))
            ]

        budget.operations -= len(names)
        budget.reply_bytes -= len(names) * reply_bytes_each
        budget.request_bytes -= len(names) * request_bytes_each + sum(map(len, names))
        if not is_sampled:
            budget.unsampled_operations -= len(names)
        return names

    def put_back(self, batches: list[ReadBatch]) -> None:
        """Return `batches` to the queue if they were taken but not requested."""
        for batch in reversed(batches):
            if batch.opcode != self._first_opcode:
                self._unlisted_parents.append((batch.siblings.server_prefix, batch.siblings.displayed_prefix, 0))
                continue
            buffer = b"".join([INT.pack(len(name)) + name for name in batch.names])
            siblings = batch.siblings
            self._pending.append(
                PendingChildren(
                    siblings.server_prefix,
                    siblings.displayed_prefix,
                    buffer,
                    offset=0,
                    remaining_count=len(batch.names),
                )
            )

    def process_reply(self, batches: list[ReadBatch], reply: bytes, offset: int) -> CrawlReply:
        """Process the reply to these segments, starting at `offset`. Raises InvalidReply."""
        result = CrawlReply()
        new_pending: list[PendingChildren] = []
        unlisted_parents: list[tuple[bytes, str, int]] = []
        try:
            for batch in batches:
                start_offset = offset
                if batch.opcode == GET_DATA:
                    offset = self._parse_data_results(batch, reply, offset, result, unlisted_parents)
                else:
                    offset = self._parse_children_results(batch, reply, offset, result, new_pending)
                batch.siblings.read_count += len(batch.names)
                batch.siblings.read_bytes += offset - start_offset
        except struct.error as error:
            raise InvalidReply(f"a MultiRead reply that can't be read: {error}") from None
        if reply[offset:] != MULTI_END:
            raise InvalidReply("a MultiRead reply that doesn't end where it should")

        self._pending += reversed(new_pending)
        self._unlisted_parents += unlisted_parents
        self._max_operations = min(self._max_operations * 2, MAX_OPERATIONS)
        return result

    def handle_too_large_reply(self, batches: list[ReadBatch], error: ReplyTooLarge) -> CrawlReply:
        """Request fewer znodes at a time after a reply was too large, or record a single znode as failed."""
        result = CrawlReply()
        operation_count = sum(len(batch.names) for batch in batches)
        self._max_operations = max(1, operation_count // 4)
        if operation_count > 1:
            self.put_back(batches)
            return result
        path = self._get_displayed_paths(batches[0])[0]
        result.failed.append((path, ReplyTooLarge(path, error.length, error.limit)))
        return result

    def _get_displayed_paths(self, batch: ReadBatch) -> list[str]:
        is_root = not batch.siblings.server_prefix
        if is_root:
            return [self._displayed_root]
        if batch.names == [ZNODE_ITSELF]:
            return [batch.siblings.displayed_prefix]
        return batch.list_displayed_paths()

    def _parse_children_results(
        self, batch: ReadBatch, reply: bytes, offset: int, result: CrawlReply, new_pending: list[PendingChildren]
    ) -> int:
        displayed_paths = self._get_displayed_paths(batch)
        names = batch.names
        children_only = not self.with_data
        name_count = len(names)

        index = 0
        while index < name_count:
            if leaf_results := EMPTY_CHILDREN_RUN.match(reply, offset):
                leaf_count = min((leaf_results.end() - offset) // len(EMPTY_CHILDREN_RESULT), name_count - index)
                if children_only:
                    result.paths += displayed_paths[index : index + leaf_count]
                    result.children += [0] * leaf_count
                index += leaf_count
                offset += leaf_count * len(EMPTY_CHILDREN_RESULT)
                continue

            opcode, done, _ = MULTI_HEADER.unpack_from(reply, offset)
            (count_or_error,) = INT.unpack_from(reply, offset + MULTI_HEADER.size)
            offset += MULTI_HEADER.size + INT.size
            if opcode == GET_CHILDREN and not done:
                child_count = max(count_or_error, 0)
                end = skip_names(reply, offset, child_count)
                if child_count:
                    path = batch.siblings.server_prefix + names[index]
                    server_prefix = b"/" if path == b"/" else path + b"/"
                    displayed_prefix = "/" if path == b"/" else displayed_paths[index].rstrip("/") + "/"
                    new_pending.append(
                        PendingChildren(server_prefix, displayed_prefix, reply, offset, remaining_count=child_count)
                    )
                if children_only:
                    result.paths.append(displayed_paths[index])
                    result.children.append(child_count)
                offset = end
            else:
                _record_failure(opcode, count_or_error, displayed_paths[index], result)
            index += 1
        return offset

    def _parse_data_results(
        self,
        batch: ReadBatch,
        reply: bytes,
        offset: int,
        result: CrawlReply,
        unlisted_parents: list[tuple[bytes, str, int]],
    ) -> int:
        # Half of a crawl's time is spent in this loop, so it avoids function calls.
        displayed_paths = self._get_displayed_paths(batch)
        reply_size = len(reply)
        unpack_head = DATA_RESULT_HEADER.unpack_from
        unpack_stat = STAT.unpack_from
        new_tuple = tuple.__new__
        values, stats = result.data, result.stats
        first_new_index = len(stats)
        failed_indexes = []

        for index in range(len(displayed_paths)):
            opcode, _, _, length = unpack_head(reply, offset)
            offset += DATA_RESULT_HEADER.size
            if opcode != GET_DATA:
                _record_failure(opcode, length, displayed_paths[index], result)
                failed_indexes.append(index)
                continue
            if length >= 0:
                end = offset + length
                if end > reply_size:
                    raise InvalidReply("a value that is longer than its reply")
                values.append(reply[offset:end])
                offset = end
            else:
                values.append(None)
            stat = new_tuple(ZnodeStat, unpack_stat(reply, offset))
            offset += STAT.size
            stats.append(stat)
            if stat.numChildren > 0:
                unlisted_parents.append(
                    (batch.siblings.server_prefix + batch.names[index], displayed_paths[index], stat.numChildren)
                )

        for index in reversed(failed_indexes):
            del displayed_paths[index]
        result.paths += displayed_paths
        result.children += [stat.numChildren for stat in stats[first_new_index:]]
        return offset


def _record_failure(opcode: int, error_code: int, path: str, result: CrawlReply) -> None:
    if opcode != ERROR_TYPE:
        raise InvalidReply(f"a result of the operation {opcode}, which was not asked for")
    error: ZookeeperError = to_kazoo_error(error_code)
    if isinstance(error, NoNodeError):
        result.deleted_count += 1
    else:
        result.failed.append((path, error))


class PendingChildren:
    """Unread children of a znode.

    `server_prefix` and `displayed_prefix` are the prefixes of their real and displayed paths, ending in "/", or the
    whole path of a single znode.
    """

    __slots__ = ("buffer", "displayed_prefix", "offset", "read_bytes", "read_count", "remaining_count", "server_prefix")

    def __init__(
        self, server_prefix: bytes, displayed_prefix: str, buffer: bytes, offset: int, remaining_count: int
    ) -> None:
        self.server_prefix = server_prefix
        self.displayed_prefix = displayed_prefix
        self.buffer = buffer
        self.offset = offset
        self.remaining_count = remaining_count
        self.read_count = 0
        self.read_bytes = 0

    def take_names(self, max_count: int) -> list[bytes]:
        """Return up to `max_count` names that fit into a request."""
        names, offset = read_names(self.buffer, self.offset, min(max_count, self.remaining_count))
        spare_bytes = (
            MAX_REQUEST_BYTES - sum(map(len, names)) - len(names) * (OPERATION_BYTES + len(self.server_prefix))
        )
        while spare_bytes < 0 and len(names) > 1:
            dropped_name = names.pop()
            offset -= INT.size + len(dropped_name)
            spare_bytes += len(dropped_name) + OPERATION_BYTES + len(self.server_prefix)

        self.offset = offset
        self.remaining_count -= len(names)
        return names


@dataclass(slots=True)
class ReadBatch:
    """Operations of one type below one znode, in the order of a request."""

    opcode: int
    siblings: PendingChildren
    names: list[bytes]

    def serialize(self) -> bytes:
        """Return the operations, serialised for a MultiRead."""
        head = pack_operation_header(self.opcode)
        return head + (NO_WATCH + head).join(self.serialize_paths()) + NO_WATCH

    def serialize_paths(self) -> list[bytes]:
        """Return each path in jute's format: its length and bytes."""
        parent, pack = self.siblings.server_prefix, INT.pack
        length = len(parent)
        return [pack(length + len(name)) + parent + name for name in self.names]

    def list_displayed_paths(self) -> list[str]:
        """Return the paths to display. Raises InvalidReply for invalid names."""
        joined = b"\0".join(self.names)
        try:
            names = joined.decode().split("\0")
        except UnicodeDecodeError as error:
            raise InvalidReply(f"a znode's name that is not UTF-8: {error}") from None
        if len(names) != len(self.names) or b"/" in joined:
            raise InvalidReply("a znode's name with a NUL or a /")
        prefix = self.siblings.displayed_prefix
        return [prefix + name for name in names]
