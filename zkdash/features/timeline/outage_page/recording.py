"""Read what zkdash recorded about a cluster around an outage. Times are UTC ms."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from zkdash.common.events import State
from zkdash.common.spans import MINUTE_MS
from zkdash.ensemble.server_states import ServerStateChange
from zkdash.rules.rule import CauseGroup
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period
from zkdash.store.rows import from_row
from zkdash.store.server_history import find_newest_state_changes
from zkdash.timeline.events import Event, LaneSegment
from zkdash.web.core.visibility import Visible

MAX_ROWS = 500
"""How many events, and how many changes of servers, one recording has at most."""
MIN_MARGIN_MS = MINUTE_MS
MAX_MARGIN_MS = 5 * MINUTE_MS
PROBE_MARGIN_MS = 10_000
"""Servers' changes this long before or after an outage belong to it, because they're probed only every few seconds."""
MAX_LEAD_UP_MS = 30 * MINUTE_MS
"""How long before an outage its figure may begin. With more, the outage itself would be too narrow to see."""
_ENDING_MS = 2 * MAX_MARGIN_MS
_MAX_EVENTS_UNTIL_RECONNECT = 30


@dataclass(frozen=True, slots=True)
class Recording:
    """Everything in a period, oldest first. `changes` begin with each server's last one before it."""

    period: Period
    events: Sequence[Event]
    changes: Sequence[ServerStateChange]
    session: Sequence[LaneSegment]


async def read_window(visible: Visible, outage: Outage, now: int) -> Period:
    """Return the time of an outage from the first failure to the reconnect, with margins. Raises StoreUnavailable."""
    margin_ms = min(max(outage.duration_ms(now) // 2, MIN_MARGIN_MS), MAX_MARGIN_MS)
    start = min(outage.started_at - margin_ms, await _find_first_failure(visible, outage) - PROBE_MARGIN_MS)
    return Period(start, await _find_end_of_window(visible, outage, margin_ms, now))


async def read_narrow_window(visible: Visible, outage: Outage, now: int) -> Period:
    """Return only the time of an outage, until the reconnect. Raises StoreUnavailable."""
    return Period(outage.started_at - PROBE_MARGIN_MS, await _find_end_of_window(visible, outage, PROBE_MARGIN_MS, now))


async def _find_first_failure(visible: Visible, outage: Outage) -> int:
    """Return since when the servers had been failing that were out when an outage began."""
    if outage.cause_name != CauseGroup.OUTAGE or outage.is_continuation or outage.is_disconnect:
        return outage.started_at

    since = outage.started_at - MAX_LEAD_UP_MS
    newest_first = await visible.unfiltered.store.read(
        find_newest_state_changes, outage.cluster, since, outage.started_at, MAX_ROWS
    )
    failed_at_by_server: dict[str, int] = {}
    for row in reversed(newest_first):
        change = from_row(ServerStateChange, row)
        if change.now.fails:
            failed_at_by_server.setdefault(change.server, change.began_at)
        else:
            failed_at_by_server.pop(change.server, None)
    return min(failed_at_by_server.values(), default=outage.started_at)


async def _find_end_of_window(visible: Visible, outage: Outage, margin_ms: int, now: int) -> int:
    """Probes end an outage when the servers are back, which may be a while before zkdash reconnects."""
    if outage.ended_at is None:
        return outage.end_as_of(now)

    end = outage.ended_at + margin_ms
    if outage.cause_name == CauseGroup.OUTAGE and not outage.is_continued and not outage.is_unwatched:
        events = await visible.events.find(
            clusters=[outage.cluster],
            since=outage.ended_at,
            until=outage.ended_at + MAX_MARGIN_MS,
            by_time=True,
            limit=_MAX_EVENTS_UNTIL_RECONNECT,
        )
        edge = next((event for event in events if State.CONNECTED in (event.from_state, event.to_state)), None)
        if edge is not None and edge.to_state is State.CONNECTED:
            end = max(end, edge.at + PROBE_MARGIN_MS)
    return max(outage.ended_at, min(end, now))


async def read_recordings(visible: Visible, cluster: str, window: Period) -> list[Recording]:
    """Return the whole window or, if too much happened in it, its beginning and its end. Raises StoreUnavailable."""
    first = await _read_as_far_as_fits(visible, cluster, window)
    if first.period == window:
        return [first]
    ending = Period(max(first.period.end, window.end - _ENDING_MS), window.end)
    return [first, await _read_as_far_as_fits(visible, cluster, ending)]


async def _read_as_far_as_fits(visible: Visible, cluster: str, period: Period) -> Recording:
    since, until = period.start, period.end
    events = await visible.events.find(
        clusters=[cluster], since=since + 1, until=until + 1, by_time=True, limit=MAX_ROWS
    )
    if len(events) == MAX_ROWS:
        until = events[-1].at

    changes = await visible.unfiltered.server_states.between(cluster, since, until, MAX_ROWS)
    if sum(change.at > since for change in changes) == MAX_ROWS:
        until = changes[-1].at

    lanes = await visible.events.lanes([cluster], since, until)
    return Recording(
        period=Period(since, until),
        events=[event for event in events if event.at <= until],
        changes=changes,
        session=lanes[cluster],
    )
