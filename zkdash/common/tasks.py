"""Async helpers: wake-ups, minimum intervals, caching, and child processes."""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import signal
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from functools import partial
from typing import Any

from zkdash.common.log import get_logger

L = get_logger(__name__)
type Work = Callable[[], Coroutine[Any, Any, None]]
_KILL_TIMEOUT_S = 1.0
Later = Callable[[float, Callable[[], object]], asyncio.TimerHandle]
"""A function that calls `callback` after a number of seconds. Tests replace it to control time."""
GRACE_S = 0.5
_RUNNING_CHECK_INTERVAL_S = 0.05


async def end(process: asyncio.subprocess.Process) -> None:
    """Kill a process with its process group, and close its pipes."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_KILL_TIMEOUT_S):
            await process.wait()
    # A child outside the group may keep a pipe open forever, and asyncio has no public way to close it.
    process._transport.close()  # type: ignore[attr-defined]  # private


def later(delay_s: float, callback: Callable[[], object]) -> asyncio.TimerHandle:
    """Call `callback` after `delay_s` seconds of monotonic time."""
    return asyncio.get_running_loop().call_later(delay_s, callback)


def add_task(tasks: set[asyncio.Task[None]], work: Coroutine[Any, Any, None], name: str | None = None) -> None:
    """Run a coroutine in a task, which is one of `tasks` until it has ended."""
    task = asyncio.create_task(work, name=name)
    tasks.add(task)
    task.add_done_callback(tasks.discard)


async def cancel(*tasks: asyncio.Task[Any], at_most_s: float | None = None) -> None:
    """Cancel tasks, and wait for them to end, optionally for `at_most_s` seconds."""
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks, timeout=at_most_s)


async def pause_after_work(began: float, times: float, at_least_s: float = 0.0, at_most_s: float = math.inf) -> None:
    """Wait `times` as long as the work took since `began` (time.monotonic()), so that other tasks can run.

    That includes what the work has waited for, such as a timeout. Set `at_most_s` if an open page depends on it.
    """
    work_took_s = time.monotonic() - began
    pause_s = max(at_least_s, times * work_took_s)
    await asyncio.sleep(min(pause_s, at_most_s))


@contextlib.asynccontextmanager
async def timeout_while(counts: Callable[[], bool], seconds: float, look_s: float) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, but only count the time while `counts()` is true, which is checked every `look_s`.

    Time in which zkdash itself was frozen or overloaded doesn't count either. Raises TimeoutError after `seconds` of
    counted time.
    """
    loop = asyncio.get_running_loop()
    checks_left = math.ceil(seconds / look_s)
    timer: asyncio.TimerHandle
    async with asyncio.timeout(None) as limit:

        def count_down() -> None:
            nonlocal checks_left, timer
            if counts():
                checks_left -= 1
            if checks_left > 0:
                timer = loop.call_later(look_s, count_down)
            else:
                limit.reschedule(loop.time())

        timer = loop.call_later(look_s, count_down)
        try:
            yield
        finally:
            timer.cancel()


def timeout_while_running(seconds: float) -> contextlib.AbstractAsyncContextManager[None]:
    """Like `asyncio.timeout`, without the time in which zkdash itself was frozen or short of CPU."""
    return timeout_while(lambda: True, seconds, _RUNNING_CHECK_INTERVAL_S)


class Wakeup:
    """Lets a worker sleep until there is work. If it's woken while working, its next sleep ends immediately.

    `call_later(seconds, callback)` is the timer.
    """

    def __init__(self, call_later: Later = later) -> None:
        self._call_later = call_later
        self._wake_event = asyncio.Event()
        self._is_asleep = False

    @property
    def resting(self) -> bool:
        """Whether the worker is asleep and hasn't been woken."""
        return self._is_asleep and not self._wake_event.is_set()

    def wake(self) -> None:
        """Wake the worker."""
        self._wake_event.set()

    def clear(self) -> None:
        """Forget earlier wake-ups, because the worker is now doing the work that they announced."""
        self._wake_event.clear()

    async def sleep(self, at_most_s: float | None = None) -> None:
        """Wait until the worker is woken, or for `at_most_s` seconds."""
        timer = None if at_most_s is None else self._call_later(at_most_s, self.wake)
        self._is_asleep = True
        try:
            await self._wake_event.wait()
        finally:
            self._is_asleep = False
            if timer is not None:
                timer.cancel()
        self._wake_event.clear()


class Version:
    """Counts the changes of something, so that others can wait for the next one."""

    def __init__(self) -> None:
        self.number = 0
        self._changed = asyncio.Event()

    def increase(self) -> None:
        """Announce a change."""
        self.number += 1
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait_for_change(self, last_seen_number: int, at_most_s: float | None = None) -> int:
        """Wait until the number differs from the last seen one, or for `at_most_s`. Returns the current number."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(at_most_s):
                while self.number == last_seen_number:
                    await self._changed.wait()
        return self.number


class MinInterval:
    """Ensures that runs start at least `apart_s` seconds apart."""

    def __init__(self, apart_s: float) -> None:
        self._interval_s = apart_s
        self._next_start_at = float("-inf")

    async def wait(self) -> None:
        """Wait until the next run may start. It can then include work that arrived in the meantime."""
        loop = asyncio.get_running_loop()
        if self._next_start_at > loop.time():
            await asyncio.sleep(self._next_start_at - loop.time())
        self._next_start_at = loop.time() + self._interval_s


class TimedCache[T]:
    """Caches results for a while. Simultaneous callers share one computation.

    If one caller is cancelled, the computation continues for the others.
    """

    def __init__(self) -> None:
        self._tasks: dict[object, asyncio.Task[T]] = {}

    def __len__(self) -> int:
        return len(self._tasks)

    async def get(
        self, key: object, make: Callable[[], Coroutine[Any, Any, T]], keep_s: float, keep_times: float = 0.0
    ) -> T:
        """Return the cached value, or compute it with `make`.

        It's cached for `keep_s`, or for `keep_times` as long as computing it took if that's longer. Errors aren't
        cached.
        """
        task = self._tasks.get(key)
        if task is None:
            loop = asyncio.get_running_loop()
            started_at = loop.time()
            task = loop.create_task(make())
            self._tasks[key] = task

            def schedule_expiry(done: asyncio.Task[T]) -> None:
                failed = done.cancelled() or done.exception() is not None
                ttl_s = 0.0 if failed else max(keep_s, keep_times * (loop.time() - started_at))
                loop.call_later(ttl_s, self._forget, key, done)

            task.add_done_callback(schedule_expiry)
        return await asyncio.shield(task)

    def _forget(self, key: object, task: asyncio.Task[T]) -> None:
        if self._tasks.get(key) is task:
            del self._tasks[key]

    def clear(self) -> None:
        """Remove all values from the cache."""
        self._tasks.clear()

    def expire(self) -> None:
        """Like `clear`, but callers still share a running computation until it has finished."""
        for key, task in list(self._tasks.items()):
            if task.done():
                del self._tasks[key]
            else:
                task.add_done_callback(partial(self._forget, key))

    async def stop(self) -> None:
        """Cancel all running computations."""
        tasks = self._tasks
        self._tasks = {}
        await cancel(*tasks.values())
