"""Instances that register with Hive's own code. Its JDBC driver chooses one of those that zkdash lists."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.maven import libraries
from tests.support.servers.software import LOGGING, Programs, compile_java, details, java, wait_summary
from tests.support.servers.zookeeper import ZooKeeperServer

HIVE = ("org.apache.hive:hive-jdbc:4.1.0:standalone", LOGGING)
SERVERS = ("127.0.0.1:10001", "127.0.0.1:10002")


def test_zkdash_lists_the_instances_from_which_clients_of_hive_choose(
    zookeeper: ZooKeeperServer, programs: Programs, zkdash: Callable[..., ZkDashProcess], tmp_path: Path
) -> None:
    jars = libraries("hive-jdbc-4.1.0", HIVE)
    classes = compile_java(Path(__file__).with_name("HiveInstance.java"), jars, tmp_path / "classes")

    def choice() -> str:
        command = java([jars, classes], "HiveDriver", zookeeper.address)
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    for server in SERVERS:
        programs.start(server, java([jars, classes], "HiveInstance", zookeeper.address, "hiveserver2", server))
    dash = zkdash(f"prod={zookeeper.address}").start()
    wait_summary(dash, "hiveserver2", "2 servers")
    (instances,) = details(dash, "hiveserver2")["registries"].values()
    assert {(one["address"], one["version"]) for one in instances} == {(server, "4.1.0") for server in SERVERS}
    assert choice() in SERVERS
    programs.kill(SERVERS[0])
    wait_summary(dash, "hiveserver2", "1 server")
    assert choice() == SERVERS[1]
    programs.kill(SERVERS[1])
    wait_summary(dash, "hiveserver2", "0 servers")
    assert details(dash, "hiveserver2")["problems"] == [
        "No instance is registered in /hiveserver2, so clients can't connect."
    ]
