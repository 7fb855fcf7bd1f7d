"""The entries of a status page and its feed, without internal details.

Alerts with one cause are one entry, which has their notes and the id of the oldest. If they belong to outages, those
say what happened and when. Otherwise, the most severe alerts do. An outage without alerts is an entry of its own.
Trouble that was planned, marked as no outage or zkdash's own isn't listed, but the feed corrects what it may have said.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import chain

from zkdash.alerts.causes import JOIN_WINDOW_MS, group_by_cause
from zkdash.alerts.incidents import CLUSTER_IS_GONE, ClusterLookup, Incident
from zkdash.common.events import Severity
from zkdash.common.priority import in_slices
from zkdash.config.web import StatusConfig
from zkdash.features.notes.audiences import ScopedNote, read_public_notes
from zkdash.features.notes.model import Note
from zkdash.features.sharing.status_records import StatusRecords
from zkdash.rules.catalog import is_about_data
from zkdash.rules.rule import Impact
from zkdash.status.audiences import DISRUPTIONS, is_public_alert, may_be_on_status_pages
from zkdash.status.maintenance import Maintenance, list_excused_periods
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.status.uptime import Period
from zkdash.store.outages import OutageKind
from zkdash.timeline.wording import is_momentary
from zkdash.web.core import Dashboard
from zkdash.web.core.words import TEXTS

NOTE_ONLY = "Status update"
DOWN = "down"
UNREACHABLE = "unreachable"
DISRUPTED = "disrupted"
_PROVEN_OUTAGE_RULE = "no-leader"
"""Its public text also describes a lost connection, once probes have proven that the cluster was down."""
_FAULTS_KNOWN_AT_ONCE = (FaultLocation.ZKDASH, FaultLocation.CREDENTIALS)


@dataclass(frozen=True, slots=True, kw_only=True)
class Trouble:
    """What happened and when (UTC ms). `down_ms` is how long its outages lasted together."""

    description: str
    opened_at: int
    resolved_at: int | None
    has_impact: bool
    condition: str = DOWN
    """What the service is or was if it has an impact: DOWN needs evidence, and otherwise it's UNREACHABLE.

    It's DISRUPTED if ZooKeeper works, but has lost data or an application doesn't work.
    """
    server: str = ""
    outages: Sequence[Outage] = ()
    down_ms: int = 0

    @property
    def outage_count(self) -> int:
        return sum(len(outage.ids) for outage in self.outages)

    @property
    def is_end_unknown(self) -> bool:
        """Whether zkdash only stopped watching, so that it may have lasted longer."""
        return any(outage.is_unwatched for outage in self.outages)

    @property
    def became_maintenance(self) -> bool:
        """Whether it only ended because planned maintenance began."""
        return any(outage.is_continued and outage.ended_at == self.resolved_at for outage in self.outages)


@dataclass(frozen=True, slots=True, kw_only=True)
class PublicIncident:
    """An entry. Without `trouble`, it's only there for its notes, or to correct the feed."""

    id: str
    origin: str
    """Names its oldest alert or its outage. An id alone is used again after a backup has been restored."""
    first_event_id: int
    cluster: str
    label: str
    trouble: Trouble | None
    notes: Sequence[Note] = ()
    retracted_notes: Sequence[Note] = ()
    has_open_alert: bool = False
    excused: Outage | None = None
    """The record that the feed may have called an outage, but that turned out to be none."""
    corrected_at: int = 0
    """When a mark or a maintenance last changed what one of its records counts as."""

    @property
    def outages(self) -> Sequence[Outage]:
        return () if self.trouble is None else self.trouble.outages

    @property
    def has_impact(self) -> bool:
        return self.trouble is not None and self.trouble.has_impact

    @property
    def is_downtime(self) -> bool:
        return self.trouble is not None and self.trouble.has_impact and self.trouble.condition != DISRUPTED

    @property
    def is_major(self) -> bool:
        """Whether the service was down, or the team had something to say."""
        return self.has_impact or bool(self.notes)

    @property
    def is_ongoing(self) -> bool:
        return self.has_open_alert if self.trouble is None else self.trouble.resolved_at is None

    @property
    def description(self) -> str:
        if self.trouble is not None:
            return self.trouble.description
        if self.excused is None:
            return NOTE_ONLY
        return "This was planned maintenance" if self.excused.kind is OutageKind.PLANNED else "This was not an outage"

    @property
    def current_title(self) -> str:
        """Its heading while it's ongoing: "Orders is down"."""
        if self.trouble is not None and self.trouble.has_impact:
            return f"{self.label} is {self.trouble.condition}"
        return f"{self.label}: {self.description}"

    @property
    def opened_at(self) -> int:
        if self.trouble is not None:
            return self.trouble.opened_at
        if self.excused is not None:
            return self.excused.started_at
        return min(note.at for note in (*self.notes, *self.retracted_notes))

    @property
    def updated_at(self) -> int:
        resolved_at = None if self.trouble is None else self.trouble.resolved_at
        ended_at = None if self.excused is None else self.excused.ended_at
        note_times = [note.changed_at or note.at for note in (*self.notes, *self.retracted_notes)]
        starts = [outage.started_at for outage in self.outages]  # an entry may get another outage
        return max(self.opened_at, resolved_at or 0, ended_at or 0, self.corrected_at, *starts, *note_times)


async def read_public_incidents(
    dashboard: Dashboard,
    config: StatusConfig,
    records: StatusRecords,
    label_by_cluster: Mapping[str, str],
    maintenance: Mapping[str, Sequence[Maintenance]],
    now: int,
) -> tuple[PublicIncident, ...]:
    """Return the entries of these clusters: ongoing ones, then the newest. Raises StoreUnavailable."""
    alerts = list(filter(may_be_on_status_pages, (*records.recent_alerts, *records.further_alerts)))
    notes_by_id = await read_public_notes(dashboard, {alert.id for alert in alerts})
    recent = {(alert.id, alert.cluster) for alert in records.recent_alerts}
    list_planned = cache(lambda cluster: list_excused_periods(maintenance[cluster]))

    entries = []
    listed_ids: set[int] = set()
    async for group in in_slices(group_by_cause(alerts, ClusterLookup())):
        oldest = min(group.incidents, key=lambda alert: alert.id)
        records_by_alert = {each: records.records_by_alert.get((each.id, each.cluster), ()) for each in group.incidents}
        has_open_alert = any(alert.is_open for alert in group.incidents)
        if records.are_alerts_missing and not has_open_alert and not any(records_by_alert.values()):
            continue

        unplanned = [each for each in group.incidents if not _is_planned(each, list_planned(each.cluster), now)]
        trouble = describe_trouble(records_by_alert, unplanned, now, hostnames=config.hostnames)
        its_records = _list_records_with_impact(records_by_alert)
        notes_on_alerts = chain.from_iterable(notes_by_id[alert.id] for alert in group.incidents)
        notes = _choose_notes(notes_on_alerts, config, cluster=oldest.cluster, shown_clusters=label_by_cluster)
        entry = PublicIncident(
            id=_build_public_id(oldest, records.recorded_cluster_by_alert_id[oldest.id]),
            origin=f"alert {oldest.id} {oldest.opened_at}",
            first_event_id=oldest.opened_event_id,
            cluster=oldest.cluster,
            label=label_by_cluster[oldest.cluster],
            trouble=trouble,
            notes=[note for note in notes if not note.is_retracted],
            retracted_notes=[note for note in notes if note.is_retracted],
            has_open_alert=has_open_alert,
            excused=None if trouble else _find_excused(its_records, unplanned),
            corrected_at=_find_last_correction(its_records, records.marked_at_by_id, list_planned(oldest.cluster)),
        )
        is_recent = any((alert.id, alert.cluster) in recent for alert in group.incidents)
        # Feed readers keep an entry that disappears, but replace one that is updated.
        if entry.is_major or entry.retracted_notes or entry.excused or (trouble and (is_recent or its_records)):
            entries.append(entry)
        listed_ids.update(*(record.ids for record in its_records))

    for outage in () if records.are_alerts_missing else records.outages:
        if outage.id not in listed_ids:
            marked_at = records.marked_at_by_id.get(outage.id, 0)
            entries.append(_build_entry_without_alerts(outage, label_by_cluster[outage.cluster], marked_at, now))
    return tuple(sorted(entries, key=lambda entry: (entry.is_ongoing, entry.opened_at), reverse=True))


def _choose_notes(
    candidates: Iterable[ScopedNote], page: StatusConfig, *, cluster: str, shown_clusters: Collection[str]
) -> list[Note]:
    """Return the notes for one cluster's entry, oldest first. A page only shows the clusters that its reader sees."""
    notes = []
    for scoped in candidates:
        is_for_reader = all(name in shown_clusters for name in scoped.clusters)
        if is_for_reader and cluster in scoped.clusters and page in scoped.pages:
            notes.append(scoped.note)
    return sorted(notes, key=lambda note: (note.at, note.id))


def _build_entry_without_alerts(outage: Outage, label: str, marked_at: int, now: int) -> PublicIncident:
    return PublicIncident(
        id=f"outage-{outage.id}",
        origin=f"outage {outage.id} {outage.event_id}",
        first_event_id=outage.event_id,
        cluster=outage.cluster,
        label=label,
        trouble=_describe_outages([outage], now) if outage.is_outage else None,
        excused=None if outage.is_outage else outage,
        corrected_at=marked_at,
    )


def _build_public_id(incident: Incident, recorded_cluster: str) -> str:
    """Return the id of an entry. Those of other clusters that share the incident contain their names."""
    if incident.cluster == recorded_cluster:
        return str(incident.id)
    return f"{incident.id}-{incident.cluster}"


def describe_trouble(
    records_by_alert: Mapping[Incident, Sequence[Outage]], unplanned: Iterable[Incident], now: int, *, hostnames: bool
) -> Trouble | None:
    """Describe alerts with one cause. Returns None if nothing is left that outsiders should know of."""
    outages = [record for record in _list_records_with_impact(records_by_alert) if record.is_outage]
    if outages:
        return _describe_outages(outages, now)

    real_alerts = [
        alert
        for alert in filter(is_public_alert, unplanned)
        if not any(_explains(record, alert, now) for record in records_by_alert[alert] if not record.is_outage)
    ]
    return _describe_alerts(real_alerts, hostnames=hostnames) if real_alerts else None


def _list_records_with_impact(records_by_alert: Mapping[Incident, Sequence[Outage]]) -> list[Outage]:
    """Return the records of the alerts that have an impact."""
    found = {record.id: record for alert, records in records_by_alert.items() if alert.has_impact for record in records}
    return [found[record_id] for record_id in sorted(found)]


def _explains(record: Outage, alert: Incident, now: int) -> bool:
    """Return whether a record explains one of its alerts. It doesn't if a server was down before or afterwards."""
    began_with_it = alert.began_at >= record.started_at - JOIN_WINDOW_MS
    ended_with_it = (alert.resolved_at or now) <= record.end_as_of(now) + JOIN_WINDOW_MS
    return not alert.is_from_rule or alert.has_impact or (began_with_it and ended_with_it)


def _is_planned(alert: Incident, periods: Iterable[Period], now: int) -> bool:
    """Return whether an alert opened during maintenance of its whole cluster, and didn't outlast it."""
    last_fired_at = now if alert.firing else alert.last_seen_at
    if is_momentary(alert.rule):
        last_fired_at = alert.opened_at
    return any(
        each.start <= alert.opened_at <= each.end and last_fired_at <= each.end + JOIN_WINDOW_MS for each in periods
    )


def _find_excused(records: Sequence[Outage], unplanned: Iterable[Incident]) -> Outage | None:
    """Return the latest of these records, which are no outages, that the feed may have called one."""
    may_have_been_listed = any(map(is_public_alert, unplanned))
    for record in reversed(records):
        if record.mark or (may_have_been_listed and record.fault not in _FAULTS_KNOWN_AT_ONCE):
            return record
    return None


def _find_last_correction(
    records: Iterable[Outage], marked_at_by_id: Mapping[int, int], planned: Sequence[Period]
) -> int:
    times = [0]
    for record in records:
        times.append(marked_at_by_id.get(record.id, 0))
        if record.is_planned:
            times += [period.start for period in planned if period.end > record.started_at][:1]
    return max(times)


def _describe_outages(outages: Sequence[Outage], now: int) -> Trouble:
    worst = min(outages, key=lambda outage: (not outage.is_ongoing, outage.impact.rank, outage.id))
    described = [worst] if worst.is_ongoing else outages
    is_proven = not any(outage.is_only_unreachable for outage in described)
    rule = _PROVEN_OUTAGE_RULE if is_proven and worst.rule in CLUSTER_IS_GONE else worst.rule
    return Trouble(
        description=_get_public_text(rule, Severity.CRITICAL, is_open=worst.is_ongoing),
        condition=_name_condition(worst.impact, is_proven=is_proven),
        opened_at=min(outage.started_at for outage in outages),
        resolved_at=None if worst.is_ongoing else max(outage.end_as_of(now) for outage in outages),
        has_impact=True,
        outages=outages,
        down_ms=sum(outage.duration_ms(now) for outage in outages),
    )


def _describe_alerts(alerts: Sequence[Incident], *, hostnames: bool) -> Trouble:
    """Describe alerts, most significant first. The trouble ends with the most severe ones, even if warnings remain."""
    worst = min(alerts, key=lambda alert: alert.severity.rank)
    end_times = [alert.resolved_at or 0 for alert in alerts if alert.severity is worst.severity]
    return Trouble(
        description=_get_public_text(worst.rule, worst.severity, is_open=worst.is_open),
        opened_at=min(alert.began_at for alert in alerts),
        resolved_at=None if worst.is_open else max(end_times),
        has_impact=worst.has_impact,
        condition=_name_condition(worst.impact, is_proven=worst.rule not in CLUSTER_IS_GONE),
        server=_find_host(worst) if hostnames else "",
    )


def _name_condition(impact: Impact, *, is_proven: bool) -> str:
    if impact in DISRUPTIONS:
        return DISRUPTED
    return DOWN if is_proven else UNREACHABLE


def _find_host(incident: Incident) -> str:
    """Return the host of the server that an incident is about; "" if its subject is an application with its path."""
    if is_about_data(incident.rule):
        return ""
    host, _, _port = incident.subject.rpartition(":")
    return host


def _get_public_text(rule: str, severity: Severity, *, is_open: bool) -> str:
    if is_open and rule in TEXTS["public_while_open"]:
        return str(TEXTS["public_while_open"][rule])
    fallback = Severity.CRITICAL if severity is Severity.CRITICAL else Severity.WARNING
    return str(TEXTS["public"].get(rule) or TEXTS["public"][fallback])
