"""After weeks of flapping, pages sum up what they can't read one by one, and say the same as if they had."""

from __future__ import annotations

import csv
import json
import re
from dataclasses import replace

import pytest
from sqlalchemy import select

from tests.support.builders.aged_store import FLAPPING_CLUSTER, Age, fill_stores, name_cluster
from tests.support.builders.observations import record, starting
from tests.support.fakes.ensembles import HEALTHY, serving
from tests.support.until import until as wait_until
from tests.support.website.html import Page
from tests.support.website.site import running_site
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.config.web import StatusConfig
from zkdash.features.sharing.status_content import build_status_page
from zkdash.status import outage_log
from zkdash.store import schema
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.store.queries import fetch
from zkdash.timeline import transitions
from zkdash.web.components.lanes import describe_lane, to_spans

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")

AGE = Age(clusters=3, days=33, flapping_days=3, failing_receiver_days=0, has_metrics=False)
FLAPS = 3 * 480
CLUSTERS = [name_cluster(number) for number in range(AGE.clusters)]


@pytest.fixture
async def site(store_url, tmp_path):
    fill_stores([store_url], AGE)
    async with running_site(tmp_path, *CLUSTERS, store_url=store_url) as site:
        yield site


async def read_lane(site, since, until):
    return (await site.platform.events.lanes([FLAPPING_CLUSTER], since, until))[FLAPPING_CLUSTER]


async def test_summed_up_lane_has_the_same_durations_and_counts(site, monkeypatch):
    until = now_ms()
    since = until - 90 * DAY_MS
    summed_up = await read_lane(site, since, until)
    monkeypatch.setattr(transitions, "MAX_EXACT_TRANSITIONS", 100_000)
    exact = await read_lane(site, since, until)

    assert len(summed_up) < len(exact) / 4
    assert describe_lane(to_spans(summed_up, 0), since, until) == describe_lane(to_spans(exact, 0), since, until)


async def test_restart_while_flapping_stays_a_gap(store_url, tmp_path):
    fill_stores([store_url], replace(AGE, clusters=2, days=31, flapping_days=31))
    async with running_site(tmp_path, store_url=store_url) as site:
        lane = await read_lane(site, now_ms() - 30 * DAY_MS - DAY_MS // 2, now_ms() - 25 * DAY_MS)

    assert any(segment.flapping for segment in lane)
    assert [segment.end - segment.start for segment in lane if segment.state is None] == [60_000]


@pytest.mark.gate
async def test_status_page_counts_all_outages_of_a_flapping_alert(site, monkeypatch):
    config = StatusConfig("all", clusters=("*",))
    summed_up = await build_status_page(site.platform, config, None)
    monkeypatch.setattr(outage_log, "MAX_SEPARATE_REPEATS", 100_000)
    exact = await build_status_page(site.platform, config, None)

    def describe(page):
        return [(each.id, each.trouble.outage_count, replace(each.trouble, outages=())) for each in page.incidents]

    assert max(len(incident.outages) for incident in summed_up.incidents) == 1
    assert max(incident.trouble.outage_count for incident in summed_up.incidents) == FLAPS
    assert describe(summed_up) == describe(exact)
    assert summed_up.unlisted_outage_count == exact.unlisted_outage_count


async def test_timeline_lists_the_other_clusters_and_says_what_it_left_out(site):
    counts = await site.platform.outages.count(OutageFilter(since=now_ms() - 30 * DAY_MS))

    page = await site.text("/timeline?range=30d")

    text = Page(page).text
    assert re.search(r"c001\s+At least \d+ outages", text)
    assert f"{counts[FLAPPING_CLUSTER]:,} outages" in text
    assert "Showing the most recent" in text
    assert "worst state: LOST" in page


async def test_charts_draw_the_newest_server_states_and_say_so(site):
    for cluster in CLUSTERS:
        site.platform.ensemble.told(serving("zk1.example:2181", cluster=cluster))
        site.platform.ensemble.judged(cluster, HEALTHY)

    page = await site.text(f"/clusters/{FLAPPING_CLUSTER}/charts?range=7d")
    assert "Too many server state changes" in page
    assert "Too many events" in page
    assert "Too many" not in await site.text("/clusters/c000/charts?range=7d")

    newest = await site.platform.server_states.newest_between(FLAPPING_CLUSTER, 0, now_ms())
    last_day = await site.platform.server_states.between(FLAPPING_CLUSTER, now_ms() - DAY_MS, now_ms())
    assert newest.changes[-1] == last_day[-1]


@pytest.mark.gate
async def test_old_outage_is_not_called_ongoing_while_its_end_is_being_derived(site, monkeypatch):
    await site.platform.outages.wait_until_current()
    recorder = site.platform.outages._recorder
    await recorder.stop()
    async with site.platform.store.begin() as connection:
        await connection.execute(schema.outages.update().where(schema.outages.c.id == 1).values(ended_at=None))
    urls = ["/timeline?range=30d", *(f"/clusters/{cluster}/availability?window=90d" for cluster in CLUSTERS)]
    assert "ongoing" in Page(await site.text(urls[0])).text

    monkeypatch.setattr(recorder, "is_far_behind", True)

    for url in urls:
        text = Page(await site.text(url)).text
        assert "ongoing" not in text
        assert "Some outages may be missing" in text
    assert "Uptime isn't known yet" in text


async def test_figures_that_are_not_known_yet_are_not_zero(site, monkeypatch):
    await site.platform.outages.wait_until_current()
    await site.platform.outage_recorder.stop()
    monkeypatch.setattr(site.platform.outage_recorder, "is_far_behind", True)

    month = json.loads(await site.text("/api/v1/uptime"))
    assert (month["incomplete"], month["down"], month["clusters"][0]["outage_count"]) == (True, None, None)
    rows = list(csv.DictReader((await site.text("/api/v1/uptime?format=csv")).splitlines()))
    assert {row[name] for row in rows for name in ("down", "up", "not_monitored", "outage_count")} == {""}
    availability = json.loads(await site.text(f"/api/v1/clusters/{FLAPPING_CLUSTER}/availability"))
    assert {value for window in availability["windows"] for value in window["uptime"].values()} == {None}
    assert {(window["ratio"], window["up"]) for window in availability["windows"]} == {(None, 0)}


async def test_outages_at_former_addresses_are_on_the_axis_but_not_in_the_availability(site):
    for address in ("old.example:2181", "new.example:2181"):
        await record(site.platform.events, replace(starting(FLAPPING_CLUSTER, now_ms()), subject=address))

    async def are_outages_left_out():
        histories = await site.platform.outages.read_uptime([FLAPPING_CLUSTER], now_ms() - 30 * DAY_MS)
        uptime = histories[FLAPPING_CLUSTER].compute_uptime(now_ms() - 30 * DAY_MS, now_ms())
        return histories[FLAPPING_CLUSTER].new_addresses_at and uptime.outage_count == 0

    await wait_until(are_outages_left_out)
    page = await site.text(f"/timeline?range=30d&cluster={FLAPPING_CLUSTER}")

    axis_start = int(re.search(rf'id="lane-{FLAPPING_CLUSTER}".*?data-since="(\d+)"', page, re.DOTALL)[1])
    assert axis_start < now_ms() - 2 * DAY_MS
    assert "All server addresses were replaced" in await site.text(f"/clusters/{FLAPPING_CLUSTER}/availability")


async def test_lane_of_a_removed_cluster_has_no_link(site):
    page = await site.text("/timeline?cluster=gone")

    assert '<span class="lanes__name soft" title="gone: no longer monitored">' in page
    assert 'title="gone"><span>gone</span>' in page


async def test_api_pages_through_outages_without_a_gap(site):
    ids = []
    url = f"/api/v1/outages?limit=500&since={now_ms() - 20 * DAY_MS}"
    while page := (await (await site.client.get(url + (f"&before={ids[-1]}" if ids else ""))).json())["outages"]:
        ids += [outage["id"] for outage in page]

    counts = await site.platform.outages.count(OutageFilter(since=now_ms() - 20 * DAY_MS))
    assert len(set(ids)) == sum(counts.values())


@pytest.fixture
def calm_days(store_url):
    fill_stores([store_url], replace(AGE, days=3, flapping_days=0))


async def test_made_up_outages_are_those_that_zkdash_derives(calm_days, store, store_url, tmp_path):
    columns = schema.outages.c["cluster", "event_id", "rule", "impact", "started_at", "ended_at"]
    query = schema.outages.select().with_only_columns(*columns).order_by(schema.outages.c.event_id)
    made_up = await store.read(fetch, query)
    links = select(schema.outages.c.event_id, schema.outage_alerts.c.incident_id).join(schema.outage_alerts)
    made_up_links = await store.read(fetch, links.order_by(schema.outages.c.event_id))
    async with store.begin() as connection:
        for table in (schema.outages, schema.watch_periods, schema.outage_progress):
            await connection.execute(table.delete())

    async with running_site(tmp_path, *CLUSTERS, store_url=store_url) as site:
        await site.platform.outages.count(OutageFilter(kinds=tuple(OutageKind)))  # waits for the records

        assert await store.read(fetch, query) == made_up
        assert await store.read(fetch, links.order_by(schema.outages.c.event_id)) == made_up_links != []
