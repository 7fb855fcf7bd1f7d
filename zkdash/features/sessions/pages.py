"""Why clients lost their sessions: GET /clusters/{name}/losses and /clusters/{name}/clients/{address}."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from aiohttp import web

from zkdash.common.checks import Outcome
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.ensemble.clients import fetch_clients, to_zookeeper_notation
from zkdash.ensemble.refusals import find_refusals
from zkdash.features.sessions.losses import Loss
from zkdash.features.sessions.views import advise_on_loss, get_visibility, read_losses, summarize_harmless_sessions
from zkdash.timeline.events import LaneSegment
from zkdash.web.components.clients import find_client_roles
from zkdash.web.core import REQUEST_COUNTS, SERVER_QUERIES, ZKDASH
from zkdash.web.core.elements import is_live_update
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.visibility import require_whole_cluster, visible_to
from zkdash.web.core.words import OPERATIONS
from zkdash.znodes.reader import ClusterReader

PAGE_SIZE = 50
MAX_LISTED_CONNECTIONS = 200


async def show_losses(request: web.Request) -> web.Response:
    """GET /clusters/{name}/losses?before="""
    cluster = require_whole_cluster(request)
    before_id = Query(request, ("before",)).integer("before")

    losses = await read_losses(request, cluster, PAGE_SIZE + 1, before_id=before_id)  # one more shows a next page
    next_before = losses[PAGE_SIZE - 1].id if len(losses) > PAGE_SIZE else None
    page = losses[:PAGE_SIZE]
    return await _render_losses_page(
        request, "sessions/index.html", cluster, page, before=before_id, next_before=next_before
    )


async def show_client(request: web.Request) -> web.Response:
    """GET /clusters/{name}/clients/{address}?watches="""
    # Counting watches can block a server, so an open page doesn't repeat it.
    counts_watches = Query(request, ("watches",)).flag("watches") and not is_live_update()
    cluster = require_whole_cluster(request)
    address = to_zookeeper_notation(request.match_info["address"])

    losses = []
    for loss in await read_losses(request, cluster, PAGE_SIZE, client=address):
        sessions = tuple(session for session in loss.sessions if session.client == address)
        losses.append(replace(loss, sessions=sessions))

    all_clients = await fetch_clients(
        request.app[SERVER_QUERIES], request.app[REQUEST_COUNTS], cluster, watches=counts_watches
    )
    connected_client = next((client for client in all_clients.clients if client.address == address), None)
    applications = request.app[ZKDASH].apps.latest(cluster.name)

    return await _render_losses_page(
        request,
        "sessions/client.html",
        cluster,
        address=address,
        losses=losses,
        may_have_more_losses=len(losses) == PAGE_SIZE,
        connected=connected_client,
        all_clients=all_clients,
        operations=OPERATIONS,
        max_listed=MAX_LISTED_CONNECTIONS,
        find_roles=lambda session: find_client_roles([session], all_clients, applications),
    )


async def _render_losses_page(
    request: web.Request, template: str, cluster: ClusterReader, losses: list[Loss], address: str = "", **content: Any
) -> web.Response:
    """Render a page with `losses`, the latest first. It also says what zkdash can't see, or didn't in the last day."""
    unwatched_periods = await _find_unwatched_periods_of_last_day(request, cluster)
    visibility = get_visibility(request, cluster)
    skipped_checks = [
        result
        for result in (visibility.losses_check, visibility.addresses_check)
        if result.outcome is Outcome.NOT_CHECKED
    ]
    is_refused = any(check.missing_words for check in skipped_checks)

    checked_since = visibility.checked_since
    is_page_of_one_client = bool(address)
    if is_page_of_one_client and checked_since is not None:  # its losses are only complete while addresses are known
        addresses_known_since = visibility.addresses_check.since or 0
        checked_since = None if skipped_checks else max(checked_since, addresses_known_since)
    if checked_since is not None and not losses:  # the all-clear claims nothing about earlier times
        unwatched_periods = [period for period in unwatched_periods if period.end > checked_since]

    return render(
        request,
        template,
        cluster=cluster,
        address=address,
        losses=sorted(losses, key=lambda loss: loss.last, reverse=True),  # some were noticed late
        harmless=await summarize_harmless_sessions(request, cluster, address),
        what_to_check=advise_on_loss,
        visibility=visibility,
        could_be_observer=cluster.config.observer is None and not _is_standalone(request, cluster),
        checked_since=checked_since,
        not_checked=skipped_checks[0] if skipped_checks else None,
        refusals=find_refusals(request.app[ZKDASH].ensemble.latest(cluster.name), skipped_checks)
        if is_refused
        else None,
        unwatched_periods=unwatched_periods,
        **content,
    )


def _is_standalone(request: web.Request, cluster: ClusterReader) -> bool:
    status = request.app[ZKDASH].ensemble.latest(cluster.name)
    return status is not None and (bool(status.verdict.standalone) or status.verdict.voters == 1)


async def _find_unwatched_periods_of_last_day(request: web.Request, cluster: ClusterReader) -> list[LaneSegment]:
    """Return when zkdash didn't watch a cluster, the latest first."""
    now = now_ms()
    periods_by_cluster = await visible_to(request).events.lanes([cluster.name], now - DAY_MS, now)
    periods = periods_by_cluster[cluster.name]
    # The first period is left out: it may be the time before zkdash's first start.
    return [period for period in reversed(periods[1:]) if period.state is None]
