"""Reading many znodes.

The searches read 100,000 znodes of 20 to 120 bytes, the export and the sorting 10,000. The uneven tree has 3,000 such
znodes, and then 80 of 1 MB. *30 ms* is added to each round trip by a proxy. Each row has a new zkdash, and *memory* is
how far its peak rises during all runs. kazoo reads the same 100,000 znodes with a request for each, 1,000 at a time.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import re
import time
from functools import partial
from pathlib import Path

from kazoo.client import KazooClient

from bench.distant import Link
from bench.processes import ZkDash, cpu_s, timed, wait_for, zkdash
from bench.results import Figures, Measured, alternate
from bench.trees import make_tree, read_with_kazoo
from tests.support.network.serving import serving_tcp
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import LOOPBACK, free_port

UNITS = {"wall": "s", "CPU": "s", "server's CPU": "s", "memory": "MiB"}
ROUND_TRIP_S = 0.03
SEARCH_BY_NAME = "/api/v1/search?root=/tree&name=item-{run:06}"
SEARCH_BY_DATA = "/api/v1/search?root=/tree&data=text{run}"
USES = {
    "search by name": (SEARCH_BY_NAME, False),
    "search by data": (SEARCH_BY_DATA, False),
    "search by name, 30 ms": (SEARCH_BY_NAME, True),
    "search by data, 30 ms": (SEARCH_BY_DATA, True),
    "export, 30 ms": ("/api/v1/clusters/c/export?path=/flat", True),
    "sorting, 30 ms": ("/api/v1/clusters/c/znodes?path=/flat&sort=-size&limit=1", True),
    "search, uneven": ("/api/v1/search?root=/uneven&data=text{run}", False),
}
"""Each has its URL, and whether the server is distant. The URLs differ between runs, because results are cached."""
_run_numbers = itertools.count()


def make_trees(writer: KazooClient, hosts: str) -> None:
    make_tree(hosts, "/tree", 100_100)
    make_tree(hosts, "/flat", 10_000, flat=True)
    make_tree(hosts, "/uneven", 3000, flat=True)
    for number in range(80):
        writer.create(f"/uneven/large-{number}", b"a line of plain settings\n" * 40_000)


def read_peak_mib(dash: ZkDash) -> float:
    status = Path(f"/proc/{dash.process.pid}/status").read_text()
    return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) / 1024


def use(dash: ZkDash, url: str, server: ZooKeeperServer, writer: KazooClient, start_mib: float) -> Figures:
    writer.delete(writer.create("/flat/new"))  # so that the sorted children aren't cached
    url = url.format(run=next(_run_numbers))
    server_before_s = cpu_s(server.process)
    with timed(dash.process) as figures:
        body = dash.get(url)
    assert b'"phase":"failed"' not in body
    return {
        "wall": figures["wall"] / 1000,
        "CPU": figures["CPU"] / 1000,
        "server's CPU": cpu_s(server.process) - server_before_s,
        "memory": read_peak_mib(dash) - start_mib,
    }


def measure_use(url: str, hosts: str, server: ZooKeeperServer, writer: KazooClient, runs: int) -> list[Figures]:
    with zkdash(f"[zookeeper:c]\nservers = {hosts}\nadmin = off\napp = off\n", free_port()) as dash:
        wait_for(lambda: dash.answers() and dash.count("CONNECTED") == 1, 120, "zkdash")
        dash.get("/api/v1/search?root=/zookeeper&data=text")  # loads what all uses need
        time.sleep(5)  # for the first probes, and the templates
        return alternate({"zkdash": partial(use, dash, url, server, writer, read_peak_mib(dash))}, runs)["zkdash"]


def measure_kazoo(server: ZooKeeperServer, client: KazooClient) -> Figures:
    began, own_before_s, server_before_s = time.perf_counter(), time.process_time(), cpu_s(server.process)
    read_with_kazoo(client, "/tree", with_data=True)
    return {
        "wall": time.perf_counter() - began,
        "CPU": time.process_time() - own_before_s,
        "server's CPU": cpu_s(server.process) - server_before_s,
    }


def measure_through(far: str, server: ZooKeeperServer, runs: int) -> Measured:
    with contextlib.closing(KazooClient(server.address)) as writer:
        writer.start()
        make_trees(writer, server.address)
        measured = {
            f"zkdash, {name}": measure_use(url, far if is_distant else server.address, server, writer, runs)
            for name, (url, is_distant) in USES.items()
        }
        measured |= alternate({"kazoo, all data": partial(measure_kazoo, server, writer)}, runs)
        writer.stop()
    return measured


async def serve_and_measure(server: ZooKeeperServer, runs: int) -> Measured:
    async with serving_tcp(Link(server.client_port, ROUND_TRIP_S).serve) as port:
        return await asyncio.to_thread(measure_through, f"{LOOPBACK}:{port}", server, runs)


def measure(runs: int) -> Measured:
    with ZooKeeperServer(java_options=["-Xmx2g"], properties={"zookeeper.snapCount": "5000000"}) as server:
        return asyncio.run(serve_and_measure(server, runs))
