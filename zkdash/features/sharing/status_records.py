"""Choose and read the alerts and the records of outages that a status page is made of.

The services take turns, so that one with many outages can't push those of the others off the page.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import islice

from zkdash.alerts.causes import JOIN_WINDOW_MS, get_cause_name, group_by_cause
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.status.audiences import may_be_on_status_pages
from zkdash.status.outages import Outage, RepeatedOutage
from zkdash.status.uptime import Period, merge_periods
from zkdash.store.incidents import IncidentFilter
from zkdash.store.outages import OutageFilter
from zkdash.store.periods import ClusterPeriod
from zkdash.timeline.wording import is_momentary
from zkdash.web.core import Dashboard

MAX_OUTAGES = 100
"""In addition to one for each service."""
MAX_RECENT_ALERTS = 100
MIN_FLAPPING_MS = HOUR_MS
MAX_REPEATED_OUTAGES = 100
"""Each is a condition of one query, whose size is limited. The outages of further ones are read one by one."""
LEAD_UP_MS = HOUR_MS
"""How long before an outage its alerts are looked for."""
LOOK_BACK_STEPS_MS = (JOIN_WINDOW_MS, HOUR_MS, 6 * HOUR_MS, DAY_MS, 7 * DAY_MS, 30 * DAY_MS)
"""How much further each query looks back for the first alert of an entry, as long as earlier ones join it."""
MAX_EARLIER_ALERTS = 1_000
"""After so many, no further query follows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StatusRecords:
    """Clusters on the same servers share alerts, but here each service has its own copy."""

    outages: Sequence[Outage]
    """The outages that must be listed."""
    recent_alerts: Sequence[Incident]
    """The open and the newest alerts. They are listed even without an outage."""
    further_alerts: Sequence[Incident]
    """Alerts that may have the ids and the notes of the entries."""
    recorded_cluster_by_alert_id: Mapping[int, str]
    records_by_cluster: Mapping[str, Sequence[Outage]]
    """The outages and own faults from the time of any of these alerts."""


async def read_status_records(dashboard: Dashboard, clusters: tuple[str, ...], since: int, now: int) -> StatusRecords:
    """Return what happened to these clusters since a time (UTC ms). Raises StoreUnavailable."""
    limit = MAX_OUTAGES + len(clusters)
    filters = OutageFilter(clusters, since=since)
    counts = await dashboard.outages.count(filters)
    outages = await dashboard.outages.find_latest_in_turns(filters, counts, limit)

    recent = await dashboard.alerts.incidents(IncidentFilter(clusters=clusters, since=since), MAX_RECENT_ALERTS)
    near = await dashboard.alerts.find_incidents_during(clusters, _list_outage_periods(dashboard, outages, now))

    recent_copies = list(islice(_copy_for_services(dashboard, recent, set(clusters)), limit))
    copied = {(alert.id, alert.cluster) for alert in recent_copies}
    near_copies = [
        alert
        for alert in _copy_for_services(dashboard, near, {outage.cluster for outage in outages})
        if (alert.id, alert.cluster) not in copied
    ]

    recorded_cluster_by_alert_id = {alert.id: alert.cluster for alert in (*recent, *near)}
    earlier_copies = await _read_earlier_alerts(
        dashboard, clusters, recent_copies + near_copies, recorded_cluster_by_alert_id
    )

    alerts = recent_copies + near_copies + earlier_copies
    alerts_of_busy_clusters = [alert for alert in alerts if counts.get(alert.cluster, 0) > MAX_OUTAGES]
    repeats = await _sum_up_flapping(dashboard, alerts_of_busy_clusters, now)
    return StatusRecords(
        outages=outages,
        recent_alerts=recent_copies,
        further_alerts=near_copies + earlier_copies,
        recorded_cluster_by_alert_id=recorded_cluster_by_alert_id,
        records_by_cluster=await _read_records_during(dashboard, alerts, repeats, now),
    )


def _list_outage_periods(dashboard: Dashboard, outages: Iterable[Outage], now: int) -> list[ClusterPeriod]:
    periods = [
        ClusterPeriod(outage.cluster, outage.started_at - LEAD_UP_MS, outage.end_as_of(now) + JOIN_WINDOW_MS)
        for outage in outages
    ]
    return _extend_to_ensembles(dashboard, periods)


def _extend_to_ensembles(dashboard: Dashboard, wanted: Iterable[ClusterPeriod]) -> list[ClusterPeriod]:
    """Return where the alerts of these periods can be: those about servers are stored for any one path to them."""
    periods_by_ensemble = defaultdict(list)
    for each in wanted:
        ensemble = tuple(dashboard.clusters.on_same_ensemble(each.cluster))
        periods_by_ensemble[ensemble].append(Period(each.since, each.until))

    periods: list[ClusterPeriod] = []
    for ensemble, ensemble_periods in periods_by_ensemble.items():
        for period in merge_periods(ensemble_periods):
            periods += [ClusterPeriod(cluster, period.start, period.end) for cluster in ensemble]
    return periods


async def _read_earlier_alerts(
    dashboard: Dashboard, clusters: tuple[str, ...], alerts: Sequence[Incident], recorded_clusters: dict[int, str]
) -> list[Incident]:
    """Return the earlier alerts of the same entries, because the first one gives an entry its id.

    The clusters for which they are stored are added to `recorded_clusters`.
    """
    known = {(alert.id, alert.cluster) for alert in alerts}
    groups = group_by_cause(filter(may_be_on_status_pages, alerts), ClusterLookup())
    firsts = {_find_first(group.incidents) for group in groups}

    earlier: list[Incident] = []
    for step_ms in LOOK_BACK_STEPS_MS:
        if not firsts or len(earlier) >= MAX_EARLIER_ALERTS:
            break
        periods = [ClusterPeriod(first.cluster, first.opened_at - step_ms, first.opened_at) for first in firsts]
        found = await dashboard.alerts.find_incidents_during(clusters, _extend_to_ensembles(dashboard, periods))
        recorded_clusters.update({alert.id: alert.cluster for alert in found})
        copies = _copy_for_services(dashboard, filter(may_be_on_status_pages, found), {each.cluster for each in firsts})
        candidates = [alert for alert in copies if (alert.id, alert.cluster) not in known]

        groups = group_by_cause([*firsts, *candidates], ClusterLookup())
        groups = [group for group in groups if not firsts.isdisjoint(group.incidents)]
        for group in groups:
            earlier += [alert for alert in group.incidents if alert not in firsts]
        known.update((alert.id, alert.cluster) for alert in earlier)
        firsts = {_find_first(group.incidents) for group in groups} - firsts
    return earlier


def _find_first(alerts: Iterable[Incident]) -> Incident:
    return min(alerts, key=lambda alert: (alert.opened_at, alert.id))


def _copy_for_services(
    dashboard: Dashboard, alerts: Iterable[Incident], clusters: Collection[str]
) -> Iterator[Incident]:
    lookup = ClusterLookup(clusters_on_same_ensemble=dashboard.clusters.on_same_ensemble)
    for alert in alerts:
        yield from (replace(alert, cluster=name) for name in lookup.affected_clusters(alert) if name in clusters)


async def _sum_up_flapping(dashboard: Dashboard, alerts: Iterable[Incident], now: int) -> list[RepeatedOutage]:
    """Return the outages of alerts that have very many. Alerts with one cause that overlap are one entry."""
    periods_by_cause = defaultdict(list)
    for alert in alerts:
        if alert.has_impact and not is_momentary(alert.rule):
            cause = (alert.cluster, get_cause_name(alert.rule, alert.subject))
            periods_by_cause[cause].append(Period(alert.opened_at, alert.resolved_at or now))

    repeats = []
    for (cluster, cause_name), periods in periods_by_cause.items():
        long_periods = [period for period in merge_periods(periods) if period.end - period.start > MIN_FLAPPING_MS]
        for period in long_periods:
            candidates = await dashboard.outages.sum_up_repeats(ClusterPeriod(cluster, period.start, period.end))
            repeats += [each for each in candidates if each.cause_name == cause_name and each.count > MAX_OUTAGES]
    return repeats[:MAX_REPEATED_OUTAGES]


async def _read_records_during(
    dashboard: Dashboard, alerts: Iterable[Incident], repeats: Sequence[RepeatedOutage], now: int
) -> dict[str, list[Outage]]:
    periods_by_cluster = defaultdict(list)
    for alert in alerts:
        period = Period(alert.began_at - JOIN_WINDOW_MS, (alert.resolved_at or now) + JOIN_WINDOW_MS)
        periods_by_cluster[alert.cluster].append(period)

    periods: list[ClusterPeriod] = []
    for cluster, cluster_periods in periods_by_cluster.items():
        periods += [ClusterPeriod(cluster, period.start, period.end) for period in merge_periods(cluster_periods)]

    records_by_cluster: dict[str, list[Outage]] = {cluster: [] for cluster in periods_by_cluster}
    for record in (*repeats, *await dashboard.outages.find_during(periods, repeats)):
        records_by_cluster[record.cluster].append(record)
    return records_by_cluster
