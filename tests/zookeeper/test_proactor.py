"""asab's contract for containers: kazoo's blocking methods are called through ProactorService."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from types import SimpleNamespace

import pytest
from asab.proactor.service import ProactorService
from kazoo.exceptions import ConnectionLoss, NoNodeError, OperationTimeoutError

from tests.support.fakes.bus import Bus
from tests.support.fakes.scripted_server import Wire, scripted_server
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.servers.trees import Tree
from tests.support.until import until
from zkdash.config.clusters import ClusterConfig
from zkdash.zookeeper import BlockingCall, WriteRefused, WrongThread
from zkdash.zookeeper.container import ClusterContainer


async def connected(port: int) -> ClusterContainer:
    """Return a container with asab's own ProactorService."""
    bus = Bus()
    bus._register_service = lambda _: None
    proactor = ProactorService(bus, "asab.ProactorService")
    config = ClusterConfig(
        "a", (("127.0.0.1", port),), session_timeout_s=LONG_SESSION_S, sync_every_s=0, commit_every_s=0
    )
    container = ClusterContainer(SimpleNamespace(App=bus, ProactorService=proactor), config)
    container.start()
    await until(container.is_connected)
    return container


@pytest.fixture
async def container(tree: Tree) -> AsyncIterator[ClusterContainer]:
    running = await connected(tree.server.client_port)
    yield running
    await running._stop()


@pytest.mark.main_way
async def test_reads_work_on_other_threads(container: ClusterContainer, tree: Tree) -> None:
    path = tree.root + tree.make("/a", b"data")
    wrapper, execute = container.ZooKeeper, container.ProactorService.execute
    assert await wrapper.get_children(tree.root) == ["a"]
    assert await wrapper.get_data(path) == b"data"
    assert await wrapper.get_data(f"{path}/missing") is None
    assert (await wrapper.exists(path)).dataLength == 4
    assert (await execute(wrapper.Client.get_acls, path))[0][0].id.id == "anyone"
    assert await execute(wrapper.Client.sync, path) == path
    with pytest.raises(NoNodeError):
        await execute(wrapper.Client.get, f"{path}/missing")

    with pytest.raises(BlockingCall):
        wrapper.Client.get(path)
    with pytest.raises(WrongThread):
        await execute(wrapper.Client.get_async, path)
    for call in (wrapper.Client.command, wrapper.Client.server_version):
        with pytest.raises(BlockingCall, match="no four-letter commands"):
            await execute(call)


@pytest.mark.main_way
async def test_writes_are_refused_on_other_threads(container: ClusterContainer, tree: Tree) -> None:
    path, client = tree.root + tree.make("/a", b"data"), container.ZooKeeper.Client
    for write in (
        lambda: client.create(f"{path}/b"),
        lambda: client.create(f"{path}/b/c", makepath=True),
        lambda: client.ensure_path(f"{path}/b"),
        lambda: client.set(path, b"other"),
        lambda: client.delete(path),
        lambda: client.delete(tree.root, recursive=True),
        lambda: client.transaction().commit(),
    ):
        with pytest.raises(WriteRefused):
            await container.ProactorService.execute(write)
    data, stat = tree.client.get(path)
    assert (data, stat.numChildren) == (b"data", 0)


@pytest.mark.slow
async def test_thread_does_not_wait_for_ever() -> None:
    async def never_answer(wire: Wire) -> None:
        await wire.welcome(timeout_ms=3_600_000)
        await asyncio.Event().wait()

    async with scripted_server(never_answer) as server:
        container = await connected(server.port)
        container.connection.negotiated_timeout_s = 0.2
        with pytest.raises((OperationTimeoutError, ConnectionLoss)):
            await container.ZooKeeper.get_data("/a")
        await container._stop()
