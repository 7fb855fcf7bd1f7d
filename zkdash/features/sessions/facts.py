"""What is known about an ensemble and its sessions, as answers to the questions that `verdict.py` asks. Pure."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import accumulate, pairwise
from operator import attrgetter

from cachetools import cachedmethod

from zkdash.ensemble.networks import guess_network
from zkdash.ensemble.server_states import (
    ServerState,
    ServerStateChange,
    find_resumed_leaders,
    find_states_at,
    find_states_during,
)
from zkdash.features.sessions.session import Session, is_brief_use
from zkdash.features.sessions.tracker import ANY_LEADER_KEY, CLOCK_PRECISION_MS, NO_LEADER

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
    started_at: int
    ended_at: int
    is_restart: bool = False

    @property
    def lasted_ms(self) -> int:
        return self.ended_at - self.started_at

    @property
    def is_freeze(self) -> bool:
        """Whether the server didn't answer, but its process went on."""
        return self.state is ServerState.SILENT and not self.is_restart

    @property
    def has_closed_connections(self) -> bool:
        """Whether the server's process has ended."""
        # A server that is only silent may still have them: zkdash may be the one that is cut off.
        return self.is_restart or self.state is ServerState.DOWN


@dataclass(frozen=True, slots=True)
class _StatePeriod:
    """The time (UTC ms) from one change of a server's state to the next one."""

    started_at: int
    ended_at: int
    state_by_server: Mapping[str, ServerState]


@dataclass(slots=True)
class _SessionLifetimes:
    """The sessions of a server, an address or a network: when the open ones began, and the times of the others."""

    start_times_of_open: list[int] = field(default_factory=list)
    ended_periods: list[tuple[int, int]] = field(default_factory=list)

    def add(self, began_at: int, ended_at: int | None) -> None:
        if ended_at is None:
            self.start_times_of_open.append(began_at)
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
    polling_delay_ms: int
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
    _connection_limit_cache: dict[tuple[str, int], bool] = field(default_factory=dict, init=False)

    def __post_init__(self) -> None:
        # A server with which TLS fails does respond, and may serve its clients as usual.
        self.state_changes = [
            replace(change, now=ServerState.NOT_REACHABLE) if change.is_tls_failure else change
            for change in self.state_changes
        ]

    @property
    def expiry_tolerance_ms(self) -> int:
        """How far the time of an expiry may be off."""
        # Sessions only expire on the leader's ticks, and zkdash only notices that on its next poll.
        return 2 * self.tick_ms + self.polling_delay_ms

    @property
    def _just_after_now(self) -> int:
        """The end of what still lasts."""
        return self.now + 1

    # Servers

    @cached_property
    def _leader_changes(self) -> list[ServerStateChange]:
        changes_to_leader = [change for change in self.state_changes if change.now is ServerState.LEADER]
        # A leader that was frozen claims to lead until it notices another one. Such claims are left out.
        still_leads_by_change = find_resumed_leaders(self.state_changes)
        return [change for change in changes_to_leader if still_leads_by_change.get(change, True)]

    @cached_property
    def election_times(self) -> list[int]:
        """When zkdash noticed each new leader."""
        return [
            change.at
            for previous, change in pairwise(self._leader_changes)
            if (change.server, change.epoch) != (previous.server, previous.epoch)
        ]

    def find_leader_at(self, at: int) -> str:
        """Return the server that led at a time, or last before it."""
        for change in reversed(self._leader_changes):
            if change.at <= at:
                return change.server
        return NO_LEADER

    @cached_property
    def _failures_by_server(self) -> dict[str, list[ServerFailure]]:
        failures_by_server: dict[str, list[ServerFailure]] = defaultdict(list)
        first_change_by_failing_server: dict[str, ServerStateChange] = {}
        for change in self.state_changes:
            new_state = change.now
            if new_state.fails:
                first_change_by_failing_server.setdefault(change.server, change)
            elif first_change := first_change_by_failing_server.pop(change.server, None):  # it has recovered
                failures_by_server[change.server].append(self._build_failure(first_change, ended_at=change.at))
            if change.restarted:
                self._add_restart_to_failures(failures_by_server[change.server], change)

        # These servers are still failing.
        for server, first_change in first_change_by_failing_server.items():
            failures_by_server[server].append(self._build_failure(first_change, ended_at=self._just_after_now))
        return failures_by_server

    def _build_failure(self, first_change: ServerStateChange, *, ended_at: int) -> ServerFailure:
        failed_state = first_change.now
        # It may have begun right after the last answer, before a probe noticed it.
        last_answered_at = self._find_last_answer_time(first_change.server, before=first_change.at)
        return ServerFailure(failed_state, started_at=last_answered_at, ended_at=ended_at)

    def _add_restart_to_failures(self, failures: list[ServerFailure], change: ServerStateChange) -> None:
        """Mark a server's last failure as a restart, or add one that was too short for the probes."""
        # Only a full probe shows a restart, which may be much later than the start itself.
        earlier_start_times = [at for at in self.start_times_by_server.get(change.server, ()) if at <= change.at]
        restarted_at = earlier_start_times[-1] if earlier_start_times else change.at

        ends_last_failure = bool(failures) and restarted_at - failures[-1].ended_at <= self.polling_delay_ms
        if ends_last_failure:
            failures[-1] = replace(failures[-1], is_restart=True)
        else:  # it was too quick for the probes to see a failure
            stopped_at = self._find_last_answer_time(change.server, before=restarted_at - CLOCK_PRECISION_MS)
            failures.append(ServerFailure(ServerState.DOWN, stopped_at, ended_at=restarted_at, is_restart=True))

    def _find_last_answer_time(self, server: str, *, before: int) -> int:
        """Return when a server answered last before a time."""
        answer_times = self.answer_times_by_server.get(server, ())
        earlier_count = bisect_right(answer_times, before)
        if not earlier_count:
            return before  # no answer is known, so assume the latest possible one
        return answer_times[earlier_count - 1]

    def find_failures(self, server: str, since: int, until: int) -> list[ServerFailure]:
        """Return the failures of a server that overlap [since, until]."""
        return [
            failure
            for failure in self._failures_by_server.get(server, ())
            if failure.started_at <= until and failure.ended_at >= since
        ]

    def has_kept_answering(
        self, server: str, since: int, until: int, max_gap_ms: int, *, is_leader: bool = False
    ) -> bool:
        """Return whether a server answered before, during and after [since, until] without a gap of `max_gap_ms` ms."""
        answer_times = list(self.answer_times_by_server.get(server, ()))
        if is_leader:
            # Transactions and dumps show that it was at work.
            answer_times += self.answer_times_by_server.get(ANY_LEADER_KEY, ())
        answer_times.sort()

        last_before_index = bisect_right(answer_times, since) - 1
        first_after_index = bisect_left(answer_times, until)
        if last_before_index < 0 or first_after_index >= len(answer_times):
            return False  # its answers don't cover the whole time
        return all(
            later - earlier < max_gap_ms
            for earlier, later in pairwise(answer_times[last_before_index : first_after_index + 1])
        )

    @cached_property
    def _state_periods(self) -> list[_StatePeriod]:
        change_times = [change.at for change in self.state_changes]
        return [
            _StatePeriod(start, end, find_states_at(self.state_changes, start))
            for start, end in pairwise([*change_times, self._just_after_now])
        ]

    def was_fraction_of_servers_in(
        self, states: Set[ServerState], *, min_fraction: float, since: int, until: int
    ) -> bool:
        """Return whether this fraction of the servers was in one of these states at any one moment."""
        for period in self._state_periods:
            if period.started_at > until or period.ended_at < since:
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
    def _lifetimes_by_origin(self) -> dict[str, _SessionLifetimes]:
        # A session has three origins: its client's address, that address's network, and its server.
        lifetimes_by_origin: dict[str, _SessionLifetimes] = defaultdict(_SessionLifetimes)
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
            lifetimes.start_times_of_open.sort()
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
        # Those that were in use from before `since` until after `until`.
        still_open_count = bisect_left(lifetimes.start_times_of_open, since)
        ended_later_count = sum(began_at < since and until < ended_at for began_at, ended_at in lifetimes.ended_periods)
        return still_open_count + ended_later_count

    def has_lost_all_sessions(self, server: str, since: int, until: int) -> bool:
        """Return whether a server had several sessions, and none of them survived."""
        ended_count = sum(
            began_at < since <= ended_at <= until
            for began_at, ended_at in self._lifetimes_by_origin[server].ended_periods
        )
        if ended_count <= 1:
            return False  # a single loss says nothing about the server
        return self.count_unaffected_sessions(server, since, until) == 0

    def count_moved_sessions(self, server: str, since: int, until: int) -> int:
        """Return how many sessions moved from a server to another one in [since, until]."""
        return sum(
            any(left_server == server and since <= at <= until for left_server, at in session.earlier_servers)
            for session in self.sessions
        )

    def has_hit_connection_limit(self, session: Session) -> bool:
        """Return whether a client had no connection, and its address was at the limit of all serving servers."""
        if self.max_client_cnxns == 0:
            return False  # there is no limit
        if session.had_open_connection:
            return False  # it needed no new connection

        return self._was_address_at_connection_limit(session)

    @cachedmethod(
        attrgetter("_connection_limit_cache"),
        key=lambda _self, session: (session.address, session.silent_since // 1000),  # one result for each second
    )
    def _was_address_at_connection_limit(self, session: Session) -> bool:
        expired_at = session.expired_at
        connections_by_server: Counter[str] = Counter()
        for other in self.sessions_by_address[session.address]:
            was_still_listed = (other.last_listed_at or 0) >= expired_at - 2 * self.polling_delay_ms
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
        if not session.has_expired:
            return False
        if session.had_open_connection or not session.has_certainly_no_ephemerals:
            return False  # its client may still have needed it
        if session.earliest_opened_at is None or session.last_used_at is None:
            return False  # it may have been in use for long

        used_ms = session.last_used_at - session.earliest_opened_at
        timeout_ms = session.expired_at - session.last_used_at
        return is_brief_use(used_ms, timeout_ms, self.tick_ms)

    # Clients that come back

    def has_new_session_from_same_address(self, session: Session) -> bool:
        """Return whether any session of the same address appeared around a loss. It may be another client's."""
        sessions_of_address = self.sessions_by_address[session.address]
        next_index = _find_index_of_first_begun_after(sessions_of_address, _get_last_connected_at(session))
        if next_index == len(sessions_of_address):
            return False
        next_session = sessions_of_address[next_index]
        return next_session.began_at <= session.expired_at + RECONNECT_WINDOW_MS

    def find_client_return_time(self, session: Session) -> int | None:
        """Return when the client of a lost session opened a new one; None if it didn't, or that isn't known."""
        return self._find_client_return_times(session.address).get(session)

    def was_replaced_by_new_session(self, session: Session) -> bool:
        """Return whether the client opened a new session while it could still have resumed this one."""
        returned_at = self.find_client_return_time(session)
        if returned_at is None:
            return False
        # The client opened the new one while it could still have resumed this one.
        return returned_at < session.expired_at - self.tick_ms

    @cachedmethod(attrgetter("_return_times_by_address"), key=lambda _self, address: address)
    def _find_client_return_times(self, address: str) -> dict[Session, int]:
        """Return when the clients of an address came back. A new session is the return of only one of them."""
        sessions = self.sessions_by_address[address]
        lost_sessions = sorted((session for session in sessions if session.has_expired), key=_get_last_connected_at)
        lost_on_shared_address = self._find_losses_on_shared_address(sessions)
        candidates = [session for session in sessions if self._may_be_from_returning_client(session)]

        returned_at_by_session = {}
        for lost_session in lost_sessions:
            first_index = _find_index_of_first_begun_after(candidates, _get_last_connected_at(lost_session))
            next_candidates = candidates[first_index : first_index + MAX_RETURN_CANDIDATES]
            for index, candidate in enumerate(next_candidates, start=first_index):
                if _is_from_same_client(
                    lost_session, candidate, is_address_shared=lost_session in lost_on_shared_address
                ):
                    returned_at_by_session[lost_session] = candidate.began_at
                    del candidates[index]  # it can't be the return of another client too
                    break
        return returned_at_by_session

    def _may_be_from_returning_client(self, session: Session) -> bool:
        is_known_to_be_new = session.earliest_opened_at is not None
        return is_known_to_be_new and not self.has_expired_harmlessly(session)

    def _find_losses_on_shared_address(self, sessions_of_address: Sequence[Session]) -> set[Session]:
        """Return the expired sessions beside which another one stayed in use. They must be sorted by their start."""
        end_times = [self._find_end_of_use(session) or self._just_after_now for session in sessions_of_address]
        latest_end_up_to_index = list(accumulate(end_times, max))

        losses_on_shared_address = set()
        for session in sessions_of_address:
            if not session.has_expired:
                continue
            # Another client uses the address if a session began before this one's connection ended, and outlived it.
            last_earlier_index = (
                _find_index_of_first_begun_after(sessions_of_address, _get_last_connected_at(session)) - 1
            )
            if latest_end_up_to_index[last_earlier_index] > session.expired_at:
                losses_on_shared_address.add(session)
        return losses_on_shared_address


def _find_index_of_first_begun_after(sorted_sessions: Sequence[Session], at: int) -> int:
    return bisect_right(sorted_sessions, at, key=lambda session: session.began_at)


def _get_last_connected_at(session: Session) -> int:
    """Return the last time when a lost session is known to have had a connection."""
    last_seen_at = session.last_listed_at or session.silent_since  # no server may have listed its connection
    return max(last_seen_at, session.began_at)


def _is_from_same_client(lost_session: Session, new_session: Session, *, is_address_shared: bool) -> bool:
    """Return whether a later session of the same address belongs to the same client."""
    # A server that has lost its leader still lists connections for a while, which their clients have given up.
    earliest_return_at = _get_last_connected_at(lost_session) - LEADER_LOSS_NOTICE_MS
    may_be_older = (new_session.earliest_opened_at or 0) < earliest_return_at
    came_too_late = new_session.began_at > lost_session.expired_at + RECONNECT_WINDOW_MS
    if may_be_older or came_too_late or new_session.timeout_ms != lost_session.timeout_ms:
        return False
    if not is_address_shared:
        return True

    # Other clients use the address too, so only the same ephemeral znode shows it.
    common_ephemerals = set(lost_session.ephemeral_paths or ()) & set(new_session.ephemeral_paths or ())
    return bool(common_ephemerals)
