"""*Charts* with 60 clusters of three servers each, beside the charts of one of them, for a day and for 30 days.

A cluster's own charts are its page and the request for the data of its first six charts. Each figure is the average
of 3 requests.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial
from urllib.parse import urlencode

from bench.aged.fleet import Sqlite, running_fleet
from bench.aged.pages import request
from bench.processes import ZkDash, timed, wait_for
from bench.results import Figures, Measured, alternate
from tests.support.builders.aged_store import Age, fill_stores, name_cluster
from zkdash.common.clock import now_ms
from zkdash.features.clusters.chart_data import MAIN_CHARTS
from zkdash.web.core.time_range import RANGES_MS

CLUSTERS, DAYS, REQUESTS = 60, 31, 3
RANGES = ("24h", "30d")
UNITS = {"CPU": "ms", "wall": "ms"}


def list_own_urls(server: str, range_name: str) -> list[str]:
    query = {
        "server": [server, "zk2.example:2181", "zk3.example:2181"],
        "metric": [chart.metric for chart in MAIN_CHARTS],
        "since": now_ms() - RANGES_MS[range_name],
    }
    cluster_url = f"/clusters/{name_cluster(1)}"
    return [f"{cluster_url}/charts?range={range_name}", f"{cluster_url}/series.json?{urlencode(query, doseq=True)}"]


def is_rolled_up(dash: ZkDash) -> bool:
    """Return whether zkdash has measured its history, which it does after it has started."""
    return re.search(rb"^zkdash_server_history_bytes [1-9]", dash.get("/metrics"), re.MULTILINE) is not None


def ask(dash: ZkDash, urls: Sequence[str]) -> Figures:
    with timed(dash.process) as figures:
        for url in [*urls] * REQUESTS:
            assert request(dash, url)[0] == 200, url
    return {name: ms / REQUESTS for name, ms in figures.items()}


def measure(runs: int) -> Measured:
    with running_fleet(CLUSTERS) as fleet:
        store_url = Sqlite().create_store(fleet.folder)
        age = Age(CLUSTERS, DAYS, metrics_every=1, address_of=lambda number: fleet.proxies[number].address)
        fill_stores([store_url], age)
        with fleet.watch(store_url, CLUSTERS) as dash:
            wait_for(partial(is_rolled_up, dash), 300, "the history's size", 1)
            sides = {}
            for name in RANGES:
                sides[f"zkdash, {name}"] = partial(ask, dash, [f"/charts?range={name}"])
                sides[f"one cluster, {name}"] = partial(ask, dash, list_own_urls(fleet.proxies[1].address, name))
            return alternate(sides, runs)
