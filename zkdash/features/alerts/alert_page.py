"""The page of an alert that belongs to no outage: its card, and what happened about its whole problem."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from aiohttp import web

from zkdash.alerts.causes import JOIN_WINDOW_MS, IncidentGroup, get_cause_name, group_by_cause
from zkdash.alerts.incidents import SERVER_DOWN, Incident
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.features.alerts.alert_card import build_alert_card, describe_what_was_seen
from zkdash.features.alerts.delivery_rows import DeliveryList, read_delivery_list
from zkdash.features.alerts.incident_lists import MAX_LISTED
from zkdash.features.notes.audiences import ScopedNote, list_choices, read_public_notes
from zkdash.features.timeline.outage_page.related import vouch_for_time
from zkdash.rules.catalog import is_about_data
from zkdash.rules.rule import CauseGroup, Impact
from zkdash.status.outages import Outage
from zkdash.store.incidents import IncidentFilter
from zkdash.store.outages import OutageFilter
from zkdash.timeline.wording import is_momentary
from zkdash.web.components.alert_history import (
    Entry,
    NotificationHistory,
    list_acknowledgements,
    read_notification_history,
    sort_by_time,
)
from zkdash.web.components.applications import build_application_url
from zkdash.web.components.build_up import BuildUp, read_build_up
from zkdash.web.components.chronology import SAME_FACT_MS, list_alert_entries, list_entries
from zkdash.web.components.open_alerts import name_servers_of_alerts
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.failures import read_or_none
from zkdash.web.core.permissions import get_permissions
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for_incident
from zkdash.web.core.visibility import Visible, VisibleAlerts, visible_to
from zkdash.web.core.words import name_incident

_EARLIER_INCIDENTS_WITHIN_MS = 30 * DAY_MS
"""How long before an incident its page looks for the same one."""
_SHORTLY_BEFORE_MS = HOUR_MS


async def render_alert_page(
    request: web.Request, incident: Incident, *, errors: Mapping[str, str], public_draft: str, status: int
) -> web.Response:
    dashboard = request.app[ZKDASH]
    visible = visible_to(request)
    alerts = visible.alerts
    clusters = alerts.list_affected_clusters(incident)

    group = await _find_group(alerts, incident)
    problem = keep_simultaneous(group, incident)
    name_by_address = name_servers_of_alerts(dashboard, [incident])
    notifications = await read_or_none(
        dashboard, read_notification_history(alerts, problem.incidents, problem, about=incident)
    )
    since = incident.opened_at - _EARLIER_INCIDENTS_WITHIN_MS
    no_earlier_words = await read_or_none(
        dashboard, vouch_for_time(visible, incident.cluster, since, incident.began_at)
    )
    return render(
        request,
        "alerts/incident.html",
        status=status,
        problems=errors,
        name=forms.read_remembered_name(request),
        incident=incident,
        incident_name=name_incident(incident, alerts.names_of_clusters),
        cluster_reader=visible.clusters.get(incident.cluster),
        clusters=clusters,
        name_by_address=name_by_address,
        # The card
        card=build_alert_card(visible, incident, problem, name_by_address) if incident.is_open else None,
        observation=describe_what_was_seen(incident, name_by_address),
        is_momentary=is_momentary(incident.rule),
        others=[other for other in problem.incidents if other.id != incident.id],
        known_at=alerts.find_time_of_last_data(incident),
        application_url=build_application_url,
        earlier_outage=await read_or_none(dashboard, _find_outage_shortly_before(visible, incident)),
        recurrence=await _find_recurrence(alerts, incident),
        still_firing=next((each for each in group.incidents if each.is_open and not is_momentary(each.rule)), None),
        # Below it
        build_up=await read_or_none(dashboard, _read_build_up(visible, incident)),
        notifications=notifications,
        deliveries=await read_or_none(dashboard, _read_deliveries(request, incident, notifications)),
        activity=await read_or_none(dashboard, _read_activity(visible, incident, problem)),
        earlier_incidents=await _find_earlier_occurrences(alerts, incident),
        no_earlier_words=no_earlier_words,
        note_choices=list_choices(dashboard, incident, filter(get_permissions(request).can_operate, clusters)),
        public_draft=public_draft,
        notes=await read_or_none(dashboard, _read_notes(visible, incident)),
    )


async def _find_group(alerts: VisibleAlerts, incident: Incident) -> IncidentGroup:
    """Return this incident and those with the same cause that were open on its clusters at about the same time."""
    filters = IncidentFilter(
        clusters=tuple(dict.fromkeys((incident.cluster, *alerts.list_affected_clusters(incident)))),
        since=min(incident.began_at, incident.opened_at - JOIN_WINDOW_MS),
        until=None if incident.resolved_at is None else incident.resolved_at + JOIN_WINDOW_MS,
    )
    others = [other for other in await alerts.find_incidents(filters, MAX_LISTED) if other.id != incident.id]

    groups = group_by_cause([incident, *others], alerts.names_of_clusters)
    return next(group for group in groups if incident in group.incidents)


def keep_simultaneous(group: IncidentGroup, alert: Incident) -> IncidentGroup:
    """Return an alert with those of its problem, but neither an earlier failure nor, once it's resolved, the present.

    Restarts and elections stay open for a while after they have happened, so they count only on their own pages.
    """

    def belongs(other: Incident) -> bool:
        if is_momentary(other.rule) or is_momentary(alert.rule):
            return other.id == alert.id
        if other.resolved_at is None:
            return alert.is_open
        began_in_time = alert.resolved_at is None or other.began_at < alert.resolved_at
        return other.id == alert.id or (began_in_time and other.resolved_at > alert.began_at)

    return IncidentGroup(tuple(filter(belongs, group.incidents)))


async def _read_build_up(visible: Visible, incident: Incident) -> BuildUp | None:
    if incident.rule != SERVER_DOWN or incident.is_unproven:
        return None
    return await read_build_up(visible, incident.cluster, incident.began_at)


async def _read_deliveries(
    request: web.Request, incident: Incident, history: NotificationHistory | None
) -> DeliveryList:
    """Return the rows that unfold. Old links, which name receivers, have never shown messages, so they get none."""
    visible = visible_to(request)
    deliveries = history.deliveries if history and visible.policy.controls else ()
    open_id = next((each.id for each in deliveries if each.id == request.query.get("open")), "")
    return await read_delivery_list(
        visible.alerts, deliveries, open_id, path=url_for_incident(incident.id), parameters={}
    )


async def _read_activity(visible: Visible, incident: Incident, problem: IncidentGroup) -> list[Entry]:
    """Return what the servers, the problem's alerts and people did, newest first. Raises StoreUnavailable."""
    events = await visible.events.find(ids=[alert.opened_event_id for alert in problem.incidents])
    entries = await _read_server_entries(visible, incident, problem)
    for alert in problem.incidents:
        fired, *later = list_alert_entries(alert, events)
        first_severity = next((event.severity for event in events if event.id == alert.opened_event_id), None)
        fired = replace(fired, detail=(first_severity or alert.severity).capitalize())

        href = "" if alert.id == incident.id else url_for_incident(alert.id)
        is_of_other_path = alert.cluster != incident.cluster and not alert.is_shared
        prefix = f"{visible.clusters.label(alert.cluster)}: " if is_of_other_path else ""
        entries += [replace(each, text=prefix + each.text, href=href) for each in (fired, *later)]
    return sort_by_time([*entries, *list_acknowledgements(problem.incidents)])[::-1]


async def _read_server_entries(visible: Visible, incident: Incident, problem: IncidentGroup) -> list[Entry]:
    if get_cause_name(incident.rule) != CauseGroup.OUTAGE or not visible.policy.server_context:
        return []

    since = min(alert.began_at for alert in problem.incidents) - SAME_FACT_MS
    until = incident.began_at + SAME_FACT_MS if is_momentary(incident.rule) else incident.resolved_at or now_ms()
    newest = await visible.unfiltered.server_states.newest_between(incident.cluster, since, until)
    return list_entries((), newest.changes, since)


async def _read_notes(visible: Visible, incident: Incident) -> list[tuple[ScopedNote, str]]:
    """Return the public notes, each with the text that the user may read."""
    notes = (await read_public_notes(visible.unfiltered, [incident.id]))[incident.id]
    listed = [scoped for scoped in notes if scoped.is_listed_for(visible) and not scoped.note.is_retracted]
    return [(scoped.redact_for(visible), scoped.text_for(visible)) for scoped in listed]


async def _find_recurrence(alerts: VisibleAlerts, incident: Incident) -> Incident | None:
    """Return the open incident about the same problem as a resolved one."""
    if incident.is_open:
        return None

    filters = IncidentFilter(clusters=(incident.cluster,), rules=(incident.rule,), is_open=True)
    for other in await alerts.find_incidents(filters, MAX_LISTED):
        if other.subject == incident.subject:
            return other
    return None


async def _find_earlier_occurrences(alerts: VisibleAlerts, incident: Incident) -> list[Incident]:
    filters = IncidentFilter(
        clusters=(incident.cluster,),
        rules=(incident.rule,),
        since=incident.opened_at - _EARLIER_INCIDENTS_WITHIN_MS,
        before=incident.id,
    )
    return [other for other in await alerts.find_incidents(filters, MAX_LISTED) if other.subject == incident.subject]


async def _find_outage_shortly_before(visible: Visible, incident: Incident) -> Outage | None:
    """Return an outage of ZooKeeper that began before an application's problem, and may have caused it."""
    if not is_about_data(incident.rule):
        return None
    filters = OutageFilter((incident.cluster,), since=incident.began_at - _SHORTLY_BEFORE_MS, until=incident.began_at)
    outages = await visible.outages.find(filters, MAX_LISTED)
    return next((outage for outage in outages if outage.impact is Impact.UNAVAILABLE), None)
