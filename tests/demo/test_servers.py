"""The demo's and the tests' own ZooKeeper servers."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest
from kazoo.client import KazooClient, KazooState

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.linux import ONLY_ON_LINUX
from tests.support.network.faults import Proxy, without_session
from tests.support.processes.zkdash_process import REPO
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.until import block_until
from zkdash.common import StartError

pytestmark = pytest.mark.zookeeper


@pytest.mark.main_way
def test_killed_server_restarts_on_its_port_with_its_data(own_server: ZooKeeperServer) -> None:
    client = KazooClient(own_server.address, timeout=10)
    client.start(patience_s())
    client.create("/kept", b"1")
    client.stop()
    client.close()
    address, zxid = own_server.address, own_server.zxid()
    own_server.kill()
    assert (own_server.running, own_server.mode()) == (False, "")
    own_server.start()
    assert own_server.address == address
    assert own_server.zxid() >= zxid


@pytest.mark.gate
def test_frozen_server_is_silent_until_thawed_and_can_be_stopped_normally(own_server: ZooKeeperServer) -> None:
    own_server.freeze()
    assert own_server.send_four_letter_word("srvr", timeout_s=0.3) == ""
    own_server.thaw()
    block_until(lambda: own_server.mode() == "standalone", "its answer")
    own_server.freeze()
    own_server.stop()
    assert not own_server.running


def test_an_ensemble_elects_another_leader(own_ensemble: Ensemble) -> None:
    first = own_ensemble.leader()
    assert len(own_ensemble.followers()) == 2
    first.kill()
    second = own_ensemble.leader()
    assert second is not first
    first.start()
    assert first.mode() == "follower"


@ONLY_ON_LINUX
@pytest.mark.parametrize("how", ["exit", "kill"])
def test_no_server_outlives_the_program_that_started_it(how: str, tmp_path: Path) -> None:
    script = (
        "import sys; from pathlib import Path; from zkdash.demo.servers import ZooKeeperServer; "
        "server = ZooKeeperServer(Path(sys.argv[1])); server.launch(); print(server.process.pid, flush=True); "
        "sys.argv[2] == 'exit' or sys.stdin.read()"
    )
    program = subprocess.Popen(
        [sys.executable, "-c", script, str(tmp_path / "server"), how],
        cwd=REPO,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    with program:
        assert program.stdout is not None
        pid = int(program.stdout.readline())
        if how == "kill":
            os.kill(program.pid, signal.SIGKILL)
        program.wait(patience_s())
    block_until(lambda: not psutil.pid_exists(pid), "the server to be gone")


def test_server_chooses_another_port_if_its_own_is_taken_and_removes_its_files(own_server: ZooKeeperServer) -> None:
    second = ZooKeeperServer()
    second.client_port = own_server.client_port
    with second:
        assert second.client_port != own_server.client_port
        assert second.mode() == "standalone"
        assert second.folder.exists()
    assert not second.folder.exists()


@pytest.mark.gate
def test_a_server_that_cannot_start_says_why(tmp_path: Path) -> None:
    with pytest.raises(StartError, match=r"did not start: .*soon"):
        ZooKeeperServer(tmp_path / "server", config={"tickTime": "soon"}).start()


def test_test_proxy_forwards_cuts_drops_and_refuses(zookeeper: ZooKeeperServer) -> None:
    with Proxy(zookeeper.address) as proxy:
        # The client notices silence after two thirds of the timeout. The rest must be enough to reconnect.
        client = KazooClient(proxy.address, timeout=3 * SESSION_TIMEOUT_S)
        states: list[str] = []
        client.add_listener(states.append)
        client.start(patience_s())
        try:
            session = client.client_id
            for fault in (proxy.cut, proxy.black_hole, proxy.refuse):
                states.clear()
                fault()
                # After a cut, the client reconnects so quickly that its current state may never show it.
                block_until(lambda: KazooState.SUSPENDED in states, f"{fault.__name__} to be noticed")
                proxy.heal()
                block_until(lambda: client.connected, f"{fault.__name__} to be over")
            assert client.client_id == session
        finally:
            client.stop()
            client.close()


def test_test_proxy_can_end_a_session(zookeeper: ZooKeeperServer) -> None:
    with Proxy(zookeeper.address, rewrite=without_session) as proxy:
        client = KazooClient(proxy.address, timeout=3 * SESSION_TIMEOUT_S)
        client.start(patience_s())
        try:
            session = client.client_id
            proxy.cut()
            block_until(lambda: client.connected and client.client_id != session, "another session")
        finally:
            client.stop()
            client.close()


def test_proxy_can_accept_connections_without_answering() -> None:
    with Proxy() as tarpit:
        client = KazooClient(tarpit.address, timeout=1)
        connected = client.start_async()
        block_until(lambda: tarpit.accepted > 0, "a connection")
        assert not connected.wait(1)
        client.stop()
        client.close()
