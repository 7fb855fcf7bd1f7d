"""The verdict on a time range, from the stored rows to the page, links and the API."""

import json
import re
from unittest.mock import patch
from urllib.parse import urlencode

import pytest

from tests.support.builders.application_problems import record_expiries, record_problem
from tests.support.builders.past_outage import ZK1, record_past_outage
from tests.support.builders.samples import sample
from tests.support.website.html import Page
from tests.support.website.people import Door, person
from tests.support.website.share_links import creating_links_of_edition, share
from tests.support.website.site import message, message_with, running_site
from tests.support.website.team_views import share_team_view
from tests.support.website.trouble import report_rule, report_server
from zkdash.access.permissions import Role
from zkdash.access.policies import CURRENT_EDITION, SIXTH_EDITION
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.events import Severity
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS

TIMELINE = "/timeline?view=outages&cluster=a"


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path) as running:
        yield running


def between(since, until):
    return urlencode({"from": format_iso_time(since), "to": format_iso_time(until)})


def around(outage):
    return between(outage.started_at - MINUTE_MS, outage.ended_at + MINUTE_MS)


def before(outage):
    return between(outage.started_at - 4 * MINUTE_MS, outage.started_at - 30_000)


async def ask(site, times):
    return json.loads(await site.text(f"/api/v1/clusters/a/retrospect?{times}"))


async def read_verdict(site, url):
    found = re.search(r'<section class="retrospect.*?</section>', await site.text(url), re.DOTALL)
    return found[0] if found else ""


@pytest.mark.main_way
async def test_page_and_api_follow_the_range(tmp_path, store_url):
    async with running_site(tmp_path, store_url=store_url) as site:
        outage = await record_past_outage(site, "a")
        await record_expiries(site, "a", outage.ended_at + 5_000, "/solr/1", "/solr/2")

        answer = await ask(site, around(outage))
        rows = [answer[name] for name in ("outages", "elections", "sessions", "latency")]
        assert answer["verdict"] == "trouble"
        assert [(row["outcome"], row["count"]) for row in rows] == [
            ("trouble", 1),
            ("trouble", 1),
            ("trouble", 2),
            ("unknown", 0),
        ]
        markup = await read_verdict(site, f"{TIMELINE}&{around(outage)}")
        assert "ZooKeeper had trouble" in markup
        assert f'<a href="/timeline/outages/{outage.id}">' in markup
        for row, evidence in zip(rows, ("What happened", "elected leader", "/solr/1"), strict=False):
            assert evidence in await site.text(row["url"])

        calm = await ask(site, before(outage))
        assert (calm["verdict"], calm["outages"]["sentence"]) == ("no-sign", "Quorum throughout. zk2:2181 was down.")
        assert "No sign of trouble" in await read_verdict(site, f"{TIMELINE}&{before(outage)}")
        just_after = await ask(site, between(outage.ended_at + MINUTE_MS, outage.ended_at + 2 * MINUTE_MS))
        assert (just_after["verdict"], "ended just before" in just_after["outages"]["sentence"]) == ("no-sign", True)

        for start, seconds in ((now_ms() - DAY_MS, 3600), (now_ms() + DAY_MS, 0)):
            unseen = await ask(site, between(start, start + HOUR_MS))
            assert (unseen["title"], unseen["not_monitored"]) == ("Not monitored", seconds)
            assert "None" not in await read_verdict(site, f"{TIMELINE}&{between(start, start + HOUR_MS)}")


async def test_ongoing_outage_says_nothing_about_tomorrow(site):
    await record_past_outage(site, "a")
    await report_rule(site, "a", "sync-timeout")
    assert (await ask(site, between(now_ms() - 1000, now_ms() + DAY_MS)))["verdict"] == "trouble"
    assert (await ask(site, between(now_ms() + HOUR_MS, now_ms() + DAY_MS)))["title"] == "Not monitored"


async def test_problems_of_applications_never_count(site):
    outage = await record_past_outage(site, "a")
    await record_problem(site, "a", "kafka /kafka", outage.ended_at + 3 * MINUTE_MS)
    answer = await ask(site, between(outage.ended_at + 150_000, outage.ended_at + 5 * MINUTE_MS))
    assert answer["verdict"] == "no-sign"


@pytest.mark.gate
async def test_team_only_counts_what_zookeeper_lost_and_its_own_sessions(tmp_path, store_url):
    async with running_site(tmp_path, store_url=store_url) as site:
        outage = await record_past_outage(site, "a")
        site.platform.access = door = Door(site.platform.access)
        door.person = person(Role.VIEWER, ("a",), ("/kafka",))
        at, unchanged = outage.started_at - MINUTE_MS, await ask(site, before(outage))

        await record_expiries(site, "a", at, "/solr/1", "/kafka2/1", "/Kafka/1", kind="client")
        assert await ask(site, before(outage)) == unchanged

        await record_expiries(site, "a", at, "/solr/1", "/kafka/brokers/ids/1", kind="client")
        await record_expiries(site, "a", at, "/solr/1", "/solr/2", kind="server")
        sessions = (await ask(site, before(outage)))["sessions"]
        assert sessions["sentence"] == "3 expired. 2 because of a server's failure. 1 because of the client."
        assert "10.0.0.7" not in await site.text(sessions["url"])


async def test_team_views_and_new_links_have_it(site):
    url = f"{TIMELINE}&{around(await record_past_outage(site, 'a'))}"
    assert "ZooKeeper had trouble" in await read_verdict(site, await share_team_view(site.client, "a") + url)
    for edition in (SIXTH_EDITION, CURRENT_EDITION):
        with creating_links_of_edition(edition):
            markup = await read_verdict(site, await share(site, url))
        assert ("ZooKeeper had trouble" in markup) == (edition == CURRENT_EDITION)
        assert "href" not in markup


async def test_several_clusters_have_no_verdict(site):
    await record_past_outage(site, "a")
    assert await read_verdict(site, TIMELINE)
    assert not await read_verdict(site, "/timeline?view=outages")


async def test_warning_about_slowness_arrives_live(site):
    await record_past_outage(site, "a")
    viewer = await site.listen(f"{TIMELINE}&range=5m")
    assert "No sign of trouble" in await message(viewer)
    await report_server(site, "a", "slow", "", Severity.INFO)
    assert "No sign of trouble" in await read_verdict(site, f"{TIMELINE}&range=5m")

    await report_server(site, "a", "jvm-pauses", ZK1, Severity.WARNING)
    assert "JVM pauses" in Page(await message_with(viewer, "ZooKeeper had trouble")).line


@pytest.mark.parametrize(("slow_samples", "outcome"), [(0, "fine"), (1, "unknown"), (10, "trouble")])
async def test_latency_is_compared_with_the_time_before(site, slow_samples, outcome):
    await record_past_outage(site, "a")
    start = (now_ms() - HOUR_MS) // MINUTE_MS * MINUTE_MS
    values = [4] * 60 + [2000] * slow_samples + [4] * 20
    samples = [sample(start + 15_000 * index, ZK1, "a", sync_latency=value) for index, value in enumerate(values)]
    await site.platform.history._save([("a", each) for each in samples])

    answer = await ask(site, between(start + 15 * MINUTE_MS, start + 17 * MINUTE_MS))
    assert (answer["latency"]["outcome"], answer["peak_latency_ms"], answer["usual_latency_ms"] < 1000) == (
        outcome,
        max(values),
        True,
    )


async def test_cluster_that_is_always_slow_is_compared_with_its_summaries(site):
    await record_past_outage(site, "a")
    start = now_ms() - 12 * DAY_MS
    times = [
        *range(start, start + 6 * DAY_MS, 6 * HOUR_MS),
        *range(start + 6 * DAY_MS, start + 6 * DAY_MS + HOUR_MS, 60_000),
    ]
    await site.platform.history._save([("a", sample(at, ZK1, "a", sync_latency=150)) for at in times])
    await site.platform.history.run_upkeep()

    with patch.object(site.platform.history, "read_tracks", wraps=site.platform.history.read_tracks) as read_tracks:
        answer = await ask(site, between(times[-50], times[-1]))
    assert (answer["latency"]["outcome"], answer["usual_latency_ms"], read_tracks.call_count) == ("fine", 150, 1)


async def test_invalid_range_is_refused(site):
    await record_past_outage(site, "a")
    for times, words in (
        ("from=tuesday", "is not a time like"),
        ("from=2027-01-02T10:00&to=2027-01-02T09:00", "from must be before to"),
        ("from=2999-01-01T00:00", "from must be before to"),
    ):
        assert words in await site.text(f"/api/v1/clusters/a/retrospect?{times}", status=400)
