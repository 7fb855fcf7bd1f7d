"""Lost sessions, for the pages that explain them."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from aiohttp import web

from zkdash.common.paths import relative
from zkdash.features.sessions import losses
from zkdash.features.sessions.losses import Loss, LostSession
from zkdash.features.sessions.verdict import Finding, Kind
from zkdash.web.components.applications import holders_in
from zkdash.web.core import ZKDASH
from zkdash.znodes.reader import ClusterReader

CHECKS = {
    Kind.CLIENT: "The client's log, and whether its process has ended, or was frozen or cut off.",
    Kind.NETWORK: "The switches, firewalls and hosts that these clients share.",
    Kind.SERVER: "The server's log, garbage collections and disk, and whether the clients know all servers.",
    Kind.ELECTION: "How long the clients wait before they reconnect, and whether they know all servers.",
    Kind.ENSEMBLE: "Why most servers were down, and how long the clients wait before they reconnect.",
    Kind.LIMIT: "maxClientCnxns, and why this address needs so many connections.",
    Kind.TIMEOUT: "Why the client pauses, and whether it can have a longer session timeout.",
    Kind.UNKNOWN: "The clients' logs at this time.",
}


def what_to_check(loss: Loss, address: str = "") -> str:
    """Return where to look for the cause of a loss; with an `address`, for the people who run this client."""
    if loss.finding is Finding.FROZEN_CLIENT:
        return "Long garbage collections, a suspended virtual machine or lost packets on the client."
    if loss.finding is Finding.ENDED_CLIENT:
        return "A crash, a killed process, or a long delay before the client reconnects."
    if loss.finding is Finding.PAUSED_LEADER:
        return f"Garbage collections, swapping and the load on {loss.subject}. The clients aren't the cause."
    if loss.kind is Kind.SERVER and address:
        return f"Whether this client knows only {loss.subject}. If so, give it the addresses of all servers."
    return CHECKS[loss.kind]


async def read_losses(request: web.Request, cluster: ClusterReader, limit: int, **wanted: Any) -> list[Loss]:
    """Return the latest losses of a cluster, with the clients' names. Raises StoreUnavailable."""
    dashboard = request.app[ZKDASH]
    known = dashboard.apps.latest(cluster.name)

    def named(session: LostSession) -> LostSession:
        paths = tuple(path for real in session.paths if (path := relative(real, cluster.config.path)) is not None)
        return replace(session, paths=paths, name=", ".join(holders_in(known, paths)) or None)

    recorded = await losses.find(dashboard.store, dashboard.clusters.together(cluster.name), limit, **wanted)
    return [replace(loss, sessions=tuple(map(named, loss.sessions))) for loss in recorded]
