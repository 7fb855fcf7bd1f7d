"""The available charts, the selection in a URL, and the charts' data."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from multidict import MultiMapping

from zkdash.common.files import read_toml
from zkdash.history import HistoryService
from zkdash.web.core.time_range import CUSTOM_RANGE, TimelineQuery, floor_to_second, parse_timeline_query
from zkdash.web.core.urls import url_for_cluster, with_query

FORMS = {"charts": "Charts", "tables": "Tables"}
MIN_SPAN_MS = 5_000
POINTS = 600
"""The maximum number of points in a series."""
Point = tuple[float, float, float] | None
"""(minimum, average, maximum) of an interval; None if there's no data."""


@dataclass(frozen=True, slots=True)
class ChartKind:
    """A chart. `metric` is its name in URLs and the API; `unit` is "ms", "B", "/s", "ms/s" or "".

    Of an `average`, the server reports the sum and the number of values, which are stored instead of `metric` itself.
    The scale starts at 0, except for a `level`: a large value that hardly changes would look flat, so its scale covers
    only its range. `full` metrics are only reported by AdminServer or `mntr`.
    """

    metric: str
    title: str
    text: str
    unit: str = ""
    average: bool = False
    level: bool = False
    full: bool = True

    @property
    def stored(self) -> tuple[str, ...]:
        """The stored metrics that this chart needs."""
        return (f"sum_{self.metric}", f"cnt_{self.metric}") if self.average else (self.metric,)


CHARTS = tuple(ChartKind(metric, **fields) for metric, fields in read_toml(__file__, "charts.toml").items())
BY_METRIC = {chart.metric: chart for chart in CHARTS}


@dataclass(frozen=True, slots=True)
class ChartQuery:
    """A selection of charts. Empty `servers` and `metrics` mean all. `form` is one of FORMS."""

    cluster: str
    time: TimelineQuery
    servers: tuple[str, ...] = ()
    metrics: tuple[str, ...] = ()
    form: str = "charts"

    @property
    def charts(self) -> tuple[ChartKind, ...]:
        """The selected charts, in the same order as CHARTS."""
        return tuple(chart for chart in CHARTS if not self.metrics or chart.metric in self.metrics)

    def url(self, **changes: Any) -> str:
        """Return the URL of this selection, with changes."""
        return with_query(f"{url_for_cluster(self.cluster)}/charts", replace(self, **changes).parameters())

    def parameters(self) -> Mapping[str, object]:
        """Return the query parameters that differ from their defaults."""
        time_parameters = self.time.parameters()
        return {key: time_parameters[key] for key in ("range", "from", "to")} | {
            "server": list(self.servers),
            "metric": list(self.metrics),
            "as": self.form if self.form != "charts" else None,
        }

    def url_moved_back(self, now: int, fraction: float) -> str:
        """Return the URL of the range, moved back by `fraction` of its length (forward if negative).

        It ends now at the latest.
        """
        since = self.time.since(now)
        until = self.time.until(now)
        shift = min(round((until - since) * -fraction), now - until)
        return self._url_for_range(since + shift, until + shift, now)

    def url_zoomed_out(self, now: int) -> str:
        """Return the URL of a range twice as long with the same centre, ending now at the latest."""
        since = self.time.since(now)
        until = self.time.until(now)
        length_ms = (until - since) // 2 * 2  # even, so that both sides grow alike
        end = min(until + length_ms // 2, now)
        return self._url_for_range(end - 2 * length_ms, end, now)

    def _url_for_range(self, since: int, until: int, now: int) -> str:
        """Return the URL of a custom range, rounded to seconds. A range that ends now stays live."""
        start = floor_to_second(since)
        end = floor_to_second(until) if until < now else None
        return self.url(time=replace(self.time, range=CUSTOM_RANGE, start=start, end=end))


def parse_chart_query(
    cluster: str, query: MultiMapping[str], servers: Collection[str]
) -> tuple[ChartQuery, dict[str, str]]:
    """Return the selection in a query, and errors by field. `servers` are the existing ones; others are an error."""
    timeline_query, problems = parse_timeline_query(query)
    period = replace(timeline_query, clusters=(), states=(), before=None)

    selected_servers = []
    for server in dict.fromkeys(query.getall("server", [])):
        if server in servers:
            selected_servers.append(server)
        elif server:
            problems["server"] = f"{cluster} has no server {server!r}."

    selected_metrics = []
    for metric in dict.fromkeys(query.getall("metric", [])):
        if metric in BY_METRIC:
            selected_metrics.append(metric)
        elif metric:
            problems["metric"] = f"There is no chart of {metric!r}. Allowed: {', '.join(BY_METRIC)}."

    form = query.get("as") or "charts"
    if form not in FORMS:
        problems["as"] = f"{form!r} isn't a format. Allowed: {' or '.join(FORMS)}."
        form = "charts"

    if period.end is not None and period.start is not None and period.end - period.start < MIN_SPAN_MS:
        problems.setdefault("to", f"A custom range must be at least {MIN_SPAN_MS // 1000} s long.")

    selection = ChartQuery(cluster, period, servers=tuple(selected_servers), metrics=tuple(selected_metrics), form=form)
    return selection, problems


@dataclass(frozen=True, slots=True)
class ChartSeries:
    """The data of charts. `times` (UTC ms) are the starts of intervals of `step_ms`."""

    times: Sequence[int]
    step_ms: int
    rolled: bool
    lines: dict[tuple[str, str], list[Point]]
    """The points by (server, metric of the chart)."""

    def line(self, server: str, metric: str) -> list[Point]:
        """Return a server's points; empty if there's no data."""
        return self.lines.get((server, metric)) or [None] * len(self.times)


async def read_series(
    history: HistoryService,
    cluster: str,
    servers: Collection[str],
    charts: Collection[ChartKind],
    since: int,
    until: int,
    points: int = POINTS,
) -> ChartSeries:
    """Read the data of these charts. Raises StoreUnavailable."""
    metrics = list(dict.fromkeys(name for chart in charts for name in chart.stored))
    recorded = await history.series(cluster, list(servers), metrics, since, until, points)

    lines: dict[tuple[str, str], list[Point]] = {}
    for chart in charts:
        for server in servers:
            stored_series = [recorded.series.get((server, name)) for name in chart.stored]
            if any(stored_series):
                lines[server, chart.metric] = (
                    _divide_sums_by_counts(*stored_series) if chart.average else list(stored_series[0] or [])
                )
    return ChartSeries(recorded.times, recorded.step_ms, recorded.rolled, lines)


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
        return None

    mean = average_total / average_count
    return mean, mean, mean
