"""What a silence must cover to mute one problem and no other. Pure."""

from __future__ import annotations

import glob
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from zkdash.alerts.causes import get_cause_name, get_rank_in_cause
from zkdash.alerts.incidents import QUORUM_AT_RISK, SERVER_DOWN, Incident
from zkdash.alerts.silences import MAX_PATTERN_LENGTH, MAX_PATTERNS, NO_SUBJECT, Matchers
from zkdash.common.events import Severity
from zkdash.rules.catalog import get_impact
from zkdash.rules.rule import Impact

MAX_LIST_LENGTH = 2000
"""Of the patterns in one field of a form."""


@dataclass(frozen=True, slots=True)
class Scope:
    """The alerts of one problem, and the filters that match them. `subjects` are for people; none means any."""

    alerts: tuple[Incident, ...]
    subjects: tuple[str, ...]
    matchers: Matchers


def list_scopes(
    alerts: Sequence[Incident],
    *,
    chosen_ids: Collection[int] = (),
    silenced_ids: Collection[int] = (),
    show_subject: Callable[[Incident], str] = lambda alert: alert.subject,
) -> Iterator[Scope]:
    """Yield a scope for each problem among some clusters' alerts, worst first; with `chosen_ids`, only for these.

    An outage has none, because it makes one rule fire after another. The filters leave the clusters open.
    `show_subject` returns as much of the start of a subject as the user may read.
    """
    if is_outage(alerts):
        return
    alerts = sorted((alert for alert in alerts if not alert.triggers_other_rules), key=_worst_first_sort_key)

    if chosen_ids:
        remaining = [alert for alert in alerts if alert.id in chosen_ids]
    else:
        remaining = [alert for alert in alerts if alert.severity is not Severity.INFO]
    remaining = [alert for alert in remaining if alert.id not in silenced_ids] or remaining

    while remaining:
        first = remaining[0]
        main = [alert for alert in remaining if _get_kind(alert) == _get_kind(first)]
        if first.rule == QUORUM_AT_RISK:
            main = [alert for alert in alerts if alert.rule == SERVER_DOWN] + main
        scope = _build_scope(main, alerts, show_subject)
        yield scope
        remaining = [alert for alert in remaining if alert not in scope.alerts]


def is_outage(alerts: Collection[Incident]) -> bool:
    return any(alert.firing and alert.triggers_other_rules for alert in alerts)


def _worst_first_sort_key(alert: Incident) -> tuple[bool, int, bool, int, int]:
    """Like the status of a cluster, this ranks a dead server above all that has no impact."""
    is_other_rule = alert.rule != SERVER_DOWN
    return not alert.firing, alert.impact.rank, is_other_rule, alert.severity.rank, get_rank_in_cause(alert.rule)


def _get_kind(alert: Incident) -> tuple[str, str]:
    return alert.rule, get_cause_name(alert.rule, alert.subject)


def _build_scope(
    main: Sequence[Incident], alerts: Sequence[Incident], show_subject: Callable[[Incident], str]
) -> Scope:
    """A silence matches each of its rules for each of its subjects. So related alerts must not add a subject."""
    subject_by_pattern = {_to_pattern(each, show_subject(each)): show_subject(each) for each in main if each.subject}
    covered = [*main, *(alert for alert in alerts if alert not in main and _belongs_to(alert, main))]

    patterns = list(subject_by_pattern)
    are_causes_known = all(alert.subject or alert.caused_by for alert in covered)
    if main[0].rule == SERVER_DOWN and are_causes_known:
        return Scope(tuple(covered), tuple(subject_by_pattern.values()), Matchers(subjects=tuple(patterns)))

    if patterns and not all(alert.subject for alert in covered):
        patterns.append(NO_SUBJECT)
    if len(patterns) > MAX_PATTERNS or len(", ".join(patterns)) > MAX_LIST_LENGTH:
        covered, patterns, subject_by_pattern = list(main), [], {}

    matchers = Matchers(rules=tuple(dict.fromkeys(alert.rule for alert in covered)), subjects=tuple(patterns))
    may_become_outage = any(get_impact(rule, Severity.CRITICAL) is not Impact.NONE for rule in matchers.rules)
    if may_become_outage and not any(alert.has_impact for alert in covered):
        matchers = replace(matchers, severities=tuple(sorted({alert.severity.value for alert in covered})))
    return Scope(tuple(covered), tuple(subject_by_pattern.values()), matchers)


def _belongs_to(alert: Incident, main: Sequence[Incident]) -> bool:
    first = main[0]
    if not alert.subject:
        return first.rule == SERVER_DOWN and alert.rule == QUORUM_AT_RISK
    if not any(alert.subject == each.subject for each in main):
        return False
    if first.rule == SERVER_DOWN:
        return True
    has_same_cause = get_cause_name(alert.rule, alert.subject) == get_cause_name(first.rule, first.subject)
    return has_same_cause and alert.severity.rank >= first.severity.rank


def _to_pattern(alert: Incident, shown_subject: str) -> str:
    pattern = to_pattern(shown_subject)
    return pattern if shown_subject == alert.subject or pattern.endswith("*") else f"{pattern} *"


def to_pattern(subject: str) -> str:
    """Return a pattern for a subject that a form can carry. One that is too long only has its start."""
    pattern = ""
    for position, character in enumerate(subject, start=1):
        if not character.isprintable():
            part = "?"
        elif character == "," or (character == " " and position == len(subject)):
            part = f"[{character}]"
        else:
            part = glob.escape(character)
        if len(pattern + part) > MAX_PATTERN_LENGTH - 2:
            return f"{pattern}*"
        pattern += part
    return pattern
