"""The gallery of components: GET /components."""

from __future__ import annotations

from dataclasses import replace

from aiohttp import web

from zkdash.alerts.causes import IncidentGroup
from zkdash.alerts.incidents import Incident
from zkdash.alerts.silences import Matchers, Silence, SilenceSource
from zkdash.common.spans import HOUR_MS
from zkdash.ensemble.samples import ServerRole
from zkdash.web.components.cluster_state import ServerMark
from zkdash.web.components.lanes import LaneSpan, list_ticks, render_swimlane
from zkdash.web.components.notified import AlertSummary, NotificationLine
from zkdash.web.components.sparkline import SPARKLINE_POINTS, to_svg_path
from zkdash.web.core import ZKDASH
from zkdash.web.core.failures import ACL_DENIED_MESSAGE, INTERNAL_ERROR_ADVICE, Failure
from zkdash.web.core.rendering import render
from zkdash.web.core.words import DisplayState
from zkdash.znodes.commands import commands
from zkdash.znodes.jobs import Phase
from zkdash.zookeeper.states import Cause, Severity, State

AT = 1_767_225_600_000
"""2026-01-01 00:00 UTC, a fixed time so that the page is always the same."""


async def index(request: web.Request) -> web.Response:
    """GET /components"""
    if not request.app[ZKDASH].config.web.components:
        raise web.HTTPNotFound
    return render(
        request,
        "help/gallery.html",
        display_states=[*DisplayState, "unknown"],
        severities=[*Severity, "over"],
        attentions=ATTENTIONS,
        marks=[
            ServerMark(look, f"zk{number} {look}") for number, look in enumerate(("leader", *DisplayState, "unknown"))
        ],
        roles=[*ServerRole],
        sparks={name: to_svg_path(wave) for name, wave in WAVES.items()},
        lane=render_swimlane("gallery", _build_example_lane(), AT - 6 * HOUR_MS, AT, live=0),
        ticks=list_ticks(AT - 6 * HOUR_MS, AT),
        phases=[*Phase],
        failures=FAILURES,
        pages=Pages(),
        commands=commands("zk1:2181", "/apps/shop", 3),
        long=LONG,
        long_path=LONG_PATH,
        at_ms=AT,
    )


class Pages:
    """An example of a query with several pages of results."""

    def url(self, page: int | None) -> str:
        return f"#page-{page or 1}"


WAVES = {
    "calm": tuple(2.0 + index // 8 % 3 for index in range(SPARKLINE_POINTS)),
    "rising": tuple(1.0 + index * index / 80 for index in range(SPARKLINE_POINTS)),
    "with a gap": tuple(None if 20 < index < 35 else 5.0 + index % 7 for index in range(SPARKLINE_POINTS)),
    "nothing known": (None,) * SPARKLINE_POINTS,
}
LONG = "zookeeper-0.zookeeper-headless.production-eu-central-1.svc.cluster.example.com:2181"
LONG_PATH = "/apps/shop/production-eu-central-1/configuration/of/all/services/payments/feature-flags"
_LOST = Incident(
    1,
    "prod",
    "lost",
    "",
    Severity.CRITICAL,
    Cause.SESSION_TIMEOUT,
    "connection refused",
    AT,
    opened_event_id=1,
    last_seen_at=AT,
)
_ACKNOWLEDGED = replace(_LOST, acknowledged_at=AT, acknowledged_by="ada", acknowledged_note="on it")
ATTENTIONS = (
    AlertSummary(
        (IncidentGroup((_LOST,)),),
        notified=(NotificationLine("ops", "ops was notified", AT),),
        next=NotificationLine("boss", "boss follows unless somebody acknowledges by", AT + HOUR_MS),
    ),
    AlertSummary((IncidentGroup((_ACKNOWLEDGED,)),)),
    AlertSummary((IncidentGroup((_LOST,)),), notified=(NotificationLine("ops", "ops couldn't be notified", bad=True),)),
    AlertSummary(
        silence=Silence(1, Matchers(), AT, AT + HOUR_MS, "", "new disks", "ada", SilenceSource.PAGE, AT),
        silenced_until=AT + HOUR_MS,
    ),
)
FAILURES = (
    Failure(404, "Znode not found", "/apps/nowhere doesn't exist, or it has just been deleted."),
    Failure(403, "Not allowed to read", ACL_DENIED_MESSAGE),
    Failure(502, "Too large to read", "The list of children has 80 MiB; jute.maxbuffer is 64 MiB."),
    Failure(503, "prod is lost", "Connection refused by zk1:2181.", True, "prod", State.LOST, AT),
    Failure(500, "Something went wrong in zkdash", INTERNAL_ERROR_ADVICE, True, reference="1f2e3d4c"),
)


def _build_example_lane() -> tuple[LaneSpan, ...]:
    states = ("unknown", "connecting", "connected", "suspended", "lost", "connected")
    return tuple(
        LaneSpan(state, AT - (6 - index) * HOUR_MS, AT - (5 - index) * HOUR_MS) for index, state in enumerate(states)
    )
