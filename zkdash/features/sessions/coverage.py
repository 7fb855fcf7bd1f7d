"""Whether zkdash can see the sessions of an ensemble, and which commands its servers refuse. No I/O."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.clock import format_duration
from zkdash.common.words import count, listed
from zkdash.features.sessions.tracker import NO_LEADER
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, FailureReason

LOSSES_CHECK = CheckResult(check="lost-sessions", title="Session expiry tracking", outcome=Outcome.FINE)
ADDRESSES_CHECK = CheckResult(check="client-addresses", title="Client list", outcome=Outcome.FINE)
NOT_ASKED_YET = "the servers haven't been queried yet"
TOLERATED_FAILURE_MS = 10_000
"""A command may fail for so long without a loss being missed, because the next answer shows it."""
USE_COUNTER_AFTER_MS = 60_000
"""After the leader has served for so long without listing its sessions, zkdash relies on its counter."""
MAX_RETRY_PAUSE_MS = 60_000
"""How long a server isn't sent a command that it keeps refusing. Each request is a line in its log."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionVisibility:
    """What zkdash can see of an ensemble's sessions. Times are UTC ms."""

    losses_check: CheckResult
    addresses_check: CheckResult
    checked_since: int | None = None
    """Since when it has looked for losses without a gap; None if it doesn't now."""
    receives_transactions: bool = False
    """Whether it receives the transactions as an observer."""
    has_only_counts: bool = False
    """Whether it only knows how many sessions expire."""
    is_prevented_by_servers: bool = False
    """Whether the servers' settings or their software keep it from seeing losses, so that waiting won't help."""

    @classmethod
    def not_checked(cls, reason: str, remedy: str = "") -> SessionVisibility:
        return cls(
            losses_check=LOSSES_CHECK.not_checked(reason, remedy=remedy),
            addresses_check=ADDRESSES_CHECK.not_checked(reason),
        )


@dataclass(frozen=True, slots=True)
class _FailureStreak:
    """A command that has failed each time from `first_failed_at` to `last_failed_at` (UTC ms)."""

    failure: CommandFailure
    first_failed_at: int
    last_failed_at: int

    @property
    def lasted_ms(self) -> int:
        return self.last_failed_at - self.first_failed_at


class Coverage:
    """Follows which commands work. `visibility` is the result as of the last `update_visibility`."""

    def __init__(self) -> None:
        self.visibility = SessionVisibility.not_checked(NOT_ASKED_YET)
        self._failure_streaks: dict[tuple[str, Command], _FailureStreak] = {}
        """By server and command."""
        self._ever_answered_commands: set[Command] = set()
        self._reason_not_to_ask: str | None = None
        """Why no server is asked at all."""
        self._is_clickhouse_keeper = False
        self._leader = NO_LEADER
        self._leaderless_since: int | None = None
        self._transactions_received_at: int | None = None
        self._unchecked_gap_ms = 0

    # What happened

    def note_servers(self, answering_servers: Collection[str], leader: str, now: int) -> None:
        """Note which servers answer probes, and which of them decides when sessions expire, or NO_LEADER."""
        self._is_clickhouse_keeper = False
        self._reason_not_to_ask = None if answering_servers else "no server is reporting its sessions"
        if leader != NO_LEADER:
            if leader != self._leader:  # only the leader's dumps matter
                self._failure_streaks.pop((self._leader, Command.DUMP), None)
            self._leader = leader
            self._leaderless_since = None
        elif self._leaderless_since is None:
            self._leaderless_since = now

        # Forget the failures of servers that are away, because they may come back with other settings.
        self._failure_streaks = {
            (server, command): streak
            for (server, command), streak in self._failure_streaks.items()
            if server in answering_servers
        }

    def note_clickhouse_keeper(self) -> None:
        self._is_clickhouse_keeper = True
        self._reason_not_to_ask = "ClickHouse Keeper doesn't report session expirations"

    def note_reply(self, reply: CommandAnswer | CommandFailure, now: int) -> None:
        key = reply.server, reply.command
        if isinstance(reply, CommandAnswer):
            self._ever_answered_commands.add(reply.command)
            self._failure_streaks.pop(key, None)
        else:
            streak = self._failure_streaks.get(key)
            first_failed_at = now if streak is None else streak.first_failed_at
            self._failure_streaks[key] = _FailureStreak(reply, first_failed_at, last_failed_at=now)

    def note_transactions(self, now: int) -> None:
        """Note that zkdash receives the ensemble's transactions."""
        self._transactions_received_at = now

    def note_unchecked_gap(self, gap_ms: int) -> None:
        """Note for how long before the last dump sessions may have expired unseen and uncounted; 0 if they can't."""
        self._unchecked_gap_ms = gap_ms

    def reset_checked_since(self, now: int) -> None:
        """Note that earlier losses may have been deleted."""
        if self.visibility.checked_since is not None:
            self.visibility = replace(self.visibility, checked_since=now)

    # What follows from it

    def may_send(self, server: str, command: Command, now: int) -> bool:
        """Return whether to send a command, or to pause because the server keeps refusing it."""
        streak = self._failure_streaks.get((server, command))
        if streak is None or not _is_caused_by_server_settings(streak.failure):
            return True

        # The pause grows with the time for which it has been refused. So a failure that only looked like a setting,
        # such as that of an AdminServer which is starting, delays nothing.
        pause_ms = min(streak.lasted_ms // 2, MAX_RETRY_PAUSE_MS)
        is_pausing = streak.last_failed_at <= now < streak.last_failed_at + pause_ms
        return not is_pausing

    def receives_transactions(self, now: int) -> bool:
        received_at = self._transactions_received_at
        return received_at is not None and now - received_at < TOLERATED_FAILURE_MS

    def does_leader_list_sessions(self) -> bool:
        """Return whether the leader answered when it was last asked for its sessions."""
        has_leader = self._leaderless_since is None
        has_dump_ever_worked = Command.DUMP in self._ever_answered_commands
        has_last_dump_failed = (self._leader, Command.DUMP) in self._failure_streaks
        return has_leader and has_dump_ever_worked and not has_last_dump_failed

    def needs_expiry_counter(self, now: int) -> bool:
        """Return whether only the servers' counters show that sessions expire."""
        streak = self._failure_streaks.get((self._leader, Command.DUMP))
        if streak is None or self.receives_transactions(now):
            return False  # dumps or transactions show which sessions expire
        has_never_worked = Command.DUMP not in self._ever_answered_commands
        return has_never_worked or streak.lasted_ms >= USE_COUNTER_AFTER_MS

    def update_visibility(self, now: int, *, recent_loss_count: int, has_expiry_counter: bool) -> None:
        """Update `visibility`. `recent_loss_count` is how many sessions were lost lately."""
        losses_check = self._check_that_losses_are_seen(now)
        checked_since = None
        if losses_check.outcome is Outcome.FINE:
            checked_since = self.visibility.checked_since or now
            if recent_loss_count:
                losses_check = replace(
                    losses_check,
                    outcome=Outcome.FINDING,
                    reason=f"{count(recent_loss_count, 'session')} expired recently",
                )

        is_dump_forbidden = bool(losses_check.missing_words)  # missing in the whitelist of four-letter words
        self.visibility = SessionVisibility(
            losses_check=_add_time_of_last_change(losses_check, self.visibility.losses_check, now),
            addresses_check=_add_time_of_last_change(
                self._check_that_addresses_are_seen(), self.visibility.addresses_check, now
            ),
            checked_since=checked_since,
            receives_transactions=self.receives_transactions(now),
            has_only_counts=has_expiry_counter and self.needs_expiry_counter(now),
            is_prevented_by_servers=self._is_clickhouse_keeper or is_dump_forbidden,
        )

    def _check_that_losses_are_seen(self, now: int) -> CheckResult:
        if self.receives_transactions(now):
            return LOSSES_CHECK  # fine: transactions show every loss
        if self._reason_not_to_ask:
            return LOSSES_CHECK.not_checked(self._reason_not_to_ask)
        if self._leaderless_since is not None and self._has_failed_for_too_long(
            Command.DUMP, self._leaderless_since, now
        ):
            return LOSSES_CHECK.not_checked("zkdash can't reach a leader, and only the leader tracks session expiry")
        if self._unchecked_gap_ms:
            gap = format_duration(round(self._unchecked_gap_ms, -3))
            return LOSSES_CHECK.not_checked(
                f"the last two session lists were {gap} apart, and no counter shows what expired in between"
            )
        return self._check_that_command_works(LOSSES_CHECK, Command.DUMP, [self._leader])

    def _check_that_addresses_are_seen(self) -> CheckResult:
        if self._reason_not_to_ask:
            return ADDRESSES_CHECK.not_checked(self._reason_not_to_ask)
        servers = sorted(server for server, command in self._failure_streaks if command is Command.CONS)
        return self._check_that_command_works(ADDRESSES_CHECK, Command.CONS, servers)

    def _check_that_command_works(
        self, passed_check: CheckResult, command: Command, servers: Collection[str]
    ) -> CheckResult:
        failures = []
        for server in servers:
            streak = self._failure_streaks.get((server, command))
            if streak is not None and self._has_failed_for_too_long(
                command, streak.first_failed_at, streak.last_failed_at
            ):
                failures.append(streak.failure)

        if refusing_servers := [failure.server for failure in failures if _is_refused_by_whitelist(failure)]:
            return passed_check.needs_word(command.word, refusing_servers)
        if failures:
            failing_servers = listed([failure.server for failure in failures])
            if all(failure.kind is FailureReason.TOO_LARGE for failure in failures):
                return passed_check.not_checked(f"the response to {command.word} from {failing_servers} is too large")
            if all(failure.is_cut_off for failure in failures):
                return passed_check.not_checked(f"the response to {command.word} from {failing_servers} takes too long")
            return passed_check.not_checked(f"no usable response to {command.word} from {failing_servers}")
        if command not in self._ever_answered_commands:
            return passed_check.not_checked(NOT_ASKED_YET)
        return passed_check

    def _has_failed_for_too_long(self, command: Command, since: int, until: int) -> bool:
        # After a short failure, the next answer shows what was missed, if there's an earlier one to compare it with.
        has_never_worked = command not in self._ever_answered_commands
        return has_never_worked or until - since >= TOLERATED_FAILURE_MS


def _is_refused_by_whitelist(failure: CommandFailure) -> bool:
    return failure.kind is FailureReason.NOT_ALLOWED and _is_caused_by_server_settings(failure)


def _is_caused_by_server_settings(failure: CommandFailure) -> bool:
    settings_that_would_help = failure.settings
    return bool(settings_that_would_help)


def _add_time_of_last_change(result: CheckResult, previous_result: CheckResult, now: int) -> CheckResult:
    is_first_result = previous_result.since is None  # the one before is only the initial placeholder
    return result.with_since_from(None if is_first_result else previous_result, now)
