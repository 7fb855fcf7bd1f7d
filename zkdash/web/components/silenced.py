"""What silences mute, in words, and what they leave."""

from __future__ import annotations

from zkdash.alerts.incidents import NO_LEADER
from zkdash.alerts.muting import PlanningContext
from zkdash.alerts.outage_routes import list_routes_for_outage
from zkdash.common.clock import now_ms
from zkdash.web.core import Dashboard
from zkdash.web.core.reader import find_routes_of_clusters


def is_outage_sent(dashboard: Dashboard, cluster: str) -> bool:
    """Return whether one of a cluster's own routes would send its outage, at any time of day, despite its silences."""
    own_names = find_routes_of_clusters(dashboard, [cluster])
    routes = [route for route in dashboard.config.alerts if route.name in own_names and route.hours is None]

    silences = dashboard.alerts.current.get(cluster).active_silences
    context = PlanningContext(now_ms(), silences, cluster_lookup=dashboard.alerts.names)
    checks_leader = dashboard.config.rules.for_cluster(cluster).get(NO_LEADER) is not None
    return bool(list_routes_for_outage(routes, cluster, context, checks_leader=checks_leader))
