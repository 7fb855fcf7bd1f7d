"""Incidents, deliveries, silences and routes as JSON: /api/v1/incidents..."""

from __future__ import annotations

from collections.abc import Awaitable, Iterable, Iterator
from dataclasses import replace
from http import HTTPStatus
from typing import Annotated, Any, Literal

from aiohttp import web

from zkdash.access import permissions
from zkdash.access.permissions import find_reason_against_silencing
from zkdash.alerts.deliveries import Attempt, Delivery, DeliveryState, Notification
from zkdash.alerts.incidents import Incident
from zkdash.alerts.replay import PastMessage
from zkdash.alerts.roles import get_group_interval_s
from zkdash.alerts.silences import MAX_PATTERN_LENGTH, MAX_PATTERNS, MAX_TEXT_LENGTH, Silence, SilenceSource
from zkdash.common.clock import now_ms
from zkdash.common.events import Severity
from zkdash.common.priority import in_slices
from zkdash.config.alerts import AlertConfig
from zkdash.features.alerts import deliveries, silences
from zkdash.features.alerts import incidents as incident_pages
from zkdash.features.alerts import routes as route_pages
from zkdash.features.alerts.routes import PREVIEW_LOCK, PREVIEW_SPANS_MS, Preview
from zkdash.features.alerts.silence_schedule import MAX_WINDOW_LENGTH, parse_extension_ms, parse_schedule
from zkdash.features.alerts.silence_subjects import list_warnings
from zkdash.store.deliveries import DeliveryFilter
from zkdash.store.incidents import IncidentFilter
from zkdash.web.api import Fields, Id, Keywords, Limit, Time, alert_action, get, read_limit
from zkdash.web.core import ZKDASH
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.forms import (
    MAX_ACTOR_NAME_LENGTH,
    MAX_NOTE_LENGTH,
    SCRIPT_ACTOR,
    InvalidFields,
    as_conflict,
    read_json,
    read_text_field,
)
from zkdash.web.core.permissions import require_operator_somewhere, require_person
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import json_response
from zkdash.web.core.selectors import select_clusters
from zkdash.web.core.urls import url_for
from zkdash.web.core.visibility import VisibleAlerts, visible_to
from zkdash.web.core.words import silence_state

# The statuses with which an operation may fail, besides those that all have.
Patterns = Annotated[
    list[Annotated[str, Keywords(minLength=1, maxLength=MAX_PATTERN_LENGTH)]], Keywords(maxItems=MAX_PATTERNS), list
]
Person = Annotated[
    str,
    "Your name, for the record. Ignored if you're signed in or use a token.",
    Keywords(maxLength=MAX_ACTOR_NAME_LENGTH),
]


class IncidentOfMessage(Fields, source=Incident):
    """A summary of an incident.

    cluster: The cluster's name.
    clusters: All affected clusters. Clusters that are paths of the same ensemble share the incidents of its servers.
    rule: The rule that found the problem: lost, no-answer, never-connected, suspended, session-replaced, or a
        monitoring rule such as server-down.
    subject: What is affected, usually a server (host:port); empty for the whole cluster.
    severity: The severity.
    opened_at: When it opened.
    resolved_at: When it resolved; null while it's open.
    """

    clusters: list[str]


class IncidentJson(IncidentOfMessage):
    """An alert about a cluster or server, from the event that opened it to the one that resolved it.

    id: The incident's id. Later incidents have higher ones.
    group: Open incidents with the same group have the same cause. Acknowledging one also acknowledges the others,
        except more severe ones.
    cause: The cause of the event that opened it.
    reason: Details, such as the measured value; may be empty.
    open: Whether it's still unresolved.
    firing: Whether the condition is currently true. A flapping incident can be open without firing.
    opened_event_id: The id of the event that opened it.
    last_seen_at: When the problem was last observed.
    flapping_since: When it started flapping; null if it isn't flapping.
    acknowledged_at: When it was acknowledged; null if it wasn't.
    acknowledged_by: Who acknowledged it; empty if unacknowledged.
    acknowledged_note: The note of the person who acknowledged it; may be empty.
    resolved_event_id: The id of the event that resolved it; null for none.
    resolved_why: Why it resolved; may be empty.
    """

    open: bool


class Incidents(Fields):
    """The incidents that match the filters: open ones first, then newest first. With `before`, all are newest first."""

    incidents: list[IncidentJson]


class NotificationJson(Fields, source=Notification):
    """A route's notification about an incident.

    route: The route's name.
    state: waiting: not sent yet. told: sent, and the incident is open. done: the incident has resolved. skipped: it
        resolved before the notification was due. dropped: the route no longer matches, or the cluster isn't watched any
        more.
    muted: Whether it's currently muted: by a silence, a LOST session, the route's active hours, or a problem in
        zkdash itself.
    why: What it's waiting for, or why it wasn't sent; may be empty.
    escalation: Whether this route is notified because the incident wasn't acknowledged in time.
    told_at: When the first message was created; null for none.
    last_told_at: When the latest message was created; null for none.
    resolved_told_at: When the resolution notification was created; null for none.
    """

    muted: Annotated[bool, bool]


class IncidentDetails(IncidentJson):
    """An incident with its notifications.

    notifications: The notifications, one per matching route.
    """

    notifications: list[NotificationJson]


class Actor(Fields, optional=("by",)):
    """The user performing the action."""

    by: Person


class Acknowledgement(Fields, optional=("note",)):
    """The user acknowledging an incident.

    note: A note for your team, shown on the incident's page.
    """

    by: Person
    note: Annotated[str, Keywords(maxLength=MAX_NOTE_LENGTH)]


class DeliveryJson(Fields, source=Delivery):
    """A message to a route's receiver. zkdash retries until the receiver accepts it.

    id: The message's id, which is the same for every attempt, so that receivers can ignore duplicates.
    kind: Why the message is sent.
    incident_id: The id of the incident, or of the first one if there are several; null for a test.
    event_id: The id of the event that opened or resolved that incident; null for none.
    cluster: The cluster's name; empty for several clusters or a test.
    route: The route's name.
    what: LOST: it reports a problem. RECOVERED: it reports that the problem has resolved.
    state: owed: not accepted yet. sent: accepted. failed: zkdash has given up. dropped: no longer needed.
    tries: The number of attempts so far.
    created_at: When it was created.
    next_try_at: When the next attempt is due; null if no more are planned.
    sent_at: When the receiver accepted it; null if it hasn't.
    last_status: The HTTP status or exit code of the last attempt; null for none.
    last_error: Why the last attempt failed, or a warning about an accepted one.
    """

    next_try_at: Time | None


class Deliveries(Fields):
    """The deliveries that match the filters, newest first."""

    deliveries: list[DeliveryJson]


class AttemptJson(Fields, source=Attempt):
    """An attempt to send a message.

    n: The number of the attempt, starting at 1.
    at: When it was made.
    took_ms: How long it took, in milliseconds.
    status: The HTTP status or exit code; null for none.
    error: Why it failed, or a warning if the receiver accepted the message.
    request: The beginning of the request, without secrets. Retries that fail the same way repeat the first one's.
    response: The beginning of the response.
    """


class DeliveryDetails(DeliveryJson):
    """A delivery with its message and attempts.

    payload: The message as JSON text. It's the same for every attempt.
    attempts: The attempts, oldest first.
    """

    attempts: list[AttemptJson]


class MatchersJson(Fields):
    """The incidents that a silence matches. All lists that aren't empty must match.

    clusters: Names of clusters, or shell patterns such as prod-*. Empty: all.
    rules: Names of rules such as lost, or shell patterns such as server-*. Empty: all.
    severities: Severities: critical, warning or info. Empty: all.
    labels: Labels of clusters, or shell patterns. Empty: all.
    subjects: Servers as host:port or by the names that pages show, applications, znodes, or shell patterns. A server
        includes what it causes, such as quorum-at-risk. (none) matches incidents without a subject. Empty: all.
    """

    clusters: Patterns
    rules: Patterns
    severities: Patterns
    labels: Patterns
    subjects: Patterns


class SilenceJson(Fields, source=Silence):
    """A silence: it suppresses notifications about matching incidents for a while.

    id: The silence's id. Later silences have higher ones.
    state: over: it has ended. upcoming: it hasn't started, or its recurring window isn't open.
    starts_at: When it starts.
    ends_at: When it ends; null if its window recurs without end.
    window: The recurring window, such as Sat,Sun 02:00-04:00 Europe/Prague; null for none.
    reason: Why it was created.
    author: Who created it.
    source: Where it was created: on a page, through the API or in the configuration.
    created_at: When it was created.
    ended_at: When it was ended early; null if it wasn't.
    ended_by: Who ended it early; empty if it wasn't.
    maintenance: Whether it's planned maintenance.
    public_message: What status pages and team views say about the maintenance; may be empty.
    """

    maintenance: bool
    state: Literal["active", "upcoming", "over"]
    matchers: MatchersJson
    window: str | None


class Silences(Fields):
    """All silences, newest first, including those that have ended."""

    silences: list[SilenceJson]


class SilenceDetails(SilenceJson):
    """A silence and the incidents that it matched.

    muted: The incidents whose notifications it muted, newest first.
    """

    muted: list[IncidentJson]


class CreatedSilence(SilenceJson):
    """A new silence. The names of servers are replaced by their addresses.

    warnings: A message for each cluster, rule or subject that matches nothing now.
    """

    warnings: list[str]


class DraftMatchers(MatchersJson, optional=("clusters", "rules", "severities", "labels", "subjects")):
    """The incidents to silence. All lists that aren't empty must match, and at least one must not be empty."""


class SilenceDraftJson(Fields, optional=("starts_at", "lasts", "ends_at", "window", "maintenance", "public_message")):
    """A silence to create. `lasts`, `ends_at` or `window` is required.

    starts_at: When it starts, in ISO 8601; UTC unless it has a time zone. Default: now.
    lasts: How long it lasts, such as 90m, 2h or 1d. Ignored if `ends_at` is given.
    ends_at: When it ends, in ISO 8601; UTC unless it has a time zone.
    window: A recurring window, such as Sat,Sun 02:00-04:00 Europe/Prague.
    reason: The reason, shown to your team.
    maintenance: Whether it's planned maintenance, which status pages and team views announce. Unless it's limited to
        some rules, severities or subjects, its time doesn't count against uptime. Default: false.
    public_message: What they say about it. Anybody may read this. It requires `maintenance`.
    """

    matchers: DraftMatchers
    maintenance: bool
    public_message: Annotated[str, Keywords(maxLength=MAX_TEXT_LENGTH)]
    window: Annotated[str, Keywords(maxLength=MAX_WINDOW_LENGTH)]
    reason: Annotated[str, Keywords(maxLength=MAX_TEXT_LENGTH)]
    by: Person


class SilenceExtension(Fields, optional=("by",)):
    """How much longer a silence should last.

    lasts: The time to add to its end, such as 90m, 2h or 1d.
    """

    lasts: str
    by: Person


class AlertRoute(Fields, source=AlertConfig):
    """A route: who is notified of which incidents, and when. It's a section [alert:NAME] of the configuration.

    name: The route's name.
    type: The type of receiver, such as webhook or alertmanager.
    for: How long an incident must last before the route is notified, in seconds.
    on: What it notifies about: LOST, CRITICAL, RECOVERED, and names or patterns of rules.
    clusters: Names or patterns of clusters.
    labels: Patterns of clusters' labels. Empty: all.
    paths: A team's paths. The route only gets incidents within them, and outages of ZooKeeper. Empty: whole clusters.
    leave_to_teams: Whether it skips the incidents about applications and znodes that routes with paths get.
    severities: Severities. Empty: all.
    group_wait: How long to wait for related incidents, in seconds; null: 0 for critical incidents, 30 for others.
    group_interval: How long to batch resolutions while other incidents of the message are open, in seconds.
    repeat_interval: How often to repeat the notification of an open incident, in seconds; null: never.
    send_resolved: Whether to notify when incidents resolve.
    escalate_after: How long to wait for an acknowledgement before escalating, in seconds; null: never escalate.
    escalate_to: The name of the route to escalate to; null for none.
    failing: Whether the last attempt to send a message failed.
    """

    on: Annotated[list[str], sorted]
    severities: Annotated[list[str], sorted]
    send_resolved: bool
    escalate_to: str | None
    failing: bool


class AlertRoutes(Fields):
    """The routes, in the order of the configuration."""

    routes: list[AlertRoute]


class ReplayedMessage(Fields, source=PastMessage):
    """A message that a route would have sent.

    at: When it would have been sent.
    kind: Why it would have been sent.
    incidents: The incidents in the message.
    """

    incidents: list[IncidentOfMessage]


class ReplayJson(Fields, source=Preview):
    """The messages that a route would have sent for past events.

    since: The start of the period.
    events: The number of events in the period.
    cut: Whether the period was shortened because it had too many events.
    total: The number of messages that would have been sent.
    messages: The newest 200 of these messages, oldest first.
    """

    messages: list[ReplayedMessage]


class IncidentsParameters(Fields):
    """The parameters of the list of incidents.

    open: 1: only open incidents.
    cluster: Only these clusters: names or patterns, separated by commas, or tags such as env=prod,team=payments.
    rule: Only these rules, such as lost or server-down.
    severity: Only these severities.
    before: Only incidents with a lower id, newest first.
    limit: The maximum number of incidents.
    """

    open: Literal[0, 1]
    cluster: list[str]
    rule: list[str]
    severity: list[Severity]
    before: Id
    limit: Limit


class DeliveriesParameters(Fields):
    """The parameters of the list of deliveries.

    incident: Only deliveries about the incident with this id.
    event: Only deliveries caused by the event with this id.
    route: Only to these routes. Can't be combined with `incident` or `event`.
    state: Only in these states. Can't be combined with `incident` or `event`.
    limit: The maximum number of deliveries.
    """

    incident: Id
    event: Id
    route: list[str]
    state: list[DeliveryState]
    limit: Limit


class EndParameters(Fields):
    """The parameter of DELETE /api/v1/silences/{id}.

    by: Your name, for the record. Ignored if you're signed in or use a token.
    """


class ReplayQuery(Fields):
    """The parameters of a preview, which replace settings of the route.

    since: The length of the period up to now.
    for: How long an incident must last before the route is notified, such as 30s or 5m.
    group_wait: How long to wait for related incidents, or `by severity`: 0s for critical incidents, 30s for others.
    group_interval: How long to batch resolutions while other incidents of the message are open.
    repeat_interval: How often to repeat the notification of an open incident, or `never`.
    send_resolved: Whether to notify when incidents resolve: yes or no.
    """

    since: Annotated[str, Keywords(enum=list(PREVIEW_SPANS_MS), default="7d")]


@get("/api/v1/incidents", tag="alerts", errors=[HTTPStatus.SERVICE_UNAVAILABLE], query=IncidentsParameters)
async def list_incidents(request: web.Request) -> Incidents:
    """List incidents, open ones first."""
    query = Query(request)
    filters = IncidentFilter(
        clusters=select_clusters(request),
        rules=tuple(query.texts("rule")),
        severities=tuple(query.choices("severity", Severity)),
        is_open=True if query.flag("open") else None,
        before=query.integer("before"),
    )
    alerts = visible_to(request).alerts
    page = await alerts.find_incidents(filters, read_limit(query), open_first=filters.before is None)
    return Incidents(incidents=[_incident_to_json(alerts, incident) for incident in page])


def _incident_to_json(alerts: VisibleAlerts, incident: Incident) -> IncidentJson:
    """Return an incident as somebody may see it, with all clusters that it is about."""
    return IncidentJson.from_object(
        incident,
        clusters=alerts.list_affected_clusters(incident),
        group=alerts.find_group_key(incident),
        open=incident.is_open,
        firing=incident.firing and incident.is_open,
    )


def _delivery_to_json(delivery: Delivery) -> DeliveryJson:
    """Return a delivery as JSON."""
    return DeliveryJson.from_object(
        delivery, next_try_at=delivery.due_at if delivery.state is DeliveryState.PENDING else None
    )


def _silence_to_json(silence: Silence) -> SilenceJson:
    """Return a silence as JSON."""
    return SilenceJson.from_object(silence, state=silence_state(silence, now_ms()), maintenance=silence.is_maintenance)


def _route_to_json(route: AlertConfig, is_failing: bool) -> AlertRoute:
    """Return a route without its secrets."""
    return AlertRoute.from_object(
        route, group_interval=get_group_interval_s(route), send_resolved=route.notifies_resolved, failing=is_failing
    )


@get("/api/v1/incidents/{id}", tag="alerts", errors=[HTTPStatus.SERVICE_UNAVAILABLE])
async def get_incident(request: web.Request) -> IncidentDetails:
    """Get an incident and its notifications."""
    return await _read_incident_details(request)


@alert_action("POST", "/api/v1/incidents/{id}/acknowledge", errors=[HTTPStatus.CONFLICT], body=Acknowledgement)
async def acknowledge_incident(request: web.Request) -> IncidentDetails:
    """Acknowledge an incident.

    This stops repeat notifications and escalation, also for other open incidents with the same `group`, except those
    with a higher severity or a worse impact. The resolution is still sent.
    """
    person, incident = await incident_pages.find_incident_as_operator(request)
    body = await read_json(request, ("by", "note"))
    errors: dict[str, str] = {}
    note = read_text_field(body, "note", MAX_NOTE_LENGTH, errors)
    by = _read_required_actor(person, body, errors)
    if errors:
        raise InvalidFields(errors)

    alerts = request.app[ZKDASH].alerts
    await _run_action(
        alerts.actions.acknowledge(incident.id, by, note, can_operate=person.permissions.can_operate),
        error_field="note",
    )
    await incident_pages.audit_incident(request, "incident-acknowledge", incident, by)
    return await _read_incident_details(request)


@alert_action("POST", "/api/v1/incidents/{id}/unacknowledge", errors=[HTTPStatus.CONFLICT], body=Actor)
async def unacknowledge_incident(request: web.Request) -> IncidentDetails:
    """Remove the acknowledgement of an incident."""
    person, incident = await incident_pages.find_incident_as_operator(request)
    by = _read_optional_actor(request, await read_json(request, ("by",)))

    alerts = request.app[ZKDASH].alerts
    await _run_action(
        alerts.actions.unacknowledge(incident.id, by, can_operate=person.permissions.can_operate), error_field="by"
    )
    await incident_pages.audit_incident(request, "incident-unacknowledge", incident, by)
    return await _read_incident_details(request)


@get("/api/v1/deliveries", tag="alerts", errors=[HTTPStatus.SERVICE_UNAVAILABLE], query=DeliveriesParameters)
async def list_deliveries(request: web.Request) -> Deliveries:
    """List deliveries, which are the messages to receivers, newest first."""
    query = Query(request)
    incident_id = query.integer("incident")
    event_id = query.integer("event")
    limit = read_limit(query)
    routes = query.texts("route")
    states = query.choices("state", DeliveryState)
    if (routes or states) and (incident_id is not None or event_id is not None):
        raise web.HTTPBadRequest(text="route and state can't be combined with incident or event.")

    incident_ids = () if incident_id is None else (incident_id,)
    filters = DeliveryFilter(routes=routes, states=states, incidents=incident_ids, event=event_id)
    page = await visible_to(request).alerts.deliveries(filters, limit)
    return Deliveries(deliveries=[_delivery_to_json(delivery) for delivery in page])


@get("/api/v1/deliveries/{id}", tag="alerts", errors=[HTTPStatus.SERVICE_UNAVAILABLE])
async def get_delivery(request: web.Request) -> DeliveryDetails:
    """Get a delivery with its message and attempts."""
    delivery = await deliveries.find_delivery(request)
    attempts = await visible_to(request).alerts.attempts(delivery.id)
    return DeliveryDetails(
        _delivery_to_json(delivery),
        payload=delivery.payload,
        attempts=[AttemptJson.from_object(attempt) for attempt in _fill_in_requests(attempts)],
    )


def _fill_in_requests(attempts: Iterable[Attempt]) -> Iterator[Attempt]:
    """Give each retry that failed as before, whose request isn't stored, that of the attempt before it."""
    request_by_error: dict[str, str] = {}
    for attempt in attempts:
        if attempt.request:
            request_by_error[attempt.error] = attempt.request
        yield replace(attempt, request=request_by_error.get(attempt.error, ""))


@alert_action(
    "POST",
    "/api/v1/deliveries/{id}/resend",
    errors=[HTTPStatus.CONFLICT],
    body=Actor,
    success_status=HTTPStatus.ACCEPTED,
)
async def resend_delivery(request: web.Request) -> DeliveryJson:
    """Send a message again.

    A message that the receiver hasn't accepted is retried now, with the same id. One that it has accepted is sent again
    as a new delivery.
    """
    delivery = await deliveries.find_delivery(request)
    await deliveries.require_right_to_resend(request, delivery)
    by = _read_optional_actor(request, await read_json(request, ("by",)))
    queued = await _run_action(request.app[ZKDASH].alerts.actions.resend(delivery.id, by), error_field="by")
    await deliveries.audit_resend(request, delivery, by)
    return _delivery_to_json(queued)


@get("/api/v1/silences", tag="alerts", errors=[HTTPStatus.SERVICE_UNAVAILABLE])
async def list_silences(request: web.Request) -> Silences:
    """List all silences."""
    silences = await visible_to(request).alerts.silences()
    return Silences(silences=[_silence_to_json(silence) async for silence in in_slices(silences)])


@get("/api/v1/silences/{id}", tag="alerts", errors=[HTTPStatus.SERVICE_UNAVAILABLE])
async def get_silence(request: web.Request) -> SilenceDetails:
    """Get a silence and the incidents whose notifications it muted."""
    return await _read_silence_details(request, await silences.find_silence(request))


@alert_action(
    "POST", "/api/v1/silences", body=SilenceDraftJson, response_type=CreatedSilence, success_status=HTTPStatus.CREATED
)
async def add_silence(request: web.Request) -> web.Response:
    """Create a silence."""
    person = require_person(request)
    body = await read_json(request, silences.JSON_FIELDS)
    errors: dict[str, str] = {}
    matchers = silences.parse_json_matchers(body.get("matchers"), errors)
    if not errors and (problem := find_reason_against_silencing(person.permissions, matchers.clusters)):
        errors["matchers.clusters"] = problem
    by = _read_required_actor(person, body, errors)
    schedule = parse_schedule(body, errors)
    draft = silences.parse_draft(body, matchers, schedule, by=by, source=SilenceSource.API, problems=errors)
    if draft is None:
        raise InvalidFields(errors)

    silence = await _run_action(silences.save_draft(request, draft), error_field="silence")
    await silences.audit_silence(request, "silence-create", silence, silence.author)
    warnings = list_warnings(visible_to(request), silence.matchers)
    response = json_response(
        CreatedSilence.from_object(
            silence, state=silence_state(silence, now_ms()), maintenance=silence.is_maintenance, warnings=warnings
        ),
        status=201,
    )
    response.headers["Location"] = url_for(f"/api/v1/silences/{silence.id}")
    return response


@alert_action("POST", "/api/v1/silences/{id}/extend", errors=[HTTPStatus.CONFLICT], body=SilenceExtension)
async def extend_silence(request: web.Request) -> SilenceDetails:
    """Extend a silence.

    Silences that have ended, have no end or are defined in the configuration can't be extended.
    """
    silence = await silences.find_silence(request)
    silences.require_right_to_change(require_person(request), silence)
    body = await read_json(request, ("lasts", "by"))
    errors: dict[str, str] = {}
    duration_ms = parse_extension_ms(body, errors)
    if errors:
        raise InvalidFields(errors)

    await silences.extend_and_audit(request, silence, duration_ms, _read_optional_actor(request, body))
    return await _read_silence_details(request, await silences.find_silence(request))


@alert_action("DELETE", "/api/v1/silences/{id}", errors=[HTTPStatus.CONFLICT], query=EndParameters)
async def end_silence(request: web.Request) -> SilenceDetails:
    """End a silence now.

    It stays in the list of silences.
    """
    silence = await silences.find_silence(request)
    silences.require_right_to_change(require_person(request), silence)
    by = _read_optional_actor(request, {"by": Query(request).text("by")})
    ended = await _run_action(request.app[ZKDASH].alerts.actions.end_silence(silence.id, by), error_field="id")
    await silences.audit_silence(request, "silence-end", ended, by)
    return await _read_silence_details(request, await silences.find_silence(request))


@get("/api/v1/alert-routes", tag="alerts")
async def list_alert_routes(request: web.Request) -> AlertRoutes:
    """List the alert routes."""
    alerts = visible_to(request).alerts
    failing_routes = set(alerts.list_failing_routes())
    return AlertRoutes(routes=[_route_to_json(route, route.name in failing_routes) for route in alerts.routes()])


@alert_action("POST", "/api/v1/alert-routes/{route}/test", body=Actor, success_status=HTTPStatus.ACCEPTED)
async def test_alert_route(request: web.Request) -> DeliveryJson:
    """Send a test message to a route's receiver.

    To see whether the receiver has accepted it, poll the returned delivery.
    """
    route = route_pages.require_route(request)
    require_operator_somewhere(require_person(request))
    by = _read_optional_actor(request, await read_json(request, ("by",)))
    queued = await _run_action(request.app[ZKDASH].alerts.actions.send_test(route.name, by), error_field="by")
    await write_audit_entry(request, "route-test", f"route {route.name}", by=by)
    return _delivery_to_json(queued)


@get("/api/v1/alert-routes/{route}/replay", tag="alerts", errors=[HTTPStatus.SERVICE_UNAVAILABLE], query=ReplayQuery)
async def replay_alert_route(request: web.Request) -> ReplayJson:
    """List the messages that a route would have sent for past events.

    Nothing is sent. The parameters replace settings of the route, so that you can try other values.
    """
    query = Query(request)
    form = route_pages.RoutePreviewForm(route_pages.require_route(request), query)
    if form.problems:
        raise InvalidFields(form.problems)
    visible = visible_to(request)
    preview = await route_pages.compute_preview(visible, form, request.app[PREVIEW_LOCK])
    messages = [_replayed_message_to_json(visible.alerts, message) for message in reversed(preview.messages)]
    return ReplayJson.from_object(preview, messages=messages)


def _replayed_message_to_json(alerts: VisibleAlerts, message: PastMessage) -> ReplayedMessage:
    incidents = [
        IncidentOfMessage.from_object(incident, clusters=alerts.list_affected_clusters(incident))
        for incident in message.incidents
    ]
    return ReplayedMessage.from_object(message, incidents=incidents)


async def _run_action[T](action: Awaitable[T], *, error_field: str) -> T:
    """Return the result of an action. Raises 400 for an error in this field, and 409 if it's no longer possible."""
    try:
        return await action
    except ValueError as error:
        raise InvalidFields({error_field: f"{error_field}: {error}."}) from None
    except LookupError as error:
        raise as_conflict(error) from None


async def _read_incident_details(request: web.Request) -> IncidentDetails:
    incident = await incident_pages.find_incident(request)
    alerts = visible_to(request).alerts
    by_incident = await alerts.notifications([incident.id])
    notifications = [
        NotificationJson.from_object(notification)
        for notification in by_incident[incident.id]
        if alerts.reader.sees_route(notification.route, [incident])
    ]
    return IncidentDetails(_incident_to_json(alerts, incident), notifications=notifications)


async def _read_silence_details(request: web.Request, silence: Silence) -> SilenceDetails:
    alerts = visible_to(request).alerts
    muted = [_incident_to_json(alerts, incident) for incident in await alerts.muted_by(silence.id)]
    return SilenceDetails(_silence_to_json(silence), muted=muted)


def _read_optional_actor(request: web.Request, body: dict[str, Any]) -> str:
    """Return who acts: the signed-in user, else the field `by`, else SCRIPT. Raises 400 for an invalid name."""
    errors: dict[str, str] = {}
    by = require_person(request).name or read_text_field(body, "by", MAX_ACTOR_NAME_LENGTH, errors) or SCRIPT_ACTOR
    if errors:
        raise InvalidFields(errors)
    return by


def _read_required_actor(person: permissions.Person, body: dict[str, Any], errors: dict[str, str]) -> str:
    """Return who acts: the signed-in user, else the field `by`, which is required."""
    by = person.name or read_text_field(body, "by", MAX_ACTOR_NAME_LENGTH, errors)
    if not by:
        errors.setdefault("by", "by is required: enter your name.")
    return by
