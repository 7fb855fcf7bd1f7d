"""Crawls of real trees: complete, within constant memory, gentle on servers, and robust against errors."""

from __future__ import annotations

import asyncio
import contextlib
import time
import tracemalloc
from collections.abc import AsyncIterator, Callable
from types import SimpleNamespace

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.network.faults import Proxy
from tests.support.servers.reading import reading
from tests.support.servers.trees import Tree, delete_tree, secret_in
from tests.support.servers.txnlog import written_since
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import until
from zkdash.zookeeper import ReplyTooLarge
from zkdash.zookeeper.crawl import Batch, CrawlStopped, crawl, crawl_with_client
from zkdash.zookeeper.features import NO_FEATURES
from zkdash.zookeeper.frontier import Frontier
from zkdash.zookeeper.read_only_client import ReadOnlyClient
from zkdash.zookeeper.states import Connected, Signal

pytestmark = pytest.mark.gate

BY = pytest.mark.parametrize("way", ["as the server can", "without MultiRead"])
DATA = pytest.mark.parametrize("data", [False, True], ids=["names", "data"])
SLOW_RATE = 5000
"""At this rate, a crawl of a few thousand znodes takes several sets."""


@contextlib.asynccontextmanager
async def reading_by(way: str, hosts: str, **options: object):
    async with reading(hosts, **options) as client:
        if way == "without MultiRead":
            client.features.note_unimplemented()
            assert await client.features.get() == NO_FEATURES
        yield client


async def everything(client: ReadOnlyClient, root: str, **options: object) -> list[Batch]:
    return [
        batch async for batch in crawl_with_client(client, root, "/", **{"rate_limit": None, "data": False} | options)
    ]


def paths_of(batches: list[Batch]) -> list[str]:
    return [path for batch in batches for path in batch.paths]


def grow(tree: Tree, folders: int, items: int, value: bytes = b"x") -> set[str]:
    """Create directories with znodes. Returns all paths."""
    made = {"/", *(f"/f{number}" for number in range(folders))}
    for number in range(folders):
        transaction = tree.client.transaction()
        transaction.create(f"{tree.root}/f{number}", value)
        for item in range(items):
            transaction.create(f"{tree.root}/f{number}/i{item}é", value)
            made.add(f"/f{number}/i{item}é")
        assert not [one for one in transaction.commit() if isinstance(one, Exception)]
    return made


@pytest.fixture(scope="module")
def forest(tree_of_file: Tree) -> set[str]:
    """The paths of 30 directories with 70 znodes each, in the tree of this file."""
    return grow(tree_of_file, 30, 70, b"value")


@pytest.mark.main_way
@BY
@DATA
async def test_every_znode_is_read_once_parents_first_and_nothing_is_written(
    tree_of_file: Tree, forest: set[str], way: str, data: bool
) -> None:
    tree, made = tree_of_file, forest
    async with reading_by(way, tree.server.address) as client:
        zxid = tree.server.zxid()
        batches = await everything(client, tree.root, data=data)
        assert written_since(tree.server, zxid) == []
    paths = paths_of(batches)
    assert len(paths) == len(made)
    assert set(paths) == made
    place = {path: number for number, path in enumerate(paths)}
    assert all(place[path.rpartition("/")[0] or "/"] < place[path] for path in paths if path != "/")
    children = dict(zip(paths, [number for batch in batches for number in batch.children], strict=True))
    assert (children["/"], children["/f0"], children["/f0/i0é"]) == (30, 70, 0)
    if data:
        values = dict(zip(paths, [value for batch in batches for value in batch.data], strict=True))
        assert values == {path: b"" if path == "/" else b"value" for path in made}
        assert all(stat.dataLength == 5 for batch in batches for stat in batch.stats[1:])
    last = batches[-1].progress
    assert (last.znodes, last.failed, last.gone) == (len(made), 0, 0)
    assert last.rate > 0
    if last.total is not None:
        assert (last.total, last.left_s) == (len(made), 0.0)


@BY
@DATA
async def test_unreadable_znodes_are_reported_and_the_rest_read(tree: Tree, way: str, data: bool) -> None:
    tree.make("/a/b")
    with secret_in(tree) as secret:
        async with reading_by(way, tree.server.address) as client:
            batches = await everything(client, tree.root, data=data)
            assert set(paths_of(batches)) == {"/", "/a", "/a/b"}
            ((path, error),) = [one for batch in batches for one in batch.failed]
            assert path == secret
            assert isinstance(error, NoAuthError)
            assert batches[-1].progress.failed == 1
            with pytest.raises(NoAuthError):
                await everything(client, f"{tree.root}{secret}", data=data)


@BY
@DATA
async def test_crawl_of_a_missing_root_fails(tree: Tree, way: str, data: bool) -> None:
    async with reading_by(way, tree.server.address) as client:
        with pytest.raises(NoNodeError):
            await everything(client, f"{tree.root}/none", data=data)


async def test_tree_of_two_hundred_levels_is_crawled(tree: Tree) -> None:
    tree.make("/level" * 200)
    expected = ["/", *("/level" * number for number in range(1, 201))]
    async with reading(tree.server.address) as client:
        assert paths_of(await everything(client, tree.root)) == expected
        assert paths_of(await everything(client, tree.root, data=True)) == expected


@BY
@DATA
async def test_znodes_deleted_during_a_crawl_are_counted(tree: Tree, way: str, data: bool) -> None:
    made = grow(tree, 12, 200)
    async with reading_by(way, tree.server.address) as client:
        seen: list[str] = []
        there = True
        async with contextlib.aclosing(
            crawl_with_client(client, tree.root, "/", data=data, rate_limit=SLOW_RATE)
        ) as batches:
            async for batch in batches:
                if there and len(seen) > 1:
                    there = False
                    await asyncio.to_thread(delete_tree, tree.client, f"{tree.root}/f0")
                    await asyncio.to_thread(delete_tree, tree.client, f"{tree.root}/f11")
                seen += batch.paths
                progress = batch.progress
        assert progress.gone > 0
        assert len(seen) == len(set(seen)) == progress.znodes
        assert {path for path in made if not path.startswith(("/f0/", "/f11"))} <= {*seen, "/f0"}


async def test_large_values_come_in_small_batches(tree: Tree) -> None:
    for number in range(30):
        tree.make(f"/big/{number}", bytes(400_000))
    async with reading(tree.server.address) as client:
        batches = await everything(client, tree.root, data=True)
        assert len(paths_of(batches)) == 32
        assert max(sum(map(len, batch.data)) for batch in batches) == 400_000


async def test_list_of_children_longer_than_jute_maxbuffer_is_read(tree: Tree) -> None:
    """ZooKeeper sends larger replies than its own clients accept; the next test covers those that zkdash rejects."""
    name = "n" * 230
    for begin in range(0, 6000, 1000):
        transaction = tree.client.transaction()
        for number in range(begin, begin + 1000):
            transaction.create(f"{tree.root}/{name}{number}", b"")
        transaction.commit()
    async with reading(tree.server.address) as client:
        signals = client._connection.connection_number
        assert len(await client.get_children_async(tree.root)) == 6000
        assert len(paths_of(await everything(client, tree.root, data=True))) == 6001
        assert client._connection.connection_number == signals


@BY
async def test_oversized_replies_are_split_and_oversized_znodes_named(
    tree: Tree, way: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = grow(tree, 12, 3, bytes(1000))
    tree.make("/huge", bytes(20_000))
    monkeypatch.setattr("zkdash.zookeeper.frames.MAX_FRAME_BYTES", 8_000)
    signals: list[Signal] = []
    async with reading_by(way, tree.server.address, signals=signals) as client:
        batches = await everything(client, tree.root, data=True)
        assert set(paths_of(batches)) == made
        ((path, error),) = [one for batch in batches for one in batch.failed]
        assert path == "/huge"
        assert isinstance(error, ReplyTooLarge)
        assert "jute.maxbuffer" in str(error)
        assert [type(one) for one in signals] == [Connected]


async def read_on(batches: AsyncIterator[Batch], seen: list[str]) -> None:
    """Read the rest of a crawl, and add its paths to `seen`."""
    async for batch in batches:
        seen += batch.paths


async def test_interrupted_crawls_report_progress_and_resume(own_server: ZooKeeperServer) -> None:
    with kazoo_client(own_server.address) as writer:
        writer.create("/t", b"")
        made = grow(Tree(own_server, writer, "/t"), 20, 100)
    async with reading(own_server.address) as of_names, reading(own_server.address) as of_data:
        crawls = {
            client: crawl_with_client(client, "/t", "/", data=client is of_data, rate_limit=SLOW_RATE)
            for client in (of_names, of_data)
        }
        seen: dict[ReadOnlyClient, list[str]] = {of_names: [], of_data: []}
        for client, batches in crawls.items():
            while len(seen[client]) <= 500:
                seen[client] += (await anext(batches)).paths
        own_server.kill()
        rests = (read_on(batches, seen[client]) for client, batches in crawls.items())
        ends = await asyncio.gather(*rests, return_exceptions=True)
        own_server.start()
        for client, stopped in zip(crawls, ends, strict=True):
            assert isinstance(stopped, CrawlStopped)
            assert "the connection was lost" in str(stopped)
            assert stopped.progress.znodes == len(seen[client])
            await until(lambda client=client: client.connected, 10)
            rest = paths_of(await everything(client, "/t", data=client is of_data, resume=stopped.rest))
            assert len(seen[client]) + len(rest) == len(made)
            assert {*seen[client], *rest} == made


@pytest.mark.usefixtures("forest")
async def test_crawl_stops_if_the_connection_is_lost_between_two_requests(
    tree_of_file: Tree, proxy: Callable[..., Proxy], monkeypatch: pytest.MonkeyPatch
) -> None:
    network = proxy(tree_of_file.server.address)
    async with reading(network.address) as client:

        async def lose(*_: object) -> None:
            if asked:
                await until(lambda: not client._pending, 10, "the reply to the last request")
                network.refuse()
                await until(lambda: not client.connected, 10, "the loss")
            asked.append(True)

        asked: list[bool] = []
        monkeypatch.setattr(client.crawls, "pace", lose)
        async with asyncio.timeout(patience_s()):
            with pytest.raises(CrawlStopped) as stopped:
                await everything(client, tree_of_file.root)
    assert stopped.value.disconnected


async def test_crawl_that_was_cancelled_while_it_waited_for_its_rate_limit_misses_nothing(
    tree_of_file: Tree, forest: set[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    tree, seen, waits = tree_of_file, list[str](), asyncio.Event()
    async with reading(tree.server.address) as client:

        async def wait(*_: object) -> None:
            if len(seen) > 100:
                waits.set()
                await asyncio.Event().wait()

        rest = Frontier(tree.root, "/", data=False)
        with monkeypatch.context() as slow:
            slow.setattr(client.crawls, "pace", wait)
            crawling = asyncio.ensure_future(
                read_on(crawl_with_client(client, tree.root, "/", data=False, rate_limit=SLOW_RATE, resume=rest), seen)
            )
            await waits.wait()
            crawling.cancel()
            await asyncio.wait([crawling])
        seen += paths_of(await everything(client, tree.root, resume=rest))
    assert sorted(seen) == sorted(forest)


async def test_crawls_of_one_cluster_run_one_after_the_other(tree_of_file: Tree, forest: set[str]) -> None:
    tree = tree_of_file
    async with reading(tree.server.address) as client:
        first = crawl_with_client(client, tree.root, "/", data=False)
        await anext(first)
        second = asyncio.ensure_future(everything(client, tree.root))
        assert await client.get_children_async(tree.root), "others are not kept waiting"
        assert not second.done()
        await first.aclose()
        assert len(paths_of(await second)) == len(forest)
        third = asyncio.ensure_future(everything(client, tree.root, rate_limit=100))
        await asyncio.sleep(0)
        third.cancel()
        with pytest.raises(asyncio.CancelledError):
            await third
        assert len(paths_of(await everything(client, tree.root))) == len(forest)


async def test_crawl_respects_its_rate_limit(tree_of_file: Tree, forest: set[str]) -> None:
    async with reading(tree_of_file.server.address) as client:
        began = time.monotonic()
        await everything(client, tree_of_file.root, rate_limit=4000)
        assert time.monotonic() - began > len(forest) / 4000 - 0.1


async def test_memory_does_not_grow_with_the_tree(tree: Tree) -> None:
    grow(tree, 10, 900, b"")
    async with reading(tree.server.address) as client:
        tracemalloc.start()
        try:
            async with contextlib.aclosing(crawl_with_client(client, tree.root, "/", data=False)) as batches:
                async for _ in batches:
                    pass
            assert tracemalloc.get_traced_memory()[1] < 2_000_000
        finally:
            tracemalloc.stop()


async def test_crawl_returns_paths_relative_to_the_cluster(tree: Tree) -> None:
    tree.make("/a/b")
    async with reading(tree.server.address) as client:
        container = SimpleNamespace(
            ZooKeeper=SimpleNamespace(Client=client),
            _to_server_path=lambda path: tree.root + path,
            max_unasked_children=100,
        )
        assert paths_of([batch async for batch in crawl(container, "/a", data=False)]) == ["/a", "/a/b"]
