"""The metrics of a server: sorted by group, explained and formatted."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from zkdash.common.files import read_toml
from zkdash.web.core.formatting import format_value

STATISTICS = ("cnt", "avg", "min", "p50", "p95", "p99", "p999", "max", "sum")
STATISTIC_LABELS = {"cnt": "count", "p999": "p99.9"}
OTHER_GROUP = "Other"


class LabelledValue(NamedTuple):
    """A formatted value. The label names a statistic of a summary, and is "" for a plain metric."""

    label: str
    text: str


@dataclass(frozen=True, slots=True)
class MetricRow:
    """A metric or summary."""

    name: str
    group: str
    description: str
    values: tuple[LabelledValue, ...]

    def matches(self, search: str) -> bool:
        """Return whether a metric's name, description or group contains every word of `search`."""
        searchable_text = f"{self.name} {self.name.replace('_', ' ')} {self.description} {self.group}".casefold()
        return all(word in searchable_text for word in search.casefold().split())


def build_metric_rows(metrics: Mapping[str, float]) -> list[MetricRow]:
    """Return all metrics sorted by group, known ones before unknown ones, then by name."""
    # ZooKeeper reports a summary as one metric for each statistic: cnt_fsynctime, avg_fsynctime, and so on.
    summary_names = {name.removeprefix("cnt_") for name in metrics if name.startswith("cnt_")}

    metric_rows = []
    for name, value in metrics.items():
        statistic, _, summary_name = name.partition("_")
        is_part_of_summary = statistic in STATISTICS and summary_name in summary_names
        if not is_part_of_summary:
            metric_rows.append(_to_plain_row(name, value))
    metric_rows += [_to_summary_row(name, metrics) for name in summary_names]

    return sorted(metric_rows, key=lambda row: (GROUPS.index(row.group), not row.description, row.name))


def _to_plain_row(name: str, value: float) -> MetricRow:
    description = find_description(name) or MetricDescription(OTHER_GROUP, "")
    only_value = LabelledValue(label="", text=format_value(value, description.unit))
    return MetricRow(name, description.group, description.text, (only_value,))


def _to_summary_row(summary_name: str, metrics: Mapping[str, float]) -> MetricRow:
    description = find_description(summary_name) or MetricDescription(OTHER_GROUP, "")
    measurement_count = metrics.get(f"cnt_{summary_name}", 0)
    values = []
    for statistic in STATISTICS:
        value = metrics.get(f"{statistic}_{summary_name}")
        if value is None:
            continue
        is_count = statistic == "cnt"
        if not measurement_count and not is_count:
            continue  # without measurements, ZooKeeper reports 0 for every statistic
        unit = "" if is_count else description.unit
        values.append(LabelledValue(STATISTIC_LABELS.get(statistic, statistic), format_value(value, unit)))
    return MetricRow(summary_name, description.group, description.text, tuple(values))


@dataclass(frozen=True, slots=True)
class MetricDescription:
    """The description of a metric. `unit` is "ms", "B", "s", "/1" (a ratio) or "" for a plain number."""

    group: str
    text: str
    unit: str = ""


_TEXTS_BY_GROUP: dict[str, dict[str, str]] = read_toml(__file__, "metrics.toml")
"""Each text is a description, optionally followed by "|" and the unit."""
GROUPS = (*_TEXTS_BY_GROUP, OTHER_GROUP)
DESCRIPTIONS: dict[str, MetricDescription] = {
    name: MetricDescription(group, *text.split("|", 1))
    for group, table in _TEXTS_BY_GROUP.items()
    for name, text in table.items()
}
_PER_SERVER_METRICS = (
    (re.compile(r"(\d+)_learner_handler_qp_size"), "Packets queued for server {}.", ""),
    (re.compile(r"(\d+)_learner_handler_qp_time_ms"), "Time packets spend queued for server {}.", "ms"),
)


def find_description(name: str) -> MetricDescription | None:
    """Return the description of a metric, or of the base name of a summary; None if there is none."""
    if name in DESCRIPTIONS:
        return DESCRIPTIONS[name]
    for pattern, text, unit in _PER_SERVER_METRICS:
        if match := pattern.fullmatch(name):
            server_id = match[1]
            return MetricDescription("Quorum and replication", text.format(server_id), unit)
    return None
