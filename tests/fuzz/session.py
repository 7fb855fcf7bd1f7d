"""Data that a server sends within a session, in chunks of any size: replies to reads and watches, and watch events."""

from __future__ import annotations

import asyncio
from typing import cast

from kazoo.protocol.serialization import Exists, GetACL, GetChildren2, GetData
from kazoo.protocol.states import KeeperState

from zkdash.zookeeper.frames import Frames
from zkdash.zookeeper.protocol import (
    AddWatch,
    GetAllChildrenNumber,
    MultiRead,
    RawRead,
    RemoveWatches,
    SetWatches2,
    WatchMode,
)
from zkdash.zookeeper.read_only_client import ReadOnlyClient

ASKED = (
    AddWatch("/a", WatchMode.PERSISTENT_RECURSIVE),
    MultiRead((GetData("/a", None), GetChildren2("/a", None))),
    SetWatches2(7, ("/a",), ("/",)),
    GetAllChildrenNumber("/a"),
    RawRead(MultiRead.type, b""),
    GetData("/a", None),
    GetChildren2("/a", None),
    Exists("/a", None),
    GetACL("/a"),
    RemoveWatches("/a"),
)
"""The requests that wait for replies, in order. Their numbers start at 1."""
PIECE = 96


class Wire(asyncio.Transport):
    """A transport that sends nothing."""

    def __init__(self) -> None:
        super().__init__()
        self.aborted = False

    def write(self, data: object) -> None:
        """Do nothing."""

    def abort(self) -> None:
        self.aborted = True

    def pause_reading(self) -> None:
        """Do nothing: `hear` controls what arrives."""

    def resume_reading(self) -> None:
        """Do nothing."""


async def hear(data: bytes) -> None:
    """Check that invalid data only affects the server's connection: all requests end, and all changes have paths."""
    client = ReadOnlyClient("127.0.0.1:1", session_timeout_s=4.0, listener=lambda _: None)
    client._state = KeeperState.CONNECTED
    connection, wire = client._connection, Wire()
    results = [client.handler.async_result() for _ in ASKED]
    client._pending.extend((one, result, xid) for xid, (one, result) in enumerate(zip(ASKED, results, strict=True), 1))
    listeners = [client.watches.subscribe("/a"), client.watches.subscribe("/", recursive=True)]
    client.watches._server_mode_by_path.update({"/a": WatchMode.PERSISTENT, "/": WatchMode.PERSISTENT_RECURSIVE})
    frames = Frames(lambda: None)
    frames.connection_made(cast(asyncio.BaseTransport, wire))
    serving = asyncio.ensure_future(
        frames.deliver_until_closed(connection._dispatch_reply, connection._skip_too_long_reply)
    )
    await asyncio.sleep(0)
    for begin in range(0, len(data), PIECE):
        if wire.aborted:
            break
        frames.data_received(data[begin : begin + PIECE])
        await asyncio.sleep(0)
    frames.connection_lost(None)
    ended = (await asyncio.gather(serving, return_exceptions=True))[0]
    assert isinstance(ended, Exception)
    answered = len(results) - len(client._pending)
    assert all(result.ready() for result in results[:answered])
    for listener in listeners:
        assert all(isinstance(change.path, str) for change in listener._queue)
    client.watches.stop()
    client.handler.stop()
