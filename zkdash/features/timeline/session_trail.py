"""The transitions of zkdash's sessions in each row of the list, and those that belong to none. Times are UTC ms."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import NamedTuple

from zkdash.common.events import Cause, State
from zkdash.common.words import count
from zkdash.status.down_periods import SAME_MOMENT_MS
from zkdash.status.outages import Outage
from zkdash.timeline.events import LaneSegment
from zkdash.web.components.lanes import LaneSpan, to_spans
from zkdash.web.core.visibility import Visible

MAX_STATES_IN_ROW = 7
MAX_MINOR_LINES = 20


class SessionState(NamedTuple):
    """A state of a lane. `lasted_ms` is None if it isn't known, or of no interest."""

    state: str
    lasted_ms: int | None = None


class Trail(NamedTuple):
    """The newest states of a row, oldest first."""

    states: Sequence[SessionState]
    is_shortened: bool = False


@dataclass(frozen=True, slots=True)
class MinorLine:
    """A brief reconnect, or a start of monitoring. `event_id` is the transition to its last state."""

    at: int
    clusters: tuple[str, ...]
    states: Sequence[SessionState]
    event_id: int | None
    is_restart: bool = False
    detail: str = ""


@dataclass(frozen=True, slots=True)
class MinorLines:
    """The newest of the lines that `title` counts."""

    title: str = ""
    lines: Sequence[MinorLine] = ()
    has_more: bool = False


def list_spans(visible: Visible, cluster: str, segments: Sequence[LaneSegment]) -> tuple[LaneSpan, ...]:
    watched = visible.unfiltered.clusters.get(cluster)
    return to_spans(segments, 0 if watched is None else round(watched.config.session_timeout_s * 1000))


def slice_lane(lane: Sequence[LaneSegment], start: int, end: int) -> Sequence[LaneSegment]:
    """Return the segments of a period, from the connection before it to the one after it."""
    first = max(bisect_right(lane, start - 1, key=lambda segment: segment.start) - 1, 0)
    last = max(bisect_right(lane, end, key=lambda segment: segment.start) - 1, first)
    while first > 0 and lane[first].state not in (State.CONNECTED, None):
        first -= 1
    while last + 1 < len(lane) and lane[last].state not in (State.CONNECTED, None):
        last += 1
    return lane[first : last + 1]


def build_trail(visible: Visible, cluster: str, lane: Sequence[LaneSegment], start: int, end: int) -> Trail:
    segments = slice_lane(lane, start, end)
    newest = segments[-MAX_STATES_IN_ROW - 1 :]
    states = [_to_state(span, lane) for span in list_spans(visible, cluster, newest) if span.state != "connecting"]
    is_shortened = len(segments) > len(newest) or len(states) > MAX_STATES_IN_ROW
    return Trail(states[-MAX_STATES_IN_ROW:], is_shortened)


def _to_state(span: LaneSpan, lane: Sequence[LaneSegment]) -> SessionState:
    is_whole = lane[0].start < span.start and span.end < lane[-1].end and span.flapping is None
    return SessionState(span.state, span.end - span.start if is_whole and span.state != "connected" else None)


async def read_minor_lines(
    visible: Visible, reconnects: Sequence[Outage], lanes: Mapping[str, Sequence[LaneSegment]]
) -> MinorLines:
    """Return the lines of brief reconnects, and one for each start of monitoring. Raises StoreUnavailable."""
    starts = _list_starts(lanes)
    newest_reconnects = sorted(reconnects, key=lambda each: each.started_at)[-MAX_MINOR_LINES:]
    lines = [*starts, *(_describe_reconnect(each, lanes[each.cluster]) for each in newest_reconnects)]
    lines = sorted(lines, key=lambda line: line.at, reverse=True)[:MAX_MINOR_LINES]
    if not lines:
        return MinorLines()

    events = await visible.events.find(ids=[line.event_id for line in lines if line.event_id and not line.clusters[1:]])
    details: dict[int | None, str] = {
        event.id: f"{'Same' if event.cause is Cause.RECONNECTED else 'New'} session on {event.server}"
        for event in events
        if event.to_state is State.CONNECTED and event.server
    }
    return MinorLines(
        title=_count_lines(len(reconnects), starts),
        lines=[replace(line, detail=details.get(line.event_id, "")) for line in lines],
        has_more=len(starts) + len(reconnects) > len(lines),
    )


def _describe_reconnect(record: Outage, lane: Sequence[LaneSegment]) -> MinorLine:
    end = record.end_as_of(record.started_at)
    states = (SessionState("suspended", end - record.started_at), SessionState("connected"))
    event_id = slice_lane(lane, end, end)[-1].event_id
    return MinorLine(record.started_at, (record.cluster,), states, event_id)


def _list_starts(lanes: Mapping[str, Sequence[LaneSegment]]) -> list[MinorLine]:
    """Return one line for all clusters whose monitoring began at once. It has the states that all of them had."""
    starts = [line for cluster, lane in lanes.items() for line in _list_starts_of_cluster(cluster, lane)]
    groups: list[list[MinorLine]] = []
    for line in sorted(starts, key=lambda line: line.at):
        if not groups or line.at - groups[-1][0].at > SAME_MOMENT_MS or line.clusters == groups[-1][0].clusters:
            groups.append([])
        groups[-1].append(line)

    return [
        replace(
            min(group, key=lambda line: len(line.states)),
            clusters=tuple(dict.fromkeys(line.clusters[0] for line in group)),
            is_restart=any(line.is_restart for line in group),
        )
        for group in groups
    ]


def _list_starts_of_cluster(cluster: str, lane: Sequence[LaneSegment]) -> Iterator[MinorLine]:
    for index, (gap, first) in enumerate(pairwise(lane)):
        if gap.state is not None:
            continue
        following = lane[index + 1 : index + 3]
        connection = next((each for each in following if each.state is State.CONNECTED), None)
        states = [SessionState("unknown", gap.end - gap.start if index else None)]
        yield MinorLine(
            at=first.start,
            clusters=(cluster,),
            states=states if connection is None else [*states, SessionState("connected")],
            event_id=(connection or first).event_id,
            is_restart=index > 0 and lane[index - 1].run_id != first.run_id,
        )


def _count_lines(reconnect_count: int, starts: Sequence[MinorLine]) -> str:
    restart_count = sum(line.is_restart for line in starts)
    other_count = len(starts) - restart_count
    phrases = []
    if reconnect_count:
        phrases.append(f"{count(reconnect_count, 'reconnect')} under 1 s")
    if restart_count:
        phrases.append(f"{count(restart_count, 'restart')} of zkdash")
    if other_count:
        phrases.append(f"{count(other_count, 'start')} of monitoring")
    return ", ".join(phrases)
