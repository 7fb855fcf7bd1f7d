"""Read a snapshot where it lies, through an index of 17 bytes for each znode.

A snapshot has a header, the sessions, a table of ACLs and the znodes, depth first. So a subtree is a range of rows.
Then follow a checksum, the digest (since 3.6) and the last zxid (since 3.9), each of the two with another checksum.

Sources: ZooKeeper's FileSnap, SnapStream and DataTree.
"""

from __future__ import annotations

import bisect
import re
import struct
import sys
from array import array
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from zlib import adler32, crc32

from zkdash.common.progress import Progress, no_progress
from zkdash.features.files.errors import DamagedFile
from zkdash.features.files.folders import SNAPSHOT_MAGIC, StoredFile
from zkdash.features.files.unpacking import map_snapshot
from zkdash.features.files.znodes import (
    INT,
    LONG,
    OPEN_ACL,
    Acl,
    Content,
    Digest,
    FieldReader,
    Znode,
    decode_text,
    encode_buffer,
    to_stored_path,
)

HEADER = SNAPSHOT_MAGIC + struct.pack(">iq", 2, -1)
END_MARK = encode_buffer(b"/")
"""Follows the last znode, and each checksum."""
OPEN_ACL_NUMBER = -1
STORED_STAT = struct.Struct(">qqqqqiiiQq")
"""The number of a znode's ACL, then the fields of Znode from czxid on."""
DIGEST = struct.Struct(">qiq")
"""The zxid at which the digest was taken, the version of its method, and its value."""
DIGEST_VERSION = 2

MAX_DEPTH = 50_000
ROWS_PER_STEP = 50_000
_HASH_BUCKETS = 1024
_ROW_MASK = 0xFFFFFFFF
_CHECKSUM_AND_MARK_BYTES = LONG.size + len(END_MARK)
_ENDING_LAYOUTS = ((0,), (0, LONG.size), (0, DIGEST.size), (0, DIGEST.size, LONG.size))
"""Each has the size of what stands before each checksum. Settings turn off the digest and the last zxid."""
_STAT_PIECES = struct.Struct(">8x16s36s8sI")
"""A stored stat as the digest needs it: czxid and mzxid, ctime to owner, pzxid. Then the length of the next path."""


@dataclass(frozen=True, slots=True)
class SnapshotDigest:
    """The server's digest after the transaction `zxid`, which was its last one when it finished the snapshot."""

    zxid: int
    value: int


@dataclass(frozen=True, slots=True)
class Ending:
    """What follows the znodes. A server that has applied no transaction yet writes a digest without a value."""

    digest: SnapshotDigest | None
    has_digest_field: bool
    has_last_zxid: bool


class Snapshot:
    """A snapshot whose checksums are right. Raises DamagedFile.

    Snapshots are fuzzy: the server went on applying the transactions after `zxid` while it wrote the znodes.
    """

    def __init__(self, content: Content, zxid: int, progress: Progress = no_progress) -> None:
        self.content = content
        self.zxid = zxid
        self.max_data_bytes = 0
        self._offsets = array("Q")
        """Where each row begins, and at last where the end mark does."""
        self._hashed_rows = [array("Q") for _ in range(_HASH_BUCKETS)]
        """For each row, the hash of its path in the upper half of a number, and the row in the lower one."""
        self._sorted_buckets: set[int] = set()

        if content[: len(SNAPSHOT_MAGIC)] != SNAPSHOT_MAGIC:
            raise DamagedFile("it has no snapshot header" if content else "it's empty")
        reader = FieldReader(content, len(HEADER))
        self.sessions = _read_sessions(reader)
        self.acls = _read_acls(reader)

        depths, self.digest = self._index_znodes(reader.offset, progress)
        self._depths = _to_characters(depths)
        """A character for each row, whose code is its depth. Searching a text is far quicker than a loop."""
        self.ending = _read_ending(content, self._offsets[-1] + len(END_MARK))
        self.recorded_digest = self.ending.digest
        self._remove_servers_own_znodes_from_digest()

    def _index_znodes(self, offset: int, progress: Progress) -> tuple[array[int], Digest]:
        """Fill the index, and return the depth of each row and the sum of all hashes.

        This loop takes most of the time of opening a snapshot. So it calls no method, and hashes the stored bytes.
        """
        content = self.content
        offsets = self._offsets
        hashed_rows = self._hashed_rows
        read_int = INT.unpack_from
        read_stat = _STAT_PIECES.unpack_from
        stat_bytes = STORED_STAT.size
        depths = array("I")
        hash_sum = 0
        ascii_correction = 0
        max_data_bytes = 0

        try:
            path_bytes = read_int(content, offset)[0]
            if path_bytes != 0:
                raise DamagedFile("it doesn't begin with the root znode")

            for row in range(_ROW_MASK):
                offsets.append(offset)
                path_end = offset + 4 + path_bytes
                path = content[offset + 4 : path_end]
                if path == b"/":
                    break

                (data_bytes,) = read_int(content, path_end)
                data_end = path_end + 4 + (data_bytes if data_bytes > 0 else 0)
                zxids, times_to_owner, pzxid, path_bytes = read_stat(content, data_end)
                offset = data_end + stat_bytes
                if data_bytes > max_data_bytes:
                    max_data_bytes = data_bytes

                path_hash = crc32(path)
                hashed_rows[path_hash % _HASH_BUCKETS].append(path_hash << 32 | row)
                depths.append(path.count(b"/"))

                data_and_stat = b"".join((content[path_end + 4 : data_end], zxids, pzxid, times_to_owner))
                hash_sum += crc32(data_and_stat, path_hash)
                if not path.isascii():
                    ascii_path = decode_text(path).encode("ascii", "replace")
                    ascii_correction += crc32(ascii_path + data_and_stat) - crc32(data_and_stat, path_hash)

                if not row % ROWS_PER_STEP:
                    progress(f"Reading the snapshot of {self.zxid:#x}", offset / len(content))
        except struct.error:
            raise DamagedFile("it's truncated, or has an invalid length field") from None

        self.max_data_bytes = max_data_bytes
        return depths, Digest(utf8_sum=hash_sum, ascii_sum=hash_sum + ascii_correction)

    def _remove_servers_own_znodes_from_digest(self) -> None:
        """Take out the znodes below /zookeeper, which servers don't count, but `_index_znodes` has."""
        top_row = self.find_row("/zookeeper")
        if top_row is None:
            return

        for row in range(top_row + 1, self.find_subtree_end(top_row)):
            reader = FieldReader(self.content, self._offsets[row])
            path = reader.read_text()
            data = reader.read_buffer() or b""
            zxids, times_to_owner, pzxid, _ = _STAT_PIECES.unpack_from(self.content, reader.offset)
            data_and_stat = data + zxids + pzxid + times_to_owner
            self.digest.utf8_sum -= crc32(to_stored_path(path) + data_and_stat)
            self.digest.ascii_sum -= crc32(path.encode("ascii", "replace") + data_and_stat)

    @property
    def znode_count(self) -> int:
        return len(self._depths)

    def find_row(self, path: str) -> int | None:
        stored_path = to_stored_path(path)
        path_hash = crc32(stored_path)
        bucket = self._sort_bucket(path_hash % _HASH_BUCKETS)

        position = bisect.bisect_left(bucket, path_hash << 32)
        while position < len(bucket) and bucket[position] >> 32 == path_hash:
            row = bucket[position] & _ROW_MASK
            if self._read_stored_path(row) == stored_path:
                return row
            position += 1
        return None

    def _sort_bucket(self, number: int) -> array[int]:
        """Return a bucket of hashes, which is sorted when it's first needed."""
        if number not in self._sorted_buckets:
            self._hashed_rows[number] = array("Q", sorted(self._hashed_rows[number]))
            self._sorted_buckets.add(number)
        return self._hashed_rows[number]

    def _read_stored_path(self, row: int) -> bytes:
        start = self._offsets[row] + INT.size
        (size,) = INT.unpack_from(self.content, self._offsets[row])
        return self.content[start : start + size]

    def read_path(self, row: int) -> str:
        return decode_text(self._read_stored_path(row)) or "/"

    def read_znode(self, row: int) -> Znode:
        """Return a row's znode. Its ACL is empty if it's newer than the table; a transaction then sets it again."""
        (path_bytes,) = INT.unpack_from(self.content, self._offsets[row])
        data = FieldReader(self.content, self._offsets[row] + INT.size + path_bytes).read_buffer()
        acl_number, *stat = STORED_STAT.unpack_from(self.content, self._offsets[row + 1] - STORED_STAT.size)
        return Znode(data, self.acls.get(acl_number, ()), *stat)

    def read_acl_number(self, row: int) -> int:
        return int(LONG.unpack_from(self.content, self._offsets[row + 1] - STORED_STAT.size)[0])

    def find_subtree_end(self, row: int) -> int:
        """Return the first row after a znode's descendants."""
        if row == 0:
            return self.znode_count
        depth = self._depths[row]
        if self._depths[row + 1 : row + 2] <= depth:
            return row + 1

        not_deeper = re.compile(f"[\0-{re.escape(depth)}]").search(self._depths, row + 1)
        return self.znode_count if not_deeper is None else not_deeper.start()

    def find_child_rows(self, row: int) -> Iterator[int]:
        child_depth = chr(ord(self._depths[row]) + 1)
        end = self.find_subtree_end(row)
        child = self._depths.find(child_depth, row, end)
        while child != -1:
            yield child
            child = self._depths.find(child_depth, child + 1, end)

    def count_children(self, row: int) -> int:
        child_depth = chr(ord(self._depths[row]) + 1)
        return self._depths.count(child_depth, row, self.find_subtree_end(row))

    def locate_subtree(self, row: int) -> range:
        """Return the offsets in `content` of a znode and its descendants."""
        return range(self._offsets[row], self._offsets[self.find_subtree_end(row)])

    @cached_property
    def paths_by_owner(self) -> dict[int, list[str]]:
        """The ephemeral znodes of each session. Logs only name them when it's closed since 3.6."""
        paths_by_owner = defaultdict(list)
        for row in range(self.znode_count):
            *_, owner, _ = STORED_STAT.unpack_from(self.content, self._offsets[row + 1] - STORED_STAT.size)
            if owner:
                paths_by_owner[owner].append(self.read_path(row))
        return dict(paths_by_owner)

    @cached_property
    def acl_use_counts(self) -> Counter[int]:
        """How many znodes have each ACL, by its number."""
        return Counter(map(self.read_acl_number, range(self.znode_count)))

    @cached_property
    def last_seen_zxid(self) -> int:
        """The last transaction that the server is known to have applied before it finished this snapshot.

        The snapshot may also have a part of the next one: a server changes the znodes before it notes the digest.
        """
        if self.recorded_digest is not None:
            return max(self.zxid, self.recorded_digest.zxid)

        last_zxid = self.zxid
        for row in range(self.znode_count):
            _, _, mzxid, *_, pzxid = STORED_STAT.unpack_from(self.content, self._offsets[row + 1] - STORED_STAT.size)
            last_zxid = max(last_zxid, mzxid, pzxid)
        return last_zxid


def read_snapshot(file: StoredFile, progress: Progress = no_progress) -> Snapshot:
    """Open a snapshot with all checks. Raises FileError, which is a DamagedFile if a server can't read it either."""
    return Snapshot(map_snapshot(file, progress), file.zxid, progress)


def make_empty_snapshot() -> Snapshot:
    """Return the tree of a server that has never run."""
    no_sessions_or_acls = INT.pack(0) + INT.pack(0)
    empty_znode = encode_buffer(b"") + STORED_STAT.pack(OPEN_ACL_NUMBER, 0, 0, 0, 0, 0, 0, 0, 0, 0)

    content = HEADER + no_sessions_or_acls
    for path in (b"", b"/zookeeper", b"/zookeeper/quota"):
        content += encode_buffer(path) + empty_znode
    content += END_MARK
    return Snapshot(content + LONG.pack(adler32(content)) + END_MARK, zxid=0)


def _read_sessions(reader: FieldReader) -> dict[int, int]:
    """Return the timeout of each session in ms."""
    timeouts = {}
    for _ in range(reader.read_int()):
        session = reader.read_session()
        timeouts[session] = reader.read_int()
    return timeouts


def _read_acls(reader: FieldReader) -> dict[int, Acl]:
    acls = {OPEN_ACL_NUMBER: OPEN_ACL}
    for _ in range(reader.read_int()):
        number = reader.read_long()
        acls[number] = reader.read_acl()
    return acls


def _to_characters(depths: array[int]) -> str:
    if max(depths) > MAX_DEPTH:
        raise DamagedFile(f"a path in it has more than {MAX_DEPTH:,} levels")
    return str(depths, "utf-32-le" if sys.byteorder == "little" else "utf-32-be")


def _read_ending(content: Content, offset: int) -> Ending:
    """Check the checksums after the znodes, and return what stands between them."""
    reader = FieldReader(content, offset)
    layouts_by_length = {sum(sizes) + len(sizes) * _CHECKSUM_AND_MARK_BYTES: sizes for sizes in _ENDING_LAYOUTS}
    if reader.remaining_bytes not in layouts_by_length:
        raise DamagedFile("its end is truncated or invalid")

    recorded_digest = None
    checksum = adler32(b"")
    checked_bytes = 0
    layout = layouts_by_length[reader.remaining_bytes]
    for size in layout:
        part = reader.read_bytes(size)
        checksum = adler32(memoryview(content)[checked_bytes : reader.offset], checksum)
        checked_bytes = reader.offset
        if reader.read_bytes(_CHECKSUM_AND_MARK_BYTES) != LONG.pack(checksum) + END_MARK:
            raise DamagedFile("its checksum is wrong")

        if size == DIGEST.size:
            zxid, version, value = DIGEST.unpack(part)
            if zxid > 0 and version == DIGEST_VERSION:
                recorded_digest = SnapshotDigest(zxid, value)
    return Ending(recorded_digest, has_digest_field=DIGEST.size in layout, has_last_zxid=LONG.size in layout)
