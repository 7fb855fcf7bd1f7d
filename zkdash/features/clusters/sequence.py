"""The latest events of a cluster, its servers and its alerts in one list."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from markupsafe import Markup

from zkdash.alerts.causes import get_cause_name
from zkdash.alerts.current import ClusterAlerts
from zkdash.common.clock import format_duration, now_ms
from zkdash.common.events import CAUSE_WORDS, Cause, EventKind, State
from zkdash.ensemble.server_states import ServerState, ServerStateChange, find_resumed_leaders
from zkdash.status.outages import Outage
from zkdash.timeline.events import Event
from zkdash.timeline.wording import describe_event, is_worth_listing
from zkdash.web.core.rendering import fragment
from zkdash.web.core.urls import url_for_event, url_for_incident, url_for_outage, url_for_server
from zkdash.web.core.visibility import Visible
from zkdash.web.core.words import TEXTS, choose_event_symbol

MAX_LINES = 8
MAX_READ_EVENTS = 4 * MAX_LINES
"""More events are read than listed, because some get no line."""
RECENT_EVENTS_PERIOD_MS = 24 * 3_600_000
ROLE_SETTLING_MS = 5000
"""A role that a server keeps for less than this is only a step of an election."""
SERVER_CHANGE_TEXTS = TEXTS["server_changes"]


@dataclass(frozen=True, slots=True)
class EventLine:
    """A line about an event, with its time (UTC ms). `server` is "" unless it's about one.

    It's shown with `icon`, or else with the shape of `display_state`.
    """

    at: int
    text: str
    href: str
    server: str = ""
    display_state: str = "unknown"
    icon: str = ""


async def render_recent_events(
    visible: Visible, cluster: str, changes: Sequence[ServerStateChange], outages: Iterable[Outage]
) -> Markup:
    """Render a cluster's latest events, with its servers' changes and its outages. Raises StoreUnavailable."""
    since = now_ms() - RECENT_EVENTS_PERIOD_MS
    events = await visible.events.find(clusters=[cluster], since=since, limit=MAX_READ_EVENTS)
    alerts = visible.unfiltered.alerts.current.get(cluster)

    lines = [
        *describe_outages(outages),
        *describe_events(events),
        *drop_transient_roles(describe_server_changes(cluster, changes)),
        *_describe_notifications(visible, cluster, alerts),
        *_describe_acknowledgements(alerts),
    ]
    newest = sorted(lines, key=lambda line: line.at, reverse=True)[:MAX_LINES]
    return fragment("clusters/_recent_events.html", lines=newest, is_store_unavailable=False)


def describe_outages(outages: Iterable[Outage]) -> Iterator[EventLine]:
    """Yield a line for each outage that has ended. It stands at its end, above the steps that led to it."""
    for outage in outages:
        if outage.ended_at is not None:
            at_least = "at least " if outage.is_unwatched else ""
            text = f"{outage.title} for {at_least}{format_duration(outage.duration_ms(outage.ended_at))}"
            yield EventLine(outage.ended_at, text, url_for_outage(outage.id), display_state="lost")


def drop_transient_roles(lines: Iterable[EventLine]) -> list[EventLine]:
    """Leave out that a server served, if it said so again moments later: after an election, only the result counts."""
    lasting_lines = []
    next_line_by_server: dict[str, EventLine] = {}
    oldest_first = sorted(lines, key=lambda line: line.at)
    for line in reversed(oldest_first):
        if not _is_transient_role(line, next_line_by_server.get(line.server)):
            lasting_lines.append(line)
        next_line_by_server[line.server] = line
    return lasting_lines


def _is_transient_role(line: EventLine, next_line: EventLine | None) -> bool:
    if next_line is None:
        return False
    both_serve = line.display_state == "connected" and next_line.display_state == "connected"
    # During an election, a server passes through several roles within moments.
    return both_serve and next_line.at - line.at < ROLE_SETTLING_MS


def describe_events(events: Iterable[Event]) -> Iterator[EventLine]:
    """Yield a line for each event, except those of rules about outages, which the servers' own states show already."""
    for event in events:
        href = url_for_event(event.id)
        if event.kind is EventKind.RULE:
            repeats_server_states = get_cause_name(event.rule) == "outage"
            if not repeats_server_states and is_worth_listing(event):
                yield EventLine(event.at, describe_event(event), href, display_state=choose_event_symbol(event))
        elif event.kind is EventKind.APPLICATION:
            yield EventLine(event.at, describe_event(event), href)
        else:
            yield _describe_session_event(event, href)


def _describe_session_event(event: Event, href: str) -> EventLine:
    """Describe a change of zkdash's own session, or a notice such as its start."""
    if event.cause in (Cause.STARTING, Cause.STOPPED) or event.to_state is None:
        text = CAUSE_WORDS[event.cause]
        if event.cause is Cause.STARTING and event.reason:
            text += f": {event.reason}"  # it names the cluster's new addresses
        return EventLine(event.at, text, href, display_state=choose_event_symbol(event))

    if event.to_state is State.CONNECTED:
        text = f"Session CONNECTED to {event.server}" if event.server else "Session CONNECTED"
        return EventLine(event.at, text, href, display_state="connected")

    state = event.to_state.lower()
    text = f"Session {event.to_state}: {CAUSE_WORDS[event.cause]}"
    return EventLine(event.at, text, href, display_state=state)


def describe_server_changes(cluster: str, changes: Sequence[ServerStateChange]) -> Iterator[EventLine]:
    """Yield a line for each state change of a server, except its first observation and its removal."""
    stayed_leader_by_change = find_resumed_leaders(changes)
    for change in changes:
        is_unchanged = change.was is change.now and not change.restarted
        is_first_probe = change.was is None
        if is_first_probe or change.now is ServerState.NOT_PROBED or is_unchanged:
            continue

        description = SERVER_CHANGE_TEXTS[change.now]
        if change in stayed_leader_by_change:  # it answers as the leader again, without an election
            description = SERVER_CHANGE_TEXTS["still leader" if stayed_leader_by_change[change] else "former leader"]
        yield EventLine(
            at=change.at,
            text=f"restarted and {description}" if change.restarted else description,
            href=url_for_server(cluster, change.server),
            server=change.server,
            display_state=_to_display_state(change.now),
        )


def _to_display_state(state: ServerState) -> str:
    if state in (ServerState.NOT_SERVING, ServerState.READ_ONLY, ServerState.CLOSING, ServerState.ODD):
        return "suspended"
    if state is ServerState.NOT_REACHABLE:
        return "unknown"
    return "connected" if state.serves else "lost"


def _describe_notifications(visible: Visible, cluster: str, alerts: ClusterAlerts) -> Iterator[EventLine]:
    """Yield a line for each message about open incidents. One message may be about several."""
    described_messages: set[tuple[str, int]] = set()
    for notification in alerts.notifications:
        progress = alerts.progress.get((notification.incident_id, notification.route))
        if progress is None or progress.first_sent_at is None:
            continue
        if not visible.reader.sees_route(notification.route, [cluster]):
            continue

        message = (notification.route, progress.first_sent_at)  # one message may be about several incidents
        if message not in described_messages:
            described_messages.add(message)
            href = url_for_incident(notification.incident_id)
            yield EventLine(progress.first_sent_at, f"Notified {notification.route}", href, icon="bell")


def _describe_acknowledgements(alerts: ClusterAlerts) -> Iterator[EventLine]:
    """Yield a line for each acknowledgement of open incidents. One may cover several."""
    incident_by_acknowledgement = {}  # by (person, time), because one acknowledgement may cover several incidents
    for group in alerts.groups:
        for incident in group.incidents:
            if incident.acknowledged_at is not None:
                incident_by_acknowledgement[incident.acknowledged_by, incident.acknowledged_at] = incident

    for (person, at), incident in incident_by_acknowledgement.items():
        yield EventLine(at, f"Acknowledged by {person}", url_for_incident(incident.id), icon="check")
