"""Whose turn it is to be rendered."""

from __future__ import annotations

import asyncio
import heapq
import time
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field

MAX_TURN_S = 0.05
"""After this time, the next rendering starts even if one still waits for a database or a cluster."""
MAX_YIELD_S = 0.1
COST_FACTOR = 50.0
"""For how long a visitor's cheaper pages can overtake one of theirs, as a multiple of what that one costs."""


@dataclass(order=True, slots=True)
class Ticket:
    """A rendering that waits for its turn. `due` is monotonic."""

    due: float
    started: asyncio.Event = field(default_factory=asyncio.Event, compare=False)
    finished: asyncio.Event = field(default_factory=asyncio.Event, compare=False)


class RenderQueue:
    """Starts one rendering at a time, so that the event loop stays responsive however many pages have changed.

    Visitors take turns, so nobody waits for more than one page of each other visitor. After each turn, the queue pauses
    for the CPU time that has passed in it, but for at most `max_pause_s`. Turns don't overlap, so no time counts twice.
    If it `yields_to` another queue, each turn first waits a while for that one to be idle.
    """

    def __init__(self, max_pause_s: float, yields_to: RenderQueue | None = None) -> None:
        self._max_pause_s = max_pause_s
        self._yields_to = yields_to
        self._tickets_by_visitor: dict[Hashable, list[Ticket]] = {}
        """A heap for each visitor. The first visitor is next."""
        self._has_tickets = asyncio.Event()
        self.idle = asyncio.Event()
        """Set while no rendering has its turn or waits for it."""
        self.idle.set()

    @asynccontextmanager
    async def turn(self, visitor: Hashable, cost_s: float) -> AsyncIterator[None]:
        """Wait for a turn, and keep it during the block. `cost_s` is how long the block is expected to take."""
        ticket = Ticket(due=time.monotonic() + COST_FACTOR * cost_s)
        heapq.heappush(self._tickets_by_visitor.setdefault(visitor, []), ticket)
        self._has_tickets.set()
        self.idle.clear()
        try:
            await ticket.started.wait()
            yield
        finally:
            ticket.finished.set()

    async def run(self) -> None:
        """Give out turns until cancelled."""
        while True:
            await self._has_tickets.wait()
            await self._wait_for_other_queue()
            began_cpu_s = time.thread_time()
            await self._give_next_turn()
            if not self._tickets_by_visitor:
                self._has_tickets.clear()
                self.idle.set()
            await asyncio.sleep(min(time.thread_time() - began_cpu_s, self._max_pause_s))

    async def _wait_for_other_queue(self) -> None:
        if self._yields_to is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(MAX_YIELD_S):
                    await self._yields_to.idle.wait()

    async def _give_next_turn(self) -> None:
        visitor, tickets = next(iter(self._tickets_by_visitor.items()))
        ticket = heapq.heappop(tickets)
        ticket.started.set()
        with suppress(TimeoutError):
            async with asyncio.timeout(MAX_TURN_S):
                await ticket.finished.wait()

        del self._tickets_by_visitor[visitor]
        if tickets:
            self._tickets_by_visitor[visitor] = tickets  # behind all others
