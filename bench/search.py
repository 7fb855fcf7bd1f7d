"""A search through 111,000 znodes by name.

zkdash reads at most 100,000 znodes a second, so that other clients of the cluster hardly notice. kazoo lists
the children of each znode with a request of its own, 1,000 at a time.
"""

from __future__ import annotations

import json
import time
import urllib.parse
import urllib.request

from kazoo.client import KazooClient

from bench.processes import ZkDash, timed, wait_for, zkdash
from bench.results import Figures, Measured, alternate
from bench.trees import make_tree, read_with_kazoo
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

ZNODES, ROOT = 111_000, "/tree"
UNITS = {"first hit": "s", "end": "s", "CPU": "s"}


def search(dash: ZkDash, name: str) -> Figures:
    query = urllib.parse.urlencode({"name": name, "root": ROOT, "cluster": "bench"})
    began, first, last = time.perf_counter(), 0.0, b""
    with (
        timed(dash.process) as figures,
        urllib.request.urlopen(f"{dash.url}/api/v1/search?{query}", timeout=600) as answer,  # noqa: S310 - our own loopback address
    ):
        for line in answer:
            first, last = first or time.perf_counter() - began, line
    assert json.loads(last)["end"]["phase"] == "done"
    return {"first hit": first, "end": figures["wall"] / 1000, "CPU": figures["CPU"] / 1000}


def walk(server: ZooKeeperServer) -> Figures:
    client = KazooClient(server.address)
    client.start()
    began, before_s = time.perf_counter(), time.process_time()
    read_with_kazoo(client, ROOT, with_data=False)
    figures = {"end": time.perf_counter() - began, "CPU": time.process_time() - before_s}
    client.stop()
    client.close()
    return figures


def measure(runs: int) -> Measured:
    names = (f"item-{number:06}" for number in range(900, 1000))  # another one each time, because results are cached
    with ZooKeeperServer(properties={"zookeeper.snapCount": "5000000"}) as server:
        make_tree(server.address, ROOT, ZNODES)
        with zkdash(f"[zookeeper:bench]\nservers = {server.address}\n", free_port()) as dash:
            wait_for(lambda: dash.answers() and dash.count("CONNECTED") == 1, 120, "zkdash")
            return alternate({"zkdash": lambda: search(dash, next(names)), "kazoo": lambda: walk(server)}, runs)
