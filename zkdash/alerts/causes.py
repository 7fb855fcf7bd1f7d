"""Group incidents that have the same cause. Pure functions.

A cluster that is lost also has servers that are down, no leader, and no answer to a sync. People see, acknowledge and
silence all of that as one entry.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from zkdash.alerts.incidents import CLUSTER_IS_GONE, LOST, NO_ANSWER, STATE_RULES, ClusterNames, Incident
from zkdash.config.rules import ZNODE_RULE
from zkdash.rules.catalog import incident_types, is_about_data

AFTERWARDS_MS = 60_000
"""How long after a group's last incident a new one, such as a restart, still joins the group."""


def cause_of(rule: str, subject: str = "") -> str:
    """Return the name of a rule's cause, which is the rule itself if no other rule shares the cause.

    For rules about the content of a cluster, each application and each `[rule:NAME]` is a cause of its own. It's named
    after the subject or its start: "application kafka /kafka", "znode lease".
    """
    declared = incident_types().get(rule)
    cause = rule if declared is None or declared.cause is None else declared.cause.value
    if is_about_data(rule):
        return f"{cause} {subject.partition(' ')[0] if rule == ZNODE_RULE else subject}".rstrip()
    return cause


def _rank_in_cause(rule: str) -> int:
    declared = incident_types().get(rule)
    return 0 if declared is None else declared.rank_in_cause


def group_of(incident: Incident, names: ClusterNames) -> str:
    """Return the key that open incidents with the same cause share, such as "prod/outage".

    Clusters that are paths of one ensemble share the key, except for rules about a cluster's content.
    """
    shared = () if is_about_data(incident.rule) else names.together(incident.cluster)
    return f"{next(iter(shared), incident.cluster)}/{cause_of(incident.rule, incident.subject)}"


def is_covered(incident: Incident, by: Incident, names: ClusterNames) -> bool:
    """Return whether acknowledging `by` also acknowledges an open incident.

    It does if the incident has the same cause and isn't more severe.
    """
    return group_of(incident, names) == group_of(by, names) and incident.severity.rank >= by.severity.rank


def follows(incident: Incident, other: Incident, names: ClusterNames) -> bool:
    """Return whether an incident only follows from another open one with the same cause, which is more significant.

    So a dead broker needs one message and one acknowledgement, although its rules fire minutes apart. Another server
    that fails, or anything more severe, is news.
    """
    is_less = _rank_in_cause(incident.rule) > _rank_in_cause(other.rule) and is_covered(incident, other, names)
    return is_less and (incident.subject in ("", other.subject) or other.rule in CLUSTER_IS_GONE)


def acknowledged_with(incident: Incident, others: Iterable[Incident], names: ClusterNames) -> Incident:
    """Return a new incident, acknowledged if it only follows from another one that somebody has acknowledged."""
    for by in others:
        if by.acknowledged_at is not None and follows(incident, by, names):
            return replace(
                incident,
                acknowledged_at=by.acknowledged_at,
                acknowledged_by=by.acknowledged_by,
                acknowledged_note=by.acknowledged_note,
            )
    return incident


@dataclass(frozen=True, slots=True)
class IncidentGroup:
    """Incidents with the same cause, most significant first."""

    incidents: tuple[Incident, ...]

    @property
    def first(self) -> Incident:
        return self.incidents[0]

    @property
    def rank(self) -> tuple[int, bool, int]:
        """The sort key of the group: most severe first, lost clusters before others, then the newest."""
        return self.first.severity.rank, self.first.rule not in (LOST, NO_ANSWER), -self.first.id

    @property
    def outage_event_id(self) -> int | None:
        """The event that began the outage of zkdash's session, whose story explains these incidents."""
        return next((incident.opened_event_id for incident in self.incidents if incident.rule in STATE_RULES), None)

    @property
    def unacknowledged(self) -> Incident | None:
        """The first incident not acknowledged yet. For a lost cluster, only the loss counts: the rest is inhibited."""
        lost = any(incident.rule in CLUSTER_IS_GONE and incident.is_open for incident in self.incidents)
        waiting = (incident for incident in self.incidents if not lost or incident.rule in CLUSTER_IS_GONE)
        return next((incident for incident in waiting if incident.is_open and incident.acknowledged_at is None), None)


def by_cause(incidents: Iterable[Incident], names: ClusterNames) -> list[IncidentGroup]:
    """Group incidents with the same cause that were open at the same time. The groups keep the order of the given
    incidents."""
    groups: list[list[Incident]] = []
    latest: dict[str, tuple[list[Incident], float]] = {}
    given = list(incidents)
    order = {incident.id: place for place, incident in enumerate(given)}
    for incident in sorted(given, key=lambda each: (each.opened_at, each.id)):
        key = group_of(incident, names)
        members, until = latest.get(key, ([], -1.0))
        if incident.opened_at > until:
            members = []
            groups.append(members)
        members.append(incident)
        ended = float("inf") if incident.resolved_at is None else incident.resolved_at + AFTERWARDS_MS
        latest[key] = members, max(until, ended)
    groups.sort(key=lambda members: min(order[incident.id] for incident in members))
    return [IncidentGroup(tuple(sorted(members, key=_telling))) for members in groups]


def _telling(incident: Incident) -> tuple[bool, int, int, int, int]:
    """Return the sort key of an incident: open ones first, then by severity, significance and age."""
    weight = _rank_in_cause(incident.rule)
    return not incident.is_open, incident.severity.rank, weight, incident.opened_at, incident.id
