"""The step of a plan that lets a recovery wait until it can say more. Pure."""

from __future__ import annotations

from dataclasses import replace

from zkdash.alerts.candidates import Candidate, find_open_keys
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.incidents import Incident
from zkdash.alerts.muting import PlanningContext, limit_to_route
from zkdash.config.alerts import AlertConfig

_MAX_WAIT_MS = 4_500
"""Two rounds of probes, and the message still arrives within 5 s."""
_CHECK_INTERVAL_MS = 500
WAITING_FOR_DETAILS = "checking the servers after the recovery"


def wait_for_recovery_details(
    candidates: list[Candidate], route: AlertConfig, context: PlanningContext
) -> list[Candidate]:
    """Let the end of an outage wait briefly for its record, and for probes that show which servers are still down.

    What resolves meanwhile gets the next message. It would change this one's type, which programs rely on.
    """
    ends = [candidate for candidate in candidates if candidate.kind_to_send is DeliveryKind.RESOLVED]
    if not ends or not find_open_keys(candidates).isdisjoint(end.incident.key for end in ends):
        return candidates  # if a problem has come back, its resolved notice must precede the new notification

    first_ends = [end for end in ends if end.has_waited_for_details] or ends
    first_ids = {end.notification.id for end in first_ends}
    wait_ms = max(_compute_wait_ms(end.incident, route, context) for end in first_ends)

    def wait_if_early(candidate: Candidate) -> Candidate:
        if candidate.kind_to_send is not DeliveryKind.RESOLVED:
            return candidate
        if candidate.notification.id not in first_ids:
            return candidate.postpone_until(context.now + _CHECK_INTERVAL_MS, "waiting briefly for related alerts")
        return candidate.postpone_until(context.now + wait_ms, WAITING_FOR_DETAILS) if wait_ms else candidate

    return [wait_if_early(candidate) for candidate in candidates]


def _compute_wait_ms(incident: Incident, route: AlertConfig, context: PlanningContext) -> int:
    """Return the time until the next check; 0 if there is nothing to wait for."""
    waited_ms = context.now - (incident.resolved_at or 0)
    if not 0 <= waited_ms < _MAX_WAIT_MS or incident.came_and_went:
        return 0
    lookup = limit_to_route(context.cluster_lookup, route)  # each path has a record, and the message uses the first
    recovery = lookup.recovery(replace(incident, cluster=lookup.affected_clusters(incident)[0]))
    if recovery is None or recovery.is_settled:
        return 0
    return min(_CHECK_INTERVAL_MS, _MAX_WAIT_MS - waited_ms)
