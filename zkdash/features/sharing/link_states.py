"""Whether each link in the list works. It asks what a reader's request asks."""

from __future__ import annotations

import asyncio
import enum
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from aiohttp import web

from zkdash.access.sharing import ShareLink
from zkdash.common.clock import now_ms
from zkdash.features.sharing.owners import list_shown_clusters
from zkdash.features.sharing.pages import NotShared
from zkdash.features.sharing.service import SHARING
from zkdash.features.sharing.team_views import TEAM_VIEWS, is_served_as_team_view
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core import ZKDASH

RENDERING_BUDGET_S = 1.0
"""Only rendering shows whether a live link's page still exists, and a cluster may be slow to respond."""


class LinkStatus(enum.StrEnum):
    ACTIVE = enum.auto()
    EXPIRING = enum.auto()
    EMPTY = enum.auto()
    """A team view that opens, but has no cluster."""
    BROKEN = enum.auto()
    HELD = enum.auto()
    EXPIRED = enum.auto()
    REVOKED = enum.auto()


@dataclass(frozen=True, slots=True)
class LinkState:
    status: LinkStatus
    reason: str = ""
    cluster_count: int = 0
    """How many clusters a team view shows."""

    @property
    def is_open(self) -> bool:
        """Whether readers get in."""
        return self.status in (LinkStatus.ACTIVE, LinkStatus.EXPIRING, LinkStatus.EMPTY)


async def find_link_states(request: web.Request, shares: Sequence[ShareLink]) -> list[LinkState]:
    states = []
    for share in shares:
        cluster_count = len(list_shown_clusters(request.app[ZKDASH], share))
        state = await _find_state(request, share, cluster_count)
        states.append(replace(state, cluster_count=cluster_count))
        await asyncio.sleep(0)

    to_render = [index for index, share in enumerate(shares) if states[index].is_open and _is_live_page(share)]
    with suppress(TimeoutError, StoreUnavailable):
        async with asyncio.timeout(RENDERING_BUDGET_S):
            while to_render:
                index = to_render[0]
                try:
                    await request.app[SHARING].get_content(request, shares[index])
                except NotShared as error:
                    states[index] = LinkState(LinkStatus.BROKEN, str(error))
                to_render.remove(index)

    for index in to_render:
        states[index] = LinkState(states[index].status, "Its page wasn't checked")
    return states


def _is_live_page(share: ShareLink) -> bool:
    return not share.fixed and not is_served_as_team_view(share)


async def _find_state(request: web.Request, share: ShareLink, cluster_count: int) -> LinkState:
    try:
        if is_served_as_team_view(share):
            request.app[TEAM_VIEWS].require_operator_permissions(share)
        else:
            await request.app[SHARING].require_working_link(request, share)
    except NotShared as error:
        return _explain_refusal(share, str(error))

    if share.team_scope is not None and not cluster_count:
        reason = "No cluster matches" if share.is_declared else "No matching cluster may be shared"
        return LinkState(LinkStatus.EMPTY, reason)
    return LinkState(LinkStatus.EXPIRING if share.expires_soon(now_ms()) else LinkStatus.ACTIVE)


def _explain_refusal(share: ShareLink, reason: str) -> LinkState:
    has_expired = share.expires_at <= now_ms()
    if share.is_held and not has_expired:
        return LinkState(LinkStatus.HELD)
    if share.revoked_at is not None:
        return LinkState(LinkStatus.REVOKED)
    return LinkState(LinkStatus.EXPIRED) if has_expired else LinkState(LinkStatus.BROKEN, reason)
