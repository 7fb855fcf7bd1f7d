"""The page of an outage, its postmortem and the team's notes: GET /timeline/outages/{id}."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from aiohttp import web

from zkdash.access.permissions import Scope, restrict_to_scope
from zkdash.alerts.causes import group_by_cause
from zkdash.alerts.incidents import Incident
from zkdash.alerts.topics import ALERTS_CHANGED, DELIVERY_CHANGED, INCIDENT_CHANGED, SILENCE_CHANGED
from zkdash.alerts.wording import format_advice_as_instruction
from zkdash.common.clock import now_ms
from zkdash.ensemble.topics import VERDICT_CHANGED
from zkdash.features.notes.audiences import list_choices
from zkdash.features.notes.model import NOTES_CHANGED
from zkdash.features.notes.queries import MAX_INTERNAL_NOTES, find_internal
from zkdash.features.notes.writing import add_internal_note, read_note_form
from zkdash.features.sessions.views import advise_on_loss
from zkdash.features.timeline.address import TimelineAddress, View
from zkdash.features.timeline.outage_page import chronology, wording
from zkdash.features.timeline.outage_page.lookup import OUTAGE_ROUTE, require_outage
from zkdash.features.timeline.outage_page.report import Audience, OutageReport, read_outage_report
from zkdash.status.outages import Outage
from zkdash.status.topics import OUTAGES_CHANGED, STATUS_CHANGED
from zkdash.status.wording import describe_condition
from zkdash.store.topics import HISTORY_TROUBLE
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.timeline.wording import is_momentary
from zkdash.web.components.alert_history import EntryKind
from zkdash.web.components.applications import find_application, summarize_problems
from zkdash.web.core import ZKDASH, Live, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.editions import is_for_first_edition_link
from zkdash.web.core.permissions import get_route, is_for_share_link, require_operator, require_person
from zkdash.web.core.query import check_for_unknown_parameters
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.time_range import TimelineQuery
from zkdash.web.core.urls import absolute_url, url_for_outage
from zkdash.web.core.visibility import Visible, visible_to

MAX_ALERTS_SHOWN = 12
INTERNAL_KINDS = (EntryKind.NOTIFICATIONS, EntryKind.NOTES)
"""Team views have no filters for these, because they show no notifications, and acknowledgements without notes."""
_ALERT_TOPICS = (INCIDENT_CHANGED, DELIVERY_CHANGED, SILENCE_CHANGED, ALERTS_CHANGED)
OUTAGE_UPDATES = Live(
    (*_ALERT_TOPICS, OUTAGES_CHANGED, STATUS_CHANGED, VERDICT_CHANGED, EVENT_RECORDED, HISTORY_TROUBLE, NOTES_CHANGED)
)
"""For every route that may show an outage."""


async def show_outage(request: web.Request) -> web.Response:
    """GET /timeline/outages/{id}?show="""
    return await render_outage_page(request, await require_outage(request))


async def render_outage_page(
    request: web.Request,
    outage: Outage,
    *,
    event_id: int | None = None,
    alert: Incident | None = None,
    errors: Mapping[str, str] | None = None,
    internal_draft: str = "",
    public_draft: str = "",
    status: int = 200,
) -> web.Response:
    """Return the page, which points out the event or the alert in its URL.

    `errors` and the drafts of notes are those of a rejected form.
    """
    audience = _determine_audience(request)
    visible = visible_to(request)
    if audience is not Audience.TEAM:
        visible = Visible(visible.unfiltered, restrict_to_scope(visible.permissions, Scope((outage.cluster,))))

    now = now_ms()
    report = await read_outage_report(request, visible, outage, audience=audience, now=now)
    shown_kind = next((kind for kind in EntryKind if kind == request.query.get("show")), None)
    matching_entries = [entry for entry in report.entries if shown_kind in (None, entry.kind)]
    entries = chronology.drop_middle(matching_entries)

    open_alert = _choose_alert_to_act_on(visible, report.alerts, alert)
    can_be_published = audience is Audience.TEAM and outage.is_outage and bool(report.alerts)
    timeline = TimelineAddress(TimelineQuery(clusters=(outage.cluster,)), View.EVENTS)
    return render(
        request,
        "timeline/outage/page.html",
        status=status,
        **_build_common_context(visible, report, audience),
        here=OUTAGE_ROUTE.format(id=outage.id),  # what Share shares
        problems=errors or {},
        name=forms.read_remembered_name(request),
        kinds=[kind for kind in EntryKind if kind not in INTERNAL_KINDS or not visible.reader.is_outsider],
        shown_kind=shown_kind,
        entries=entries,
        is_shortened=report.has_gap or len(entries) < len(matching_entries),
        selected_event_id=alert.opened_event_id if alert else event_id,
        max_alerts=MAX_ALERTS_SHOWN,
        incident=open_alert,
        clusters=visible.alerts.list_affected_clusters(open_alert) if open_alert else (),
        next_step=format_advice_as_instruction(open_alert, visible.alerts.names_of_clusters) if open_alert else "",
        application_problems=_describe_application(visible, open_alert) if open_alert else "",
        note_choices=list_choices(visible.unfiltered, report.alerts[0], [outage.cluster]) if can_be_published else (),
        internal_draft=internal_draft,
        public_draft=public_draft,
        timeline_url=timeline.url_around(outage.started_at, outage.end_as_of(now), now, outage),
        what_to_check=advise_on_loss,
    )


def _determine_audience(request: web.Request) -> Audience:
    if not is_for_share_link(request):
        return Audience.TEAM
    if is_for_first_edition_link(request) and get_route(request) != OUTAGE_ROUTE:
        return Audience.STORY_LINK
    return Audience.LINK


def _choose_alert_to_act_on(visible: Visible, alerts: Sequence[Incident], selected: Incident | None) -> Incident | None:
    """Return the open alert whose acknowledgement covers the most, including the `selected` one if that's open."""
    open_by_id = {alert.id: alert for alert in alerts if alert.is_open and not is_momentary(alert.rule)}
    if selected is not None and selected.is_open:
        open_by_id = {selected.id: selected} | open_by_id  # its group comes first
    groups = group_by_cause(open_by_id.values(), visible.alerts.names_of_clusters)
    if not groups:
        return None
    return groups[0].unacknowledged or groups[0].first


def _describe_application(visible: Visible, alert: Incident) -> str:
    """Return what doesn't work now in the application that an alert is about; "" if it's about none."""
    cluster = visible.clusters.get(alert.cluster)
    if cluster is None:
        return ""
    application = find_application(visible.unfiltered.apps.latest(cluster.name), cluster, alert.subject)
    return summarize_problems(application) if application and application.problems else ""


def _build_common_context(visible: Visible, report: OutageReport, audience: Audience) -> dict[str, Any]:
    """Return the variables of both the page and the postmortem."""
    outage = report.outage
    cluster = visible.clusters.get(outage.cluster)
    condition = visible.unfiltered.status.get(outage.cluster)
    is_for_team = audience is Audience.TEAM
    return {
        "report": report,
        "outage": outage,
        "cluster": cluster,
        "label": visible.clusters.label,
        "is_for_team": is_for_team,
        "heading": wording.format_heading(outage),
        "shows_duration": wording.is_named_with_duration(outage),
        "badge": wording.choose_badge(outage),
        "cause": wording.describe_cause(outage, report.alerts),
        "impact": wording.describe_impact(outage),
        "status_now": describe_condition(condition).sentence.rstrip(".") if cluster and is_for_team else "",
        "has_other_clusters": any(name != outage.cluster for name in visible.clusters.names()),
        "sees_every_cluster": visible.permissions.sees_every_cluster,
        "is_incomplete": visible.outages.is_incomplete,
        "name_alert": chronology.name_alert,
        "format_offset": chronology.format_offset,
    }


async def download_postmortem(request: web.Request) -> web.Response:
    """GET /timeline/outages/{id}/story.md and /timeline/events/{id}/story.md"""
    check_for_unknown_parameters(request)
    outage = await require_outage(request)
    visible = visible_to(request)
    now = now_ms()
    report = await read_outage_report(request, visible, outage, audience=Audience.TEAM, now=now)

    has_public_url = bool(request.app[ZKDASH].config.web.public_url)
    document = fragment(
        "timeline/outage/postmortem.md",
        **_build_common_context(visible, report, Audience.TEAM),
        now=now,
        url=absolute_url(url_for_outage(outage.id), request) if has_public_url else "",
        md=escape_markdown,
    )

    noun = "outage" if get_route(request).startswith(OUTAGE_ROUTE) else "event"
    number = int(request.match_info["id"])
    await write_audit_entry(request, "export", f"what happened: {noun} {number}", cluster=outage.cluster)
    headers = {"Content-Disposition": f'attachment; filename="zkdash-{noun}-{number}.md"'}
    return web.Response(text=str(document), content_type="text/markdown", headers=headers)


def escape_markdown(text: str) -> str:
    """Escape text from a server or a person for Markdown."""
    one_line = " ".join(text.split())
    return re.sub(r"([\\`*_{}\[\]<>#|!~])", r"\\\1", one_line)


async def add_note(request: web.Request) -> web.Response:
    """POST /timeline/outages/{id}/notes (by, text): a note that only the team reads"""
    person = require_person(request)
    outage = await require_outage(request)
    require_operator(person, outage.cluster)

    form = await read_note_form(request)
    if len(await request.app[ZKDASH].store.read(find_internal, outage.id)) == MAX_INTERNAL_NOTES:
        form.errors["text"] = f"An outage can have at most {MAX_INTERNAL_NOTES} notes."
    if form.errors:
        return await render_outage_page(request, outage, errors=form.errors, internal_draft=form.text, status=400)

    await add_internal_note(request, form, outage)
    return forms.remember_name(forms.redirect(url_for_outage(outage.id), "noted"), form.by)
