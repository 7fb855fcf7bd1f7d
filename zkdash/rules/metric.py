"""The condition of a rule that compares a metric of each server with a limit. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from zkdash.common.events import Severity
from zkdash.common.words import format_size
from zkdash.config.rules import RuleConfig
from zkdash.rules.probes import Probes
from zkdash.rules.rule import UNKNOWN, Evaluation, Evaluations

_PHYSICAL_UNITS = ("ms", "%", "bytes", "day")
_MIN_OBSERVED_PERCENT = 80
"""How much of a window must have been observed for a measurement to be complete."""


@dataclass(frozen=True, slots=True)
class _Measurement:
    """A measured value. It can only resolve a rule if most of its window has been observed."""

    number: float
    is_complete: bool = True
    grown_counters: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class MetricAbove:
    """True for each server whose value is above a limit."""

    names: tuple[str, ...]
    """The metric as `mntr` names it. With `window_ms`, several counters are added up."""
    observed: str
    """The text after the server's name, with {} for the value."""
    unit: str
    """One of "ms", "%", "bytes" and "day", or the noun for what is counted."""
    unit_plural: str = ""
    """Only needed if it isn't the unit with an s."""
    advice: str
    percent_of: str = ""
    """The metric of which the value is a percentage."""
    window_ms: int = 0
    """If set, the value is the increase during this time."""
    per_second: bool = False
    scale: float = 1.0
    severity: Severity = Severity.WARNING
    """The severity above the first limit."""
    observed_if_negative: str = ""

    def __call__(self, probes: Probes, settings: RuleConfig) -> Evaluations:
        return {server: self.evaluate_server(probes, server, settings) for server in probes.servers}

    def is_beyond_limit(self, value: float, limit: float) -> bool:
        """Return whether a value is on the wrong side of a limit."""
        return value > limit

    def evaluate_server(self, probes: Probes, server: str, settings: RuleConfig) -> Evaluation:
        if server not in probes.fresh_samples:
            return UNKNOWN
        if self.window_ms:
            measurement = self._measure_increase(probes, server)
        else:
            measurement = self._measure(probes.fresh_samples[server].metrics)
        return UNKNOWN if measurement is None else self._compare_with_limits(server, measurement, settings)

    def _measure(self, metrics: Mapping[str, float]) -> _Measurement | None:
        number = metrics.get(self.names[0])
        if number is None:
            return None
        if not self.percent_of:
            return _Measurement(number * self.scale)

        total = metrics.get(self.percent_of, 0)
        if total > 0 and number >= 0:
            return _Measurement(100 * number / total)
        return None

    def _measure_increase(self, probes: Probes, server: str) -> _Measurement | None:
        """Return the increase. It can't resolve a rule until most of the window has been observed."""
        growths: dict[str, float] = {}
        spans_ms = []
        for name in self.names:
            growth, span_ms = probes.counters.compute_growth(server, name, self.window_ms, probes.now)
            if growth is not None:
                growths[name] = growth
                spans_ms.append(span_ms)
        if not growths:
            return None

        total = sum(growths.values())
        observed_ms = min(spans_ms)
        is_complete = observed_ms >= self.window_ms * _MIN_OBSERVED_PERCENT // 100
        if self.per_second:
            return _Measurement(total * 1000 / observed_ms) if is_complete else None
        grown_counters = tuple(name for name, growth in growths.items() if growth)
        return _Measurement(total, is_complete=is_complete, grown_counters=grown_counters)

    def _compare_with_limits(self, server: str, measurement: _Measurement, settings: RuleConfig) -> Evaluation:
        severity = self.severity
        limit = settings.warning
        is_critical = settings.critical is not None and self.is_beyond_limit(measurement.number, settings.critical)
        has_only_critical_limit = settings.critical is not None and settings.warning is None
        if is_critical or has_only_critical_limit:
            severity = Severity.CRITICAL
            limit = settings.critical

        is_violated: bool | None = limit is not None and self.is_beyond_limit(measurement.number, limit)
        if not is_violated and not measurement.is_complete:
            is_violated = None

        unit_of_limit = self.unit if self.unit in _PHYSICAL_UNITS else ""
        # "has refused 3 connections (limit 0)" would read as a setting of the server.
        is_worth_naming = limit != 0 or bool(unit_of_limit)
        return Evaluation(
            is_violated,
            severity=severity,
            summary=self._describe(server, measurement),
            limit=format_amount(limit, unit_of_limit) if limit is not None and is_worth_naming else "",
            advice=self.advice,
        )

    def _describe(self, server: str, measurement: _Measurement) -> str:
        observed = self.observed_if_negative if measurement.number < 0 and self.observed_if_negative else self.observed
        amount = format_amount(abs(measurement.number), self.unit, plural=self.unit_plural)
        text = f"{server} {observed.format(amount)}"
        if measurement.grown_counters and self.unit not in _PHYSICAL_UNITS:
            text += f", according to {' and '.join(measurement.grown_counters)}"
        return text


class MetricBelow(MetricAbove):
    """True for each server whose value is below a limit."""

    def is_beyond_limit(self, value: float, limit: float) -> bool:
        return value < limit


def format_amount(value: float, unit: str, *, plural: str = "") -> str:
    """Format a value with its unit: "250 ms", "51 GiB", "2.5 days", "1 znode", "no znodes"; without one, "20"."""
    if unit == "bytes":
        return format_size(value)
    number = f"{value:,.4g}" if abs(value) < 1e4 else f"{value:,.0f}"
    if unit == "%":
        return f"{number}%"
    if unit in ("", "ms"):
        return f"{number} {unit}".rstrip()

    plural = plural or f"{unit}s"
    if value == 1:
        return f"{number} {unit}"
    if value == 0 and unit not in _PHYSICAL_UNITS:
        return f"no {plural}"
    return f"{number} {plural}"
