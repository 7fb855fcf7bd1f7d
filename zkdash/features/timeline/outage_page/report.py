"""Collect everything about an outage that a reader may see, for its page and its postmortem."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from aiohttp import web

from zkdash.alerts.causes import IncidentGroup, group_by_cause
from zkdash.alerts.incidents import Incident
from zkdash.apps.application import Application, ClusterApplications, application_types
from zkdash.apps.rules import list_running_since, to_incident_subject
from zkdash.common.events import EventKind, State
from zkdash.common.spans import DAY_MS, MINUTE_MS
from zkdash.features.notes.audiences import ScopedNote, read_outage_notes
from zkdash.features.notes.model import PublicNote
from zkdash.features.timeline.outage_page.expired_sessions import (
    ExpiredSessions,
    are_sessions_unchecked,
    read_expired_sessions,
)
from zkdash.features.timeline.outage_page.figure import CHART_TITLES, Chart, Figure, build_charts, build_figure
from zkdash.features.timeline.outage_page.lookup import OUTAGE_ROUTE
from zkdash.features.timeline.outage_page.marking import read_marking
from zkdash.features.timeline.outage_page.recording import Recording, read_narrow_window, read_recordings, read_window
from zkdash.features.timeline.outage_page.related import RelatedOutages, read_related
from zkdash.features.timeline.planned_work import Failure, PlannedWork, read_planned_work
from zkdash.history.measures import Measure
from zkdash.rules.rule import Impact
from zkdash.status.marks import Marking
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.status.uptime import Period
from zkdash.store.outages import MEASURED_KINDS
from zkdash.store.rows import Row
from zkdash.timeline.events import Event
from zkdash.web.components.alert_history import (
    Entry,
    EntryKind,
    NotificationHistory,
    list_acknowledgements,
    read_notification_history,
    sort_by_time,
)
from zkdash.web.components.applications import build_application_url, find_application, visible_applications
from zkdash.web.components.build_up import BuildUp, read_build_up_of_outage
from zkdash.web.components.chronology import list_entries
from zkdash.web.components.outage import AffectedClients, read_impact
from zkdash.web.core.permissions import get_route, is_for_share_link
from zkdash.web.core.visibility import MAX_ALERTS_OF_OUTAGE, Visible

MAX_CHART_SPAN_MS = 90 * DAY_MS
"""Reading metrics takes time for each day, and a wrong clock can date an outage back by decades."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OutageReport:
    """Parts that the reader may not see are empty or None."""

    outage: Outage
    figure: Figure
    entries: Sequence[Entry]
    has_gap: bool
    """Whether too much happened to read all of it."""
    acknowledged: Incident | None
    clients: AffectedClients | None
    expired: ExpiredSessions | None
    are_sessions_unchecked: bool
    followed: Outage | None
    """The outage of ZooKeeper that an application's problem follows."""
    applications: Mapping[str, str]
    """Their URLs by title."""
    alerts: Sequence[Incident] = ()
    """The most significant first."""
    related: RelatedOutages | None = None
    versions: Sequence[str] = ()
    disconnect: Event | None = None
    """The transition in which zkdash's session lost its server."""
    first_notified_at: int | None = None
    marking: Marking | None = None
    planned: Sequence[PlannedWork] = ()
    build_up: BuildUp | None = None

    @property
    def may_have_more_alerts(self) -> bool:
        return len(self.alerts) == MAX_ALERTS_OF_OUTAGE


async def read_outage_report(request: web.Request, visible: Visible, outage: Outage, *, now: int) -> OutageReport:
    """Raises StoreUnavailable."""
    # A first-edition link to `…/story` has no alerts, no charts, and little of the time around the outage.
    is_story = not visible.policy.details and get_route(request) != OUTAGE_ROUTE
    window = await (read_narrow_window if is_story else read_window)(visible, outage, now)
    recordings = await read_recordings(visible, outage.cluster, window)
    alerts = await _read_alerts(visible, outage)

    listed_alerts = [] if is_story else alerts
    entries = _list_recorded_entries(recordings, listed_alerts) + list_acknowledgements(listed_alerts)
    if is_story:
        entries = [entry for entry in entries if entry.at and entry.at > window.start]

    entries += [_build_note_entry(visible, note) for note in await read_outage_notes(visible, outage, alerts)]
    notifications = NotificationHistory()
    if alerts:
        group = IncidentGroup(tuple(alerts))
        notifications = await read_notification_history(visible.alerts, alerts, group, began_at=outage.started_at)

    related = None if is_story else await read_related(visible, outage, now)
    stored_servers = await visible.unfiltered.history.find_servers(outage.cluster)
    charts = [] if is_story else await _read_charts(visible, outage, window, stored_servers)
    cluster = visible.clusters.get(outage.cluster)
    planned = await read_planned_work(visible, {outage.id: [Failure.of_outage(outage, now)]}, now)
    return OutageReport(
        outage=outage,
        figure=build_figure(window, recordings, charts),
        entries=sort_by_time([*entries, *notifications.entries]),
        has_gap=len(recordings) > 1,
        acknowledged=None if is_story else _find_acknowledged(alerts),
        clients=await _read_clients(visible, outage, now, stored_servers),
        expired=await read_expired_sessions(request, cluster, outage, now),
        applications=_list_applications(visible, outage, alerts, related),
        alerts=listed_alerts,
        related=related,
        versions=() if is_story else _list_versions(recordings[0]),
        disconnect=None if is_for_share_link(request) else _find_disconnect(recordings[0], outage),
        first_notified_at=notifications.first_sent_at,
        marking=await read_marking(request, outage),
        build_up=await read_build_up_of_outage(visible, outage),
        planned=planned.get(outage.id, ()),
        followed=None if outage.follows_id is None else await visible.outages.get(outage.follows_id),
        are_sessions_unchecked=cluster is not None and are_sessions_unchecked(request, cluster),
    )


def _list_recorded_entries(recordings: Sequence[Recording], alerts: Sequence[Incident]) -> list[Entry]:
    first, *others = recordings
    changes = list(first.changes)
    for recording in others:
        changes += [change for change in recording.changes if change.at > recording.period.start]
    events = [event for each in recordings for event in each.events if event.kind is not EventKind.APPLICATION]
    return list_entries(events, changes, first.period.start, alerts)


def _find_acknowledged(alerts: Sequence[Incident]) -> Incident | None:
    """Whoever has acknowledged a dead server knows nothing of the outage that followed."""
    about_outage = [alert for alert in alerts if alert.has_impact] or alerts
    return next((alert for alert in about_outage if alert.is_acknowledged), None)


async def _read_alerts(visible: Visible, outage: Outage) -> list[Incident]:
    alerts: list[Incident] = []
    for group in group_by_cause(await visible.outages.find_alerts(outage), visible.alerts.names_of_clusters):
        alerts += group.incidents
    return sorted(alerts, key=lambda alert: (alert.rule != outage.rule, alert.severity.rank))


def _build_note_entry(visible: Visible, scoped: ScopedNote) -> Entry:
    note = scoped.note
    is_public = isinstance(note, PublicNote)
    text = "Public note" if is_public else "Note"
    if note.by:
        text += f" by {note.by}"
    if note.changed_by:
        text += f", {'retracted' if note.is_retracted else 'edited'} by {note.changed_by}"
    if is_public and not scoped.pages and not note.is_retracted:
        text += " (not on any status page)"

    return Entry(
        at=note.at,
        kind=EntryKind.NOTES,
        icon="external-link" if is_public else "file-text",
        text=text,
        detail=scoped.text_for(visible),
        edit_url=scoped.url if visible.policy.controls and not note.is_retracted else "",
        edit_clusters=scoped.clusters,
    )


async def _read_charts(visible: Visible, outage: Outage, window: Period, stored_servers: Sequence[Row]) -> list[Chart]:
    since = max(window.start, window.end - MAX_CHART_SPAN_MS)
    measures = list(map(Measure, CHART_TITLES))
    lines = await visible.unfiltered.history.read_lines(
        [outage.cluster], measures, since=since, until=window.end, stored_servers=stored_servers
    )
    was_down = outage.fault is FaultLocation.ENSEMBLE
    not_serving = [Period(outage.started_at, outage.end_as_of(window.end))] if was_down else []
    return build_charts(lines[outage.cluster], not_serving)


async def _read_clients(
    visible: Visible, outage: Outage, now: int, stored_servers: Sequence[Row]
) -> AffectedClients | None:
    if outage.kind not in MEASURED_KINDS or outage.impact is Impact.APP_UNAVAILABLE or outage.is_continuation:
        return None
    dashboard = visible.unfiltered
    # Later on, the servers' latest responses no longer say what there was before.
    has_just_begun = outage.is_ongoing and outage.duration_ms(now) < MINUTE_MS
    ensemble = dashboard.ensemble.latest(outage.cluster) if has_just_begun else None
    return await read_impact(
        dashboard.history, outage.cluster, outage.started_at, ensemble, stored_servers=stored_servers
    )


def _list_applications(
    visible: Visible, outage: Outage, alerts: Sequence[Incident], related: RelatedOutages | None
) -> dict[str, str]:
    """Return the URLs of the affected applications by title, also those on other paths of the failed ensemble.

    One that is gone has no URL.
    """
    records = [outage] if outage.kind in MEASURED_KINDS else []
    is_about_application = outage.impact is Impact.APP_UNAVAILABLE
    if records and related is not None and not is_about_application:
        paths = visible.outages.list_paths(outage)
        records += [other for other in related.simultaneous if other.cluster in paths]

    failed_subjects = sorted({alert.subject for alert in alerts if alert.rule == outage.rule})
    url_by_title: dict[str, str] = {}
    for record in records:
        present = visible.unfiltered.apps.latest(record.cluster)
        if not visible.permissions.sees_whole(record.cluster):
            own = _list_own_applications(visible, record, present, alerts if is_about_application else None)
            url_by_title |= {each.type.title: build_application_url(record.cluster, each) for each in own}
            continue
        present_by_subject = {to_incident_subject(each.application): each.application for each in present.statuses}
        recorded = (
            list_running_since(present, record.started_at) if record.applications is None else record.applications
        )
        for subject in failed_subjects if is_about_application else recorded.splitlines():
            application = present_by_subject.get(subject)
            if app_type := application_types().get(subject.partition(" ")[0]):
                url_by_title.setdefault(
                    app_type.title, build_application_url(record.cluster, application) if application else ""
                )
    return url_by_title


def _list_own_applications(
    visible: Visible, record: Outage, present: ClusterApplications, alerts: Sequence[Incident] | None
) -> list[Application]:
    """Return what a reader of some paths sees of the applications of these alerts, or else of all that were running."""
    cluster = visible.clusters.get(record.cluster)
    if cluster is None:
        return []
    if alerts is not None:
        return [status.application for alert in alerts if (status := find_application(present, cluster, alert))]
    applications = (status.application for status in visible_applications(present, cluster).statuses)
    return [each for each in applications if to_incident_subject(each) in (record.applications or "").splitlines()]


def _list_versions(recording: Recording) -> list[str]:
    return sorted({change.version for change in recording.changes if change.version})


def _find_disconnect(recording: Recording, outage: Outage) -> Event | None:
    for event in recording.events:
        is_in_outage = outage.started_at <= event.at <= outage.end_as_of(event.at)
        if is_in_outage and event.from_state is State.CONNECTED:
            return event
    return None
