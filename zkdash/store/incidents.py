"""Queries on incidents, conditions, notifications and public notes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any

from sqlalchemy import (
    BindParameter,
    Select,
    and_,
    bindparam,
    delete,
    func,
    literal_column,
    select,
    true,
    tuple_,
    update,
)
from sqlalchemy.sql import ColumnElement, Update

from zkdash.store.queries import Upsert, delete_first, execute_batch, fetch, fetch_one
from zkdash.store.rows import Row
from zkdash.store.schema import (
    Connection,
    attempts,
    conditions,
    deliveries,
    delivery_incidents,
    incidents,
    notifications,
    public_notes,
)
from zkdash.store.silences import select_not_ended

_MIN_UNANSWERED_ATTEMPT_MS = 1000
"""A receiver that can't be reached fails sooner than this. One that doesn't answer may have accepted the message."""
_INCIDENT_COLUMN_PREFIX = "its_"

_IS_OPEN = incidents.c.resolved_at.is_(None)
# Literals instead of parameters, so that the query planner can use the partial indexes.
_IS_OPEN_NOTIFICATION = notifications.c.state.in_((literal_column("'waiting'"), literal_column("'told'")))
_IS_PENDING_DELIVERY = deliveries.c.state == literal_column("'owed'")

# These statements run for every event, so they are built only once.
_CLUSTERS: BindParameter[Any] = bindparam("clusters", expanding=True)
_INCIDENT_IDS: BindParameter[Any] = bindparam("incident_ids", expanding=True)
_SELECT_CONDITIONS_OF_CLUSTERS = select(conditions).where(conditions.c.cluster.in_(_CLUSTERS))
_SELECT_OPEN_OF_CLUSTERS = select(incidents).where(incidents.c.cluster.in_(_CLUSTERS), _IS_OPEN)
_SELECT_OPEN = select(incidents).where(_IS_OPEN).order_by(incidents.c.id)
_SELECT_OPEN_NOTIFICATIONS = (
    select(notifications, *(column.label(_INCIDENT_COLUMN_PREFIX + column.name) for column in incidents.c))
    .join(incidents, incidents.c.id == notifications.c.incident_id)
    .where(_IS_OPEN_NOTIFICATION)
    .order_by(notifications.c.id)
)
_MAKE_NOTIFICATIONS_DUE = (
    update(notifications)
    .where(notifications.c.incident_id.in_(_INCIDENT_IDS), _IS_OPEN_NOTIFICATION)
    .values(next_at=0)
    .returning(notifications.c.id)
)
_SELECT_DELIVERIES_OF_SETTLED_INCIDENTS = (
    select(delivery_incidents.c.delivery_id)
    .join(incidents, incidents.c.id == delivery_incidents.c.incident_id)
    .where(incidents.c.id.in_(_INCIDENT_IDS), ~_IS_OPEN | incidents.c.acknowledged_at.is_not(None))
)
_MAKE_OUTDATED_ESCALATIONS_DUE = (
    update(deliveries)
    .where(
        _IS_PENDING_DELIVERY,
        deliveries.c.kind == "escalation",
        deliveries.c.id.in_(_SELECT_DELIVERIES_OF_SETTLED_INCIDENTS),
    )
    .values(next_try_at=0)
)


# Conditions


async def find_conditions_and_open(connection: Connection, clusters: Collection[str]) -> tuple[list[Row], list[Row]]:
    """Return the alert conditions and the open incidents of the given clusters."""
    condition_rows, open_rows = await execute_batch(
        connection, _SELECT_CONDITIONS_OF_CLUSTERS, _SELECT_OPEN_OF_CLUSTERS, clusters=list(clusters)
    )
    return condition_rows, open_rows


async def find_active_conditions(connection: Connection) -> list[Row]:
    """Return the conditions that are firing according to the event log."""
    return await fetch(connection, select(conditions).where(conditions.c.present))


async def prune_conditions(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` conditions that have been false since before a given time. Returns the number deleted."""
    key_columns = list(conditions.primary_key)
    old_keys = (
        select(*key_columns)
        .where(~conditions.c.present, conditions.c.look_at.is_(None), conditions.c.since < before)
        .limit(limit)
    )
    result = await connection.execute(delete(conditions).where(tuple_(*key_columns).in_(old_keys)))
    return result.rowcount


# What the planner needs


@dataclass(frozen=True, slots=True)
class MutingRows:
    """What may mute notifications: the silences that haven't ended, and the clusters that are lost."""

    silences: list[Row]
    lost_clusters: frozenset[str]


@dataclass(frozen=True, slots=True)
class PlanningRows:
    """What plans depend on."""

    muting: MutingRows
    scheduled_conditions: list[Row]
    notifications_with_incidents: list[tuple[Row, Row]]


async def read_planning_rows(
    connection: Connection, *, now: int, loss_rules: Collection[str], routes: Collection[str], only_due: bool
) -> PlanningRows:
    """Return the open notifications of some routes, and all that they depend on.

    With `only_due`, routes without a notification that is due are left out.
    """
    select_notifications = _SELECT_OPEN_NOTIFICATIONS
    if only_due:
        due_routes = select(notifications.c.route).where(_IS_OPEN_NOTIFICATION, notifications.c.next_at <= now)
        select_notifications = select_notifications.where(notifications.c.route.in_(due_routes))

    silence_rows, lost_rows, condition_rows, notification_rows = await execute_batch(
        connection,
        select_not_ended(now),
        _select_clusters_firing(loss_rules),
        select(conditions).where(conditions.c.look_at.is_not(None)),
        select_notifications.where(notifications.c.route.in_(routes)),
    )
    return PlanningRows(
        muting=MutingRows(silence_rows, lost_clusters=frozenset(row["cluster"] for row in lost_rows)),
        scheduled_conditions=condition_rows,
        notifications_with_incidents=[(row, _extract_incident(row)) for row in notification_rows],
    )


def _extract_incident(notification_row: Row) -> Row:
    return {column.name: notification_row[_INCIDENT_COLUMN_PREFIX + column.name] for column in incidents.c}


async def find_open_with_muting(
    connection: Connection, now: int, loss_rules: Collection[str]
) -> tuple[list[Row], MutingRows]:
    """Return the open incidents, and what may mute them."""
    open_rows, silence_rows, lost_rows = await execute_batch(
        connection, _SELECT_OPEN, select_not_ended(now), _select_clusters_firing(loss_rules)
    )
    return open_rows, MutingRows(silence_rows, lost_clusters=frozenset(row["cluster"] for row in lost_rows))


def _select_clusters_firing(rules: Collection[str]) -> Select[Any]:
    return select(conditions.c.cluster).where(conditions.c.present, conditions.c.rule.in_(rules)).distinct()


async def find_next_check_times(connection: Connection, routes: Collection[str]) -> list[int]:
    """Return when the next notification of these routes is due, and the next check of a condition (UTC ms)."""
    earliest_notification: Select[Any] = select(func.min(notifications.c.next_at).label("at"))
    (notification,), (condition,) = await execute_batch(
        connection,
        earliest_notification.where(_IS_OPEN_NOTIFICATION, notifications.c.route.in_(routes)),
        select(func.min(conditions.c.look_at).label("at")),
    )
    return [row["at"] for row in (notification, condition) if row["at"] is not None]


# Reading incidents


@dataclass(frozen=True, slots=True)
class IncidentFilter:
    """Which incidents to return; empty matches all.

    They were open at some time between `since` and `until` (UTC ms). `before` is an id. `within` limits the clusters,
    unless it's None.
    """

    clusters: tuple[str, ...] = ()
    within: Collection[str] | None = None
    rules: tuple[str, ...] = ()
    severities: tuple[str, ...] = ()
    is_open: bool | None = None
    since: int | None = None
    until: int | None = None
    before: int | None = None


async def find_page(
    connection: Connection,
    filters: IncidentFilter,
    limit: int,
    *,
    clusters_on_same_ensemble: Callable[[str], Collection[str]],
    single_cluster_rules: Collection[str],
    open_first: bool,
) -> list[Row]:
    """Return the incidents that match the filter, newest first. With `open_first`, open ones come before resolved ones.

    Clusters on the same ensemble share incidents, but those of `single_cluster_rules` only if all were lost together.
    """

    def affects_any(clusters: Collection[str]) -> ColumnElement[bool]:
        sibling_clusters: set[str] = set()
        for cluster in clusters:
            sibling_clusters.update(clusters_on_same_ensemble(cluster))
        sibling_clusters.difference_update(clusters)

        is_own = incidents.c.cluster.in_(clusters)
        if not sibling_clusters:
            return is_own
        is_shared = incidents.c.rule.not_in(single_cluster_rules) | incidents.c.all_paths
        return is_own | (incidents.c.cluster.in_(sibling_clusters) & is_shared)

    query = select(incidents)
    if filters.rules:
        query = query.where(incidents.c.rule.in_(filters.rules))
    if filters.severities:
        query = query.where(incidents.c.severity.in_([str(severity) for severity in filters.severities]))
    if filters.is_open is not None:
        query = query.where(_IS_OPEN if filters.is_open else ~_IS_OPEN)
    if filters.since is not None:
        query = query.where(_IS_OPEN | (incidents.c.resolved_at >= filters.since))
    if filters.until is not None:
        query = query.where(incidents.c.opened_at < filters.until)
    if filters.before is not None:
        query = query.where(incidents.c.id < filters.before)
    if filters.clusters:
        query = query.where(affects_any(filters.clusters))
    if filters.within is not None:
        query = query.where(affects_any(filters.within))

    if open_first:
        query = query.order_by(_IS_OPEN.desc())
    return await fetch(connection, query.order_by(incidents.c.id.desc()).limit(limit))


async def find_open(connection: Connection) -> list[Row]:
    return await fetch(connection, _SELECT_OPEN)


async def find_by_ids(connection: Connection, ids: Collection[int]) -> list[Row]:
    return await fetch(connection, select(incidents).where(incidents.c.id.in_(ids)).order_by(incidents.c.id))


async def find_by_event(connection: Connection, event_id: int) -> list[Row]:
    """Return the incidents that an event opened or resolved."""
    opened_or_resolved = (incidents.c.opened_event_id == event_id) | (incidents.c.resolved_event_id == event_id)
    return await fetch(connection, select(incidents).where(opened_or_resolved).order_by(incidents.c.id))


async def find_opened_by(connection: Connection, event_ids: Collection[int]) -> list[Row]:
    """Return the incidents that any of these events opened."""
    query = select(incidents).where(incidents.c.opened_event_id.in_(event_ids)).order_by(incidents.c.id)
    return await fetch(connection, query)


async def find_cluster_and_rule_names(
    connection: Connection, within: Collection[str] | None
) -> tuple[list[str], list[str]]:
    """Return the names of all clusters and rules with incidents, optionally only for some clusters."""
    is_within = true() if within is None else incidents.c.cluster.in_(within)
    cluster_rows, rule_rows = await execute_batch(
        connection,
        select(incidents.c.cluster).where(is_within).distinct().order_by(incidents.c.cluster),
        select(incidents.c.rule).where(is_within).distinct().order_by(incidents.c.rule),
    )
    return [row["cluster"] for row in cluster_rows], [row["rule"] for row in rule_rows]


async def find_public_notes(connection: Connection, incident_ids: Collection[int]) -> list[Row]:
    """Return the public notes on these incidents, oldest first."""
    if not incident_ids:
        return []
    query = select(public_notes).where(public_notes.c.incident_id.in_(incident_ids)).order_by(public_notes.c.id)
    return await fetch(connection, query)


# Changing incidents


async def add(connection: Connection, rows: Sequence[Row]) -> list[int]:
    """Insert incidents and return their ids in order."""
    if not rows:
        return []
    (inserted_rows,) = await execute_batch(connection, Upsert(incidents, rows, returning="id"))
    return sorted(row["id"] for row in inserted_rows)


async def set_acknowledgement(
    connection: Connection, ids: Collection[int], *, at: int | None, by: str, note: str
) -> list[Row]:
    """Acknowledge open incidents, or remove the acknowledgement if `at` is None. Returns the incidents."""
    statement = (
        update(incidents)
        .where(incidents.c.id.in_(ids), _IS_OPEN)
        .values(acknowledged_at=at, acknowledged_by=by, acknowledged_note=note)
        .returning(*incidents.c)
    )
    return await fetch(connection, statement)


async def close_for_other_clusters(
    connection: Connection, clusters: Collection[str], *, at: int, reason: str
) -> list[Row]:
    """Close the open incidents of all other clusters, without a resolving event or notifications. Returns them."""
    close_incidents = (
        update(incidents)
        .where(incidents.c.cluster.not_in(clusters), _IS_OPEN)
        .values(resolved_at=at, resolved_why=reason, firing=False)
        .returning(*incidents.c)
    )
    delete_conditions = delete(conditions).where(conditions.c.cluster.not_in(clusters))
    closed_rows, _ = await execute_batch(connection, close_incidents, delete_conditions)
    if not closed_rows:
        return []

    closed_ids = [row["id"] for row in closed_rows]
    drop_notifications = _build_drop_notifications(notifications.c.incident_id.in_(closed_ids), reason)
    # The remaining clusters may have shared one of these incidents, and need their own now.
    recheck_conditions = (
        update(conditions).where(conditions.c.present, conditions.c.look_at.is_(None)).values(look_at=at)
    )
    await execute_batch(connection, drop_notifications, recheck_conditions)
    return closed_rows


async def prune_incidents(connection: Connection, before: int, limit: int) -> int:
    """Delete up to `limit` incidents resolved before `before` that have no deliveries. Returns the number deleted."""
    its_deliveries = select(delivery_incidents.c.delivery_id).where(delivery_incidents.c.incident_id == incidents.c.id)
    is_old = incidents.c.resolved_at < before
    return await delete_first(connection, incidents.c.resolved_at, is_old, ~its_deliveries.exists(), limit=limit)


# Notifications


async def find_notifications(connection: Connection, incident_ids: Collection[int]) -> list[Row]:
    query = select(notifications).where(notifications.c.incident_id.in_(incident_ids)).order_by(notifications.c.id)
    return await fetch(connection, query)


async def make_notifications_due(connection: Connection, incident_ids: Collection[int]) -> bool:
    """Make all notifications about these incidents due now, and the pending escalations that are no longer needed.

    Returns whether there are such notifications.
    """
    if not incident_ids:
        return False
    due_notifications, _ = await execute_batch(
        connection, _MAKE_NOTIFICATIONS_DUE, _MAKE_OUTDATED_ESCALATIONS_DUE, incident_ids=list(incident_ids)
    )
    return bool(due_notifications)


async def drop_for_other_routes(connection: Connection, routes: Collection[str], reason: str) -> list[Row]:
    """Drop the open notifications and the pending deliveries of all other routes. Returns the deliveries."""
    _, dropped_deliveries = await execute_batch(
        connection,
        _build_drop_notifications(notifications.c.route.not_in(routes), reason),
        _build_drop_deliveries(deliveries.c.route.not_in(routes), reason),
    )
    return dropped_deliveries


async def retract_escalation(
    connection: Connection, escalation: Row, *, incident_ids: Collection[int], settled_ids: Collection[int], reason: str
) -> list[Row]:
    """Drop a pending escalation, and later messages to its route about nothing else. Returns the dropped deliveries.

    Its route counts as never notified of its incidents, so that they can be escalated again. But if the escalation may
    have arrived, the route still has to hear how the settled (acknowledged or resolved) ones end.
    """
    is_unneeded = deliveries.c.id == escalation["id"]
    ids_to_forget = set(incident_ids)
    if await _may_have_arrived(connection, escalation["id"]):
        ids_to_forget -= set(settled_ids)
    else:
        is_unneeded |= _is_later_and_only_about(escalation, incident_ids)
    dropped_deliveries = await fetch(connection, _build_drop_deliveries(is_unneeded, reason))

    update_notifications = update(notifications).where(notifications.c.incident_id.in_(ids_to_forget))
    await connection.execute(update_notifications.values(escalated_at=None, next_at=0))
    await connection.execute(
        update_notifications.where(notifications.c.route == escalation["route"]).values(
            state="skipped",
            why=reason,
            told_at=None,
            last_told_at=None,
            resolved_told_at=None,
            acknowledged_at=None,
            group_id="",
            severity="",
        )
    )
    return dropped_deliveries


async def _may_have_arrived(connection: Connection, delivery_id: str) -> bool:
    unanswered_attempts = select(attempts.c.n).where(
        attempts.c.delivery_id == delivery_id,
        attempts.c.status.is_(None),
        attempts.c.took_ms >= _MIN_UNANSWERED_ATTEMPT_MS,
    )
    return await fetch_one(connection, unanswered_attempts.limit(1)) is not None


def _is_later_and_only_about(earlier: Row, incident_ids: Collection[int]) -> ColumnElement[bool]:
    """Return an SQL condition for deliveries that follow one on its route, and have no incidents but these."""
    its_incidents = select(delivery_incidents.c.incident_id).where(delivery_incidents.c.delivery_id == deliveries.c.id)
    its_other_incidents = its_incidents.where(delivery_incidents.c.incident_id.not_in(incident_ids))
    return and_(
        deliveries.c.route == earlier["route"],
        deliveries.c.number > earlier["number"],
        its_incidents.exists(),
        ~its_other_incidents.exists(),
    )


def _build_drop_notifications(condition: ColumnElement[bool], reason: str) -> Update:
    return update(notifications).where(_IS_OPEN_NOTIFICATION, condition).values(state="dropped", why=reason, muted="")


def _build_drop_deliveries(condition: ColumnElement[bool], reason: str) -> Update:
    return (
        update(deliveries)
        .where(_IS_PENDING_DELIVERY, condition)
        .values(state="dropped", last_error=reason)
        .returning(*deliveries.c)
    )
