"""Say how an outage stands and what it meant for clients, without saying more than is known. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from zkdash.alerts.incidents import STATE_RULES, Incident
from zkdash.common.clock import format_duration
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.web.core.words import explain_incident

_IMPACT_WORDS = {
    Impact.UNAVAILABLE: "No reads or writes.",
    Impact.NO_WRITES: "No writes, and reads may be stale.",
    Impact.DATA_LOST: "Data that clients had written is missing.",
    Impact.APP_UNAVAILABLE: "Full or partial outage of an application that uses this cluster.",
}
_FAULTS_OF_CLUSTER = (FaultLocation.ENSEMBLE, FaultLocation.ELECTION)


@dataclass(frozen=True, slots=True)
class Badge:
    text: str
    symbol: str


def choose_badge(outage: Outage) -> Badge:
    if outage.is_unwatched:
        return Badge("End unknown", "unknown")
    if not outage.is_ongoing:
        return Badge("Resolved", "connected")
    if outage.is_own_fault:
        return Badge("Ongoing", "unknown")
    return Badge("Ongoing", "lost" if outage.is_outage else "suspended")


def is_named_with_duration(outage: Outage) -> bool:
    return outage.impact is not Impact.DATA_LOST  # "Data lost for 2 min" would read as how much was lost


def format_heading(outage: Outage) -> str:
    """Return "Down for 3 min 20 s", or only "Down" while it's ongoing."""
    if outage.ended_at is None or not is_named_with_duration(outage):
        return outage.title
    duration = format_duration(outage.ended_at - outage.started_at)
    return f"{outage.title} for at least {duration}" if outage.is_unwatched else f"{outage.title} for {duration}"


def describe_impact(outage: Outage) -> str:
    if outage.is_own_fault:
        return "Unknown, because zkdash couldn't monitor the cluster. This doesn't count as downtime."
    if outage.is_disconnect and (outage.is_ongoing or outage.is_unwatched):
        return "None known. It counts as downtime only if zkdash's session times out."
    if outage.is_disconnect:
        return "zkdash reconnected in time, so this doesn't count as downtime."
    if outage.impact is Impact.UNAVAILABLE and outage.rule in STATE_RULES and outage.fault not in _FAULTS_OF_CLUSTER:
        return "No reads or writes for zkdash, and possibly for other clients."
    return _IMPACT_WORDS[outage.impact]


def describe_cause(outage: Outage, alerts: Sequence[Incident]) -> str:
    """Return the stored cause. That has no names and values, so an alert that is worded for the reader says more."""
    if outage.impact in (Impact.APP_UNAVAILABLE, Impact.DATA_LOST) and alerts:
        finding, _advice = alerts[0].split_reason()
        return f"{outage.cause} {explain_incident(replace(alerts[0], reason=finding))}".lstrip()
    return outage.cause or "Not known yet."
