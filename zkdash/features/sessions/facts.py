"""What is known about an ensemble and its sessions, as answers to the questions that `verdict.py` asks. Pure."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import accumulate, pairwise

from zkdash.ensemble.networks import guess_network
from zkdash.ensemble.server_states import ServerState, ServerStateChange, find_resumed_leaders, find_states_during
from zkdash.features.sessions.known import CLOCK_PRECISION_MS
from zkdash.features.sessions.session import Session, is_brief

RECONNECT_WINDOW_MS = 60_000
"""How long after a loss a new session from the same address still counts as the client's return."""
LEADER_LOSS_NOTICE_MS = 15_000
"""How long a server may take to notice that it has lost its leader (syncLimit)."""
MAX_CANDIDATES = 50
"""How many new sessions are compared with a lost one to find its client's return."""


@dataclass(frozen=True, slots=True)
class Failure:
    """A period (UTC ms) in which a server didn't serve, with its first state."""

    state: ServerState
    start: int
    end: int
    restarted: bool = False

    @property
    def lasted_ms(self) -> int:
        return self.end - self.start

    @property
    def closed_connections(self) -> bool:
        """Whether the server's process has ended. If it's only silent, zkdash may be the one that is cut off."""
        return self.restarted or self.state is ServerState.DOWN


@dataclass(slots=True)
class _Lifetimes:
    """The sessions of a server, an address or a network: when the open ones began, and the times of the others."""

    open: list[int] = field(default_factory=list)
    ended: list[tuple[int, int]] = field(default_factory=list)

    def add(self, began: int, end: int | None) -> None:
        if end is None:
            self.open.append(began)
        else:
            self.ended.append((began, end))


@dataclass(eq=False)
class LossEvidence:
    """What is known about an ensemble at `now` (UTC ms). Creating it is cheap: the work is done when it's asked."""

    sessions: list[Session]
    changes: list[ServerStateChange]
    """The changes of its servers' states, sorted by time."""
    now: int
    tick_ms: int
    late_ms: int
    """How late zkdash may notice something."""
    limit: int
    """maxClientCnxns, 0 for none."""
    answers: Mapping[str, Sequence[int]]
    """When each server answered, sorted."""
    starts: Mapping[str, Sequence[int]] = field(default_factory=dict)
    """When each server began to serve, sorted."""
    max_timeouts: Mapping[str, int] = field(default_factory=dict)
    """maxSessionTimeout (ms) of the servers that report it."""
    _returns: dict[str, dict[Session, int]] = field(default_factory=dict, init=False)
    _is_at_limit: dict[tuple[str, int], bool] = field(default_factory=dict, init=False)

    @property
    def slack_ms(self) -> int:
        """How far the time of an expiry may be off."""
        return 2 * self.tick_ms + self.late_ms

    # Servers

    @cached_property
    def _leaders(self) -> list[ServerStateChange]:
        resumed = find_resumed_leaders(self.changes)  # one that was frozen claims to lead until it notices another one
        return [change for change in self.changes if change.now is ServerState.LEADER and resumed.get(change, True)]

    @cached_property
    def elections(self) -> list[int]:
        """When zkdash noticed each new leader."""
        pairs = pairwise(self._leaders)
        return [new.at for old, new in pairs if (new.server, new.epoch) != (old.server, old.epoch)]

    def leader_at(self, at: int) -> str:
        """Return the server that led at a time, or last before it."""
        return next((change.server for change in reversed(self._leaders) if change.at <= at), "")

    @cached_property
    def _failures(self) -> dict[str, list[Failure]]:
        failures: dict[str, list[Failure]] = defaultdict(list)
        failing: dict[str, ServerStateChange] = {}
        for change in self.changes:
            if change.now.fails:
                failing.setdefault(change.server, change)
            elif first := failing.pop(change.server, None):
                failures[change.server].append(
                    Failure(first.now, self._last_answered_at(first.server, first.at), change.at)
                )
            if change.restarted:
                self._add_restart(failures[change.server], change)

        for server, first in failing.items():
            failures[server].append(Failure(first.now, self._last_answered_at(first.server, first.at), self.now + 1))
        return failures

    def _add_restart(self, failures: list[Failure], change: ServerStateChange) -> None:
        """Mark a server's last failure as a restart, or add one that was too short for the probes.

        Only a full probe shows a restart, which may be much later.
        """
        starts = [at for at in self.starts.get(change.server, ()) if at <= change.at]
        back_at = starts[-1] if starts else change.at
        if failures and back_at - failures[-1].end <= self.late_ms:
            failures[-1] = replace(failures[-1], restarted=True)
        else:
            since = self._last_answered_at(change.server, back_at - CLOCK_PRECISION_MS)
            failures.append(Failure(ServerState.DOWN, since, back_at, restarted=True))

    def _last_answered_at(self, server: str, before: int) -> int:
        """Return when a server answered last before a time."""
        times = self.answers.get(server, ())
        earlier = bisect_right(times, before)
        return times[earlier - 1] if earlier else before

    def find_failures(self, server: str, since: int, until: int) -> list[Failure]:
        """Return the failures of a server that overlap [since, until]."""
        return [
            failure for failure in self._failures.get(server, ()) if failure.start <= until and failure.end >= since
        ]

    def kept_answering(self, server: str, since: int, until: int, max_gap_ms: int, also: str = "") -> bool:
        """Return whether a server answered before, during and after [since, until] without a gap of `max_gap_ms` ms.

        The times of `also` are those of the same server.
        """
        times = sorted([*self.answers.get(server, ()), *self.answers.get(also, ())])
        first = bisect_right(times, since) - 1
        last = bisect_left(times, until)
        if first < 0 or last >= len(times):
            return False
        return all(later - earlier < max_gap_ms for earlier, later in pairwise(times[first : last + 1]))

    @cached_property
    def _states(self) -> list[tuple[int, list[frozenset[ServerState]]]]:
        """The states of all servers after each change."""
        times = [change.at for change in self.changes]
        return [(at, list(find_states_during(self.changes, at, at).values())) for at in times]

    def were_together_in(self, states: Set[ServerState], share: float, since: int, until: int) -> bool:
        """Return whether this share of the servers was in one of these states at the same time."""
        last_period = (self.now + 1, list[frozenset[ServerState]]())
        for (start, states_of_servers), (end, _) in pairwise([*self._states, last_period]):
            if start > until or end < since:
                continue
            matching = sum(server_states <= states for server_states in states_of_servers)
            if matching >= share * len(states_of_servers):
                return True
        return False

    # Sessions

    @cached_property
    def by_address(self) -> dict[str, list[Session]]:
        """The sessions with a known address, in the order in which they began."""
        by_address: dict[str, list[Session]] = defaultdict(list)
        for session in sorted(self.sessions, key=lambda session: session.began_at):
            if session.address:
                by_address[session.address].append(session)
        return by_address

    @cached_property
    def _lifetimes(self) -> dict[str, _Lifetimes]:
        """By server, by address and by network."""
        groups: dict[str, _Lifetimes] = defaultdict(_Lifetimes)
        for address, sessions in list(self.by_address.items()):
            network = guess_network(address)
            for session in sessions:
                end = self._active_until(session)
                groups[address].add(session.began_at, end)
                groups[network].add(session.began_at, end)

                arrived_at = session.began_at
                for server, left_at in session.earlier_servers:
                    groups[server].add(arrived_at, left_at)
                    arrived_at = left_at
                groups[session.server].add(arrived_at, end)

        for lifetimes in groups.values():
            lifetimes.open.sort()
        return groups

    def _active_until(self, session: Session) -> int | None:
        """Return when a session was closed or its client fell silent; None if it's still open."""
        if session.expired:
            return session.silent_since
        if (
            session.ended_at is None
            and session.last_listed_at is not None
            and session.last_listed_at < self.now - RECONNECT_WINDOW_MS
        ):
            return session.last_listed_at  # local and read-only sessions end without a trace
        return session.ended_at

    def count_unaffected(self, group: str, since: int, until: int) -> int:
        """Return how many sessions of a server, an address or a network were open all the time."""
        lifetimes = self._lifetimes[group]
        ended_later = sum(began < since and until < end for began, end in lifetimes.ended)
        return bisect_left(lifetimes.open, since) + ended_later

    def lost_all_sessions(self, server: str, since: int, until: int) -> bool:
        """Return whether a server had several sessions, and none of them survived."""
        lost = sum(began < since <= end <= until for began, end in self._lifetimes[server].ended)
        return lost > 1 and not self.count_unaffected(server, since, until)

    def count_moved(self, server: str, since: int, until: int) -> int:
        """Return how many sessions moved from a server to another one in [since, until]."""
        return sum(
            any(left_server == server and since <= at <= until for left_server, at in session.earlier_servers)
            for session in self.sessions
        )

    def had_no_connection_left(self, session: Session) -> bool:
        """Return whether a client had no connection, and its address was at the limit of all serving servers."""
        if not self.limit or session.had_open_connection:
            return False

        key = session.address, session.silent_since // 1000
        if key not in self._is_at_limit:
            self._is_at_limit[key] = self._was_address_at_limit(session)
        return self._is_at_limit[key]

    def _was_address_at_limit(self, session: Session) -> bool:
        expired_at = session.expired_at
        connections_by_server: Counter[str] = Counter()
        for other in self.by_address[session.address]:
            if other.began_at < expired_at and (other.last_listed_at or 0) >= expired_at - 2 * self.late_ms:
                connections_by_server[other.server] += 1

        states = find_states_during(self.changes, session.silent_since, expired_at)
        serving = [server for server in states if all(state.serves for state in states[server])]
        return bool(serving) and all(connections_by_server[server] >= self.limit for server in serving)

    def is_harmless(self, session: Session) -> bool:
        """Return whether an expired session was only used for a moment, owned nothing, and had no connection left."""
        opened = session.opened_after
        if not session.expired or session.paths != () or opened is None or session.had_open_connection:
            return False

        used_until = session.silent_since if session.timeout_ms else session.renewed_at
        if used_until is None:
            return False
        return is_brief(used_until - opened, timeout_ms=session.expired_at - used_until, tick_ms=self.tick_ms)

    # Clients that come back

    def saw_new_session(self, session: Session) -> bool:
        """Return whether any session of the same address appeared around a loss. It may be another client's."""
        others = self.by_address[session.address]
        later = bisect_right(others, _last_connected_at(session), key=lambda other: other.began_at)
        return later < len(others) and others[later].began_at <= session.expired_at + RECONNECT_WINDOW_MS

    def returned_at(self, session: Session) -> int | None:
        """Return when the client of a lost session opened a new one; None if it didn't, or that isn't known."""
        if session.address not in self._returns:
            self._returns[session.address] = self._match_returns(session.address)
        return self._returns[session.address].get(session)

    def was_replaced(self, session: Session) -> bool:
        """Return whether the client opened a new session while it could still have resumed this one."""
        returned_at = self.returned_at(session)
        return returned_at is not None and returned_at < session.expired_at - self.tick_ms

    def _match_returns(self, address: str) -> dict[Session, int]:
        """Return when the clients of an address came back. A new session is the return of only one of them."""
        sessions = self.by_address[address]
        candidates = [
            session for session in sessions if session.opened_after is not None and not self.is_harmless(session)
        ]
        lost = sorted((session for session in sessions if session.expired), key=_last_connected_at)
        # For each session, until when it or an earlier one was in use.
        in_use_until = list(accumulate((self._active_until(session) or self.now + 1 for session in sessions), max))

        returns = {}
        for session in lost:
            since = _last_connected_at(session)
            earlier = bisect_right(sessions, since, key=lambda other: other.began_at)
            is_shared = in_use_until[earlier - 1] > session.expired_at

            first = bisect_right(candidates, since, key=lambda other: other.began_at)
            for index, candidate in enumerate(candidates[first : first + MAX_CANDIDATES], first):
                if _is_return(session, candidate, is_shared=is_shared):
                    returns[session] = candidates.pop(index).began_at
                    break
        return returns


def _last_connected_at(session: Session) -> int:
    """Return the last time when a lost session is known to have had a connection."""
    return max(session.last_listed_at or session.silent_since, session.began_at)


def _is_return(lost: Session, new: Session, *, is_shared: bool) -> bool:
    """Return whether a later session of the same address belongs to the same client.

    If other clients use the address too, only the same ephemeral znode shows that.
    """
    may_be_older = (new.opened_after or 0) < _last_connected_at(lost) - LEADER_LOSS_NOTICE_MS
    if may_be_older or new.began_at > lost.expired_at + RECONNECT_WINDOW_MS or new.timeout_ms != lost.timeout_ms:
        return False
    return not is_shared or not set(lost.paths or ()).isdisjoint(new.paths or ())
