"""ZooKeeper's client protocol, as a scripted server speaks it. A request that isn't a read fails the story."""

from __future__ import annotations

import asyncio
import io
import struct
from typing import TYPE_CHECKING

from tests.simulation.znodes import Change, Op, get_parent, pack_text
from tests.support.fakes.scripted_server import connect_response

if TYPE_CHECKING:
    from tests.simulation.servers import Server

_WATCHES_IN_SET_WATCHES = ("data", "data", "children", "persistent", "recursive")
_MIN_TIMEOUT_MS = 4_000
_MAX_TIMEOUT_MS = 40_000


class _Request(io.BytesIO):
    def take(self, layout: str) -> tuple[int, ...]:
        return struct.unpack(layout, self.read(struct.calcsize(layout)))

    def take_text(self) -> str:
        (length,) = self.take(">i")
        return self.read(length).decode()


class Link(asyncio.Protocol):
    """One connection to a server."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._ensemble = server.ensemble
        self._received = b""
        self._watches: set[tuple[str, str]] = set()
        self._notifications: list[bytes] = []
        self.session = 0
        self.must_close = False

    def connection_made(self, transport: asyncio.Transport) -> None:
        self.transport = transport
        self._server.links.append(self)

    def connection_lost(self, _error: Exception | None) -> None:
        self._server.links.remove(self)

    def data_received(self, data: bytes) -> None:
        self._received += data
        self.work()

    def work(self) -> None:
        """Do all that the server can do now."""
        if self._server.is_frozen or self._ensemble.is_cut or self.transport.is_closing():
            return
        if self.must_close or (self.session and self._ensemble.has_expired(self.session)):
            self.transport.close()
            return

        while self._notifications:
            self._send(self._notifications.pop(0))
        while len(self._received) >= 4 and not self.transport.is_closing() and self._handle_next():
            self._server.packets += 1

    def _handle_next(self) -> bool:
        """Returns False if the next request is incomplete, or has to wait."""
        if self._received[:4].isalpha():
            self.transport.write(self._server.answer(self._received[:4].decode()).encode())
            self.transport.close()
            return True
        if not self._server.role:
            self.transport.close()
            return False

        end = 4 + int.from_bytes(self._received[:4])
        if len(self._received) < end:
            return False
        request = _Request(self._received[4:end])
        is_done = self._respond(request) if self.session else self._connect(request)
        if is_done:
            self._received = self._received[end:]
        return is_done

    def _connect(self, request: _Request) -> bool:
        _protocol, _zxid, timeout_ms, session = request.take(">iqiq")
        if not (self._ensemble.has_running_leader if session else self._ensemble.commits):
            return False
        if session and self._ensemble.has_expired(session):
            self._send(connect_response(0, 0))
            self.transport.close()
            return True

        timeout_ms = min(max(timeout_ms, _MIN_TIMEOUT_MS), _MAX_TIMEOUT_MS)
        self.session = session or self._ensemble.open_session(self._server, timeout_ms / 1000)
        self._ensemble.touch(self.session)
        self._send(connect_response(self.session, timeout_ms))
        return True

    def _respond(self, request: _Request) -> bool:
        xid, number = request.take(">ii")
        op = Op(number)
        self._ensemble.touch(self.session)
        if op is Op.SYNC and not self._ensemble.answers_sync:
            return False
        if op is Op.CLOSE and not self._ensemble.commits:
            return False

        error, body = self._execute(op, request)
        self._send(struct.pack(">iqi", xid, self._ensemble.zxid, error) + body)
        if op is Op.CLOSE:
            self.transport.close()
        return True

    def _execute(self, op: Op, request: _Request) -> tuple[int, bytes]:
        match op:
            case Op.PING | Op.REMOVE_WATCHES:
                pass
            case Op.CLOSE:
                self._ensemble.commit()
            case Op.SYNC:
                return 0, pack_text(request.take_text())
            case Op.ADD_WATCH:
                path = request.take_text()
                self._watches.add((path, "recursive" if request.take(">i")[0] else "persistent"))
                return 0, bytes(4)
            case Op.SET_WATCHES | Op.SET_WATCHES2:
                self._set_watches(request, _WATCHES_IN_SET_WATCHES[: 3 if op is Op.SET_WATCHES else 5])
            case Op.MULTI_READ:
                return 0, self._read_many(request)
            case _:
                return self._read(op, request)
        return 0, b""

    def _read(self, op: Op, request: _Request) -> tuple[int, bytes]:
        path = request.take_text()
        if op not in (Op.GET_ACL, Op.COUNT_CHILDREN) and request.read(1) == b"\1":
            self._watches.add((path, "children" if op in (Op.GET_CHILDREN, Op.GET_CHILDREN2) else "data"))
        return self._ensemble.tree.read(op, path)

    def _read_many(self, request: _Request) -> bytes:
        results = b""
        while (number := request.take(">ibi")[0]) != -1:
            error, body = self._read(Op(number), request)
            results += struct.pack(">ibii", -1, 0, error, error) if error else struct.pack(">ibi", number, 0, 0) + body
        return results + struct.pack(">ibi", -1, 1, -1)

    def _set_watches(self, request: _Request, kinds: tuple[str, ...]) -> None:
        request.take(">q")
        for kind in kinds:
            for _ in range(request.take(">i")[0]):
                self._watches.add((request.take_text(), kind))

    def notify(self, path: str, change: Change) -> None:
        is_in_watched_tree = any(
            kind == "recursive" and f"{path}/".startswith(top.rstrip("/") + "/") for top, kind in self._watches
        )
        if self._trigger(path, "data") or is_in_watched_tree:
            self._add_notification(path, change)
        if change is not Change.DATA and self._trigger(get_parent(path), "children"):
            self._add_notification(get_parent(path), Change.CHILDREN)
        self.work()

    def _trigger(self, path: str, kind: str) -> bool:
        is_watched = (path, kind) in self._watches or (path, "persistent") in self._watches
        self._watches.discard((path, kind))
        return is_watched

    def _add_notification(self, path: str, change: Change) -> None:
        self._notifications.append(struct.pack(">iqiii", -1, -1, 0, change, 3) + pack_text(path))

    def _send(self, body: bytes) -> None:
        self.transport.write(pack_text(body))
