"""Long work gives way to alerts, but isn't starved by them."""

from __future__ import annotations

import asyncio
import time

import pytest

from tests.support.until import until
from zkdash.common import priority
from zkdash.common.priority import (
    BURST_GAP_S,
    HANDOVER_S,
    MAX_HOLD_S,
    MAX_URGENT_S,
    PAUSE_S,
    RightOfWay,
    TimeSlicedQueue,
)


class Clock:
    now = 100.0

    def __call__(self):
        return self.now


@pytest.fixture
def clock(monkeypatch):
    clock = Clock()
    monkeypatch.setattr(priority, "ALERTS", RightOfWay(clock))
    monkeypatch.setattr(priority, "SLICE_S", 0)
    return clock


def test_claim_lasts_until_the_next_step_can_begin(clock):
    assert not priority.ALERTS.holds_others_back

    with priority.ALERTS.claim():
        assert priority.ALERTS.holds_others_back
    assert priority.ALERTS.holds_others_back

    clock.now += 2 * HANDOVER_S
    assert not priority.ALERTS.holds_others_back


def test_others_get_a_turn_during_a_long_claim(clock):
    with priority.ALERTS.claim():
        clock.now += MAX_HOLD_S + PAUSE_S / 2
        assert not priority.ALERTS.holds_others_back

        clock.now += PAUSE_S
        assert priority.ALERTS.holds_others_back


def test_first_lost_cluster_gives_others_no_turn(clock):
    priority.ALERTS.note_loss()
    with priority.ALERTS.claim():
        clock.now += MAX_HOLD_S + PAUSE_S / 2
        assert priority.ALERTS.holds_others_back


def test_only_the_first_loss_of_a_burst_is_urgent(clock):
    priority.ALERTS.note_loss()
    with priority.ALERTS.claim():
        for _ in range(3):
            clock.now += BURST_GAP_S - 1
            priority.ALERTS.note_loss()
            assert not priority.ALERTS.is_urgent

        clock.now += BURST_GAP_S
        priority.ALERTS.note_loss()
        assert priority.ALERTS.is_urgent


async def work_on_the_loop(done):
    async for item in priority.in_slices("abc"):
        done.append(item)


async def work_in_a_thread(done):
    await asyncio.to_thread(done.extend, priority.in_thread_slices("abc"))


@pytest.mark.parametrize("work", [work_on_the_loop, work_in_a_thread])
async def test_work_waits_for_an_alert(clock, work):
    done = []
    with priority.ALERTS.claim():
        task = asyncio.create_task(work(done))
        await asyncio.sleep(0.05)
        assert done == []

    clock.now += 1
    await task
    assert done == ["a", "b", "c"]


async def test_busy_queue_waits_for_a_lost_cluster_only_briefly(clock):
    queue = TimeSlicedQueue()
    done = []
    priority.ALERTS.note_loss()
    with priority.ALERTS.claim():
        for _ in range(3):
            queue.do(lambda: done.append(time.sleep(0.001)))
        await asyncio.sleep(0.05)
        assert len(done) == 1

        clock.now += MAX_URGENT_S
        await until(lambda: len(done) == 3, what="the other calls")
