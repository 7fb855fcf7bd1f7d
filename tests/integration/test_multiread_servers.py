"""Many reads in one request, and what a real server supports, in any version of ZooKeeper."""

from __future__ import annotations

import asyncio

import pytest
from kazoo.exceptions import ConnectionLoss, NoAuthError, NoNodeError, UnimplementedError
from kazoo.protocol.serialization import GetACL, GetChildren, GetData

from tests.support.deadlines import patience_s
from tests.support.servers.reading import reading
from tests.support.servers.trees import Tree, secret_in
from tests.support.servers.txnlog import written_since
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import until
from zkdash.config.clusters import ClusterConfig
from zkdash.zookeeper.admin.stats import find_zookeeper_version
from zkdash.zookeeper.bulk_reads import BulkReads
from zkdash.zookeeper.features import NO_FEATURES, Features
from zkdash.zookeeper.protocol import (
    AddWatch,
    GetAllChildrenNumber,
    MultiRead,
    RemoveWatches,
    SetWatches2,
    WatchMode,
)
from zkdash.zookeeper.service import temporary_container
from zkdash.zookeeper.states import Connected, Signal

pytestmark = pytest.mark.gate


def version_of(server: ZooKeeperServer) -> tuple[int, int, int]:
    version = find_zookeeper_version(server.send_four_letter_word("srvr"))
    assert version is not None
    return version


@pytest.fixture(autouse=True)
def _patient_features(monkeypatch: pytest.MonkeyPatch) -> None:
    """Wait for a server's version. A server that tells it too late counts as an old one."""
    monkeypatch.setattr("zkdash.zookeeper.features.ANSWER_TIMEOUT_S", patience_s())


@pytest.fixture
def modern(zookeeper: ZooKeeperServer) -> None:
    """Skip the test on a server before 3.6."""
    if version_of(zookeeper) < (3, 6, 0):
        pytest.skip("a server before 3.6 has none of this")


@pytest.mark.usefixtures("modern")
async def test_one_request_returns_data_children_and_individual_errors(tree: Tree) -> None:
    tree.make("/a", b"value")
    tree.make("/a/ä", None)
    with secret_in(tree) as secret:
        async with reading(tree.server.address) as client:
            root = tree.root
            names = (f"{root}/a", f"{root}/a/ä", f"{root}/none", f"{root}{secret}")
            asked = [GetData(path, None) for path in names] + [GetChildren(path, None) for path in names]
            results = await client.ask(MultiRead(asked))
            (value, stat), (nothing, _) = results[:2]
            assert (value, stat.numChildren, stat.dataLength) == (b"value", 1, 5)
            assert not nothing
            assert results[4:6] == [["ä"], []]
            assert [type(one) for one in results[2:4] + results[6:]] == [NoNodeError, NoAuthError] * 2
            assert (await client.get_async(f"{root}/a")) == (value, stat)


@pytest.mark.main_way
async def test_bulk_reads_are_the_same_without_multiread(tree: Tree) -> None:
    tree.make("/a", b"value")
    tree.make("/a/ä", None)
    config = ClusterConfig("c", (("127.0.0.1", tree.server.client_port),), path=tree.root)
    with secret_in(tree) as secret:
        async with temporary_container(config, patience_s()) as container:
            results = []
            for _ in range(2):
                reads = BulkReads(container)
                paths = ("/a", "/a/ä", "/none", secret)
                answers = [
                    await reads.data(paths),
                    await reads.children(paths),
                    *await reads.first_data_and_acls(paths),
                ]
                results.append([[type(one) if isinstance(one, Exception) else one for one in each] for each in answers])
                container.ZooKeeper.Client.features.note_unimplemented()
            assert results[0] == results[1]
            assert [value for value, _ in results[0][0][:2]] == [b"value", None]
            assert results[0][1][:3] == [["ä"], [], NoNodeError]


@pytest.mark.parametrize("multi_read", [True, False])
@pytest.mark.parametrize(
    ("interval_s", "voters", "most_pending"),
    [(1e6, 3, 64), (0.0, 1, 192), (0.0, 7, 55)],
    ids=["near", "distant", "distant, seven voters"],
)
async def test_pending_requests_of_all_exports_are_limited_by_distance_and_voters(
    tree: Tree, monkeypatch: pytest.MonkeyPatch, interval_s: float, voters: int, most_pending: int, multi_read: bool
) -> None:
    monkeypatch.setattr("zkdash.zookeeper.bulk_reads.GROUP_INTERVAL_S", interval_s)
    paths = ["/none" if number % 7 else "/" for number in range(500)]
    config = ClusterConfig("c", (("127.0.0.1", tree.server.client_port),), path=tree.root)
    async with temporary_container(config, patience_s()) as container:
        container.read_timeout_s = patience_s()
        client = container.ZooKeeper.Client
        client.connection.window.voter_count = voters
        if not multi_read:
            client.features.note_unimplemented()
        pending_counts = []
        call = client._call

        def call_and_count(*arguments: object) -> None:
            call(*arguments)
            pending_counts.append(sum(request.type in (GetData.type, GetACL.type) for request, _, _ in client._pending))

        async def read() -> None:
            reads = BulkReads(container)
            await reads.data(["/"])
            for answers in await reads.first_data_and_acls(paths):
                assert ["/none" if isinstance(answer, NoNodeError) else "/" for answer in answers] == paths

        monkeypatch.setattr(client, "_call", call_and_count)
        await asyncio.gather(read(), read())

    assert max(pending_counts) == most_pending


async def test_sessions_at_one_server_share_a_third_of_its_room_and_get_all_replies(tree):
    async with reading(tree.server.address) as first, reading(tree.server.address) as second:
        first._reset()  # as kazoo does when a session has expired
        replies = [client.exists_async(tree.root) for client in (first, second) for _ in range(300)]

        assert (len(first._pending), len(second._pending)) == (55, 1)
        assert all(await asyncio.gather(*replies))


async def test_requests_that_wait_for_room_fail_with_their_connection(tree):
    async with reading(tree.server.address) as client:
        replies = [client.exists_async(tree.root) for _ in range(300)]
        client.connection.drop_after_invalid_reply("a test")

        assert {type(reply) for reply in await asyncio.gather(*replies, return_exceptions=True)} == {ConnectionLoss}


@pytest.mark.usefixtures("modern")
async def test_bulk_reads_write_nothing(tree: Tree) -> None:
    path = tree.root
    async with reading(tree.server.address) as client:
        zxid = tree.server.zxid()
        await client.features.get()
        for request in (
            MultiRead([GetData(path, None), GetChildren(path, None)]),
            GetAllChildrenNumber(path),
            AddWatch(path, WatchMode.PERSISTENT),
            RemoveWatches(path),
            SetWatches2(client.last_zxid, (path,), ("/",)),
            RemoveWatches("/"),
        ):
            assert await client.ask(request) is not None
        assert written_since(tree.server, zxid) == []


@pytest.mark.usefixtures("modern")
async def test_a_thousand_znodes_in_one_request(tree: Tree) -> None:
    tree.make("/a", b"x" * 100)
    async with reading(tree.server.address) as client:
        results = await client.ask(MultiRead([GetData(f"{tree.root}/a", None)] * 1000))
        assert {value for value, _ in results} == {b"x" * 100}
        with pytest.raises(ValueError, match="at least one"):  # it could crash a ClickHouse Keeper
            await client.ask(MultiRead([]))


@pytest.mark.usefixtures("modern")
async def test_paths_that_exceed_jute_maxbuffer_together_are_read_in_several_requests(tree: Tree) -> None:
    config = ClusterConfig("c", (("127.0.0.1", tree.server.client_port),), path=tree.root)
    async with temporary_container(config, patience_s()) as container:
        session = container.connection.connection_number
        answers = await BulkReads(container).data(["/", *(f"/{'x' * 3000}{number}" for number in range(600))])
        assert [type(one) for one in answers[1:]] == [NoNodeError] * 600
        assert not isinstance(answers[0], Exception)
        assert container.connection.connection_number == session, "the server hangs up on requests of more than 1 MiB"


@pytest.mark.usefixtures("modern")
async def test_server_counts_the_znodes_of_a_subtree(tree: Tree) -> None:
    for path in ("/a/b/c", "/a/d"):
        tree.make(path)
    async with reading(tree.server.address) as client:
        assert await client.ask(GetAllChildrenNumber(f"{tree.root}/a")) == 3
        assert await client.ask(GetAllChildrenNumber(tree.root)) == 4
        assert await client.ask(GetAllChildrenNumber(f"{tree.root}/a/d")) == 0


async def test_server_features_follow_from_its_version(zookeeper: ZooKeeperServer) -> None:
    async with reading(zookeeper.address) as client:
        assert await client.features.get() == Features(*[version_of(zookeeper) >= (3, 6, 0)] * 3)


@pytest.fixture
def silent(tmp_path: str) -> ZooKeeperServer:
    """A server that answers no four-letter word but `ruok`."""
    with ZooKeeperServer(tmp_path / "silent", whitelist="ruok") as server:
        yield server


async def test_unknown_version_is_probed_outside_the_session(
    silent: ZooKeeperServer, zookeeper: ZooKeeperServer
) -> None:
    signals: list[Signal] = []
    async with reading(silent.address, signals=signals) as client:
        signals.clear()  # the first attempt to connect to a new server may time out
        found = await client.features.get()
        assert found == Features(*[version_of(zookeeper) >= (3, 6, 0)] * 3)
        assert await client.features.get() is found
        assert len(await client.get_children_async("/")) >= 1
        assert signals == [], "the session survives it"


async def test_refused_feature_is_not_tried_again(zookeeper: ZooKeeperServer) -> None:
    signals: list[Signal] = []
    async with reading(zookeeper.address, signals=signals) as client:
        before = await client.features.get()
        client.features.note_unimplemented()
        assert await client.features.get() == NO_FEATURES
        if not before.multi_read:
            with pytest.raises(UnimplementedError):
                await client.ask(MultiRead([]))
            await until(lambda: len([one for one in signals if isinstance(one, Connected)]) == 2)
            assert signals[0] == signals[-1], "the session survives it"


async def test_new_server_at_the_same_address_is_probed_again(own_server: ZooKeeperServer) -> None:
    async with reading(own_server.address) as client:
        first = await client.features.get()
        own_server.kill()
        await until(lambda: not client.connected)
        assert await client.features.get() == NO_FEATURES
        own_server.start()
        await until(lambda: client.connected, 10)
        assert await client.features.get() == first
