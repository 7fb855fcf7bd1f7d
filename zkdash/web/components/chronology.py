"""Word what happened in a cluster, for every page that lists it. Pure. Times are UTC ms.

Each fact has one entry. Alerts that only repeat it are folded into that entry.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from zkdash.alerts.causes import JOIN_WINDOW_MS
from zkdash.alerts.incidents import NO_LEADER, STATE_RULES, SUSPENDED, Incident
from zkdash.apps.changes import FAILURE_RULES
from zkdash.common.events import CAUSE_WORDS, Cause, EventKind, State, explain
from zkdash.common.words import as_sentence, capitalise
from zkdash.ensemble.server_states import (
    STATES_WITHOUT_RESPONSE,
    ServerState,
    ServerStateChange,
    find_resumed_leaders,
    merge_stops,
)
from zkdash.status.evidence import RESTART_DETECTION_MS
from zkdash.timeline.events import Event
from zkdash.timeline.wording import date_events, describe_event, format_subject, is_momentary
from zkdash.web.components.alert_history import Entry, EntryKind, sort_by_time
from zkdash.web.core.urls import url_for_event, url_for_incident, url_for_server
from zkdash.web.core.words import choose_alert_symbol, choose_event_symbol, explain_incident, format_alert_name

MONITORING_CAUSES = (Cause.STARTING, Cause.STOPPED)
"""These are about zkdash, and not about the cluster. *Recent activity* leaves them out."""
ENTRIES_AT_EACH_END = 60
ROLE_SETTLING_MS = 5000
"""A role that a server keeps for less than this is only a step of an election."""
SAME_FACT_MS = 15_000
"""How far apart a server's change and the start or end of a rule's condition may be, if they're the same fact."""
SAME_READING_MS = 5000
"""How long after the reading of an application the changes in it may be recorded."""
_RULES_ABOUT_SERVER_STATES = ("server-down", "quorum-at-risk", NO_LEADER)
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


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerEntry(Entry):
    """A change of a server. `previous_leader` is only set for an election, if it's known."""

    is_election: bool
    previous_leader: str


@dataclass(frozen=True, slots=True, kw_only=True)
class _AlertStep:
    """The start or the end of an alert, whose condition changed at `changed_at`."""

    entry: Entry
    rule: str
    subject: str
    is_start: bool
    changed_at: int
    event_id: int | None


def list_entries(
    events: Sequence[Event], changes: Sequence[ServerStateChange], since: int, alerts: Sequence[Incident] = ()
) -> list[Entry]:
    """Return what the servers, the session, applications and alerts did, oldest first.

    `events` and `changes` are in order. Of the changes up to `since`, only failures are listed: they explain the rest.
    """
    server_facts = _describe_changes(changes, since)
    event_entries = [_describe_event(event) for event in events if event.kind is not EventKind.RULE]
    entry_by_event = {entry.event_id: entry for entry in event_entries}
    application_changes = [event for event in events if event.kind is EventKind.APPLICATION]

    own_entries = [_describe_flapping(alert) for alert in alerts if alert.is_flapping]
    repeats_by_fact: dict[Entry, list[Entry]] = {}
    for step in _list_alert_steps(alerts, events):
        if is_momentary(step.rule):
            continue  # restarts and elections are among the changes of the servers
        if step.event_id is None:
            fact = None  # it was closed, and nobody saw the problem end
        elif step.rule in STATE_RULES:
            fact = entry_by_event.get(step.event_id) or entry_by_event.get(_find_own_transition(step, events))
        elif step.rule in FAILURE_RULES:
            fact = entry_by_event.get(_find_application_change(step, application_changes))
        else:
            fact = _find_server_fact(step, server_facts)
        if fact is None:
            own_entries.append(step.entry)
        else:
            repeats_by_fact.setdefault(fact, []).append(step.entry)

    facts = [*(entry for _change, entry in server_facts), *event_entries]
    folded = [_fold(fact, repeats_by_fact.get(fact, ())) for fact in facts]
    return sort_by_time([*folded, *own_entries])


def describe_alone(event: Event, at: int) -> Entry:
    """Return an entry for an event itself, even if lists fold it into another, or leave it out."""
    return replace(_describe_event(event), at=at)


def unfold(entries: Iterable[Entry]) -> list[Entry]:
    """Return the entries and what is folded into them, each at its own time."""
    return sort_by_time(each for entry in entries for each in (replace(entry, repeats=()), *entry.repeats))


def _fold(fact: Entry, repeats: Sequence[Entry]) -> Entry:
    """Return a fact with its alerts. An application's change has no colour of its own, so it takes their worst."""
    if repeats and fact.kind is EntryKind.ALERTS:
        symbols = [repeat.symbol for repeat in repeats]
        fact = replace(fact, symbol="lost" if "lost" in symbols else symbols[0])
    return replace(fact, repeats=tuple(sort_by_time(repeats)))


def _find_application_change(step: _AlertStep, changes: Sequence[Event]) -> int | None:
    """Return the id of the application's change that was found in the same reading as an alert's problem."""
    if not step.is_start:
        return None
    first = bisect_left(changes, step.changed_at, key=lambda event: event.at)
    last = bisect_right(changes, step.changed_at + SAME_READING_MS, key=lambda event: event.at)
    return next((event.id for event in changes[first:last] if event.subject == step.subject), None)


def _find_own_transition(step: _AlertStep, events: Sequence[Event]) -> int | None:
    """Paths of an ensemble share the alert of a common loss. Return the id of the same transition in this cluster."""
    state = State.SUSPENDED if step.rule == SUSPENDED else State.LOST
    transitions = (
        event
        for event in events
        if event.to_state is (state if step.is_start else State.CONNECTED)
        and event.cause not in MONITORING_CAUSES
        and -SAME_FACT_MS <= event.at - step.changed_at <= JOIN_WINDOW_MS
    )
    return next((event.id for event in transitions), None)


def _find_server_fact(step: _AlertStep, facts: Sequence[tuple[ServerStateChange, Entry]]) -> Entry | None:
    """Return the entry of the failure or the recovery that an alert only repeats."""
    if step.rule not in _RULES_ABOUT_SERVER_STATES:
        return None

    first = bisect_left(facts, step.changed_at - SAME_FACT_MS, key=lambda fact: fact[0].at)
    last = bisect_right(facts, step.changed_at + SAME_FACT_MS, key=lambda fact: fact[0].at)
    candidates = [
        (change, entry)
        for change, entry in facts[first:last]
        if step.subject in ("", change.server) and change.now.serves != step.is_start
    ]
    # A server that is up but not serving is usually the result of another one's failure.
    candidates.sort(key=lambda fact: (fact[0].now in _RUNNING_STATES, abs(fact[0].at - step.changed_at)))
    return candidates[0][1] if candidates else None


# Servers


def _describe_changes(changes: Sequence[ServerStateChange], since: int) -> list[tuple[ServerStateChange, Entry]]:
    lasting = _merge_changes(merge_stops(changes), since)
    still_leads = find_resumed_leaders(lasting)
    previous_leaders = _find_previous_leaders([change for change in lasting if change not in still_leads])
    found_again = _find_recoveries_in_gaps(lasting)

    def is_listed(change: ServerStateChange) -> bool:
        if change.at <= since:
            return change.now.fails
        return _is_news(change) or change in previous_leaders or change in found_again

    return [
        (change, _describe_change(change, still_leads.get(change), previous_leaders.get(change, "")))
        for change in filter(is_listed, lasting)
    ]


def list_elections(changes: Sequence[ServerStateChange], since: int) -> list[ServerStateChange]:
    """Return the changes after a time that lists show as elections. `changes` are sorted by time."""
    described = _describe_changes(changes, since)
    return [change for change, entry in described if isinstance(entry, ServerEntry) and entry.is_election]


def _find_recoveries_in_gaps(changes: Sequence[ServerStateChange]) -> set[ServerStateChange]:
    """Return the first observations of servers that have come back while zkdash wasn't monitoring."""
    recoveries = set()
    is_failing: dict[str, bool] = {}
    for change in changes:
        if change.was is None and change.now.serves and is_failing.get(change.server):
            recoveries.add(change)
        is_failing[change.server] = change.now.fails
    return recoveries


def _find_previous_leaders(changes: Sequence[ServerStateChange]) -> dict[ServerStateChange, str]:
    """Return who led before each change that proves an election, by another leader or another epoch."""
    leaders = (change for change in changes if change.now is ServerState.LEADER)
    return {
        change: previous.server
        for previous, change in pairwise(leaders)
        if (change.epoch != previous.epoch if change.epoch and previous.epoch else change.server != previous.server)
    }


def _merge_changes(changes: Sequence[ServerStateChange], since: int) -> list[ServerStateChange]:
    """Return one change for those of a server that are one fact. Only their result counts."""
    merged: list[ServerStateChange] = []
    index_by_server: dict[str, int] = {}
    for change in changes:
        index = index_by_server.get(change.server)
        if index is not None and merged[index].at > since and _are_one_fact(merged[index], change):
            first = merged[index]
            result = first if first.now is change.now else change
            epoch, restarted = change.epoch, first.restarted or change.restarted
            merged[index] = replace(result, was=first.was, epoch=epoch, restarted=restarted)
        else:
            index_by_server[change.server] = len(merged)
            merged.append(change)
    return sorted(merged, key=lambda change: change.at)


def _are_one_fact(change: ServerStateChange, next_change: ServerStateChange) -> bool:
    """During an election, a server passes through several roles within moments. And a restart is detected late."""
    if change.was is None or not change.now.serves or not next_change.now.serves:
        return False
    confirms_restart = change.was.fails and next_change.restarted and next_change.now is change.now
    is_same_start = confirms_restart and not change.restarted
    return next_change.at - change.at < (RESTART_DETECTION_MS if is_same_start else ROLE_SETTLING_MS)


def _is_news(change: ServerStateChange) -> bool:
    if change.was is None:
        return not change.now.serves
    if change.now in STATES_WITHOUT_RESPONSE:
        return True  # it's a new state, or a TLS error has begun or ended
    return change.was is not change.now or change.restarted or change.kept_running or change.now is ServerState.LEADER


def _describe_change(change: ServerStateChange, still_leads: bool | None, previous_leader: str) -> Entry:
    """Describe a change. `still_leads` is None unless the server responds as the leader that it was before."""
    details = ["Restarted"] if change.restarted and change.was is not change.now else []
    is_election = bool(previous_leader) or (still_leads is None and _seems_elected(change))
    if is_election:
        words = "elected leader while not monitored" if change.was is None else "elected leader"
        words += "" if change.epoch is None else f" (epoch {change.epoch})"
    elif not change.now.serves:
        words = "has a TLS error" if change.is_tls_failure else _FAILURE_WORDS[change.now]
        repeats_words = change.now is ServerState.NOT_SERVING or "closing connections" in change.why
        if change.why and not repeats_words:
            details.append(as_sentence(change.why))
    elif change.kept_serving:
        words = "is reachable again"
        details.append("It had kept serving other clients")
    elif change.kept_running:
        words = "had never stopped" if change.was is change.now else "is reachable again"
        details.append("Its uptime is unbroken" if change.was is change.now else "It had never stopped")
    elif still_leads is not None:
        words = "is back up"
        details.append("Still the leader" if still_leads else "Another server is the leader now")
    elif change.restarted and change.was is change.now:
        words = "restarted"
    elif change.was is not None and change.was.serves:
        words = f"changed from {change.was} to {change.now}"
    else:
        words = "is back up"
    if change.was is None and not is_election and (change.now.fails or change.now.serves):
        details.append("Found when monitoring started")

    return ServerEntry(
        at=change.began_at,
        kind=EntryKind.SERVERS,
        text=f"{change.server} {words}",
        detail=". ".join(details),
        symbol=_choose_server_symbol(change.now),
        source_url=url_for_server(change.cluster, change.server),
        is_election=is_election,
        previous_leader=previous_leader,
    )


def _seems_elected(change: ServerStateChange) -> bool:
    has_only_restarted = change.restarted and change.was is change.now
    return change.now is ServerState.LEADER and not (change.kept_serving or change.kept_running or has_only_restarted)


def _choose_server_symbol(state: ServerState) -> str:
    if state.serves:
        return "connected"
    if state in _RUNNING_STATES:
        return "suspended"
    return "lost" if state.fails else "unknown"


# Events


def _describe_event(event: Event) -> Entry:
    text, detail = describe_event(event), ""
    if event.cause is Cause.STARTING:
        text, detail = capitalise(CAUSE_WORDS[event.cause]), event.reason  # that may name new addresses
    elif event.to_state is State.CONNECTED and event.server:
        text = f"Session {event.to_state}"
        detail = f"{'Same' if event.cause is Cause.RECONNECTED else 'New'} session on {event.server}"
    elif event.to_state is not None and event.cause is not Cause.STOPPED:
        text, detail = f"Session {event.to_state}", explain(event.cause, event.reason)

    return Entry(
        at=event.at,
        kind=EntryKind.SESSION if event.kind in (EventKind.STATE, EventKind.NOTICE) else EntryKind.ALERTS,
        text=text.rstrip("."),
        detail=detail.rstrip("."),
        symbol=choose_event_symbol(event),
        event_id=event.id,
        source_url=url_for_event(event.id),
        keeps_addresses=event.cause is Cause.STARTING,
    )


# Alerts


def list_alert_entries(alert: Incident, events: Sequence[Event]) -> list[Entry]:
    """Return when an alert fired, began to flap and ended."""
    entries = [step.entry for step in _list_steps_of_alert(alert, events)]
    return [*entries, _describe_flapping(alert)] if alert.is_flapping else entries


def _list_alert_steps(alerts: Sequence[Incident], events: Sequence[Event]) -> Iterator[_AlertStep]:
    """Yield the steps of these alerts, and those of the rules that opened none of them."""
    for alert in alerts:
        yield from _list_steps_of_alert(alert, events)

    alert_event_ids = {alert.opened_event_id for alert in alerts} | {alert.resolved_event_id for alert in alerts}
    time_by_id = date_events(events)
    for event in events:
        if event.kind is EventKind.RULE and event.id not in alert_event_ids:
            yield _AlertStep(
                entry=describe_alone(event, time_by_id[event.id]),
                rule=event.rule,
                subject=event.subject,
                is_start=event.cause is Cause.FIRING,
                changed_at=time_by_id[event.id],
                event_id=event.id,
            )


def _list_steps_of_alert(alert: Incident, events: Sequence[Event]) -> Iterator[_AlertStep]:
    fired = Entry(
        # A loss is dated back, so only its event has the time when it fired.
        at=next((event.at for event in events if event.id == alert.opened_event_id), alert.opened_at),
        kind=EntryKind.ALERTS,
        text=f"Alert fired: {name_alert(alert)}",
        symbol=choose_alert_symbol(alert.rule, alert.severity),
        source_url=url_for_incident(alert.id),
    )
    if alert.is_from_rule:  # otherwise, its transition gives the reason
        fired = replace(fired, detail=explain_incident(alert), event_id=alert.opened_event_id)
    start = _AlertStep(
        entry=fired,
        rule=alert.rule,
        subject=alert.subject,
        is_start=True,
        changed_at=alert.began_at,
        event_id=alert.opened_event_id,
    )
    yield start

    if alert.resolved_at is not None:
        entry = _describe_end(alert)
        yield replace(
            start, entry=entry, is_start=False, changed_at=alert.resolved_at, event_id=alert.resolved_event_id
        )


def _describe_flapping(alert: Incident) -> Entry:
    text = f"Alert started flapping: {name_alert(alert)}"
    return Entry(at=alert.flapping_since, kind=EntryKind.ALERTS, icon="activity", text=text)


def _describe_end(alert: Incident) -> Entry:
    name = name_alert(alert)
    entry = Entry(at=alert.resolved_at, kind=EntryKind.ALERTS, text="", source_url=url_for_incident(alert.id))
    if alert.is_unwatched:
        return replace(entry, text=f"Alert closed: {name}", detail=as_sentence(alert.resolved_why))
    return replace(entry, text=f"Alert resolved: {name}", icon="check")


def name_alert(alert: Incident) -> str:
    """Return "lost", or "server down (zk2:2181)"."""
    name = format_alert_name(alert)
    return f"{name} ({format_subject(alert.rule, alert.subject)})" if alert.subject else name


# Long chronologies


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
