"""The numbers at the top of a cluster's summary."""

from __future__ import annotations

from tests.support.builders.verdicts import view_of
from zkdash.features.clusters.pages import _compute_numbers
from zkdash.features.clusters.vitals import list_vitals
from zkdash.features.overview.meter import ClusterMeter
from zkdash.web.components.numbers import Numbers
from zkdash.web.components.sparkline import to_trend_path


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
