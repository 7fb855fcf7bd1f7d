"""When rules fire and resolve. Pure.

A rule fires once its condition has been true for its delay, and again if it gets worse or affects more. It resolves as
soon as its condition is false, or when it no longer applies. An unknown value does neither.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterable, Mapping
from dataclasses import dataclass, replace

from zkdash.common.clock import format_duration, format_iso_time
from zkdash.common.sentences import Phrase, Text, to_phrases
from zkdash.config.rules import RuleConfig
from zkdash.rules.rule import Evaluation
from zkdash.zookeeper.states import Severity

STALE_MS = 60_000
"""If a condition has been unknown for longer than this, its delay starts again."""
_GROWTH_REPORT_INTERVAL_MS = 30_000
"""How often a firing rule is recorded again while its number grows."""
RuleKey = tuple[str, str]
"""(rule, subject): the subject is a server, or "" for the whole cluster."""
SettingsLookup = Callable[[RuleKey], RuleConfig | None]
"""Returns the settings that apply to a rule and subject; None if it's off."""


@dataclass(frozen=True, slots=True)
class RuleState:
    """A rule whose condition is true.

    `since` is the time (UTC ms) when it became true, and `seen` when it was last observed. `firing` is the severity
    with which the rule fires, None during its delay. `severity` is that of the last reading. `number` is
    how many were affected when it was last recorded, at `recorded`; None if the rule has no such number.
    """

    since: int
    last_seen_at: int
    firing: Severity | None = None
    severity: Severity = Severity.WARNING
    number: int | None = None
    number_recorded_at: int = 0


@dataclass(frozen=True, slots=True)
class PendingRule:
    """A rule whose condition is true. If it stays true, the rule fires `at` this time (UTC ms)."""

    rule: str
    subject: str
    severity: Severity
    at: int


@dataclass(frozen=True, slots=True)
class RuleTransition:
    """A rule fires (`firing`) or resolves, with the reason. For `since` and `advice` see `Sentence`."""

    rule: str
    subject: str
    firing: bool
    severity: Severity
    reason: Text
    since: int | None = None
    advice: str = ""


def apply_evaluations(
    states: Mapping[RuleKey, RuleState],
    readings: Mapping[RuleKey, Evaluation],
    find_settings: SettingsLookup,
    servers: Collection[str],
    now: int,
) -> tuple[dict[RuleKey, RuleState], tuple[RuleTransition, ...]]:
    """Return the new states after the readings at `now` (UTC ms), and the transitions.

    `servers` are the cluster's servers, empty if unknown.
    """
    new_states = dict(states)
    transitions = []

    for key, state in states.items():
        reason = _explain_if_obsolete(key, is_on=find_settings(key) is not None, readings=readings, servers=servers)
        if reason:
            del new_states[key]
            if state.firing is not None:
                transitions.append(_build_resolution(key, state.firing, reason))

    for key, reading in readings.items():
        config = find_settings(key)
        if config is None or reading.is_true is None:
            continue

        if reading.is_true:
            new_states[key], transition = _apply_true_reading(
                key, states.get(key), reading, for_s=config.for_s, now=now
            )
        else:
            transition = _apply_false_reading(key, new_states.pop(key, None), reading, now=now)
        if transition is not None:
            transitions.append(transition)

    transitions.sort(key=lambda transition: (transition.rule, transition.subject))
    return new_states, tuple(transitions)


def find_pending_rules(
    states: Mapping[RuleKey, RuleState], transitions: Iterable[RuleTransition], find_settings: SettingsLookup, now: int
) -> tuple[PendingRule, ...]:
    """Return the rules that will fire if nothing changes, given the states and transitions at `now`.

    Those that fire now are included, because their incidents aren't open yet.
    """
    just_fired = {(transition.rule, transition.subject) for transition in transitions if transition.firing}

    pending_rules = []
    for key, state in sorted(states.items()):
        is_true_now = state.last_seen_at == now
        has_incident = state.firing is not None and key not in just_fired
        config = find_settings(key)
        if is_true_now and not has_incident and config is not None:
            rule, subject = key
            fires_at = state.since + round(config.for_s * 1000)
            pending_rules.append(PendingRule(rule, subject, severity=state.severity, at=fires_at))
    return tuple(pending_rules)


def _explain_if_obsolete(key: RuleKey, *, is_on: bool, readings: Container[RuleKey], servers: Collection[str]) -> str:
    """Return the reason why a rule no longer applies, or "" if it does."""
    if not is_on:
        return "The rule is off."

    _rule, subject = key
    if key not in readings and subject and servers and subject not in servers:
        return "The server is not part of the ensemble any more."
    return ""


def _apply_false_reading(
    key: RuleKey, state: RuleState | None, reading: Evaluation, *, now: int
) -> RuleTransition | None:
    if state is None or state.firing is None:
        return None
    timing = Phrase(f" (resolved after {format_duration(now - state.since)})", is_timing=True)
    return _build_resolution(key, state.firing, to_phrases(reading.summary, timing, "."))


def _build_resolution(key: RuleKey, severity: Severity, reason: Text) -> RuleTransition:
    rule, subject = key
    return RuleTransition(rule, subject, firing=False, severity=severity, reason=reason)


def _apply_true_reading(
    key: RuleKey, state: RuleState | None, reading: Evaluation, *, for_s: float, now: int
) -> tuple[RuleState, RuleTransition | None]:
    if state is None or (state.firing is None and now - state.last_seen_at > STALE_MS):
        state = RuleState(since=now, last_seen_at=now)
    state = replace(state, last_seen_at=now, severity=reading.severity)

    severity = _choose_severity_to_report(state, reading, for_s=for_s, now=now)
    if severity is None:
        if state.firing is not None and state.number is None:  # it was loaded from the log, which has no number
            state = replace(state, number=reading.number)
        return state, None

    if reading.number is not None:
        state = replace(state, number=reading.number, number_recorded_at=now)
    rule, subject = key
    transition = RuleTransition(
        rule=rule,
        subject=subject,
        firing=True,
        severity=severity,
        reason=_explain_firing(reading, state.since, for_s),
        since=state.since,
        advice=reading.advice,
    )
    return replace(state, firing=severity), transition


def _choose_severity_to_report(state: RuleState, reading: Evaluation, *, for_s: float, now: int) -> Severity | None:
    """Return the severity with which a rule fires now, for the first time or again; None if there is no news."""
    if state.firing is None:
        has_lasted = now - state.since >= for_s * 1000
        return reading.severity if has_lasted and reading.is_confirmed else None
    if reading.severity.rank < state.firing.rank:
        return reading.severity
    if _has_number_grown(state, reading, now):
        return state.firing
    return None


def _has_number_grown(state: RuleState, reading: Evaluation, now: int) -> bool:
    if state.number is None or reading.number is None:
        return False
    since_last_report_ms = abs(now - state.number_recorded_at)  # the clock may have been set back
    return reading.number > state.number and since_last_report_ms >= _GROWTH_REPORT_INTERVAL_MS


def _explain_firing(reading: Evaluation, since: int, for_s: float) -> tuple[Phrase, ...]:
    """Describe why a rule fires: the value, the limit, the start time and what to check next."""
    limit = ""
    if reading.limit and for_s:
        limit = f" (limit {reading.limit}, for {format_duration(for_s * 1000)})"
    elif reading.limit:
        limit = f" (limit {reading.limit})"

    texts: list[Text] = [reading.summary, limit, Phrase(f", since {format_iso_time(since)}", is_timing=True), "."]
    if reading.cause:
        texts += [" The cause: ", reading.cause, "."]
    if reading.advice:
        texts.append(Phrase(f" Look at {reading.advice}.", is_advice=True))
    return to_phrases(*texts)
