"""Derive the state of each server over time from its samples. Pure."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from zkdash.ensemble.activity import Activity, advance_activity, has_counted_on, has_kept_serving
from zkdash.ensemble.samples import ServerRole, can_show_restarts, has_restarted
from zkdash.zookeeper import EXPECTS_NO_TLS, EXPECTS_TLS, TLS_FAILURE_PREFIX
from zkdash.zookeeper.admin import FailureReason

if TYPE_CHECKING:
    from zkdash.ensemble.samples import Sample

_MAX_BACKDATING_MS = 1_500
"""A recovery is dated halfway between two probes. If probes are rare, that would only be a guess."""
_MAX_SHUTDOWN_MS = 10_000
_SLOW_ROUND_MS = range(2_500, 5_500)
"""Frozen servers delay the next round. Then the silence of another one is dated halfway between two probes, too."""


class ServerState(enum.StrEnum):
    """A server's state as seen from outside."""

    LEADER = "leader"
    FOLLOWER = "follower"
    OBSERVER = "observer"
    STANDALONE = "standalone"
    LOAD_BALANCER = "load-balancer"
    """Several servers answer at its address in turn, and are serving."""
    READ_ONLY = "read-only"
    NOT_SERVING = "not serving"
    """It answers that it isn't serving: it's looking for a leader, or starting."""
    DOWN = "down"
    """Its host refuses the connection: nothing is listening."""
    SILENT = "silent"
    """It used to answer, but no longer does: it's frozen or cut off."""
    NOT_REACHABLE = "not reachable"
    """It has never answered zkdash, but may be serving other clients."""
    CLOSING = "closes connections"
    """It closes connections without an answer: it's down behind a relay, or has too many connections."""
    ODD = "odd"
    """It answers, but without usable information."""
    NOT_PROBED = "not probed"
    """It no longer belongs to the cluster, or probing is off, so its state is unknown."""

    @property
    def serves(self) -> bool:
        """Whether its clients can read and write."""
        roles = (ServerState.LEADER, ServerState.FOLLOWER, ServerState.OBSERVER, ServerState.STANDALONE)
        return self in (*roles, ServerState.LOAD_BALANCER)

    @property
    def fails(self) -> bool:
        """Whether its clients are known to have a problem."""
        is_unknown = self in (ServerState.NOT_REACHABLE, ServerState.NOT_PROBED)
        return not self.serves and not is_unknown


STATES_WITHOUT_RESPONSE = (ServerState.SILENT, ServerState.NOT_REACHABLE)
"""They also stand for a TLS failure."""
_SEEMS_STOPPED = (ServerState.DOWN, ServerState.CLOSING, ServerState.NOT_REACHABLE)
"""A tunnel, a proxy or a firewall can cause these, too."""


class QuorumFinding(enum.StrEnum):
    """What the votes found to be wrong with an ensemble or a standalone server."""

    NONE = "none"
    TOO_FEW_UP = "too-few-up"
    NO_LEADER = "no-leader"
    """No server is serving, although enough are up."""
    TOO_FEW_RESPONDING = "too-few-responding"
    """No server is known to be serving, but those that zkdash can't reach might have a quorum among themselves."""
    NOT_RECORDED = ""


@dataclass(frozen=True, slots=True)
class ServerStatus:
    """The last known state of a server. `epoch` is the upper half of its zxid, None if unknown.

    `restart_baseline` is the last sample that later ones can be compared with to detect a restart.
    """

    state: ServerState
    restart_baseline: Sample | None = None
    epoch: int | None = None
    version: str = ""
    probed_at: int | None = None
    """The time (UTC ms) of the last cheap probe."""
    activity: Activity | None = None
    seemed_stopped_at: int | None = None
    """When it first seemed to have stopped (UTC ms), until its uptime has shown whether it had."""
    is_tls_failure: bool = False


@dataclass(frozen=True, slots=True)
class ServerStateChange:
    """A change of a server's state at a time (UTC ms). `was` is None for the first observation.

    `restarted` is whether its process has restarted; `why` is the reason given by the server or the network.
    """

    cluster: str
    server: str
    at: int
    was: ServerState | None
    now: ServerState
    restarted: bool = False
    epoch: int | None = None
    version: str = ""
    why: str = ""
    since: int | None = None
    """When the state probably began. `at` is later: a server only counts as silent after two probes."""
    quorum: QuorumFinding = QuorumFinding.NOT_RECORDED
    kept_serving: bool = False
    """Whether it turned out to have served other clients while zkdash couldn't reach it."""
    kept_running: bool = False
    """Whether it turned out never to have stopped while connections were refused or closed. It may have been frozen."""

    @property
    def began_at(self) -> int:
        return self.at if self.since is None else self.since

    @property
    def is_tls_failure(self) -> bool:
        return self.why.startswith((TLS_FAILURE_PREFIX, EXPECTS_TLS, EXPECTS_NO_TLS))


class EarlierFailure(NamedTuple):
    """The servers that were failing when zkdash last looked, and since when (UTC ms) it had been these."""

    servers: frozenset[str]
    since: int


def find_last_failure(changes: Iterable[ServerStateChange]) -> EarlierFailure:
    """Return what the changes, which are sorted by time, end in."""
    failure = EarlierFailure(frozenset(), 0)
    for change in changes:
        if change.now.fails != (change.server in failure.servers):
            failure = EarlierFailure(failure.servers ^ {change.server}, change.began_at)
    return failure


def merge_stops(changes: Iterable[ServerStateChange]) -> list[ServerStateChange]:
    """Return one change for a server that closed connections and then refused them, as it does while it shuts down."""
    merged: list[ServerStateChange] = []
    closing_index_by_server: dict[str, int] = {}
    for change in changes:
        index = closing_index_by_server.pop(change.server, None)
        if index is not None and change.now is ServerState.DOWN and change.at - merged[index].at <= _MAX_SHUTDOWN_MS:
            merged[index] = replace(merged[index], now=change.now, why=change.why)
            continue
        if change.now is ServerState.CLOSING:
            closing_index_by_server[change.server] = len(merged)
        merged.append(change)
    return merged


def to_server_status(sample: Sample) -> ServerStatus:
    """Convert a sample to a server status."""
    probed_at = None if sample.full else sample.at - sample.waited_ms
    if not sample.ok:
        state = to_server_state(sample)
        return ServerStatus(
            state,
            probed_at=probed_at,
            seemed_stopped_at=sample.at if state in _SEEMS_STOPPED else None,
            is_tls_failure=sample.is_tls_failure,
        )
    restart_baseline = sample if can_show_restarts(sample) and not sample.is_quiet else None
    return ServerStatus(to_server_state(sample), restart_baseline, sample.epoch, sample.version, probed_at)


def advance_server_status(
    previous: ServerStatus | None, sample: Sample
) -> tuple[ServerStatus, ServerStateChange | None]:
    """Update a server's status with a new sample. Return the new status, and the state change, if any."""
    current = to_server_status(sample)
    is_restart = kept_running = False
    if previous is not None:
        is_restart = current.restart_baseline is not None and has_restarted(previous.restart_baseline, sample)
        current = _fill_in_missing_values(current, previous, sample)
        kept_running = _has_kept_running(previous, sample)
        if kept_running or sample.uptime_ms is not None:
            current = replace(current, seemed_stopped_at=None)
        if not is_restart and not kept_running and not _has_changed(previous, current):
            return current, None  # there is no change to record

    change = ServerStateChange(
        cluster=sample.cluster,
        server=sample.server,
        at=sample.at,
        was=None if previous is None else previous.state,
        now=current.state,
        restarted=is_restart,
        epoch=current.epoch,
        version=current.version,
        why="" if sample.ok or sample.refusal is None else sample.refusal.reason,
        since=None if previous is None else _estimate_start(previous, sample),
        kept_serving=previous is not None and _was_only_out_of_reach(previous, sample),
        kept_running=kept_running,
    )
    return current, change


def _estimate_start(previous: ServerStatus, sample: Sample) -> int | None:
    if previous.probed_at is None or sample.full:
        return None
    if sample.ok:
        answered_at = sample.at - sample.waited_ms
        return min(max((previous.probed_at + answered_at) // 2, answered_at - _MAX_BACKDATING_MS), answered_at)

    asked_at = min(max(sample.at - round(sample.took_ms), previous.probed_at), sample.at)
    was_asked_late = to_server_state(sample) is ServerState.SILENT and asked_at - previous.probed_at in _SLOW_ROUND_MS
    return (previous.probed_at + asked_at) // 2 if was_asked_late else asked_at


def _has_kept_running(previous: ServerStatus, sample: Sample) -> bool:
    """An unbroken uptime proves it, and so does a counter. Each election resets both, and changes the epoch."""
    if previous.seemed_stopped_at is None or not sample.ok or sample.role is ServerRole.LOAD_BALANCER:
        return False
    if sample.uptime_ms is not None:
        return sample.uptime_ms > sample.at - previous.seemed_stopped_at
    if previous.state not in _SEEMS_STOPPED or previous.activity is None:
        return False
    return has_counted_on(previous.activity, sample) or has_kept_serving(previous.activity, sample)


def _was_only_out_of_reach(previous: ServerStatus, sample: Sample) -> bool:
    was_absent = previous.state in (ServerState.SILENT, ServerState.DOWN, ServerState.CLOSING)
    return was_absent and sample.ok and previous.activity is not None and has_kept_serving(previous.activity, sample)


def _fill_in_missing_values(current: ServerStatus, previous: ServerStatus, sample: Sample) -> ServerStatus:
    activity = previous.activity
    if sample.ok and not sample.full:  # a full sample repeats the zxid of the cheap one
        activity = advance_activity(activity if previous.state is current.state else None, sample)
    return ServerStatus(
        state=current.state,
        restart_baseline=current.restart_baseline or previous.restart_baseline,
        epoch=previous.epoch if current.epoch is None else current.epoch,
        version=current.version or previous.version,
        probed_at=current.probed_at or previous.probed_at,
        activity=activity,
        seemed_stopped_at=previous.seemed_stopped_at or current.seemed_stopped_at,
        is_tls_failure=current.is_tls_failure,
    )


def _has_changed(previous: ServerStatus, current: ServerStatus) -> bool:
    # A value that becomes known for the first time isn't a change.
    has_new_epoch = previous.epoch is not None and previous.epoch != current.epoch
    has_new_version = previous.version != "" and previous.version != current.version
    has_new_state = previous.state is not current.state or previous.is_tls_failure != current.is_tls_failure
    return has_new_state or has_new_epoch or has_new_version


def find_resumed_leaders(changes: Iterable[ServerStateChange]) -> dict[ServerStateChange, bool]:
    """Return the changes in which a server answers as the leader again, in an epoch in which it has led before.

    So it wasn't elected then. The value is whether it still leads, as far as known: a frozen leader may notice only
    after a moment that another server has been elected. Without epochs, only the last leader can resume, after it was
    out of sight. `changes` are sorted by time.
    """
    last_epoch_by_leader: dict[str, int] = {}
    still_leads_by_change = {}
    leader = ""
    for change in changes:
        if change.now is not ServerState.LEADER:
            continue
        previous_leader, leader = leader, change.server
        if change.epoch is None:
            was_out_of_sight = change.was in (None, ServerState.SILENT, ServerState.NOT_REACHABLE)
            if leader == previous_leader and not change.restarted and (was_out_of_sight or change.kept_running):
                still_leads_by_change[change] = True
            continue

        # Each election starts a new epoch. So in the same epoch, the server was only frozen or cut off for a while.
        has_led_in_this_epoch = last_epoch_by_leader.get(change.server) == change.epoch
        if change.was is not ServerState.LEADER and has_led_in_this_epoch:
            newest_epoch = max(last_epoch_by_leader.values())
            still_leads_by_change[change] = change.epoch == newest_epoch
        last_epoch_by_leader[change.server] = change.epoch
    return still_leads_by_change


def find_states_at(changes: Iterable[ServerStateChange], at: int) -> dict[str, ServerState]:
    """Return the state at a time (UTC ms) of each server that was probed then. `changes` are sorted by time."""
    state_by_server: dict[str, ServerState] = {}
    for change in changes:
        if change.at > at:
            break
        if change.now is ServerState.NOT_PROBED:
            state_by_server.pop(change.server, None)
        else:
            state_by_server[change.server] = change.now
    return state_by_server


def find_states_during(
    changes: Sequence[ServerStateChange], since: int, until: int
) -> Mapping[str, frozenset[ServerState]]:
    """Return all states that each probed server had in [since, until] (UTC ms)."""
    states_by_server: dict[str, set[ServerState]] = {
        server: {state} for server, state in find_states_at(changes, since).items()
    }
    for change in changes:
        if since < change.at <= until and change.now is not ServerState.NOT_PROBED:
            states_by_server.setdefault(change.server, set()).add(change.now)
    return {server: frozenset(states) for server, states in states_by_server.items()}


def find_tls_errors(changes: Iterable[ServerStateChange], since: int, until: int) -> dict[str, str]:
    """Return the error of each server whose last missing or odd response in [since, until] (UTC ms) was due to TLS."""
    last_by_server: dict[str, ServerStateChange] = {}
    for change in changes:
        if change.at > until:
            break
        if change.at <= since or change.now in (*STATES_WITHOUT_RESPONSE, ServerState.ODD):
            last_by_server[change.server] = change
    return {server: change.why for server, change in last_by_server.items() if change.is_tls_failure}


def to_server_state(sample: Sample) -> ServerState:
    """Derive the server's state from a sample."""
    if sample.ok:
        return _STATE_BY_ROLE.get(sample.role, ServerState.ODD)
    if sample.role is ServerRole.LOOKING:
        return ServerState.NOT_SERVING
    if sample.refusal is None:
        return ServerState.SILENT
    match sample.refusal.kind:
        case FailureReason.NEVER_REACHED:
            return ServerState.NOT_REACHABLE
        case FailureReason.NOT_SERVING:
            return ServerState.NOT_SERVING
        case FailureReason.UNREACHABLE if sample.refusal.is_port_closed:
            return ServerState.DOWN
        case FailureReason.HUNG_UP:
            return ServerState.CLOSING
        case FailureReason.UNREACHABLE | FailureReason.SILENT:
            return ServerState.SILENT
    return ServerState.ODD


_STATE_BY_ROLE = {role: ServerState[role.name] for role in ServerRole if role.name in ServerState.__members__}
_STATE_BY_ROLE[ServerRole.LOOKING] = ServerState.NOT_SERVING


@dataclass(frozen=True, slots=True)
class StatePeriod:
    """A period (UTC ms) in which a server had one state."""

    state: ServerState
    start: int
    end: int


def build_state_periods(
    changes: Iterable[ServerStateChange], watched_periods: Sequence[tuple[int, int]], since: int, until: int
) -> dict[str, tuple[StatePeriod, ...]]:
    """Return the periods in [since, until] by server.

    `changes` are sorted by time, and include each server's last one before the range. `watched_periods` are the periods
    (start, end) when zkdash was watching, sorted by time. A state lasts until the next change or the end of such a
    period. A TLS failure is ODD, because the server did respond.
    """
    changes_by_server: dict[str, list[ServerStateChange]] = {}
    for change in changes:
        changes_by_server.setdefault(change.server, []).append(change)

    periods_by_server: dict[str, tuple[StatePeriod, ...]] = {}
    for server, server_changes in changes_by_server.items():
        server_periods: list[StatePeriod] = []
        next_change_times = [change.at for change in server_changes[1:]] + [until]
        for change, next_change_at in zip(server_changes, next_change_times, strict=True):
            start = max(change.at, since)
            end = _limit_end_to_watched_period(watched_periods, start, min(next_change_at, until))
            if end > start and change.now is not ServerState.NOT_PROBED:
                state = ServerState.ODD if change.is_tls_failure else change.now
                server_periods.append(StatePeriod(state, start, end))
        periods_by_server[server] = tuple(server_periods)
    return periods_by_server


def find_elections(periods: Mapping[str, Sequence[StatePeriod]]) -> list[tuple[int, str]]:
    """Return (time, server) of each election that the states prove, sorted by time."""
    leadership_starts = sorted(
        (period.start, server)
        for server, server_periods in periods.items()
        for period in server_periods
        if period.state is ServerState.LEADER
    )
    # The first leader may have led before, so it isn't a change.
    elections = {
        (at, server) for (_, previous_leader), (at, server) in pairwise(leadership_starts) if server != previous_leader
    }
    # The same server may win again. One that only seemed to be down may have led all the time.
    for server, server_periods in periods.items():
        for before, after in pairwise(server_periods):
            if (before.state, after.state) == (
                ServerState.NOT_SERVING,
                ServerState.LEADER,
            ) and before.end == after.start:
                elections.add((after.start, server))
    return sorted(elections)


def list_newest_periods(periods: Mapping[str, Sequence[StatePeriod]], limit: int) -> list[tuple[str, StatePeriod]]:
    """Return up to `limit` (server, period) of all servers, newest first. Adjacent equal periods are merged."""

    def get_start_and_server(entry: tuple[str, StatePeriod]) -> tuple[int, str]:
        server, period = entry
        return period.start, server

    entries: list[tuple[str, StatePeriod]] = []
    for server, server_periods in periods.items():
        entries += [(server, period) for period in _merge_adjacent_periods(server_periods)]
    return sorted(entries, key=get_start_and_server, reverse=True)[:limit]


def _merge_adjacent_periods(periods: Iterable[StatePeriod]) -> list[StatePeriod]:
    merged: list[StatePeriod] = []
    for period in periods:
        if merged and merged[-1].state is period.state and merged[-1].end == period.start:
            merged[-1] = replace(merged[-1], end=period.end)
        else:
            merged.append(period)
    return merged


def _limit_end_to_watched_period(watched_periods: Sequence[tuple[int, int]], start: int, end: int) -> int:
    """Return the time until which a state observed at `start` is known, at most `end`."""
    for watched_from, watched_until in watched_periods:
        if watched_from <= start < watched_until:
            return min(end, watched_until)
    return start  # zkdash wasn't watching, so the period is empty
