"""Wait for conditions instead of fixed times."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from inspect import isawaitable

from tests.support.deadlines import patience_s
from zkdash.demo import wait_until


def block_until[T](condition: Callable[[], T | None], what: str) -> T:
    """Return the first true value of `condition`, for tests without an event loop."""
    return wait_until(condition, patience_s(), what)


async def until[T](condition: Callable[[], Awaitable[T] | T], deadline_s: float = 0.0, what: str = "") -> T:
    """Return the first true value of `condition`, which may be a coroutine function.

    Fails after `deadline_s`, and never before `patience_s()`.
    """
    loop = asyncio.get_running_loop()
    deadline_s = max(deadline_s, patience_s())
    began = loop.time()
    while True:
        found = condition()
        value: T = await found if isawaitable(found) else found  # type: ignore[assignment]  # as mypy can't tell
        if value:
            return value
        waited_s = loop.time() - began
        if waited_s > deadline_s:
            raise AssertionError(f"not within {deadline_s:.0f} s: {what or condition}")
        await asyncio.sleep(min(max(0.01, waited_s / 20), 0.05))
