"""One open page: what its viewers have been sent, and how old that is."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Collection, Hashable
from typing import Any

from aiohttp import web

from zkdash.common.tasks import Version, Wakeup, later
from zkdash.web.core import Live
from zkdash.web.core.elements import LiveElements, build_stamp, diff_elements, to_hx_partial
from zkdash.web.core.permissions import current_person, get_permissions, get_route
from zkdash.web.core.visibility import get_permissions_key
from zkdash.web.live.queue import MAX_TURN_S
from zkdash.web.live.viewers import Audience


class OpenPage:
    """A page that somebody has open, as its viewers see it now. Times are monotonic."""

    def __init__(self, live: Live, request: web.Request) -> None:
        self.live = live
        self.key = get_sharing_key(request)
        self.request = request
        """The request with which it's rendered for all viewers. They have the same permissions."""
        self.visitors: Counter[str] = Counter()
        """How many requests of each visitor keep it open."""
        self.audiences: dict[Audience, None] = {}
        self.tasks: list[asyncio.Task[None]] = []
        self.changed = Wakeup(later)
        self.access_changed = Wakeup(later)
        self.renderings = Version()
        """Counts the renderings that have ended, even if they failed."""
        self.cost_s = MAX_TURN_S
        """How long its last rendering took."""
        self.url_error = ""
        """What is wrong with its URL; empty if nothing is."""
        self.is_over = False
        """Whether it's no longer available, so that browsers shouldn't reconnect."""

        self._route = get_route(request)
        self._elements = LiveElements()
        self._error = ""
        """Why it can't be updated, as markup."""
        self._snapshot = ""
        self._is_current = False
        self._current_at: float | None = None
        """When its elements were last known to be current; None until it has been rendered."""
        self._changed_at = 0.0

    @property
    def owner(self) -> Hashable:
        """In whose turn it's rendered. A page of several visitors has turns of its own."""
        return next(iter(self.visitors)) if len(self.visitors) == 1 else self

    # Age

    @property
    def is_current(self) -> bool:
        """Whether its last rendering succeeded, and nothing has changed since that began."""
        return self._is_current

    def age_s(self) -> float | None:
        """Return for how long its elements may have been out of date; None if it has none yet."""
        if self._current_at is None:
            return None
        return 0.0 if self._is_current else time.monotonic() - self._current_at

    def is_affected_by(self, message: str, payload: Any) -> bool:
        """Return whether a message may change the page. `payload` is its first argument."""
        if all(topic.name != message for topic in self.live.topics):
            return False

        page_cluster = self.request.match_info.get("name")
        affected_clusters = _find_affected_clusters(payload)
        return page_cluster is None or affected_clusters is None or page_cluster in affected_clusters

    def invalidate(self) -> None:
        """Note that the page may have changed, and have it rendered again."""
        self._changed_at = time.monotonic()
        if self._is_current:
            self._is_current = False
            self._current_at = self._changed_at
        self.changed.wake()

    # Content

    def show(self, elements: LiveElements, began_at: float) -> str:
        """Replace the content with a rendering that began at this time. Return the message about what differs."""
        text = "".join(diff_elements(self._elements, elements))
        self._elements = elements
        if not elements.is_outdated:
            self._current_at = began_at
            self._is_current = self._changed_at <= began_at
        self.is_over = elements.is_over
        return self._finish_message(text, error="")

    def show_error(self, error: str) -> str:
        """Keep the content, and return the message that says why it's out of date."""
        return self._finish_message("", error)

    def _finish_message(self, text: str, error: str) -> str:
        if error != self._error:
            text += to_hx_partial("outdated", error, "innerHTML")
            self._error = error
        if not text:
            return ""
        self._snapshot = ""
        return text + build_stamp(self._route, self._elements)

    def snapshot(self) -> str:
        """Return the message with all live elements; empty before the first rendering has ended."""
        if not self._snapshot and (self._elements or self._error):
            elements = "".join(diff_elements({}, self._elements))
            error = to_hx_partial("outdated", self._error, "innerHTML")
            self._snapshot = elements + error + build_stamp(self._route, self._elements)
        return self._snapshot


def get_sharing_key(request: web.Request) -> Hashable:
    """Return what all requests have in common that can share a rendering. The role counts, too, for the forms."""
    return str(request.rel_url), get_permissions_key(request), get_permissions(request)


def identify_visitor(request: web.Request) -> str:
    """Return who has sent a request: their name, or their address if they haven't signed in."""
    person = current_person(request)
    if person is not None and person.name:
        return person.name
    return request.remote or ""


def find_oldest_age_ms(pages: Collection[OpenPage]) -> int | None:
    """Return the age of the oldest of these pages; None if one of them has no elements yet."""
    oldest_s = 0.0
    for page in pages:
        age_s = page.age_s()
        if age_s is None:
            return None
        oldest_s = max(oldest_s, age_s)
    return round(1000 * oldest_s)


def _find_affected_clusters(payload: Any) -> Collection[str] | None:
    """Return the names of the clusters that a message is about; None if it may be about any."""
    if isinstance(payload, str):
        return (payload,)
    if isinstance(payload, Collection):
        return payload
    name = getattr(payload, "cluster", None) or getattr(payload, "name", None)
    return (name,) if isinstance(name, str) else None
