"""A virtual clock, and an event loop that jumps to its next timer whenever nothing is ready."""

from __future__ import annotations

import asyncio
import selectors
import time

BEGIN = 1_804_471_200.0
"""When every story begins, in seconds since 1970: a Monday, 02:00 UTC."""
_READING_S = 1e-7
"""Reading the clock takes time, or code that waits for a deadline in a loop would never end."""
_MONOTONIC_AT_BEGIN = 100_000.0


class VirtualClock:
    def __init__(self) -> None:
        self.elapsed_s = 0.0

    def install(self) -> None:
        """Replace the clocks of this process. Call it before importing modules that keep a reference to one."""
        time.monotonic = time.perf_counter = lambda: _MONOTONIC_AT_BEGIN + self._read()
        time.time = lambda: BEGIN + self._read()
        time.time_ns = lambda: int(BEGIN) * 10**9 + int(self._read() * 1e9)
        time.thread_time = lambda: 0.0
        time.sleep = self.advance
        asyncio.new_event_loop = lambda: _LoopWithoutThreads(_JumpingSelector(self))

    def advance(self, seconds: float) -> None:
        self.elapsed_s += seconds

    def _read(self) -> float:
        self.elapsed_s += _READING_S
        return self.elapsed_s


class _JumpingSelector(selectors.DefaultSelector):
    def __init__(self, clock: VirtualClock) -> None:
        super().__init__()
        self._clock = clock

    def select(self, timeout=None):
        ready = super().select(0)
        if not ready and timeout is None:
            raise RuntimeError("everything waits, and no timer is set")
        if not ready:
            self._clock.advance(timeout)
        return ready


class _LoopWithoutThreads(asyncio.SelectorEventLoop):
    """Work for threads runs in place: the clock would jump while a thread is busy."""

    def run_in_executor(self, _executor, work, *arguments):
        done = self.create_future()
        try:
            done.set_result(work(*arguments))
        except Exception as error:
            done.set_exception(error)
        return done
