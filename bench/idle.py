"""Idle, with few and with many top-level znodes.

A server has ten metrics for each child of its root that has been read and written. zkdash watches 20 clusters with
addresses of their own in front of one real server, with its default intervals and without an AdminServer. *CPU for a
server* leaves out what zkdash needs with a single cluster. *A probe* is the CPU time for `mntr` alone, from
connecting to having its numbers. Telegraf's ZooKeeper input is measured if `telegraf` is on the PATH, and reports no
error.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import psutil
from kazoo.client import KazooClient

from bench.processes import ZkDash, cpu_s, sampled, wait_for, zkdash
from bench.results import Figures, Measured
from tests.support.network.faults import Proxy
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import LOOPBACK, free_port
from zkdash.zookeeper.admin.four_letter import ask_over_raw_socket
from zkdash.zookeeper.admin.stats import parse_mntr

ZNODE_COUNTS, CLUSTERS = (10, 1000), 20
SETTLE_S, IDLE_S = 50.0, 60.0
"""Within SETTLE_S, there are enough full probes to compare. IDLE_S has one search for applications."""
PROBES = 30
TELEGRAF_INTERVAL_S = 0.25
UNITS = {"CPU": "% of a core", "CPU for a server": "% of a core", "a probe": "ms"}


@contextlib.contextmanager
def server_with(znodes: int) -> Iterator[ZooKeeperServer]:
    with ZooKeeperServer(config={"maxClientCnxns": "0"}, whitelist="srvr, mntr, conf, ruok") as server:
        client = KazooClient(server.address)
        client.start()
        for request in (client.create_async, client.get_async):
            for answer in [request(f"/service-{number}") for number in range(znodes)]:
                answer.get()
        client.stop()
        client.close()
        yield server


@contextlib.contextmanager
def watching(server: ZooKeeperServer, clusters: int) -> Iterator[ZkDash]:
    with contextlib.ExitStack() as stack:
        proxies = [stack.enter_context(Proxy(server.address, host=f"127.1.{number}.1")) for number in range(clusters)]
        config = "[zookeeper]\nadmin = off\n"
        config += "".join(f"[zookeeper:c{number}]\nservers = {each.address}\n" for number, each in enumerate(proxies))
        dash = stack.enter_context(zkdash(config, free_port()))
        wait_for(dash.answers, 120, "the first page")
        yield dash


def measure_idle_percent(dashes: Sequence[ZkDash]) -> list[float]:
    before_s = [cpu_s(dash.process) for dash in dashes]
    with sampled(dashes[-1].process.pid):
        time.sleep(IDLE_S)
    return [100 * (cpu_s(dash.process) - used_s) / IDLE_S for dash, used_s in zip(dashes, before_s, strict=True)]


async def probe_like_zkdash(port: int) -> float:
    began_s = time.thread_time()
    for _ in range(PROBES):
        assert parse_mntr(await ask_over_raw_socket(LOOPBACK, port, b"mntr")) is not None
    return 1000 * (time.thread_time() - began_s) / PROBES


def only_fetch(port: int) -> float:
    began_s = time.thread_time()
    for _ in range(PROBES):
        with socket.create_connection((LOOPBACK, port)) as connection:
            connection.sendall(b"mntr")
            while connection.recv(1 << 18):
                pass
    return 1000 * (time.thread_time() - began_s) / PROBES


def probe_with_telegraf(server: ZooKeeperServer) -> Figures:
    """Return nothing if it reports errors, as it does for long responses."""
    config = f'[agent]\ninterval = "{TELEGRAF_INTERVAL_S}s"\n[[outputs.discard]]\n'
    config += f'[[inputs.zookeeper]]\nservers = ["{server.address}"]\n'
    with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as folder:
        file = Path(folder, "telegraf.conf")
        file.write_text(config)
        with subprocess.Popen(["telegraf", "--quiet", "--config", file], stderr=subprocess.PIPE) as process:
            time.sleep(2)
            before_s = cpu_s(psutil.Process(process.pid))
            time.sleep(PROBES * TELEGRAF_INTERVAL_S)
            used_s = cpu_s(psutil.Process(process.pid)) - before_s
            process.kill()
            errors = [line for line in process.stderr if b" E! " in line]
    return {} if errors else {"a probe": 1000 * used_s / PROBES}


def measure(_runs: int) -> Measured:
    figures: dict[str, Figures] = {}
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(server_with(znodes)) for znodes in ZNODE_COUNTS]
        dashes = [stack.enter_context(watching(server, count)) for server in servers for count in (1, CLUSTERS)]
        idle_at = time.monotonic() + SETTLE_S

        for znodes, server in zip(ZNODE_COUNTS, servers, strict=True):
            port = int(server.address.rpartition(":")[2])
            suffix = f"{znodes:,} top-level znodes"
            figures[f"zkdash, {suffix}"] = {"a probe": asyncio.run(probe_like_zkdash(port))}
            figures[f"only fetching, {suffix}"] = {"a probe": only_fetch(port)}
            if shutil.which("telegraf"):
                figures[f"Telegraf, {suffix}"] = probe_with_telegraf(server)

        time.sleep(max(0, idle_at - time.monotonic()))
        percents = measure_idle_percent(dashes)

    for znodes, with_one, with_all in zip(ZNODE_COUNTS, percents[::2], percents[1::2], strict=True):
        for_a_server = (with_all - with_one) / (CLUSTERS - 1)
        figures[f"zkdash, {znodes:,} top-level znodes"] |= {"CPU": with_all, "CPU for a server": for_a_server}
    return {contender: [values] for contender, values in figures.items()}
