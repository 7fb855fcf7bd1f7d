"""Live updates of a znode's page on real servers, with one watch that is removed afterwards."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Iterator
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest
from kazoo.client import KazooClient

from tests.conftest import kazoo_client
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until
from tests.support.website.html import Page
from tests.support.website.znode_viewers import looking, open_page
from zkdash.features.znodes.tree import MAX_LIVE_CHILDREN

TREE = "/clusters/prod/tree?branch="


@pytest.fixture(scope="module")
def dash(server_of_file: ZooKeeperServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    """The only zkdash that watches this file's server. During an outage, its cluster is suspended, not lost."""
    folder, config = tmp_path_factory.mktemp("zkdash"), "[zookeeper]\nsession_timeout = 30s\n"
    process = ZkDashProcess(folder, config, f"prod={server_of_file.address}").start()
    yield process
    process.close()


@pytest.fixture(autouse=True)
def client(own_server: ZooKeeperServer, dash: ZkDashProcess) -> Iterator[KazooClient]:
    """A client of the server, which has one znode that nobody looks at yet."""
    with kazoo_client(own_server.address) as client:
        client.create("/a", b'{"replicas": 1, "name": "a"}')
        dash.wait_state("prod", "CONNECTED")
        block_until(lambda: watches(own_server) == 0, "the watches of the last test to end")
        yield client


def watches(server: ZooKeeperServer) -> int:
    """Return the number of watches on the server."""
    found = re.search(r"Total watches:(\d+)", server.send_four_letter_word("wchs"))
    assert found
    return int(found[1])


async def until_watches(server: ZooKeeperServer, number: int) -> None:
    await asyncio.to_thread(block_until, lambda: watches(server) == number, f"{number} watches")


@pytest.mark.main_way
async def test_changed_data_is_shown_with_a_diff(dash: ZkDashProcess, client: KazooClient) -> None:
    async with looking(dash, "/a") as viewer:
        await viewer.see("node-part", "replicas")
        assert "Changed" not in viewer.shown["node-news"]
        await asyncio.to_thread(client.set, "/a", b'{"replicas": 3, "name": "a"}')
        news = await viewer.see("node-news", "Changed", "from version 0 to 1")
        assert re.search(r'<del>-\s+"replicas": <mark>1</mark>,</del>', news)
        assert re.search(r'<ins>\+\s+"replicas": <mark>3</mark>,</ins>', news)
        await viewer.see("node-facts", "Version</dt><dd>1<")


async def test_created_and_deleted_children_update_the_page(dash: ZkDashProcess, client: KazooClient) -> None:
    async with looking(dash, "/a", tab="children") as viewer, open_page(dash, f"{TREE}200,/a") as tree:
        await viewer.see("node-part", "No children")
        await tree.see("tree-news", 'data-branch="200,/a"', without="treeitem")
        await asyncio.to_thread(client.create, "/a/worker-", b"", ephemeral=True, sequence=True)
        await viewer.see("node-part", "worker-0000000000", "ephemeral, sequential")
        await tree.see("branch-1", "worker-0000000000", 'aria-setsize="1"')
        await viewer.see("node-tabs", '<span class="tabs__count">1</span>')
        await asyncio.to_thread(client.delete, "/a/worker-0000000000")
        await viewer.see("node-part", "No children")
        await tree.see("branch-1", without="worker")


async def test_watches_of_a_tree_end_with_its_page(dash: ZkDashProcess, own_server: ZooKeeperServer) -> None:
    async with open_page(dash, f"{TREE}200,/&branch=200,/a"):
        await until_watches(own_server, 2)
    await until_watches(own_server, 0)


async def test_branch_with_too_many_children_says_that_it_is_not_live(dash: ZkDashProcess, client: KazooClient) -> None:
    def create_children() -> None:
        transaction = client.transaction()
        for number in range(MAX_LIVE_CHILDREN + 1):
            transaction.create(f"/a/{number}")
        transaction.commit()

    await asyncio.to_thread(create_children)
    async with open_page(dash, f"{TREE}200,/a") as tree:
        await tree.see("tree-news", "data-not-live", without="treeitem")


def test_invalid_branch_is_rejected(dash: ZkDashProcess) -> None:
    for branch in ("/a", "200,a", "0,/a", "9999,/a", "x,/a", "200,/..", "200,%25zz/a"):
        assert dash.get(f"/live?{urlencode({'page': TREE + branch})}").status == 400, branch


async def test_deleted_znode_is_marked_and_its_data_stays_visible(dash: ZkDashProcess, client: KazooClient) -> None:
    async with looking(dash, "/a") as viewer:
        await viewer.see("node-part", "replicas")
        await asyncio.to_thread(client.delete, "/a")
        await viewer.see("node-news", "Deleted")
        assert "replicas" in viewer.shown["node-part"]
        await asyncio.to_thread(client.create, "/a", b"again")
        await viewer.see("node-news", "Recreated")
        await viewer.see("node-part", "again")


@pytest.mark.main_way
async def test_viewers_share_a_watch_that_ends_with_the_last_one(
    dash: ZkDashProcess, client: KazooClient, own_server: ZooKeeperServer
) -> None:
    async with contextlib.AsyncExitStack() as stack:
        viewers = [
            await stack.enter_async_context(looking(dash, "/a", tab=("data", "children")[number % 2]))
            for number in range(10)
        ]
        for viewer in viewers:
            await viewer.see("node-tabs", "Children")
        await until_watches(own_server, 1)
        await asyncio.to_thread(client.set, "/a", b"for all")
        for viewer in viewers:
            await viewer.see("node-facts", "Version</dt><dd>1<")
    await until_watches(own_server, 0)


async def test_page_gets_its_present_state_and_then_only_what_changes(dash: ZkDashProcess, client: KazooClient) -> None:
    page = Page((await asyncio.to_thread(dash.get, "/clusters/prod/znodes/a?tab=stat")).text)
    addresses = [parse_qs(urlsplit(url).query)["page"] for url in page.attribute("hx-ws:connect")]
    assert ["/clusters/prod/znodes/a?tab=stat"] in addresses
    async with looking(dash, "/a") as viewer:
        await viewer.see("node-tabs", "Children")
        await viewer.see("node-part", "replicas")
        viewer.shown.clear()
        await asyncio.to_thread(client.set, "/a", b"new")
        await viewer.see("node-part", "new")
        await viewer.see("node-news", "Changed")
        assert "node-tabs" not in viewer.shown
        async with looking(dash, "/a") as late:
            await late.see("node-part", "new")
            await late.see("node-tabs", "Children")


async def test_simultaneous_viewers_all_get_the_change(dash: ZkDashProcess) -> None:
    async with contextlib.AsyncExitStack() as stack:
        looks = [looking(dash, "/a", tab=("data", "children", "stat", "acl")[number % 4]) for number in range(8)]
        viewers = await asyncio.gather(*(stack.enter_async_context(one) for one in looks))
        for viewer in viewers:
            await viewer.see("node-part", "part-title")


async def test_changes_during_an_outage_are_shown_after_it(dash: ZkDashProcess, own_server: ZooKeeperServer) -> None:
    def start_and_write() -> None:
        own_server.start()
        with kazoo_client(own_server.address) as client:
            client.create("/a/late", b"")

    async with looking(dash, "/a", tab="children") as viewer:
        await viewer.see("node-part", "No children")
        own_server.kill()
        await viewer.see("node-news", "Not live", "SUSPENDED")
        await viewer.grow_old()
        # The viewer reads meanwhile, because zkdash closes a websocket that doesn't answer its pings.
        await asyncio.gather(asyncio.to_thread(start_and_write), viewer.see("node-part", "late"))
        await viewer.see("node-news", without="Not live")


async def test_a_page_without_a_websocket_polls_the_same(dash: ZkDashProcess, own_server: ZooKeeperServer) -> None:
    answer = await asyncio.to_thread(dash.get, "/live?page=/clusters/prod/znodes/a")
    assert answer.status == 200
    assert "replicas" in answer.text
    await until_watches(own_server, 0)


def test_invalid_page_of_a_znode_is_rejected(dash: ZkDashProcess) -> None:
    for address in ("nope/znodes/a", "prod/znodes/%2E%2E", "prod/znodes/a?tab=x", "prod/znode"):
        assert dash.get(f"/live?{urlencode({'page': f'/clusters/{address}'})}").status == 400, address


def test_an_open_page_stays_on_the_tab_that_was_chosen_for_it(dash: ZkDashProcess) -> None:
    """Without data, a znode's page begins with its children."""
    dash.wait_state("prod", "CONNECTED")
    with_children = Page(dash.get("/clusters/prod/znodes/zookeeper").text)
    live = [parse_qs(urlsplit(address).query)["page"] for address in with_children.attribute("hx-ws:connect")]
    assert [page for pages in live for page in pages if "znodes" in page] == [
        "/clusters/prod/znodes/zookeeper?tab=children"
    ]
