"""Track which znodes a crawl still has to read. Pure.

Names stay in the server's raw format until they are needed, and the deepest znodes are read first. Memory use
therefore depends on the tree's depth, not on its size.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace

from kazoo.exceptions import NoNodeError
from kazoo.protocol.serialization import GetChildren, GetData
from kazoo.protocol.states import ZnodeStat

from zkdash.zookeeper import HugeList, InvalidReply, ReplyTooLarge
from zkdash.zookeeper.protocol import ERROR_TYPE, INT, RESULT_HEADER, STAT, pack_read, read_names, to_kazoo_error
from zkdash.zookeeper.read_pipeline import RawResult

GET_CHILDREN, GET_DATA = GetChildren.type, GetData.type
CHILDREN_RESULT_START = INT.pack(GET_CHILDREN)
DATA_RESULT_START = INT.pack(GET_DATA)
ZNODE_ITSELF = b""
"""The name in a batch whose prefix is already the whole path."""
MAX_PATHS_BYTES = 2 * 1024 * 1024
"""How long all paths that are taken at once may be."""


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


class Frontier:
    """The znodes that a crawl still has to read. Those whose displayed path `passes` rejects are skipped."""

    def __init__(
        self, server_root: str, displayed_root: str, *, data: bool, passes: Callable[[str], bool] | None = None
    ) -> None:
        self.with_data = data
        self._is_path_included = passes
        self._first_opcode = GET_DATA if data else GET_CHILDREN
        name = server_root.encode()
        self._pending = [PendingChildren(b"", "", buffer=INT.pack(len(name)) + name, offset=0, remaining_count=1)]
        self._unlisted_parents: list[ReadBatch] = []
        self._displayed_root = displayed_root
        self._taken_count_by_prefix = Counter[str]()

    def take(self, max_count: int) -> list[ReadBatch]:
        """Return the next operations to request. Empty if nothing is left or the rest depends on pending replies."""
        batches: list[ReadBatch] = []
        spare_bytes = MAX_PATHS_BYTES
        while max_count > 0 and spare_bytes > 0 and (self._unlisted_parents or self._pending):
            if self._unlisted_parents:  # first, list the children of znodes whose data has been read
                batch = self._unlisted_parents.pop()
            else:
                batch = self._take_deepest(max_count, spare_bytes)
            if batch.names:
                batches.append(batch)
                self._taken_count_by_prefix[batch.siblings.displayed_prefix] += len(batch.names)
            max_count -= len(batch.names)
            spare_bytes -= len(batch.names) * len(batch.siblings.server_prefix) + sum(map(len, batch.names))
        return batches

    def _take_deepest(self, max_count: int, max_bytes: int) -> ReadBatch:
        siblings = self._pending[-1]
        names = siblings.take_names(max_count, max_bytes)
        if not siblings.remaining_count:
            self._pending.pop()

        if self._is_path_included is not None and siblings.server_prefix:
            names = [
                name
                for name in names
                if self._is_path_included(siblings.displayed_prefix + name.decode(errors="replace"))
            ]
        return ReadBatch(self._first_opcode, siblings, names)

    def put_back(self, batches: list[ReadBatch]) -> None:
        """Return `batches` to the queue if they were taken but not processed."""
        self._forget_taken(batches)
        for batch in reversed(batches):
            if batch.opcode != self._first_opcode:
                self._unlisted_parents.append(batch)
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

    def process_results(self, batches: list[ReadBatch], results: Sequence[RawResult]) -> CrawlReply:
        """Process the results of all operations of these batches. Raises InvalidReply."""
        reply = CrawlReply()
        new_pending: list[PendingChildren] = []
        unlisted_parents: list[ReadBatch] = []
        remaining_results = iter(results)
        for batch in batches:
            if batch.opcode == GET_DATA:
                unlisted_parents += self._parse_data_results(batch, remaining_results, reply)
            else:
                new_pending += self._parse_children_results(batch, remaining_results, reply)

        self._pending += reversed(new_pending)
        self._unlisted_parents += unlisted_parents
        self._forget_taken(batches)
        return reply

    def find_unfinished_parents(self) -> set[str]:
        """Return the displayed paths of the znodes whose children are still to be listed or read."""
        waiting = [*self._pending, *(batch.siblings for batch in self._unlisted_parents)]
        prefixes = {siblings.displayed_prefix for siblings in waiting} | self._taken_count_by_prefix.keys()
        return {prefix.rstrip("/") or "/" for prefix in prefixes}

    def _forget_taken(self, batches: list[ReadBatch]) -> None:
        for batch in batches:
            prefix = batch.siblings.displayed_prefix
            self._taken_count_by_prefix[prefix] -= len(batch.names)
            if self._taken_count_by_prefix[prefix] <= 0:
                del self._taken_count_by_prefix[prefix]

    def _get_displayed_paths(self, batch: ReadBatch) -> list[str]:
        is_root = not batch.siblings.server_prefix
        if is_root:
            return [self._displayed_root]
        if batch.names == [ZNODE_ITSELF]:
            return [batch.siblings.displayed_prefix]
        return batch.list_displayed_paths()

    def _parse_children_results(
        self, batch: ReadBatch, results: Iterator[RawResult], reply: CrawlReply
    ) -> list[PendingChildren]:
        new_pending = []
        for name, displayed_path, result in zip(batch.names, self._get_displayed_paths(batch), results, strict=False):
            if not isinstance(result, bytes) or not result.startswith(CHILDREN_RESULT_START):
                _record_failure(result, displayed_path, reply)
                if isinstance(result, HugeList) and not self.with_data:  # only its children are missing
                    reply.paths.append(displayed_path)
                    reply.children.append(result.child_count)
                continue

            child_count = 0
            if len(result) > RESULT_HEADER.size:
                child_count = RESULT_HEADER.unpack_from(result)[-1]
                path = batch.siblings.server_prefix + name
                server_prefix = b"/" if path == b"/" else path + b"/"
                displayed_prefix = "/" if path == b"/" else displayed_path.rstrip("/") + "/"
                new_pending.append(
                    PendingChildren(server_prefix, displayed_prefix, result, RESULT_HEADER.size, child_count)
                )
            if not self.with_data:
                reply.paths.append(displayed_path)
                reply.children.append(child_count)
        return new_pending

    def _parse_data_results(self, batch: ReadBatch, results: Iterator[RawResult], reply: CrawlReply) -> list[ReadBatch]:
        """Return the operations that list the children of these znodes."""
        # Much of a crawl's time is spent in this loop, so it avoids the calls of `parse_result`.
        unlisted_parents = []
        for name, displayed_path, result in zip(batch.names, self._get_displayed_paths(batch), results, strict=False):
            if not isinstance(result, bytes) or not result.startswith(DATA_RESULT_START):
                _record_failure(result, displayed_path, reply)
                continue

            value = result[RESULT_HEADER.size : -STAT.size]
            is_null = not value and RESULT_HEADER.unpack_from(result)[-1] < 0
            stat = tuple.__new__(ZnodeStat, STAT.unpack_from(result, -STAT.size))
            reply.paths.append(displayed_path)
            reply.data.append(None if is_null else value)
            reply.stats.append(stat)
            reply.children.append(stat.numChildren)
            if stat.numChildren > 0:
                path = batch.siblings.server_prefix + name
                znode = PendingChildren(path, displayed_path, buffer=b"", offset=0, remaining_count=0)
                unlisted_parents.append(ReadBatch(GET_CHILDREN, znode, names=[ZNODE_ITSELF], stat=stat))
        return unlisted_parents


def _record_failure(result: RawResult, path: str, reply: CrawlReply) -> None:
    if isinstance(result, HugeList):
        reply.failed.append((path, result))
        return
    if isinstance(result, ReplyTooLarge):
        reply.failed.append((path, ReplyTooLarge(path, result.length, result.limit)))
        return

    opcode, _, _, error_code = RESULT_HEADER.unpack_from(result)
    if opcode != ERROR_TYPE:
        raise InvalidReply(f"a result of the operation {opcode}, which was not asked for")
    error = to_kazoo_error(error_code)
    if isinstance(error, NoNodeError):
        reply.deleted_count += 1
    else:
        reply.failed.append((path, error))


def split_batches(batches: list[ReadBatch], count: int) -> tuple[list[ReadBatch], list[ReadBatch]]:
    """Return the first `count` operations, and the others."""
    for index, batch in enumerate(batches):
        if count == 0:
            return batches[:index], batches[index:]
        if count < len(batch.names):
            first_part = replace(batch, names=batch.names[:count])
            second_part = replace(batch, names=batch.names[count:])
            return [*batches[:index], first_part], [second_part, *batches[index + 1 :]]
        count -= len(batch.names)
    return batches, []


class PendingChildren:
    """Unread children of a znode.

    `server_prefix` and `displayed_prefix` are the prefixes of their real and displayed paths, ending in "/", or the
    whole path of a single znode.
    """

    __slots__ = ("buffer", "displayed_prefix", "offset", "remaining_count", "server_prefix")

    def __init__(
        self, server_prefix: bytes, displayed_prefix: str, buffer: bytes, offset: int, remaining_count: int
    ) -> None:
        self.server_prefix = server_prefix
        self.displayed_prefix = displayed_prefix
        self.buffer = buffer
        self.offset = offset
        self.remaining_count = remaining_count

    def take_names(self, max_count: int, max_bytes: int) -> list[bytes]:
        """Return up to `max_count` names whose paths fit into `max_bytes`, but at least one."""
        names, offset = read_names(self.buffer, self.offset, min(max_count, self.remaining_count))
        spare_bytes = max_bytes - sum(map(len, names)) - len(names) * len(self.server_prefix)
        while spare_bytes < 0 and len(names) > 1:
            dropped_name = names.pop()
            offset -= INT.size + len(dropped_name)
            spare_bytes += len(dropped_name) + len(self.server_prefix)

        self.offset = offset
        self.remaining_count -= len(names)
        return names


@dataclass(slots=True)
class ReadBatch:
    """Operations of one type below one znode, in the order of a request."""

    opcode: int
    siblings: PendingChildren
    names: list[bytes]
    stat: ZnodeStat | None = None
    """That of a single znode whose children are to be listed."""

    def pack_reads(self) -> list[bytes]:
        return [pack_read(self.opcode, self.siblings.server_prefix + name) for name in self.names]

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
