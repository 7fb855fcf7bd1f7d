"""Flink with two job managers, of which the leader is killed."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.support.network.http import request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.maven import libraries
from tests.support.servers.software import LOGGING, Programs, compile_java, details, java, wait_summary
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import LOOPBACK, free_port

PARTS = ("flink-runtime", "flink-clients", "flink-rpc-akka-loader", "flink-streaming-java")
FLINK = (*(f"org.apache.flink:{part}:1.20.3" for part in PARTS), LOGGING)
OPEN = ("--add-opens=java.base/java.util=ALL-UNNAMED", "--add-opens=java.base/java.lang=ALL-UNNAMED")
CONFIG = """\
high-availability.type: zookeeper
high-availability.zookeeper.quorum: {zookeeper}
high-availability.zookeeper.path.root: /flink
high-availability.zookeeper.client.session-timeout: 6000
high-availability.cluster-id: /shop
high-availability.storageDir: file://{folder}/storage
jobmanager.rpc.address: 127.0.0.1
jobmanager.bind-host: 127.0.0.1
jobmanager.memory.process.size: 700m
rest.address: 127.0.0.1
rest.bind-address: 127.0.0.1
rest.port: {port}
"""


def jobs(port: int) -> list[str]:
    """Return the ids of the jobs that a job manager knows."""
    return [job["id"] for job in request(port, "GET", "/jobs").json()["jobs"]]


def test_zkdash_knows_which_job_manager_of_flink_leads(
    zookeeper: ZooKeeperServer, programs: Programs, zkdash: Callable[..., ZkDashProcess], tmp_path: Path
) -> None:
    jars = libraries("flink-1.20.3", FLINK)
    ports = free_port(), free_port()
    for port in ports:
        folder = tmp_path / f"{port}"
        folder.mkdir()
        (folder / "config.yaml").write_text(CONFIG.format(zookeeper=zookeeper.address, folder=tmp_path, port=port))
        main = "org.apache.flink.runtime.entrypoint.StandaloneSessionClusterEntrypoint"
        programs.start(f"{port}", java([jars], *OPEN, main, "--configDir", str(folder), heap="384m"))
    dash = zkdash(f"prod={zookeeper.address}/flink").start()
    wait_summary(dash, "flink", "shop: 0 jobs, 1 standby")
    leader = int(details(dash, "flink")["rest"].rpartition(":")[2])
    assert leader in ports
    classes = compile_java(Path(__file__).with_name("FlinkJob.java"), jars, tmp_path / "classes")
    submit = java([jars, classes], *OPEN, "FlinkJob", LOOPBACK, f"{leader}")
    subprocess.run(submit, check=True, capture_output=True)
    wait_summary(dash, "flink", "shop: 1 job, 1 standby")
    assert [job["id"] for job in details(dash, "flink")["jobs"]] == jobs(leader)
    programs.kill(f"{leader}")
    (other,) = set(ports) - {leader}
    wait_summary(dash, "flink", "shop: 1 job, no standby")
    programs.wait(lambda: details(dash, "flink")["rest"] == f"http://{LOOPBACK}:{other}", "the other one to lead")
    assert [job["id"] for job in details(dash, "flink")["jobs"]] == programs.wait(lambda: jobs(other), "its jobs")
