"""The gaps between the configured clusters and routes, and where routes overlap. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from zkdash.alerts.incidents import LOST, SERVER_DOWN, ClusterLookup, Incident
from zkdash.alerts.planner import route_matches_incident
from zkdash.alerts.roles import is_hook
from zkdash.common.events import Cause, Severity
from zkdash.common.paths import is_within
from zkdash.common.selectors import ALL
from zkdash.common.team_paths import to_stored_paths
from zkdash.config import Config
from zkdash.config.alerts import AlertConfig
from zkdash.config.clusters import ClusterConfig
from zkdash.config.effects import gets_critical_alert, list_clusters_without_route_for_lost
from zkdash.config.rules import ZNODE_RULE

_CRITICAL_IN_PATHS = {("app-unavailable", Severity.CRITICAL), (ZNODE_RULE, Severity.CRITICAL)}
_KINDS_IN_PATHS = _CRITICAL_IN_PATHS | {("app-member-missing", Severity.WARNING), (ZNODE_RULE, Severity.WARNING)}
_KINDS_IN_CLUSTERS = {(LOST, Severity.CRITICAL), (SERVER_DOWN, Severity.CRITICAL), (SERVER_DOWN, Severity.WARNING)}
"""Routes are compared by which of these typical alerts they get."""


@dataclass(frozen=True, slots=True)
class Coverage:
    """It compares every route with every cluster, so `AlertService.coverage` keeps it for each configuration.

    A route with `paths` is a team's, and doesn't count as the route of its clusters.
    """

    config: Config
    without_route_for_lost: Mapping[str, ClusterConfig]
    without_any_route: Set[str]
    heard_by_teams: Set[str]
    """Those of `without_route_for_lost` whose loss a team gets."""
    routes_without_clusters: Set[str]

    def list_unheard(self, on_same_ensemble: Callable[[str], Sequence[str]]) -> list[ClusterConfig]:
        """Return the clusters whose outage no owner would get. It goes to the routes of every path of an ensemble."""
        names = set(self.without_route_for_lost)
        return [each for each in self.without_route_for_lost.values() if names.issuperset(on_same_ensemble(each.name))]


def find_coverage(config: Config) -> Coverage:
    owners = tuple(route for route in config.alerts if not route.paths)
    teams = [route for route in config.alerts if route.paths]
    names = set(list_clusters_without_route_for_lost(replace(config, alerts=owners)))
    without_route_for_lost = {cluster.name: cluster for cluster in config.clusters if cluster.name in names}

    without_any_route, heard_by_teams = set(), set()
    for cluster in without_route_for_lost.values():
        identity = cluster.identity
        if not any(route.covers(identity) for route in owners):
            without_any_route.add(cluster.name)
        if any(gets_critical_alert(route, LOST, identity) for route in teams):
            heard_by_teams.add(cluster.name)

    return Coverage(
        config, without_route_for_lost, without_any_route, heard_by_teams, _find_routes_without_clusters(config)
    )


def _find_routes_without_clusters(config: Config) -> set[str]:
    """A route for all clusters may be waiting for the first one, and escalations pass by a route's filters."""
    identities = [cluster.identity for cluster in config.clusters]
    escalation_targets = {route.escalate_to for route in config.alerts}

    names = set()
    for route in config.alerts:
        is_for_all = route.clusters == ALL and not route.labels
        if not is_for_all and route.name not in escalation_targets and not any(map(route.covers, identities)):
            names.add(route.name)
    return names


class _Sample(NamedTuple):
    """An invented alert. Without a path, it's about ZooKeeper itself."""

    cluster: str
    path: str
    rule: str
    severity: Severity


@dataclass(frozen=True, slots=True)
class Overlap:
    """Another route that gets some of a route's alerts in these clusters, or all of them if it `is_complete`."""

    route: AlertConfig
    clusters: Sequence[str]
    is_complete: bool
    remedy: Literal["leave_to_teams", "clusters", ""]
    """Which of its options can end the overlap, so that every alert still reaches somebody."""


@dataclass(frozen=True, slots=True)
class Handover:
    """What a route leaves to a team's route, or would with `leave_to_teams`."""

    team: AlertConfig
    alerts: str
    """Such as "critical alerts"."""
    clusters: Sequence[str]
    is_everywhere: bool
    """Whether these are all clusters of the route that leaves them."""
    is_alone: bool
    """Whether no third route gets any of these alerts."""


def find_overlaps(config: Config, route: AlertConfig, lookup: ClusterLookup) -> list[Overlap]:
    """Return who else gets a route's alerts. Every team hears of outages, so only the alerts in its paths count."""
    clusters = _list_clusters(config, route)
    own = _keep_matching(route, _invent_samples(clusters, route.paths), lookup)
    overlaps = []
    for other in _list_other_listeners(config, route):
        if other.paths and not route.paths:
            continue
        inner_paths = [path for path in other.paths if any(is_within(path, root) for root in route.paths)]
        inner = _keep_matching(route, _invent_samples(clusters, inner_paths), lookup) if inner_paths else set()
        shared = _keep_matching(other, own | inner, lookup)
        if not shared:
            continue

        shared_clusters = sorted({sample.cluster for sample in shared})
        remedy: Literal["leave_to_teams", "clusters", ""] = ""
        if route.paths and not other.paths and _keep_left_to(route, other, shared, lookup):
            remedy = "leave_to_teams"
        elif not route.paths and not (route.hours or route.for_s or route.leave_to_teams):
            has_further_clusters = len(_list_clusters(config, other)) > len(shared_clusters)
            if has_further_clusters and _keep_matching(other, _invent_samples(shared_clusters, ()), lookup) <= own:
                remedy = "clusters"
        overlaps.append(Overlap(other, shared_clusters, own <= shared, remedy))
    return overlaps


def find_handovers(config: Config, route: AlertConfig, lookup: ClusterLookup) -> list[Handover]:
    """Return the teams that get alerts which a route for whole clusters asks for."""
    clusters = _list_clusters(config, route)
    others = _list_other_listeners(config, route)
    handovers = []
    for team in (other for other in others if other.paths):
        shared = _keep_left_to(team, route, _invent_samples(clusters, team.paths), lookup)
        if not shared:
            continue

        kinds = {(sample.rule, sample.severity) for sample in shared}
        words = "critical alerts" if kinds == _CRITICAL_IN_PATHS else "some alerts"
        shared_clusters = sorted({sample.cluster for sample in shared})
        handovers.append(
            Handover(
                team,
                alerts="critical alerts and warnings" if kinds == _KINDS_IN_PATHS else words,
                clusters=shared_clusters,
                is_everywhere=len(shared_clusters) == len(clusters),
                is_alone=not any(_keep_matching(other, shared, lookup) for other in others if other is not team),
            )
        )
    return handovers


def _keep_left_to(
    team: AlertConfig, owner: AlertConfig, samples: Iterable[_Sample], lookup: ClusterLookup
) -> set[_Sample]:
    """Return the alerts that the owner would leave to this team."""
    if not team.sends_each_alert:
        return set()
    asked_for = _keep_matching(replace(owner, teams=()), samples, lookup)
    return asked_for - _keep_matching(replace(owner, teams=(team,)), asked_for, lookup)


def _list_other_listeners(config: Config, route: AlertConfig) -> list[AlertConfig]:
    return [each for each in config.alerts if each.name != route.name and each.notifies_firing and not is_hook(each)]


def _list_clusters(config: Config, route: AlertConfig) -> list[str]:
    return [cluster.name for cluster in config.clusters if route.covers(cluster.identity)]


def _invent_samples(clusters: Iterable[str], paths: Sequence[str]) -> list[_Sample]:
    kinds = _KINDS_IN_PATHS if paths else _KINDS_IN_CLUSTERS
    return [_Sample(cluster, path, *kind) for cluster in clusters for path in paths or [""] for kind in kinds]


def _keep_matching(route: AlertConfig, samples: Iterable[_Sample], lookup: ClusterLookup) -> set[_Sample]:
    """It asks what decides at run time."""
    return {sample for sample in samples if route_matches_incident(route, _to_incident(sample), lookup)}


def _to_incident(sample: _Sample) -> Incident:
    return Incident(
        id=0,
        cluster=sample.cluster,
        rule=sample.rule,
        subject="",
        severity=sample.severity,
        cause=Cause.FIRING,
        reason="",
        opened_at=0,
        opened_event_id=0,
        last_seen_at=0,
        paths=to_stored_paths([sample.path]) if sample.path else "",
    )
