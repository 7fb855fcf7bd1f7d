"""What zkdash and people did about alerts, as entries of a chronology."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from zkdash.alerts.causes import IncidentGroup
from zkdash.alerts.deliveries import Delivery
from zkdash.alerts.incidents import Incident
from zkdash.alerts.queries import NotificationRecords
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.web.components.notified import (
    NO_MATCHING_ROUTE,
    ONLY_HIDDEN_ROUTES,
    NotificationLine,
    describe_delivery,
    describe_group_notifications,
    find_visible_escalation,
)
from zkdash.web.core.urls import url_for_delivery, url_for_incident, url_for_route, url_for_silence
from zkdash.web.core.visibility import VisibleAlerts

MAX_DELIVERIES = 100


class EntryKind(enum.StrEnum):
    SERVERS = "servers"
    SESSION = "session"
    ALERTS = "alerts"
    NOTIFICATIONS = "notifications"
    NOTES = "notes"


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """A line of a chronology. It's marked with an `icon`, or else with the `symbol` of a state."""

    at: int | None
    """UTC ms; None if it hasn't happened yet."""
    kind: EntryKind
    text: str
    detail: str = ""
    icon: str = ""
    symbol: str = "unknown"
    href: str = ""
    source_url: str = ""
    """The page of its server, event or alert. Short lists link its time to that, or else to `href`."""
    repeats: tuple[Entry, ...] = ()
    """The alerts that only say the same again."""
    event_id: int | None = None
    has_failed: bool = False
    keeps_addresses: bool = False
    """Whether it's about the addresses of servers, so that their names can't stand in for them."""
    edit_url: str = ""
    """Where operators of `edit_clusters` can change it."""
    edit_clusters: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class NotificationHistory:
    """`first_sent_at` is when a receiver first accepted a message (UTC ms); None if none has, or if that's unknown."""

    deliveries: Sequence[Delivery] = ()
    """Newest first."""
    remarks: Sequence[Entry] = ()
    """What will be sent, and what wasn't and why."""
    escalation: NotificationLine | None = None
    first_sent_at: int | None = None
    is_unrouted: bool = False
    """Whether no route matches the incidents."""

    @property
    def entries(self) -> list[Entry]:
        return [*list_deliveries(self.deliveries), *self.remarks]


def sort_by_time(entries: Iterable[Entry]) -> list[Entry]:
    """Return the entries oldest first, followed by those without a time."""
    return sorted(entries, key=lambda entry: (entry.at is None, entry.at or 0))


async def read_notification_history(
    alerts: VisibleAlerts,
    incidents: Sequence[Incident],
    group: IncidentGroup,
    *,
    began_at: int = 0,
    about: Incident | None = None,
) -> NotificationHistory:
    """Return who was notified of incidents, who will be for their `group`, and who wasn't. Raises StoreUnavailable.

    What was sent before the problem `began_at` (UTC ms) was about something else, so it isn't its first message.
    On the page `about` one alert, only the silences that muted this one are listed.
    """
    if not alerts.reader.policy.receivers:
        return NotificationHistory()

    incident_ids = [incident.id for incident in incidents]
    records = await alerts.read_notification_records(incident_ids, max_deliveries=MAX_DELIVERIES, now=now_ms())
    deliveries = records.deliveries

    entries = []
    lines = _describe_other_routes(alerts, incidents, group, records)
    for line in lines:
        if alerts.reader.sees_route(line.route, incidents):
            entries.append(_to_entry(line, url_for_route(line.route)))

    first_sent_at = min(
        (each.sent_at for each in deliveries if each.sent_at and each.created_at >= began_at), default=None
    )
    if not deliveries and not entries:
        text = ONLY_HIDDEN_ROUTES.text if lines else NO_MATCHING_ROUTE
        entries.append(Entry(at=None, kind=EntryKind.NOTIFICATIONS, icon="bell-off", text=text))
    elif len(deliveries) == MAX_DELIVERIES:
        text = f"Only the last {MAX_DELIVERIES} notifications are listed"
        entries.append(Entry(at=None, kind=EntryKind.NOTIFICATIONS, icon="bell", text=text))
        first_sent_at = None
    escalation = find_visible_escalation(alerts, group, records.notifications)
    remarks = entries + _list_silence_entries(records, about)
    return NotificationHistory(deliveries, remarks, escalation, first_sent_at, is_unrouted=not deliveries and not lines)


def list_deliveries(newest_first: Sequence[Delivery]) -> list[Entry]:
    return [_to_entry(describe_delivery(each), url_for_delivery(each.id)) for each in reversed(newest_first)]


def _describe_other_routes(
    alerts: VisibleAlerts, incidents: Sequence[Incident], group: IncidentGroup, records: NotificationRecords
) -> list[NotificationLine]:
    """Return a line for each route that has none of these deliveries, or is about to get another."""
    is_open = any(incident.is_open for incident in incidents)
    expected = alerts.list_expected_notifications(group) if is_open else ()

    routes_with_delivery = {delivery.route for delivery in records.deliveries}
    lines = describe_group_notifications(incidents, records.notifications, records.progress, expected)
    return [line for line in lines if line.ahead or line.route not in routes_with_delivery]


def _to_entry(line: NotificationLine, href: str) -> Entry:
    if line.ahead and line.at:
        text = f"{line.text} {format_iso_time(line.at)}"
        return Entry(at=None, kind=EntryKind.NOTIFICATIONS, icon="clock", text=text, href=href)
    return Entry(at=line.at, kind=EntryKind.NOTIFICATIONS, icon="bell", text=line.text, href=href, has_failed=line.bad)


def _list_silence_entries(records: NotificationRecords, about: Incident | None) -> list[Entry]:
    """Return an entry for the first time that each silence held back one of the incidents."""
    mutes = []
    for incident_id, mutes_of_incident in records.mutes.items():
        if about is None or incident_id == about.id:
            mutes += mutes_of_incident

    entry_by_silence: dict[int, Entry] = {}
    for mute in sorted(mutes, key=lambda mute: mute.at):
        text = f"Silenced: {mute.reason}" if mute.reason else f"Muted by silence {mute.silence_id}"
        if mute.is_maintenance:
            text = f"In maintenance: {mute.reason}" if mute.reason else "In maintenance"
        href = url_for_silence(mute.silence_id)
        entry = Entry(at=mute.at, kind=EntryKind.NOTIFICATIONS, icon="bell-off", text=text, href=href)
        entry_by_silence.setdefault(mute.silence_id, entry)
    return list(entry_by_silence.values())


_WORDS_BY_RESPONSE = {"acknowledged": "Acknowledged", "unacknowledged": "Acknowledgement removed", "noted": "Note"}


def list_acknowledgements(incidents: Iterable[Incident]) -> list[Entry]:
    """Return an entry for each response of a person, which may cover several of the incidents."""
    incident_by_response = {response: incident for incident in incidents for response in incident.responses}
    for response in [each for each in incident_by_response if each.note]:  # other alerts have it without its note
        incident_by_response.pop(response._replace(note=""), None)
    return [
        Entry(
            at=response.at,
            kind=EntryKind.NOTES,
            icon="check" if response.kind == "acknowledged" else "file-text",
            text=f"{_WORDS_BY_RESPONSE[response.kind]} by {response.by}",
            detail=response.note,
            source_url=url_for_incident(incident.id),
        )
        for response, incident in incident_by_response.items()
        if response.note or response.kind != "noted"  # the reader may not read it
    ]
