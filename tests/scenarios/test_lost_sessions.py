"""zkdash explains why real clients lost their sessions: each fault has the cause that the test knows."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.conftest import SESSION_ID
from tests.support.deadlines import IMPATIENT, SESSION_TIMEOUT_S, patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.certificates import secure_port
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from zkdash.demo import free_port, wait_until

TIMEOUT_S = max(SESSION_TIMEOUT_S, 6.0)
CLIENT = """
import socket, sys, time
from kazoo.client import KazooClient, KazooState
from kazoo.handlers.threading import SequentialThreadingHandler

hosts, source, timeout = sys.argv[1:]

class FromAddress(SequentialThreadingHandler):
    def create_connection(self, address, timeout=None, **_):
        return socket.create_connection(address, timeout, (source, 0))

retry = {"max_tries": -1, "max_delay": 0.5}
by = {"handler": FromAddress()} if source else {"use_ssl": True, "verify_certs": False}
client = KazooClient(hosts, float(timeout), randomize_hosts=False, connection_retry=retry, **by)
seen = set()

def follow(state):
    if state == KazooState.CONNECTED and client.client_id[0] not in seen:
        seen.add(client.client_id[0])
        print(f"0x{client.client_id[0] & (1 << 64) - 1:x}", flush=True)

client.add_listener(follow)
client.start(60)
sys.stdin.read()
client.stop()
"""
"""A client on this loopback address, or with TLS if it's "". It prints each new session, and closes it at the end."""


class Client:
    """A client in a process of its own, so that it can be frozen and killed."""

    def __init__(self, hosts: str, address: str, timeout_s: float) -> None:
        self.address = address
        command = [sys.executable, "-c", CLIENT, hosts, address, str(timeout_s)]
        self.process = subprocess.Popen(command, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.sessions: list[str] = []
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        for line in self.process.stdout or ():
            self.sessions.append(line.strip())

    def connect(self) -> None:
        """Wait for its first session."""
        wait_until(lambda: self.sessions or self.process.poll() is not None, 2 * patience_s(), "a session")
        assert self.sessions, f"{self.address} has ended"

    def signal(self, number: int) -> None:
        os.kill(self.process.pid, number)

    def close(self) -> None:
        with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
            self.signal(signal.SIGCONT)
            self.process.communicate(timeout=patience_s())
        self.process.kill()
        self.process.wait()


@pytest.fixture
def client() -> Iterator[Callable[..., Client]]:
    """Start clients that are closed after the test: client(hosts, address)."""
    clients: list[Client] = []

    def start(hosts: str, address: str, timeout_s: float = TIMEOUT_S) -> Client:
        clients.append(Client(hosts, address, timeout_s))
        return clients[-1]

    yield start
    for one in clients:
        one.close()


@pytest.fixture
def own_ensemble(own_ensemble: Ensemble) -> Ensemble:
    """Without the sessions that an earlier test has left, which would be lost during this one."""
    leader = own_ensemble.leader()
    wait_until(lambda: not SESSION_ID.search(leader.send_four_letter_word("dump")), 2 * patience_s(), "no sessions")
    return own_ensemble


Causes = Callable[[], dict[str, tuple[str, str]]]
"""Returns the cause of each lost session: its kind and subject."""


def watch(zkdash: Callable[..., ZkDashProcess], hosts: str, settings: str = "", **options: Any) -> Causes:
    """Start zkdash, and wait until it knows the servers."""
    dash = zkdash(config=f"[zookeeper:prod]\nservers = {hosts}\n{settings}\n", **options).start()
    serving = f'zkdash_cluster_servers_serving{{cluster="prod"}} {hosts.count(",") + 1}.0'
    dash.wait_for(lambda: serving in dash.get("/metrics").text or None, 0, "zkdash to know all servers")

    def causes() -> dict[str, tuple[str, str]]:
        losses: list[dict[str, Any]] = dash.api("/clusters/prod/losses")["losses"]
        return {one["session_id"]: (loss["kind"], loss["subject"]) for loss in losses for one in loss["sessions"]}

    return causes


BOTH_WAYS = pytest.mark.parametrize("settings", ["observer = yes", ""], ids=["observer", "asking"])


def known(*clients: Client) -> None:
    """Wait until the clients have connected, and the servers have listed them."""
    for one in clients:
        one.connect()
    time.sleep(TIMEOUT_S)


def expect(causes: Causes, expected: dict[str, tuple[str, str]]) -> None:
    """Wait until exactly these sessions are lost, with these causes."""
    try:
        wait_until(lambda: causes() == expected, 2 * patience_s(), "the causes")
    except TimeoutError:
        assert causes() == expected


@BOTH_WAYS
def test_clients_that_fail_are_told_from_those_that_recover(
    own_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess], client: Callable[..., Client], settings: str
) -> None:
    hosts = own_ensemble.hosts
    causes = watch(zkdash, hosts, settings)
    frozen, killed, paused, closed, neighbour = (
        client(hosts, address) for address in ("127.1.1.1", "127.1.2.1", "127.1.3.1", "127.1.4.1", "127.1.1.1")
    )
    known(frozen, killed, paused, closed, neighbour)
    frozen.signal(signal.SIGSTOP)
    killed.signal(signal.SIGKILL)
    paused.signal(signal.SIGSTOP)
    time.sleep(TIMEOUT_S / 3)  # a pause that's short enough
    paused.signal(signal.SIGCONT)
    closed.close()  # not during the pause, because a process may take seconds to end
    expect(causes, {frozen.sessions[0]: ("client", "127.1.1.1"), killed.sessions[0]: ("client", "127.1.2.1")})


@BOTH_WAYS
def test_server_that_freezes_is_to_blame_for_clients_that_know_no_other(
    own_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess], client: Callable[..., Client], settings: str
) -> None:
    causes = watch(zkdash, own_ensemble.hosts, settings, environment=IMPATIENT)  # else it waits for the frozen server
    server, leader = own_ensemble.followers()[0], own_ensemble.leader()
    tied, free = client(server.address, "127.1.1.1"), client(f"{server.address},{leader.address}", "127.1.2.1")
    known(tied, free)
    server.freeze()
    expect(causes, {tied.sessions[0]: ("server", server.address)})
    server.thaw()


def test_clients_with_tls_have_no_address_but_are_noticed(
    tmp_path: Path, zkdash: Callable[..., ZkDashProcess], client: Callable[..., Client]
) -> None:
    port = free_port()
    with ZooKeeperServer(tmp_path / "zookeeper", **secure_port(tmp_path, port)) as server:
        causes = watch(zkdash, server.address)
        frozen, closed = client(f"127.0.0.1:{port}", ""), client(f"127.0.0.1:{port}", "")
        known(frozen, closed)
        closed.close()
        frozen.signal(signal.SIGSTOP)
        expect(causes, {frozen.sessions[0]: ("not known", "")})
