"""Texts for pages: states, causes, rules and verdicts in words."""

from __future__ import annotations

import enum
import re
from collections.abc import Iterable, Mapping
from functools import lru_cache

from markupsafe import Markup

from zkdash.alerts.deliveries import Delivery, DeliveryKind, DeliveryState
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.silences import Matchers, Silence
from zkdash.alerts.wording import COMES_AND_GOES, find_proven_outage
from zkdash.common.events import Cause, EventKind, Severity, State, explain
from zkdash.common.files import read_toml
from zkdash.common.words import SOMEBODY, as_sentence, count, listed
from zkdash.config.rules import ZNODE_RULE
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.rules.catalog import get_impact, incident_types, is_about_data
from zkdash.rules.rule import Impact
from zkdash.status.model import ClusterCondition, Level
from zkdash.timeline.events import Event
from zkdash.timeline.wording import drop_timing, format_rule_statement, is_momentary
from zkdash.web.core.urls import url_for

TEXTS: Mapping[str, Mapping[str, str]] = read_toml(__file__, "texts.toml")
OPERATIONS = TEXTS["operations"]
"""ZooKeeper's names for request types, in words."""
TERM = Markup('<a class="term" href="{}">{}</a>')
ANONYMOUS_ACTOR = SOMEBODY
"""The name that is recorded if a user who isn't signed in doesn't enter one."""
STATE_WORDS = {State.CONNECTED: "connected", State.SUSPENDED: "suspended", State.LOST: "lost"}
MIN_NOTABLE_LAG = 1000
"""Pages mention a server's lag if it is at least this many transactions."""
KIND_WORDS = TEXTS["kinds"]
"""Why a notification was sent, in words."""
STATE_ICONS = TEXTS["delivery_icons"]


def explain_incident(incident: Incident) -> str:
    """Explain why an incident is open: the reason of its rule, or the cause of the cluster's state.

    It doesn't say since when, because pages show that beside it.
    """
    prefix = COMES_AND_GOES if incident.is_open and not incident.firing else ""
    if is_momentary(incident.rule):
        return f"{prefix}{as_sentence(format_rule_statement(incident.rule, incident.subject, is_open=True))}."
    return prefix + explain(incident.cause, drop_timing(incident.reason, incident.reason_phrases))


class DisplayState(enum.StrEnum):
    """The state of zkdash's session as pages show it. While zkdash first connects, it's "connecting", not "lost"."""

    LOST = "lost"
    SUSPENDED = "suspended"
    CONNECTING = "connecting"
    CONNECTED = "connected"


LEVEL_SYMBOLS = {
    Level.CRITICAL: "lost",
    Level.WARNING: "suspended",
    Level.CONNECTING: "connecting",
    Level.UNKNOWN: "unknown",
    Level.MAINTENANCE: "maintenance",
    Level.OK: "connected",
}
"""The shape and colour of each level, worst first. For a cluster, use `choose_cluster_symbol`."""


def choose_cluster_symbol(condition: ClusterCondition) -> str:
    """Return a cluster's shape and colour on every page. One that still works is never red, even if it has paged."""
    still_works = condition.impact is Impact.NONE and not condition.is_lost
    return LEVEL_SYMBOLS[Level.WARNING if still_works and condition.level is Level.CRITICAL else condition.level]


def choose_alert_symbol(rule: str, severity: Severity | None) -> str:
    """Return the shape and colour that a firing rule gives its cluster; "unknown" if it only informs."""
    if severity not in (Severity.CRITICAL, Severity.WARNING):
        return "unknown"
    is_down = severity is Severity.CRITICAL and get_impact(rule, severity) is not Impact.NONE
    return DisplayState.LOST if is_down else DisplayState.SUSPENDED


def display_state(state: State, cause: Cause) -> DisplayState:
    """Return the state to show on pages for a recorded state and its cause."""
    if state is State.LOST and cause is Cause.STARTING:
        return DisplayState.CONNECTING
    return DisplayState(STATE_WORDS[state])


def name_event_state(event: Event) -> str:
    """Describe an event: the new state, or that zkdash started or stopped watching."""
    if event.kind is EventKind.RULE:
        return event.cause.value
    if event.to_state is None:
        return "notice"
    if event.cause is Cause.STOPPED:
        return "stopped"
    return display_state(event.to_state, event.cause).value


def choose_event_symbol(event: Event) -> str:
    """Return the shape and colour of an event in a list: a DisplayState, or "unknown" if it's neither good nor bad."""
    if event.cause in (Cause.NEVER_CONNECTED, Cause.NO_ANSWER, Cause.AUTH_FAILED):
        return DisplayState.LOST
    if event.cause is Cause.RESOLVED and not event.is_unwatched:
        return DisplayState.CONNECTED
    if event.cause is Cause.FIRING:
        return choose_alert_symbol(event.rule, event.severity)
    if event.to_state is None or event.cause is Cause.STOPPED:
        return "unknown"
    return display_state(event.to_state, event.cause)


def list_warnings(ensemble: EnsembleStatus) -> Iterable[str]:
    """Yield a sentence for each anomaly of an ensemble, with the names of the servers."""
    verdict = ensemble.verdict
    if verdict.out_of_quorum:
        yield f"Out of quorum: {listed(verdict.out_of_quorum)}."

    if verdict.skew:
        versions = ", ".join(f"{version} on {listed(servers)}" for version, servers in verdict.skew.items())
        yield f"Versions differ: {versions}."

    for setting, servers_by_value in (verdict.drift or {}).items():
        values = ", ".join(f"{value or 'unset'} on {listed(servers)}" for value, servers in servers_by_value.items())
        yield f"Setting {setting} differs: {values}."

    for server, lag in (verdict.lag or {}).items():
        if lag >= MIN_NOTABLE_LAG:
            yield f"{server} is {count(lag, 'transaction')} behind the leader."

    if verdict.diverged:
        groups = "; ".join(listed(servers) for servers in verdict.diverged.values())
        yield f"Data digests differ at the same zxid: {groups}."


def list_unreachable_servers(ensemble: EnsembleStatus) -> Iterable[str]:
    """Yield a sentence for each server that zkdash can't reach, with the reason."""
    for server, reason in ensemble.unprobed_members:
        yield f"Can't probe {server}: {reason}."


def name_delivery_kind(delivery: Delivery) -> str:
    if delivery.is_about_database:
        return "can't record events" if delivery.kind is DeliveryKind.TEST else "recording again"
    if delivery.is_about_discovery:
        return "discovery failing" if delivery.kind is DeliveryKind.TEST else "discovery recovered"
    if delivery.is_about_saved_file:
        return "saved file invalid" if delivery.kind is DeliveryKind.TEST else "saved file valid again"
    return "no longer monitored" if delivery.is_unwatched else str(KIND_WORDS[delivery.kind])


def choose_incident_level(incident: Incident) -> str:
    """Return the level for the macro `severity`."""
    if incident.is_open:
        return incident.severity
    if incident.was_replaced:
        return "replaced"
    return "closed" if incident.is_unwatched else "over"


def choose_rule_event_level(event: Event) -> str:
    """Return the level for the macro `severity`."""
    if event.cause is Cause.FIRING:
        return event.severity or Severity.INFO
    return "closed" if event.is_unwatched else "over"


def name_delivery_state(state: DeliveryState) -> str:
    """Return the name of a delivery state for pages."""
    return {DeliveryState.PENDING: "pending", DeliveryState.SENT: "delivered"}.get(state, state)


def format_rule_name(rule: str) -> str:
    """Return the name of a rule in words: "server-down" -> "server down"."""
    incident_type = incident_types().get(rule)
    if incident_type is not None and incident_type.title:
        return incident_type.title
    return re.sub("^app-", "application ", rule).replace("-", " ").replace("_", " ")


def format_alert_name(alert: Incident | Event) -> str:
    """Return the outage under whose name an alert has fired, such as "no quorum", or else its rule's name."""
    if alert.is_unproven:
        return "server not responding"
    return alert.proven_outage or format_rule_name(alert.rule)


def name_incident(incident: Incident, cluster_lookup: ClusterLookup) -> str:
    """Return what an alert is called: "no quorum" or "down" while probes prove that, or else its rule's name."""
    if incident.is_unproven:
        return format_alert_name(incident)
    outage = find_proven_outage(incident, cluster_lookup)
    return format_rule_name(incident.rule) if outage is None else outage.value


def describe_matchers(matchers: Matchers) -> list[tuple[str, tuple[str, ...]]]:
    """Describe the filters of a silence: [("clusters", ("prod-*",))]; empty if it matches everything."""
    filters = []
    for name, patterns in matchers.filters.items():
        if patterns:
            title = _choose_title_for_subjects(matchers) if name == "subjects" else name
            filters.append((title, patterns))
    return filters


def _choose_title_for_subjects(matchers: Matchers) -> str:
    """Return what the subjects of a silence are: servers, unless its rules or their form say otherwise."""
    if matchers.rules == (ZNODE_RULE,):
        return "rule and znode"
    if any(map(is_about_data, matchers.rules)) or any("/" in subject for subject in matchers.subjects):
        return "applications or znodes"
    return "servers"


def silence_state(silence: Silence, now: int) -> str:
    """Return "active", "upcoming" (it hasn't started, or its window isn't open) or "over"."""
    if silence.is_over(now):
        return "over"
    return "active" if silence.is_active(now) else "upcoming"


@lru_cache(64)
def render_mark_icons(marks: tuple[str, ...]) -> Markup:
    """Render a znode's marks as icons with text for screen readers."""
    icons = (
        f'<span class="mark mark--{mark.lower()}" title="{mark}"><span class="visually-hidden">{mark}</span></span>'
        for mark in marks
    )
    return Markup("".join(icons))  # noqa: S704 - zkdash's own few words


def render_glossary_link(text: str, word: str = "") -> Markup:
    """Render a label as a link to the glossary. `word` is the entry, if it differs from the label."""
    return TERM.format(url_for(f"/glossary#{to_glossary_anchor(word or text)}"), text)


def to_glossary_anchor(word: str) -> str:
    """Return the anchor of a word on /glossary. A test checks that every link has a target."""
    return word.casefold().replace(" ", "-")
