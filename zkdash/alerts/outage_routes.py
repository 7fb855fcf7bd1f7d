"""Whether an outage would be sent, and to whom. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from zkdash.alerts.incidents import LOST, NO_LEADER, ClusterLookup, Incident
from zkdash.alerts.muting import PlanningContext, find_mute
from zkdash.alerts.planner import route_matches_incident
from zkdash.common.events import Cause, Severity
from zkdash.config import Config
from zkdash.config.alerts import AlertConfig


def list_routes_for_outage(
    routes: Iterable[AlertConfig], cluster: str, context: PlanningContext, *, checks_leader: bool
) -> list[AlertConfig]:
    """Return the routes that would be notified, in their active hours, if a cluster lost its quorum and stayed down.

    It asks what decides at run time, with the silences of `context`. Without `checks_leader`, only LOST counts.
    """
    lost = Incident(
        id=0,
        cluster=cluster,
        rule=LOST,
        subject="",
        severity=Severity.CRITICAL,
        cause=Cause.FIRING,
        reason="",
        opened_at=0,
        opened_event_id=0,
        last_seen_at=0,
        all_paths=True,
    )
    alerts = [lost, replace(lost, rule=NO_LEADER)] if checks_leader else [lost]

    def would_send(route: AlertConfig, alert: Incident) -> bool:
        if not route.notifies_firing or not route_matches_incident(route, alert, context.cluster_lookup):
            return False
        return find_mute(replace(route, hours=None), alert, context, is_escalation=False) is None

    return [route for route in routes if any(would_send(route, alert) for alert in alerts)]


def list_clusters_without_route_for_lost(config: Config) -> list[str]:
    """Return the names of the clusters whose own LOST no route gets, even without silences."""
    identities = {cluster.name: cluster.identity for cluster in config.clusters}
    lookup = ClusterLookup(
        label=lambda name: identities[name].label,
        tags=lambda name: identities[name].tags,
        former_names=lambda name: identities[name].former_names,
    )
    context = PlanningContext(now=0, cluster_lookup=lookup)
    return [
        name for name in identities if not list_routes_for_outage(config.alerts, name, context, checks_leader=False)
    ]
