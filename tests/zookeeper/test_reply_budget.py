"""All sessions at a server share one budget for the replies that it holds, and only large bulk reads wait for it."""

import asyncio
import contextlib
from unittest.mock import AsyncMock, Mock

import pytest

from tests.support.fakes.tree_server import TreeServer
from tests.support.until import until
from zkdash.common.tasks import cancel
from zkdash.zookeeper import InvalidReply
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.bulk_reads import BulkReads
from zkdash.zookeeper.crawl import _Crawl
from zkdash.zookeeper.features import Features
from zkdash.zookeeper.reply_budget import MAX_PENDING_BYTES, turn_to_count

LARGE = bytes(MAX_PENDING_BYTES // 4)
VALUES = {"/small": b"x", "/page": LARGE, "/held": LARGE}
SESSION_COUNT = 7


@contextlib.asynccontextmanager
async def full_budget(*, beside_crawls=False):
    """Yield a server that holds back four large replies, all sessions, and the reads of all sessions but the last."""
    async with contextlib.AsyncExitStack() as stack:
        server = await stack.enter_async_context(TreeServer(VALUES).serving())
        clusters = [await stack.enter_async_context(server.cluster()) for _ in range(SESSION_COUNT)]
        server.holds = "/held".__eq__
        reads = []
        for cluster in clusters[:-1]:
            reads.append(asyncio.create_task(BulkReads(cluster, beside_crawls=beside_crawls).data(["/held"])))
            await let_requests_arrive(clusters[-1])
        stack.push_async_callback(cancel, *reads)
        stack.callback(server.release)
        yield server, clusters, reads


async def let_requests_arrive(cluster):
    for _ in range(5):
        await cluster.stat("/")


@pytest.mark.parametrize("beside_crawls", [False, True])
async def test_sessions_share_the_budget_and_all_get_their_answers(beside_crawls):
    async with full_budget(beside_crawls=beside_crawls) as (server, clusters, reads):
        assert server.held_bytes // len(LARGE) == 4
        ((small, _),) = await BulkReads(clusters[-1], beside_crawls=beside_crawls).data(["/small"])
        assert small == b"x"
        assert (await clusters[-1].data("/page"))[0] == LARGE

        server.release()
        assert [value for ((value, _),) in await asyncio.gather(*reads)] == [LARGE] * len(reads)


async def test_page_does_not_wait_for_the_budget_of_crawls():
    async with full_budget() as (_, clusters, _):
        ((value, _),) = await BulkReads(clusters[-1], beside_crawls=True).data(["/page"])
        assert value == LARGE


async def test_other_server_has_its_own_budget():
    async with full_budget(), full_budget() as (other, _, _):
        assert other.sent_values["/held"] == 4


async def test_replies_for_a_reader_that_has_given_up_still_count():
    async with full_budget() as (server, clusters, reads):
        await cancel(reads[0])
        await let_requests_arrive(clusters[-1])
        assert server.sent_values["/held"] == 4

        server.release()
        await asyncio.gather(*reads[1:])


async def test_lost_connection_frees_its_part_of_the_budget():
    async with full_budget() as (server, clusters, reads):
        clusters[0].connection.drop_after_invalid_reply("a test")

        await until(lambda: server.sent_values["/held"] == 5)
        assert reads[0].exception()


async def test_server_counts_one_subtree_at_a_time():
    server = Address("zk1", 2181, "192.0.2.1")

    async def may_count(address, path, max_wait_s):
        async with turn_to_count(address, path, max_wait_s) as has_turn:
            return has_turn

    async with turn_to_count(server, "/a"):
        patient = asyncio.create_task(may_count(server, "/b", None))
        assert not await may_count(server, "/b", 0.001)
        assert await may_count(server, "/", 0)
        assert await may_count(Address("zk2", 2181, "192.0.2.2"), "/b", 0)
        assert not patient.done()
    assert await patient


@pytest.mark.parametrize(
    ("is_busy", "is_connected", "is_asked"), [(False, True, True), (True, True, False), (False, False, False)]
)
async def test_crawl_only_counts_in_its_turn_and_on_the_connection_that_has_waited(is_busy, is_connected, is_asked):
    client = Mock(connected=is_connected, ask=Mock(side_effect=InvalidReply("a test")))
    client.features.get = AsyncMock(return_value=Features(True, all_children_number=True, persistent_watches=True))
    client.connection.address = Address("zk3", 2181, "192.0.2.3")

    async with turn_to_count(client.connection.address, "/a" if is_busy else "/"):
        await _Crawl(client, Mock(), max_children=10).prepare("/b", max_wait_s=0.001 if is_busy else None)

    assert client.ask.called is is_asked
