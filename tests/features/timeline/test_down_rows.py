"""A dead server on the timeline: its row and pane, who may see them, and that they arrive live."""

import re
from html import unescape

import pytest

from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.people import Door, person
from tests.support.website.share_links import creating_links_of_edition, share
from tests.support.website.site import message, message_with, running_site
from tests.support.website.trouble import disconnect_briefly, record_servers, report_server, set_servers
from zkdash.access.permissions import Role
from zkdash.access.policies import CURRENT_EDITION, FOURTH_EDITION
from zkdash.alerts.rolling_restart import REASON, RULES
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.events import Severity
from zkdash.features.timeline import outage_list
from zkdash.features.timeline.session_trail import SessionState, Trail

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")


@pytest.fixture
async def site(tmp_path):
    async with receiver() as webhook:
        ops = route(webhook, group_wait_s=0.0, on=frozenset({"LOST", "CRITICAL"}))
        async with running_site(tmp_path, "a", "b", routes=(ops,)) as running:
            await running.settled()
            await record_servers(running, "a", ("zk1:2181", None, "leader"), ("zk3:2181", None, "follower"))
            yield running


async def stop_server(site):
    await set_servers(site, "a", "leader, follower, down")
    await record_servers(site, "a", ("zk3:2181", "follower", "down"))


async def start_server(site):
    await set_servers(site, "a", "leader, follower, follower")
    await record_servers(site, "a", ("zk3:2181", "down", "follower"))


async def read(site, url="/timeline"):
    return Page(await site.text(url)).line


async def test_dead_server_arrives_live_with_its_row_and_who_was_notified(site):
    async with await site.listen("/timeline") as viewer:
        assert "server-down" not in await message(viewer)
        await stop_server(site)
        await message_with(viewer, "lane__bar--server-down", "zk3 is down, with no fault tolerance left")
    text = await read(site)
    assert "No outages, and no session was LOST. 1 cluster is at risk." in text
    assert "CONNECTED throughout" in text
    assert "Nobody yet: no alert has fired" in text

    await report_server(site, "a", "server-down", "zk3:2181", Severity.CRITICAL)

    async def is_notified():
        return re.search(r"Notified \w+ at", await read(site))

    await until(is_notified)
    page = await site.text("/timeline")
    assert 'href="/alerts/incidents/1">Open alert' in page
    assert "lane__incident" not in page


@pytest.mark.gate
async def test_pane_has_an_open_alert_at_once_and_a_row_only_vouches_for_the_time_range(site):
    await stop_server(site)
    await report_server(site, "a", "server-down", "zk3:2181", Severity.CRITICAL)
    next_second = (now_ms() // 1000 + 1) * 1000
    await until(lambda: now_ms() > next_second + 1)

    text = await read(site, f"/timeline?range=own&from={format_iso_time(next_second)}")

    assert "Open alert" in text
    assert "CONNECTED in this time range" in text


async def test_disconnect_at_the_failure_is_in_its_row_and_keeps_its_link(site):
    await disconnect_briefly(site, "a")
    await stop_server(site)
    await start_server(site)

    page = await site.text("/timeline")

    assert page.count('class="episode__link"') == 1
    assert re.search(r"a Server down\. zk3 was down\. .* CONNECTED SUSPENDED .*s CONNECTED", Page(page).line)
    assert "a: disconnect<" in await site.text("/timeline?outage=5")


@pytest.mark.gate
async def test_each_period_can_be_paged_to_and_selected(site, monkeypatch):
    monkeypatch.setattr(outage_list, "OUTAGES_PER_PAGE", 1)
    await stop_server(site)
    await start_server(site)
    await record_servers(site, "a", ("zk1:2181", "leader", "silent"))
    await record_servers(site, "a", ("zk1:2181", "silent", "follower"))

    newest = await site.text("/timeline")
    older = await site.text(unescape(re.search(r'href="([^"]*before=\d+[^"]*)"', newest)[1]))
    link = unescape(re.search(r'episode__link" href="([^"]+)', older)[1])

    assert "Cause zk1 was unresponsive." in Page(newest).line
    assert "Cause zk3 was refusing connections." in await read(site, re.sub(r"&before=\d+", "", link))
    assert "isn&#39;t a time" in await site.text("/timeline?down=noon", status=400)


async def test_reader_of_another_cluster_sees_nothing_of_it(site):
    await stop_server(site)
    site.platform.access = door = Door(site.platform.access)
    door.person = person(Role.VIEWER, ("b",))

    for url in ("/timeline", "/timeline?cluster=a", "/"):
        assert not re.search("zk3|server-down|at risk", await site.text(url)), url


@pytest.mark.parametrize("url", ["/timeline?view=outages", "/"])
@pytest.mark.parametrize("edition", [FOURTH_EDITION, CURRENT_EDITION])
async def test_only_new_links_show_it_and_none_names_a_receiver(site, url, edition):
    await stop_server(site)
    await start_server(site)
    await until(lambda: shows_bar(site, url))
    with creating_links_of_edition(edition):
        page = await site.text(await share(site, url))

    assert ("lane__bar--server-down" in page) == (edition == CURRENT_EDITION)
    assert ("zk3 was down" in page) == (edition == CURRENT_EDITION and url != "/")
    assert "Notified" not in page


async def shows_bar(site, url):
    return "lane__bar--server-down" in await site.text(url)


async def test_silence_arrives_live_with_reason_and_author_for_those_who_may_read_it(site):
    await stop_server(site)
    async with await site.listen("/timeline") as viewer:
        await message(viewer)
        draft = SilenceDraft(Matchers(("a", "b"), subjects=("zk3",)), "new <disk>", "zqada", ends_at=now_ms() + 60_000)
        await site.platform.alerts.actions.add_silence(draft)
        await message_with(viewer, "new &lt;disk&gt;")
    assert (await read(site)).count("zk3 silenced by zqada: “new <disk>”") == 2, "in the row and the pane"
    assert not re.search("silenced|zqada|disk&gt;", await site.text(await share(site, "/timeline?view=outages")))

    site.platform.access = door = Door(site.platform.access)
    door.person = person(Role.VIEWER, ("a",))
    text = await read(site)
    assert "zk3 is down" in text
    assert not re.search("silenced for|silenced by|zqada|<disk>", text)


async def test_pane_says_that_no_receiver_gets_a_warning(site):
    await stop_server(site)
    await report_server(site, "a", "server-down", "zk3:2181", Severity.WARNING)

    assert "Notified Nobody. No receiver gets this alert." in await read(site)


@pytest.mark.parametrize("is_planned", [True, False])
async def test_rolling_restart_is_not_folded_into_the_failures_before_it(site, is_planned):
    for _ in range(4):
        await stop_server(site)
        await start_server(site)
    if is_planned:
        draft = SilenceDraft(Matchers(("a",), rules=RULES), REASON, "ada", ends_at=now_ms() + 60_000)
        await site.platform.alerts.actions.add_silence(draft)
    await stop_server(site)
    await start_server(site)

    page = await site.text("/timeline")

    rows = [Page(row).line for row in re.findall(r'<li class="episode.*?</li>', page, re.DOTALL)]
    assert ["Rolling restart by ada" in row for row in rows] == ([True, False] if is_planned else [False])
    assert f"zk3 was down {4 if is_planned else 5} times" in rows[-1]


async def test_gap_of_milliseconds_is_not_given_in_them(site, monkeypatch):
    states = [SessionState("unknown", 11), SessionState("suspended", 12), SessionState("unknown", 5000)]
    monkeypatch.setattr(outage_list, "build_trail", lambda *_: Trail(states))
    await stop_server(site)

    assert "Not monitored for under 1 s SUSPENDED 12 ms Not monitored for 5" in await read(site)
