"""The page of an incident or of its outage, and its actions: GET /alerts/incidents/{id}."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from aiohttp import web

from zkdash.access.permissions import Person
from zkdash.alerts.causes import JOIN_WINDOW_MS
from zkdash.alerts.incidents import SERVER_DOWN, Incident
from zkdash.features.alerts.alert_page import render_alert_page
from zkdash.features.notes.audiences import find_status_pages, list_choices
from zkdash.features.notes.model import Destination
from zkdash.features.notes.writing import add_public_note, read_note_form
from zkdash.features.timeline.outage_page.pages import render_outage_page
from zkdash.status.outages import Outage
from zkdash.web.components.open_alerts import build_acknowledgement_filter
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.failures import read_or_none
from zkdash.web.core.forms import MAX_NOTE_LENGTH, find_form_page_url, read_form, read_text_field, submit_action
from zkdash.web.core.permissions import (
    get_policy,
    is_for_share_link,
    require_operator,
    require_person,
    safe_return_url,
)
from zkdash.web.core.query import find_by_id
from zkdash.web.core.urls import (
    url_for_incident,
)
from zkdash.web.core.visibility import visible_to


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
        if outage is not None and _is_own_problem(incident, outage):
            outage = None
        if outage is not None and is_for_share_link(request):  # the incident may be about other clusters, too
            return await render_outage_page(request, outage, event_id=incident.opened_event_id)
        if outage is not None:
            return await render_outage_page(
                request, outage, alert=incident, errors=errors, public_draft=public_draft, status=status
            )
    return await render_alert_page(request, incident, errors=errors or {}, public_draft=public_draft, status=status)


def _is_own_problem(incident: Incident, outage: Outage) -> bool:
    """Return whether a problem such as a dead server began before an outage that is over, or has outlasted it.

    The outage's page would show other times and another acknowledgement.
    """
    if outage.ended_at is None or not incident.is_from_rule or incident.has_impact:
        return False
    if incident.resolved_at is None:
        return True
    has_outlasted = incident.resolved_at > outage.ended_at + JOIN_WINDOW_MS
    return incident.rule == SERVER_DOWN and (has_outlasted or incident.opened_at < outage.started_at)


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

    return_url = find_form_page_url(request, form, url_for_incident(incident.id))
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
        if not note:
            return await _render_page(
                request, incident, errors={"note": "This alert has already resolved."}, status=409
            )
        await request.app[ZKDASH].alerts.actions.add_late_note(incident.id, by, note)
        await audit_incident(request, "note-add", incident, by)
        return forms.remember_name(forms.redirect(return_url, "noted-late"), by)
    await audit_incident(request, "incident-acknowledge", incident, by)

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
        return find_form_page_url(request, {"back": ""}, url_for_incident(incident.id))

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
