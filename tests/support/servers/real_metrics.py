"""Metrics of a real server under load, to be repeated for longer histories."""

from __future__ import annotations

import json
import tempfile
import threading
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from kazoo.client import KazooClient

from tests.support.servers.zookeeper import ZooKeeperServer

GAUGES = ("avg_", "min_", "max_", "p50_", "p95_", "p99_", "p999_")


def real_metrics(count: int) -> list[dict[str, float]]:
    """Return `count` samples of a server under load, half a second apart."""
    with (
        tempfile.TemporaryDirectory(prefix="zkdash-metrics-") as folder,
        ZooKeeperServer(Path(folder), admin=True) as server,
    ):
        stop = threading.Event()
        worker = threading.Thread(target=_load, args=(server.address, stop))
        worker.start()
        samples = []
        for _ in range(count):
            time.sleep(0.5)
            url = f"http://127.0.0.1:{server.admin_port}/commands/monitor"
            with urllib.request.urlopen(url, timeout=10) as answer:
                metrics = json.load(answer)
            samples.append({name: float(value) for name, value in metrics.items() if type(value) in (int, float)})
        stop.set()
        worker.join()
    return samples


def _load(address: str, stop: threading.Event) -> None:
    client = KazooClient(address)
    client.start()
    number = 0
    while not stop.is_set():
        number += 1
        client.ensure_path(f"/load/{number % 50}")
        client.set(f"/load/{number % 50}", b"x" * (number % 300))
        client.get(f"/load/{number % 50}")
    client.stop()
    client.close()


def replay(real: list[dict[str, float]], server: int) -> Iterator[dict[str, float]]:
    """Repeat the real samples: gauges as they were, counters increasing."""
    base = dict(real[0])
    at = server
    while True:
        at = (at + 1) % (len(real) - 1)
        before, after = real[at], real[at + 1]
        for name, value in after.items():
            grows = name not in ("avg_latency", "znode_count") and not name.startswith(GAUGES)
            base[name] = base.get(name, 0.0) + max(0.0, value - before.get(name, 0.0)) if grows else value
        yield base
