"""HBase with two masters and a region server; the active master is killed."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.maven import libraries
from tests.support.servers.software import LOGGING, Programs, details, java, summary, wait_summary
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

HBASE = ("org.apache.hbase:hbase-server:2.6.4-hadoop3", LOGGING)
OPEN = tuple(
    f"--add-opens=java.base/{package}=ALL-UNNAMED"
    for package in ("java.lang", "java.nio", "sun.nio.ch", "java.util", "java.net", "jdk.internal.util.random")
)


def test_zkdash_knows_the_active_master_of_hbase(
    zookeeper: ZooKeeperServer, programs: Programs, zkdash: Callable[..., ZkDashProcess], tmp_path: Path
) -> None:
    settings = {
        "hbase.cluster.distributed": "true",
        "hbase.rootdir": f"file://{tmp_path}/data",
        "hbase.tmp.dir": f"{tmp_path}/scratch",
        "hbase.unsafe.stream.capability.enforce": "false",
        "hbase.wal.provider": "filesystem",
        "hbase.zookeeper.quorum": "127.0.0.1",
        "hbase.zookeeper.property.clientPort": zookeeper.address.rpartition(":")[2],
        "zookeeper.session.timeout": "6000",
        "hbase.master.hostname": "localhost",
        "hbase.regionserver.hostname": "localhost",
        "hbase.master.info.port": "-1",
        "hbase.regionserver.info.port": "-1",
    }
    rows = (f"<property><name>{name}</name><value>{value}</value></property>" for name, value in settings.items())
    (tmp_path / "hbase-site.xml").write_text(f"<configuration>{''.join(rows)}</configuration>")
    jars = libraries("hbase-2.6.4", HBASE)

    def start(main: str, option: str) -> str:
        """Start a server, and return its address."""
        port = free_port()
        arguments = (f"org.apache.hadoop.hbase.{main}", "-D", f"{option}={port}", "start")
        programs.start(f"localhost:{port}", java([tmp_path, jars], *OPEN, *arguments, heap="512m"))
        return f"localhost:{port}"

    dash = zkdash(f"prod={zookeeper.address}/hbase")
    first = start("master.HMaster", "hbase.master.port")
    region = start("regionserver.HRegionServer", "hbase.regionserver.port")
    dash.start()
    programs.wait(lambda: summary(dash, "hbase") == f"master {first}, 1 region server", "HBase to run")
    second = start("master.HMaster", "hbase.master.port")
    programs.wait(lambda: details(dash, "hbase")["backup_masters"], "the backup master")
    found = details(dash, "hbase")
    assert [one["address"] for one in found["backup_masters"]] == [second]
    assert [one["address"] for one in found["region_servers"]] == [region]
    programs.kill(first)
    wait_summary(dash, "hbase", f"master {second}, 1 region server")
    assert details(dash, "hbase")["backup_masters"] == []
