"""The lanes and charts of an outage, on one time axis. Pure. Times are UTC ms, positions percent of the width."""

from __future__ import annotations

import itertools
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from zkdash.common.events import Cause, State
from zkdash.ensemble.server_states import ServerState, build_state_periods
from zkdash.features.timeline.outage_page.recording import Recording
from zkdash.history.lines import Line
from zkdash.status.uptime import Period, merge_periods, subtract_periods
from zkdash.web.components.lanes import Bar, LaneSpan, Tick, lay_out_bars, list_ticks
from zkdash.web.components.numbers import CONNECTIONS, REQUESTS

CHART_TITLES = {CONNECTIONS: "Connections", REQUESTS: "Requests/s"}
_NOT_MONITORED = "Not monitored"
_OMITTED = "Too many changes to show"
_CONNECTING = "Connecting"
_SERVER_LABELS = {state: state.capitalize() for state in ServerState} | {
    ServerState.SILENT: "Unresponsive",
    ServerState.NOT_REACHABLE: "Unreachable",
    ServerState.CLOSING: "Closing connections",
    ServerState.ODD: "Unexpected response",
}
_TONE_BY_LABEL: Mapping[str, str] = {
    **dict.fromkeys((_NOT_MONITORED, _OMITTED, _CONNECTING, _SERVER_LABELS[ServerState.NOT_REACHABLE]), "unknown"),
    **{_SERVER_LABELS[state]: "calm" for state in ServerState if state.serves},
    _SERVER_LABELS[ServerState.LEADER]: "leader",
    State.CONNECTED: "calm",
    State.SUSPENDED: "warning",
    **{_SERVER_LABELS[state]: "warning" for state in (ServerState.READ_ONLY, ServerState.NOT_SERVING, ServerState.ODD)},
    **{_SERVER_LABELS[state]: "critical" for state in (ServerState.CLOSING, ServerState.SILENT, ServerState.DOWN)},
    State.LOST: "critical",
}
"""In drawing order: the worst is on top."""
_TROUBLE_LABELS = [label for label, tone in _TONE_BY_LABEL.items() if tone in ("warning", "critical")]
_MIN_COLUMN_HEIGHT = 3
"""So that zero doesn't look like no data."""
_MAX_STATES_IN_WORDS = 12
_PERCENT_PER_CHARACTER = 1.0
_PERCENT_PER_CHARACTER_ON_PHONES = 2.4


@dataclass(frozen=True, slots=True)
class LabelledBar:
    x: float
    width: float
    tone: str
    label: str

    @property
    def fits_label(self) -> bool:
        return self.width >= (len(self.label) + 1) * _PERCENT_PER_CHARACTER

    @property
    def fits_label_on_phones(self) -> bool:
        return self.width >= (len(self.label) + 1) * _PERCENT_PER_CHARACTER_ON_PHONES


@dataclass(frozen=True, slots=True)
class Lane:
    """The bars of a server or the session, and their states in `words`."""

    bars: Sequence[LabelledBar]
    words: str


@dataclass(frozen=True, slots=True)
class Chart:
    """A metric of the whole ensemble, as an SVG path in a square of 100 that spans `times`."""

    title: str
    maximum: int
    is_exact: bool
    """False if old rows only give a lower bound of the maximum."""
    path: str
    times: Period


@dataclass(frozen=True, slots=True)
class Figure:
    window: Period
    ticks: Sequence[Tick]
    lane_by_server: Mapping[str, Lane]
    session_lane: Lane
    charts: Sequence[Chart]

    def to_width(self, start: int, end: int) -> float:
        return round(100 * (end - start) / (self.window.end - self.window.start), 2)

    def to_x(self, at: int) -> float:
        return self.to_width(self.window.start, at)


def build_figure(window: Period, recordings: Sequence[Recording], charts: Sequence[Chart]) -> Figure:
    gaps = subtract_periods([window], [recording.period for recording in recordings])
    omitted = [LaneSpan(_OMITTED, gap.start, gap.end) for gap in gaps]

    session_spans = list(omitted)
    spans_by_server: dict[str, list[LaneSpan]] = {}
    for recording in recordings:
        session_spans += _list_session_spans(recording)
        for server, spans in _list_server_spans(recording).items():
            spans_by_server.setdefault(server, list(omitted)).extend(spans)

    return Figure(
        window=window,
        ticks=list_ticks(window.start, window.end, tick_count=7),
        lane_by_server={server: _build_lane(spans_by_server[server], window) for server in sorted(spans_by_server)},
        session_lane=_build_lane(session_spans, window),
        charts=charts,
    )


def _list_session_spans(recording: Recording) -> list[LaneSpan]:
    start_event_ids = {event.id for event in recording.events if event.cause is Cause.STARTING}
    spans = []
    for segment in recording.session:
        label = _CONNECTING if segment.event_id in start_event_ids else segment.state
        spans.append(LaneSpan(label or _NOT_MONITORED, segment.start, segment.end))
    return spans


def _list_server_spans(recording: Recording) -> dict[str, list[LaneSpan]]:
    watched = merge_periods(Period(segment.start, segment.end) for segment in recording.session if segment.state)
    periods_by_server = build_state_periods(
        changes=recording.changes,
        watched_periods=[(period.start, period.end) for period in watched],
        since=recording.period.start,
        until=recording.period.end,
    )
    return {
        server: [LaneSpan(_SERVER_LABELS[period.state], period.start, period.end) for period in periods]
        for server, periods in periods_by_server.items()
        if periods
    }


def _build_lane(spans: Sequence[LaneSpan], window: Period) -> Lane:
    merged: list[LaneSpan] = []
    for span in sorted(spans, key=lambda span: span.start):
        if merged and merged[-1].state == span.state and merged[-1].end == span.start:
            merged[-1] = replace(merged[-1], end=span.end)
        else:
            merged.append(span)

    labels = [span.state for span in merged]
    if len(labels) > _MAX_STATES_IN_WORDS:
        labels[_MAX_STATES_IN_WORDS - 2 : -1] = ["…"]
    bars = lay_out_bars(
        merged, window.start, window.end, drawing_order=list(_TONE_BY_LABEL), trouble_states=_TROUBLE_LABELS
    )
    return Lane([_label_bar(bar) for bar in bars], words=", ".join(labels))


def _label_bar(bar: Bar) -> LabelledBar:
    return LabelledBar(x=bar.x, width=bar.width, tone=_TONE_BY_LABEL[bar.span.state], label=bar.span.state)


def build_charts(lines: Mapping[str, Line], not_serving: Sequence[Period]) -> list[Chart]:
    """Return the charts that have data. An interval's value doesn't reach into a time in which nothing served."""
    charts = []
    for metric, line in lines.items():
        value_by_period: dict[Period, float] = {}
        for at, value in zip(itertools.count(line.grid.start, line.grid.step), line.values, strict=False):
            if not math.isnan(value):
                value_by_period |= dict.fromkeys(
                    subtract_periods([Period(at, at + line.grid.step)], not_serving), value
                )
        if value_by_period:
            charts.append(_draw_columns(CHART_TITLES[metric], line, value_by_period))
    return charts


def _draw_columns(title: str, line: Line, value_by_period: Mapping[Period, float]) -> Chart:
    """Return a chart with a column for each period. A short outage has too few values for a line."""
    times = Period(min(value_by_period).start, max(value_by_period).end)
    columns = []
    for period, value in value_by_period.items():
        left, right = (100 * (at - times.start) / (times.end - times.start) for at in (period.start, period.end))
        height = max(100 * value / (line.peak or 1), _MIN_COLUMN_HEIGHT)
        columns.append(f"M{left:.2f} 100v-{height:.1f}H{right:.2f}V100z")
    return Chart(
        title=title,
        maximum=round(line.peak),
        is_exact=line.ceiling < round(line.peak) + 0.5,
        path="".join(columns),
        times=times,
    )
