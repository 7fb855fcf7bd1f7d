"""What is known about an ensemble and its sessions, as answers to the questions that `verdict.py` asks. Pure."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import accumulate, pairwise

from zkdash.ensemble.networks import guess_network
from zkdash.ensemble.server_states import (
    ServerState,
    ServerStateChange,
    find_resumed_leaders,
    find_states_at,
    find_states_during,
)
from zkdash.features.sessions.known import ANY_LEADER, CLOCK_PRECISION_MS
from zkdash.features.sessions.session import Session, is_brief_use

RECONNECT_WINDOW_MS = 60_000
"""How long after a loss a new session from the same address still counts as the client's return."""
LEADER_LOSS_NOTICE_MS = 15_000
"""How long a server may take to notice that it has lost its leader (syncLimit)."""
MAX_RETURN_CANDIDATES = 50
"""How many new sessions are compared with a lost one to find its client's return."""


@dataclass(frozen=True, slots=True)
class ServerFailure:
    """A period (UTC ms) in which a server didn't serve, with its first state."""

    state: ServerState
    start: int
    end: int
    restarted: bool = False

    @property
    def lasted_ms(self) -> int:
        return self.end - self.start

    @property
    def has_closed_connections(self) -> bool:
        """Whether the server's process has ended. If it's only silent, zkdash may be the one that is cut off."""
        return self.restarted or self.state is ServerState.DOWN


@dataclass(frozen=True, slots=True)
class _StatePeriod:
    """The time (UTC ms) from one change of a server's state to the next one."""

    start: int
    end: int
    state_by_server: Mapping[str, ServerState]


@dataclass(slots=True)
class _Lifetimes:
    """The sessions of a server, an address or a network: when the open ones began, and the times of the others."""

    open_since: list[int] = field(default_factory=list)
    ended_periods: list[tuple[int, int]] = field(default_factory=list)

    def add(self, began_at: int, ended_at: int | None) -> None:
        if ended_at is None:
            self.open_since.append(began_at)
        else:
            self.ended_periods.append((began_at, ended_at))


@dataclass(eq=False)
class LossFacts:
    """What is known about an ensemble at `now` (UTC ms). Creating it is cheap: the work is done when it's asked."""

    sessions: list[Session]
    state_changes: list[ServerStateChange]
    """The changes of its servers' states, sorted by time."""
    now: int
    tick_ms: int
    notice_delay_ms: int
    """The longest time between two probes or polls, so zkdash may notice something this much later."""
    max_client_cnxns: int
    """How many connections one address may have to one server; 0 for no limit."""
    answer_times_by_server: Mapping[str, Sequence[int]]
    """When each server answered, sorted."""
    start_times_by_server: Mapping[str, Sequence[int]] = field(default_factory=dict)
    """When each server began to serve, sorted."""
    max_timeout_ms_by_server: Mapping[str, int] = field(default_factory=dict)
    """maxSessionTimeout (ms) of the servers that report it."""
    _return_times_by_address: dict[str, dict[Session, int]] = field(default_factory=dict, init=False)
    _at_limit_cache: dict[tuple[str, int], bool] = field(default_factory=dict, init=False)

    @property
    def expiry_tolerance_ms(self) -> int:
        """How far the time of an expiry may be off."""
        return 2 * self.tick_ms + self.notice_delay_ms

    @property
    def _end_of_ongoing(self) -> int:
        """The end of what still lasts."""
        return self.now + 1

    # Servers

    @cached_property
    def _leader_changes(self) -> list[ServerStateChange]:
        # A leader that was frozen claims to lead until it notices another one. Such claims are left out.
        is_valid_by_claim = find_resumed_leaders(self.state_changes)
        leader_claims = [change for change in self.state_changes if change.now is ServerState.LEADER]
        return [claim for claim in leader_claims if is_valid_by_claim.get(claim, True)]

    @cached_property
    def election_times(self) -> list[int]:
        """When zkdash noticed each new leader."""
        pairs = pairwise(self._leader_changes)
        return [new.at for old, new in pairs if (new.server, new.epoch) != (old.server, old.epoch)]

    def find_leader_at(self, at: int) -> str:
        """Return the server that led at a time, or last before it."""
        return next((change.server for change in reversed(self._leader_changes) if change.at <= at), "")

    @cached_property
    def _failures_by_server(self) -> dict[str, list[ServerFailure]]:
        failures_by_server: dict[str, list[ServerFailure]] = defaultdict(list)
        first_change_by_failing_server: dict[str, ServerStateChange] = {}
        for change in self.state_changes:
            if change.now.fails:
                first_change_by_failing_server.setdefault(change.server, change)
            elif first_change := first_change_by_failing_server.pop(change.server, None):
                failures_by_server[change.server].append(self._build_failure(first_change, end=change.at))
            if change.restarted:
                self._add_restart_to_failures(failures_by_server[change.server], change)

        for server, first_change in first_change_by_failing_server.items():
            failures_by_server[server].append(self._build_failure(first_change, end=self._end_of_ongoing))
        return failures_by_server

    def _build_failure(self, first_change: ServerStateChange, *, end: int) -> ServerFailure:
        last_answered_at = self._find_last_answer_time(first_change.server, first_change.at)
        return ServerFailure(state=first_change.now, start=last_answered_at, end=end)

    def _add_restart_to_failures(self, failures: list[ServerFailure], change: ServerStateChange) -> None:
        """Mark a server's last failure as a restart, or add one that was too short for the probes.

        Only a full probe shows a restart, which may be much later.
        """
        earlier_starts = [at for at in self.start_times_by_server.get(change.server, ()) if at <= change.at]
        back_at = earlier_starts[-1] if earlier_starts else change.at

        ends_last_failure = bool(failures) and back_at - failures[-1].end <= self.notice_delay_ms
        if ends_last_failure:
            failures[-1] = replace(failures[-1], restarted=True)
        else:
            since = self._find_last_answer_time(change.server, back_at - CLOCK_PRECISION_MS)
            failures.append(ServerFailure(ServerState.DOWN, start=since, end=back_at, restarted=True))

    def _find_last_answer_time(self, server: str, before: int) -> int:
        """Return when a server answered last before a time."""
        times = self.answer_times_by_server.get(server, ())
        earlier_count = bisect_right(times, before)
        return times[earlier_count - 1] if earlier_count else before

    def find_failures(self, server: str, since: int, until: int) -> list[ServerFailure]:
        """Return the failures of a server that overlap [since, until]."""
        return [
            failure
            for failure in self._failures_by_server.get(server, ())
            if failure.start <= until and failure.end >= since
        ]

    def has_kept_answering(
        self, server: str, since: int, until: int, max_gap_ms: int, *, is_leader: bool = False
    ) -> bool:
        """Return whether a server answered before, during and after [since, until] without a gap of `max_gap_ms` ms."""
        answer_times = list(self.answer_times_by_server.get(server, ()))
        if is_leader:
            # Transactions and dumps show that it was at work.
            answer_times += self.answer_times_by_server.get(ANY_LEADER, ())
        answer_times.sort()

        last_before_index = bisect_right(answer_times, since) - 1
        first_after_index = bisect_left(answer_times, until)
        if last_before_index < 0 or first_after_index >= len(answer_times):
            return False
        return all(
            later - earlier < max_gap_ms
            for earlier, later in pairwise(answer_times[last_before_index : first_after_index + 1])
        )

    @cached_property
    def _state_periods(self) -> list[_StatePeriod]:
        change_times = [change.at for change in self.state_changes]
        return [
            _StatePeriod(start, end, find_states_at(self.state_changes, start))
            for start, end in pairwise([*change_times, self._end_of_ongoing])
        ]

    def were_servers_ever_in(self, states: Set[ServerState], *, min_fraction: float, since: int, until: int) -> bool:
        """Return whether this fraction of the servers was in one of these states at any one moment."""
        for period in self._state_periods:
            if period.start > until or period.end < since:
                continue
            matching_count = sum(state in states for state in period.state_by_server.values())
            if matching_count >= min_fraction * len(period.state_by_server):
                return True
        return False

    # Sessions

    @cached_property
    def sessions_by_address(self) -> dict[str, list[Session]]:
        """The sessions with a known address, in the order in which they began."""
        sessions_by_address: dict[str, list[Session]] = defaultdict(list)
        for session in sorted(self.sessions, key=lambda session: session.began_at):
            if session.address:
                sessions_by_address[session.address].append(session)
        return sessions_by_address

    @cached_property
    def _lifetimes_by_origin(self) -> dict[str, _Lifetimes]:
        """By server, by address and by network."""
        lifetimes_by_origin: dict[str, _Lifetimes] = defaultdict(_Lifetimes)
        for address, sessions in list(self.sessions_by_address.items()):
            network = guess_network(address)
            for session in sessions:
                used_until = self._find_end_of_use(session)
                lifetimes_by_origin[address].add(session.began_at, used_until)
                lifetimes_by_origin[network].add(session.began_at, used_until)

                arrived_at = session.began_at
                for server, left_at in session.earlier_servers:
                    lifetimes_by_origin[server].add(arrived_at, left_at)
                    arrived_at = left_at
                lifetimes_by_origin[session.server].add(arrived_at, used_until)

        for lifetimes in lifetimes_by_origin.values():
            lifetimes.open_since.sort()
        return lifetimes_by_origin

    def _find_end_of_use(self, session: Session) -> int | None:
        """Return when a session was closed or its client fell silent; None if it's still open."""
        if session.has_expired:
            return session.silent_since
        if session.ended_at is not None:
            return session.ended_at
        if session.last_listed_at is not None and session.last_listed_at < self.now - RECONNECT_WINDOW_MS:
            return session.last_listed_at  # local and read-only sessions end without a trace
        return None

    def count_unaffected_sessions(self, origin: str, since: int, until: int) -> int:
        """Return how many sessions of a server, an address or a network were open all the time."""
        lifetimes = self._lifetimes_by_origin[origin]
        still_open_count = bisect_left(lifetimes.open_since, since)
        ended_later_count = sum(began < since and until < end for began, end in lifetimes.ended_periods)
        return still_open_count + ended_later_count

    def has_lost_all_sessions(self, server: str, since: int, until: int) -> bool:
        """Return whether a server had several sessions, and none of them survived."""
        ended_count = sum(
            began < since <= end <= until for began, end in self._lifetimes_by_origin[server].ended_periods
        )
        return ended_count > 1 and not self.count_unaffected_sessions(server, since, until)

    def count_moved_sessions(self, server: str, since: int, until: int) -> int:
        """Return how many sessions moved from a server to another one in [since, until]."""
        return sum(
            any(left_server == server and since <= at <= until for left_server, at in session.earlier_servers)
            for session in self.sessions
        )

    def has_hit_connection_limit(self, session: Session) -> bool:
        """Return whether a client had no connection, and its address was at the limit of all serving servers."""
        if not self.max_client_cnxns or session.had_open_connection:
            return False

        silent_since_s = session.silent_since // 1000  # one answer for all sessions of that second
        key = (session.address, silent_since_s)
        if key not in self._at_limit_cache:
            self._at_limit_cache[key] = self._was_address_at_limit(session)
        return self._at_limit_cache[key]

    def _was_address_at_limit(self, session: Session) -> bool:
        expired_at = session.expired_at
        connections_by_server: Counter[str] = Counter()
        for other in self.sessions_by_address[session.address]:
            was_still_listed = (other.last_listed_at or 0) >= expired_at - 2 * self.notice_delay_ms
            if other.began_at < expired_at and was_still_listed:
                connections_by_server[other.server] += 1

        states_by_server = find_states_during(self.state_changes, session.silent_since, expired_at)
        serving_servers = [
            server for server in states_by_server if all(state.serves for state in states_by_server[server])
        ]
        return bool(serving_servers) and all(
            connections_by_server[server] >= self.max_client_cnxns for server in serving_servers
        )

    def has_expired_harmlessly(self, session: Session) -> bool:
        """Return whether an expired session was only used for a moment, owned nothing, and had no connection left."""
        if not session.has_expired or not session.is_known_to_own_nothing or session.had_open_connection:
            return False
        if session.opened_after is None or session.last_used_at is None:
            return False

        used_ms = session.last_used_at - session.opened_after
        timeout_ms = session.expired_at - session.last_used_at
        return is_brief_use(used_ms, timeout_ms, self.tick_ms)

    # Clients that come back

    def has_later_session(self, session: Session) -> bool:
        """Return whether any session of the same address appeared around a loss. It may be another client's."""
        sessions_of_address = self.sessions_by_address[session.address]
        next_index = bisect_right(
            sessions_of_address, _get_last_connected_at(session), key=lambda other: other.began_at
        )
        if next_index == len(sessions_of_address):
            return False
        next_session = sessions_of_address[next_index]
        return next_session.began_at <= session.expired_at + RECONNECT_WINDOW_MS

    def find_return_time(self, session: Session) -> int | None:
        """Return when the client of a lost session opened a new one; None if it didn't, or that isn't known."""
        if session.address not in self._return_times_by_address:
            self._return_times_by_address[session.address] = self._find_return_times(session.address)
        return self._return_times_by_address[session.address].get(session)

    def was_replaced(self, session: Session) -> bool:
        """Return whether the client opened a new session while it could still have resumed this one."""
        returned_at = self.find_return_time(session)
        return returned_at is not None and returned_at < session.expired_at - self.tick_ms

    def _find_return_times(self, address: str) -> dict[Session, int]:
        """Return when the clients of an address came back. A new session is the return of only one of them."""
        sessions = self.sessions_by_address[address]
        lost_sessions = sorted((session for session in sessions if session.has_expired), key=_get_last_connected_at)
        lost_on_shared_address = self._find_losses_outlived_by_others(sessions)
        candidates = [session for session in sessions if self._may_be_a_return(session)]

        returned_at_by_session = {}
        for lost in lost_sessions:
            first_index = bisect_right(candidates, _get_last_connected_at(lost), key=lambda other: other.began_at)
            next_candidates = candidates[first_index : first_index + MAX_RETURN_CANDIDATES]
            for index, candidate in enumerate(next_candidates, start=first_index):
                if _is_same_client(lost, candidate, is_address_shared=lost in lost_on_shared_address):
                    returned_at_by_session[lost] = candidate.began_at
                    del candidates[index]  # it can't be the return of another client too
                    break
        return returned_at_by_session

    def _may_be_a_return(self, session: Session) -> bool:
        is_known_to_be_new = session.opened_after is not None
        return is_known_to_be_new and not self.has_expired_harmlessly(session)

    def _find_losses_outlived_by_others(self, sessions: Sequence[Session]) -> set[Session]:
        """Return the expired sessions beside which another one stayed in use. `sessions` are sorted by their start."""
        end_times = [self._find_end_of_use(session) or self._end_of_ongoing for session in sessions]
        latest_end_so_far = list(accumulate(end_times, max))

        outlived_sessions = set()
        for session in sessions:
            if not session.has_expired:
                continue
            # All sessions up to this index began while this one was still connected, or earlier.
            index = bisect_right(sessions, _get_last_connected_at(session), key=lambda other: other.began_at) - 1
            if latest_end_so_far[index] > session.expired_at:
                outlived_sessions.add(session)
        return outlived_sessions


def _get_last_connected_at(session: Session) -> int:
    """Return the last time when a lost session is known to have had a connection."""
    return max(session.last_listed_at or session.silent_since, session.began_at)


def _is_same_client(lost: Session, new: Session, *, is_address_shared: bool) -> bool:
    """Return whether a later session of the same address belongs to the same client.

    If other clients use the address too, only the same ephemeral znode shows that.
    """
    may_be_older = (new.opened_after or 0) < _get_last_connected_at(lost) - LEADER_LOSS_NOTICE_MS
    came_too_late = new.began_at > lost.expired_at + RECONNECT_WINDOW_MS
    if may_be_older or came_too_late or new.timeout_ms != lost.timeout_ms:
        return False
    if not is_address_shared:
        return True

    common_ephemerals = set(lost.paths or ()) & set(new.paths or ())
    return bool(common_ephemerals)
