"""Frequent work leaves time for other tasks."""

from __future__ import annotations

import asyncio

import pytest

from zkdash.common.tasks import NAMES_PER_BATCH, MinInterval, for_each_yielding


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


@pytest.mark.parametrize(
    ("count", "turns"), [(0, 0), (NAMES_PER_BATCH - 1, 0), (NAMES_PER_BATCH, 1), (3 * NAMES_PER_BATCH + 1, 3)]
)
async def test_other_tasks_run_after_each_batch(count: int, turns: int) -> None:
    seen: list[int] = []
    drawn: list[str] = []

    async def other() -> None:
        while True:
            seen.append(len(drawn))
            await asyncio.sleep(0)

    task = asyncio.create_task(other())
    await for_each_yielding([f"c{number}" for number in range(count)], drawn.append)
    task.cancel()
    assert (len(drawn), seen) == (count, [NAMES_PER_BATCH * (turn + 1) for turn in range(turns)])
