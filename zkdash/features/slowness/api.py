"""Why a cluster is slow, as JSON."""

from __future__ import annotations

from aiohttp import web

from zkdash.features.slowness.causes import Slowness
from zkdash.features.slowness.pages import SLOWNESS, in_words
from zkdash.web.api import Fields, get
from zkdash.web.core.visibility import cluster_of, visible_to


class SlownessJson(Fields, of=Slowness):
    """Something that slows a cluster down, or soon would.

    cause: What kind of cause it is, such as disk, pauses, network or reads.
    servers: The servers that it concerns, host:port.
    text: The cause in a sentence, with the client and the path if you may see them.
    felt: Whether clients may have to wait because of it. If not, other servers make up for it, or it isn't known.
    advice: What to check next.
    """


class Causes(Fields):
    """Why a cluster is slow.

    causes: The causes, the clearest first. Empty if it isn't slow, or if the cause isn't known.
    """

    causes: list[SlownessJson]


@get("/api/v1/clusters/{name}/slowness", "clusters")
async def explain_slowness(request: web.Request) -> Causes:
    """Say why a cluster is slow."""
    cluster = cluster_of(request)
    causes = request.app[SLOWNESS].causes(cluster.name)
    reader = visible_to(request).reader
    return Causes(causes=[SlownessJson.of(cause, text=in_words(cause, cluster, reader)) for cause in causes])
