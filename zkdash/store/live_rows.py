"""The rows that alerting needs to go on: open incidents, pending deliveries, silences, and what they refer to."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any

from sqlalchemy import Column, Select, Table, func, select, union_all

from zkdash.store import schema
from zkdash.store.deliveries import IS_OPEN_NOTIFICATION, IS_PENDING
from zkdash.store.events import select_last_event_ids
from zkdash.store.incidents import IS_OPEN
from zkdash.store.queries import Upsert, execute_batch
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, deliveries, delivery_incidents, events, incidents, notifications, silences
from zkdash.store.silences import select_ids_not_ended

TABLES = (
    schema.runs,
    events,
    schema.conditions,
    incidents,
    notifications,
    silences,
    schema.mutes,
    deliveries,
    delivery_incidents,
    schema.attempts,
    schema.renames,
    schema.episodes,
)
"""The tables of events and alerts. Each refers only to those before it."""


class RowSet:
    """Rows of TABLES, by their primary keys."""

    def __init__(self, upserts: Iterable[Upsert] = ()) -> None:
        self._rows_by_table: dict[Table, dict[tuple[object, ...], Row]] = {table: {} for table in TABLES}
        self.update(upserts)

    def update(self, upserts: Iterable[Upsert]) -> None:
        for upsert in upserts:
            for row in upsert.rows:
                self._rows_by_table[upsert.table][get_key(upsert.table, row)] = row

    def contains(self, table: Table, row: Row) -> bool:
        """Return whether the set has this row, with the same values."""
        return self._rows_by_table[table].get(get_key(table, row)) == row

    def find_highest(self, column: Column[Any]) -> int:
        """Return the highest value in a column of numbers; 0 without rows."""
        return max((row[column.name] for row in self._rows_by_table[column.table].values()), default=0)

    def to_upserts(self) -> list[Upsert]:
        return [Upsert(table, list(rows.values())) for table, rows in self._rows_by_table.items()]


def get_key(table: Table, row: Row) -> tuple[object, ...]:
    return tuple(row[column.name] for column in table.primary_key)


async def read_live_rows(connection: Connection, clusters: Collection[str], now: int) -> RowSet:
    """Read the live rows from one snapshot, and the newest row of each table, so that ids can continue."""
    live_incidents = _select_live_incident_ids()
    live_deliveries = _select_live_delivery_ids(live_incidents)
    pending_escalations = select(deliveries.c.id).where(IS_PENDING, deliveries.c.kind == "escalation")
    live_silences = union_all(*select_ids_not_ended(now), _select_newest_id(silences))
    live_notifications = union_all(
        select(notifications.c.id).where(notifications.c.incident_id.in_(live_incidents)),
        _select_newest_id(notifications),
    )

    results = await execute_batch(
        connection,
        select(schema.runs).where(schema.runs.c.id.in_(_select_newest_id(schema.runs))),
        select(events).where(events.c.id.in_(_select_live_event_ids(live_incidents, clusters))),
        select(schema.conditions),
        select(incidents).where(incidents.c.id.in_(live_incidents)),
        select(notifications).where(notifications.c.id.in_(live_notifications)),
        select(silences).where(silences.c.id.in_(live_silences)),
        select(schema.mutes).where(schema.mutes.c.incident_id.in_(live_incidents)),
        select(deliveries).where(deliveries.c.id.in_(live_deliveries)),
        select(delivery_incidents).where(delivery_incidents.c.delivery_id.in_(live_deliveries)),
        select(schema.attempts).where(schema.attempts.c.delivery_id.in_(pending_escalations)),
        select(schema.renames),
        select(schema.episodes),
    )
    return RowSet(Upsert(table, rows) for table, rows in zip(TABLES, results, strict=True))


def _select_newest_id(table: Table) -> Select[Any]:
    return select(func.max(table.c.id)).correlate(None)


def _select_live_incident_ids() -> Select[Any]:
    pending_ids = select(deliveries.c.id).where(IS_PENDING)
    ids = union_all(
        select(incidents.c.id).where(IS_OPEN),
        select(notifications.c.incident_id).where(IS_OPEN_NOTIFICATION),
        select(delivery_incidents.c.incident_id).where(delivery_incidents.c.delivery_id.in_(pending_ids)),
        _select_newest_id(incidents),
    )
    return select(ids.cte("live_incidents"))


def _select_live_delivery_ids(incident_ids: Select[Any]) -> Select[Any]:
    """Of the reminders about an incident, which may be thousands, only the last ones matter."""
    history = (delivery_incidents.c.incident_id, deliveries.c.route, deliveries.c.kind, deliveries.c.state)
    age_rank = func.row_number().over(partition_by=history, order_by=deliveries.c.number.desc())
    ranked = (
        select(deliveries.c.id, age_rank.label("age_rank"))
        .join(delivery_incidents, delivery_incidents.c.delivery_id == deliveries.c.id)
        .where(delivery_incidents.c.incident_id.in_(incident_ids))
        .subquery()
    )
    newest = select(deliveries.c.id).order_by(deliveries.c.number.desc()).limit(1).subquery()
    ids = union_all(
        select(deliveries.c.id).where(IS_PENDING), select(ranked.c.id).where(ranked.c.age_rank == 1), select(newest)
    )
    return select(ids.cte("live_deliveries"))


def _select_live_event_ids(incident_ids: Select[Any], clusters: Collection[str]) -> Select[Any]:
    ids = union_all(
        select(incidents.c.opened_event_id).where(incidents.c.id.in_(incident_ids)),
        select(incidents.c.resolved_event_id).where(incidents.c.id.in_(incident_ids)),
        select(schema.conditions.c.event_id),
        select_last_event_ids(clusters, events.c.kind == "state", by_time=False),
        select_last_event_ids(clusters, events.c.to_state == "CONNECTED", by_time=False),
        _select_newest_id(events),
    )
    return select(ids.cte("live_events"))
