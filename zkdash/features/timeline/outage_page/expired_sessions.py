"""The sessions that expired in an outage, or those of an application around its problem. Times are UTC ms."""

from collections.abc import Container, Sequence
from dataclasses import dataclass, replace

from aiohttp import web

from zkdash.features.sessions.losses import MAX_STORED_PATHS, Loss
from zkdash.features.sessions.views import get_visibility, read_losses
from zkdash.features.timeline.story_view import MAX_LOSSES, read_losses_in_outage
from zkdash.status.application_causes import EXPIRY_TOLERANCE_MS, MAX_PROBLEM_DELAY_MS, find_own_znodes
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period
from zkdash.web.core import ZKDASH
from zkdash.znodes.reader import ClusterReader


@dataclass(frozen=True, slots=True)
class ExpiredSessions:
    losses: Sequence[Loss] = ()
    """Newest first."""
    may_have_more: bool = False
    words_for_none: str = "None recorded"
    """What to say if there are no losses. It's only "None" if zkdash would have seen every one."""


def are_sessions_unchecked(request: web.Request, cluster: ClusterReader) -> bool:
    """Return whether the settings of the servers or of zkdash keep it from seeing whose sessions expire."""
    return not cluster.config.probe or get_visibility(request, cluster).is_prevented_by_servers


async def read_expired_sessions(
    request: web.Request, cluster: ClusterReader | None, outage: Outage, now: int
) -> ExpiredSessions | None:
    """Return None if the reader may not see them. Raises StoreUnavailable."""
    if cluster is None or not cluster.may_see_clients():
        return None

    period = Period(outage.started_at, outage.end_as_of(now))
    if outage.application_title:
        period = Period(outage.follows_started_at or outage.started_at - MAX_PROBLEM_DELAY_MS, period.end)
        found, is_certain = await _read_own_losses(request, cluster, outage, period)
    else:
        losses = await read_losses_in_outage(request, cluster, period) or ()
        found, is_certain = ExpiredSessions(losses, may_have_more=len(losses) == MAX_LOSSES), True

    if are_sessions_unchecked(request, cluster):
        return replace(found, words_for_none="Not checked")
    checked_since = get_visibility(request, cluster).checked_since
    was_checked = checked_since is not None and checked_since <= period.start
    return replace(found, words_for_none="None") if was_checked and is_certain else found


async def _read_own_losses(
    request: web.Request, cluster: ClusterReader, problem: Outage, period: Period
) -> tuple[ExpiredSessions, bool]:
    """Return an application's part of the losses, and whether the other sessions are known not to be its own."""
    apps = request.app[ZKDASH].apps
    own = find_own_znodes(problem, apps.latest(cluster.name), apps.aliases)
    if own is None:
        return ExpiredSessions(), False

    until = max(period.end, problem.started_at + EXPIRY_TOLERANCE_MS) + 1
    losses = await read_losses(request, cluster, MAX_LOSSES, since=period.start, until=until)
    may_have_more = len(losses) == MAX_LOSSES
    if may_have_more:  # later ones mustn't displace those that began the problem
        until = problem.started_at + EXPIRY_TOLERANCE_MS + 1
        first = await read_losses(request, cluster, MAX_LOSSES, since=period.start, until=until)
        losses = list({loss.id: loss for loss in (*losses, *first)}.values())

    own_parts = [_keep_own_sessions(loss, own) for loss in losses]
    found = ExpiredSessions([loss for loss in own_parts if loss.sessions], may_have_more)
    return found, not may_have_more and all(map(_has_all_znodes, losses))


def _keep_own_sessions(loss: Loss, own: Container[str]) -> Loss:
    sessions = tuple(session for session in loss.sessions if any(path in own for path in session.paths))
    return replace(loss, sessions=sessions, number=len(sessions))


def _has_all_znodes(loss: Loss) -> bool:
    """Return whether all its sessions are stored, each with all its ephemeral znodes."""
    has_all_sessions = len(loss.sessions) == loss.number
    return has_all_sessions and all(
        session.ephemerals is not None and session.ephemerals <= MAX_STORED_PATHS for session in loss.sessions
    )
