"""The five numbers on a cluster's summary, each with a sparkline."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.history.rollups import Series
from zkdash.web.components.numbers import (
    CONNECTIONS,
    DATA,
    LATENCY,
    REQUESTS,
    SUMMED_METRICS,
    ZNODES,
    Numbers,
    combine_history,
)
from zkdash.web.components.sparkline import to_trend_path
from zkdash.web.core.formatting import format_value

TITLES = {LATENCY: "Latency", REQUESTS: "Requests", CONNECTIONS: "Connections", ZNODES: "Znodes", DATA: "Data"}
UNITS = {LATENCY: "ms", DATA: "B"}
RECENT_POINTS = 2
"""The requests count as current if they are among this many last points, because samples are written late."""


@dataclass(frozen=True, slots=True)
class Vital:
    """A number in words, empty if it's unknown, and the path of its sparkline."""

    metric: str
    title: str
    value: str
    line: str


def list_vitals(numbers: Numbers, recorded: Series | None) -> list[Vital]:
    """Return the numbers from the servers' latest answers, with their recorded history."""
    histories = {metric: combine_history(recorded, metric) if recorded else [] for metric in TITLES}
    recent_rates = [rate for rate in histories[REQUESTS][-RECENT_POINTS:] if rate is not None]
    values = {
        LATENCY: numbers.latency_ms,
        REQUESTS: recent_rates[-1] if recent_rates and numbers.connections is not None else None,
        CONNECTIONS: numbers.connections,
        ZNODES: numbers.znodes,
        DATA: numbers.data_bytes,
    }
    return [
        Vital(
            metric,
            title,
            _format_vital(metric, values[metric], numbers),
            to_trend_path(histories[metric] or [values[metric]]),
        )
        for metric, title in TITLES.items()
    ]


def _format_vital(metric: str, value: float | None, numbers: Numbers) -> str:
    if value is None:
        return ""
    text = format_value(round(value, 1 if value < 10 else 0), UNITS.get(metric, ""))
    return f"≥ {text}" if numbers.is_partial and metric in SUMMED_METRICS else text
