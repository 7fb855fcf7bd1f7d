"""What lies above the charts: events, and the roles of the servers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from markupsafe import Markup

from zkdash.common.words import as_sentence
from zkdash.ensemble.server_states import (
    ServerState,
    ServerStateChange,
    StatePeriod,
    build_state_periods,
    find_elections,
    list_newest_periods,
)
from zkdash.features.clusters.servers import element_id
from zkdash.rules.catalog import is_about_data
from zkdash.timeline.events import Event, LaneSegment
from zkdash.timeline.wording import describe_event, format_event_title
from zkdash.web.components import lanes
from zkdash.web.components.lanes import LaneSpan, build_lane, render_swimlane
from zkdash.web.core import words
from zkdash.web.core.rendering import fragment
from zkdash.web.core.urls import url_for_event, url_for_server
from zkdash.web.core.visibility import Visible
from zkdash.zookeeper.facts import ClusterFacts

MAX_EVENT_MARKS = 300
"""The maximum number of events in the lane, newest first."""
MAX_LISTED_PERIODS = 100
"""The maximum number of server states in the list, newest first."""
FIRST_PROBES_WITHIN_MS = 10_000
"""How long after its start zkdash may take for its first probes."""
MIN_RANGE_MS = 1000
TROUBLE_STATES = (
    ServerState.READ_ONLY,
    ServerState.NOT_SERVING,
    ServerState.CLOSING,
    ServerState.DOWN,
    ServerState.SILENT,
)
"""The server states that are problems. They are drawn last, so that they lie on top, and have a minimum width."""
DRAWING_ORDER = (*(state for state in ServerState if state not in TROUBLE_STATES), *TROUBLE_STATES)


@dataclass(frozen=True, slots=True)
class ChartMark:
    """An event at a time (UTC ms) and at `x` percent of the axis. `kind` selects its shape and colour."""

    at: int
    x: float
    kind: str
    text: str
    href: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterLanes:
    """The rendered lanes of a cluster from `since` to `until` (UTC ms), and their axis."""

    session: Markup
    marks: Markup
    roles_by_server: Mapping[str, Markup]
    newest_periods: Sequence[tuple[str, StatePeriod]]
    """The servers' states as a list, each with its server."""
    ticks: Sequence[lanes.Tick]
    since: int
    until: int
    live_span_ms: int
    """The full length of a live range; 0 for a fixed one."""

    @property
    def has_max_periods(self) -> bool:
        """Whether older periods may be missing in the list."""
        return len(self.newest_periods) == MAX_LISTED_PERIODS


async def read_lanes(
    visible: Visible, cluster: ClusterFacts, servers: Sequence[str], since: int, until: int, live_span_ms: int
) -> ClusterLanes:
    """Read and render a cluster's lanes. Raises StoreUnavailable.

    `live_span_ms` is 0 for a fixed range. A live range never starts before zkdash began to watch the cluster.
    """
    name = cluster.name
    session_states = (await visible.events.lanes([name], since, until))[name]
    if live_span_ms:
        since = lanes.find_axis_start([session_states], since, until)

    events = await visible.events.find(clusters=[name], since=since, until=until, limit=MAX_EVENT_MARKS)
    server_changes = await visible.unfiltered.server_states.between(name, since, until)
    return render_lanes(
        cluster,
        servers,
        session_states=session_states,
        events=events,
        server_changes=server_changes,
        since=since,
        until=until,
        live_span_ms=live_span_ms,
    )


async def read_lanes_since_first_probe(
    visible: Visible, cluster: ClusterFacts, servers: Sequence[str], since: int, until: int, live_span_ms: int
) -> ClusterLanes:
    """Like `read_lanes`, without events. A new cluster's lanes begin with its first probes, so that they are full."""
    name = cluster.name
    session_states = (await visible.events.lanes([name], since, until))[name]
    server_changes = await visible.unfiltered.server_states.between(name, since, until)

    watched_since = min((segment.start for segment in session_states if segment.state is not None), default=since)
    if watched_since > since:
        first_probe_times = [
            change.at
            for change in server_changes
            if change.was is None and change.at < watched_since + FIRST_PROBES_WITHIN_MS
        ]
        since = min(max([watched_since, *first_probe_times]), until - MIN_RANGE_MS)
    return render_lanes(
        cluster,
        servers,
        session_states=session_states,
        events=(),
        server_changes=server_changes,
        since=since,
        until=until,
        live_span_ms=live_span_ms,
    )


def render_lanes(
    cluster: ClusterFacts,
    servers: Sequence[str],
    session_states: Sequence[LaneSegment],
    events: Iterable[Event],
    server_changes: Sequence[ServerStateChange],
    since: int,
    until: int,
    live_span_ms: int,
) -> ClusterLanes:
    """Like `read_lanes`, for data that has been read. Without data, it shows only the session's current state."""
    name = cluster.name
    watched_intervals = [(segment.start, segment.end) for segment in session_states if segment.state is not None]
    states = build_state_periods(server_changes, _merge_adjacent(watched_intervals), since, until)
    periods_by_server = {server: states.get(server, ()) for server in servers}
    lane = build_lane(cluster, session_states, until, to_now=bool(live_span_ms))
    marks = _list_marks(name, events, states, since=since, until=until)

    return ClusterLanes(
        session=render_swimlane(name, lane, since, until, live=live_span_ms),
        marks=fragment("clusters/_chart_marks.html", marks=marks, since=since, until=until, live=live_span_ms),
        roles_by_server={
            server: _render_role_lane(server, periods, since=since, until=until, live_span_ms=live_span_ms)
            for server, periods in periods_by_server.items()
        },
        newest_periods=list_newest_periods(periods_by_server, MAX_LISTED_PERIODS),
        ticks=lanes.list_ticks(since, until, extends_to_present=bool(live_span_ms)),
        since=since,
        until=until,
        live_span_ms=live_span_ms,
    )


def _merge_adjacent(intervals: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Merge adjacent intervals into one."""
    merged: list[tuple[int, int]] = []
    for start, end in intervals:
        if merged and merged[-1][1] == start:
            merged[-1] = merged[-1][0], end
        else:
            merged.append((start, end))
    return merged


def _list_marks(
    cluster: str, events: Iterable[Event], states: Mapping[str, tuple[StatePeriod, ...]], since: int, until: int
) -> list[ChartMark]:
    """Return the events and elections of a range, oldest first."""
    span = max(until - since, 1)

    def to_percent(at: int) -> float:
        return round((at - since) * 100 / span, 3)

    chart_marks = [
        ChartMark(event.at, to_percent(event.at), kind, _describe_event(event), url_for_event(event.id))
        for event in events
        if (kind := _choose_mark_kind(event)) is not None
    ]

    for elected_at, server in find_elections(dict(states)):
        if since <= elected_at < until:
            chart_marks.append(
                ChartMark(
                    elected_at, to_percent(elected_at), "election", f"{server} leads", url_for_server(cluster, server)
                )
            )
    return sorted(chart_marks, key=lambda mark: mark.at)


def _describe_event(event: Event) -> str:
    """Describe an event, without the details of applications."""
    if is_about_data(event.rule):
        return as_sentence(format_event_title(replace(event, subject="")))
    return describe_event(event)


def _choose_mark_kind(event: Event) -> str | None:
    """Return the kind of an event's mark, based on its new state or its rule; None for a notice."""
    if event.kind == "rule":
        return "resolved" if event.cause == "resolved" else "firing"
    state = words.name_event_state(event)
    return None if state == "notice" else state


def _render_role_lane(server: str, periods: Sequence[StatePeriod], since: int, until: int, live_span_ms: int) -> Markup:
    """Render a server's states as a lane."""
    spans = [LaneSpan(period.state, period.start, period.end) for period in periods]
    extends_to_present = bool(live_span_ms and periods and periods[-1].end >= until)
    summary = ", ".join(dict.fromkeys(period.state for period in periods)) or "nothing recorded"
    return fragment(
        "clusters/_role_lane.html",
        id=f"lane-{element_id(server)}",
        words=f"{server}: {summary}",
        bars=lanes.lay_out_bars(spans, since, until, extends_to_present, DRAWING_ORDER, TROUBLE_STATES),
        since=since,
        until=until,
        live=live_span_ms,
    )
