"""Servers with WatchManagerOptimized refuse persistent watches, and no server reports a changed ACL."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.fakes.bus import Bus
from tests.support.servers.reading import reading
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until, until
from tests.support.website.html import Page
from zkdash.apps.reading import ApplicationWatcher
from zkdash.apps.znode_rules import to_application
from zkdash.config.clusters import ClusterConfig
from zkdash.config.masking import MaskingConfig
from zkdash.config.rules import ZnodeRuleConfig, parse_znode_condition
from zkdash.features.znodes.watched import WatchedZnode
from zkdash.znodes.children import ChildrenReader
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.unrestricted import EVERYTHING
from zkdash.zookeeper.container import ClusterContainer
from zkdash.zookeeper.watches import ChangeKind

OPTIMIZED = {"zookeeper.watchManagerName": "org.apache.zookeeper.server.watch.WatchManagerOptimized"}
CLOSED = [make_digest_acl("owner", "secret", all=True)]


@pytest.fixture(scope="module")
def optimized(tmp_path_factory):
    with ZooKeeperServer(tmp_path_factory.mktemp("optimized"), properties=OPTIMIZED) as server:
        yield server


@pytest.fixture
def writer(optimized):
    with kazoo_client(optimized.address) as client:
        yield client


@pytest.fixture
def owner(tree):
    with kazoo_client(tree.address, auth_data=[("digest", "owner:secret")]) as client:
        client.create("/config", b"first")
        yield client
        client.set_acls("/config", OPEN_ACL_UNSAFE)


@pytest.fixture
async def container(tree):
    config = ClusterConfig("a", (("127.0.0.1", tree.server.client_port),), path=tree.root, session_timeout_s=30)
    container = ClusterContainer(SimpleNamespace(App=Bus(), ProactorService=None), config)
    container.start()
    await until(container.is_connected)
    yield container
    await container._stop()


def to_reader(container):
    return ClusterReader(container, EVERYTHING, MaskingConfig())


@pytest.mark.gate
@pytest.mark.parametrize("paths", [["/one"], ["/closed", "/two"]], ids=["addWatch", "setWatches2"])
async def test_changes_are_reported_by_one_shot_watches(optimized, writer, paths):
    for path in paths:
        writer.create(path, acl=CLOSED if path == "/closed" else None)

    async with reading(optimized.address) as client, asyncio.timeout(patience_s()):
        *_, changes = [client.watches.subscribe(path) for path in paths]
        assert (await anext(changes)).kind is ChangeKind.GAP
        for value in (b"1", b"2"):
            writer.set(paths[-1], value)
            assert (await anext(changes)).kind is ChangeKind.CHANGED


def test_rule_fires_and_the_recorder_says_that_it_cannot_record(optimized, writer, zkdash):
    writer.create("/workers/1", makepath=True)
    config = f"[zookeeper:c]\nservers = {optimized.address}\nrecord = /workers\n"
    dash = zkdash(config=config + "[rule:few]\npath = /workers\nwhen = children < 1\nfor = 1s\n").start()

    def read_changes():
        return Page(dash.get("/clusters/c/changes").text).text

    block_until(lambda: "refuses persistent watches" in read_changes(), "the recorder's problem")
    assert "No changes" not in read_changes()

    writer.delete("/workers/1")
    block_until(lambda: "few /workers" in str(dash.api("/incidents")), "the rule to fire")


async def test_open_znode_notices_that_its_acl_was_closed_and_opened(container, owner, monkeypatch):
    monkeypatch.setattr("zkdash.features.znodes.watched.CHECK_INTERVAL_S", 0.05)
    znode = WatchedZnode(lambda: to_reader(container), "/config")
    znode.start()
    await until(lambda: znode.version.number)

    owner.set_acls("/config", CLOSED)
    await until(lambda: znode.notice.read_error == "zkdash has no permission to read it")

    owner.set_acls("/config", OPEN_ACL_UNSAFE)
    await until(lambda: not znode.notice.read_error)
    znode.stop()


async def test_rule_notices_that_an_acl_was_closed(container, owner, monkeypatch):
    monkeypatch.setattr("zkdash.apps.reading.POLL_INTERVAL_S", 0.05)
    monkeypatch.setattr("zkdash.apps.reading.FULL_READ_INTERVAL_S", 0.1)
    rule = ZnodeRuleConfig(name="own", path="/config", condition=parse_znode_condition("data matches x"))
    application = to_application(rule)
    snapshots = []

    async def keep(snapshot):
        snapshots.append(snapshot)

    watcher = ApplicationWatcher(
        "a",
        clusters={"a": container},
        open_reads=lambda _container: to_reader(container).bulk(),
        get_application=lambda: application,
        on_snapshot=keep,
    )
    await until(lambda: watcher.is_current)

    owner.set_acls("/config", CLOSED)
    await until(lambda: snapshots[-1].znodes["/config"].error)
    watcher.stop()


async def test_cached_children_are_not_listed_after_the_acl_was_closed(container, owner):
    transaction = owner.transaction()
    for number in range(201):  # only longer lists are cached
        transaction.create(f"/config/{number}")
    transaction.commit()
    reader = ChildrenReader()
    await reader.read_names(to_reader(container), "/config")

    owner.set_acls("/config", CLOSED)

    with pytest.raises(NoAuthError):
        await reader.read_names(to_reader(container), "/config")
