"""Spans of time in milliseconds, and by their names, such as "15m"."""

from __future__ import annotations

from collections.abc import Iterable

from zkdash.common.parsing import parse_duration_ms

MINUTE_MS = 60_000
HOUR_MS = 3_600_000
DAY_MS = 86_400_000


def parse_spans_ms(*names: str) -> dict[str, int]:
    """Return the lengths (ms) of spans of time by their names, as in URLs and the configuration: "15m", "24h", "7d"."""
    return {name: parse_duration_ms(name) for name in names}


def format_spans(names: Iterable[str]) -> dict[str, str]:
    """Return how people read spans of time, by their names: "15 min", "24 h", "7 d"."""
    text_by_name = {}
    for name in names:
        amount, unit = name[:-1], name[-1]
        text_by_name[name] = f"{amount} {'min' if unit == 'm' else unit}"
    return text_by_name
