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
    """A client with its requests per second. `session` is set if its address alone doesn't say which one it is."""

    name: str
    requests_per_s: float = 0.0
    session: int | None = None


@dataclass(frozen=True, slots=True)
class Senders:
    """The busiest client of each server, a client that keeps reconnecting, and their ephemeral znodes by name."""

    busiest_by_server: Mapping[str, Sender] = field(default_factory=dict)
    reconnecting_sender: Sender | None = None
    ephemerals_by_client: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


async def find_senders(targets: Sequence[CommandTarget], duration_s: float) -> Senders:
    """Watch the connections of these servers for some seconds. Servers that don't answer are left out."""
    before = await _list_connections(targets)
    await asyncio.sleep(duration_s)
    after = await _list_connections(targets)

    busiest_by_server = {}
    for server in before.keys() & after.keys():
        if sender := await asyncio.to_thread(find_busiest_sender, before[server], after[server]):
            busiest_by_server[server] = sender
    reconnecting_sender = await asyncio.to_thread(find_reconnecting_sender, before.values(), after.values())

    answering_targets = [target for target in targets if target.name in after]
    senders_with_session = [
        sender for sender in (*busiest_by_server.values(), reconnecting_sender) if sender and sender.session is not None
    ]
    ephemerals_by_client = (
        await _fetch_ephemerals(answering_targets[0], senders_with_session) if senders_with_session else {}
    )
    return Senders(busiest_by_server, reconnecting_sender, ephemerals_by_client)


async def _list_connections(targets: Sequence[CommandTarget]) -> dict[str, ConnectionList]:
    listing_by_server = {}
    for answer in await asyncio.gather(*(ask(target, Command.CONS) for target in targets)):
        if isinstance(answer, CommandAnswer):
            listing_by_server[answer.server] = ConnectionList(
                answer.at, await asyncio.to_thread(parse_connections, answer)
            )
    return listing_by_server


async def _fetch_ephemerals(target: CommandTarget, senders: Iterable[Sender]) -> dict[str, tuple[str, ...]]:
    answer = await ask(target, Command.DUMP)
    if not isinstance(answer, CommandAnswer):
        return {}
    return await asyncio.to_thread(_parse_ephemerals, answer, {sender.session: sender.name for sender in senders})


def _parse_ephemerals(dump: CommandAnswer, client_by_session: Mapping[int | None, str]) -> dict[str, tuple[str, ...]]:
    paths_by_client = defaultdict[str, list[str]](list)
    for session, path in parse_all_ephemerals(dump):
        if session in client_by_session:
            paths_by_client[client_by_session[session]].append(path[:MAX_PATH_CHARS])
    return {name: tuple(sorted(paths)) for name, paths in paths_by_client.items()}


def find_busiest_sender(before: ConnectionList, after: ConnectionList) -> Sender | None:
    """Return the client that has sent the most requests in between: an address, or one of its sessions. Pure."""
    elapsed_s = (after.at - before.at) / 1000
    if elapsed_s <= 0 or not after.connections:
        return None

    earlier_packets_by_client = {connection.client: connection.received or 0 for connection in before.connections}
    session_rates_by_address = defaultdict[str, dict[int, float]](dict)
    for connection in after.connections:
        new_packets = (connection.received or 0) - earlier_packets_by_client.get(connection.client, 0)
        session_rates_by_address[get_client_address(connection)][connection.session] = max(0, new_packets) / elapsed_s

    senders = [_identify_sender(address, rates) for address, rates in session_rates_by_address.items()]
    return max(senders, key=lambda sender: sender.requests_per_s)


def _identify_sender(address: str, rate_by_session: Mapping[int, float]) -> Sender:
    """Return who sends the requests from an address. `rate_by_session` are those of its sessions."""
    total_rate = sum(rate_by_session.values())
    busiest_session = max(rate_by_session, key=lambda session: rate_by_session[session])
    has_dominant_session = len(rate_by_session) > 1 and rate_by_session[busiest_session] > DOMINANT_SHARE * total_rate
    if address in LOCAL_PROXY_ADDRESSES or has_dominant_session:  # the address alone doesn't say which client it is
        return Sender(_describe_session(address, busiest_session), rate_by_session[busiest_session], busiest_session)
    return Sender(address, total_rate)


def _describe_session(address: str, session: int) -> str:
    return f"session {session:#x}" if address in LOCAL_PROXY_ADDRESSES else f"{address} with session {session:#x}"


def find_reconnecting_sender(before: Iterable[ConnectionList], after: Iterable[ConnectionList]) -> Sender | None:
    """Return the client whose session has another connection than before; None unless there is exactly one. Pure."""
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
        return None
    (connection,) = new_connections
    return Sender(_describe_session(get_client_address(connection), connection.session), session=connection.session)
