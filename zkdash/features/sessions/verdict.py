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
from zkdash.features.sessions.session import Session, is_brief_use
from zkdash.features.sessions.tracker import CLOCK_PRECISION_MS

MIN_LOOP_SESSIONS = 4
"""An address that loses this many sessions soon after they were opened has a client that restarts in a loop."""
MAX_LOOP_PAUSE_MS = 120_000
"""If it begins again after this time without a loss, that's another loop."""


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

    @property
    def label(self) -> str:
        """The cause in a word or two, for pages."""
        return _LABEL_BY_KIND.get(self, self.value.capitalize())


_LABEL_BY_KIND = {LossKind.ENSEMBLE: "No quorum", LossKind.TIMEOUT: "Short timeout", LossKind.UNKNOWN: "Unknown"}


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
    is_anything_known = session.timeout_ms or session.ephemeral_paths or session.client_alive_after
    if not is_anything_known:
        return False  # it may have been zkdash's own before a restart
    if session.opened_at is not None and session.ended_at - session.opened_at < session.timeout_ms:
        return False  # too young to expire, so somebody has ended it
    if not _was_client_heard_within_timeout(session):
        return True

    # Its client was alive, so somebody has ended it, unless a failure kept the pings from the leader.
    server_and_leader = session.server, facts.find_leader_at(session.silent_since)
    since = session.silent_since - facts.expiry_tolerance_ms
    return any(
        facts.find_failures(server, since, session.ended_at + LEADER_LOSS_NOTICE_MS) for server in server_and_leader
    )


def _was_client_heard_within_timeout(session: Session) -> bool:
    """Return whether a server received something from the client while it should have been silent."""
    if not session.timeout_ms or session.client_alive_after is None:
        return False
    return session.client_alive_after > session.silent_since


# 2. Why was each of them lost?


def _find_cause(session: Session, facts: LossFacts) -> Cause:
    return (
        _unknown_cause_if_facts_missing(session, facts)
        or _blame_election(session, facts)
        or _blame_server_of_replaced_session(session, facts)
        or _unknown_cause_if_zkdash_cut_off(session, facts)
        or _blame_long_server_failure(session, facts)
        or _blame_paused_leader(session, facts)
        or _blame_connection_limit(session, facts)
        or _blame_server_restart(session, facts)
        or _blame_client(session, facts)
        or UNKNOWN_CAUSE
    )


def _unknown_cause_if_facts_missing(session: Session, facts: LossFacts) -> Cause | None:
    # Without probes of its server, nothing proves that the client is to blame.
    was_probed = any(state.serves or state.fails for state in _find_server_states(session, facts))
    is_client_known = bool(session.timeout_ms and session.address)
    if is_client_known and was_probed:
        return None  # enough is known to look for the cause
    return UNKNOWN_CAUSE


def _blame_election(session: Session, facts: LossFacts) -> Cause | None:
    # An election closes every connection, and starts the time of every session again.
    elected_at = _find_time_of_election_that_cut_off(session, facts)
    if elected_at is None:
        return None

    # The ensemble still worked at this time.
    before_election_at = min(elected_at - 2 * session.timeout_ms, session.last_listed_at or 0) - facts.polling_delay_ms
    old_leader = facts.find_leader_at(before_election_at)

    if _had_left_before_election(session, facts, old_leader, elected_at):
        return Cause(LossKind.CLIENT, session.address)
    if facts.has_hit_connection_limit(session):
        return Cause(LossKind.LIMIT, session.address)
    if _did_server_stay_down_after_election(session, facts, since=before_election_at, elected_at=elected_at):
        return Cause(LossKind.SERVER, session.server)

    # zkdash may have noticed the new leader before its epoch, as if there had been two elections.
    for former_leader in (old_leader, facts.find_leader_at(elected_at - 1)):
        if _was_expired_by_deposed_leader(former_leader, session, facts):
            return Cause(LossKind.SERVER, former_leader)

    had_time_to_return = facts.now > session.expired_at + RECONNECT_WINDOW_MS
    if had_time_to_return and not facts.has_new_session_from_same_address(session):
        return Cause(LossKind.CLIENT, session.address)

    failed_states = {ServerState.DOWN, ServerState.SILENT}
    had_no_quorum = facts.was_fraction_of_servers_in(
        failed_states, min_fraction=0.5, since=before_election_at, until=elected_at
    )
    if had_no_quorum:
        return Cause(LossKind.ENSEMBLE)
    return _blame_server_of_replaced_session(session, facts) or Cause(LossKind.ELECTION)


def _did_server_stay_down_after_election(session: Session, facts: LossFacts, *, since: int, elected_at: int) -> bool:
    for failure in facts.find_failures(session.server, since, session.expired_at):
        had_begun_by_election = failure.started_at <= elected_at + facts.polling_delay_ms
        outlasted_session = failure.ended_at >= session.expired_at
        if had_begun_by_election and outlasted_session:
            return True
    return False


def _find_time_of_election_that_cut_off(session: Session, facts: LossFacts) -> int | None:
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
    if closed_at is None:
        return False

    # zkdash notices an election late, so compare with the start of the failure that caused it.
    for server in (session.server, old_leader):
        failures = facts.find_failures(server, session.last_listed_at or 0, elected_at)
        if any(closed_at <= failure.started_at < elected_at for failure in failures):
            return True
    return False


def _was_expired_by_deposed_leader(former_leader: str, session: Session, facts: LossFacts) -> bool:
    """Return whether a leader that had been frozen told the client that its session had expired."""
    tolerance_ms = facts.expiry_tolerance_ms
    for failure in facts.find_failures(former_leader, session.silent_since - tolerance_ms, session.expired_at):
        if not failure.is_freeze:
            continue

        # A client that is told so opens a new session after the leader wakes up, before the old one really expires.
        for other in facts.sessions_by_address[session.address]:
            is_new_session = other is not session and bool(other.earliest_opened_at)
            began_in_between = failure.ended_at - tolerance_ms <= other.began_at < session.expired_at
            if is_new_session and began_in_between:
                return True
    return False


def _blame_server_of_replaced_session(session: Session, facts: LossFacts) -> Cause | None:
    # ClickHouse never resumes a session, and Curator gives its own up after the timeout.
    failure = _find_failure_during_connection(session, facts)
    if failure is not None and failure.has_closed_connections and facts.was_replaced_by_new_session(session):
        return Cause(LossKind.SERVER, session.server)
    return None


def _unknown_cause_if_zkdash_cut_off(session: Session, facts: LossFacts) -> Cause | None:
    since = session.silent_since - facts.expiry_tolerance_ms
    until = session.expired_at

    # If no server answered, zkdash itself may have been cut off, and then its probes prove nothing.
    all_were_silent = facts.was_fraction_of_servers_in({ServerState.SILENT}, min_fraction=1.0, since=since, until=until)
    if not all_were_silent:
        return None
    if facts.has_lost_all_sessions(session.server, since, until):
        return None  # its clients didn't reach it either
    return _blame_server_restart(session, facts) or UNKNOWN_CAUSE  # a server that has restarted was really gone


def _blame_long_server_failure(session: Session, facts: LossFacts) -> Cause | None:
    failure = _find_long_server_failure(session, facts)
    if failure is None:
        return None
    was_last_seen_long_before = (session.last_listed_at or 0) < failure.started_at - facts.expiry_tolerance_ms
    if was_last_seen_long_before:
        return UNKNOWN_CAUSE  # its client may have gone before

    had_time_to_return = failure.ended_at < session.expired_at - session.ping_interval_ms
    if had_time_to_return and not facts.was_replaced_by_new_session(session):
        # The client could have resumed its session, so the failure alone doesn't explain the loss.
        return _blame_server_restart(session, facts) or UNKNOWN_CAUSE
    return _blame_connection_limit(session, facts) or Cause(LossKind.SERVER, session.server)


def _find_long_server_failure(session: Session, facts: LossFacts) -> ServerFailure | None:
    """Return a failure of its server that silenced a connected client, and lasted for half of its timeout."""
    closed_at = _find_time_closed_by_client(session, facts)
    since = session.silent_since - facts.expiry_tolerance_ms
    next_ping_at = session.silent_since + max(session.ping_interval_ms, CLOCK_PRECISION_MS)

    for failure in facts.find_failures(session.server, since, next_ping_at):
        was_connected = closed_at is None or closed_at > failure.started_at
        # If the client was still heard late in the failure, that isn't what silenced it.
        middle_of_failure_at = (failure.started_at + failure.ended_at) / 2
        was_heard_in_second_half = session.silent_since > middle_of_failure_at
        is_long = failure.lasted_ms >= session.timeout_ms // 2
        if was_connected and is_long and not was_heard_in_second_half:
            return failure
    return None


def _blame_paused_leader(session: Session, facts: LossFacts) -> Cause | None:
    # When a paused leader is back, it ends the sessions that it hasn't heard of.
    since = session.silent_since - facts.expiry_tolerance_ms
    expired_at = session.expired_at
    leader = facts.find_leader_at(since)
    if leader != facts.find_leader_at(expired_at):
        return None  # it was replaced, not only paused

    for pause in facts.find_failures(leader, since, expired_at):
        is_long = pause.lasted_ms >= session.min_outage_to_expire_ms - facts.tick_ms
        closed_at = _find_time_closed_by_client(session, facts)
        was_connected = closed_at is None or closed_at > pause.started_at + session.ping_interval_ms
        expired_by_end_of_pause = expired_at <= pause.ended_at + facts.expiry_tolerance_ms
        if is_long and was_connected and expired_by_end_of_pause:
            return Cause(LossKind.SERVER, leader)
    return None


def _blame_connection_limit(session: Session, facts: LossFacts) -> Cause | None:
    return Cause(LossKind.LIMIT, session.address) if facts.has_hit_connection_limit(session) else None


def _blame_server_restart(session: Session, facts: LossFacts) -> Cause | None:
    # A standalone server starts the time of every session again, so its restart is over when a client seems silent.
    failure = _find_failure_during_connection(session, facts)
    if failure is None:
        return None
    if failure.is_restart:
        return Cause(LossKind.SERVER, session.server)
    has_missed_ping = failure.lasted_ms >= session.ping_interval_ms
    if has_missed_ping and facts.was_replaced_by_new_session(session):
        return Cause(LossKind.SERVER, session.server)
    if failure.has_closed_connections:
        return UNKNOWN_CAUSE  # the server or the client may be to blame
    return None


def _blame_client(session: Session, facts: LossFacts) -> Cause | None:
    if _was_client_heard_within_timeout(session):
        return None

    # Probes may have missed that a server was frozen, but that shows in the times of its answers.
    has_client_disconnected = _find_time_closed_by_client(session, facts) is not None
    if not has_client_disconnected and _may_server_have_been_frozen(session, facts):
        return None
    if not has_client_disconnected and _may_server_have_been_cut_off(session, facts):
        return None
    if _may_leader_have_been_frozen(session, facts):
        return None
    if _may_server_behind_load_balancer_have_failed(session, facts):
        return None
    return Cause(LossKind.CLIENT, session.address)


def _may_server_have_been_frozen(session: Session, facts: LossFacts) -> bool:
    # The client's server only counts until the next ping was due.
    next_ping_at = min(session.silent_since + session.ping_interval_ms + facts.tick_ms, session.expired_at)
    return not facts.has_kept_answering(
        session.server, since=session.silent_since, until=next_ping_at, max_gap_ms=session.min_outage_to_expire_ms
    )


def _may_server_have_been_cut_off(session: Session, facts: LossFacts) -> bool:
    # A follower without its leader answers probes and clients until it notices, but can't pass their pings on.
    until = session.expired_at + LEADER_LOSS_NOTICE_MS
    states = find_states_during(facts.state_changes, session.silent_since + session.ping_interval_ms, until)
    was_there_election = any(session.silent_since <= at <= until for at in facts.election_times)
    return ServerState.NOT_SERVING in states.get(session.server, ()) and not was_there_election


def _may_leader_have_been_frozen(session: Session, facts: LossFacts) -> bool:
    leader = facts.find_leader_at(session.silent_since) or session.server  # a standalone server has no other leader
    max_gap_ms = session.min_outage_to_expire_ms - facts.tick_ms // 2  # followers report pings twice per tick
    return not facts.has_kept_answering(
        leader, since=session.silent_since, until=session.expired_at, max_gap_ms=max_gap_ms, is_leader=True
    )


def _may_server_behind_load_balancer_have_failed(session: Session, facts: LossFacts) -> bool:
    if ServerState.LOAD_BALANCER not in _find_server_states(session, facts):
        return False
    if facts.find_failures(session.server, session.silent_since - facts.expiry_tolerance_ms, session.expired_at):
        return True

    # Probes may only reach the healthy servers. One that is down stops listing the connection long before the expiry,
    # and one that was frozen lists it again afterwards.
    unlisted_before_expiry_ms = session.expired_at - (session.last_listed_at or 0)
    was_gone_early = unlisted_before_expiry_ms >= session.min_outage_to_expire_ms
    was_listed_after_expiry = unlisted_before_expiry_ms < -facts.expiry_tolerance_ms
    return was_gone_early or was_listed_after_expiry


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
    if session.disconnected_at:
        in_use_until = min(in_use_until, session.disconnected_at - 1)
    failures = facts.find_failures(session.server, since=after_last_listing, until=in_use_until)

    # A failure that has closed the connections explains more than one that hasn't.
    return max(failures, key=lambda failure: failure.has_closed_connections, default=None)


def _find_time_closed_by_client(session: Session, facts: LossFacts) -> int | None:
    """Return when a client had closed its connection; None if it's open, or a server may have closed it."""
    disconnected_at = session.disconnected_at
    if disconnected_at is None:
        return None

    # The client has closed the connection only if nothing else can have.
    last_listed_at = session.last_listed_at or 0
    if facts.find_failures(session.server, since=last_listed_at, until=disconnected_at - 1):
        return None
    if any(last_listed_at <= elected_at <= disconnected_at for elected_at in facts.election_times):
        return None
    if not facts.has_kept_answering(session.server, last_listed_at, disconnected_at, session.min_outage_to_expire_ms):
        return None  # its server may have paused
    if ServerState.LOAD_BALANCER in _find_server_states(session, facts):
        return None  # it lists the connections of another server each time
    return disconnected_at


# 3. Did it matter?


def _did_no_harm(session: Session, cause: Cause, facts: LossFacts) -> bool:
    is_no_server_to_blame = cause.kind in (LossKind.CLIENT, LossKind.UNKNOWN)
    return is_no_server_to_blame and facts.has_expired_harmlessly(session)


# 4. Which losses belong together?


class _LossGroup(NamedTuple):
    """Sessions that were lost together."""

    cause: Cause
    sessions: list[Session]


def _group_losses(cause_by_session: Mapping[Session, Cause], facts: LossFacts) -> list[_LossGroup]:
    """Group sessions, which are sorted by when they fell silent, by that moment and their cause."""
    sessions_by_cause_and_event: dict[tuple[Cause, int], list[Session]] = defaultdict(list)
    for moment_index, simultaneous_sessions in enumerate(_split_by_time_of_silence(cause_by_session.keys(), facts)):
        sessions_by_cause: dict[Cause, list[Session]] = defaultdict(list)
        for session in simultaneous_sessions:
            sessions_by_cause[cause_by_session[session]].append(session)

        for cause, sessions in _merge_clients_by_network(sessions_by_cause, facts).items():
            # One failure ends sessions with different timeouts, which seem to fall silent at different moments.
            failure = _find_last_failure_of_blamed_server(cause, sessions, facts)
            event_key = moment_index if failure is None else failure.started_at
            sessions_by_cause_and_event[cause, event_key] += sessions
    return [_LossGroup(cause, sessions) for (cause, _event_key), sessions in sessions_by_cause_and_event.items()]


def _find_last_failure_of_blamed_server(
    cause: Cause, lost_sessions: Sequence[Session], facts: LossFacts
) -> ServerFailure | None:
    if cause.kind is not LossKind.SERVER:
        return None
    server = cause.subject
    failures = facts.find_failures(server, since=0, until=_find_last_expiry_time(lost_sessions))
    return failures[-1] if failures else None


def _split_by_time_of_silence(
    lost_sessions: Iterable[Session], facts: LossFacts, extra_gap_ms: int = 0
) -> list[list[Session]]:
    """Group sessions whose clients fell silent together, or at most `extra_gap_ms` apart."""
    groups: list[list[Session]] = []
    previous: Session | None = None
    for session in lost_sessions:
        # Clients that are cut off at once have sent their last pings up to one interval apart.
        spread_ms = session.ping_interval_ms or facts.polling_delay_ms  # the interval is 0 if it isn't known
        max_gap_ms = spread_ms + 2 * facts.tick_ms + extra_gap_ms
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
    for cause, lost_sessions in sessions_by_cause.items():
        if cause.kind is LossKind.CLIENT and all(session.had_open_connection for session in lost_sessions):
            causes_by_network[guess_network(cause.subject)].append(cause)

    merged_by_cause = dict(sessions_by_cause)
    for network, causes in causes_by_network.items():
        lost_sessions = [session for cause in causes for session in sessions_by_cause[cause]]
        since = _find_first_silence_time(lost_sessions)
        until = _find_last_expiry_time(lost_sessions)
        has_several_addresses = len(causes) > 1
        if has_several_addresses and facts.count_unaffected_sessions(network, since, until) == 0:
            for cause in causes:
                del merged_by_cause[cause]
            merged_by_cause[Cause(LossKind.NETWORK, network)] = lost_sessions
    return merged_by_cause


def _explain_repeated_losses(groups: Iterable[_LossGroup], facts: LossFacts) -> list[LossVerdict]:
    lost_by_address: dict[str, list[Session]] = defaultdict(list)
    for cause, sessions in groups:
        if cause.kind is LossKind.CLIENT:
            lost_by_address[cause.subject] += sessions

    verdicts: list[LossVerdict] = []
    for address, lost_sessions in lost_by_address.items():
        loop_verdicts = []
        for consecutive_losses in _split_by_time_of_silence(lost_sessions, facts, extra_gap_ms=MAX_LOOP_PAUSE_MS):
            if loop_verdict := _explain_crash_loop(address, consecutive_losses, facts):
                loop_verdicts.append(loop_verdict)

        if loop_verdicts:
            verdicts += loop_verdicts
        elif pause_verdict := _explain_client_pauses(address, lost_sessions, facts):
            verdicts.append(pause_verdict)
    return verdicts


def _explain_crash_loop(address: str, lost_sessions: Sequence[Session], facts: LossFacts) -> LossVerdict | None:
    """Explain the losses of a client that restarts in a loop: most sessions are brief, and one follows the other."""
    brief_sessions = [session for session in lost_sessions if _was_used_briefly(session, facts)]
    are_most_brief = len(brief_sessions) > len(lost_sessions) / 2
    if len(brief_sessions) < MIN_LOOP_SESSIONS or not are_most_brief:
        return None

    brief_sessions.sort(key=lambda session: session.began_at)
    loop_duration_ms = brief_sessions[-1].began_at - brief_sessions[0].began_at
    overlap_count = sum(
        (session.last_listed_at or 0) > next_session.began_at for session, next_session in pairwise(brief_sessions)
    )
    do_many_overlap = overlap_count >= len(brief_sessions) / 2
    began_together = loop_duration_ms < facts.tick_ms
    if do_many_overlap or began_together:
        return None  # these are several clients

    if all(session.opened_at for session in brief_sessions):
        interval_s = loop_duration_ms / (len(brief_sessions) - 1) / 1000
        sentence = f"A client on {address} opens a new session every {interval_s:.1f} s and doesn't close it"
    else:  # the servers may have listed only some of them
        sentence = f"A client on {address} keeps opening new sessions and doesn't close them"
    evidence = f"{len(lost_sessions):,} of its sessions expired. It crashes or exits soon after each start."
    return LossVerdict(
        kind=LossKind.CLIENT, subject=address, sentence=sentence, evidence=(evidence,), sessions=tuple(lost_sessions)
    )


def _was_used_briefly(session: Session, facts: LossFacts) -> bool:
    return is_brief_use(session.silent_since - session.began_at, session.timeout_ms, facts.tick_ms)


def _explain_client_pauses(address: str, lost_sessions: Sequence[Session], facts: LossFacts) -> LossVerdict | None:
    """Explain the losses of a client that is back within its timeout each time, and then loses that session too."""
    repeatedly_lost: dict[Session, None] = {}  # a set that keeps the order
    longest_silence_ms = 0
    for session, next_session in pairwise(lost_sessions):
        is_same_client = facts.find_client_return_time(session) == next_session.began_at
        # A client that is back before its session has expired didn't pause: it was started again.
        was_restarted = facts.was_replaced_by_new_session(session)
        was_back_soon = next_session.began_at <= session.expired_at + session.timeout_ms + facts.polling_delay_ms
        if is_same_client and was_back_soon and not was_restarted:
            repeatedly_lost |= {session: None, next_session: None}
            longest_silence_ms = max(longest_silence_ms, next_session.began_at - session.silent_since)

    open_connection_count = sum(session.had_open_connection for session in repeatedly_lost)
    if open_connection_count <= len(repeatedly_lost) / 2:
        return None  # a client that only pauses keeps its connection

    sessions = tuple(repeatedly_lost)
    timeout = _format_shortest_timeout(sessions)
    sentence = (
        f"The session timeout of {address} is too short: it's {timeout}, but the "
        f"client paused for up to {longest_silence_ms / 1000:.1f} s"
    )
    evidence = f"It lost {count(len(sessions), 'session')} and reconnected soon after each."
    verdict = LossVerdict(
        kind=LossKind.TIMEOUT, subject=address, sentence=sentence, evidence=(evidence,), sessions=sessions
    )
    if _had_max_session_timeout(sessions, facts):
        return replace(verdict, evidence=(evidence, MAX_TIMEOUT_EVIDENCE), finding=Finding.LONGEST_TIMEOUT)
    return verdict


def _had_max_session_timeout(lost_sessions: Iterable[Session], facts: LossFacts) -> bool:
    return all(session.timeout_ms == facts.max_timeout_ms_by_server.get(session.server) for session in lost_sessions)


def _find_first_silence_time(lost_sessions: Iterable[Session]) -> int:
    return min(session.silent_since for session in lost_sessions)


def _find_last_expiry_time(lost_sessions: Iterable[Session]) -> int:
    return max(session.expired_at for session in lost_sessions)


# 5. How is it said?

PAUSED_LEADER_EVIDENCE = "It was the leader, and only the leader expires sessions."
DEPOSED_LEADER_EVIDENCE = (
    "It was the leader, and a new one was elected during the pause. Until the old leader notices, it tells "
    "clients that their sessions have expired."
)
MAX_TIMEOUT_EVIDENCE = "That timeout is the server's maxSessionTimeout, so clients can't request a longer one."
NOT_CLOSED_SENTENCE = "Short-lived sessions without ephemeral znodes expired"
_PHRASE_BY_STATE = {
    ServerState.DOWN: "was down",
    ServerState.SILENT: "was unresponsive",
    ServerState.CLOSING: "closed connections without responding",
    ServerState.NOT_SERVING: "wasn't serving requests",
}


def _build_verdict(cause: Cause, lost_sessions: Sequence[Session], facts: LossFacts) -> LossVerdict:
    who_lost_text = _describe_lost_clients(lost_sessions)
    draft_verdict = LossVerdict(
        kind=cause.kind, subject=cause.subject, sentence=who_lost_text, evidence=(), sessions=tuple(lost_sessions)
    )
    match cause.kind:
        case LossKind.SERVER:
            return _explain_server_failure(draft_verdict, facts)
        case LossKind.ELECTION | LossKind.ENSEMBLE:
            return _explain_election(draft_verdict, facts)
        case LossKind.CLIENT:
            return _explain_client_silence(draft_verdict, facts)
        case LossKind.LIMIT:
            limit = facts.max_client_cnxns
            sentence = f"{cause.subject} couldn't reconnect: it already had {limit:,} connections to each server"
            return replace(
                draft_verdict, sentence=sentence, evidence=(f"{who_lost_text}. The limit is maxClientCnxns.",)
            )
        case LossKind.NETWORK:
            sentence = f"Clients in {cause.subject} lost connectivity or paused at the same time: {who_lost_text}"
            return replace(
                draft_verdict, sentence=sentence, evidence=_list_evidence_that_clears_servers(draft_verdict, facts)
            )

    unknown_verdict = replace(draft_verdict, sentence=f"{who_lost_text}. Cause unknown")
    if any(session.address for session in lost_sessions):
        return unknown_verdict
    return replace(
        unknown_verdict, evidence=("zkdash never saw these connections, so the client addresses are unknown.",)
    )


def _explain_server_failure(draft_verdict: LossVerdict, facts: LossFacts) -> LossVerdict:
    server = draft_verdict.subject
    lost_sessions = draft_verdict.sessions
    silent_since = _find_first_silence_time(lost_sessions)
    last_expired_at = _find_last_expiry_time(lost_sessions)
    failure = _find_longest_failure(server, lost_sessions, facts)
    verdict = replace(
        draft_verdict, sentence=f"{server} {_describe_failure(failure, facts)}: {_describe_lost_clients(lost_sessions)}"
    )

    has_woken = failure.is_freeze and failure.ended_at < last_expired_at
    was_deposed = facts.find_leader_at(failure.started_at) == server and facts.find_leader_at(last_expired_at) != server
    if has_woken and was_deposed:
        return replace(verdict, evidence=(DEPOSED_LEADER_EVIDENCE,), finding=Finding.PAUSED_LEADER)

    was_leader = facts.find_leader_at(silent_since) == server
    hit_clients_of_other_servers = any(session.server != server for session in lost_sessions)
    if was_leader and hit_clients_of_other_servers:
        return replace(verdict, evidence=(PAUSED_LEADER_EVIDENCE,), finding=Finding.PAUSED_LEADER)

    if _were_most_replaced(lost_sessions, facts):
        replacement_evidence = _describe_replaced_sessions(lost_sessions, facts)
        return replace(verdict, evidence=(replacement_evidence,), finding=Finding.REPLACED_SESSION)

    if failure.is_restart:
        verdict = replace(verdict, finding=Finding.RESTARTED_SERVER)
    if moved_count := facts.count_moved_sessions(server, failure.started_at, last_expired_at + facts.polling_delay_ms):
        evidence = f"{count(moved_count, 'other client')} failed over to another server in time."
        verdict = replace(verdict, evidence=(evidence,))
    return verdict


def _find_longest_failure(server: str, lost_sessions: Sequence[Session], facts: LossFacts) -> ServerFailure:
    """Return the longest failure of a server between the time when these sessions were connected and their end."""
    silent_since = _find_first_silence_time(lost_sessions)
    last_connected_at = min(silent_since - facts.expiry_tolerance_ms, _find_first_disconnect_time(lost_sessions))
    failures = facts.find_failures(server, last_connected_at, _find_last_expiry_time(lost_sessions))
    return max(failures, key=lambda failure: failure.lasted_ms)


def _describe_failure(failure: ServerFailure, facts: LossFacts) -> str:
    duration = _format_whole_seconds(failure.lasted_ms)
    if failure.is_restart:
        is_duration_measurable = failure.lasted_ms > facts.polling_delay_ms
        return f"took {duration} to restart" if is_duration_measurable else "restarted"

    what_happened = _PHRASE_BY_STATE.get(failure.state, "failed")
    is_over = failure.ended_at < facts.now
    return f"{what_happened} for {duration}" if is_over else what_happened


def _explain_election(draft_verdict: LossVerdict, facts: LossFacts) -> LossVerdict:
    lost_sessions = draft_verdict.sessions
    if draft_verdict.kind is LossKind.ENSEMBLE:
        first_part = f"The ensemble had no quorum. {_describe_lost_clients(lost_sessions)}"
        when = "after quorum returned"
    else:
        first_part = _describe_lost_clients(lost_sessions)
        when = "after an election"

    if _were_most_replaced(lost_sessions, facts):
        replacement_evidence = _describe_replaced_sessions(lost_sessions, facts)
        return replace(
            draft_verdict,
            sentence=f"{first_part} {when}",
            evidence=(replacement_evidence,),
            finding=Finding.REPLACED_SESSION,
        )
    pronoun = "it" if len(lost_sessions) == 1 else "they"
    timeout = _format_shortest_timeout(lost_sessions)
    return replace(draft_verdict, sentence=f"{first_part}, because {pronoun} didn't reconnect within {timeout} {when}")


def _were_most_replaced(lost_sessions: Sequence[Session], facts: LossFacts) -> bool:
    replaced_count = sum(map(facts.was_replaced_by_new_session, lost_sessions))
    return replaced_count > len(lost_sessions) / 2


def _describe_replaced_sessions(lost_sessions: Sequence[Session], facts: LossFacts) -> str:
    """Say that clients opened new sessions instead of resuming theirs."""
    if len(lost_sessions) == 1:
        return "It opened a new session instead of resuming the old one."
    replaced_count = sum(map(facts.was_replaced_by_new_session, lost_sessions))
    return f"{replaced_count:,} of them opened a new session instead of resuming the old one."


def _explain_client_silence(draft_verdict: LossVerdict, facts: LossFacts) -> LossVerdict:
    address = draft_verdict.subject
    lost_sessions = draft_verdict.sessions
    silent_since = _find_first_silence_time(lost_sessions)
    last_expired_at = _find_last_expiry_time(lost_sessions)

    is_address_shared = facts.count_unaffected_sessions(address, silent_since, last_expired_at) > 0
    who_lost_text = _describe_who_lost(address, len(lost_sessions), is_address_shared=is_address_shared)
    pronoun = "each" if is_address_shared and len(lost_sessions) > 1 else "it"
    behaviour = _find_client_behaviour(lost_sessions, facts)
    sentence = f"{who_lost_text}: {pronoun} {behaviour.description}"

    evidence = []
    if behaviour.finding is Finding.FROZEN_CLIENT:
        returned_at = facts.find_client_return_time(lost_sessions[0])
        if len(lost_sessions) == 1 and returned_at is not None and returned_at > last_expired_at:
            delay = _format_whole_seconds(returned_at - silent_since)
            evidence.append(f"This address opened a new session {delay} after its last heartbeat.")
        if _had_max_session_timeout(lost_sessions, facts):
            evidence.append(MAX_TIMEOUT_EVIDENCE)
    evidence += _list_evidence_that_clears_servers(draft_verdict, facts)
    return replace(draft_verdict, sentence=sentence, evidence=tuple(evidence), finding=behaviour.finding)


def _describe_who_lost(address: str, session_count: int, *, is_address_shared: bool) -> str:
    """Say who lost this number of sessions. An address is shared if other clients on it kept theirs."""
    if is_address_shared and session_count == 1:
        return f"A client on {address} lost its session"
    if is_address_shared:
        return f"{count(session_count, 'client')} on {address} lost their sessions"
    if session_count == 1:
        return f"{address} lost its session"
    return f"{address} lost {session_count:,} sessions"


class _ClientBehaviour(NamedTuple):
    """What a client did instead of pinging."""

    description: str
    finding: Finding


def _find_client_behaviour(lost_sessions: Sequence[Session], facts: LossFacts) -> _ClientBehaviour:
    timeout = _format_shortest_timeout(lost_sessions)
    if all(session.had_open_connection for session in lost_sessions):
        silence = f"sent no heartbeat for at least {timeout} while its connection stayed open"
        return _ClientBehaviour(f"{silence}. Likely cause: client pause or network partition", Finding.FROZEN_CLIENT)
    if all(map(facts.was_replaced_by_new_session, lost_sessions)):
        return _ClientBehaviour("opened a new session without closing the old one", Finding.REPLACED_SESSION)
    if any(_may_have_been_connected(session, facts) for session in lost_sessions):
        return _ClientBehaviour(
            f"paused, lost connectivity or exited, and sent no heartbeat for at least {timeout}", Finding.NONE
        )
    return _ClientBehaviour(f"exited without closing it, or didn't reconnect within {timeout}", Finding.ENDED_CLIENT)


def _may_have_been_connected(session: Session, facts: LossFacts) -> bool:
    """Return whether its connection was open, was listed too rarely to tell, or was closed by an election."""
    was_listed_too_rarely_to_tell = facts.polling_delay_ms > session.ping_interval_ms
    if session.had_open_connection or was_listed_too_rarely_to_tell:
        return True

    # An election closes the connections of clients that are alive, too.
    had_election = any((session.last_listed_at or 0) <= at <= session.expired_at for at in facts.election_times)
    return had_election and _find_time_closed_by_client(session, facts) is None


def _list_evidence_that_clears_servers(draft_verdict: LossVerdict, facts: LossFacts) -> tuple[str, ...]:
    """Return the evidence that clears the servers."""
    since = _find_first_silence_time(draft_verdict.sessions)
    until = _find_last_expiry_time(draft_verdict.sessions)
    servers = sorted({session.server for session in draft_verdict.sessions})
    phrase_by_origin = {server: f"on {server}" for server in servers}
    phrase_by_origin[draft_verdict.subject] = f"from {draft_verdict.subject}"

    evidence = []
    for origin, phrase in phrase_by_origin.items():
        if unaffected_count := facts.count_unaffected_sessions(origin, since, until):
            verb = "wasn't" if unaffected_count == 1 else "weren't"
            evidence.append(f"{count(unaffected_count, 'other session')} {phrase} {verb} affected.")

    connected_at = min(since, _find_first_disconnect_time(draft_verdict.sessions))
    servers_and_leader = {*servers, facts.find_leader_at(since)}
    has_any_failed = any(facts.find_failures(server, connected_at, until) for server in servers_and_leader)
    states = find_states_during(facts.state_changes, connected_at, until)
    was_any_unseen = any(ServerState.NOT_REACHABLE in states.get(server, ()) for server in servers)
    if not has_any_failed and not was_any_unseen:
        evidence.append(f"{listed(servers)} {'was' if len(servers) == 1 else 'were'} responsive throughout.")
    return tuple(evidence)


def _describe_lost_clients(lost_sessions: Sequence[Session]) -> str:
    their_sessions = "its session" if len(lost_sessions) == 1 else "their sessions"
    return f"{count(len(lost_sessions), 'client')} lost {their_sessions}"


def _format_whole_seconds(duration_ms: int) -> str:
    return format_duration(round(duration_ms, -3))


def _format_shortest_timeout(lost_sessions: Iterable[Session]) -> str:
    """Return the shortest of their timeouts, because what is said about it is true for all of them."""
    return format_duration(min(session.timeout_ms for session in lost_sessions))


def _find_first_disconnect_time(lost_sessions: Iterable[Session]) -> int:
    # A connection ended after it was last listed or, if it never was, when its client fell silent.
    return min(session.last_listed_at or session.silent_since for session in lost_sessions)
