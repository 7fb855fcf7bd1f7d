"""Why a cluster is slow, as JSON."""

from __future__ import annotations

from aiohttp import web

from zkdash.common.checks import Outcome
from zkdash.features.slowness.causes import Slowness
from zkdash.features.slowness.pages import SLOWNESS, describe_cause
from zkdash.web.api import Fields, get
from zkdash.web.core.visibility import require_cluster, visible_to


class SlownessJson(Fields, source=Slowness):
    """Something that slows a cluster down, or soon would.

    cause: What kind of cause it is, such as disk, stalls, pauses, network or reads.
    servers: The servers that it concerns, host:port.
    text: The cause in a sentence, with the client and the path if you may see them.
    felt: Whether clients may have to wait because of it. If not, other servers make up for it, or it isn't known.
    advice: What to check next.
    """

    cause: str
    felt: bool


class Causes(Fields):
    """Why a cluster is slow.

    causes: The causes, the clearest first. Empty if it isn't slow, or if the cause isn't known.
    not_checked: What zkdash couldn't look for, each in a sentence with the reason.
    """

    causes: list[SlownessJson]
    not_checked: list[str]


@get("/api/v1/clusters/{name}/slowness", tag="clusters")
async def explain_slowness(request: web.Request) -> Causes:
    """Say why a cluster is slow."""
    cluster = require_cluster(request)
    service = request.app[SLOWNESS]
    reader = visible_to(request).reader
    causes = [
        SlownessJson.from_object(
            slowness,
            cause=slowness.kind,
            felt=slowness.makes_clients_wait,
            text=describe_cause(slowness, cluster, reader),
        )
        for slowness in service.get_causes(cluster.name)
    ]
    skipped_checks = [result for result in service.get_checks(cluster.name) if result.outcome is Outcome.NOT_CHECKED]
    return Causes(causes=causes, not_checked=[f"{result.title}: {result.reason}." for result in skipped_checks])
