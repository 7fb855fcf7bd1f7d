"""The table of a server's metrics: groups, summaries, and metrics without a description."""

from __future__ import annotations

import math

import pytest

from zkdash.features.clusters.metrics import DESCRIPTIONS, GROUPS, OTHER_GROUP, build_metric_rows, find_description
from zkdash.web.core.formatting import format_value

METRICS = {
    "outstanding_requests": 3.0,
    "approximate_data_size": 2048.0,
    "avg_fsynctime": 1.5,
    "cnt_fsynctime": 4.0,
    "max_fsynctime": 12.0,
    "p99_fsynctime": 12.0,
    "cnt_snapshottime": 0.0,
    "avg_snapshottime": 0.0,
    "avg_latency": 0.25,
    "cnt_2_learner_handler_qp_size": 1.0,
    "from_the_future": 1e6,
}


def row(name: str) -> tuple[tuple[str, str], ...]:
    return next(one.values for one in build_metric_rows(METRICS) if one.name == name)


def test_summary_metrics_share_one_row() -> None:
    assert row("fsynctime") == (("count", "4"), ("avg", "1.5 ms"), ("p99", "12 ms"), ("max", "12 ms"))


def test_summary_without_values_shows_only_the_count() -> None:
    assert row("snapshottime") == (("count", "0"),)


def test_metric_with_a_summary_like_name_stays_plain() -> None:
    assert row("avg_latency") == (("", "0.25 ms"),)
    assert row("approximate_data_size") == (("", "2 KiB"),)


def test_unknown_metrics_are_shown_last_with_raw_names() -> None:
    assert row("from_the_future") == (("", "1,000,000"),)
    assert (build_metric_rows(METRICS)[-1].name, build_metric_rows(METRICS)[-1].group) == (
        "from_the_future",
        OTHER_GROUP,
    )


def test_rows_are_found_by_name_explanation_and_group() -> None:
    def found(wanted: str) -> list[str]:
        return [metric.name for metric in build_metric_rows(METRICS) if metric.matches(wanted)]

    assert found("FSYNC") == ["fsynctime"]
    assert found("disk snapshot") == ["snapshottime"]
    assert found("learner handler") == ["2_learner_handler_qp_size"]
    assert found("server 2") == ["2_learner_handler_qp_size"]
    assert found("nothing of the kind") == []
    assert len(found("")) == len(build_metric_rows(METRICS))


@pytest.mark.parametrize(
    ("value", "unit", "text"),
    [
        (-1, "B", "–"),
        (-1, "ms", "–"),
        (math.nan, "", "–"),
        (math.inf, "ms", "–"),
        (0, "ms", "0 ms"),
        (0.0373, "ms", "0.04 ms"),
        (90_000, "ms", "1 min 30 s"),
        (1204, "", "1,204"),
        (0.3333333, "", "0.333"),
        (1536, "B", "1.5 KiB"),
    ],
)
def test_values_have_their_units(value: float, unit: str, text: str) -> None:
    assert format_value(value, unit) == text


def test_every_explanation_is_a_sentence_of_a_group() -> None:
    for name, meaning in DESCRIPTIONS.items():
        assert meaning.group in GROUPS, name
        assert meaning.text.endswith("."), name
        assert meaning.unit in ("", "ms", "B"), name
    assert find_description("nobody_knows") is None
