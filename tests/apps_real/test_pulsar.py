"""Two Pulsar brokers, each with a bookie in the same process. The leading one is killed."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from tests.support.network.http import request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.maven import libraries
from tests.support.servers.software import Programs, details, java, summary, wait_summary
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import LOOPBACK, free_port

VERSION = "4.2.4"
DRIVERS = "org.apache.pulsar.metadata.bookkeeper.PulsarMetadata"
OPTIONS = (
    f"-Dbookkeeper.metadata.bookie.drivers={DRIVERS}BookieDriver",
    f"-Dbookkeeper.metadata.client.drivers={DRIVERS}ClientDriver",
    "-Dio.netty.tryReflectionSetAccessible=true",
    "--add-opens=java.base/java.nio=ALL-UNNAMED",
    "--add-opens=java.base/jdk.internal.misc=ALL-UNNAMED",
    "-XX:MaxDirectMemorySize=256m",
)
BROKER = """\
clusterName=shop
metadataStoreUrl=zk:{zookeeper}/pulsar
configurationMetadataStoreUrl=zk:{zookeeper}/pulsar
metadataStoreSessionTimeoutMillis=15000
bindAddress=127.0.0.1
advertisedAddress=127.0.0.1
brokerServicePort={port}
webServicePort={web}
managedLedgerDefaultEnsembleSize=2
managedLedgerDefaultWriteQuorum=2
managedLedgerDefaultAckQuorum=1
"""
LOST = r"1 of 2 bookies, \d+ under-replicated"
BOOKIE = """\
metadataServiceUri=metadata-store:zk:{zookeeper}/pulsar
zkTimeout=15000
bookiePort={bookie}
advertisedAddress=127.0.0.1
allowLoopback=true
journalDirectory={folder}/journal-{web}
ledgerDirectories={folder}/ledgers-{web}
httpServerEnabled=false
"""


def ask(port: int, path: str) -> Any:
    """Ask a broker's API, or the other broker if this one refers to it."""
    answer = request(port, "GET", path)
    if answer.status == 307:
        other = urlsplit(answer.headers["location"])
        return ask(int(other.netloc.rpartition(":")[2]), f"{other.path}?{other.query}")
    assert answer.status == 200, answer.text
    return answer.json() if answer.text[0] in "[{" else answer.text


def test_zkdash_and_pulsar_agree_on_brokers_bundles_and_bookies(
    zookeeper: ZooKeeperServer, programs: Programs, zkdash: Callable[..., ZkDashProcess], tmp_path: Path
) -> None:
    coordinates = (f"org.apache.pulsar:pulsar-broker:{VERSION}",)
    jars = libraries(f"pulsar-{VERSION}", coordinates, parent=f"org.apache.pulsar:pulsar:{VERSION}")
    store = f"zk:{zookeeper.address}/pulsar"
    names = (
        "-c",
        "shop",
        "-uw",
        "http://127.0.0.1:8080",
        "-ub",
        "pulsar://127.0.0.1:6650",
        "-md",
        store,
        "-cms",
        store,
    )
    setup = java([jars], "org.apache.pulsar.PulsarClusterMetadataSetup", *names)
    subprocess.run(setup, check=True, capture_output=True)
    brokers = {f"{LOOPBACK}:{port}": port for port in (free_port(), free_port())}
    for broker, web in brokers.items():
        ports = {"web": web, "port": free_port(), "bookie": free_port()}
        files = [tmp_path / f"{kind}-{web}.conf" for kind in ("broker", "bookie")]
        for file, text in zip(files, (BROKER, BOOKIE), strict=True):
            file.write_text(text.format(zookeeper=zookeeper.address, folder=tmp_path, **ports))
        both = ("-c", str(files[0]), "-bc", str(files[1]), "--run-bookie", "--run-bookie-autorecovery")
        programs.start(broker, java([jars], *OPTIONS, "org.apache.pulsar.PulsarBrokerStarter", *both, heap="384m"))
    for port in brokers.values():
        programs.wait(
            lambda port=port: request(port, "GET", "/admin/v2/brokers/health").status == 200, "a broker to serve"
        )  # type: ignore[misc]  # mypy can't infer a lambda with defaults
    first, *_ = brokers.values()
    leader = ask(first, "/admin/v2/brokers/leaderBroker")["brokerId"]
    dash = zkdash(f"prod={zookeeper.address}/pulsar").start()
    wait_summary(dash, "pulsar", f"2 brokers, leader {leader}")
    wait_summary(dash, "bookkeeper", "2 bookies")
    assert details(dash, "pulsar")["brokers"] == dict.fromkeys(ask(first, "/admin/v2/brokers/shop"), VERSION)

    for topic in ("orders", "payments", "returns"):
        ask(first, f"/lookup/v2/topic/persistent/public/default/{topic}")  # a broker takes over the topic's bundle

    def unowned() -> int:
        """Return how many bundles have no owner according to Pulsar, which may assign or split some at any time."""
        places = (ask(port, f"/admin/v2/brokers/shop/{broker}/ownedNamespaces") for broker, port in brokers.items())
        owned = [bundle for place in places for bundle in place if bundle.startswith("public/default/")]
        assert owned
        return int(ask(first, "/admin/v2/namespaces/public/default/bundles")["numBundles"]) - len(owned)

    programs.wait(lambda: details(dash, "pulsar")["unowned"] == unowned(), "zkdash to know the owners of the bundles")

    programs.kill(leader)
    ((other, port),) = ((broker, port) for broker, port in brokers.items() if broker != leader)
    wait_summary(dash, "pulsar", f"1 broker, leader {other}")
    assert ask(port, "/admin/v2/brokers/leaderBroker")["brokerId"] == other
    programs.wait(lambda: re.fullmatch(LOST, summary(dash, "bookkeeper")), "the ledgers with too few copies")
