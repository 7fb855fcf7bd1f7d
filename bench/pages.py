"""The overview and the API with 100 clusters, each with three tags.

The average of 300 requests over one connection, beside the health check, whose handler is empty.
"""

from __future__ import annotations

import http.client
from functools import partial

from bench.processes import ZkDash, timed, wait_for, zkdash
from bench.results import Figures, Measured, alternate
from bench.trees import clusters_on, make_roots
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

CLUSTERS, REQUESTS = 100, 300
PATHS = {"zkdash": "/", "zkdash, API": "/api/v1/clusters", "health check": "/healthz"}
UNITS = {"CPU": "ms", "wall": "ms"}


def ask(dash: ZkDash, path: str) -> Figures:
    connection = http.client.HTTPConnection("127.0.0.1", dash.port, timeout=30)
    with timed(dash.process) as figures:
        for _ in range(REQUESTS):
            connection.request("GET", path, headers={"Accept-Encoding": "gzip"})
            answer = connection.getresponse()
            assert answer.read()
            assert answer.status == 200, (path, answer.status)
    connection.close()
    return {name: ms / REQUESTS for name, ms in figures.items()}


def measure(runs: int) -> Measured:
    with ZooKeeperServer(config={"maxClientCnxns": "0"}) as server:
        make_roots(server.address, CLUSTERS)
        with zkdash(clusters_on(server.address, CLUSTERS, "probe = no\n", with_tags=True), free_port()) as dash:
            wait_for(dash.answers, 120, "the first page")
            wait_for(lambda: dash.count("CONNECTED") == CLUSTERS, 120, "all connected")
            return alternate({name: partial(ask, dash, path) for name, path in PATHS.items()}, runs)
