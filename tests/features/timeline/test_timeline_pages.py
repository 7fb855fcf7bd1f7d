"""The timeline's pages: filters in the URL, pagination, and a URL for each event."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from html import unescape
from pathlib import Path
from typing import Any

import pytest
from multidict import MultiDict
from yarl import URL

from tests.support.website.site import READS, Site, message, message_with, running_site
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, State
from zkdash.features.timeline import views
from zkdash.web.core.time_range import TimelineQuery, parse_timeline_query
from zkdash.zookeeper.states import Expired

EVENTS = "/timeline?view=events&range=1h"
NOON = 1_750_000_000_000
ROW = re.compile(r'<li class="event [^"]*" id="event-(\d+)"')


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a", "b") as running:
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site whose cluster b has had an outage, for all tests that only read."""
    async with running_site(tmp_path_factory.mktemp("site"), "a", "b") as running:
        await outage(running, "b", 8)
        yield running


async def outage(site: Site, name: str, after: int) -> None:
    """Let a cluster be suspended, lost and connected again, and wait until the log has `after` events."""
    site[name].drop("the cable")
    site[name].time_out()
    site[name].signal(Expired("zk1.example:2181"))
    site[name].connect(session_id=2)
    await site.recorded(after)


@pytest.mark.main_way
@READS
async def test_events_are_listed_newest_first(shared_site: Site) -> None:
    ids = [int(found) for found in ROW.findall(await shared_site.text(EVENTS))]

    assert ids == sorted((event.id for event in shared_site.bus.heard["Event.recorded!"]), reverse=True)


async def test_event_that_is_recorded_late_stands_at_its_time(site: Site) -> None:
    """The reason for lost sessions is only known after a while."""
    for minutes in (5, 1, 3):
        what = EventKind.APPLICATION, Cause.APPLICATION
        late = Observation("a", now_ms() - 60_000 * minutes, *what, subject="sessions", reason=f"{minutes} min ago")
        site.platform.events.record(late)
    await site.recorded(7)
    assert re.findall(r"(\d) min ago", await site.text(EVENTS)) == ["1", "3", "5"]


@pytest.mark.main_way
@READS
async def test_clusters_and_states_are_selected_by_the_url(shared_site: Site) -> None:
    page = await shared_site.text("/timeline?cluster=b&state=SUSPENDED&state=lost")

    assert re.findall(r'class="event event--(\w+)"', page) == ["lost", "suspended", "connecting"]
    assert 'id="lane-b"' in page
    assert 'id="lane-a"' not in page
    assert 'name="cluster" value="b">' in page
    assert "No events in this time range" in await shared_site.text("/timeline?cluster=gone&view=events")


@READS
async def test_next_page_continues_after_the_last_event(shared_site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(views, "EVENTS_PER_PAGE", 3)
    seen: list[str] = []
    url: str | None = "/timeline?state=CONNECTED&state=LOST&state=SUSPENDED"

    while url:
        page = await shared_site.text(url)
        assert (">Newest</a>" in page) is bool(seen)
        seen += ROW.findall(page)
        older = re.search(r'rel="next" href="([^"]+)"', page)
        url = unescape(older[1]) if older else None

    assert [int(each) for each in seen] == sorted(
        (event.id for event in shared_site.bus.heard["Event.recorded!"] if event.to_state), reverse=True
    )


@READS
async def test_invalid_filters_are_named_and_valid_ones_kept(shared_site: Site) -> None:
    page = await shared_site.text("/timeline?range=own&from=yesterday&cluster=a&state=GONE&before=x", 400)

    for text in (
        "&#39;yesterday&#39; is not a time",
        "Unknown state &#39;GONE&#39;",
        "&#39;x&#39; isn&#39;t an event ID",
    ):
        assert text in page
    assert 'name="from" type="datetime-local" value="" aria-invalid="true"' in page
    assert 'name="cluster" value="a">' in page
    assert 'id="lane-a"' not in page
    assert 'id="lane-a"' in await shared_site.text("/timeline?cluster=a")


@READS
async def test_invalid_start_is_named_once_above_the_default_range(shared_site: Site) -> None:
    page = await shared_site.text("/timeline?range=own&from=yesterday", 400)

    assert page.count("&#39;yesterday&#39; is not a time") == 1
    assert 'id="list-title"' in page


@READS
async def test_an_event_outside_outages_has_a_page_of_its_own(shared_site: Site) -> None:
    started, connected = (event for event in shared_site.bus.heard["Event.recorded!"] if event.cluster == "a")

    assert f'rel="next" href="/timeline/events/{connected.id}"' in await shared_site.text(
        f"/timeline/events/{started.id}"
    )

    page = await shared_site.text(f"/timeline/events/{connected.id}")
    assert f'rel="prev" href="/timeline/events/{started.id}"' in page
    assert f'data-copy-url="/timeline/events/{connected.id}"' in page
    assert "<dd>ongoing</dd>" in page


@READS
async def test_an_event_of_an_outage_is_highlighted_in_its_chronology(shared_site: Site) -> None:
    events = {event.cause: event for event in shared_site.bus.heard["Event.recorded!"]}

    for cause, words in (("session-timeout", "Session LOST"), ("session-expired", "expired")):
        page = await shared_site.text(f"/timeline/events/{events[cause].id}")
        assert words in page.partition("entry--selected")[2].partition("</li>")[0]


@READS
async def test_first_connection_is_a_loss_only_if_it_took_too_long(shared_site: Site) -> None:
    _started, connected = (event for event in shared_site.bus.heard["Event.recorded!"] if event.cluster == "a")

    page = await shared_site.text(f"/timeline/events/{connected.id}")
    assert "without a session</span>" in page
    assert "lost" not in re.sub(r"<[^>]*>", " ", page.partition('id="event"')[2].partition("</section>")[0]).lower()
    assert re.search(
        rf'id="event-{connected.id}".*?without a session</span>', await shared_site.text(EVENTS), re.DOTALL
    )


@READS
async def test_missing_event_is_404(shared_site: Site) -> None:
    for event_id in ["0", "999", "x", "-1", "1e3", "99999999999999999999", "%0a"]:
        assert "Event not found" in await shared_site.text(f"/timeline/events/{event_id}", 404)


async def test_incidents_are_open_until_the_cluster_is_back(site: Site) -> None:
    assert "No receivers in use" in await site.text("/alerts")
    site["a"].drop()
    site["a"].time_out()
    await site.recorded(6)
    assert 'class="incident incident--open"' in await site.text("/alerts")
    site["a"].connect()
    await site.recorded(7)
    page = await site.text("/alerts")
    assert "No active alerts" in page
    assert 'id="incidents-over"' in page


@pytest.mark.parametrize(
    ("query", "view"),
    [
        ({}, TimelineQuery()),
        ({"range": "7d"}, TimelineQuery("7d")),
        ({"from": "2025-06-15T15:06:40"}, TimelineQuery("own", NOON)),
        ({"range": "own", "from": "2025-06-15T17:06:40+02:00", "to": "2025-06-15T15:07:40Z"},
         TimelineQuery("own", NOON, NOON + 60_000)),
        ({"range": "1h", "from": "2025-06-15T15:06:40"}, TimelineQuery("1h")),
        ({"state": "lost", "cluster": "a", "before": "7"},
         TimelineQuery(clusters=("a",), states=(State.LOST,), before=7)),
        ({"state": "", "cluster": "", "before": "", "from": "", "to": ""}, TimelineQuery()),
    ],
)  # fmt: skip
def test_timeline_query_is_parsed(query: dict[str, str], view: TimelineQuery) -> None:
    assert parse_timeline_query(MultiDict(query)) == (view, {})


@pytest.mark.parametrize(
    ("query", "field"),
    [
        ({"range": "2h"}, "range"),
        ({"range": "own"}, "from"),
        ({"range": "own", "from": "noon"}, "from"),
        ({"range": "own", "from": "0000-00-00"}, "from"),
        ({"range": "own", "from": "2025-06-15", "to": "2025-06-14"}, "to"),
        ({"state": "DEAD"}, "state"),
        ({"cluster": "a/b"}, "cluster"),
        ({"before": "-1"}, "before"),
        ({"before": "9" * 30}, "before"),
        ({"before": "²"}, "before"),
    ],
)
def test_invalid_timeline_fields_are_named(query: dict[str, str], field: str) -> None:
    assert set(parse_timeline_query(MultiDict(query))[1]) == {field}


@pytest.mark.parametrize(
    "view",
    [
        TimelineQuery(),
        TimelineQuery("24h", clusters=("b", "a"), states=(State.CONNECTED, State.LOST)),
        TimelineQuery("own", NOON, NOON + 1000),
        TimelineQuery("own", NOON, clusters=("a.b-c_d",), before=5),
    ],
)
def test_timeline_url_can_be_parsed_again(view: TimelineQuery) -> None:
    assert parse_timeline_query(URL(view.url()).query) == (view, {})


async def test_new_state_does_not_wait_for_the_database(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    read_activity, may_read = views.read_activity, asyncio.Event()

    async def read_slowly(*arguments: Any, **options: Any) -> object:
        await may_read.wait()
        return await read_activity(*arguments, **options)

    async with await site.listen(EVENTS) as viewer:
        await message(viewer)
        monkeypatch.setattr(views, "read_activity", read_slowly)
        async with site.platform.store.begin():  # so that the event is only recorded afterwards
            site["a"].drop("the cable")
            update = await message_with(viewer, "lane__bar--suspended")
            assert "The database can" not in update  # which it says if it has waited in vain
        may_read.set()
        await message_with(viewer, 'id="event-5"')


async def test_open_page_is_read_again_when_its_events_may_have_left_the_range(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with await site.listen(EVENTS) as viewer:
        assert 'id="event-1"' in await message(viewer)
        monkeypatch.setattr(views, "now_ms", lambda: now_ms() + 2 * 3_600_000)
        site.bus.PubSub.publish("Cluster.reason!", site["a"])
        assert 'id="event-' not in await message_with(viewer, '<hx-partial id="events"')


async def test_open_page_links_to_the_events_that_have_left_it(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(views, "EVENTS_PER_PAGE", 4)
    async with await site.listen(EVENTS) as viewer:
        assert "Older" not in await message(viewer)
        late = Observation("a", now_ms() - 60_000, EventKind.APPLICATION, Cause.APPLICATION, reason="the oldest")
        site.platform.events.record(late)
        update = await message_with(viewer, ">Older")
    assert "he oldest" not in update
    assert "he oldest" in await site.text(unescape(re.search(r'rel="next" href="([^"]+)"', update)[1]))


@READS
async def test_link_of_an_earlier_version_continues_before_its_event(shared_site: Site) -> None:
    at_by_id = {event.id: event.at for event in shared_site.bus.heard["Event.recorded!"]}
    ids = [int(found) for found in ROW.findall(await shared_site.text("/timeline?before=3"))]

    assert ids == sorted((id for id, at in at_by_id.items() if at <= at_by_id[2]), reverse=True)
    assert not ROW.findall(await shared_site.text("/timeline?before=1"))
