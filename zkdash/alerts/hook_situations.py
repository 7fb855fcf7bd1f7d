"""Read what has become of the alerts in a message, before a script gets it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from zkdash.alerts.deliveries import (
    Delivery,
    DeliveryState,
    NotificationState,
    list_clusters,
    name_problems,
    parse_incidents,
)
from zkdash.alerts.hook_retries import Recurrence, Situation
from zkdash.alerts.incidents import ClusterLookup, Incident, list_equivalent_rules
from zkdash.alerts.muting import MAINTENANCE, SILENCED
from zkdash.alerts.roles import is_hook
from zkdash.config.alerts import AlertConfig
from zkdash.store import deliveries as delivery_rows
from zkdash.store import incidents as incident_rows
from zkdash.store.rows import Row, from_row
from zkdash.store.schema import Connection


async def read_situation(
    connection: Connection, delivery: Delivery, routes: Iterable[AlertConfig], lookup: ClusterLookup
) -> Situation:
    incidents = [from_row(Incident, row) for row in await delivery_rows.find_incidents(connection, delivery.id)]
    firing = await _find_still_firing(connection, incidents, lookup)
    is_over = bool(incidents) and not firing and not any(incident.is_unwatched for incident in incidents)
    if not delivery.is_retry:  # a first attempt shouldn't wait for queries that it doesn't need
        return Situation(firing=firing, is_over=is_over)

    notifications = await incident_rows.find_notifications(connection, [incident.id for incident in firing])
    silenced = [row for row in notifications if row["muted"] in (SILENCED, MAINTENANCE)]

    ids = {incident.id for incident in incidents}
    other_receivers = {route.name for route in routes if not is_hook(route)}
    deliveries = await delivery_rows.find_states_by_incident(connection, ids)
    accepted = [row for row in deliveries if row["state"] == DeliveryState.SENT and row["route"] in other_receivers]
    return Situation(
        firing=firing,
        is_over=is_over,
        silenced_ids={row["incident_id"] for row in silenced if row["route"] == delivery.route},
        has_reached_somebody=bool(ids) and ids <= {row["incident_id"] for row in accepted},
    )


async def read_recurrence(connection: Connection, recovery: Delivery, lookup: ClusterLookup) -> Recurrence:
    ended = parse_incidents(recovery.payload)
    clusters = {cluster for incident in ended for cluster in list_clusters(incident)}
    for row in await delivery_rows.find_incidents(connection, recovery.id):  # they may have been renamed or removed
        clusters.update(lookup.list_paths_during(row["cluster"], row["opened_at"], recovery.created_at))
    paths = {path for cluster in clusters for path in lookup.clusters_on_same_ensemble(cluster)}
    _conditions, open_rows = await incident_rows.find_conditions_and_open(connection, paths)

    ended_ids, firing_ids = set(), set()
    for row in (row for row in open_rows if row["firing"]):
        problems = _name_problems_under_all_names(row, lookup)
        if recurred_ids := {incident["id"] for incident in ended if name_problems(incident) & problems}:
            ended_ids |= recurred_ids
            firing_ids.add(row["id"])
    if not firing_ids:
        return Recurrence()

    notifications = await incident_rows.find_notifications(connection, firing_ids)
    own = [row for row in notifications if row["route"] == recovery.route]
    is_announced = any(row["state"] == NotificationState.NOTIFIED and row["resolved_told_at"] is None for row in own)
    return Recurrence(ids=ended_ids, is_unannounced=not is_announced)


def _name_problems_under_all_names(incident_row: Row, lookup: ClusterLookup) -> set[str]:
    """An older message may have a former name of the cluster."""
    clusters = lookup.affected_clusters(from_row(Incident, incident_row))
    old_names = [name for each in clusters for name in (*lookup.former_names(each), *lookup.earlier_names(each))]
    return name_problems({**incident_row, "clusters": [*clusters, *old_names]})


async def _find_still_firing(
    connection: Connection, incidents: Sequence[Incident], lookup: ClusterLookup
) -> list[Incident]:
    """An open alert may be clear because it's flapping, and a resolved one may go on in the one that replaced it."""
    firing = [incident for incident in incidents if incident.is_open and incident.firing]
    replaced = [incident for incident in incidents if incident.was_replaced]
    if not replaced:
        return firing

    for row in await incident_rows.find_open(connection):
        other = from_row(Incident, row)
        if other.firing and any(_continues(other, incident, lookup) for incident in replaced):
            firing.append(other)
    return firing


def _continues(later: Incident, replaced: Incident, lookup: ClusterLookup) -> bool:
    is_same_problem = later.rule in list_equivalent_rules(replaced.rule) and later.subject == replaced.subject
    clusters = {replaced.cluster}
    if replaced.is_shared:  # its own path may have been removed since
        clusters.update(lookup.list_paths_during(replaced.cluster, replaced.opened_at, later.opened_at))
    return later.follows_flapping and is_same_problem and not clusters.isdisjoint(lookup.affected_clusters(later))
