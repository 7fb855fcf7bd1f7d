"""Real faults that averages hide: a disk that stalls, and a Java client whose requests end its connection."""

from __future__ import annotations

import contextlib
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.server_settings import ServerSettings
from tests.support.servers.slow_disk import SlowDisk
from tests.support.servers.zookeeper import ZooKeeperServer

pytestmark = pytest.mark.zookeeper
MakeProcess = Callable[..., ZkDashProcess]
OVERSIZED = """
import org.apache.zookeeper.*;

public class Oversized {
    public static void main(String[] arguments) throws Exception {
        ZooKeeper client = new ZooKeeper(arguments[0], 30000, event -> {});
        while (true) {
            try {
                client.setData("/", new byte[1100000], -1);
            } catch (KeeperException.ConnectionLossException lost) {
                // like many applications, it tries again
            }
        }
    }
}
"""


def watch(zkdash: MakeProcess, server: ZooKeeperServer, full_every: str = "1s") -> ZkDashProcess:
    config = f"[zookeeper]\nadmin = off\nprobe_every = 0.5s\nprobe_full_every = {full_every}\n"
    return zkdash(f"prod={server.address}", config=config).start()


def slowness(dash: ZkDashProcess) -> dict[str, Any]:
    return dict(dash.api("/clusters/prod/slowness"))


def wait_text(dash: ZkDashProcess, kind: str) -> str:
    def texts() -> list[str]:
        return [cause["text"] for cause in slowness(dash)["causes"] if cause["cause"] == kind]

    return dash.wait_for(texts, 4 * patience_s(), f"the cause {kind}")[0]


@contextlib.contextmanager
def java_client_with_oversized_requests(server: ZooKeeperServer, folder: Path) -> Iterator[None]:
    source = folder / "Oversized.java"
    source.write_text(OVERSIZED)
    command = ["java", "-cp", server.installation.classpath, source, server.address]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as client:
        try:
            yield
        finally:
            client.kill()


def test_stall_of_the_disk_is_recorded(tmp_path: Path, zkdash: MakeProcess) -> None:
    server = ZooKeeperServer(tmp_path / "server", whitelist=ServerSettings.CHART.whitelist)
    server.folder.mkdir(exist_ok=True)
    disk = SlowDisk(server)
    with server, kazoo_client(server.address) as client:
        dash = watch(zkdash, server)
        dash.wait_for(lambda: not slowness(dash)["not_checked"], 2 * patience_s(), "the first probes")
        disk.delay(sync_ms=1200)
        client.create("/stalled")
        disk.delay()

        assert re.search(r"stalled: a single fsync took up to [\d.]+ s", wait_text(dash, "stalls"))
        dash.wait_for(lambda: "disk-stall" in [one.get("rule") for one in dash.events("prod")], patience_s(), "it")


@pytest.mark.skipif(not shutil.which("javac"), reason="needs a JDK: apt-get install default-jdk-headless")
def test_java_client_whose_requests_are_too_large_is_noticed(
    own_server: ZooKeeperServer, zkdash: MakeProcess, tmp_path: Path
) -> None:
    with java_client_with_oversized_requests(own_server, tmp_path):
        dash = watch(zkdash, own_server, full_every="3s")
        assert "keeps losing its connection" in wait_text(dash, "reconnects")
