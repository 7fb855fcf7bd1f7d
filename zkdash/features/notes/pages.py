"""The list of published notes, GET /notes, and the page on which a note is edited or retracted."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.features.notes import queries
from zkdash.features.notes.audiences import (
    DestinationChoice,
    ScopedNote,
    fingerprint_access,
    list_choices,
    scope_internal_note,
    scope_public_note,
)
from zkdash.features.notes.model import NOTES_CHANGED, Destination, Note
from zkdash.features.notes.writing import NoteForm, read_note_form
from zkdash.store.rows import Row
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.permissions import get_route, require_operator, require_person
from zkdash.web.core.query import Query, check_for_unknown_parameters, find_by_id
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for, url_for_outage, with_query
from zkdash.web.core.visibility import visible_to

PUBLIC_ROUTE = "/notes/public/{id}"
INTERNAL_ROUTE = "/notes/internal/{id}"
PAGE_SIZE = 100
NOT_FOUND = "Note not found. It may have been retracted."


async def list_notes(request: web.Request) -> web.Response:
    """GET /notes?before="""
    before = Query(request, ("before",)).integer("before")
    dashboard = request.app[ZKDASH]
    visible = visible_to(request)

    clusters: set[str] | None = None
    if not visible.permissions.sees_every_cluster:  # a shared alert is stored for any one cluster on the servers
        names = visible.clusters.names()
        clusters = {*names, *dashboard.events.cluster_log.list_all_neighbours(names)}
    found = await dashboard.store.read(
        queries.find_latest_public, clusters, before, PAGE_SIZE + 1, visible.clusters.teams
    )
    notes = [_claim_if_own(request, scope_public_note(dashboard, note, alert)) for note, alert in found[:PAGE_SIZE]]

    url = url_for("/notes")
    return render(
        request,
        "notes/list.html",
        notes=[(note, note.text_for(visible)) for note in notes if note.is_listed_for(visible)],
        newest_url="" if before is None else url,
        older_url=with_query(url, {"before": notes[-1].note.id}) if len(found) > PAGE_SIZE else "",
    )


def _claim_if_own(request: web.Request, scoped: ScopedNote) -> ScopedNote:
    """Let an author review their own legacy note, even if only their session tells which clusters they operate."""
    person = require_person(request)
    operated = list(filter(person.permissions.can_operate, scoped.clusters))
    return replace(scoped, clusters=operated) if operated and person.name == scoped.note.by else scoped


@dataclass(frozen=True, slots=True)
class EditableNote:
    scoped: ScopedNote
    return_url: str
    choices: Sequence[DestinationChoice] = ()


async def show_note(request: web.Request) -> web.Response:
    """GET /notes/public/{id} and /notes/internal/{id}"""
    check_for_unknown_parameters(request)
    return _render_note(request, await _require_note(request))


def _render_note(request: web.Request, editable: EditableNote, rejected: NoteForm | None = None) -> web.Response:
    scoped = editable.scoped
    is_readable = scoped.is_readable_by(visible_to(request))
    return render(
        request,
        "notes/edit.html",
        status=400 if rejected else 200,
        scoped=scoped,
        is_readable=is_readable,
        text=rejected.text if rejected else scoped.note.text,
        problems=rejected.errors if rejected else {},
        choices=editable.choices,
        return_url=editable.return_url,
        name=forms.read_remembered_name(request),
    )


async def edit_note(request: web.Request) -> web.Response:
    """POST /notes/public/{id} and /notes/internal/{id} (by, text, destination): without a destination, it stays"""
    editable = await _require_note(request)
    note = editable.scoped.note
    if not editable.scoped.is_readable_by(visible_to(request)):
        raise web.HTTPForbidden(text="You don't have permission to read this note, so you can only retract it.")

    form = await read_note_form(request, "destination")
    form.check_destination(editable.choices)
    if form.errors:
        return _render_note(request, editable, form)

    values: dict[str, object] = {"text": form.text}
    if form.text != note.text:
        values |= {"changed_at": now_ms(), "changed_by": form.by}
    if form.text != note.text or not note.author_access:
        values["author_access"] = fingerprint_access(require_person(request).permissions)

    cluster = editable.scoped.clusters[0]
    details = {}
    if form.destination:
        destination = Destination.parse(form.destination)
        values["destination"] = form.destination
        cluster = destination.cluster
        details["pages"] = ", ".join(destination.pages)

    await _change(request, note, values)
    await write_audit_entry(request, "note-edit", _name_for_audit(note), cluster=cluster, by=form.by, **details)
    return forms.remember_name(forms.redirect(editable.return_url, "note-saved"), form.by)


async def retract_note(request: web.Request) -> web.Response:
    """POST /notes/public/{id}/retract and /notes/internal/{id}/retract (by)"""
    editable = await _require_note(request)
    note = editable.scoped.note

    async def retract(by: str) -> str:
        await _change(request, note, {"text": "", "changed_at": now_ms(), "changed_by": by})
        cluster = editable.scoped.clusters[0]
        await write_audit_entry(request, "note-retract", _name_for_audit(note), cluster=cluster, by=by)
        return editable.return_url

    return await forms.submit_action(request, retract, "note-retracted")


async def _change(request: web.Request, note: Note, values: Row) -> None:
    dashboard = request.app[ZKDASH]
    if not await dashboard.store.write(queries.change, note, values):
        raise web.HTTPNotFound(text=NOT_FOUND)
    dashboard.bus.publish(NOTES_CHANGED)


def _name_for_audit(note: Note) -> str:
    """Leave out the text: it may have been changed because it contains a secret."""
    return f"{note.kind} note {note.id} by {note.by}"


async def _require_note(request: web.Request) -> EditableNote:
    """Return the note in the URL. Raises 404, and 403 unless the user is an operator of its cluster."""
    find = _find_public_note if get_route(request).startswith(PUBLIC_ROUTE) else _find_internal_note
    editable = await find_by_id(request, partial(find, request), NOT_FOUND)
    if editable.scoped.note.is_retracted or not editable.scoped.is_listed_for(visible_to(request)):
        raise web.HTTPNotFound(text=NOT_FOUND)
    for cluster in editable.scoped.clusters:
        require_operator(require_person(request), cluster)
    return editable


async def _find_public_note(request: web.Request, note_id: int) -> EditableNote | None:
    dashboard = request.app[ZKDASH]
    found = await dashboard.store.read(queries.find_public_by_id, note_id)
    if found is None:
        return None
    note, alert = found
    scoped = _claim_if_own(request, scope_public_note(dashboard, note, alert))
    return EditableNote(scoped, url_for("/notes"), list_choices(dashboard, alert, scoped.clusters))


async def _find_internal_note(request: web.Request, note_id: int) -> EditableNote | None:
    dashboard = request.app[ZKDASH]
    outages = visible_to(request).outages
    note = await dashboard.store.read(queries.find_internal_by_id, note_id)
    outage = None if note is None else await outages.get(note.outage_id)
    if note is None or outage is None:
        return None
    scoped = scope_internal_note(dashboard, note, outage, await outages.find_alerts(outage))
    return EditableNote(scoped, url_for_outage(outage.id))
