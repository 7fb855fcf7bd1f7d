"""Find out which features the connected server supports, without risking the session.

Servers before 3.6 answer unknown requests with Unimplemented and hang up, so new requests are never tried on the shared
session. Instead, zkdash uses separate connections to send `srvr` (allowed by default), then `mntr`. If neither reports
a version of Apache ZooKeeper, it tries the requests in a short session.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import struct
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from cachetools import TLRUCache
from kazoo.exceptions import UnimplementedError
from kazoo.protocol.serialization import CloseInstance, Connect, GetData, ReplyHeader

from zkdash.common.log import get_logger
from zkdash.zookeeper.admin import CommandError, four_letter
from zkdash.zookeeper.admin.stats import find_zookeeper_version
from zkdash.zookeeper.frames import Frames
from zkdash.zookeeper.handshake import ConnectFailed, read_connect_reply
from zkdash.zookeeper.protocol import NO_SESSION_PASSWORD, AddWatch, GetAllChildrenNumber, MultiRead, WatchMode

if TYPE_CHECKING:
    import ssl

    from zkdash.zookeeper.addresses import Address
    from zkdash.zookeeper.connection import LoopConnection

L = get_logger(__name__)

ANSWER_TIMEOUT_S = 2.0
TEST_RESULT_TTL_S = 3600.0
"""How long the result of trying the requests is cached. Each test costs the ensemble two transactions."""

UNKNOWN_RESULT_TTL_S = 60.0
"""How long to wait before asking a server again if it didn't answer."""

FIRST_VERSION_WITH_FEATURES = (3, 6, 0)
TEST_SESSION_TIMEOUT_MS = 4000
WORDS_WITH_VERSION = ("srvr", "mntr")
TEST_REQUESTS: tuple[Any, ...] = (
    MultiRead([GetData("/", None)]),
    GetAllChildrenNumber("/"),
    AddWatch("/", WatchMode.PERSISTENT),
)


@dataclass(frozen=True, slots=True)
class Features:
    """The optional requests that a server supports. Only these are compared."""

    multi_read: bool
    all_children_number: bool
    persistent_watches: bool
    is_apache: bool = field(default=False, compare=False)
    """Whether it has reported a version of Apache ZooKeeper. ClickHouse Keeper doesn't change pzxid on deletions."""
    is_known: bool = field(default=True, compare=False)
    """False if the server didn't answer in time, so that it may support more."""
    has_refused_watches: bool = field(default=False, compare=False)
    """Whether its version has persistent watches, but its watch manager doesn't, such as WatchManagerOptimized."""


NO_FEATURES = Features(multi_read=False, all_children_number=False, persistent_watches=False)
UNKNOWN_FEATURES = replace(NO_FEATURES, is_known=False)


def _get_expiry(_server: str, features: Features, now: float) -> float:
    return now + (TEST_RESULT_TTL_S if features.is_known else UNKNOWN_RESULT_TTL_S)


class FeatureFinder:
    """Detects the server's features once per connection, and caches the results of tests for each server."""

    def __init__(self, connection: LoopConnection) -> None:
        self._connection = connection
        self._lock = asyncio.Lock()
        self._features = NO_FEATURES
        self._detected_connection_number = 0
        """The connection to which `_features` belong."""
        self._cache_by_server: TLRUCache[str, Features] = TLRUCache(math.inf, _get_expiry)

    async def get(self) -> Features:
        """Return the features of the connected server; UNKNOWN without a connection."""
        async with self._lock:
            connection_number = self._connection.connection_number
            address = self._connection.address
            if not self._connection.is_session_open or address is None:
                return UNKNOWN_FEATURES
            if connection_number == self._detected_connection_number:
                return self._features

            features = await self._detect_features(address)
            is_provisional = features is NO_FEATURES or features is UNKNOWN_FEATURES  # asked again when they expire
            if not is_provisional:
                self._features = features
                self._detected_connection_number = connection_number
            return features

    def note_unimplemented(self) -> None:
        """Remember for TEST_RESULT_TTL_S that the connected server answered Unimplemented."""
        if self._connection.address is not None:
            self._cache_by_server[self._connection.address.server] = NO_FEATURES
        self._detected_connection_number = 0

    def note_persistent_watches_refused(self) -> None:
        """Remember this for the connection. The next one asks again, because the server may have been reconfigured."""
        self._features = replace(self._features, persistent_watches=False, has_refused_watches=True)

    async def _detect_features(self, address: Address) -> Features:
        if address.private_socket is not None:
            return Features(multi_read=True, all_children_number=True, persistent_watches=True, is_apache=True)

        cached = self._cache_by_server.get(address.server)
        if cached is not None:
            return cached

        version = await self._ask_version(address)
        if version is not None:
            is_supported = version >= FIRST_VERSION_WITH_FEATURES
            return Features(
                multi_read=is_supported,
                all_children_number=is_supported,
                persistent_watches=is_supported,
                is_apache=True,
            )

        try:
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                tls = await self._connection.credentials.create_tls_context()
                features = await _try_requests(address, tls)
        except (ConnectFailed, OSError, EOFError, TimeoutError, struct.error, ValueError) as error:
            L.info("A server's version is unknown.", struct_data={"server": address.server, "error": repr(error)})
            self._cache_by_server[address.server] = UNKNOWN_FEATURES
            return UNKNOWN_FEATURES

        self._cache_by_server[address.server] = features
        return features

    async def _ask_version(self, address: Address) -> tuple[int, int, int] | None:
        """Return the version of Apache ZooKeeper that a server reports; None if it reports none."""
        tls = self._connection.credentials.tls
        for word in WORDS_WITH_VERSION:
            try:
                async with asyncio.timeout(ANSWER_TIMEOUT_S):
                    answer = await four_letter.ask(address.ip, address.port, word, tls=tls, host=address.host)
            except CommandError, TimeoutError:
                continue
            if version := find_zookeeper_version(answer.decode(errors="replace")):
                return version
        return None


async def _try_requests(address: Address, tls: ssl.SSLContext | None) -> Features:
    """Open a session and try each request until the server hangs up."""
    _, frames = await asyncio.get_running_loop().create_connection(
        lambda: Frames(lambda: None), address.ip, address.port, ssl=tls, server_hostname=address.host if tls else None
    )
    connect = Connect(
        protocol_version=0,
        last_zxid_seen=0,
        time_out=TEST_SESSION_TIMEOUT_MS,
        session_id=0,
        passwd=NO_SESSION_PASSWORD,
        read_only=False,
    )

    supported_opcodes = set()
    try:
        frames.send_frame(connect.serialize())
        await read_connect_reply(frames)
        with contextlib.suppress(OSError, EOFError):
            for xid, request in enumerate(TEST_REQUESTS, 1):
                frames.send_request(xid, request)
                header, _ = ReplyHeader.deserialize(await frames.read(), 0)
                if header.err != UnimplementedError.code:
                    supported_opcodes.add(request.type)
            frames.send_request(len(TEST_REQUESTS) + 1, CloseInstance)
            await frames.read()
    finally:
        frames.abort()

    return Features(
        multi_read=MultiRead.type in supported_opcodes,
        all_children_number=GetAllChildrenNumber.type in supported_opcodes,
        persistent_watches=AddWatch.type in supported_opcodes,
    )
