"""Pings are sent on time, for many connections at once, and silent servers are noticed on time."""

from __future__ import annotations

import asyncio
import time

import pytest

from tests.support.deadlines import patience_s
from tests.support.stopwatch import TooSlow
from zkdash.zookeeper.connection import MAX_TIMER_DELAY_S, Heartbeat


@pytest.mark.realtime
@pytest.mark.parametrize("timeout_s", [0.3, 1.2])
async def test_ping_is_sent_within_a_third_of_the_timeout_and_silence_is_reported(timeout_s: float) -> None:
    pings: list[float] = []
    reported: asyncio.Future[float] = asyncio.get_running_loop().create_future()

    def ping() -> None:
        pings.append(time.monotonic())
        beat.note_ping_sent()

    beat = Heartbeat(ping, reported.set_result, asyncio.get_running_loop())
    began = time.monotonic()
    beat.start(timeout_s)
    try:
        async with asyncio.timeout(patience_s()):
            assert await reported == pytest.approx(timeout_s * 2 / 3)
    finally:
        beat.stop()
    assert time.monotonic() - began >= timeout_s * 2 / 3
    assert len(pings) <= 3
    assert all(later - earlier >= timeout_s / 6 for earlier, later in zip([began, *pings], pings, strict=False))
    if not pings:
        raise TooSlow("no ping was sent before the silence was reported")


@pytest.mark.parametrize("timer_is_first", [False, True])
async def test_data_that_waited_while_zkdash_was_paused_does_not_end_the_silence(timer_is_first: bool) -> None:
    """A session may have expired in the meantime."""
    beat = Heartbeat(lambda: None, lambda _: None, asyncio.get_running_loop())
    beat.start(0.3)
    try:
        beat.note_data_received()
        assert beat.silence_s() < 0.3
        time.sleep(0.7)  # noqa: ASYNC251 - the process is paused
        if timer_is_first:
            beat._ping_or_report_silence()
        beat.note_data_received()
        assert beat.silence_s() >= 0.7
    finally:
        beat.stop()


async def test_reply_that_the_session_has_expired_does_not_end_the_silence() -> None:
    """It comes through a new connection, a while after zkdash was paused."""
    beat = Heartbeat(lambda: beat.note_ping_sent(), lambda _: None, asyncio.get_running_loop())
    beat.start(1.2)
    time.sleep(1.3)  # noqa: ASYNC251 - the process is paused
    await asyncio.sleep(0.01)
    beat.stop()
    await asyncio.sleep(MAX_TIMER_DELAY_S + 0.01)
    beat.note_data_received()
    assert beat.silence_s() >= 1.2
