"""A server with a tree in memory, which measures the replies that it's asked for, and can hold them back."""

import contextlib
import struct
from collections import Counter
from unittest.mock import AsyncMock

from kazoo.protocol.serialization import Close, Exists, GetACL, GetChildren, GetChildren2, GetData, Ping
from kazoo.security import Permissions

from tests.support.deadlines import patience_s
from tests.support.fakes.scripted_server import scripted_server
from zkdash.config.clusters import ClusterConfig
from zkdash.zookeeper.features import Features
from zkdash.zookeeper.protocol import INT, MULTI_END, MULTI_HEADER, STAT, MultiRead
from zkdash.zookeeper.service import temporary_container

JUTE_MAX_BUFFER = 1024 * 1024
NO_NODE, NO_AUTH = -101, -102


class TreeServer:
    """`values` has every znode but the root. Like ZooKeeper 3.8.0, it lets anybody see the stat of a `denied` one."""

    def __init__(self, values, *, has_multi_read=True):
        self.has_multi_read = has_multi_read
        self.values, self.names, self.versions = {}, {}, Counter()
        self.denied = set()
        self.admin_only = set()
        """Their ACL lets everybody read the ACL, but not the data."""
        for path, value in ({"/": b""} | values).items():
            self.put(path, value)
        self.port = 0
        self.largest_reply = 0
        self.largest_burst = 0
        """The most bytes of replies to requests that have arrived together."""
        self.sent_values = Counter()
        self.sent_lists = Counter()
        self.requests = []
        self.holds = lambda _path: False
        """The reply with such a value is held back, and so are all later ones of its session."""
        self._held = {}
        self._must_hold = False

    def put(self, path, value):
        if path not in self.values and path != "/":
            parent, _, name = path.rpartition("/")
            self.names.setdefault(parent or "/", []).append(name.encode())
        self.values[path] = value
        self.versions[path] += 1

    @property
    def held_bytes(self):
        return sum(len(reply) for replies in self._held.values() for reply in replies)

    def release(self):
        self.holds = lambda _path: False
        for writer, replies in self._held.items():
            writer.writelines(replies)
        self._held.clear()

    @contextlib.asynccontextmanager
    async def serving(self):
        async with scripted_server(self._talk) as server:
            self.port = server.port
            yield self

    @contextlib.asynccontextmanager
    async def cluster(self, chroot="/"):
        """Yield a cluster with a session of its own."""
        servers = (("127.0.0.1", self.port),)
        config = ClusterConfig("c", servers, path=chroot, session_timeout_s=600, sync_every_s=0, commit_every_s=0)
        async with temporary_container(config, patience_s()) as cluster:
            cluster.read_timeout_s = patience_s()
            features = Features(self.has_multi_read, all_children_number=False, persistent_watches=False)
            cluster.ZooKeeper.Client.features.get = AsyncMock(return_value=features)
            yield cluster

    async def _talk(self, wire):
        await wire.welcome(timeout_ms=600_000)
        unread = b""
        while data := await wire.reader.read(1 << 24):
            unread += data
            offset = burst_bytes = 0
            while offset + 4 <= len(unread) and (end := offset + 4 + INT.unpack_from(unread, offset)[0]) <= len(unread):
                assert end - offset <= JUTE_MAX_BUFFER
                xid, opcode = struct.unpack_from("!ii", unread, offset + 4)
                if opcode == Close.type:
                    return
                burst_bytes += self._reply(wire.writer, xid, opcode, unread[offset + 12 : end])
                offset = end
            unread = unread[offset:]
            self.largest_burst = max(self.largest_burst, burst_bytes)

    def _reply(self, writer, xid, opcode, request):
        self._must_hold = writer in self._held
        error, body = 0, b""
        if opcode == MultiRead.type:
            assert self.has_multi_read
            self.requests.append((opcode, ""))
            body = self._read_many(request)
        elif opcode != Ping.type:
            path = request[4 : 4 + INT.unpack_from(request)[0]].decode()
            self.requests.append((opcode, path))
            error, body = self._read(opcode, path)

        reply = struct.pack("!iiqi", 16 + len(body), xid, 1, error) + body
        self.largest_reply = max(self.largest_reply, len(reply))
        if self._must_hold:
            self._held.setdefault(writer, []).append(reply)
        else:
            writer.write(reply)
        return len(reply)

    def _read_many(self, request):
        parts, offset = [], 0
        while offset < len(request) - len(MULTI_END):
            opcode, _, _, length = struct.unpack_from("!iBii", request, offset)
            error, body = self._read(opcode, request[offset + 13 : offset + 13 + length].decode())
            parts += [MULTI_HEADER.pack(-1 if error else opcode, False, error), INT.pack(error) if error else body]
            offset += 14 + length
        return b"".join([*parts, MULTI_END])

    def _read(self, opcode, path):
        if path not in self.values:
            return NO_NODE, b""
        if path in self.denied and opcode != Exists.type:
            return NO_AUTH, b""
        if path in self.admin_only and opcode not in (Exists.type, GetACL.type):
            return NO_AUTH, b""
        value, names = self.values[path], self.names.get(path, ())
        stat = STAT.pack(1, self.versions[path], 1, 1, 0, len(names), 0, 0, len(value), len(names), 1)
        if opcode in (GetChildren.type, GetChildren2.type):
            self.sent_lists[path] += 1
            listing = b"".join([INT.pack(len(names)), *(INT.pack(len(name)) + name for name in names)])
            return 0, listing if opcode == GetChildren.type else listing + stat
        if opcode == GetData.type:
            self.sent_values[path] += 1
            self._must_hold |= self.holds(path)
            return 0, INT.pack(len(value)) + value + stat
        permissions = Permissions.ADMIN if path in self.admin_only else Permissions.ALL
        acl = struct.pack("!iii5si6s", 1, permissions, 5, b"world", 6, b"anyone")
        return 0, acl + stat if opcode == GetACL.type else stat


@contextlib.asynccontextmanager
async def cluster_with(values, **options):
    """Yield a server with these values, and a cluster that is connected to it."""
    async with TreeServer(values, **options).serving() as server, server.cluster() as cluster:
        yield server, cluster
