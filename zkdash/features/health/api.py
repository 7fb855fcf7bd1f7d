"""Health checks: GET /healthz and /readyz."""

from __future__ import annotations

from aiohttp import web

import zkdash
from zkdash.common.words import count
from zkdash.web.core import ZKDASH
from zkdash.web.core.rendering import json_response


async def healthz(_request: web.Request) -> web.Response:
    """GET /healthz: the process and its event loop are alive. Nothing else is checked."""
    return json_response({"status": "ok"})


async def readyz(request: web.Request) -> web.Response:
    """GET /readyz: 200 if every configured cluster is watched; else 503 with the reasons.

    Lost clusters and an unreachable database don't matter: pages then show the current states and say what is missing.
    Otherwise all replicas that share a database would become unready at once.
    """
    dashboard = request.app[ZKDASH]
    unwatched_clusters = {config.name for config in dashboard.config.clusters} - set(dashboard.clusters.names())
    if unwatched_clusters:
        reasons = [f"not watched yet: {count(len(unwatched_clusters), 'cluster')}"]
        return json_response({"status": "not ready", "reasons": reasons}, 503)
    return json_response({"status": "ready", "version": zkdash.__version__})
