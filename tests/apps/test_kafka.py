"""Kafka clusters that were captured in different states."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from tests.support.builders.models import model_of, statuses_of
from tests.support.servers.replay import Captured, tree
from zkdash.apps.model import Rule
from zkdash.apps.systems.kafka import Kafka, Topic
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, Severity, State
from zkdash.config.masking import MaskingConfig
from zkdash.config.rules import default_rule_settings
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.status.assess import Signals, assess_cluster
from zkdash.status.model import Level
from zkdash.znodes.masking import mask
from zkdash.znodes.masking.rules import MaskingRules
from zkdash.zookeeper.states import ClusterStatus


async def kafka(name: str) -> Kafka:
    model = await model_of(name, "kafka")
    assert isinstance(model, Kafka)
    return model


def topic(model: Kafka, name: str) -> Topic:
    return next(one for one in model.topics if one.name == name)


async def test_a_healthy_cluster_has_no_problems() -> None:
    model = await kafka("kafka")
    assert model.summary == "3 brokers, 6 topics"
    assert (model.controller, model.problems, model.unpreferred_leader_count) == (2, (), 0)
    assert [broker.rack for broker in model.brokers] == ["rack-1", "rack-2", "rack-1"]


async def test_partitions_without_another_replica_go_offline_with_their_broker() -> None:
    model = await kafka("kafka-broker-down")
    assert model.controller == 3
    assert [broker.id for broker in model.brokers if not broker.live] == [2]
    assert topic(model, "single").offline_partitions == (1,)
    assert topic(model, "orders").under_replicated_count == 6
    assert {len(partition.isr) for partition in topic(model, "orders").partitions} == {2}
    assert model.summary.startswith("2 of 3 brokers, 1 partition offline, 17 under-replicated")
    found = {(problem.rule, problem.subject) for problem in model.problems}
    assert {(Rule.UNAVAILABLE, "single"), (Rule.MEMBER_MISSING, "broker 2")} <= found


async def test_replicas_being_added_do_not_count_as_missing() -> None:
    model = await kafka("kafka-reassigning")
    assert model.summary == "3 brokers, 2 being reassigned"
    assert (topic(model, "single").reassigning_count, topic(model, "single").under_replicated_count) == (2, 0)
    assert {(one.name, partition.new_replicas_in_sync) for one, partition in model.reassignments} == {("single", 0)}
    assert model.problems == ()


async def changed(name: str, data: Mapping[str, Any] | None = None, gone: str = "") -> Kafka:
    """Return the model of a tree in which znodes have other data, as JSON, and those that match `gone` are missing."""
    data = data or {}
    now = now_ms()
    znodes = [
        replace(znode, value=json.dumps(data[znode.path]).encode(), mtime=now) if znode.path in data else znode
        for znode in tree(name)
        if not gone or not re.search(gone, znode.path)
    ]
    there = {znode.path for znode in znodes}
    new = [Captured(path, json.dumps(value).encode(), 0, now, 0) for path, value in data.items() if path not in there]
    (status,) = await statuses_of((*znodes, *new), "kafka")
    assert isinstance(status.model, Kafka)
    return status.model


MIGRATION = {"kraft_metadata_offset": 51, "kraft_controller_id": 3000}


async def test_migration_to_kraft_is_recognised_without_missing_brokers() -> None:
    """Brokers that already run in KRaft mode don't register in ZooKeeper."""
    model = await changed("kafka-migrating", {"/m1/migration": MIGRATION})
    assert model.controller == 3000
    assert "The KRaft controller 3000 has taken over" in model.kraft
    assert model.summary.endswith("migrating to KRaft")
    assert model.problems == ()


async def test_after_the_last_write_of_the_kraft_controller_the_state_is_unknown() -> None:
    model = await kafka("kafka-migrating")
    assert "either the migration is finished, or the KRaft controllers are down. Keep these znodes" in model.kraft
    assert "no longer written" in model.summary
    assert model.problems == ()


async def test_what_a_rolled_back_migration_left_is_critical_and_hides_nothing() -> None:
    model = await changed("kafka-broker-down", {"/kafka/migration": MIGRATION})
    assert model.kraft == ""
    found = {problem.subject: problem.severity for problem in model.problems}
    assert (found["migration"], found["single"]) == (Severity.CRITICAL, Severity.CRITICAL)
    assert "broker 2" in found
    prepared = await changed("kafka", {"/kafka/migration": {**MIGRATION, "kraft_metadata_offset": -1}})
    assert prepared.problems == ()


async def test_migration_without_a_controller_is_no_rollback() -> None:
    model = await changed("kafka-migrating", gone="/controller$")
    assert "migration" not in {problem.subject for problem in model.problems}


async def test_a_topic_that_is_deleted_while_a_broker_is_down_waits_for_it() -> None:
    model = await changed("kafka-broker-down", {"/kafka/admin/delete_topics/single": {}})
    texts = {problem.subject: problem.text for problem in model.problems}
    assert texts["deletion"] == "1 topic can't be deleted until broker 2 returns."
    assert "single" not in texts
    assert "offline" not in model.summary


async def test_a_partition_whose_state_was_not_read_is_unknown() -> None:
    model = await changed("kafka", gone="orders/partitions/[1-9]")
    assert (topic(model, "orders").unread_count, topic(model, "orders").under_replicated_count) == (5, 0)
    assert "5 partitions not read" in model.summary


async def test_a_partition_without_any_live_replica_is_offline_even_if_its_state_is_unknown() -> None:
    model = await changed("kafka", gone="brokers/ids/2$|single/partitions/1")
    assert topic(model, "single").offline_partitions == (1,)


async def test_a_dead_leader_with_a_replica_in_sync_is_about_to_be_replaced() -> None:
    model = await changed("kafka", gone="brokers/ids/2$")
    problems = {problem.subject: problem for problem in model.problems}
    assert problems["election"].brief
    assert "until the controller elects a new leader" in problems["election"].text
    assert "orders" not in problems
    assert topic(model, "orders").offline_partitions


async def test_a_dead_replica_is_missing_even_if_the_controller_has_not_noticed() -> None:
    model = await changed("kafka", gone="brokers/ids/3$")
    led = [each for each in topic(model, "orders").partitions if not each.is_offline]
    assert [each.isr for each in led if 3 in each.isr or not each.is_under_replicated] == []
    assert topic(model, "orders").under_replicated_count == len(led) == 4


async def test_min_insync_replicas_of_all_brokers_counts() -> None:
    model = await changed(
        "kafka-broker-down", {"/kafka/config/brokers/<default>": {"config": {"min.insync.replicas": "3"}}}
    )
    assert topic(model, "orders").below_min_isr_count == 6
    assert topic(model, "__transaction_state").min_isr == 1


TWO_IN_SYNC = {"/kafka/config/brokers/<default>": {"config": {"min.insync.replicas": "2"}}}


async def test_fewer_replicas_than_min_insync_replicas_are_a_doubt_if_kafkas_version_is_unknown() -> None:
    model = await changed("kafka", TWO_IN_SYNC)
    single = topic(model, "single")
    assert (single.below_min_isr_count, single.at_min_isr_count, model.problems) == (None, len(single.partitions), ())
    assert model.summary == "3 brokers, 1 topic may reject acks=all"
    assert topic(model, "orders").below_min_isr_count == 0


async def test_fewer_replicas_than_min_insync_replicas_refuse_writes_in_old_versions() -> None:
    model = await changed("kafka", {**TWO_IN_SYNC, "/kafka/controller": {"version": 1, "brokerid": 2}})
    single = topic(model, "single")
    assert (single.below_min_isr_count, single.at_min_isr_count) == (len(single.partitions), 0)
    assert [problem.subject for problem in model.problems] == ["min.insync.replicas"]
    assert model.topics_with_too_few_replicas == []


async def test_what_a_restart_of_a_broker_and_a_failure_of_a_rack_would_take_offline() -> None:
    model = await kafka("kafka")
    assert {broker.id: "single" in broker.only_copies for broker in model.brokers} == {1: True, 2: True, 3: False}
    first = "Restarting broker 1 makes topic single unavailable: no other replica is in sync."
    assert next(iter(model.cautions())) == first
    replicas = {"partitions": {"0": [1, 3], "1": [2, 1]}}
    assert (await changed("kafka", {"/kafka/brokers/topics/payments": replicas})).one_rack == ("payments",)


async def test_a_reassignment_that_stands_still_says_why() -> None:
    model = await changed("kafka-reassigning", gone="brokers/ids/3$")
    problems = [problem.text for problem in model.problems]
    assert "Reassignment of 2 partitions is stalled: waiting for broker 3." in problems


async def test_a_forgotten_throttle_is_reported_after_the_reassignment() -> None:
    reassigning = await kafka("kafka-reassigning")
    assert "broker 1: leader.replication.throttled.rate = 1000" in {one.text for one in reassigning.throttles}
    assert reassigning.problems == ()
    rate = {"/kafka/config/brokers/3": {"config": {"follower.replication.throttled.rate": "1000"}}}
    replicas = {"/kafka/config/topics/orders": {"config": {"follower.replication.throttled.replicas": "0:1"}}}
    (throttle,) = (await changed("kafka", {**rate, **replicas})).problems
    assert (throttle.subject, throttle.path) == ("throttle", "/kafka/config/brokers/3")
    for harmless in (rate, replicas):
        assert (await changed("kafka", harmless)).problems == ()


async def test_scram_users_are_listed_without_their_keys() -> None:
    users = [one.text for one in (await kafka("kafka")).scram_users]
    assert users == ["user alice: SCRAM-SHA-256", "user bob: SCRAM-SHA-512"]


async def test_permissions_and_quotas_are_described_in_words() -> None:
    model = await kafka("kafka")
    permissions = {one.text for one in model.permissions}
    assert "alice may read topic orders" in permissions
    assert "mallory may not do anything with topic orders from 10.0.0.9" in permissions
    assert "bob may write topics prefixed with pay" in permissions
    quotas = {one.text for one in model.quotas}
    assert "user alice may consume 1,048,576 bytes/s" in quotas
    assert "user alice as client batch job may produce 2,048 bytes/s" in quotas
    changed = {one.text: one.path for one in model.changes}
    assert changed["users/alice/clients/batch job"] == "/kafka/config/users/alice/clients/batch%20job"
    assert len(changed) == len(model.changes)


async def test_masked_data_of_applications_is_still_understood() -> None:
    rules = MaskingRules(MaskingConfig())
    znodes = tuple(replace(one, value=mask(one.value or b"", one.path, rules)) for one in tree("kafka"))
    (status,) = await statuses_of(znodes, "kafka")
    assert status.unclear == ()
    assert "user alice may consume 1,048,576 bytes/s" in str(status.model)


async def test_missing_controller_is_critical_before_its_rule_fires() -> None:
    (status,) = await statuses_of(tuple(znode for znode in tree("kafka") if znode.path != "/kafka/controller"), "kafka")
    assert status.summary.endswith("no controller")
    session = ClusterStatus(State.CONNECTED, Cause.CONNECTED, 1, 1, None, "", 10.0)
    signals = Signals(session, EnsembleStatus("a"), default_rule_settings(), applications=[status])
    assert assess_cluster(signals, now=1).level is Level.CRITICAL
