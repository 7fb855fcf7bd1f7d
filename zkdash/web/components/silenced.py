"""What silences mute, in words, and what they leave."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from zkdash.alerts.incidents import NO_LEADER, SERVER_DOWN
from zkdash.alerts.muting import PlanningContext
from zkdash.alerts.outage_routes import list_routes_for_outage
from zkdash.alerts.silences import Matchers
from zkdash.common.clock import now_ms
from zkdash.common.words import count, listed
from zkdash.ensemble.names import name_servers_briefly
from zkdash.rules.catalog import incident_types
from zkdash.web.core import Dashboard
from zkdash.web.core.reader import find_routes_of_clusters
from zkdash.web.core.words import format_rule_name

_MAX_NAMED = 3


def is_outage_sent(dashboard: Dashboard, cluster: str) -> bool:
    """Return whether one of a cluster's own routes would send its outage, at any time of day, despite its silences."""
    own_names = find_routes_of_clusters(dashboard, [cluster])
    routes = [route for route in dashboard.config.alerts if route.name in own_names and route.hours is None]

    silences = dashboard.alerts.current.get(cluster).active_silences
    context = PlanningContext(now_ms(), silences, cluster_lookup=dashboard.alerts.names)
    checks_leader = dashboard.config.rules.for_cluster(cluster).get(NO_LEADER) is not None
    return bool(list_routes_for_outage(routes, cluster, context, checks_leader=checks_leader))


@dataclass(frozen=True, slots=True)
class Silenced:
    """What silences mute in a part of a cluster: "zk1 silenced" in `brief`, and "Alerts about zk1" in `full`."""

    brief: str = "Some alerts silenced"
    full: str = "Some alerts"


def describe_silenced(filters: Sequence[Matchers], name_by_address: Mapping[str, str]) -> Silenced:
    """`full` is about the first silence. Only these servers are named: other subjects may be hidden from a reader."""
    first = filters[0]
    if first.matches_every_problem:  # but not in all paths of the ensemble
        return Silenced("Own alerts silenced", "This cluster's own alerts")

    servers = listed(list_silenced_servers(first, name_by_address), _MAX_NAMED)
    if servers and mutes_absence(first):
        absent: set[str] = set()
        for each in filter(mutes_absence, filters):
            absent.update(list_silenced_servers(each, name_by_address))
        return Silenced(f"{listed(sorted(absent), _MAX_NAMED)} silenced", f"Alerts about {servers}")
    if not first.rules or not incident_types().keys() >= set(first.rules):
        return Silenced()

    rules = listed((f"“{format_rule_name(rule)}”" for rule in first.rules), _MAX_NAMED)
    rules = f"{'Rules' if first.rules[1:] else 'Rule'} {rules}"
    return Silenced(f"{count(len(first.rules), 'rule')} silenced", f"{rules} on {servers}" if servers else rules)


def list_silenced_servers(matchers: Matchers, name_by_address: Mapping[str, str]) -> list[str]:
    """Return the names of those servers that the subjects of a silence single out."""
    if "*" in matchers.subjects or not matchers.subjects:
        return []
    return [name for address, name in name_by_address.items() if matchers.matches_subject(address, name)]


def mutes_absence(matchers: Matchers) -> bool:
    """Return whether a silence mutes that its servers are down, however critical that is."""
    return not matchers.severities and matchers.matches_rule(SERVER_DOWN)


def name_servers_of_cluster(dashboard: Dashboard, cluster: str) -> Mapping[str, str]:
    ensemble = dashboard.ensemble.latest(cluster)
    return name_servers_briefly(ensemble) if ensemble else {}
