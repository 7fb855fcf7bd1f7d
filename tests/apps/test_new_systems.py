"""Druid, Dubbo 3, HiveServer2, NiFi, Pulsar and BookKeeper without some of their members."""

from __future__ import annotations

import json
import re
from typing import Any
from urllib.parse import quote

import pytest

from tests.support.builders.models import statuses_of
from tests.support.servers.replay import Captured, Replayed, tree
from tests.support.website.application_pages import rendered
from zkdash.apps.application import ApplicationStatus
from zkdash.apps.parsing import build_status
from zkdash.apps.reading import ApplicationReader
from zkdash.apps.search import SearchResult, add_known_applications
from zkdash.apps.systems.druid import Druid
from zkdash.apps.systems.hiveserver2 import SqlServers
from zkdash.apps.systems.nifi import NiFi
from zkdash.apps.systems.pulsar import Pulsar
from zkdash.common.events import Severity

MIGRATION = "/pulsar/pulsar/migration-coordinator/migration"


async def without(name: str, gone: str, more: dict[str, Any] | None = None, kind: str = "") -> ApplicationStatus:
    """Return the application in a tree in which the znodes that match `gone` are missing, and `more` are added."""
    new = [Captured(path, json.dumps(data).encode(), 0, 1, 0) for path, data in (more or {}).items()]
    znodes = [one for one in tree(name) if not gone or not re.search(gone, one.path)]
    (status,) = await statuses_of((*znodes, *new), kind or name)
    assert rendered(status)
    return status


@pytest.mark.parametrize(
    ("name", "gone", "problem"),
    [
        ("druid", "internal-discovery/BROKER/", "No broker is registered: queries fail."),
        ("druid", "internal-discovery/OVERLORD", "No overlord is registered: tasks can't start."),
        ("druid", "_COORDINATOR/", "No coordinator leader: segments aren't balanced or deleted."),
        ("hiveserver2", "^/hiveserver2/", "No instance is registered in /hiveserver2, so clients can't connect."),
        (
            "nifi",
            "Cluster Coordinator",
            "No cluster coordinator: nodes can't join, and flows can't be changed.",
        ),
        ("pulsar", "loadbalance/(brokers/|leader)", "No brokers are registered: all topics are unavailable."),
        ("pulsar", "^/pulsar/(loadbalance|namespace)", "No brokers are registered: all topics are unavailable."),
    ],
)
async def test_a_role_that_nobody_has_is_critical(name: str, gone: str, problem: str) -> None:
    assert (await without(name, "")).problems == ()
    (found,) = (await without(name, gone)).problems
    assert (found.text, found.severity) == (problem, Severity.CRITICAL)


async def test_leaders_are_the_first_in_their_elections() -> None:
    druid, nifi = (await without("druid", "")).model, (await without("nifi", "")).model
    assert isinstance(druid, Druid)
    assert {role.name: role.leader for role in druid.roles if role.leader is not None} == {
        "coordinator": "10.0.1.2:8081",
        "overlord": "10.0.1.2:8081",
    }
    assert isinstance(nifi, NiFi)
    assert (nifi.coordinator, nifi.primary) == ("nifi2.shop:11443", "nifi1.shop:11443")


async def test_the_last_worker_of_druid_is_missed() -> None:
    """Druid creates the znodes of all roles. Nobody needs a peon or an indexer there."""
    druid = await without("druid", "")
    assert isinstance(druid.model, Druid)
    assert "peon" not in {role.name for role in druid.model.roles}
    server = Replayed(tuple(one for one in tree("druid") if "MIDDLE_MANAGER/" not in one.path))
    for _ in range(2):  # it's still missing the next time
        snapshot = await ApplicationReader(druid.application).read(server)
        status = await build_status(druid.application, snapshot, druid)
        assert status is not None
        assert [one.text for one in status.problems] == ["No middle manager is registered: no tasks can run."]
        druid = status


async def test_registries_of_hiveserver2_are_no_locks() -> None:
    statuses = await statuses_of(tree("hiveserver2"))
    (model,) = [status.model for status in statuses]
    assert isinstance(model, SqlServers)
    assert [(one.address, one.version) for one in model.registries["/hiveserver2"]] == [
        ("hs1.shop:10000", "4.0.1"),
        ("hs2.shop:10000", "4.0.0"),
    ]


async def test_pulsar_names_the_owners_of_bundles_only_if_they_are_in_zookeeper() -> None:
    model = (await without("pulsar", "")).model
    assert isinstance(model, Pulsar)
    assert (model.bundles, model.unowned) == (16, 14)
    extensible = {"loadManagerClassName": "org.apache.pulsar.broker.loadbalance.extensions.ExtensibleLoadManagerImpl"}
    path = "/pulsar/loadbalance/brokers/10.0.0.3:8080"
    leader = {"/pulsar/loadbalance/extension/leader": {"serviceUrl": "http://10.0.0.3:8080"}}
    status = await without("pulsar", "brokers/|loadbalance/leader|^/pulsar/namespace", {path: extensible, **leader})
    assert isinstance(status.model, Pulsar)
    assert (status.model.unowned, status.model.leader, status.problems) == (None, "10.0.0.3:8080", ())


async def test_configuration_store_of_pulsar_has_no_locks() -> None:
    """Several Pulsar clusters can share it. It has no brokers, but each client of the metadata registers there."""
    shared = tuple(one for one in tree("pulsar") if re.match(r"/pulsar(/admin|/pulsar|$)", one.path))
    assert any("/participants/" in one.path for one in shared)
    assert await statuses_of(shared) == []


async def test_brokers_that_have_moved_from_zookeeper_to_oxia_are_not_missing() -> None:
    def state(phase: str) -> dict[str, Any]:
        return {MIGRATION: {"phase": phase, "targetUrl": "oxia://oxia:6648/shop"}}

    moved = await without("pulsar", "loadbalance/(brokers/|leader)", state("COMPLETED"))
    assert (moved.problems, moved.summary) == ((), "migrated to oxia://oxia:6648/shop")
    (failed,) = (await without("pulsar", "", state("FAILED"))).problems
    assert failed.text == "The migration to oxia://oxia:6648/shop has failed. The brokers still use ZooKeeper."


async def test_nothing_can_be_written_without_a_bookie() -> None:
    status = await without("bookkeeper-pulsar", "available/[0-9]", kind="bookkeeper")
    critical = [one.text for one in status.problems if one.severity is Severity.CRITICAL]
    assert critical == ["No writable bookies: writes will fail."]


async def test_ledgers_with_too_few_copies_are_counted() -> None:
    below = "/ledgers/underreplication"
    ledger = f"{below}/ledgers/0000/0000/0000/002a"
    paths = (below, f"{below}/ledgers", *(ledger.rsplit("/", depth)[0] for depth in (3, 2, 1)), ledger)
    more = dict.fromkeys((*paths, f"{ledger}/urL0000000042", f"{below}/disable"), "")
    (problem,) = (await without("bookkeeper", "", more)).problems
    assert problem.text == "1 ledger is under-replicated. AutoRecovery is disabled."


async def test_an_interface_of_dubbo_is_provided_by_the_instances_of_an_application() -> None:
    """With register-mode=instance, /dubbo names only the application, whose instances are in /services."""
    znodes = tuple(one for one in tree("dubbo") if "/providers/" not in one.path)
    (status,) = await statuses_of((*znodes, *tree("dubbo-services")), "dubbo")
    assert (status.problems, status.summary) == ((), "1 interface")
    (status,) = await statuses_of(znodes, "dubbo")
    assert [one.text for one in status.problems] == [
        "Shop$Stock has 1 consumer, but /services has no instance of shop-stock."
    ]


@pytest.mark.parametrize(
    ("consumer", "provider", "problem"),
    [
        ("group=eu&version=2", "group=eu&version=2", ""),
        ("group=*&version=*", "group=eu&version=2", ""),
        ("group=us,eu", "group=eu", ""),
        ("version=2", "default.version=2", ""),
        ("group=eu&version=2", "group=eu&version=1", "no provider has version 2 in group eu"),
        ("group=us", "group=eu", "no provider has the default version in group us"),
        ("", "version=1", "no provider has the default version in the default group"),
    ],
)
async def test_consumer_of_dubbo_needs_a_provider_of_its_group_and_version(
    consumer: str, provider: str, problem: str
) -> None:
    paths = ["/dubbo", "/dubbo/Stock"]
    for side, query in (("consumers", consumer), ("providers", provider)):
        paths += [f"/dubbo/Stock/{side}", f"/dubbo/Stock/{side}/{quote(f'dubbo://10.0.0.1/Stock?{query}', safe='')}"]
    status = await without("dubbo", ".", dict.fromkeys(paths))
    assert [one.text for one in status.problems] == ([f"Stock has 1 consumer, but {problem}."] if problem else [])


@pytest.mark.parametrize("registry", ["/kyuubi", "/sql"])
async def test_instances_of_kyuubi_before_1_8_1_are_found(registry: str) -> None:
    instance = Captured(f"{registry}/serviceUri=k1:10009;version=1.7.3;sequence=0000000001", b"k1:10009", 1, 1, 0)
    (status,) = await statuses_of((Captured(registry, b"", 0, 1, 3), instance))
    assert isinstance(status.model, SqlServers)
    assert [server.address for server in status.model.registries[registry]] == ["k1:10009"]
    assert status.problems == ()


async def test_name_nodes_that_have_both_shut_down_cleanly_are_missed() -> None:
    (before,) = await statuses_of(tree("hadoop-hdfs"), "hadoop")
    (application,) = add_known_applications(SearchResult((), complete=True), [before.application])
    server = Replayed(tuple(znode for znode in tree("hadoop-hdfs") if "/Active" not in znode.path))
    status = await build_status(application, await ApplicationReader(application).read(server), before)
    assert status is not None
    assert [problem.text for problem in status.problems] == ["No name node is active."]
