"""Find the clients that made changes, and those that write most."""

from __future__ import annotations

import asyncio
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from zkdash.features.recorder.changes import Operation
from zkdash.features.recorder.queries import WriteCount
from zkdash.znodes.holders import MissingAnswer, ServerQueries, find_missing_answers
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.unrestricted import EVERYTHING
from zkdash.zookeeper import paths
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, Members
from zkdash.zookeeper.admin.answers import ClientConnection, parse_connections
from zkdash.zookeeper.admin.commands import MAX_PARSED_ON_LOOP_BYTES
from zkdash.zookeeper.admin.pacing import CommandPacer
from zkdash.zookeeper.container import ClusterContainer

PAUSE_FACTOR = 10.0
"""After the servers have listed their connections, the next request waits this many times as long as that took."""
MAX_PAUSE_S = 1.0
"""The longest such wait, so that a slow server doesn't hide the writers that the others know."""
CLIENT_ADDRESS_TTL_S = 60.0
"""How long a session's client address is reused. Later, the session may have moved to another connection."""
WRITE_OPERATIONS = frozenset({"CREA", "CREATE2", "DELE", "SETD", "MULT"})
"""ZooKeeper's names for requests that change znodes. After a read, a server reports an earlier transaction."""


class WriterLookup:
    """Finds the client that made a change or owns a session, by asking the servers of a cluster.

    A server knows the last transaction of each connection. If the last request of a client was a write, and its
    transaction is the znode's, then this client made the change. After the client's next request, this can't be
    determined any more. `missing_answers` are the servers that didn't list their connections the last time.
    """

    def __init__(self, container: ClusterContainer) -> None:
        self._reader = ClusterReader(container, EVERYTHING, None)
        self._server_queries = ServerQueries(ttl_s=0.0)  # answers from before the change are useless
        self._next_poll_at = 0.0
        self._pacer = CommandPacer()
        self._writers_at_last_poll: list[ClientConnection] = []
        """Connections whose last request was a write."""
        self._address_by_session: dict[int, str] = {}
        self._earlier_address_by_session: dict[int, str] = {}
        self._addresses_expire_at = 0.0
        self.missing_answers: tuple[MissingAnswer, ...] = ()

    async def find_by_zxid(self, zxids: Collection[int]) -> Mapping[int, ClientConnection]:
        """Return the connections that made these transactions, as far as the servers still know. Never raises."""
        if not zxids:
            return {}

        connections = await self._poll_connections()
        writers = [connection for connection in connections if connection.last_operation in WRITE_OPERATIONS]
        # A server knows only each connection's last transaction, so the previous answer may have some that this lacks.
        candidates = self._writers_at_last_poll + writers
        if writers:
            self._writers_at_last_poll = writers  # they may have made the changes of the next batch
        return _match_writers_to_zxids(candidates, zxids)

    async def find_addresses(self, sessions: Collection[int]) -> Mapping[int, str]:
        """Return the client addresses of these sessions, as far as they are known. Never raises."""
        has_expired = time.monotonic() > self._addresses_expire_at
        has_unknown_session = any(session not in self._address_by_session for session in sessions)
        if sessions and (has_expired or has_unknown_session):
            await self._poll_connections()  # updates the addresses

        addresses = self._earlier_address_by_session | self._address_by_session  # a closed session is no longer listed
        return {session: addresses[session] for session in sessions if session in addresses}

    async def _poll_connections(self) -> list[ClientConnection]:
        """Return the servers' lists of connections; nothing if they were asked only a moment ago."""
        began = time.monotonic()
        if began < self._next_poll_at:
            return []  # the servers were asked a moment ago

        members = await self._server_queries.members(self._reader)
        answers = await self._ask_servers_unless_pausing(members)
        self.missing_answers = find_missing_answers(members, answers)

        ended = time.monotonic()
        # The slower the servers are, the less often they're asked.
        pause_s = min(PAUSE_FACTOR * (ended - began), MAX_PAUSE_S)
        self._next_poll_at = ended + pause_s

        connections: list[ClientConnection] = []
        for answer in answers:
            if isinstance(answer, CommandAnswer):
                connections += await _parse_connections(answer)
        if connections:
            self._remember_addresses(connections)
        return connections

    async def _ask_servers_unless_pausing(self, members: Members) -> list[CommandAnswer | CommandFailure]:
        due_targets = []
        skipped = []
        for target in members.targets:
            if failure := self._pacer.find_reason_to_wait(target.name, Command.CONS):
                skipped.append(failure)
            else:
                due_targets.append(target)

        due_members = replace(members, targets=tuple(due_targets))
        replies = await self._server_queries.ask_all(self._reader, due_members, Command.CONS)
        for reply in replies:
            self._pacer.note_reply(reply)
        return [*replies, *skipped]

    def _remember_addresses(self, connections: Iterable[ClientConnection]) -> None:
        self._earlier_address_by_session = self._address_by_session
        self._address_by_session = {connection.session: connection.client for connection in connections}
        self._addresses_expire_at = time.monotonic() + CLIENT_ADDRESS_TTL_S

    async def stop(self) -> None:
        await self._server_queries.stop()


def _match_writers_to_zxids(
    connections: Iterable[ClientConnection], zxids: Collection[int]
) -> dict[int, ClientConnection]:
    """Return the connections whose last write was one of these transactions, by transaction."""
    writer_by_zxid: dict[int, ClientConnection] = {}
    ambiguous_zxids = set()
    for connection in connections:
        zxid = connection.last_zxid
        if zxid is not None and zxid in zxids:
            if zxid in writer_by_zxid and writer_by_zxid[zxid].session != connection.session:
                ambiguous_zxids.add(zxid)  # several sessions name it, and only one can have made it
            writer_by_zxid[zxid] = connection
    return {zxid: connection for zxid, connection in writer_by_zxid.items() if zxid not in ambiguous_zxids}


@dataclass(frozen=True, slots=True)
class Writer:
    """A client's recorded writes.

    `host` is its address without the port, "" if unknown. `busiest_path` is the znode that received most of the
    writes or, with `wrote_to_children`, whose children did.
    """

    host: str
    writes: int
    busiest_path: str
    wrote_to_children: bool
    is_minimum: bool = False
    """Whether there were too many changes to count all of its writes."""


class _WriteTarget(NamedTuple):
    """What a client wrote to: a znode, or its children."""

    path: str
    is_children: bool


def rank_writers(write_counts: Iterable[WriteCount], limit: int) -> list[Writer]:
    """Return the clients with the most writes."""
    targets_by_host: dict[str, Counter[_WriteTarget]] = defaultdict(Counter)
    for write_count in write_counts:
        host, _, _port = write_count.client.rpartition(":")
        targets_by_host[host][_to_write_target(write_count)] += write_count.writes

    writers = []
    for host, writes_by_target in targets_by_host.items():
        busiest_target, _ = writes_by_target.most_common(1)[0]
        writers.append(
            Writer(
                host=host,
                writes=writes_by_target.total(),
                busiest_path=busiest_target.path,
                wrote_to_children=busiest_target.is_children,
            )
        )
    writers.sort(key=lambda writer: (-writer.writes, writer.host))
    return writers[:limit]


def _to_write_target(write_count: WriteCount) -> _WriteTarget:
    if write_count.operation in (Operation.CREATE, Operation.DELETE):
        # Clients that constantly create and delete children, as locks do, rarely reuse a name, so count by parent.
        return _WriteTarget(paths.parent(write_count.path) or "/", is_children=True)
    return _WriteTarget(write_count.path, is_children=write_count.operation == Operation.CHILDREN)


async def _parse_connections(answer: CommandAnswer) -> tuple[ClientConnection, ...]:
    if len(answer.body) <= MAX_PARSED_ON_LOOP_BYTES:
        return parse_connections(answer)
    return await asyncio.to_thread(parse_connections, answer)  # a long list would block the event loop
