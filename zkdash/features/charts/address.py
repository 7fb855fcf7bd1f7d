"""The URL of the charts: which clusters, which time, and by what they are ranked."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

from multidict import MultiMapping

from zkdash.features.clusters.chart_data import CHART_BY_METRIC, list_moves, parse_chart_range
from zkdash.web.components.numbers import CONNECTIONS, DATA, REQUESTS, SYNC_LATENCY, ZNODES
from zkdash.web.core.time_range import TimelineQuery
from zkdash.web.core.urls import url_for, with_query

CHARTS = {metric: CHART_BY_METRIC[metric] for metric in (SYNC_LATENCY, REQUESTS, CONNECTIONS, ZNODES, DATA)}
DEFAULT_CHARTS_RANGE = "24h"


@dataclass(frozen=True, slots=True)
class ChartsAddress:
    """The parameters in the URL. `ranked_by` and `listed` are metrics; the legend of the latter lists all clusters."""

    time: TimelineQuery
    search: str = ""
    ranked_by: str = SYNC_LATENCY
    listed: str = ""

    def parameters(self) -> dict[str, object]:
        return {
            "q": self.search,
            **self.time.range_parameters(),
            "by": self.ranked_by if self.ranked_by != SYNC_LATENCY else None,
            "others": self.listed,
        }

    def url(self, **changes: Any) -> str:
        """Return the URL with some fields replaced."""
        return with_query(url_for("/charts"), replace(self, **changes).parameters())

    def moves(self, now: int) -> dict[str, str]:
        """Return the URLs of the ranges of `list_moves`; "" for one that doesn't exist."""
        return {"later": ""} | {name: self.url(time=time) for name, time in list_moves(self.time, now).items()}


def parse_address(query: MultiMapping[str]) -> tuple[ChartsAddress, dict[str, str]]:
    """Parse a query string. Invalid fields are left out and described in the second result."""
    time, problems = parse_chart_range(query, DEFAULT_CHARTS_RANGE)

    def read_metric(parameter: str) -> str:
        metric = query.get(parameter, "")
        if metric and metric not in CHARTS:
            problems[parameter] = f"Unknown metric {metric!r}. Allowed: {', '.join(CHARTS)}."
            return ""
        return metric

    search = " ".join(query.get("q", "").split())
    address = ChartsAddress(time, search, ranked_by=read_metric("by") or SYNC_LATENCY, listed=read_metric("others"))
    return address, problems
