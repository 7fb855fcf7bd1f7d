"""Applications are read no more often than their cost allows."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from zkdash.apps import service
from zkdash.common.events import State
from zkdash.zookeeper import ClusterUnavailable


@pytest.mark.parametrize("fails", [False, True])
async def test_neither_members_nor_pages_nor_a_reconnect_shorten_the_pause_after_a_slow_read(desk, monkeypatch, fails):
    clock = SimpleNamespace(now=1000.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(service, "time", clock)
    started_at = []

    async def list_slowly(paths):
        started_at.append(clock.now)
        clock.now += 20
        if fails:
            raise ClusterUnavailable("prod", State.CONNECTED, 0, "too slow")
        return [[] for _ in paths]

    desk.apps.open_reads = lambda _container: Mock(children=list_slowly)
    await desk.apps.refresh_if_older("prod")
    state = desk.apps._get_state(desk.container)
    desk.apps._on_connection_change("", desk.container)

    while len(started_at) == 1:
        clock.now += 1
        state.member_watches = {"/members": Mock()}
        desk.apps._start_read_if_due(desk.container, asyncio.Semaphore())
        assert desk.apps.start_refresh_if_older("prod", max_age_s=0), "a page must show the reading's age meanwhile"
        await asyncio.sleep(0)

    assert started_at[1] == 1000 + 20 + 40
    await desk.apps.stop()
