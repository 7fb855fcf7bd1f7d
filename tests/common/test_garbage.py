"""Garbage collection skips long-lived objects until there are many more of them."""

from __future__ import annotations

import gc
import sys
import weakref
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.linux import ONLY_ON_LINUX
from zkdash.common.garbage import BASELINE_DELAY_S, GROWTH_CHECK_INTERVAL_S, GarbageTuner
from zkdash.common.system import read_resident_bytes


class Ring:
    """An object that refers to itself, so that only the garbage collector can free it."""

    def __init__(self) -> None:
        self.ring = self


class House:
    """A GarbageTuner whose time and memory the test sets."""

    def __init__(self) -> None:
        self.at, self.bytes = 0.0, 100
        self.thresholds = gc.get_threshold()
        self.keeper = GarbageTuner(lambda: self.at, lambda: self.bytes)

    def settle(self) -> None:
        self.keeper.freeze_and_tune_collector()
        self.at = BASELINE_DELAY_S
        gc.collect()


def left_out_ring() -> weakref.ref[Ring]:
    """Return garbage that was still in use at the last collection."""
    ring = Ring()
    gc.collect()
    return weakref.ref(ring)


@pytest.fixture
def house() -> Iterator[House]:
    one = House()
    yield one
    gc.callbacks[:] = [each for each in gc.callbacks if getattr(each, "__self__", None) is not one.keeper]
    gc.unfreeze()
    gc.freeze()  # so that later collections in this process skip what pytest has created


@pytest.mark.slow
def test_each_collection_skips_objects_known_to_be_in_use(house: House) -> None:
    house.settle()
    first = gc.get_freeze_count()
    kept = [[] for _ in range(1000)]
    gc.collect(1)
    assert gc.get_freeze_count() <= first
    gc.collect()
    assert gc.get_freeze_count() > first + 900
    seen: list[int] = []
    gc.callbacks.append(count := lambda phase, info: seen.append(len(gc.get_objects())) if phase == "start" else None)
    gc.collect()
    gc.callbacks.remove(count)
    assert seen[0] < 1000
    assert len(kept) == 1000


def test_new_garbage_is_found(house: House) -> None:
    house.settle()
    ring = weakref.ref(Ring())
    gc.collect()
    assert ring() is None


@pytest.mark.long
@pytest.mark.parametrize("what", ["objects", "memory"])
def test_full_collection_runs_after_large_growth(house: House, what: str) -> None:
    house.settle()
    ring = left_out_ring()
    gc.collect()
    assert ring() is not None
    grown: list[Any] = []
    if what == "objects":
        grown = [[] for _ in range(sys.getallocatedblocks() // 3)]
        gc.collect()
    else:
        house.bytes = 130
    house.at += GROWTH_CHECK_INTERVAL_S
    gc.collect()
    assert ring() is None
    del grown


@pytest.mark.long
def test_full_collection_sets_the_new_baseline(house: House) -> None:
    house.settle()
    house.bytes = 130
    house.at += GROWTH_CHECK_INTERVAL_S
    gc.collect()
    ring = left_out_ring()
    house.bytes = 160
    house.at += GROWTH_CHECK_INTERVAL_S
    gc.collect()
    assert ring() is not None
    house.bytes = 163
    house.at += GROWTH_CHECK_INTERVAL_S
    gc.collect()
    assert ring() is None


def test_full_collection_waits_until_memory_has_settled(house: House) -> None:
    house.keeper.freeze_and_tune_collector()
    house.bytes = 1000
    ring = left_out_ring()
    house.at = BASELINE_DELAY_S
    gc.collect()
    assert ring() is not None


async def test_shutdown_is_not_delayed_by_a_full_collection(house: House) -> None:
    house.settle()
    await house.keeper.stop()
    assert gc.get_freeze_count() > 0
    assert gc.get_threshold() == house.thresholds


@ONLY_ON_LINUX
def test_the_system_says_how_much_memory_is_taken() -> None:
    assert read_resident_bytes() > 10 * 2**20
