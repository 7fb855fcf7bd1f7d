"""Run the callbacks of kazoo's watches as kazoo does: on a thread, where they may call its blocking reads.

zkdash's own watches run on the event loop, so the thread only starts for code such as kazoo's DataWatch.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from queue import SimpleQueue

from kazoo.protocol.states import WatchedEvent

from zkdash.common.log import get_logger

L = get_logger(__name__)


class WatcherThread:
    """Calls functions one at a time, in order."""

    def __init__(self) -> None:
        self._calls: SimpleQueue[Callable[[], object] | None] = SimpleQueue()
        self._thread: threading.Thread | None = None

    @property
    def is_current(self) -> bool:
        return threading.current_thread() is self._thread

    def submit(self, call: Callable[[], object]) -> None:
        if self._thread is None:
            # A daemon, because a callback may still be waiting for a server when the program ends.
            self._thread = threading.Thread(target=self._run, name="zookeeper-watchers", daemon=True)
            self._thread.start()
        self._calls.put(call)

    def stop(self) -> None:
        """End the thread once it has made the calls that are waiting."""
        if self._thread is not None:
            self._calls.put(None)

    def _run(self) -> None:
        while call := self._calls.get():
            try:
                call()
            except Exception:
                L.exception("The callback of a watch failed.")


@dataclass(frozen=True, slots=True)
class ThreadedWatcher:
    """Passes a watch's event on to the thread. Two of the same callback are equal, so kazoo calls only one."""

    callback: Callable[[WatchedEvent], object]
    thread: WatcherThread

    def __call__(self, event: WatchedEvent) -> None:
        self.thread.submit(partial(self.callback, event))
