"""zkdash says why real servers are slow: each fault has the cause that the test knows."""

from __future__ import annotations

import contextlib
import re
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import pytest
from kazoo.exceptions import KazooException

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.light_client import reading
from tests.support.servers.slow_disk import SlowDisk
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.website.html import Page
from zkdash.common.clock import now_ms

PROBES = "probe_every = 0.5s\nprobe_full_every = 4s\n"
"""As many quick probes between two full ones as by default, four times as often."""


@dataclass(frozen=True)
class Shop:
    """Servers with a steady load, their disks, and a zkdash that knows what is usual."""

    ensemble: Ensemble
    disks: dict[ZooKeeperServer, SlowDisk]
    dash: ZkDashProcess

    def wait_cause(self, kind: str, server: ZooKeeperServer, words: str) -> dict[str, Any]:
        """Return a cause of this kind whose text has these words, a pattern. A busy machine may add other causes."""

        def cause() -> dict[str, Any] | None:
            causes = self.dash.api("/clusters/prod/slowness")["causes"]
            alike = (cause for cause in causes if cause["cause"] == kind and server.address in cause["servers"])
            return next((cause for cause in alike if re.search(words, cause["text"])), None)

        return self.dash.wait_for(cause, 4 * patience_s(), f"{kind} of {server.address}")


@contextlib.contextmanager
def repeated(work: Callable[[threading.Event], object]) -> Iterator[None]:
    """Do something again and again meanwhile. It pauses by waiting for the event, which is set at the end."""
    ends = threading.Event()

    def repeat() -> None:
        while not ends.is_set():
            work(ends)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        ends.set()
        thread.join()


@contextlib.contextmanager
def writing(server: ZooKeeperServer) -> Iterator[None]:
    """Write ten times a second through a server meanwhile."""

    def write(ends: threading.Event) -> None:
        with contextlib.suppress(KazooException):
            client.set("/app", b"")
        ends.wait(0.1)

    with kazoo_client(server.address) as client, repeated(write):
        yield


def knows_usual_load(dash: ZkDashProcess) -> bool:
    """Return whether the history has samples from before those that are compared next."""
    series = dash.api("/clusters/prod/series", metric="packets_received", until=now_ms() - 30_000)["series"]
    return bool(series)


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    ensemble = Ensemble(3, tmp_path_factory.mktemp("zookeeper"), config={"syncLimit": "40"})
    disks = {server: SlowDisk(server) for server in ensemble.servers}
    with ensemble, contextlib.ExitStack() as stack:
        with kazoo_client(ensemble.hosts) as client:
            client.create("/app")
            client.create("/solr")
        for server in ensemble.servers:
            stack.enter_context(writing(server))
        dash = ZkDashProcess(tmp_path_factory.mktemp("zkdash"), f"[zookeeper]\n{PROBES}", f"prod={ensemble.hosts}")
        stack.callback(dash.close)
        dash.start().wait_state("prod", "CONNECTED")
        dash.wait_for(lambda: knows_usual_load(dash), 2 * patience_s(), "the history")
        yield Shop(ensemble, disks, dash)


def test_one_slow_disk_delays_nobody_but_two_do(shop: Shop) -> None:
    first, second = shop.ensemble.followers()
    shop.disks[first].delay(sync_ms=300)
    try:
        assert not shop.wait_cause("disk", first, "clients aren't affected")["felt"]
        shop.disks[second].delay(sync_ms=300)
        assert shop.wait_cause("disk", second, "every write is waiting")["felt"]
        assert "every write is waiting" in Page(shop.dash.get("/clusters/prod").text).text
    finally:
        for disk in shop.disks.values():
            disk.delay()


def test_server_that_stops_again_and_again_is_named(shop: Shop) -> None:
    server = shop.ensemble.followers()[0]

    def pause(ends: threading.Event) -> None:
        server.freeze()
        ends.wait(0.3)
        server.thaw()
        ends.wait(0.43)  # out of step with the probes

    with repeated(pause):
        shop.wait_cause("pauses", server, "keeps (pausing|responding late)")


def test_client_that_reads_a_lot_is_named_with_its_path(shop: Shop) -> None:
    server = shop.ensemble.followers()[0]
    with reading(server, "/solr", per_s=2000, source="127.1.5.1"):
        shop.wait_cause("reads", server, r"^127\.1\.5\.1 is sending [\d,]+ reads/s to .*, mostly under /solr")
