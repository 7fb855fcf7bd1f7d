"""Say what happened in an event, and not which rule is true. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from zkdash.common import released_texts
from zkdash.common.events import CAUSE_WORDS, Cause, EventKind, explain
from zkdash.common.path_aliases import is_alias
from zkdash.common.sentences import Sentence
from zkdash.common.spans import MINUTE_MS
from zkdash.common.words import as_sentence
from zkdash.config.rules import ZNODE_RULE
from zkdash.ensemble.failures import ProvenOutage
from zkdash.rules.catalog import incident_types, is_about_application, name_application_type
from zkdash.rules.rule import CauseGroup
from zkdash.timeline.events import Event

MAX_FIRING_DELAY_MS = 15 * MINUTE_MS
"""A rule that fires later than this after its condition began usually reports that an old problem has grown."""
_SUBJECT_PLACEHOLDER = "{subject} "
_PREDICATES_BY_OUTAGE = {
    ProvenOutage.NO_QUORUM: ("has no quorum", "has quorum again"),
    ProvenOutage.DOWN: ("is down", "is back up"),
    ProvenOutage.NOT_SERVING: ("isn't serving", "is serving again"),
}
"""While it lasts, and when it has ended."""


def describe_event(event: Event) -> str:
    """Describe an event in sentences that need neither the name of its rule nor its subject beside them.

    The event must have been worded for its reader. What a rule saw is quoted without its times and its advice.
    """
    if event.kind is not EventKind.RULE:
        return explain(event.cause, event.reason)

    title = f"{as_sentence(format_event_title(event))}."
    finding = drop_advice(event.reason, event.reason_phrases)
    finding = drop_timing(finding, event.reason_phrases)
    if not finding or is_momentary(event.rule):
        return title
    if event.cause is Cause.FIRING or _is_recovery_from_outage(event):
        return explain(event.cause, finding)
    # The reason may be that the rule was turned off, so don't claim that all is well.
    return f"{title} {explain(event.cause, finding)}"


def _is_recovery_from_outage(resolved_event: Event) -> bool:
    """Return whether the reason of a resolved rule speaks for itself, like "zk1 is the leader", and isn't a number."""
    incident_type = incident_types().get(resolved_event.rule)
    is_about_outage = incident_type is not None and incident_type.cause is CauseGroup.OUTAGE
    return is_about_outage and not _was_rule_turned_off(resolved_event)


def _was_rule_turned_off(resolved_event: Event) -> bool:
    """Return whether a rule resolved because it was turned off."""
    if not resolved_event.reason_phrases:
        return False  # events of earlier versions have no phrases
    phrases = Sentence.from_json(resolved_event.reason_phrases).phrases
    # Only a rule that resolved by itself says how long its condition lasted.
    return not any(phrase.is_timing for phrase in phrases)


def format_event_title(event: Event) -> str:
    """Name an event in a few words, without values: "zk2:2181 restarted", "disconnected"."""
    if event.kind is not EventKind.RULE:
        return CAUSE_WORDS[event.cause]
    if outage := event.proven_outage:
        return format_outage_statement(outage, is_open=event.cause is Cause.FIRING)
    if event.cause is Cause.FIRING:
        return format_rule_statement(event.rule, event.subject, is_open=True, is_unproven=event.is_unproven)
    incident_type = incident_types().get(event.rule)
    title = incident_type.title if incident_type is not None else ""
    alert = f"the “{title or event.rule.replace('-', ' ')}” alert"
    return f"{alert} for {format_subject(event.rule, event.subject)} ended" if event.subject else f"{alert} ended"


def is_momentary(rule: str) -> bool:
    """Return whether a rule is about something that has happened, and resolves by itself."""
    incident_type = incident_types().get(rule)
    return incident_type is not None and incident_type.is_momentary


def format_outage_statement(outage: ProvenOutage, *, is_open: bool, where: str = "the cluster") -> str:
    """Say that an outage lasts or has ended: "orders has no quorum", "orders has quorum again"."""
    ongoing, ended = _PREDICATES_BY_OUTAGE[outage]
    return f"{where} {ongoing if is_open else ended}"


def format_rule_statement(rule: str, subject: str, *, is_open: bool, where: str = "", is_unproven: bool = False) -> str:
    """Say that a rule fires or has resolved: "zk1:2181 in orders is down", or without `where`, "zk1:2181 is down"."""
    cluster = where or "the cluster"
    incident_type = incident_types().get(rule)
    if incident_type is None:
        return _describe_unknown_rule(rule, subject, cluster, is_open=is_open)

    template = incident_type.firing if is_open else incident_type.resolved
    if is_open and is_unproven:
        template = incident_type.firing_if_unproven
    affected = describe_subject(rule, subject)
    if "{cluster}" in template:
        return template.format(cluster=cluster, subject=affected)
    if not template.startswith(_SUBJECT_PLACEHOLDER):
        return f"{cluster} {template.format(subject=affected)}"

    if where:
        affected = f"{affected} in {where}"
    sentence = template.format(subject=affected)

    znode_rule_name, _, _ = subject.partition(" ")
    if rule == ZNODE_RULE and znode_rule_name:
        return f"{sentence} {znode_rule_name}"
    return sentence


def _describe_unknown_rule(rule: str, subject: str, cluster: str, *, is_open: bool) -> str:
    sentence = f"{cluster} is triggering rule {rule}" if is_open else f"{cluster} is no longer triggering rule {rule}"
    return f"{sentence} for {subject}" if subject else sentence


def describe_subject(rule: str, subject: str) -> str:
    """Name what a rule is about. The subject is "NAME PATH" for znodes, "TYPE ROOT" for applications, else a server."""
    if rule == ZNODE_RULE:
        _, _, path = subject.partition(" ")
        return f"znode {path}" if is_alias(path) else path or "a znode"

    if is_about_application(rule):
        application = name_application_type(rule, subject) or "an application"
        _, _, root = subject.partition(" ")
        return application if root in ("", "/") or is_alias(root) else f"{application} at {root}"

    return subject or "a server"


def format_subject(rule: str, subject: str) -> str:
    """Return a subject for a list or a heading, with an application under the name that people use."""
    return describe_subject(rule, subject) if subject and is_about_application(rule) else subject


def drop_advice(reason: str, phrases_json: str) -> str:
    """Return a rule's reason without what it says to check."""
    if not phrases_json:
        finding, _advice = released_texts.split_advice(reason)
        return finding
    phrases = Sentence.from_json(phrases_json).phrases
    advice = "".join(phrase.text for phrase in phrases if phrase.is_advice)
    return reason.removesuffix(advice)


def drop_timing(reason: str, phrases_json: str) -> str:
    """Return a rule's reason without when its condition began, or how long it lasted."""
    if not phrases_json:
        return released_texts.drop_timing(reason)
    phrases = Sentence.from_json(phrases_json).phrases
    timing = "".join(phrase.text for phrase in phrases if phrase.is_timing)
    return reason.replace(timing, "")


def find_condition_start(reason: str, phrases_json: str, *, fired_at: int) -> int:
    """Return when a rule's condition began (UTC ms). If the rule has a delay, it fired later."""
    since = Sentence.from_json(phrases_json).since if phrases_json else released_texts.find_since(reason)
    return fired_at if since is None else min(since, fired_at)


def date_events(events: Iterable[Event]) -> dict[int, int]:
    """Return when each event happened (UTC ms), by id. A rule with a delay records a failure later than that.

    If it fires again because the problem has grown, that keeps its own time.
    """
    times = {}
    known_conditions = set()
    for event in sorted(events, key=lambda event: event.id):
        times[event.id] = event.at
        if event.cause is not Cause.FIRING:
            continue
        began_at = find_condition_start(event.reason, event.reason_phrases, fired_at=event.at)
        condition = (event.cluster, event.rule, event.subject, began_at)
        if condition not in known_conditions and event.at - began_at <= MAX_FIRING_DELAY_MS:
            times[event.id] = began_at
        known_conditions.add(condition)
    return times
