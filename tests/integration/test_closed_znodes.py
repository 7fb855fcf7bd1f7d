"""From 3.8.4 and 3.9.2 on, servers also refuse the stat of a znode that zkdash may not read."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from tests.support.fakes.bus import Bus
from tests.support.until import until
from tests.znodes.test_reader import reader_for
from zkdash.config.clusters import ClusterConfig
from zkdash.znodes.children import ChildrenReader
from zkdash.zookeeper import bulk_reads
from zkdash.zookeeper.admin.stats import find_zookeeper_version
from zkdash.zookeeper.container import ClusterContainer

pytestmark = pytest.mark.gate


@pytest.fixture
async def container(tree, monkeypatch):
    """A cluster with the znode /closed. An older server is asked for its data instead of its stat, which it refuses."""
    closed = tree.root + tree.make("/closed", acl=[make_acl("world", "anyone", admin=True)])
    config = ClusterConfig("prod", (("127.0.0.1", tree.server.client_port),), path=tree.root, session_timeout_s=30)
    container = ClusterContainer(SimpleNamespace(App=Bus(), ProactorService=None), config)
    container.start()
    await until(container.is_connected)

    if find_zookeeper_version(tree.server.send_four_letter_word("srvr")) < (3, 9, 2):
        client = container.ZooKeeper.Client
        exists = client.exists_async
        monkeypatch.setattr(client, "exists_async", lambda path: (client.get_async if path == closed else exists)(path))
    yield container
    await container._stop()
    tree.client.set_acls(closed, OPEN_ACL_UNSAFE)


async def test_refusal_does_not_reveal_a_hidden_znode(container):
    with pytest.raises(NoAuthError):
        await reader_for("/", cluster=container).stat("/closed")

    reader = reader_for("/other", cluster=container)
    assert await reader.stat("/closed") is None
    for read in (reader.data, reader.children, reader.acl, reader.count):
        with pytest.raises(NoNodeError):
            await read("/closed")


async def test_closed_znode_is_the_ancestor_of_a_missing_one(container):
    reader = reader_for("/", cluster=container)
    assert await ChildrenReader().find_existing_ancestor(reader, "/closed/missing") == "/closed"


async def test_closed_znode_does_not_hide_the_stats_of_large_siblings(container, tree, monkeypatch):
    if find_zookeeper_version(tree.server.send_four_letter_word("srvr")) < (3, 6, 0):
        pytest.skip("stats aren't read in bulk before 3.6")
    monkeypatch.setattr(bulk_reads, "MAX_STATS_REPLY_BYTES", 1)
    siblings = [tree.make(f"/{number}", b"data") for number in range(bulk_reads.ALWAYS_PREVIEWED + 1)]

    found = await bulk_reads.read_stats(container, [*siblings, "/closed"])

    assert (found.stats.keys(), found.refused) == (set(siblings), {"/closed"})
