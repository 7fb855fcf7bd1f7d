"""The short chronology beside the list of outages, along the states of zkdash's session. Times are UTC ms."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from zkdash.common.events import CAUSE_WORDS, Cause, EventKind, State
from zkdash.common.words import capitalise, count
from zkdash.features.timeline.followers import read_followers
from zkdash.features.timeline.outage_page.recording import MAX_ROWS, PROBE_MARGIN_MS, read_narrow_window
from zkdash.status.down_periods import DownPeriod
from zkdash.status.outage_parts import JoinedOutage
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period
from zkdash.store.deliveries import DeliveryFilter
from zkdash.timeline.events import Event
from zkdash.web.components.alert_history import Entry, EntryKind, list_acknowledgements, list_deliveries, sort_by_time
from zkdash.web.components.chronology import list_entries
from zkdash.web.core.urls import url_for_outage
from zkdash.web.core.visibility import Visible

MAX_STEPS_AT_EACH_END = 12
_MAX_EVENTS = 200
_MAX_CHANGES = 100
_MAX_DELIVERIES = 30
_MONITORING_CAUSES = (Cause.STARTING, Cause.STOPPED)


@dataclass(frozen=True, slots=True)
class Step:
    """An entry, and the session's state from then on; None if that's unknown."""

    entry: Entry
    state: State | None
    is_transition: bool = False
    lasted_ms: int | None = None
    """How long the state lasted that began with it."""
    is_current: bool = False
    """Whether that state still lasts."""


async def read_outage_steps(visible: Visible, outage: Outage, since: int, now: int) -> list[Step]:
    """Return the steps of an outage from an earlier time on, oldest first. Raises StoreUnavailable."""
    end = (await read_narrow_window(visible, outage, now)).end
    window = Period(since - PROBE_MARGIN_MS, end)
    found = await visible.events.find(
        clusters=[outage.cluster], since=window.start, until=window.end + 1, by_time=True, limit=_MAX_EVENTS
    )
    is_cut_off = len(found) == _MAX_EVENTS
    if is_cut_off:
        window = Period(window.start, found[-1].at)
    events = [event for event in found if _is_step(event, outage, since)]
    entries = [*_describe_edges_of_maintenance(outage), *await _read_responses(visible, outage, window.start)]
    changes = await visible.unfiltered.server_states.between(outage.cluster, window.start, window.end, MAX_ROWS)
    entries = [*list_entries(events, changes, window.start), *entries]
    entries += map(_describe_follower, await read_followers(visible, outage))
    if outage.first_expired_at is not None:
        text = f"{outage.expired_sessions:,} of its sessions expired"
        entries.append(Entry(at=outage.first_expired_at, kind=EntryKind.ALERTS, text=text))

    period = Period(outage.started_at, outage.end_as_of(now))
    steps = await _to_steps(visible, outage.cluster, period, entries, events, is_ongoing=outage.is_ongoing)
    if outage.application_title:  # that zkdash's own session was fine says nothing about it
        steps = [step for step in steps if step.entry.at is not None]
    return _shorten(steps, "the report", is_cut_off=is_cut_off)


async def read_down_steps(visible: Visible, period: DownPeriod, responses: Sequence[Entry]) -> list[Step]:
    """Return the steps of a period with a server down, oldest first. Raises StoreUnavailable."""
    cluster, since, until = period.cluster, period.start - PROBE_MARGIN_MS, period.end + PROBE_MARGIN_MS
    changes = await visible.unfiltered.server_states.between(cluster, since, until, _MAX_CHANGES)
    is_cut_off = sum(change.at > since for change in changes) == _MAX_CHANGES
    if is_cut_off:
        until = changes[-1].at
    events = await visible.events.find(
        clusters=[cluster], states=list(State), since=since, until=until + 1, by_time=True, limit=_MAX_EVENTS
    )

    entries = [*list_entries(events, changes, since), *responses]
    time = Period(period.start, min(period.end, until))
    steps = await _to_steps(visible, cluster, time, entries, events, is_ongoing=period.is_ongoing)
    return _shorten(steps, "All events", is_cut_off=is_cut_off or len(events) == _MAX_EVENTS)


async def _to_steps(
    visible: Visible,
    cluster_name: str,
    period: Period,
    entries: Sequence[Entry],
    events: Sequence[Event],
    *,
    is_ongoing: bool,
) -> list[Step]:
    transitions = [event for event in events if event.kind is EventKind.STATE]
    first_state = (
        transitions[0].from_state if transitions else await _read_unchanged_state(visible, cluster_name, period)
    )
    cluster = visible.clusters.get(cluster_name)
    current_since = cluster.status.since if cluster is not None and is_ongoing else None
    steps = list(_follow_session(sort_by_time(entries), transitions, first_state, current_since))
    if first_state is None:
        return steps

    text = "Before" if transitions else "Throughout"
    if transitions and first_state is State.CONNECTED and transitions[0].server:
        text = f"Session on {transitions[0].server}"
    return [Step(Entry(at=None, kind=EntryKind.SESSION, text=text), first_state, is_transition=True), *steps]


def _is_step(event: Event, outage: Outage, since: int) -> bool:
    """Return whether an event is one of zkdash's session or of the outage's rule. Each application has its own."""
    if event.id < outage.event_id and event.at < since:
        return False
    if event.kind in (EventKind.STATE, EventKind.NOTICE):
        return True
    subjects = (outage.subject, outage.subject.partition(" ")[0])  # the reader may not see its path
    return event.rule == outage.rule and (not outage.application_title or event.subject in subjects)


def _describe_follower(problem: Outage) -> Entry:
    text = f"The {problem.title} followed"
    if problem.is_caused:
        text = f"Caused the {problem.title}: {count(problem.expired_sessions, 'session')} expired"
    return Entry(at=problem.started_at, kind=EntryKind.ALERTS, text=text, source_url=url_for_outage(problem.id))


def _describe_edges_of_maintenance(outage: Outage) -> Iterator[Entry]:
    for part in outage.parts[1:] if isinstance(outage, JoinedOutage) else ():
        text = "Maintenance began" if part.is_planned else "Maintenance ended"
        yield Entry(at=part.started_at, kind=EntryKind.ALERTS, icon="wrench", text=text, symbol="maintenance")


async def _read_responses(visible: Visible, outage: Outage, since: int) -> list[Entry]:
    """Return the notifications and acknowledgements of an outage's main alert."""
    alerts = await visible.outages.find_alerts(outage)
    main_alert = min(alerts, key=lambda alert: (alert.rule != outage.rule, alert.severity.rank), default=None)
    if main_alert is None:
        return []
    deliveries = await visible.alerts.deliveries(DeliveryFilter(incidents=[main_alert.id]), _MAX_DELIVERIES)
    responses = list_deliveries(deliveries) + list_acknowledgements([main_alert])
    return [entry for entry in responses if entry.at and entry.at >= since]  # one that flaps has earlier outages, too


async def _read_unchanged_state(visible: Visible, cluster: str, period: Period) -> State | None:
    """Return the state of the session during a period without a transition, such as an application's outage."""
    lanes = await visible.events.lanes([cluster], period.start, period.end)
    states = {segment.state for segment in lanes[cluster]}
    return states.pop() if len(states) == 1 else None


def _follow_session(
    entries: Sequence[Entry], transitions: Sequence[Event], state: State | None, current_since: int | None
) -> Iterator[Step]:
    transition_by_id = {event.id: event for event in transitions}
    lasted_by_id = {
        event.id: later.lasted_ms for event, later in pairwise(transitions) if later.from_state is event.to_state
    }
    for entry in entries:
        event = transition_by_id.get(entry.event_id or 0)
        if event is None:
            yield Step(replace(entry, detail="") if entry.kind is EntryKind.SERVERS else entry, state)
        elif event.cause in _MONITORING_CAUSES:
            state = None
            yield Step(entry, state)
        else:
            state = event.to_state
            yield Step(
                entry=replace(entry, text=_describe_briefly(event, entry)),
                state=state,
                is_transition=True,
                lasted_ms=lasted_by_id.get(event.id),
                is_current=event is transitions[-1] and event.at == current_since,
            )


def _describe_briefly(transition: Event, entry: Entry) -> str:
    if transition.cause is Cause.SESSION_TIMEOUT:
        return "Session timeout reached"
    if transition.to_state is not State.LOST and entry.detail:
        return entry.detail
    return capitalise(CAUSE_WORDS[transition.cause])


def _shorten(steps: Sequence[Step], place_of_all: str, *, is_cut_off: bool) -> list[Step]:
    """Return the first and the last steps. Of those between them, transitions stay unless they are many, too."""
    head, middle = steps[:MAX_STEPS_AT_EACH_END], steps[MAX_STEPS_AT_EACH_END:-MAX_STEPS_AT_EACH_END]
    kept = [step for step in middle if step.is_transition][:MAX_STEPS_AT_EACH_END]
    if len(kept) < len(middle):
        gap = _to_remark(f"{len(middle) - len(kept):,} more in {place_of_all}")
        steps = [*head, *kept, gap, *steps[-MAX_STEPS_AT_EACH_END:]]
    return [*steps, _to_remark(f"Later events are in {place_of_all}")] if is_cut_off else list(steps)


def _to_remark(text: str) -> Step:
    return Step(Entry(at=None, kind=EntryKind.NOTES, text=text), state=None)
