"""Watches on real servers: shared between viewers, and restored after reconnecting."""

from __future__ import annotations

import asyncio
import itertools
import re
from collections.abc import AsyncIterator
from types import SimpleNamespace

import pytest

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.servers.reading import reading
from tests.support.servers.trees import Tree
from tests.support.servers.txnlog import written_since
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import until
from zkdash.zookeeper.admin.stats import find_zookeeper_version
from zkdash.zookeeper.container import watch
from zkdash.zookeeper.protocol import WatchMode
from zkdash.zookeeper.read_only_client import ReadOnlyClient
from zkdash.zookeeper.states import Connected, Signal
from zkdash.zookeeper.watches import MAX_QUEUED_CHANGES, ChangeKind, Subscription, ZnodeChange

pytestmark = pytest.mark.gate


@pytest.fixture(autouse=True)
def _patient_features(monkeypatch: pytest.MonkeyPatch) -> None:
    """Wait for a server's version. A server that tells it too late has only shallow watches for a minute."""
    monkeypatch.setattr("zkdash.zookeeper.features.ANSWER_TIMEOUT_S", patience_s())


@pytest.fixture
async def client(tree: Tree) -> AsyncIterator[ReadOnlyClient]:
    async with reading(tree.server.address) as one:
        yield one


@pytest.fixture
def persistent(zookeeper: ZooKeeperServer) -> bool:
    """Return whether the server supports persistent watches."""
    return find_zookeeper_version(zookeeper.send_four_letter_word("srvr")) >= (3, 6, 0)


@pytest.fixture
def modern(persistent: bool) -> None:
    if not persistent:
        pytest.skip("a server before 3.6 watches one znode at a time")


async def following(changes: Subscription) -> ZnodeChange:
    async with asyncio.timeout(patience_s()):
        return await anext(changes)


async def expect(changes: Subscription, *expected: tuple[ChangeKind, str]) -> None:
    assert [await following(changes) for _ in expected] == [ZnodeChange(*one) for one in expected]


async def watching(changes: Subscription) -> None:
    await expect(changes, (ChangeKind.GAP, changes.path))


async def do(function, *args: object, **options: object) -> None:
    await asyncio.to_thread(function, *args, **options)


def watches_on(tree: Tree) -> int:
    """Return the number of watches on the test's znodes. Earlier tests may have left others, which end soon."""
    answer = tree.server.send_four_letter_word("wchp")
    assert answer  # without watches, it's an empty line
    watched = re.findall(r"^(/.*)\n((?:\t.*\n)+)", answer, re.MULTILINE)
    return sum(sessions.count("\n") for path, sessions in watched if path.startswith(tree.root))


@pytest.mark.main_way
async def test_watch_reports_creation_changes_and_deletion(tree: Tree, client: ReadOnlyClient) -> None:
    path, kazoo = f"{tree.root}/a", tree.client
    zxid = tree.server.zxid()
    async with client.watches.subscribe(path) as changes:
        await watching(changes)
        assert written_since(tree.server, zxid) == []
        await do(kazoo.create, path, b"")
        await expect(changes, (ChangeKind.CREATED, path))
        await do(kazoo.set, path, b"1")
        await expect(changes, (ChangeKind.CHANGED, path))
        await do(kazoo.create, f"{path}/b", b"")
        await expect(changes, (ChangeKind.CHILDREN, path))
        await do(kazoo.delete, f"{path}/b")
        await expect(changes, (ChangeKind.CHILDREN, path))
        await do(kazoo.set, path, b"2")
        await expect(changes, (ChangeKind.CHANGED, path))
        await do(kazoo.delete, path)
        await expect(changes, (ChangeKind.DELETED, path))
        await do(kazoo.create, path, b"")
        await expect(changes, (ChangeKind.CREATED, path))
        await do(kazoo.delete, path)


async def test_read_after_the_last_change_returns_current_data(tree: Tree, client: ReadOnlyClient) -> None:
    path = tree.root + tree.make("/counter", b"0")
    async with client.watches.subscribe(path) as changes:
        await watching(changes)
        writing = asyncio.ensure_future(do(lambda: [tree.client.set(path, b"%d" % number) for number in range(1, 301)]))
        value = b""
        while value != b"300":
            assert (await following(changes)).kind in (ChangeKind.CHANGED, ChangeKind.GAP)
            value, _ = await client.get_async(path)
        await writing


@pytest.mark.main_way
@pytest.mark.usefixtures("modern")
async def test_subtree_needs_only_one_watch(tree: Tree, client: ReadOnlyClient) -> None:
    root = tree.root
    async with client.watches.subscribe(root, recursive=True) as changes:
        await watching(changes)
        assert not changes.shallow
        await do(tree.make, "/a/b/c")
        await do(tree.client.set, f"{root}/a/b", b"1")
        await do(tree.client.delete, f"{root}/a/b/c")
        await expect(
            changes,
            *((ChangeKind.CREATED, root + path) for path in ("/a", "/a/b", "/a/b/c")),
            (ChangeKind.CHANGED, f"{root}/a/b"),
            (ChangeKind.DELETED, f"{root}/a/b/c"),
        )
        assert watches_on(tree) == 1
    await until(lambda: watches_on(tree) == 0)


async def test_subtree_watch_is_refused_by_old_servers(tree: Tree, client: ReadOnlyClient, persistent: bool) -> None:
    async with client.watches.subscribe(tree.root, recursive=True) as changes:
        await watching(changes)
        assert changes.shallow is not persistent


async def test_ten_viewers_of_one_znode_share_one_watch(tree: Tree, client: ReadOnlyClient, persistent: bool) -> None:
    viewers = [client.watches.subscribe(tree.root) for _ in range(10)]
    for one in viewers:
        await watching(one)
    assert watches_on(tree) == 1
    for one in viewers[1:]:
        one.close()
    await do(tree.make, "/a")
    await expect(viewers[0], (ChangeKind.CHILDREN, tree.root))
    viewers[0].close()
    with pytest.raises(StopAsyncIteration):
        await anext(viewers[0])
    if persistent:
        await until(lambda: watches_on(tree) == 0)
    assert not client.watches._subscriptions_by_path


@pytest.mark.main_way
@pytest.mark.usefixtures("modern")
async def test_znode_and_subtree_can_be_watched_together(tree: Tree, client: ReadOnlyClient) -> None:
    root = tree.root
    tree.make("/a")
    async with client.watches.subscribe(root) as near, client.watches.subscribe(f"{root}/a") as below:
        await watching(near)
        await watching(below)
        async with client.watches.subscribe(root, recursive=True) as deep:
            await watching(deep)
            await watching(near)  # its watch was replaced, and a change may have been missed in between
            await do(tree.make, "/a/b")
            await expect(deep, (ChangeKind.CREATED, f"{root}/a/b"))
            await expect(below, (ChangeKind.CHILDREN, f"{root}/a"))
            await do(tree.make, "/c")
            await expect(deep, (ChangeKind.CREATED, f"{root}/c"))
            await expect(near, (ChangeKind.CHILDREN, root))
        await watching(near)
        assert client.watches._server_mode_by_path == {root: WatchMode.PERSISTENT, f"{root}/a": WatchMode.PERSISTENT}
        await do(tree.client.set, root, b"1")
        await expect(near, (ChangeKind.CHANGED, root))
        await do(tree.client.set, f"{root}/a", b"1")
        await expect(below, (ChangeKind.CHANGED, f"{root}/a"))


async def test_slow_subscriber_is_notified_of_a_gap(tree: Tree, client: ReadOnlyClient) -> None:
    path = tree.root + tree.make("/a")
    async with client.watches.subscribe(path) as slow, client.watches.subscribe(path) as quick:
        await watching(slow)
        await watching(quick)
        for _ in range(MAX_QUEUED_CHANGES):
            slow.queue_change(ZnodeChange(ChangeKind.CHANGED, path))
        await do(tree.client.set, path, b"1")
        await expect(quick, (ChangeKind.CHANGED, path))
        await expect(slow, (ChangeKind.GAP, path))
        await do(tree.client.set, path, b"2")
        await expect(slow, (ChangeKind.CHANGED, path))


async def test_watches_are_restored_after_an_outage_and_gaps_reported(own_server: ZooKeeperServer) -> None:
    """One session survives the outage, another one doesn't, and a third client has never been connected before."""
    paths = [f"/n{number}" for number in range(30)]
    with kazoo_client(own_server.address) as kazoo:
        for path in paths:
            kazoo.create(path, b"")
    async with (
        reading(own_server.address, session_timeout_s=30) as client,
        reading(own_server.address) as expired,
    ):
        changes = [client.watches.subscribe(path, recursive=path == "/n7") for path in paths]
        of_expired = [expired.watches.subscribe("/"), expired.watches.subscribe("/zookeeper")]
        for subscription in (*changes, *of_expired):
            await watching(subscription)
        sessions = client._session_id, expired._session_id
        own_server.kill()
        await until(lambda: not client.connected and not expired.connected)
        expired._reset_session()  # as after an expiry
        async with reading(own_server.address, connected=False) as new:
            of_new = new.watches.subscribe("/")
            own_server.start()
            for subscription in (*changes, *of_expired, of_new):
                await watching(subscription)
            assert client._session_id == sessions[0]
            assert expired._session_id != sessions[1]
            with kazoo_client(own_server.address) as kazoo:
                for path, subscription in itertools.islice(zip(paths, changes, strict=True), 10):
                    await do(kazoo.set, path, b"1")
                    await expect(subscription, (ChangeKind.CHANGED, path))
                await do(kazoo.create, "/a", b"")
            for subscription in (of_expired[0], of_new):
                await expect(subscription, (ChangeKind.CHILDREN, "/"))


async def test_thousands_of_changes_arrive(tree: Tree, client: ReadOnlyClient, persistent: bool) -> None:
    if not persistent:
        pytest.skip("a one-shot watch tells that something changed, not each change")
    async with client.watches.subscribe(tree.root, recursive=True) as changes:
        await watching(changes)

        def write() -> None:
            transactions = [tree.client.transaction() for _ in range(15)]
            for number, transaction in enumerate(transactions):
                for item in range(100):
                    transaction.create(f"{tree.root}/{number}-{item}", b"")
                transaction.commit()
            for number, transaction in enumerate(tree.client.transaction() for _ in range(15)):
                for item in range(100):
                    transaction.delete(f"{tree.root}/{number}-{item}")
                transaction.commit()

        writing = asyncio.ensure_future(do(write))
        seen = 0
        while seen < 3000:
            change = await following(changes)
            assert change.kind is not ChangeKind.GAP
            seen += 1
        await writing


async def test_a_container_watches_its_own_paths(tree: Tree, client: ReadOnlyClient) -> None:
    container = SimpleNamespace(config=SimpleNamespace(path=tree.root), ZooKeeper=SimpleNamespace(Client=client))
    async with watch(container, "/") as top, watch(container, "/a") as below:
        await expect(top, (ChangeKind.GAP, "/"))
        await expect(below, (ChangeKind.GAP, "/a"))
        await do(tree.make, "/a")
        await expect(top, (ChangeKind.CHILDREN, "/"))
        await expect(below, (ChangeKind.CREATED, "/a"))


async def test_no_session_is_lost_during_the_faults(tree: Tree) -> None:
    signals: list[Signal] = []
    async with reading(tree.server.address, signals=signals) as client:
        for recursive in (False, True, False):
            async with client.watches.subscribe(tree.root, recursive=recursive) as changes:
                await watching(changes)
        await client.get_children_async("/")
        assert [type(one) for one in signals] == [Connected]
