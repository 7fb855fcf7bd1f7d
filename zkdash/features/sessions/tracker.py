"""Track the sessions of an ensemble, and decide for each one that ends whether it expired or was closed.

There are four sources, the most reliable first:

1. Transactions say when a session was opened, and who ended it. Only an observer receives them.
2. The leader's `dump` shows when a session would expire. If that time stood still until it was gone, it expired.
3. The leader's counter of expired sessions decides the cases that two dumps leave unclear.
4. Each server's `cons` adds the client's address, its timeout, and whether it's connected.
"""

from __future__ import annotations

import sys
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from zkdash.common.spans import DAY_MS
from zkdash.features.sessions.session import PINGS_PER_TIMEOUT, Session, is_brief_use
from zkdash.zookeeper.admin import Command, CommandAnswer
from zkdash.zookeeper.admin.answers import parse_all_ephemerals
from zkdash.zookeeper.admin.sessions import (
    is_complete_list,
    parse_connected_sessions,
    parse_expired_count,
    parse_expiry_times,
)
from zkdash.zookeeper.observer import Transaction
from zkdash.zookeeper.protocol import OWN_MS

SESSION_RETENTION_MS = 600_000
"""How long sessions are remembered after their end."""
PING_TOLERANCE_MS = 500
MAX_TRANSACTION_DELAY_MS = 10_000
"""After an election, transactions may arrive this late. If they seem to be later, the new leader has another time."""
CLOSED_SESSION_RETENTION_MS = 150_000
"""How long sessions that their clients closed are remembered: as long as the reason for a loss may still change."""
CLEANUP_INTERVAL_MS = 30_000
CLOCK_PRECISION_MS = 1000
"""How exact the times are that a four-letter word shows."""
ANY_LEADER_KEY = "leader"
"""Stands for whichever server leads, as its transactions and its times of expiry show."""
NO_LEADER = ""
"""In place of the leader's name."""
UNKNOWN_SERVER = ""
MIN_COUNTED_SHARE = 0.9
"""Sessions that seem to have expired after an election are only reported if the leader has counted this share."""
MAX_EARLIER_SERVERS = 4
"""How many earlier servers of a session are remembered, besides the last one."""
UNKNOWN_CLOCK_OFFSET_MS = sys.maxsize
UNKNOWN_DUE_AT = 0
"""It differs from every real time of expiry, so the next one counts as moved."""
MIN_LONG_GAP_MS = 6000
"""At their usual pace, dumps come closer together."""
MAX_ANSWER_TIMES = 600
MAX_START_TIMES = 50
"""How many are remembered for each server."""


class Expiry(NamedTuple):
    """When a session would expire."""

    due_at: int
    """In ms, by some clock of the leader."""
    unchanged_since: int
    """The time of the first answer that showed it."""
    changed_after: int
    """The time of the answer before that, which showed another one or none."""


class DumpGap(NamedTuple):
    """A time between two dumps that is long enough for sessions to expire unseen (UTC ms)."""

    since: int
    until: int
    missed_count: int | None = None
    """How many more sessions the leader has counted as expired than the dumps have shown; None if unknown."""


class _CounterReading(NamedTuple):
    """How many sessions a leader had ended at a time, and which known ones are among them."""

    leader: str
    expired_total: float
    at: int
    counted_session_ids: set[int]


@dataclass(slots=True)
class _LeaderOutage:
    """A time since the last `dump` in which no leader answered."""

    were_others_always_serving: bool
    """Whether other servers answered zkdash all the time."""
    began_at: int
    leader_woke_at: int | None = None
    """When the same leader answered again."""
    surviving_session_ids: Collection[int] = ()
    """The sessions that were still open a moment after that, so the leader's silence didn't cost them."""


def _extract_server_id(session_id: int) -> int:
    """Return the id of the server that opened a session."""
    return session_id >> 56  # its highest byte


def _is_earlier_time_of_day(at: int, *, than: int) -> bool:
    """Compare two times (ms) without their dates, which a four-letter word doesn't show: earlier by up to 12 hours."""
    # Without dates, a time that is more than 12 hours later is taken for an earlier one.
    later_by_ms = (at - than) % DAY_MS
    return later_by_ms > DAY_MS // 2


def _is_timeout_of_zkdash(timeout_ms: int | None) -> bool:
    """Return whether a session is zkdash's own."""
    return (timeout_ms or 0) % 100 == OWN_MS  # zkdash marks its timeouts by their last two digits


class SessionTracker:
    """The sessions of an ensemble, by id (unsigned). Its methods may be called from several threads."""

    def __init__(self, tick_ms: int = 2000) -> None:
        self.tick_ms = tick_ms

        # The clients' sessions
        self.session_by_id: dict[int, Session] = {}
        self.silence_ms_by_session_id: dict[int, int] = {}  # only those that may soon expire
        self.last_loss_noticed_at = 0
        self._last_cleanup_at = 0

        # zkdash's own sessions, also of other replicas, which are left out
        self._seen_at_by_zkdash_session: dict[int, int] = {}
        self._zkdash_timeout_ms = 10_000

        # The servers
        self.answer_times_by_server: dict[str, deque[int]] = defaultdict(lambda: deque(maxlen=MAX_ANSWER_TIMES))
        """When each server answered. The times of transactions and dumps are stored under ANY_LEADER_KEY."""
        self.start_times_by_server: dict[str, deque[int]] = defaultdict(lambda: deque(maxlen=MAX_START_TIMES))
        self._listed_at_by_server: dict[str, int] = {}
        self._really_listed_at_by_server: dict[str, int] = {}
        """Without the times at which a server only had as many connections as before."""
        self._name_counts_by_server_id: dict[int, Counter[str]] = {}
        """A session's id contains the id of the server that opened it. This counts who lists such ids first."""

        # Transactions
        self._clock_offset_ms = UNKNOWN_CLOCK_OFFSET_MS
        """How far the leader's clock is behind zkdash's, plus the shortest delay of a transaction."""
        self._epoch = 0

        # The leader's answers to `dump`
        self._last_dump: CommandAnswer | None = None
        self.last_dump_at = 0
        self._expiry_by_id: dict[int, Expiry] = {}
        self.are_sessions_stable = False
        """Whether the last two dumps had the same sessions, and none is silent."""

        # Times without a leader
        self._leader_outage: _LeaderOutage | None = None
        self._last_leaderless_at = 0
        self._leader_resumed_at = 0

        # Sessions that may have expired or been closed. The leader's counter of expired sessions decides.
        self._maybe_expired_ids: set[int] = set()
        self._long_gap: DumpGap | None = None
        self.counter_needed_after = 0
        """Only a reading of the counter after this time can decide; 0 if none is needed."""
        self._last_counter_reading = _CounterReading(
            leader=NO_LEADER, expired_total=0.0, at=0, counted_session_ids=set()
        )

    def add_transactions(self, transactions: Sequence[Transaction], now: int) -> None:
        """Add opened and closed sessions from transactions, at least one, that arrived at `now`."""
        self._update_clock_offset(transactions, now)

        for transaction in transactions:
            at = transaction.at + self._clock_offset_ms  # by zkdash's clock
            self.note_answer_times({ANY_LEADER_KEY: at})
            if _is_timeout_of_zkdash(transaction.timeout):
                self._seen_at_by_zkdash_session[transaction.session] = now
            if transaction.session in self._seen_at_by_zkdash_session:
                continue  # only clients' sessions are tracked

            session = self._get_or_add_session(transaction.session)
            if transaction.timeout is not None:  # only the transaction that opens a session has one
                session.opened_at = at
                session.timeout_ms = transaction.timeout
            elif not session.is_end_confirmed:  # a client may close it twice: the first one counts
                self._confirm_end(session, transaction, ended_at=at, now=now)

    def _update_clock_offset(self, transactions: Sequence[Transaction], now: int) -> None:
        offset_ms = min(now - transaction.at for transaction in transactions)
        epoch = transactions[-1].zxid >> 32  # the upper half of a zxid

        # The smallest offset is the most exact one, because it contains the least delay.
        is_more_exact = offset_ms < self._clock_offset_ms
        # A new leader's clock may be further behind. That shows as an offset that no delay explains.
        has_new_leader = epoch != self._epoch
        is_clock_further_behind = offset_ms > self._clock_offset_ms + MAX_TRANSACTION_DELAY_MS

        if is_more_exact or (has_new_leader and is_clock_further_behind):
            self._clock_offset_ms = offset_ms
        self._epoch = epoch

    def _confirm_end(self, session: Session, transaction: Transaction, *, ended_at: int, now: int) -> None:
        session.ended_at = ended_at
        was_closed_by_servers = transaction.closed_by == 0  # a request's number, which is 0 for the servers' own
        session.has_expired = was_closed_by_servers
        session.is_end_confirmed = True
        self._note_last_ping(session)
        if transaction.writes is not None:  # they delete its ephemeral znodes
            session.ephemeral_paths = tuple(write.path for write in transaction.writes)

        if session.has_expired:
            self.last_loss_noticed_at = now
            was_noticed_late = ended_at < now - CLEANUP_INTERVAL_MS
            if was_noticed_late:
                self._last_cleanup_at = now  # delays the next cleanup, so that the loss is explained before it

    def guess_opening_server(self, session_id: int) -> str:
        """Return the server that probably opened a session, or UNKNOWN_SERVER."""
        # A session's id contains a server's id, but no name. Take the server on which most such sessions appeared.
        count_by_name = self._name_counts_by_server_id.get(_extract_server_id(session_id))
        if not count_by_name:
            return UNKNOWN_SERVER
        [(server, _count)] = count_by_name.most_common(1)
        return server

    def list_timeouts_ms(self) -> list[int]:
        """Return the timeouts (ms) of clients' sessions, the shortest first; at least one."""
        listed_sessions = [session for session in list(self.session_by_id.values()) if session.last_listed_at]
        timeouts_ms = sorted(session.timeout_ms for session in listed_sessions if session.timeout_ms)
        # If no server lists any, there may be some at another port, which are assumed to be like zkdash's own.
        return timeouts_ms or [self._zkdash_timeout_ms]

    def note_zkdash_sessions(self, session_ids: Iterable[int], at: int) -> None:
        """Note sessions that this process has opened. They may be too brief for any server to list their timeout."""
        self._seen_at_by_zkdash_session |= dict.fromkeys(session_ids, at)

    def note_answer_times(self, answered_at_by_server: Mapping[str, int]) -> None:
        """Note when servers answered their last probe."""
        for server, at in answered_at_by_server.items():
            times = self.answer_times_by_server[server]
            if not times or at > times[-1]:
                times.append(at)

    def note_server_start(self, server: str, at: int) -> None:
        """Note a server's start. Its uptime shows a slightly different one each time."""
        times = self.start_times_by_server[server]
        is_new_start = not times or at > times[-1] + 2 * CLOCK_PRECISION_MS  # uptimes aren't exact
        if is_new_start:
            times.append(at)

    def note_unchanged_connections(self, probed_at_by_server: Mapping[str, int]) -> None:
        """Note that servers still had the connections that they listed last, at these times."""
        newer_probe_at_by_server = {
            server: at for server, at in probed_at_by_server.items() if at > self._listed_at_by_server[server]
        }
        if not newer_probe_at_by_server:
            return

        for session in list(self.session_by_id.values()):
            if session.server not in newer_probe_at_by_server:
                continue
            was_in_last_listing = session.last_listed_at == self._listed_at_by_server[session.server]
            if was_in_last_listing:
                session.last_listed_at = newer_probe_at_by_server[session.server]
                session.packets_received = None  # a probe doesn't count the packets of each session
        self._listed_at_by_server |= newer_probe_at_by_server

    def add_answers(self, answers: Iterable[CommandAnswer], asked_at: int) -> None:
        """Add servers' answers to `cons`, and the leader's to `dump` and `mntr`. They were asked at `asked_at`."""
        for answer in answers:
            if answer.command is Command.DUMP:
                self._add_dump(answer)
            elif answer.command is Command.CONS:
                self._add_connections(answer, asked_at)
            elif (expired_total := parse_expired_count(answer)) is not None:
                self.note_expiry_counter(answer.server, expired_total, answer.at)
        self._forget_old_sessions(asked_at)

    def _add_connections(self, answer: CommandAnswer, asked_at: int) -> None:
        self.note_answer_times({answer.server: answer.at})
        self._listed_at_by_server[answer.server] = asked_at
        has_new_session = False

        for connection in parse_connected_sessions(answer):
            if _is_timeout_of_zkdash(connection.timeout_ms):
                self._zkdash_timeout_ms = connection.timeout_ms
                self._seen_at_by_zkdash_session[connection.id] = asked_at
                continue

            session = self._get_or_add_session(connection.id)
            if session.server != answer.server:
                self._assign_server(session, answer.server, asked_at)
                session.address = sys.intern(connection.address)
                has_new_session = True
            elif session.packets_received is not None and connection.received > session.packets_received:
                session.client_alive_after = session.last_listed_at  # it has sent something since the last listing

            session.timeout_ms = session.timeout_ms or connection.timeout_ms
            session.first_listed_at = session.first_listed_at or asked_at
            session.last_listed_at = asked_at
            session.packets_received = connection.received
            session.disconnected_at = None

        if is_complete_list(answer):
            self._note_disconnects(answer.server, asked_at, may_be_replaced=has_new_session)
        self._really_listed_at_by_server[answer.server] = asked_at

    def _assign_server(self, session: Session, server: str, at: int) -> None:
        is_first_server = not session.server
        if is_first_server:  # it has probably opened the session, which shows whose id is part of the session's
            count_by_name = self._name_counts_by_server_id.setdefault(_extract_server_id(session.id), Counter())
            count_by_name[server] += 1
        else:
            session.earlier_servers = (*session.earlier_servers[-MAX_EARLIER_SERVERS:], (session.server, at))
        session.server = server

    def _note_disconnects(self, server: str, listed_at: int, *, may_be_replaced: bool) -> None:
        for session in list(self.session_by_id.values()):
            was_connected = session.server == server and session.disconnected_at is None
            is_still_listed = session.last_listed_at == listed_at
            if was_connected and not is_still_listed:
                session.disconnected_at = listed_at
                if may_be_replaced and session.last_listed_at:  # then an equal count hasn't proven that it was there
                    session.last_listed_at = min(session.last_listed_at, self._really_listed_at_by_server[server])

    def note_no_leader(self, *, are_others_serving: bool, at: int = 0) -> None:
        """Note that no leader has answered at a time, and whether zkdash has reached other servers that serve."""
        if self._leader_outage is None:
            self._leader_outage = _LeaderOutage(were_others_always_serving=True, began_at=at)
        if not are_others_serving:
            self._leader_outage.were_others_always_serving = False
        self._leader_outage.leader_woke_at = None  # if it had answered in between, it's silent again

        self._last_leaderless_at = at
        self.are_sessions_stable = False

    @property
    def needs_counter_reading(self) -> bool:
        """Whether only a new reading of the leader's counter can decide how some sessions have ended."""
        return self.counter_needed_after != 0

    def note_expiry_counter(self, leader: str, expired_total: float, at: int) -> None:
        """Note the leader's counter of expired sessions, and let it decide about those that may have expired."""
        is_outdated = at <= max(self.counter_needed_after, self._last_counter_reading.at, self.last_loss_noticed_at)
        if is_outdated or self._leader_outage is not None:
            return  # it's not known which losses are part of this total

        lost_ids = {session_id for session_id, session in list(self.session_by_id.items()) if session.has_expired}
        if self._last_counter_reading.leader == leader:  # each server has a counter of its own
            self._decide_maybe_expired_by_counter(lost_ids, expired_total, at)

        self._last_counter_reading = _CounterReading(
            leader, expired_total, at, counted_session_ids=lost_ids | self._maybe_expired_ids
        )
        self._maybe_expired_ids = set()
        self.counter_needed_after = 0  # none is needed

    def _decide_maybe_expired_by_counter(self, lost_ids: set[int], expired_total: float, at: int) -> None:
        previous_reading = self._last_counter_reading
        certain_loss_count = len(lost_ids - previous_reading.counted_session_ids - self._maybe_expired_ids)
        unexplained_count = expired_total - previous_reading.expired_total - certain_loss_count
        assumed_loss_count = len(lost_ids & self._maybe_expired_ids)
        own_count = len(self._maybe_expired_ids & self._seen_at_by_zkdash_session.keys())

        # The leader may have been restarted before it resumed, and then counts from 0 again.
        is_comparable = previous_reading.at > self._leader_resumed_at
        have_fewer_expired_than_assumed = unexplained_count < MIN_COUNTED_SHARE * assumed_loss_count
        if is_comparable and have_fewer_expired_than_assumed:
            self._mark_maybe_expired_sessions(have_expired=None, at=at)  # it's not known which ones did
            identified_count = own_count
        elif unexplained_count >= len(self._maybe_expired_ids):
            self._mark_maybe_expired_sessions(have_expired=True, at=at)  # the leader has counted all of them
            identified_count = len(self._maybe_expired_ids)
        else:
            identified_count = assumed_loss_count + own_count

        has_counted_on = expired_total >= previous_reading.expired_total  # false after a restart, and for NaN
        if self._long_gap is not None and has_counted_on:
            missed_count = max(0, round(unexplained_count - identified_count))
            self._long_gap = self._long_gap._replace(missed_count=missed_count)

    def take_long_gap(self) -> DumpGap | None:
        """Return the time before the last dump, once, if it was long. Read the leader's counter first."""
        gap, self._long_gap = self._long_gap, None
        return gap

    def _mark_maybe_expired_sessions(self, *, have_expired: bool | None, at: int) -> None:
        for session_id in self._exclude_zkdash_sessions(self._maybe_expired_ids):
            session = self.session_by_id.get(session_id)
            if session is not None and not session.is_end_confirmed:  # a transaction is better evidence
                session.has_expired = have_expired
                self.last_loss_noticed_at = at  # so that losses are explained again

    def _exclude_zkdash_sessions(self, session_ids: set[int]) -> set[int]:
        return session_ids - self._seen_at_by_zkdash_session.keys()

    def _reopen_sessions(self, open_ids: Container[int], at: int) -> None:
        """Correct what an earlier answer seemed to show: these sessions are still open."""
        for session in list(self.session_by_id.values()):
            seemed_ended = session.ended_at is not None and not session.is_end_confirmed
            if seemed_ended and session.id in open_ids:
                if session.has_expired:
                    self.last_loss_noticed_at = at  # so that losses are explained again
                session.ended_at = session.has_expired = session.ephemeral_paths = None

    def _add_dump(self, dump: CommandAnswer) -> None:
        due_at_by_id = parse_expiry_times(dump)
        if not due_at_by_id:
            return  # it's no leader, or a new one that isn't ready
        self.last_dump_at = dump.at

        outage = self._leader_outage
        is_same_leader = self._last_dump is not None and dump.server == self._last_dump.server
        if outage is not None and is_same_leader:
            # A leader that was frozen only notices on its next tick if it has been replaced. Until then, it ends
            # sessions whose clients are connected to other servers, so its dumps prove nothing.
            outage.leader_woke_at = outage.leader_woke_at or dump.at
            may_be_deposed = dump.at < outage.leader_woke_at + 2 * self.tick_ms
            if may_be_deposed:
                is_first_answer = dump.at <= outage.leader_woke_at  # it hasn't ended any session yet
                outage.surviving_session_ids = () if is_first_answer else due_at_by_id.keys()
                return

        self._update_sessions_from_dump(dump, due_at_by_id)

    def _update_sessions_from_dump(self, dump: CommandAnswer, due_at_by_id: Mapping[int, int]) -> None:
        """Compare the times when each session would expire with those of the dump before."""
        self.note_answer_times({ANY_LEADER_KEY: dump.at})
        self._reopen_sessions(open_ids=due_at_by_id, at=dump.at)
        if self._last_dump is not None:
            self._note_opened_sessions(self._last_dump, due_at_by_id)
            self._note_ended_sessions(self._last_dump, dump, due_at_by_id)
            self._note_gap_if_long(self._last_dump, dump)

        had_same_sessions = due_at_by_id.keys() == self._expiry_by_id.keys()
        self._update_expiry_times(dump, due_at_by_id)
        self.silence_ms_by_session_id = self._measure_silences_ms(dump)
        self.are_sessions_stable = had_same_sessions and not self.silence_ms_by_session_id

        self._last_dump = dump
        self._leader_outage = None

    def _note_gap_if_long(self, previous_dump: CommandAnswer, dump: CommandAnswer) -> None:
        """Note if dumps were rare although a leader served: because they are large, or there are many ensembles."""
        longest_safe_gap_ms = max(MIN_LONG_GAP_MS, min(self.list_timeouts_ms()) // 2)
        asked_again_at = dump.at if self._leader_outage is None else self._leader_outage.began_at
        if asked_again_at - previous_dump.at > longest_safe_gap_ms:
            self._long_gap = DumpGap(since=previous_dump.at, until=dump.at)
            self.counter_needed_after = dump.at

    def forget_expiry_times(self) -> None:
        """Begin anew with the leader's next answer, because the losses until then are counted in another way."""
        self._last_dump = None
        self._expiry_by_id = {}
        self.silence_ms_by_session_id = {}
        self.are_sessions_stable = False

    def _note_opened_sessions(self, previous_dump: CommandAnswer, due_at_by_id: Mapping[int, int]) -> None:
        new_ids = due_at_by_id.keys() - self._expiry_by_id.keys()
        for session_id in self._exclude_zkdash_sessions(new_ids):
            session = self._get_or_add_session(session_id)
            first_seen_at = session.first_listed_at or previous_dump.at
            # A local session is only in the leader's dump once it has become global, so it isn't new then.
            was_local = first_seen_at < previous_dump.at - CLOCK_PRECISION_MS
            if not was_local:
                session.absent_from_dump_at = previous_dump.at

    def _note_ended_sessions(
        self, previous_dump: CommandAnswer, dump: CommandAnswer, due_at_by_id: Mapping[int, int]
    ) -> None:
        ended_ids = self._expiry_by_id.keys() - due_at_by_id.keys()
        ended_sessions = [
            self._get_or_add_session(session_id) for session_id in self._exclude_zkdash_sessions(ended_ids)
        ]
        if ended_sessions:
            self._decide_how_sessions_ended(ended_sessions, previous_dump, dump, due_at_by_id)
            self._note_lost_ephemerals(ended_sessions, previous_dump)

        # In a long gap, zkdash's own sessions may have expired too, and the leader has counted them.
        is_long_gap = dump.at - previous_dump.at > self._zkdash_timeout_ms // 2
        if is_long_gap:
            for session_id in ended_ids:
                is_of_zkdash = session_id in self._seen_at_by_zkdash_session
                if is_of_zkdash or self._get_or_add_session(session_id).has_expired is None:
                    self._maybe_expired_ids.add(session_id)
        if self._maybe_expired_ids:
            self.counter_needed_after = dump.at

    def _decide_how_sessions_ended(
        self,
        ended_sessions: Iterable[Session],
        previous_dump: CommandAnswer,
        dump: CommandAnswer,
        due_at_by_id: Mapping[int, int],
    ) -> None:
        """Decide for each session that has gone whether it has expired or was closed."""
        timeouts_ms = self.list_timeouts_ms()
        assumed_timeout_ms = timeouts_ms[len(timeouts_ms) // 20]  # the 5th percentile, for those that no server listed
        earliest_open_due_at = min(due_at_by_id.values())
        are_clocks_comparable = dump.transport is previous_dump.transport

        for session in ended_sessions:
            self._note_last_ping(session)
            if session.ended_at is not None:
                continue  # a transaction has told it already

            expiry = self._expiry_by_id[session.id]
            session.last_renewed_at = expiry.unchanged_since
            timed_out_at = expiry.unchanged_since + session.timeout_ms
            session.ended_at = min(dump.at, max(timed_out_at, previous_dump.at))  # between the two dumps

            # If sessions that expire earlier are still open, it wasn't due.
            due_at = expiry.due_at if are_clocks_comparable else UNKNOWN_DUE_AT
            was_due_to_expire = _is_earlier_time_of_day(due_at, than=earliest_open_due_at + CLOCK_PRECISION_MS)
            # Each ping moves its time of expiry. If that had moved lately, the client has probably closed it.
            tolerated_ms = self._compute_tolerated_silence_ms(session.timeout_ms or assumed_timeout_ms)
            was_silent = previous_dump.at - expiry.unchanged_since > tolerated_ms
            had_time_to_expire = dump.at - expiry.changed_after >= session.timeout_ms

            if was_silent and was_due_to_expire and had_time_to_expire:
                session.has_expired = True
            else:
                session.has_expired = self._has_expired_without_seeming_silent(
                    session, previous_dump, dump, was_due_to_expire=was_due_to_expire
                )

            if session.has_expired:
                self.last_loss_noticed_at = dump.at
            if self._is_expiry_in_doubt(session, expiry, was_due_to_expire=was_due_to_expire):
                self._maybe_expired_ids.add(session.id)

    def _is_expiry_in_doubt(self, session: Session, expiry: Expiry, *, was_due_to_expire: bool) -> bool:
        if session.has_expired is None:  # the dumps couldn't tell
            return was_due_to_expire
        # After an election, a client that seems silent may have come back just to close its session.
        was_silent_since_election = expiry.unchanged_since < self._leader_resumed_at
        return session.has_expired and was_silent_since_election

    def _has_expired_without_seeming_silent(
        self, session: Session, previous_dump: CommandAnswer, dump: CommandAnswer, *, was_due_to_expire: bool
    ) -> bool | None:
        """Return whether a session expired without having seemed silent; None if the answers can't tell."""
        gap_ms = dump.at - previous_dump.at
        if gap_ms > session.timeout_ms // 2:
            if self._was_closing_impossible(session, previous_dump, dump):
                return True
            return None  # not known: in such a long gap, it may have expired or been closed

        # Its last ping may lie in a longer gap, because dumps only speed up once a short timeout is known.
        expiry = self._expiry_by_id[session.id]
        first_gap_ms = gap_ms
        if expiry.changed_after > self._leader_resumed_at:  # an election starts its time again
            first_gap_ms = max(gap_ms, expiry.unchanged_since - expiry.changed_after)
        time_to_show_silence_ms = first_gap_ms + gap_ms + self._compute_tolerated_silence_ms(session.timeout_ms)
        has_short_timeout = 0 < session.timeout_ms < time_to_show_silence_ms
        if was_due_to_expire and has_short_timeout:
            return None  # not known: it can expire before the dumps show its silence
        return False  # its client has closed it

    def _was_closing_impossible(self, session: Session, previous_dump: CommandAnswer, dump: CommandAnswer) -> bool:
        """Return whether the leader was frozen between two dumps, or the client had no connection."""
        outage = self._leader_outage
        if outage is not None:
            was_leader_frozen = outage.were_others_always_serving and previous_dump.server == dump.server
            if was_leader_frozen and session.id not in outage.surviving_session_ids:
                return True  # a frozen leader takes no request to close a session

        # Closing it needs a connection. A client that had none for longer than this gap has hardly got one in it.
        if session.disconnected_at is None:
            return False
        disconnected_for_ms = previous_dump.at - session.disconnected_at
        gap_ms = dump.at - previous_dump.at
        return disconnected_for_ms >= gap_ms

    def _note_lost_ephemerals(self, ended_sessions: Iterable[Session], previous_dump: CommandAnswer) -> None:
        """Note which ephemeral znodes sessions had in the last answer before they were lost."""
        paths_by_id: dict[int, list[str]] = {}
        for session in ended_sessions:
            may_have_expired = session.has_expired is not False  # None means that it isn't known
            if may_have_expired and session.ephemeral_paths is None:
                paths_by_id[session.id] = []
        if not paths_by_id:
            return

        for session_id, path in parse_all_ephemerals(previous_dump):
            if session_id in paths_by_id:
                paths_by_id[session_id].append(path)
        for session_id, ephemerals in paths_by_id.items():
            self.session_by_id[session_id].ephemeral_paths = tuple(ephemerals)

    def _update_expiry_times(self, dump: CommandAnswer, due_at_by_id: Mapping[int, int]) -> None:
        """Take the times of a dump, and note since when each has been the same."""
        previous_dump = self._last_dump
        previous_expiry_by_id = self._expiry_by_id
        if previous_dump is not None:
            may_have_had_election = previous_dump.server != dump.server or self._leader_outage is not None
            if may_have_had_election:
                self._leader_resumed_at = dump.at
                self.counter_needed_after = dump.at
                previous_expiry_by_id = self._translate_expiries_to_new_leader(previous_dump, due_at_by_id)
            elif dump.transport is not previous_dump.transport:  # AdminServer and four-letter words show other clocks
                previous_expiry_by_id = self._translate_expiries_to_other_clock(due_at_by_id)

        previous_at = 0 if previous_dump is None else previous_dump.at
        expiry_by_id = {}
        for session_id, due_at in due_at_by_id.items():
            expiry = previous_expiry_by_id.get(session_id)
            # Sessions expire on ticks. The time that a four-letter word shows may differ by a second without a reason.
            if expiry is None or abs(expiry.due_at - due_at) >= self.tick_ms:
                expiry = Expiry(due_at, unchanged_since=dump.at, changed_after=previous_at)
            expiry_by_id[session_id] = expiry
        self._expiry_by_id = expiry_by_id

    def _translate_expiries_to_other_clock(self, due_at_by_id: Mapping[int, int]) -> dict[int, Expiry]:
        """Return the last expiries with the times of another clock."""
        # With the new times in place of the old ones, the change of clocks doesn't look like a ping.
        return {
            session_id: expiry._replace(due_at=due_at_by_id.get(session_id, UNKNOWN_DUE_AT))
            for session_id, expiry in self._expiry_by_id.items()
        }

    def _translate_expiries_to_new_leader(
        self, previous_dump: CommandAnswer, due_at_by_id: Mapping[int, int]
    ) -> dict[int, Expiry]:
        # A new leader starts the time of every session again, so only a connection shows that its client is alive.
        expiry_by_id = self._translate_expiries_to_other_clock(due_at_by_id)
        connections_closed_at = max(previous_dump.at, self._last_leaderless_at)

        for session_id, session in list(self.session_by_id.items()):
            has_reconnected = (session.last_listed_at or 0) > connections_closed_at
            if has_reconnected and session_id in expiry_by_id:
                # This differs from every real time, so the next comparison takes it for a ping.
                expiry_by_id[session_id] = expiry_by_id[session_id]._replace(due_at=UNKNOWN_DUE_AT)
        return expiry_by_id

    def _measure_silences_ms(self, dump: CommandAnswer) -> dict[int, int]:
        """Return how long (ms) clients have been silent that may soon lose a session which they need."""
        silence_ms_by_session_id = {}
        abandoned_ids = set()
        for session_id, expiry in self._expiry_by_id.items():
            silence_ms = dump.at - expiry.unchanged_since
            if silence_ms <= 0:
                continue
            session = self.session_by_id.get(session_id)
            if session is None or not session.timeout_ms:
                continue

            worrying_silence_ms = max(self._compute_tolerated_silence_ms(session.timeout_ms), session.timeout_ms // 2)
            if silence_ms > worrying_silence_ms:
                silence_ms_by_session_id[session_id] = silence_ms
                if self._was_abandoned_after_brief_use(session, expiry):
                    abandoned_ids.add(session_id)

        if abandoned_ids:  # nobody misses these, unless they own ephemeral znodes
            owner_ids = {session_id for session_id, _path in parse_all_ephemerals(dump)}
            for session_id in abandoned_ids - owner_ids:
                del silence_ms_by_session_id[session_id]
        return silence_ms_by_session_id

    def _was_abandoned_after_brief_use(self, session: Session, expiry: Expiry) -> bool:
        """Return whether a client only used its session for a moment, and has no connection any more."""
        is_connected = session.last_listed_at is not None and session.disconnected_at is None
        if is_connected or session.earliest_opened_at is None:
            return False
        last_ping_at = expiry.unchanged_since
        used_ms = last_ping_at - session.earliest_opened_at
        return is_brief_use(used_ms, session.timeout_ms, self.tick_ms)

    def _note_last_ping(self, session: Session) -> None:
        """Note when the leader last learnt that the client of an ended session was alive."""
        if (expiry := self._expiry_by_id.get(session.id)) is not None:
            # Its time of expiry last moved after this time, which only a ping or a request does.
            alive_after = max(session.client_alive_after or 0, expiry.changed_after)
            session.client_alive_after = alive_after or None  # 0 if there was no earlier dump

    def _compute_tolerated_silence_ms(self, timeout_ms: int) -> int:
        """Return how long (ms) a client may seem silent. It pings every third of its timeout, and ticks hide some."""
        ping_interval_ms = timeout_ms // PINGS_PER_TIMEOUT
        relay_delay_ms = self.tick_ms // 2  # followers report pings twice per tick
        # A time of expiry only moves in whole ticks.
        return max(ping_interval_ms + relay_delay_ms, self.tick_ms) + PING_TOLERANCE_MS

    def _forget_old_sessions(self, now: int) -> None:
        """Forget sessions that ended long ago, or that no server mentions any more. There may be many closed ones."""
        if now < self._last_cleanup_at + CLEANUP_INTERVAL_MS:
            return
        self._last_cleanup_at = now

        self._seen_at_by_zkdash_session = {
            session_id: at
            for session_id, at in list(self._seen_at_by_zkdash_session.items())
            if session_id in self._expiry_by_id or at > now - SESSION_RETENTION_MS
        }
        for session_id, session in list(self.session_by_id.items()):
            last_seen_at = session.ended_at or max(session.last_listed_at or 0, session.opened_at or 0)
            was_closed_by_client = session.has_expired is False
            retention_ms = CLOSED_SESSION_RETENTION_MS if was_closed_by_client else SESSION_RETENTION_MS
            is_open_on_leader = not session.ended_at and session_id in self._expiry_by_id
            if last_seen_at < now - retention_ms and not is_open_on_leader:
                del self.session_by_id[session_id]

    def _get_or_add_session(self, session_id: int) -> Session:
        # Another thread may add it meanwhile.
        return self.session_by_id.get(session_id) or self.session_by_id.setdefault(session_id, Session(session_id))
