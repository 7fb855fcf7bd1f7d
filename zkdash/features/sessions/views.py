"""Lost sessions, for the pages that explain them."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

from aiohttp import web

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.clock import now_ms
from zkdash.common.paths import to_relative_path
from zkdash.common.spans import DAY_MS
from zkdash.features.sessions import losses
from zkdash.features.sessions.coverage import SessionVisibility
from zkdash.features.sessions.losses import Loss, LostSession
from zkdash.features.sessions.service import SessionService
from zkdash.features.sessions.verdict import Finding, LossKind
from zkdash.web.components.applications import list_owner_roles
from zkdash.web.core import ZKDASH
from zkdash.znodes.reader import ClusterReader

SESSIONS: web.AppKey[SessionService] = web.AppKey("sessions")
HARMFUL_KINDS = [kind.value for kind in LossKind if kind is not LossKind.NOT_CLOSED]
MAX_HARMLESS_ROWS = 50
ADVICE_BY_KIND = {
    LossKind.CLIENT: "The client's log, and whether its process has ended, or was frozen or cut off.",
    LossKind.NETWORK: "The switches, firewalls and hosts that these clients share.",
    LossKind.SERVER: "The server's log, garbage collections and disk, and whether the clients know all servers.",
    LossKind.ELECTION: "How long the clients wait before they reconnect, and whether they know all servers.",
    LossKind.ENSEMBLE: "Why most servers were down, and how long the clients wait before they reconnect.",
    LossKind.LIMIT: "maxClientCnxns, and why this address needs so many connections.",
    LossKind.TIMEOUT: (
        "Why the client pauses, and whether it can have a longer session timeout, up to maxSessionTimeout."
    ),
    LossKind.UNKNOWN: "The clients' logs at this time.",
}


@dataclass(frozen=True, slots=True)
class HarmlessSessions:
    """Sessions that expired without doing harm. If they `were_only_counted`, they only look like that."""

    number: int
    since: int
    addresses: tuple[str, ...]
    were_only_counted: bool


def advise_on_loss(loss: Loss, address: str = "") -> str:
    """Return where to look for the cause of a loss; with an `address`, for the people who run this client."""
    match loss.finding:
        case Finding.FROZEN_CLIENT:
            return "Long garbage collections, a suspended virtual machine or lost packets on the client."
        case Finding.ENDED_CLIENT:
            return "A crash, a killed process, or a long delay before the client reconnects."
        case Finding.PAUSED_LEADER:
            return f"Garbage collections, swapping and the load on {loss.subject}. The clients aren't the cause."
        case Finding.RESTARTED_SERVER:
            return f"Why {loss.subject} restarted, whether the clients know all servers, and how soon they reconnect."
        case Finding.REPLACED_SESSION if loss.kind is LossKind.CLIENT:
            return "Whether the client was started again, or lost its connection and doesn't resume sessions."
        case Finding.REPLACED_SESSION:
            question = f"What happened on {loss.subject}" if loss.subject else "Why the leader was lost"
            return f"{question}. ClickHouse never resumes a session, and Curator gives its own up after the timeout."
        case Finding.LONGEST_TIMEOUT:
            return "Why the client pauses. For a longer timeout, raise maxSessionTimeout on all servers first."
        case Finding.ONLY_COUNTED:
            return "The clients' logs at this time. The server's log has the sessions' ids, after “Expiring session”."

    if loss.kind is LossKind.SERVER and address:
        return f"Whether this client knows only {loss.subject}. If so, give it the addresses of all servers."
    return ADVICE_BY_KIND[loss.kind]


def get_visibility(request: web.Request, cluster: ClusterReader) -> SessionVisibility:
    """Return what zkdash can see of a cluster's sessions, and since when the stored losses are complete."""
    if not cluster.config.probe:
        return SessionVisibility.nothing("probes are off", "Set probe = yes in zkdash's configuration.")
    sight = request.app[SESSIONS].get_sight(cluster.name)
    if sight is None:
        return SessionVisibility.nothing("only the active replica of zkdash knows whether it can see sessions")
    if sight.checked_since is None:
        return sight

    kept_since = (now_ms() // DAY_MS + 1 - request.app[ZKDASH].config.store.keep_events_days) * DAY_MS
    return replace(sight, checked_since=max(sight.checked_since, kept_since))


async def read_checks(request: web.Request, cluster: ClusterReader) -> list[CheckResult]:
    sight = get_visibility(request, cluster)
    return [describe_losses_check(sight), sight.addresses]


def describe_losses_check(sight: SessionVisibility) -> CheckResult:
    """Return whether lost sessions are checked, and say so if they are at least counted."""
    if not sight.is_counting or sight.losses.outcome is not Outcome.NOT_CHECKED:
        return sight.losses
    return replace(sight.losses, reason=f"{sight.losses.reason}, so zkdash only counts the sessions that expire")


async def read_harmless(request: web.Request, cluster: ClusterReader, client: str = "") -> HarmlessSessions | None:
    """Sum up the latest sessions that did no harm, optionally only those of a client. Raises StoreUnavailable."""
    dashboard = request.app[ZKDASH]
    clusters = dashboard.clusters.together(cluster.name)
    rows = await losses.find(
        dashboard.store, clusters, MAX_HARMLESS_ROWS, client=client, kinds=[LossKind.NOT_CLOSED.value]
    )
    if not rows:
        return None

    sessions = [session for row in rows for session in row.sessions]
    if client:
        of_client = [session for session in sessions if session.client == client]
        since = min((session.ended for session in of_client), default=rows[-1].first)
        return HarmlessSessions(len(of_client), since, addresses=(), were_only_counted=False)

    return HarmlessSessions(
        number=sum(row.number for row in rows),
        since=min(row.first for row in rows),
        addresses=tuple(sorted({session.client for session in sessions if session.client})),
        were_only_counted=any(row.finding is Finding.ONLY_COUNTED for row in rows),
    )


async def read_losses(request: web.Request, cluster: ClusterReader, limit: int, **filters: Any) -> list[Loss]:
    """Return the latest losses of a cluster, with the clients' names. Raises StoreUnavailable."""
    dashboard = request.app[ZKDASH]
    applications = dashboard.apps.latest(cluster.name)

    def add_client_name(session: LostSession) -> LostSession:
        relative_paths = [to_relative_path(path, cluster.config.path) for path in session.paths]
        paths = tuple(path for path in relative_paths if path is not None)
        return replace(session, paths=paths, name=", ".join(list_owner_roles(applications, paths)) or None)

    clusters = dashboard.clusters.together(cluster.name)
    recorded = await losses.find(dashboard.store, clusters, limit, kinds=HARMFUL_KINDS, **filters)
    return [replace(loss, sessions=tuple(map(add_client_name, loss.sessions))) for loss in recorded]
