"""Background writes: items are written in order, and none is lost because of an invalid item or a failing database."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.deadlines import patience_s
from tests.support.fakes.clock import Clock
from tests.support.until import until
from zkdash.common.tasks import later
from zkdash.store import workers
from zkdash.store.errors import StoreUnavailable
from zkdash.store.workers import BATCH_SIZE, BatchWriter, Worker


class Table:
    """Records the items written in each transaction. -1 can't be written."""

    def __init__(self) -> None:
        self.transactions: list[list[int]] = []
        self.locked = False

    async def write(self, batch: list[int]) -> None:
        if self.locked:
            raise StoreUnavailable("it is locked")
        if -1 in batch:
            raise ValueError(batch)
        self.transactions.append(batch)

    @property
    def items(self) -> list[int]:
        return [item for batch in self.transactions for item in batch]


@pytest.fixture
def table() -> Table:
    return Table()


@pytest.fixture(autouse=True)
def _patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a worker that is stopped finish its work, even if this process pauses meanwhile."""
    monkeypatch.setattr(workers, "GRACE_S", patience_s())


async def test_an_item_that_cannot_be_written_is_dropped_and_the_others_are_written(table: Table) -> None:
    writer = BatchWriter("The list", table.write)
    writer.add([1, 2, -1, 3])
    writer.start()
    await until(lambda: not writer.waiting)
    writer.add([4, 5])
    await writer.stop(patience_s())
    assert table.items == [1, 2, 3, 4, 5]
    assert table.transactions[-1] == [4, 5]


async def test_newest_items_wait_while_the_store_fails(table: Table) -> None:
    clock = Clock()
    writer = BatchWriter("The list", table.write, max_waiting=2, now=clock.now, later=clock.later)
    table.locked = True
    writer.start()
    writer.add([1])
    await until(lambda: writer.problem)
    writer.add([2, 3, 4])
    assert writer.problem.endswith("it is locked. Waiting in memory: 3. Lost: 1.")
    table.locked = False
    clock.advance(1)
    await until(lambda: not writer.waiting)
    assert table.items == [1, 3, 4]
    assert writer.problem == ""
    await writer.stop(1)


async def test_many_items_need_few_transactions(table: Table) -> None:
    writer = BatchWriter("The list", table.write)
    writer.add(range(2 * BATCH_SIZE + 1))
    writer.start()
    await writer.stop(patience_s())
    assert [len(batch) for batch in table.transactions] == [BATCH_SIZE, BATCH_SIZE, 1]


async def test_stopping_worker_finishes_pending_work() -> None:
    done = []

    async def work() -> float:
        done.append("worked")
        return 60.0

    worker = Worker("test", work, later)
    worker.wake()  # its first run includes this
    worker.start()
    await until(lambda: worker.resting)
    assert done == ["worked"]
    await worker.stop()
    assert done == ["worked", "worked"]


async def test_worker_stopped_during_a_run_runs_again_for_what_has_arrived_since() -> None:
    asked, done = ["early"], list[str]()
    reads, goes_on = asyncio.Event(), asyncio.Event()

    async def work() -> float:
        read = asked.copy()
        reads.set()
        await goes_on.wait()
        done[:] = read
        return 60.0

    worker = Worker("test", work, later)
    worker.start()
    await reads.wait()
    asked.append("late")
    asyncio.get_running_loop().call_soon(goes_on.set)
    await worker.stop()
    assert done == ["early", "late"]
