"""1,000 clusters that are lost at once, with a route.

They are chroots of one real server, which is killed. The time from the first LOST until the webhook's receiver has the
first message, and the slowest response to a health check until all clusters are back. *Longest pause* is
that of Python's garbage collector since the start. The goal is a first message within a second.
"""

from __future__ import annotations

import json
import time
from datetime import datetime

from bench.processes import Slowest, ZkDash, instrumented_zkdash, sampled, wait_for
from bench.results import Figures, Measured
from bench.trees import clusters_on, make_roots
from tests.support.fakes.webhook import HookSink
from tests.support.servers.zookeeper import ZooKeeperServer

CLUSTERS = 1000
MAX_RUNS = 3
SETTLE_S = 6.0
"""Longer than a route groups incidents after a message."""
UNITS = {"first hook": "ms", "slowest response": "ms", "longest pause": "ms"}


def lose_all(server: ZooKeeperServer, dash: ZkDash, sink: HookSink, clusters: int) -> Figures:
    time.sleep(SETTLE_S)
    sink.hits.clear()
    last_id = json.loads(dash.get("/api/v1/events?limit=1"))["events"][0]["id"]
    with Slowest(dash) as slowest, sampled(dash.process.pid):
        server.kill()
        wait_for(lambda: bool(sink.hits), 120, "the first message")
        arrived_at = time.time() - (time.monotonic() - sink.hits[0].at)
        time.sleep(3)
        server.start()
        wait_for(lambda: len(sink.hits) > 1, 120, "the resolved notice")
        time.sleep(3)
    wait_for(lambda: dash.count("CONNECTED") == clusters, 120, "all back", 0.5)

    (loss,) = json.loads(dash.get(f"/api/v1/events?state=LOST&after={last_id}&limit=1"))["events"]
    lost_at = datetime.fromisoformat(loss["at"]).timestamp()
    return {
        "first hook": 1000 * (arrived_at - lost_at),
        "slowest response": slowest.ms,
        "longest pause": dash.read_counts()["longest pause"],
    }


def measure_clusters(server: ZooKeeperServer, clusters: int, runs: int) -> list[Figures]:
    with HookSink().serving() as sink:
        config = clusters_on(server.address, clusters) + sink.config()
        config += "[alerts]\nflap_changes = 100\n"
        with instrumented_zkdash(config) as dash:
            wait_for(lambda: dash.count("CONNECTED") == clusters, 120, "all connected", 0.5)
            return [lose_all(server, dash, sink, clusters) for _ in range(min(runs, MAX_RUNS))]


def measure(runs: int) -> Measured:
    with ZooKeeperServer(config={"maxClientCnxns": "0"}) as server:
        make_roots(server.address, CLUSTERS)
        return {
            "zkdash": measure_clusters(server, CLUSTERS, runs),
            "with one cluster": measure_clusters(server, 1, runs),
        }
