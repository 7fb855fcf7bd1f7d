"""Decide which alerts belong to an outage: those of its cluster and cause that overlap it. Times are UTC ms.

A record is looked at whenever it has changed, and whenever an alert of its time has opened. So the same step links the
records that an earlier version has written. An alert that flaps, or outlasts a maintenance, belongs to several.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from zkdash.alerts.causes import JOIN_WINDOW_MS, get_cause_name
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.common.priority import in_slices
from zkdash.common.spans import HOUR_MS, MINUTE_MS
from zkdash.status.outages import Outage
from zkdash.status.rows import outage_from_row
from zkdash.status.uptime import Period, merge_periods
from zkdash.store import incidents as incident_rows
from zkdash.store import outage_alerts as link_rows
from zkdash.store.periods import FOREVER, ClusterPeriod
from zkdash.store.rows import from_row
from zkdash.store.schema import Connection
from zkdash.timeline.wording import is_momentary

RECORDS_PER_STEP = 250
_ALERTS_PER_STEP = 100
_DATING_MARGIN_MS = MINUTE_MS
"""How far a review may move the start or the end of a record away from an alert, which still stays linked."""
_LONGEST_DELAY_MS = HOUR_MS
"""How long after a record its alerts are looked for. A rule with a duration fires later than its condition began."""


@dataclass(frozen=True, slots=True)
class LinkChanges:
    """The outcome of one step. `alert_ids_by_record` has all alerts of those checked records whose links change."""

    checked_ids: Collection[int]
    alert_ids_by_record: Mapping[Outage, Collection[int]]
    last_alert_id: int
    has_more: bool

    async def save(self, connection: Connection, revision: int) -> None:
        links = [
            {"outage_id": record.id, "incident_id": alert_id, "cluster": record.cluster}
            for record, alert_ids in self.alert_ids_by_record.items()
            for alert_id in alert_ids
        ]
        changed_ids = [record.id for record in self.alert_ids_by_record]
        await link_rows.save_links(
            connection, checked_ids=self.checked_ids, changed_ids=changed_ids, links=links, revision=revision
        )


async def derive_links(connection: Connection, lookup: ClusterLookup, last_alert_id: int) -> LinkChanges | None:
    """Look at some changed records, and at those around the alerts after an id. Returns None if there are neither."""
    new_rows = await link_rows.find_alerts_after(connection, last_alert_id, _ALERTS_PER_STEP)
    changed_rows = await link_rows.find_unlinked(connection, RECORDS_PER_STEP)
    if not new_rows and not changed_rows:
        return None

    new_alerts = [from_row(Incident, row) for row in new_rows]
    new_times = _list_alert_times(new_alerts, lookup)
    rows = [*changed_rows, *await link_rows.find_linked_during(connection, new_times)]
    records = [outage_from_row(row) async for row in in_slices(rows)]

    linked_ids: dict[int, set[int]] = {record.id: set() for record in records}
    for link in await link_rows.find_links(connection, linked_ids):
        linked_ids[link["outage_id"]].add(link["incident_id"])
    candidates = await _read_candidates(connection, records, lookup)

    changes = {}
    async for record in in_slices(records):
        alert_ids = _choose_alerts(record, candidates[record.cluster, record.cause_name], linked_ids[record.id])
        if alert_ids != linked_ids[record.id]:
            changes[record] = alert_ids
    return LinkChanges(
        checked_ids=list(linked_ids),
        alert_ids_by_record=changes,
        last_alert_id=new_alerts[-1].id if new_alerts else last_alert_id,
        has_more=len(new_rows) == _ALERTS_PER_STEP or len(changed_rows) == RECORDS_PER_STEP,
    )


def _choose_alerts(record: Outage, time_by_alert_id: Mapping[int, Period], linked_ids: Collection[int]) -> set[int]:
    """Return the alerts of a record, from those with its cluster and cause."""
    start, end = record.started_at, record.end_as_of(FOREVER)
    alert_ids = set()
    for alert_id, time in time_by_alert_id.items():
        margin_ms = _DATING_MARGIN_MS if alert_id in linked_ids else 0
        if time.start <= end + margin_ms and time.end >= start - margin_ms:
            alert_ids.add(alert_id)
    return alert_ids


def _find_time(alert: Incident) -> Period:
    """Return when the problem of an alert may have existed."""
    if is_momentary(alert.rule):  # a restart or an election is noticed afterwards, and its alert stays open for minutes
        return Period(alert.opened_at - JOIN_WINDOW_MS, alert.opened_at)
    return Period(alert.began_at, FOREVER if alert.resolved_at is None else alert.resolved_at)


def _list_alert_times(alerts: Iterable[Incident], lookup: ClusterLookup) -> list[ClusterPeriod]:
    times: set[ClusterPeriod] = set()
    for alert in alerts:
        time = _find_time(alert)
        times.update(ClusterPeriod(cluster, time.start, time.end) for cluster in lookup.affected_clusters(alert))
    return list(times)


async def _read_candidates(
    connection: Connection, records: Sequence[Outage], lookup: ClusterLookup
) -> Mapping[tuple[str, str], Mapping[int, Period]]:
    """Return the alerts around these records: (cluster, cause) -> id -> time."""
    times = [
        ClusterPeriod(each.cluster, each.started_at - _DATING_MARGIN_MS, each.end_as_of(FOREVER) + _LONGEST_DELAY_MS)
        for each in records
    ]
    candidates: dict[tuple[str, str], dict[int, Period]] = defaultdict(dict)
    async for row in in_slices(await incident_rows.find_during(connection, extend_to_ensembles(times, lookup))):
        alert = from_row(Incident, row)
        cause_name, time = get_cause_name(alert.rule, alert.subject), _find_time(alert)
        for cluster in lookup.affected_clusters(alert):
            candidates[cluster, cause_name][alert.id] = time
    return candidates


def extend_to_ensembles(wanted: Iterable[ClusterPeriod], lookup: ClusterLookup) -> list[ClusterPeriod]:
    """Return where the alerts of these periods can be: those about servers are stored for any one path to them."""
    periods_by_ensemble = defaultdict(list)
    for each in wanted:
        ensemble = tuple(lookup.list_paths_during(*each))
        periods_by_ensemble[ensemble].append(Period(each.since, each.until))

    periods: list[ClusterPeriod] = []
    for ensemble, ensemble_periods in periods_by_ensemble.items():
        for period in merge_periods(ensemble_periods):
            periods += [ClusterPeriod(cluster, period.start, period.end) for cluster in ensemble]
    return periods
