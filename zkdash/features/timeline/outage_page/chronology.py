"""Word what happened in an outage as the entries of one chronology. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from zkdash.alerts.incidents import Incident
from zkdash.common.events import Cause, EventKind, State, explain
from zkdash.common.words import as_sentence
from zkdash.ensemble.server_states import ServerState, ServerStateChange, find_resumed_leaders
from zkdash.features.timeline.outage_page.recording import Recording
from zkdash.timeline.events import Event
from zkdash.timeline.wording import describe_event, is_momentary
from zkdash.web.components.alert_history import Entry, EntryKind
from zkdash.web.core.words import SEVERITY_SYMBOLS, choose_event_symbol, explain_incident, format_alert_name

ENTRIES_AT_EACH_END = 60
_FAILURE_WORDS = {
    ServerState.READ_ONLY: "is read-only",
    ServerState.NOT_SERVING: "is up but not serving requests",
    ServerState.DOWN: "is down",
    ServerState.SILENT: "isn't responding",
    ServerState.NOT_REACHABLE: "is unreachable",
    ServerState.CLOSING: "is closing connections",
    ServerState.ODD: "is sending unexpected responses",
    ServerState.NOT_PROBED: "is no longer probed",
}
_RUNNING_STATES = (ServerState.READ_ONLY, ServerState.NOT_SERVING, ServerState.ODD)


def list_recorded_entries(recording: Recording, alerts: Sequence[Incident]) -> list[Entry]:
    """Return the changes of the servers and the session, and the rules that opened none of these alerts."""
    still_leads = find_resumed_leaders(recording.changes)
    entries = [
        _describe_change(change, still_leads.get(change))
        for change in recording.changes
        if change.at > recording.period.start and _is_news(change)
    ]

    alert_event_ids = {alert.opened_event_id for alert in alerts} | {alert.resolved_event_id for alert in alerts}
    for event in recording.events:
        if event.kind in (EventKind.STATE, EventKind.NOTICE):
            entries.append(_describe_session_event(event))
        elif event.kind is EventKind.RULE and event.id not in alert_event_ids and not is_momentary(event.rule):
            entries.append(_to_entry(event, EntryKind.ALERTS))
    return entries


def _is_news(change: ServerStateChange) -> bool:
    if change.was is None:
        return not change.now.serves
    return change.was is not change.now or change.restarted or change.now is ServerState.LEADER


def _describe_change(change: ServerStateChange, still_leads: bool | None) -> Entry:
    """Describe a change. `still_leads` is None unless the server responds as the leader that it was before."""
    details = ["Restarted"] if change.restarted and change.was is not change.now else []
    if not change.now.serves:
        words = _FAILURE_WORDS[change.now]
        if change.why and change.now is not ServerState.NOT_SERVING:  # whose reason says the same again
            details.append(as_sentence(change.why))
    elif still_leads is not None:
        words = "is back up"
        details.append("Still the leader" if still_leads else "Another server is the leader now")
    elif change.restarted and change.was is change.now:
        words = "restarted"
    elif change.now is ServerState.LEADER:
        words = "elected leader" if change.epoch is None else f"elected leader (epoch {change.epoch})"
    elif change.was is not None and change.was.serves:
        words = f"changed from {change.was} to {change.now}"
    else:
        words = "is back up"

    return Entry(
        at=change.at,
        kind=EntryKind.SERVERS,
        text=f"{change.server} {words}",
        detail=". ".join(details),
        symbol=_choose_server_symbol(change.now),
    )


def _choose_server_symbol(state: ServerState) -> str:
    if state.serves:
        return "connected"
    if state in _RUNNING_STATES:
        return "suspended"
    return "lost" if state.fails else "unknown"


def _describe_session_event(event: Event) -> Entry:
    entry = _to_entry(event, EntryKind.SESSION)
    if event.to_state is None or event.cause in (Cause.STARTING, Cause.STOPPED):
        return entry

    detail = explain(event.cause, event.reason).rstrip(".")
    if event.to_state is State.CONNECTED and event.server:
        detail = f"{'Same' if event.cause is Cause.RECONNECTED else 'New'} session on {event.server}"
    return replace(entry, text=f"Session {event.to_state}", detail=detail)


def _to_entry(event: Event, kind: EntryKind) -> Entry:
    text = describe_event(event).rstrip(".")
    return Entry(at=event.at, kind=kind, text=text, symbol=choose_event_symbol(event), event_id=event.id)


def list_alert_entries(alerts: Iterable[Incident], events: Iterable[Event]) -> list[Entry]:
    """Return when each alert fired, began to flap and ended. A loss is dated back, so only its event has that time."""
    time_by_event = {event.id: event.at for event in events}
    entries = []
    for alert in alerts:
        name = name_alert(alert)
        fired = Entry(
            at=time_by_event.get(alert.opened_event_id, alert.opened_at),
            kind=EntryKind.ALERTS,
            text=f"Alert fired: {name}",
            symbol=SEVERITY_SYMBOLS.get(alert.severity, "unknown"),
        )
        if alert.is_from_rule:  # otherwise, the transition beside it gives the reason
            fired = replace(fired, detail=explain_incident(alert), event_id=alert.opened_event_id)
        entries.append(fired)

        if alert.is_flapping:
            text = f"Alert started flapping: {name}"
            entries.append(Entry(at=alert.flapping_since, kind=EntryKind.ALERTS, icon="activity", text=text))
        if not alert.is_open:
            entries.append(_describe_end(alert))
    return entries


def _describe_end(alert: Incident) -> Entry:
    if alert.is_unwatched:
        text = f"Alert closed: {name_alert(alert)}"
        return Entry(at=alert.resolved_at, kind=EntryKind.ALERTS, text=text, detail=as_sentence(alert.resolved_why))
    return Entry(at=alert.resolved_at, kind=EntryKind.ALERTS, icon="check", text=f"Alert resolved: {name_alert(alert)}")


def name_alert(alert: Incident) -> str:
    """Return "lost", or "server down (zk2:2181)"."""
    name = format_alert_name(alert)
    return f"{name} ({alert.subject})" if alert.subject else name


def drop_middle(entries: Sequence[Entry]) -> list[Entry]:
    """Return the first and the last entries, and everything that people wrote between them."""
    middle = range(ENTRIES_AT_EACH_END, len(entries) - ENTRIES_AT_EACH_END)
    return [entry for index, entry in enumerate(entries) if index not in middle or entry.kind is EntryKind.NOTES]


def format_offset(offset_ms: int) -> str:
    """Format the time since the start of an outage: "−1:20", "0:00", "+2:03:20"."""
    minutes, seconds = divmod(abs(offset_ms) // 1000, 60)
    hours, minutes = divmod(minutes, 60)
    text = f"{hours}:{minutes:02}:{seconds:02}" if hours else f"{minutes}:{seconds:02}"
    if abs(offset_ms) < 1000:
        return text
    return f"+{text}" if offset_ms > 0 else f"−{text}"
