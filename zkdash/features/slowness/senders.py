"""Find the client behind a load, from two lists of the servers' connections."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from zkdash.ensemble.clients import get_client_address
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandTarget
from zkdash.zookeeper.admin.answers import ClientConnection, parse_all_ephemerals, parse_connections
from zkdash.zookeeper.admin.commands import ask
from zkdash.zookeeper.admin.pacing import CommandPacer

LOCAL_PROXY_ADDRESSES = frozenset({"127.0.0.1", "127.0.0.6", "::1", "::6", "0:0:0:0:0:0:0:1", "0:0:0:0:0:0:0:6"})
"""Behind a sidecar, all clients have one of these addresses. Istio's ends with 6."""
DOMINANT_SHARE = 0.8
MAX_PATH_CHARS = 200


@dataclass(frozen=True, slots=True)
class ConnectionList:
    """A server's connections at a time (UTC ms)."""

    at: int
    connections: Sequence[ClientConnection]


@dataclass(frozen=True, slots=True)
class Sender:
    """A client with its requests per second. `session_id` is set if its address alone doesn't say which one it is."""

    name: str
    requests_per_s: float = 0.0
    session_id: int | None = None


@dataclass(frozen=True, slots=True)
class Senders:
    """The busiest client of each server, a client that keeps reconnecting, and their ephemeral znodes by name."""

    busiest_by_server: Mapping[str, Sender] = field(default_factory=dict)
    reconnecting_sender: Sender | None = None
    ephemerals_by_client: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


async def find_senders(targets: Sequence[CommandTarget], duration_s: float, pacer: CommandPacer) -> Senders:
    """Watch the connections of these servers for some seconds, except those that don't answer or need a pause."""
    due_targets = [target for target in targets if not pacer.find_reason_to_wait(target.name, Command.CONS)]
    earlier_by_server = await _list_connections(due_targets, pacer)
    await asyncio.sleep(duration_s)
    listed_targets = [target for target in due_targets if target.name in earlier_by_server]
    later_by_server = await _list_connections(listed_targets, pacer)

    busiest_by_server = {}
    for server in earlier_by_server.keys() & later_by_server.keys():
        if sender := await asyncio.to_thread(find_busiest_sender, earlier_by_server[server], later_by_server[server]):
            busiest_by_server[server] = sender
    reconnecting_sender = await asyncio.to_thread(
        find_reconnecting_sender, earlier_by_server.values(), later_by_server.values()
    )

    # A session's id says little to people, but its ephemeral znodes show which application it is.
    senders_with_session = [
        sender
        for sender in (*busiest_by_server.values(), reconnecting_sender)
        if sender and sender.session_id is not None
    ]
    ephemerals_by_client: dict[str, tuple[str, ...]] = {}
    if senders_with_session:
        answering_targets = [target for target in targets if target.name in later_by_server]
        any_target = answering_targets[0]  # each server knows the ephemeral znodes of all sessions
        ephemerals_by_client = await _fetch_ephemerals_by_client(any_target, senders_with_session, pacer)
    return Senders(busiest_by_server, reconnecting_sender, ephemerals_by_client)


async def _list_connections(targets: Sequence[CommandTarget], pacer: CommandPacer) -> dict[str, ConnectionList]:
    listing_by_server = {}
    for answer in await asyncio.gather(*(ask(target, Command.CONS) for target in targets)):
        pacer.note_reply(answer)
        if isinstance(answer, CommandAnswer):
            connections = await asyncio.to_thread(parse_connections, answer)
            listing_by_server[answer.server] = ConnectionList(answer.at, connections)
    return listing_by_server


async def _fetch_ephemerals_by_client(
    target: CommandTarget, senders: Iterable[Sender], pacer: CommandPacer
) -> dict[str, tuple[str, ...]]:
    if pacer.find_reason_to_wait(target.name, Command.DUMP):
        return {}
    answer = await ask(target, Command.DUMP)
    pacer.note_reply(answer)
    if not isinstance(answer, CommandAnswer):
        return {}
    client_by_session = {sender.session_id: sender.name for sender in senders}
    return await asyncio.to_thread(_parse_ephemerals_by_client, answer, client_by_session)


def _parse_ephemerals_by_client(
    dump: CommandAnswer, client_by_session: Mapping[int | None, str]
) -> dict[str, tuple[str, ...]]:
    paths_by_client = defaultdict[str, list[str]](list)
    for session_id, path in parse_all_ephemerals(dump):
        if session_id in client_by_session:
            paths_by_client[client_by_session[session_id]].append(path[:MAX_PATH_CHARS])
    return {name: tuple(sorted(paths)) for name, paths in paths_by_client.items()}


def find_busiest_sender(before: ConnectionList, after: ConnectionList) -> Sender | None:
    """Return the client that has sent the most requests in between: an address, or one of its sessions. Pure."""
    elapsed_s = (after.at - before.at) / 1000
    if elapsed_s <= 0 or not after.connections:
        return None

    # A connection's `client` is its address and port, and `received` counts the packets that the server got from it.
    earlier_packets_by_socket = {connection.client: connection.received or 0 for connection in before.connections}
    session_rates_by_address = defaultdict[str, dict[int, float]](dict)
    for connection in after.connections:
        new_packets = (connection.received or 0) - earlier_packets_by_socket.get(connection.client, 0)
        session_rates_by_address[get_client_address(connection)][connection.session] = max(0, new_packets) / elapsed_s

    senders = [_identify_sender(address, rates) for address, rates in session_rates_by_address.items()]
    return max(senders, key=lambda sender: sender.requests_per_s)


def _identify_sender(address: str, requests_per_s_by_session: Mapping[int, float]) -> Sender:
    """Return who sends the requests from an address."""
    total_requests_per_s = sum(requests_per_s_by_session.values())
    busiest_session_id = max(requests_per_s_by_session, key=lambda session_id: requests_per_s_by_session[session_id])
    has_dominant_session = (
        len(requests_per_s_by_session) > 1
        and requests_per_s_by_session[busiest_session_id] > DOMINANT_SHARE * total_requests_per_s
    )
    if address in LOCAL_PROXY_ADDRESSES or has_dominant_session:  # the address alone doesn't say which client it is
        return Sender(
            _describe_session(address, busiest_session_id),
            requests_per_s_by_session[busiest_session_id],
            busiest_session_id,
        )
    return Sender(address, total_requests_per_s)


def _describe_session(address: str, session_id: int) -> str:
    if address in LOCAL_PROXY_ADDRESSES:  # all clients behind the proxy have this address
        return f"session {session_id:#x}"
    return f"{address} with session {session_id:#x}"


def find_reconnecting_sender(before: Iterable[ConnectionList], after: Iterable[ConnectionList]) -> Sender | None:
    """Return the client whose session has another connection than before; None unless there is exactly one. Pure."""
    # A connection's `client` is its address and port, which is another one after each reconnect.
    earlier_socket_by_session = {
        connection.session: connection.client for listing in before for connection in listing.connections
    }
    new_connections = []
    for listing in after:
        for connection in listing.connections:
            earlier_socket = earlier_socket_by_session.get(connection.session, connection.client)
            if earlier_socket != connection.client and not connection.is_own:
                new_connections.append(connection)

    if len(new_connections) != 1:
        return None  # if several clients have reconnected, it's not known which one keeps doing so
    (connection,) = new_connections
    return Sender(_describe_session(get_client_address(connection), connection.session), session_id=connection.session)
