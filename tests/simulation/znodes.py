"""The znodes of a scripted ensemble, and ZooKeeper's responses to reading them."""

from __future__ import annotations

import enum
import struct
import time
from collections.abc import Callable
from dataclasses import dataclass, field

NO_NODE = -101


class Op(enum.IntEnum):
    CLOSE = -11
    EXISTS = 3
    GET_DATA = 4
    GET_ACL = 6
    GET_CHILDREN = 8
    SYNC = 9
    PING = 11
    GET_CHILDREN2 = 12
    REMOVE_WATCHES = 18
    MULTI_READ = 22
    SET_WATCHES = 101
    COUNT_CHILDREN = 104
    SET_WATCHES2 = 105
    ADD_WATCH = 106


class Change(enum.IntEnum):
    CREATED = 1
    DELETED = 2
    DATA = 3
    CHILDREN = 4


def pack_text(text: str | bytes) -> bytes:
    data = text.encode() if isinstance(text, str) else text
    return struct.pack(">i", len(data)) + data


def get_parent(path: str) -> str:
    return path.rpartition("/")[0] or "/"


@dataclass
class Znode:
    data: bytes
    owner: int
    czxid: int
    mzxid: int
    pzxid: int
    ctime: int
    mtime: int
    version: int = 0
    cversion: int = 0
    children: set[str] = field(default_factory=set)

    def pack_stat(self) -> bytes:
        times = struct.pack(">qqqq", self.czxid, self.mzxid, self.ctime, self.mtime)
        sizes = struct.pack(">qiiq", self.owner, len(self.data), len(self.children), self.pzxid)
        return times + struct.pack(">iii", self.version, self.cversion, 0) + sizes


class Tree:
    def __init__(self, commit: Callable[[], int], on_change: Callable[[str, Change], None]) -> None:
        """`commit` returns the zxid of a new transaction."""
        self._commit = commit
        self._on_change = on_change
        self.znodes = {"/": Znode(b"", 0, 0, 0, 0, 0, 0)}

    def put(self, path: str, data: bytes = b"", owner: int = 0) -> None:
        znode = self.znodes.get(path)
        if znode is not None and znode.data == data:
            return

        zxid, now = self._commit(), int(time.time() * 1000)
        if znode is None:
            self.znodes[path] = Znode(data, owner, czxid=zxid, mzxid=zxid, pzxid=zxid, ctime=now, mtime=now)
            self._toggle_in_parent(path, zxid)
        else:
            znode.data, znode.mzxid, znode.mtime = data, zxid, now
            znode.version += 1
        self._on_change(path, Change.CREATED if znode is None else Change.DATA)

    def delete(self, path: str) -> None:
        if self.znodes.pop(path, None) is not None:
            self._toggle_in_parent(path, self._commit())
            self._on_change(path, Change.DELETED)

    def _toggle_in_parent(self, path: str, zxid: int) -> None:
        parent = self.znodes[get_parent(path)]
        parent.children ^= {path.rpartition("/")[2]}
        parent.pzxid = zxid
        parent.cversion += 1

    def read(self, op: Op, path: str) -> tuple[int, bytes]:
        """Return the error code and the body of a response."""
        znode = self.znodes.get(path)
        if znode is None:
            return NO_NODE, b""

        match op:
            case Op.EXISTS:
                return 0, znode.pack_stat()
            case Op.GET_DATA:
                return 0, pack_text(znode.data) + znode.pack_stat()
            case Op.GET_ACL:
                return 0, struct.pack(">ii", 1, 31) + pack_text("world") + pack_text("anyone") + znode.pack_stat()
            case Op.COUNT_CHILDREN:
                prefix = path.rstrip("/") + "/"
                return 0, struct.pack(">i", sum(other.startswith(prefix) for other in self.znodes.keys() - {path}))
        names = struct.pack(">i", len(znode.children)) + b"".join(map(pack_text, sorted(znode.children)))
        return 0, names + znode.pack_stat() if op is Op.GET_CHILDREN2 else names
