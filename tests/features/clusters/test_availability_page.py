"""A cluster's availability page, and the same data as JSON."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from operator import itemgetter
from pathlib import Path

import pytest

from tests.support.website.api import fits_document
from tests.support.website.html import Page
from tests.support.website.site import READS, Site, config_of, running_site
from tests.support.website.trouble import block_writes_briefly, disconnect_briefly, start_maintenance
from zkdash.common.clock import format_iso_time
from zkdash.common.spans import DAY_MS
from zkdash.features.clusters.availability import drop_redundant_windows
from zkdash.features.clusters.availability_api import to_window_json
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.status.uptime import WINDOWS_MS, Period, PeriodIndex, UptimeHistory
from zkdash.web.core.formatting import format_percent


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a") as running:
        await running.recorded(2)
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site for all tests that only read."""
    async with running_site(tmp_path_factory.mktemp("site"), "a") as running:
        yield running


@pytest.mark.main_way
async def test_page_has_a_row_per_window_and_the_outages_of_the_selected_one(site: Site) -> None:
    site["a"].drop()
    await site.recorded(3)  # an outage of less than a millisecond doesn't count
    site["a"].time_out()
    await site.recorded(4)
    site["a"].connect(session_id=2)
    await site.recorded(5)
    page = Page(await site.text("/clusters/a/availability?window=24h"))
    assert "Outages, last 24 h" in page.text
    assert "24 h · data since " in page.text
    assert "uptime since " in page.text
    below_the_bar = page.text.partition("Rolling restart")[2]  # its menu mentions downtime, too
    assert "Downtime" in below_the_bar
    assert "90 d" not in below_the_bar.partition("Downtime")[2]
    assert '<th scope="row"><a href="/timeline/outages/' in await site.text("/clusters/a/availability?window=24h")
    assert any("/timeline/outages/" in link for link in page.links)


@READS
async def test_selected_window_has_a_row_even_if_monitoring_began_later(shared_site: Site) -> None:
    html = await shared_site.text("/clusters/a/availability?window=30d")

    rows = html.partition("<tbody>")[2].partition("</tbody>")[0]
    assert "?window=30d" in rows
    assert "?window=24h" not in rows


async def test_time_in_maintenance_is_neither_up_nor_down(site: Site) -> None:
    await start_maintenance(site, "b")
    site.add(config_of("b"))
    site["b"].connect()
    await block_writes_briefly(site, "b")

    uptime = json.loads(await site.text("/api/v1/clusters/b/availability"))["windows"][0]["uptime"]
    page = await site.text("/clusters/b/availability")

    assert (uptime["ratio"], uptime["up"], uptime["down"], uptime["outage_count"]) == (None, 0, 0, 0)
    assert uptime["maintenance"] > 0
    assert re.search(r"Only maintenance since .*1 planned.*Writes stalled planned", Page(page).text, re.DOTALL)
    assert '<a class="uptime-bar--maintenance"' in page
    assert '<a class="uptime-bar--outage"' not in page
    assert "– uptime" not in Page(await site.text("/clusters/b")).text


@READS
async def test_a_cluster_without_outages_says_so(shared_site: Site) -> None:
    assert "No outages while monitored" in await shared_site.text("/clusters/a/availability")


@READS
async def test_unknown_parameters_are_ignored_on_pages_and_refused_by_the_api(shared_site: Site) -> None:
    page = await shared_site.text("/clusters/a/availability?utm=<1>")
    assert "Ignored an unknown parameter in the URL: “utm”" in page
    assert "Ignored" not in await shared_site.text("/clusters/a/availability")
    assert "Unknown parameter" in await shared_site.text("/api/v1/clusters/a/availability?utm=1", 400)


@READS
async def test_unknown_availability_window_is_rejected(shared_site: Site) -> None:
    assert "24h, 7d, 30d, 90d" in await shared_site.text("/clusters/a/availability?window=1y", 400)
    await shared_site.text("/clusters/nope/availability", 404)


@pytest.mark.parametrize(
    ("ratio", "text"),
    [
        (1.0, "100%"),
        (0.9999999, "99.999%"),
        (0.10778, "10.7%"),
        (0.5, "50%"),
        (0.0, "0%"),
        (1e-9, "under 0.001%"),
        (None, "–"),
    ],
)
def test_availability_is_never_rounded_up_to_100_percent(ratio: float | None, text: str) -> None:
    assert format_percent(ratio) == text


async def read_last_day(site: Site) -> dict:
    """Return the API's shortest window, and fail unless the page has the same uptime."""
    day = (await fits_document(site, "/api/v1/clusters/a/availability"))["windows"][0]
    downtime = day["suspended"] + day["lost"]
    assert day["up"] + downtime + day["unknown"] == pytest.approx(86_400)
    assert (day["ratio"], day["up"], downtime) == pytest.approx(itemgetter("ratio", "up", "down")(day["uptime"]))
    assert ("100% uptime" in Page(await site.text("/clusters/a/availability")).line) == (day["ratio"] == 1)
    return day


async def stop_briefly(site: Site, name: str) -> None:
    site[name].drop()
    site[name].time_out()
    await site.settled()
    site[name].connect(session_id=2)
    await site.settled()


async def test_api_lists_stops_and_stalled_writes_but_no_disconnect(site: Site) -> None:
    await disconnect_briefly(site, "a")
    day = await read_last_day(site)
    assert (day["ratio"], day["outages_total"], day["outages"]) == (1, 0, [])

    await block_writes_briefly(site, "a")
    day = await read_last_day(site)
    assert day["suspended"] > day["lost"] == 0

    await stop_briefly(site, "a")
    day = await read_last_day(site)
    assert day["lost"] > 0
    assert [(outage["lost"], outage["ended"]) for outage in day["outages"]] == [(True, True), (False, True)]


async def test_planned_stop_is_no_outage_in_the_api(site: Site) -> None:
    await start_maintenance(site, "a")
    await stop_briefly(site, "a")

    day = await read_last_day(site)
    assert (day["lost"], day["outages_total"], day["outages"]) == (0, 0, [])


NOW = 100 * DAY_MS
OUTAGE = Outage(id=1, cluster="a", event_id=7, rule="lost", impact=Impact.UNAVAILABLE, started_at=NOW - 50_000)


def test_unmonitored_time_and_maintenance_are_neither_up_nor_down() -> None:
    monitored = [Period(NOW - 100_000, NOW - 40_000), Period(NOW - 10_000, NOW)]
    maintenance = PeriodIndex([NOW - 100_000], [NOW - 80_000])
    history = UptimeHistory(monitored, PeriodIndex([OUTAGE.started_at], [NOW]), maintenance=maintenance)

    day = to_window_json("24h", history, [OUTAGE], PeriodIndex(), now=NOW)

    assert (day["up"], day["lost"], day["unknown"], day["ratio"]) == (30, 20, 86_350, 0.6)


@pytest.mark.parametrize(
    ("changes", "new_addresses_at", "expected"),
    [
        ({}, 0, [(NOW - 50_000, NOW, False)]),
        ({"ended_at": NOW - 5, "is_unwatched": True}, 0, [(NOW - 50_000, NOW - 5, False)]),
        ({"started_at": 1, "ended_at": NOW - 5}, 0, [(NOW - DAY_MS, NOW - 5, True)]),
        ({"started_at": 1, "ended_at": NOW - DAY_MS - 1}, 0, []),
        ({"ended_at": NOW - 5}, NOW - 5, []),
    ],
    ids=["ongoing", "unwatched", "begins before the window", "ends before it", "at other addresses"],
)
def test_window_lists_the_outages_that_it_counts(changes: dict, new_addresses_at: int, expected: list) -> None:
    outage = replace(OUTAGE, **changes)
    history = UptimeHistory([], PeriodIndex([outage.started_at], [outage.end_as_of(NOW)]), new_addresses_at)

    day = to_window_json("24h", history, [outage], PeriodIndex(), now=NOW)

    assert day["outages_total"] == len(expected)
    assert [(each["start"], each["end"], each["ended"]) for each in day["outages"]] == [
        (format_iso_time(start), format_iso_time(end), ended) for start, end, ended in expected
    ]


def test_windows_that_reach_back_before_watching_began_are_left_out() -> None:
    day = WINDOWS_MS["24h"]
    now = 200 * day
    for watched, names in ((1000, ["24h"]), (3 * day, ["24h", "7d"]), (100 * day, list(WINDOWS_MS))):
        windows = UptimeHistory([Period(now - watched, now)]).compute_uptime_by_window(now)
        assert list(drop_redundant_windows(windows)) == names
        assert windows["24h"].monitored_since == now - min(watched, day)
