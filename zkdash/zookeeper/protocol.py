"""ZooKeeper's protocol: requests and replies that kazoo lacks.

Each request has `type` (the opcode), `serialize()` and `deserialize(buffer, offset)`, like kazoo's own records. Replies
aren't trusted: invalid ones raise InvalidReply.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import NamedTuple, cast

from kazoo.exceptions import EXCEPTIONS, ConnectionLoss, OperationTimeoutError, SessionExpiredError, ZookeeperError
from kazoo.protocol.serialization import GetChildren, GetChildren2, GetData, long_struct, write_string
from kazoo.protocol.states import ZnodeStat

from zkdash.zookeeper import InvalidReply

MAX_PARSED_ON_LOOP_BYTES = 256 * 1024
"""Longer replies are parsed outside the event loop."""
PIECE_BYTES = 256 * 1024
"""The number of bytes parsed at a time, so that no single call blocks the interpreter for long."""
SHORT_NAME_PREFIX = b"\0\0\0"
"""The bytes before each name shorter than 256 bytes. They can't occur within a name, because names have no NUL."""
INT = struct.Struct("!i")
NO_SESSION_PASSWORD = bytes(16)
TIMEOUT_STEP_MS = 100
"""zkdash requests session timeouts that are a multiple of this, plus OWN_MS."""
OWN_MS = 3
"""The session timeouts that zkdash requests end with these milliseconds, unlike those of clients.

So it recognises its own sessions, including those from before a crash and those of another zkdash.
"""
MULTI_HEADER = struct.Struct("!iBi")
"""The header of each operation and result in a multi request: opcode, done, error."""
RESULT_HEADER = struct.Struct("!iBii")
"""A result's MULTI_HEADER, and then the length of its value, the number of its names, or its error."""
STAT = struct.Struct("!qqqqiiiqiiq")
CHILD_COUNT = struct.Struct("!i8x")
"""The end of a stat: numChildren, and the pzxid as padding."""
MULTI_END = MULTI_HEADER.pack(-1, True, -1)
ERROR_TYPE = -1
NOT_SERVING_ERRORS = frozenset({ConnectionLoss.code, OperationTimeoutError.code, SessionExpiredError.code})
"""Errors in a reply's header that concern the whole connection.

ZooKeeper hangs up when it stops serving. ClickHouse Keeper without a leader keeps its connections, and answers every
request with an error, even pings. It announces the end of a session with a reply that belongs to no request.
"""
NO_WATCH = b"\0"
"""The end of a request to read a path."""
type Operation = GetData | GetChildren
type Result = tuple[bytes | None, ZnodeStat] | list[str] | ZookeeperError
"""The result of GetData or GetChildren, or the error of this operation."""
UNSIGNED_64 = (1 << 64) - 1
"""`number & UNSIGNED_64` makes a number unsigned."""


def get_epoch(zxid: int) -> int:
    """Return the upper half of a zxid: the epoch of the leader that has made the transaction."""
    return zxid >> 32


def pack_operation_header(opcode: int, error_code: int = -1) -> bytes:
    """Return the header of an operation in a multi request, or with an `error_code`, of its result."""
    is_last = False
    return MULTI_HEADER.pack(opcode, is_last, error_code)


_READ_HEADERS = {opcode: pack_operation_header(opcode) for opcode in (GetData.type, GetChildren.type)}
NO_CHILDREN = pack_operation_header(GetChildren.type, error_code=0) + INT.pack(0)


def pack_read(opcode: int, server_path: bytes) -> bytes:
    """Return a GetData or GetChildren without a watch, as an operation of a MultiRead."""
    return _READ_HEADERS[opcode] + INT.pack(len(server_path)) + server_path + NO_WATCH


def get_opcode(read: bytes) -> int:
    opcode: int = INT.unpack_from(read)[0]
    return opcode


def pack_error_result(error_code: int) -> bytes:
    return pack_operation_header(ERROR_TYPE, error_code) + INT.pack(error_code)


def pack_result_without_value(packed_stat: bytes) -> bytes:
    return pack_operation_header(GetData.type, error_code=0) + INT.pack(-1) + packed_stat


def build_get_children_request(path: str) -> RawRead:
    """Return a GetChildren2 request without a watch. Its reply isn't parsed."""
    return RawRead(GetChildren2.type, bytes(write_string(path)) + NO_WATCH)


def read_children(frame: bytes, offset: int) -> tuple[list[str], ZnodeStat]:
    """Return the children's names in the order of the reply, and their parent's stat. Raises InvalidReply."""
    try:
        (count,) = INT.unpack_from(frame, offset)
        end = len(frame) - STAT.size
        names = _parse_names(frame, offset + INT.size, end, max(count, 0))
        return names, ZnodeStat._make(STAT.unpack_from(frame, end))
    except (struct.error, UnicodeDecodeError) as error:
        raise InvalidReply(f"a list of children that can't be read: {error}") from None


def _parse_names(frame: bytes, offset: int, end: int, count: int) -> list[str]:
    names = _split_short_names(frame, offset, end)
    if names is not None and len(names) == count:
        return names
    if skip_names(frame, offset, count) != end:
        raise InvalidReply("a list of children with something behind it")
    return [name.decode() for name in read_names(frame, offset, count)[0]]


def _split_short_names(frame: bytes, offset: int, end: int) -> list[str] | None:
    """Split a list of names that are all ASCII and shorter than 128 bytes, ten times as fast as the general way.

    Returns None if there are other names.
    """
    names: list[str] = []
    while offset < end:
        chunk_end = (
            end if end - offset <= PIECE_BYTES else frame.rfind(SHORT_NAME_PREFIX, offset + 1, offset + PIECE_BYTES)
        )
        if chunk_end <= offset:
            return None  # no other name begins in this chunk
        chunk = frame[offset:chunk_end]
        if not chunk.startswith(SHORT_NAME_PREFIX) or not chunk.isascii():
            return None
        prefixed_names = chunk.decode("ascii").split("\0\0\0")
        del prefixed_names[0]
        # Each name still follows the last byte of its length.
        if any([ord(name[:1] or "\0") != len(name) - 1 for name in prefixed_names]):
            return None
        names += [name[1:] for name in prefixed_names]
        offset = chunk_end
    return names


class MultiRead(NamedTuple("MultiRead", [("operations", Sequence[Operation])])):
    """Many GetData and GetChildren (without watchers) in one request: ZooKeeper's opcode 22.

    The reply is a list with a Result for each operation, in order. If one fails, the others still return results.
    Children come without a stat.
    """

    type = 22

    def serialize(self) -> bytes:
        parts: list[bytes | bytearray] = []
        for operation in self.operations:
            if not isinstance(operation, GetData | GetChildren) or operation.watcher:
                raise ValueError(f"MultiRead takes GetData and GetChildren without a watcher, not {operation!r}")
            parts += pack_operation_header(operation.type), operation.serialize()
        return _check_payload(self.type, b"".join([*parts, MULTI_END]))

    @classmethod
    def deserialize(cls, buffer: bytes, offset: int) -> list[Result]:
        """Return the results. Raises InvalidReply."""
        return [parse_result(result) for result in split_results(buffer, offset)]


def _check_payload(opcode: int, payload: bytes) -> bytes:
    """Return a request's payload. Raises ValueError for a MultiRead without operations.

    With `quorum_reads`, ClickHouse Keeper writes reads to its log. Releases until September 2026 crash on an empty
    multi request there, and again at each start.
    """
    if opcode == MultiRead.type and payload == MULTI_END:
        raise ValueError("MultiRead takes at least one operation")
    return payload


class GetAllChildrenNumber(NamedTuple("GetAllChildrenNumber", [("path", str)])):
    """The number of znodes below a path: ZooKeeper's opcode 104. The reply is an int."""

    type = 104

    def serialize(self) -> bytes:
        return cast(bytes, write_string(self.path))

    @classmethod
    def deserialize(cls, buffer: bytes, offset: int) -> int:
        """Return the number. Raises InvalidReply."""
        try:
            znode_count: int = INT.unpack_from(buffer, offset)[0]
        except struct.error as error:
            raise InvalidReply(f"a count of znodes that can't be read: {error}") from None
        if znode_count < 0:
            raise InvalidReply(f"a count of {znode_count} znodes")
        return znode_count


def to_kazoo_error(code: int) -> ZookeeperError:
    """Return kazoo's exception for an error code; a plain ZookeeperError if kazoo doesn't know it."""
    if code in EXCEPTIONS:
        return cast(ZookeeperError, EXCEPTIONS[code]())
    unknown_error = ZookeeperError(f"ZooKeeper's error {code}")
    unknown_error.code = code
    return unknown_error


def read_bytes(buffer: bytes, offset: int) -> tuple[bytes | None, int]:
    """Return a jute buffer's content (None: null) and the offset after it. Raises InvalidReply and struct.error."""
    (length,) = INT.unpack_from(buffer, offset)
    offset += INT.size
    if length < 0:
        return None, offset
    end = offset + length
    if end > len(buffer):
        raise InvalidReply("a value that is longer than its reply")
    return buffer[offset:end], end


def skip_names(buffer: bytes, offset: int, count: int) -> int:
    """Return the offset after a list of `count` names. Raises InvalidReply and struct.error."""
    buffer_size, unpack = len(buffer), INT.unpack_from
    if count < 0 or count * 4 > buffer_size - offset:
        raise InvalidReply(f"a list of {count} names in a reply of {buffer_size} bytes")
    for _ in range(count):
        (length,) = unpack(buffer, offset)
        if length <= 0:
            raise InvalidReply("a znode without a name")
        offset += 4 + length
    if offset > buffer_size:
        raise InvalidReply("a name that is longer than its reply")
    return offset


def read_names(buffer: bytes, offset: int, count: int) -> tuple[list[bytes], int]:
    """Return `count` names as UTF-8 bytes, and the offset after them. Raises struct.error.

    Call `skip_names` first to validate them.
    """
    names, unpack = [], INT.unpack_from
    for _ in range(count):
        (length,) = unpack(buffer, offset)
        offset += 4
        names.append(buffer[offset : offset + length])
        offset += length
    return names, offset


def split_results(frame: bytes, offset: int) -> list[bytes]:
    """Return each result of a MultiRead reply, after checking its lengths. Raises InvalidReply.

    Errors are returned in ZooKeeper's format, whichever server has sent them.
    """
    results = []
    last_end = len(frame) - len(MULTI_END)
    try:
        while offset < last_end:
            opcode, is_done, error_code, length = RESULT_HEADER.unpack_from(frame, offset)
            end = offset + RESULT_HEADER.size
            if is_done:
                raise InvalidReply("a MultiRead reply with more after its end")
            if error_code and opcode in _READ_HEADERS:  # ClickHouse Keeper keeps the read's opcode, and sends no body
                results.append(pack_error_result(error_code))
                offset += MULTI_HEADER.size
                continue
            if opcode == GetData.type:
                end += STAT.size + (length if length > 0 else 0)
            elif opcode == GetChildren.type and length in (0, -1):  # -1 is jute's null list
                results.append(NO_CHILDREN)  # most znodes are leaves, so they share one object
                offset = end
                continue
            elif opcode == GetChildren.type:
                end = skip_names(frame, end, length)
            elif opcode != ERROR_TYPE:
                raise InvalidReply(f"a result of the unknown operation {opcode}")
            results.append(frame[offset:end])
            offset = end
    except struct.error as error:
        raise InvalidReply(f"a MultiRead reply that can't be read: {error}") from None

    if offset != last_end or not MULTI_HEADER.unpack_from(frame, offset)[1]:
        raise InvalidReply("a MultiRead reply that doesn't end where it should")
    return results


def parse_result(result: bytes) -> Result:
    """Parse a result of `split_results`. Raises InvalidReply."""
    opcode, _, _, length = RESULT_HEADER.unpack_from(result)
    if opcode == GetData.type:
        value = result[RESULT_HEADER.size : -STAT.size] if length >= 0 else None
        return value, ZnodeStat._make(STAT.unpack_from(result, -STAT.size))
    if opcode == ERROR_TYPE:
        return to_kazoo_error(length)
    if result is NO_CHILDREN:
        return []
    try:
        return [name.decode() for name in read_names(result, RESULT_HEADER.size, length)[0]]
    except UnicodeDecodeError as error:
        raise InvalidReply(f"a znode's name that is not UTF-8: {error}") from None


class RawReply(NamedTuple):
    """A reply that hasn't been parsed: the whole frame, and the offset of its content."""

    frame: bytes
    offset: int


class RawRead(NamedTuple("RawRead", [("type", int), ("payload", bytes)])):
    """Any read request, already serialised."""

    def serialize(self) -> bytes:
        return _check_payload(self.type, self.payload)

    @classmethod
    def deserialize(cls, buffer: bytes, offset: int) -> RawReply:
        return RawReply(buffer, offset)


class BulkRead(RawRead):
    """One of the many requests of a bulk read. Other requests pass it while it waits to be sent."""


class WatchMode(IntEnum):
    """The scope of a persistent watch: a znode and the names of its children, or a whole subtree."""

    PERSISTENT = 0
    PERSISTENT_RECURSIVE = 1


class Acknowledged:
    """A request whose reply only confirms that it succeeded."""

    @classmethod
    def deserialize(cls, buffer: bytes, offset: int) -> bool:
        return True


class AddWatch(Acknowledged, NamedTuple("AddWatch", [("path", str), ("mode", WatchMode)])):
    """Add a persistent watch: ZooKeeper's opcode 106, since 3.6."""

    type = 106

    def serialize(self) -> bytes:
        return bytes(write_string(self.path) + INT.pack(self.mode))


_ANY_WATCH = 3


class RemoveWatches(Acknowledged, NamedTuple("RemoveWatches", [("path", str)])):
    """Remove all watches of a path: ZooKeeper's opcode 18, since 3.5. Fails with NoWatcherError (-121) without one."""

    type = 18

    def serialize(self) -> bytes:
        return bytes(write_string(self.path) + INT.pack(_ANY_WATCH))


class SetWatches2(
    Acknowledged,
    NamedTuple("SetWatches2", [("zxid", int), ("persistent", tuple[str, ...]), ("recursive", tuple[str, ...])]),
):
    """Restore many persistent watches after a reconnect: ZooKeeper's opcode 105, since 3.6.

    The server doesn't report changes that happened in the meantime.
    """

    type = 105

    def serialize(self) -> bytes:
        no_one_shot_watches = INT.pack(0) * 3  # on data, on existence and on children
        return b"".join(
            [
                long_struct.pack(self.zxid),
                no_one_shot_watches,
                _serialize_strings(self.persistent),
                _serialize_strings(self.recursive),
            ]
        )


def _serialize_strings(values: tuple[str, ...]) -> bytes:
    return b"".join([INT.pack(len(values)), *map(write_string, values)])
