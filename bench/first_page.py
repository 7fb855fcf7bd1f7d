"""A znode with 100,000 children.

Before each request the znode gets another child, so that nothing cached is valid. The next page is requested half a
second later. kazoo only lists the names, unsorted, and then reads the stats of 200 znodes.
"""

from __future__ import annotations

import time
import urllib.parse
import urllib.request

from kazoo.client import KazooClient

from bench.processes import ZkDash, timed, wait_for, zkdash
from bench.results import Figures, Measured, alternate
from bench.trees import make_tree
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

CHILDREN, PAGE = 100_000, 200
PATH = "/many"
UNITS = {"first page": "ms", "next page": "ms", "CPU": "ms of zkdash for the next page"}
CLICK = {"HX-Request": "true", "HX-Target": "div#node"}
"""The headers of a click on a page, which requests only the znode."""


def fetch(url: str, **headers: str) -> None:
    request = urllib.request.Request(url, headers=headers)  # noqa: S310 - our own loopback address
    with urllib.request.urlopen(request, timeout=300) as answer:  # noqa: S310 - as above
        assert answer.read()


def of_zkdash(dash: ZkDash, writer: KazooClient, address: str) -> Figures:
    writer.delete(writer.create(f"{PATH}/more"))
    with timed(dash.process) as first:
        fetch(address)
    time.sleep(0.5)
    with timed(dash.process) as following:
        fetch(f"{address}?{urllib.parse.urlencode({'tab': 'children', 'after': 'item-000049'})}", **CLICK)
    return {"first page": first["wall"], "next page": following["wall"], "CPU": following["CPU"]}


def of_kazoo(client: KazooClient) -> Figures:
    began = time.perf_counter()
    names = client.get_children(PATH)
    listed = time.perf_counter()
    for answer in [client.exists_async(f"{PATH}/{name}") for name in names[:PAGE]]:
        answer.get()
    return {"first page": 1000 * (listed - began), "next page": 1000 * (time.perf_counter() - listed)}


def measure(runs: int) -> Measured:
    with ZooKeeperServer(properties={"zookeeper.snapCount": "5000000"}) as server:
        make_tree(server.address, PATH, CHILDREN, flat=True)
        client = KazooClient(server.address, timeout=60)
        client.start()
        with zkdash(f"[zookeeper:bench]\nservers = {server.address}\n", free_port()) as dash:
            wait_for(lambda: dash.answers() and dash.count("CONNECTED") == 1, 120, "zkdash")
            address = f"{dash.url}/clusters/bench/znodes{PATH}"
            ways = {"zkdash": lambda: of_zkdash(dash, client, address), "kazoo": lambda: of_kazoo(client)}
            measured = alternate(ways, runs)
        client.stop()
        client.close()
        return measured
