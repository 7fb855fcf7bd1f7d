"""Show the alerts of one outage together, in lists that have resolved alerts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from zkdash.alerts.causes import IncidentGroup, group_by_cause
from zkdash.alerts.incidents import Incident
from zkdash.common.clock import now_ms
from zkdash.common.priority import in_slices
from zkdash.status.outages import Outage
from zkdash.store.incidents import IncidentFilter
from zkdash.store.periods import ClusterPeriod
from zkdash.timeline.wording import is_momentary
from zkdash.web.components.open_alerts import group_open_alerts
from zkdash.web.core.visibility import Visible

_MAX_EXTRA_ALERTS = 50
"""How much longer a page may get to include all alerts of its outages."""
_MAX_ACTIVE_ALERTS = 100
_MAX_RESOLVED_ALERTS = 20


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
    del open_alerts[_MAX_ACTIVE_ALERTS:]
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
    by_cause = group_by_cause(alerts, visible.alerts.names_of_clusters)
    outages_by_cluster = await _read_outages_by_cluster(visible, [alert for alert in alerts if alert.has_impact])

    groups = []
    async for group in in_slices(by_cause):
        groups += [_lead_with_worst(part) for part in _split_by_outage(group, outages_by_cluster)]
    return sorted(groups, key=lambda group: group.first.id, reverse=True)


async def _read_outages_by_cluster(visible: Visible, alerts: Sequence[Incident]) -> Mapping[str, list[Outage]]:
    """Return the outages in which these alerts opened."""
    outages_by_cluster: dict[str, list[Outage]] = defaultdict(list)
    if alerts:
        moments = {ClusterPeriod(alert.cluster, alert.opened_at, alert.opened_at) for alert in alerts}
        for outage in await visible.outages.find_during(moments):
            outages_by_cluster[outage.cluster].append(outage)
    return outages_by_cluster


def _split_by_outage(group: IncidentGroup, outages_by_cluster: Mapping[str, list[Outage]]) -> list[Sequence[Incident]]:
    """Separate outages that an alert connects by staying open, such as that about a restart."""
    now = now_ms()
    with_impact = [alert for alert in group.incidents if alert.has_impact]
    records = [
        outage
        for alert in with_impact
        for outage in outages_by_cluster[alert.cluster]
        if outage.started_at <= alert.opened_at <= outage.end_as_of(now) and outage.includes_alert(alert)
    ]

    outages: list[Outage] = []
    for outage in sorted(records, key=lambda outage: (outage.started_at, -outage.id)):
        # Each path of an ensemble has its own record of the same outage.
        if not (outages and outage.overlaps(outages[-1], now)):
            outages.append(outage)
    if len(outages) <= 1:
        return [group.incidents]

    alerts_by_outage: dict[int, list[Incident]] = {}
    for alert in group.incidents:
        alerts_by_outage.setdefault(_choose_outage(alert, outages).id, []).append(alert)
    return list(alerts_by_outage.values())


def _choose_outage(alert: Incident, outages: Sequence[Outage]) -> Outage:
    """Return the outage in or after which an alert opened, or else the one that it led to."""
    candidates = [outage for outage in outages if outage.includes_alert(alert)] or outages
    begun = [outage for outage in candidates if outage.started_at <= alert.opened_at]
    return begun[-1] if begun else candidates[0]


def _lead_with_worst(alerts: Iterable[Incident]) -> IncidentGroup:
    """Put alerts with an impact first, then the most severe, even if only others are still open."""
    ordered = sorted(alerts, key=lambda alert: (not alert.has_impact, alert.severity.rank))
    return IncidentGroup(tuple(ordered))
