"""The table of a month's uptime, its CSV and its API."""

import csv
import io
import json
import re
from dataclasses import replace
from datetime import datetime
from html import unescape
from itertools import count, pairwise
from zoneinfo import ZoneInfo

import pytest

from tests.support.website.api import fits_document
from tests.support.website.html import Page
from tests.support.website.people import Door, grant, may
from tests.support.website.site import READS, config_of, running_site
from tests.support.website.trouble import block_writes_briefly
from zkdash.alerts.silences import Matchers, SilenceDraft, create_silence
from zkdash.common.clock import now_ms
from zkdash.common.parsing import to_ms
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.features.timeline.address import spell_out_defaults
from zkdash.features.timeline.months import Month, parse_month
from zkdash.status.outage_log import OutageLog
from zkdash.store import schema
from zkdash.store.queries import insert_one

PRAGUE = ZoneInfo("Europe/Prague")
OCTOBER = "month=2024-10&zone=Europe/Prague"
"""Its 27th has 25 hours."""
OCTOBER_S = 31 * 86_400 + 3600
EVENT_IDS = count(-10_000)


def at(text):
    """Return a time of 2024 in Prague, such as "10-03 12:00"."""
    return to_ms(datetime.fromisoformat(f"2024-{text}").replace(tzinfo=PRAGUE))


def keep_events(site, days):
    config = site.platform.config
    site.platform.config = replace(config, store=replace(config.store, keep_events_days=days))


async def watch(site, cluster, start="09-01", end="12-01", **columns):
    row = {"event_id": next(EVENT_IDS), "cluster": cluster, "run_id": 1, "started_at": at(start), "ended_at": at(end)}
    async with site.platform.store.begin() as connection:
        flags = {"is_connecting": False, "has_new_addresses": False}
        await connection.execute(schema.watch_periods.insert(), row | flags | columns)


async def record(site, cluster, start, end, **columns):
    row = {"cluster": cluster, "rule": "lost", "impact": "unavailable", "started_at": at(start), "ended_at": at(end)}
    row |= {"subject": "", "fault": "ensemble", "cause": "", "reasons": "[]", "conditions": "[]", "revision": 0}
    row |= {"event_id": 1, "is_unwatched": False, "is_own_fault": False}
    await site.platform.store.write(insert_one, schema.outages, row | columns)


async def plan(site, cluster, start, end):
    draft = SilenceDraft(Matchers((cluster,)), "a private reason", "ada", at(start), at(end), is_maintenance=True)
    await site.platform.store.write(create_silence, draft, at("08-01"))


@pytest.fixture
async def site(tmp_path, store_url):
    async with running_site(tmp_path, "a", "b", "c", store_url=store_url) as running:
        await running.settled()
        keep_events(running, 36_500)
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory):
    async with running_site(tmp_path_factory.mktemp("site"), "a") as running:
        yield running


async def read_page(site, query=OCTOBER):
    """Return the headline with its details, and the cells of each row except its days."""
    page = await site.text(f"/timeline/uptime?{query}")

    def to_text(html):
        return " ".join(Page(html.replace("<p ", " <p ")).text.split())

    rows = []
    for row in re.findall(r'<tr id="uptime-.*?</tr>', page, re.DOTALL):
        name, _days, *cells = map(to_text, re.findall(r"<t[hd].*?</t[hd]>", row, re.DOTALL))
        rows.append(" | ".join([name, *cells]))
    return to_text(re.search(r'id="uptime-totals">(.*?)</header>', page, re.DOTALL)[1]), rows


async def read_days(site, cluster, query=OCTOBER):
    """Return the link of each day that isn't spotless, by its description."""
    page = Page(await site.text(f"/timeline/uptime?{query}&cluster={cluster}"))
    bars = [attributes for _, attributes in page.tags if attributes.get("class", "").startswith("uptime-bar--")]
    return {bar["title"]: bar.get("href") for bar in bars if "title" in bar}


async def read_api(site, query=OCTOBER):
    report = await fits_document(site, f"/api/v1/uptime?{query}")
    return report, {row["cluster"]: row for row in report["clusters"]}


@pytest.mark.main_way
async def test_worst_cluster_comes_first_and_days_link_to_their_outages(site):
    for cluster in "abc":
        await watch(site, cluster)
    await record(site, "b", "10-03 12:00", "10-03 12:30")
    await record(site, "b", "10-27 23:30", "10-27 23:40")
    await record(site, "b", "10-20 02:10", "10-20 02:20", is_planned=True)
    await plan(site, "b", "10-20 02:00", "10-20 04:00")
    await record(site, "c", "10-05 00:00", "10-05 00:00:00.001")

    headline, rows = await read_page(site)

    assert headline.startswith("99.97% uptime in October 2024 3 clusters · 3 outages · 1 planned · 40 min of downtime")
    assert rows == [
        "b 1 planned outage | 99.91% | 2 | 40 min | 2 h | 30 min",
        "c | 99.999% | 1 | 1 ms | – | 1 ms",
        "a | 100% | – | – | – | –",
    ]
    days = await read_days(site, "b")
    assert list(days) == ["Oct 3: Outage for 30 min", "Oct 20: Maintenance for 2 h", "Oct 27: Outage for 10 min"]
    assert re.search(r"Down\s+10 min", Page(await site.text(days["Oct 27: Outage for 10 min"])).text)
    count_url = re.search(r'"Outages"><a href="([^"]+)', await site.text(f"/timeline/uptime?{OCTOBER}"))[1]
    assert ">2 outages · 1 planned<" in await site.text(unescape(count_url))

    _, rows = await read_api(site)
    assert [row["percent"] for row in rows.values()] == [99.91, 99.999, 100]
    assert rows["b"]["up"] + rows["b"]["down"] + rows["b"]["maintenance"] == OCTOBER_S
    history = (await site.platform.outages.read_uptime(["b"], at("09-01")))["b"]  # as a status page reads it
    assert rows["b"]["ratio"] == history.compute_uptime(at("10-01"), at("11-01")).ratio


async def test_outage_belongs_to_the_months_that_it_took_time_of_in_the_zone(site):
    await watch(site, "a")
    await record(site, "a", "09-30 23:50", "10-01 00:20")
    await record(site, "a", "09-30 20:00", "10-01 00:00", rule="data-lost", impact="data-lost")
    await record(site, "a", "11-01 00:00", "11-01 00:05")

    async def read(query):
        row = (await read_api(site, query))[1]["a"]
        return row["outage_count"], row["down"], row["longest_outage"], row["data_loss_count"]

    assert await read("month=2024-09&zone=Europe/Prague") == (1, 600, 600, 1)
    assert await read(OCTOBER) == (1, 1200, 1200, 0)
    assert await read("month=2024-11&zone=Europe/Prague") == (1, 300, 300, 0)
    assert await read("month=2024-09") == (1, 1800, 1800, 1)
    assert await read("month=2024-10") == (1, 300, 300, 0)


async def test_data_loss_and_applications_are_no_downtime_but_leave_no_spotless_month(site):
    for cluster in "abc":
        await watch(site, cluster)
    await record(site, "c", "10-03 12:00", "10-03 15:00", rule="data-lost", impact="data-lost")
    await record(site, "c", "10-09 12:00", "10-09 13:00", rule="data-lost", impact="data-lost")
    await record(site, "b", "10-04 12:00", "10-04 12:05", rule="app-unavailable", impact="app-unavailable")
    await record(site, "a", "10-05 12:00", "10-05 12:05", mark="not-an-outage")

    headline, rows = await read_page(site)

    assert "3 clusters · 2 data losses · 1 application problem · 1 false alarm · time zone" in headline
    assert rows == [
        "c 2 data losses | 100% | – | – | – | –",
        "b 1 application problem | 100% | – | – | – | –",
        "a 1 false alarm | 100% | – | – | – | –",
    ]
    assert list(await read_days(site, "b")) == ["Oct 4: Application problem for 5 min"]
    assert await read_days(site, "a") == {}


async def test_each_reason_for_a_short_month_has_its_own_words(site):
    site.add(config_of("d"), config_of("e"))
    await site.settled()
    await watch(site, "a", "10-12 09:00")
    await watch(site, "b", end="09-20")
    await watch(site, "b", "10-12 09:00")
    await watch(site, "c", end="09-20")
    await watch(site, "d")
    await plan(site, "d", "09-15", "11-15")

    _, rows = await read_page(site)

    assert [row.split(" | ")[:2] for row in rows] == [
        ["a", "100% added on Oct 12"],
        ["b", "100% 63.3% monitored"],
        ["c", "– not monitored"],
        ["d", "– only maintenance"],
        ["e", "– added later"],
    ]
    _, by_name = await read_api(site)
    assert [row["late_start"] for row in by_name.values()] == ["added", None, None, None, "added"]


async def test_retention_is_named_where_it_cuts_a_month_short(site):
    await watch(site, "a", "10-02")
    await record(site, "a", "10-03 12:00", "10-03 13:00")  # the next pruning will delete it
    await record(site, "a", "10-25 12:00", "10-25 12:01")
    days = (now_ms() - at("10-12")) // DAY_MS
    keep_events(site, days)

    _, rows = await read_page(site, f"{OCTOBER}&cluster=a")
    report, by_name = await read_api(site)

    assert rows == ["a | 99.996% kept since Oct 12 | 1 | 1 min | – | 1 min"]
    assert list(await read_days(site, "a")) == ["No longer kept", "Oct 25: Outage for 1 min"]
    assert f"past the retention period of {days:,} days" in " ".join(
        Page(await site.text(f"/timeline/uptime?{OCTOBER}")).text.split()
    )
    assert (report["cut_by_retention"], by_name["a"]["late_start"]) == (True, "retention")
    assert "September 2024 is past the retention period" in await site.text("/timeline/uptime?month=2024-09")
    report, by_name = await read_api(site, "month=2024-09")
    assert (report["cut_by_retention"], report["ratio"], by_name["a"]["outage_count"]) == (True, None, 0)


async def test_new_addresses_restart_their_month_and_leave_earlier_ones_alone(site):
    await watch(site, "a", end="10-12")
    await watch(site, "a", "10-12", has_new_addresses=True)
    await record(site, "a", "09-03 12:00", "09-03 13:00")
    await record(site, "a", "10-03 12:00", "10-03 13:00")

    _, october = await read_page(site, f"{OCTOBER}&cluster=a")
    _, september = await read_page(site, "month=2024-09&zone=Europe/Prague&cluster=a")

    assert october == ["a 1 outage at earlier addresses | 100% new addresses since Oct 12 | – | – | – | –"]
    assert september == ["a | 99.861% | 1 | 1 h | – | 1 h"]


async def test_total_counts_an_outage_of_two_paths_once(site):
    site.platform.clusters.paths = ["a", "b"]
    for cluster in "abc":
        await watch(site, cluster)
        await record(site, cluster, "10-03 12:00", "10-03 12:10")
    await record(site, "b", "10-04 12:00", "10-04 12:05")

    report, rows = await read_api(site)

    assert (report["outage_count"], report["down"]) == (3, 25 * 60)
    assert {name: row["outage_count"] for name, row in rows.items()} == {"a": 1, "b": 2, "c": 1}


async def test_reader_gets_only_the_clusters_of_the_filter_that_they_may_see(site):
    await watch(site, "b")
    await record(site, "b", "10-03 12:00", "10-03 12:10")
    assert list((await read_api(site, f"{OCTOBER}&q=B"))[1]) == ["b"]
    assert "No matching clusters" in await site.text("/timeline/uptime?q=nothing")

    site.platform.access = door = Door(site.platform.access)
    door.person = may(replace(grant(), clusters=("a",)))

    assert list((await read_api(site))[1]) == ["a"]
    hidden = await site.text(f"/api/v1/uptime?{OCTOBER}&cluster=b")
    assert hidden.replace('"b"', '"x"') == await site.text(f"/api/v1/uptime?{OCTOBER}&cluster=x")


async def test_csv_keeps_text_as_text_and_numbers_as_numbers(site):
    site.add(config_of("d", label="=cmd()"), config_of("e", label='Plzeň, "jih"'))
    await watch(site, "d")
    await record(site, "d", "10-03 12:00", "10-03 13:00")
    page = Page(await site.text(f"/timeline/uptime?{OCTOBER}"))

    async with site.client.get(next(link for link in page.links if "format=csv" in link)) as response:
        body = await response.read()

    assert response.headers["Content-Disposition"] == 'attachment; filename="zkdash-uptime-2024-10.csv"'
    assert body.startswith(b"\xef\xbb\xbfcluster,")
    worst, *_, last = csv.DictReader(io.StringIO(body.decode("utf-8-sig")))
    assert (worst["label"], worst["percent"], worst["down"]) == ("'=cmd()", "99.865", "3600.0")
    assert (worst["month"], worst["zone"], worst["incomplete"]) == ("2024-10", "Europe/Prague", "false")
    assert (last["label"], last["percent"]) == ('Plzeň, "jih"', "")


async def test_current_month_counts_so_far_and_gives_no_all_clear_while_incomplete(site, monkeypatch):
    assert re.match("100% uptime in .* so far 3 clusters · no downtime", (await read_page(site, ""))[0])
    with monkeypatch.context() as patch:
        patch.setattr(OutageLog, "is_incomplete", True)
        page = await site.text("/timeline/uptime")
        assert "Some outages may be missing" in page
        assert "no downtime" not in page
        assert json.loads(await site.text("/api/v1/uptime"))["incomplete"]

    await block_writes_briefly(site, "c")
    headline, rows = await read_page(site, "")
    assert "so far 3 clusters · 1 outage" in headline
    assert rows[0].startswith("c | ")
    assert "100%" not in rows[0]


@READS
@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("month=2999-01", "January 2999 hasn't begun yet in UTC"),
        ("month=2024-13", "Invalid month “2024-13”. Write it like 20"),
        ("month=0000-01", "Invalid month"),
        ("month=November", "Invalid month"),
        ("zone=Europe", "Unknown time zone “Europe”. Use a name such as Europe/Prague"),
        ("zone=+02:00", "Unknown time zone"),
    ],
)
async def test_invalid_month_or_zone_gets_a_clear_message(shared_site, query, message):
    assert message in Page(await shared_site.text(f"/timeline/uptime?{query}", 400)).text
    assert message in json.loads(await shared_site.text(f"/api/v1/uptime?{query}", 400))["detail"]


@READS
async def test_timeline_and_go_to_lead_to_it(shared_site):
    assert "/timeline/uptime?q=a" in Page(await shared_site.text("/timeline?q=a")).links
    assert "/timeline/uptime" in Page(await shared_site.text("/go?q=uptime")).links


def test_share_link_names_its_month():
    month = Month.containing(now_ms(), PRAGUE).name
    assert spell_out_defaults("/timeline/uptime?zone=Europe/Prague").endswith(f"?zone=Europe%2FPrague&month={month}")
    assert spell_out_defaults(f"/timeline/uptime?{OCTOBER}") == f"/timeline/uptime?{OCTOBER}"


@pytest.mark.parametrize(
    ("name", "zone", "odd_days"),
    [
        ("2024-03", "Europe/Prague", {31: 23}),
        ("2024-10", "Europe/Prague", {27: 25}),
        ("2024-09", "America/Santiago", {8: 23}),  # it has no midnight
        ("2024-02", "Asia/Kathmandu", {}),
    ],
)
def test_days_follow_the_clocks_of_the_zone(name, zone, odd_days):
    month, _ = parse_month(name, zone, now_ms())
    hours = [(end - start) / HOUR_MS for start, end in pairwise(month.list_midnights())]
    assert {day: length for day, length in enumerate(hours, 1) if length != 24} == odd_days


def test_current_month_is_that_of_the_zone():
    now = at("11-01 00:30")
    assert [parse_month("", zone, now)[0].name for zone in ("Europe/Prague", "UTC")] == ["2024-11", "2024-10"]
    assert parse_month("2024-11", "UTC", now)[1].keys() == {"month"}


async def test_outage_that_outlasts_its_maintenance_counts_once_in_the_api_too(site):
    await watch(site, "a")
    await record(site, "a", "10-20 03:50", "10-20 04:00", is_planned=True, is_continued=True)
    await record(site, "a", "10-20 04:00", "10-20 04:10", is_continuation=True)

    _, rows = await read_api(site)
    assert (rows["a"]["outage_count"], rows["a"]["planned_count"]) == (1, 0)
