"""What the pane beside the list says about the selected row. Times are UTC ms."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from zkdash.alerts.causes import IncidentGroup
from zkdash.alerts.deliveries import Delivery, DeliveryKind, DeliveryState
from zkdash.alerts.incidents import NO_LEADER, QUORUM_AT_RISK, SERVER_DOWN, SUSPENDED, Incident
from zkdash.common.clock import format_duration
from zkdash.common.events import State
from zkdash.common.spans import MINUTE_MS
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.features.timeline.down_rows import DownRow
from zkdash.features.timeline.outage_rows import OutageRow
from zkdash.features.timeline.outage_steps import Step, read_down_steps, read_outage_steps
from zkdash.status.down_periods import SAME_MOMENT_MS, DownPeriod
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period, PeriodIndex
from zkdash.store.incidents import IncidentFilter
from zkdash.store.rows import from_row
from zkdash.store.server_failures import find_leader_changes
from zkdash.web.components.alert_history import (
    NotificationHistory,
    list_acknowledgements,
    list_deliveries,
    read_notification_history,
)
from zkdash.web.components.build_up import BuildUp, read_build_up
from zkdash.web.components.notified import describe_delivery
from zkdash.web.core.visibility import Visible

_RULES_OF_ELECTION = ("election", "unstable", NO_LEADER, SUSPENDED)
_RULES_OF_ABSENCE = (SERVER_DOWN, QUORUM_AT_RISK, "restarted", *_RULES_OF_ELECTION)
"""The first one that has fired is the main alert."""
_MAX_ALERTS = 20
_FIRES_WITHIN_MS = MINUTE_MS
"""How long after a restart or an election its rule may fire."""


class NotifiedLine(NamedTuple):
    text: str
    at: int | None = None


@dataclass(frozen=True, slots=True)
class Explanation:
    """The facts of an outage are in its report, so it only has `steps` here: those of its first record."""

    steps: Sequence[Step] = ()
    cause: str = ""
    impact: str = ""
    notified: Sequence[NotifiedLine] = ()
    alert_id: int | None = None
    build_up: BuildUp | None = None


async def read_explanation(visible: Visible, row: OutageRow | DownRow, now: int) -> Explanation:
    """Return what the pane says about a row. Raises StoreUnavailable."""
    if isinstance(row, DownRow):
        return await _explain_absence(visible, row)

    since = row.lead_up.start - SAME_MOMENT_MS if row.lead_up else row.started_at  # the session may notice it first
    steps = await read_outage_steps(visible, row.first, since, now)
    if len(row.elections) != 1 or row.is_ongoing or not visible.policy.down_periods:
        return Explanation(steps)

    time = Period(row.started_at, row.end_as_of(now))
    alerts = await _read_alerts(visible, row.cluster, time, _RULES_OF_ELECTION)
    has_kept_session = all(step.state is not State.LOST for step in steps)
    session = ", and kept its session" if has_kept_session else ""
    return Explanation(
        steps=steps,
        cause=row.first.cause,
        impact=f"zkdash was disconnected for {format_duration(time.end - time.start)}{session}.",
        notified=_list_notified(visible, await _read_history(visible, alerts), time),
    )


async def _explain_absence(visible: Visible, row: DownRow) -> Explanation:
    time = Period(row.started_at, row.last.end)
    alerts = await _read_alerts(visible, row.cluster, time, _RULES_OF_ABSENCE)
    history = await _read_history(visible, alerts)
    responses = [*list_deliveries(history.deliveries if history else ()), *list_acknowledgements(alerts)]
    own_responses = [entry for entry in responses if entry.at and entry.at >= row.last.start]
    return Explanation(
        steps=await read_down_steps(visible, row.last, own_responses),
        cause=row.cause,
        impact=row.impact,
        notified=_list_notified(visible, history, time, is_ongoing=row.is_ongoing),
        alert_id=alerts[0].id if alerts else None,
        build_up=None if row.has_unknown_start else await read_build_up(visible, row.cluster, row.started_at),
    )


async def _read_alerts(visible: Visible, cluster: str, time: Period, rules: tuple[str, ...]) -> list[Incident]:
    """Return the alerts of a period, with the main one first. Those that stay open for a while may be older."""
    filters = IncidentFilter(clusters=(cluster,), rules=rules, since=time.start, until=time.end + _FIRES_WITHIN_MS)
    alerts = [each for each in await visible.alerts.find_incidents(filters, _MAX_ALERTS) if _is_about(each, time)]
    return sorted(alerts, key=lambda alert: rules.index(alert.rule))


def _is_about(alert: Incident, time: Period) -> bool:
    if alert.rule in (SERVER_DOWN, QUORUM_AT_RISK):
        is_of_earlier_failure = alert.resolved_at is not None and alert.resolved_at <= time.start + SAME_MOMENT_MS / 2
        return alert.began_at < time.end and not is_of_earlier_failure
    is_late_rule = alert.rule not in (NO_LEADER, SUSPENDED)
    return time.start - SAME_MOMENT_MS <= alert.began_at < time.end + (_FIRES_WITHIN_MS if is_late_rule else 0)


async def _read_history(visible: Visible, alerts: Sequence[Incident]) -> NotificationHistory | None:
    return await read_notification_history(visible.alerts, alerts, IncidentGroup(tuple(alerts))) if alerts else None


def _list_notified(
    visible: Visible, history: NotificationHistory | None, time: Period, *, is_ongoing: bool = False
) -> list[NotifiedLine]:
    """Return each route's first message, and why the others got none."""
    if not visible.policy.receivers:
        return []
    if history is None:
        return [NotifiedLine("Nobody yet: no alert has fired" if is_ongoing else "Nobody: no alert fired")]
    if history.is_unrouted:
        return [NotifiedLine("Nobody. No receiver gets this alert.")]

    first_by_route: dict[str, Delivery] = {}
    for delivery in reversed(history.deliveries):
        known = first_by_route.get(delivery.route)
        if known is None or known.created_at < time.start <= delivery.created_at:
            first_by_route[delivery.route] = delivery
    lines = [_describe(delivery) for delivery in first_by_route.values()]
    return lines + [NotifiedLine(remark.text) for remark in history.remarks]


def _describe(delivery: Delivery) -> NotifiedLine:
    if delivery.state is DeliveryState.SENT and delivery.kind is DeliveryKind.FIRING:
        return NotifiedLine(delivery.route, delivery.sent_at)
    line = describe_delivery(delivery)
    return NotifiedLine(line.text, None if line.bad else delivery.sent_at)


def drop_alerts_of_periods(alerts: Sequence[Incident], periods: Sequence[DownPeriod]) -> Sequence[Incident]:
    """Leave out the alerts that the bar of a period stands for."""
    if not periods:
        return alerts
    index = PeriodIndex((period.start for period in periods), (period.end for period in periods))
    return [
        alert
        for alert in alerts
        if alert.rule not in _RULES_OF_ABSENCE
        or not index.count(alert.began_at - SAME_MOMENT_MS, alert.began_at + SAME_MOMENT_MS)
    ]


async def read_election_results(visible: Visible, elections: Collection[Outage]) -> dict[int, str]:
    """Return "zk2 took over from zk3." by the id of each election whose winner is known. Raises StoreUnavailable."""
    windows = {
        each.id: (each.cluster, each.started_at - SAME_MOMENT_MS // 2, each.end_as_of(each.started_at) + SAME_MOMENT_MS)
        for each in elections
    }
    if not windows:
        return {}
    rows = await visible.unfiltered.store.read(find_leader_changes, windows.values())
    changes = [from_row(ServerStateChange, row) for row in rows]
    return {
        record_id: describe_election(each for each in changes if each.cluster == cluster and start <= each.at <= end)
        for record_id, (cluster, start, end) in windows.items()
    }


def describe_election(changes: Iterable[ServerStateChange]) -> str:
    """Name the winner, given the changes to and from the leader's role in order. Empty if it isn't known."""
    previous_leader = leader = ""
    for change in changes:
        if change.was is ServerState.LEADER and not previous_leader:
            previous_leader = change.server
        if change.now is ServerState.LEADER and change.was is not ServerState.SILENT:  # that one may only believe so
            leader = change.server
    if not leader:
        return ""
    if leader == previous_leader:
        return f"{leader} was elected again."
    return f"{leader} took over from {previous_leader}." if previous_leader else f"{leader} was elected."
