"""Group incidents that have the same cause. Pure functions.

A cluster that is lost also has servers that are down, no leader, and no answer to a sync. People see, acknowledge and
silence all of that as one entry.
"""

from __future__ import annotations

import math
from collections.abc import Container, Iterable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from zkdash.alerts.incidents import CLUSTER_IS_GONE, LOST, NO_ANSWER, STATE_RULES, ClusterLookup, Incident
from zkdash.common.events import Severity
from zkdash.config.rules import OTHER_ZNODES, ZNODE_RULE
from zkdash.rules.catalog import incident_types, is_about_data
from zkdash.store.periods import FOREVER

JOIN_WINDOW_MS = 60_000
"""How long after a group's last incident a new one, such as a restart, still joins the group."""


def get_cause_name(rule: str, subject: str = "") -> str:
    """Return the name of a rule's cause, which is the rule itself if no other rule shares the cause.

    For rules about the content of a cluster, each application and each `[rule:NAME]` is a cause of its own. It's named
    after the subject or its start: "application kafka /kafka", "znode lease".
    """
    incident_type = incident_types().get(rule)
    cause = rule
    if incident_type is not None and incident_type.cause is not None:
        cause = incident_type.cause.value
    if not is_about_data(rule):
        return cause

    if rule == ZNODE_RULE:
        subject = subject.partition(" ")[0]  # the name of the rule, without the znode
    return f"{cause} {subject}".rstrip()


def get_rank_in_cause(rule: str) -> int:
    incident_type = incident_types().get(rule)
    return 0 if incident_type is None else incident_type.rank_in_cause


def get_group_key(incident: Incident, cluster_lookup: ClusterLookup) -> str:
    """Return the key that open incidents with the same cause share, such as "prod/outage".

    Clusters that are paths of one ensemble share the key, except for rules about a cluster's content.
    """
    cluster = incident.cluster
    if not is_about_data(incident.rule):
        sibling_clusters = cluster_lookup.list_paths(incident)
        cluster = sibling_clusters[0] if sibling_clusters else cluster
    return f"{cluster}/{get_cause_name(incident.rule, incident.subject)}"


def is_news(incident: Incident, known: Incident, cluster_lookup: ClusterLookup) -> bool:
    """Return whether somebody who knows of one incident must be notified anew of another with the same cause."""
    if incident.seriousness.exceeds(known.seriousness):
        return True
    if known.is_flapping and not incident.is_flapping:
        return incident.severity is Severity.CRITICAL
    return reaches_further(incident, known, cluster_lookup)


def reaches_further(incident: Incident, known: Incident, cluster_lookup: ClusterLookup) -> bool:
    """Return whether an outage has spread to other paths of the ensemble."""
    # Paths of one ensemble notice an outage at different times, since their session timeouts may differ.
    if not incident.has_impact or incident.opened_at <= known.opened_at + JOIN_WINDOW_MS:
        return False
    return not set(cluster_lookup.affected_clusters(known)).issuperset(cluster_lookup.affected_clusters(incident))


def is_covered_by_acknowledging(incident: Incident, by: Incident, cluster_lookup: ClusterLookup) -> bool:
    """Return whether acknowledging `by` also acknowledges an open incident."""
    has_same_cause = get_group_key(incident, cluster_lookup) == get_group_key(by, cluster_lookup)
    return has_same_cause and not incident.seriousness.exceeds(by.seriousness)


def is_consequence_of(incident: Incident, other: Incident, cluster_lookup: ClusterLookup) -> bool:
    """Return whether an incident only follows from another open one with the same cause, which is more significant.

    So a dead broker needs one message and one acknowledgement, although its rules fire minutes apart. Another server
    that fails, or anything more severe, is news.
    """
    is_less_significant = get_rank_in_cause(incident.rule) > get_rank_in_cause(other.rule)
    if not is_less_significant or get_group_key(incident, cluster_lookup) != get_group_key(other, cluster_lookup):
        return False
    if is_news(incident, other, cluster_lookup):
        return False
    has_another_subject = incident.subject not in ("", other.subject)
    return not has_another_subject or other.rule in CLUSTER_IS_GONE


def may_share_note(source: Incident, target: Incident, cluster_lookup: ClusterLookup) -> bool:
    """Return whether all who may read a note on the target may read it on the source, which has the same cause."""
    return _list_ever_affected(target, cluster_lookup) >= _list_ever_affected(source, cluster_lookup)


def _list_ever_affected(incident: Incident, cluster_lookup: ClusterLookup) -> set[str]:
    """A note may be about a cluster that has left the servers since the open incident began."""
    if not incident.is_shared:
        return {incident.cluster}
    past = cluster_lookup.log().list_neighbours(incident.cluster, incident.opened_at, FOREVER)
    return {*past, *cluster_lookup.affected_clusters(incident)}


def inherit_acknowledgement(incident: Incident, others: Iterable[Incident], cluster_lookup: ClusterLookup) -> Incident:
    """Return a new incident, acknowledged if it only follows from another one that somebody has acknowledged."""
    for other in others:
        if other.is_acknowledged and is_consequence_of(incident, other, cluster_lookup):
            return replace(
                incident,
                acknowledged_at=other.acknowledged_at,
                acknowledged_by=other.acknowledged_by,
                acknowledged_note=other.acknowledged_note if may_share_note(other, incident, cluster_lookup) else "",
            )
    return incident


class GroupRank(NamedTuple):
    """A sort key: most severe first, lost clusters before others, then by impact, then the newest."""

    severity: int
    is_not_a_loss: bool
    impact: int
    negated_id: int


@dataclass(frozen=True, slots=True)
class IncidentGroup:
    """Incidents with the same cause, most significant first."""

    incidents: tuple[Incident, ...]

    @property
    def first(self) -> Incident:
        return self.incidents[0]

    @property
    def rank(self) -> GroupRank:
        return GroupRank(
            severity=self.first.severity.rank,
            is_not_a_loss=self.first.rule not in (LOST, NO_ANSWER),
            impact=self.first.impact.rank,
            negated_id=-self.first.id,
        )

    @property
    def session_alert(self) -> Incident | None:
        """The alert about zkdash's session. Its page is the report of the outage that explains these incidents."""
        return next((incident for incident in self.incidents if incident.rule in STATE_RULES), None)

    @property
    def still_wrong(self) -> IncidentGroup:
        """The firing problems if the first incident is only open because it's flapping, and otherwise all."""
        firing = [
            each for each in self.incidents if each.is_open and each.firing and each.severity is not Severity.INFO
        ]
        return IncidentGroup(tuple(firing)) if firing and self.first.is_open and not self.first.firing else self

    def without(self, ids: Container[int]) -> IncidentGroup:
        return IncidentGroup(tuple(incident for incident in self.incidents if incident.id not in ids))

    @property
    def unacknowledged_incidents(self) -> list[Incident]:
        """For a lost cluster, only the loss counts: the rest is inhibited."""
        open_incidents = [incident for incident in self.incidents if incident.is_open]
        losses = [incident for incident in open_incidents if incident.inhibits_others]
        return [incident for incident in losses or open_incidents if not incident.is_acknowledged]

    @property
    def unacknowledged(self) -> Incident | None:
        return next(iter(self.unacknowledged_incidents), None)


@dataclass(slots=True)
class _GroupInProgress:
    incidents: list[Incident] = field(default_factory=list)
    joinable_until: float = -1

    def add(self, incident: Incident) -> None:
        self.incidents.append(incident)
        if incident.resolved_at is None:
            self.joinable_until = math.inf
        else:
            self.joinable_until = max(self.joinable_until, incident.resolved_at + JOIN_WINDOW_MS)


def group_by_cause(incidents: Iterable[Incident], cluster_lookup: ClusterLookup) -> list[IncidentGroup]:
    """Group incidents with the same cause that were open at the same time. The groups keep the incidents' order."""
    incidents = list(incidents)

    groups: list[_GroupInProgress] = []
    newest_group_by_key: dict[str, _GroupInProgress] = {}
    for incident in sorted(incidents, key=lambda incident: (incident.opened_at, incident.id)):
        key = get_group_key(incident, cluster_lookup)
        if key not in newest_group_by_key or incident.opened_at > newest_group_by_key[key].joinable_until:
            newest_group_by_key[key] = _GroupInProgress()
            groups.append(newest_group_by_key[key])
        newest_group_by_key[key].add(incident)

    index_by_id = {incident.id: index for index, incident in enumerate(incidents)}
    groups.sort(key=lambda group: min(index_by_id[incident.id] for incident in group.incidents))
    return [IncidentGroup(tuple(sorted(group.incidents, key=_significance_sort_key))) for group in groups]


def _significance_sort_key(incident: Incident) -> tuple[bool, int, int, bool, int, int]:
    return (
        not incident.is_open,
        incident.severity.rank,
        get_rank_in_cause(incident.rule),
        not incident.subject.endswith(OTHER_ZNODES),  # it says how many there are in all
        incident.opened_at,
        incident.id,
    )
