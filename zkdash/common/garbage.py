"""Tune Python's garbage collector, so that full collections stay rare and short."""

from __future__ import annotations

import gc
import sys
import time
from collections.abc import Callable
from typing import NamedTuple

from zkdash.common.services import Service
from zkdash.common.system import read_resident_bytes

BASELINE_DELAY_S = 20.0
"""How long after the start the baseline for growth is measured."""
GROWTH_CHECK_INTERVAL_S = 600.0
"""The minimum interval between checks for growth, and so between collections of all objects."""
GROWTH_FACTOR = 1.25
"""The growth factor of Python's objects or the memory after which frozen objects are collected too."""
OLDEST_GENERATION = 2
"""The oldest generation. Collecting it is a full collection."""
FULL_COLLECTION_THRESHOLD = 2
"""Run a full collection after this many collections of the next younger generation. Python's default is 10."""


class _Usage(NamedTuple):
    allocated_blocks: int
    memory_bytes: int


class GarbageTuner(Service):
    """Freezes objects that have survived a collection, so that later ones only cover new objects.

    When the number of objects or the memory has grown by a quarter, all objects are collected again. `clock` returns
    seconds, and `memory` returns bytes.
    """

    def __init__(
        self, clock: Callable[[], float] = time.monotonic, memory: Callable[[], int] = read_resident_bytes
    ) -> None:
        self._clock = clock
        self._read_memory_bytes = memory
        self._next_check_at = float("inf")
        self._baseline: _Usage | None = None
        self._is_collecting_frozen = False
        self._original_thresholds = gc.get_threshold()

    async def start(self) -> None:
        self.freeze_and_tune_collector()

    def freeze_and_tune_collector(self) -> None:
        """Freeze existing objects, and let Python collect new ones. The baseline is taken BASELINE_DELAY_S later."""
        gc.freeze()
        gc.enable()
        self._next_check_at = self._clock() + BASELINE_DELAY_S
        young_threshold, middle_threshold, _ = self._original_thresholds
        gc.set_threshold(young_threshold, middle_threshold, FULL_COLLECTION_THRESHOLD)
        if self._on_collection not in gc.callbacks:
            gc.callbacks.append(self._on_collection)
        # Python skips full collections until there are enough new objects: a quarter of those that survived the last
        # one. Collecting now, right after the freeze, keeps that number small.
        gc.collect()

    async def stop(self) -> None:
        """Restore Python's thresholds. Objects stay frozen, because collecting all of them would delay the exit."""
        if self._on_collection in gc.callbacks:
            gc.callbacks.remove(self._on_collection)
        gc.set_threshold(*self._original_thresholds)

    def _on_collection(self, phase: str, info: dict[str, int]) -> None:
        if info["generation"] != OLDEST_GENERATION:
            return
        if phase == "start":
            self._is_collecting_frozen = self._clock() >= self._next_check_at and self._has_grown()
            if self._is_collecting_frozen:
                gc.unfreeze()
            return
        gc.freeze()
        if self._is_collecting_frozen:
            self._baseline = self._measure_usage()

    def _has_grown(self) -> bool:
        """Return whether objects or memory have grown by GROWTH_FACTOR since the baseline. The first call sets it."""
        self._next_check_at = self._clock() + GROWTH_CHECK_INTERVAL_S
        usage = self._measure_usage()
        if self._baseline is None:
            self._baseline = usage
        return any(now > GROWTH_FACTOR * before for now, before in zip(usage, self._baseline, strict=True))

    def _measure_usage(self) -> _Usage:
        # `gc.get_freeze_count` would visit every object, which takes nearly as long as collecting them.
        return _Usage(allocated_blocks=sys.getallocatedblocks(), memory_bytes=self._read_memory_bytes())
