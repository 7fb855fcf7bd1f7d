"""List the clients connected to a cluster, based on the answers of all its servers."""

from __future__ import annotations

import asyncio
import enum
import ipaddress
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import islice
from operator import attrgetter, itemgetter
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from zkdash.common.clock import now_ms
from zkdash.common.paths import to_relative_path
from zkdash.common.spans import HOUR_MS
from zkdash.znodes.holders import MissingAnswer, ServerQueries, ServersReport, find_missing_answers
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, CommandTarget, Transport
from zkdash.zookeeper.admin.answers import (
    ClientConnection,
    count_watches,
    parse_all_ephemerals,
    parse_connection_limit,
)
from zkdash.zookeeper.admin.commands import ask
from zkdash.zookeeper.admin.sessions import parse_listed_connections, parse_received_counts

if TYPE_CHECKING:
    from zkdash.znodes.reader import ClusterReader

NEAR_LIMIT = 0.85
"""An address is near its limit if it uses at least this share of maxClientCnxns."""
KEEP_ALIVE_OPERATIONS = frozenset({"PING", "SESS"})
"""Requests that open a session or keep it open."""
MAX_PATHS_PER_SESSION = 20
"""The maximum number of ephemeral znodes per session whose paths are used."""
REQUEST_COUNTING_S = 1.0
"""How long requests are counted when somebody opens the list of clients, unless they have been counted lately."""
REQUEST_COUNT_MAX_AGE_MS = 10_000
_AFTER_ALL_IP_VERSIONS = 9
"""Sorts host names after IPv4 and IPv6 addresses."""
_NO_ANSWER_TIME = 0
"""The time of a count for which no server has answered."""

ConnectionKey = tuple[str, str]
"""(server, "address:port" of the client)."""


class PacketCounts(NamedTuple):
    """The packets received from each connection so far, `at` a time (UTC ms, or _NO_ANSWER_TIME)."""

    at: int
    by_connection: Mapping[ConnectionKey, int]


async def fetch_clients(
    server_queries: ServerQueries, counts: RequestCounts, cluster: ClusterReader, *, watches: bool, rates: bool = True
) -> ConnectedClients:
    """Return the clients of a cluster, and add their requests to `counts`.

    `watches` also counts the watches of each session, which is more work for the servers. `rates` may take a second
    longer, to count the requests of each client.
    """
    members = await server_queries.members(cluster)
    if rates and not counts.has_recent_rates(cluster.name):
        # A rate takes two counts: this one, and the one in the answers below.
        first_answers = await ask_for_connections(members.targets)
        first_count = await asyncio.to_thread(count_received_packets, first_answers)
        await asyncio.to_thread(counts.update_rates, cluster.name, first_count)
        await asyncio.sleep(REQUEST_COUNTING_S)

    commands = [Command.CONS, Command.CONF]
    if watches:
        commands.append(Command.WCHP)
    dump_answers, other_answers = await asyncio.gather(
        server_queries.dump(cluster, members.targets),
        asyncio.gather(*(server_queries.ask_all(cluster, members, command) for command in commands)),
    )
    answers_by_command = dict(zip(commands, other_answers, strict=True))
    answers = ServerAnswers(
        connections=answers_by_command[Command.CONS],
        ephemerals=dump_answers,
        limits=answers_by_command[Command.CONF],
        watches=answers_by_command.get(Command.WCHP),
    )

    def combine_answers() -> ConnectedClients:
        request_rates = counts.update_rates(cluster.name, answers.count_received_packets())
        unasked_servers = find_missing_answers(members, ())
        return build_client_list(answers, unasked_servers, chroot=cluster.config.path, rates=request_rates)

    return await asyncio.to_thread(combine_answers)  # parsing many connections would block the event loop


async def ask_for_connections(targets: Iterable[CommandTarget]) -> Sequence[CommandAnswer | CommandFailure]:
    """Ask these servers for their connections now."""
    return await asyncio.gather(*(ask(target, Command.CONS) for target in targets))


def count_received_packets(answers: Sequence[CommandAnswer | CommandFailure]) -> PacketCounts:
    """Return how many packets each connection has sent, according to the servers' answers to `cons`."""
    packets_by_connection: dict[ConnectionKey, int] = {}
    for answer in _drop_failures(answers):
        packets_by_connection |= {(answer.server, client): packets for client, packets in parse_received_counts(answer)}
    return PacketCounts(at=_find_latest_answer_time(answers), by_connection=packets_by_connection)


def _find_latest_answer_time(answers: Iterable[CommandAnswer | CommandFailure]) -> int:
    return max((answer.at for answer in _drop_failures(answers)), default=_NO_ANSWER_TIME)


def compute_request_rates(before: PacketCounts, after: PacketCounts) -> dict[ConnectionKey, float]:
    """Return the requests per second of each connection between two counts. New connections count from 0."""
    elapsed_s = (after.at - before.at) / 1000
    rate_by_connection = {}
    for connection, packet_count in after.by_connection.items():
        earlier_count = before.by_connection.get(connection, 0)  # a new connection starts at 0
        rate_by_connection[connection] = max(0, packet_count - earlier_count) / elapsed_s
    return rate_by_connection


class ClientSort(enum.StrEnum):
    """The sort orders of a list of clients."""

    CONNECTIONS = "connections"
    ADDRESS = "address"
    OLDEST = "oldest"
    BUSIEST = "busiest"
    WAITING = "waiting"
    LATENCY = "latency"
    EPHEMERALS = "ephemerals"
    WATCHES = "watches"


@dataclass(slots=True)  # a frozen one takes four times as long to create
class ClientSession:
    """A client's connection to a server, with its number of ephemeral znodes and watches (None if unknown)."""

    server: str
    connection: ClientConnection
    ephemerals: int | None
    watches: int | None


@dataclass(frozen=True, slots=True)
class ConnectionCount:
    """The number of connections from an address to one server, and the limit (0: no limit, None: unknown)."""

    server: str
    connections: int
    limit: int | None

    @property
    def share_of_limit(self) -> float:
        """The share of the limit that is in use, or 0 if there is no known limit."""
        return self.connections / self.limit if self.limit else 0.0


@dataclass(frozen=True, slots=True)
class Client:
    """The connections from one address. None means unknown.

    `servers` are those that it's connected to, and `oldest` is when the oldest connection was opened (UTC ms by the
    server's clock). `received` is the number of packets received over the current connections, `rate` that per second
    at present, `queued` the number of outstanding requests, and `last_latency_ms` the highest latency among the
    connections' last requests.
    """

    address: str
    sessions: tuple[ClientSession, ...]
    servers: tuple[ConnectionCount, ...]
    oldest: int | None
    received: int | None
    queued: int | None
    last_latency_ms: int | None
    ephemerals: int | None
    watches: int | None
    rate: float | None = None

    @property
    def tightest(self) -> ConnectionCount:
        """The server where the client is closest to its limit, or else has the most connections."""
        return max(self.servers, key=lambda count: (count.share_of_limit, count.connections))

    @property
    def last_requests(self) -> tuple[str, ...]:
        """The type of each connection's last request, except requests that only open a session or keep it open."""
        operations = {session.connection.last_operation for session in self.sessions}
        return tuple(sorted(operations - KEEP_ALIVE_OPERATIONS - {""}))  # "" is an unknown operation

    @property
    def only_pings(self) -> bool:
        """Whether each connection's last request only opened its session or kept it open."""
        return all(session.connection.last_operation in KEEP_ALIVE_OPERATIONS for session in self.sessions)

    @property
    def near_limit(self) -> bool:
        return any(connection_count.share_of_limit >= NEAR_LIMIT for connection_count in self.servers)


@dataclass(frozen=True)
class ServerAnswers:
    """The servers' answers to each command; `watches` is None if they weren't requested."""

    connections: Sequence[CommandAnswer | CommandFailure]
    ephemerals: Sequence[CommandAnswer | CommandFailure]
    limits: Sequence[CommandAnswer | CommandFailure]
    watches: Sequence[CommandAnswer | CommandFailure] | None = None

    @cached_property
    def connections_by_server(self) -> list[tuple[str, list[ClientConnection]]]:
        """Each server with its connections. Parsing them is most of the work, so it's only done once."""
        return [(answer.server, parse_listed_connections(answer)) for answer in _drop_failures(self.connections)]

    def count_received_packets(self) -> PacketCounts:
        """Return how many packets each connection has sent."""
        packets_by_connection: dict[ConnectionKey, int] = {}
        for server, connections in self.connections_by_server:
            for connection in connections:
                if connection.received is not None:
                    packets_by_connection[server, connection.client] = connection.received
        return PacketCounts(at=_find_latest_answer_time(self.connections), by_connection=packets_by_connection)


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectedClients(ServersReport):
    """The clients of a cluster, grouped by address.

    `away` maps sessions without a listed connection to their number of ephemeral znodes. `ephemeral_paths_by_session`
    maps sessions to all of their ephemeral znodes, including those outside `chroot`, the cluster's path, which must not
    be shown.
    """

    clients: tuple[Client, ...]
    limits: Mapping[str, int] = field(default_factory=dict)
    ephemeral_paths_by_session: Mapping[int, Sequence[str]] = field(default_factory=dict, repr=False)
    chroot: str = "/"
    away: Mapping[int, int] = field(default_factory=dict)
    with_watches: bool = False

    @property
    def connections(self) -> int:
        return sum(len(client.sessions) for client in self.clients)

    @property
    def clients_near_limit(self) -> tuple[Client, ...]:
        """The clients that are near a connection limit, sorted by how close they are."""
        clients = [client for client in self.clients if client.near_limit]
        return tuple(sort_clients(clients, ClientSort.CONNECTIONS))

    def list_ephemeral_paths(self, sessions: Iterable[ClientSession]) -> list[str]:
        """Return up to MAX_PATHS_PER_SESSION ephemeral znodes of each session, within the cluster's path."""
        paths: list[str] = []
        for session in sessions:
            owned_paths = self.ephemeral_paths_by_session.get(session.connection.session, ())
            # Paths outside the chroot have no relative path, and must not be shown.
            relative_paths = filter(None, (to_relative_path(path, self.chroot) for path in owned_paths))
            paths += islice(relative_paths, MAX_PATHS_PER_SESSION)
        return paths


def build_client_list(
    answers: ServerAnswers,
    unasked_servers: Iterable[MissingAnswer],
    chroot: str = "/",
    rates: Mapping[ConnectionKey, float] = MappingProxyType({}),
) -> ConnectedClients:
    """Combine the servers' answers into a list of clients.

    `unasked_servers` are servers that couldn't be queried, `chroot` is the cluster's path, and `rates` are requests per
    second.
    """
    connection_answers = _drop_failures(answers.connections)
    dumps = _drop_failures(answers.ephemerals)
    # Every server knows all ephemeral znodes, so one dump is enough. Watches are only known to the session's server.
    ephemeral_paths_by_session = _group_ephemerals_by_session(dumps[0]) if dumps else {}
    watch_counts_per_server = [count_watches(answer) for answer in _drop_failures(answers.watches or ())]
    watch_counts = sum(watch_counts_per_server, Counter[int]()) if watch_counts_per_server else None
    limit_by_server = _parse_connection_limits(answers.limits)

    sessions_by_address: dict[str, list[ClientSession]] = defaultdict(list)
    paths_by_unconnected_session = dict(ephemeral_paths_by_session)
    for server, connections in sorted(answers.connections_by_server, key=itemgetter(0)):
        for connection in sorted(connections, key=lambda connection: connection.since or 0):
            ephemeral_count = len(ephemeral_paths_by_session.get(connection.session, ())) if dumps else None
            watch_count = None if watch_counts is None else watch_counts[connection.session]
            sessions_by_address[get_client_address(connection)].append(
                ClientSession(server, connection, ephemeral_count, watch_count)
            )
            paths_by_unconnected_session.pop(connection.session, None)

    all_answers = [*answers.connections, *answers.ephemerals, *answers.limits, *(answers.watches or ())]
    failures = [MissingAnswer.from_failure(answer) for answer in all_answers if isinstance(answer, CommandFailure)]
    return ConnectedClients(
        clients=tuple(
            _build_client(address, sessions, limit_by_server, rates)
            for address, sessions in sorted(sessions_by_address.items())
        ),
        heard=tuple(answer.server for answer in connection_answers),
        gaps=(*unasked_servers, *failures),
        limits=limit_by_server,
        ephemeral_paths_by_session=ephemeral_paths_by_session,
        chroot=chroot,
        away={session: len(paths) for session, paths in paths_by_unconnected_session.items()},
        one_port=any(answer.transport is Transport.WORD for answer in connection_answers),
        with_watches=watch_counts is not None,
        at=min((answer.at for answer in connection_answers), default=None),
    )


def _parse_connection_limits(conf_answers: Iterable[CommandAnswer | CommandFailure]) -> dict[str, int]:
    limit_by_server = {}
    for answer in _drop_failures(conf_answers):
        limit = parse_connection_limit(answer)
        if limit is not None:
            limit_by_server[answer.server] = limit
    return limit_by_server


def sort_clients(clients: Iterable[Client], order: ClientSort) -> list[Client]:
    """Sort the clients. Those without a value come last, and those with equal values are sorted by address."""
    by_address = sorted(clients, key=lambda client: _address_sort_key(client.address))
    match order:
        case ClientSort.ADDRESS:
            return by_address
        case ClientSort.CONNECTIONS:
            return sorted(
                by_address, key=lambda client: (client.tightest.share_of_limit, len(client.sessions)), reverse=True
            )
        case ClientSort.OLDEST:
            return sorted(by_address, key=lambda client: (client.oldest is None, client.oldest or 0))
        case ClientSort.BUSIEST:
            return _sort_highest_first(by_address, lambda client: client.rate)
        case ClientSort.WAITING:
            return _sort_highest_first(by_address, lambda client: client.queued)
        case ClientSort.LATENCY:
            return _sort_highest_first(by_address, lambda client: client.last_latency_ms)
        case ClientSort.EPHEMERALS:
            return _sort_highest_first(by_address, lambda client: client.ephemerals)
        case ClientSort.WATCHES:
            return _sort_highest_first(by_address, lambda client: client.watches)


def _sort_highest_first(clients: Iterable[Client], get_value: Callable[[Client], float | None]) -> list[Client]:
    def get_sort_value(client: Client) -> float:
        value = get_value(client)
        return -1 if value is None else value  # unknown values come last

    return sorted(clients, key=get_sort_value, reverse=True)


def get_client_address(connection: ClientConnection) -> str:
    """Return the client's address without its port. ZooKeeper writes IPv6 addresses without brackets."""
    address, _, _port = connection.client.rpartition(":")
    return address.strip("[]") or connection.client


def to_zookeeper_notation(address: str) -> str:
    """Return an address as ZooKeeper writes it, which never shortens IPv6 addresses: 2001:db8:0:0:0:0:0:1."""
    try:
        hex_groups = ipaddress.IPv6Address(address).exploded.split(":")
        return ":".join(f"{int(group, 16):x}" for group in hex_groups)  # all eight, without leading zeros
    except ValueError:
        return address  # IPv4 addresses and host names are written as they are


def _build_client(
    address: str, sessions: list[ClientSession], limits: Mapping[str, int], rates: Mapping[ConnectionKey, float]
) -> Client:
    """Sum up the connections of an address, which are sorted by server and age."""
    count_by_server = Counter([session.server for session in sessions])
    connections = [session.connection for session in sessions]
    # Count a session's znodes only once, even if it has two connections.
    distinct_sessions = {session.connection.session: session for session in sessions}.values()
    return Client(
        address=address,
        sessions=tuple(sessions),
        servers=tuple(
            [ConnectionCount(server, count, limits.get(server)) for server, count in count_by_server.items()]
        ),
        oldest=min([connection.since for connection in connections if connection.since is not None], default=None),
        received=_sum_known_values([connection.received for connection in connections]),
        queued=_sum_known_values([connection.queued for connection in connections]),
        last_latency_ms=max(
            [connection.last_latency_ms for connection in connections if connection.last_latency_ms is not None],
            default=None,
        ),
        ephemerals=_sum_known_values([session.ephemerals for session in distinct_sessions]),
        watches=_sum_known_values([session.watches for session in distinct_sessions]),
        rate=_sum_known_values([rates.get((session.server, session.connection.client)) for session in sessions]),
    )


def _group_ephemerals_by_session(dump: CommandAnswer) -> dict[int, list[str]]:
    paths_by_session: dict[int, list[str]] = {}
    for session, path in parse_all_ephemerals(dump):
        paths_by_session.setdefault(session, []).append(path)
    return paths_by_session


def _sum_known_values[Number: (int, float)](values: Iterable[Number | None]) -> Number | None:
    """Return the sum of the known values, or None if all are unknown."""
    known_values = [value for value in values if value is not None]
    return sum(known_values) if known_values else None


def _drop_failures(answers: Iterable[CommandAnswer | CommandFailure]) -> list[CommandAnswer]:
    return [answer for answer in answers if isinstance(answer, CommandAnswer)]


def _address_sort_key(address: str) -> tuple[int, int, str]:
    try:
        parsed = ipaddress.ip_address(address)
    except ValueError:
        return (_AFTER_ALL_IP_VERSIONS, 0, address)  # a host name
    return (parsed.version, int(parsed), "")


class RequestCounts:
    """The latest count of requests of each cluster's clients."""

    def __init__(self) -> None:
        self._count_and_rates_by_cluster: dict[str, tuple[PacketCounts, dict[ConnectionKey, float]]] = {}
        """The last count of each connection's requests, and their rates at that time."""

    def has_recent_rates(self, cluster: str) -> bool:
        """Return whether a cluster's requests were counted twice, and lately."""
        count_and_rates = self._count_and_rates_by_cluster.get(cluster)
        if count_and_rates is None:
            return False
        packet_counts, rates = count_and_rates
        return bool(rates) and now_ms() - packet_counts.at < REQUEST_COUNT_MAX_AGE_MS

    def update_rates(self, cluster: str, count: PacketCounts) -> dict[ConnectionKey, float]:
        """Add a count of requests. Return each connection's requests per second since the previous count."""
        for name, (last_count, _rates) in list(self._count_and_rates_by_cluster.items()):
            if name != cluster and last_count.at < count.at - HOUR_MS:  # nobody looks at it, or it was removed
                self._count_and_rates_by_cluster.pop(name, None)

        # A cluster's first count is compared with itself, which gives no rates.
        previous_count, rates = self._count_and_rates_by_cluster.get(cluster, (count, {}))
        before, after = sorted((previous_count, count), key=attrgetter("at"))  # counts may be added out of order
        has_earlier_answer = before.at > _NO_ANSWER_TIME
        if has_earlier_answer and before.at < after.at:
            rates = compute_request_rates(before, after)
        self._count_and_rates_by_cluster[cluster] = after, rates
        return rates
