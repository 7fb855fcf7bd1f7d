"""Many clusters in one process.

Each row is a new process with default settings, measured once, for a whole minute: zkdash looks for applications once
a minute. Rows that name servers have addresses of their own in front of one or three real servers, so zkdash probes
each cluster as if it had these to itself. They have 3,000 znodes, and 20 writes a second. *Half the probes* has
`probe_every` and `probe_full_every` doubled. The other rows are chroots of one real server, with 100 znodes each.
Bare asyncio connections only hold the sessions. The goal for 1,000 chroots is 10% of a core.
"""

from __future__ import annotations

import contextlib
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
from kazoo.client import KazooClient

from bench.processes import timed, wait_for, zkdash
from bench.results import Figures, Measured
from bench.trees import clusters_on, make_roots, make_tree
from bench.watchers import DEFAULT_TICKS
from tests.support.network.faults import Proxy
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from zkdash.demo import free_port

MOST, OWN = 1000, 100
ZNODES_IN_CHROOT, ZNODES_IN_OWN = 100, 3000
WRITE_INTERVAL_S = 0.05
MANY = {"maxClientCnxns": "0"}
HALF_THE_PROBES = "[zookeeper]\nprobe_every = 4s\nprobe_full_every = 30s\n"
SETTLE_S, IDLE_S = 60.0, 60.0
"""Within SETTLE_S, each cluster has had its first full probe and its first search for applications."""
UNITS = {"memory": "MiB", "CPU": "% of a core", "files": "open"}


def idle(process: psutil.Process) -> Figures:
    with timed(process) as figures:
        time.sleep(IDLE_S)
    share = 100 * figures["CPU"] / figures["wall"]
    return {"memory": process.memory_info().rss / 2**20, "files": process.num_fds(), "CPU": share}


def of_zkdash(count: int, config: str) -> Figures:
    with zkdash(config, free_port()) as dash:
        wait_for(dash.answers, 120, "the first page")
        wait_for(lambda: dash.count("CONNECTED") == count, 120, "all connected", 0.5)
        time.sleep(SETTLE_S)
        figures = idle(dash.process)
        assert dash.count("CONNECTED") == count
        return figures


@contextlib.contextmanager
def writing_to(server: ZooKeeperServer) -> Iterator[None]:
    client = KazooClient(server.address)
    client.start()
    is_done = threading.Event()

    def write() -> None:
        while not is_done.wait(WRITE_INTERVAL_S):
            client.set("/tree", b"new data")

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        is_done.set()
        thread.join()
        client.stop()


def of_own_addresses(size: int, config: str = "") -> Figures:
    with contextlib.ExitStack() as stack:
        # Without `cons` and `dump`, because the servers behind all addresses would list all clients for each.
        options = {"config": MANY | DEFAULT_TICKS, "whitelist": "srvr, mntr, conf, ruok"}
        if size == 1:
            servers = [stack.enter_context(ZooKeeperServer(**options))]
        else:
            servers = stack.enter_context(Ensemble(size, **options)).servers
        make_tree(servers[0].address, "/tree", ZNODES_IN_OWN, fanout=99)
        stack.enter_context(writing_to(servers[0]))

        for number in range(OWN):
            proxies = [Proxy(server.address, host=f"127.1.{number}.{at}") for at, server in enumerate(servers, 1)]
            addresses = ", ".join(stack.enter_context(proxy).address for proxy in proxies)
            config += f"[zookeeper:c{number}]\nservers = {addresses}\n"
        return of_zkdash(OWN, config)


def of_connections(server: ZooKeeperServer) -> Figures:
    command = [sys.executable, str(Path(__file__).with_name("bare_clients.py")), server.address, str(MOST)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        wait_for(lambda: int(process.stdout.readline()) == MOST, 120, "all connected", 0)
        figures = idle(psutil.Process(process.pid))
        process.kill()
    return figures


def measure(_runs: int) -> Measured:
    with ZooKeeperServer(config=MANY) as server:
        make_roots(server.address, MOST, ZNODES_IN_CHROOT)
        figures = {
            "zkdash, 1 chroot": of_zkdash(1, clusters_on(server.address, 1)),
            f"zkdash, {MOST:,} chroots": of_zkdash(MOST, clusters_on(server.address, MOST)),
            f"bare asyncio, {MOST:,} sessions": of_connections(server),
        }
    figures[f"zkdash, {OWN} clusters of one server"] = of_own_addresses(1)
    figures[f"zkdash, {OWN} clusters of three servers"] = of_own_addresses(3)
    figures["the same with half the probes"] = of_own_addresses(3, HALF_THE_PROBES)
    return {contender: [values] for contender, values in figures.items()}
