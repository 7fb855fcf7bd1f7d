"""Show the alerts of one outage together, in lists that have resolved alerts."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from zkdash.alerts.causes import JOIN_WINDOW_MS, IncidentGroup, group_by_cause
from zkdash.alerts.incidents import STATE_RULES, ClusterLookup, Incident
from zkdash.common.clock import now_ms
from zkdash.common.priority import in_slices
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period
from zkdash.store.incidents import IncidentFilter
from zkdash.store.periods import FOREVER
from zkdash.timeline.wording import is_momentary
from zkdash.web.components.open_alerts import group_open_alerts, list_open_alerts
from zkdash.web.core.visibility import Visible

_MAX_EXTRA_ALERTS = 50
"""How much longer a page may get to include all alerts of its outages."""
_MAX_ACTIVE_ALERTS = 150
"""More than one znode rule can have."""
_MAX_RESOLVED_ALERTS = 20
_DATING_ERROR_MS = 5_000
"""How much later than the failure of its servers an outage may seem to begin."""


@dataclass(frozen=True, slots=True)
class Problems:
    """The active and the recently resolved problems. `has_more` is whether active alerts were left out."""

    active: Sequence[IncidentGroup]
    resolved: Sequence[IncidentGroup]
    has_more: bool


async def read_problems(visible: Visible) -> Problems:
    """Return the problems. The restart or election that ended an outage belongs to it. Raises StoreUnavailable."""
    open_alerts = await visible.alerts.find_incidents(IncidentFilter(is_open=True), _MAX_ACTIVE_ALERTS + 1)
    has_more = len(open_alerts) > _MAX_ACTIVE_ALERTS
    if has_more:
        open_alerts = _choose_active_alerts(visible, newest=open_alerts)
    resolved, _has_more = await read_page_of_alerts(visible, IncidentFilter(is_open=False), _MAX_RESOLVED_ALERTS)
    momentary = [alert for alert in open_alerts if is_momentary(alert.rule)]

    resolved_groups = []
    for group in await group_by_outage(visible, [*momentary, *resolved]):
        listed = tuple(alert for alert in group.incidents if group.first.has_impact or not alert.is_open)
        if listed:
            resolved_groups.append(IncidentGroup(listed))

    listed_ids = {alert.id for group in resolved_groups for alert in group.incidents}
    remaining = [alert for alert in open_alerts if alert.id not in listed_ids]
    return Problems(group_open_alerts(remaining, visible), resolved_groups, has_more)


def _choose_active_alerts(visible: Visible, newest: Iterable[Incident]) -> list[Incident]:
    """Return the main alert of each cause, then the newest, so that one cause with many alerts displaces no other."""
    groups = group_by_cause(list_open_alerts(visible), visible.alerts.names_of_clusters)
    worst_first = sorted(groups, key=lambda group: group.rank)[:_MAX_ACTIVE_ALERTS]
    main_alerts = filter(None, (visible.alerts.to_visible_incident(group.first) for group in worst_first))

    alert_by_id = {alert.id: alert for alert in (*main_alerts, *newest)}
    chosen = list(alert_by_id.values())[:_MAX_ACTIVE_ALERTS]
    return sorted(chosen, key=lambda alert: alert.id, reverse=True)


async def read_page_of_alerts(visible: Visible, filters: IncidentFilter, size: int) -> tuple[list[Incident], bool]:
    """Return the newest alerts, and whether there are more. The page doesn't end in the middle of an outage."""
    max_size = size + _MAX_EXTRA_ALERTS
    alerts = await visible.alerts.find_incidents(filters, max_size + 1)
    if len(alerts) <= size:
        return alerts, False

    index_by_id = {alert.id: index for index, alert in enumerate(alerts)}
    for group in await group_by_outage(visible, alerts):
        indexes = [index_by_id[alert.id] for alert in group.incidents]
        if group.first.has_impact and min(indexes) < size <= max(indexes) < max_size:
            size = max(indexes) + 1
    return alerts[:size], len(alerts) > size


async def group_by_outage(visible: Visible, alerts: Sequence[Incident]) -> list[IncidentGroup]:
    """Return a group for each outage, and the other alerts by cause, newest first. Raises StoreUnavailable."""
    by_cause = _group_by_failure(alerts, visible.alerts.names_of_clusters)
    several = [alert for group in by_cause if _count_impacts(group) > 1 for alert in group.incidents]
    outage_by_alert_id = await visible.outages.find_first_of_alerts(several)

    groups = []
    async for group in in_slices(by_cause):
        for with_one_outage in _split_by_outage(group, outage_by_alert_id):
            groups += [_lead_with_worst(part) for part in _split_off_earlier_problem(with_one_outage)]
    return sorted(groups, key=lambda group: group.first.id, reverse=True)


def _group_by_failure(alerts: Sequence[Incident], lookup: ClusterLookup) -> list[IncidentGroup]:
    """Group alerts by cause. One about a moment stays open for minutes, so it joins a failure, but never links two."""
    groups = []
    for group in group_by_cause(alerts, lookup):
        failures = group_by_cause([alert for alert in group.incidents if not is_momentary(alert.rule)], lookup)
        periods = [_find_period(failure) for failure in failures]
        moments_by_index = defaultdict(list)
        for alert in group.incidents:
            if is_momentary(alert.rule):
                moments_by_index[_find_nearest(periods, alert.opened_at)].append(alert)

        groups += [IncidentGroup((*each.incidents, *moments_by_index[index])) for index, each in enumerate(failures)]
        groups += group_by_cause(moments_by_index[None], lookup)
    return groups


def _find_period(failure: IncidentGroup) -> Period:
    alerts = failure.incidents
    return Period(min(alert.began_at for alert in alerts), max(alert.resolved_at or FOREVER for alert in alerts))


def _find_nearest(periods: Sequence[Period], at: int) -> int | None:
    """Return the index of the period that went on at about this time (UTC ms), if any."""
    nearby = []
    for index, period in enumerate(periods):
        distance_ms = max(period.start - at, at - period.end, 0)
        if distance_ms <= JOIN_WINDOW_MS:
            nearby.append((distance_ms, index))
    return min(nearby)[1] if nearby else None


def _count_impacts(group: IncidentGroup) -> int:
    return sum(alert.has_impact for alert in group.incidents)


def _split_by_outage(group: IncidentGroup, outage_by_alert_id: Mapping[int, Outage]) -> Iterable[Sequence[Incident]]:
    """Separate outages that an alert connects by staying open, such as that about a server that is down."""
    now = now_ms()
    records = filter(None, (outage_by_alert_id.get(alert.id) for alert in group.incidents if alert.has_impact))
    outages: list[Outage] = []
    for record in sorted(records, key=lambda record: record.started_at):
        # Each path of an ensemble has its own record of the same outage.
        if not (outages and record.overlaps(outages[-1], now)):
            outages.append(record)

    later_starts = [outage.started_at for outage in outages[1:]]
    parts = defaultdict(list)
    for alert in group.incidents:
        at = outage_by_alert_id[alert.id].started_at if alert.id in outage_by_alert_id else alert.opened_at
        parts[bisect_right(later_starts, at)].append(alert)
    return parts.values()


def _split_off_earlier_problem(alerts: Sequence[Incident]) -> list[Sequence[Incident]]:
    """Separate what had already fired when the outage began, such as a dead server. It had its own notification."""
    outage_began_at = min((alert.began_at for alert in alerts if alert.has_impact), default=0)
    earlier: list[Incident] = []
    outage: list[Incident] = []
    for alert in alerts:
        is_earlier = alert.opened_at < outage_began_at - _DATING_ERROR_MS and alert.rule not in STATE_RULES
        (earlier if is_earlier else outage).append(alert)

    if all(is_momentary(alert.rule) for alert in earlier):
        return [alerts]
    return [earlier, outage]


def _lead_with_worst(alerts: Iterable[Incident]) -> IncidentGroup:
    """Put alerts with an impact first, then the most severe, even if only others are still open."""
    ordered = sorted(alerts, key=lambda alert: (not alert.has_impact, alert.severity.rank))
    return IncidentGroup(tuple(ordered))
