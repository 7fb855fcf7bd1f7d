"""The page of an event, or of the outage that it belongs to: GET /timeline/events/{id}."""

from __future__ import annotations

from collections.abc import Sequence

from aiohttp import web

from zkdash.alerts.incidents import Incident
from zkdash.common.events import Cause, EventKind
from zkdash.ensemble.names import add_server_ids, map_to_brief_names
from zkdash.features.timeline.outage_page.lookup import require_outage
from zkdash.features.timeline.outage_page.pages import render_outage_page
from zkdash.features.timeline.story_view import (
    require_event,
)
from zkdash.store.deliveries import DeliveryFilter
from zkdash.store.errors import StoreUnavailable
from zkdash.store.incidents import IncidentFilter
from zkdash.timeline.events import SESSIONS_SUBJECT, Event
from zkdash.timeline.wording import date_events, format_event_title, is_momentary
from zkdash.web.components.activity import ActivityRow, find_row_of_event
from zkdash.web.components.chronology import describe_alone
from zkdash.web.core.elements import is_live_update
from zkdash.web.core.permissions import get_policy, is_for_share_link
from zkdash.web.core.query import check_for_unknown_parameters, parse_id
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import url_for_incident
from zkdash.web.core.visibility import Visible, visible_to

MAX_NEIGHBOURING_EVENTS = 50
"""How many events in each direction are searched for the previous and the next transition."""
MAX_ALERTS_OF_RULE = 100
"""How many simultaneous alerts of a rule are searched for that of an event."""
MAX_DELIVERIES_SHOWN = 200
"""The maximum number of deliveries on an event's page, newest first."""


async def show_event(request: web.Request) -> web.Response:
    """GET /timeline/events/{id}. A share link of the first edition shows only the event."""
    if not get_policy(request).details:
        return await _render_event_page(request, await require_event(request))

    event = await _require_event_or_redirect(request)
    outage = await visible_to(request).outages.find_of_event(event)
    if outage is None:
        return await _render_event_page(request, event)
    return await render_outage_page(request, outage, event_id=event.id)


async def show_story(request: web.Request) -> web.Response:
    """GET /timeline/events/{id}/story"""
    check_for_unknown_parameters(request, allowed=("ask", "show"))  # links of earlier versions have `ask`
    if visible_to(request).outages.is_incomplete and get_policy(request).details:
        return await show_event(request)
    return await render_outage_page(request, await require_outage(request))


async def _require_event_or_redirect(request: web.Request) -> Event:
    """Return the event in the URL. A notification may link to one that isn't saved: then redirect to its alert."""
    visible = visible_to(request)
    try:
        return await require_event(request)
    except web.HTTPNotFound, StoreUnavailable:
        event_id = parse_id(request.match_info["id"])
        if event_id is None or not visible.events.lacks_recent or is_live_update() or is_for_share_link(request):
            raise
        alerts = await visible.alerts.find_incidents_of_event(event_id)
        if not alerts:
            raise
        raise web.HTTPSeeOther(url_for_incident(alerts[-1].id)) from None


async def _render_event_page(request: web.Request, event: Event) -> web.Response:
    visible = visible_to(request)
    headline = "client sessions expired" if event.subject == SESSIONS_SUBJECT else format_event_title(event)
    headline = add_server_ids(headline, map_to_brief_names(visible.unfiltered.ensemble.latest(event.cluster)))
    earlier_events = await visible.events.find(clusters=[event.cluster], before=event.id, limit=MAX_NEIGHBOURING_EVENTS)
    later_events = await visible.events.find(clusters=[event.cluster], after=event.id, limit=MAX_NEIGHBOURING_EVENTS)
    began_at = date_events([*earlier_events, event])[event.id]
    return render(
        request,
        "timeline/event.html",
        title=f"{visible.clusters.label(event.cluster)}: {headline}",
        event=event,
        began_at=began_at,
        row=await _find_row(request, event, began_at),
        shows_reason=is_momentary(event.rule),  # its row has only the title
        is_watched=visible.clusters.get(event.cluster) is not None,
        sees_clients=visible.reader.sees_clients(event.cluster),
        about=await visible.events.get(event.about) if event.about is not None else None,
        notices=await visible.events.find_notices(event.id),
        previous_event=earlier_events[0] if earlier_events else None,
        next_event=later_events[0] if later_events else None,
        lasted_ms=_find_state_duration_ms(event, later_events),
        is_ongoing=_is_state_ongoing(visible, event),
        incidents=await _find_alerts(visible, event),
        deliveries=await visible.alerts.deliveries(DeliveryFilter(event=event.id), MAX_DELIVERIES_SHOWN),
        max_deliveries=MAX_DELIVERIES_SHOWN,
    )


async def _find_row(request: web.Request, event: Event, began_at: int) -> ActivityRow:
    """Return the event's row in *All events*. That may be about something else, which a share link doesn't show."""
    row = None if is_for_share_link(request) else await find_row_of_event(visible_to(request), event, began_at)
    return row or ActivityRow(event.cluster, began_at, describe_alone(event, began_at), event)


async def _find_alerts(visible: Visible, event: Event) -> list[Incident]:
    """Return the alerts that an event opened or resolved, or else the one that was already open when it fired."""
    alerts = await visible.alerts.find_incidents_of_event(event.id)
    if alerts or event.cause is not Cause.FIRING:
        return alerts
    filters = IncidentFilter(clusters=(event.cluster,), rules=(event.rule,), since=event.at, until=event.at + 1)
    open_alerts = await visible.alerts.find_incidents(filters, MAX_ALERTS_OF_RULE)
    return [alert for alert in open_alerts if alert.subject == event.subject]


def _find_state_duration_ms(event: Event, later_events: Sequence[Event]) -> int | None:
    """Return how long the state lasted that started with the event, or None if that's unknown."""
    next_transition = next((later for later in later_events if later.kind is EventKind.STATE), None)
    if next_transition is None or next_transition.from_state is not event.to_state:
        return None
    return next_transition.lasted_ms


def _is_state_ongoing(visible: Visible, event: Event) -> bool:
    """Return whether the cluster is still in the state that started with the event."""
    cluster = visible.clusters.get(event.cluster)
    return cluster is not None and cluster.status.since == event.at and cluster.status.state is event.to_state
