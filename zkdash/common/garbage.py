"""Tune Python's garbage collector, so that full collections stay rare and short."""

from __future__ import annotations

import contextlib
import gc
import os
import time
from collections.abc import Callable
from pathlib import Path

from zkdash.common.services import Service

SETTLED_S = 20.0
"""How long after the start the baseline for growth is measured."""
LOOKED_S = 600.0
"""The minimum interval between checks for growth, because counting a million frozen objects takes 10 ms."""
GROWN = 1.25
"""The growth factor of frozen objects or memory after which frozen objects are collected too."""
FULL = 2
"""The oldest generation. Collecting it is a full collection."""
OFTEN = 2
"""Run a full collection after this many collections of the next younger generation. Python's default is 10."""


def resident() -> int:
    """Return this process's resident memory in bytes; 0 if the system doesn't report it."""
    with contextlib.suppress(OSError):
        return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    return 0


class GarbageTuner(Service):
    """Freezes objects that have survived a collection, so that later ones only cover new objects.

    When the number of objects or the memory has grown by a quarter, all objects are collected again. `clock` returns
    seconds, and `memory` returns bytes.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic, memory: Callable[[], int] = resident) -> None:
        self._clock = clock
        self._memory = memory
        self._look_at = float("inf")
        self._norm: tuple[int, int] | None = None
        self._whole = False
        self._thresholds = gc.get_threshold()

    async def start(self) -> None:
        self.begin()

    def begin(self) -> None:
        """Freeze all existing objects, and let Python collect new ones. The baseline is taken SETTLED_S later."""
        gc.freeze()
        gc.enable()
        self._look_at = self._clock() + SETTLED_S
        gc.set_threshold(self._thresholds[0], self._thresholds[1], OFTEN)
        if self._searched not in gc.callbacks:
            gc.callbacks.append(self._searched)
        # Python skips full collections until there are enough new objects: a quarter of those that survived the last
        # one. Collecting now, right after the freeze, keeps that number small.
        gc.collect()

    async def stop(self) -> None:
        """Restore Python's thresholds. Objects stay frozen, because collecting all of them would delay the exit."""
        if self._searched in gc.callbacks:
            gc.callbacks.remove(self._searched)
        gc.set_threshold(*self._thresholds)

    def _searched(self, phase: str, info: dict[str, int]) -> None:
        if info["generation"] != FULL:
            return
        if phase == "start":
            self._whole = self._clock() >= self._look_at and self._has_grown()
            if self._whole:
                gc.unfreeze()
            return
        gc.freeze()
        if self._whole:
            self._norm = self._there()

    def _has_grown(self) -> bool:
        """Return whether objects or memory have grown by GROWN since the baseline, which the first call sets."""
        self._look_at = self._clock() + LOOKED_S
        there = self._there()
        if self._norm is None:
            self._norm = there
        return any(now > GROWN * before for now, before in zip(there, self._norm, strict=True))

    def _there(self) -> tuple[int, int]:
        """Return the number of frozen objects and the memory in use."""
        return gc.get_freeze_count(), self._memory()
