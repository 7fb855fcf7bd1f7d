"""No tree makes zkdash ask for a huge reply, and every answer is still whole and in its order."""

import ast
import asyncio
import contextlib
import random
from pathlib import Path

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.protocol.serialization import Exists

import zkdash
from tests.support.deadlines import patience_s
from tests.support.fakes.tree_server import cluster_with
from zkdash.config.masking import MaskingConfig
from zkdash.znodes.pages import Sort
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.sorting import Sorting
from zkdash.znodes.unrestricted import EVERYTHING
from zkdash.znodes.walk import TreeWalk
from zkdash.zookeeper import sized_reads
from zkdash.zookeeper.bulk_reads import BulkReads, read_stats, was_left_out
from zkdash.zookeeper.crawl import crawl
from zkdash.zookeeper.protocol import MultiRead
from zkdash.zookeeper.sized_reads import MAX_SET_BYTES, MAX_SET_SIZE, TARGET_BATCH_BYTES, choose_batch_size

MB = 1_000_000


def to_value(path, size):
    return path.encode().ljust(size, b".")[:size]


def number_values(sizes, parent=""):
    return {f"{parent}/{number:05}": to_value(f"{number}", size) for number, size in enumerate(sizes)}


@pytest.fixture
def shuffle_with(monkeypatch):
    return lambda seed: monkeypatch.setattr(sized_reads, "random", random.Random(seed))


def draw_sizes(chance, count):
    """Return the sizes of siblings: mostly small, with up to 12 MB of large ones at the end, the start or anywhere."""
    large = chance.choice([5_000, 80_000, 300_000, MB])
    large_count = min(count, chance.choice([0, 1, 12 * MB // large]))
    sizes = [chance.choice([0, 60, 900]) for _ in range(count - large_count)] + [large] * large_count
    chance.choice([list.sort, list.reverse, chance.shuffle])(sizes)
    return sizes


def draw_tree(chance):
    values, parents = {}, [""]
    for group in range(chance.randint(2, 4)):
        parent = f"{chance.choice(parents)}/group{group}"
        values[parent] = b""
        shape = chance.choice(["siblings", "siblings", "cousins", "lists", "chain"])
        if shape == "siblings":
            values |= number_values(draw_sizes(chance, chance.choice([20, 250, 300, 2500])), parent)
        elif shape == "cousins":  # each has one child
            for path, value in number_values(draw_sizes(chance, chance.choice([40, 400])), parent).items():
                values |= {path: b"", f"{path}/state": value}
        elif shape == "lists":
            name = "n" * chance.choice([10, 2000])
            for number in range(60):
                values[f"{parent}/{number}"] = b""
                values |= {f"{parent}/{number}/{name}{child}": b"" for child in range(0 if number < 15 else 60)}
        else:
            values |= {parent + "/k" * depth: b"x" for depth in range(1, 20)}
        parents.append(chance.choice([path for path in values if len(path) < 100]))
    return values


async def crawl_all(cluster, *, data):
    async with contextlib.aclosing(crawl(cluster, "/", data=data, rate_limit=None)) as batches:
        return [batch async for batch in batches]


@pytest.mark.gate
@pytest.mark.parametrize("seed", range(12))
async def test_trees_of_any_shape_are_read_whole_in_small_replies(seed, shuffle_with):
    shuffle_with(seed)
    values = {"/": b""} | draw_tree(random.Random(seed))
    async with cluster_with(values, has_multi_read=seed % 4 > 0) as (server, cluster):
        by_name = await crawl_all(cluster, data=False)
        by_data = await crawl_all(cluster, data=True)
        walk = TreeWalk(BulkReads(cluster), "/", data=True, acls=seed % 3 == 0)
        walked = [(znode.path, znode.value) async for batch in walk.read_batches() for znode in batch]

    assert sorted(path for batch in by_name for path in batch.paths) == sorted(values)
    assert sorted(pair for batch in by_data for pair in zip(batch.paths, batch.data, strict=True)) == sorted(
        values.items()
    )
    assert walked == sorted(values.items(), key=lambda pair: pair[0].split("/"))
    assert server.largest_reply < 4 * MB
    assert server.largest_burst < 9 * MB


async def test_few_znodes_are_read_by_their_stats_and_nothing_is_left_to_chance():
    values = number_values([40] * 240 + [MB] * 16)
    async with cluster_with(values) as (server, cluster):
        answers = await BulkReads(cluster).data(list(values))

    assert [value for value, _ in answers] == list(values.values())
    assert server.largest_burst < MB + 1000
    assert set(server.sent_values.values()) == {1}


@pytest.mark.gate
async def test_many_small_znodes_take_few_stats_and_keep_their_errors_in_place():
    values = number_values([100] * MAX_SET_SIZE)
    paths = [path if number % 100 else "/missing" for number, path in enumerate(values)]
    async with cluster_with(values) as (server, cluster):
        server.denied = {"/00001"}
        answers = await BulkReads(cluster).data(paths)

    expected = values | {"/missing": NoNodeError, "/00001": NoAuthError}
    assert [answer[0] if isinstance(answer, tuple) else type(answer) for answer in answers] == [
        expected[path] for path in paths
    ]
    assert sum(opcode == Exists.type for opcode, _ in server.requests) == sized_reads.SAMPLE_SIZE
    assert list(server.sent_values)[:50] != sorted(list(server.sent_values)[:50])


@pytest.mark.gate
@pytest.mark.parametrize("size", [2000, 300_000])
@pytest.mark.parametrize("with_acls", [False, True])
async def test_one_read_returns_no_more_than_fits_into_memory(size, with_acls):
    values = number_values([size] * (12 * MB // size))
    async with cluster_with(values) as (server, cluster):
        reads = BulkReads(cluster)
        answers = (await reads.first_data_and_acls([*values]))[0] if with_acls else await reads.first_data([*values])

    assert [value for value, _ in answers] == list(values.values())[: len(answers)]
    assert MAX_SET_BYTES / 3 < size * len(answers) < MAX_SET_BYTES + size
    assert size * server.sent_values.total() < MAX_SET_BYTES + TARGET_BATCH_BYTES


async def test_lists_of_parents_with_known_stats_need_no_further_stats():
    values = {f"/{number}": b"" for number in range(300)} | {f"/{number}/child": b"" for number in range(300)}
    async with cluster_with(values) as (server, cluster):
        reads = BulkReads(cluster)
        parents = list(values)[:300]
        stats = {path: stat for path, (_, stat) in zip(parents, await reads.data(parents), strict=True)}
        server.requests.clear()

        assert await reads.first_children(parents, stats) == [["child"]] * 300
        assert {opcode for opcode, _ in server.requests} == {MultiRead.type}


@pytest.mark.gate
@pytest.mark.parametrize("data", [False, True], ids=["names", "data"])
@pytest.mark.parametrize("short_count", [0, 40, 400])
async def test_lists_with_very_long_names_are_not_combined(short_count, data, shuffle_with):
    shuffle_with(short_count)
    values = {"/": b""}
    for parent in range(short_count + 60):
        name = "n" if parent < short_count else "n" * 30_000
        values |= {f"/{parent}": b""} | {f"/{parent}/{name}{child}": b"" for child in range(10)}
    async with cluster_with(values) as (server, cluster):
        batches = await crawl_all(cluster, data=data)

    assert sorted(path for batch in batches for path in batch.paths) == sorted(values)
    assert server.largest_reply < 2 * MB
    assert server.largest_burst < 5 * MB


async def test_values_that_are_left_out_are_not_downloaded_and_stay_denied():
    values = number_values([10, 5000, 5000, 5000])
    async with cluster_with(values) as (server, cluster):
        server.denied = {"/00002"}
        server.admin_only = {"/00003"}
        small, large, *denied = await BulkReads(cluster).data(list(values), max_value_bytes=1000)

    assert (small[0], was_left_out(*small)) == (values["/00000"], False)
    assert (large[1].dataLength, was_left_out(*large)) == (5000, True)
    assert list(map(type, denied)) == [NoAuthError] * 2
    assert list(server.sent_values) == ["/00000"]


async def test_page_has_all_stats_and_the_values_of_its_first_and_its_smallest_znodes():
    values = number_values([900_000] + [40] * 150 + [20_000] + [900_000] * 20)
    async with cluster_with(values) as (server, cluster):
        found = await read_stats(cluster, list(values))

    assert {path: stat.dataLength for path, stat in found.stats.items()} == {
        path: len(value) for path, value in values.items()
    }
    assert found.values == dict(list(values.items())[:153])
    assert set(server.sent_values) == set(found.values)


async def test_crawl_reads_no_further_while_its_caller_is_busy():
    values = number_values([100] * 3000)
    async with (
        cluster_with(values) as (server, cluster),
        contextlib.aclosing(crawl(cluster, "/", data=True, rate_limit=5000)) as batches,
    ):
        seen_count = 0
        while seen_count < 2:
            seen_count += len((await anext(batches)).paths)
        for _ in range(100):
            await cluster.stat("/")

        assert len(server.sent_values) <= 1 + 2 * 500, "two sets, each for a tenth of a second"


async def test_sorting_a_page_does_not_wait_for_a_crawl():
    async with (
        cluster_with(number_values([3, 1, 2])) as (_, cluster),
        contextlib.aclosing(crawl(cluster, "/", data=True)) as batches,
    ):
        await anext(batches)
        sorting = Sorting(ClusterReader(cluster, EVERYTHING, None), "/", ("00000", "00001", "00002"), Sort.SIZE)

        async with asyncio.timeout(patience_s()):
            assert (await sorting.run()).names == ("00001", "00002", "00000")


async def test_small_secret_has_its_masked_size_among_large_siblings():
    secret = b'{"password": "hunter2-xyzzy-and-much-more"}'
    values = number_values([900_000] * 12) | {"/secret": secret}
    async with cluster_with(values) as (_, cluster):
        found = await ClusterReader(cluster, EVERYTHING, MaskingConfig()).stats(list(values))

    assert found.stats["/secret"].dataLength == len(found.values["/secret"]) != len(secret)


async def test_click_passes_the_stats_that_wait_for_room(monkeypatch):
    values = number_values([1] * 256)
    async with cluster_with(values) as (server, cluster):
        client, is_window_full = cluster.ZooKeeper.Client, asyncio.Event()
        ask = client.ask

        def ask_and_check_window(request):
            reply = ask(request)
            if client._queue:
                is_window_full.set()
            return reply

        monkeypatch.setattr(client, "ask", ask_and_check_window)
        reading = asyncio.create_task(BulkReads(cluster, beside_crawls=True).data(list(values)))
        await is_window_full.wait()
        await cluster.stat("/")
        await reading

    assert server.requests.index((Exists.type, "/")) == 55


@pytest.mark.parametrize(
    ("seen_count", "mean_bytes", "largest_bytes", "expected"),
    [(64, 141, 141, 32), (4000, 141, 141, 2000), (4000, 1024, 1024, 511), (64, 20_000, 20_000, 0), (200, 5141, MB, 0)],
    ids=["first", "half of those seen", "limited by bytes", "all are large", "one is large"],
)
def test_batch_size_follows_from_the_znodes_seen(seen_count, mean_bytes, largest_bytes, expected):
    assert choose_batch_size(seen_count, seen_count * mean_bytes, largest_bytes) == expected


def list_users(name):
    """Return the modules that import this name, or use it as an attribute."""
    root = Path(zkdash.__file__).parent
    users = set()
    for file in root.rglob("*.py"):
        if name in (source := file.read_text()):
            nodes = ast.walk(ast.parse(source))
            if any(name in (getattr(node, "name", ""), getattr(node, "attr", "")) for node in nodes):
                users.add(file.relative_to(root).as_posix().removeprefix("zookeeper/").removesuffix(".py"))
    return users


@pytest.mark.gate
def test_only_sized_reads_sends_a_multiread():
    # `features` tries an empty one, and the client has it on its list of reads.
    assert list_users("MultiRead") == {"protocol", "read_pipeline", "features", "read_only_client"}
    assert list_users("RawRead") == {"protocol"}
    assert list_users("BulkRead") == {"protocol", "read_pipeline", "read_only_client"}
    assert list_users("fetch_results") == {"read_pipeline", "sized_reads"}
