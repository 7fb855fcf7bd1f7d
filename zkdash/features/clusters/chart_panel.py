"""What a page's charts show besides their lines: current values, outages and elections."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from aiohttp import web

from zkdash.common.clock import format_duration, now_ms
from zkdash.common.words import capitalise
from zkdash.ensemble.refusals import do_all_refuse_mntr
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.clusters.chart_data import CHART_BY_METRIC, ChartKind, ChartQuery
from zkdash.features.clusters.chart_drawings import Drawing, draw_for_share_link
from zkdash.features.clusters.chart_marks import ChartMark, ClusterLanes
from zkdash.features.clusters.views import CLUSTER_VIEWS
from zkdash.features.clusters.vitals import list_vitals
from zkdash.history.lines import Line
from zkdash.history.rollups import Series
from zkdash.status.outage_parts import join_parts
from zkdash.status.outages import Outage
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.web.components.numbers import DATA, LATENCY, REQUESTS, ZNODES, compute_numbers, list_serving_samples
from zkdash.web.core import ZKDASH
from zkdash.web.core.formatting import format_value
from zkdash.web.core.permissions import get_policy, is_for_share_link
from zkdash.web.core.visibility import visible_to
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper.admin import Command, find_refusing

MAX_BANDS = 100
"""The maximum number of outages in a chart, newest first."""
_MIN_BAND_PERCENT = 0.5
_MIN_ELECTION_DISTANCE_PERCENT = 3
_GAUGES_OF_SERVERS = ("max_latency", "watch_count", "open_file_descriptor_count")
_GAUGES_OF_ENSEMBLE = ("sync_latency", "commit_latency", DATA)


@dataclass(frozen=True, slots=True, kw_only=True)
class Band:
    """An outage from `start` to `end` (UTC ms; None while it lasts). `x` and `width` are percent of the time axis."""

    start: int
    end: int | None
    x: float
    width: float
    label: str
    is_planned: bool
    is_gap: bool = False
    """Whether it only marks the time in which one server has no data."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChartPanel:
    """What the charts of a page have in common."""

    query: ChartQuery
    lanes: ClusterLanes
    number_by_server: Mapping[str, int]
    """The selected servers, each with the number of its colour."""
    value_by_metric: Mapping[str, str]
    """Empty if the range doesn't reach the present."""
    caption_by_metric: Mapping[str, str]
    line_by_metric: Mapping[str, Line]
    """The selected servers together, for the average and the peak of the range."""
    bands: Sequence[Band]
    may_lack_older_bands: bool
    elections: Sequence[ChartMark]
    has_only_srvr: bool
    """Whether to leave out the charts that need more. In a range of the past, they may have data."""
    drawings: Mapping[str, Drawing] | None
    """Only for share links."""


async def read_panel(
    request: web.Request, cluster: ClusterReader, query: ChartQuery, lanes: ClusterLanes
) -> ChartPanel | None:
    """Return None for a share link that was created without charts. Raises StoreUnavailable."""
    if is_for_share_link(request) and not get_policy(request).details:
        return None

    views = request.app[CLUSTER_VIEWS]
    ensemble = views.latest_status(cluster.name)
    number_by_server = {
        server.name: number
        for number, server in enumerate(ensemble.servers, 1)
        if not query.servers or server.name in query.servers
    }
    servers = list(number_by_server)
    values = {}
    if query.time.end is None:
        await views.refresh_sparkline_history(cluster.name, lanes.until - lanes.since)
        values = format_current_values(ensemble, servers, views.get_sparkline_history(cluster.name))

    measures = [chart.measure for chart in query.charts]
    lines = await request.app[ZKDASH].history.read_lines(
        [cluster.name], measures, since=lanes.since, until=lanes.until, servers=query.servers
    )
    filters = OutageFilter([cluster.name], lanes.since, lanes.until, kinds=(OutageKind.DOWNTIME, OutageKind.PLANNED))
    outages = await visible_to(request).outages.find(filters, MAX_BANDS)
    return ChartPanel(
        query=query,
        lanes=lanes,
        number_by_server=number_by_server,
        value_by_metric=values,
        caption_by_metric=build_captions(ensemble, servers, {*values, *lines[cluster.name]}),
        line_by_metric=lines[cluster.name],
        bands=list_bands(outages, lanes.since, lanes.until, now_ms()),
        may_lack_older_bands=len(outages) >= MAX_BANDS,
        elections=[*{mark.x_percent // _MIN_ELECTION_DISTANCE_PERCENT: mark for mark in lanes.elections}.values()],
        has_only_srvr=_lack_mntr(ensemble, servers) and query.time.end is None,
        drawings=await draw_for_share_link(request, cluster, servers, query.charts, lanes),
    )


def _lack_mntr(ensemble: EnsembleStatus, servers: Sequence[str]) -> bool:
    """Return whether these servers refuse `mntr`. If none is serving, what counts is whether they did until then."""
    if any(sample.ok for name, sample in ensemble.samples.items() if name in servers):
        return do_all_refuse_mntr(ensemble, servers)
    return bool(servers) and find_refusing(ensemble.refusals, Command.MNTR, servers) == list(servers)


def format_current_values(ensemble: EnsembleStatus, servers: Sequence[str], history: Series | None) -> dict[str, str]:
    """Return the known values of these servers by metric, combined as on a cluster's summary."""
    selected = replace(ensemble, samples={name: each for name, each in ensemble.samples.items() if name in servers})
    if history is not None:
        history = replace(history, series={key: each for key, each in history.series.items() if key[0] in servers})
    numbers = compute_numbers(selected, list(selected.first_full_samples.values()))
    samples = [selected.merge_samples(sample.server) or sample for sample in list_serving_samples(selected)]
    if len(samples) == len(servers) < len(ensemble.servers):
        numbers = replace(numbers, is_partial=False)  # the others aren't part of these sums

    vitals = list_vitals(replace(numbers, data_bytes=None), history)  # or the size displaces the outstanding requests
    values = {vital.metric: vital.formatted_value for vital in vitals if vital.formatted_value}
    if REQUESTS in values:
        values[REQUESTS] += "/s"
    for metric in (LATENCY, *_GAUGES_OF_SERVERS, *_GAUGES_OF_ENSEMBLE):
        highest = max((sample.metrics.get(metric, -1) for sample in samples), default=-1)
        if highest >= 0:  # ZooKeeper, too, reports -1 for no value
            values[metric] = format_value(round(highest, 1), CHART_BY_METRIC[metric].unit)
    return values


def build_captions(ensemble: EnsembleStatus, servers: Sequence[str], with_figures: Collection[str]) -> dict[str, str]:
    """Return the words beside each chart's figures: how the servers are combined, and what is measured."""
    samples = filter(None, map(ensemble.merge_samples, servers))
    is_since_reset = any(LATENCY in each.metrics and "recent_latency" not in each.metrics for each in samples)
    captions = {}
    for metric, chart in CHART_BY_METRIC.items():
        combination = _describe_combination(chart) if metric in with_figures and len(servers) > 1 else ""
        text = "since the last stats reset" if metric == LATENCY and is_since_reset else chart.text.lower()
        captions[metric] = ", ".join(filter(None, (combination, text)))
    return captions


def _describe_combination(chart: ChartKind) -> str:
    if chart.measure.is_summed:
        return "total"
    if chart.metric in (*_GAUGES_OF_ENSEMBLE, ZNODES):
        return ""
    return "slowest server" if chart.metric == LATENCY or chart.measure.is_average else "highest server"


def list_bands(records: Sequence[Outage], since: int, until: int, now: int) -> list[Band]:
    """Return a band for each failure of ZooKeeper itself, oldest first."""
    percent_per_ms = 100 / max(until - since, 1)
    bands = []
    for outage in join_parts(record for record in records if not record.application_title):
        start, end = max(outage.started_at, since), min(outage.end_as_of(now), until)
        length = "ongoing" if outage.is_ongoing else format_duration(outage.duration_ms(now))
        is_whole = not (outage.is_unwatched or outage.is_continued or outage.is_continuation)
        band = Band(
            start=outage.started_at,
            end=outage.ended_at,
            x=round((start - since) * percent_per_ms, 2),
            width=max(round((end - start) * percent_per_ms, 2), _MIN_BAND_PERCENT),
            label=f"{outage.title}, {length}" if is_whole else outage.title,
            is_planned=outage.kind is OutageKind.PLANNED,
        )
        bands.append(band)
    return sorted(bands, key=lambda band: band.start)


def build_gap(start: int, state: str, lanes: ClusterLanes) -> Band:
    """Return the band of a server that has been in this state since `start` (UTC ms)."""
    x = round(max(start - lanes.since, 0) * 100 / max(lanes.until - lanes.since, 1), 2)
    return Band(
        start=start, end=None, x=x, width=round(100 - x, 2), label=capitalise(state), is_planned=False, is_gap=True
    )
