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

from zkdash.common.paths import to_relative_path
from zkdash.common.services import Service
from zkdash.common.tasks import TimedCache
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.stat import is_ephemeral, kind_of
from zkdash.zookeeper import paths
from zkdash.zookeeper.addresses import server_name
from zkdash.zookeeper.admin import (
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

KEEP_S = 5.0
"""How long answers are cached."""
MAX_OTHERS = 200
MAX_WATCHERS = 500


class Holders(Service):
    """Queries the servers, and caches their answers for KEEP_S."""

    def __init__(self, keep_s: float = KEEP_S) -> None:
        self._keep_s = keep_s
        self._kept = TimedCache[Any]()

    async def start(self) -> None:
        """Do nothing, because servers are only queried on request."""

    async def stop(self) -> None:
        """Cancel all requests."""
        await self._kept.stop()

    async def holding(self, cluster: ClusterReader, path: str) -> HolderReport:
        """Return the session that owns a znode. Raises NoNodeError, InvalidPath and ClusterUnavailable."""
        stat = await cluster.stat(path)
        if stat is None:
            raise NoNodeError
        kind = kind_of(stat)
        if not is_ephemeral(stat.ephemeralOwner):
            return HolderReport(path=path, kind=kind)

        session = stat.ephemeralOwner & UNSIGNED_64
        members = await self.members(cluster)
        connections, dump = await asyncio.gather(
            self.everywhere(cluster, members, Command.CONS), self.dump(cluster, members.targets)
        )
        gaps = find_missing_answers(members, [*connections, *dump])
        return await asyncio.to_thread(
            build_holder_report,
            path,
            cluster.config.path,
            kind,
            session,
            _select_answers(connections),
            _select_answers(dump),
            gaps,
        )

    async def watching(self, cluster: ClusterReader, path: str) -> WatcherReport:
        """Return the sessions that watch a path, even a missing one. Raises InvalidPath and ClusterUnavailable."""
        there = await cluster.stat(path) is not None
        members = await self.members(cluster)
        watches, cons = await asyncio.gather(
            self.everywhere(cluster, members, Command.WCHP), self.everywhere(cluster, members, Command.CONS)
        )
        gaps = find_missing_answers(members, [*watches, *cons])
        real = paths.server_path(cluster.config.path, path)
        return await asyncio.to_thread(
            build_watcher_report, path, real, there, _select_answers(watches), _select_answers(cons), gaps
        )

    async def members(self, cluster: ClusterReader) -> Members:
        """Return the servers to query."""
        return cast(Members, await self._kept.get(cluster.config, cluster.members, self._keep_s))

    async def everywhere(
        self, cluster: ClusterReader, members: Members, command: Command
    ) -> list[CommandAnswer | CommandFailure]:
        """Query all servers at once. If a server answers at any address, failures at its IPv6 addresses are ignored."""
        replies = await asyncio.gather(*(self._ask(cluster, target, command) for target in members.targets))
        asked = list(zip(members.targets, replies, strict=True))
        reached = {(target.host, target.port) for target, reply in asked if isinstance(reply, CommandAnswer)}
        return [
            reply
            for target, reply in asked
            if isinstance(reply, CommandAnswer) or not (_is_v6(target) and (target.host, target.port) in reached)
        ]

    async def dump(
        self, cluster: ClusterReader, targets: tuple[CommandTarget, ...]
    ) -> list[CommandAnswer | CommandFailure]:
        """List all ephemeral znodes. One server is enough: all return the same list, and the command is expensive.

        The server that zkdash is connected to is queried first, the others only if it doesn't answer.
        """
        connected = [target for target in targets if server_name(target.host, target.port) == cluster.status.server]
        own = (connected or list(targets))[:1]
        replies = [await self._ask(cluster, target, Command.DUMP) for target in own]
        if not any(isinstance(reply, CommandAnswer) for reply in replies):
            rest = [target for target in targets if target not in own]
            replies += await asyncio.gather(*(self._ask(cluster, target, Command.DUMP) for target in rest))
        return next(([reply] for reply in replies if isinstance(reply, CommandAnswer)), replies)

    async def _ask(
        self, cluster: ClusterReader, target: CommandTarget, command: Command
    ) -> CommandAnswer | CommandFailure:
        key = cluster.config, target, command
        answer: CommandAnswer | CommandFailure = await self._kept.get(key, lambda: ask(target, command), self._keep_s)
        return answer


def find_missing_answers(
    members: Members, replies: Iterable[CommandAnswer | CommandFailure]
) -> tuple[MissingAnswer, ...]:
    """Return the missing answers, each with the reason."""
    unknown = [MissingAnswer(name, "", reason) for name, reason in members.unknown]
    refused = [MissingAnswer.from_failure(reply) for reply in replies if isinstance(reply, CommandFailure)]
    return (*unknown, *refused)


def _select_answers(replies: Iterable[CommandAnswer | CommandFailure]) -> list[CommandAnswer]:
    return [reply for reply in replies if isinstance(reply, CommandAnswer)]


def _is_v6(target: CommandTarget) -> bool:
    return ":" in target.ip and ":" not in target.host


@dataclass(frozen=True, slots=True)
class MissingAnswer:
    """A command that a server didn't answer ("" for all), the reason, and the settings that would enable it."""

    server: str
    command: str
    reason: str
    settings: tuple[str, ...] = ()

    @classmethod
    def from_failure(cls, refusal: CommandFailure) -> MissingAnswer:
        return cls(refusal.server, refusal.command.title, refusal.reason, refusal.settings)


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
    def missing(self) -> tuple[GapGroup, ...]:
        """The missing answers, grouped by server and reason."""
        commands_of: dict[tuple[str, str], list[str]] = {}
        for gap in self.gaps:
            commands_of.setdefault((gap.server, gap.reason), []).append(gap.command)
        return tuple(
            GapGroup(server, tuple(dict.fromkeys(filter(None, commands))), reason)
            for (server, reason), commands in commands_of.items()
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
    """The sessions that watch a znode: the first few and their total number."""

    path: str
    there: bool
    watchers: tuple[Watcher, ...]
    total: int


def build_holder_report(
    path: str,
    base: str,
    kind: str,
    session: int,
    connections: Sequence[CommandAnswer],
    dumps: Sequence[CommandAnswer],
    gaps: tuple[MissingAnswer, ...],
) -> HolderReport:
    """Return the owner of the ephemeral znode `path`, which is relative to the cluster's path `base`."""
    seats = [
        SessionConnection(answer.server, connection)
        for answer in connections
        for connection in answers.parse_connections(answer, session)
    ]
    seats.sort(key=lambda seat: seat.connection.since or 0, reverse=True)

    owned = {name for answer in dumps for name in answers.parse_session_ephemerals(answer, session)}
    inside = {name for name in (to_relative_path(name, base) for name in owned) if name is not None}
    others = inside - {path}
    return HolderReport(
        path=path,
        kind=kind,
        session=session,
        seats=tuple(seats),
        others=tuple(heapq.nsmallest(MAX_OTHERS, others)),
        others_total=len(others) if dumps else None,
        outside=len(owned) - len(inside) if dumps else None,
        heard=tuple(answer.server for answer in connections),
        one_port=any(answer.way is Transport.WORD for answer in connections),
        gaps=gaps,
        at=_find_oldest_time([*connections, *dumps]),
    )


def build_watcher_report(
    path: str,
    real: str,
    there: bool,
    watches: Sequence[CommandAnswer],
    connections: Sequence[CommandAnswer],
    gaps: tuple[MissingAnswer, ...],
) -> WatcherReport:
    """Return the sessions that watch the znode `path`, whose full path on the server is `real`."""
    clients = {
        (answer.server, connection.session): connection
        for answer in connections
        for connection in answers.parse_connections(answer)
    }
    watching = sorted(
        {(answer.server, session) for answer in watches for session in answers.parse_watchers(answer, real)}
    )
    return WatcherReport(
        path=path,
        there=there,
        watchers=tuple(
            Watcher(session, server, clients.get((server, session))) for server, session in watching[:MAX_WATCHERS]
        ),
        total=len(watching),
        heard=tuple(answer.server for answer in watches),
        gaps=gaps,
        at=_find_oldest_time(watches),
    )


def _find_oldest_time(replies: Sequence[CommandAnswer]) -> int | None:
    return min((answer.at for answer in replies), default=None)
