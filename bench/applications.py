"""A Kafka with 2,000 topics of 6 partitions.

zkdash reads its 28,004 znodes and works out the state of all partitions; then again after one change. A plain crawl
only reads them.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from types import SimpleNamespace
from typing import Any

import asab
from kazoo.client import KazooClient

from bench.results import Figures, Measured, alternate
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.apps.application import Application, application_types
from zkdash.apps.parsing import build_status
from zkdash.apps.reading import ApplicationReader
from zkdash.config.clusters import ClusterConfig
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.unrestricted import EVERYTHING
from zkdash.zookeeper.container import ClusterContainer
from zkdash.zookeeper.crawl import crawl
from zkdash.zookeeper.watches import ChangeKind, ZnodeChange

TOPICS, PARTITIONS = 2000, 6
ROOT = "/kafka"
UNITS = {"first": "s", "after a change": "s"}


def plant(address: str) -> None:
    """Create the topics."""
    client = KazooClient(address, timeout=60)
    client.start()
    tree = {ROOT: b"", f"{ROOT}/controller_epoch": b"1", f"{ROOT}/brokers": b"", f"{ROOT}/brokers/topics": b""}
    replicas = {str(number): [1, 2, 3] for number in range(PARTITIONS)}
    state = json.dumps({"controller_epoch": 1, "leader": 1, "version": 1, "leader_epoch": 0, "isr": [1, 2, 3]}).encode()
    for number in range(TOPICS):
        topic = f"{ROOT}/brokers/topics/topic-{number:05}"
        tree |= {topic: json.dumps({"version": 3, "partitions": replicas}).encode(), f"{topic}/partitions": b""}
        for partition in range(PARTITIONS):
            tree |= {f"{topic}/partitions/{partition}": b"", f"{topic}/partitions/{partition}/state": state}
    answers = [client.create_async(path, value) for path, value in tree.items()]
    for answer in answers:
        answer.get(timeout=120)
    client.stop()
    client.close()


async def read(address: str, *, after_change: bool = False, only_crawl: bool = False) -> float:
    """Return the seconds that it takes to read the znodes, in a session of their own."""
    host, port = address.split(":")
    app = SimpleNamespace(Loop=asyncio.get_running_loop())
    app.PubSub = asab.PubSub(app)
    config = ClusterConfig("bench", ((host, int(port)),))
    service: Any = SimpleNamespace(App=app, ProactorService=None)
    container = ClusterContainer(service, config)
    container.start()
    while not container.is_connected():  # noqa: ASYNC110 - a moment
        await asyncio.sleep(0.01)
    kind = application_types()["kafka"]
    application = Application(kind, ROOT, (kind.forms[0].at(ROOT),))
    reader = ApplicationReader(application)
    if after_change:
        await reader.read(ClusterReader(container, EVERYTHING, None).bulk())
        changed = f"{ROOT}/brokers/topics/topic-00000/partitions/0/state"
        reader.forget(ZnodeChange(ChangeKind.CHANGED, changed))
    began = time.perf_counter()
    if only_crawl:
        async with contextlib.aclosing(crawl(container, ROOT, data=True)) as batches:
            async for _ in batches:
                pass
    else:
        await build_status(application, await reader.read(ClusterReader(container, EVERYTHING, None).bulk()))
    took_s = time.perf_counter() - began
    await container._stop()
    return took_s


def measure(runs: int) -> Measured:
    with ZooKeeperServer() as server:
        plant(server.address)

        def of_zkdash() -> Figures:
            first, again = (asyncio.run(read(server.address, after_change=changed)) for changed in (False, True))
            return {"first": first, "after a change": again}

        ways = {
            "zkdash": of_zkdash,
            "a plain crawl": lambda: {"first": asyncio.run(read(server.address, only_crawl=True))},
        }
        return alternate(ways, runs, warm_up=False)
