"""Measures how long something takes, without the time spent waiting for a CPU."""

from __future__ import annotations

import time
from pathlib import Path

from tests.support.in_zkdash.schedstat import Account


class TooSlow(AssertionError):
    """Something took too long. That may be the machine's fault, so only this lets a `realtime` test run again."""


def assert_faster(seconds: float, limit_s: float, what: str = "it") -> None:
    __tracebackhide__ = True
    if seconds >= limit_s:
        raise TooSlow(f"{what} took {seconds:.3f} s, and the limit is {limit_s:.3f} s")


class Stopwatch:
    """Starts when it's created. On Linux, excludes the time that this process and `pids` wait for a CPU."""

    def __init__(self, *pids: int) -> None:
        folders = [Path(f"/proc/{pid}/task") for pid in ("self", *pids)]
        self._accounts = [Account(folder) for folder in folders if (folder.parent / "schedstat").exists()]
        self._before = [account.now() for account in self._accounts]
        self._began = time.monotonic()

    def look(self) -> None:
        """Record how long a process that may end has waited so far."""
        for account in self._accounts:
            account.now()

    @property
    def waited_s(self) -> float:
        """Return the seconds spent waiting for a CPU, plus those that a virtual machine's host took."""
        passed = [
            (waited - waited_before, stolen - stolen_before)
            for (waited, stolen, _), (waited_before, stolen_before, _) in zip(
                [account.now() for account in self._accounts], self._before, strict=True
            )
        ]
        return sum(waited for waited, _ in passed) + max((stolen for _, stolen in passed), default=0.0)

    @property
    def seconds(self) -> float:
        """Return the elapsed seconds, without the waiting time."""
        return time.monotonic() - self._began - self.waited_s
