"""The numbers at the top of a cluster's summary."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.verdicts import view_of
from zkdash.features.clusters.pages import _compute_numbers
from zkdash.features.clusters.servers import build_row
from zkdash.features.clusters.vitals import list_vitals
from zkdash.features.overview.meter import ClusterMeter
from zkdash.web.components.numbers import Numbers, compute_numbers
from zkdash.web.components.sparkline import build_latency_sparkline, to_trend_path
from zkdash.zookeeper.states import CheckStatus, WriteStatus

SINCE_START = {"avg_latency": 228}
CURRENT = {"avg_latency": 3, "recent_latency": 4}
SYNCED = CheckStatus(answered=True, latency_ms=9)


def show(numbers: Numbers) -> dict[str, str]:
    return {vital.title: vital.formatted_value for vital in list_vitals(numbers, history=None)}


def test_server_that_allows_only_srvr_fills_all_five_numbers() -> None:
    srvr = Numbers(latency_ms=1, requests_per_s=45, connections=3, znodes=12, outstanding_requests=0, is_partial=False)
    assert show(srvr) == {
        "Latency": "1 ms",
        "Requests": "45",
        "Connections": "3",
        "Znodes": "12",
        "Outstanding requests": "0",
    }


@pytest.mark.parametrize(
    ("metrics", "sync", "vital", "cells"),
    [
        ((SINCE_START, SINCE_START), SYNCED, ("Sync latency", "9 ms"), ["–", "–"]),
        ((SINCE_START, SINCE_START), replace(SYNCED, answered=False), ("Sync latency", ""), ["–", "–"]),
        ((CURRENT, CURRENT), SYNCED, ("Latency", "3 ms"), ["3 ms", "3 ms"]),
        ((CURRENT, SINCE_START), SYNCED, ("Latency", "3 ms"), ["3 ms", "–"]),  # one has just restarted
        (({}, {}), SYNCED, ("Latency", ""), ["–", "–"]),  # no requests since the last probe
    ],
)
def test_average_since_the_start_is_never_shown_as_latency(metrics, sync, vital, cells) -> None:
    ensemble = view_of("leader, follower")
    pairs = zip(ensemble.samples.values(), metrics, strict=True)
    samples = {sample.server: replace(sample, metrics=own) for sample, own in pairs}
    ensemble = replace(ensemble, samples=samples, full_samples={}, writes=WriteStatus(sync=sync))

    assert next(iter(show(compute_numbers(ensemble)).items())) == vital
    rows = [build_row(ensemble, server, build_latency_sparkline(()), None) for server in ensemble.servers]
    assert [row.latency for row in rows] == cells


def test_incomplete_sum_of_zero_says_whose_it_is() -> None:
    assert show(Numbers(outstanding_requests=0, reporting_server_count=2))["Outstanding requests"] == "0 on 2 servers"
    assert show(Numbers(outstanding_requests=5, reporting_server_count=2))["Outstanding requests"] == "≥ 5"


def test_path_says_that_the_znodes_are_the_whole_ensembles() -> None:
    titles = [vital.title for vital in list_vitals(Numbers(), history=None, is_path=True)]
    assert titles[-2:] == ["Ensemble znodes", "Ensemble data size"]


def test_sparkline_without_a_current_value_ends_with_a_gap() -> None:
    assert "L120 " in to_trend_path([5, 5, None])
    assert to_trend_path([5, 5, None], is_current=False).rpartition("L")[2].startswith("60 ")


def test_data_size_is_shown_where_it_is_reported() -> None:
    assert list(show(Numbers(data_bytes=2048, outstanding_requests=0)))[-1] == "Data size"


def test_request_rate_is_the_overviews_until_there_is_another_one() -> None:
    meter = ClusterMeter()
    meter.numbers = Numbers(requests_per_s=45)

    assert _compute_numbers(view_of("leader, 2 × follower", ""), meter).requests_per_s == 45
    assert _compute_numbers(view_of("3 × down", ""), meter).requests_per_s is None
