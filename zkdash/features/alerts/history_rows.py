"""The lines of the alert history: each problem, who was notified, and who acknowledged it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from zkdash.alerts.causes import IncidentGroup
from zkdash.alerts.deliveries import Notification, NotificationState
from zkdash.alerts.incidents import Incident
from zkdash.alerts.muting import MAINTENANCE, SILENCED
from zkdash.alerts.queries import DeliveryProgress, SilencedIncident, group_by_incident
from zkdash.common.priority import in_slices
from zkdash.common.spans import MINUTE_MS
from zkdash.features.alerts.incident_lists import IncidentRow, build_row, was_sent_as_warning
from zkdash.features.alerts.outage_groups import group_by_outage
from zkdash.store.periods import ClusterPeriod
from zkdash.web.components.notified import NotificationLine, describe_notification
from zkdash.web.core.reader import Reader
from zkdash.web.core.visibility import Visible, VisibleAlerts

_RELATED_WITHIN_MS = 5 * MINUTE_MS


@dataclass(frozen=True, slots=True, kw_only=True)
class Notified:
    """What became of the messages about a problem, as far as the reader may know."""

    receivers: Sequence[str] = ()
    """Those that accepted one."""
    is_via_related: bool = False
    """Whether they only got an alert with the same cause that isn't listed."""
    undelivered: Sequence[NotificationLine] = ()
    was_sent_as_warning: bool = False
    mute: SilencedIncident | None = None
    is_waiting: bool = False
    is_unknown: bool = False
    """Whether there may have been deliveries that are no longer kept."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryRow:
    """`finding` is the problem's head without its advice."""

    problem: IncidentRow
    finding: Incident
    notified: Notified
    acknowledged: Incident | None
    relapses: int
    """Those of the first alert, in the range."""


@dataclass(frozen=True, slots=True)
class _Records:
    """By incident id, and `progress` also by route. The `receivers` have accepted a message."""

    notifications: Mapping[int, list[Notification]] = field(default_factory=dict)
    progress: Mapping[tuple[int, str], DeliveryProgress] = field(default_factory=dict)
    receivers: Mapping[int, list[str]] = field(default_factory=dict)
    mutes: Mapping[int, list[SilencedIncident]] = field(default_factory=dict)


async def read_history_rows(
    visible: Visible,
    alerts: Sequence[Incident],
    *,
    lacks_related: bool,
    relapses: Mapping[int, int],
    now: int,
    deliveries_since: int,
) -> list[HistoryRow]:
    """Return a row for each problem, by its start, newest first. Raises StoreUnavailable.

    If the list `lacks_related` alerts, because a filter leaves them out, a receiver may have got one of those.
    """
    groups = await group_by_outage(visible, alerts)
    groups.sort(key=lambda group: group.first.began_at, reverse=True)

    records = _Records()
    whole_by_alert_id: Mapping[int, IncidentGroup] = {}
    if alerts and visible.policy.receivers:
        if lacks_related:
            whole_by_alert_id = await _find_whole_problems(visible, alerts)
        records = await _read_records(visible.alerts, list(whole_by_alert_id) or [alert.id for alert in alerts], now)

    rows = []
    async for group in in_slices(groups):
        notified = _summarize_messages(group, records, visible.reader, deliveries_since)
        if not notified.receivers and (whole := whole_by_alert_id.get(group.first.id)):
            notified = replace(notified, receivers=_list_receivers(whole, records, visible.reader), is_via_related=True)

        problem = build_row(visible, group)
        finding, _advice = problem.head.split_reason()
        shows_acknowledgement = visible.policy.alert_rankings or group.first.is_open
        rows.append(
            HistoryRow(
                problem=problem,
                finding=replace(problem.head, reason=finding),
                notified=notified,
                acknowledged=_find_acknowledged(group) if shows_acknowledgement else None,
                relapses=relapses.get(group.first.id, 0),
            )
        )
    return rows


async def _find_whole_problems(visible: Visible, alerts: Sequence[Incident]) -> dict[int, IncidentGroup]:
    """Group alerts with all that were open when they fired or soon after. Returns the groups by alert id."""
    periods = []
    for alert in alerts:
        # An alert about servers is stored with the first of their clusters.
        for cluster in {alert.cluster, *visible.alerts.names_of_clusters.list_paths(alert)[:1]}:
            periods.append(ClusterPeriod(cluster, alert.opened_at, alert.opened_at + _RELATED_WITHIN_MS))

    alert_by_id = {alert.id: alert for alert in (*await visible.alerts.find_incidents_during(periods), *alerts)}
    listed_ids = {alert.id for alert in alerts}
    group_by_id: dict[int, IncidentGroup] = {}
    for group in await group_by_outage(visible, list(alert_by_id.values())):
        if any(alert.id in listed_ids for alert in group.incidents):
            group_by_id |= {alert.id: group for alert in group.incidents}
    return group_by_id


async def _read_records(alerts: VisibleAlerts, ids: Sequence[int], now: int) -> _Records:
    notifications = await alerts.notifications(ids)
    progress = await alerts.read_delivery_progress(ids)
    receivers = defaultdict(list)
    for (alert_id, route), each in progress.items():
        if each.first_sent_at is not None:
            receivers[alert_id].append(route)
    return _Records(
        notifications=notifications, progress=progress, receivers=receivers, mutes=await alerts.mutes(ids, now)
    )


def _find_acknowledged(group: IncidentGroup) -> Incident | None:
    """Whoever has acknowledged a warning knows nothing of the outage or the critical alert that followed."""
    worst = [alert for alert in group.incidents if alert.has_impact]
    worst = worst or [alert for alert in group.incidents if alert.severity is group.first.severity]
    acknowledged = [alert for alert in worst if alert.is_acknowledged]
    return min(acknowledged, key=lambda alert: alert.acknowledged_at or 0, default=None)


def _list_receivers(group: IncidentGroup, records: _Records, reader: Reader) -> list[str]:
    receivers = set()
    for alert in group.incidents:
        receivers |= {route for route in records.receivers.get(alert.id, ()) if reader.sees_route(route, [alert])}
    return sorted(receivers)


def _summarize_messages(group: IncidentGroup, records: _Records, reader: Reader, deliveries_since: int) -> Notified:
    receivers = _list_receivers(group, records, reader)
    notifications = []
    mutes: list[SilencedIncident] = []
    for alert in group.incidents:
        own_notifications = records.notifications.get(alert.id, ())
        notifications += [each for each in own_notifications if reader.sees_route(each.route, [alert])]
        mutes += records.mutes.get(alert.id, ())

    line_by_route: dict[str, NotificationLine] = {}
    is_unknown = group.first.opened_at < deliveries_since
    for notification in notifications:
        progress = records.progress.get((notification.incident_id, notification.route))
        if progress is None:
            is_unknown |= bool(notification.group_id)  # deliveries were kept for a shorter time then
        elif notification.route not in receivers:
            line = describe_notification(notification, progress, is_open=group.first.is_open)
            line_by_route.setdefault(notification.route, line)

    accepted = [notification for notification in notifications if notification.route in receivers]
    return Notified(
        receivers=receivers,
        undelivered=list(line_by_route.values()),
        was_sent_as_warning=was_sent_as_warning(
            group, group_by_incident((each.id for each in group.incidents), accepted)
        ),
        mute=next(iter(mutes), None),
        is_waiting=group.first.is_open and any(map(_is_waiting, notifications)),
        is_unknown=is_unknown,
    )


def _is_waiting(notification: Notification) -> bool:
    return notification.state is NotificationState.WAITING and notification.muted not in (SILENCED, MAINTENANCE)
