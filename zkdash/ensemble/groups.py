"""Sort the servers of an ensemble into groups, such as followers or down: the first step of a verdict. Pure."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from zkdash.ensemble.samples import Sample, Server
from zkdash.ensemble.server_states import ServerState, to_server_state

Names = tuple[str, ...]


class Group(enum.StrEnum):
    """The fields of `AllGroups`. `Verdict` says what they mean."""

    LEADERS = enum.auto()
    FOLLOWERS = enum.auto()
    OBSERVERS = enum.auto()
    STANDALONE = enum.auto()
    BALANCED = enum.auto()
    READ_ONLY = enum.auto()
    LOOKING = enum.auto()
    DOWN = enum.auto()
    SILENT = enum.auto()
    CLOSING = enum.auto()
    FOREIGN = enum.auto()
    UNREACHABLE = enum.auto()
    UNKNOWN = enum.auto()


GROUP_BY_STATE = {
    ServerState.LEADER: Group.LEADERS,
    ServerState.FOLLOWER: Group.FOLLOWERS,
    ServerState.OBSERVER: Group.OBSERVERS,
    ServerState.STANDALONE: Group.STANDALONE,
    ServerState.LOAD_BALANCER: Group.BALANCED,
    ServerState.READ_ONLY: Group.READ_ONLY,
    ServerState.NOT_SERVING: Group.LOOKING,
    ServerState.DOWN: Group.DOWN,
    ServerState.SILENT: Group.SILENT,
    ServerState.CLOSING: Group.CLOSING,
    ServerState.NOT_REACHABLE: Group.UNREACHABLE,
    ServerState.ODD: Group.UNKNOWN,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerGroups:
    """The names of servers by group. Each server is in one group at most."""

    followers: Names = ()
    observers: Names = ()
    standalone: Names = ()
    balanced: Names = ()
    looking: Names = ()
    down: Names = ()
    silent: Names = ()
    closing: Names = ()
    foreign: Names = ()
    unreachable: Names = ()
    unknown: Names = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class AllGroups(ServerGroups):
    """All servers by group. `leaders` claim to lead, and `read_only` ones have lost their quorum."""

    leaders: Names
    read_only: Names

    @property
    def has_followers(self) -> bool:
        """Whether any server follows a leader."""
        # Servers that serve behind a load balancer count as followers, because their roles can't be told apart.
        return bool(self.followers or self.observers or self.balanced)

    @property
    def is_standalone(self) -> bool:
        """Whether a standalone server is serving, and no member of an ensemble."""
        return bool(self.standalone) and not self.leaders and not self.has_followers


def group_servers(
    servers: Sequence[Server],
    samples: Mapping[str, Sample],
    *,
    session_server: str | None,
    corrected_group_by_server: Mapping[str, Group],
) -> AllGroups:
    """Put each server into the group that its latest sample suggests.

    `session_server` is the server that zkdash's own session reads from. `corrected_group_by_server` has the
    servers for which there is better evidence than their samples.
    """
    names_by_group: dict[Group, list[str]] = {group: [] for group in Group}
    for server in servers:
        group = corrected_group_by_server.get(server.name)
        if group is None:
            group = _choose_group(server, samples.get(server.name), serves_own_session=server.name == session_server)
        names_by_group[group].append(server.name)

    return AllGroups(**{group.value: tuple(names) for group, names in names_by_group.items()})


def _choose_group(server: Server, sample: Sample | None, *, serves_own_session: bool) -> Group:
    if server.other_ensemble:
        return Group.FOREIGN
    if sample is None:
        return Group.UNKNOWN

    state = to_server_state(sample)
    has_reported_status = sample.ok or state is ServerState.NOT_SERVING
    if not has_reported_status:
        if serves_own_session:
            return Group.UNKNOWN  # it can't be down, because zkdash's session has just read from it
        if server.guessed:
            return Group.UNREACHABLE  # its port is only a guess, so it may listen on another one
    return GROUP_BY_STATE[state]
