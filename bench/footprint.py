"""What an open page, *Go to* and large znodes cost.

Each figure compares two measurements of one process, which watches a cluster of three real servers.

| figure | what it is | goal |
| --- | --- | --- |
| open page | the queries in a minute in which the cluster's page is open, compared with an idle minute | 3 |
| first keys | the CPU time of the first three keys in *Go to*, typed at once, compared with later ones | 15 |
| Go to | the CPU time of the most expensive of five queries with 300 clusters, compared with a cluster's page | 1 |
| large znodes | the memory after viewing 100,000 children and six values of 800 KB, compared with the start | 1.48 |
| decoders | the memory of the decoding processes after that | |
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import aiohttp
from kazoo.client import KazooClient

from bench.processes import ZkDash, cpu_s, instrumented_zkdash, wait_for
from bench.results import Figures, Measured
from bench.trees import clusters_on, make_roots, make_tree
from bench.watchers import DEFAULT_TICKS
from tests.support.servers.zookeeper import Ensemble

MAX_RUNS = 3
MANY_CLUSTERS = 300
CHILDREN, VALUES, SHARDS_PER_VALUE = 100_000, 6, 12_000
SETTLE_S, MINUTE_S = 60.0, 60.0
FIRST_KEYS = ("/go?q=p", "/go?q=pr", "/go?q=pro")
QUERIES = ("/go?q=c", "/go?q=c17", "/go?q=c17+charts", "/go?q=silence", "/go?q=127")
OF_THE_BOX = {"HX-Request": "true", "HX-Target": "div#go-hits"}
REPETITIONS = 10
UNITS = {"open page": "times", "first keys": "times", "Go to": "times", "large znodes": "times", "decoders": "MiB"}


def make_large_znodes(hosts: str) -> None:
    make_tree(hosts, "/all/c0/many", CHILDREN, flat=True)
    client = KazooClient(hosts)
    client.start()
    for number in range(VALUES):
        shards = {
            f"shard{number}-{at}": {"state": "active", "node": f"host{at}:8983"} for at in range(SHARDS_PER_VALUE)
        }
        client.create(f"/all/c0/value-{number}", json.dumps(shards).encode())
    client.stop()
    client.close()


def request(dash: ZkDash, path: str) -> None:
    dash.get(path, headers=OF_THE_BOX if path.startswith("/go") else None)


def measure_cpu_s(dash: ZkDash, paths: Sequence[str]) -> float:
    """Return the CPU time of requests that overlap."""
    before_s = cpu_s(dash.process)
    with ThreadPoolExecutor(len(paths)) as threads:
        list(threads.map(partial(request, dash), paths))
    return cpu_s(dash.process) - before_s


def measure_least_cpu_s(dash: ZkDash, *paths: str) -> float:
    return min(measure_cpu_s(dash, paths) for _ in range(REPETITIONS))


def count_queries_in_a_minute(dash: ZkDash) -> float:
    before = dash.read_counts()["queries"]
    time.sleep(MINUTE_S)
    return dash.read_counts()["queries"] - before


async def count_queries_with_open_page(dash: ZkDash) -> float:
    async with aiohttp.ClientSession(dash.url) as browser, browser.ws_connect("/live?page=/clusters/c0") as page:
        counting = asyncio.create_task(asyncio.to_thread(count_queries_in_a_minute, dash))
        while not counting.done():
            await page.receive()
        return counting.result()


def measure_open_page(dash: ZkDash) -> float:
    time.sleep(SETTLE_S)
    idle_queries = count_queries_in_a_minute(dash)
    return asyncio.run(count_queries_with_open_page(dash)) / idle_queries


def browse(dash: ZkDash, start_mib: float) -> Figures:
    request(dash, "/go")
    first_keys = measure_cpu_s(dash, FIRST_KEYS) / measure_least_cpu_s(dash, *FIRST_KEYS)

    for number in range(VALUES):
        dash.get("/clusters/c0/znodes/many")
        dash.get(f"/clusters/c0/znodes/value-{number}")
    decoders_mib = sum(child.memory_info().rss for child in dash.process.children()) / 2**20
    return {"first keys": first_keys, "large znodes": dash.memory_mib() / start_mib, "decoders": decoders_mib}


def measure_go_to(ensemble: Ensemble) -> float:
    with instrumented_zkdash(clusters_on(ensemble.hosts, MANY_CLUSTERS, "admin = off\n")) as dash:
        wait_for(lambda: dash.count("CONNECTED") == MANY_CLUSTERS, 120, "all connected", 0.5)
        time.sleep(10)  # for the first probes
        return max(measure_least_cpu_s(dash, path) for path in QUERIES) / measure_least_cpu_s(dash, "/clusters/c0")


def measure_once(ensemble: Ensemble) -> Figures:
    with instrumented_zkdash(clusters_on(ensemble.hosts, 1, "admin = off\n")) as dash:
        dash.get("/")
        start_mib = dash.memory_mib()
        figures = {"open page": measure_open_page(dash)} | browse(dash, start_mib)
    return figures | {"Go to": measure_go_to(ensemble)}


def measure(runs: int) -> Measured:
    with Ensemble(config=DEFAULT_TICKS | {"maxClientCnxns": "0"}) as ensemble:
        make_roots(ensemble.hosts, MANY_CLUSTERS)
        make_large_znodes(ensemble.hosts)
        return {"zkdash": [measure_once(ensemble) for _ in range(min(runs, MAX_RUNS))]}
