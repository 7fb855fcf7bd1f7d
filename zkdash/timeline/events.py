"""Events, lanes (the state of a cluster over time) and availability. Pure functions.

A state lasts until the next transition, but at most until the last sign of life of the process that recorded it.
After that, the state is unknown until a process watches again.

A cluster is up while it's CONNECTED, and down while it's SUSPENDED or LOST, as for any client. Unknown time counts as
neither.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from zkdash.common.spans import span_words, spans_ms
from zkdash.store.rows import Row, of_row, storable, words
from zkdash.zookeeper.states import Cause, Observation, State, signed

_LONGEST_TEXT = 2_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Event(Observation):
    """An observation in the log. `id` increases with every event."""

    id: int
    about: int | None = None
    """For a notice: the id of the transition that it belongs to."""


def row_of(observation: Observation, run_id: int, seq: int) -> dict[str, Any]:
    """Return an observation as a row.

    Unusual values from servers and libraries are adjusted, because a row that can't be written would block all later
    ones.
    """
    row = words(observation)
    texts = {name: storable(row[name][:_LONGEST_TEXT]) for name in ("server", "reason", "rule", "subject") if row[name]}
    texts["reason_phrases"] = storable(observation.reason_phrases)
    return {**row, **texts, "run_id": run_id, "seq": seq, "session_id": signed(observation.session_id)}


def event_of(row: Row) -> Event:
    """Return a database row as an event. The row may lack `about`."""
    return of_row(Event, row, about=row.get("about"))


def mark_of(row: Row) -> Transition:
    """Return a database row as a transition."""
    state = State(row["to_state"])
    return Transition(row["id"], row["run_id"], row["at"], Cause(row["cause"]), state, bool(row["moved"]))


SESSIONS_SUBJECT = "sessions"
"""The subject of events about lost sessions."""
ALIVE_MS = 15_000
"""A process counts as running if its last sign of life is at most this old, which is three intervals."""


@dataclass(frozen=True, slots=True)
class Transition:
    """The parts of a transition that lanes need. `run_id` is the run of the process that recorded it.

    `moved`: the cluster has none of its earlier addresses any more, so earlier transitions may belong to another
    ensemble.
    """

    event_id: int
    run_id: int
    at: int
    cause: Cause
    state: State
    moved: bool = False


@dataclass(frozen=True, slots=True)
class ProcessRun:
    """The period in which a zkdash process was running. Times are UTC ms."""

    id: int
    started_at: int
    alive_at: int
    stopped_at: int | None = None

    def until(self, now: int) -> int:
        """Return the end of the run (UTC ms) or, if unknown, its last sign of life; `now` while it's running."""
        if self.stopped_at is not None:
            return min(self.stopped_at, now)
        return now if now - self.alive_at <= ALIVE_MS else self.alive_at


@dataclass(frozen=True, slots=True)
class LaneSegment:
    """A part of a lane, `start` <= t < `end`, UTC ms. `state` is None if zkdash wasn't watching."""

    state: State | None
    start: int
    end: int
    event_id: int | None = None
    """The transition that started the state, which may be before `start`."""


def segments(
    marks: Sequence[Transition], runs: Iterable[ProcessRun], since: int, until: int, now: int
) -> tuple[LaneSegment, ...]:
    """Return the lane of one cluster over [since, until], without gaps and overlaps, ending at `now` at the latest.

    `marks` are the cluster's transitions in the order in which they were recorded. If times run backwards because a
    clock was set, the later record applies.
    """
    marks = marks[max((index for index, mark in enumerate(marks) if mark.moved), default=0) :]
    end = min(until, now)
    lane: list[LaneSegment] = []
    for known in _known(marks, {run.id: run for run in runs}, now):
        start, stop = max(known.start, since), min(known.end, end)
        if start >= stop:
            continue
        shown_to = lane[-1].end if lane else since
        if start > shown_to:
            lane.append(LaneSegment(None, shown_to, start))
        lane.append(LaneSegment(known.state, start, stop, known.event_id))
    shown_to = lane[-1].end if lane else since
    if shown_to < end:
        lane.append(LaneSegment(None, shown_to, end))
    return tuple(lane)


def _known(marks: Sequence[Transition], runs: dict[int, ProcessRun], now: int) -> Iterable[LaneSegment]:
    """Return the known segments in order and without overlaps.

    They may be empty or have negative lengths if a clock was set.
    """
    ends = [now] * len(marks)
    for i in range(len(marks) - 1, 0, -1):
        ends[i - 1] = min(ends[i], marks[i].at)
    for mark, end in zip(marks, ends, strict=True):
        run = runs.get(mark.run_id)
        if run is None or mark.cause is Cause.STOPPED:  # zkdash stopped watching, which says nothing about the cluster
            continue
        yield LaneSegment(mark.state, max(mark.at, run.started_at), min(end, run.until(now)), mark.event_id)


WINDOWS_MS = spans_ms("24h", "7d", "30d", "90d")
WINDOW_WORDS = span_words(WINDOWS_MS)


@dataclass(frozen=True, slots=True)
class Outage:
    """A period (UTC ms) in which a cluster was down, starting with the transition `event_id`.

    `lost`: the cluster was LOST, not only SUSPENDED. `ended`: zkdash saw the end; otherwise the outage is ongoing, or
    zkdash stopped watching.
    """

    start: int
    end: int
    lost: bool
    ended: bool
    event_id: int | None = None

    @property
    def lasted_ms(self) -> int:
        return self.end - self.start


@dataclass(frozen=True, slots=True)
class Availability:
    """The durations (ms) of each state in one window [since, until), and its outages, newest first.

    The durations add up to the window. `began` is the start of the first known state in it (UTC ms).
    """

    since: int
    began: int
    until: int
    up_ms: int
    suspended_ms: int
    lost_ms: int
    unknown_ms: int
    outages: tuple[Outage, ...]

    @property
    def down_ms(self) -> int:
        return self.suspended_ms + self.lost_ms

    @property
    def known_ms(self) -> int:
        return self.up_ms + self.down_ms

    @property
    def ratio(self) -> float | None:
        """The share of the known time when the cluster was up, 0 to 1; None if there is no data."""
        return self.up_ms / self.known_ms if self.known_ms else None

    @property
    def known(self) -> float:
        """The share of the window that zkdash watched, 0 to 1."""
        span = self.until - self.since
        return self.known_ms / span if span > 0 else 0.0


def availability(lane: Sequence[LaneSegment], since: int, until: int, patience_ms: int = 0) -> Availability:
    """Return a cluster's availability in [since, until), from its lane.

    Right after a start, zkdash is disconnected until its first connection. If that takes at most `patience_ms` (the
    session timeout), it's unknown time, not an outage. Time that the lane doesn't cover is unknown too.
    """
    sums = dict.fromkeys((*State, None), 0)
    began = until
    for state, start, end in _judged(lane, patience_ms):
        sums[state] += max(min(end, until) - max(start, since), 0)
        if state is not None and end > since:
            began = min(began, max(start, since))
    known = sums[State.CONNECTED] + sums[State.SUSPENDED] + sums[State.LOST]
    outages = [_within(each, since, until) for each in outages_of(lane, patience_ms)]
    return Availability(
        since,
        began,
        until,
        up_ms=sums[State.CONNECTED],
        suspended_ms=sums[State.SUSPENDED],
        lost_ms=sums[State.LOST],
        unknown_ms=max(until - since, 0) - known,
        outages=tuple(each for each in reversed(outages) if each.start < each.end),
    )


def outages_of(lane: Sequence[LaneSegment], patience_ms: int = 0) -> list[Outage]:
    """Return the outages of a lane, oldest first. A suspension that became a loss is one outage.

    So is an outage in which zkdash was restarted, if the cluster was still down afterwards.
    """
    outages: list[Outage] = []
    ongoing: Outage | None = None
    for index, (state, start, end) in enumerate(_judged(lane, patience_ms)):
        if state in (State.SUSPENDED, State.LOST):
            lost = state is State.LOST
            if ongoing is None:
                ongoing = Outage(start, end, lost, ended=False, event_id=lane[index].event_id)
            else:
                ongoing = replace(ongoing, end=end, lost=ongoing.lost or lost)
        elif state is State.CONNECTED and ongoing is not None:
            outages.append(replace(ongoing, ended=ongoing.end == start))
            ongoing = None
    return [*outages, ongoing] if ongoing is not None else outages


def _judged(lane: Sequence[LaneSegment], patience_ms: int) -> Iterable[tuple[State | None, int, int]]:
    """Yield the lane's states and times. The time until zkdash's first connection counts as unknown."""
    for index, each in enumerate(lane):
        first = index > 0 and lane[index - 1].state is None
        own = first and each.state is State.LOST and each.end - each.start <= patience_ms
        yield None if own else each.state, each.start, each.end


def _within(outage: Outage, since: int, until: int) -> Outage:
    return replace(outage, start=max(outage.start, since), end=min(outage.end, until))


def worth_showing(windows: Mapping[str, Availability]) -> dict[str, Availability]:
    """Leave out longer windows that add no data because zkdash wasn't watching yet."""
    began = min(window.began for window in windows.values())
    enough = next((window.since for window in windows.values() if window.began <= began), 0)
    return {name: window for name, window in windows.items() if window.since >= enough}
