"""The pages of a past moment, beside those of the live cluster with the same tree.

The tree has 50,000 znodes in folders of 1,000, and some folders of 10,000. Each request is for another znode, name
or subtree, so that nothing is cached. The moment is already open.
"""

from __future__ import annotations

import itertools
import shutil
import tempfile
from collections.abc import Iterator
from functools import partial

from bench.processes import ZkDash, timed, wait_for, zkdash
from bench.results import Figures, Measured, alternate
from bench.trees import make_tree
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

ZNODES = 50_050
WIDE_CHILDREN = 10_000
ZNODE_PAGES_PER_RUN = 100
UNITS = {"a znode": "ms", "10,000 children": "ms", "search": "ms", "sizes": "ms", "export": "ms"}


def time_requests(dash: ZkDash, urls: list[str]) -> float:
    """Return the average time of the requests in ms."""
    with timed(dash.process) as figures:
        for url in urls:
            dash.get(url)
    return figures["wall"] / len(urls)


def visit(dash: ZkDash, cluster: str, run_numbers: Iterator[int]) -> Figures:
    run = next(run_numbers)
    folder = f"/tree/folder-{run:05}"
    znode_pages = [f"/clusters/{cluster}/znodes{folder}/item-{number:06}" for number in range(ZNODE_PAGES_PER_RUN)]
    return {
        "a znode": time_requests(dash, znode_pages),
        "10,000 children": time_requests(dash, [f"/clusters/{cluster}/znodes/wide-{run}"]),
        "search": time_requests(dash, [f"/api/v1/search?name=item-{run:06}&root=/tree&cluster={cluster}"]),
        "sizes": time_requests(dash, [f"/api/v1/clusters/{cluster}/usage?path=/wide-{run}"]),
        "export": time_requests(dash, [f"/api/v1/clusters/{cluster}/export?path={folder}&wait=60"]),
    }


def measure(runs: int) -> Measured:
    with ZooKeeperServer() as server, tempfile.TemporaryDirectory(prefix="zkdash-bench-") as copy:
        make_tree(server.address, "/tree", ZNODES)
        for run in range(runs + 1):
            make_tree(server.address, f"/wide-{run}", WIDE_CHILDREN, flat=True)

        server.stop()
        server.start()  # which writes a snapshot
        moment = f"bench~copy~{server.zxid():#x}"
        shutil.copytree(server.data_folder, copy, dirs_exist_ok=True)

        config = f"[zookeeper:bench]\nservers = {server.address}\nadmin = off\n"
        config += f"[files:copy]\nfolder = {copy}\ncluster = bench\n"
        with zkdash(config, free_port()) as dash:
            wait_for(lambda: dash.answers() and dash.count("CONNECTED") == 1, 120, "zkdash")
            dash.get(f"/api/v1/clusters/{moment}/znodes")
            ways = {
                "zkdash": partial(visit, dash, moment, itertools.count()),
                "the live cluster": partial(visit, dash, "bench", itertools.count()),
            }
            return alternate(ways, runs)
