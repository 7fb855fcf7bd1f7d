"""The URL of the timeline: what it lists, for which clusters and which time."""

from __future__ import annotations

import enum
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import parse_qsl

from multidict import MultiDict, MultiMapping

from zkdash.common.spans import MINUTE_MS, span_words
from zkdash.web.core.time_range import (
    DEFAULT_RANGE,
    TIMELINE_RANGES_MS,
    TimelineQuery,
    event_number,
    parse_timeline_query,
)
from zkdash.web.core.urls import at, with_query

RANGE_WORDS = span_words(("1h", "6h", "24h", "7d", "30d"))
USUAL_RANGE = "24h"
EARLIER_RANGES = ("5m", "15m")
"""Bookmarks with these ranges were made to follow single events, and still list them."""
SHORTEST_MS = 10_000
"""How far the keys zoom in."""


class View(enum.StrEnum):
    """What the timeline lists below its lanes."""

    OUTAGES = "outages"
    ELECTIONS = "elections"
    SESSIONS = "sessions"
    CHANGES = "changes"
    EVENTS = "events"


VIEW_WORDS = {
    View.OUTAGES: "Outages",
    View.ELECTIONS: "Elections",
    View.SESSIONS: "Lost sessions",
    View.CHANGES: "Changes",
    View.EVENTS: "All events",
}


@dataclass(frozen=True, slots=True)
class TimelineAddress:
    """The parameters of the timeline. `words` filter the clusters; `outage` is the first event of the selected one."""

    time: TimelineQuery
    view: View = View.OUTAGES
    words: str = ""
    outage: int | None = None

    def parameters(self, view: View | None = None, outage: int | None = None, **changes: Any) -> dict[str, object]:
        """Return the query parameters for another view, outage or time. Paging starts again unless it's given."""
        view = view or self.view
        time = replace(self.time, **{"before": None, **changes})
        if view is not View.EVENTS:
            time = replace(time, states=())
        return {"view": str(view), "q": self.words, **time.parameters(), "range": time.range, "outage": outage}

    def url(self, **changes: Any) -> str:
        """Return the URL with these `parameters`."""
        return with_query(at("/timeline"), self.parameters(**changes))

    def hidden_fields(self, *visible: str) -> list[tuple[str, object]]:
        """Return the names and values that a form must send besides its `visible` fields."""
        fields: list[tuple[str, object]] = []
        for name, value in self.parameters().items():
            if value and name not in visible:
                fields += [(name, one) for one in (value if isinstance(value, list) else [value])]
        return fields

    def url_between(self, since: int, until: int, now: int, outage: int | None = None) -> str:
        """Return the URL for a period (UTC ms). One that reaches the present ends there, and stays live."""
        if until < now - min(MINUTE_MS, (until - since) // 10):
            return self.url(range="own", start=since // 1000 * 1000, end=until // 1000 * 1000, outage=outage)
        for name, span in TIMELINE_RANGES_MS.items():
            if abs(span - (until - since)) <= span // 100:
                return self.url(range=name, start=None, end=None, outage=outage)
        start = max(min(since, now - (until - since)), 0)
        return self.url(range="own", start=start // 1000 * 1000, end=None, outage=outage)

    def url_around(self, start: int, end: int, now: int, outage: int | None) -> str:
        """Return the URL that zooms to an outage, with some time before and after it."""
        margin = max((end - start) // 2, SHORTEST_MS)
        return self.url_between(start - margin, min(end + margin, now), now, outage)

    def moves(self, since: int, until: int, now: int) -> dict[str, str]:
        """Return the URLs that move and zoom the shown period. There is no later one if it reaches the present."""
        half = (until - since) // 2
        inset = max(min(half // 2, half - SHORTEST_MS // 2), 0)
        is_open = self.time.end is None
        closer = (since + 2 * inset, until) if is_open else (since + inset, until - inset)
        return {
            "earlier": self.url_between(max(since - half, 0), until - half, now),
            "later": "" if is_open else self.url_between(since + half, until + half, now),
            "closer": self.url_between(*closer, now),
            "wider": self.url_between(max(since - half, 0), until + half, now),
        }


def parse_address(query: MultiMapping[str], *, is_shared: bool = False) -> tuple[TimelineAddress, dict[str, str]]:
    """Parse a query string. Invalid fields are left out and described in the second result.

    A share link without `view` was made when the timeline listed the events of an hour, and must not show more.
    """
    is_earlier_link = is_shared and "view" not in query
    time, problems = parse_timeline_query(query, TIMELINE_RANGES_MS, DEFAULT_RANGE if is_earlier_link else USUAL_RANGE)
    is_about_events = bool(time.states) or time.before is not None or time.range in EARLIER_RANGES
    view = View.EVENTS if is_earlier_link or is_about_events else View.OUTAGES
    asked = query.get("view") or view
    if asked in VIEW_WORDS:
        view = View(asked)
    else:
        problems["view"] = f"Unknown view {asked!r}. Allowed: {', '.join(View)}."
    outage = event_number(query.get("outage", ""), "outage", problems)
    return TimelineAddress(time, view, " ".join(query.get("q", "").split()), outage), problems


def with_defaults(url: str) -> str:
    """Return the URL of a timeline with its view and range spelt out, so that a share link shows the same.

    URLs of other pages are returned as they are.
    """
    path, _, text = url.partition("?")
    query = MultiDict(parse_qsl(text))
    if path != "/timeline" or "view" in query:
        return url
    address, _ = parse_address(query)
    added = [f"view={address.view}"]
    if "range" not in query:
        added.append(f"range={address.time.range}")
    return f"{path}?{'&'.join(filter(None, [text, *added]))}"
