"""A client that falls silent loses its session, and zkdash says whose it was and why, on real servers."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from kazoo.client import KazooClient

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.light_client import open_session
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from zkdash.demo import wait_until

CLIENT = """
import sys, time
from kazoo.client import KazooClient
client = KazooClient(sys.argv[1], timeout=float(sys.argv[2]))
client.start(float(sys.argv[3]))
client.create("/worker-1", ephemeral=True)
print("ready", flush=True)
time.sleep(600)
"""
"""A client that can be frozen, because it has a process of its own."""


@contextmanager
def client_of(ensemble: Ensemble, session_timeout_s: float) -> Iterator[subprocess.Popen[bytes]]:
    """Start a client with an ephemeral znode, and kill it at the end."""
    command = [sys.executable, "-c", CLIENT, ensemble.hosts, str(session_timeout_s), str(patience_s())]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as client:
        try:
            assert client.stdout is not None
            assert client.stdout.readline() == b"ready\n"
            yield client
        finally:
            client.kill()


def lost_sessions(dash: ZkDashProcess, number: int) -> list[dict[str, Any]]:
    """Wait until zkdash lists this many lost sessions of such clients, and return them, the newest first."""

    def lost() -> list[dict[str, Any]] | None:
        sessions = [session for loss in dash.api("/clusters/prod/losses")["losses"] for session in loss["sessions"]]
        ours = [session for session in sessions if session["paths"] == ["/worker-1"]]
        return ours if len(ours) == number else None

    return dash.wait_for(lost, patience_s(), "the loss")


@pytest.mark.main_way
def test_lost_clients_are_listed_with_their_znodes_even_after_a_restart(
    own_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess]
) -> None:
    config = f"[zookeeper:prod]\nservers = {own_ensemble.hosts}\nobserver = yes\nprobe_full_every = 2s\n"
    dash = zkdash(config=config).start()
    serving = f'zkdash_cluster_servers_serving{{cluster="prod"}} {len(own_ensemble.servers)}.0'
    dash.wait_for(lambda: serving in dash.get("/metrics").text or None, 0, "zkdash to know all servers")
    # Even on an idle machine, zkdash may need 5 s to ask for the address of a new client.
    with client_of(own_ensemble, session_timeout_s=12) as client:
        dash.wait_for(lambda: "connected to prod" in dash.get("/go?q=127.0.0.1").text or None, 0, "Go to to find it")
        client.send_signal(signal.SIGSTOP)
        (session,) = lost_sessions(dash, 1)
    assert (session["client"], session["ephemerals"]) == ("127.0.0.1", 1)
    assert "/worker-1" in dash.get("/clusters/prod/clients/127.0.0.1").text

    with client_of(own_ensemble, SESSION_TIMEOUT_S):
        dash.sigterm()
    server = own_ensemble.servers[0]
    wait_until(
        lambda: "/worker-1" not in server.send_four_letter_word("dump"), patience_s(), "the second session to expire"
    )
    dash.restart()
    assert lost_sessions(dash, 2)[0]["ephemerals"] == 1


@pytest.fixture
def server_with_large_dump(tmp_path):
    """A server of its own, because the end of its 600 long ephemeral znodes is a transaction above jute.maxbuffer."""
    with ZooKeeperServer(tmp_path / "server") as server:
        owner = KazooClient(server.address, timeout=40)
        owner.start(patience_s())
        for number in range(600):
            owner.create(f"/large/{number}{'x' * 10_000}", ephemeral=True, makepath=True)
        yield server
        owner.stop()
        owner.close()


def test_sessions_that_expire_between_two_large_dumps_are_counted(server_with_large_dump, zkdash):
    """A dump of 6 MB is followed by a pause of 20 s, in which these sessions begin and end."""
    dash = zkdash(config=f"[zookeeper:prod]\nservers = {server_with_large_dump.address}\n").start()
    dash.wait_for(lambda: dash.api("/clusters/prod/losses")["checked_since"], 0, "the first dump")

    for _ in range(12):
        open_session(server_with_large_dump, session_timeout_ms=2000).close()

    def count_expired():
        losses = dash.api("/clusters/prod/losses")
        return sum(loss["number"] for loss in losses["losses"]) + losses["not_closed"]

    dash.wait_for(lambda: count_expired() == 12, 3 * patience_s(), "12 expired sessions")
