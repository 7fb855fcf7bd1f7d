"""Two Kafka brokers of which one dies: zkdash and kafka-topics.sh describe the same partitions, in one message."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.conftest import kazoo_client
from tests.support.fakes.webhook import HookSink
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.maven import libraries
from tests.support.servers.software import KAFKA, PROPERTIES, Programs, details, is_one_message, java, wait_summary
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.apps.systems.kafka import Partition, Topic
from zkdash.demo import LOOPBACK, free_port

DESCRIBED = {
    "--unavailable-partitions": lambda _topic, one: one.is_offline,
    "--under-replicated-partitions": lambda _topic, one: one.is_under_replicated,
    "--under-min-isr-partitions": lambda topic, one: one.is_offline or len(one.isr) < (topic.min_isr or 1),
    "--at-min-isr-partitions": lambda topic, one: len(one.isr) == (topic.min_isr or 1),
}
"""The options of kafka-topics.sh --describe, and what they mean in zkdash's model."""
RULES = "\n[rules]\napp_unavailable = for 5s\napp_member_missing = for 10s\napp_behind = for 10s\n"


def test_zkdash_and_kafka_agree_on_what_a_dead_broker_breaks(
    zookeeper: ZooKeeperServer, programs: Programs, zkdash: Callable[..., ZkDashProcess], tmp_path: Path, sink: HookSink
) -> None:
    jars, addresses = libraries("kafka-3.9.1", KAFKA), {id: f"{LOOPBACK}:{free_port()}" for id in (1, 2)}

    def start(id: int) -> None:
        properties = tmp_path / f"server-{id}.properties"
        text = PROPERTIES.format(id=id, address=addresses[id], folder=tmp_path, zookeeper=zookeeper.address)
        properties.write_text(text)
        programs.start(f"{id}", java([jars], "kafka.Kafka", str(properties)))

    def run(tool: str, *arguments: str) -> str:
        command = java([jars], f"org.apache.kafka.tools.{tool}", "--bootstrap-server", addresses[1], *arguments)
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout

    start(1)
    start(2)
    dash = zkdash(f"prod={zookeeper.address}/kafka", config=sink.config(on="*", group_wait="0") + RULES).start()
    wait_summary(dash, "kafka", "2 brokers, 0 topics")
    for name, assignment in (("both", "1:2,2:1"), ("first", "1"), ("second", "2"), ("strict", "1:2")):
        settings = ("--config", "min.insync.replicas=2") if name == "strict" else ()
        run("TopicCommand", "--create", "--topic", name, "--replica-assignment", assignment, *settings)
    wait_summary(dash, "kafka", "2 brokers, 4 topics")
    assert details(dash, "kafka")["problems"] == []

    programs.kill("2")
    with kazoo_client(zookeeper.address) as client:
        programs.wait(lambda: client.exists("/kafka/brokers/ids/2") is None, "ZooKeeper to know")

    def reasons() -> str:
        return " ".join(event["reason"] for event in dash.events("prod") if event["kind"] == "application")

    dash.wait_for(lambda: "broker 2 left" in reasons(), 5, "the timeline to say so")
    wait_summary(dash, "kafka", "1 of 2 brokers, 1 partition offline, 3 under-replicated")

    topics = [
        Topic(**{**topic, "partitions": tuple(Partition(**one) for one in topic["partitions"])})
        for topic in details(dash, "kafka")["topics"]
    ]
    for option, means in DESCRIBED.items():
        lines = re.findall(r"Topic: (\S+)\s+Partition: (\d+)", run("TopicCommand", "--describe", option))
        ours = {(topic.name, f"{one.number}") for topic in topics for one in topic.partitions if means(topic, one)}
        assert ours == set(lines), option

    dash.wait_for(lambda: is_one_message(dash, sink), 30, "three incidents in one message")
    (message,) = sink.hits
    title = message.json()["data"]["title"]
    assert title.startswith("Critical: kafka")
    assert " in prod is partly or fully unavailable" in title

    run("TopicCommand", "--delete", "--topic", "second")
    waits = "1 topic can't be deleted until broker 2 returns."
    dash.wait_for(lambda: waits in details(dash, "kafka")["problems"], 30, "zkdash to say what the deletion waits for")
    assert not any("Topic second" in problem for problem in details(dash, "kafka")["problems"])
    start(2)
    wait_summary(dash, "kafka", "2 brokers, 3 topics")
    assert details(dash, "kafka")["problems"] == []
