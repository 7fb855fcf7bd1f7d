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

LOCAL_PROXIES = frozenset({"127.0.0.1", "127.0.0.6", "::1", "::6", "0:0:0:0:0:0:0:1", "0:0:0:0:0:0:0:6"})
"""Behind a sidecar, all clients have one of these addresses. Istio's ends with 6."""
DOMINANT_SHARE = 0.8
MAX_PATH_CHARS = 200


@dataclass(frozen=True, slots=True)
class Listing:
    """A server's connections at a time (UTC ms)."""

    at: int
    connections: Sequence[ClientConnection]


@dataclass(frozen=True, slots=True)
class Sender:
    """A client with its requests per second. `session` is set if its address alone doesn't say which one it is."""

    name: str
    rate: float = 0.0
    session: int | None = None


@dataclass(frozen=True, slots=True)
class Senders:
    """The `busiest` client of each server, a client that is `reconnecting`, and the znodes `owned` by each, by name."""

    busiest: Mapping[str, Sender] = field(default_factory=dict)
    reconnecting: Sender | None = None
    owned: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


async def find_senders(targets: Sequence[CommandTarget], seconds: float) -> Senders:
    """Watch the connections of these servers for some seconds. Servers that don't answer are left out."""
    before = await _list_connections(targets)
    await asyncio.sleep(seconds)
    after = await _list_connections(targets)

    busiest = {}
    for server in before.keys() & after.keys():
        if sender := await asyncio.to_thread(find_busiest, before[server], after[server]):
            busiest[server] = sender
    reconnecting = await asyncio.to_thread(find_reconnecting, before.values(), after.values())

    answering = [target for target in targets if target.name in after]
    named = [sender for sender in (*busiest.values(), reconnecting) if sender and sender.session is not None]
    owned = await _read_owned(answering[0], named) if named else {}
    return Senders(busiest, reconnecting, owned)


async def _list_connections(targets: Sequence[CommandTarget]) -> dict[str, Listing]:
    listings = {}
    for answer in await asyncio.gather(*(ask(target, Command.CONS) for target in targets)):
        if isinstance(answer, CommandAnswer):
            listings[answer.server] = Listing(answer.at, await asyncio.to_thread(parse_connections, answer))
    return listings


async def _read_owned(target: CommandTarget, senders: Iterable[Sender]) -> dict[str, tuple[str, ...]]:
    answer = await ask(target, Command.DUMP)
    if not isinstance(answer, CommandAnswer):
        return {}
    return await asyncio.to_thread(_parse_owned, answer, {sender.session: sender.name for sender in senders})


def _parse_owned(dump: CommandAnswer, names: Mapping[int | None, str]) -> dict[str, tuple[str, ...]]:
    owned = defaultdict[str, list[str]](list)
    for session, path in parse_all_ephemerals(dump):
        if session in names:
            owned[names[session]].append(path[:MAX_PATH_CHARS])
    return {name: tuple(sorted(paths)) for name, paths in owned.items()}


def find_busiest(before: Listing, after: Listing) -> Sender | None:
    """Return the client that has sent the most requests in between: an address, or one of its sessions. Pure."""
    seconds = (after.at - before.at) / 1000
    if seconds <= 0 or not after.connections:
        return None

    earlier = {connection.client: connection.received or 0 for connection in before.connections}
    by_address = defaultdict[str, dict[int, float]](dict)
    for connection in after.connections:
        sent = (connection.received or 0) - earlier.get(connection.client, 0)
        by_address[get_client_address(connection)][connection.session] = max(0, sent) / seconds

    senders = [_name_sender(address, rates) for address, rates in by_address.items()]
    return max(senders, key=lambda sender: sender.rate)


def _name_sender(address: str, rates: Mapping[int, float]) -> Sender:
    """Return who sends the requests from an address. `rates` are those of its sessions."""
    total = sum(rates.values())
    session = max(rates, key=lambda session: rates[session])
    stands_out = len(rates) > 1 and rates[session] > DOMINANT_SHARE * total
    if address in LOCAL_PROXIES or stands_out:
        return Sender(_name_session(address, session), rates[session], session)
    return Sender(address, total)


def _name_session(address: str, session: int) -> str:
    return f"session {session:#x}" if address in LOCAL_PROXIES else f"{address} with session {session:#x}"


def find_reconnecting(before: Iterable[Listing], after: Iterable[Listing]) -> Sender | None:
    """Return the client whose session has another connection than before; None unless there is exactly one. Pure."""
    earlier = {connection.session: connection.client for listing in before for connection in listing.connections}
    moved = []
    for listing in after:
        for connection in listing.connections:
            if earlier.get(connection.session, connection.client) != connection.client and not connection.is_own:
                moved.append(connection)

    if len(moved) != 1:
        return None
    return Sender(_name_session(get_client_address(moved[0]), moved[0].session), session=moved[0].session)
