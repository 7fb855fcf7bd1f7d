"""The current time in UTC milliseconds, times and durations as text, and detection of clock changes.

Points in time are UTC milliseconds everywhere. Measure durations with a monotonic clock, because this one can jump.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Iterable
from datetime import datetime, timedelta
from itertools import pairwise

from zkdash.common.services import Service
from zkdash.common.tasks import Work

TICK_S = 0.1
"""Periodic tasks start at multiples of this, because waking up once for several of them uses less CPU time."""
_EPOCH = datetime(1970, 1, 1)
_MIN_JUMP_MS = 1_000
_CHECK_INTERVAL_S = 1.0
_MAX_READING_S = 0.1
"""If reading both clocks takes longer, this process was paused in between, and their times don't belong together."""
_UNITS_S = ((86_400, "d"), (3600, "h"), (60, "min"), (1, "s"))
_MILLISECONDS_BELOW_MS = 100
_TENTHS_BELOW_MS = 9_950
"""More would be rounded to 10.0 s."""
_TWO_UNITS_BELOW = 10


def now_ms() -> int:
    """Return the current time in UTC milliseconds since the epoch."""
    return time.time_ns() // 1_000_000


def next_tick(at: float) -> float:
    """Return the time of the first tick after `at` (time.monotonic())."""
    return math.ceil(at / TICK_S) * TICK_S


async def wait_for_tick(at: float) -> None:
    """Wait for the first tick after `at` (time.monotonic())."""
    await asyncio.sleep(max(0.0, next_tick(at) - time.monotonic()))


class ClockWatch(Service):
    """Checks every second whether the wall clock was set, and calls `was_set` with the change in milliseconds."""

    def __init__(self, was_set: Callable[[int], None]) -> None:
        self._on_clock_set = was_set
        self._offset_ms = self._measure_offset_ms()

    def background(self) -> Iterable[Work]:
        return (self._check_forever,)

    def check_for_jump(self) -> None:
        """Report a change if the wall clock and the monotonic clock have diverged by more than a second."""
        offset_ms = self._measure_offset_ms()
        moved_ms = offset_ms - self._offset_ms
        self._offset_ms = offset_ms
        if abs(moved_ms) > _MIN_JUMP_MS:
            self._on_clock_set(moved_ms)

    def _measure_offset_ms(self) -> int:
        """Return the wall clock's time when the monotonic clock was 0. It only changes when the clock is set."""
        while True:
            before_s = time.monotonic()
            wall_clock_ms = now_ms()
            after_s = time.monotonic()
            if after_s - before_s < _MAX_READING_S:
                return wall_clock_ms - round(before_s * 1000)

    async def _check_forever(self) -> None:
        while True:
            await asyncio.sleep(_CHECK_INTERVAL_S)
            self.check_for_jump()


def format_iso_time(ms: int) -> str:
    """Format UTC ms as ISO 8601 with milliseconds and Z, or as a number if it's outside datetime's range."""
    try:
        return f"{(_EPOCH + timedelta(milliseconds=ms)).isoformat(timespec='milliseconds')}Z"
    except OverflowError:
        return str(ms)


def format_duration(ms: float | None) -> str:
    """Format milliseconds for people: "40 ms", "0.4 s", "4 min", "2 h 5 min", "12 d"; "–" for None.

    A smaller unit is only added to numbers below 10. static/js/time.js formats running times in the same way.
    """
    if ms is None:
        return "–"
    if 0 < ms < _MILLISECONDS_BELOW_MS:
        return f"{ms:.0f} ms"
    has_fraction_of_second = ms % 1000 != 0
    if ms < _TENTHS_BELOW_MS and has_fraction_of_second:
        return f"{max(ms, 0) / 1000:.1f} s"
    return _format_seconds(round(ms / 1000))


def _format_seconds(seconds: int) -> str:
    for (unit_s, unit), (smaller_unit_s, smaller_unit) in pairwise(_UNITS_S):
        if seconds < unit_s:
            continue
        unit_count, rest_s = divmod(seconds, unit_s)
        if unit_count < _TWO_UNITS_BELOW and rest_s >= smaller_unit_s:
            return f"{unit_count} {unit} {rest_s // smaller_unit_s} {smaller_unit}"
        return f"{unit_count} {unit}"
    return f"{max(seconds, 0)} s"
