"""A cluster's availability as JSON: /api/v1/clusters/{name}/availability."""

from __future__ import annotations

from http import HTTPStatus
from typing import Annotated

from aiohttp import web

from zkdash.common.clock import now_ms
from zkdash.common.priority import in_slices
from zkdash.features.clusters.availability import MAX_LISTED_OUTAGES, read_uptime_by_window
from zkdash.features.clusters.session_availability import (
    Interruption,
    SessionAvailability,
    compute_session_availability,
)
from zkdash.status.uptime import LONGEST_WINDOW_MS, WINDOWS_MS, Uptime
from zkdash.web.api import Fields, Keywords, get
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


class OutageJson(Fields, source=Interruption):
    """A period in which zkdash's session with the cluster was SUSPENDED or LOST.

    start: When it started, or the start of the window if that is later.
    end: When it ended or was last observed.
    lost: Whether the session was LOST, not only SUSPENDED.
    ended: Whether zkdash saw it end. Otherwise it's ongoing, or zkdash stopped monitoring.
    event_id: The id of the event that started it.
    """


class WindowJson(Fields, source=SessionAvailability):
    """The availability in a time window that ends now. All fields but `uptime` describe zkdash's own session.

    `up`, `suspended`, `lost` and `unknown` add up to the length of the window.

    window: The length of the window.
    since: When it starts.
    until: When it ends: now.
    ratio: The share of the monitored time in which the session was connected, 0 to 1; null if it wasn't monitored.
    up: Seconds CONNECTED.
    suspended: Seconds SUSPENDED.
    lost: Seconds LOST.
    unknown: Seconds in which zkdash wasn't running or was still connecting. They don't count in `ratio`.
    outages_total: The number of periods in which the session wasn't connected.
    """

    window: Annotated[str, Keywords(enum=list(WINDOWS_MS))]
    up: float
    suspended: float
    lost: float
    unknown: float
    outages_total: int
    outages: Annotated[list[OutageJson], f"The latest {MAX_LISTED_OUTAGES} of these periods, newest first."]
    uptime: UptimeJson


class AvailabilityJson(Fields):
    """The availability of a cluster: its uptime, and how much of the time zkdash's session was connected.

    cluster: The cluster's name.
    incomplete: Whether `uptime` may be missing outages, because zkdash hasn't recorded them all yet.
    """

    incomplete: bool
    windows: list[WindowJson]


@get("/api/v1/clusters/{name}/availability", tag="clusters", errors=[HTTPStatus.SERVICE_UNAVAILABLE])
async def get_availability(request: web.Request) -> AvailabilityJson:
    """Get a cluster's availability over the last 24 hours, 7, 30 and 90 days."""
    cluster = require_cluster(request)
    visible = visible_to(request)
    now = now_ms()
    uptime_by_window = await read_uptime_by_window(visible, cluster.name, now)
    lanes = await visible.events.lanes([cluster.name], now - LONGEST_WINDOW_MS, now)
    startup_grace_ms = round(cluster.config.session_timeout_s * 1000)

    windows = []
    async for name, uptime in in_slices(uptime_by_window.items()):
        session = compute_session_availability(lanes[cluster.name], uptime.since, now, startup_grace_ms)
        windows.append(_to_window_json(name, session, uptime))
    is_incomplete = visible.outages.is_incomplete or not all(each.is_known for each in uptime_by_window.values())
    return AvailabilityJson(cluster=cluster.name, incomplete=is_incomplete, windows=windows)


def _to_window_json(window: str, session: SessionAvailability, uptime: Uptime) -> WindowJson:
    figures = {
        "up": uptime.up_ms / 1000,
        "down": uptime.down_ms / 1000,
        "maintenance": uptime.maintenance_ms / 1000,
        "not_monitored": uptime.not_monitored_ms / 1000,
        "outage_count": uptime.outage_count,
    }
    return WindowJson.from_object(
        session,
        window=window,
        up=session.up_ms / 1000,
        suspended=session.suspended_ms / 1000,
        lost=session.lost_ms / 1000,
        unknown=session.unknown_ms / 1000,
        outages_total=len(session.interruptions) + session.unlisted_count,
        outages=session.interruptions[:MAX_LISTED_OUTAGES],
        uptime=UptimeJson.from_object(uptime, **(figures if uptime.is_known else dict.fromkeys(figures))),
    )
