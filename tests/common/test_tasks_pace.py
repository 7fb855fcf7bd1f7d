"""Frequent work leaves time for other tasks."""

from __future__ import annotations

import asyncio

from zkdash.common.tasks import MinInterval


async def test_first_run_starts_immediately_and_the_next_one_waits() -> None:
    loop, pace = asyncio.get_running_loop(), MinInterval(0.05)
    first, second = (asyncio.create_task(pace.wait()) for _ in range(2))
    began = loop.time()
    await asyncio.sleep(0)
    assert first.done()
    await second
    assert loop.time() - began + 0.001 >= 0.05


async def test_run_after_a_long_pause_starts_immediately() -> None:
    pace = MinInterval(0.0)
    await pace.wait()
    turn = asyncio.create_task(pace.wait())
    await asyncio.sleep(0)
    assert turn.done()
