"""Many simultaneous tasks run in order, a few in each iteration of the event loop."""

from __future__ import annotations

import asyncio
import time
from functools import partial
from itertools import pairwise
from types import SimpleNamespace

import pytest

from tests.support.until import until
from zkdash.common import tasks
from zkdash.common.priority import SLICE_S, STEP_S, TimeSlicedQueue


async def test_few_tasks_run_immediately(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tasks, "time", SimpleNamespace(perf_counter=lambda: 0.0))  # a pause would look like a long task
    done: list[int] = []
    turns = TimeSlicedQueue()
    for number in range(3):
        turns.do(partial(done.append, number))
        assert done == list(range(number + 1))


async def test_many_tasks_run_in_order_without_blocking_others() -> None:
    done: list[int] = []
    seen: list[int] = []
    turns = TimeSlicedQueue()

    def long(number: int) -> None:
        time.sleep(SLICE_S / 2)
        done.append(number)

    async def other() -> None:
        while len(done) < 30:
            seen.append(len(done))
            await asyncio.sleep(0)

    watching = asyncio.create_task(other())
    for number in range(30):
        turns.do(partial(long, number))
    assert len(done) < 5
    await watching
    assert done == list(range(30))
    assert max(after - before for before, after in pairwise(seen)) < 5


async def test_turns_run_in_order_of_arrival() -> None:
    done: list[str] = []
    turns = TimeSlicedQueue()

    def first() -> None:
        time.sleep(SLICE_S * 2)
        done.append("first")

    turns.do(first)
    turns.do(lambda: done.append("second"))
    await asyncio.sleep(0)
    turns.do(lambda: done.append("third"))
    await until(lambda: len(done) == 3)
    assert done == ["first", "second", "third"]


async def test_failing_task_does_not_stop_the_others() -> None:
    done: list[str] = []
    turns = TimeSlicedQueue()

    def fail() -> None:
        time.sleep(SLICE_S * 2)
        raise ValueError

    with pytest.raises(ValueError, match=r"^$"):
        turns.do(fail)
    turns.do(lambda: done.append("after"))
    await until(lambda: done == ["after"])


async def test_waiting_tasks_resume_a_few_per_loop_iteration() -> None:
    turns = TimeSlicedQueue()
    waiting = asyncio.ensure_future(turns.wait_for_turn())
    await asyncio.sleep(0)
    assert waiting.done()

    done: list[int] = []
    seen: list[int] = []

    async def one(number: int) -> None:
        await turns.wait_for_turn()
        done.append(number)

    async def other() -> None:
        while len(done) < 200:
            seen.append(len(done))
            await asyncio.sleep(0)

    await asyncio.gather(other(), *map(one, range(200)))
    assert done == list(range(200))
    assert max(after - before for before, after in pairwise(seen)) <= SLICE_S / STEP_S + 1


async def test_cancelled_waiters_are_skipped() -> None:
    turns, done = TimeSlicedQueue(), list[int]()

    async def one(number: int) -> None:
        await turns.wait_for_turn()
        done.append(number)

    tasks = [asyncio.create_task(one(number)) for number in range(100)]
    await asyncio.sleep(0)
    tasks[90].cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    assert done == [number for number in range(100) if number != 90]
