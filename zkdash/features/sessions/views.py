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
from zkdash.web.core.visibility import Visible, visible_to
from zkdash.znodes.reader import ClusterReader

SESSIONS: web.AppKey[SessionService] = web.AppKey("sessions")
HARMFUL_KINDS = [kind.value for kind in LossKind if kind is not LossKind.NOT_CLOSED]
MAX_HARMLESS_ROWS = 50
ADVICE_BY_KIND = {
    LossKind.CLIENT: "Check the client's log, and whether its process exited, paused or lost connectivity.",
    LossKind.NETWORK: "Check the switches, firewalls and hosts that these clients share.",
    LossKind.SERVER: "Check the server's log, GC pauses and disk, and that connect strings list all servers.",
    LossKind.ELECTION: "Check the clients' reconnect backoff, and that their connect strings list all servers.",
    LossKind.ENSEMBLE: "Find out why quorum was lost, and check the clients' reconnect backoff.",
    LossKind.LIMIT: "Check maxClientCnxns, and why this address needs so many connections.",
    LossKind.TIMEOUT: "Find out why the client pauses, or raise its session timeout (up to maxSessionTimeout).",
    LossKind.UNKNOWN: "Check the client logs from that time.",
}


@dataclass(frozen=True, slots=True)
class HarmlessSessions:
    """Sessions that expired without doing harm. If they `were_only_counted`, they only look like that."""

    session_count: int
    since: int
    addresses: tuple[str, ...]
    were_only_counted: bool


def advise_on_loss(loss: Loss, address: str = "") -> str:
    """Return where to look for the cause of a loss; with an `address`, for the people who run this client."""
    match loss.finding:
        case Finding.FROZEN_CLIENT:
            return "Check the client for long GC pauses, VM suspension or packet loss."
        case Finding.ENDED_CLIENT:
            return "Check the client for a crash, a killed process or a long reconnect backoff."
        case Finding.PAUSED_LEADER:
            return f"Check GC pauses, swapping and load on {loss.subject}. The clients aren't the cause."
        case Finding.RESTARTED_SERVER:
            return f"Find out why {loss.subject} restarted. Check the clients' connect strings and reconnect backoff."
        case Finding.REPLACED_SESSION if loss.kind is LossKind.CLIENT:
            return "Check whether the client restarted, or doesn't resume its session after a disconnect."
        case Finding.REPLACED_SESSION:
            step = f"Check what happened on {loss.subject}" if loss.subject else "Find out why the leader changed"
            return f"{step}. ClickHouse never resumes a session, and Curator abandons one after the timeout."
        case Finding.LONGEST_TIMEOUT:
            return "Find out why the client pauses. For a longer timeout, raise maxSessionTimeout on all servers first."
        case Finding.ONLY_COUNTED:
            return "Check the client logs. For the session IDs, search the server log for “Expiring session”."

    if loss.kind is LossKind.SERVER and address:
        return f"Check that this client's connect string lists all servers, not just {loss.subject}."
    return ADVICE_BY_KIND[loss.kind]


def get_visibility(request: web.Request, cluster: ClusterReader) -> SessionVisibility:
    return find_visibility(visible_to(request), request.app[SESSIONS], cluster)


def find_visibility(visible: Visible, service: SessionService, cluster: ClusterReader) -> SessionVisibility:
    """Return what zkdash can see of a cluster's sessions, and since when the stored losses are complete."""
    if not cluster.config.probe:
        return SessionVisibility.not_checked("probes are off", "Set probe = yes in zkdash's configuration.")
    visibility = service.get_visibility(cluster.name)
    if visibility is None:
        return SessionVisibility.not_checked("only the active replica tracks sessions")
    if visibility.checked_since is None:
        return visibility

    # Older losses have been deleted, or aren't this cluster's, or may be those of a hidden one.
    end_of_today = (now_ms() // DAY_MS + 1) * DAY_MS
    kept_since = end_of_today - visible.unfiltered.config.store.keep_events_days * DAY_MS
    since = max(visibility.checked_since, kept_since, visible.events.find_arrival(cluster.name))
    if cluster.may_see_clients():
        since = max(since, min(visible.reader.find_start_of_visible_clients(cluster.name), now_ms()))
    return replace(visibility, checked_since=since)


async def read_checks(request: web.Request, cluster: ClusterReader) -> list[CheckResult]:
    visibility = get_visibility(request, cluster)
    return [describe_losses_check(visibility), visibility.addresses_check]


def describe_losses_check(visibility: SessionVisibility) -> CheckResult:
    """Return whether lost sessions are checked, and say so if they are at least counted."""
    check = visibility.losses_check
    if check.outcome is Outcome.NOT_CHECKED and visibility.has_only_counts:
        return replace(check, reason=f"{check.reason}, so zkdash only counts expirations")
    return check


async def summarize_harmless_sessions(
    request: web.Request, cluster: ClusterReader, client: str = ""
) -> HarmlessSessions | None:
    """Sum up the latest sessions that did no harm, optionally only those of a client. Raises StoreUnavailable."""
    stored_losses = await _read_visible_losses(
        request, cluster, MAX_HARMLESS_ROWS, client=client, kinds=[LossKind.NOT_CLOSED.value]
    )
    if not stored_losses:
        return None

    sessions = [session for loss in stored_losses for session in loss.sessions]
    if client:
        client_sessions = [session for session in sessions if session.client == client]
        oldest_loss = stored_losses[-1]
        since = min((session.ended for session in client_sessions), default=oldest_loss.first)
        return HarmlessSessions(len(client_sessions), since, addresses=(), were_only_counted=False)

    return HarmlessSessions(
        session_count=sum(loss.number for loss in stored_losses),
        since=min(loss.first for loss in stored_losses),
        addresses=tuple(sorted({session.client for session in sessions if session.client})),
        were_only_counted=any(loss.finding is Finding.ONLY_COUNTED for loss in stored_losses),
    )


async def read_losses(request: web.Request, cluster: ClusterReader, limit: int, **filters: Any) -> list[Loss]:
    """Return the latest losses of a cluster, with the clients' names. Raises StoreUnavailable."""
    dashboard = request.app[ZKDASH]
    applications = dashboard.apps.latest(cluster.name)

    def add_client_name_and_relative_paths(session: LostSession) -> LostSession:
        # Stored paths are the servers'. Those outside the cluster's chroot are left out.
        relative_paths = [to_relative_path(path, cluster.config.path) for path in session.paths]
        paths = tuple(path for path in relative_paths if path is not None)
        roles = list_owner_roles(applications, paths)
        return replace(session, paths=paths, name=", ".join(roles) or None)

    stored_losses = await _read_visible_losses(request, cluster, limit, kinds=HARMFUL_KINDS, **filters)
    return [
        replace(loss, sessions=tuple(map(add_client_name_and_relative_paths, loss.sessions))) for loss in stored_losses
    ]


async def _read_visible_losses(request: web.Request, cluster: ClusterReader, limit: int, **filters: Any) -> list[Loss]:
    """A loss is stored for only one of the clusters that shared their servers at its time."""
    dashboard = request.app[ZKDASH]
    shared = dashboard.events.cluster_log.find_shared_rows([cluster.name])
    since = visible_to(request).reader.find_start_of_visible_clients(cluster.name)
    return await losses.read_stored_losses(
        dashboard.store, cluster.name, limit, shared=shared, began_since=since, **filters
    )
