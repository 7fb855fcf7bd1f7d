"""The section of a cluster's page that says why it's slow."""

from __future__ import annotations

from aiohttp import web
from markupsafe import Markup

from zkdash.common.words import as_sentence
from zkdash.ensemble.slowness import BY_CLIENTS, Slowness
from zkdash.ensemble.slowness_service import SlownessService
from zkdash.web.core.rendering import fragment
from zkdash.znodes.reader import ClusterReader

SLOWNESS: web.AppKey[SlownessService] = web.AppKey("slowness")


async def section(request: web.Request, cluster: ClusterReader) -> Markup:
    """Render why a cluster is slow; empty if it isn't, or if that isn't known."""
    causes = request.app[SLOWNESS].causes(cluster.name)
    rows = [(in_words(cause, cluster), cause.advice, cause.cause in BY_CLIENTS) for cause in causes]
    return fragment("forecast/_slowness.html", cluster=cluster, causes=rows, felt=any(cause.felt for cause in causes))


def in_words(cause: Slowness, cluster: ClusterReader) -> str:
    """Return a cause with the names that the user may see. Its path is one of the servers, not of the cluster."""
    path = cluster.config.path == "/" and cluster.may_see_all(cause.path or "/")
    return f"{as_sentence(cause.sentence(client=cluster.may_see_clients(), path=path))}."
