"""Queries on the links between the records of outages and their alerts. `status/alert_links.py` decides them."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Any

from sqlalchemy import (
    BigInteger,
    ColumnElement,
    Select,
    Text,
    cast,
    delete,
    func,
    insert,
    literal_column,
    select,
    update,
)

from zkdash.store.outages import IS_UNLINKED, WAS_NEVER_LINKED
from zkdash.store.periods import ClusterPeriod, find_overlapping
from zkdash.store.queries import ItemAt, collect_numbers, fetch, fetch_one, is_among, to_table
from zkdash.store.rows import Row
from zkdash.store.schema import Connection, incidents, outage_alerts, outages

_HAS_IMPACT = outages.c.impact != "none"


async def find_alert_ids(connection: Connection, outage_ids: Collection[int]) -> set[int]:
    query = select(outage_alerts.c.incident_id).where(is_among(outage_alerts.c.outage_id, outage_ids))
    return set(await connection.scalars(query))


async def find_all_outage_ids(connection: Connection, alerts: Iterable[tuple[int, str]]) -> list[Row]:
    """Return a row for each (id, cluster), with the `outage_ids` of its records for `parse_numbers`.

    Disconnects are left out.
    """
    wanted, records = _select_records_of_each(alerts)
    ids = records.with_only_columns(collect_numbers(outage_alerts.c.outage_id)).where(_HAS_IMPACT)
    return await fetch(connection, select(wanted, ids.scalar_subquery().label("outage_ids")))


async def find_first_and_last(connection: Connection, alerts: Iterable[tuple[int, str]]) -> list[Row]:
    """Return a row for each (id, cluster), with the `first_id` and the `last_id` of its records, or None."""
    wanted, records = _select_records_of_each(alerts)
    records = records.where(_HAS_IMPACT)
    first = records.order_by(outage_alerts.c.outage_id).limit(1).scalar_subquery()
    last = records.order_by(outage_alerts.c.outage_id.desc()).limit(1).scalar_subquery()
    return await fetch(connection, select(wanted, first.label("first_id"), last.label("last_id")))


async def find_last_record(connection: Connection, alert_id: int, cluster: str, *, or_disconnect: bool) -> Row | None:
    """Return the last outage of an alert. With `or_disconnect`, one without outages gets its last disconnect."""
    wanted, records = _select_records_of_each([(alert_id, cluster)])
    last = records.order_by(outage_alerts.c.outage_id.desc()).limit(1)
    last_id: ColumnElement[int] = last.where(_HAS_IMPACT).scalar_subquery()
    if or_disconnect:
        last_id = func.coalesce(last_id, last.scalar_subquery())
    is_last = outages.c.id == select(last_id).select_from(wanted).scalar_subquery()
    return await fetch_one(connection, select(outages).where(is_last))


def _select_records_of_each(alerts: Iterable[tuple[int, str]]) -> tuple[Any, Select[Any]]:
    """Return a table with `alert_id` and `cluster`, and a query for the ids of the records of one of its rows."""
    alert = to_table(alerts).c.value
    wanted = select(
        cast(ItemAt(alert, literal_column("0")), BigInteger).label("alert_id"),
        cast(ItemAt(alert, literal_column("1")), Text).label("cluster"),
    ).cte("wanted")
    records = (
        select(outage_alerts.c.outage_id)
        .select_from(outage_alerts.join(outages))
        .where(outage_alerts.c.incident_id == wanted.c.alert_id, outage_alerts.c.cluster == wanted.c.cluster)
    )
    return wanted, records


async def has_records_without_links(connection: Connection) -> bool:
    query = select(outages.c.id).where(WAS_NEVER_LINKED, _HAS_IMPACT).limit(1)
    return await connection.scalar(query) is not None


# Deriving the links


async def find_unlinked(connection: Connection, limit: int) -> list[Row]:
    """Return the records that have changed since they were linked, newest first."""
    return await fetch(connection, select(outages).where(IS_UNLINKED).order_by(outages.c.id.desc()).limit(limit))


async def find_linked_during(connection: Connection, periods: Sequence[ClusterPeriod]) -> list[Row]:
    return await find_overlapping(connection, periods, ~IS_UNLINKED, start=outages.c.started_at, end=outages.c.ended_at)


async def find_alerts_after(connection: Connection, alert_id: int, limit: int) -> list[Row]:
    return await fetch(
        connection, select(incidents).where(incidents.c.id > alert_id).order_by(incidents.c.id).limit(limit)
    )


async def find_links(connection: Connection, outage_ids: Collection[int]) -> list[Row]:
    return await fetch(connection, select(outage_alerts).where(is_among(outage_alerts.c.outage_id, outage_ids)))


async def save_links(
    connection: Connection,
    *,
    checked_ids: Collection[int],
    changed_ids: Collection[int],
    links: Sequence[Row],
    revision: int,
) -> None:
    """Replace the links of the changed records, and note that those of all checked ones are up to date."""
    if changed_ids:
        await connection.execute(delete(outage_alerts).where(is_among(outage_alerts.c.outage_id, changed_ids)))
        await _update(connection, changed_ids, revision=revision)
    if links:
        await connection.execute(insert(outage_alerts), links)
    if checked_ids:
        await _update(connection, checked_ids, linked_revision=outages.c.revision)


async def _update(connection: Connection, ids: Collection[int], **values: int | ColumnElement[int]) -> None:
    await connection.execute(update(outages).where(is_among(outages.c.id, ids)).values(**values))
