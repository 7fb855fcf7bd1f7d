"""The page of an incident or of its outage, and its actions: GET /alerts/incidents/{id}."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from aiohttp import web

from zkdash.access.permissions import Person
from zkdash.alerts.causes import JOIN_WINDOW_MS, IncidentGroup, group_by_cause
from zkdash.alerts.incidents import Incident
from zkdash.alerts.wording import build_wording_from_rule, find_advice
from zkdash.common.spans import HOUR_MS
from zkdash.features.alerts.incident_lists import MAX_LISTED
from zkdash.features.notes.audiences import ScopedNote, find_status_pages, list_choices, read_public_notes
from zkdash.features.notes.model import Destination
from zkdash.features.notes.writing import add_public_note, read_note_form
from zkdash.features.timeline.outage_page.pages import render_outage_page
from zkdash.features.timeline.outage_page.related import vouch_for_time
from zkdash.rules.catalog import is_about_data
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.store.incidents import IncidentFilter
from zkdash.store.outages import OutageFilter
from zkdash.web.components.alert_history import Entry, list_acknowledgements, read_notification_history, sort_by_time
from zkdash.web.components.applications import build_application_url, find_application, summarize_problems
from zkdash.web.components.chronology import list_alert_entries
from zkdash.web.components.open_alerts import build_acknowledgement_filter, is_wholly_silenced
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.failures import read_or_none
from zkdash.web.core.forms import MAX_NOTE_LENGTH, find_form_page_url, read_form, read_text_field, submit_action
from zkdash.web.core.permissions import (
    get_permissions,
    get_policy,
    is_for_share_link,
    require_operator,
    require_person,
    safe_return_url,
)
from zkdash.web.core.query import find_by_id
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import (
    url_for_incident,
)
from zkdash.web.core.visibility import Visible, VisibleAlerts, visible_to
from zkdash.web.core.words import explain_incident, name_incident

_EARLIER_INCIDENTS_WITHIN_MS = 30 * 86_400_000
"""How long before an incident its page looks for the same one."""
_SHORTLY_BEFORE_MS = HOUR_MS


async def show_incident(request: web.Request) -> web.Response:
    """GET /alerts/incidents/{id}"""
    return await _render_page(request, await find_incident(request))


async def _render_page(
    request: web.Request,
    incident: Incident,
    *,
    errors: Mapping[str, str] | None = None,
    public_draft: str = "",
    status: int = 200,
) -> web.Response:
    """Return the page of the incident's outage, or else its own, with the `errors` of a form if it was rejected.

    A share link of the first edition shows only the incident. So does the page while events can't be saved: outages
    are out of date then.
    """
    visible = visible_to(request)
    if get_policy(request).details and not visible.events.lacks_recent:
        outage = await read_or_none(request.app[ZKDASH], visible.outages.find_of_incident(incident))
        if outage is not None and is_for_share_link(request):  # the incident may be about other clusters, too
            return await render_outage_page(request, outage, event_id=incident.opened_event_id)
        if outage is not None:
            return await render_outage_page(
                request, outage, alert=incident, errors=errors, public_draft=public_draft, status=status
            )
    return await _render_own_page(request, incident, errors=errors or {}, public_draft=public_draft, status=status)


async def _render_own_page(
    request: web.Request, incident: Incident, *, errors: Mapping[str, str], public_draft: str, status: int
) -> web.Response:
    dashboard = request.app[ZKDASH]
    visible = visible_to(request)
    alerts = visible.alerts
    cluster = visible.clusters.get(incident.cluster)

    application = None
    if cluster and is_about_data(incident.rule):
        application = find_application(dashboard.apps.latest(cluster.name), cluster, incident.subject)

    operated = filter(get_permissions(request).can_operate, alerts.list_affected_clusters(incident))
    group = await _find_group(alerts, incident)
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
        cluster_reader=cluster,
        clusters=alerts.list_affected_clusters(incident),
        known_at=alerts.find_time_of_last_data(incident),
        incident_name=name_incident(incident, alerts.names_of_clusters),
        explanation=explain_incident(incident),
        impact=build_wording_from_rule(incident).affected,
        advice=find_advice(incident, alerts.names_of_clusters) if visible.policy.advice else "",
        application=application,
        application_url=build_application_url,
        trouble_of=summarize_problems,
        earlier_outage=await read_or_none(dashboard, _find_outage_shortly_before(visible, incident)),
        recurrence=await _find_recurrence(alerts, incident),
        others=[other for other in group.incidents if other.id != incident.id],
        is_silenced=is_wholly_silenced(incident, group.incidents, dashboard),
        earlier_incidents=await _find_earlier_occurrences(alerts, incident),
        no_earlier_words=no_earlier_words,
        note_choices=list_choices(dashboard, incident, operated),
        public_draft=public_draft,
        notes=await read_or_none(dashboard, _read_notes(visible, incident)),
        history_entries=await read_or_none(dashboard, _read_history(visible, incident, group)),
    )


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


async def _find_group(alerts: VisibleAlerts, incident: Incident) -> IncidentGroup:
    """Return this incident and those with the same cause that were open on its clusters at about the same time."""
    filters = IncidentFilter(
        clusters=tuple(dict.fromkeys((incident.cluster, *alerts.list_affected_clusters(incident)))),
        since=incident.opened_at - JOIN_WINDOW_MS,
        until=None if incident.resolved_at is None else incident.resolved_at + JOIN_WINDOW_MS,
    )
    others = [other for other in await alerts.find_incidents(filters, MAX_LISTED) if other.id != incident.id]

    groups = group_by_cause([incident, *others], alerts.names_of_clusters)
    return next(group for group in groups if incident in group.incidents)


async def _read_history(visible: Visible, incident: Incident, group: IncidentGroup) -> list[Entry]:
    """Return the history of an incident, which `group` contains. Raises StoreUnavailable."""
    notifications = await read_notification_history(visible.alerts, [incident], group)
    events = await visible.events.find(ids=[incident.opened_event_id])
    entries = list_alert_entries(incident, events) + list_acknowledgements([incident])
    return sort_by_time([*entries, *notifications.entries])


# Actions


async def acknowledge(request: web.Request) -> web.Response:
    """POST /alerts/incidents/{id}/acknowledge (by, note, shown, back): `back` is the page to return to"""
    person, incident = await find_incident_as_operator(request)
    form = await read_form(request, ("by", "note", "shown", "back"))
    errors: dict[str, str] = {}
    by = forms.determine_actor(request, person, form, errors)
    note = read_text_field(form, "note", MAX_NOTE_LENGTH, errors)
    if errors:
        return await _render_page(request, incident, errors=errors, status=400)

    includes = build_acknowledgement_filter(incident, set(form["shown"].split()), request.app[ZKDASH])
    try:
        await request.app[ZKDASH].alerts.actions.acknowledge(
            incident.id, by, note, can_operate=person.permissions.can_operate, includes=includes
        )
    except ValueError as error:
        return await _render_page(request, incident, errors={"note": str(error)}, status=400)
    except LookupError:
        incident = await find_incident(request)
        if incident.is_open:
            raise
        errors = {"note": "This alert has already resolved."}
        return await _render_page(request, incident, errors=errors, status=409)
    await audit_incident(request, "incident-acknowledge", incident, by)

    return_url = find_form_page_url(request, form, url_for_incident(incident.id))
    clusters = visible_to(request).alerts.list_affected_clusters(incident)
    response = forms.redirect(return_url, forms.to_acknowledged_flash(clusters))
    return forms.remember_name(response, by)


async def unacknowledge(request: web.Request) -> web.Response:
    """POST /alerts/incidents/{id}/unacknowledge (by)"""
    person, incident = await find_incident_as_operator(request)

    async def remove_acknowledgement(by: str) -> str:
        await request.app[ZKDASH].alerts.actions.unacknowledge(
            incident.id, by, can_operate=person.permissions.can_operate
        )
        await audit_incident(request, "incident-unacknowledge", incident, by)
        return url_for_incident(incident.id)

    return await submit_action(request, remove_acknowledgement, "unacknowledged")


async def publish_note(request: web.Request) -> web.Response:
    """POST /alerts/incidents/{id}/note (by, text, destination, back): a note for people outside the team

    Without a destination, it's for the status pages of the cluster under whose name the user sees the alert.
    """
    dashboard = request.app[ZKDASH]
    incident = await find_incident(request)
    form = await read_note_form(request, "destination", "back")
    named_cluster = Destination.parse(form.destination).cluster
    if named_cluster in visible_to(request).alerts.list_affected_clusters(incident):
        incident = replace(incident, cluster=named_cluster)
    require_operator(require_person(request), incident.cluster)

    form.check_destination(list_choices(dashboard, incident, [incident.cluster]))
    if form.errors:
        return await _render_page(request, incident, errors=form.errors, public_draft=form.text, status=400)

    destination = Destination.of(incident.cluster, find_status_pages(dashboard, incident.cluster))
    await add_public_note(request, form, incident, destination)
    return_url = safe_return_url(form.back) if form.back else url_for_incident(incident.id)
    return forms.remember_name(forms.redirect(return_url, "published"), form.by)


async def audit_incident(request: web.Request, action: str, incident: Incident, by: str) -> None:
    """Record an action on an incident in the audit log."""
    target = f"incident {incident.id}: {incident.rule}"
    await write_audit_entry(request, action, target, cluster=incident.cluster, by=by)


async def find_incident(request: web.Request) -> Incident:
    """Return the incident in the URL. Raises 404."""
    not_found_text = visible_to(request).events.describe_missing("Alert")
    return await find_by_id(request, visible_to(request).alerts.incident, not_found_text)


async def find_incident_as_operator(request: web.Request) -> tuple[Person, Incident]:
    """Return the user, and the incident in the URL. Raises 404, and 403 unless they are an operator of its cluster."""
    person = require_person(request)
    incident = await find_incident(request)
    require_operator(person, incident.cluster)
    return person, incident
