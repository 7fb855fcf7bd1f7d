"""Silences: GET /alerts/silences, and the form and JSON body that create one."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

from aiohttp import web
from markupsafe import Markup

from zkdash.access.permissions import Person, find_reason_against_silencing
from zkdash.alerts.incidents import Incident
from zkdash.alerts.silences import (
    MAX_PATTERN_LENGTH,
    MAX_PATTERNS,
    MAX_TEXT_LENGTH,
    NO_SUBJECT,
    Matchers,
    Silence,
    SilenceDraft,
    SilenceSource,
    find_silences_of_incident,
)
from zkdash.common.clock import now_ms
from zkdash.common.events import Severity
from zkdash.common.selector_edits import exclude_present_names
from zkdash.common.selector_syntax import has_tag_syntax
from zkdash.common.words import capitalise
from zkdash.config.windows import add_missing_zones
from zkdash.features.alerts.cluster_picker import (
    PICKER_FIELDS,
    apply_choice,
    build_picker,
    read_form_with_picker,
)
from zkdash.features.alerts.incident_lists import read_rows_by_cause, render_rows
from zkdash.features.alerts.silence_dialog import apply_scope, assess_outage, limit_draft, list_choices, render_dialog
from zkdash.features.alerts.silence_preview import preview_silence
from zkdash.features.alerts.silence_schedule import (
    CUSTOM_FIELDS,
    DEFAULT_DURATION,
    EXTENSION_CHOICES,
    SCHEDULE_FIELDS,
    Schedule,
    apply_duration,
    list_duration_choices,
    parse_extension_ms,
    parse_form_schedule,
)
from zkdash.features.alerts.silence_scopes import MAX_LIST_LENGTH
from zkdash.features.alerts.silence_subjects import (
    describe_unmatched_filters,
    list_covered_clusters,
    list_offered_servers,
    list_warnings,
    name_covered_servers,
    replace_server_names,
)
from zkdash.features.alerts.tabs import read_tabs
from zkdash.store.errors import StoreUnavailable
from zkdash.web.components.name_changes import NameChanges
from zkdash.web.components.open_alerts import list_open_alerts
from zkdash.web.core import ZKDASH, forms, words
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.elements import render_again
from zkdash.web.core.failures import describe_store_error
from zkdash.web.core.forms import InvalidFields, as_conflict, read_form, read_text_field, submit_action
from zkdash.web.core.permissions import get_permissions, require_person, safe_return_url
from zkdash.web.core.query import Query, check_for_unknown_parameters, find_by_id
from zkdash.web.core.rendering import fragment, is_partial, render
from zkdash.web.core.selectors import read_selector_field
from zkdash.web.core.urls import url_for, url_for_silence
from zkdash.web.core.visibility import Visible, visible_to

_MAX_ENDED_LISTED = 50
"""The maximum number of ended silences in the list."""
MATCHER_FIELDS = ("clusters", "rules", "severities", "subjects", "labels")
_FORM_FIELDS = (
    *MATCHER_FIELDS,
    *PICKER_FIELDS,
    *SCHEDULE_FIELDS,
    "reason",
    "by",
    "everything",
    "zone",
    "back",
    "about",
    "scope",
    "what",
    "servers",
    "duration",
    "part",
)
_LIST_FIELDS = (*MATCHER_FIELDS, "servers")
_MORE_FILTERS = ("rules", "severities", "subjects")
"""The fields in the collapsible part of the form, which is open if one of them is used."""
_SEPARATOR = re.compile(r"(?<!\[),|,(?!\])")
"""A comma, except in "[,]", which is how a pattern matches one."""
JSON_FIELDS = ("matchers", "starts_at", "lasts", "ends_at", "window", "reason", "by", "maintenance", "public_message")
_CHOOSE_SERVER = "Select at least one server."
UNWRITABLE_DATABASE = (
    "Can't write to the database. Try again when it's back. Until then, mute notifications at the receiver."
)
_PENDING_POLL_S = 5
"""No message announces that a silenced rule has become pending."""


async def list_silences(request: web.Request) -> web.Response:
    """GET /alerts/silences"""
    check_for_unknown_parameters(request)
    now = now_ms()
    silences_by_state: dict[str, list[Silence]] = {"active": [], "upcoming": [], "over": []}
    alerts = visible_to(request).alerts
    for silence in await alerts.find_silences_not_over(now):
        silences_by_state[words.silence_state(silence, now)].append(silence)
    silences_by_state["over"] = await alerts.find_last_ended_silences(now, _MAX_ENDED_LISTED)
    tabs = await read_tabs(visible_to(request))
    may_change = partial(may_change_silence, request)
    return render(
        request,
        "alerts/silences.html",
        groups=silences_by_state,
        tabs=tabs,
        now=now,
        may_change=may_change,
        list_unmatched=partial(describe_unmatched_filters, visible_to(request)),
        name_changes=NameChanges(request),
    )


def may_change_silence(request: web.Request, silence: Silence) -> bool:
    return not find_reason_against_silencing(get_permissions(request), silence.matchers.clusters)


async def render_silence(request: web.Request, silence: Silence) -> web.Response:
    return render(
        request,
        "alerts/silence.html",
        silence=silence,
        muted=await render_muted_alerts(request, silence),
        covered=await _list_other_covered_alerts(visible_to(request), silence),
        unmatched=list_warnings(visible_to(request), silence.matchers),
        is_over=silence.is_over(now_ms()),
        extensions=EXTENSION_CHOICES,
        may_change=may_change_silence(request, silence),
        name=forms.read_remembered_name(request),
    )


async def render_muted_alerts(request: web.Request, silence: Silence) -> Markup:
    """Raises StoreUnavailable."""
    visible = visible_to(request)
    return await render_rows(visible, await read_rows_by_cause(visible, await visible.alerts.muted_by(silence.id)))


async def _list_other_covered_alerts(visible: Visible, silence: Silence) -> list[Incident]:
    """Return the open and pending alerts that a silence matches, but of which it has held back nothing so far."""
    if not silence.is_active(now_ms()):
        return []
    render_again(_PENDING_POLL_S)

    muted_ids = {alert.id for alert in await visible.alerts.muted_by(silence.id)}
    alerts = [*list_open_alerts(visible), *visible.alerts.predict_incidents()]
    covered = [
        visible.alerts.to_visible_incident(alert)
        for alert in alerts
        if alert.id not in muted_ids and find_silences_of_incident([silence], alert, visible.alerts.names_of_clusters)
    ]
    return list(filter(None, covered))


async def show_form(request: web.Request) -> web.Response:
    """GET /alerts/silences/new?clusters=&servers=&rules=&about=…: the form, filled in from the URL.

    htmx gets the dialog, or nothing if that can't show what the link says.
    """
    form = _read_form_from_url(request)
    form.typed["by"] = form.typed["by"] or forms.read_remembered_name(request)
    form.typed["clusters"] = _keep_operated(request, form.typed["clusters"])
    with suppress(ValueError):  # the preview shows the error
        # A link means the same for everybody who opens it.
        form.typed["window"] = add_missing_zones(form.typed["window"], form.typed["zone"] or "UTC")

    visible = visible_to(request)
    clusters = form.typed["clusters"].split(", ")
    can_operate = get_permissions(request).can_operate
    has_other_filters = any(form.typed[name] for name in MATCHER_FIELDS if name != "clusters")
    fits_dialog = not has_other_filters and all(visible.clusters.get(name) and can_operate(name) for name in clusters)
    if is_partial(request):
        if not fits_dialog:
            return web.Response(content_type="text/html")
        return render_dialog(request, clusters, form.typed, form.chosen_servers)

    if fits_dialog and (choices := list_choices(visible, clusters, form.typed["about"])):
        form.typed = apply_scope(form.typed | {"scope": choices[0].scope})
    return await _render_form(request, form)


def _keep_operated(request: web.Request, text: str) -> str:
    """Return a list of visible clusters without those that the user doesn't operate, if that leaves any.

    The link on a failure's card is the same for all who see its clusters.
    """
    names = text.split(", ")
    operated = list(filter(get_permissions(request).can_operate, names))
    is_list_of_names = all(visible_to(request).clusters.get(name) is not None for name in names)
    return ", ".join(operated) if is_list_of_names and operated else text


def _read_form_from_url(request: web.Request) -> SilenceForm:
    query = Query(request, _FORM_FIELDS)
    typed = {name: query.text(name) for name in _FORM_FIELDS if name not in _LIST_FIELDS}
    lists = {name: ", ".join(_split_patterns(",".join(query.fields().get(name, ())))) for name in _LIST_FIELDS}
    if has_tag_syntax(lists["clusters"]):
        lists["clusters"] = ", ".join(query.fields()["clusters"])  # a regular expression may contain a comma
    return _to_form(apply_choice(typed | lists))


def _to_form(typed: Mapping[str, str]) -> SilenceForm:
    """Browsers also send the fields that a form hides. Links and scripts send neither `what` nor `duration`."""
    typed = apply_duration(apply_scope(typed))
    if typed["duration"] and not typed["what"]:  # the form can no longer offer the servers that were chosen
        typed["what"] = "servers"
    if typed["what"] and typed["choose"] != "pattern":
        typed["labels"] = ""
    if typed["what"] == "everything":
        typed["servers"] = ""
    return SilenceForm(typed)


def _split_patterns(text: str) -> list[str]:
    return [part.strip() for part in _SEPARATOR.split(text) if part.strip()]


async def _render_form(request: web.Request, form: SilenceForm, *, error_status: int = 400) -> web.Response:
    """Return the form with the entered values and their errors."""
    form.typed["lasts"] = form.typed["lasts"] or DEFAULT_DURATION
    if form.typed["labels"]:
        form.typed["choose"] = "pattern"
    what = _render_what(request, form)
    return render(
        request,
        "alerts/silence_new.html",
        status=error_status if form.problems else 200,
        form=form,
        picker=build_picker(request, form.typed, form.problems),
        severities=list(Severity),
        what=what,
        durations=list_duration_choices(form.typed["lasts"]),
        preview=await _render_preview(request, form),
        back=safe_return_url(form.typed["back"]) if form.typed["back"] else url_for("/alerts/silences"),
    )


def _render_what(request: web.Request, form: SilenceForm) -> Markup:
    """Render the choice between servers and everything. Servers among a link's subjects move to their checkboxes."""
    visible = visible_to(request)
    matchers = form.parse_matchers()
    clusters = list_covered_clusters(visible, matchers) if matchers.clusters or matchers.labels else []
    servers = list_offered_servers(visible, clusters)
    if not form.typed["what"]:
        offered = [subject for subject in matchers.subjects if any(each.is_among([subject]) for each in servers)]
        if NO_SUBJECT in matchers.subjects:  # it may well mute an outage
            offered = []
        form.typed["what"] = "servers" if offered else "everything"
        form.typed["servers"] = ", ".join(offered)
        if matchers.subjects:
            form.typed["subjects"] = ", ".join(subject for subject in matchers.subjects if subject not in offered)

    outage = assess_outage(visible, clusters)
    return fragment("alerts/_silence_what.html", form=form, clusters=clusters, servers=servers, outage=outage)


async def create_silence(request: web.Request) -> web.Response:
    """POST /alerts/silences"""
    person = require_person(request)
    form = _to_form(await read_form_with_picker(request, _FORM_FIELDS))
    by = forms.determine_actor(request, person, form.typed, form.problems)
    draft = form.to_draft(by)
    if draft is None:
        return await _render_form(request, form)

    refusal = find_reason_against_silencing(person.permissions, draft.matchers.clusters)
    if refusal:
        form.problems["clusters"] = refusal
        return await _render_form(request, form)

    try:
        silence = await save_draft(request, draft)
    except ValueError as error:
        form.problems["form"] = f"{capitalise(str(error))}."
        return await _render_form(request, form)
    except StoreUnavailable as error:
        form.problems["form"] = f"{UNWRITABLE_DATABASE} {describe_store_error(request, error)}"
        return await _render_form(request, form, error_status=503)
    await audit_silence(request, "silence-create", silence, by)

    return_url = safe_return_url(form.typed["back"]) if form.typed["back"] else url_for_silence(silence.id)
    return forms.remember_name(forms.redirect(return_url, "silenced"), by)


async def show_preview(request: web.Request) -> web.Response:
    """GET /alerts/silences/preview?clusters=&…: what the form would silence, and when; with part=what, its servers"""
    form = _read_form_from_url(request)
    text = _render_what(request, form) if form.typed["part"] == "what" else await _render_preview(request, form)
    return web.Response(text=text, content_type="text/html")


async def _render_preview(request: web.Request, form: SilenceForm) -> Markup:
    now = now_ms()
    problems: dict[str, str] = {}
    schedule = period = None
    if any(form.typed[name] for name in SCHEDULE_FIELDS):
        schedule = parse_form_schedule(form.typed, problems)
    if problems:
        schedule = None
    elif schedule is not None:
        period = await asyncio.to_thread(schedule.find_first_period, now)  # it may check every minute of a week

    matchers = form.parse_matchers()
    preview = None
    if form.has_unreadable_clusters:
        problems["clusters"] = form.problems.get("clusters", "")
    elif form.lacks_servers:
        problems["servers"] = _CHOOSE_SERVER
    elif not matchers.is_empty:
        draft = SilenceDraft(matchers, reason="", author="")
        if schedule is not None:
            draft = replace(draft, starts_at=schedule.starts_at, window=schedule.window)
        preview = preview_silence(visible_to(request), limit_draft(visible_to(request), draft).matchers)
    return fragment(
        "alerts/_silence_preview.html", preview=preview, schedule=schedule, period=period, problems=problems, now=now
    )


async def extend_silence(request: web.Request) -> web.Response:
    """POST /alerts/silences/{id}/extend (lasts, by): `lasts` is added to its end"""
    person = require_person(request)
    silence = await find_silence(request)
    require_right_to_change(person, silence)

    form = await read_form(request, ("lasts", "by"))
    errors: dict[str, str] = {}
    by = forms.determine_actor(request, person, form, errors)
    duration_ms = parse_extension_ms(form, errors)
    if errors:
        raise InvalidFields(errors)

    await extend_and_audit(request, silence, duration_ms, by)
    return forms.remember_name(forms.redirect(url_for_silence(silence.id), "silence-extended"), by)


async def extend_and_audit(request: web.Request, silence: Silence, duration_ms: int, by: str) -> None:
    """Postpone the end of a silence. Raises 400, and 409 if this silence can't be extended."""
    try:
        extended = await request.app[ZKDASH].alerts.actions.extend_silence(silence.id, duration_ms)
    except ValueError as error:
        raise InvalidFields({"lasts": f"{capitalise(str(error))}."}) from None
    except LookupError as error:
        raise as_conflict(error) from None
    await audit_silence(request, "silence-extend", extended, by)


async def end_silence(request: web.Request) -> web.Response:
    """POST /alerts/silences/{id}/end (by)"""
    person = require_person(request)
    silence = await find_silence(request)
    require_right_to_change(person, silence)

    async def end_now(by: str) -> str:
        ended = await request.app[ZKDASH].alerts.actions.end_silence(silence.id, by)
        await audit_silence(request, "silence-end", ended, by)
        return url_for_silence(silence.id)

    if not silence.is_maintenance:
        return await submit_action(request, end_now, "ended")
    has_begun = silence.has_begun(now_ms())
    return await submit_action(request, end_now, "maintenance-ended" if has_begun else "maintenance-deleted")


async def audit_silence(request: web.Request, action: str, silence: Silence, by: str) -> None:
    """Record an action on a silence in the audit log."""
    what = f"silence {silence.id}: {silence.reason or silence.name}"
    if silence.is_maintenance:
        await write_audit_entry(request, action, what, by=by, maintenance="yes", public_message=silence.public_message)
    else:
        await write_audit_entry(request, action, what, by=by)


def require_right_to_change(person: Person, silence: Silence) -> None:
    """Raise 403 unless the user is an operator of every cluster that the silence covers."""
    if problem := find_reason_against_silencing(person.permissions, silence.matchers.clusters):
        raise web.HTTPForbidden(text=problem)


async def find_silence(request: web.Request) -> Silence:
    """Return the silence in the URL. Raises 404."""
    return await find_by_id(request, visible_to(request).alerts.silence, "Silence not found.")


class SilenceForm:
    """The entered fields, and the errors by field; "form" is for the form as a whole."""

    def __init__(self, typed: Mapping[str, str]) -> None:
        self.typed = {name: typed.get(name, "") for name in _FORM_FIELDS}
        self.problems: dict[str, str] = {}
        self.is_everything = False

    @property
    def has_unreadable_clusters(self) -> bool:
        """Whether the matchers lack what was entered for clusters, and would therefore match all."""
        return not self.parse_matchers().clusters and bool(self.typed["clusters"].strip(", "))

    @property
    def chosen_servers(self) -> list[str]:
        return _split_patterns(self.typed["servers"])

    @property
    def lacks_servers(self) -> bool:
        """Whether the matchers lack the servers that the user meant to choose, and would therefore match all."""
        return self.typed["what"] == "servers" and not self.chosen_servers

    @property
    def has_custom_times(self) -> bool:
        return self.typed["duration"] == "custom" or any(self.typed[name] for name in CUSTOM_FIELDS)

    @property
    def has_more_filters(self) -> bool:
        return any(self.typed[name] or name in self.problems for name in _MORE_FILTERS)

    def to_draft(self, by: str) -> SilenceDraft | None:
        """Return the silence described by the form, or None if there are errors."""
        matchers = self.parse_matchers()
        self.check_matchers(matchers)
        if self.lacks_servers:
            self.problems["servers"] = _CHOOSE_SERVER

        schedule = parse_form_schedule(self.typed, self.problems)
        return parse_draft(self.typed, matchers, schedule, by=by, source=SilenceSource.PAGE, problems=self.problems)

    def check_matchers(self, matchers: Matchers) -> None:
        """Add an error if there are no filters, or if they match everything and the user hasn't confirmed that."""
        if matchers.is_empty and not any(name in self.problems for name in MATCHER_FIELDS):
            self.problems["clusters"] = "Choose what to silence. For every cluster, use the pattern *."

        self.is_everything = all(set(getattr(matchers, name)) <= {"*"} for name in MATCHER_FIELDS)
        if self.is_everything and not matchers.is_empty and self.typed["everything"] != "yes":
            self.problems["everything"] = "This silences all alerts. Select the checkbox to confirm."

    def parse_matchers(self) -> Matchers:
        filters = {name: self._parse_patterns(name) for name in MATCHER_FIELDS}
        return Matchers(**filters, covers_consequences=True, spares_total_failure=False)

    def _parse_patterns(self, name: str) -> tuple[str, ...]:
        text = read_text_field(self.typed, name, MAX_LIST_LENGTH, self.problems)
        if name == "subjects":
            text = f"{read_text_field(self.typed, 'servers', MAX_LIST_LENGTH, self.problems)},{text}"
        if name == "clusters":
            patterns = read_selector_field(text, name, self.problems)
        else:
            patterns = tuple(dict.fromkeys(_split_patterns(text)))
        if len(patterns) > MAX_PATTERNS:
            self.problems[name] = f"Too many patterns ({len(patterns)}); at most {MAX_PATTERNS} are allowed."
        return patterns


async def save_draft(request: web.Request, draft: SilenceDraft) -> Silence:
    """Create a silence that somebody has entered. Raises ValueError with a readable message."""
    draft = limit_draft(visible_to(request), make_lasting(request, draft))
    return await request.app[ZKDASH].alerts.actions.add_silence(draft)


def make_lasting(request: web.Request, draft: SilenceDraft) -> SilenceDraft:
    """Return a draft whose clusters are the same once a former name is gone, and that has its servers' addresses."""
    visible = visible_to(request)
    matchers = replace_server_names(draft.matchers, name_covered_servers(visible, draft.matchers))
    clusters = exclude_present_names(matchers.clusters, visible.clusters.identities())
    return replace(draft, matchers=replace(matchers, clusters=clusters))


def parse_draft(
    fields: Mapping[str, Any],
    matchers: Matchers,
    schedule: Schedule,
    *,
    by: str,
    source: SilenceSource,
    problems: dict[str, str],
) -> SilenceDraft | None:
    """Return the silence that a form or a JSON body describes, or None if there are `problems`, which this adds to."""
    reason = read_text_field(fields, "reason", MAX_TEXT_LENGTH, problems)
    if not reason:
        problems.setdefault("reason", "Enter a reason.")

    is_maintenance = fields.get("maintenance")
    if not isinstance(is_maintenance, bool | None):
        problems["maintenance"] = "maintenance must be true or false."
    public_message = read_text_field(fields, "public_message", MAX_TEXT_LENGTH, problems)
    if public_message and not is_maintenance:
        problems["public_message"] = (
            "Only planned maintenance has a public message. Mark the silence as maintenance, or remove the message."
        )

    if problems:
        return None
    return SilenceDraft(
        matchers=matchers,
        reason=reason,
        author=by,
        starts_at=schedule.starts_at,
        ends_at=schedule.ends_at,
        window=schedule.window,
        source=source,
        is_maintenance=bool(is_maintenance),
        public_message=public_message,
    )


def parse_json_matchers(fields: Any, errors: dict[str, str]) -> Matchers:
    """Parse the matchers of a silence: {"clusters": ["prod-*"], …}. Errors are added to `errors`."""
    if not isinstance(fields, dict):
        errors["matchers"] = (
            f"matchers must be an object with any of {', '.join(MATCHER_FIELDS)}: each a list of patterns."
        )
        return Matchers()

    patterns_by_field: dict[str, tuple[str, ...]] = {}
    for name, patterns in fields.items():
        if name not in MATCHER_FIELDS:
            errors["matchers"] = f"Unknown field {name[:40]} in matchers. Allowed: {', '.join(MATCHER_FIELDS)}."
        elif not _is_pattern_list(patterns):
            errors[f"matchers.{name}"] = (
                f"matchers.{name} must be a list of at most {MAX_PATTERNS} strings "
                f"of 1 to {MAX_PATTERN_LENGTH} characters."
            )
        elif name == "clusters" and any(map(has_tag_syntax, patterns)):
            patterns_by_field[name] = read_selector_field(", ".join(patterns), "matchers.clusters", errors)
        elif name == "clusters":
            items = [item.strip() for item in ",".join(patterns).split(",") if item.strip()]
            patterns_by_field[name] = tuple(dict.fromkeys(items or patterns))  # none would mean all clusters
        else:
            patterns_by_field[name] = tuple(dict.fromkeys(patterns))

    matchers = Matchers(**patterns_by_field, covers_consequences=True, spares_total_failure=False)
    if matchers.is_empty and not errors:
        errors["matchers"] = 'matchers is empty: choose what to silence; {"clusters": ["*"]} matches every cluster.'
    return matchers


def _is_pattern_list(value: Any) -> bool:
    return isinstance(value, list) and len(value) <= MAX_PATTERNS and all(_is_pattern(item) for item in value)


def _is_pattern(value: Any) -> bool:
    return isinstance(value, str) and 1 <= len(value) <= MAX_PATTERN_LENGTH and value.isprintable()
