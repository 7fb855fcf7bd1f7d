"""Memory under churn.

zkdash watches ten clusters on three real servers, and one behind a proxy. In each round of 20 s, a reload replaces a
cluster with another one, recorded znodes change, a client's session expires, and the cluster behind the proxy is
lost and recovers, with a route and open pages. Then pages are read, and requested by visitors who leave at once. In
every fifteenth round, the leader is killed and started again. *Longest pause* is that of Python's garbage collector
since the start.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import signal
import socket
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import aiohttp
from kazoo.client import KazooClient

from bench.processes import ZkDash, instrumented_zkdash
from bench.results import Figures, Measured
from bench.trees import clusters_on, make_roots, make_tree
from bench.watchers import DEFAULT_TICKS
from tests.support.fakes.webhook import HookSink
from tests.support.network.faults import Proxy
from tests.support.servers.light_client import open_session
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from zkdash.demo import LOOPBACK

CLUSTERS = 11
ROUND_S, OUTAGE_S, SESSION_TIMEOUT_S = 20.0, 7.0, 4
ROUNDS, ROUNDS_PER_REPORT, ROUNDS_PER_ELECTION = 60, 15, 15
UNITS = {"memory": "MiB", "longest pause": "ms", "threads": "running", "files": "open"}
LIVE_PAGES = ("/", "/timeline", "/alerts", "/clusters/flaky", "/clusters/c0/znodes/tree")
PAGES = (
    *LIVE_PAGES,
    "/clusters/c0",
    "/clusters/c0/charts",
    "/clusters/c0/clients",
    "/clusters/c0/losses",
    "/clusters/recorded/changes",
    "/clusters/temporary-{round}",
    "/alerts/history",
    "/search?cluster=c0&name=item-{round}",
    "/go?q=temporary-{round}",
    "/api/v1/events?limit=200",
    "/api/v1/clusters/c0/export?path=/tree",
    "/metrics",
)


@dataclass(frozen=True)
class Scene:
    dash: ZkDash
    ensemble: Ensemble
    proxy: Proxy
    client: KazooClient


@contextlib.contextmanager
def running_scene() -> Iterator[Scene]:
    with contextlib.ExitStack() as stack:
        ensemble = stack.enter_context(Ensemble(admin=True, config=DEFAULT_TICKS | {"maxClientCnxns": "0"}))
        proxy = stack.enter_context(Proxy(stack.enter_context(ZooKeeperServer()).address))
        hook = stack.enter_context(HookSink().serving())
        make_roots(ensemble.hosts, CLUSTERS)
        make_tree(ensemble.hosts, "/all/c0/tree", 1000, fanout=100)

        client = KazooClient(ensemble.hosts, timeout=30)
        client.start()
        stack.callback(client.stop)
        client.ensure_path("/recorded")
        client.ensure_path("/all/temporary-0")

        admin = ", ".join(server.admin_url for server in ensemble.servers)
        config = clusters_on(ensemble.hosts, CLUSTERS - 3, f"admin = {admin}\n")
        config += f"[zookeeper:recorded]\nservers = {ensemble.hosts}\nadmin = {admin}\nrecord = /recorded\n"
        config += f"[zookeeper:flaky]\nservers = {proxy.address}\nadmin = off\nsession_timeout = {SESSION_TIMEOUT_S}s\n"
        config += hook.config()
        config += f"[zookeeper:temporary-0]\npath = /all/temporary-0\nservers = {ensemble.hosts}\nadmin = {admin}\n"
        yield Scene(stack.enter_context(instrumented_zkdash(config)), ensemble, proxy, client)


def replace_cluster(scene: Scene, round_number: int) -> None:
    name = f"temporary-{round_number}"
    scene.client.retry(scene.client.ensure_path, f"/all/{name}")
    file = Path(scene.dash.config_file)
    file.write_text(re.sub(r"temporary-\d+", name, file.read_text()))
    scene.dash.process.send_signal(signal.SIGHUP)


def change_znodes(client: KazooClient, round_number: int) -> None:
    for number in range(10):
        path = f"/recorded/job-{round_number}-{number}"
        client.retry(client.ensure_path, path)
        client.retry(client.set, path, b'{"state": "running"}')
        client.retry(client.delete, path, recursive=True)


async def lose_cluster_with_open_pages(scene: Scene) -> None:
    async with aiohttp.ClientSession() as browser, contextlib.AsyncExitStack() as pages:
        for page in LIVE_PAGES:
            await pages.enter_async_context(browser.ws_connect(f"{scene.dash.url}/live", params={"page": page}))
        scene.proxy.refuse()
        await asyncio.sleep(OUTAGE_S)
        scene.proxy.heal()


def visit_pages(dash: ZkDash, round_number: int) -> None:
    for page in PAGES:
        url = page.format(round=round_number)
        with socket.create_connection((LOOPBACK, dash.port)) as abandoned:
            abandoned.sendall(f"GET {url} HTTP/1.1\r\nHost: {LOOPBACK}:{dash.port}\r\n\r\n".encode())
            time.sleep(0.005)  # so that the handler has begun
        dash.get(url)


def run_round(scene: Scene, round_number: int) -> None:
    replace_cluster(scene, round_number)
    change_znodes(scene.client, round_number)
    open_session(scene.ensemble.leader(), session_timeout_ms=1000 * SESSION_TIMEOUT_S).close()
    asyncio.run(lose_cluster_with_open_pages(scene))
    visit_pages(scene.dash, round_number)

    if round_number % ROUNDS_PER_ELECTION == 0:
        leader = scene.ensemble.leader()
        leader.kill()
        leader.start()


def read_figures(dash: ZkDash) -> Figures:
    return {
        "memory": dash.memory_mib(),
        "longest pause": dash.read_counts()["longest pause"],
        "threads": dash.process.num_threads(),
        "files": dash.process.num_fds(),
    }


def measure(_runs: int) -> Measured:
    with running_scene() as scene:
        began = time.monotonic()
        measured = {"at the start": [read_figures(scene.dash)]}
        for round_number in range(1, ROUNDS + 1):
            run_round(scene, round_number)
            time.sleep(max(0, began + round_number * ROUND_S - time.monotonic()))
            if round_number % ROUNDS_PER_REPORT == 0:
                measured[f"after {(time.monotonic() - began) / 60:.0f} minutes"] = [read_figures(scene.dash)]
    return measured
