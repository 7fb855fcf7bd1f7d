"""A server's files without a server: one log that begins with the empty tree, with digests as 3.6 writes them."""

from __future__ import annotations

import struct
from pathlib import Path
from zlib import adler32

from zkdash.features.files.archive import Archive
from zkdash.features.files.folders import LOG_MAGIC, find_server_files
from zkdash.features.files.snapshots import DIGEST_VERSION, make_empty_snapshot
from zkdash.features.files.transactions import TRANSACTION_HEADER, parse_transaction
from zkdash.features.files.tree import Tree
from zkdash.features.files.writer import write_snapshot
from zkdash.features.files.znodes import INT, LONG, OPEN_ACL, Acl, encode_acl, encode_buffer, parent_path

BEGINS_AT = 1_766_545_200_000
"""2025-12-24 03:00 UTC. Each transaction is a second after the one before."""
SESSION = 0x100000A0B0C0001
RESERVED_SPACE = bytes(4096)
_CREATE, _DELETE, _SET_DATA, _SET_ACL, _CLOSE_SESSION = 1, 2, 5, 7, -11
_OPEN_SESSION = -10


class MadeUpLog:
    """Each write returns its zxid. `session` is the one that writes next."""

    def __init__(self, *, epoch: int = 0, has_digests: bool = True) -> None:
        self.zxid = epoch << 32
        self.time = BEGINS_AT
        self.session = SESSION
        self._has_digests = has_digests
        self._tree = Tree(make_empty_snapshot())
        self._records: dict[int, bytes] = {}

    def create(self, path: str, data: bytes = b"", acl: Acl = OPEN_ACL, *, is_ephemeral: bool = False) -> int:
        """Create a znode, and its missing ancestors before it."""
        if self._tree.get(parent_path(path)) is None:
            self.create(parent_path(path))

        children_created = self._tree.get(parent_path(path)).children_created + 1
        fields = encode_buffer(data) + encode_acl(acl) + struct.pack(">?i", is_ephemeral, children_created)
        return self._append(_CREATE, path, fields)

    def set(self, path: str, data: bytes) -> int:
        return self._append(_SET_DATA, path, encode_buffer(data) + INT.pack(self._tree.get(path).version + 1))

    def set_acl(self, path: str, acl: Acl) -> int:
        return self._append(_SET_ACL, path, encode_acl(acl) + INT.pack(self._tree.get(path).aversion + 1))

    def delete(self, path: str) -> int:
        """Delete a znode, and its descendants before it."""
        for name in self._tree.children(path):
            self.delete(f"{path}/{name}")
        return self._append(_DELETE, path, b"")

    def open_session(self) -> int:
        """Open another session, which writes from now on."""
        self.session += 1
        return self._append_transaction(_OPEN_SESSION, INT.pack(30_000))

    def close_session(self) -> int:
        """Close the session without naming its ephemeral znodes, as servers without digests do."""
        return self._append_transaction(_CLOSE_SESSION, b"")

    def lose(self, zxid: int) -> None:
        """Leave a transaction out of the files."""
        del self._records[zxid]

    def write_to(self, folder: Path) -> Path:
        """Write the log into `folder`/version-2, and return `folder`."""
        content = [LOG_MAGIC, struct.pack(">iq", 2, 0)]
        for record in self._records.values():
            content += [LONG.pack(adler32(record)), encode_buffer(record), b"B"]

        (folder / "version-2").mkdir(parents=True, exist_ok=True)
        (folder / "version-2" / f"log.{min(self._records):x}").write_bytes(b"".join(content) + RESERVED_SPACE)
        return folder

    def _append(self, opcode: int, path: str, fields: bytes) -> int:
        return self._append_transaction(opcode, encode_buffer(path.encode()) + fields)

    def _append_transaction(self, opcode: int, body: bytes) -> int:
        self.zxid += 1
        self.time += 1000
        header = TRANSACTION_HEADER.pack(self.session, 0, self.zxid, self.time, opcode)
        record = header + body

        self._tree.apply(parse_transaction(record))
        if self._has_digests:
            record += INT.pack(DIGEST_VERSION) + LONG.pack(self._tree.digest.utf8_sum)
        self._records[self.zxid] = record
        return self.zxid


def write_with_snapshots(log: MadeUpLog, folder: Path, *zxids: int) -> Path:
    """Write a log and a snapshot after each of the zxids, and return their version-2."""
    archive = Archive(find_server_files(log.write_to(folder)))
    for zxid in zxids:
        with (archive.files.folder / f"snapshot.{zxid:x}").open("wb") as file:
            write_snapshot(archive.moment_at(zxid).tree, file, members=b"")
    return archive.files.folder
