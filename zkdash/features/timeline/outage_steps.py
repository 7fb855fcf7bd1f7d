"""The short sequence of events beside the list of outages. The outage's page has the details."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from zkdash.alerts.incidents import Incident
from zkdash.common.events import EventKind
from zkdash.features.clusters import sequence
from zkdash.features.clusters.sequence import EventLine
from zkdash.status.outages import Outage
from zkdash.store.deliveries import DeliveryFilter
from zkdash.timeline.events import Event
from zkdash.timeline.wording import describe_event, format_event_title
from zkdash.web.components.notified import describe_delivery
from zkdash.web.core.urls import url_for_event, url_for_incident
from zkdash.web.core.visibility import Visible

PROBE_MARGIN_MS = 10_000
"""Servers' changes this long before or after an outage belong to it, because they're probed only every few seconds."""
MAX_EVENTS = 200
MAX_DELIVERIES = 30


async def read_steps(visible: Visible, outage: Outage, now: int) -> list[EventLine]:
    """Return what happened in an outage, oldest first. Raises StoreUnavailable."""
    end = outage.end_as_of(now)
    events = await visible.events.find(
        clusters=[outage.cluster], after=outage.event_id - 1, since=outage.started_at, until=end + 1, limit=MAX_EVENTS
    )
    steps = _describe_events(events, outage)

    since = outage.started_at - PROBE_MARGIN_MS
    changes = await visible.unfiltered.server_states.between(outage.cluster, since, end + PROBE_MARGIN_MS)
    server_lines = sequence.drop_transient_roles(sequence.describe_server_changes(outage.cluster, changes))
    steps += [line for line in server_lines if line.at >= since]

    alerts = await visible.outages.find_alerts(outage)
    main_alert = min(alerts, key=lambda alert: (alert.rule != outage.rule, alert.severity.rank), default=None)
    if main_alert is not None:
        alert_steps = await _read_alert_steps(visible, main_alert)
        steps += [step for step in alert_steps if step.at >= since]  # one that flaps has earlier outages, too
    return sorted(steps, key=lambda step: step.at)


def _describe_events(events: Sequence[Event], outage: Outage) -> list[EventLine]:
    """Describe the events of zkdash's session and of the outage's rule. Each application has its own outage."""
    session_events = [event for event in events if event.kind in (EventKind.STATE, EventKind.NOTICE)]
    lines = list(sequence.describe_events(session_events))
    for event in events:
        if event.rule != outage.rule:
            continue
        if not outage.application_title:
            lines.append(EventLine(event.at, format_event_title(replace(event, subject="")), url_for_event(event.id)))
        elif event.subject in (outage.subject, outage.subject.partition(" ")[0]):  # the reader may not see its path
            lines.append(EventLine(event.at, describe_event(event), url_for_event(event.id)))
    return lines


async def _read_alert_steps(visible: Visible, incident: Incident) -> list[EventLine]:
    """Return who was notified of an alert, and who acknowledged it."""
    href = url_for_incident(incident.id)
    steps = []
    for delivery in await visible.alerts.deliveries(DeliveryFilter(incidents=[incident.id]), MAX_DELIVERIES):
        line = describe_delivery(delivery)
        if line.at and not line.ahead:
            steps.append(EventLine(line.at, line.text, href))

    if incident.acknowledged_at is not None:
        text = f"Acknowledged by {incident.acknowledged_by}"
        if incident.acknowledged_note:
            text += f": “{incident.acknowledged_note}”"
        steps.append(EventLine(incident.acknowledged_at, text, href))
    return steps
