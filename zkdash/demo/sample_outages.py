"""Made-up outages, as the rows that zkdash's session and its probes would have left. Pure. Times are UTC ms."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from zkdash.ensemble.server_states import QuorumFinding, ServerState

_SESSION_TIMEOUT_MS = 6_000


class SampleOutage(NamedTuple):
    """A time in which zkdash's session wasn't connected."""

    start: int
    end: int

    @property
    def loses_session(self) -> bool:
        return self.end - self.start > _SESSION_TIMEOUT_MS


class _Change(NamedTuple):
    at: int
    server: str
    state: ServerState
    finding: QuorumFinding = QuorumFinding.NONE


def invent_outages(cluster: str, count: int, begin: int, end: int) -> list[SampleOutage]:
    """Return long and short outages. Each has its own share of the time, so that none overlap."""
    generator = random.Random(cluster)
    outages = []
    for number in range(count):
        start = begin + int((number + generator.uniform(0.1, 0.7)) * (end - begin) / count)
        is_long = number in (0, count - 1) or generator.random() < 0.5
        duration_ms = generator.randrange(90_000, 420_000) if is_long else generator.randrange(2_000, 4_000)
        outages.append(SampleOutage(start, start + duration_ms))
    return outages


def invent_transitions(cluster: str, outages: Sequence[SampleOutage], begin: int) -> Iterator[dict[str, Any]]:
    """Yield the events of a cluster that is watched from `begin` on."""
    steps = [(begin, "LOST", "starting"), (begin + 300, "CONNECTED", "connected")]
    for outage in outages:
        steps.append((outage.start, "SUSPENDED", "connection-lost"))
        if outage.loses_session:
            steps.append((outage.start + _SESSION_TIMEOUT_MS, "LOST", "session-timeout"))
        steps.append((outage.end, "CONNECTED", "connected" if outage.loses_session else "reconnected"))

    common_columns = {"kind": "state", "cluster": cluster, "session_id": None, "server": None, "about": None}
    common_columns |= {"reason": "", "rule": "", "subject": ""}

    previous_state = None
    previous_at = begin
    for at, state, cause in steps:
        lasted_ms = None if previous_state is None else at - previous_at
        transition = {"at": at, "cause": cause, "from_state": previous_state, "to_state": state, "lasted_ms": lasted_ms}
        yield common_columns | transition
        previous_state = state
        previous_at = at


def invent_server_changes(
    cluster: str, outages: Sequence[SampleOutage], roles: Mapping[str, str], begin: int
) -> Iterator[dict[str, Any]]:
    """Yield the states of a cluster's servers that explain its outages, and end in their present `roles`."""
    if len(roles) == 3 and ServerState.LEADER in roles.values():
        changes = _fail_ensemble(outages, sorted(roles, key=lambda server: roles[server] != ServerState.LEADER), begin)
    else:
        changes = _restart_servers(outages, roles, begin)

    state_by_server: dict[str, ServerState] = {}
    for change in changes:
        was = state_by_server.get(change.server)
        state_by_server[change.server] = change.state
        yield {
            "cluster": cluster,
            "server": change.server,
            "at": change.at,
            "was": None if was is None else was.value,
            "now": change.state.value,
            "restarted": was is ServerState.DOWN,
            "epoch": None,
            "version": "",
            "why": "connection refused" if change.state is ServerState.DOWN else "",
            "quorum": change.finding.value,
        }


def _restart_servers(outages: Sequence[SampleOutage], roles: Mapping[str, str], begin: int) -> Iterator[_Change]:
    for server, role in roles.items():
        yield _Change(begin, server, ServerState(role))
        for outage in outages:
            yield _Change(outage.start + 200, server, ServerState.DOWN, QuorumFinding.TOO_FEW_UP)
            yield _Change(outage.end - 200, server, ServerState(role))


def _fail_ensemble(outages: Sequence[SampleOutage], leader_first: Sequence[str], begin: int) -> Iterator[_Change]:
    """In each outage, the leader fails, and the next server takes over. In a long one, a follower has failed before."""
    leader, successor, follower = (leader_first[(index - len(outages)) % 3] for index in range(3))
    yield _Change(begin, leader, ServerState.LEADER)
    yield _Change(begin, successor, ServerState.FOLLOWER)
    yield _Change(begin, follower, ServerState.FOLLOWER)

    for outage in outages:
        finding = QuorumFinding.TOO_FEW_UP if outage.loses_session else QuorumFinding.NO_LEADER
        if outage.loses_session:
            yield _Change(outage.start - 50_000, follower, ServerState.DOWN)
        yield _Change(outage.start + 100, leader, ServerState.DOWN, finding)
        yield _Change(outage.start + 200, successor, ServerState.NOT_SERVING, finding)
        yield _Change(outage.end - 300, successor, ServerState.LEADER)
        if outage.loses_session:
            yield _Change(outage.end - 200, follower, ServerState.FOLLOWER)
        yield _Change(outage.end + 40_000, leader, ServerState.FOLLOWER)
        leader, successor, follower = successor, follower, leader
