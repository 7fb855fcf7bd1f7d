"""What is known about an outage, and what each server did in it. Pure functions."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from zkdash.common.events import State
from zkdash.ensemble.offline import MIN_CLUSTERS
from zkdash.ensemble.server_states import (
    ServerState,
    ServerStateChange,
    find_states_at,
    find_states_during,
    find_tls_errors,
)
from zkdash.timeline.events import Event

FAILURE_DETECTION_MS = 5_000
"""How long before or after a disconnect a probe may show the server's failure: just over two probe intervals."""
SILENCE_DETECTION_MS = 30_000
"""How much sooner than the session probes may notice silence: about two thirds of the longest usual timeout."""
RESTART_DETECTION_MS = 20_000
"""The longest time until a full probe detects a restart."""
MAX_RECONNECT_DELAY_MS = 15_000
"""If zkdash's session took longer than this after the servers were back, so may those of other clients."""
EVIDENCE_MARGIN_MS = 10 * 60_000
"""How long before and after the outage the evidence covers."""
MEMBER_STATES = {ServerState.LEADER, ServerState.FOLLOWER, ServerState.OBSERVER, ServerState.READ_ONLY}
"""The states of a server that belongs to an ensemble."""


class EphemeralCounts(NamedTuple):
    """The numbers of ephemeral znodes that the servers reported before and after an outage."""

    before: int
    after: int


@dataclass(frozen=True, slots=True)
class Evidence:
    """The evidence for an outage. Times are UTC ms."""

    transitions: tuple[Event, ...]
    """From the one that ended CONNECTED to the next CONNECTED."""
    changes: tuple[ServerStateChange, ...] = ()
    """In order, starting early enough to include each server's state before the outage."""
    rule_events: tuple[Event, ...] = ()
    notices: tuple[Event, ...] = ()
    earlier_disconnects: tuple[int, ...] = ()
    """When the session left CONNECTED in the minutes before."""
    other_clusters: Mapping[str, str] = field(default_factory=dict)
    """The clusters of other ensembles that were connected when the outage began, each with the name of its ensemble."""
    also_affected: tuple[str, ...] = ()
    """Those of the other clusters that left CONNECTED within seconds."""
    already_disconnected: tuple[str, ...] = ()
    """The clusters of other ensembles that were disconnected when the outage began."""
    affects_all_including_hidden: bool | None = None
    """`affects_all_ensembles` before hidden clusters were removed from the three fields above; None if none was."""
    was_alert_delivered: bool = False
    """Whether a receiver accepted an alert during the outage. Only looked up if all ensembles were affected."""
    ephemerals: EphemeralCounts | None = None
    is_probed_often: bool = False
    """Whether probes are frequent enough to prove that a server kept serving."""
    servers_with_uptime: frozenset[str] = frozenset()
    """The servers whose uptime was known before and after. Any other may have restarted between two probes."""
    was_blind: bool | None = None
    """Whether zkdash was offline or paused throughout; None if an earlier version recorded the outage."""
    current_observers: frozenset[str] = frozenset()
    """The ensemble's observers at `now`. They only matter for servers whose `changes` show no role."""
    now: int = 0

    @property
    def start(self) -> int:
        return self.transitions[0].at

    @property
    def end(self) -> int | None:
        """When the cluster was CONNECTED again; None if the outage is ongoing."""
        last = self.transitions[-1]
        return last.at if last.to_state is State.CONNECTED else None

    @property
    def is_ongoing(self) -> bool:
        return self.end is None

    @property
    def until(self) -> int:
        return self.now if self.end is None else self.end

    @property
    def probes_since(self) -> int:
        """From when probes count as evidence. If a server was removed just before the outage, only later ones do."""
        earlier_removals = [at for at in self._removal_times if at <= self.start]
        return max([self.start - FAILURE_DETECTION_MS, *earlier_removals])

    @property
    def probes_until(self) -> int:
        """Until when probes count as evidence.

        After a short outage, it's a little later than the end, because the next probe may come later. Probes after a
        server's removal don't count: they describe a different set of servers.
        """
        next_probe_at = max(self.until, self.start + FAILURE_DETECTION_MS)
        before_removals = [at - 1 for at in self._removal_times if at > self.start]
        return min(next_probe_at, self.now, *before_removals)

    @property
    def _removal_times(self) -> list[int]:
        return [change.at for change in self.changes if change.now is ServerState.NOT_PROBED]

    @property
    def awaits_probes(self) -> bool:
        """Whether probes may still reveal a restart or an election that ended the connection."""
        last_change_at = self.start if self.end is None else self.end
        return self.now < last_change_at + RESTART_DETECTION_MS

    @property
    def server(self) -> str | None:
        """The server that the session was connected to."""
        return self.transitions[0].server

    @property
    def affects_all_ensembles(self) -> bool:
        """Whether all other ensembles were affected, too, and they are enough to suspect zkdash."""
        if self.affects_all_including_hidden is not None:
            return self.affects_all_including_hidden
        ensembles = set(self.other_clusters.values())
        affected_ensembles = {self.other_clusters.get(name, name) for name in self.also_affected}
        return len(ensembles) + 1 >= MIN_CLUSTERS and affected_ensembles >= ensembles

    @property
    def has_hidden_clusters(self) -> bool:
        return self.affects_all_including_hidden is not None

    @property
    def session_events(self) -> tuple[Event, ...]:
        """The session's transitions, and the notices between them."""
        notices = [notice for notice in self.notices if self.start <= notice.at <= self.until]
        return *self.transitions, *notices


def hide_other_clusters(evidence: Evidence, visible: Collection[str]) -> Evidence:
    """Return evidence that leads to the same conclusion, but names and counts only the visible clusters."""
    hidden = {*evidence.other_clusters, *evidence.already_disconnected}.difference(visible)
    if not hidden:
        return evidence
    return replace(
        evidence,
        other_clusters={name: ensemble for name, ensemble in evidence.other_clusters.items() if name not in hidden},
        also_affected=tuple(name for name in evidence.also_affected if name not in hidden),
        already_disconnected=tuple(name for name in evidence.already_disconnected if name not in hidden),
        affects_all_including_hidden=evidence.affects_all_ensembles,
    )


@dataclass(frozen=True, slots=True)
class ServerDuringOutage:
    """The states of a server before, during and after an outage.

    `during` is sorted by first appearance. While the outage is ongoing, `after` is None and `current` is the latest
    state; afterwards `current` is None.
    """

    server: str
    before: ServerState | None
    during: tuple[ServerState, ...]
    after: ServerState | None
    restarted: bool
    current: ServerState | None = None
    is_voter: bool = True
    """Whether the server counts towards the quorum: it does unless it's known to be an observer."""
    tls_error: str = ""
    """Set if it only seemed silent, unreachable or odd, because TLS failed."""

    @property
    def was_reached(self) -> bool:
        """Whether zkdash could reach the server at all."""
        return any(state is not ServerState.NOT_REACHABLE for state in self.during)

    @property
    def has_failed(self) -> bool:
        return self.restarted or any(state.fails for state in self.during)


def summarize_servers(evidence: Evidence) -> tuple[ServerDuringOutage, ...]:
    """Return the states of each server before, during and after the outage. Servers without data are left out."""
    states_before = find_states_at(evidence.changes, evidence.probes_since)
    states_after: Mapping[str, ServerState] = {}
    current_states: Mapping[str, ServerState] = {}
    if evidence.is_ongoing:
        current_states = find_states_at(evidence.changes, evidence.probes_until)
    else:
        states_after = _find_settled_states(evidence.changes, evidence.probes_until)
    tls_errors = find_tls_errors(evidence.changes, evidence.probes_since, evidence.probes_until)

    return tuple(
        ServerDuringOutage(
            server=server,
            before=states_before.get(server),
            during=_list_states_during(evidence, server, states_before.get(server)),
            after=states_after.get(server),
            restarted=_has_failed_and_restarted(evidence, server),
            current=current_states.get(server),
            is_voter=not _was_observer(evidence, server),
            tls_error=tls_errors.get(server, ""),
        )
        for server in _list_probed_servers(evidence)
    )


def _was_observer(evidence: Evidence, server: str) -> bool:
    """Go by the server's last role before the outage, or else by its first one since: a `reconfig` may change it."""
    earlier_roles: list[ServerState] = []
    later_roles: list[ServerState] = []
    for change in evidence.changes:
        if change.server == server:
            roles = earlier_roles if change.at <= evidence.start else later_roles
            roles.extend(state for state in (change.was, change.now) if state is not None and state.serves)

    if earlier_roles:
        return earlier_roles[-1] is ServerState.OBSERVER
    if later_roles:
        return later_roles[0] is ServerState.OBSERVER
    return server in evidence.current_observers


def _list_probed_servers(evidence: Evidence) -> list[str]:
    """Return the servers that were probed during the outage. Among members of an ensemble, no standalone one counts."""
    states_by_server = find_states_during(evidence.changes, evidence.probes_since, evidence.probes_until)
    is_ensemble = any(MEMBER_STATES & states for states in states_by_server.values())
    if not is_ensemble:
        return sorted(states_by_server)
    return sorted(server for server, states in states_by_server.items() if ServerState.STANDALONE not in states)


def _list_states_during(evidence: Evidence, server: str, state_before: ServerState | None) -> tuple[ServerState, ...]:
    since, until = evidence.probes_since, evidence.probes_until
    states = [] if state_before is None else [state_before]
    for change in evidence.changes:
        if change.server == server and since < change.at <= until and change.now is not ServerState.NOT_PROBED:
            states.append(change.now)
    return tuple(dict.fromkeys(states))


def _find_settled_states(changes: Sequence[ServerStateChange], ended_at: int) -> dict[str, ServerState]:
    """Return the states in which the servers were after the outage, before any of them failed again."""
    states = find_states_at(changes, ended_at)
    failed_again: set[str] = set()
    for change in changes:
        if not ended_at < change.at <= ended_at + EVIDENCE_MARGIN_MS or change.server in failed_again:
            continue

        was_serving = change.server in states and states[change.server].serves
        if change.now is ServerState.NOT_PROBED:
            states.pop(change.server, None)
        elif change.now.fails and was_serving:
            failed_again.add(change.server)
        else:
            states[change.server] = change.now
    return states


# Restarts are detected late. If probes saw a server fail before or after the outage, it restarted then, not during it.


def _has_failed_and_restarted(evidence: Evidence, server: str) -> bool:
    """Return whether probes saw a server fail during the outage, and then found that it had restarted."""
    failure_times = _find_failure_times(evidence, server)
    if not failure_times or max(failure_times) > evidence.probes_until:
        return False
    return _was_restart_detected(evidence, server, deadline=evidence.probes_until + RESTART_DETECTION_MS)


def has_restarted_between_probes(evidence: Evidence, server: str) -> bool:
    """Return whether a server restarted around the start of the outage, although no probe saw it fail."""
    if _find_failure_times(evidence, server):
        return False
    return _was_restart_detected(evidence, server, deadline=evidence.start + RESTART_DETECTION_MS)


def _find_failure_times(evidence: Evidence, server: str) -> list[int]:
    """Return when probes saw a server begin to fail, during the outage or shortly after it."""
    since = evidence.probes_since
    until = evidence.probes_until + RESTART_DETECTION_MS
    failures = [change for change in evidence.changes if change.server == server and change.now.fails]
    return [failure.at for failure in failures if since < failure.at <= until]


def _was_restart_detected(evidence: Evidence, server: str, deadline: int) -> bool:
    since = evidence.probes_since
    changes = [change for change in evidence.changes if change.server == server]

    earlier_states = find_states_during(changes, since - RESTART_DETECTION_MS, since).get(server, frozenset())
    if any(state.fails for state in earlier_states):
        return False
    return any(change.restarted and since < change.at <= deadline for change in changes)
