"""Open pages say how old they are, can fetch their content again, and don't wait for each other."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest
from aiohttp import ClientWebSocketResponse, WSMsgType

from tests.support.deadlines import patience_s
from tests.support.servers.trees import Tree
from tests.support.until import until
from tests.support.website.people import Door, grant, may
from tests.support.website.site import Site, close_code, message, message_with, running_site
from tests.support.website.watching import looking_at
from zkdash.access.permissions import Role
from zkdash.features.timeline.views import TimelineViews
from zkdash.features.znodes.crawls import CRAWLS
from zkdash.store.errors import StoreUnavailable
from zkdash.web.live import broadcaster, queue, service
from zkdash.web.live.sessions import SESSIONS


class Timeline:
    """Makes the renderings of the timeline hang or fail."""

    def __init__(self) -> None:
        self.proceeds = asyncio.Event()
        self.proceeds.set()
        self.error: Exception | None = None
        self.waiting = 0


@pytest.fixture
def timeline(monkeypatch: pytest.MonkeyPatch) -> Timeline:
    control, show = Timeline(), TimelineViews.read

    async def show_when_allowed(*arguments: Any) -> Any:
        control.waiting += 1
        await control.proceeds.wait()
        control.waiting -= 1
        if control.error is not None:
            raise control.error
        return await show(*arguments)

    monkeypatch.setattr(TimelineViews, "read", show_when_allowed)
    return control


@pytest.fixture
async def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    monkeypatch.setattr(broadcaster, "HEARTBEAT_INTERVAL_S", 0.05)
    async with running_site(tmp_path, "a", "b") as running:
        yield running


async def heartbeat_where(viewer: ClientWebSocketResponse, holds: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
    async with asyncio.timeout(patience_s()):
        while True:
            text = await viewer.receive_str()
            if text.startswith("{") and holds(heartbeat := json.loads(text)):
                return heartbeat


async def test_page_is_as_old_as_the_change_that_it_does_not_show_yet(site: Site, timeline: Timeline) -> None:
    async with await site.listen("/frame", "/timeline") as viewer:
        await heartbeat_where(viewer, lambda heartbeat: heartbeat["age_ms"] == 0)
        timeline.proceeds.clear()
        site["a"].drop()
        await heartbeat_where(viewer, lambda heartbeat: heartbeat["age_ms"] > 300)
        timeline.proceeds.set()
        await heartbeat_where(viewer, lambda heartbeat: heartbeat["age_ms"] == 0)


async def test_page_that_can_not_be_rendered_grows_old(
    site: Site, timeline: Timeline, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service, "LIVE_RETRY_DELAY_S", 0.4)
    async with await site.listen("/timeline") as viewer:
        await heartbeat_where(viewer, lambda heartbeat: heartbeat["age_ms"] == 0)

        timeline.error = StoreUnavailable("the disk is full")
        site["a"].drop()
        await message_with(viewer, "last known data")
        await heartbeat_where(viewer, lambda heartbeat: heartbeat["age_ms"] > 300)

        timeline.error = None
        await heartbeat_where(viewer, lambda heartbeat: heartbeat["age_ms"] == 0)


async def test_frame_does_not_wait_for_the_first_rendering_of_its_page(
    site: Site, timeline: Timeline, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service, "MAX_CATCH_UP_S", 0.1)
    timeline.proceeds.clear()

    async with await site.listen("/frame", "/timeline") as viewer:
        await message_with(viewer, 'data-summary="2 healthy"')
        assert (await heartbeat_where(viewer, bool))["age_ms"] is None

        timeline.proceeds.set()
        await message_with(viewer, 'id="outages"')


async def test_polls_get_a_page_that_takes_longer_than_one_of_them(
    site: Site, timeline: Timeline, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service, "MAX_CATCH_UP_S", 0.1)
    timeline.proceeds.clear()

    assert 'id="outages"' not in await site.text("/live?page=/timeline")
    assert await until(lambda: timeline.waiting, what="the timeline to hang") == 1

    timeline.proceeds.set()
    (page,) = site.client.app[service.LIVE_PAGES].pages
    await until(lambda: page.renderings.number, what="the rendering to end")
    timeline.proceeds.clear()

    assert 'id="outages"' in await site.text("/live?page=/timeline")


async def test_overview_does_not_wait_for_other_pages(
    site: Site, timeline: Timeline, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with await site.listen("/timeline"), await site.listen("/") as overview:
        monkeypatch.setattr(queue, "MAX_TURN_S", 3600.0)  # so that the timeline keeps its turn
        timeline.proceeds.clear()
        site["a"].drop()
        await until(lambda: timeline.waiting, what="the timeline to hang")
        site["a"].time_out()
        await message_with(overview, 'data-state="LOST"')


async def test_signing_out_does_not_wait_for_a_rendering(
    site: Site, timeline: Timeline, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with await site.listen("/timeline") as viewer:
        timeline.proceeds.clear()
        site["a"].drop()
        await until(lambda: timeline.waiting, what="the timeline to hang")
        monkeypatch.setattr(site.platform.access, "is_still_valid", lambda _person: False)
        await site.client.app[SESSIONS].close_outdated()
        assert await close_code(viewer) == 1001


async def test_somebody_who_signs_out_during_the_first_rendering_does_not_get_it(
    site: Site, timeline: Timeline, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service, "MAX_CATCH_UP_S", 3600.0)
    timeline.proceeds.clear()
    opening = asyncio.create_task(site.listen("/timeline"))
    await until(lambda: timeline.waiting, what="the timeline to hang")
    monkeypatch.setattr(site.platform.access, "is_still_valid", lambda _person: False)
    timeline.proceeds.set()
    async with await opening as viewer:
        assert (await viewer.receive(timeout=patience_s())).type is WSMsgType.CLOSE


async def test_page_that_differs_gets_everything_again_and_is_counted(site: Site) -> None:
    async with await site.listen("/frame") as viewer:
        await heartbeat_where(viewer, bool)
        await viewer.send_str("something else")
        await viewer.send_str("ids")
        await message_with(viewer, 'id="headline"', 'id="side-a"', 'id="side-b"')
        await heartbeat_where(viewer, lambda heartbeat: heartbeat.get("whole"))
    metrics = await site.text("/metrics")
    assert 'zkdash_page_repairs_total{reason="ids"} 1.0' in metrics
    assert 'zkdash_page_repairs_total{reason="missing"} 0.0' in metrics


async def test_heartbeats_count_the_messages_of_each_viewer(site: Site) -> None:
    """Viewers join while messages for the others wait to be written."""

    async def flap() -> None:
        while True:
            site["a"].drop()
            await asyncio.sleep(0.02)
            site["a"].connect()
            await asyncio.sleep(0.02)

    async def count(delay_s: float) -> None:
        await asyncio.sleep(delay_s)
        async with await site.listen("/frame", "/") as viewer:
            expected = first = (await heartbeat_where(viewer, bool))["messages"]
            while expected < first + 10:
                text = await viewer.receive_str(timeout=patience_s())
                expected += not text.startswith("{")
                assert not text.startswith("{") or json.loads(text)["messages"] == expected

    flapping = asyncio.create_task(flap())
    await asyncio.gather(*(count(number / 100) for number in range(20)))
    flapping.cancel()


async def test_viewers_and_operators_each_get_their_own_forms(site: Site) -> None:
    site["a"].drop()
    site["a"].time_out()
    await until(lambda: site.platform.alerts.incident(1), what="an incident")
    site.platform.access = door = Door(site.platform.access)
    door.person = may(grant(Role.OPERATOR))
    async with await site.listen("/alerts/incidents/1") as operator:
        assert '/acknowledge"' in await message(operator)
        door.person = may(grant(Role.VIEWER))
        async with await site.listen("/alerts/incidents/1") as viewer:
            assert '/acknowledge"' not in await message(viewer)


@pytest.mark.parametrize("page", ["/clusters/prod/usage?", "/search?name=a&", "/compare?left=prod:/a&right=prod:/b&"])
async def test_open_page_does_not_start_its_crawl_again(tmp_path: Path, tree: Tree, page: str) -> None:
    tree.make("/a")
    tree.make("/b")
    async with looking_at(tmp_path, tree) as site, await site.listen(f"{page}run=again") as viewer:
        assert "http-equiv" not in await message_with(viewer, 'data-phase="done"')
        (job,) = site.client.app[CRAWLS].jobs._job_by_key.values()
        number = job.number
        (open_page,) = site.client.app[service.LIVE_PAGES].pages
        for _ in range(3):
            open_page.invalidate()
            await open_page.renderings.wait_for_change(open_page.renderings.number)
        assert (job.number, job.phase) == (number, "done")
