"""Start with 50 clusters.

The time from the start of the process until the overview is complete, beside a process that imports only
zkdash's largest libraries and serves an empty page.
"""

from __future__ import annotations

import subprocess
import sys
import time
import urllib.request
from contextlib import suppress

from bench.processes import cpu_s, sampled, wait_for, zkdash
from bench.results import Figures, Measured, alternate
from bench.trees import clusters_on, make_roots
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

CLUSTERS = 50
UNITS = {"first page": "s", "CPU": "s", "all connected": "s"}
EMPTY = """
import sys
import gc
gc.disable()
import aiosqlite, asab, jinja2, kazoo.client, prometheus_client, sqlalchemy.ext.asyncio
from aiohttp import web
async def page(request): return web.Response()
app = web.Application()
app.router.add_get("/", page)
web.run_app(app, host="127.0.0.1", port=int(sys.argv[1]), print=None)
"""


def of_zkdash(address: str) -> Figures:
    began, port = time.monotonic(), free_port()
    with zkdash(clusters_on(address, CLUSTERS), port) as dash:
        with sampled(dash.process.pid):
            wait_for(lambda: _shows(port), 120, "the first page")
        figures = {"first page": time.monotonic() - began, "CPU": cpu_s(dash.process)}
        wait_for(lambda: dash.count("CONNECTED") == CLUSTERS, 120, "all connected")
        return figures | {"all connected": time.monotonic() - began}


def of_imports() -> Figures:
    began, port = time.monotonic(), free_port()
    with subprocess.Popen([sys.executable, "-c", EMPTY, str(port)]) as process:
        wait_for(lambda: _shows(port), 120, "the empty page")
        figures = {"first page": time.monotonic() - began, "CPU": cpu_s(process)}
        process.kill()
    return figures


def _shows(port: int) -> bool:
    with suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=30) as answer:
        return answer.status == 200 and answer.read() is not None
    return False


def measure(runs: int) -> Measured:
    with ZooKeeperServer(config={"maxClientCnxns": "0"}) as server:
        make_roots(server.address, CLUSTERS)
        return alternate({"zkdash": lambda: of_zkdash(server.address), "libraries and an empty page": of_imports}, runs)
