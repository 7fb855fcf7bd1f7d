"""Describe incidents in words, for notifications and pages."""

from __future__ import annotations

from dataclasses import dataclass, replace

from zkdash.alerts import incidents
from zkdash.alerts.causes import IncidentGroup
from zkdash.alerts.incidents import CLUSTER_IS_GONE, ClusterNames, Incident
from zkdash.common.clock import iso
from zkdash.common.words import capitalised
from zkdash.config.rules import ZNODE_RULE
from zkdash.ensemble.failures import QuorumLoss
from zkdash.rules.catalog import incident_types
from zkdash.timeline.events import Event
from zkdash.zookeeper.states import CAUSE_WORDS, Cause, EventKind, explain


@dataclass(frozen=True, slots=True)
class Wording:
    """Phrases about a rule. `wrong` and `over` follow the cluster's name."""

    wrong: str
    over: str
    affected: str
    look_at: str


COMES_AND_GOES = "It comes and goes, and isn't there at the moment. Last time: "
"""Precedes the reason of a flapping incident while its condition isn't true."""
_ITS_PAGE = "The cluster's page, with its servers and their metrics."


def wording(incident: Incident) -> Wording:
    declared = incident_types().get(incident.rule)
    affected = f"Clients of {incident.subject}." if incident.subject else "Clients of the cluster."
    look_at = capitalised(incident.split_reason()[1]) or _ITS_PAGE
    if declared is None:
        where = f" of {incident.subject}" if incident.subject else ""
        return Wording(f"has {incident.rule}{where}", f"has no {incident.rule}{where} any more", affected, look_at)

    subject, place = incident.subject or "a server", ""
    if incident.rule == ZNODE_RULE:
        subject, _, path = incident.subject.partition(" ")
        place = f" for {path}" if path else ""
    return Wording(
        wrong=declared.firing.format(subject=subject) + place,
        over=declared.resolved.format(subject=subject) + place,
        affected=declared.affected or affected,
        look_at=declared.advice or look_at,
    )


def known_loss(incident: Incident, names: ClusterNames) -> QuorumLoss | None:
    """Return what probes know now about the lost quorum behind an open incident."""
    is_outage = incident.rule in (*CLUSTER_IS_GONE, "no-leader")
    return names.quorum_loss(incident.cluster) if incident.is_open and is_outage else None


def affected(incident: Incident, names: ClusterNames) -> str:
    """Return what an incident means for clients."""
    loss = known_loss(incident, names)
    return loss.clients if loss else wording(incident).affected


def advice(incident: Incident, names: ClusterNames) -> str:
    """Return advice on what to check first. For a single server, it doesn't mention a quorum."""
    if loss := known_loss(incident, names):
        return loss.look_at
    if incident.rule in (incidents.LOST, incidents.NO_ANSWER) and names.alone(incident.cluster):
        return "Whether the server runs, its log and free disk space, and whether the network reaches it from here."
    return wording(incident).look_at


def headline(incident: Incident, names: ClusterNames, *, back: bool = False) -> str:
    """Describe an incident in one line. `back`: it has resolved, but the problem has already come back."""
    colon = "" if incident.flapping_since is None else ":"
    return f"{names.where(incident)}{colon} {_describe(incident, names, back=back)}"


def _describe(incident: Incident, names: ClusterNames, *, back: bool = False) -> str:
    """Return the part of a headline that follows the cluster's name."""
    phrases = wording(incident)
    if incident.rule == "no-leader" and names.alone(incident.cluster):
        phrases = replace(phrases, wrong="isn't serving", over="is serving again")
    if incident.flapping_since is not None:
        return f"{incident.rule} is flapping"
    if back and not incident.is_open:
        return f"{phrases.wrong} again, after a recovery"
    return phrases.wrong if incident.is_open else phrases.over


def seen(incident: Incident) -> str:
    """Describe the observation behind an incident."""
    past = COMES_AND_GOES if incident.is_open and not incident.firing else ""
    if incident.cause is Cause.FIRING:
        return past + incident.split_reason()[0]
    return past + explain(incident.cause, incident.reason)


def before(events: list[Event]) -> str:
    """List the changes before an incident, newest first; empty without events."""
    return "; ".join(f"{_changed(event)} at {iso(event.at)}" for event in events)


def _changed(event: Event) -> str:
    match event.kind:
        case EventKind.STATE:
            return CAUSE_WORDS[event.cause]
        case EventKind.RULE:
            return f"{event.rule}{' of ' + event.subject if event.subject else ''} {event.cause}"
        case EventKind.NOTICE:
            return event.cause.value
        case EventKind.APPLICATION:
            return event.reason.rstrip(".")


def lines(
    group: IncidentGroup, names: ClusterNames, changed_before: str, url: str | None, *, back: bool = False
) -> list[str]:
    """Return the lines that describe incidents with the same cause, most important first."""
    incident, *others = group.incidents
    began = iso(incident.began_at)
    described = [f"{headline(incident, names, back=back)} ({incident.severity})", f"Since {began}."]
    if incident.resolved_at is not None:
        described[1] = f"From {began} to {iso(incident.resolved_at)}: {incident.resolved_why.rstrip('.')}."
    if len(clusters := names.of(incident)) > 1 + incidents.MOST_NAMED:
        described.append(f"All {len(clusters)} clusters: {', '.join(clusters)}.")
    if incident.is_open:
        described.append(seen(incident))
        if loss := known_loss(incident, names):
            described.append(loss.why)
        if incident.rule in CLUSTER_IS_GONE and (zones := names.divided(incident.cluster)):
            described.append(f"The cluster is {zones}.")
        described += [f"With it: {'; '.join(_shortly(other, incident, names) for other in others)}."] if others else []
        described += [f"Before: {changed_before}."] if changed_before else []
        described += [f"Affected: {affected(incident, names)}", f"Look first at: {advice(incident, names)}"]
        described += names.help_for(incident.cluster)
    return [*(line for line in described if line), *([url] if url else [])]


def _shortly(incident: Incident, first: Incident, names: ClusterNames) -> str:
    """Describe a further incident of a group, without repeating the cluster's name."""
    if incident.cluster != first.cluster:
        return headline(incident, names)
    return _describe(incident, names)
