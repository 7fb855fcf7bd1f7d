"""*Charts* with 60 clusters of three servers each, beside the charts of one of them, for a day and for 30 days.

A cluster's own charts are its page and the request for the data of its first six charts. Each figure is the average
of 3 requests. *200 clusters* is a second store, with a year of metrics. The hook is the median time from LOST to its
message: beside the day in a quiet zkdash, and beside the year while that page is requested without a pause.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from functools import partial
from urllib.parse import urlencode

from bench.aged.alerts import LOSSES, configure_victims, lose_one_by_one, repeating
from bench.aged.fleet import Fleet, Sqlite, running_fleet
from bench.aged.pages import request
from bench.processes import ZkDash, timed, wait_for
from bench.results import Figures, Measured, alternate
from tests.support.builders.aged_store import Age, fill_stores, name_cluster
from tests.support.fakes.webhook import HookSink
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.config.store import TIB, SamplesConfig
from zkdash.features.clusters.chart_data import MAIN_CHARTS
from zkdash.history.upkeep import Upkeep
from zkdash.store import Store
from zkdash.web.core.query import format_datetime_local
from zkdash.web.core.time_range import RANGES_MS

CLUSTERS, DAYS, REQUESTS = 60, 31, 3
MANY_CLUSTERS, YEAR_DAYS = 200, 365
RANGES = ("24h", "30d")
UNITS = {"CPU": "ms", "wall": "ms", "hook": "ms"}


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


async def run_upkeep(store_url: str) -> None:
    store = Store(store_url)
    await store.open()
    try:
        await Upkeep(store, SamplesConfig(max_bytes=TIB), now_ms).run()
    finally:
        await store.close()


def create_store(fleet: Fleet, clusters: int, days: int) -> str:
    """Return the URL of a store whose history is rolled up, like that of a zkdash that has been running."""
    store_url = Sqlite().create_store(fleet.folder)
    age = Age(clusters, days, metrics_every=1, address_of=lambda number: fleet.proxies[number].address)
    fill_stores([store_url], age)
    asyncio.run(run_upkeep(store_url))
    return store_url


def measure_ranges(fleet: Fleet, store_url: str, runs: int) -> Measured:
    with fleet.watch(store_url, CLUSTERS) as dash:
        wait_for(partial(is_rolled_up, dash), 300, "the history's size", 1)
        sides = {}
        for name in RANGES:
            sides[f"zkdash, {name}"] = partial(ask, dash, [f"/charts?range={name}"])
            sides[f"one cluster, {name}"] = partial(ask, dash, list_own_urls(fleet.proxies[1].address, name))
        return alternate(sides, runs)


def measure_year(fleet: Fleet, store_url: str, runs: int) -> Measured:
    victims = fleet.proxies[MANY_CLUSTERS:]
    year_url = f"/charts?range=own&from={format_datetime_local(now_ms() - YEAR_DAYS * DAY_MS)}"
    with HookSink().serving() as sink:
        config = f"samples_size = {TIB}\n{configure_victims(victims, sink)}"
        with fleet.watch(store_url, MANY_CLUSTERS, config) as dash:
            wait_for(partial(is_rolled_up, dash), 300, "the history's size", 1)
            sides = {
                "zkdash, 200 clusters, a year": partial(ask, dash, [year_url]),
                "200 clusters, 24h": partial(ask, dash, ["/charts?range=24h"]),
            }
            measured = alternate(sides, runs)
            quiet_ms = lose_one_by_one(victims[:LOSSES], sink)
            with repeating(partial(request, dash, year_url)):
                loaded_ms = lose_one_by_one(victims[LOSSES:], sink)

    for figures, hook_ms in zip(measured.values(), (loaded_ms, quiet_ms), strict=True):
        for run in figures:
            run["hook"] = hook_ms
    return measured


def measure(runs: int) -> Measured:
    with running_fleet(MANY_CLUSTERS + 2 * LOSSES) as fleet:
        ranges = measure_ranges(fleet, create_store(fleet, CLUSTERS, DAYS), runs)
        return ranges | measure_year(fleet, create_store(fleet, MANY_CLUSTERS, YEAR_DAYS + 1), runs)
