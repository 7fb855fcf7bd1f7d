"""Read the form of a note, and store a new note."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from aiohttp import web

from zkdash.alerts.incidents import Incident
from zkdash.common.clock import now_ms
from zkdash.features.notes import queries
from zkdash.features.notes.audiences import DestinationChoice, fingerprint_access
from zkdash.features.notes.model import NOTES_CHANGED, Destination
from zkdash.status.outages import Outage
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.permissions import require_person


@dataclass(frozen=True, slots=True, kw_only=True)
class NoteForm:
    by: str
    text: str
    """As it was typed if it's invalid, so that it can be corrected."""
    destination: str
    back: str
    errors: dict[str, str]

    def check_destination(self, choices: Sequence[DestinationChoice]) -> None:
        """Add an error unless what the form said is still true."""
        if self.destination and self.destination not in [choice.value for choice in choices]:
            self.errors["destination"] = "The status pages have changed. Check who will read the note, and try again."


async def read_note_form(request: web.Request, *further_fields: str) -> NoteForm:
    fields = await forms.read_form(request, ("by", "text", *further_fields))
    errors: dict[str, str] = {}
    by = forms.determine_actor(request, require_person(request), fields, errors)
    text = forms.read_text_field(fields, "text", forms.MAX_NOTE_LENGTH, errors)
    if not text:
        errors.setdefault("text", "Enter a note.")
    return NoteForm(
        by=by,
        text=text or fields["text"],
        destination=fields.get("destination", ""),
        back=fields.get("back", ""),
        errors=errors,
    )


async def add_internal_note(request: web.Request, form: NoteForm, outage: Outage) -> None:
    dashboard = request.app[ZKDASH]
    note_id = await dashboard.store.write(queries.add_internal, _to_row(request, form) | {"outage_id": outage.id})
    dashboard.bus.publish(NOTES_CHANGED)
    target = f"outage {outage.id}"
    await write_audit_entry(request, "note-add", target, cluster=outage.cluster, by=form.by, note=note_id)


async def add_public_note(request: web.Request, form: NoteForm, alert: Incident, destination: Destination) -> None:
    dashboard = request.app[ZKDASH]
    row = _to_row(request, form) | {"incident_id": alert.id, "destination": str(destination)}
    note_id = await dashboard.store.write(queries.add_public, row)
    dashboard.bus.publish(NOTES_CHANGED)
    await write_audit_entry(
        request,
        "note-publish",
        f"incident {alert.id}: {alert.rule}",
        cluster=destination.cluster,
        by=form.by,
        note=note_id,
        pages=", ".join(destination.pages),
    )


def _to_row(request: web.Request, form: NoteForm) -> dict[str, object]:
    author_access = fingerprint_access(require_person(request).permissions)
    return {"at": now_ms(), "by": form.by, "text": form.text, "author_access": author_access}
