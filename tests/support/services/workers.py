"""The background workers of all services in the test's process."""

from __future__ import annotations

import asyncio
import weakref
from unittest.mock import patch

from zkdash.store.workers import BatchWriter, Worker

_started: weakref.WeakSet[Worker | BatchWriter] = weakref.WeakSet()


def track_workers() -> None:
    """Remember each Worker and BatchWriter that starts, so that no test has to list them."""
    for kind in (Worker, BatchWriter):

        def start(worker, original=kind.start):
            _started.add(worker)
            original(worker)

        patch.object(kind, "start", start).start()


def are_workers_resting() -> bool:
    """Return whether all workers of this event loop are asleep. Writers stop waiting for more items."""
    # Those of earlier tests are only collected after their file, and would cost each of many checks.
    _started.difference_update([worker for worker in _started if worker._task is None])
    loop = asyncio.get_running_loop()
    running = [worker for worker in _started if worker._task.get_loop() is loop]
    return all(map(is_resting, running))


def is_resting(worker: Worker | BatchWriter) -> bool:
    if isinstance(worker, Worker):
        return worker.resting
    if worker.problem:  # it retries until the test brings the database back
        return True
    if worker.gather_s and worker._delay_wakeup.resting:
        worker._delay_wakeup.wake()
    return worker._items_added.resting
