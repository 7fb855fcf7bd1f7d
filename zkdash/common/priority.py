"""Share the event loop fairly, and let alerts pass long work, such as large pages and the deletion of old rows.

An alert needs dozens of turns of the event loop, and SQLite's thread needs the interpreter again for each row. So even
short slices of other work would add up to a long delay.

Recording an event, planning its messages and sending them claim `ALERTS`. All long work must call `give_way()` or loop
with `in_slices()`, which wait for these claims.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial

STEP_S = 0.0002
"""The estimated time that a task runs after `TimeSlicedQueue.wait_for_turn` returns."""
SLICE_S = 0.002
"""How long queued functions may run before other work on the event loop gets a turn."""
MAX_HOLD_S = 0.5
PAUSE_S = 0.1
"""If alerts keep coming, other work waits for MAX_HOLD_S, and then runs for this long."""
MAX_URGENT_S = 2.0
"""How long the first of many lost clusters may also hold back the work in queues, which is part of watching."""
BURST_GAP_S = 5.0
"""A loss is the first if there was no other for this long."""
HANDOVER_S = 0.015
"""How long a claim outlasts its block, so that the next step of the same alert can begin."""
_POLL_INTERVAL_S = 0.005


class RightOfWay:
    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._claim_count = 0
        self._claimed_since = -math.inf
        self._released_at = -math.inf
        self._first_loss_at = -math.inf
        self._last_loss_at = -math.inf

    @contextmanager
    def claim(self) -> Iterator[None]:
        if not self._is_claimed():
            self._claimed_since = self._clock()
        self._claim_count += 1
        try:
            yield
        finally:
            self._claim_count -= 1
            self._released_at = self._clock()

    def _is_claimed(self) -> bool:
        return self._claim_count > 0 or self._clock() < self._released_at + HANDOVER_S

    @property
    def holds_others_back(self) -> bool:
        if not self._is_claimed():
            return False
        is_pausing = (self._clock() - self._claimed_since) % (MAX_HOLD_S + PAUSE_S) >= MAX_HOLD_S
        return self.is_urgent or not is_pausing

    def note_loss(self) -> None:
        now = self._clock()
        if now >= self._last_loss_at + BURST_GAP_S:
            self._first_loss_at = now
        self._last_loss_at = now

    @property
    def is_urgent(self) -> bool:
        """Whether the first alert of a burst may be on its way. Then all other work waits, without pauses."""
        return self._is_claimed() and self._clock() < self._first_loss_at + MAX_URGENT_S


ALERTS = RightOfWay()
"""Claimed while an event is recorded, its notifications are planned, or their sending begins."""
CAN_WAIT: ContextVar[bool] = ContextVar("can wait", default=False)
"""Set in the tasks that update open pages. Their reads leave one connection to the database free for requests."""


async def give_way() -> None:
    """Let other tasks run, and wait for alerts that are on their way. Never call this with a lock that they need."""
    await asyncio.sleep(0)
    while ALERTS.holds_others_back:  # noqa: ASYNC110 - the hold also ends by time
        await asyncio.sleep(_POLL_INTERVAL_S)


async def in_slices[T](items: Iterable[T]) -> AsyncIterator[T]:
    """Yield the items, and give way whenever working on them has taken SLICE_S."""
    slice_ends_at = time.perf_counter() + SLICE_S
    for item in items:
        if time.perf_counter() >= slice_ends_at:
            await give_way()
            slice_ends_at = time.perf_counter() + SLICE_S
        yield item


def in_thread_slices[T](items: Iterable[T]) -> Iterator[T]:
    """Like `in_slices`, for a worker thread. It slows the event loop down, too, because they share the interpreter."""
    for item in items:
        while ALERTS.holds_others_back:
            time.sleep(_POLL_INTERVAL_S)
        yield item


class TimeSlicedQueue:
    """Runs functions in order: immediately if there are few, otherwise in slices, which give way to alerts."""

    def __init__(self) -> None:
        self._waiting_calls: deque[Callable[[], None]] = deque()
        self._spent_s = 0.0
        self._is_next_slice_scheduled = False

    def do(self, call: Callable[[], None]) -> None:
        """Call the function now, or later if SLICE_S of this event loop iteration is used up."""
        self._waiting_calls.append(call)
        self._run_waiting_calls()

    async def wait_for_turn(self) -> None:
        """Wait for the caller's turn in the queue. Returns immediately if few functions are waiting."""
        future = asyncio.get_running_loop().create_future()
        self.do(partial(self._resume_waiter, future))
        await future

    def _resume_waiter(self, future: asyncio.Future[None]) -> None:
        self._spent_s += STEP_S
        if not future.done():  # else it was cancelled
            future.set_result(None)

    def _run_waiting_calls(self) -> None:
        try:
            while self._waiting_calls and self._spent_s <= SLICE_S:
                started_at = time.perf_counter()
                try:
                    call = self._waiting_calls.popleft()
                    call()
                finally:
                    self._spent_s += time.perf_counter() - started_at
        finally:
            if not self._is_next_slice_scheduled:
                self._is_next_slice_scheduled = True
                asyncio.get_running_loop().call_soon(self._begin_next_slice)

    def _begin_next_slice(self) -> None:
        if self._waiting_calls and ALERTS.is_urgent:
            asyncio.get_running_loop().call_later(_POLL_INTERVAL_S, self._begin_next_slice)
            return
        self._spent_s = 0.0
        self._is_next_slice_scheduled = False
        if self._waiting_calls:
            self._run_waiting_calls()
