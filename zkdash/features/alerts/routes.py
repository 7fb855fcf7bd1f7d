"""Alert routes, with a preview of what they would have sent for past events: GET /alerts/routes/{route}."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from functools import partial

from aiohttp import web

from zkdash.alerts.incidents import Incident
from zkdash.alerts.replay import PastMessage, read_events_since, replay
from zkdash.alerts.roles import get_group_interval_s, runs_command
from zkdash.common.clock import now_ms
from zkdash.common.priority import in_thread_slices
from zkdash.common.spans import format_spans, parse_spans_ms
from zkdash.common.words import listed
from zkdash.config.alerts import AlertConfig
from zkdash.config.route_words import add_critical_to_on, describe_route
from zkdash.features.alerts.delivery_rows import read_delivery_list
from zkdash.features.alerts.receivers import Sources, read_receiver
from zkdash.store.deliveries import DeliveryFilter
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.elements import is_live_update
from zkdash.web.core.forms import submit_action
from zkdash.web.core.permissions import get_permissions, require_operator_somewhere, require_person
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for_route, with_query
from zkdash.web.core.visibility import Visible, visible_to

_MAX_RECENT_DELIVERIES = 10
"""The maximum number of deliveries on a route's page, newest first."""
_PREVIEW_SETTINGS = ("for", "group_wait", "group_interval", "repeat_interval", "send_resolved")
"""The options of a route that a preview can change."""
_PREVIEW_FIELDS = (*_PREVIEW_SETTINGS, "since")
PREVIEW_SPANS_MS = parse_spans_ms("1d", "3d", "7d", "30d")
_DEFAULT_PREVIEW_SPAN = "7d"
MAX_PREVIEW_EVENTS = 20_000
"""How many of the newest events a preview uses. This takes a few seconds; `zkdash alerts replay` uses more."""
_MAX_PREVIEW_MESSAGES = 200
"""The maximum number of messages in the preview, newest first."""
_MAX_NAMED_CLUSTERS = 3
PREVIEW_LOCK: web.AppKey[asyncio.Lock] = web.AppKey("previewing")
"""Held during a preview: only one runs at a time, because it uses a whole CPU core."""
_BY_SEVERITY = "by severity"
"""Shown in the form if `group_wait` isn't set, because the default depends on the severity."""


async def show_route(request: web.Request) -> web.Response:
    """GET /alerts/routes/{route}?for=&group_wait=&group_interval=&repeat_interval=&send_resolved=&since=&open="""
    route = require_route(request)
    query = Query(request, (*_PREVIEW_FIELDS, "open"))
    form = RoutePreviewForm(route, query)
    visible = visible_to(request)

    preview = None
    preview_parameters = {name: form.typed[name] for name in _PREVIEW_FIELDS if name in query}
    if preview_parameters and not form.problems and not is_live_update():
        preview = await compute_preview(visible, form, request.app[PREVIEW_LOCK])

    receiver = await read_receiver(visible, route)
    last = receiver.last_attempted
    log = await read_delivery_list(
        visible.alerts,
        await visible.alerts.deliveries(DeliveryFilter(routes=[route.name]), _MAX_RECENT_DELIVERIES),
        query.text("open") or (last.id if last and last.last_error else ""),
        path=url_for_route(route.name),
        parameters=preview_parameters,
        routes=[route.name],
    )
    return render(
        request,
        "alerts/route.html",
        status=400 if form.problems else 200,
        route=route,
        group_interval_s=get_group_interval_s(route),
        sentence=list(describe_route(route)),
        on_with_critical=suggest_sending_critical(route),
        receiver=receiver,
        sources=Sources(visible.unfiltered.config),
        where=visible.alerts.describe_receiver(route),
        log=log,
        form=form,
        preview=preview,
        describe_clusters=partial(_describe_clusters, visible),
        spans=format_spans(PREVIEW_SPANS_MS),
        name=forms.read_remembered_name(request),
        may_test=get_permissions(request).operates_some,
    )


def suggest_sending_critical(route: AlertConfig) -> str:
    """Return the `on` that adds critical alerts to a route for lost sessions. A command may restart servers."""
    return "" if runs_command(route) else add_critical_to_on(route)


async def send_test(request: web.Request) -> web.Response:
    """POST /alerts/routes/{route}/test (by)"""
    route = require_route(request)
    require_operator_somewhere(require_person(request))

    async def queue_test(by: str) -> str:
        test = await request.app[ZKDASH].alerts.actions.send_test(route.name, by)
        await write_audit_entry(request, "route-test", f"route {route.name}", by=by)
        return with_query(url_for_route(route.name), {"open": test.id})

    return await submit_action(request, queue_test, "tested")


def _describe_clusters(visible: Visible, incident: Incident) -> str:
    labels = [visible.clusters.label(name) for name in visible.alerts.list_affected_clusters(incident)]
    if len(labels) > _MAX_NAMED_CLUSTERS:
        return f"{labels[0]} and {len(labels) - 1:,} more on the same servers"
    return listed(labels)


def require_route(request: web.Request) -> AlertConfig:
    """Return the route in the URL. Raises 404."""
    route = visible_to(request).alerts.route(request.match_info["route"])
    if route is None:
        raise web.HTTPNotFound(text="Receiver not found. It may have been renamed or removed.")
    return route


class RoutePreviewForm:
    """A route with changed settings to preview. `typed` are the form's fields, `problems` their errors."""

    def __init__(self, route: AlertConfig, query: Query) -> None:
        self.configured_route = route
        self.problems: dict[str, str] = {}

        self.typed = _format_settings(route) | {"since": _DEFAULT_PREVIEW_SPAN}
        for name in _PREVIEW_FIELDS:
            if name in query and query.text(name).strip():
                self.typed[name] = query.text(name).strip()

        if self.typed["since"] not in PREVIEW_SPANS_MS:
            self.problems["since"] = f"since: expected one of {', '.join(PREVIEW_SPANS_MS)}."
        self.route = self._apply_typed_settings(route)

    @property
    def differs_from_configuration(self) -> bool:
        """Whether any setting differs from the configuration."""
        return self.route != self.configured_route

    @property
    def changed_settings(self) -> list[str]:
        """The lines of the configuration that would make the previewed settings permanent."""
        configured = _format_settings(self.configured_route)
        return [
            f"{key} = {'' if text == _BY_SEVERITY else text}".rstrip()
            for key, text in _format_settings(self.route).items()
            if text != configured[key]
        ]

    @property
    def span_ms(self) -> int:
        """How far to look back, in ms."""
        return PREVIEW_SPANS_MS.get(self.typed["since"], PREVIEW_SPANS_MS[_DEFAULT_PREVIEW_SPAN])

    def _apply_typed_settings(self, route: AlertConfig) -> AlertConfig:
        """Return the route with the entered settings, parsed like those in the configuration."""
        configured_texts = _format_settings(route)
        for field in fields(AlertConfig):
            option = field.metadata.get("option")
            if option is None or option.key not in _PREVIEW_SETTINGS:
                continue
            text = self.typed[option.key]
            if text == configured_texts[option.key]:
                continue

            if option.key == "group_interval":
                route = replace(route, is_group_interval_set=True)
            is_group_wait = option.key == "group_wait"
            if is_group_wait and text == _BY_SEVERITY:
                text = ""
            try:
                route = replace(route, **{field.name: option.parse(text)})
            except ValueError as error:
                alternative = f", or {_BY_SEVERITY}" if is_group_wait else ""
                self.problems[option.key] = f"{option.key}: {error}{alternative}."
        return route


@dataclass(frozen=True, slots=True)
class Preview:
    """The messages that a route would have sent since a time (UTC ms), newest first.

    `cut`: whether older events were left out because there are too many. `configured` is the number of messages with
    the configured settings, None if the previewed ones are the same.
    """

    since: int
    now: int
    events: int
    cut: bool
    total: int
    kinds: Mapping[str, int]
    messages: list[PastMessage]
    configured: int | None = None


async def compute_preview(visible: Visible, form: RoutePreviewForm, lock: asyncio.Lock) -> Preview:
    """Preview the messages that a route would have sent. Raises the store's exceptions."""
    dashboard = visible.unfiltered
    now = now_ms()
    since = now - form.span_ms
    events, is_truncated = await read_events_since(
        dashboard.store, since, MAX_PREVIEW_EVENTS, visible.events.limit_to_visible(), visible.clusters.teams
    )
    silences = await visible.alerts.find_silences_since(since)

    async def replay_route(route: AlertConfig) -> list[PastMessage]:
        return await asyncio.to_thread(
            replay,
            route,
            in_thread_slices(events),
            silences,
            now,
            alerting=dashboard.config.alerting,
            cluster_lookup=dashboard.alerts.names,
        )

    async with lock:
        messages = await replay_route(form.route)
        count_as_configured = (
            len(await replay_route(form.configured_route)) if form.differs_from_configuration else None
        )

    newest_first = []
    for message in reversed(messages[-_MAX_PREVIEW_MESSAGES:]):
        incidents = tuple(visible.reader.redact_incident(incident) for incident in message.incidents)
        newest_first.append(message._replace(incidents=incidents))

    return Preview(
        since=events[0].at if is_truncated else since,
        now=now,
        events=len(events),
        cut=is_truncated,
        total=len(messages),
        kinds=Counter(message.kind for message in messages),
        messages=newest_first,
        configured=count_as_configured,
    )


def _format_settings(route: AlertConfig) -> dict[str, str]:
    """Return the settings that can be changed, as written in the configuration."""
    return {
        "for": _format_seconds(route.for_s),
        "group_wait": _BY_SEVERITY if route.group_wait_s is None else _format_seconds(route.group_wait_s),
        "group_interval": _format_seconds(get_group_interval_s(route)),
        "repeat_interval": "never" if route.repeat_interval_s is None else _format_seconds(route.repeat_interval_s),
        "send_resolved": "yes" if route.notifies_resolved else "no",
    }


def _format_seconds(seconds: float) -> str:
    """Format seconds as in the configuration: 0s, 30s, 5m, 4h."""
    for size, unit in ((86_400, "d"), (3600, "h"), (60, "m")):
        if seconds and seconds % size == 0:
            return f"{seconds / size:g}{unit}"
    return f"{seconds:g}s"
