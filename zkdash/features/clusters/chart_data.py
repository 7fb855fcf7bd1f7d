"""The available charts, the selection in a URL, and the charts' data."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from math import isfinite
from typing import Any

from multidict import MultiMapping

from zkdash.common.files import read_toml
from zkdash.history import HistoryService
from zkdash.history.measures import Measure, round_figure
from zkdash.web.core.formatting import format_value
from zkdash.web.core.time_range import CUSTOM_RANGE, DEFAULT_RANGE, TimelineQuery, floor_to_second, parse_timeline_query
from zkdash.web.core.urls import url_for_cluster, with_query

DISPLAY_TITLES = {"charts": "Charts", "tables": "Tables"}
MIN_SPAN_MS = 5_000
MAX_POINTS = 600
"""The maximum number of points in a series."""
Point = tuple[float, float, float] | None
"""(minimum, average, maximum) of an interval; None if there's no data."""


@dataclass(frozen=True, slots=True)
class ChartKind:
    """A chart. `metric` is its name in URLs and the API; `unit` is "ms", "B", "/s", "ms/s" or "".

    A large value that hardly changes would look flat if the scale started at 0, so its scale covers only its range.
    Only AdminServer and `mntr` report the metrics that need a full probe.
    """

    metric: str
    title: str
    text: str
    unit: str = ""
    scale_starts_at_zero: bool = True
    needs_full_probe: bool = True

    @property
    def measure(self) -> Measure:
        """How the servers are combined into one line for their cluster."""
        return Measure(self.metric)

    def format(self, value: float) -> str:
        """Format an average or a peak with its unit, and with as many digits as a legend needs."""
        if self.unit == "B":
            return format_value(round(value), "B")
        return format_label(round_figure(value), self.unit)

    def is_peak_exact(self, peak: float, ceiling: float) -> bool:
        """Return whether anything between a line's peak and its ceiling would be written the same way."""
        return ceiling <= peak or (isfinite(ceiling) and self.format(peak) == self.format(ceiling))


def format_label(value: float, unit: str) -> str:
    return format_value(value, unit) + {"/s": "/s", "ms/s": " ms/s"}.get(unit, "")


CHARTS = tuple(ChartKind(metric, **fields) for metric, fields in read_toml(__file__, "charts.toml").items())
CHART_BY_METRIC = {chart.metric: chart for chart in CHARTS}


def _get_charts(*metrics: str) -> tuple[ChartKind, ...]:
    return tuple(CHART_BY_METRIC[metric] for metric in metrics)


@dataclass(frozen=True, slots=True)
class ChartGroup:
    """Charts that are folded together."""

    key: str
    title: str
    contents: str
    charts: tuple[ChartKind, ...] = ()


MAIN_CHARTS = _get_charts(
    "avg_latency", "packets_received", "num_alive_connections", "sync_latency", "outstanding_requests", "znode_count"
)
"""The first screen. They work with `srvr` alone."""
CHART_GROUPS = (
    ChartGroup(
        "latency",
        "Latency details",
        "Read latency, write latency, commit latency, max latency",
        _get_charts("readlatency", "updatelatency", "commit_latency", "max_latency"),
    ),
    ChartGroup(
        "data",
        "Data and traffic",
        "Data size, watches, packets sent",
        _get_charts("approximate_data_size", "watch_count", "packets_sent"),
    ),
    ChartGroup(
        "disk",
        "Disk and JVM",
        "Fsync time, snapshot time, JVM pauses, open file descriptors",
        _get_charts("fsynctime", "snapshottime", "sum_jvm_pause_time_ms", "open_file_descriptor_count"),
    ),
    ChartGroup("states", "States and elections", "Server states, events, election time", _get_charts("election_time")),
)
ONLY_STATES = ChartGroup("states", "States and elections", "Server states, events")


def list_groups(*, has_only_srvr: bool) -> list[ChartGroup]:
    """Return the folded groups; with `has_only_srvr`, without the charts that would be empty."""
    if not has_only_srvr:
        return list(CHART_GROUPS)

    groups = []
    for group in CHART_GROUPS:
        if charts := tuple(chart for chart in group.charts if not chart.needs_full_probe):
            contents = ", ".join(chart.title for chart in charts).capitalize()
            groups.append(replace(group, contents=contents, charts=charts))
    return [*groups, ONLY_STATES]


@dataclass(frozen=True, slots=True)
class ChartQuery:
    """A selection of charts. Empty `servers` and `metrics` mean all. `display_as` is one of DISPLAY_TITLES."""

    cluster: str
    time: TimelineQuery
    servers: tuple[str, ...] = ()
    metrics: tuple[str, ...] = ()
    display_as: str = "charts"

    @property
    def charts(self) -> tuple[ChartKind, ...]:
        """The selected charts, in the same order as CHARTS."""
        if not self.metrics:
            return CHARTS
        return tuple(chart for chart in CHARTS if chart.metric in self.metrics)

    def url_toggling(self, server: str) -> str:
        """Return the URL with a server added to the selected ones, or removed from them."""
        others = tuple(each for each in self.servers if each != server)
        return self.url(servers=others if server in self.servers else (*others, server))

    def url(self, **overrides: Any) -> str:
        """Return the URL of this selection, with some fields replaced."""
        return with_query(f"{url_for_cluster(self.cluster)}/charts", replace(self, **overrides).parameters())

    def parameters(self) -> Mapping[str, object]:
        """Return the query parameters that differ from their defaults."""
        time_parameters = self.time.parameters()
        return {key: time_parameters[key] for key in ("range", "from", "to")} | {
            "server": list(self.servers),
            "metric": list(self.metrics),
            "as": self.display_as if self.display_as != "charts" else None,
        }

    def moves(self, now: int) -> dict[str, str]:
        """Return the URLs of the ranges of `list_moves`; "" for one that doesn't exist."""
        return {"later": ""} | {name: self.url(time=time) for name, time in list_moves(self.time, now).items()}


def list_moves(time: TimelineQuery, now: int) -> dict[str, TimelineQuery]:
    """Return the `earlier`, `later` and `wider` range, which end now at the latest.

    There is no later one if this reaches the present.
    """
    since, until = time.since(now), time.until(now)
    half_ms = (until - since) // 2
    back_ms = max(half_ms, until - now)
    wider_end = min(until + half_ms, now)
    moves = {
        "earlier": _to_custom_range(since - back_ms, until - back_ms, now),
        "wider": _to_custom_range(wider_end - 4 * half_ms, wider_end, now),
    }
    if time.end is not None:
        forward_ms = min(half_ms, now - until)
        moves["later"] = _to_custom_range(since + forward_ms, until + forward_ms, now)
    return moves


def _to_custom_range(since: int, until: int, now: int) -> TimelineQuery:
    """Return a range that is rounded to seconds. One that ends now has no end, so that it stays live."""
    return TimelineQuery(CUSTOM_RANGE, floor_to_second(max(since, 0)), floor_to_second(until) if until < now else None)


def parse_chart_range(query: MultiMapping[str], default: str = DEFAULT_RANGE) -> tuple[TimelineQuery, dict[str, str]]:
    """Return the time range in a query, and errors by field."""
    time, problem_by_field = parse_timeline_query(query, default)
    if time.end is not None and time.start is not None and time.end - time.start < MIN_SPAN_MS:
        problem_by_field.setdefault("to", f"A custom range must be at least {MIN_SPAN_MS // 1000} s long.")
    return TimelineQuery(time.range, time.start, time.end), problem_by_field


def parse_chart_query(
    cluster: str, query: MultiMapping[str], existing_servers: Collection[str]
) -> tuple[ChartQuery, dict[str, str]]:
    """Return the selection in a query, and errors by field."""
    period, problem_by_field = parse_chart_range(query)

    selected_servers = []
    for server in dict.fromkeys(query.getall("server", [])):
        if server in existing_servers:
            selected_servers.append(server)
        elif server:
            problem_by_field["server"] = f"{cluster} has no server {server!r}."

    selected_metrics = []
    for metric in dict.fromkeys(query.getall("metric", [])):
        if metric in CHART_BY_METRIC:
            selected_metrics.append(metric)
        elif metric:
            problem_by_field["metric"] = f"Unknown metric {metric!r}. Allowed: {', '.join(CHART_BY_METRIC)}."

    display_as = query.get("as") or "charts"
    if display_as not in DISPLAY_TITLES:
        problem_by_field["as"] = f"Unknown format {display_as!r}. Allowed: {' or '.join(DISPLAY_TITLES)}."
        display_as = "charts"

    selection = ChartQuery(
        cluster, period, servers=tuple(selected_servers), metrics=tuple(selected_metrics), display_as=display_as
    )
    return selection, problem_by_field


@dataclass(frozen=True, slots=True)
class ChartSeries:
    """The data of charts. `times` (UTC ms) are the starts of intervals of `step_ms`."""

    times: Sequence[int]
    step_ms: int
    rolled: bool
    """Whether the values are stored averages, not single samples."""
    points_by_server_and_metric: dict[tuple[str, str], list[Point]]

    def has_points(self, server: str, metric: str) -> bool:
        return (server, metric) in self.points_by_server_and_metric

    def get_points(self, server: str, metric: str) -> list[Point]:
        """Return a server's points, one for each of `times`."""
        no_data: list[Point] = [None] * len(self.times)
        return self.points_by_server_and_metric.get((server, metric)) or no_data


async def read_series(
    history: HistoryService,
    cluster: str,
    servers: Collection[str],
    charts: Collection[ChartKind],
    since: int,
    until: int,
    max_points: int = MAX_POINTS,
) -> ChartSeries:
    """Read the data of these charts. Raises StoreUnavailable."""
    metrics = list(dict.fromkeys(name for chart in charts for name in chart.measure.stored_metrics))
    recorded = await history.series(cluster, list(servers), metrics, since, until, max_points)

    points_by_server_and_metric: dict[tuple[str, str], list[Point]] = {}
    for chart in charts:
        for server in servers:
            stored_series = [recorded.series.get((server, name)) for name in chart.measure.stored_metrics]
            if not any(stored_series):
                continue
            if chart.measure.is_average:
                sums, counts = stored_series
                points = _divide_sums_by_counts(sums, counts)
            else:
                points = list(stored_series[0] or [])
            points_by_server_and_metric[server, chart.metric] = points
    return ChartSeries(
        times=recorded.times,
        step_ms=recorded.step_ms,
        rolled=recorded.rolled,
        points_by_server_and_metric=points_by_server_and_metric,
    )


def _divide_sums_by_counts(sums: Sequence[Point] | None, counts: Sequence[Point] | None) -> list[Point]:
    """Return average durations: the increase of the sum divided by that of the count. None if the count is unchanged.

    The minimum and maximum aren't known, so both are set to the average.
    """
    return [_divide_sum_by_count(total, count) for total, count in zip(sums or (), counts or (), strict=False)]


def _divide_sum_by_count(total: Point, count: Point) -> Point:
    if total is None or count is None:
        return None
    _, average_total, _ = total
    _, average_count, _ = count
    if average_count <= 0:
        return None  # nothing was measured in this interval

    mean = average_total / average_count
    return mean, mean, mean  # the minimum and the maximum aren't known
