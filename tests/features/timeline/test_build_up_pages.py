"""Where growth before a failure is shown, and where it isn't."""

import re
from dataclasses import replace

import pytest

from tests.support.fakes.ensembles import serving
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.share_links import share
from tests.support.website.site import running_site
from tests.support.website.trouble import deny_access, record_servers, report_server, set_servers, start_maintenance
from zkdash.common.clock import now_ms
from zkdash.common.events import Severity
from zkdash.store.outages import OutageFilter, OutageKind

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")
OUTAGE = "/timeline/outages/1"
GROWTH = r"The znode count grew from [\d,]+ to 400,000 in the \d+ min [\d s]*before the failure\."
ADVICE = "look for OutOfMemoryError in the server's log"


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path, "a") as running:
        await running.settled()
        yield running


async def record_growth(site, *, before=10_000, earlier_peak=0, has_mntr=False):
    """Let the tree grow to 400,000 znodes in the last 40 minutes of 90. `earlier_peak` is over an hour old."""
    end, samples = now_ms() - 10_000, []
    for minutes in range(90):
        znodes = earlier_peak if minutes == 80 and earlier_peak else max(400_000 - 10_000 * minutes, before)
        metrics = {"znode_count": znodes} | ({"approximate_data_size": 1024 * znodes} if has_mntr else {})
        samples.append(replace(serving("zk1:2181", at=end - 60_000 * minutes, cluster="a"), metrics=metrics))
    await site.platform.history._save([("a", sample) for sample in reversed(samples)])


async def wait_for_record(site):
    await until(lambda: site.platform.outages.find(OutageFilter(("a",), kinds=tuple(OutageKind)), 1))
    await site.settled()


async def lose(site):
    site["a"].drop()
    site["a"].time_out()
    await wait_for_record(site)


async def kill_server(site):
    await record_servers(site, "a", ("zk1:2181", None, "leader"), ("zk3:2181", None, "follower"))
    await set_servers(site, "a", "leader, follower, down")
    await record_servers(site, "a", ("zk3:2181", "follower", "down"))
    await report_server(site, "a", "server-down", "zk3:2181", Severity.CRITICAL)


@pytest.mark.parametrize("has_mntr", [False, True])
async def test_report_and_postmortem_say_what_grew_and_what_to_look_for(site, has_mntr):
    await record_growth(site, has_mntr=has_mntr)
    await lose(site)

    page = await site.text(OUTAGE)

    assert page.count('class="spark__line"') == 1 + has_mntr
    for text in (Page(page).line, await site.text(f"{OUTAGE}/story.md")):
        assert re.search(GROWTH, text)
        assert ADVICE in text
        assert ("The data size grew" in text) == has_mntr
    assert "Build-up" not in await site.text(await share(site, OUTAGE))


@pytest.mark.parametrize("history", [{"before": 300_000}, {"earlier_peak": 380_000}])
async def test_report_is_quiet_about_ordinary_growth_and_a_usual_peak(site, history):
    await record_growth(site, **history)
    await lose(site)

    for url in (OUTAGE, f"{OUTAGE}/story.md"):
        assert "Build-up" not in await site.text(url)


async def test_dead_server_has_it_beside_its_row_and_on_its_alert(site):
    await record_growth(site)
    await kill_server(site)

    for url in ("/timeline", "/alerts/incidents/1"):
        assert re.search(GROWTH, Page(await site.text(url)).line), url


async def test_planned_work_has_no_build_up(site):
    await record_growth(site)
    await start_maintenance(site, "a")
    await kill_server(site)
    assert "Build-up" not in await site.text("/timeline")

    await lose(site)
    assert "Build-up" not in await site.text(OUTAGE)


async def test_denied_access_has_no_build_up(site):
    await record_growth(site)
    await deny_access(site, "a")
    await wait_for_record(site)

    assert "Build-up" not in await site.text(OUTAGE)
