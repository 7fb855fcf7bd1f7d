"""Unreachable and silent clusters don't slow down the others."""

from __future__ import annotations

import contextlib
import socket
import statistics
import time
from collections.abc import Callable, Iterator

import pytest

from tests.support.network.faults import Proxy
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from tests.support.stopwatch import Stopwatch, assert_faster

MakeProcess = Callable[..., ZkDashProcess]
PAGES = (
    "/",
    "/clusters/live",
    "/clusters/live/znodes/",
    "/timeline",
    "/api/v1/clusters",
    "/api/v1/clusters/live/znodes",
)
ROUNDS = 15
RATIO = 3.0
SLACK_S = 0.05


@pytest.fixture
def refused() -> Iterator[list[str]]:
    """Nine addresses that refuse connections, held so that nobody else listens there."""
    with contextlib.ExitStack() as stack:
        addresses = []
        for _ in range(9):
            held = stack.enter_context(socket.socket())
            held.bind(("127.0.0.1", 0))
            addresses.append(f"127.0.0.1:{held.getsockname()[1]}")
        yield addresses


@pytest.fixture
def black_hole() -> Iterator[str]:
    """An address at which connecting hangs: the kernel ignores further clients while its queue is full."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server, socket.create_connection(server.getsockname()):
        yield f"127.0.0.1:{server.getsockname()[1]}"


def median_seconds(processes: list[ZkDashProcess], page: str) -> list[float]:
    """The median response time of each process, measured alternately so that noise affects all of them."""
    seconds: list[list[float]] = [[] for _ in processes]
    for _ in range(ROUNDS):
        for process, times in zip(processes, seconds, strict=True):
            began = time.perf_counter()
            assert process.get(page).status == 200, page
            times.append(time.perf_counter() - began)
    return [statistics.median(times) for times in seconds]


@pytest.mark.realtime
def test_dead_clusters_delay_neither_pages_nor_the_exit_and_use_no_threads(
    tree: Tree, refused: list[str], black_hole: str, proxy: Callable[..., Proxy], zkdash: MakeProcess
) -> None:
    live = f"[zookeeper:live]\nz_path = zookeeper://{tree.address}\nsession_timeout = 10s\n"  # it may pause
    config = f"[zookeeper]\nsession_timeout = 2s\n{live}"
    dead = [f"dead{number}={address}" for number, address in enumerate([*refused, black_hole])]
    tarpit = proxy()
    alone = zkdash(config=config).start()
    crowded = zkdash(*dead, f"tarpit={tarpit.address}", config=config).start()
    for one in (alone, crowded):
        one.wait_state("live", "CONNECTED", 10)
    crowded.wait_for(lambda: "never-connected" in crowded.causes("tarpit"), 10, "the tarpit to be noticed")
    assert tarpit.accepted > 0

    for page in PAGES:
        quick, slow = median_seconds([alone, crowded], page)
        assert_faster(slow, RATIO * quick + SLACK_S, page)

    states = {one["name"]: one["state"] for one in crowded.api("/clusters")["clusters"]}
    assert states.pop("live") == "CONNECTED"
    assert set(states.values()) == {"LOST"}
    # With eleven more clusters, a pool may have added a thread or two, but not one for each.
    assert crowded.threads() - alone.threads() <= 3
    watch = Stopwatch(crowded.pid)
    assert crowded.get("/clusters/tarpit/znodes/").status == 503
    assert_faster(watch.seconds, 2.5)
    assert_faster(crowded.sigterm(), 5.0)
    assert crowded.wait_ended() == 0


@pytest.mark.realtime
def test_zkdash_stops_within_five_seconds_of_sigterm_while_requests_hang(
    tree: Tree, proxy: Callable[..., Proxy], zkdash: MakeProcess
) -> None:
    network = proxy(tree.server.address)
    dash = zkdash(f"live={network.address}{tree.root}", config="[zookeeper]\nsession_timeout = 10s\n").start()
    dash.wait_state("live", "CONNECTED", 10)
    network.black_hole()
    with socket.create_connection(("127.0.0.1", dash.port)) as viewer:
        viewer.sendall(b"GET /clusters/live/znodes/ HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
        assert_faster(dash.sigterm(), 5.0)
    assert dash.wait_ended() == 0
