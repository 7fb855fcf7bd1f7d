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
from typing import NamedTuple

from zkdash.common.spans import DAY_MS
from zkdash.features.sessions.session import Session, is_brief
from zkdash.zookeeper.admin import Command, CommandAnswer
from zkdash.zookeeper.admin.answers import parse_all_ephemerals
from zkdash.zookeeper.admin.sessions import EXPIRED as EXPIRED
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
"""The same if their clients closed them: as long as the reason for a loss may still change."""
CLEANUP_INTERVAL_MS = 30_000
CLOCK_PRECISION_MS = 1000
"""How exact the times are that a four-letter word shows."""
ANY_LEADER = "leader"
"""Whichever server leads, as its transactions and its times of expiry show."""
MIN_COUNTED_SHARE = 0.9
"""Sessions that seem to have expired after an election are only reported if the leader has counted this share."""
MAX_EARLIER_SERVERS = 4
"""How many earlier servers of a session are remembered, besides the last one."""


class Expiry(NamedTuple):
    """When a session would expire."""

    due_at: int
    """In ms, by some clock of the leader."""
    unchanged_since: int
    """The time of the first answer that showed it."""
    changed_after: int
    """The time of the answer before that, which showed another one or none."""


class _CounterReading(NamedTuple):
    """How many sessions a leader had ended at a time, and which known ones are among them."""

    leader: str
    total: float
    at: int
    session_ids: set[int]


class SessionTracker:
    """The sessions of an ensemble, by id (unsigned). Its methods may be called from several threads."""

    def __init__(self, tick_ms: int = 2000) -> None:
        self.by_id: dict[int, Session] = {}
        self.tick_ms = tick_ms
        self.silent_ms_by_id: dict[int, int] = {}
        """How long (ms) clients have been silent that may soon lose their sessions, by session."""
        self._cleaned_at = 0
        self._own_timeout_ms = 10_000
        self._own_sessions: dict[int, int] = {}
        """When each session of zkdash, this one or another, was last listed."""
        self.lost_at = 0
        """When zkdash last noticed that a session had expired."""
        self.answers: dict[str, deque[int]] = defaultdict(lambda: deque(maxlen=600))
        """When each server answered, to a probe or with its connections, and when ANY_LEADER was at work."""
        self.starts: dict[str, deque[int]] = defaultdict(lambda: deque(maxlen=50))
        """When each server began to serve, by its uptime."""
        self._listed_at: dict[str, int] = {}
        """When each server listed its connections last, or still had the same."""
        self._first_servers: dict[int, Counter[str]] = {}
        """Where sessions were listed first, by the number of the server that opened them."""
        self._clock_offset_ms = sys.maxsize
        """How far the leader's clock is behind zkdash's (ms), including the shortest delay of a transaction."""
        self._epoch = 0
        self._expiries: dict[int, Expiry] = {}
        """When each session would expire by the leader's last answer."""
        self.is_stable = False
        """Whether the leader's last two answers had the same sessions, and none of them is silent."""
        self.dumped_at = 0
        """The time of the last answer to `dump` that had the times when sessions expire."""
        self._last_dump: CommandAnswer | None = None
        self._others_were_serving: bool | None = None
        """Whether others were serving since then, while no leader answered; None if one always did."""
        self._leaderless_at = 0
        self._woke_at: int | None = None
        """When the leader answered again after it hadn't."""
        self._survivors: Collection[int] = ()
        """The sessions that were still open a moment later, so the leader's silence didn't cost them."""
        self._resumed_at = 0
        """When a leader first answered after an election, or after none had."""
        self._unclear_ids: set[int] = set()
        """Sessions that may have expired or been closed. The leader's counter decides."""
        self.needs_counter_after = 0
        """The time after which that counter is needed; 0 if it isn't."""
        self._last_reading = _CounterReading(leader="", total=0.0, at=0, session_ids=set())

    def add_transactions(self, transactions: Sequence[Transaction], now: int) -> None:
        """Add opened and closed sessions from transactions, at least one, that arrived at `now`."""
        self._update_clock_offset(transactions, now)

        for transaction in transactions:
            at = transaction.at + self._clock_offset_ms
            self.note_answers({ANY_LEADER: at})
            if (transaction.timeout or 0) % 100 == OWN_MS:
                self._own_sessions[transaction.session] = now
            if transaction.session in self._own_sessions:
                continue

            session = self._get_or_add(transaction.session)
            if transaction.timeout is not None:
                session.opened_at = at
                session.timeout_ms = transaction.timeout
            elif not session.is_confirmed:  # a client may close it twice: the first one counts
                self._confirm_end(session, transaction, ended_at=at, now=now)

    def _update_clock_offset(self, transactions: Sequence[Transaction], now: int) -> None:
        offset_ms = min(now - transaction.at for transaction in transactions)
        epoch = transactions[-1].zxid >> 32

        is_other_clock = epoch != self._epoch and offset_ms > self._clock_offset_ms + MAX_TRANSACTION_DELAY_MS
        if is_other_clock or offset_ms < self._clock_offset_ms:
            self._clock_offset_ms = offset_ms
        self._epoch = epoch

    def _confirm_end(self, session: Session, transaction: Transaction, *, ended_at: int, now: int) -> None:
        session.ended_at = ended_at
        session.expired = transaction.closed_by == 0
        session.is_confirmed = True
        self._note_last_ping(session)
        if transaction.writes is not None:
            session.paths = tuple(write.path for write in transaction.writes)

        if session.expired:
            self.lost_at = now
            if ended_at < now - CLEANUP_INTERVAL_MS:  # zkdash was away: a loss isn't forgotten before it's explained
                self._cleaned_at = now

    def guess_first_server(self, session_id: int) -> str:
        """Return the server that probably opened a session; "" if it isn't known."""
        servers = self._first_servers.get(session_id >> 56)
        return servers.most_common(1)[0][0] if servers else ""

    def list_timeouts(self) -> list[int]:
        """Return the timeouts (ms) of clients' sessions, the shortest first.

        If no server lists any, there may be some at another port, which are assumed to be like zkdash's own.
        """
        timeouts = sorted(
            session.timeout_ms for session in list(self.by_id.values()) if session.last_listed_at and session.timeout_ms
        )
        return timeouts or [self._own_timeout_ms]

    def note_answers(self, servers: Mapping[str, int]) -> None:
        """Note when servers answered their last probe."""
        for server, at in servers.items():
            times = self.answers[server]
            if not times or at > times[-1]:
                times.append(at)

    def note_start(self, server: str, at: int) -> None:
        """Note a server's start. Its uptime shows a slightly different one each time."""
        times = self.starts[server]
        if not times or at > times[-1] + 2 * CLOCK_PRECISION_MS:
            times.append(at)

    def note_unchanged_connections(self, probed_at: Mapping[str, int]) -> None:
        """Note that servers still had the connections that they listed last, at these times."""
        newer = {server: at for server, at in probed_at.items() if at > self._listed_at[server]}
        if not newer:
            return

        for session in list(self.by_id.values()):
            if session.server in newer and session.last_listed_at == self._listed_at[session.server]:
                session.last_listed_at = newer[session.server]
                session.packets_received = sys.maxsize  # they weren't counted then
        self._listed_at |= newer

    def add_answers(self, answers: Iterable[CommandAnswer], asked_at: int) -> None:
        """Add servers' answers to `cons`, and the leader's to `dump` and `mntr`. They were asked at `asked_at`."""
        for answer in answers:
            if answer.command is Command.DUMP:
                self._add_dump(answer)
            elif answer.command is Command.CONS:
                self._add_connections(answer, asked_at)
            elif (total := parse_expired_count(answer)) is not None:
                self.count_expired(answer.server, total, answer.at)
        self._forget_old_sessions(asked_at)

    def _add_connections(self, answer: CommandAnswer, asked_at: int) -> None:
        self.note_answers({answer.server: answer.at})
        self._listed_at[answer.server] = asked_at

        for connection in parse_connected_sessions(answer):
            if connection.timeout_ms % 100 == OWN_MS:
                self._own_timeout_ms = connection.timeout_ms
                self._own_sessions[connection.id] = asked_at
                continue

            session = self._get_or_add(connection.id)
            if session.server != answer.server:
                self._move_session(session, answer.server, asked_at)
                session.address = sys.intern(connection.address)
            elif session.last_listed_at is not None and connection.received > session.packets_received:
                session.heard_after = session.last_listed_at

            session.timeout_ms = session.timeout_ms or connection.timeout_ms
            session.first_listed_at = session.first_listed_at or asked_at
            session.last_listed_at = asked_at
            session.packets_received = connection.received
            session.disconnected_at = None

        if is_complete_list(answer):
            self._note_disconnects(answer.server, asked_at)

    def _move_session(self, session: Session, server: str, at: int) -> None:
        if session.server:
            session.earlier_servers = (*session.earlier_servers[-MAX_EARLIER_SERVERS:], (session.server, at))
        else:
            self._first_servers.setdefault(session.id >> 56, Counter())[server] += 1
        session.server = server

    def _note_disconnects(self, server: str, listed_at: int) -> None:
        for session in list(self.by_id.values()):
            if session.server == server and session.disconnected_at is None and session.last_listed_at != listed_at:
                session.disconnected_at = listed_at

    def note_no_leader(self, *, reached: bool, at: int = 0) -> None:
        """Note that no leader has answered at a time, and whether zkdash has `reached` others that were serving."""
        self._leaderless_at = at
        self._others_were_serving = reached and self._others_were_serving is not False
        self._woke_at = None
        self.is_stable = False

    def count_expired(self, leader: str, total: float, at: int) -> None:
        """Take how many sessions had expired at a time since the leader started, which shows how others have ended."""
        previous = self._last_reading
        if at <= max(self.needs_counter_after, previous.at, self.lost_at) or self._others_were_serving is not None:
            return  # it's not known which losses are part of this total

        lost_ids = {id for id, session in list(self.by_id.items()) if session.expired}
        if previous.leader == leader:
            surely_lost = len(lost_ids - previous.session_ids - self._unclear_ids)
            unexplained = total - previous.total - surely_lost
            # The leader may have been restarted before it resumed, and then counts from 0 again.
            is_comparable = previous.at > self._resumed_at
            if is_comparable and unexplained < MIN_COUNTED_SHARE * len(lost_ids & self._unclear_ids):
                self._settle_unclear_sessions(expired=None, at=at)
            elif unexplained >= len(self._unclear_ids):
                self._settle_unclear_sessions(expired=True, at=at)

        self._last_reading = _CounterReading(leader, total, at, session_ids=lost_ids | self._unclear_ids)
        self._unclear_ids = set()
        self.needs_counter_after = 0

    def _settle_unclear_sessions(self, *, expired: bool | None, at: int) -> None:
        for id in self._unclear_ids - self._own_sessions.keys():
            session = self.by_id.get(id)
            if session is not None and not session.is_confirmed:
                session.expired = expired
                self.lost_at = at

    def _may_be_deposed(self, answer: CommandAnswer) -> bool:
        """Return whether the leader was frozen until just now, so that another one may have been elected.

        It only notices on its next tick. Until then it ends sessions whose clients are connected to other servers.
        """
        if self._last_dump is None or answer.server != self._last_dump.server:
            return False
        if self._others_were_serving is not None:
            self._woke_at = self._woke_at or answer.at
        return self._woke_at is not None and answer.at < self._woke_at + 2 * self.tick_ms

    def _reopen(self, sessions: Container[int], at: int) -> None:
        """Correct what an earlier answer seemed to show: these sessions are still open."""
        for session in list(self.by_id.values()):
            if session.ended_at is not None and not session.is_confirmed and session.id in sessions:
                if session.expired:
                    self.lost_at = at  # so that losses are explained again
                session.ended_at = session.expired = session.paths = None

    def _add_dump(self, answer: CommandAnswer) -> None:
        """Compare the times when each session would expire with those of the answer before.

        A client that's alive moves this time on with every ping. So a session that has gone although its time had moved
        lately was closed, and the others have expired.
        """
        due = parse_expiry_times(answer)
        if not due:
            return  # it's no leader, or a new one that isn't ready
        self.dumped_at = answer.at
        if self._may_be_deposed(answer):
            self._survivors = due.keys() if answer.at > (self._woke_at or 0) else ()
            return

        self.note_answers({ANY_LEADER: answer.at})
        self._reopen(due, answer.at)
        if self._last_dump is not None:
            self._notice_changes(self._last_dump, answer, due)

        had_same_sessions = due.keys() == self._expiries.keys()
        self._update_expiry_times(answer, due)
        self.silent_ms_by_id = self._find_silent(answer)
        self.is_stable = had_same_sessions and not self.silent_ms_by_id

        self._last_dump = answer
        self._others_were_serving = None
        self._woke_at = None
        self._survivors = ()

    def forget_expiry_times(self) -> None:
        """Begin anew with the leader's next answer, because the losses until then are counted in another way."""
        self._last_dump = None
        self._expiries = {}
        self.silent_ms_by_id = {}
        self.is_stable = False

    def _notice_changes(self, before: CommandAnswer, answer: CommandAnswer, due: Mapping[int, int]) -> None:
        """Note which sessions were opened between two answers, and which have ended."""
        for id in due.keys() - self._expiries.keys() - self._own_sessions.keys():
            session = self._get_or_add(id)
            if (
                session.first_listed_at or before.at
            ) >= before.at - CLOCK_PRECISION_MS:  # otherwise it's a local one that became global
                session.absent_at = before.at

        ended_ids = self._expiries.keys() - due.keys()
        gone = [self._get_or_add(id) for id in ended_ids - self._own_sessions.keys()]
        if gone:
            self._end_sessions(gone, before, answer, due)
            self._add_ephemerals(gone, before)

        if answer.at - before.at > self._own_timeout_ms // 2:
            self._unclear_ids |= {
                id for id in ended_ids if id in self._own_sessions or self._get_or_add(id).expired is None
            }
        if self._unclear_ids:
            self.needs_counter_after = answer.at

    def _end_sessions(
        self, gone: Iterable[Session], before: CommandAnswer, answer: CommandAnswer, due: Mapping[int, int]
    ) -> None:
        """Decide for each session that has gone whether it has expired or was closed."""
        timeouts = self.list_timeouts()
        assumed_timeout_ms = timeouts[len(timeouts) // 20]  # for sessions that no server has listed
        earliest_due_at = min(due.values())

        for session in gone:
            self._note_last_ping(session)
            if session.ended_at is not None:
                continue

            expiry = self._expiries[session.id]
            session.ended_at = min(answer.at, max(expiry.unchanged_since + session.timeout_ms, before.at))
            session.renewed_at = expiry.unchanged_since

            # If sessions that expire earlier are still open, it wasn't due. A word shows only the time of day.
            due_at = expiry.due_at if answer.way is before.way else 0
            was_due = (due_at - earliest_due_at - CLOCK_PRECISION_MS) % DAY_MS > DAY_MS // 2
            tolerated_ms = self._tolerated_silence_ms(session.timeout_ms or assumed_timeout_ms)
            was_silent = before.at - expiry.unchanged_since > tolerated_ms
            had_time_to_expire = answer.at - expiry.changed_after >= session.timeout_ms

            if was_silent and was_due and had_time_to_expire:
                session.expired = True
            else:
                session.expired = self._has_expired_unseen(session, before, answer, was_due=was_due)

            if session.expired:
                self.lost_at = answer.at
            # After an election, a client that seems silent may have come back just to close its session.
            is_doubtful = session.expired and expiry.unchanged_since < self._resumed_at
            if is_doubtful or (session.expired is None and was_due):
                self._unclear_ids.add(session.id)

    def _has_expired_unseen(
        self, session: Session, before: CommandAnswer, answer: CommandAnswer, *, was_due: bool
    ) -> bool | None:
        """Return whether a session expired without having seemed silent; None if the answers can't tell."""
        gap_ms = answer.at - before.at
        if gap_ms > session.timeout_ms // 2:
            return True if self._could_not_be_closed(session, before, answer) else None

        has_short_timeout = 0 < session.timeout_ms < 2 * gap_ms + self._tolerated_silence_ms(session.timeout_ms)
        if was_due and has_short_timeout:
            return None
        return False

    def _could_not_be_closed(self, session: Session, before: CommandAnswer, answer: CommandAnswer) -> bool:
        """Return whether the leader was frozen between two answers, or the client had no connection."""
        if before.server == answer.server and self._others_were_serving and session.id not in self._survivors:
            return True
        return session.disconnected_at is not None and before.at - session.disconnected_at >= answer.at - before.at

    def _add_ephemerals(self, gone: Iterable[Session], before: CommandAnswer) -> None:
        """Note which ephemeral znodes sessions had in the last answer before they were lost."""
        paths = {session.id: list[str]() for session in gone if session.expired is not False and session.paths is None}
        if not paths:
            return

        for id, path in parse_all_ephemerals(before):
            if id in paths:
                paths[id].append(path)
        for id, ephemerals in paths.items():
            self.by_id[id].paths = tuple(ephemerals)

    def _update_expiry_times(self, answer: CommandAnswer, due: Mapping[int, int]) -> None:
        """Take the times of an answer, and note since when each has been the same."""
        before = self._last_dump
        previous = self._expiries
        if before is not None and answer.way is not before.way:  # AdminServer and four-letter words show other clocks
            previous = {id: expiry._replace(due_at=due.get(id, 0)) for id, expiry in previous.items()}
        if before is not None and (before.server != answer.server or self._others_were_serving is not None):
            self._resumed_at = self.needs_counter_after = answer.at
            # A new leader starts the time of every session again, so only a connection shows that its client is alive.
            closed_at = max(before.at, self._leaderless_at)  # an election closes all connections
            reconnected_ids = {
                id for id, session in list(self.by_id.items()) if (session.last_listed_at or 0) > closed_at
            }
            previous = {id: expiry._replace(due_at=due.get(id, 0)) for id, expiry in previous.items()}
            for id in reconnected_ids & previous.keys():
                previous[id] = previous[id]._replace(due_at=0)  # so its time counts as moved

        earlier_at = 0 if before is None else before.at
        expiries = {}
        for id, due_at in due.items():
            expiry = previous.get(id)
            # Sessions expire on ticks. The time that a four-letter word shows may differ by a second without a reason.
            if expiry is None or abs(expiry.due_at - due_at) >= self.tick_ms:
                expiry = Expiry(due_at, answer.at, earlier_at)
            expiries[id] = expiry
        self._expiries = expiries

    def _find_silent(self, answer: CommandAnswer) -> dict[int, int]:
        """Return how long (ms) clients have been silent that may soon lose a session which they need."""
        silent = {}
        abandoned = set()
        for id, expiry in self._expiries.items():
            silent_ms = answer.at - expiry.unchanged_since
            session = self.by_id.get(id) if silent_ms > 0 else None
            if session is None or not session.timeout_ms:
                continue
            if silent_ms > max(self._tolerated_silence_ms(session.timeout_ms), session.timeout_ms // 2):
                silent[id] = silent_ms
                if self._was_left_at_once(session, expiry):
                    abandoned.add(id)

        if abandoned:
            abandoned.difference_update(id for id, _ in parse_all_ephemerals(answer))
        return {id: silent_ms for id, silent_ms in silent.items() if id not in abandoned}

    def _was_left_at_once(self, session: Session, expiry: Expiry) -> bool:
        """Return whether a client only used its session for a moment, and has no connection any more."""
        if session.opened_after is None or (session.last_listed_at is not None and session.disconnected_at is None):
            return False
        return is_brief(expiry.unchanged_since - session.opened_after, session.timeout_ms, self.tick_ms)

    def _note_last_ping(self, session: Session) -> None:
        """Note when the leader last learnt that the client of an ended session was alive."""
        if (expiry := self._expiries.get(session.id)) is not None:
            session.heard_after = max(session.heard_after or 0, expiry.changed_after) or None

    def _tolerated_silence_ms(self, timeout_ms: int) -> int:
        """Return how long (ms) a client may seem silent. It pings every third of its timeout, and ticks hide some."""
        return max(timeout_ms // 3 + self.tick_ms // 2, self.tick_ms) + PING_TOLERANCE_MS

    def _forget_old_sessions(self, now: int) -> None:
        """Forget sessions that ended long ago, or that no server mentions any more. There may be many closed ones."""
        if now < self._cleaned_at + CLEANUP_INTERVAL_MS:
            return
        self._cleaned_at = now
        self._own_sessions = {
            id: at
            for id, at in list(self._own_sessions.items())
            if id in self._expiries or at > now - SESSION_RETENTION_MS
        }
        for id, session in list(self.by_id.items()):
            last_seen_at = session.ended_at or max(session.last_listed_at or 0, session.opened_at or 0)
            retention_ms = CLOSED_SESSION_RETENTION_MS if session.expired is False else SESSION_RETENTION_MS
            if last_seen_at < now - retention_ms and (session.ended_at or id not in self._expiries):
                del self.by_id[id]

    def _get_or_add(self, id: int) -> Session:
        return self.by_id.get(id) or self.by_id.setdefault(id, Session(id))
