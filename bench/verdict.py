"""The verdict on a cluster's Timeline, with a store of 401 days.

Two processes run at the same time on copies of the store, and one of them leaves the verdict out. Each figure is the
average of 12 requests, which go to both in turn. They ask about three clusters: a usual one, one that has flapped
10,080 times, and one with a server that has flapped 14,400 times. All have metrics. No range is asked for twice, and
the hours are spread over the year, from the last one on.
"""

import time
from contextlib import ExitStack
from itertools import count, product
from urllib.parse import urlencode

from bench.aged.fleet import Sqlite, running_fleet
from bench.aged.pages import ACCOUNTING_DELAY_S, request
from bench.processes import ZkDash, timed
from bench.results import Figures, Measured
from tests.support.builders.aged_store import (
    CLUSTER_WITH_FLAPPING_SERVER,
    FLAPPING_CLUSTER,
    Age,
    fill_stores,
    name_cluster,
)
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.spans import DAY_MS, HOUR_MS

CLUSTERS, DAYS, UPKEEP_S = 5, 401, 45
ASKED = (name_cluster(0), FLAPPING_CLUSTER, CLUSTER_WITH_FLAPPING_SERVER)
LENGTH_MS = {"hour": HOUR_MS, "year": 365 * DAY_MS}
DAYS_AGO = {"hour": (0, 1, 10, 200), "year": (0, 1, 10, 30)}
UNITS = dict.fromkeys(LENGTH_MS, "ms of CPU")
WITH, WITHOUT, API = "zkdash", "without the verdict", "the verdict in the API"
_request_numbers = count()


def ask(dashes: dict[str, ZkDash]) -> dict[str, Figures]:
    figures: dict[str, Figures] = {way: dict.fromkeys(UNITS, 0.0) for way in (WITH, WITHOUT, API)}
    for length, cluster in product(LENGTH_MS, ASKED):
        for days_ago in DAYS_AGO[length]:
            end = now_ms() - days_ago * DAY_MS - next(_request_numbers) * 1000
            times = urlencode({"from": format_iso_time(end - LENGTH_MS[length]), "to": format_iso_time(end)})
            page = f"/timeline?view=outages&cluster={cluster}&{times}"
            urls = {WITH: page, WITHOUT: page, API: f"/api/v1/clusters/{cluster}/retrospect?{times}"}
            for way, url in urls.items():
                dash = dashes[WITHOUT if way == WITHOUT else WITH]
                with timed(dash.process) as spent:
                    status, body = request(dash, url)
                    time.sleep(ACCOUNTING_DELAY_S)
                assert (status, b"retrospect__head" in body) == (200, way == WITH), url
                figures[way][length] += spent["CPU"] / (len(ASKED) * len(DAYS_AGO[length]))
    return figures


def measure(runs: int) -> Measured:
    with running_fleet(CLUSTERS) as fleet, ExitStack() as stack:
        urls = [Sqlite().create_store(fleet.folder) for _ in range(2)]
        age = Age(
            CLUSTERS, DAYS, flapping_server_days=30, metrics_every=1, address_of=lambda n: fleet.proxies[n].address
        )
        fill_stores(urls, age)
        dashes = {
            WITH: stack.enter_context(fleet.watch(urls[0], CLUSTERS)),
            WITHOUT: stack.enter_context(fleet.watch(urls[1], CLUSTERS, module="bench.without_verdict")),
        }
        time.sleep(UPKEEP_S)  # the first upkeep summarises the metrics
        _warm_up, *rounds = (ask(dashes) for _ in range(runs + 1))
        return {way: [figures[way] for figures in rounds] for way in (WITH, WITHOUT, API)}
