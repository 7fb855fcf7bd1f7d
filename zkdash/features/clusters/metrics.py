"""The metrics of a server: sorted by group, explained and formatted."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from zkdash.common.files import read_table
from zkdash.web.core.formatting import value_in_words

STATISTICS = ("cnt", "avg", "min", "p50", "p95", "p99", "p999", "max", "sum")
STATISTIC_WORDS = {"cnt": "count", "p999": "p99.9"}
OTHER = "Others"


@dataclass(frozen=True, slots=True)
class MetricRow:
    """A metric or summary. `values` are (label, formatted value); the label of a plain metric is ""."""

    name: str
    group: str
    text: str
    values: tuple[tuple[str, str], ...]

    def has(self, wanted: str) -> bool:
        """Return whether a metric's name, description or group contains every word of `wanted`."""
        searched = f"{self.name} {self.name.replace('_', ' ')} {self.text} {self.group}".casefold()
        return all(word in searched for word in wanted.casefold().split())


def rows(metrics: Mapping[str, float]) -> list[MetricRow]:
    """Return all metrics sorted by group, known ones before unknown ones, then by name."""
    bases = {name[4:] for name in metrics if name.startswith("cnt_")}
    parts = {f"{prefix}_{base}": base for base in bases for prefix in STATISTICS}
    plain = [_plain(name, value) for name, value in metrics.items() if name not in parts]
    summaries = [_summary(base, metrics) for base in bases]
    return sorted([*plain, *summaries], key=lambda row: (GROUPS.index(row.group), row.text == "", row.name))


def _plain(name: str, value: float) -> MetricRow:
    meaning = meaning_of(name) or MetricDescription(OTHER, "")
    return MetricRow(name, meaning.group, meaning.text, (("", value_in_words(value, meaning.unit)),))


def _summary(base: str, metrics: Mapping[str, float]) -> MetricRow:
    meaning = meaning_of(base) or MetricDescription(OTHER, "")
    counted = metrics.get(f"cnt_{base}", 0)
    values = []
    for prefix in STATISTICS:
        value = metrics.get(f"{prefix}_{base}")
        if value is None or (not counted and prefix != "cnt"):
            continue  # without measurements, ZooKeeper reports 0 for every statistic
        unit = "" if prefix == "cnt" else meaning.unit
        values.append((STATISTIC_WORDS.get(prefix, prefix), value_in_words(value, unit)))
    return MetricRow(base, meaning.group, meaning.text, tuple(values))


@dataclass(frozen=True, slots=True)
class MetricDescription:
    """The description of a metric. `unit` is "ms", "B", "s", "/1" (a ratio) or "" for a plain number."""

    group: str
    text: str
    unit: str = ""


_TABLE: dict[str, dict[str, str]] = read_table(__file__, "metrics.toml")


GROUPS = (*_TABLE, OTHER)


MEANINGS: dict[str, MetricDescription] = {
    name: MetricDescription(group, *text.split("|", 1))
    for group, table in _TABLE.items()
    for name, text in table.items()
}
_NUMBERED = (
    (re.compile(r"(\d+)_learner_handler_qp_size"), "Packets that wait to be sent to server {}.", ""),
    (re.compile(r"(\d+)_learner_handler_qp_time_ms"), "How long packets wait to be sent to server {}.", "ms"),
)


def meaning_of(name: str) -> MetricDescription | None:
    """Return the description of a metric, or of the base name of a summary; None if there is none."""
    if name in MEANINGS:
        return MEANINGS[name]
    for pattern, text, unit in _NUMBERED:
        if match := pattern.fullmatch(name):
            return MetricDescription("Quorum and replication", text.format(match[1]), unit)
    return None
