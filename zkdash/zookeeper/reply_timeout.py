"""Decide how long to wait for a reply.

A server replies in the order of the requests. So a read makes progress as long as bytes of any reply arrive: its own,
or those ahead of it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from zkdash.zookeeper.connection import LoopConnection

CHECKS_PER_S = 5
SLOW_REPLY_TIMEOUT_S = 20.0
MIN_PROGRESS_BYTES = 128 * 1024
"""This much must arrive within each SLOW_REPLY_TIMEOUT_S, which is about 50 kbit/s."""
MAX_WAIT_S = 600.0
"""Enough for the longest reply that zkdash accepts, at 1 Mbit/s."""


class ReplyTimedOut(Exception):
    """A reply didn't arrive. The message says what was wrong during the last `duration_s`."""

    def __init__(self, reason: str, duration_s: float) -> None:
        super().__init__(reason)
        self.duration_s = duration_s


async def wait_for_reply[T](connection: LoopConnection, reply: Awaitable[T], max_silence_s: float | None = None) -> T:
    """Return the reply. Raises ReplyTimedOut if the server is silent for `max_silence_s`, or sends too slowly.

    Without `max_silence_s`, this outlasts every stall that the connection does.
    """
    if max_silence_s is None:
        max_silence_s = max(connection.session_timeout_s, SLOW_REPLY_TIMEOUT_S)
    loop = asyncio.get_running_loop()
    progress = ReplyProgress(connection.count_reply_bytes(), max_silence_s)
    failure: ReplyTimedOut | None = None
    timer: asyncio.TimerHandle

    # This function is in a reference cycle. With `timeout` in its closure, it would keep the task's result in memory.
    def check(timeout: asyncio.Timeout) -> None:
        nonlocal failure, timer
        failure = progress.check(connection.count_reply_bytes())
        if failure is None:
            timer = loop.call_later(1 / CHECKS_PER_S, check, timeout)
        else:
            timeout.reschedule(loop.time())

    timeout = asyncio.timeout(None)
    timer = loop.call_later(1 / CHECKS_PER_S, check, timeout)
    try:
        async with timeout:
            return await reply
    except TimeoutError as error:
        raise failure or error from None
    finally:
        timer.cancel()


class ReplyProgress:
    """The progress of one read. Time is counted in checks, so that zkdash's own pauses aren't blamed on the server."""

    def __init__(self, received_bytes: int, max_silence_s: float) -> None:
        self._max_silence_s = max_silence_s
        self._received_bytes = received_bytes
        self._expected_bytes = received_bytes + MIN_PROGRESS_BYTES
        self._checks = self._silent_checks = self._slow_checks = 0

    def check(self, received_bytes: int) -> ReplyTimedOut | None:
        """Note the connection's count of bytes, and return the error if it's time to give up."""
        self._checks += 1
        self._silent_checks += 1
        self._slow_checks += 1
        if received_bytes > self._received_bytes:
            self._received_bytes = received_bytes
            self._silent_checks = 0
        if received_bytes >= self._expected_bytes:
            self._expected_bytes = received_bytes + MIN_PROGRESS_BYTES
            self._slow_checks = 0

        silent_s = self._silent_checks / CHECKS_PER_S
        if silent_s >= self._max_silence_s:
            return ReplyTimedOut(f"no response within {silent_s:.1f} s", silent_s)
        slow_s = self._slow_checks / CHECKS_PER_S
        if slow_s >= max(SLOW_REPLY_TIMEOUT_S, self._max_silence_s):
            rate = f"less than {MIN_PROGRESS_BYTES // 1024} KiB in {slow_s:.0f} s"
            return ReplyTimedOut(f"the response is arriving too slowly ({rate})", slow_s)
        if self._checks / CHECKS_PER_S >= MAX_WAIT_S:
            return ReplyTimedOut(f"the response is still incomplete after {MAX_WAIT_S / 60:.0f} min", MAX_WAIT_S)
        return None
