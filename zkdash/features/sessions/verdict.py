"""Explain why sessions were lost. Pure functions: facts in, sentences with evidence out.

A session that expires at 12:00:30 with a timeout of 18 s was last heard of shortly before 12:00:12. So losses belong
together if their clients fell silent together, even if they expire at different times. What the servers did then, and
what happened to the other clients, shows the cause. Where facts are missing, the cause isn't known.
"""

from __future__ import annotations

import enum
import sys
from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass
from itertools import pairwise

from zkdash.common.clock import duration
from zkdash.common.words import count, listed
from zkdash.ensemble.networks import network_of
from zkdash.ensemble.server_states import ServerState, ServerStateChange, StatePeriod, resumed_leaders, states_during
from zkdash.features.sessions.known import ANY_LEADER, CLOCK_MS, Session

BACK_MS = 60_000
"""How long after a loss a new session from the same address still counts as the client's return."""
HASTY, EPISODES_MS = 4, 120_000
"""An address that loses this many sessions soon after they were opened has a client that restarts in a loop.

If it begins again after this time without a loss, that's another loop.
"""
NOTICED_MS = 15_000
"""How long a server may take to notice that it has lost its leader (syncLimit)."""


class Kind(enum.StrEnum):
    """Why sessions were lost."""

    CLIENT = "client"
    NETWORK = "network"
    SERVER = "server"
    ELECTION = "election"
    ENSEMBLE = "ensemble"
    LIMIT = "connection limit"
    TIMEOUT = "timeout"
    UNKNOWN = "not known"


class Finding(enum.StrEnum):
    """What is known beyond whose fault it was. It decides what to check."""

    NONE = ""
    FROZEN_CLIENT = "frozen client"
    ENDED_CLIENT = "ended client"
    PAUSED_LEADER = "paused leader"


@dataclass(frozen=True, slots=True)
class Verdict:
    """Why some sessions were lost: a sentence, and the evidence. `subject` is an address, a network or a server."""

    kind: Kind
    subject: str
    sentence: str
    evidence: tuple[str, ...]
    sessions: tuple[Session, ...]
    finding: Finding = Finding.NONE


PAUSED = "It was the leader, which alone decides when sessions expire."
DEPOSED = (
    "It was the leader, and another one was elected meanwhile. Until a leader that was frozen notices this, it tells "
    "clients that their sessions have expired."
)
_DID = {
    ServerState.DOWN: "was down",
    ServerState.SILENT: "didn't answer",
    ServerState.CLOSING: "closed connections without an answer",
    ServerState.NOT_SERVING: "wasn't serving",
}


class Facts:
    """What is known about an ensemble at `now` (UTC ms).

    `changes` are those of its servers' states, sorted by time. zkdash notices them up to `late_ms` late. `limit` is
    maxClientCnxns, 0 for none. `answers` are the times when each server answered, sorted.
    """

    def __init__(
        self,
        sessions: list[Session],
        changes: list[ServerStateChange],
        now: int,
        tick_ms: int,
        late_ms: int,
        limit: int,
        answers: Mapping[str, Sequence[int]],
    ) -> None:
        self.sessions, self.changes, self.now, self.limit, self.answers = sessions, changes, now, limit, answers
        self.tick_ms, self.late_ms, self.slack_ms = tick_ms, late_ms, 2 * tick_ms + late_ms
        resumed = resumed_leaders(changes)  # one that was frozen claims to lead until it notices another one
        self._leaders = [each for each in changes if each.now is ServerState.LEADER and resumed.get(each, True)]
        pairs = pairwise(self._leaders)
        self.elections = [new.at for old, new in pairs if (new.server, new.epoch) != (old.server, old.epoch)]
        """When zkdash noticed each new leader."""
        self._states = [(change.at, states_during(changes, change.at, change.at).values()) for change in changes]
        self._failures: dict[str, list[StatePeriod]] = defaultdict(list)
        failing: dict[str, ServerStateChange] = {}
        for change in changes:
            if change.now.fails:
                failing.setdefault(change.server, change)
            elif first := failing.pop(change.server, None):
                self._failures[change.server].append(StatePeriod(first.now, self._answered(first), change.at))
        for server, first in failing.items():
            self._failures[server].append(StatePeriod(first.now, self._answered(first), now + 1))
        self.full: dict[tuple[str, int], bool] = {}
        """Whether an address had no connection left, by the address and second."""
        self.by_address: dict[str, list[Session]] = defaultdict(list)
        self._open: dict[str, list[int]] = defaultdict(list)
        """When the open sessions began, by server, by address and by network."""
        self._ended: dict[str, list[tuple[int, int]]] = defaultdict(list)
        """When the others began and were closed or fell silent, in the same way."""
        for session in sorted(sessions, key=lambda session: session.began):
            self.by_address[session.address].append(session)
            if not session.address:
                continue
            end = session.silent if session.expired else session.ended
            if end is None and session.listed is not None and session.listed < now - BACK_MS:
                end = session.listed  # local and read-only sessions end without a trace
            came = session.began
            for server, left in (*session.left, (session.server, end)):
                self._add(server, came, left)
                came = left or 0
            for group in (session.address, network_of(session.address)):
                self._add(group, session.began, end)
        for began_at in self._open.values():
            began_at.sort()

    def _answered(self, failure: ServerStateChange) -> int:
        """Return when a server answered last before zkdash noticed its failure."""
        times = self.answers.get(failure.server, ())
        return times[last - 1] if (last := bisect_right(times, failure.at)) else failure.at

    def _add(self, group: str, began: int, end: int | None) -> None:
        if end is None:
            self._open[group].append(began)
        else:
            self._ended[group].append((began, end))

    def unaffected(self, group: str, since: int, until: int) -> int:
        """Return how many sessions of a server, an address or a network were open all the time."""
        ended_later = sum(began < since and until < end for began, end in self._ended.get(group, ()))
        return bisect_left(self._open.get(group, ()), since) + ended_later

    def cost_all(self, server: str, since: int, until: int) -> bool:
        """Return whether a server had several sessions, and none of them survived."""
        lost = sum(began < since <= end <= until for began, end in self._ended.get(server, ()))
        return lost > 1 and not self.unaffected(server, since, until)

    def moved(self, server: str, since: int, until: int) -> int:
        """Return how many sessions moved from a server to another one in [since, until]."""
        return sum(any(old == server and since <= at <= until for old, at in session.left) for session in self.sessions)

    def failures(self, server: str, since: int, until: int) -> list[StatePeriod]:
        """Return the periods in which a server failed that overlap [since, until], each with its first state."""
        return [each for each in self._failures.get(server, ()) if each.start <= until and each.end >= since]

    def kept_answering(self, server: str, since: int, until: int, longest: int, also: str = "") -> bool:
        """Return whether a server answered before, during and after [since, until] without a gap of `longest` ms.

        The times of `also` are those of the same server.
        """
        times = sorted([*self.answers.get(server, ()), *self.answers.get(also, ())])
        first, last = bisect_right(times, since) - 1, bisect_left(times, until)
        gaps = (later - earlier for earlier, later in pairwise(times[max(first, 0) : last + 1]))
        return first >= 0 and last < len(times) and max(gaps, default=0) < longest

    def leader(self, at: int) -> str:
        """Return the server that led at a time, or last before it."""
        return next((change.server for change in reversed(self._leaders) if change.at <= at), "")

    def together_in(self, states: Set[ServerState], share: float, since: int, until: int) -> bool:
        """Return whether this share of the servers was in one of these states at the same time."""
        return any(
            sum(state <= states for state in known) >= share * len(known)
            for (at, known), (end, _) in pairwise([*self._states, (self.now + 1, ())])
            if at <= until and end >= since
        )


def explain(facts: Facts) -> list[Verdict]:
    """Explain all losses. Sessions that their clients closed, or that a command ended, aren't losses."""
    lost = sorted((each for each in facts.sessions if is_lost(each, facts)), key=lambda session: session.silent)
    groups: dict[tuple[Kind, str, int], list[Session]] = defaultdict(list)
    by_address: dict[str, list[Session]] = defaultdict(list)
    for moment, together in enumerate(_by_moment(lost, facts)):
        causes: dict[tuple[Kind, str], list[Session]] = defaultdict(list)
        for session in together:
            causes[_cause(session, facts)].append(session)
        for (kind, subject), some in _combined(causes, facts).items():
            # A leader that pauses ends sessions with different timeouts at once.
            failures = facts.failures(subject, 0, max(one.ended or 0 for one in some)) if kind is Kind.SERVER else ()
            groups[kind, subject, failures[-1].start if failures else moment] += some
            if kind is Kind.CLIENT:
                by_address[subject] += some
    verdicts: list[Verdict] = []
    for address, some in by_address.items():
        loops = (_crashes(address, episode, facts) for episode in _by_moment(some, facts, EPISODES_MS))
        verdicts += [*filter(None, loops)] or filter(None, [_pauses(address, some, facts)])
    explained = {session for verdict in verdicts for session in verdict.sessions}
    for (kind, subject, _), some in groups.items():
        if rest := [session for session in some if session not in explained]:
            verdicts.append(_verdict(kind, subject, rest, facts))
    return verdicts


def is_lost(session: Session, facts: Facts) -> bool:
    """Return whether the servers ended a session because they didn't hear from its client.

    An administrator can end sessions too, and some clients close theirs with a request of number 0, like the servers.
    """
    # If no server has listed it, and nothing was heard from it, it may have been zkdash's own before a restart.
    if not session.expired or session.ended is None or not (session.timeout or session.paths or session.heard):
        return False
    if session.opened is not None and session.ended - session.opened < session.timeout:
        return False
    # If its server or the leader has failed since then, the pings may not have counted.
    since, until = session.silent - facts.slack_ms, session.ended + NOTICED_MS
    servers = session.server, facts.leader(session.silent)
    return not _was_heard(session) or any(facts.failures(server, since, until) for server in servers)


def _was_heard(session: Session) -> bool:
    """Return whether a server received something from the client while it should have been silent."""
    return bool(session.timeout) and session.heard is not None and session.heard > session.silent


def _by_moment(lost: Iterable[Session], facts: Facts, more_ms: int = 0) -> list[list[Session]]:
    """Group sessions whose clients fell silent together, or at most `more_ms` apart.

    Clients send something every third of their timeout.
    """
    moments: list[list[Session]] = []
    for session in lost:
        gap = (session.timeout // 3 or facts.late_ms) + 2 * facts.tick_ms + more_ms
        if not moments or session.silent - moments[-1][-1].silent > gap:
            moments.append([])
        moments[-1].append(session)
    return moments


# One loss


def _cause(session: Session, facts: Facts) -> tuple[Kind, str]:
    """Return the cause of a loss, and its subject."""
    ended, timeout, home = session.ended or 0, session.timeout, session.server
    since = session.silent - facts.slack_ms
    states = states_during(facts.changes, since, ended).get(home, ())
    if not timeout or not session.address or not any(state.serves or state.fails for state in states):
        return Kind.UNKNOWN, ""  # without probes of its server, nothing proves that the client is to blame
    election = next((at for at in reversed(facts.elections) if at <= ended), None)
    if election is not None and ended - election < timeout + facts.slack_ms and (session.listed or 0) < election:
        return _after_election(session, facts, election)  # an election starts the time of every session again
    if facts.together_in({ServerState.SILENT}, 1.0, since, ended) and not facts.cost_all(home, since, ended):
        return Kind.UNKNOWN, ""  # zkdash may have been cut off, and not the servers
    is_balanced, unheard = ServerState.LOAD_BALANCER in states, timeout * 2 // 3  # clients ping every third
    closed = sys.maxsize if is_balanced else _closed(session, facts)  # it lists those of another server each time
    for failure in facts.failures(home, since, session.silent + max(timeout // 3, CLOCK_MS)):
        outlasted = 2 * session.silent > failure.start + failure.end  # the client was heard after the failure
        if closed > failure.start and not outlasted and failure.end - failure.start >= timeout // 2:
            # Its client had time to come back, or may have gone before.
            if failure.end < ended - timeout // 3 or (session.listed or 0) < failure.start - facts.slack_ms:
                return Kind.UNKNOWN, ""
            return (Kind.LIMIT, session.address) if _is_full(session, facts) else (Kind.SERVER, home)
    leader = facts.leader(since)
    for pause in facts.failures(leader, since, ended) if leader == facts.leader(ended) else ():
        # When the leader is back, it ends the sessions that it hasn't heard of.
        is_long = pause.end - pause.start >= unheard - facts.tick_ms
        if is_long and closed > pause.start + timeout // 3 and ended <= pause.end + facts.slack_ms:
            return Kind.SERVER, leader
    if _is_full(session, facts):
        return Kind.LIMIT, session.address
    # Probes may have missed that a server was frozen. The client's one only counts until the next ping was due.
    pinged_by = min(session.silent + timeout // 3 + facts.tick_ms, ended)
    is_clear = closed < sys.maxsize or facts.kept_answering(home, session.silent, pinged_by, unheard)
    decides = facts.leader(session.silent) or home
    relayed = unheard - facts.tick_ms // 2  # followers report pings twice per tick
    is_clear = is_clear and facts.kept_answering(decides, session.silent, ended, relayed, ANY_LEADER)
    if is_balanced:  # a server behind it may have failed; if it was frozen, it lists the connection again afterwards
        was_open = -facts.slack_ms <= ended - (session.listed or 0) < unheard
        is_clear = is_clear and was_open and not facts.failures(home, since, ended)
    return (Kind.CLIENT, session.address) if is_clear and not _was_heard(session) else (Kind.UNKNOWN, "")


def _closed(session: Session, facts: Facts) -> int:
    """Return when a client had closed its connection; far in the future if a server may have closed it."""
    listed, closed, server = session.listed or 0, session.closed or sys.maxsize, session.server
    had_problem = facts.failures(server, listed, closed - 1) or any(listed <= at <= closed for at in facts.elections)
    was_frozen = not facts.kept_answering(server, listed, closed, session.timeout * 2 // 3)
    return sys.maxsize if had_problem or was_frozen else closed


def _met_election(session: Session, facts: Facts) -> bool:
    """Return whether the client still had its connection when an election closed all."""
    elected = any((session.listed or 0) <= at <= (session.ended or 0) for at in facts.elections)
    return elected and _closed(session, facts) == sys.maxsize


def _after_election(session: Session, facts: Facts, at: int) -> tuple[Kind, str]:
    """Explain why a client didn't come back after an election, which closes every connection."""
    ended, listed = session.ended or 0, session.listed or 0
    before = min(at - 2 * session.timeout, listed) - facts.late_ms
    had_no_quorum = facts.together_in({ServerState.DOWN, ServerState.SILENT}, 0.5, before, at)
    closed = _closed(session, facts)
    for server in (session.server, facts.leader(before)):
        if any(closed <= failure.start < at for failure in facts.failures(server, listed, at)):
            return Kind.CLIENT, session.address  # it had gone before
    if _is_full(session, facts):
        return Kind.LIMIT, session.address
    failures = facts.failures(session.server, before, ended)
    if any(each.start <= at + facts.late_ms and each.end >= ended for each in failures):
        return Kind.SERVER, session.server
    # zkdash may have noticed the new leader before its epoch, as if there had been two elections.
    for former in (facts.leader(before), facts.leader(at - 1)):
        for woke in facts.failures(former, session.silent - facts.slack_ms, ended):
            back = (other.began for other in facts.by_address[session.address] if other is not session)
            if woke.state is ServerState.SILENT and any(woke.end - facts.slack_ms <= began < ended for began in back):
                return Kind.SERVER, former  # it told the client that its session had expired
    if returned(session, facts) is None and facts.now > ended + BACK_MS:
        return Kind.CLIENT, session.address
    return (Kind.ENSEMBLE, "") if had_no_quorum else (Kind.ELECTION, "")


def _is_full(session: Session, facts: Facts) -> bool:
    """Return whether its client had no connection, and its address had none left on the servers that were serving."""
    key, since, ended = (session.address, session.silent // 1000), session.silent, session.ended or 0
    if not facts.limit or is_open(session):
        return False
    if key not in facts.full:
        others = (other for other in facts.by_address[session.address] if other.began < ended)
        counts = Counter(other.server for other in others if (other.listed or 0) >= ended - 2 * facts.late_ms)
        states = states_during(facts.changes, since, ended)
        serving = [server for server in states if all(state.serves for state in states[server])]
        facts.full[key] = bool(serving) and all(counts[server] >= facts.limit for server in serving)
    return facts.full[key]


def returned(session: Session, facts: Facts) -> int | None:
    """Return when a new session was opened from a client's address. It may be another client's."""
    others = facts.by_address[session.address] if session.address else []
    later = bisect_right(others, session.silent, key=lambda other: other.began)
    back = others[later].began if later < len(others) else None
    return back if back is not None and back <= (session.ended or 0) + BACK_MS else None


# Several losses


def _crashes(address: str, lost: Sequence[Session], facts: Facts) -> Verdict | None:
    """Explain the losses of a client that restarts in a loop."""
    hasty = [session for session in lost if session.silent - session.began < session.timeout // 3 + 2 * facts.tick_ms]
    hasty.sort(key=lambda session: session.began)
    took = hasty[-1].began - hasty[0].began if hasty else 0
    together = sum((session.listed or 0) > later.began for session, later in pairwise(hasty))
    if len(hasty) < HASTY or 2 * len(hasty) <= max(len(lost), 4 * together) or took < facts.tick_ms:
        return None
    does = f"opens a new session every {took / (len(hasty) - 1) / 1000:.1f} s and doesn't close it"
    if not all(session.opened for session in hasty):  # the servers may have listed only some of them
        does = "keeps opening new sessions and doesn't close them"
    evidence = f"{len(lost):,} of its sessions expired. It crashes or gives up soon after each start."
    return Verdict(Kind.CLIENT, address, f"A client on {address} {does}", (evidence,), tuple(lost))


def _pauses(address: str, lost: Sequence[Session], facts: Facts) -> Verdict | None:
    """Explain the losses of a client that is back within its timeout each time, and then loses that session too.

    If it's back before its session has expired, or its connections were closed, it didn't pause: it was started again.
    """
    again: dict[Session, None] = {}
    longest = 0
    for session, later in pairwise(lost):
        back, ended = returned(session, facts), session.ended or 0
        soon = ended - facts.tick_ms, ended + session.timeout + facts.late_ms
        if back is not None and back == later.began and soon[0] <= back <= soon[1]:
            again |= {session: None, later: None}
            longest = max(longest, back - session.silent)
    if 2 * sum(map(is_open, again)) <= len(again):
        return None
    timeout = duration(min(session.timeout for session in again))
    sentence = (
        f"The session timeout of {address} is too short for its pauses: it's {timeout}, and the client was silent for "
        f"up to {longest / 1000:.1f} s"
    )
    evidence = f"It lost {count(len(again), 'session')}, and was back soon each time."
    return Verdict(Kind.TIMEOUT, address, sentence, (evidence,), tuple(again))


def _combined(causes: Mapping[tuple[Kind, str], list[Session]], facts: Facts) -> dict[tuple[Kind, str], list[Session]]:
    """Combine the clients of a network if all of them fell silent together, with open connections."""
    merged, by_network = dict(causes), defaultdict[str, list[tuple[Kind, str]]](list)
    for cause, lost in causes.items():
        if cause[0] is Kind.CLIENT and all(map(is_open, lost)):
            by_network[network_of(cause[1])].append(cause)
    for network, together in by_network.items():
        lost = [session for cause in together for session in causes[cause]]
        until = max(session.ended or 0 for session in lost)
        if len(together) > 1 and not facts.unaffected(network, min(session.silent for session in lost), until):
            merged = {cause: some for cause, some in merged.items() if cause not in together}
            merged[Kind.NETWORK, network] = lost
    return merged


def is_open(session: Session) -> bool:
    """Return whether nobody had closed the connection: it was listed long after the client's last ping."""
    return session.listed is not None and (session.ended or 0) - session.listed < session.timeout * 2 // 3


# Words


def _verdict(kind: Kind, subject: str, lost: Sequence[Session], facts: Facts) -> Verdict:
    since, until = min(session.silent for session in lost), max(session.ended or 0 for session in lost)
    timeout = duration(min(session.timeout for session in lost))  # then what is said is true for all of them
    they, sessions = ("it", "its session") if len(lost) == 1 else ("they", "their sessions")
    clients = f"{count(len(lost), 'client')} lost {sessions}"
    late = f"{clients}, because {they} didn't reconnect within {timeout} after"
    evidence: list[str] = []
    finding = Finding.NONE
    match kind:
        case Kind.SERVER:
            failures = facts.failures(subject, since - facts.slack_ms, until)
            longest = max(failures, key=lambda failure: failure.end - failure.start)
            lasted = f" for {duration(round(longest.end - longest.start, -3))}" if longest.end < facts.now else ""
            sentence = f"{subject} {_DID.get(longest.state, 'failed')}{lasted}: {clients}"
            has_woken = longest.state is ServerState.SILENT and longest.end < until
            if has_woken and subject == facts.leader(longest.start) != facts.leader(until):
                evidence.append(DEPOSED)
                finding = Finding.PAUSED_LEADER
            elif subject == facts.leader(since) and any(session.server != subject for session in lost):
                evidence.append(PAUSED)
                finding = Finding.PAUSED_LEADER
            elif moved := facts.moved(subject, longest.start, until + facts.late_ms):
                evidence.append(
                    f"{count(moved, 'other')} moved to another server in time. Do the lost ones know all servers?"
                )
        case Kind.ELECTION:
            sentence = f"{late} an election"
        case Kind.ENSEMBLE:
            sentence = f"The ensemble had no quorum. {late} that"
        case Kind.LIMIT:
            sentence = f"{subject} couldn't reconnect: it already had {facts.limit:,} connections to each server"
            evidence.append(f"{clients}. The limit is maxClientCnxns.")
        case Kind.NETWORK:
            sentence = f"The clients in {subject} were cut off or froze together: {clients}"
        case Kind.CLIENT:
            who, it, what = subject, "it", sessions if len(lost) == 1 else f"{len(lost):,} sessions"
            if facts.unaffected(subject, since, until):  # several clients have this address
                who, what = f"{'A client' if len(lost) == 1 else count(len(lost), 'client')} on {subject}", sessions
                it = "it" if len(lost) == 1 else "each"
            if all(map(is_open, lost)):
                finding = Finding.FROZEN_CLIENT
                how = f"froze or was cut off. {it.capitalize()} was silent for at least {timeout}"
                how += ", with its connection open"
            # Connections may have been listed too rarely, or closed by an election.
            elif any(is_open(one) or facts.late_ms > one.timeout // 3 or _met_election(one, facts) for one in lost):
                how = f"froze, was cut off or ended, and was silent for at least {timeout}"
            else:
                finding = Finding.ENDED_CLIENT
                how = f"ended without closing it, or didn't reconnect within {timeout}"
            sentence = f"{who} lost {what}: {it} {how}"
        case _:
            sentence = f"{clients}. It's not known why"
            if not any(session.address for session in lost):
                evidence.append("zkdash hasn't seen these connections, so the clients' addresses aren't known.")
    if finding is Finding.FROZEN_CLIENT and len(lost) == 1 and (back := returned(lost[0], facts) or 0) > until:
        evidence.append(
            f"A new session came from this address {duration(round(back - since, -3))} after it fell silent."
        )
    if kind in (Kind.CLIENT, Kind.NETWORK):
        servers = sorted({session.server for session in lost})
        groups = [(server, f"on {server}") for server in servers] + [(subject, f"from {subject}")]
        for group, where in groups:
            if unaffected := facts.unaffected(group, since, until):
                were = "wasn't" if unaffected == 1 else "weren't"
                evidence.append(f"{count(unaffected, 'other session')} {where} {were} affected.")
        if not any(facts.failures(server, since, until) for server in {*servers, facts.leader(since)}):
            evidence.append(f"{listed(servers)} answered all the time.")
    return Verdict(kind, subject, sentence, tuple(evidence), tuple(lost), finding)
