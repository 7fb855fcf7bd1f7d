"""From LOST to the hook, in a quiet zkdash and in one that is as busy as its users can make it."""

from __future__ import annotations

import contextlib
import signal
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

from bench.aged.fleet import Database, Fleet
from bench.aged.launcher import STALL_FILE
from bench.aged.pages import request
from bench.processes import Slowest, wait_for
from bench.results import Figures
from tests.support.fakes.webhook import HookSink
from tests.support.network.faults import Proxy

LOSSES = 7
"""In each of the two phases. Each has a cluster and a route of its own, because a route groups what follows."""
PAUSE_BETWEEN_LOSSES_S = 1.0
SETTLE_S = 3.0
SHORT_RETENTION = "keep_events = 100\nkeep_deliveries = 30\n"
"""So much is due that the pruning lasts throughout."""


def measure_alerts(fleet: Fleet, database: Database, store_url: str, clusters: int, urls: Sequence[str]) -> Figures:
    """This deletes most of the store. `urls` are the heaviest pages."""
    victims = fleet.proxies[clusters : clusters + 2 * LOSSES]
    with HookSink().serving() as sink:
        config = SHORT_RETENTION + configure_victims(victims, sink)
        with fleet.watch(store_url, clusters, config) as dash:
            time.sleep(SETTLE_S)
            usual_ms = lose_one_by_one(victims[:LOSSES], sink)

            backup = database.build_backup_command(dash, store_url, fleet.folder / f"backup-{database.name}")
            with (
                Slowest(dash) as slowest,  # until each page has been requested
                repeating(lambda: subprocess.run(backup, check=True, capture_output=True)),
                repeating(lambda: [request(dash, url) for url in urls]),
            ):
                dash.process.send_signal(signal.SIGUSR2)
                loaded_ms = lose_one_by_one(victims[LOSSES:], sink)
            stall_ms = float(Path(dash.config_file).with_name(STALL_FILE).read_text())
    for proxy in victims:
        proxy.heal()
    return {
        "hook": loaded_ms / usual_ms,
        "hook under load": loaded_ms,
        "longest stall": stall_ms,
        "slowest response": slowest.ms,
    }


def configure_victims(victims: Sequence[Proxy], sink: HookSink) -> str:
    config = ""
    for number, proxy in enumerate(victims):
        config += f"[zookeeper:lost{number}]\nservers = {proxy.address}\nsession_timeout = 2s\n"
        config += f"[alert:lost{number}]\nurl = {sink.url}\nclusters = lost{number}\n"
    return config


def lose_one_by_one(victims: Sequence[Proxy], sink: HookSink) -> float:
    """Return the median time (ms) from LOST until its message has arrived."""
    sink.hits.clear()
    for proxy in victims:
        proxy.refuse()
        time.sleep(PAUSE_BETWEEN_LOSSES_S)
    wait_for(lambda: len(sink.hits) >= len(victims), 60, "all messages")

    clock_offset_s = time.time() - time.monotonic()
    delays_s = [
        hit.at + clock_offset_s - datetime.fromisoformat(hit.json()["timestamp"]).timestamp()
        for hit in sink.hits
        if hit.json()["type"] == "cluster.lost"
    ]
    assert len(delays_s) == len(victims), [hit.json()["type"] for hit in sink.hits]
    return 1000 * statistics.median(delays_s)


@contextlib.contextmanager
def repeating(work: Callable[[], object]) -> Iterator[None]:
    is_over = threading.Event()

    def repeat() -> None:
        while not is_over.is_set():
            work()

    with ThreadPoolExecutor(1) as thread:
        repetitions = thread.submit(repeat)
        try:
            yield
        finally:
            is_over.set()
    repetitions.result()
