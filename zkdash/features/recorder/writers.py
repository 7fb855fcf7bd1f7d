"""Find the clients that made changes, and those that write most."""

from __future__ import annotations

import asyncio
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from zkdash.features.recorder.changes import Operation
from zkdash.znodes.holders import Holders, MissingAnswer, find_missing_answers
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.unrestricted import EVERYTHING
from zkdash.zookeeper.admin import Command, CommandAnswer
from zkdash.zookeeper.admin.answers import ClientConnection, parse_connections
from zkdash.zookeeper.admin.commands import MAX_PARSED_ON_LOOP_BYTES
from zkdash.zookeeper.container import ClusterContainer

PAUSE_FACTOR = 10.0
"""After the servers have listed their connections, the next request waits this many times as long as that took."""
MAX_PAUSE_S = 1.0
"""The longest such wait, so that a slow server doesn't hide the writers that the others know."""
CLIENT_ADDRESS_TTL_S = 60.0
"""How long a session's client address is reused. Later, the session may have moved to another connection."""
WRITES = frozenset({"CREA", "CREATE2", "DELE", "SETD", "MULT"})
"""ZooKeeper's names for requests that change znodes. After a read, a server reports an earlier transaction."""


class Writers:
    """Finds the client that made a change or owns a session, by asking the servers of a cluster.

    A server knows the last transaction of each connection. If the last request of a client was a write, and its
    transaction is the znode's, then this client made the change. After the client's next request, this can't be
    determined any more. `gaps` are the servers that didn't list their connections the last time.
    """

    def __init__(self, container: ClusterContainer) -> None:
        self._reader = ClusterReader(container, EVERYTHING, None)
        self._holders = Holders(keep_s=0.0)  # answers from before the change are useless
        self._paused_until = 0.0
        self._last_writers: list[ClientConnection] = []
        """Connections whose last request was a write."""
        self._clients: dict[int, str] = {}
        self._clients_before: dict[int, str] = {}
        self._clients_until = 0.0
        self.gaps: tuple[MissingAnswer, ...] = ()

    async def find(self, zxids: Collection[int]) -> Mapping[int, ClientConnection]:
        """Return the connections that made these transactions, as far as the servers still know. Never raises."""
        if not zxids:
            return {}
        listed = [connection for connection in await self._list_connections() if connection.last_operation in WRITES]
        # A busy client's last transaction is often newer than these, so keep the list for the next call.
        before, self._last_writers = self._last_writers, listed or self._last_writers
        return match_writers([*before, *listed], zxids)

    async def clients(self, sessions: Collection[int]) -> Mapping[int, str]:
        """Return the client addresses of these sessions, as far as they are known. Never raises."""
        if sessions and (time.monotonic() > self._clients_until or not self._clients.keys() >= set(sessions)):
            await self._list_connections()
        known = {**self._clients_before, **self._clients}  # a session that was closed is no longer listed
        return {session: known[session] for session in sessions if session in known}

    async def _list_connections(self) -> list[ClientConnection]:
        """Return the servers' lists of connections; nothing if they were asked only a moment ago."""
        began = time.monotonic()
        if began < self._paused_until:
            return []
        members = await self._holders.members(self._reader)
        answers = await self._holders.everywhere(self._reader, members, Command.CONS)
        self.gaps = find_missing_answers(members, answers)
        took_s = time.monotonic() - began
        self._paused_until = began + took_s + min(PAUSE_FACTOR * took_s, MAX_PAUSE_S)

        listed: list[ClientConnection] = []
        for answer in answers:
            if isinstance(answer, CommandAnswer):
                listed += await _parse_connections(answer)
        if listed:
            self._clients_before, self._clients = self._clients, {link.session: link.client for link in listed}
            self._clients_until = time.monotonic() + CLIENT_ADDRESS_TTL_S
        return listed

    async def stop(self) -> None:
        await self._holders.stop()


def match_writers(listed: Iterable[ClientConnection], zxids: Collection[int]) -> dict[int, ClientConnection]:
    """Return the connections whose last write was one of these transactions, by transaction."""
    writers: dict[int, ClientConnection] = {}
    ambiguous_zxids = set()
    for connection in listed:
        zxid = connection.last_zxid
        if zxid is not None and zxid in zxids:
            if zxid in writers and writers[zxid].session != connection.session:
                ambiguous_zxids.add(zxid)
            writers[zxid] = connection
    return {zxid: connection for zxid, connection in writers.items() if zxid not in ambiguous_zxids}


@dataclass(frozen=True, slots=True)
class Writer:
    """A client's recorded writes.

    `client` is its address without the port, "" if unknown. `place` is the znode that received most of the writes or,
    with `children`, whose children did.
    """

    client: str
    writes: int
    place: str
    children: bool


def top_writers(writes: Iterable[tuple[str, str, str, int]], most: int) -> list[Writer]:
    """Return the clients with the most writes, from (client, path, operation, number of writes)."""
    by_client: dict[str, Counter[tuple[str, bool]]] = defaultdict(Counter)
    for client, path, operation, number in writes:
        # Clients that constantly create and delete children, as locks do, rarely reuse a name, so count by parent.
        of_parent = operation in (Operation.CREATE, Operation.DELETE)
        place = (path.rpartition("/")[0] or "/") if of_parent else path
        by_client[client.rpartition(":")[0]][place, of_parent or operation == Operation.CHILDREN] += number
    writers = [Writer(client, places.total(), *places.most_common(1)[0][0]) for client, places in by_client.items()]
    return sorted(writers, key=lambda writer: (-writer.writes, writer.client))[:most]


async def _parse_connections(answer: CommandAnswer) -> tuple[ClientConnection, ...]:
    if len(answer.body) <= MAX_PARSED_ON_LOOP_BYTES:
        return parse_connections(answer)
    return await asyncio.to_thread(parse_connections, answer)
