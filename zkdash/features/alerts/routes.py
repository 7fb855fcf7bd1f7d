"""Alert routes, with a preview of what they would have sent for past events: GET /alerts/routes/{route}."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, fields, replace

from aiohttp import web

from zkdash.alerts.replay import PastMessage, events_since, replay
from zkdash.common.clock import now_ms
from zkdash.common.spans import span_words, spans_ms
from zkdash.config.alerts import AlertConfig
from zkdash.store.deliveries import DeliveryFilter
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.elements import is_update
from zkdash.web.core.forms import submit_action
from zkdash.web.core.permissions import permissions_of, require_operator_somewhere, require_person
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for_route
from zkdash.web.core.visibility import Visible, visible_to

RECENT = 10
"""The maximum number of deliveries on a route's page, newest first."""
FIELDS = ("for", "group_wait", "group_interval", "repeat_interval", "send_resolved", "since")
SPANS_MS = spans_ms("1d", "3d", "7d", "30d")
SPAN_DEFAULT = "7d"
MOST_EVENTS = 20_000
"""How many of the newest events a preview uses. This takes a few seconds; `zkdash alerts replay` uses more."""
MOST_SHOWN = 200
"""The maximum number of messages in the preview, newest first."""
PREVIEWING: web.AppKey[asyncio.Lock] = web.AppKey("previewing")
"""Held during a preview: only one runs at a time, because it uses a whole CPU core."""
BY_SEVERITY = "by severity"
"""Shown in the form if `group_wait` isn't set, because the default depends on the severity."""
TUNED = {
    one.name: one.metadata["option"]
    for one in fields(AlertConfig)
    if "option" in one.metadata and one.metadata["option"].key in FIELDS
}
"""The options that can be changed for a preview, by their fields in AlertConfig."""


async def show(request: web.Request) -> web.Response:
    """GET /alerts/routes/{route}?for=&group_wait=&group_interval=&repeat_interval=&send_resolved=&since="""
    route = find(request)
    query = Query(request, FIELDS)
    form = RouteTrial(route, {name: query.text(name) for name in FIELDS if name in query})
    return await page(request, route, form)


async def page(request: web.Request, route: AlertConfig, form: RouteTrial) -> web.Response:
    """Return the page with a preview for the form's values."""
    visible = visible_to(request)
    return render(
        request,
        "alerts/route.html",
        status=400 if form.problems else 200,
        route=route,
        failing=route.name in visible.alerts.failing(),
        where=visible.alerts.where(route),
        deliveries=await visible.alerts.deliveries(DeliveryFilter(routes=[route.name]), RECENT),
        form=form,
        seen=None if form.problems or is_update() else await look(visible, form, request.app[PREVIEWING]),
        spans=span_words(SPANS_MS),
        name=forms.remembered_name(request),
        may_test=permissions_of(request).operates_some,
    )


async def test(request: web.Request) -> web.Response:
    """POST /alerts/routes/{route}/test (by)"""
    route = find(request)
    require_operator_somewhere(require_person(request))

    async def do(by: str) -> str:
        await request.app[ZKDASH].alerts.send_test(route.name, by)
        await write_audit_entry(request, "route-test", f"route {route.name}", by=by)
        return url_for_route(route.name)

    return await submit_action(request, do, "tested")


def find(request: web.Request) -> AlertConfig:
    """Return the route in the URL. Raises 404."""
    route = visible_to(request).alerts.route(request.match_info["route"])
    if route is None:
        raise web.HTTPNotFound(
            text="There is no such route. Each route is an [alert:NAME] section of the configuration."
        )
    return route


class RouteTrial:
    """A route with changed settings to preview. `typed` are the form's fields, `problems` their errors."""

    def __init__(self, route: AlertConfig, asked: Mapping[str, str]) -> None:
        self.configured = route
        self.problems: dict[str, str] = {}
        self.typed = written(route) | {name: text.strip() for name, text in asked.items() if text.strip()}
        self.route = self._tuned(route)

    @property
    def differs(self) -> bool:
        """Whether any setting differs from the configuration."""
        return self.route != self.configured

    @property
    def since_ms(self) -> int:
        """How far to look back, in ms."""
        return SPANS_MS.get(self.typed["since"], SPANS_MS[SPAN_DEFAULT])

    def _tuned(self, route: AlertConfig) -> AlertConfig:
        """Return the route with the entered settings, parsed like those in the configuration."""
        typed, own = self.typed, written(route)
        if typed["since"] not in SPANS_MS:
            self.problems["since"] = f"since: write one of {', '.join(SPANS_MS)}."
        for name, option in TUNED.items():
            key, by_severity = option.key, option.key == "group_wait"
            if typed[key] != own[key]:
                try:
                    value = option.parse("" if by_severity and typed[key] == BY_SEVERITY else typed[key])
                    route = replace(route, **{name: value})
                except ValueError as error:
                    self.problems[key] = f"{key}: {error}{f', or {BY_SEVERITY}' if by_severity else ''}."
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


async def look(seen: Visible, tuning: RouteTrial, one_at_a_time: asyncio.Lock) -> Preview:
    """Preview the messages that a route would have sent. Raises the store's exceptions."""
    now = now_ms()
    since = now - tuning.since_ms
    events, cut = await events_since(seen.whole.store, since, MOST_EVENTS, seen.events.within())
    silences = await seen.alerts.silences()

    async def messages_to(route: AlertConfig) -> list[PastMessage]:
        whole = seen.whole
        return await asyncio.to_thread(replay, route, events, silences, now, whole.config.alerting, whole.alerts.names)

    async with one_at_a_time:
        messages = await messages_to(tuning.route)
        configured = len(await messages_to(tuning.configured)) if tuning.differs else None
    shown = [
        message._replace(incidents=tuple(map(seen.reader.word_incident, message.incidents)))
        for message in messages[: -MOST_SHOWN - 1 : -1]
    ]
    return Preview(
        since=events[0].at if cut else since,
        now=now,
        events=len(events),
        cut=cut,
        total=len(messages),
        kinds=Counter(message.kind for message in messages),
        messages=shown,
        configured=configured,
    )


def written(route: AlertConfig) -> dict[str, str]:
    """Return the settings that can be changed, as written in the configuration."""
    return {
        "for": span(route.for_s),
        "group_wait": BY_SEVERITY if route.group_wait_s is None else span(route.group_wait_s),
        "group_interval": span(route.group_interval_s),
        "repeat_interval": "never" if route.repeat_interval_s is None else span(route.repeat_interval_s),
        "send_resolved": "yes" if route.notifies_resolved else "no",
        "since": SPAN_DEFAULT,
    }


def span(seconds_: float) -> str:
    """Format seconds as in the configuration: 0s, 30s, 5m, 4h."""
    for size, unit in ((86_400, "d"), (3600, "h"), (60, "m")):
        if seconds_ and seconds_ % size == 0:
            return f"{seconds_ / size:g}{unit}"
    return f"{seconds_:g}s"
