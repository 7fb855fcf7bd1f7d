"""Whether zkdash can see the sessions of an ensemble, and which commands its servers refuse. No I/O."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.words import count, listed
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, FailureReason

LOSSES_CHECK = CheckResult(check="lost-sessions", title="Lost sessions", outcome=Outcome.FINE)
ADDRESSES_CHECK = CheckResult(check="client-addresses", title="Addresses of lost clients", outcome=Outcome.FINE)
NOT_ASKED_YET = "the servers haven't been asked yet"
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
    is_ruled_out: bool = False
    """Whether the servers' settings or their software keep it from seeing losses, so that waiting won't help."""

    @classmethod
    def not_checked(cls, reason: str, remedy: str = "") -> SessionVisibility:
        return cls(
            losses_check=LOSSES_CHECK.not_checked(reason, remedy=remedy),
            addresses_check=ADDRESSES_CHECK.not_checked(reason),
        )


@dataclass(frozen=True, slots=True)
class _FailureStreak:
    """A command that has failed each time from `first_at` to `last_at` (UTC ms)."""

    failure: CommandFailure
    first_at: int
    last_at: int


class Coverage:
    """Follows which commands work. `visibility` is the result as of the last `update_visibility`."""

    def __init__(self) -> None:
        self.visibility = SessionVisibility.not_checked(NOT_ASKED_YET)
        self._streak_by_server_and_command: dict[tuple[str, Command], _FailureStreak] = {}
        self._ever_answered_commands: set[Command] = set()
        self._reason_not_to_ask = ""
        """Why no server is asked at all."""
        self._is_clickhouse_keeper = False
        self._leader = ""
        self._leaderless_since: int | None = None
        self._transactions_received_at: int | None = None

    # What happened

    def note_servers(self, answering_servers: Collection[str], leader: str, now: int) -> None:
        """Note which servers answer probes, and which of them decides when sessions expire; "" for none."""
        self._is_clickhouse_keeper = False
        self._reason_not_to_ask = "" if answering_servers else "no server answers"
        if leader:
            if leader != self._leader:
                self._streak_by_server_and_command.pop((self._leader, Command.DUMP), None)
            self._leader = leader
            self._leaderless_since = None
        elif self._leaderless_since is None:
            self._leaderless_since = now

        # A server may come back with other settings.
        self._streak_by_server_and_command = {
            (server, command): streak
            for (server, command), streak in self._streak_by_server_and_command.items()
            if server in answering_servers
        }

    def note_clickhouse_keeper(self) -> None:
        self._is_clickhouse_keeper = True
        self._reason_not_to_ask = "ClickHouse Keeper reports neither when sessions expire nor how many did"

    def note_reply(self, reply: CommandAnswer | CommandFailure, now: int) -> None:
        key = reply.server, reply.command
        if isinstance(reply, CommandAnswer):
            self._ever_answered_commands.add(reply.command)
            self._streak_by_server_and_command.pop(key, None)
        else:
            first_at = (
                self._streak_by_server_and_command[key].first_at if key in self._streak_by_server_and_command else now
            )
            self._streak_by_server_and_command[key] = _FailureStreak(reply, first_at, last_at=now)

    def note_transactions(self, now: int) -> None:
        """Note that zkdash receives the ensemble's transactions."""
        self._transactions_received_at = now

    def reset_checked_since(self, now: int) -> None:
        """Note that earlier losses may have been deleted."""
        if self.visibility.checked_since is not None:
            self.visibility = replace(self.visibility, checked_since=now)

    # What follows from it

    def may_send(self, server: str, command: Command, now: int) -> bool:
        """Return whether to send a command.

        The pause grows with the time for which it has been refused. So a failure that only looked like a setting, such
        as that of an AdminServer which is starting, delays nothing.
        """
        streak = self._streak_by_server_and_command.get((server, command))
        if streak is None or not streak.failure.settings:
            return True  # no setting of the server forbids it

        pause_ms = min((streak.last_at - streak.first_at) // 2, MAX_RETRY_PAUSE_MS)
        is_pausing = streak.last_at <= now < streak.last_at + pause_ms
        return not is_pausing

    def receives_transactions(self, now: int) -> bool:
        received_at = self._transactions_received_at
        return received_at is not None and now - received_at < TOLERATED_FAILURE_MS

    def does_leader_list_sessions(self) -> bool:
        """Return whether the leader answered when it was last asked for its sessions."""
        is_failing = (
            self._leaderless_since is not None or (self._leader, Command.DUMP) in self._streak_by_server_and_command
        )
        return Command.DUMP in self._ever_answered_commands and not is_failing

    def needs_expiry_counter(self, now: int) -> bool:
        """Return whether only the servers' counters show that sessions expire."""
        streak = self._streak_by_server_and_command.get((self._leader, Command.DUMP))
        if streak is None or self.receives_transactions(now):
            return False
        has_never_worked = Command.DUMP not in self._ever_answered_commands
        return has_never_worked or streak.last_at - streak.first_at >= USE_COUNTER_AFTER_MS

    def update_visibility(self, now: int, *, recent_losses: int, has_expiry_counter: bool) -> None:
        """Update `visibility`. `recent_losses` is how many sessions were lost lately."""
        losses_check = self._check_losses(now)
        checked_since = None
        if losses_check.outcome is Outcome.FINE:
            checked_since = self.visibility.checked_since or now
            if recent_losses:
                losses_check = replace(
                    losses_check, outcome=Outcome.FINDING, reason=f"{count(recent_losses, 'session')} expired lately"
                )

        self.visibility = SessionVisibility(
            losses_check=_carry_over_since(losses_check, self.visibility.losses_check, now),
            addresses_check=_carry_over_since(self._check_addresses(), self.visibility.addresses_check, now),
            checked_since=checked_since,
            receives_transactions=self.receives_transactions(now),
            has_only_counts=has_expiry_counter and self.needs_expiry_counter(now),
            is_ruled_out=self._is_clickhouse_keeper or bool(losses_check.missing_words),
        )

    def _check_losses(self, now: int) -> CheckResult:
        if self.receives_transactions(now):
            return LOSSES_CHECK
        if self._reason_not_to_ask:
            return LOSSES_CHECK.not_checked(self._reason_not_to_ask)
        if self._leaderless_since is not None and self._is_failure_relevant(Command.DUMP, self._leaderless_since, now):
            return LOSSES_CHECK.not_checked("zkdash reaches no leader, which alone knows when sessions expire")
        return self._check_command(LOSSES_CHECK, Command.DUMP, [self._leader])

    def _check_addresses(self) -> CheckResult:
        if self._reason_not_to_ask:
            return ADDRESSES_CHECK.not_checked(self._reason_not_to_ask)
        servers = sorted(server for server, command in self._streak_by_server_and_command if command is Command.CONS)
        return self._check_command(ADDRESSES_CHECK, Command.CONS, servers)

    def _check_command(self, check: CheckResult, command: Command, servers: Collection[str]) -> CheckResult:
        failures = []
        for server in servers:
            streak = self._streak_by_server_and_command.get((server, command))
            if streak is not None and self._is_failure_relevant(command, streak.first_at, streak.last_at):
                failures.append(streak.failure)

        if refusing_servers := [failure.server for failure in failures if _is_refused_by_whitelist(failure)]:
            return check.needs_word(command.word, refusing_servers)
        if failures:
            failing_servers = listed([failure.server for failure in failures])
            return check.not_checked(f"zkdash gets no usable answer to {command.word} from {failing_servers}")
        return check if command in self._ever_answered_commands else check.not_checked(NOT_ASKED_YET)

    def _is_failure_relevant(self, command: Command, since: int, until: int) -> bool:
        has_never_worked = command not in self._ever_answered_commands
        return has_never_worked or until - since >= TOLERATED_FAILURE_MS


def _is_refused_by_whitelist(failure: CommandFailure) -> bool:
    return failure.kind is FailureReason.NOT_ALLOWED and bool(failure.settings)


def _carry_over_since(result: CheckResult, previous: CheckResult, now: int) -> CheckResult:
    return result.with_since_from(None if previous.since is None else previous, now)
