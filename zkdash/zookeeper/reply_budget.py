"""Limit what zkdash's bulk reads cost a server, over all its sessions there.

A reply stays in the server's heap until it has been sent, and the server doesn't limit how many such replies there are.
To count the znodes of a subtree, however small, the server scans all of its znodes, and writes wait meanwhile.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Hashable
from weakref import WeakValueDictionary

from zkdash.zookeeper.addresses import Address

MAX_PENDING_BYTES = 4 * 1024 * 1024
MAX_BYTES_WITHOUT_WAITING = 16 * 1024
MAX_PAUSE_AFTER_COUNT_S = 1.0


class ReplyBudget:
    """Makes readers wait, in the order of their arrival, while MAX_PENDING_BYTES of replies are expected.

    The last one that it admits may exceed that limit, so that even the largest value gets its turn.
    """

    def __init__(self) -> None:
        self._pending_bytes = 0
        self._line = asyncio.Lock()
        self._released = asyncio.Event()

    async def reserve(self, reply_bytes: int) -> None:
        if reply_bytes > MAX_BYTES_WITHOUT_WAITING:
            async with self._line:
                while self._pending_bytes >= MAX_PENDING_BYTES:
                    self._released.clear()
                    await self._released.wait()
        self._pending_bytes += reply_bytes

    def release(self, reply_bytes: int) -> None:
        self._pending_bytes -= reply_bytes
        self._released.set()


_BUDGETS_IN_USE: WeakValueDictionary[Hashable, ReplyBudget] = WeakValueDictionary()


def get_reply_budget(server: Address | None, *, is_crawl: bool) -> ReplyBudget:
    """Return the budget that all sessions at a server share. Crawls have their own, so that nobody waits for them."""
    return _BUDGETS_IN_USE.setdefault((_to_key(server), is_crawl), ReplyBudget())


class _CountLine:
    """The counts that wait for one server. `pause_ends_at` is monotonic."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.pause_ends_at = 0.0


_COUNT_LINES_IN_USE: WeakValueDictionary[Hashable, _CountLine] = WeakValueDictionary()


@contextlib.asynccontextmanager
async def turn_to_count(
    server: Address | None, server_path: str, max_wait_s: float | None = None
) -> AsyncIterator[bool]:
    """Wait until a server may count a subtree: one at a time, after a pause as long as the last count has taken.

    Yields False if other counts have taken more than `max_wait_s`. Then this one must not be sent.
    """
    if server_path == "/":
        yield True  # the server knows this number
        return

    line = _COUNT_LINES_IN_USE.setdefault(_to_key(server), _CountLine())
    has_turn = False
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(max_wait_s):
            has_turn = await line.lock.acquire()
    if not has_turn:
        yield False
        return

    try:
        await asyncio.sleep(max(0.0, line.pause_ends_at - time.monotonic()))
        began_at = time.monotonic()
        try:
            yield True
        finally:
            ended_at = time.monotonic()
            line.pause_ends_at = ended_at + min(ended_at - began_at, MAX_PAUSE_AFTER_COUNT_S)
    finally:
        line.lock.release()


def _to_key(server: Address | None) -> Hashable:
    endpoint = None if server is None else (server.ip, server.port)
    return asyncio.get_running_loop(), endpoint
