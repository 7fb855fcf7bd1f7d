"""What servers report about their clients: /api/v1/clusters/{name}/clients, holder and watchers."""

from __future__ import annotations

from http import HTTPStatus
from typing import Annotated

from aiohttp import web

from zkdash.ensemble.clients import (
    NEAR_LIMIT,
    Client,
    ClientSession,
    ClientSort,
    ConnectedClients,
    ConnectionCount,
    fetch_clients,
)
from zkdash.features.clusters.clients import read_clients_query
from zkdash.web.api import Fields, Flag, Keywords, PathParameters, SessionId, Time, get
from zkdash.web.core import REQUEST_COUNTS, SERVER_QUERIES
from zkdash.web.core.visibility import require_whole_cluster, require_znode
from zkdash.znodes.holders import HolderReport, MissingAnswer, Watcher, WatcherReport
from zkdash.znodes.stat import hex_id
from zkdash.zookeeper.admin.answers import ClientConnection


class MissingAnswerJson(Fields, source=MissingAnswer):
    """A command that a server didn't respond to.

    server: The server, host:port.
    command: The command; empty if zkdash doesn't know how to reach the server at all.
    reason: Why there is no response.
    settings: ZooKeeper settings that would allow the command. Changing one of them is enough.
    """


class Reported(Fields, source=HolderReport):
    """The servers that were asked, and whether responses are missing.

    servers: The servers that responded, host:port.
    not_told: The missing responses. If there are any, the result may be incomplete.
    settings: ZooKeeper settings that would make the missing responses available.
    at: When the oldest response arrived; null if there are none.
    """

    servers: list[str]
    not_told: list[MissingAnswerJson]


class ConnectionJson(Fields, source=ClientConnection):
    """A client's connection, as listed by its server (`cons`).

    server: The server, host:port.
    client: The client's address and port.
    since: When the client connected, by the server's clock; null if unknown.
    session_timeout_ms: The negotiated session timeout in milliseconds; null if unknown.
    last_operation: The type of the last request, as ZooKeeper abbreviates it, such as PING or GETD; may be empty.
    last_latency_ms: The latency of the last request in milliseconds; null if unknown.
    queued: The number of outstanding requests; null if unknown.
    received: The number of packets received from the client; null if unknown.
    sent: The number of packets sent to the client; null if unknown.
    secure: Whether AdminServer reports a TLS connection. Always false with four-letter commands.
    """


class SessionConnectionJson(ConnectionJson):
    """A connection of the session that owns the znode."""


class Holder(Reported):
    """The session that owns an ephemeral znode, and its other ephemeral znodes.

    path: The znode's path.
    kind: persistent or ephemeral. Only ephemeral znodes belong to a session.
    session_id: The id of the session that owns it; null if it isn't ephemeral.
    connections: The session's connections, the latest first; usually one.
    others: The paths of the session's other ephemeral znodes below the cluster's chroot path: the first 200, sorted.
    others_total: The total number of these; null if unknown.
    others_outside: The number of its ephemeral znodes outside the chroot path; null if unknown.
    one_port: Whether some servers listed only the connections to one of their ports (TLS or plain), as four-letter
        commands do.
    """

    session_id: SessionId | None
    connections: list[SessionConnectionJson]
    others_outside: int | None


class WatcherJson(Fields):
    """A session with a watch.

    session_id: The session's id.
    server: The server that the session is connected to, host:port.
    client: The client's address and port; null if unknown.
    since: When the client connected, by the server's clock; null if unknown.
    """

    session_id: SessionId
    client: str | None
    since: Time | None


class Watchers(Reported, source=WatcherReport):
    """The sessions that watch a znode's data or existence.

    path: The znode's path.
    exists: Whether the znode exists. A missing znode can be watched too.
    watchers: The first 500 of the sessions.
    total: The total number of sessions.
    watched_by_zkdash: Whether zkdash watches it too, as it does for an open page. Its sessions aren't listed or
        counted.
    """

    exists: bool
    watchers: list[WatcherJson]


class ClientSessionJson(ConnectionJson):
    """A client's connection and its session.

    session_id: The session's id.
    ephemerals: The number of the session's ephemeral znodes in the whole ensemble; null if unknown.
    watches: The number of paths whose data or existence it watches; null if unknown, or without `watches=1`.
    """

    session_id: SessionId
    ephemerals: int | None
    watches: int | None


class ClientAtServer(Fields, source=ConnectionCount):
    """The connections from one address to one server.

    server: The server, host:port.
    connections: The number of connections.
    limit: The server's maxClientCnxns: 0 means no limit; null if unknown.
    """


class ClientJson(Fields, source=Client):
    """The connections from one client address.

    address: The client's address without the port.
    connections: The number of its connections to all servers.
    servers: The number of its connections to each server.
    oldest: When its oldest connection was opened, by the server's clock; null if unknown.
    received: The number of packets received over its current connections; null if unknown.
    queued: The number of its outstanding requests; null if unknown.
    last_latency_ms: The highest latency among the last requests of its connections, in milliseconds; null if unknown.
    ephemerals: The number of its sessions' ephemeral znodes in the whole ensemble; null if unknown.
    watches: The number of paths whose data or existence it watches; null if unknown, or without `watches=1`.
    sessions: Its connections, each with its session.
    """

    connections: int
    servers: list[ClientAtServer]
    near_limit: Annotated[bool, f"Whether it uses {NEAR_LIMIT:.0%} or more of a server's maxClientCnxns."]
    sessions: list[ClientSessionJson]


class SessionAway(Fields):
    """A session that owns ephemeral znodes, but that no server lists a connection for.

    session_id: The session's id.
    ephemerals: The number of its ephemeral znodes.
    """

    session_id: SessionId
    ephemerals: int


class Clients(Reported, source=ConnectedClients):
    """The clients connected to a cluster, grouped by address.

    clients: The clients that match the filters.
    connections: The number of connections from all addresses, whether or not they match.
    addresses: The number of all client addresses, whether or not they match.
    sessions_away: Sessions without a listed connection: their clients are gone, or on an unresponsive server.
    one_port: Whether some servers listed only the connections to one of their ports (TLS or plain), as four-letter
        commands do.
    """

    clients: list[ClientJson]
    addresses: int
    sessions_away: list[SessionAway]


class ClientsParameters(Fields):
    """The parameters of the list of clients.

    sort: The sort order. oldest: by the oldest connection; busiest: by packets received; waiting: by outstanding
        requests.
    find: Only addresses that contain this text.
    address: Only this address.
    watches: 1: also count watches, which is expensive for the servers.
    """

    sort: Annotated[ClientSort, Keywords(default=ClientSort.CONNECTIONS)]
    watches: Flag


@get("/api/v1/clusters/{name}/holder", tag="clusters", errors=[HTTPStatus.SERVICE_UNAVAILABLE], query=PathParameters)
async def get_holder(request: web.Request) -> Holder:
    """Find the session and the client that own an ephemeral znode.

    zkdash asks every server for its connections (`cons`), and one server for all ephemeral znodes (`dump`). It uses
    AdminServer, or else four-letter commands, and caches responses for 5 s.
    """
    cluster, path = require_znode(request)
    report = await request.app[SERVER_QUERIES].find_owner(cluster, path)
    connections = [
        SessionConnectionJson.from_object(listed.connection, server=listed.server) for listed in report.seats
    ]
    return Holder.from_object(
        report,
        kind=report.kind.partition(":")[0],  # without the explanation after the colon
        session_id=report.session,
        connections=connections,
        others_outside=report.outside,
        servers=report.heard,  # those that answered
        not_told=report.gaps,  # the missing responses
    )


@get("/api/v1/clusters/{name}/watchers", tag="clusters", errors=[HTTPStatus.SERVICE_UNAVAILABLE], query=PathParameters)
async def get_watchers(request: web.Request) -> Watchers:
    """List the sessions that watch a znode.

    zkdash asks every server for all its watches (`wchp`). This can briefly block a server with many watches, so
    don't call this regularly. ZooKeeper doesn't report watches on lists of children. Results are cached for 5 s.
    """
    cluster, path = require_znode(request)
    report = await request.app[SERVER_QUERIES].find_watchers(cluster, path)
    watchers = [_to_watcher_json(watcher) for watcher in report.watchers]
    return Watchers.from_object(
        report,
        exists=report.there,
        watchers=watchers,
        servers=report.heard,  # those that answered
        not_told=report.gaps,  # the missing responses
    )


def _to_watcher_json(watcher: Watcher) -> WatcherJson:
    connection = watcher.connection
    return WatcherJson.from_object(
        watcher,
        session_id=watcher.session,
        client=connection.client if connection else None,
        since=connection.since if connection else None,
    )


@get("/api/v1/clusters/{name}/clients", tag="clusters", query=ClientsParameters)
async def get_clients(request: web.Request) -> Clients:
    """List the clients connected to a cluster.

    zkdash asks every server for its connections (`cons`) and its connection limit (`conf`), and one server for all
    ephemeral znodes (`dump`). With `watches=1`, it also asks every server for all its watches (`wchp`), which can
    briefly block one with many. It uses AdminServer, or else four-letter commands, and caches responses for 5 s.
    """
    cluster = require_whole_cluster(request)
    query = read_clients_query(request)
    connected = await fetch_clients(
        request.app[SERVER_QUERIES], request.app[REQUEST_COUNTS], cluster, watches=query.counts_watches
    )
    sessions_without_connection = [
        {"session_id": hex_id(session), "ephemerals": ephemeral_count}
        for session, ephemeral_count in sorted(connected.away.items())
    ]
    return Clients.from_object(
        connected,
        clients=[_to_client_json(client) for client in query.filter_and_sort(connected)],
        addresses=len(connected.clients),
        sessions_away=sessions_without_connection,
        servers=connected.heard,  # those that answered
        not_told=connected.gaps,  # the missing responses
    )


def _to_client_json(client: Client) -> ClientJson:
    sessions = [_to_session_json(session) for session in client.sessions]
    return ClientJson.from_object(client, connections=len(sessions), sessions=sessions)


def _to_session_json(session: ClientSession) -> ClientSessionJson:
    return ClientSessionJson.from_object(
        session.connection,
        session_id=session.connection.session,
        server=session.server,
        ephemerals=session.ephemerals,
        watches=session.watches,
    )
