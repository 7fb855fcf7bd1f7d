"""What a route gets, in the one sentence that its page and `zkdash check` show."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from zkdash.common.clock import format_duration
from zkdash.common.events import Severity
from zkdash.common.words import listed
from zkdash.config.alerts import NON_RULE_TRIGGERS, TRIGGERS, AlertConfig

WORDS_BY_SEVERITY = {Severity.CRITICAL: "critical alerts", Severity.WARNING: "warnings", Severity.INFO: "info alerts"}
ANY_RULE = ""
"""Stands for the rules that a route doesn't name."""
_ONLY_LOSSES = ({"LOST"}, {"LOST", "RECOVERED"})


class Phrase(NamedTuple):
    """A part of a sentence."""

    text: str
    is_strong: bool = False
    is_route: bool = False


def describe_route(route: AlertConfig) -> Iterator[Phrase]:
    """Yield, for example, "Gets critical alerts and recoveries for all clusters." in parts."""
    yield Phrase("Notified " if _gets_only_losses(route) else "Gets ")
    yield from _describe_what_is_sent(route)
    yield Phrase(".")


def describe_route_after_name(route: AlertConfig) -> str:
    """Return what follows a route's name, without a full stop: "gets critical alerts for all clusters"."""
    verb = "is notified " if _gets_only_losses(route) else "gets "
    return verb + "".join(phrase.text for phrase in _describe_what_is_sent(route))


def _gets_only_losses(route: AlertConfig) -> bool:
    return route.on in _ONLY_LOSSES and not route.severities and not route.weekly


def _describe_what_is_sent(route: AlertConfig) -> Iterator[Phrase]:
    if _gets_only_losses(route):
        yield from _describe_losses(route)
    elif notifications := describe_notifications(route):
        yield Phrase(notifications, is_strong=True)
        yield from _describe_clusters(route)
        yield from _describe_scope(route)
        yield from _describe_delays(route)
    else:
        yield Phrase("only alerts that are escalated to it", is_strong=True)

    if route.escalate_to:
        yield Phrase(", and escalates to ")
        yield Phrase(route.escalate_to, is_route=True)
        yield Phrase(f" after {format_duration(round((route.escalate_after_s or 0) * 1000))}")


def _describe_losses(route: AlertConfig) -> Iterator[Phrase]:
    if route.clusters == ("*",):
        yield Phrase("when ")
        yield Phrase("any cluster", is_strong=True)
    else:
        yield Phrase(f"when a cluster {'tagged' if route.selector.has_tags else 'matching'} ")
        yield Phrase(", ".join(route.clusters), is_strong=True)
    yield from _describe_labels(route)
    yield Phrase(" is LOST", is_strong=True)
    yield from _describe_delays(route)
    if route.notifies_resolved:
        yield Phrase(", and when it's back")


def _describe_clusters(route: AlertConfig) -> Iterator[Phrase]:
    yield Phrase(" for clusters tagged " if route.selector.has_tags else " for ")
    yield Phrase("all clusters" if route.clusters == ("*",) else ", ".join(route.clusters), is_strong=True)
    yield from _describe_labels(route)


def _describe_labels(route: AlertConfig) -> Iterator[Phrase]:
    if route.labels:
        yield Phrase(" with the label ")
        yield Phrase(" or ".join(route.labels), is_strong=True)


def _describe_scope(route: AlertConfig) -> Iterator[Phrase]:
    if route.paths:
        yield Phrase(", only about ")
        yield Phrase(", ".join(route.paths), is_strong=True)
        yield Phrase(" and outages of ZooKeeper")
    if route.leave_to_teams:
        yield Phrase(", except those that teams' receivers get")


def _describe_delays(route: AlertConfig) -> Iterator[Phrase]:
    if route.for_s:
        yield Phrase(f", once an alert has lasted {format_duration(round(route.for_s * 1000))}")
    if route.hours:
        yield Phrase(", during its active hours")


def add_critical_to_on(route: AlertConfig) -> str:
    """Return the `on` with which a route for lost sessions would also get critical alerts; empty for other routes."""
    if not _gets_only_losses(route):
        return ""
    return ", ".join(trigger for trigger in TRIGGERS if trigger in {*route.on, "CRITICAL"})


def summarise_notifications(route: AlertConfig) -> str:
    """Return a few words for a table: those of the receiver's form, if it has a choice for the route."""
    if not route.severities and not route.weekly:
        if route.on in _ONLY_LOSSES:
            return "LOST"
        if route.on == set(TRIGGERS):
            return "LOST and anything critical"
        if route.on == {"*"}:
            return "everything"
    return describe_notifications(route) or "only escalations"


def describe_notifications(route: AlertConfig) -> str:
    """Return, for example, "critical alerts, warnings and recoveries"; empty if it can only get escalations."""
    kinds = _list_alerts(route)
    if kinds and not route.notifies_firing:
        kinds = ["recoveries from lost sessions"] if route.notifies_resolved else []
    elif kinds and route.notifies_resolved:
        kinds.append("recoveries")
    if route.weekly:
        kinds.append("the weekly risk report")
    return listed(kinds)


def _list_alerts(route: AlertConfig) -> list[str]:
    severities = [severity for severity in Severity if route.asks_for(ANY_RULE, severity)]
    kinds = [WORDS_BY_SEVERITY[severity] for severity in severities]
    if route.asks_for_losses and route.asks_for("lost", Severity.CRITICAL) and Severity.CRITICAL not in severities:
        kinds.insert(0, "lost sessions")

    limit = f" ({' or '.join(sorted(route.severities))} only)" if route.severities else ""
    rules = sorted(trigger for trigger in route.on if trigger.lower() not in (*NON_RULE_TRIGGERS, "*"))
    return kinds + [f"{rule} alerts{limit}" for rule in rules]
