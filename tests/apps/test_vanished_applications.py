"""Znodes that vanish below a running application are an outage, unless it has removed them itself."""

import json
from dataclasses import replace

import pytest

from tests.support.builders.models import statuses_of
from tests.support.servers.replay import tree
from zkdash.apps.standing import Phase
from zkdash.common.spans import HOUR_MS, MINUTE_MS

UNAVAILABLE = "app-unavailable"
A_WHILE = 5 * MINUTE_MS
UUID = "3f2a9c1e-5b7d-4e80-9a11-0c6d2b8e7f45"


@pytest.mark.parametrize(
    ("name", "deleted"),
    [
        ("solr", "^/solr"),
        ("patroni", "^/"),
        ("clickhouse", "^/clickhouse"),
        ("clickhouse", "^/clickhouse/tables"),
    ],
)
async def test_deleted_znodes_are_critical_until_they_are_back(desk, name, deleted):
    desk.plant(tree(name))
    await desk.watch()
    desk.delete(deleted)
    await desk.watch(A_WHILE)
    await desk.restart()
    await desk.watch(A_WHILE)
    assert desk.history_of(UNAVAILABLE) == ["critical"]
    assert desk.problems[0].startswith("Its znodes were deleted from /")

    desk.plant(tree(name))
    await desk.watch(A_WHILE)
    assert desk.history_of(UNAVAILABLE) == ["critical", "recovered"]


@pytest.mark.parametrize("has_ddl_queue", [True, False])
@pytest.mark.parametrize("shard", ["1", f"{UUID}/1"])
async def test_dropping_the_last_table_is_quiet(desk, shard, has_ddl_queue):
    desk.plant(
        tuple(replace(each, path=each.path.replace("/tables/1", f"/tables/{shard}")) for each in tree("clickhouse"))
    )
    desk.put(f"/clickhouse/tables/{shard.partition('/')[0]}")
    if not has_ddl_queue:
        desk.delete("/task_queue")
    await desk.watch()
    assert "2 replicated tables" in desk.status.summary

    desk.delete(f"/tables/1/|/{UUID}")
    await desk.watch(HOUR_MS)
    assert desk.firing == set()
    assert [status.phase for status in desk.statuses] == [Phase.OK] * has_ddl_queue


async def test_leftover_may_be_deleted(desk):
    desk.plant(tree("clickhouse"))
    desk.kill_all()
    await desk.watch()
    desk.delete("^/clickhouse")
    await desk.watch(HOUR_MS)
    assert desk.log == []


async def test_kafka_that_has_moved_to_kraft_may_be_deleted(desk):
    desk.plant(tree("kafka-migrating"))
    await desk.watch()
    desk.kill_all()
    await desk.watch()
    assert desk.status.has_left_zookeeper

    desk.delete("^/")
    await desk.watch(HOUR_MS)
    assert (desk.statuses, desk.firing) == ((), set())


@pytest.mark.parametrize(
    ("name", "missing"),
    [("solr", "/products/state.json"), ("kafka", "/partitions/0/state"), ("clickhouse", "/log_pointer")],
)
async def test_state_that_is_not_found_is_not_checked(desk, name, missing):
    desk.plant(tree(name))
    await desk.watch()
    assert desk.status.phase is Phase.OK

    desk.delete(missing)
    await desk.watch()
    assert desk.status.phase is Phase.PARTLY_CHECKED
    assert {each.reason for each in desk.status.unclear} == {"not found"}


@pytest.mark.parametrize("name", ["solr", "solr-down"])
async def test_shared_state_of_an_old_solr_means_the_same(name):
    own_states = [each for each in tree(name) if each.path.endswith("/state.json")]
    states = {collection: state for each in own_states for collection, state in json.loads(each.value).items()}
    shared = replace(own_states[0], path="/solr/clusterstate.json", value=json.dumps(states).encode())

    (new,) = await statuses_of(tree(name), "solr")
    (old,) = await statuses_of((*(each for each in tree(name) if each not in own_states), shared), "solr")

    assert (old.phase, old.model.collections) == (new.phase, new.model.collections)
    assert [each.text for each in old.problems] == [each.text for each in new.problems]
