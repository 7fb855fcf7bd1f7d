"""A cluster in another region.

A proxy adds 150 ms to each round trip. Figures in round trips are a request's whole time divided by that, so they
include CPU time. 2,000 znodes in one folder are compared with a nearby cluster, and 5,300 in 100 folders are exported,
both with ACLs. The *Applications* page has a Kafka whose last reading is several seconds old. The large znode has
900 KB, and is read at 2 Mbit/s.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import math
import time
from collections.abc import Callable
from functools import partial

from kazoo.client import KazooClient

from bench.processes import ZkDash, wait_for, zkdash
from bench.results import Figures, Measured, alternate
from bench.trees import make_tree
from tests.support.network.serving import connected_to, serving_tcp
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import LOOPBACK, free_port

ROUND_TRIP_S = 0.15
SLOW_BYTES_PER_S = 250_000
COMPARED, EXPORTED = 2000, 5300
UNITS = {"compare": "round trips", "export": "round trips", "Applications": "round trips", "large znode": "s"}
KAFKA = {
    "controller_epoch": 1,
    "controller": {"version": 1, "brokerid": 1},
    "brokers/ids/1": {"version": 5, "host": "kafka1", "port": 9092},
    "brokers/topics/orders": {"version": 3, "partitions": {"0": [1]}},
    "brokers/topics/orders/partitions/0/state": {"version": 1, "leader": 1, "isr": [1]},
}
_run_numbers = itertools.count()


class Link:
    """A long line to a server: data arrives later, but doesn't hold up the data behind it."""

    def __init__(self, server_port: int, round_trip_s: float = ROUND_TRIP_S) -> None:
        self._round_trip_s = round_trip_s
        self._server_port = server_port
        self.bytes_per_s = math.inf

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async with connected_to(LOOPBACK, self._server_port) as (far_reader, far_writer):
            await asyncio.gather(self._carry(reader, far_writer), self._carry(far_reader, writer))

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

        async def receive() -> None:
            sent_at = 0.0
            with contextlib.suppress(OSError):
                while data := await reader.read(16_384):
                    sent_at = max(sent_at, time.monotonic()) + len(data) / self.bytes_per_s
                    chunks.put_nowait((sent_at + self._round_trip_s / 2, data))
            chunks.put_nowait((0.0, b""))

        async def deliver() -> None:
            while not writer.is_closing():
                due_at, data = await chunks.get()
                await asyncio.sleep(due_at - time.monotonic())
                if data:
                    writer.write(data)
                else:
                    writer.close()

        await asyncio.gather(receive(), deliver())


def count_round_trips(dash: ZkDash, url: str) -> tuple[float, bytes]:
    began = time.perf_counter()
    body = dash.get(url)
    return (time.perf_counter() - began) / ROUND_TRIP_S, body


def read_trees(dash: ZkDash) -> Figures:
    uncached = f"ignore=/run-{next(_run_numbers)}"
    compare, body = count_round_trips(dash, f"/api/v1/compare?left=far:/flat&right=near:/flat&{uncached}")
    assert json.loads(body.splitlines()[-1])["end"]["phase"] == "done"
    export, body = count_round_trips(dash, "/api/v1/clusters/far/export?path=/folders")
    assert len(json.loads(body)["znodes"]) == 1 + EXPORTED
    applications, body = count_round_trips(dash, "/clusters/kafka/apps")
    assert b"/apps/kafka" in body
    return {"compare": compare, "export": export, "Applications": applications}


def read_slowly(link: Link, read: Callable[[], object]) -> Figures:
    link.bytes_per_s = SLOW_BYTES_PER_S
    began = time.perf_counter()
    read()
    link.bytes_per_s = math.inf
    return {"large znode": time.perf_counter() - began}


def measure_through(link: Link, far: str, near: str, runs: int) -> Measured:
    make_tree(near, "/flat", COMPARED, flat=True)
    make_tree(near, "/folders", EXPORTED, fanout=52)
    config = (
        f"[zookeeper:far]\nservers = {far}\nadmin = off\napp = off\n"
        f"[zookeeper:near]\nservers = {near}\nadmin = off\napp = off\n"
        f"[zookeeper:kafka]\nservers = {far}\nadmin = off\npath = /apps\n"
    )
    with contextlib.ExitStack() as stack:
        client = KazooClient(far, timeout=40)
        client.start()
        stack.callback(client.stop)
        client.create("/large", b"some text\n" * 90_000)
        for path, value in KAFKA.items():
            client.create(f"/apps/kafka/{path}", json.dumps(value).encode(), makepath=True)

        dash = stack.enter_context(zkdash(config, free_port()))
        wait_for(lambda: dash.answers() and dash.count("CONNECTED") == 3, 120, "the connections")
        dash.get("/clusters/kafka/apps")
        dash.get("/api/v1/clusters/far/count?path=/flat")  # finds out what the server supports

        read_large = partial(dash.get, "/api/v1/clusters/far/znodes?path=/large")
        ways = {
            "zkdash": lambda: read_trees(dash) | read_slowly(link, read_large),
            "kazoo": partial(read_slowly, link, partial(client.get, "/large")),
        }
        return alternate(ways, runs, warm_up=False)


async def serve_and_measure(server: ZooKeeperServer, runs: int) -> Measured:
    link = Link(server.client_port)
    async with serving_tcp(link.serve) as port:
        return await asyncio.to_thread(measure_through, link, f"{LOOPBACK}:{port}", server.address, runs)


def measure(runs: int) -> Measured:
    with ZooKeeperServer() as server:
        return asyncio.run(serve_and_measure(server, runs))
