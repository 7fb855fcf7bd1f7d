"""The filters that several pages share: range, from, to, cluster, state."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from typing import Any

from multidict import MultiMapping

from zkdash.common.spans import format_spans, parse_spans_ms
from zkdash.web.core.query import format_datetime_local, parse_id, parse_time
from zkdash.web.core.urls import url_for, with_query
from zkdash.zookeeper.states import State

RANGES_MS = parse_spans_ms("5m", "15m", "1h", "6h", "24h", "7d")
RANGE_WORDS = format_spans(list(RANGES_MS)[1:])
"""The ranges to choose from. The shortest is only used for a cluster that has just failed."""
TIMELINE_RANGES_MS = RANGES_MS | parse_spans_ms("30d")
"""The timeline reaches further back than charts."""
DEFAULT_RANGE = "1h"
CUSTOM_RANGE = "own"
LATEST_TIME_MS = 32_503_680_000_000
"""3000-01-01. Near the year 9999, the end of an axis would overflow."""
CLUSTER_NAME = re.compile(r"[A-Za-z0-9._-]+")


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
        if self.start is not None or self.end is not None:
            return 0
        return TIMELINE_RANGES_MS.get(self.range, RANGES_MS[DEFAULT_RANGE])

    def parameters(self, **changes: Any) -> Mapping[str, object]:
        """Return the query parameters that differ from their defaults, after applying `changes`."""
        filters = replace(self, **changes)
        return {
            "range": filters.range if filters.range != DEFAULT_RANGE else None,
            "from": format_datetime_local(filters.start),
            "to": format_datetime_local(filters.end),
            "cluster": list(filters.clusters),
            "state": [str(state) for state in filters.states],
            "before": filters.before,
        }

    def url(self, **changes: Any) -> str:
        """Return the URL of the timeline page with these filters, after applying `changes`."""
        return with_query(url_for("/timeline"), self.parameters(**changes))


def parse_timeline_query(
    query: MultiMapping[str], ranges: Collection[str] = RANGES_MS, default: str = DEFAULT_RANGE
) -> tuple[TimelineQuery, dict[str, str]]:
    """Parse a query string. Invalid fields are left out and described in the second result."""
    problems: dict[str, str] = {}
    filters = replace(
        _parse_period(query, ranges, default, problems),
        clusters=_parse_cluster_names(query, problems),
        states=_parse_states(query, problems),
        before=parse_event_id(query.get("before", ""), "before", problems),
    )
    return filters, problems


def parse_start_and_end(query: MultiMapping[str], problems: dict[str, str]) -> tuple[int | None, int | None]:
    """Parse `from` and `to` to UTC ms. A time beyond those that pages can draw means "always" or "forever"."""
    start = parse_time(query.get("from", ""), "from", problems)
    end = parse_time(query.get("to", ""), "to", problems)
    if start is not None and start >= LATEST_TIME_MS:
        problems["from"] = "The start is too far in the future."
        start = None
    return _clamp_time(start), _clamp_time(end)


def _clamp_time(at: int | None) -> int | None:
    return None if at is None else max(0, min(at, LATEST_TIME_MS))


def _parse_period(
    query: MultiMapping[str], ranges: Collection[str], default: str, problems: dict[str, str]
) -> TimelineQuery:
    start, end = parse_start_and_end(query, problems)
    has_times = start is not None or end is not None
    range_name = query.get("range", CUSTOM_RANGE if has_times else default)

    if range_name in ranges:
        return TimelineQuery(range_name)
    if range_name != CUSTOM_RANGE:
        problems["range"] = f"Unknown range {range_name!r}. Allowed: {', '.join(ranges)}, own."
        return TimelineQuery(default)
    if start is None:
        problems.setdefault("from", "A custom range needs a start.")
        return TimelineQuery(default)

    if end is not None and end <= start:
        problems["to"] = "The end must be after the beginning."
    return TimelineQuery(CUSTOM_RANGE, start, end)


def _parse_cluster_names(query: MultiMapping[str], problems: dict[str, str]) -> tuple[str, ...]:
    valid_names = []
    for name in get_distinct_values(query, "cluster"):
        if CLUSTER_NAME.fullmatch(name):
            valid_names.append(name)
        else:
            problems["cluster"] = f"{name!r} isn't a valid cluster name."
    return tuple(valid_names)


def _parse_states(query: MultiMapping[str], problems: dict[str, str]) -> tuple[State, ...]:
    """Parse the names of states. The result has the order of State."""
    names = {name.upper() for name in get_distinct_values(query, "state")}
    if unknown := names - set(State):
        problems["state"] = f"Unknown state {max(unknown)!r}. Allowed: {', '.join(State)}."
    return tuple(state for state in State if state in names)


def get_distinct_values(query: MultiMapping[str], key: str) -> list[str]:
    """Return the values of a parameter, without empty ones and duplicates."""
    return list(dict.fromkeys(value for value in query.getall(key, []) if value))


def parse_event_id(text: str, key: str, problems: dict[str, str]) -> int | None:
    """Parse an event's id."""
    event_id = parse_id(text)
    if text and event_id is None:
        problems[key] = f"{text!r} isn't the number of an event."
    return event_id


def floor_to_second(ms: int) -> int:
    return ms // 1000 * 1000
