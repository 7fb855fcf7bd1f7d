"""The follower that keeps the application of an open page current."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock

import pytest

from tests.support.until import until
from zkdash.apps.reading import ApplicationWatcher


@pytest.mark.parametrize("turns", [0, 1, 2])
async def test_page_that_is_closed_just_when_its_application_was_read_stops_waiting(turns: int) -> None:
    """Otherwise its task would go on, and the application would be watched until zkdash stops."""
    follower = ApplicationWatcher(
        "prod", clusters={}, open_reads=None, get_application=lambda: None, on_snapshot=AsyncMock()
    )
    waiting = asyncio.create_task(follower.wait_for_first_read())
    await until(lambda: bool(follower._first_read._waiters), what="the page to wait")
    follower._first_read.set()
    for _ in range(turns):
        await asyncio.sleep(0)  # one turn of the event loop
    was_waiting = waiting.cancel()
    await asyncio.wait([waiting])
    follower.stop()
    assert waiting.cancelled() == was_waiting
