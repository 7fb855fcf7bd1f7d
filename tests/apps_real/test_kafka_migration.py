"""A migration from ZooKeeper to KRaft that is rolled back."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.conftest import kazoo_client
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.maven import libraries
from tests.support.servers.software import KAFKA, PROPERTIES, Programs, details, java, summary, wait_summary
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import LOOPBACK, free_port

CONTROLLER = """\
process.roles=controller
node.id=3000
listeners=CONTROLLER://{quorum}
controller.listener.names=CONTROLLER
controller.quorum.voters=3000@{quorum}
log.dirs={folder}/controller
zookeeper.connect={zookeeper}/kafka
zookeeper.metadata.migration.enable=true
"""
MIGRATING = """\
zookeeper.metadata.migration.enable=true
inter.broker.protocol.version=3.9
controller.listener.names=CONTROLLER
controller.quorum.voters=3000@{quorum}
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
"""


def test_what_a_rolled_back_migration_leaves_is_critical(
    own_server: ZooKeeperServer, programs: Programs, zkdash: Callable[..., ZkDashProcess], tmp_path: Path
) -> None:
    jars = libraries("kafka-3.9.1", KAFKA)
    places = {"quorum": f"{LOOPBACK}:{free_port()}", "folder": tmp_path, "zookeeper": own_server.address}
    broker = PROPERTIES.format(id=1, address=f"{LOOPBACK}:{free_port()}", **places)

    def start(name: str, properties: str) -> None:
        path = tmp_path / f"{name}.properties"
        path.write_text(properties)
        programs.start(name, java([jars], "kafka.Kafka", str(path)))

    start("broker", broker)
    dash = zkdash(f"prod={own_server.address}/kafka").start()
    wait_summary(dash, "kafka", "1 broker, 0 topics")
    with kazoo_client(own_server.address) as client:
        id = json.loads(client.get("/kafka/cluster/id")[0])["id"]
        programs.stop("broker")
        (tmp_path / "controller.properties").write_text(CONTROLLER.format(**places))
        form = ("format", "--cluster-id", id, "--config", str(tmp_path / "controller.properties"))
        subprocess.run(java([jars], "kafka.tools.StorageTool", *form), check=True, capture_output=True)
        start("controller", CONTROLLER.format(**places))
        start("broker", broker + MIGRATING.format(**places))
        programs.wait(lambda: "migrating to KRaft" in summary(dash, "kafka"), "the KRaft controller to take over")
        assert "The KRaft controller 3000 has taken over" in details(dash, "kafka")["kraft"]
        programs.wait(lambda: json.loads(client.get("/kafka/migration")[0])["kraft_metadata_offset"] > 0, "the copy")
        programs.stop("broker")
        programs.kill("controller")
        client.delete("/kafka/controller")
        start("broker", broker)
        wait_summary(dash, "kafka", "1 broker, 0 topics")
    (problem,) = details(dash, "kafka")["problems"]
    assert "is the controller, but /migration says that the metadata was copied to KRaft." in problem
