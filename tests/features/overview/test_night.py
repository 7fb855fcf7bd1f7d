"""The line about the last night on the overview."""

from __future__ import annotations

from datetime import datetime

from zkdash.common.spans import MINUTE_MS
from zkdash.features.overview.groups import Grouping, group_clusters
from zkdash.features.overview.night import Night, compute_night_start, summarize_night
from zkdash.timeline.events import Outage
from zkdash.web.components.labels import find_common_parts


def test_night_counts_outages_since_yesterday_evening() -> None:
    now = round(datetime(2026, 12, 22, 9, 30).astimezone().timestamp() * 1000)
    since = round(datetime(2026, 12, 21, 18).astimezone().timestamp() * 1000)
    assert compute_night_start(now) == since

    def outage(start: int, minutes: int, *, lost: bool = True) -> Outage:
        return Outage(start, start + minutes * MINUTE_MS, lost, ended=True)

    outages = {
        "a": [outage(since + 5, 17), outage(since + 9 * MINUTE_MS, 2), outage(since - 5, 90)],
        "b": [outage(since + 5, 4, lost=False)],
        "hidden": [outage(since + 5, 50)],
    }
    assert summarize_night(outages, ("a", "b"), now) == Night(since, 2, 17 * MINUTE_MS, suspensions=1)

    outages["b"].append(Outage(now - 5, now, lost=True, ended=False))
    assert summarize_night(outages, ("a", "b"), now) == Night(since, 3, None, suspensions=1)


def test_upper_case_does_not_divide_a_region() -> None:
    assert find_common_parts(["Kafka, AP", "hdfs ap", "Solr-Ap"]) == "AP"
    labels = (("a", "Kafka AP"), ("b", "hdfs ap"), ("c", "Solr EU"))
    assert [(title, len(found)) for title, found in group_clusters(labels, Grouping((1,)))] == [("AP", 2), ("EU", 1)]
