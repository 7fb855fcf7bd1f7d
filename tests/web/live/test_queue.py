"""Whose turn it is to be rendered."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from tests.support.deadlines import patience_s
from zkdash.common.tasks import cancel
from zkdash.web.live import queue as queue_module
from zkdash.web.live.queue import RenderQueue


@pytest.fixture
async def queue() -> AsyncIterator[RenderQueue]:
    queue = RenderQueue(max_pause_s=0.0)
    running = asyncio.create_task(queue.run())
    yield queue
    await cancel(running)


async def order_of(queue: RenderQueue, *pages: tuple[str, float]) -> list[tuple[str, float]]:
    """Let pages, each with its visitor and its cost, ask for turns at once. Return them in the order of their turns."""
    order = []

    async def render(visitor: str, cost_s: float) -> None:
        async with queue.turn(visitor, cost_s):
            order.append((visitor, cost_s))

    async with asyncio.timeout(patience_s()):
        await asyncio.gather(*(render(*page) for page in pages))
    return order


async def test_visitors_take_turns_however_many_pages_they_have(queue: RenderQueue) -> None:
    order = await order_of(queue, *[("ada", 1)] * 50, ("bob", 1), ("bob", 1), ("eve", 1))
    assert [visitor for visitor, _ in order[:6]] == ["ada", "bob", "eve", "ada", "bob", "ada"]


async def test_cheap_pages_of_a_visitor_come_first(queue: RenderQueue) -> None:
    assert await order_of(queue, ("ada", 30), ("ada", 10), ("ada", 20)) == [("ada", 10), ("ada", 20), ("ada", 30)]


async def test_rendering_that_waits_does_not_keep_its_turn(queue: RenderQueue) -> None:
    async with queue.turn("ada", 1):
        assert await order_of(queue, ("bob", 1)) == [("bob", 1)]


async def test_only_one_rendering_runs_at_a_time(queue: RenderQueue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(queue_module, "MAX_TURN_S", 3600.0)
    steps = []

    async def render(visitor: str) -> None:
        async with queue.turn(visitor, 1):
            for _ in range(3):
                steps.append(visitor)
                await asyncio.sleep(0)

    await asyncio.gather(render("ada"), render("bob"))
    assert steps == ["ada"] * 3 + ["bob"] * 3


async def test_page_that_is_closed_while_it_waits_gives_up_its_turn(
    queue: RenderQueue, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queue_module, "MAX_TURN_S", 3600.0)
    async with queue.turn("ada", 1):
        closed = asyncio.create_task(queue.turn("bob", 1).__aenter__())
        await asyncio.sleep(0)
        await cancel(closed)
    assert await order_of(queue, ("eve", 1)) == [("eve", 1)]


async def test_queue_lets_a_more_urgent_one_go_first(queue: RenderQueue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(queue_module, "MAX_YIELD_S", 3600.0)
    other = RenderQueue(max_pause_s=0.0, yields_to=queue)
    running = asyncio.create_task(other.run())
    urgent = asyncio.create_task(order_of(queue, *[("ada", 1)] * 20))
    await asyncio.sleep(0)
    async with other.turn("bob", 1):
        is_idle = queue.idle.is_set()
    await cancel(running)
    assert (is_idle, len(await urgent)) == (True, 20)
