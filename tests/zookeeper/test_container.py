"""What a cluster's container reports, with servers that misbehave on purpose."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.fakes.bus import Bus
from tests.support.fakes.scripted_server import Wire, scripted_server
from tests.support.until import until
from zkdash.common.events import Cause
from zkdash.config.clusters import ClusterConfig
from zkdash.zookeeper import container as module
from zkdash.zookeeper.container import ClusterContainer

STEP_S = 0.1
NO_ANSWER_S = 3 * STEP_S


@pytest.fixture(autouse=True)
def _short_outages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "NO_ANSWER_S", NO_ANSWER_S)
    monkeypatch.setattr(module, "PAUSE_CHECK_INTERVAL_S", STEP_S)


@asynccontextmanager
async def watching(port: int) -> AsyncIterator[list[tuple[Cause, float]]]:
    """Yield the causes that a container reports, with the event loop's time. Its sessions last for an hour."""
    bus, causes = Bus(), []

    class Heard:
        def hear(self, _message: str, container: ClusterContainer) -> None:
            assert container.observation is not None
            causes.append((container.observation.cause, asyncio.get_running_loop().time()))

    heard = Heard()
    for message in ("state/CONNECTED", "state/SUSPENDED", "state/LOST", "notice"):
        bus.PubSub.subscribe(f"ZooKeeperContainer.{message}!", heard.hear)
    config = ClusterConfig("a", (("127.0.0.1", port),), session_timeout_s=3600.0)
    container = ClusterContainer(SimpleNamespace(App=bus, ProactorService=None), config)  # type: ignore[arg-type]  # all it needs
    container.start()
    try:
        yield causes
    finally:
        await container._stop()


async def serve_once(wire: Wire) -> None:
    await wire.welcome(timeout_ms=3_600_000)


async def hang_up(_wire: Wire) -> None:
    """Disconnect without an answer."""


async def test_an_outage_is_reported_long_before_the_session_timeout() -> None:
    async with scripted_server(serve_once, hang_up) as server, watching(server.port) as causes:
        await until(lambda: len(causes) == 4, 20)
        assert [cause for cause, _ in causes] == [
            Cause.STARTING, Cause.CONNECTED, Cause.CONNECTION_LOST, Cause.NO_ANSWER
        ]  # fmt: skip


async def test_cluster_that_was_never_reachable_is_reported_in_time() -> None:
    async with scripted_server(hang_up) as server, watching(server.port) as causes:
        await until(lambda: len(causes) == 2, 20)
        assert causes[1][0] is Cause.NEVER_CONNECTED


@pytest.mark.slow
async def test_time_while_zkdash_was_paused_does_not_count() -> None:
    async with scripted_server(serve_once, hang_up) as server, watching(server.port) as causes:
        await until(lambda: len(causes) == 3, 20)
        time.sleep(2 * NO_ANSWER_S)  # noqa: ASYNC251 - the loop stands still, as when the process is stopped
        resumed_at = asyncio.get_running_loop().time()
        await until(lambda: len(causes) == 4, 20)
        assert causes[3][0] is Cause.NO_ANSWER
        assert causes[3][1] - resumed_at >= NO_ANSWER_S - STEP_S / 10


async def test_outage_that_begins_with_new_credentials_is_reported() -> None:
    async def serve(wire: Wire) -> None:
        await serve_once(wire)
        await wire.reader.read()

    async with scripted_server(serve, hang_up) as server:
        config = ClusterConfig("a", (("127.0.0.1", server.port),), session_timeout_s=3600.0)
        container = ClusterContainer(SimpleNamespace(App=Bus(), ProactorService=None), config)  # type: ignore[arg-type]  # all it needs
        container.start()
        try:
            await until(container.is_connected, 20)
            container.apply_if_only_credentials_changed(replace(config, auth=(("digest", "ada:second"),)))
            await until(lambda: container.status.cause is Cause.NO_ANSWER, 20)
        finally:
            await container._stop()
