"""Move what a route was sent to another name, because only the name says whose it is."""

from __future__ import annotations

from sqlalchemy import select, union_all, update

from zkdash.store.deliveries import IS_OPEN_NOTICE, IS_OPEN_NOTIFICATION, IS_PENDING
from zkdash.store.incidents import IS_OPEN
from zkdash.store.queries import update_rows
from zkdash.store.schema import Connection, deliveries, delivery_incidents, incidents, notifications


async def move(connection: Connection, route: str, new_name: str) -> None:
    """Move the notifications and deliveries that are finished. Read the live rows again afterwards."""
    unfinished_ids = await _find_unfinished_incident_ids(connection, route)

    twin = notifications.alias("twin")
    has_twin = select(twin).where(twin.c.route == new_name, twin.c.incident_id == notifications.c.incident_id).exists()
    is_finished = notifications.c.incident_id.not_in(unfinished_ids)
    await update_rows(connection, notifications, notifications.c.route == route, is_finished, ~has_twin, route=new_name)

    needed_ids = select(delivery_incidents.c.delivery_id).where(delivery_incidents.c.incident_id.in_(unfinished_ids))
    is_needed = IS_PENDING | IS_OPEN_NOTICE | deliveries.c.id.in_(needed_ids)
    # `update_rows` would return the payloads of several months.
    await connection.execute(update(deliveries).where(deliveries.c.route == route, ~is_needed).values(route=new_name))


async def _find_unfinished_incident_ids(connection: Connection, route: str) -> list[int]:
    """A route that was missing during a restart resumes the incidents whose end it hasn't been sent."""
    may_resume = (
        notifications.c.told_at.is_not(None)
        & notifications.c.resolved_told_at.is_(None)
        & notifications.c.incident_id.in_(select(incidents.c.id).where(IS_OPEN))
    )
    query = union_all(
        select(notifications.c.incident_id).where(notifications.c.route == route, IS_OPEN_NOTIFICATION | may_resume),
        select(delivery_incidents.c.incident_id).join(deliveries).where(deliveries.c.route == route, IS_PENDING),
    )
    return sorted(set(await connection.scalars(query)))
