"""The filters that several pages share: range, from, to, cluster, state."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from typing import Any

from multidict import MultiMapping

from zkdash.common.spans import span_words, spans_ms
from zkdash.web.core.query import minute, moment, number
from zkdash.web.core.urls import at, with_query
from zkdash.zookeeper.states import State

RANGES_MS = spans_ms("5m", "15m", "1h", "6h", "24h", "7d")
RANGE_WORDS = span_words(list(RANGES_MS)[1:])
"""The ranges to choose from. The shortest is only used for a cluster that has just failed."""
TIMELINE_RANGES_MS = RANGES_MS | spans_ms("30d")
"""States are cheap to read, so the timeline reaches further back than charts."""
DEFAULT_RANGE = "1h"
NAME = re.compile(r"[A-Za-z0-9._-]+")


@dataclass(frozen=True, slots=True)
class TimelineQuery:
    """The timeline's filters. `start` and `end` (UTC ms) are a custom range; without `end` it extends to now."""

    range: str = DEFAULT_RANGE
    start: int | None = None
    end: int | None = None
    clusters: tuple[str, ...] = ()
    states: tuple[State, ...] = ()
    before: int | None = None

    def since(self, now: int) -> int:
        """Return the start of the range (UTC ms)."""
        if self.start is not None:
            return self.start
        return now - TIMELINE_RANGES_MS.get(self.range, RANGES_MS[DEFAULT_RANGE])

    def until(self, now: int) -> int:
        """Return the end of the range (UTC ms)."""
        return self.end if self.end is not None else now

    @property
    def live(self) -> int:
        """The length (ms) of a range that ends now; 0 for a fixed range."""
        return self.until(0) - self.since(0) if self.start is None and self.end is None else 0

    def parameters(self, **changes: Any) -> Mapping[str, object]:
        """Return the query parameters that differ from their defaults, after applying `changes`."""
        view = replace(self, **changes)
        return {
            "range": view.range if view.range != DEFAULT_RANGE else None,
            "from": minute(view.start),
            "to": minute(view.end),
            "cluster": list(view.clusters),
            "state": [str(state) for state in view.states],
            "before": view.before,
        }

    def url(self, **changes: Any) -> str:
        """Return the URL of the timeline page with these filters, after applying `changes`."""
        return with_query(at("/timeline"), self.parameters(**changes))


def parse_timeline_query(
    query: MultiMapping[str], ranges: Collection[str] = RANGES_MS, default: str = DEFAULT_RANGE
) -> tuple[TimelineQuery, dict[str, str]]:
    """Parse a query string. Invalid fields are left out and described in the second result."""
    problems: dict[str, str] = {}
    start, end = (moment(query.get(key, ""), key, problems) for key in ("from", "to"))
    chosen = query.get("range", "own" if start is not None or end is not None else default)
    if chosen not in ranges and chosen != "own":
        problems["range"] = f"Unknown range {chosen!r}. Allowed: {', '.join(ranges)}, own."
        chosen = default
    if chosen != "own":
        start = end = None
    elif start is None:
        problems.setdefault("from", "A custom range needs a start.")
        end, chosen = None, default
    elif end is not None and end <= start:
        problems["to"] = "The end must be after the beginning."
    clusters = tuple(dict.fromkeys(name for name in query.getall("cluster", []) if name))
    if invalid := [name for name in clusters if not NAME.fullmatch(name)]:
        problems["cluster"] = f"{invalid[-1]!r} isn't a valid cluster name."
    clusters = tuple(name for name in clusters if name not in invalid)
    states = states_of(query.getall("state", []), problems)
    before = event_number(query.get("before", ""), "before", problems)
    return TimelineQuery(chosen, start, end, clusters, states, before), problems


def states_of(asked: list[str], problems: dict[str, str]) -> tuple[State, ...]:
    """Parse the names of states. Duplicates are removed, and the result has the order of State."""
    wanted = {name.upper() for name in asked if name}
    if unknown := wanted - set(State):
        problems["state"] = f"Unknown state {max(unknown)!r}. Allowed: {', '.join(State)}."
    return tuple(state for state in State if state in wanted)


def event_number(text: str, key: str, problems: dict[str, str]) -> int | None:
    """Parse an event's id."""
    event_id = number(text)
    if text and event_id is None:
        problems[key] = f"{text!r} isn't the number of an event."
    return event_id
