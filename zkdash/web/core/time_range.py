"""The filters that several pages share: range, from, to, cluster, state."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from multidict import MultiMapping

from zkdash.common.events import State
from zkdash.common.parsing import parse_duration_ms
from zkdash.common.spans import format_spans, parse_spans_ms
from zkdash.web.core.menus import ClusterMenu, build_cluster_menu
from zkdash.web.core.query import LATEST_TIME_MS, format_datetime_local, parse_id, parse_time
from zkdash.web.core.urls import url_for, with_query

RANGES_MS = parse_spans_ms("5m", "15m", "1h", "6h", "24h", "7d", "30d")
RANGE_WORDS = format_spans(list(RANGES_MS)[1:])
"""The ranges to choose from. The shortest is only used for a cluster that has just failed."""
OPTIONAL_RANGE_WORDS = {"": "All time"} | format_spans(("1h", "24h", "7d"))
DEFAULT_RANGE = "1h"
CUSTOM_RANGE = "own"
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
        return now - RANGES_MS.get(self.range, RANGES_MS[DEFAULT_RANGE])

    def until(self, now: int) -> int:
        """Return the end of the range (UTC ms)."""
        return self.end if self.end is not None else now

    @property
    def live(self) -> int:
        """The length (ms) of a range that ends now; 0 for a fixed range."""
        if self.start is not None or self.end is not None:
            return 0
        return RANGES_MS.get(self.range, RANGES_MS[DEFAULT_RANGE])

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

    def range_parameters(self) -> dict[str, object]:
        """Return the query parameters that select this time range on any page, whatever its default."""
        return {"range": self.range, "from": format_datetime_local(self.start), "to": format_datetime_local(self.end)}

    def url(self, **changes: Any) -> str:
        """Return the URL of the timeline page with these filters, after applying `changes`."""
        return with_query(url_for("/timeline"), self.parameters(**changes))


@dataclass(frozen=True, slots=True)
class OptionalRange:
    """The time range of a list that shows everything by default. `name` is one of OPTIONAL_RANGE_WORDS, or "own"."""

    name: str = ""
    start: int | None = None
    end: int | None = None

    def since(self, now: int) -> int | None:
        """Return the start of the range (UTC ms); None if it has none."""
        return now - RANGES_MS[self.name] if self.name in RANGES_MS else self.start

    def parameters(self) -> dict[str, object]:
        """Return the query parameters. A custom range needs only its times."""
        preset = self.name if self.name in RANGES_MS else ""
        return {"range": preset, "from": format_datetime_local(self.start), "to": format_datetime_local(self.end)}


def parse_optional_range(query: MultiMapping[str], problems: dict[str, str]) -> OptionalRange:
    """Parse `range`, `from` and `to`, each of which may be missing. Invalid ones are described in `problems`."""
    name = _to_range_name(query.get("range", ""))
    if name in RANGES_MS:
        return OptionalRange(name)
    if name not in ("", CUSTOM_RANGE):
        problems["range"] = _describe_unknown_range(name)

    start, end = parse_start_and_end(query, problems)
    return OptionalRange() if start is None and end is None else OptionalRange(CUSTOM_RANGE, start, end)


def _to_range_name(text: str) -> str:
    """Return the name of the preset that a duration such as "15 min" means; any other text as it is."""
    try:
        length_ms = parse_duration_ms(text)
    except ValueError:
        return text
    return next((name for name, preset_ms in RANGES_MS.items() if preset_ms == length_ms), text)


def _describe_unknown_range(name: str) -> str:
    return f"Unknown range {name!r}. Allowed: {', '.join(RANGES_MS)}, {CUSTOM_RANGE}."


def parse_timeline_query(
    query: MultiMapping[str], default: str = DEFAULT_RANGE
) -> tuple[TimelineQuery, dict[str, str]]:
    """Parse a query string. Invalid fields are left out and described in the second result."""
    problems: dict[str, str] = {}
    filters = replace(
        _parse_period(query, default, problems),
        clusters=_parse_cluster_names(query, problems),
        states=_parse_states(query, problems),
        before=parse_event_id(query.get("before", ""), "before", problems),
    )
    return filters, problems


def parse_start_and_end(query: MultiMapping[str], problems: dict[str, str]) -> tuple[int | None, int | None]:
    """Parse `from` and `to` to UTC ms."""
    start = parse_time(query.get("from", ""), "from", problems)
    end = parse_time(query.get("to", ""), "to", problems)
    if start is not None and start >= LATEST_TIME_MS:
        problems["from"] = "The start is too far in the future."
        start = None
    return start, end


def _parse_period(query: MultiMapping[str], default: str, problems: dict[str, str]) -> TimelineQuery:
    start, end = parse_start_and_end(query, problems)
    has_times = start is not None or end is not None
    range_name = _to_range_name(query.get("range", CUSTOM_RANGE if has_times else default))

    if range_name in RANGES_MS:
        return TimelineQuery(range_name)
    if range_name != CUSTOM_RANGE:
        problems["range"] = _describe_unknown_range(range_name)
        return TimelineQuery(default)
    if start is None:
        problems.setdefault("from", "A custom range needs a start.")
        return TimelineQuery(default)

    if end is not None and end <= start:
        problems["to"] = "The end must be after the start."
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
        problems[key] = f"{text!r} isn't an event ID."
    return event_id


def keep_range_in_tabs(period: TimelineQuery) -> Callable[..., ClusterMenu]:
    """Return a page's `cluster_menu`, in which the timeline and the charts open with this time range."""
    query = period.range_parameters()
    return partial(build_cluster_menu, query_by_page={"charts": query, "timeline": {"view": "outages", **query}})


def floor_to_second(ms: int) -> int:
    return ms // 1000 * 1000
