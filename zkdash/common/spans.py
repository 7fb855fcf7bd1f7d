"""Spans of time in milliseconds, and by their names, such as "15m"."""

from __future__ import annotations

from collections.abc import Iterable

MINUTE_MS = 60_000
HOUR_MS = 3_600_000
DAY_MS = 86_400_000
_UNITS_MS = {"m": MINUTE_MS, "h": HOUR_MS, "d": DAY_MS}


def parse_spans_ms(*names: str) -> dict[str, int]:
    """Return the lengths (ms) of spans of time by their names, as in URLs and the configuration: "15m", "24h", "7d"."""
    return {name: int(name[:-1]) * _UNITS_MS[name[-1]] for name in names}


def format_spans(names: Iterable[str]) -> dict[str, str]:
    """Return how people read spans of time, by their names: "15 min", "24 h", "7 d"."""
    return {name: f"{name[:-1]} {name[-1].replace('m', 'min')}" for name in names}
