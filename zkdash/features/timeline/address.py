"""The URL of the timeline: what it lists, for which clusters and which time."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import parse_qsl, urlencode

from multidict import MultiDict, MultiMapping

from zkdash.common.clock import now_ms
from zkdash.common.spans import MINUTE_MS
from zkdash.features.timeline.months import parse_month
from zkdash.status.outages import Outage
from zkdash.web.core.query import parse_id
from zkdash.web.core.time_range import (
    DEFAULT_RANGE,
    RANGES_MS,
    TimelineQuery,
    floor_to_second,
    parse_event_id,
    parse_timeline_query,
)
from zkdash.web.core.urls import url_for, with_query

DEFAULT_TIMELINE_RANGE = "24h"
LEGACY_EVENT_RANGES = ("5m", "15m")
"""Bookmarks with these ranges were made to follow single events, and still list them."""
MIN_TIME_OF_PAGE_MS = 10**12
"""A lower `before` is the id of an event, from a link of an earlier version."""
MIN_ZOOM_MS = 10_000
"""How far the keys zoom in."""
Selection = Mapping[str, object]
"""The query parameters that select a row."""


class View(enum.StrEnum):
    """What the timeline lists below its lanes."""

    OUTAGES = "outages"
    ELECTIONS = "elections"
    SESSIONS = "sessions"
    CHANGES = "changes"
    EVENTS = "events"


@dataclass(frozen=True, slots=True)
class TimelineAddress:
    """The parameters in the timeline's URL. `filters` has the period, the clusters, the states and the page.

    `search` filters the clusters further; `outage` is the selected one's first event. One event may begin an outage of
    each path of an ensemble, so `outage_cluster` says which one is meant. `down_at` (UTC ms) selects the period in
    which a server of that cluster was down.
    """

    filters: TimelineQuery
    view: View = View.OUTAGES
    search: str = ""
    outage: int | None = None
    outage_cluster: str = ""
    down_at: int | None = None

    def parameters(self, view: str = "", selection: Selection | None = None, **changes: Any) -> dict[str, object]:
        """Return the query parameters for another view, row or time. Paging starts again unless it's given."""
        view = View(view or self.view)
        changes.setdefault("before", None)
        filters = replace(self.filters, **changes)
        if view is not View.EVENTS:
            filters = replace(filters, states=())
        return {
            "view": str(view),
            "q": self.search,
            **filters.parameters(),
            "range": filters.range,
            **(selection or {}),
        }

    def url(self, **changes: Any) -> str:
        """Return the URL with these `parameters`."""
        return with_query(url_for("/timeline"), self.parameters(**changes))

    def url_between(self, since: int, until: int, now: int, selection: Selection | None = None) -> str:
        """Return the URL for a period (UTC ms). One that reaches the present ends there, and stays live."""
        length_ms = until - since
        reaches_present = until >= now - min(MINUTE_MS, length_ms // 10)
        if not reaches_present:
            return self.url(range="own", start=floor_to_second(since), end=floor_to_second(until), selection=selection)

        for name, preset_ms in RANGES_MS.items():
            is_within_one_percent = abs(preset_ms - length_ms) <= preset_ms // 100
            if is_within_one_percent:
                return self.url(range=name, start=None, end=None, selection=selection)

        start = max(min(since, now - length_ms), 0)
        return self.url(range="own", start=floor_to_second(start), end=None, selection=selection)

    def url_around(self, start: int, end: int, now: int, selection: Selection | None) -> str:
        """Return the URL that zooms to an outage, with some time before and after it."""
        margin_ms = max((end - start) // 2, MIN_ZOOM_MS)
        return self.url_between(start - margin_ms, min(end + margin_ms, now), now, selection)

    def navigation_urls(self, since: int, until: int, now: int) -> dict[str, str]:
        """Return the URLs that move and zoom the shown period. There is no later one if it reaches the present."""
        half_ms = (until - since) // 2
        inset_ms = max(min(half_ms // 2, half_ms - MIN_ZOOM_MS // 2), 0)
        earlier_start = max(since - half_ms, 0)

        if self.filters.end is None:
            later_url = ""
            closer_url = self.url_between(since + 2 * inset_ms, until, now)
        else:
            later_url = self.url_between(since + half_ms, until + half_ms, now)
            closer_url = self.url_between(since + inset_ms, until - inset_ms, now)

        return {
            "earlier": self.url_between(earlier_start, until - half_ms, now),
            "later": later_url,
            "closer": closer_url,
            "wider": self.url_between(earlier_start, until + half_ms, now),
        }


def select_outage(outage: Outage) -> Selection:
    return {"outage": outage.event_id, "in": outage.cluster}


def parse_address(query: MultiMapping[str], *, is_shared: bool = False) -> tuple[TimelineAddress, dict[str, str]]:
    """Parse a query string. Invalid fields are left out and described in the second result.

    A share link without `view` was made when the timeline listed the events of an hour, and must not show more.
    """
    is_legacy_link = is_shared and "view" not in query
    default_range = DEFAULT_RANGE if is_legacy_link else DEFAULT_TIMELINE_RANGE
    filters, problems = parse_timeline_query(query, default_range)

    is_about_events = bool(filters.states) or filters.before is not None or filters.range in LEGACY_EVENT_RANGES
    view = View.EVENTS if is_legacy_link or is_about_events else View.OUTAGES
    requested_view = query.get("view")
    if requested_view and requested_view in tuple(View):
        view = View(requested_view)
    elif requested_view:
        problems["view"] = f"Unknown view {requested_view!r}. Allowed: {', '.join(View)}."

    search = " ".join(query.get("q", "").split())
    outage = parse_event_id(query.get("outage", ""), "outage", problems)
    down_at = parse_id(query.get("down", ""))
    if query.get("down") and down_at is None:
        problems["down"] = f"{query['down']!r} isn't a time in milliseconds."
    address = TimelineAddress(
        filters, view=view, search=search, outage=outage, outage_cluster=query.get("in", ""), down_at=down_at
    )
    return address, problems


def spell_out_defaults(url: str) -> str:
    """Return the URL of a timeline with its view and time spelt out, so that a share link shows the same.

    URLs of other pages are returned as they are.
    """
    path, _, query_string = url.partition("?")
    query = MultiDict(parse_qsl(query_string))
    if path == "/timeline/uptime" and not query.get("month"):
        month, _problems = parse_month("", query.get("zone", ""), now_ms())
        query["month"] = month.name
        return f"{path}?{urlencode(list(query.items()))}"
    if path != "/timeline" or "view" in query:
        return url

    address, _problems = parse_address(query)
    parameters = [query_string] if query_string else []
    parameters.append(f"view={address.view}")
    if "range" not in query:
        parameters.append(f"range={address.filters.range}")
    return f"{path}?{'&'.join(parameters)}"
