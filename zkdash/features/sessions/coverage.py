"""Whether zkdash can see the sessions of an ensemble, and which commands its servers refuse. No I/O."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.words import count, listed
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, FailureReason

LOSSES = CheckResult(check="lost-sessions", title="Lost sessions", outcome=Outcome.FINE)
ADDRESSES = CheckResult(check="client-addresses", title="Addresses of lost clients", outcome=Outcome.FINE)
NOT_ASKED_YET = "the servers haven't been asked yet"
TOLERATED_FAILURE_MS = 10_000
"""A command may fail for so long without a loss being missed, because the next answer shows it."""
LASTING_FAILURE_MS = 60_000
"""After the leader has served for so long without listing its sessions, zkdash relies on its counter."""
MAX_PAUSE_MS = 60_000
"""How long a server isn't sent a command that it keeps refusing. Each request is a line in its log."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionVisibility:
    """What zkdash can see of an ensemble's sessions. Times are UTC ms."""

    losses: CheckResult
    addresses: CheckResult
    checked_since: int | None = None
    """Since when it has looked for losses without a gap; None if it doesn't now."""
    is_listening: bool = False
    """Whether it receives the transactions as an observer."""
    is_counting: bool = False
    """Whether it only knows how many sessions expire."""
    is_ruled_out: bool = False
    """Whether the servers' settings or their software keep it from seeing losses, so that waiting won't help."""

    @classmethod
    def nothing(cls, reason: str, remedy: str = "") -> SessionVisibility:
        return cls(losses=LOSSES.not_checked(reason, remedy=remedy), addresses=ADDRESSES.not_checked(reason))


@dataclass(frozen=True, slots=True)
class _FailureStreak:
    """A command that has failed each time from `first` to `last` (UTC ms)."""

    failure: CommandFailure
    first: int
    last: int


class Coverage:
    """Follows which commands work. `sight` is the result as of the last `update`."""

    def __init__(self) -> None:
        self.sight = SessionVisibility.nothing(NOT_ASKED_YET)
        self._failing: dict[tuple[str, Command], _FailureStreak] = {}
        self._answered: set[Command] = set()
        self._why_not_asked = ""
        """Why no server is asked at all."""
        self._is_keeper = False
        self._leader = ""
        self._leaderless_since: int | None = None
        self._heard_at: int | None = None

    # What happened

    def note_servers(self, answering: Collection[str], leader: str, now: int) -> None:
        """Note which servers answer probes, and which of them decides when sessions expire; "" for none."""
        self._is_keeper = False
        self._why_not_asked = "" if answering else "no server answers"
        if leader:
            if leader != self._leader:
                self._failing.pop((self._leader, Command.DUMP), None)
            self._leader = leader
            self._leaderless_since = None
        elif self._leaderless_since is None:
            self._leaderless_since = now

        # A server may come back with other settings.
        self._failing = {key: failing for key, failing in self._failing.items() if key[0] in answering}

    def note_keeper(self) -> None:
        self._is_keeper = True
        self._why_not_asked = "ClickHouse Keeper reports neither when sessions expire nor how many did"

    def note_reply(self, reply: CommandAnswer | CommandFailure, now: int) -> None:
        key = reply.server, reply.command
        if isinstance(reply, CommandAnswer):
            self._answered.add(reply.command)
            self._failing.pop(key, None)
        else:
            first = self._failing[key].first if key in self._failing else now
            self._failing[key] = _FailureStreak(reply, first, now)

    def note_listening(self, now: int) -> None:
        """Note that zkdash receives the ensemble's transactions."""
        self._heard_at = now

    def forget_the_past(self, now: int) -> None:
        """Note that earlier losses may have been deleted."""
        if self.sight.checked_since is not None:
            self.sight = replace(self.sight, checked_since=now)

    # What follows from it

    def may_send(self, server: str, command: Command, now: int) -> bool:
        """Return whether to send a command.

        The pause grows with the time for which it has been refused. So a failure that only looked like a setting, such
        as that of an AdminServer which is starting, delays nothing.
        """
        failing = self._failing.get((server, command))
        if failing is None or not failing.failure.settings:
            return True
        pause_ms = min((failing.last - failing.first) // 2, MAX_PAUSE_MS)
        return not failing.last <= now < failing.last + pause_ms

    def is_listening(self, now: int) -> bool:
        return self._heard_at is not None and now - self._heard_at < TOLERATED_FAILURE_MS

    def lists_sessions(self) -> bool:
        """Return whether the leader answered when it was last asked for its sessions."""
        is_failing = self._leaderless_since is not None or (self._leader, Command.DUMP) in self._failing
        return Command.DUMP in self._answered and not is_failing

    def needs_counter(self, now: int) -> bool:
        """Return whether only the servers' counters show that sessions expire."""
        failing = self._failing.get((self._leader, Command.DUMP))
        if failing is None or self.is_listening(now):
            return False
        return Command.DUMP not in self._answered or failing.last - failing.first >= LASTING_FAILURE_MS

    def update(self, now: int, *, lost: int, has_counter: bool) -> None:
        """Update `sight`. `lost` is how many sessions were lost lately."""
        losses = self._check_losses(now)
        checked_since = None
        if losses.outcome is Outcome.FINE:
            checked_since = self.sight.checked_since or now
            if lost:
                losses = replace(losses, outcome=Outcome.FINDING, reason=f"{count(lost, 'session')} expired lately")

        self.sight = SessionVisibility(
            losses=_with_since(losses, self.sight.losses, now),
            addresses=_with_since(self._check_addresses(), self.sight.addresses, now),
            checked_since=checked_since,
            is_listening=self.is_listening(now),
            is_counting=has_counter and self.needs_counter(now),
            is_ruled_out=self._is_keeper or bool(losses.missing_words),
        )

    def _check_losses(self, now: int) -> CheckResult:
        if self.is_listening(now):
            return LOSSES
        if self._why_not_asked:
            return LOSSES.not_checked(self._why_not_asked)
        if self._leaderless_since is not None and self._has_lasted(Command.DUMP, self._leaderless_since, now):
            return LOSSES.not_checked("zkdash reaches no leader, which alone knows when sessions expire")
        return self._check_command(LOSSES, Command.DUMP, [self._leader])

    def _check_addresses(self) -> CheckResult:
        if self._why_not_asked:
            return ADDRESSES.not_checked(self._why_not_asked)
        servers = sorted(server for server, command in self._failing if command is Command.CONS)
        return self._check_command(ADDRESSES, Command.CONS, servers)

    def _check_command(self, fine: CheckResult, command: Command, servers: Collection[str]) -> CheckResult:
        failures = []
        for server in servers:
            failing = self._failing.get((server, command))
            if failing is not None and self._has_lasted(command, failing.first, failing.last):
                failures.append(failing.failure)

        if refusing := [failure.server for failure in failures if _is_setting(failure)]:
            return fine.needs_word(command.word, refusing)
        if failures:
            silent = listed([failure.server for failure in failures])
            return fine.not_checked(f"zkdash gets no usable answer to {command.word} from {silent}")
        return fine if command in self._answered else fine.not_checked(NOT_ASKED_YET)

    def _has_lasted(self, command: Command, since: int, until: int) -> bool:
        return command not in self._answered or until - since >= TOLERATED_FAILURE_MS


def _is_setting(failure: CommandFailure) -> bool:
    return failure.trouble is FailureReason.NOT_ALLOWED and bool(failure.settings)


def _with_since(result: CheckResult, previous: CheckResult, now: int) -> CheckResult:
    return result.with_since_from(None if previous.since is None else previous, now)
