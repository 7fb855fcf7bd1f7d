"""Events, and lanes: the state of zkdash's session with a cluster over time. Pure functions.

A state lasts until the next transition, but at most until the last sign of life of the process that recorded it.
zkdash records one every few seconds, and periods without any are shown as unknown.
After that, the state is unknown until a process watches again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from zkdash.common.events import Cause, Observation, State
from zkdash.common.sentences import Sentence, read_is_unproven
from zkdash.common.storable import to_storable_text
from zkdash.ensemble.failures import ProvenOutage
from zkdash.store.rows import Row, from_row, to_row
from zkdash.zookeeper.states import signed

_MAX_TEXT_CHARS = 2_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Event(Observation):
    """An observation in the log. `id` increases with every event."""

    id: int
    about: int | None = None
    """For a notice: the id of the transition that it belongs to."""

    @property
    def is_unwatched(self) -> bool:
        """Whether a rule only stopped firing because zkdash no longer checks it."""
        if self.cause is not Cause.RESOLVED or not self.reason_phrases:
            return False
        return Sentence.from_json(self.reason_phrases).is_unwatched

    @property
    def is_limit_changed(self) -> bool:
        """Whether a rule only stopped firing because somebody changed its limit."""
        return bool(self.reason_phrases) and Sentence.from_json(self.reason_phrases).is_limit_changed

    @property
    def has_new_addresses(self) -> bool:
        """Whether zkdash starts to watch a cluster that has none of its earlier addresses any more."""
        return self.cause is Cause.STARTING and bool(self.reason)

    @property
    def is_unproven(self) -> bool:
        """Whether a rule has fired for a server that has never responded."""
        return read_is_unproven(self.reason_phrases)

    @property
    def proven_outage(self) -> ProvenOutage | None:
        """The outage that a rule has fired for, or whose end it reports."""
        return read_proven_outage(self.reason_phrases)


def read_proven_outage(phrases_json: str) -> ProvenOutage | None:
    """Return the outage that was stored with a rule's reason. Earlier versions stored none."""
    name = Sentence.from_json(phrases_json).outage if phrases_json else ""
    return ProvenOutage(name) if name else None


def to_event_row(observation: Observation, run_id: int, seq: int) -> dict[str, Any]:
    """Return an observation as a row.

    Unusual values from servers and libraries are adjusted, because a row that can't be written would block all later
    ones.
    """
    row = to_row(observation)
    for column in ("server", "reason", "rule", "subject"):
        if row[column]:
            row[column] = to_storable_text(row[column][:_MAX_TEXT_CHARS])

    row["reason_phrases"] = to_storable_text(observation.reason_phrases)
    row["session_id"] = signed(observation.session_id)
    return {**row, "run_id": run_id, "seq": seq, "about": None}


def event_from_row(row: Row) -> Event:
    """Return a database row as an event. The row may lack `about`."""
    return from_row(Event, row, about=row.get("about"))


def transition_from_row(row: Row) -> Transition:
    return Transition(
        event_id=row["id"],
        run_id=row["run_id"],
        at=row["at"],
        cause=Cause(row["cause"]),
        state=State(row["to_state"]),
        has_new_addresses=bool(row["moved"]),
    )


SESSIONS_SUBJECT = "sessions"
"""The subject of events about lost sessions."""
MAX_SIGN_OF_LIFE_AGE_MS = 15_000
"""A process counts as running if its last sign of life is at most this old, which is three intervals."""


@dataclass(frozen=True, slots=True)
class Flapping:
    """What happened from one connection to a later one, if it's too much to read: how long and how often."""

    trouble_ms_by_state: Mapping[State, int]
    count_by_state: Mapping[State, int]

    @property
    def worst_state(self) -> State:
        return State.LOST if self.count_by_state[State.LOST] else State.SUSPENDED

    def split_ms(self, length_ms: int) -> dict[State, int]:
        """Divide its length among the states. It's shorter than they are if a clock was set."""
        lost_ms = min(self.trouble_ms_by_state[State.LOST], length_ms)
        suspended_ms = min(self.trouble_ms_by_state[State.SUSPENDED], length_ms - lost_ms)
        connected_ms = length_ms - lost_ms - suspended_ms
        return {State.LOST: lost_ms, State.SUSPENDED: suspended_ms, State.CONNECTED: connected_ms}


@dataclass(frozen=True, slots=True)
class Transition:
    """The parts of a transition that lanes need. `run_id` is the run of the process that recorded it.

    `has_new_addresses`: the cluster has none of its earlier addresses any more, so earlier transitions may belong to
    another ensemble.
    """

    event_id: int
    run_id: int
    at: int
    cause: Cause
    state: State
    has_new_addresses: bool = False
    flapping: Flapping | None = None
    """Stands for the transitions that were left out between this one and the next."""


@dataclass(frozen=True, slots=True)
class ProcessRun:
    """The period in which a zkdash process was running. Times are UTC ms."""

    id: int
    started_at: int
    alive_at: int
    stopped_at: int | None = None

    def end_as_of(self, now: int) -> int:
        """Return the end of the run (UTC ms) or, if unknown, its last sign of life; `now` while it's running."""
        if self.stopped_at is not None:
            return min(self.stopped_at, now)
        is_running = now - self.alive_at <= MAX_SIGN_OF_LIFE_AGE_MS
        return now if is_running else self.alive_at


@dataclass(frozen=True, slots=True)
class LaneSegment:
    """A part of a lane, `start` <= t < `end`, UTC ms. `state` is None if zkdash wasn't watching."""

    state: State | None
    start: int
    end: int
    event_id: int | None = None
    """The transition that started the state, which may be before `start`."""
    flapping: Flapping | None = None
    """If this is set, `state` is only the worst one."""
    run_id: int = field(default=0, compare=False)


def build_lane(
    transitions: Sequence[Transition],
    runs: Iterable[ProcessRun],
    since: int,
    until: int,
    now: int,
    removal_times: Sequence[int] = (),
) -> tuple[LaneSegment, ...]:
    """Return the lane of one cluster over [since, until], without gaps and overlaps, ending at `now` at the latest.

    `transitions` are in the order in which they were recorded. If times run backwards because a clock was set, the
    later record applies. No transition says that a cluster was removed while it was LOST, but its `removal_times` do.
    """
    lane_end = min(until, now)
    lane: list[LaneSegment] = []
    filled_until = since
    for segment in _to_segments_with_known_state(_drop_before_address_change(transitions), runs, now):
        start = max(segment.start, since)
        end = min(segment.end, lane_end)
        if removal_times and segment.state is State.LOST and segment.flapping is None:
            end = min([end, *(at for at in removal_times if at > segment.start)])
        if start >= end:
            continue

        if start > filled_until:
            lane.append(LaneSegment(state=None, start=filled_until, end=start))
        lane.append(LaneSegment(segment.state, start, end, segment.event_id, segment.flapping, segment.run_id))
        filled_until = end

    if filled_until < lane_end:
        lane.append(LaneSegment(state=None, start=filled_until, end=lane_end))
    return tuple(lane)


def _drop_before_address_change(transitions: Sequence[Transition]) -> Sequence[Transition]:
    last_change_index = max(
        (index for index, transition in enumerate(transitions) if transition.has_new_addresses), default=0
    )
    return transitions[last_change_index:]


def _to_segments_with_known_state(
    transitions: Sequence[Transition], runs: Iterable[ProcessRun], now: int
) -> Iterator[LaneSegment]:
    """Yield the segments with a known state, in order and without overlaps.

    They may be empty or have negative lengths if a clock was set.
    """
    # A state ends with the earliest of all later transitions.
    end_times = [now] * len(transitions)
    for index in reversed(range(1, len(transitions))):
        end_times[index - 1] = min(end_times[index], transitions[index].at)

    runs_by_id = {run.id: run for run in runs}
    for transition, end in zip(transitions, end_times, strict=True):
        run = runs_by_id.get(transition.run_id)
        if run is None or transition.cause is Cause.STOPPED:
            continue  # zkdash stopped watching, which says nothing about the cluster
        yield LaneSegment(
            state=transition.state if transition.flapping is None else transition.flapping.worst_state,
            start=max(transition.at, run.started_at),
            end=min(end, run.end_as_of(now)),
            event_id=transition.event_id,
            flapping=transition.flapping,
            run_id=run.id,
        )
