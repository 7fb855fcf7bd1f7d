"""The edition of the share link that a page is rendered for. A link never shows more than when it was created."""

from __future__ import annotations

from aiohttp import web

from zkdash.web.core.permissions import is_for_share_link

FIRST_EDITION = 1
"""The links of versions up to 1.2: without the data of charts, the outage of an event, and whole values in lists."""
LINK_EDITION: web.RequestKey[int] = web.RequestKey("link edition")


def is_for_first_edition_link(request: web.Request) -> bool:
    return is_for_share_link(request) and request.get(LINK_EDITION, FIRST_EDITION) == FIRST_EDITION
