"""The entries of a status page and its feed, without internal details.

Alerts with one cause are one entry, which has their notes and the id of the oldest. If they belong to outages, those
say what happened and when. Otherwise, the most severe alerts do. Trouble that was zkdash's own isn't listed.
An outage without alerts is an entry of its own.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain

from zkdash.alerts.causes import JOIN_WINDOW_MS, group_by_cause
from zkdash.alerts.incidents import CLUSTER_IS_GONE, ClusterLookup, Incident
from zkdash.common.events import Severity
from zkdash.common.priority import in_slices
from zkdash.config.web import StatusConfig
from zkdash.features.notes.audiences import ScopedNote, read_public_notes
from zkdash.features.notes.model import Note
from zkdash.features.sharing.status_records import read_status_records
from zkdash.rules.catalog import is_about_data
from zkdash.rules.rule import Impact
from zkdash.status.audiences import is_public_alert, may_be_on_status_pages
from zkdash.status.outages import Outage
from zkdash.web.core import Dashboard
from zkdash.web.core.words import TEXTS

NOTE_ONLY = "Status update"
DOWN = "down"
UNREACHABLE = "unreachable"
_PROVEN_OUTAGE_RULE = "no-leader"
"""Its public text also describes a lost connection, once probes have proven that the cluster was down."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Trouble:
    """What happened and when (UTC ms). `down_ms` is how long its outages lasted together."""

    description: str
    opened_at: int
    resolved_at: int | None
    has_impact: bool
    condition: str = DOWN
    """What the service is or was if it has an impact: DOWN needs evidence, and otherwise it's UNREACHABLE."""
    server: str = ""
    outages: Sequence[Outage] = ()
    down_ms: int = 0

    @property
    def outage_count(self) -> int:
        return sum(outage.count for outage in self.outages)

    @property
    def is_end_unknown(self) -> bool:
        """Whether zkdash only stopped watching, so that it may have lasted longer."""
        return any(outage.is_unwatched for outage in self.outages)


@dataclass(frozen=True, slots=True, kw_only=True)
class PublicIncident:
    """An entry. It has no `trouble` if that turned out to be zkdash's own after somebody had published a note."""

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

    @property
    def outages(self) -> Sequence[Outage]:
        return () if self.trouble is None else self.trouble.outages

    @property
    def has_impact(self) -> bool:
        return self.trouble is not None and self.trouble.has_impact

    @property
    def is_major(self) -> bool:
        """Whether the service was down, or the team had something to say."""
        return self.has_impact or bool(self.notes)

    @property
    def is_ongoing(self) -> bool:
        return self.has_open_alert if self.trouble is None else self.trouble.resolved_at is None

    @property
    def description(self) -> str:
        return NOTE_ONLY if self.trouble is None else self.trouble.description

    @property
    def opened_at(self) -> int:
        if self.trouble is None:
            return min(note.at for note in (*self.notes, *self.retracted_notes))
        return self.trouble.opened_at

    @property
    def updated_at(self) -> int:
        resolved_at = None if self.trouble is None else self.trouble.resolved_at
        note_times = [note.changed_at or note.at for note in (*self.notes, *self.retracted_notes)]
        return max(self.opened_at, resolved_at or 0, *note_times)


async def read_public_incidents(
    dashboard: Dashboard, config: StatusConfig, label_by_cluster: Mapping[str, str], *, since: int, now: int
) -> tuple[PublicIncident, ...]:
    """Return the entries of these clusters: ongoing ones, then the newest. Raises StoreUnavailable."""
    if not label_by_cluster:
        return ()

    records = await read_status_records(dashboard, tuple(label_by_cluster), since, now)
    alerts = list(filter(may_be_on_status_pages, (*records.recent_alerts, *records.further_alerts)))
    notes_by_id = await read_public_notes(dashboard, {alert.id for alert in alerts})
    recent = {(alert.id, alert.cluster) for alert in records.recent_alerts}

    entries = []
    async for group in in_slices(group_by_cause(alerts, ClusterLookup())):
        oldest = min(group.incidents, key=lambda alert: alert.id)
        notes_on_alerts = chain.from_iterable(notes_by_id[alert.id] for alert in group.incidents)
        notes = _choose_notes(notes_on_alerts, config, cluster=oldest.cluster, shown_clusters=label_by_cluster)
        entry = PublicIncident(
            id=_build_public_id(oldest, records.recorded_cluster_by_alert_id[oldest.id]),
            origin=f"alert {oldest.id} {oldest.opened_at}",
            first_event_id=oldest.opened_event_id,
            cluster=oldest.cluster,
            label=label_by_cluster[oldest.cluster],
            trouble=describe_trouble(
                group.incidents, records.records_by_cluster[oldest.cluster], now, hostnames=config.hostnames
            ),
            notes=[note for note in notes if not note.is_retracted],
            retracted_notes=[note for note in notes if note.is_retracted],
            has_open_alert=any(alert.is_open for alert in group.incidents),
        )
        is_recent = any((alert.id, alert.cluster) in recent for alert in group.incidents)
        # Feed readers keep an entry that disappears, but replace one that is updated.
        if entry.is_major or entry.retracted_notes or (is_recent and entry.trouble is not None):
            entries.append(entry)

    listed_by_cluster: dict[str, list[Outage]] = defaultdict(list)
    for entry in entries:
        listed_by_cluster[entry.cluster] += entry.outages
    for outage in records.outages:
        if not any(listed.stands_for(outage) for listed in listed_by_cluster[outage.cluster]):
            entries.append(_build_entry_without_alerts(outage, label_by_cluster[outage.cluster], now))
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


def _build_entry_without_alerts(outage: Outage, label: str, now: int) -> PublicIncident:
    trouble = _describe_outages([outage], now)
    return PublicIncident(
        id=f"outage-{outage.id}",
        origin=f"outage {outage.id} {outage.event_id}",
        first_event_id=outage.event_id,
        cluster=outage.cluster,
        label=label,
        trouble=trouble,
    )


def _has_impact(alert: Incident) -> bool:
    return alert.impact is not Impact.NONE


def _build_public_id(incident: Incident, recorded_cluster: str) -> str:
    """Return the id of an entry. Those of other clusters that share the incident contain their names."""
    if incident.cluster == recorded_cluster:
        return str(incident.id)
    return f"{incident.id}-{incident.cluster}"


def describe_trouble(
    alerts: Sequence[Incident], records: Sequence[Outage], now: int, *, hostnames: bool
) -> Trouble | None:
    """Describe alerts with one cause, given the records of their cluster. Returns None if it was zkdash's own fault."""
    since = min(alert.began_at for alert in alerts)
    until = max(alert.resolved_at or now for alert in alerts)
    records = [record for record in records if record.started_at <= until and record.end_as_of(since) >= since]

    alerts_with_impact = list(filter(_has_impact, alerts))
    downtimes = [record for record in records if record.is_outage]
    outages = [outage for outage in downtimes if any(map(outage.includes_alert, alerts_with_impact))]
    if outages:
        return _describe_outages(outages, now)

    own_faults = [record for record in records if record.is_own_fault]
    real_alerts = [alert for alert in alerts if is_public_alert(alert) and not _is_due_to_any(alert, own_faults, now)]
    return _describe_alerts(real_alerts, hostnames=hostnames) if real_alerts else None


def _is_due_to_any(alert: Incident, own_faults: Iterable[Outage], now: int) -> bool:
    """Return whether zkdash's own fault explains an alert. It doesn't if a server was down before or afterwards."""
    for record in own_faults:
        if not record.includes_alert(alert):
            continue
        began_with_it = alert.began_at >= record.started_at - JOIN_WINDOW_MS
        ended_with_it = (alert.resolved_at or now) <= record.end_as_of(now) + JOIN_WINDOW_MS
        if not alert.is_from_rule or _has_impact(alert) or (began_with_it and ended_with_it):
            return True
    return False


def _describe_outages(outages: Sequence[Outage], now: int) -> Trouble:
    worst = min(outages, key=lambda outage: (not outage.is_ongoing, outage.impact.rank, outage.id))
    described = [worst] if worst.is_ongoing else outages
    is_proven = not any(outage.is_only_unreachable for outage in described)
    rule = _PROVEN_OUTAGE_RULE if is_proven and worst.rule in CLUSTER_IS_GONE else worst.rule
    return Trouble(
        description=_get_public_text(rule, Severity.CRITICAL, is_open=worst.is_ongoing),
        condition=DOWN if is_proven else UNREACHABLE,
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
        has_impact=_has_impact(worst),
        condition=UNREACHABLE if worst.rule in CLUSTER_IS_GONE else DOWN,
        server=_find_host(worst) if hostnames else "",
    )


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
