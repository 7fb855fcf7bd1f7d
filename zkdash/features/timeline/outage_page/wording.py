"""Say how an outage stands and what it meant for clients, without saying more than is known. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from zkdash.alerts.incidents import Incident
from zkdash.common.clock import format_duration
from zkdash.features.timeline.outage_page.marking import CountsAs
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.store.outages import OutageKind
from zkdash.web.components.outage import EXCUSE_BY_KIND, choose_outage_symbol, format_heading, name_excuse
from zkdash.web.core.words import explain_incident

_IMPACT_WORDS = {
    Impact.UNAVAILABLE: "No reads or writes.",
    Impact.NO_WRITES: "No writes, and reads may be stale.",
    Impact.DATA_LOST: "Data that clients had written is missing.",
    Impact.APP_UNAVAILABLE: "Full or partial outage of an application that uses this cluster.",
}
_MIN_DELAY_MS = 1_000
_MEASURED_NAMES = {Impact.DATA_LOST: "Data loss", Impact.APP_UNAVAILABLE: "Application problem"}


@dataclass(frozen=True, slots=True)
class Badge:
    text: str
    symbol: str


@dataclass(frozen=True, slots=True)
class LinkWords:
    """The parts of the sentences about the outage that an application's problem follows."""

    outage: str
    """Such as "no quorum for 23 s"."""
    delay: str
    """From its end to the first expired session if it's the cause, or else to the problem; "" if that's no time."""


def describe_link(problem: Outage, followed: Outage) -> LinkWords:
    at = problem.first_expired_at or problem.started_at
    delay_ms = at - followed.end_as_of(at)
    is_start_known = problem.is_caused or not problem.is_continuation
    has_delay = is_start_known and delay_ms >= _MIN_DELAY_MS and not (followed.is_unwatched or followed.is_continued)
    words = format_duration(followed.duration_ms(at)) if followed.is_disconnect else format_heading(followed).lower()
    return LinkWords(words, format_duration(delay_ms) if has_delay else "")


def choose_badge(outage: Outage) -> Badge:
    if outage.is_unwatched:
        return Badge("End unknown", "unknown")
    if outage.is_continued:
        return Badge("Continued", "unknown")
    if not outage.is_ongoing:
        return Badge("Resolved", "connected")
    return Badge("Ongoing", choose_outage_symbol(outage))


def describe_impact(outage: Outage) -> str:
    if outage.is_own_fault and outage.fault is FaultLocation.LINK:
        return "Only zkdash was cut off, and other clients were served. This doesn't count as downtime."
    if outage.is_own_fault:
        return "Unknown, because zkdash couldn't monitor the cluster. This doesn't count as downtime."
    if outage.is_disconnect and (outage.is_ongoing or outage.is_unwatched):
        return "None known. It counts as downtime only if zkdash's session times out."
    if outage.is_disconnect:
        return "zkdash reconnected in time, so this doesn't count as downtime."

    impact = _IMPACT_WORDS[outage.impact]
    if outage.is_only_unreachable:
        impact = "No reads or writes for zkdash, and possibly for other clients."
    return f"As measured: {impact}" if outage.kind is OutageKind.NOT_AN_OUTAGE else impact


def describe_counting(outage: Outage) -> str:
    """Say how a record counts that is planned or isn't an outage; "" for all others."""
    excuse = name_excuse(outage)
    if not excuse or outage.impact in _MEASURED_NAMES:  # these never change the uptime
        return excuse
    if outage.kind is OutageKind.PLANNED:
        return f"{excuse}, which is neither uptime nor downtime."
    return f"{excuse}, so this time counts as uptime."


def name_marks(outage: Outage) -> dict[CountsAs, str]:
    """Return what a record can count as."""
    return {
        CountsAs.OUTAGE: _MEASURED_NAMES.get(outage.impact, "Outage"),
        CountsAs.PLANNED: EXCUSE_BY_KIND[OutageKind.PLANNED],
        CountsAs.NOT_AN_OUTAGE: EXCUSE_BY_KIND[OutageKind.NOT_AN_OUTAGE],
    }


def explain_start(outage: Outage) -> str:
    """Say why a record that continues another one begins where it does; "" for all others."""
    if not outage.is_continuation:
        return ""
    if outage.is_planned:
        return "This part begins with the planned maintenance. The problem had started before."
    return "This part begins at the end of the planned maintenance, which the problem outlasted."


def explain_end(outage: Outage) -> str:
    """Say why a record that another one continues ends where it does; "" for all others."""
    if not outage.is_continued:
        return ""
    if outage.is_planned:
        return "This part ends with the planned maintenance. The problem lasted longer."
    return "This part ends where planned maintenance began. The problem lasted longer."


def describe_cause(outage: Outage, alerts: Sequence[Incident]) -> str:
    """Return the stored cause. That has no names and values, so an alert that is worded for the reader says more."""
    if outage.impact in (Impact.APP_UNAVAILABLE, Impact.DATA_LOST) and alerts:
        finding, _advice = alerts[0].split_reason()
        return f"{outage.cause} {explain_incident(replace(alerts[0], reason=finding))}".lstrip()
    return outage.cause or "Not known yet."
