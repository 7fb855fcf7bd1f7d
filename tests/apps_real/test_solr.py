"""SolrCloud with two nodes, a split shard, and a shard that only a killed node could lead."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.conftest import kazoo_client
from tests.support.network.http import request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.maven import libraries
from tests.support.servers.software import Programs, compile_java, details, java, wait_summary
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

SOLR = ("org.apache.solr:solr-core:9.10.1", "org.apache.solr:solr-test-framework:9.10.1")
NODE = """\
<solr><solrcloud>
  <str name="host">127.0.0.1</str><int name="hostPort">{port}</int><str name="hostContext">solr</str>
  <int name="zkClientTimeout">20000</int><bool name="genericCoreNodeNames">true</bool>
</solrcloud></solr>
"""
CONFIG = """\
<config>
  <luceneMatchVersion>9.12</luceneMatchVersion><schemaFactory class="ClassicIndexSchemaFactory"/>
  <updateHandler class="solr.DirectUpdateHandler2"><updateLog/></updateHandler>
  <requestHandler name="/select" class="solr.SearchHandler"/>
</config>
"""
SCHEMA = """\
<schema name="shop" version="1.6">
  <fieldType name="string" class="solr.StrField"/><fieldType name="long" class="solr.LongPointField" docValues="true"/>
  <field name="id" type="string" indexed="true" stored="true"/>
  <field name="_version_" type="long" indexed="false" stored="false"/><uniqueKey>id</uniqueKey>
</schema>
"""


def ask(port: int, action: str) -> dict[str, Any]:
    """Ask a node's API for collections."""
    answer = request(port, "GET", f"/solr/admin/collections?action={action}&wt=json")
    assert answer.status == 200, answer.text
    found: dict[str, Any] = answer.json()
    return found


def cannot_lead(port: int) -> set[str]:
    """Return the active shards that have no active replica that can lead, according to Solr.

    Solr's own "health" of a shard doesn't help: it still counts the replicas of a dead node.
    """
    collections = ask(port, "CLUSTERSTATUS")["cluster"]["collections"]
    return {
        f"{name}/{shard}"
        for name, collection in collections.items()
        for shard, its in collection["shards"].items()
        if its["state"] == "active"
        and not any(one["state"] == "active" and one["type"] != "PULL" for one in its["replicas"].values())
    }


def is_split(port: int) -> bool:
    """Whether the new shards have replaced the one that was split."""
    shards = ask(port, "CLUSTERSTATUS")["cluster"]["collections"]["products"]["shards"]
    return {name for name, its in shards.items() if its["state"] == "active"} == {"shard1_0", "shard1_1", "shard2"}


def critical(dash: ZkDashProcess) -> set[str]:
    """Return the shards that are critical according to zkdash."""
    problems = dash.api("/clusters/prod/apps/solr")["problems"]
    return {problem["subject"] for problem in problems if problem["severity"] == "critical"}


def replicas(port: int) -> dict[str, tuple[str, bool]]:
    """Return each replica's node, and whether it's active, according to Solr."""
    shards = ask(port, "CLUSTERSTATUS")["cluster"]["collections"]["products"]["shards"].values()
    every = (replica for shard in shards for replica in shard["replicas"].items())
    return {name: (one["node_name"], one["state"] == "active") for name, one in every}


def test_zkdash_knows_which_replicas_of_solr_serve(
    zookeeper: ZooKeeperServer, programs: Programs, zkdash: Callable[..., ZkDashProcess], tmp_path: Path
) -> None:
    jars = libraries("solr-9.10.1", SOLR)
    classes = compile_java(Path(__file__).with_name("SolrNode.java"), jars, tmp_path / "classes")
    with kazoo_client(zookeeper.address) as client:
        client.create("/solr/configs/shop/solrconfig.xml", CONFIG.encode(), makepath=True)
        client.create("/solr/configs/shop/schema.xml", SCHEMA.encode())
    ports = free_port(), free_port()
    for port in ports:
        home = tmp_path / f"{port}"
        home.mkdir()
        (home / "solr.xml").write_text(NODE.format(port=port))
        options = (f"-DzkHost={zookeeper.address}/solr", "-Dsolr.disableDefaultJmxReporter=true", "-Dsolr.http1=true")
        programs.start(f"{port}", java([jars, classes], *options, "SolrNode", f"{port}", str(home), heap="512m"))
    programs.wait(lambda: len(ask(ports[0], "CLUSTERSTATUS")["cluster"]["live_nodes"]) == 2, "both nodes to be live")
    ask(ports[0], "CREATE&name=products&numShards=2&replicationFactor=2&collection.configName=shop")
    dash = zkdash(f"prod={zookeeper.address}/solr").start()

    def said() -> dict[str, tuple[str, bool]]:
        (products,) = (one for one in details(dash, "solr")["collections"] if one["name"] == "products")
        shards = products["shards"]
        return {one["name"]: (one["node"], one["serves"]) for shard in shards for one in shard["replicas"]}

    wait_summary(dash, "solr", "2 nodes, 1 collection")
    assert len(said()) == 4
    assert said() == replicas(ports[0])
    ask(ports[0], "SPLITSHARD&collection=products&shard=shard1")
    nodes = [f"127.0.0.1:{port}_solr" for port in ports]
    ask(ports[0], f"CREATE&name=logs&numShards=1&createNodeSet={nodes[1]}&collection.configName=shop")
    ask(ports[0], f"ADDREPLICA&collection=logs&shard=shard1&type=pull&node={nodes[0]}")
    programs.wait(lambda: is_split(ports[0]), "the new shards to be active")
    programs.wait(lambda: not details(dash, "solr")["problems"] and not cannot_lead(ports[0]), "all replicas to serve")
    programs.kill(f"{ports[1]}")
    wait_summary(dash, "solr", "1 of 2 nodes, 2 collections, 1 shard without a leader")
    programs.wait(lambda: critical(dash) == cannot_lead(ports[0]) == {"logs/shard1"}, "both to miss the same leader")
    programs.wait(lambda: said() == replicas(ports[0]), "zkdash and Solr to say the same")
    assert any(serves for _, serves in said().values())
    assert f"127.0.0.1:{ports[1]}_solr is missing." in details(dash, "solr")["problems"]
