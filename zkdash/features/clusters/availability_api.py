"""A cluster's availability as JSON: /api/v1/clusters/{name}/availability."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from http import HTTPStatus
from typing import Annotated

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.common.priority import in_slices
from zkdash.features.clusters.availability import MAX_LISTED_OUTAGES, read_history
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.status.uptime import LONGEST_WINDOW_MS, WINDOWS_MS, PeriodIndex, Uptime, UptimeHistory
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.web.api import Fields, Keywords, Time, get
from zkdash.web.core.visibility import require_cluster, visible_to


class UptimeJson(Fields, source=Uptime):
    """The uptime that pages show, computed from the records in /api/v1/outages.

    While zkdash is still deriving those from its events, all figures are null.

    ratio: The share of the monitored time outside maintenance without downtime, 0 to 1; null if there is no such time.
    up: Seconds without downtime or maintenance.
    down: Seconds with an outage of ZooKeeper itself. Data loss and problems of applications aren't downtime.
    maintenance: Seconds of planned maintenance, which count as neither up nor down.
    not_monitored: Seconds in which zkdash was stopped, offline, denied access or still connecting.
    outage_count: The number of outages of ZooKeeper itself in the window.
    """

    up: float | None
    down: float | None
    maintenance: float | None
    not_monitored: float | None
    outage_count: int | None


class OutageJson(Fields, source=Outage):
    """An outage that lowers the uptime. /api/v1/outages has its cause, and the other kinds of records.

    start: When it started, or the start of the window if that is later.
    end: When it ended, ran into planned maintenance, or was last observed.
    lost: Whether the cluster was down or unreachable. Otherwise only writes were stalled.
    ended: False while it's ongoing, and if zkdash stopped monitoring before its end.
    event_id: The id of the event that started it, which may belong to another cluster on the same servers.
    """

    start: Time
    end: Time
    lost: bool
    ended: bool


class WindowJson(Fields, source=Uptime):
    """The uptime that pages show, in a time window that ends now.

    `up`, `suspended`, `lost` and `unknown` add up to the length of the window. While zkdash is still deriving outages
    from its events, all of it is `unknown`.

    window: The length of the window.
    since: When it starts.
    until: When it ends: now.
    ratio: The share of the monitored time outside maintenance without downtime, 0 to 1; null if there is no such time.
    up: Seconds without downtime or maintenance.
    suspended: Seconds of downtime in outages that only stalled writes.
    lost: Seconds of all other downtime: the cluster was down or unreachable.
    unknown: Seconds that count as neither up nor down: the cluster wasn't monitored, or was in planned maintenance.
    outages_total: The number of known outages of ZooKeeper itself in the window.
    """

    window: Annotated[str, Keywords(enum=list(WINDOWS_MS))]
    up: float
    suspended: float
    lost: float
    unknown: float
    outages_total: int
    outages: Annotated[list[OutageJson], f"The latest {MAX_LISTED_OUTAGES} of these outages, newest first."]
    uptime: UptimeJson


class AvailabilityJson(Fields):
    """The uptime and outages of a cluster.

    cluster: The cluster's name.
    incomplete: Whether outages may be missing, because zkdash hasn't recorded them all yet.
    """

    incomplete: bool
    windows: list[WindowJson]


@get("/api/v1/clusters/{name}/availability", tag="clusters", errors=[HTTPStatus.SERVICE_UNAVAILABLE])
async def get_availability(request: web.Request) -> AvailabilityJson:
    """Get a cluster's availability over the last 24 hours, 7, 30 and 90 days."""
    cluster = require_cluster(request)
    visible = visible_to(request)
    now = now_ms()
    history = await read_history(visible, cluster.name, now)
    downtime = OutageFilter((cluster.name,), since=now - LONGEST_WINDOW_MS, until=now, kinds=(OutageKind.DOWNTIME,))
    outages = await visible.outages.find(downtime, MAX_LISTED_OUTAGES)
    stalls_by_cluster = await visible.outages.read_periods(replace(downtime, impact=Impact.NO_WRITES))
    stalls = PeriodIndex.of(stalls_by_cluster.get(cluster.name, {}).get(OutageKind.DOWNTIME, []))

    windows = [to_window_json(name, history, outages, stalls, now=now) async for name in in_slices(WINDOWS_MS)]
    is_incomplete = visible.outages.is_incomplete or not history.is_known
    return AvailabilityJson(cluster=cluster.name, incomplete=is_incomplete, windows=windows)


def to_window_json(
    window: str, history: UptimeHistory, outages: Sequence[Outage], stalls: PeriodIndex, *, now: int
) -> WindowJson:
    """`outages` are the latest ones of any window, and `stalls` the times of all that only stalled writes."""
    since = now - WINDOWS_MS[window]
    uptime = history.compute_uptime(since, now)
    stalled_ms = replace(history, outages=stalls).compute_uptime(since, now).down_ms
    stalled_ms = min(stalled_ms, uptime.down_ms)  # a record may have changed between the two reads
    counted_since = max(since, history.new_addresses_at + 1)
    listed = [_to_outage_json(outage, since, now) for outage in outages if outage.end_as_of(now) >= counted_since]

    return WindowJson.from_object(
        uptime,
        window=window,
        up=uptime.up_ms / 1000,
        suspended=stalled_ms / 1000,
        lost=(uptime.down_ms - stalled_ms) / 1000,
        unknown=(uptime.not_monitored_ms + uptime.maintenance_ms) / 1000,
        outages_total=uptime.outage_count if uptime.is_known else len(listed),
        outages=listed,
        uptime=_to_uptime_json(uptime),
    )


def _to_outage_json(outage: Outage, since: int, now: int) -> OutageJson:
    return OutageJson.from_object(
        outage,
        start=max(outage.started_at, since),
        end=min(outage.end_as_of(now), now),
        lost=outage.impact is Impact.UNAVAILABLE,
        ended=not outage.is_ongoing and not outage.is_unwatched,
    )


def _to_uptime_json(uptime: Uptime) -> UptimeJson:
    figures = {
        "up": uptime.up_ms / 1000,
        "down": uptime.down_ms / 1000,
        "maintenance": uptime.maintenance_ms / 1000,
        "not_monitored": uptime.not_monitored_ms / 1000,
        "outage_count": uptime.outage_count,
    }
    return UptimeJson.from_object(uptime, **(figures if uptime.is_known else dict.fromkeys(figures)))
