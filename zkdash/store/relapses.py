"""Count how often alerts fired again while they were flapping.

A flapping alert stays open, so only the events show its relapses. They are read here as in `zkdash.alerts.tracker`.
"""

from typing import Any

from sqlalchemy import BigInteger, Select, Subquery, case, cast, func, null, select, true, tuple_, union_all
from sqlalchemy.sql import ColumnElement

from zkdash.common.events import Cause, EventKind, State
from zkdash.config.alerts import AlertingConfig
from zkdash.store.deliveries import select_incident_ids_since
from zkdash.store.schema import events, incidents

_LOST, _SUSPENDED, _SESSION_REPLACED = "lost", "suspended", "session-replaced"
_SAME_AS_LOST = ("no-answer", "never-connected")
_MAX_CALM_MS = 86_400_000
"""The limit of `flap_calm`, and so of the time between a recovery and a relapse."""


def select_relapse_counts(*, since: int, until: int | None, now: int, alerting: AlertingConfig) -> Subquery:
    """Select the `incident_id` and the `number` of relapses of each alert that had any in a period (UTC ms)."""
    changes = _select_changes(since - _MAX_CALM_MS, until, now, alerting).cte("changes").prefix_with("MATERIALIZED")
    firing_keys = select(*changes.c["cluster", "rule", "subject"]).where(changes.c.is_true)
    log = union_all(select(changes), _select_openings(since, firing_keys)).subquery()

    # A session is neither suspended nor replaced twice in a row, so each of these events follows a recovery.
    marks_recovery = ~log.c.is_true | log.c.rule.in_((_SUSPENDED, _SESSION_REPLACED))
    so_far: dict[str, Any] = {"partition_by": list(log.c["cluster", "rule", "subject"]), "order_by": log.c.event_id}
    steps = select(
        *log.c["at", "is_true"],
        func.max(log.c.opened_id).over(**so_far).label("incident_id"),
        func.max(case((marks_recovery, log.c.event_id))).over(**so_far).label("last_recovery_id"),
    ).subquery()

    # A rule also has events while it keeps firing. Only the first after each recovery is a relapse.
    was_open = incidents.c.resolved_at.is_(None) | (steps.c.at <= incidents.c.resolved_at)
    relapses = (
        select(steps.c.incident_id)
        .join(incidents, incidents.c.id == steps.c.incident_id)
        .where(steps.c.is_true, steps.c.last_recovery_id > incidents.c.opened_event_id, was_open)
        .group_by(steps.c.incident_id, steps.c.last_recovery_id)
        .having(func.min(steps.c.at) >= since)
        .subquery()
    )
    return select(relapses.c.incident_id, func.count().label("number")).group_by(relapses.c.incident_id).subquery()


def _select_changes(since: int, until: int | None, now: int, alerting: AlertingConfig) -> Select[*tuple[Any, ...]]:
    """Select the events that make a rule's condition true or false, without most of those of ordinary alerts."""
    is_of_rule = events.c.kind == EventKind.RULE.value
    is_connection = events.c.to_state == State.CONNECTED.value
    is_suspension = events.c.to_state == State.SUSPENDED.value
    rule = case(
        (is_of_rule, events.c.rule),
        (is_suspension, _SUSPENDED),
        (events.c.cause == Cause.NEW_SESSION.value, _SESSION_REPLACED),
        else_=_LOST,
    )
    is_change = case(
        (is_of_rule, ~_is_referred_to_by(incidents.c.resolved_event_id)),
        (is_connection, true()),
        (is_suspension, _lasted(round(alerting.suspended_for_s * 1000), now)),
        (events.c.cause == Cause.NO_ANSWER.value, alerting.no_answer),
        else_=events.c.cause.not_in((Cause.STARTING.value, Cause.STOPPED.value, Cause.APPLICATION.value)),
    )
    is_true = case((is_of_rule, events.c.cause == Cause.FIRING.value), (is_connection, False), else_=True)

    query = select(
        events.c.cluster,
        rule.label("rule"),
        case((is_of_rule, events.c.subject), else_="").label("subject"),
        events.c.id.label("event_id"),
        events.c.at,
        is_true.label("is_true"),
        cast(null(), BigInteger).label("opened_id"),
    ).where(events.c.at >= since, is_change, ~_is_referred_to_by(incidents.c.opened_event_id))
    return query if until is None else query.where(events.c.at < until)


def _is_referred_to_by(event_id: ColumnElement[int]) -> ColumnElement[bool]:
    return select(event_id).where(event_id == events.c.id).exists()


def _lasted(duration_ms: int, now: int) -> ColumnElement[bool]:
    """Return an SQL condition for transitions whose state has lasted so long."""
    later = events.alias("later")
    early_ends = select(later.c.id).where(
        later.c.cluster == events.c.cluster,
        later.c.at >= events.c.at,
        later.c.at < events.c.at + duration_ms,
        later.c.id + 0 > events.c.id,  # without the index of ids, which has all later events
        later.c.kind.in_((EventKind.STATE.value, EventKind.NOTICE.value)),
    )
    return (events.c.at <= now - duration_ms) & ~early_ends.exists()


def _select_openings(since: int, keys: Select[*tuple[Any, ...]]) -> Select[*tuple[Any, ...]]:
    """Select the start of each alert with one of these keys, in the columns of `_select_changes`."""
    rule = case((incidents.c.rule.in_(_SAME_AS_LOST), _LOST), else_=incidents.c.rule)
    key = (incidents.c.cluster, rule, incidents.c.subject)
    query = select(*key, incidents.c.opened_event_id, incidents.c.opened_at, true(), incidents.c.id)
    return query.where(incidents.c.id.in_(select_incident_ids_since(since)), tuple_(*key).in_(keys))
