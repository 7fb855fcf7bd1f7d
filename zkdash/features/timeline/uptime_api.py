"""A month's uptime as JSON and CSV: /api/v1/uptime."""

from __future__ import annotations

import codecs
import enum
from http import HTTPStatus
from typing import Annotated

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.common.priority import in_slices
from zkdash.common.selectors import is_plain_name
from zkdash.features.timeline.address import TimelineAddress
from zkdash.features.timeline.months import DEFAULT_ZONE, parse_month
from zkdash.features.timeline.uptime_report import ClusterMonth, LateStart, UptimeReport, read_report
from zkdash.features.timeline.views import find_matching_clusters
from zkdash.status.uptime import Period, Uptime
from zkdash.store.outages import OutageKind
from zkdash.web.api import Fields, Keywords, Time, get
from zkdash.web.api.csv_files import to_csv_line
from zkdash.web.components.page_filter import parse_page_filter
from zkdash.web.core.query import Query
from zkdash.web.core.selectors import select_clusters
from zkdash.web.core.time_range import TimelineQuery
from zkdash.web.core.visibility import visible_to


class UptimeFormat(enum.StrEnum):
    JSON = "json"
    CSV = "csv"


class MonthParameters(Fields):
    """The parameters of /api/v1/uptime.

    month: The calendar month, such as 2026-11. Default: the current one, so far.
    zone: The time zone of the month, such as Europe/Prague.
    cluster: Only these clusters: names or patterns, separated by commas, or tags such as env=prod,team=payments.
        Those that are named may no longer be watched.
    q: Only clusters whose name or label contains all these words. It may end in tags, as in kafka env=prod.
    format: The format. csv is a download with a line for each cluster.
    """

    month: str
    zone: Annotated[str, Keywords(default=DEFAULT_ZONE)]
    cluster: list[str]
    q: str
    format: Annotated[UptimeFormat, Keywords(default=UptimeFormat.JSON)]


class ClusterMonthJson(Fields):
    """A cluster's uptime in a month. `up`, `down`, `maintenance` and `not_monitored` add up to `since` to `until`.

    While zkdash is still deriving outages from its events, all figures are null, and empty in CSV.

    cluster: The cluster's name.
    label: Its display name.
    percent: `ratio` in percent, rounded down to three decimals, so that 100 means no downtime.
    ratio: The share of the monitored time outside maintenance without downtime, 0 to 1; null if there is no such time.
    outage_count: The number of outages of ZooKeeper itself. One that crosses into another month counts in both.
    down: Seconds of downtime.
    longest_outage: Seconds of downtime in the longest outage.
    maintenance: Seconds of planned maintenance, which count as neither up nor down.
    up: Seconds without downtime or maintenance.
    not_monitored: Seconds in which zkdash was stopped, offline, denied access or still connecting.
    data_loss_count: The number of data losses, which aren't downtime.
    application_problem_count: The number of application problems, which aren't downtime.
    planned_count: The number of outages that happened during maintenance, or were marked as planned.
    not_an_outage_count: The number of records that were marked as not an outage.
    earlier_outage_count: The number of outages before all addresses were replaced, which count nowhere else.
    since: When the figures begin.
    until: When they end.
    late_start: Why they begin after the start of the month, or else null. retention: earlier records are no longer
        kept. added: the cluster wasn't watched before. new-addresses: all its addresses were replaced.
    """

    cluster: str
    label: str
    percent: float | None
    ratio: float | None
    outage_count: int | None
    down: float | None
    longest_outage: float | None
    maintenance: float | None
    up: float | None
    not_monitored: float | None
    data_loss_count: int | None
    application_problem_count: int | None
    planned_count: int | None
    not_an_outage_count: int | None
    earlier_outage_count: int | None
    since: Time
    until: Time
    late_start: LateStart | None


class MonthlyUptime(Fields):
    """The uptime of clusters in a calendar month.

    month: The month, such as 2026-11.
    zone: Its time zone.
    since: Its start, or the oldest time of it that retention has kept.
    until: Its end, or now.
    cut_by_retention: Whether the records of its start, or of all of it, are no longer kept.
    incomplete: Whether outages may be missing, because zkdash is still deriving them or can't save them. While it's
        deriving them, `outage_count` and `down` are null.
    ratio: The uptime of all listed clusters together, 0 to 1; null if none has one.
    outage_count: The number of outages. What paths of one ensemble had at the same time counts once.
    down: Seconds of downtime. Time in which several paths of one ensemble were down counts once.
    clusters: The clusters, worst first.
    """

    month: str
    zone: str
    since: Time
    until: Time
    cut_by_retention: bool
    incomplete: bool
    ratio: float | None
    outage_count: int | None
    down: float | None
    clusters: list[ClusterMonthJson]


@get(
    "/api/v1/uptime",
    tag="events",
    errors=[HTTPStatus.SERVICE_UNAVAILABLE],
    query=MonthParameters,
    response_type=MonthlyUptime,
    other_content_types={"text/csv": {"schema": {"type": "string"}}},
)
async def get_monthly_uptime(request: web.Request) -> MonthlyUptime | web.Response:
    """Get the uptime of all clusters in a calendar month, or download it as CSV."""
    query = Query(request)
    file_format = query.choice("format", UptimeFormat)
    now = now_ms()
    month, problems = parse_month(query.text("month"), query.text("zone"), now)
    if problems:
        raise web.HTTPBadRequest(text=" ".join(problems.values()))

    visible = visible_to(request)
    address = TimelineAddress(TimelineQuery(clusters=select_clusters(request)), search=query.text("q"))
    if error := parse_page_filter(address.search, visible).error:
        raise web.HTTPBadRequest(text=error)

    matching = find_matching_clusters(visible, address, Period(month.start, month.end))
    clusters = list(filter(is_plain_name, matching))  # see select_names
    report = await read_report(visible, clusters, month, now)
    if file_format is UptimeFormat.CSV:
        return await _to_download(report)
    return MonthlyUptime.from_object(
        month=month.name,
        zone=month.zone.key,
        since=report.period.start,
        until=report.period.end,
        cut_by_retention=report.is_cut_by_retention,
        incomplete=report.is_incomplete,
        ratio=report.ratio,
        outage_count=report.counts.get(OutageKind.DOWNTIME, 0) if report.is_known else None,
        down=report.down_ms / 1000 if report.is_known else None,
        clusters=[_to_json(row) async for row in in_slices(report.rows)],
    )


async def _to_download(report: UptimeReport) -> web.Response:
    of_all_rows = {"month": report.month.name, "zone": report.month.zone.key, "incomplete": report.is_incomplete}
    lines = [to_csv_line([*ClusterMonthJson.types(), *of_all_rows])]
    lines += [to_csv_line((_to_json(row) | of_all_rows).values()) async for row in in_slices(report.rows)]
    return web.Response(
        body=codecs.BOM_UTF8 + b"".join(lines),  # without the mark, Excel reads another encoding
        content_type="text/csv",
        charset="utf-8",
        headers={"Content-Disposition": f'attachment; filename="zkdash-uptime-{report.month.name}.csv"'},
    )


def _to_json(row: ClusterMonth) -> ClusterMonthJson:
    uptime = row.uptime
    figures = {
        "outage_count": row.count(OutageKind.DOWNTIME),
        "down": uptime.down_ms / 1000,
        "longest_outage": row.longest_outage_ms / 1000,
        "maintenance": uptime.maintenance_ms / 1000,
        "up": uptime.up_ms / 1000,
        "not_monitored": uptime.not_monitored_ms / 1000,
        "data_loss_count": row.count(OutageKind.DATA_LOSS),
        "application_problem_count": row.count(OutageKind.APPLICATION),
        "planned_count": row.count(OutageKind.PLANNED),
        "not_an_outage_count": row.count(OutageKind.NOT_AN_OUTAGE),
        "earlier_outage_count": row.earlier_outage_count,
    }
    return ClusterMonthJson.from_object(
        cluster=row.name,
        label=row.label,
        percent=_compute_percent(uptime),
        ratio=uptime.ratio,
        **(figures if uptime.is_known else dict.fromkeys(figures)),
        since=uptime.since,
        until=uptime.until,
        late_start=row.late_start,
    )


def _compute_percent(uptime: Uptime) -> float | None:
    counted_ms = uptime.up_ms + uptime.down_ms
    return uptime.up_ms * 100_000 // counted_ms / 1000 if counted_ms else None
