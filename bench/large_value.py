"""The pages of a znode with 1 MB of JSON.

Each run has a new value, so nothing is cached. The API returns the same value unformatted.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import re
import time
from functools import partial
from html import unescape

from kazoo.client import KazooClient

from bench.processes import ZkDash, wait_for, zkdash
from bench.results import Figures, Measured, alternate
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

SHARDS = 7000
UNITS = {"first page": "ms", "next page": "ms", "API": "ms"}
_run_numbers = itertools.count()


def time_request_ms(dash: ZkDash, url: str) -> tuple[float, str]:
    began = time.perf_counter()
    body = dash.get(url)
    return 1000 * (time.perf_counter() - began), body.decode()


def read_new_value(client: KazooClient, dash: ZkDash) -> Figures:
    run = next(_run_numbers)
    replica = {"node_name": "solr1:8983_solr", "type": "NRT"}
    state = {f"shard{run}_{n}": {"state": "active", "replicas": {f"core_node{n}": replica}} for n in range(SHARDS)}
    path = client.create(f"/state-{run}", json.dumps(state, indent=0).encode())

    first_ms, page = time_request_ms(dash, f"/clusters/c/znodes{path}")
    next_url = unescape(re.search(r'href="([^"]*)" hx-get="[^"]*" rel="next"', page)[1])
    next_ms, _ = time_request_ms(dash, next_url)
    api_ms, _ = time_request_ms(dash, f"/api/v1/clusters/c/znodes?path={path}")
    return {"first page": first_ms, "next page": next_ms, "API": api_ms}


def measure(runs: int) -> Measured:
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(ZooKeeperServer())
        client = KazooClient(server.address)
        client.start()
        stack.callback(client.stop)

        dash = stack.enter_context(zkdash(f"[zookeeper:c]\nservers = {server.address}\nadmin = off\n", free_port()))
        wait_for(lambda: dash.answers() and dash.count("CONNECTED") == 1, 120, "the connection")
        return alternate({"zkdash": partial(read_new_value, client, dash)}, runs)
