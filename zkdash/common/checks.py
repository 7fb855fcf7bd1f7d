"""The result of a check: fine, a finding, or not checked. "Can't see" is never "none". Pure."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import dataclass, replace

from zkdash.common.words import listed


class Outcome(enum.StrEnum):
    """What a check has shown."""

    FINE = "fine"
    FINDING = "finding"
    NOT_CHECKED = "not checked"


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckResult:
    """The result of one check in one cluster. Its texts name no znodes or clients, so every viewer may read them."""

    check: str
    """The check's name in the API: "lost-sessions"."""
    title: str
    """What is checked, as a noun: "Lost sessions"."""
    outcome: Outcome
    reason: str = ""
    """Why it wasn't checked, or what was found, without a full stop: "zk2 doesn't allow dump"."""
    since: int | None = None
    """Since when it has had this outcome (UTC ms); None if that isn't known."""
    missing_words: tuple[str, ...] = ()
    """The four-letter words that the servers must allow. A failure that may pass, such as a timeout, has none."""
    refusing_servers: tuple[str, ...] = ()
    """The servers that refuse them."""
    remedy: str = ""
    """What else would make the check possible, as a sentence."""
    counted_at: int | None = None
    """When the znodes were counted (UTC ms), if the result is only as new as that count."""

    @property
    def has_finding(self) -> bool | None:
        """The value for `RuleReading.true`. With None, a rule neither fires nor resolves."""
        if self.outcome is Outcome.NOT_CHECKED:
            return None
        return self.outcome is Outcome.FINDING

    def not_checked(self, reason: str, *, remedy: str = "") -> CheckResult:
        """Return the result for when this check couldn't be made."""
        return replace(self, outcome=Outcome.NOT_CHECKED, reason=reason, remedy=remedy)

    def needs_word(self, word: str, servers: Iterable[str]) -> CheckResult:
        """Return the result for when these servers refuse a four-letter word that this check needs."""
        refusing_servers = tuple(servers)
        result = self.not_checked(f"the command {word} isn't allowed on {listed(refusing_servers)}")
        return replace(result, missing_words=(word,), refusing_servers=refusing_servers)

    def with_since_from(self, previous: CheckResult | None, now: int) -> CheckResult:
        """Return this result with `since`: that of the previous one if the outcome is the same, or else `now`."""
        if previous is not None and previous.outcome is self.outcome:
            return replace(self, since=previous.since)
        return replace(self, since=now)


def carry_over_since(
    results: Iterable[CheckResult], previous: Iterable[CheckResult], now: int
) -> tuple[CheckResult, ...]:
    """Apply `CheckResult.with_since_from` to several results."""
    previous_by_check = {result.check: result for result in previous}
    return tuple(result.with_since_from(previous_by_check.get(result.check), now) for result in results)
