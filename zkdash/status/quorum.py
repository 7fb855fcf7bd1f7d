"""What the votes found during an outage, and which servers had failed by then. Pure. Times are UTC ms."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby

from zkdash.common.events import State
from zkdash.common.words import listed
from zkdash.ensemble.failures import ProvenOutage
from zkdash.ensemble.server_states import QuorumFinding, ServerState, ServerStateChange, find_states_at, merge_stops
from zkdash.ensemble.votes import Tally, compute_majority
from zkdash.status.evidence import FAILURE_DETECTION_MS, MEMBER_STATES, Evidence, ServerDuringOutage

ABSENT_STATES = {ServerState.DOWN, ServerState.SILENT, ServerState.CLOSING}
"""The states of a server that takes no part in the ensemble."""
SAME_MOMENT_MS = 2_500
"""Probes can't tell the order of what happens within this time."""
_REPORTED_FAILURES = {ServerState.DOWN, ServerState.NOT_SERVING, ServerState.READ_ONLY}
"""The failures that zkdash only knows from a response."""
_PROVEN_FINDINGS = (QuorumFinding.TOO_FEW_UP, QuorumFinding.NO_LEADER)
_VERB_BY_STATE = {
    ServerState.DOWN: "stopped",
    ServerState.SILENT: "stopped responding",
    ServerState.CLOSING: "began closing connections",
}
_WORD_BY_STATE = {
    ServerState.DOWN: "down",
    ServerState.SILENT: "unresponsive",
    ServerState.CLOSING: "closing connections",
}


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The states of the servers from a time on, and what the votes found then."""

    at: int
    states: Mapping[str, ServerState]
    finding: QuorumFinding
    absent_voters: frozenset[str]

    @property
    def has_too_few(self) -> bool:
        return self.finding in (QuorumFinding.TOO_FEW_UP, QuorumFinding.TOO_FEW_RESPONDING)

    @property
    def is_interrupted(self) -> bool:
        return self.has_too_few or self.finding is QuorumFinding.NO_LEADER


def take_snapshots(evidence: Evidence, servers: Sequence[ServerDuringOutage]) -> list[Snapshot]:
    """Return a snapshot for the start of the outage, and one after each change."""
    since, until = evidence.probes_since, evidence.probes_until
    names = {server.server for server in servers}
    voters = {server.server for server in servers if server.is_voter}
    changes = [change for change in evidence.changes if change.server in names and change.at <= until]

    snapshots = []
    for at in (since, *dict.fromkeys(change.at for change in changes if change.at > since)):
        states = find_states_at(changes, at)
        absent = frozenset(name for name in voters if states.get(name) in ABSENT_STATES)
        finding = next((change.quorum for change in reversed(changes) if change.at <= at), QuorumFinding.NONE)
        if is_service_proven(states):
            finding = QuorumFinding.NONE  # the votes are only recorded with a change, so they may be out of date
        elif finding is QuorumFinding.NOT_RECORDED:
            finding = _count_by_majority(states, voters, absent)
        snapshots.append(Snapshot(at, states, finding, absent))
    return snapshots


def is_service_proven(states: Mapping[str, ServerState]) -> bool:
    """Return whether a server is serving. A leader's claim proves nothing, but a follower's leader has a quorum."""
    return any(state.serves and state is not ServerState.LEADER for state in states.values())


def tally_outage(servers: Sequence[ServerDuringOutage]) -> Tally:
    """Count the voters of a whole outage. One has failed if no problem of zkdash's network explains what it did."""
    voters = [server for server in servers if server.is_voter]
    absent = sum(not ABSENT_STATES.isdisjoint(voter.during) for voter in voters)
    failed = sum(voter.restarted or not _REPORTED_FAILURES.isdisjoint(voter.during) for voter in voters)
    return _build_tally(len(voters), absent=absent, failed=failed)


def _build_tally(total: int, *, absent: int, failed: int) -> Tally:
    """The size of the quorum isn't recorded, so a majority stands in for it."""
    return Tally(total=total, needed=compute_majority(total), up=total - absent, absent=absent, failed=failed)


def _count_by_majority(
    states: Mapping[str, ServerState], voters: Collection[str], absent: Collection[str]
) -> QuorumFinding:
    """Stand in for the votes, which versions up to 1.3 didn't record."""
    failing = {name for name in voters if name in states and states[name].fails}
    unclear = {name for name in failing if states[name] in (ServerState.SILENT, ServerState.CLOSING)}
    if ServerState.LEADER in states.values():
        failing -= unclear  # they may still follow: a leader without followers soon stops leading

    tally = _build_tally(len(voters), absent=len(absent), failed=len(failing - unclear))
    if not tally.rules_out_quorum(len(failing)):
        return QuorumFinding.NONE
    if tally.are_enough_up:
        return QuorumFinding.NO_LEADER
    return QuorumFinding.TOO_FEW_UP if tally.is_failure_proven else QuorumFinding.TOO_FEW_RESPONDING


def find_loss_of_quorum(snapshots: Sequence[Snapshot]) -> Snapshot | None:
    """Return the first snapshot with too few voters, unless the others turned out to be enough without them."""
    for index, snapshot in enumerate(snapshots):
        were_others_enough = any(
            is_service_proven(later.states) and later.absent_voters >= snapshot.absent_voters
            for later in snapshots[index:]
        )
        if snapshot.has_too_few and snapshot.absent_voters and not were_others_enough:
            return snapshot
    return None


def find_worst_snapshot(snapshots: Sequence[Snapshot]) -> Snapshot | None:
    """Return the first of the snapshots with too few voters in which the most were absent."""
    with_too_few = (snapshot for snapshot in snapshots if snapshot.has_too_few)
    return max(with_too_few, key=lambda snapshot: len(snapshot.absent_voters), default=None)


def name_outage(evidence: Evidence, snapshots: Sequence[Snapshot]) -> ProvenOutage | None:
    """Return what the status and the notifications called an outage; None if the votes didn't prove one."""
    lost_at = next((event.at for event in evidence.transitions if event.to_state is State.LOST), None)
    ends = [*(snapshot.at for snapshot in snapshots[1:]), evidence.until + 1]
    proven_ms = 0
    for snapshot, end in zip(snapshots, ends, strict=True):
        if snapshot.finding not in _PROVEN_FINDINGS:
            continue
        # The election at the end of an outage doesn't rename it.
        proven_ms += end - snapshot.at
        if proven_ms >= FAILURE_DETECTION_MS or (lost_at is not None and snapshot.at <= lost_at < end):
            if len(snapshot.states) > 1 or any(change.now in MEMBER_STATES for change in evidence.changes):
                return ProvenOutage.NO_QUORUM
            return ProvenOutage.DOWN if ServerState.DOWN in snapshot.states.values() else ProvenOutage.NOT_SERVING
    return None


def list_failures(changes: Sequence[ServerStateChange], servers: Collection[str], at: int) -> list[ServerStateChange]:
    """Return the changes with which those of the servers that are absent at a time became so, in order."""
    failure_by_server: dict[str, ServerStateChange] = {}
    for change in merge_stops(changes):
        if change.at > at or change.server not in servers:
            continue
        if change.now in ABSENT_STATES:
            failure_by_server.setdefault(change.server, change)
        else:
            failure_by_server.pop(change.server, None)
    return sorted(failure_by_server.values(), key=lambda failure: (failure.began_at, failure.server))


def describe_failures(failures: Sequence[ServerStateChange]) -> str:
    """Return what failed in order, without a full stop: "zk3 stopped, then the leader zk1"."""
    moments: list[list[ServerStateChange]] = []
    for failure in failures:
        if moments and failure.began_at - moments[-1][0].began_at <= SAME_MOMENT_MS:
            moments[-1].append(failure)
        else:
            moments.append([failure])

    steps: list[str] = []
    last_verbs: list[str] = []
    for moment in moments:
        in_order = sorted(moment, key=lambda failure: (_describe_state(failure, 1), failure.server))
        groups = [list(group) for _, group in groupby(in_order, key=lambda failure: _describe_state(failure, 1))]
        subjects = [listed(map(_name_server, group)) for group in groups]
        verbs = [_describe_state(group[0], len(group)) for group in groups]
        is_repeated = len(verbs) == 1 and verbs == last_verbs
        steps.append(subjects[0] if is_repeated else " and ".join(map("{} {}".format, subjects, verbs, strict=False)))
        last_verbs = verbs

    text = ", then ".join(steps)
    return text.replace("the", "The", 1) if text.startswith("the leader ") else text


def _name_server(failure: ServerStateChange) -> str:
    return f"the leader {failure.server}" if failure.was is ServerState.LEADER else failure.server


def _describe_state(failure: ServerStateChange, server_count: int) -> str:
    if failure.is_tls_failure:
        return "had a TLS error"
    if failure.was is None:  # when zkdash first looked
        return f"{'was' if server_count == 1 else 'were'} {_WORD_BY_STATE[failure.now]}"
    return _VERB_BY_STATE[failure.now]
