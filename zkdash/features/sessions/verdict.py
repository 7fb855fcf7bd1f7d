"""Explain why sessions were lost. Pure functions: facts in, sentences with evidence out.

A session that expires at 12:00:30 with a timeout of 18 s was last heard of shortly before 12:00:12. What the servers
did then, and what happened to the other clients, shows the cause. The code below has the order of the reasoning:

1. Which sessions were lost? Not those that a client or an administrator ended.
2. Why was each of them lost? The first answer that applies counts:
   a. Facts are missing: not known.
   b. Its client didn't come back after an election.
   c. Its server went down, and the client opened a new session instead of resuming this one.
   d. No server answered zkdash, which may have been cut off itself: not known.
   e. Its server failed for so long that the client had no chance there.
   f. The leader paused, and didn't hear the pings.
   g. Its address had no connection left.
   h. A restart of its server closed the connection, and the client didn't resume the session.
   i. The client is to blame, but only if its server and the leader kept answering. Otherwise it's not known.
3. Did it matter? If no server is to blame, a short session that owned nothing is no harm: its client didn't close it.
4. Which losses belong together? Those whose clients fell silent together, even if they expired at different times.
   All clients of a network make it the network's fault. Repeated losses of one client show a loop or a short timeout.
5. How is it said?
"""

from __future__ import annotations

import enum
import sys
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import NamedTuple

from zkdash.common.clock import format_duration
from zkdash.common.words import count, listed
from zkdash.ensemble.networks import guess_network
from zkdash.ensemble.server_states import ServerState, find_states_during
from zkdash.features.sessions.facts import LEADER_LOSS_NOTICE_MS, RECONNECT_WINDOW_MS, LossFacts, ServerFailure
from zkdash.features.sessions.known import CLOCK_PRECISION_MS
from zkdash.features.sessions.session import Session, is_brief_use

MIN_LOOP_SESSIONS = 4
"""An address that loses this many sessions soon after they were opened has a client that restarts in a loop."""
MAX_LOOP_PAUSE_MS = 120_000
"""If it begins again after this time without a loss, that's another loop."""
NEVER = sys.maxsize


class LossKind(enum.StrEnum):
    """Why sessions were lost."""

    CLIENT = "client"
    NETWORK = "network"
    SERVER = "server"
    ELECTION = "election"
    ENSEMBLE = "ensemble"
    LIMIT = "connection limit"
    TIMEOUT = "timeout"
    UNKNOWN = "not known"
    NOT_CLOSED = "not closed"
    """They expired without doing harm, so they don't count as lost."""


class Finding(enum.StrEnum):
    """What is known beyond whose fault it was. It decides what to check."""

    NONE = ""
    FROZEN_CLIENT = "frozen client"
    ENDED_CLIENT = "ended client"
    PAUSED_LEADER = "paused leader"
    RESTARTED_SERVER = "restarted server"
    REPLACED_SESSION = "replaced session"
    LONGEST_TIMEOUT = "longest timeout"
    ONLY_COUNTED = "only counted"


class Cause(NamedTuple):
    """Whose fault a loss was. `subject` is an address, a network or a server."""

    kind: LossKind
    subject: str = ""


UNKNOWN_CAUSE = Cause(LossKind.UNKNOWN)


@dataclass(frozen=True, slots=True)
class LossVerdict:
    """Why some sessions were lost: a sentence, and the evidence. `subject` is an address, a network or a server."""

    kind: LossKind
    subject: str
    sentence: str
    evidence: tuple[str, ...]
    sessions: tuple[Session, ...]
    finding: Finding = Finding.NONE


def explain_losses(facts: LossFacts) -> list[LossVerdict]:
    """Explain all losses."""
    lost_sessions = [session for session in facts.sessions if _is_session_lost(session, facts)]
    lost_sessions.sort(key=lambda session: session.silent_since)

    cause_by_session = {session: _find_cause(session, facts) for session in lost_sessions}

    harmless_sessions = [
        session for session in lost_sessions if _did_no_harm(session, cause_by_session[session], facts)
    ]
    for session in harmless_sessions:
        del cause_by_session[session]

    groups = _group_losses(cause_by_session, facts)
    verdicts = _explain_repeated_losses(groups, facts)

    explained_sessions = {session for verdict in verdicts for session in verdict.sessions}
    for cause, sessions in groups:
        if unexplained_sessions := [session for session in sessions if session not in explained_sessions]:
            verdicts.append(_build_verdict(cause, unexplained_sessions, facts))
    if harmless_sessions:
        verdicts.append(
            LossVerdict(
                kind=LossKind.NOT_CLOSED,
                subject="",
                sentence=NOT_CLOSED_SENTENCE,
                evidence=(),
                sessions=tuple(harmless_sessions),
            )
        )
    return verdicts


# 1. Which sessions were lost?


def _is_session_lost(session: Session, facts: LossFacts) -> bool:
    """Return whether the servers ended a session because they didn't hear from its client.

    An administrator can end sessions too, and some clients close theirs with a request of number 0, like the servers.
    """
    if not session.has_expired or session.ended_at is None:
        return False
    is_anything_known = session.timeout_ms or session.paths or session.client_alive_after
    if not is_anything_known:
        return False  # it may have been zkdash's own before a restart
    if session.opened_at is not None and session.ended_at - session.opened_at < session.timeout_ms:
        return False  # too young to expire, so somebody has ended it
    if not _was_heard_too_late_to_expire(session):
        return True

    # If its server or the leader has failed since then, the pings may not have counted.
    server_and_leader = session.server, facts.find_leader_at(session.silent_since)
    since = session.silent_since - facts.expiry_tolerance_ms
    return any(
        facts.find_failures(server, since, session.ended_at + LEADER_LOSS_NOTICE_MS) for server in server_and_leader
    )


def _was_heard_too_late_to_expire(session: Session) -> bool:
    """Return whether a server received something from the client while it should have been silent."""
    if not session.timeout_ms or session.client_alive_after is None:
        return False
    return session.client_alive_after > session.silent_since


# 2. Why was each of them lost?


def _find_cause(session: Session, facts: LossFacts) -> Cause:
    return (
        _give_up_if_facts_missing(session, facts)
        or _blame_election(session, facts)
        or _blame_server_of_replaced_session(session, facts)
        or _give_up_if_zkdash_cut_off(session, facts)
        or _blame_long_failure(session, facts)
        or _blame_paused_leader(session, facts)
        or _blame_connection_limit(session, facts)
        or _blame_restart(session, facts)
        or _blame_client(session, facts)
        or UNKNOWN_CAUSE
    )


def _give_up_if_facts_missing(session: Session, facts: LossFacts) -> Cause | None:
    """Without probes of its server, nothing proves that the client is to blame."""
    was_probed = any(state.serves or state.fails for state in _find_server_states(session, facts))
    if session.timeout_ms and session.address and was_probed:
        return None  # enough is known to look for the cause
    return UNKNOWN_CAUSE


def _blame_election(session: Session, facts: LossFacts) -> Cause | None:
    """An election closes every connection, and starts the time of every session again."""
    elected_at = _find_fatal_election_time(session, facts)
    if elected_at is None:
        return None

    # The ensemble still worked at this time.
    before_election_at = min(elected_at - 2 * session.timeout_ms, session.last_listed_at or 0) - facts.notice_delay_ms
    old_leader = facts.find_leader_at(before_election_at)

    if _had_left_before_election(session, facts, old_leader, elected_at):
        return Cause(LossKind.CLIENT, session.address)
    if facts.has_hit_connection_limit(session):
        return Cause(LossKind.LIMIT, session.address)

    for failure in facts.find_failures(session.server, before_election_at, session.expired_at):
        began_with_election = failure.start <= elected_at + facts.notice_delay_ms
        outlasted_session = failure.end >= session.expired_at
        if began_with_election and outlasted_session:
            return Cause(LossKind.SERVER, session.server)

    # zkdash may have noticed the new leader before its epoch, as if there had been two elections.
    for former_leader in (old_leader, facts.find_leader_at(elected_at - 1)):
        if _was_expired_by_deposed_leader(former_leader, session, facts):
            return Cause(LossKind.SERVER, former_leader)

    never_returned = not facts.has_later_session(session) and facts.now > session.expired_at + RECONNECT_WINDOW_MS
    if never_returned:
        return Cause(LossKind.CLIENT, session.address)

    failed_states = {ServerState.DOWN, ServerState.SILENT}
    had_no_quorum = facts.were_servers_ever_in(
        failed_states, min_fraction=0.5, since=before_election_at, until=elected_at
    )
    if had_no_quorum:
        return Cause(LossKind.ENSEMBLE)
    return _blame_server_of_replaced_session(session, facts) or Cause(LossKind.ELECTION)


def _find_fatal_election_time(session: Session, facts: LossFacts) -> int | None:
    """Return the time of the election after which a session expired without being connected again."""
    elected_at = max((at for at in facts.election_times if at <= session.expired_at), default=None)
    if elected_at is None:
        return None

    outlived_timeout = session.expired_at - elected_at >= session.timeout_ms + facts.expiry_tolerance_ms
    has_reconnected = (session.last_listed_at or 0) >= elected_at
    if outlived_timeout or has_reconnected:
        return None
    return elected_at


def _had_left_before_election(session: Session, facts: LossFacts, old_leader: str, elected_at: int) -> bool:
    """Return whether the client had closed its connection before its server or the leader failed."""
    closed_at = _find_time_closed_by_client(session, facts)
    for server in (session.server, old_leader):
        failures = facts.find_failures(server, session.last_listed_at or 0, elected_at)
        if any(closed_at <= failure.start < elected_at for failure in failures):
            return True
    return False


def _was_expired_by_deposed_leader(former_leader: str, session: Session, facts: LossFacts) -> bool:
    """Return whether a leader that had been frozen told the client that its session had expired."""
    tolerance_ms = facts.expiry_tolerance_ms
    for failure in facts.find_failures(former_leader, session.silent_since - tolerance_ms, session.expired_at):
        was_frozen = failure.state is ServerState.SILENT and not failure.restarted
        if not was_frozen:
            continue

        # A client that is told so opens a new session after the leader wakes up, before the old one really expires.
        for other in facts.sessions_by_address[session.address]:
            is_new_session = other is not session and bool(other.opened_after)
            if is_new_session and failure.end - tolerance_ms <= other.began_at < session.expired_at:
                return True
    return False


def _blame_server_of_replaced_session(session: Session, facts: LossFacts) -> Cause | None:
    """ClickHouse never resumes a session, and Curator gives its own up after the timeout."""
    failure = _find_failure_during_connection(session, facts)
    if failure is not None and failure.has_closed_connections and facts.was_replaced(session):
        return Cause(LossKind.SERVER, session.server)
    return None


def _give_up_if_zkdash_cut_off(session: Session, facts: LossFacts) -> Cause | None:
    since = session.silent_since - facts.expiry_tolerance_ms
    until = session.expired_at

    # If no server answered, zkdash itself may have been cut off, and then its probes prove nothing.
    all_were_silent = facts.were_servers_ever_in({ServerState.SILENT}, min_fraction=1.0, since=since, until=until)
    if not all_were_silent:
        return None
    if facts.has_lost_all_sessions(session.server, since, until):
        return None  # its clients didn't reach it either
    return _blame_restart(session, facts) or UNKNOWN_CAUSE  # a server that has restarted was really gone


def _blame_long_failure(session: Session, facts: LossFacts) -> Cause | None:
    failure = _find_long_failure(session, facts)
    if failure is None:
        return None
    if (session.last_listed_at or 0) < failure.start - facts.expiry_tolerance_ms:
        return UNKNOWN_CAUSE  # its client may have gone before

    had_time_to_return = failure.end < session.expired_at - session.ping_interval_ms
    if had_time_to_return and not facts.was_replaced(session):
        return _blame_restart(session, facts) or UNKNOWN_CAUSE
    return _blame_connection_limit(session, facts) or Cause(LossKind.SERVER, session.server)


def _find_long_failure(session: Session, facts: LossFacts) -> ServerFailure | None:
    """Return a failure of its server that silenced a connected client, and lasted for half of its timeout."""
    closed_at = _find_time_closed_by_client(session, facts)
    since = session.silent_since - facts.expiry_tolerance_ms
    next_ping_at = session.silent_since + max(session.ping_interval_ms, CLOCK_PRECISION_MS)

    for failure in facts.find_failures(session.server, since, next_ping_at):
        was_connected = closed_at > failure.start
        was_heard_in_second_half = session.silent_since > (failure.start + failure.end) / 2
        is_long = failure.lasted_ms >= session.timeout_ms // 2
        if was_connected and is_long and not was_heard_in_second_half:
            return failure
    return None


def _blame_paused_leader(session: Session, facts: LossFacts) -> Cause | None:
    """When the leader is back, it ends the sessions that it hasn't heard of."""
    since = session.silent_since - facts.expiry_tolerance_ms
    expired_at = session.expired_at
    leader = facts.find_leader_at(since)
    if leader != facts.find_leader_at(expired_at):
        return None

    for pause in facts.find_failures(leader, since, expired_at):
        is_long = pause.lasted_ms >= session.fatal_gap_ms - facts.tick_ms
        was_connected = _find_time_closed_by_client(session, facts) > pause.start + session.ping_interval_ms
        expired_by_end_of_pause = expired_at <= pause.end + facts.expiry_tolerance_ms
        if is_long and was_connected and expired_by_end_of_pause:
            return Cause(LossKind.SERVER, leader)
    return None


def _blame_connection_limit(session: Session, facts: LossFacts) -> Cause | None:
    return Cause(LossKind.LIMIT, session.address) if facts.has_hit_connection_limit(session) else None


def _blame_restart(session: Session, facts: LossFacts) -> Cause | None:
    """A standalone server starts the time of every session again, so its restart is over when a client seems silent."""
    failure = _find_failure_during_connection(session, facts)
    if failure is None:
        return None
    if failure.restarted:
        return Cause(LossKind.SERVER, session.server)
    has_missed_ping = failure.lasted_ms >= session.ping_interval_ms
    if has_missed_ping and facts.was_replaced(session):
        return Cause(LossKind.SERVER, session.server)
    if failure.has_closed_connections:
        return UNKNOWN_CAUSE  # the server or the client may be to blame
    return None


def _blame_client(session: Session, facts: LossFacts) -> Cause | None:
    """Probes may have missed that a server was frozen, but that shows in the times of its answers."""
    if _was_heard_too_late_to_expire(session):
        return None

    expired_at = session.expired_at
    fatal_gap_ms = session.fatal_gap_ms
    # The client's server only counts until the next ping was due.
    next_ping_at = min(session.silent_since + session.ping_interval_ms + facts.tick_ms, expired_at)
    has_disconnected = _find_time_closed_by_client(session, facts) != NEVER
    if not has_disconnected:
        was_server_awake = facts.has_kept_answering(session.server, session.silent_since, next_ping_at, fatal_gap_ms)
        if not was_server_awake:
            return None  # its server may have been frozen

    leader = facts.find_leader_at(session.silent_since) or session.server
    fatal_leader_gap_ms = fatal_gap_ms - facts.tick_ms // 2  # followers report pings twice per tick
    if not facts.has_kept_answering(leader, session.silent_since, expired_at, fatal_leader_gap_ms, is_leader=True):
        return None  # the leader may have been frozen

    if ServerState.LOAD_BALANCER in _find_server_states(session, facts):
        # A server behind it may have failed. If that was frozen, it lists the connection again afterwards.
        unlisted_ms = expired_at - (session.last_listed_at or 0)
        was_open = -facts.expiry_tolerance_ms <= unlisted_ms < fatal_gap_ms
        failures = facts.find_failures(session.server, session.silent_since - facts.expiry_tolerance_ms, expired_at)
        if failures or not was_open:
            return None
    return Cause(LossKind.CLIENT, session.address)


def _find_server_states(session: Session, facts: LossFacts) -> frozenset[ServerState]:
    """Return the states that a session's server had while its client was silent."""
    states_by_server = find_states_during(
        facts.state_changes, session.silent_since - facts.expiry_tolerance_ms, session.expired_at
    )
    return states_by_server.get(session.server, frozenset())


def _find_failure_during_connection(session: Session, facts: LossFacts) -> ServerFailure | None:
    """Return the failure of its server that began while a session had its last connection, and was still in use."""
    if session.last_listed_at is None:
        return None
    in_use_until = session.silent_since + session.ping_interval_ms + facts.tick_ms
    if ServerState.STANDALONE in _find_server_states(session, facts):
        in_use_until = session.expired_at  # if it comes back without its data, the session ends at once

    # The server answered when it listed its connections, so only the time between two lists counts.
    after_last_listing = session.last_listed_at + 1
    before_disconnect = session.disconnected_at - 1 if session.disconnected_at else NEVER
    failures = facts.find_failures(session.server, since=after_last_listing, until=min(before_disconnect, in_use_until))
    return max(failures, key=lambda failure: failure.has_closed_connections, default=None)


def _find_time_closed_by_client(session: Session, facts: LossFacts) -> int:
    """Return when a client had closed its connection; NEVER if a server may have closed it."""
    if session.disconnected_at is None:
        return NEVER

    # The client has closed the connection only if nothing else can have: a failure, an election or a pause.
    since = session.last_listed_at or 0
    before_disconnect = session.disconnected_at - 1
    if facts.find_failures(session.server, since, before_disconnect):
        return NEVER
    if any(since <= at <= session.disconnected_at for at in facts.election_times):
        return NEVER
    if not facts.has_kept_answering(session.server, since, session.disconnected_at, session.fatal_gap_ms):
        return NEVER
    if ServerState.LOAD_BALANCER in _find_server_states(session, facts):
        return NEVER  # it lists the connections of another server each time
    return session.disconnected_at


# 3. Did it matter?


def _did_no_harm(session: Session, cause: Cause, facts: LossFacts) -> bool:
    is_no_server_to_blame = cause.kind in (LossKind.CLIENT, LossKind.UNKNOWN)
    return is_no_server_to_blame and facts.has_expired_harmlessly(session)


# 4. Which losses belong together?


def _group_losses(cause_by_session: Mapping[Session, Cause], facts: LossFacts) -> list[tuple[Cause, list[Session]]]:
    """Group sessions, which are sorted by when they fell silent, by that moment and their cause."""
    sessions_by_group: dict[tuple[Cause, int], list[Session]] = defaultdict(list)
    for moment_index, simultaneous_sessions in enumerate(_split_by_time_of_silence(cause_by_session, facts)):
        sessions_by_cause: dict[Cause, list[Session]] = defaultdict(list)
        for session in simultaneous_sessions:
            sessions_by_cause[cause_by_session[session]].append(session)

        for cause, sessions in _merge_clients_by_network(sessions_by_cause, facts).items():
            group_id = moment_index
            if cause.kind is LossKind.SERVER:
                # One failure ends sessions with different timeouts, which seem to fall silent at different moments.
                failures = facts.find_failures(cause.subject, since=0, until=_find_last_expiry_time(sessions))
                if failures:
                    group_id = failures[-1].start
            sessions_by_group[cause, group_id] += sessions
    return [(cause, sessions) for (cause, _), sessions in sessions_by_group.items()]


def _split_by_time_of_silence(lost: Iterable[Session], facts: LossFacts, extra_gap_ms: int = 0) -> list[list[Session]]:
    """Group sessions whose clients fell silent together, or at most `extra_gap_ms` apart.

    Clients send something every third of their timeout.
    """
    groups: list[list[Session]] = []
    previous: Session | None = None
    for session in lost:
        max_gap_ms = (session.ping_interval_ms or facts.notice_delay_ms) + 2 * facts.tick_ms + extra_gap_ms
        if previous is None or session.silent_since - previous.silent_since > max_gap_ms:
            groups.append([])
        groups[-1].append(session)
        previous = session
    return groups


def _merge_clients_by_network(
    sessions_by_cause: Mapping[Cause, list[Session]], facts: LossFacts
) -> dict[Cause, list[Session]]:
    """Combine the clients of a network if all of them fell silent together, with open connections."""
    causes_by_network: dict[str, list[Cause]] = defaultdict(list)
    for cause, lost in sessions_by_cause.items():
        if cause.kind is LossKind.CLIENT and all(session.had_open_connection for session in lost):
            causes_by_network[guess_network(cause.subject)].append(cause)

    merged_by_cause = dict(sessions_by_cause)
    for network, causes in causes_by_network.items():
        lost = [session for cause in causes for session in sessions_by_cause[cause]]
        since = _find_first_silence_time(lost)
        until = _find_last_expiry_time(lost)
        if len(causes) > 1 and not facts.count_unaffected_sessions(network, since, until):
            for cause in causes:
                del merged_by_cause[cause]
            merged_by_cause[Cause(LossKind.NETWORK, network)] = lost
    return merged_by_cause


def _explain_repeated_losses(groups: Iterable[tuple[Cause, list[Session]]], facts: LossFacts) -> list[LossVerdict]:
    lost_by_address: dict[str, list[Session]] = defaultdict(list)
    for cause, sessions in groups:
        if cause.kind is LossKind.CLIENT:
            lost_by_address[cause.subject] += sessions

    verdicts: list[LossVerdict] = []
    for address, lost in lost_by_address.items():
        episodes = _split_by_time_of_silence(lost, facts, MAX_LOOP_PAUSE_MS)
        loop_verdicts = [loop for episode in episodes if (loop := _explain_crash_loop(address, episode, facts))]
        if loop_verdicts:
            verdicts += loop_verdicts
        elif pause_verdict := _explain_client_pauses(address, lost, facts):
            verdicts.append(pause_verdict)
    return verdicts


def _explain_crash_loop(address: str, lost: Sequence[Session], facts: LossFacts) -> LossVerdict | None:
    """Explain the losses of a client that restarts in a loop: most sessions are brief, and one follows the other."""
    brief_sessions = [session for session in lost if _was_used_briefly(session, facts)]
    are_most_brief = len(brief_sessions) > len(lost) / 2
    if len(brief_sessions) < MIN_LOOP_SESSIONS or not are_most_brief:
        return None

    brief_sessions.sort(key=lambda session: session.began_at)
    loop_duration_ms = brief_sessions[-1].began_at - brief_sessions[0].began_at
    overlap_count = sum((session.last_listed_at or 0) > later.began_at for session, later in pairwise(brief_sessions))
    do_many_overlap = overlap_count >= len(brief_sessions) / 2
    began_together = loop_duration_ms < facts.tick_ms
    if do_many_overlap or began_together:
        return None  # these are several clients

    if all(session.opened_at for session in brief_sessions):
        interval_s = loop_duration_ms / (len(brief_sessions) - 1) / 1000
        sentence = f"A client on {address} opens a new session every {interval_s:.1f} s and doesn't close it"
    else:  # the servers may have listed only some of them
        sentence = f"A client on {address} keeps opening new sessions and doesn't close them"
    evidence = f"{len(lost):,} of its sessions expired. It crashes or gives up soon after each start."
    return LossVerdict(
        kind=LossKind.CLIENT, subject=address, sentence=sentence, evidence=(evidence,), sessions=tuple(lost)
    )


def _was_used_briefly(session: Session, facts: LossFacts) -> bool:
    return is_brief_use(session.silent_since - session.began_at, session.timeout_ms, facts.tick_ms)


def _explain_client_pauses(address: str, lost: Sequence[Session], facts: LossFacts) -> LossVerdict | None:
    """Explain the losses of a client that is back within its timeout each time, and then loses that session too.

    If it's back before its session has expired, or its connections were closed, it didn't pause: it was started again.
    """
    repeatedly_lost: dict[Session, None] = {}  # a set that keeps the order
    longest_silence_ms = 0
    for session, later in pairwise(lost):
        is_same_client = facts.find_return_time(session) == later.began_at and not facts.was_replaced(session)
        was_back_soon = later.began_at <= session.expired_at + session.timeout_ms + facts.notice_delay_ms
        if is_same_client and was_back_soon:
            repeatedly_lost |= {session: None, later: None}
            longest_silence_ms = max(longest_silence_ms, later.began_at - session.silent_since)

    open_connection_count = sum(session.had_open_connection for session in repeatedly_lost)
    if open_connection_count <= len(repeatedly_lost) / 2:
        return None

    sessions = tuple(repeatedly_lost)
    timeout = _format_shortest_timeout(sessions)
    sentence = (
        f"The session timeout of {address} is too short for its pauses: it's {timeout}, and the "
        f"client was silent for up to {longest_silence_ms / 1000:.1f} s"
    )
    evidence = f"It lost {count(len(sessions), 'session')}, and was back soon each time."
    verdict = LossVerdict(
        kind=LossKind.TIMEOUT, subject=address, sentence=sentence, evidence=(evidence,), sessions=sessions
    )
    if _had_max_session_timeout(sessions, facts):
        return replace(verdict, evidence=(evidence, MAX_TIMEOUT_EVIDENCE), finding=Finding.LONGEST_TIMEOUT)
    return verdict


def _had_max_session_timeout(lost: Iterable[Session], facts: LossFacts) -> bool:
    return all(session.timeout_ms == facts.max_timeout_ms_by_server.get(session.server) for session in lost)


def _find_first_silence_time(lost: Iterable[Session]) -> int:
    return min(session.silent_since for session in lost)


def _find_last_expiry_time(lost: Iterable[Session]) -> int:
    return max(session.expired_at for session in lost)


# 5. How is it said?

PAUSED_LEADER_EVIDENCE = "It was the leader, which alone decides when sessions expire."
DEPOSED_LEADER_EVIDENCE = (
    "It was the leader, and another one was elected meanwhile. Until a leader that was frozen notices this, it tells "
    "clients that their sessions have expired."
)
MAX_TIMEOUT_EVIDENCE = "That timeout is the server's maxSessionTimeout: a client that asks for more gets no more."
NOT_CLOSED_SENTENCE = "Short sessions expired that owned no ephemeral znodes"
_PHRASE_BY_STATE = {
    ServerState.DOWN: "was down",
    ServerState.SILENT: "didn't answer",
    ServerState.CLOSING: "closed connections without an answer",
    ServerState.NOT_SERVING: "wasn't serving",
}


def _build_verdict(cause: Cause, lost: Sequence[Session], facts: LossFacts) -> LossVerdict:
    who_lost = _describe_lost_clients(lost)
    draft = LossVerdict(kind=cause.kind, subject=cause.subject, sentence=who_lost, evidence=(), sessions=tuple(lost))
    match cause.kind:
        case LossKind.SERVER:
            return _explain_server_failure(draft, facts)
        case LossKind.ELECTION | LossKind.ENSEMBLE:
            return _explain_election(draft, facts)
        case LossKind.CLIENT:
            return _explain_client_silence(draft, facts)
        case LossKind.LIMIT:
            limit = facts.max_client_cnxns
            sentence = f"{cause.subject} couldn't reconnect: it already had {limit:,} connections to each server"
            return replace(draft, sentence=sentence, evidence=(f"{who_lost}. The limit is maxClientCnxns.",))
        case LossKind.NETWORK:
            sentence = f"The clients in {cause.subject} were cut off or froze together: {who_lost}"
            return replace(draft, sentence=sentence, evidence=_describe_unaffected_sessions(draft, facts))

    unknown_verdict = replace(draft, sentence=f"{who_lost}. It's not known why")
    if any(session.address for session in lost):
        return unknown_verdict
    return replace(
        unknown_verdict, evidence=("zkdash hasn't seen these connections, so the clients' addresses aren't known.",)
    )


def _explain_server_failure(draft: LossVerdict, facts: LossFacts) -> LossVerdict:
    server = draft.subject
    lost = draft.sessions
    silent_since = _find_first_silence_time(lost)
    last_expired_at = _find_last_expiry_time(lost)
    failure = _find_longest_failure(server, lost, facts)
    verdict = replace(draft, sentence=f"{server} {_describe_failure(failure, facts)}: {_describe_lost_clients(lost)}")

    has_woken = failure.state is ServerState.SILENT and failure.end < last_expired_at and not failure.restarted
    was_deposed = facts.find_leader_at(failure.start) == server and facts.find_leader_at(last_expired_at) != server
    if has_woken and was_deposed:
        return replace(verdict, evidence=(DEPOSED_LEADER_EVIDENCE,), finding=Finding.PAUSED_LEADER)

    was_leader = facts.find_leader_at(silent_since) == server
    hit_clients_of_other_servers = any(session.server != server for session in lost)
    if was_leader and hit_clients_of_other_servers:
        return replace(verdict, evidence=(PAUSED_LEADER_EVIDENCE,), finding=Finding.PAUSED_LEADER)

    if replacement_evidence := _describe_replaced_sessions(lost, facts):
        return replace(verdict, evidence=(replacement_evidence,), finding=Finding.REPLACED_SESSION)

    if failure.restarted:
        verdict = replace(verdict, finding=Finding.RESTARTED_SERVER)
    if moved_count := facts.count_moved_sessions(server, failure.start, last_expired_at + facts.notice_delay_ms):
        evidence = f"{count(moved_count, 'other')} moved to another server in time. Do the lost ones know all servers?"
        verdict = replace(verdict, evidence=(evidence,))
    return verdict


def _find_longest_failure(server: str, lost: Sequence[Session], facts: LossFacts) -> ServerFailure:
    """Return the longest failure of a server between the time when these sessions were connected and their end."""
    silent_since = _find_first_silence_time(lost)
    last_connected_at = min(silent_since - facts.expiry_tolerance_ms, _find_earliest_last_listing(lost))
    failures = facts.find_failures(server, last_connected_at, _find_last_expiry_time(lost))
    return max(failures, key=lambda failure: failure.lasted_ms)


def _describe_failure(failure: ServerFailure, facts: LossFacts) -> str:
    duration = _format_whole_seconds(failure.lasted_ms)
    if failure.restarted:
        return f"restarted, which took {duration}" if failure.lasted_ms > facts.notice_delay_ms else "restarted"
    what_happened = _PHRASE_BY_STATE.get(failure.state, "failed")
    return f"{what_happened} for {duration}" if failure.end < facts.now else what_happened


def _explain_election(draft: LossVerdict, facts: LossFacts) -> LossVerdict:
    lost = draft.sessions
    if draft.kind is LossKind.ENSEMBLE:
        first_part = f"The ensemble had no quorum. {_describe_lost_clients(lost)}"
        when = "after that"
    else:
        first_part = _describe_lost_clients(lost)
        when = "after an election"

    if replacement_evidence := _describe_replaced_sessions(lost, facts):
        return replace(
            draft, sentence=f"{first_part} {when}", evidence=(replacement_evidence,), finding=Finding.REPLACED_SESSION
        )
    pronoun = "it" if len(lost) == 1 else "they"
    return replace(
        draft,
        sentence=f"{first_part}, because {pronoun} didn't reconnect within {_format_shortest_timeout(lost)} {when}",
    )


def _describe_replaced_sessions(lost: Sequence[Session], facts: LossFacts) -> str:
    """Say that clients opened new sessions instead of resuming theirs; "" unless most of them did."""
    replaced_count = sum(map(facts.was_replaced, lost))
    if replaced_count <= len(lost) / 2:
        return ""
    if len(lost) == 1:
        return "It opened a new session instead of resuming the old one."
    return f"{replaced_count:,} of them opened a new session instead of resuming the old one."


def _explain_client_silence(draft: LossVerdict, facts: LossFacts) -> LossVerdict:
    lost = draft.sessions
    since = _find_first_silence_time(lost)
    is_address_shared = facts.count_unaffected_sessions(draft.subject, since, _find_last_expiry_time(lost)) > 0
    who_lost = _describe_who_lost(draft.subject, len(lost), is_address_shared=is_address_shared)
    pronoun = "each" if is_address_shared and len(lost) > 1 else "it"
    what_it_did, finding = _describe_silence(lost, pronoun, facts)

    evidence = []
    if finding is Finding.FROZEN_CLIENT:
        returned_at = facts.find_return_time(lost[0]) or 0
        if len(lost) == 1 and returned_at > _find_last_expiry_time(lost):
            delay = _format_whole_seconds(returned_at - since)
            evidence.append(f"A new session came from this address {delay} after it fell silent.")
        if _had_max_session_timeout(lost, facts):
            evidence.append(MAX_TIMEOUT_EVIDENCE)
    evidence += _describe_unaffected_sessions(draft, facts)
    return replace(draft, sentence=f"{who_lost}: {pronoun} {what_it_did}", evidence=tuple(evidence), finding=finding)


def _describe_who_lost(address: str, session_count: int, *, is_address_shared: bool) -> str:
    """Say who lost this number of sessions. An address is shared if other clients on it kept theirs."""
    if is_address_shared and session_count == 1:
        return f"A client on {address} lost its session"
    if is_address_shared:
        return f"{count(session_count, 'client')} on {address} lost their sessions"
    if session_count == 1:
        return f"{address} lost its session"
    return f"{address} lost {session_count:,} sessions"


def _describe_silence(lost: Sequence[Session], pronoun: str, facts: LossFacts) -> tuple[str, Finding]:
    """Say what a client did instead of pinging."""
    timeout = _format_shortest_timeout(lost)
    if all(session.had_open_connection for session in lost):
        proof = f"{pronoun.capitalize()} was silent for at least {timeout}, with its connection open"
        return f"froze or was cut off. {proof}", Finding.FROZEN_CLIENT
    if all(map(facts.was_replaced, lost)):
        return "opened a new session without closing the old one", Finding.REPLACED_SESSION
    if any(_may_have_been_connected(session, facts) for session in lost):
        return f"froze, was cut off or ended, and was silent for at least {timeout}", Finding.NONE
    return f"ended without closing it, or didn't reconnect within {timeout}", Finding.ENDED_CLIENT


def _may_have_been_connected(session: Session, facts: LossFacts) -> bool:
    """Return whether its connection was open, was listed too rarely to tell, or was closed by an election."""
    if session.had_open_connection or facts.notice_delay_ms > session.ping_interval_ms:
        return True
    met_election = any((session.last_listed_at or 0) <= at <= session.expired_at for at in facts.election_times)
    return met_election and _find_time_closed_by_client(session, facts) == NEVER


def _describe_unaffected_sessions(draft: LossVerdict, facts: LossFacts) -> tuple[str, ...]:
    """Return the evidence that clears the servers."""
    since = _find_first_silence_time(draft.sessions)
    until = _find_last_expiry_time(draft.sessions)
    servers = sorted({session.server for session in draft.sessions})
    phrase_by_origin = {server: f"on {server}" for server in servers}
    phrase_by_origin[draft.subject] = f"from {draft.subject}"

    evidence = []
    for origin, phrase in phrase_by_origin.items():
        if unaffected_count := facts.count_unaffected_sessions(origin, since, until):
            verb = "wasn't" if unaffected_count == 1 else "weren't"
            evidence.append(f"{count(unaffected_count, 'other session')} {phrase} {verb} affected.")

    connected_at = min(since, _find_earliest_last_listing(draft.sessions))
    servers_and_leader = {*servers, facts.find_leader_at(since)}
    if not any(facts.find_failures(server, connected_at, until) for server in servers_and_leader):
        evidence.append(f"{listed(servers)} answered all the time.")
    return tuple(evidence)


def _describe_lost_clients(lost: Sequence[Session]) -> str:
    return f"{count(len(lost), 'client')} lost {'its session' if len(lost) == 1 else 'their sessions'}"


def _format_whole_seconds(duration_ms: int) -> str:
    return format_duration(round(duration_ms, -3))


def _format_shortest_timeout(lost: Iterable[Session]) -> str:
    """Return the shortest of their timeouts, because what is said about it is true for all of them."""
    return format_duration(min(session.timeout_ms for session in lost))


def _find_earliest_last_listing(lost: Iterable[Session]) -> int:
    """Return when the first of these connections was listed for the last time."""
    return min(session.last_listed_at or session.silent_since for session in lost)
