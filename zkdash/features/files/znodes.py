"""Znodes as servers store them, the encoding of their fields (jute), and their share of the digest.

Sources: ZooKeeper's zookeeper.jute, DigestCalculator and EphemeralType.
"""

from __future__ import annotations

import mmap
import struct
from typing import NamedTuple
from zlib import crc32

from zkdash.features.files.errors import DamagedFile

Content = bytes | mmap.mmap

INT = struct.Struct(">i")
LONG = struct.Struct(">q")
UNSIGNED_64 = (1 << 64) - 1
DEFAULT_JUTE_MAXBUFFER = 0xFFFFF
RESTORE_EPOCH_MARGIN = 1000
"""Servers refuse clients that have seen a later zxid, and there may have been elections since the files were copied."""

CONTAINER_OWNER = 0x80 << 56
TTL_OWNER = 0xFF << 56
"""The owner of a znode with a TTL is this, plus the TTL in the lowest TTL_BITS."""
TTL_BITS = 40

_DIGESTED_STAT = struct.Struct(">qqqqqiiiQ")


class AclEntry(NamedTuple):
    """An entry of an ACL. For the scheme digest, `id` contains the hash of the password."""

    permissions: int
    scheme: str
    id: str


Acl = tuple[AclEntry, ...]
OPEN_ACL: Acl = (AclEntry(31, "world", "anyone"),)


class Znode(NamedTuple):
    """A znode as a server stores it.

    `children_created` is the next sequence number. `owner` is the unsigned id of a session, or marks a container or a
    TTL. Clients see neither as it's stored: see Stat.
    """

    data: bytes | None
    acl: Acl
    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    children_created: int
    aversion: int
    owner: int
    pzxid: int


class Stat(NamedTuple):
    """A znode's stat as clients see it, with the names and the order of the protocol."""

    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    ephemeralOwner: int
    dataLength: int
    numChildren: int
    pzxid: int


def epoch_of(zxid: int) -> int:
    """Return the upper half of a zxid, which each new leader increases. It's 0 on a standalone server."""
    return zxid >> 32


def counter_of(zxid: int) -> int:
    """Return the lower half of a zxid. A leader's first transaction has 1; 0 is the moment before that."""
    return zxid & 0xFFFFFFFF


def can_follow(zxid: int, previous_zxid: int) -> bool:
    """Return whether a transaction can be the next one after another."""
    if epoch_of(zxid) > epoch_of(previous_zxid):
        return counter_of(zxid) == 1
    return zxid == previous_zxid + 1


def parent_path(path: str) -> str:
    return path.rpartition("/")[0] or "/"


def child_path(parent: str, name: str) -> str:
    return f"/{name}" if parent == "/" else f"{parent}/{name}"


def to_stored_path(path: str) -> bytes:
    """Return a path as snapshots have it, where the root is empty."""
    return b"" if path == "/" else encode_text(path)


def encode_text(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


def decode_text(encoded: bytes) -> str:
    return encoded.decode(errors="surrogateescape")


def hash_znode(path: str, znode: Znode, encoding: str) -> int:
    """Return a znode's share of the digest, on a server whose Java has this default encoding."""
    if path.startswith("/zookeeper/"):
        return 0

    encoded_path = b"" if path == "/" else path.encode(encoding, "replace")
    stat = _DIGESTED_STAT.pack(
        znode.czxid,
        znode.mzxid,
        znode.pzxid,
        znode.ctime,
        znode.mtime,
        znode.version,
        znode.children_created,
        znode.aversion,
        znode.owner,
    )
    return crc32(encoded_path + (znode.data or b"") + stat)


class Digest:
    """The sum of the hashes of all znodes. There are two, because with LANG=C a server hashes `ü` as `?`."""

    def __init__(self, utf8_sum: int, ascii_sum: int) -> None:
        self.utf8_sum = utf8_sum
        self.ascii_sum = ascii_sum

    def add(self, path: str, znode: Znode, sign: int = 1) -> None:
        utf8_hash = hash_znode(path, znode, "utf-8")
        ascii_hash = utf8_hash if path.isascii() else hash_znode(path, znode, "ascii")
        self.utf8_sum += sign * utf8_hash
        self.ascii_sum += sign * ascii_hash

    def remove(self, path: str, znode: Znode) -> None:
        self.add(path, znode, sign=-1)

    def matches(self, recorded_digest: int | None) -> bool:
        return recorded_digest in (self.utf8_sum, self.ascii_sum)


class FieldReader:
    """Reads one field after another. Its methods raise DamagedFile if the content ends too early."""

    def __init__(self, content: Content, offset: int = 0) -> None:
        self._content = content
        self.offset = offset

    @property
    def remaining_bytes(self) -> int:
        return len(self._content) - self.offset

    def read_bytes(self, size: int) -> bytes:
        start = self.offset
        self.offset += size
        if size < 0 or self.offset > len(self._content):
            raise DamagedFile("it's truncated, or has an invalid length field")
        return self._content[start : self.offset]

    def read_int(self) -> int:
        return int.from_bytes(self.read_bytes(4), signed=True)

    def read_long(self) -> int:
        return int.from_bytes(self.read_bytes(8), signed=True)

    def read_session(self) -> int:
        return int.from_bytes(self.read_bytes(8))

    def read_buffer(self) -> bytes | None:
        size = self.read_int()
        return None if size == -1 else self.read_bytes(size)

    def read_text(self) -> str:
        return decode_text(self.read_buffer() or b"")

    def read_acl(self) -> Acl:
        entries = []
        for _ in range(self.read_int()):
            entries.append(AclEntry(permissions=self.read_int(), scheme=self.read_text(), id=self.read_text()))
        return tuple(entries)


def encode_buffer(value: bytes | None) -> bytes:
    if value is None:
        return INT.pack(-1)
    return INT.pack(len(value)) + value


def encode_acl(acl: Acl) -> bytes:
    fields = [INT.pack(len(acl))]
    for entry in acl:
        fields.append(INT.pack(entry.permissions))
        fields.append(encode_buffer(encode_text(entry.scheme)))
        fields.append(encode_buffer(encode_text(entry.id)))
    return b"".join(fields)
