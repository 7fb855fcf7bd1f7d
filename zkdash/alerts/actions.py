"""Store what people do with alerts: acknowledge an incident, send a test or the weekly message, resend a delivery.

Every function works in its caller's transaction.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from datetime import UTC, datetime
from urllib.parse import quote

from zkdash.alerts.causes import is_covered_by_acknowledging, may_share_note
from zkdash.alerts.deliveries import (
    WEEKLY_ID_PREFIX,
    Attempt,
    Delivery,
    DeliveryKind,
    DeliveryState,
    new_delivery,
    new_delivery_id,
)
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.responses import Response, format_responses
from zkdash.alerts.samples import build_test_delivery
from zkdash.alerts.silences import clean_line
from zkdash.common.team_paths import TeamPaths, concerns
from zkdash.config.alerts import AlertConfig
from zkdash.config.rules import ZNODE_RULE
from zkdash.store import deliveries as delivery_rows
from zkdash.store import incidents as incident_rows
from zkdash.store import schema
from zkdash.store.events import take_event_lock
from zkdash.store.queries import find_row
from zkdash.store.rows import Row, from_row, to_row
from zkdash.store.schema import Connection


class AlertNotShown(ValueError):
    """An alert isn't what the person saw when they acted on it."""


async def set_acknowledgement(
    connection: Connection,
    incident_id: int,
    response: Response,
    *,
    cluster_lookup: ClusterLookup,
    routes: Collection[AlertConfig],
    may_operate: Callable[[str], bool],
    includes: Callable[[Incident], bool],
) -> list[Incident]:
    """Acknowledge an incident, or remove its acknowledgement, and log that. Raises LookupError.

    This also covers those open incidents with the same cause and teams that aren't worse and that the request
    `includes`, if the person may operate one of their clusters. Returns the changed incidents, this one first. Raises
    AlertNotShown if the request doesn't include this one as it is now.
    """
    await take_event_lock(connection)  # an event may be changing the same incidents right now
    row = await find_row(connection, schema.incidents, id=incident_id)
    if row is None or row["resolved_at"] is not None:
        raise LookupError(f"alert {incident_id} is no longer active")
    incident = from_row(Incident, row)
    if not includes(incident):
        raise AlertNotShown("Nothing was acknowledged, because this alert has become more severe. Review it first.")

    is_removal = response.kind == "unacknowledged"
    ids_to_change = {incident_id}
    ids_without_note = set()
    others = await _find_incidents_to_acknowledge_with(connection, incident, cluster_lookup, routes)
    for other in filter(includes, others):
        if is_removal:
            would_change = other.is_acknowledged
        else:
            was_acknowledged_separately = other.is_acknowledged and other.acknowledged_at != incident.acknowledged_at
            would_change = not was_acknowledged_separately
        if would_change and any(may_operate(cluster) for cluster in cluster_lookup.affected_clusters(other)):
            ids_to_change.add(other.id)
            if not may_share_note(incident, other, cluster_lookup):
                ids_without_note.add(other.id)

    if is_removal and not incident.is_acknowledged and len(ids_to_change) == 1:
        return [incident]
    if not is_removal and incident.acknowledged_at is not None and _repeats(incident, response):
        response = response._replace(at=incident.acknowledged_at)  # the form was sent twice
    rows = await _store_response(connection, ids_to_change - ids_without_note, response)
    rows += await _store_response(connection, ids_without_note, response._replace(note="")) if ids_without_note else []
    await incident_rows.make_notifications_due(connection, ids_to_change)

    rows.sort(key=lambda row: (row["id"] != incident_id, row["id"]))
    return [from_row(Incident, row) for row in rows]


def _repeats(incident: Incident, response: Response) -> bool:
    """Return whether the last response was the same, apart from its time."""
    return any(last._replace(at=response.at) == response for last in incident.responses[-1:])


async def _store_response(connection: Connection, ids: Collection[int], response: Response) -> list[Row]:
    await incident_rows.append_to_response_log(connection, ids, format_responses([response]))
    if response.kind == "unacknowledged":
        return await incident_rows.set_acknowledgement(connection, ids, at=None, by="", note="")
    return await incident_rows.set_acknowledgement(connection, ids, at=response.at, by=response.by, note=response.note)


async def add_late_note(connection: Connection, incident_id: int, response: Response) -> list[Incident]:
    """Log the note of somebody who came too late to acknowledge an incident. Returns it if it has changed."""
    await take_event_lock(connection)
    row = await find_row(connection, schema.incidents, id=incident_id)
    if row is None or _repeats(from_row(Incident, row), response):
        return []
    rows = await incident_rows.append_to_response_log(connection, [incident_id], format_responses([response]))
    return [from_row(Incident, row) for row in rows]


async def _find_incidents_to_acknowledge_with(
    connection: Connection, incident: Incident, cluster_lookup: ClusterLookup, routes: Collection[AlertConfig]
) -> list[Incident]:
    clusters = {incident.cluster, *cluster_lookup.clusters_on_same_ensemble(incident.cluster)}
    _conditions, open_rows = await incident_rows.find_conditions_and_open(connection, clusters)
    open_incidents = [from_row(Incident, row) for row in open_rows]
    teams = [route.paths for route in routes if route.paths and route.covers(cluster_lookup.identify(incident.cluster))]
    return [
        other
        for other in open_incidents
        if is_covered_by_acknowledging(other, by=incident, cluster_lookup=cluster_lookup)
        and _is_for_same_teams(incident, other, teams)
    ]


def _is_for_same_teams(incident: Incident, other: Incident, teams: Iterable[TeamPaths]) -> bool:
    """A znode rule may watch several teams' znodes. Acknowledging one of them must not stop another's escalation."""
    if incident.rule != ZNODE_RULE:
        return True
    return all(concerns(incident.paths, team) == concerns(other.paths, team) for team in teams)


async def queue_test_message(
    connection: Connection, route: AlertConfig, *, by: str, now: int, public_url: str
) -> Delivery:
    """Create a test delivery for a route. Raises ValueError."""
    delivery_number = await delivery_rows.find_next_number(connection)
    author = clean_line(by, description="your name")
    delivery = build_test_delivery(route, by=author, now=now, public_url=public_url, number=delivery_number)
    await delivery_rows.add(connection, [delivery.row])
    return delivery


async def add_attempted_test(connection: Connection, test: Delivery, attempt: Attempt) -> Delivery:
    """Store a test that has been sent without the queue, and is SENT or FAILED."""
    delivery = replace(
        test,
        number=await delivery_rows.find_next_number(connection),
        tries=1,
        last_status=attempt.status,
        last_error=attempt.error,
        sent_at=attempt.at + attempt.took_ms if test.state is DeliveryState.SENT else None,
        retry_not_before=0,
    )
    await delivery_rows.add(connection, [delivery.row])
    await delivery_rows.record_attempts(connection, delivery_rows=[delivery.row], attempt_rows=[to_row(attempt)])
    return delivery


async def queue_weekly_message(connection: Connection, route: str, payload: str, *, now: int) -> Delivery | None:
    """Create this week's message for a route. Returns None if it exists already."""
    week = f"{datetime.fromtimestamp(now / 1000, UTC):%G-%V}"
    delivery_id = f"{WEEKLY_ID_PREFIX}{week}-{quote(route)}"
    if await delivery_rows.find_by_ids(connection, [delivery_id]):
        return None

    delivery_number = await delivery_rows.find_next_number(connection)
    delivery = new_delivery(
        delivery_id=delivery_id, number=delivery_number, kind=DeliveryKind.TEST, route=route, payload=payload, now=now
    )
    await delivery_rows.add(connection, [delivery.row])
    return delivery


async def resend_delivery(
    connection: Connection, delivery_id: str, *, routes: Collection[str], now: int
) -> tuple[Delivery, Delivery]:
    """Queue a delivery again. Returns the delivery before the change, and the queued one. Raises LookupError."""
    rows = await delivery_rows.find_by_ids(connection, [delivery_id])
    if not rows:
        raise LookupError(f"delivery {delivery_id} not found")
    original = from_row(Delivery, rows[0])
    if original.route not in routes:
        raise LookupError(f"the route {original.route} no longer exists")

    if original.state is DeliveryState.SENT:
        return original, await queue_copy(connection, original, now)

    # A failed delivery is retried for another day with the same id: the receiver may have accepted it already.
    await delivery_rows.make_pending(connection, original.id, now)
    (queued_row,) = await delivery_rows.find_by_ids(connection, [original.id])
    return original, from_row(Delivery, queued_row)


async def queue_copy(connection: Connection, original: Delivery, now: int) -> Delivery:
    prefix = WEEKLY_ID_PREFIX if original.is_weekly else ""
    copy = Delivery(
        id=prefix + new_delivery_id(),
        number=await delivery_rows.find_next_number(connection),
        kind=original.kind,
        route=original.route,
        payload=original.payload,
        next_try_at=now,
        created_at=now,
        incident_id=original.incident_id,
        event_id=original.event_id,
        cluster=original.cluster,
    )

    links = await delivery_rows.find_incident_links(connection, original.id)
    copied_links = [{**link, "delivery_id": copy.id} for link in links]
    await delivery_rows.add(connection, [copy.row], copied_links)
    return copy
