"""The five numbers on a cluster's summary, each with a sparkline."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from zkdash.common.words import count
from zkdash.history.rollups import Series
from zkdash.web.components.numbers import (
    CONNECTIONS,
    DATA,
    LATENCY,
    OUTSTANDING,
    REQUESTS,
    SUMMED_METRICS,
    SYNC_LATENCY,
    ZNODES,
    Numbers,
    combine_history,
)
from zkdash.web.components.sparkline import to_trend_path
from zkdash.web.core.formatting import format_value

VITAL_TITLE_BY_METRIC = {
    LATENCY: "Latency",
    SYNC_LATENCY: "Sync latency",
    REQUESTS: "Requests",
    CONNECTIONS: "Connections",
    ZNODES: "Znodes",
    DATA: "Data size",
    OUTSTANDING: "Outstanding requests",
}
TITLES_FOR_PATH = {**VITAL_TITLE_BY_METRIC, ZNODES: "Ensemble znodes", DATA: "Ensemble data size"}
"""Servers count all their data, also for a cluster that is only a path."""
UNITS = {LATENCY: "ms", SYNC_LATENCY: "ms", DATA: "B"}
RECENT_POINTS = 2
"""The requests count as current if they are among this many last points, because samples are written late."""


@dataclass(frozen=True, slots=True)
class Vital:
    """A number in words, empty if it's unknown, and the path of its sparkline."""

    metric: str
    title: str
    formatted_value: str
    sparkline_path: str


def list_vitals(numbers: Numbers, history: Series | None, *, is_path: bool = False) -> list[Vital]:
    """Return the numbers from the servers' latest answers, with their recorded history."""
    history_by_metric = {
        metric: combine_history(history, metric) if history else [] for metric in VITAL_TITLE_BY_METRIC
    }
    is_any_server_answering = numbers.connections is not None
    recorded_rate = _find_current_rate(history_by_metric[REQUESTS]) if is_any_server_answering else None
    value_by_metric = {
        numbers.latency_metric: numbers.latency_ms,
        # Servers report only a counter of requests, so their rate comes from the history as soon as there is one.
        REQUESTS: numbers.requests_per_s if recorded_rate is None else recorded_rate,
        CONNECTIONS: numbers.connections,
        ZNODES: numbers.znodes,
    }
    if numbers.data_bytes is None and numbers.outstanding_requests is not None:  # srvr doesn't report the size
        value_by_metric[OUTSTANDING] = numbers.outstanding_requests
    else:
        value_by_metric[DATA] = numbers.data_bytes

    titles = TITLES_FOR_PATH if is_path else VITAL_TITLE_BY_METRIC
    vitals = []
    for metric, value in value_by_metric.items():
        vital = Vital(
            metric=metric,
            title=titles[metric],
            formatted_value="" if value is None else _format_vital(metric, value, numbers),
            sparkline_path=to_trend_path(history_by_metric[metric] or [value], is_current=value is not None),
        )
        vitals.append(vital)
    return vitals


def _find_current_rate(rates: Sequence[float | None]) -> float | None:
    recent_rates = [rate for rate in rates[-RECENT_POINTS:] if rate is not None]
    return recent_rates[-1] if recent_rates else None


def _format_vital(metric: str, value: float, numbers: Numbers) -> str:
    decimals = 1 if value < 10 else 0
    text = format_value(round(value, decimals), UNITS.get(metric, ""))
    is_lower_bound = numbers.is_partial and metric in SUMMED_METRICS  # the sum lacks some servers
    if is_lower_bound and metric == OUTSTANDING and not value:  # "≥ 0" would say nothing
        return f"0 on {count(numbers.reporting_server_count, 'server')}"
    return f"≥ {text}" if is_lower_bound else text
