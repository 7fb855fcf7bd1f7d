"""The writes to a server, read from its transaction log.

The output of ZooKeeper's TxnLogToolkit differs between versions, and lacks the parts of a multi before 3.6. The format
of the files hasn't changed since 3.4: a header of 16 bytes, then a checksum, a length and a transaction, each followed
by a "B".
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from kazoo.protocol.serialization import int_struct, read_acl, read_buffer, read_string

from tests.support.servers.zookeeper import ZooKeeperServer

_HEADER_BYTES = 16
_FRAME = struct.Struct(">qi")
_TRANSACTION = struct.Struct(">qiqqi")
_KINDS = {
    **{1: "create", 15: "create2", 19: "createContainer", 21: "createTTL", 5: "setData", 7: "setACL"},
    **{2: "delete", 20: "deleteContainer", 13: "check", 14: "multi", 16: "reconfig"},
    **{-10: "createSession", -11: "closeSession", -1: "error"},
}
_OPERATIONS = {
    **dict.fromkeys(("create", "create2", "createContainer", "createTTL"), "create"),
    **dict.fromkeys(("delete", "deleteContainer"), "delete"),
    **{"setData": "set", "setACL": "acl"},
}


@dataclass(frozen=True)
class Transaction:
    """A logged transaction; `path` is the written znode, or "" for none or several."""

    zxid: int
    session: int
    kind: str
    path: str


def transactions(server: ZooKeeperServer, after: int = 0) -> list[Transaction]:
    """Return the transactions that a server has logged after the zxid `after`."""
    return [
        Transaction(zxid, session, kind, (read_string(record, 0)[0] or "") if kind in _OPERATIONS else "")
        for zxid, session, kind, record in _logged(server)
        if zxid > after
    ]


def znode_writes(server: ZooKeeperServer, root: str) -> list[Transaction]:
    """Return every write to a znode below `root`, including those in a multi. `kind` is create, set, delete or acl."""
    transactions = []
    owners: dict[str, int] = {}
    for zxid, session, kind, record in _logged(server):
        if kind == "closeSession":
            owned = _closed(record) if record else [path for path, owner in owners.items() if owner == session]
            writes = [("delete", path) for path in owned]
        else:
            parts = list(_parts(record)) if kind == "multi" else [(kind, record)]
            if any(one == "error" for one, _ in parts):
                continue  # the whole multi failed
            writes = [(_OPERATIONS[one], read_string(part, 0)[0]) for one, part in parts if one in _OPERATIONS]
            owners |= {read_string(part, 0)[0]: session for one, part in parts if _is_ephemeral(one, part)}
        for operation, path in writes:
            if operation == "delete":
                owners.pop(path, None)
            if path.startswith(f"{root}/"):
                transactions.append(Transaction(zxid, session, operation, path))
    return transactions


def _logged(server: ZooKeeperServer) -> Iterator[tuple[int, int, str, bytes]]:
    """Yield the zxid, the session, the kind and the record of each transaction."""
    logs = (server.data_folder / "version-2").glob("log.*")
    for file in sorted(logs, key=lambda one: int(one.suffix[1:], 16)):
        for data in _frames(file):
            session, _, zxid, _, kind = _TRANSACTION.unpack_from(data)
            yield zxid, session, _KINDS.get(kind, str(kind)), data[_TRANSACTION.size :]


def _frames(file: Path) -> Iterator[bytes]:
    """Yield transactions up to the zeros that follow the last one, or to one that is being written."""
    content, at = file.read_bytes(), _HEADER_BYTES
    while at + _FRAME.size <= len(content):
        checksum, size = _FRAME.unpack_from(content, at)
        at += _FRAME.size
        data = content[at : at + size]
        if not size or len(data) < size or zlib.adler32(data) != checksum:
            return
        yield data
        at += size + 1


def _parts(record: bytes) -> Iterator[tuple[str, bytes]]:
    (count,), at = int_struct.unpack_from(record), int_struct.size
    for _ in range(count):
        (kind,) = int_struct.unpack_from(record, at)
        part, at = read_buffer(record, at + int_struct.size)
        yield _KINDS[kind], part


def _closed(record: bytes) -> list[str]:
    """Return the ephemeral znodes that were deleted with a session, which are logged since 3.6."""
    (count,), at, parts_read = int_struct.unpack_from(record), int_struct.size, []
    for _ in range(count):
        path, at = read_string(record, at)
        parts_read.append(path)
    return parts_read


def _is_ephemeral(kind: str, record: bytes) -> bool:
    if kind not in ("create", "create2"):
        return False
    _, at = read_buffer(record, read_string(record, 0)[1])
    (entries,) = int_struct.unpack_from(record, at)
    at += int_struct.size
    for _ in range(entries):
        _, at = read_acl(record, at)
    return record[at] == 1


def written_since(server: ZooKeeperServer, zxid: int) -> list[Transaction]:
    """Return the transactions after `zxid`, without opened and closed sessions, which other tests may cause."""
    if server.zxid() == zxid:
        return []
    return [one for one in transactions(server, zxid) if one.kind not in ("createSession", "closeSession")]
