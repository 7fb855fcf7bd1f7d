"""Which applications are recognised in captured trees, and what is reported about each.

The trees of Druid, HiveServer2 and NiFi aren't from running systems. They follow the source, as they note, and
tests/apps_real checks parts of them.
"""

from __future__ import annotations

import asyncio
import json
import re
import uuid
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from tests.support.builders.models import applications_of, model_of, statuses_of
from tests.support.servers.replay import Captured, Replayed, names, tree
from tests.support.website.application_pages import SUMMARIES, rendered
from tests.support.website.html import Page
from zkdash.apps.application import Form, application_types
from zkdash.apps.model import Model, Rule
from zkdash.apps.search import find_applications
from zkdash.apps.systems.asab import Services
from zkdash.apps.systems.clickhouse import ClickHouse
from zkdash.apps.systems.dubbo import Dubbo
from zkdash.apps.systems.flink import Flink
from zkdash.apps.systems.hadoop import Hadoop
from zkdash.apps.systems.helix import Helix
from zkdash.apps.systems.patroni import Patroni
from zkdash.apps.systems.solr import Solr

CURATOR_SERVICES = ("curator", "discovery", "2 services, 4 instances")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "kind", "summary"), [*((name, *expected) for name, expected in SUMMARIES.items()), CURATOR_SERVICES]
)
async def test_each_system_is_recognised_and_summed_up(name: str, kind: str, summary: str) -> None:
    model = await model_of(name, kind)
    assert model is not None
    assert model.summary == summary


async def test_lock_with_many_waiting_clients_is_found_again() -> None:
    waiting = [Captured(f"/export/_c_{uuid.uuid4()}-lock-{number:010}", b"", 1, 1, 0) for number in range(600)]
    server = Replayed((Captured("/export", b"", 0, 1, 600), *waiting))
    types, wide = tuple(application_types().values()), set[str]()
    first, again = [await find_applications(server, types, too_wide=wide) for _ in range(2)]
    assert [one.places[0].path for one in first.applications] == ["/export"]
    assert first == again


async def test_plugin_that_fails_while_looking_for_its_application_hides_no_other(caplog) -> None:
    kafka = application_types()["kafka"]
    broken = replace(kafka, name="broken", forms=(Form(fits=lambda _names, _path: 1 / 0, reads=()),))

    found = await find_applications(Replayed(tree("kafka")), (broken, kafka))

    assert [application.type.name for application in found.applications] == ["kafka"]
    assert "A plugin failed" in caplog.text
    assert not found.complete  # so its application doesn't count as removed


@pytest.mark.slow
@pytest.mark.parametrize("name", names())
async def test_captured_tree_is_recognised_as_one_application(name: str) -> None:
    """This counts types recognised by znode names. Generic service registries are recognised by their data."""
    certain = [one.type.name for one in await applications_of(name) if one.type.certain]
    assert len(certain) <= 1


async def test_solr_replicas_on_dead_nodes_do_not_serve() -> None:
    model = await model_of("solr-down", "solr")
    assert isinstance(model, Solr)
    replicas = [one for collection in model.collections for shard in collection.shards for one in shard.replicas]
    assert {(one.serves, one.why) for one in replicas} == {(False, "node not live")}
    assert b'"active"' in next(one.value or b"" for one in tree("solr-down") if one.path.endswith("state.json"))


async def test_a_clickhouse_replica_that_is_down_says_how_far_it_is_behind() -> None:
    model = await model_of("clickhouse-replica-down", "clickhouse")
    assert isinstance(model, ClickHouse)
    events = next(one for one in model.tables if one.path.endswith("/events"))
    assert [(one.name, one.active, one.behind) for one in events.replicas] == [("ch1", True, 0), ("ch2", False, 3)]
    assert {problem.rule for problem in model.problems} == {Rule.MEMBER_MISSING}
    assert not any(one.waiting or one.failed for one in model.statements)


async def test_an_on_cluster_statement_that_a_host_hasnt_run_is_stuck() -> None:
    znodes = tuple(one for one in tree("clickhouse") if not one.path.endswith("finished/127%2E0%2E0%2E1:18512"))
    (status,) = await statuses_of(znodes, "clickhouse")
    assert isinstance(status.model, ClickHouse)
    assert status.model.statements[0].waiting == ("127.0.0.1:18512",)


async def test_patroni_misses_the_member_whose_slot_is_kept() -> None:
    model = await model_of("patroni", "patroni")
    assert isinstance(model, Patroni)
    assert (model.primary, model.missing) == ("pg3", ("pg2",))
    assert {one.name: one.lag for one in model.members} == {"pg3": 0, "pg1": 224}
    assert [(one.timeline, one.leader) for one in model.failovers] == [(1, "pg3")]
    assert "if the primary fails, none will be promoted" in model.problems[-1].text  # as in Patroni's documentation


async def test_address_of_a_patroni_member_has_no_credentials() -> None:
    member = json.dumps({"conn_url": "postgres://replicator:s3cr@t@db1:5432/postgres"}).encode()
    znodes = tuple(replace(one, value=member) if one.path.endswith("/members/pg1") else one for one in tree("patroni"))
    (status,) = await statuses_of(znodes, "patroni")
    assert isinstance(status.model, Patroni)
    assert [one.address for one in status.model.members if one.name == "pg1"] == ["db1:5432"]


@pytest.mark.parametrize(
    ("tags", "notes"),
    [
        ({"nofailover": True}, ["Won't be promoted (nofailover)"]),
        ({"nofailover": "false"}, ["Won't be promoted (nofailover)"]),  # Patroni takes any text for true
        ({"failover_priority": 0}, ["Won't be promoted (failover_priority: 0)"]),
        ({"sync_priority": "0"}, ["Won't be a synchronous standby (sync_priority: 0)"]),
        (
            {"nofailover": 1, "nosync": True},
            ["Won't be promoted (nofailover)", "Won't be a synchronous standby (nosync)"],
        ),
        ({"nofailover": False, "failover_priority": 0}, []),
        ({"failover_priority": 2, "noloadbalance": True}, []),
    ],
)
async def test_patroni_page_names_tags_that_keep_a_replica_from_taking_over(tags: object, notes: list[str]) -> None:
    member = json.dumps({"role": "replica", "state": "running", "tags": tags}).encode()
    znodes = tuple(replace(one, value=member) if one.path.endswith("/members/pg1") else one for one in tree("patroni"))
    (status,) = await statuses_of(znodes, "patroni")
    assert re.findall(r"Won't be .*?\)", Page(rendered(status)).line) == notes
    assert not status.is_partly_checked


async def test_asab_services_show_their_messages_and_whether_discovery_finds_them() -> None:
    model = await model_of("asab", "asab")
    assert isinstance(model, Services)
    assert [one.attention for one in model.instances][:2] == [("No input for 10 minutes",)] * 2
    assert not any(one.discoverable for one in model.instances)


async def test_dubbo_names_are_decoded() -> None:
    model = await model_of("dubbo", "dubbo")
    assert isinstance(model, Dubbo)
    stock = next(one for one in model.interfaces if one.name == "Shop$Stock")
    assert [(one.application, one.address, one.version) for one in stock.providers] == [
        ("shop-stock", "vm:18401", "1.0.0")
    ]
    assert [one.application for one in stock.consumers] == ["shop-web"]


async def test_binary_data_of_hadoop_and_flink_is_decoded() -> None:
    hdfs, flink = await model_of("hadoop-hdfs", "hadoop"), await model_of("flink", "flink")
    assert isinstance(hdfs, Hadoop)
    assert isinstance(flink, Flink)
    assert hdfs.address == "localhost:18022"
    assert flink.rest == "http://127.0.0.1:18101"
    assert {job.checkpoint for job in flink.jobs} == {3, None}


async def test_a_flink_that_never_had_a_job_is_recognised() -> None:
    znodes = tuple(one for one in tree("flink") if not re.search(r"/jobs|/jobgraphs/|/job-", one.path))
    (status,) = await statuses_of(znodes, "flink")
    assert status.summary == "shop: 0 jobs, 1 standby"


async def test_missing_helix_instance_is_reported() -> None:
    (status,) = await statuses_of(tuple(one for one in tree("helix") if "LIVEINSTANCES/db3" not in one.path), "helix")
    assert isinstance(status.model, Helix)
    assert status.model.missing == ("db3_9000",)


# Arbitrary data

JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**70), 2**70) | st.floats() | st.text(max_size=8),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=8), inner, max_size=4),
    max_leaves=8,
)


def spoilt(value: Any, draw: Any) -> Any:
    """Return the same JSON with one value replaced."""
    if isinstance(value, dict) and value and draw(st.booleans()):
        key = draw(st.sampled_from(sorted(value)))
        return {**value, key: spoilt(value[key], draw)}
    if isinstance(value, list) and value and draw(st.booleans()):
        at = draw(st.integers(0, len(value) - 1))
        return [*value[:at], spoilt(value[at], draw), *value[at + 1 :]]
    return draw(JSON)


@st.composite
def damaged(draw: Any, name: str) -> tuple[Captured, ...]:
    """Return a captured tree with missing znodes, garbage in others, and unexpected children."""
    znodes = list(tree(name))
    for _ in range(draw(st.integers(1, 5))):
        at = draw(st.integers(0, len(znodes) - 1))
        znode = znodes[at]
        match draw(st.sampled_from(("gone", "bytes", "cut", "json", "child", "owner"))):
            case "gone":
                znodes = [each for each in znodes if not f"{each.path}/".startswith(f"{znode.path}/")] or znodes
            case "bytes":
                znodes[at] = replace(znode, value=draw(st.none() | st.binary(max_size=40)))
            case "cut":
                znodes[at] = replace(znode, value=(znode.value or b"")[: draw(st.integers(0, 60))])
            case "json":
                try:
                    value = json.loads(znode.value or b"")
                except ValueError:
                    value = None
                znodes[at] = replace(znode, value=json.dumps(spoilt(value, draw)).encode(errors="replace"))
            case "child":
                text = st.text(
                    st.characters(exclude_characters="/\0", exclude_categories=["Cs"]), min_size=1, max_size=30
                )
                child = draw(text | st.sampled_from(("-1", "x-0000000001", "a,b,c", "%%", "a:b:c")))
                znodes.append(replace(znode, path=f"{znode.path}/{child}"))
            case "owner":
                znodes[at] = replace(znode, owner=draw(st.integers(0, 2**63 - 1)))
    return tuple({one.path: one for one in znodes}.values())


@pytest.mark.long
@pytest.mark.parametrize("name", names())
@settings(max_examples=15, suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large])
@given(st.data())
def test_applications_handle_any_data(name: str, data: st.DataObject) -> None:
    znodes = data.draw(damaged(name))
    for status in asyncio.run(statuses_of(znodes)):
        assert isinstance(status.model, Model)
        assert status.model.summary
        assert rendered(status)


@pytest.mark.slow
@pytest.mark.parametrize("name", names())
async def test_every_application_has_a_page(name: str) -> None:
    for status in await statuses_of(tree(name)):
        assert status.summary in rendered(status).replace("&#44;", ",").replace("&#46;", ".")


def test_every_type_has_a_template_and_says_what_its_znodes_are() -> None:
    assert all(kind.meanings and kind.name.isalnum() for kind in application_types().values())
