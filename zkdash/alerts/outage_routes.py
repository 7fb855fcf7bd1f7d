"""Whether an outage would be sent, and to whom. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from zkdash.alerts.incidents import LOST, NO_LEADER, Incident
from zkdash.alerts.muting import PlanningContext, find_mute
from zkdash.common.events import Cause, Severity
from zkdash.config.alerts import AlertConfig
from zkdash.config.effects import gets_critical_alert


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
    lookup = context.cluster_lookup
    paths = [lookup.identify(name) for name in lookup.affected_clusters(lost)]

    def would_send(route: AlertConfig, alert: Incident) -> bool:
        if not any(gets_critical_alert(route, alert.rule, path) for path in paths):
            return False
        return find_mute(replace(route, hours=None), alert, context, is_escalation=False) is None

    return [route for route in routes if any(would_send(route, alert) for alert in alerts)]
