"""The timeline's table of a month's uptime: GET /timeline/uptime."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache

from aiohttp import web
from markupsafe import Markup

from zkdash.common.clock import now_ms
from zkdash.common.priority import give_way, in_slices
from zkdash.common.words import count
from zkdash.features.timeline.address import DEFAULT_TIMELINE_RANGE, TimelineAddress, parse_address
from zkdash.features.timeline.months import parse_month
from zkdash.features.timeline.uptime_report import ClusterMonth, LateStart, UptimeReport, read_report
from zkdash.features.timeline.views import find_matching_clusters
from zkdash.status.uptime import Period
from zkdash.store.outages import OutageKind
from zkdash.web.components.outage_kinds import count_kind, describe_counts
from zkdash.web.components.page_filter import narrow_by_tag, parse_page_filter
from zkdash.web.components.uptime_bars import MIN_MONITORED_FRACTION, REPORTED_KINDS, list_bars, url_for_outages
from zkdash.web.core.formatting import format_percent
from zkdash.web.core.permissions import is_for_share_link
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment, render
from zkdash.web.core.time_range import TimelineQuery
from zkdash.web.core.urls import url_for, with_query
from zkdash.web.core.visibility import Visible, visible_to

LATE_START_WORDS = {
    LateStart.RETENTION: "kept since",
    LateStart.ADDED: "added on",
    LateStart.NEW_ADDRESSES: "new addresses since",
}


async def show_uptime(request: web.Request) -> web.Response:
    """GET /timeline/uptime?month=&zone=&q=&cluster="""
    query = Query(request, ("month", "zone", "q", "cluster"))
    now = now_ms()
    month, problems = parse_month(query.text("month"), query.text("zone"), now)
    parsed, address_problems = parse_address(request.query)
    if "cluster" in address_problems:
        problems["cluster"] = address_problems["cluster"]
    address = TimelineAddress(
        TimelineQuery(DEFAULT_TIMELINE_RANGE, clusters=parsed.filters.clusters), search=parsed.search
    )

    parameters = {"month": month.name, "zone": month.zone.key, "q": address.search, "cluster": address.filters.clusters}

    @cache
    def url_with_tag(key: str, value: str) -> str:
        return with_query(url_for("/timeline/uptime"), parameters | {"q": narrow_by_tag(address.search, key, value)})

    visible = visible_to(request)
    clusters = find_matching_clusters(visible, address, Period(month.start, month.end))
    report = None if problems else await read_report(visible, clusters, month, now)
    rows = [] if report is None or report.is_past_retention else await _render_rows(visible, report, url_with_tag)
    await give_way()
    return render(
        request,
        "timeline/uptime.html",
        status=400 if problems else 200,
        address=address,
        page_filter=parse_page_filter(address.search, visible, is_for_link=is_for_share_link(request)),
        parameters=parameters,
        names=list(dict.fromkeys([*visible.clusters.names(), *address.filters.clusters])),
        month=month,
        problems=problems,
        report=report,
        totals="" if report is None else describe_counts(report.counts),
        rows=rows,
    )


async def _render_rows(visible: Visible, report: UptimeReport, url_with_tag: Callable[[str, str], str]) -> list[Markup]:
    period = report.period
    midnights = report.month.list_midnights()
    edges = [period.start, *(at for at in midnights if period.start < at < period.end), period.end]
    deleted_days = sum(day_end <= period.start for day_end in midnights[1:])
    name_by_start = {start: report.month.format_day(start) for start in edges}

    rows = []
    async for row in in_slices(report.rows):
        markup = fragment(
            "timeline/_uptime_row.html",
            row=row,
            tags=visible.clusters.identify(row.name).tags,
            url_with_tag=url_with_tag,
            period=period,
            days=list_bars(row.history, row.records, edges),
            name_day=name_by_start.get,
            deleted_days=deleted_days,
            day_count=len(midnights) - 1,
            outage_count=row.count(OutageKind.DOWNTIME),
            other_records=_describe_other_records(row),
            coverage=_describe_coverage(row, report),
            url_for_outages=url_for_outages,
        )
        rows.append(markup)
    return rows


def _describe_other_records(row: ClusterMonth) -> str:
    """Say what happened that isn't downtime: "1 data loss · 2 planned outages"."""
    other_kinds = [kind for kind in REPORTED_KINDS if kind is not OutageKind.DOWNTIME]
    phrases = [count_kind(row.count(kind), kind) for kind in other_kinds if row.count(kind)]
    if row.earlier_outage_count:
        phrases.append(f"{count(row.earlier_outage_count, 'outage')} at earlier addresses")
    return " · ".join(phrases)


def _describe_coverage(row: ClusterMonth, report: UptimeReport) -> list[str]:
    """Say why a row's uptime isn't about the whole month."""
    uptime = row.uptime
    if row.late_start is LateStart.ADDED and uptime.since >= report.month.end:
        return ["added later"]

    notes = []
    if row.late_start is not None:
        notes.append(f"{LATE_START_WORDS[row.late_start]} {report.month.format_day(uptime.since)}")
    if not uptime.monitored_ms:
        notes.append("not known yet" if report.is_incomplete else "not monitored")
    elif uptime.monitored_fraction < MIN_MONITORED_FRACTION:
        notes.append(f"{format_percent(uptime.monitored_fraction)} monitored")
    if uptime.monitored_ms and uptime.ratio is None:
        notes.append("only maintenance")
    return notes
