"""The gaps between the configured clusters and routes. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import dataclass

from zkdash.common.selectors import ALL
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig
from zkdash.config.effects import list_clusters_without_route_for_lost


@dataclass(frozen=True, slots=True)
class Coverage:
    """It compares every route with every cluster, so `AlertService.coverage` keeps it for each configuration."""

    config: Config
    without_route_for_lost: Mapping[str, ClusterConfig]
    without_any_route: Set[str]
    routes_without_clusters: Set[str]

    def list_unheard(self, on_same_ensemble: Callable[[str], Sequence[str]]) -> list[ClusterConfig]:
        """Return the clusters whose outage would notify nobody. It goes to the routes of every path of its ensemble."""
        names = set(self.without_route_for_lost)
        return [each for each in self.without_route_for_lost.values() if names.issuperset(on_same_ensemble(each.name))]


def find_coverage(config: Config) -> Coverage:
    names = set(list_clusters_without_route_for_lost(config))
    without_route_for_lost = {cluster.name: cluster for cluster in config.clusters if cluster.name in names}

    without_any_route = set()
    for cluster in without_route_for_lost.values():
        identity = cluster.identity
        if not any(route.covers(identity) for route in config.alerts):
            without_any_route.add(cluster.name)

    return Coverage(config, without_route_for_lost, without_any_route, _find_routes_without_clusters(config))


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
