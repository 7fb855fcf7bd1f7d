"""How much of the time zkdash's own session was connected. Pure.

Only the released fields of the availability API have this meaning. Everything else shows `status/uptime.py`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from zkdash.common.events import State
from zkdash.timeline.events import LaneSegment


@dataclass(frozen=True, slots=True)
class Interruption:
    """A period (UTC ms) in which the session wasn't connected, starting with the transition `event_id`.

    `lost`: it was LOST, not only SUSPENDED. `ended`: zkdash saw the end; otherwise it's ongoing, or
    zkdash stopped watching.
    """

    start: int
    end: int
    lost: bool
    ended: bool
    event_id: int | None = None


@dataclass(frozen=True, slots=True)
class SessionAvailability:
    """The durations (ms) of each state in one window [since, until), and its interruptions, newest first.

    The durations add up to the window.
    """

    since: int
    until: int
    up_ms: int
    suspended_ms: int
    lost_ms: int
    unknown_ms: int
    interruptions: tuple[Interruption, ...]
    unlisted_count: int = 0
    """How many further interruptions there were in periods of flapping."""

    @property
    def ratio(self) -> float | None:
        """The share of the known time in which the session was connected, 0 to 1; None if there is no data."""
        known_ms = self.up_ms + self.suspended_ms + self.lost_ms
        return self.up_ms / known_ms if known_ms else None


def compute_session_availability(
    lane: Sequence[LaneSegment], since: int, until: int, startup_grace_ms: int = 0
) -> SessionAvailability:
    """Return the session's availability in [since, until), from its lane.

    Right after a start, zkdash is disconnected until its first connection. If that takes at most `startup_grace_ms`
    (the session timeout), it's unknown time, like time that the lane doesn't cover.
    """
    ms_by_state = dict.fromkeys(State, 0)
    unlisted_count = 0
    for segment in _mark_startups_unknown(lane, startup_grace_ms):
        if segment.state is None or segment.end <= since:
            continue
        length_ms = max(min(segment.end, until) - max(segment.start, since), 0)
        if segment.flapping is None:
            ms_by_state[segment.state] += length_ms
            continue
        unlisted_count += segment.flapping.interruption_count
        for state, state_ms in segment.flapping.split_ms(length_ms).items():
            ms_by_state[state] += state_ms

    interruptions = [
        _clip_interruption(interruption, since, until)
        for interruption in _find_interruptions(lane, startup_grace_ms)
        if interruption.end > since
    ]
    return SessionAvailability(
        since=since,
        until=until,
        up_ms=ms_by_state[State.CONNECTED],
        suspended_ms=ms_by_state[State.SUSPENDED],
        lost_ms=ms_by_state[State.LOST],
        unknown_ms=max(until - since, 0) - sum(ms_by_state.values()),
        interruptions=tuple(
            interruption for interruption in reversed(interruptions) if interruption.start < interruption.end
        ),
        unlisted_count=unlisted_count,
    )


def _find_interruptions(lane: Sequence[LaneSegment], startup_grace_ms: int) -> list[Interruption]:
    """Return the interruptions of a lane, oldest first. A suspension that became a loss is one interruption.

    So is an interruption in which zkdash was restarted, if the cluster was still down afterwards.
    """
    interruptions: list[Interruption] = []
    ongoing: Interruption | None = None
    for segment in _mark_startups_unknown(lane, startup_grace_ms):
        if segment.state is State.CONNECTED or segment.flapping is not None:  # which begins with a connection
            if ongoing is not None:
                saw_recovery = ongoing.end == segment.start
                interruptions.append(replace(ongoing, ended=saw_recovery))
            ongoing = None
        elif segment.state is not None:
            is_lost = segment.state is State.LOST
            if ongoing is None:
                ongoing = Interruption(segment.start, segment.end, lost=is_lost, ended=False, event_id=segment.event_id)
            else:
                ongoing = replace(ongoing, end=segment.end, lost=ongoing.lost or is_lost)

    if ongoing is not None:
        interruptions.append(ongoing)
    return interruptions


def _mark_startups_unknown(lane: Sequence[LaneSegment], startup_grace_ms: int) -> Iterator[LaneSegment]:
    """Yield the lane's segments. The time until zkdash's first connection counts as unknown."""
    follows_gap = False
    for segment in lane:
        is_within_grace = segment.end - segment.start <= startup_grace_ms
        is_startup = follows_gap and segment.state is State.LOST and is_within_grace
        if is_startup:
            yield replace(segment, state=None)
        else:
            yield segment
        follows_gap = segment.state is None


def _clip_interruption(interruption: Interruption, since: int, until: int) -> Interruption:
    if since <= interruption.start and interruption.end <= until:
        return interruption
    return replace(interruption, start=max(interruption.start, since), end=min(interruption.end, until))
