"""Clocks that a test moves: one that stands still otherwise, and that of the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field


@dataclass(eq=False)
class Timer:
    """The result of `later`, like asyncio's TimerHandle."""

    at_ms: float
    callback: Callable[[], object]
    cancelled: bool = False

    def cancel(self) -> None:
        self.cancelled = True


@dataclass
class Clock:
    """`now` and `later` of the services. `at` is UTC milliseconds."""

    at: int = 1_750_000_000_000
    timers: list[Timer] = field(default_factory=list)

    def now(self) -> int:
        return self.at

    def later(self, delay_s: float, callback: Callable[[], object]) -> Timer:
        timer = Timer(self.at + delay_s * 1000, callback)
        self.timers = [other for other in self.timers if not other.cancelled]
        self.timers.append(timer)
        return timer

    def advance(self, seconds: float) -> None:
        """Advance the clock, and run the callbacks that are due."""
        self.at += round(seconds * 1000)
        due = [timer for timer in self.timers if not timer.cancelled and timer.at_ms <= self.at]
        self.timers = [timer for timer in self.timers if timer not in due]
        for timer in due:
            timer.callback()

    def waits_s(self) -> list[float]:
        """Return the remaining delays, shortest first."""
        return sorted((timer.at_ms - self.at) / 1000 for timer in self.timers if not timer.cancelled)


def skip_ahead(seconds: float) -> None:
    """Advance the clock of the running event loop: sleeps and timeouts that have begun end this much earlier."""
    loop = asyncio.get_running_loop()
    earlier_clock = loop.time
    loop.time = lambda: earlier_clock() + seconds
