"""A cluster's uptime and outages: GET /clusters/{name}/availability."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.status.outage_counts import PeriodsByKind, drop_planned_parts
from zkdash.status.uptime import LONGEST_WINDOW_MS, WINDOW_WORDS, WINDOWS_MS, Uptime, UptimeHistory
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.web.components.outage_kinds import REMARK_BY_KIND, SYMBOL_BY_KIND, describe_counts
from zkdash.web.components.uptime_bars import REPORTED_KINDS, list_bars, url_for_outages
from zkdash.web.core.formatting import format_utc
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.time_range import CUSTOM_RANGE, RANGES_MS, TimelineQuery
from zkdash.web.core.urls import url_for_timeline
from zkdash.web.core.visibility import Visible, require_cluster, visible_to

DEFAULT_WINDOW = "30d"
MAX_LISTED_OUTAGES = 200
"""The maximum number of outages in the list, newest first."""
BAR_COUNT = 30


async def show_availability(request: web.Request) -> web.Response:
    """GET /clusters/{name}/availability?window="""
    cluster = require_cluster(request)
    window = Query(request, ("window",)).text("window", DEFAULT_WINDOW)
    if window not in WINDOWS_MS:
        raise web.HTTPBadRequest(text=f"Unknown window. Allowed: {', '.join(WINDOWS_MS)}.")

    visible = visible_to(request)
    now = now_ms()
    history = await read_history(visible, cluster.name, now)
    uptime_by_window = history.compute_uptime_by_window(now)
    uptime = uptime_by_window[window]
    rows = choose_rows(uptime_by_window, window)
    filters = OutageFilter((cluster.name,), since=uptime.since, until=uptime.until, kinds=REPORTED_KINDS)
    outages = await visible.outages.find(filters, MAX_LISTED_OUTAGES)
    records_by_cluster = await visible.outages.read_periods(replace(filters, since=now - LONGEST_WINDOW_MS))
    records = records_by_cluster.get(cluster.name, {})
    counts = _count_records(drop_planned_parts(records), uptime.since)
    return render(
        request,
        "clusters/availability.html",
        cluster=cluster,
        windows=rows,
        bars={name: list_bars(history, records, _list_bar_edges(row)) for name, row in rows.items()},
        name_time=format_utc,
        url_for_outages=url_for_outages,
        totals=describe_counts(counts | {OutageKind.DOWNTIME: uptime.outage_count}),
        symbols=SYMBOL_BY_KIND,
        remarks=REMARK_BY_KIND,
        window=window,
        timeline_url=_url_of_timeline(cluster.name, window, uptime),
        uptime=uptime,
        window_words=WINDOW_WORDS,
        new_addresses_at=history.new_addresses_at if history.new_addresses_at > uptime.since else None,
        outages=outages,
        unlisted_count=max(sum(counts.values()) - MAX_LISTED_OUTAGES, 0),
        is_incomplete=visible.outages.is_incomplete or not history.is_known,
    )


def choose_rows(uptime_by_window: Mapping[str, Uptime], selected: str) -> dict[str, Uptime]:
    """Return the windows to list. The selected one replaces a shorter one with the same data."""
    rows = drop_redundant_windows(uptime_by_window)
    if selected not in rows:
        rows.popitem()
        rows[selected] = uptime_by_window[selected]
    return rows


def _list_bar_edges(uptime: Uptime) -> list[int]:
    """Divide a window evenly, from its first monitored time on."""
    start = uptime.monitored_since if uptime.monitored_ms else uptime.since
    return [start + (uptime.until - start) * step // BAR_COUNT for step in range(BAR_COUNT + 1)]


def _count_records(records: PeriodsByKind, since: int) -> dict[OutageKind, int]:
    return {kind: sum(period.end >= since for period in periods) for kind, periods in records.items()}


def _url_of_timeline(cluster: str, window: str, uptime: Uptime) -> str:
    period = TimelineQuery(window) if window in RANGES_MS else TimelineQuery(CUSTOM_RANGE, start=uptime.since)
    return url_for_timeline(cluster=cluster, **period.range_parameters())


async def read_uptime_by_window(visible: Visible, cluster: str, now: int) -> dict[str, Uptime]:
    """Return a cluster's uptime in each window, shortest first. Raises StoreUnavailable."""
    history = await read_history(visible, cluster, now)
    return history.compute_uptime_by_window(now)


async def read_history(visible: Visible, cluster: str, now: int) -> UptimeHistory:
    histories = await visible.outages.read_uptime([cluster], now - LONGEST_WINDOW_MS)
    return histories[cluster]


def drop_redundant_windows(uptime_by_window: Mapping[str, Uptime]) -> dict[str, Uptime]:
    """Leave out longer windows that add no data because zkdash wasn't watching yet. The shortest window comes first."""
    first_monitored_at = min(uptime.monitored_since for uptime in uptime_by_window.values())
    needed = {}
    for name, uptime in uptime_by_window.items():
        needed[name] = uptime
        if uptime.monitored_since == first_monitored_at:
            break
    return needed
