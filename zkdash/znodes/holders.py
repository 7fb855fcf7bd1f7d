"""Which session owns an ephemeral znode, and which sessions watch a znode.

Servers are only queried when a user asks for it. Answers are cached for a few seconds, so that many viewers cause a
single request.
"""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, cast

from kazoo.exceptions import NoNodeError

from zkdash.common.clock import now_ms
from zkdash.common.paths import to_relative_path
from zkdash.common.services import Service
from zkdash.common.tasks import TimedCache
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.stat import describe_kind, is_ephemeral
from zkdash.zookeeper import paths
from zkdash.zookeeper.addresses import server_name
from zkdash.zookeeper.admin import (
    ADMIN_SERVER,
    Command,
    CommandAnswer,
    CommandFailure,
    CommandTarget,
    Members,
    Transport,
    answers,
    merge_settings,
)
from zkdash.zookeeper.admin.answers import ClientConnection
from zkdash.zookeeper.admin.commands import ask
from zkdash.zookeeper.protocol import UNSIGNED_64

ANSWER_TTL_S = 5.0
"""How long answers are cached."""
MAX_OTHER_EPHEMERALS = 200
MAX_WATCHERS = 500


class ServerQueries(Service):
    """Queries the servers, and caches their answers for ANSWER_TTL_S."""

    def __init__(self, ttl_s: float = ANSWER_TTL_S) -> None:
        self._ttl_s = ttl_s
        self._cache = TimedCache[Any]()

    async def start(self) -> None:
        """Do nothing, because servers are only queried on request."""

    async def stop(self) -> None:
        """Cancel all requests."""
        await self._cache.stop()

    async def find_owner(self, cluster: ClusterReader, path: str) -> HolderReport:
        """Return the session that owns a znode. Raises NoNodeError, InvalidPath and ClusterUnavailable."""
        stat = await cluster.stat(path)
        if stat is None:
            raise NoNodeError
        kind = describe_kind(stat)
        if not is_ephemeral(stat.ephemeralOwner):
            return HolderReport(path=path, kind=kind)

        session, asked_at = stat.ephemeralOwner & UNSIGNED_64, now_ms()
        report = await self._ask_for_owner(cluster, path, kind, session)
        is_from_cache = report.at is not None and report.at < asked_at
        if report.heard and not report.seats and is_from_cache:  # the client may be newer than these answers
            await asyncio.sleep(self._ttl_s)  # asking at once would lift the limit on requests to the servers
            return await self._ask_for_owner(cluster, path, kind, session)
        return report

    async def _ask_for_owner(self, cluster: ClusterReader, path: str, kind: str, session: int) -> HolderReport:
        members = await self.members(cluster)
        connections, dumps = await asyncio.gather(
            self.ask_all(cluster, members, Command.CONS), self.dump(cluster, members.targets)
        )
        missing_answers = find_missing_answers(members, [*connections, *dumps])
        return await asyncio.to_thread(
            build_holder_report,
            path=path,
            chroot=cluster.config.path,
            kind=kind,
            session=session,
            connections=_select_answers(connections),
            dumps=_select_answers(dumps),
            missing_answers=missing_answers,
        )

    async def find_watchers(self, cluster: ClusterReader, path: str) -> WatcherReport:
        """Return the sessions that watch a path, even a missing one. Raises InvalidPath and ClusterUnavailable."""
        exists = await cluster.exists(path)
        members = await self.members(cluster)
        watches, connections = await asyncio.gather(
            self.ask_all(cluster, members, Command.WCHP), self.ask_all(cluster, members, Command.CONS)
        )
        missing_answers = find_missing_answers(members, [*watches, *connections])
        server_path = paths.server_path(cluster.config.path, path)
        return await asyncio.to_thread(
            build_watcher_report,
            path=path,
            server_path=server_path,
            exists=exists,
            watches=_select_answers(watches),
            connections=_select_answers(connections),
            missing_answers=missing_answers,
            own_session=(cluster.status.session_id or 0) & UNSIGNED_64,
        )

    async def members(self, cluster: ClusterReader) -> Members:
        """Return the servers to query."""
        return cast(Members, await self._cache.get(cluster.config, cluster.members, self._ttl_s))

    async def ask_all(
        self, cluster: ClusterReader, members: Members, command: Command
    ) -> list[CommandAnswer | CommandFailure]:
        """Query all servers at once. If a server answers at any address, failures at its IPv6 addresses are ignored."""
        replies = await asyncio.gather(*(self._ask(cluster, target, command) for target in members.targets))
        targets_and_replies = list(zip(members.targets, replies, strict=True))
        answering_servers = {
            (target.host, target.port) for target, reply in targets_and_replies if isinstance(reply, CommandAnswer)
        }

        relevant_replies = []
        for target, reply in targets_and_replies:
            is_spare_address = _is_name_resolved_to_ipv6(target) and (target.host, target.port) in answering_servers
            if isinstance(reply, CommandAnswer) or not is_spare_address:
                relevant_replies.append(reply)
        return relevant_replies

    async def dump(
        self, cluster: ClusterReader, targets: tuple[CommandTarget, ...]
    ) -> list[CommandAnswer | CommandFailure]:
        """List all ephemeral znodes. One server is enough: all return the same list, and the command is expensive.

        The server that zkdash is connected to is queried first, the others only if it doesn't answer. Returns one
        answer, or all failures.
        """
        if not targets:
            return []

        connected_targets = [
            target for target in targets if server_name(target.host, target.port) == cluster.status.server
        ]
        preferred = connected_targets[0] if connected_targets else targets[0]
        first_reply = await self._ask(cluster, preferred, Command.DUMP)
        if isinstance(first_reply, CommandAnswer):
            return [first_reply]

        others = [target for target in targets if target != preferred]
        other_replies = await asyncio.gather(*(self._ask(cluster, target, Command.DUMP) for target in others))
        if other_answers := _select_answers(other_replies):
            return [other_answers[0]]
        return [first_reply, *other_replies]

    async def _ask(
        self, cluster: ClusterReader, target: CommandTarget, command: Command
    ) -> CommandAnswer | CommandFailure:
        key = cluster.config, cluster.status.since, target, command  # a restart may have changed the whitelist
        answer: CommandAnswer | CommandFailure = await self._cache.get(key, lambda: ask(target, command), self._ttl_s)
        return answer


def find_missing_answers(
    members: Members, replies: Iterable[CommandAnswer | CommandFailure]
) -> tuple[MissingAnswer, ...]:
    """Return the missing answers, each with the reason."""
    without_address = [MissingAnswer(server=name, command="", reason=reason) for name, reason in members.unknown]
    failed = [MissingAnswer.from_failure(reply) for reply in replies if isinstance(reply, CommandFailure)]
    return (*without_address, *failed)


def _select_answers(replies: Iterable[CommandAnswer | CommandFailure]) -> list[CommandAnswer]:
    return [reply for reply in replies if isinstance(reply, CommandAnswer)]


def _is_name_resolved_to_ipv6(target: CommandTarget) -> bool:
    is_ipv6 = ":" in target.ip
    is_configured_as_ipv6 = ":" in target.host
    return is_ipv6 and not is_configured_as_ipv6


@dataclass(frozen=True, slots=True)
class MissingAnswer:
    """A command that a server didn't answer ("" for all), the reason, and the settings that would enable it."""

    server: str
    command: str
    reason: str
    settings: tuple[str, ...] = ()

    @property
    def is_refused(self) -> bool:
        """Whether the server's whitelist lacks the command."""
        return any(setting != ADMIN_SERVER for setting in self.settings)

    @classmethod
    def from_failure(cls, failure: CommandFailure) -> MissingAnswer:
        return cls(
            server=failure.server, command=failure.command.title, reason=failure.reason, settings=failure.settings
        )


@dataclass(frozen=True, slots=True)
class SessionConnection:
    """A session's connection, and the server it's connected to."""

    server: str
    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class GapGroup:
    """The commands that a server didn't answer for the same reason."""

    server: str
    commands: tuple[str, ...]
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ServersReport:
    """What servers said: `heard` are those that answered, and `gaps` the missing answers.

    With `one_port`, some listed only the connections to the queried port, as four-letter words do. `at` is the time of
    the oldest answer (UTC ms), None without answers.
    """

    heard: tuple[str, ...] = ()
    gaps: tuple[MissingAnswer, ...] = ()
    one_port: bool = False
    at: int | None = None

    @property
    def errors(self) -> tuple[GapGroup, ...]:
        """The missing answers that weren't refused, grouped by server and reason."""
        commands_by_cause: dict[tuple[str, str], list[str]] = {}
        for gap in self.gaps:
            if gap.is_refused:
                continue
            commands = commands_by_cause.setdefault((gap.server, gap.reason), [])
            if gap.command and gap.command not in commands:
                commands.append(gap.command)
        return tuple(
            GapGroup(server, tuple(commands), reason) for (server, reason), commands in commands_by_cause.items()
        )

    @property
    def settings(self) -> tuple[str, ...]:
        """The ZooKeeper settings that would make the servers report the missing data."""
        return merge_settings(setting for gap in self.gaps for setting in gap.settings)


@dataclass(frozen=True, slots=True, kw_only=True)
class HolderReport(ServersReport):
    """The session that owns a znode. `session` is None if the znode isn't ephemeral.

    `seats` are the session's connections, latest first; usually there is only one. `others` are the first of its other
    ephemeral znodes below the cluster's path, sorted by path. `others_total` is the number of these and `outside` the
    number outside that path, both None if no server listed them.
    """

    path: str
    kind: str
    session: int | None = None
    seats: tuple[SessionConnection, ...] = ()
    others: tuple[str, ...] = ()
    others_total: int | None = None
    outside: int | None = None


@dataclass(frozen=True, slots=True)
class Watcher:
    """A session with a watch, the server that reported it, and its connection there (None if unknown)."""

    session: int
    server: str
    connection: ClientConnection | None


@dataclass(frozen=True, slots=True, kw_only=True)
class WatcherReport(ServersReport):
    """The sessions that watch a znode: the first few and their total number, both without those of zkdash."""

    path: str
    there: bool
    watchers: tuple[Watcher, ...]
    total: int
    watched_by_zkdash: bool


def build_holder_report(
    path: str,
    chroot: str,
    kind: str,
    session: int,
    connections: Sequence[CommandAnswer],
    dumps: Sequence[CommandAnswer],
    missing_answers: tuple[MissingAnswer, ...],
) -> HolderReport:
    """Return the owner of the ephemeral znode `path`, which is relative to the cluster's path `chroot`."""
    session_connections = []
    for answer in connections:
        for connection in answers.parse_connections(answer, session):
            session_connections.append(SessionConnection(answer.server, connection))
    session_connections.sort(key=lambda found: found.connection.since or 0, reverse=True)

    server_paths: set[str] = set()
    for answer in dumps:
        server_paths.update(answers.parse_session_ephemerals(answer, session))
    relative_paths = [to_relative_path(server_path, chroot) for server_path in server_paths]
    paths_in_chroot = {relative_path for relative_path in relative_paths if relative_path is not None}
    other_paths = paths_in_chroot - {path}

    return HolderReport(
        path=path,
        kind=kind,
        session=session,
        seats=tuple(session_connections),
        others=tuple(heapq.nsmallest(MAX_OTHER_EPHEMERALS, other_paths)),
        others_total=len(other_paths) if dumps else None,
        outside=len(server_paths) - len(paths_in_chroot) if dumps else None,
        heard=tuple(answer.server for answer in connections),
        one_port=any(answer.transport is Transport.WORD for answer in connections),
        gaps=missing_answers,
        at=_find_oldest_time([*connections, *dumps]),
    )


def build_watcher_report(
    path: str,
    server_path: str,
    exists: bool,
    watches: Sequence[CommandAnswer],
    connections: Sequence[CommandAnswer],
    missing_answers: tuple[MissingAnswer, ...],
    own_session: int,
) -> WatcherReport:
    """Return the sessions that watch the znode `path`, whose full path is `server_path`."""
    own_sessions = {own_session}
    connection_by_server_and_session = {}
    for answer in connections:
        for connection in answers.parse_connections(answer):
            connection_by_server_and_session[answer.server, connection.session] = connection
            if connection.is_own:
                own_sessions.add(connection.session)

    servers_and_sessions: set[tuple[str, int]] = set()
    for answer in watches:
        servers_and_sessions.update((answer.server, session) for session in answers.parse_watchers(answer, server_path))
    of_others = sorted((server, session) for server, session in servers_and_sessions if session not in own_sessions)

    watchers = [
        Watcher(session, server, connection_by_server_and_session.get((server, session)))
        for server, session in of_others[:MAX_WATCHERS]
    ]
    return WatcherReport(
        path=path,
        there=exists,
        watchers=tuple(watchers),
        total=len(of_others),
        watched_by_zkdash=len(of_others) < len(servers_and_sessions),
        heard=tuple(answer.server for answer in watches),
        gaps=missing_answers,
        at=_find_oldest_time(watches),
    )


def _find_oldest_time(replies: Sequence[CommandAnswer]) -> int | None:
    return min((answer.at for answer in replies), default=None)
