"""Locks and elections of Apache Curator, with which Druid and NiFi choose their leaders."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.conftest import kazoo_client
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.maven import libraries
from tests.support.servers.software import LOGGING, Programs, compile_java, details, java, wait_summary
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until

CURATOR = ("org.apache.curator:curator-recipes:5.9.0", LOGGING)
ELECTIONS = {
    "nifi": ("selector", "{}:11443", ("/nifi/leaders/Cluster Coordinator", "/nifi/leaders/Primary Node")),
    "druid": ("latch", "http://{}:8081", ("/druid/coordinator/_COORDINATOR", "/druid/overlord/_OVERLORD")),
}
"""Each system's recipe, the names of its candidates, and where it elects leaders."""


def test_next_client_gets_the_lock_of_curator(
    zookeeper: ZooKeeperServer, zkdash: Callable[..., ZkDashProcess], tmp_path: Path
) -> None:
    jars = libraries("curator-5.9.0", CURATOR)
    classes = compile_java(Path(__file__).with_name("CuratorLock.java"), jars, tmp_path)
    command = java([jars, classes], "CuratorLock", zookeeper.address, "/curator/locks/export")
    dash = zkdash(f"prod={zookeeper.address}/curator").start()
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    ) as client:
        assert client.stdin is not None
        assert block_until(lambda: holders(dash) == ["first", "second"] or None, "both to be in the queue")
        client.stdin.write(b"\n")
        client.stdin.flush()
        assert block_until(lambda: holders(dash) == ["second"] or None, "the lock to be handed over")
        client.stdin.write(b"\n")


def holders(dash: ZkDashProcess) -> list[str]:
    """Return the clients in the queue of the only lock, starting with its holder."""
    found: dict[str, Any] = dash.api("/clusters/prod/apps")
    if not any(one["app"] == "locks" for one in found["applications"]):
        return []
    details = dash.api("/clusters/prod/apps/locks")["details"]
    return [entry["data"] for queue in details["queues"] for entry in queue["entries"]]


def test_zkdash_and_curator_agree_on_the_leaders_of_nifi_and_druid(
    zookeeper: ZooKeeperServer, programs: Programs, zkdash: Callable[..., ZkDashProcess], tmp_path: Path
) -> None:
    jars = libraries("curator-5.9.0", CURATOR)
    classes = compile_java(Path(__file__).with_name("CuratorElection.java"), jars, tmp_path / "classes")

    def leaders(candidate: str) -> list[str]:
        """Return the leaders according to a candidate."""
        lines = (tmp_path / f"{candidate}.log").read_text().splitlines()
        return next((line.split()[1:] for line in reversed(lines) if line.startswith("leaders: ")), [])

    def agree(system: str, candidate: str) -> bool:
        shown = details(dash, system)
        model = (
            [shown["coordinator"], shown["primary"]]
            if system == "nifi"
            else [f"http://{role['leader']}" for role in shown["roles"] if role["leader"] is not None]
        )
        return model == leaders(candidate)

    with kazoo_client(zookeeper.address) as client:
        for role in ("coordinator", "overlord", "broker", "historical"):
            client.create(f"/druid/internal-discovery/{role}/druid1:8081", makepath=True)
    for system, (recipe, name, paths) in ELECTIONS.items():
        for candidate in (f"{system}1", f"{system}2"):
            command = ("CuratorElection", zookeeper.address, recipe, name.format(candidate), *paths)
            programs.start(candidate, java([jars, classes], *command, heap="64m"))
    programs.wait(lambda: all(len(leaders(name)) == 2 for name in programs.running), "all to know their leaders")
    dash = zkdash(f"prod={zookeeper.address}").start()
    wait_summary(dash, "nifi", "2 nodes")
    for system in ELECTIONS:
        first, second = f"{system}1", f"{system}2"
        programs.wait(lambda system=system, first=first: agree(system, first), "zkdash to show the leaders")
        dead, other = (first, second) if first in leaders(first)[0] else (second, first)
        programs.kill(dead)
        programs.wait(lambda other=other: all(other in name for name in leaders(other)), "the other one to take over")
        programs.wait(lambda system=system, other=other: agree(system, other), "zkdash to show the new leaders")
