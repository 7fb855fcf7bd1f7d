"""Why a cluster is slow, as JSON."""

from __future__ import annotations

from aiohttp import web

from zkdash.common.checks import Outcome
from zkdash.features.slowness.causes import Slowness
from zkdash.features.slowness.pages import SLOWNESS, describe_cause
from zkdash.web.api import Fields, get
from zkdash.web.core.visibility import require_cluster, visible_to


class SlownessJson(Fields, source=Slowness):
    """A current or imminent cause of slowness.

    cause: The type of cause, such as disk, stalls, pauses, network or reads.
    servers: The affected servers, as host:port.
    text: The cause in a sentence, with the client and the path if you may see them.
    felt: Whether clients may have to wait because of it. If false, other servers compensate, or the impact is unknown.
    advice: What to check next.
    """

    cause: str
    felt: bool


class Causes(Fields):
    """Why a cluster is slow.

    causes: The causes, by how long clients wait for them. Empty if the cluster isn't slow or the cause is unknown.
    not_checked: The skipped checks, each with its reason.
    """

    causes: list[SlownessJson]
    not_checked: list[str]


@get("/api/v1/clusters/{name}/slowness", tag="clusters")
async def explain_slowness(request: web.Request) -> Causes:
    """Explain why a cluster is slow."""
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
