"""Every built-in type goes through its life cycle on a real server, and zkdash restarts between all steps."""

from __future__ import annotations

import asyncio
import os
import re
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from tests.support.processes.zkdash_process import REPO
from tests.support.servers.replay import Captured
from tests.support.servers.replay import tree as captured_tree
from tests.support.servers.trees import Tree, delete_tree
from tests.support.until import block_until
from tests.support.website.api import fits_document
from tests.support.website.site import Site, running_site
from tests.support.website.watching import watched
from zkdash.apps.application import application_types
from zkdash.apps.service import ApplicationService
from zkdash.common.events import Cause
from zkdash.common.sentences import Sentence
from zkdash.config.rules import RuleConfig, RulesConfig
from zkdash.demo import free_port, spawn, stop_process
from zkdash.platform import Platform

UNAVAILABLE = "app-unavailable critical"
MISSING = "app-member-missing warning"
RULES = RulesConfig({"app-unavailable": RuleConfig(for_s=0), "app-member-missing": RuleConfig(for_s=0)}, {})
NO_READING = [make_acl("world", "anyone", write=True, create=True, delete=True, admin=True)]


@dataclass(frozen=True)
class Row:
    """`old_name` matches a member in paths and data. `when_dead` are the alerts once all members have gone."""

    tree: str
    old_name: str
    new_name: str
    when_dead: tuple[str, ...]
    leaves_traces: bool = True
    without: str = "nothing"


TABLE = {
    "asab": Row("", "", "", (MISSING,)),
    "bookkeeper": Row("bookkeeper-pulsar", "26061", "26062", (MISSING, UNAVAILABLE)),
    "clickhouse": Row("clickhouse", "ch2|18512", "18513", (MISSING, UNAVAILABLE)),
    "discovery": Row("dubbo-services", "18401", "18402", (MISSING,), leaves_traces=False),
    "druid": Row("druid", r"10\.0\.1\.4", "10.0.1.9", (UNAVAILABLE,)),
    "dubbo": Row("dubbo", "18401", "18402", (MISSING,)),
    "flink": Row("flink", "latch-0000000004", "latch-0000000005", (UNAVAILABLE,)),
    "hadoop": Row("hadoop-hdfs", "nn2", "nn3", (UNAVAILABLE,)),
    "hbase": Row("hbase", "16120", "16121", (UNAVAILABLE,)),
    "helix": Row("helix", "db3", "db4", (MISSING, UNAVAILABLE)),
    "hiveserver2": Row("hiveserver2", "hs2", "hs3", (UNAVAILABLE,)),
    "kafka": Row("kafka", r"(?<=ids/)3$|(?<=[\[,:])3(?=[\],}])", "4", (MISSING, UNAVAILABLE)),
    "locks": Row("kazoo", "__lock__0000000002", "__lock__0000000003", (), leaves_traces=False),
    "nifi": Row("nifi", "nifi2", "nifi3", (UNAVAILABLE,)),
    "patroni": Row("patroni", "pg1", "pg4", (UNAVAILABLE,), without="/status|/config"),
    "pulsar": Row("pulsar", "26299", "26300", (UNAVAILABLE,)),
    "solr": Row("solr", "18982", "18983", (MISSING, UNAVAILABLE)),
    "spark": Row("spark", "latch-0000000001", "latch-0000000002", (UNAVAILABLE,)),
}


class Replay:
    """A captured application below /NAME."""

    def __init__(self, tree: Tree, name: str) -> None:
        self.client = tree.client
        self.root = f"{tree.root}/{name}"
        self.row = TABLE[name]
        self.znodes: list[Captured] = []
        self.client.ensure_path(self.root)
        if self.row.tree:
            self.znodes = [
                znode for znode in captured_tree(self.row.tree) if not re.search(self.row.without, znode.path)
            ]
            self._create([znode for znode in self.znodes if not znode.owner])

    def _create(self, znodes: list[Captured]) -> None:
        requests = [
            self.client.create_async(self.root + one.path, one.value, ephemeral=bool(one.owner)) for one in znodes
        ]
        for request in requests:
            request.get()

    def start(self) -> None:
        self._create([znode for znode in self.znodes if znode.owner])

    def stop(self) -> None:
        for request in [self.client.delete_async(self.root + znode.path) for znode in self.znodes if znode.owner]:
            request.get()

    def replace_member(self) -> None:
        """Move a member's work to one with another name, as its application would."""
        old, new = self.row.old_name, self.row.new_name
        renamed = [
            replace(one, path=re.sub(old, new, one.path), value=re.sub(old.encode(), new.encode(), one.value or b""))
            for one in self.znodes
        ]
        assert [(one.path, one.value) for one in renamed] != [(one.path, one.value or b"") for one in self.znodes]
        for child in self.client.get_children(self.root):
            delete_tree(self.client, f"{self.root}/{child}")
        self.znodes = renamed
        self._create(renamed)

    def set_acls(self, acls: list[Any]) -> None:
        paths = [self.root + znode.path for znode in self.znodes if not znode.owner]
        for request in [self.client.set_acls_async(path, acls) for path in paths]:
            request.get()


class AsabServices(Replay):
    """Real microservices, each in its own process."""

    def __init__(self, tree: Tree, folder: Path) -> None:
        super().__init__(tree, "asab")
        self.address = tree.server.address
        self.folder = folder
        self.processes: dict[str, Any] = {}
        self.client.ensure_path(f"{self.root}/asab/run")
        self.znodes = [Captured(path, b"", 0, 0, 0) for path in ("/asab", "/asab/run")]

    def run_only(self, *instances: str) -> None:
        for instance in self.processes.keys() - set(instances):
            stop_process(self.processes.pop(instance))
        for instance in set(instances) - self.processes.keys():
            module = "tests.support.servers.microservice"
            command = [sys.executable, "-m", module, self.address, str(free_port()), f"{self.root}/asab"]
            names = {"INSTANCE_ID": instance, "SERVICE_ID": instance.partition("-")[0]}
            with (self.folder / f"{instance}.log").open("wb") as log:
                environment = {**os.environ, **names, "PYTHONPATH": str(REPO)}
                self.processes[instance] = spawn(command, folder=self.folder, output=log, environment=environment)
        block_until(lambda: len(self.client.get_children(f"{self.root}/asab/run")) == len(instances), "the services")

    def start(self) -> None:
        self.run_only("billing-1", "parser-1")

    def stop(self) -> None:
        self.run_only()

    def replace_member(self) -> None:
        self.run_only("billing-2", "parser-1")


@pytest.fixture
def applications(tree: Tree, tmp_path: Path) -> Iterator[list[Replay]]:
    services = AsabServices(tree, tmp_path)
    replays = [Replay(tree, name) for name in TABLE if name != "asab"]
    for replay in replays:
        replay.start()
        replay.stop()
    try:
        yield [services, *replays]
    finally:
        for application in (services, *replays):
            application.set_acls(OPEN_ACL_UNSAFE)
        services.stop()


@asynccontextmanager
async def new_zkdash(folder: Path, tree: Tree) -> AsyncIterator[Site]:
    """Run zkdash with a cluster for each type. A site gets them after its start, so it loads the alerts then."""
    async with AsyncExitStack() as clusters:
        clusters.enter_context(patch.object(Platform, "_close_incidents_of_unwatched_clusters"))
        site = await clusters.enter_async_context(running_site(folder))
        site.platform.config = replace(site.platform.config, rules=RULES)
        for name in TABLE:
            await clusters.enter_async_context(watched(site, name, tree, f"/{name}", session_timeout_s=30.0))
        await site.platform._load_rules()
        yield site


async def observe(site: Site) -> dict[str, tuple[str, tuple[str, ...]]]:
    """Read all clusters, and return the status and the firing alerts of each application."""
    platform = site.platform
    for name in TABLE:
        await ApplicationService.refresh_if_older(platform.apps, name)
        platform.app_rules.evaluate_rules(name, platform.apps.latest(name))
    await site.settled()

    alerts = (await fits_document(site, "/api/v1/incidents?open=1"))["incidents"]
    observed = {}
    for name in TABLE:
        listed = (await fits_document(site, f"/api/v1/clusters/{name}/apps"))["applications"]
        status = next((one["status"] for one in listed if one["app"] == name), "unlisted")
        own = [one for one in alerts if one["cluster"] == name and one["rule"].startswith("app-") and one["firing"]]
        observed[name] = status, tuple(sorted(f"{one['rule']} {one['severity']}" for one in own))
    return observed


def expect(status: str, *, is_alerting: bool = False, locks: str = "") -> dict[str, tuple[str, tuple[str, ...]]]:
    expected = {name: (status, row.when_dead if is_alerting else ()) for name, row in TABLE.items()}
    return expected | {"locks": (locks or status, ())}


def test_table_has_every_type() -> None:
    assert TABLE.keys() == application_types().keys()


@pytest.mark.long
async def test_every_type_goes_through_the_life_cycle(tree: Tree, applications: list[Replay], tmp_path: Path) -> None:
    async def change_all(method: str, *arguments: object) -> None:
        for application in applications:
            await asyncio.to_thread(getattr(application, method), *arguments)

    async def observe_after_restart() -> dict[str, tuple[str, tuple[str, ...]]]:
        async with new_zkdash(tmp_path, tree) as site:
            return await observe(site)

    never_alive = {name: ("inactive" if row.leaves_traces else "unlisted", ()) for name, row in TABLE.items()}
    assert await observe_after_restart() == never_alive

    await change_all("start")
    alive = await observe_after_restart()
    assert alive.pop("asab") in {("ok", ()), ("problem", ())}  # its services soon ask for attention
    assert alive == {name: ("ok", ()) for name in alive}

    await change_all("replace_member")
    replaced = await observe_after_restart()
    assert replaced.pop("asab") in {("ok", ()), ("problem", ())}
    assert replaced == alive

    await change_all("stop")
    assert await observe_after_restart() == expect("missing", is_alerting=True, locks="unlisted")

    await change_all("set_acls", NO_READING)
    async with new_zkdash(tmp_path, tree) as site:
        assert await observe(site) == expect("not-checked", is_alerting=True, locks="unlisted")
        for name in TABLE.keys() - {"locks"}:
            async with site.client.post(f"/api/v1/clusters/{name}/apps/{name}/retire", json={"by": "ada"}) as response:
                assert (await response.json())["retired"]["by"] == "ada"
        assert await observe(site) == expect("retired", locks="unlisted")

        events = await site.platform.events.find(limit=1000)
        endings = [Sentence.from_json(event.reason_phrases) for event in events if event.cause is Cause.RESOLVED]
        assert [ending.is_unwatched for ending in endings] == [True] * sum(len(row.when_dead) for row in TABLE.values())

    await change_all("set_acls", OPEN_ACL_UNSAFE)
    assert await observe_after_restart() == expect("retired", locks="unlisted")

    await change_all("start")
    alive_again = await observe_after_restart()
    assert alive_again.pop("asab") in {("ok", ()), ("problem", ())}
    assert alive_again == alive

    await change_all("stop")
    assert await observe_after_restart() == expect("missing", is_alerting=True, locks="unlisted")
