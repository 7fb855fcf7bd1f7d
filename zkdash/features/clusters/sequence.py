"""The latest events of a cluster, its servers and its alerts in one list."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from markupsafe import Markup

from zkdash.alerts.causes import get_cause_name
from zkdash.alerts.current import ClusterAlerts
from zkdash.common.clock import format_duration, now_ms
from zkdash.ensemble.server_states import ServerState, ServerStateChange, find_resumed_leaders
from zkdash.timeline.events import Event, Outage
from zkdash.timeline.wording import describe_event, is_worth_listing
from zkdash.web.core.rendering import fragment
from zkdash.web.core.urls import url_for_event, url_for_incident, url_for_server
from zkdash.web.core.visibility import Visible
from zkdash.web.core.words import TEXTS, choose_event_symbol
from zkdash.zookeeper.states import CAUSE_WORDS, Cause, EventKind, State

MAX_LINES = 8
LOOK_BACK_MS = 24 * 3_600_000
SETTLING_MS = 5000
SERVER_WORDS = TEXTS["server_changes"]


@dataclass(frozen=True, slots=True)
class SequenceLine:
    """A line about an event, with its time (UTC ms). `who` is the server that it's about, if any.

    It's shown with `icon`, or else with the shape of `display_state`.
    """

    at: int
    what: str
    href: str
    who: str = ""
    display_state: str = "unknown"
    icon: str = ""


async def render_sequence(
    visible: Visible, cluster: str, changes: Sequence[ServerStateChange], outages: Iterable[Outage]
) -> Markup:
    """Render a cluster's latest events, with its servers' changes and its outages. Raises StoreUnavailable."""
    since = now_ms() - LOOK_BACK_MS
    events = await visible.events.find(clusters=[cluster], since=since, limit=4 * MAX_LINES)
    lines = [
        *describe_outages(outages, since),
        *describe_events(events),
        *drop_transient_roles(describe_server_changes(cluster, changes)),
        *_describe_notifications(visible.unfiltered.alerts.current(cluster)),
    ]
    newest = sorted(lines, key=lambda line: line.at, reverse=True)[:MAX_LINES]
    return fragment("clusters/_sequence.html", lines=newest, unreadable=False)


def describe_outages(outages: Iterable[Outage], since: int) -> Iterator[SequenceLine]:
    """Yield a line for each loss that has ended since then. It stands at its end, above the steps that led to it."""
    for outage in outages:
        if outage.lost and outage.ended and outage.end >= since and outage.event_id is not None:
            what = f"It was lost for {format_duration(outage.lasted_ms)}"
            yield SequenceLine(outage.end, what, url_for_event(outage.event_id), display_state="lost")


def drop_transient_roles(lines: Iterable[SequenceLine]) -> list[SequenceLine]:
    """Leave out that a server served, if it said so again moments later: after an election, only the result counts."""
    lasting_lines = []
    next_line_by_server: dict[str, SequenceLine] = {}
    for line in sorted(lines, key=lambda line: line.at)[::-1]:
        later = next_line_by_server.get(line.who)
        serves_again = later is not None and later.display_state == "connected" and later.at - line.at < SETTLING_MS
        if line.display_state != "connected" or not serves_again:
            lasting_lines.append(line)
        next_line_by_server[line.who] = line
    return lasting_lines


def describe_events(events: Iterable[Event]) -> Iterator[SequenceLine]:
    """Yield a line for each event, except those of rules about outages, which the servers' own states show already."""
    for event in events:
        href = url_for_event(event.id)
        if event.kind is EventKind.RULE:
            if get_cause_name(event.rule) != "outage" and is_worth_listing(event):
                yield SequenceLine(event.at, describe_event(event), href, display_state=choose_event_symbol(event))
        elif event.kind is EventKind.APPLICATION:
            yield SequenceLine(event.at, describe_event(event), href)
        elif event.cause in (Cause.STARTING, Cause.STOPPED) or event.to_state is None:
            moved = f": {event.reason}" if event.cause is Cause.STARTING and event.reason else ""
            what = f"{CAUSE_WORDS[event.cause]}{moved}"
            yield SequenceLine(event.at, what, href, display_state=choose_event_symbol(event))
        elif event.to_state is State.CONNECTED:
            server = f" to {event.server}" if event.server else ""
            yield SequenceLine(event.at, f"zkdash is connected{server}", href, display_state="connected")
        else:
            word = event.to_state.lower()
            yield SequenceLine(
                event.at, f"zkdash's session is {word}: {CAUSE_WORDS[event.cause]}", href, display_state=word
            )


def describe_server_changes(cluster: str, changes: Sequence[ServerStateChange]) -> Iterator[SequenceLine]:
    """Yield a line for each state change of a server, except its first observation and its removal."""
    resumed = find_resumed_leaders(changes)
    for change in changes:
        is_unchanged = change.was is change.now and not change.restarted
        if change.was is None or change.now is ServerState.NOT_PROBED or is_unchanged:
            continue

        description = SERVER_WORDS[change.now]
        if change in resumed:
            description = SERVER_WORDS["still leader" if resumed[change] else "former leader"]
        yield SequenceLine(
            at=change.at,
            what=f"was restarted and {description}" if change.restarted else description,
            href=url_for_server(cluster, change.server),
            who=change.server,
            display_state=_to_display_state(change.now),
        )


def _to_display_state(state: ServerState) -> str:
    if state in (ServerState.NOT_SERVING, ServerState.READ_ONLY, ServerState.CLOSING, ServerState.ODD):
        return "suspended"
    if state is ServerState.NOT_REACHABLE:
        return "unknown"
    return "connected" if state.serves else "lost"


def _describe_notifications(alerts: ClusterAlerts) -> Iterator[SequenceLine]:
    """Yield lines about who was notified of open incidents and who acknowledged them."""
    notified: dict[tuple[str, int], SequenceLine] = {}
    for notification in alerts.notifications:
        arrival = alerts.progress.get((notification.incident_id, notification.route))
        if arrival is not None and arrival.first_sent_at is not None:
            href = url_for_incident(notification.incident_id)
            notified.setdefault(
                (notification.route, arrival.first_sent_at),
                SequenceLine(arrival.first_sent_at, f"{notification.route} was notified", href, icon="bell"),
            )
    yield from notified.values()

    acknowledged = {
        (incident.acknowledged_by, incident.acknowledged_at): incident
        for group in alerts.groups
        for incident in group.incidents
    }
    for (by, at), incident in acknowledged.items():
        if at is not None:
            yield SequenceLine(at, f"{by} acknowledged it", url_for_incident(incident.id), icon="check")
