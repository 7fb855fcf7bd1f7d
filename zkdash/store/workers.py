"""Background tasks that use the store: a Worker does what is due, and a BatchWriter writes queued items.

Both retry while the store is unavailable.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import KW_ONLY, dataclass

from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.log import get_logger
from zkdash.common.tasks import GRACE_S, Later, MinInterval, Wakeup, cancel, later
from zkdash.store.errors import StoreUnavailable

L = get_logger(__name__)
BATCH_SIZE = 250
STORE_RETRY_DELAY_S = 2.0
"""The delay before the next run if the store was unavailable."""
MAX_WAIT_S = 60.0
"""The maximum delay between runs, in case the clock is set; also the delay after any other error."""


@dataclass(frozen=True, slots=True)
class WriteProblem:
    """Why the database can't be written, and since when (UTC ms)."""

    since: int
    reason: str

    def describe(self, what: str, *, waiting: int, lost: int) -> str:
        message = f"{what} hasn't been writable since {format_iso_time(self.since)}: {self.reason}."
        message += f" Waiting in memory: {waiting}."
        return f"{message} Lost: {lost}." if lost else message


@dataclass(eq=False)
class BatchWriter[Item]:
    """Writes items in a task of its own.

    `write` saves a batch of items in one transaction. While it raises StoreUnavailable, the writer keeps all items,
    sets `problem`, and retries after delays that double from the first to the second value of `retry_s`. After any
    other error, it writes the items one by one and drops those that still fail. If more than `max_waiting` items are
    queued, the oldest are dropped.

    To collect more items, the writer awaits `gather` before a transaction, and waits `gather_s` seconds if there are
    fewer than BATCH_SIZE. It awaits `saved` after the transaction. With `idle_s`, it also calls `write` without items:
    when nothing was added for that long, and when it stops.
    """

    what: str
    write: Callable[[list[Item]], Awaitable[None]]
    _: KW_ONLY
    gather: Callable[[], Awaitable[None]] | None = None
    gather_s: float = 0.0
    saved: Callable[[], Awaitable[None]] | None = None
    idle_s: float | None = None
    max_waiting: int | None = None
    retry_s: tuple[float, float] = (1.0, 5.0)
    problem_changed: Callable[[], None] = lambda: None
    now: Callable[[], int] = now_ms
    later: Later = later

    def __post_init__(self) -> None:
        self._queue: deque[Item] = deque()
        self._current_batch: list[Item] = []
        self._dropped_count = 0
        self._problem: WriteProblem | None = None

        self._items_added = Wakeup(self.later)
        self._delay_wakeup = Wakeup(self.later)
        """Woken to end a delay early when the writer is about to stop."""
        self.stopping = False
        """Whether the writer is stopping, and only writes the remaining items."""
        self._task: asyncio.Task[None] | None = None

    @property
    def waiting(self) -> int:
        """The number of items that aren't saved yet."""
        return len(self._current_batch) + len(self._queue)

    @property
    def running(self) -> bool:
        """Whether the writer has been started and not stopped."""
        return self._task is not None

    @property
    def problem(self) -> str:
        """An error message with the reason, the time and the number of waiting items; empty if saving works."""
        if self._problem is None:
            return ""
        return self._problem.describe(self.what, waiting=self.waiting, lost=self._dropped_count)

    def add(self, items: Iterable[Item]) -> None:
        """Queue items. This never blocks."""
        self._queue.extend(items)
        while self.max_waiting is not None and len(self._queue) > self.max_waiting:
            self._queue.popleft()
            self._dropped_count += 1
        self._items_added.wake()

    def change_waiting(self, change: Callable[[Item], Item]) -> None:
        """Replace the items that aren't saved yet. A transaction that has begun still writes them as they were."""
        self._current_batch[:] = map(change, self._current_batch)
        self._queue = deque(map(change, self._queue))

    def start(self) -> None:
        self.stopping = False
        self._task = asyncio.create_task(self._write_until_stopped(), name=f"zkdash: {self.what}")

    async def stop(self, deadline_s: float) -> None:
        """Write the waiting items until the deadline, and log how many are lost if time runs out."""
        task = self._task
        self._task = None
        if task is None:
            return

        self.stopping = True
        self._items_added.wake()
        self._delay_wakeup.wake()
        await asyncio.wait({task}, timeout=deadline_s)
        await cancel(task, at_most_s=GRACE_S)

        if self.waiting:
            L.error(f"{self.what}: the last entries couldn't be saved.", struct_data={"lost": self.waiting})

    async def abort(self) -> list[Item]:
        """Stop immediately. Returns the unsaved items, though the last transaction may have saved some of them."""
        task = self._task
        self._task = None
        if task is not None:
            await cancel(task, at_most_s=GRACE_S)

        items = [*self._current_batch, *self._queue]
        self._current_batch.clear()
        self._queue.clear()

        if self._problem is not None:
            self._problem = None
            self.problem_changed()
        return items

    async def _write_until_stopped(self) -> None:
        while True:
            await self._wait_for_items()

            was_stopping = self.stopping
            if self.waiting or self.idle_s is not None:
                await self._save_next_batch()
            if was_stopping and not self.waiting:
                return

    async def _wait_for_items(self) -> None:
        # The writer may be told to stop during each of these waits.
        if not self.stopping and not self.waiting:
            await self._items_added.sleep(self.idle_s)
        if not self.stopping and self.gather is not None:
            await self.gather()
        if not self.stopping and self.gather_s and self.waiting < BATCH_SIZE:
            await self._delay_wakeup.sleep(self.gather_s)

    async def _save_next_batch(self) -> None:
        """Write a batch, and retry until the store accepts it."""
        delay_s, max_delay_s = self.retry_s
        one_by_one = False
        while True:
            self._items_added.clear()
            if one_by_one:
                items = self._current_batch[:1]
            else:
                self._fill_batch()
                items = list(self._current_batch)

            try:
                await self.write(items)
            except StoreUnavailable as error:
                self._report_problem(str(error))
                await self._delay_wakeup.sleep(delay_s)
                delay_s = min(2 * delay_s, max_delay_s)
                continue
            except Exception:
                if len(items) > 1:
                    one_by_one = True  # to find the item that is at fault, and drop only that
                    continue
                L.exception(f"{self.what}: an entry couldn't be saved.")

            del self._current_batch[: len(items)]
            self._report_recovery()
            if self.saved is not None:
                await self.saved()
            if not self._current_batch:
                return

    def _fill_batch(self) -> None:
        while self._queue and len(self._current_batch) < BATCH_SIZE:
            self._current_batch.append(self._queue.popleft())

    def _report_problem(self, reason: str) -> None:
        if self._problem is None:
            self._problem = WriteProblem(since=self.now(), reason=reason)
            L.error(f"{self.what} can't be written.", struct_data={"why": reason})
            self.problem_changed()

    def _report_recovery(self) -> None:
        if self._problem is not None:
            self._problem = None
            self._dropped_count = 0
            L.warning(f"{self.what} can be written again.")
            self.problem_changed()


class Worker:
    """Calls `work` in its own task whenever it's woken, and after the number of seconds that `work` returned.

    `what` completes the log message "zkdash can't …". Runs start at least `min_interval_s` seconds apart.
    """

    def __init__(
        self, what: str, work: Callable[[], Awaitable[float]], later: Later, *, min_interval_s: float = 0.0
    ) -> None:
        self._description = what
        self._work = work
        self._min_interval = MinInterval(min_interval_s)
        self._wakeup = Wakeup(later)
        self._stopping = False
        self._task: asyncio.Task[None] | None = None
        self._succeeded_at = -math.inf
        """When (monotonic) a run last ended without an error."""

    @property
    def is_healthy(self) -> bool:
        """Whether the worker is running, and neither hangs nor keeps failing."""
        return self._task is not None and time.monotonic() - self._succeeded_at < 2 * MAX_WAIT_S

    @property
    def resting(self) -> bool:
        """Whether the worker is asleep, with nothing to do until it's woken or its delay ends."""
        return self._wakeup.resting

    def wake(self) -> None:
        """Start a run soon. If one is in progress, another one follows it."""
        self._wakeup.wake()

    def start(self) -> None:
        self._stopping = False
        self._task = asyncio.create_task(self._run_until_stopped(), name=f"zkdash: {self._description}")

    async def stop(self) -> None:
        """Run once more, and stop within a second."""
        task = self._task
        self._task = None
        if task is not None:
            self._stopping = True
            self.wake()
            await asyncio.wait({task}, timeout=GRACE_S)
            await cancel(task, at_most_s=GRACE_S)

    async def cancel(self) -> None:
        """Stop at once."""
        task = self._task
        self._task = None
        if task is not None:
            await cancel(task, at_most_s=GRACE_S)

    async def _run_until_stopped(self) -> None:
        while True:
            await self._min_interval.wait()
            self._wakeup.clear()  # this run includes everything that it was woken for

            is_last_run = self._stopping
            wait_s = await self._run_once()
            if is_last_run:
                return
            await self._wakeup.sleep(wait_s)

    async def _run_once(self) -> float:
        """Do the work, and log its errors. Returns the seconds until the next run."""
        try:
            wait_s = await self._work()
        except StoreUnavailable as error:
            L.warning(f"zkdash can't {self._description}.", struct_data={"why": str(error)})
            return STORE_RETRY_DELAY_S
        except Exception:
            L.exception(f"zkdash can't {self._description}.")
            return MAX_WAIT_S

        self._succeeded_at = time.monotonic()
        return min(wait_s, MAX_WAIT_S)
