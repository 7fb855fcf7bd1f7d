"""The gallery of components: GET /components."""

from __future__ import annotations

from dataclasses import replace

from aiohttp import web

from zkdash.alerts.causes import IncidentGroup
from zkdash.alerts.incidents import Incident
from zkdash.alerts.silences import Matchers, Silence, SilenceSource
from zkdash.common.events import Cause, Severity, State
from zkdash.common.spans import HOUR_MS
from zkdash.ensemble.refusals import DONE, TO_DO, Refusals
from zkdash.ensemble.samples import ServerRole
from zkdash.status.maintenance import Maintenance
from zkdash.status.uptime import Period
from zkdash.web.components.cluster_status import ServerMark
from zkdash.web.components.lanes import LaneSpan, list_ticks, render_swimlane
from zkdash.web.components.maintenance import UpcomingMaintenance
from zkdash.web.components.notified import AlertSummary, NotificationLine
from zkdash.web.components.sparkline import SPARKLINE_POINTS, to_svg_path
from zkdash.web.core import ZKDASH
from zkdash.web.core.failures import ACL_DENIED_MESSAGE, INTERNAL_ERROR_ADVICE, Failure
from zkdash.web.core.rendering import render
from zkdash.web.core.words import DisplayState
from zkdash.znodes.commands import commands
from zkdash.znodes.jobs import Phase

EXAMPLE_TIME = 1_767_225_600_000
"""2026-01-01 00:00 UTC, a fixed time so that the page is always the same."""


async def show_gallery(request: web.Request) -> web.Response:
    """GET /components"""
    is_gallery_enabled = request.app[ZKDASH].config.web.components
    if not is_gallery_enabled:
        raise web.HTTPNotFound
    return render(
        request,
        "help/gallery.html",
        display_states=[*DisplayState, "unknown", "maintenance"],
        severities=[*Severity, "over"],
        attentions=ALERT_SUMMARIES,
        announcement=UpcomingMaintenance(MAINTENANCE, "Production"),
        marks=[
            ServerMark(state, f"zk{number} {state}")
            for number, state in enumerate(("leader", *DisplayState, "unknown"))
        ],
        roles=[*ServerRole],
        sparks={name: to_svg_path(series) for name, series in EXAMPLE_SERIES.items()},
        lane=render_swimlane("gallery", _build_example_lane(), EXAMPLE_TIME - 6 * HOUR_MS, EXAMPLE_TIME, live=0),
        ticks=list_ticks(EXAMPLE_TIME - 6 * HOUR_MS, EXAMPLE_TIME),
        phases=[*Phase],
        failures=FAILURES,
        pages=ExamplePagination(),
        commands=commands("zk1:2181", "/apps/shop", 3),
        refusals=Refusals(cluster="prod", progress_by_server={"zk1": DONE, "zk2": TO_DO}),
        long=LONG_SERVER_NAME,
        long_path=LONG_PATH,
        at_ms=EXAMPLE_TIME,
    )


class ExamplePagination:
    """An example of a query with several pages of results."""

    def url(self, page: int | None) -> str:
        return f"#page-{page or 1}"


EXAMPLE_SERIES = {
    "calm": tuple(2.0 + index // 8 % 3 for index in range(SPARKLINE_POINTS)),
    "rising": tuple(1.0 + index * index / 80 for index in range(SPARKLINE_POINTS)),
    "with a gap": tuple(None if 20 < index < 35 else 5.0 + index % 7 for index in range(SPARKLINE_POINTS)),
    "nothing known": (None,) * SPARKLINE_POINTS,
}
LONG_SERVER_NAME = "zookeeper-0.zookeeper-headless.production-eu-central-1.svc.cluster.example.com:2181"
LONG_PATH = "/apps/shop/production-eu-central-1/configuration/of/all/services/payments/feature-flags"
_LOST = Incident(
    1,
    "prod",
    "lost",
    "",
    Severity.CRITICAL,
    Cause.SESSION_TIMEOUT,
    "connection refused",
    EXAMPLE_TIME,
    opened_event_id=1,
    last_seen_at=EXAMPLE_TIME,
)
_ACKNOWLEDGED = replace(_LOST, acknowledged_at=EXAMPLE_TIME, acknowledged_by="ada", acknowledged_note="on it")
ALERT_SUMMARIES = (
    AlertSummary(
        (IncidentGroup((_LOST,)),),
        notified=(NotificationLine("ops", "Notified ops", EXAMPLE_TIME),),
        next=NotificationLine("boss", "Escalates to boss", EXAMPLE_TIME + HOUR_MS),
    ),
    AlertSummary((IncidentGroup((_ACKNOWLEDGED,)),)),
    AlertSummary(
        (IncidentGroup((_LOST,)),),
        notified=(NotificationLine("ops", "Delivery to ops failed", bad=True),),
    ),
    AlertSummary(
        silence=Silence(
            1,
            Matchers(),
            EXAMPLE_TIME,
            EXAMPLE_TIME + HOUR_MS,
            "",
            "new disks",
            "ada",
            SilenceSource.PAGE,
            EXAMPLE_TIME,
        ),
        silenced_until=EXAMPLE_TIME + HOUR_MS,
    ),
)
MAINTENANCE = Maintenance(1, Period(EXAMPLE_TIME, EXAMPLE_TIME + HOUR_MS), "New disks.", is_of_whole_cluster=True)
FAILURES = (
    Failure(404, "Znode not found", "/apps/nowhere doesn't exist, or it has just been deleted."),
    Failure(403, "Access denied", ACL_DENIED_MESSAGE),
    Failure(502, "Too large to read", "The list of children is 80 MiB; jute.maxbuffer is 64 MiB."),
    Failure(503, "prod is unreachable", "Connection refused by zk1:2181.", True, "prod", State.LOST, EXAMPLE_TIME),
    Failure(500, "Something went wrong in zkdash", INTERNAL_ERROR_ADVICE, True, reference="1f2e3d4c"),
)


def _build_example_lane() -> tuple[LaneSpan, ...]:
    states = ("unknown", "connecting", "connected", "suspended", "lost", "connected")
    spans = []
    start = EXAMPLE_TIME - len(states) * HOUR_MS
    for state in states:
        spans.append(LaneSpan(state, start, start + HOUR_MS))
        start += HOUR_MS
    return tuple(spans)
