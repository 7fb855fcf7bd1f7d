"""The latest events of a cluster, its servers and its alerts in one list."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from markupsafe import Markup

from zkdash.alerts.current import ClusterAlerts
from zkdash.common.clock import now_ms
from zkdash.ensemble.names import name_servers_on_shared_hosts
from zkdash.ensemble.server_states import ServerStateChange
from zkdash.status.outages import Outage
from zkdash.web.components.alert_history import Entry, EntryKind, list_acknowledgements, sort_by_time
from zkdash.web.components.chronology import list_entries
from zkdash.web.components.outage import choose_outage_symbol, format_heading, name_excuse
from zkdash.web.core.rendering import fragment
from zkdash.web.core.urls import url_for_incident, url_for_outage
from zkdash.web.core.visibility import Visible

MAX_LINES = 8
MAX_READ_EVENTS = 4 * MAX_LINES
"""More events are read than listed, because some get no line."""
RECENT_EVENTS_PERIOD_MS = 24 * 3_600_000


async def render_recent_events(
    visible: Visible, cluster: str, changes: Sequence[ServerStateChange], outages: Iterable[Outage]
) -> Markup:
    """Render a cluster's latest events, with its servers' changes and its outages. Raises StoreUnavailable."""
    since = now_ms() - RECENT_EVENTS_PERIOD_MS
    events = await visible.events.find(clusters=[cluster], since=since, limit=MAX_READ_EVENTS)
    alerts = visible.unfiltered.alerts.current.get(cluster)
    # These alerts aren't worded for the reader, who may not be allowed to read a note.
    without_notes = [replace(alert, acknowledged_note="") for group in alerts.groups for alert in group.incidents]

    entries = [
        *(entry for entry in list_entries(events[::-1], changes, since) if entry.at and entry.at >= since),
        *_describe_notifications(visible, alerts),
        *list_acknowledgements(without_notes),
        *describe_outages(outages),
    ]
    newest = sort_by_time(entries)[::-1][:MAX_LINES]
    ids = name_servers_on_shared_hosts(visible.unfiltered.ensemble.latest(cluster))
    return fragment("clusters/_recent_events.html", entries=newest, ids=ids, is_store_unavailable=False)


def describe_outages(outages: Iterable[Outage]) -> Iterator[Entry]:
    """Yield an entry for each outage that has ended. It stands at its end, above the steps that led to it."""
    for outage in outages:
        if outage.ended_at is not None:
            yield Entry(
                at=outage.ended_at,
                kind=EntryKind.ALERTS,
                text=format_heading(outage),
                detail=name_excuse(outage),
                symbol=choose_outage_symbol(outage),
                source_url=url_for_outage(outage.id),
            )


def _describe_notifications(visible: Visible, alerts: ClusterAlerts) -> Iterator[Entry]:
    """Yield an entry for each message about open incidents. One message may be about several."""
    incidents = [incident for group in alerts.groups for incident in group.incidents]
    described_messages: set[tuple[str, int]] = set()
    for notification in alerts.notifications:
        progress = alerts.progress.get((notification.incident_id, notification.route))
        if progress is None or progress.first_sent_at is None:
            continue
        if not visible.reader.sees_route(notification.route, incidents):
            continue

        message = (notification.route, progress.first_sent_at)  # one message may be about several incidents
        if message not in described_messages:
            described_messages.add(message)
            yield Entry(
                at=progress.first_sent_at,
                kind=EntryKind.NOTIFICATIONS,
                icon="bell",
                text=f"Notified {notification.route}",
                source_url=url_for_incident(notification.incident_id),
            )
