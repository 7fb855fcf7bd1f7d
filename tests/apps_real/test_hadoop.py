"""HDFS with two name nodes and automatic failover; the active one is killed."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.maven import libraries
from tests.support.servers.software import Programs, details, java, wait_summary
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import LOOPBACK, free_port

HADOOP = tuple(
    f"org.apache.hadoop:{part}:3.4.1" for part in ("hadoop-hdfs", "hadoop-common", "hadoop-yarn-server-resourcemanager")
)
OPEN = "--add-opens=java.base/java.lang=ALL-UNNAMED"
NODES = ("nn1", "nn2")
HDFS = "org.apache.hadoop.hdfs"


def configure(folder: Path, settings: dict[str, str]) -> None:
    """Write a node's configuration, and create the folders for web pages that it requires and the jars lack."""
    (folder / "webapps" / "hdfs").mkdir(parents=True)
    (folder / "webapps" / "static").mkdir()
    rows = (f"<property><name>{name}</name><value>{value}</value></property>" for name, value in settings.items())
    text = f"<configuration>{''.join(rows)}</configuration>"
    for file in ("core-site.xml", "hdfs-site.xml"):
        (folder / file).write_text(text)


def test_zkdash_knows_the_active_name_node_of_hdfs(
    zookeeper: ZooKeeperServer, programs: Programs, zkdash: Callable[..., ZkDashProcess], tmp_path: Path
) -> None:
    jars = libraries("hadoop-3.4.1", HADOOP)
    rpc = {name: f"{LOOPBACK}:{free_port()}" for name in NODES}
    common = {
        "fs.defaultFS": "hdfs://shop",
        "ha.zookeeper.quorum": zookeeper.address,
        "ha.zookeeper.session-timeout.ms": "6000",
        "hadoop.tmp.dir": f"{tmp_path}/scratch",
        "dfs.nameservices": "shop",
        "dfs.ha.namenodes.shop": ",".join(NODES),
        **{f"dfs.namenode.rpc-address.shop.{name}": address for name, address in rpc.items()},
        **{f"dfs.namenode.http-address.shop.{name}": f"{LOOPBACK}:{free_port()}" for name in NODES},
        "dfs.namenode.shared.edits.dir": f"file://{tmp_path}/edits",
        "dfs.client.failover.proxy.provider.shop": f"{HDFS}.server.namenode.ha.ConfiguredFailoverProxyProvider",
        "dfs.ha.automatic-failover.enabled": "true",
        "dfs.ha.fencing.methods": "shell(/bin/true)",
    }
    for name in NODES:
        own = {"dfs.ha.namenode.id": name, "dfs.namenode.name.dir": f"file://{tmp_path}/{name}/data"}
        configure(tmp_path / name, {**common, **own, "dfs.ha.zkfc.port": f"{free_port()}"})

    def command(name: str, main: str, *arguments: str) -> list[str]:
        return java([tmp_path / name, jars], OPEN, f"{HDFS}.{main}", *arguments, heap="384m")

    controller = "tools.DFSZKFailoverController"
    for prepare in (("server.namenode.NameNode", "-format"), (controller, "-formatZK")):
        subprocess.run(command("nn1", *prepare, "-nonInteractive"), check=True, capture_output=True, cwd=tmp_path)
    shutil.copytree(tmp_path / "nn1" / "data", tmp_path / "nn2" / "data")
    for name in NODES:
        programs.start(name, command(name, "server.namenode.NameNode"))
        programs.start(f"{name}-controller", command(name, controller))

    def state(name: str) -> str:
        """Return a name node's own state, such as "active"."""
        asked = command("nn1", "tools.DFSHAAdmin", "-getServiceState", name)
        return subprocess.run(asked, check=False, capture_output=True, cwd=tmp_path).stdout.decode().strip()

    dash = zkdash(f"prod={zookeeper.address}/hadoop-ha").start()
    active = programs.wait(lambda: next((name for name in NODES if state(name) == "active"), None), "an active node")
    wait_summary(dash, "hadoop", f"shop: {active} is the active name node")

    def port() -> str:
        """Return only the port, because HDFS registers the host name that the address resolves to."""
        return str(details(dash, "hadoop")["address"].rpartition(":")[2])

    assert port() == rpc[active].rpartition(":")[2]
    programs.kill(active)
    (other,) = set(NODES) - {active}
    programs.wait(lambda: state(other) == "active", "the other one to take over")
    wait_summary(dash, "hadoop", f"shop: {other} is the active name node")
    assert port() == rpc[other].rpartition(":")[2]
