"""The page of an outage: its URLs, its chronology, notes, share links and the postmortem."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from tests.support.builders.models import statuses_of
from tests.support.builders.past_outage import record_past_outage
from tests.support.fakes.webhook import Receiver, receiver
from tests.support.network.http import OUR_FORM
from tests.support.servers.replay import tree
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.people import Door, grant, may, person
from tests.support.website.share_links import date_back_links, share
from tests.support.website.site import READS, Site, running_site
from tests.support.website.trouble import start_maintenance
from zkdash.access.permissions import Role
from zkdash.alerts.incidents import Incident
from zkdash.apps.application import ClusterApplications
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.spans import DAY_MS
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.timeline import outage_steps, outages_api
from zkdash.features.timeline.outage_page import related, report, wording
from zkdash.features.timeline.outage_page.pages import escape_markdown
from zkdash.features.timeline.outage_page.recording import MAX_ROWS
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.store.errors import StoreUnavailable
from zkdash.store.incidents import IncidentFilter
from zkdash.store.queries import update_rows
from zkdash.store.schema import outages
from zkdash.web.components.chronology import ENTRIES_AT_EACH_END

OUTAGE = "/timeline/outages/1"


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with receiver() as there, site_with_route(tmp_path, there) as running:
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site that has lost the cluster a, for all tests that only read."""
    async with receiver() as there, site_with_route(tmp_path_factory.mktemp("site"), there) as running:
        await lose(running)
        await wait_for_text(running, OUTAGE, "Notified oncall")
        yield running


def site_with_route(folder: Path, there: Receiver) -> AbstractAsyncContextManager[Site]:
    return running_site(folder, "a", "zqother", routes=(route(there, "oncall", group_wait_s=0.0),))


async def wait_for_alert(site: Site, rule: str, cluster: str = "a") -> Incident:
    filters = IncidentFilter(clusters=(cluster,), rules=(rule,), is_open=True)
    (alert,) = await until(lambda: site.platform.alerts.incidents(filters))
    await site.settled()
    return alert


async def lose(site: Site, name: str = "a") -> Incident:
    site[name].drop()
    site[name].time_out()
    return await wait_for_alert(site, "lost", name)


async def fire(site: Site, rule: str, subject: str = "") -> Incident:
    fields = {"rule": rule, "subject": subject, "severity": Severity.CRITICAL, "reason": "It has failed."}
    site.platform.events.record(Observation("a", now_ms(), EventKind.RULE, Cause.FIRING, **fields))
    return await wait_for_alert(site, rule)


async def wait_for_text(site: Site, path: str, text: str) -> str:
    async def read() -> str:
        page = await site.text(path)
        return page if text in page else ""

    return await until(read, what=text)


async def post(site: Site, path: str, status: int = 200, **form: str) -> str:
    async with site.client.post(path, data=form, headers=OUR_FORM) as response:
        assert response.status == status
        return await response.text()


async def read_link(site: Site, path: str, *, kind: str = "live", is_old: bool = False) -> str:
    created = await post(site, "/shares", of=path, lasts="1h", kind=kind)
    if is_old:
        await date_back_links(site)
    return await site.text(re.findall(r"/s/[\w-]{20,}", created)[0])


def list_urls(alert: Incident) -> list[str]:
    event = f"/timeline/events/{alert.opened_event_id}"
    return [OUTAGE, event, f"{event}/story", f"/alerts/incidents/{alert.id}"]


@pytest.mark.main_way
@READS
async def test_every_url_shows_the_same_page_with_one_chronology(shared_site: Site) -> None:
    alert = await wait_for_alert(shared_site, "lost")

    for url in list_urls(alert):
        page = await wait_for_text(shared_site, url, "Notified oncall")
        for once in ('class="chronology"', "Session SUSPENDED", "Session LOST", "Notified oncall", '/acknowledge"'):
            assert page.count(once) == 1, (url, once)
        assert f'href="{OUTAGE}/story.md"' in page


async def test_page_and_postmortem_have_servers_session_and_load(site: Site) -> None:
    outage = await record_past_outage(site, "orders")
    for text in (Page(await site.text(OUTAGE)).text, await site.text(f"{OUTAGE}/story.md")):
        assert "for 3 min 20 s" in text
        assert outage.cause in text
        assert "max 810" in text
        assert "None in the previous 5 min of monitoring." in text
        steps = ("zk2:2181 is down", "Session LOST", "zk3:2181 elected leader", "zk2:2181 is back up")
        assert re.search(".*".join(steps), text.partition("What happened")[2], re.DOTALL)
    assert 'aria-label="Leader, Down, Follower"' in await site.text(OUTAGE)

    filtered = await site.text(f"{OUTAGE}?show=session")
    assert "Session LOST" in filtered
    assert "is back up" not in filtered


async def test_every_page_has_the_same_words_and_the_first_failure(site: Site) -> None:
    await record_past_outage(site, "orders")
    for url in (OUTAGE, "/clusters/orders", "/timeline?range=1h"):
        text = Page(await site.text(url)).text.replace(" · ", " ")
        assert "zk3:2181 elected leader" in text, url
        assert re.search(r"CONNECTED\s+New session on zk1:2181", text), url
    assert "zk2:2181 is down" in text  # 80 s before the outage


async def test_figure_reaches_from_the_first_failure_to_the_reconnect(site: Site) -> None:
    outage = await record_past_outage(site, "orders")
    early_end = outage.started_at + 20_000  # so the margins are shorter than the time before and after it
    await site.platform.store.write(update_rows, outages, ended_at=early_end, review_at=None)

    page = await site.text(OUTAGE)
    assert 'aria-label="Follower, Down"' in page
    assert 'aria-label="CONNECTED, SUSPENDED, LOST, CONNECTED"' in page
    assert "Session CONNECTED" in page


@READS
async def test_alert_is_folded_into_its_transition_and_has_a_row_under_alerts(shared_site: Site) -> None:
    alert = await wait_for_alert(shared_site, "lost")
    rows = (await shared_site.text(OUTAGE)).split('<li class="entry ')
    (row,) = (row for row in rows if "Alert fired" in row)
    assert "Session LOST" in row
    assert f'href="/alerts/incidents/{alert.id}"' in row.partition("</li>")[0]

    filtered = await shared_site.text(f"{OUTAGE}?show=alerts")
    assert "Alert fired" in filtered
    assert "Session LOST" not in filtered


async def test_alert_that_paths_share_is_folded_on_the_page_of_each(site: Site) -> None:
    site.platform.clusters.paths = ["a", "zqother"]
    await lose(site)
    await lose(site, "zqother")

    for url in (OUTAGE, "/timeline/outages/2"):
        rows = [row for row in (await site.text(url)).split('<li class="entry ') if "Alert fired" in row]
        assert ["Session LOST" in row for row in rows] == [True], url


async def test_week_of_crashes_shows_its_beginning_and_its_end(site: Site) -> None:
    await record_past_outage(site, "orders", 7 * DAY_MS, flaps=MAX_ROWS)  # two changes each

    page = await site.text(OUTAGE)

    assert page.count('<li class="entry ') == 2 * ENTRIES_AT_EACH_END
    for text in ("Session LOST", "zk3:2181 elected leader", "showing only the first and last", "Too many changes"):
        assert text in page


async def test_lists_that_reach_their_limit_say_so(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await lose(site)
    await lose(site, "zqother")
    notes = ("More clusters may have been affected", "Only the latest are listed", "Later events are in the report")
    urls = (OUTAGE, f"{OUTAGE}/story.md", "/timeline")
    text = "".join([await site.text(url) for url in urls])
    assert [note for note in (*notes, "Only the latest 1 alerts") if note in text] == []

    monkeypatch.setattr(related, "MAX_SIMULTANEOUS", 1)
    monkeypatch.setattr(related, "MAX_PREVIOUS", 0)
    monkeypatch.setattr(report, "MAX_ALERTS_OF_OUTAGE", 1)
    monkeypatch.setattr(outages_api, "MAX_ALERTS_OF_OUTAGE", 1)
    monkeypatch.setattr(outage_steps, "_MAX_EVENTS", 1)
    page, postmortem, timeline = [await site.text(f"{url}?range=1h" if url == "/timeline" else url) for url in urls]
    assert all(note in page and note in postmortem for note in notes[:2])
    assert notes[2] in timeline
    assert "at least 1</span>" in page
    assert "Only the latest 1 alerts are listed." in postmortem
    assert '"more_incidents":true' in await site.text("/api/v1/outages/1")


async def test_event_says_if_it_lists_only_the_last_notifications(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    url = f"/timeline/events/{(await fire(site, 'heap')).opened_event_id}"
    assert "Only the last" not in await wait_for_text(site, url, "Deliveries")
    monkeypatch.setattr("zkdash.features.timeline.event_page.MAX_DELIVERIES_SHOWN", 1)
    assert "Only the last 1 notifications are listed." in await site.text(url)


async def test_only_the_team_reads_internal_notes(site: Site) -> None:
    sharing = SharingConfig(statuses=(StatusConfig("shop", ("*",), public=True),))
    site.platform.config = replace(site.platform.config, sharing=sharing)
    alert = await lose(site)
    await post(site, f"/alerts/incidents/{alert.id}/acknowledge", by="Ada", note="looking")
    await post(site, f"/alerts/incidents/{alert.id}/note", text="We are on it")
    await post(site, f"{OUTAGE}/notes", 400, text=" ")
    await post(site, f"{OUTAGE}/notes", by="Grace", text="/secret filled the disk")

    for url in (OUTAGE, f"/timeline/events/{alert.opened_event_id}/story.md"):
        text = await wait_for_text(site, url, "Notified oncall")
        for words in ("Acknowledged by Ada", "looking", "We are on it", "Note by Grace", "filled the disk"):
            assert words in text
    assert "filled the disk" not in await wait_for_text(site, "/status/shop", "We are on it")
    for url in list_urls(alert):
        assert "filled the disk" not in await read_link(site, url)

    site.platform.access = door = Door(site.platform.access)
    door.person = may(grant(), grant(None, "/secret"))
    assert "filled the disk" not in await site.text(OUTAGE)
    await post(site, f"{OUTAGE}/notes", 403, text="mine")
    door.person = person(Role.OPERATOR, ("zqother",))
    await post(site, f"{OUTAGE}/notes", 404, text="mine")


async def test_old_share_links_show_only_their_part_and_no_other_cluster(site: Site) -> None:
    alert = await lose(site)
    await lose(site, "zqother")
    assert "zqother" in (await wait_for_text(site, OUTAGE, "Notified oncall")).partition("Other clusters")[2]

    parts = ('id="figure"', "Previous outages", "Alert fired", 'id="event"', 'id="incident"')
    expected = (parts[:3], ('id="event"',), ('id="figure"',), ("Alert fired", 'id="incident"'))
    for url, own_parts in zip(list_urls(alert), expected, strict=True):
        page = await read_link(site, url, is_old=True)
        assert tuple(part for part in parts if part in page) == own_parts, url
        if 'id="figure"' in page:
            assert not re.search("zqother|Other clusters|oncall", page)


@pytest.mark.parametrize("kind", ["live", "fixed"])
async def test_new_share_links_explain_the_outage_without_other_clusters(site: Site, kind: str) -> None:
    site.platform.clusters.paths = ["a", "zqother"]
    alert = await lose(site)
    await lose(site, "zqother")
    await wait_for_text(site, OUTAGE, "Notified oncall")

    for url in list_urls(alert):
        page = await read_link(site, url, kind=kind)
        for part in ("<dt>Cause</dt>", "<dt>Impact</dt>", 'id="figure"', "Previous outages", "Alert fired"):
            assert part in page, url
        assert not re.search("zqother|Other clusters|oncall", page), url


async def test_alert_that_outlasts_its_outage_can_be_acknowledged(site: Site) -> None:
    down = await fire(site, "server-down", "zk2:2181")
    await lose(site)
    site["a"].connect(2)
    report = await wait_for_text(site, OUTAGE, "Still firing")
    own_page = await site.text(f"/alerts/incidents/{down.id}")
    for page in (report, own_page):
        assert f'action="/alerts/incidents/{down.id}/acknowledge"' in page
        assert f"about={down.id}" in page
    assert "Server down" in own_page.partition('id="incident-title"')[2].partition("</h2>")[0]


async def test_outage_is_not_acknowledged_by_the_dead_server_before_it(site: Site) -> None:
    down = await fire(site, "server-down", "zk2:2181")
    await site.platform.alerts.actions.acknowledge(down.id, "ada", "")
    loss = await lose(site)
    assert re.search(r'id="acknowledged">\s*No<', await site.text(OUTAGE))

    await site.platform.alerts.actions.acknowledge(loss.id, "bob", "on my way")
    page = await site.text(OUTAGE)
    assert re.search(r'id="acknowledged">\s*by bob', page)
    assert re.search("Acknowledged by bob, .*: “on my way” Cause", Page(page).line), "it stands at the top"
    assert "on my way" not in await site.text(await share(site, OUTAGE))


async def test_report_names_the_maintenance_but_its_link_does_not(site: Site) -> None:
    await start_maintenance(site, "a")
    await lose(site)

    assert "Maintenance by ada: “upgrade” since" in Page(await site.text(OUTAGE)).line
    assert re.search(
        r"^- Maintenance by ada, since \S+: upgrade\n", await site.text(f"{OUTAGE}/story.md"), re.MULTILINE
    )
    assert not re.search("by ada|upgrade", await site.text(await share(site, OUTAGE)))


@pytest.mark.parametrize(("rule", "title"), [("data-lost", "Data loss"), ("app-unavailable", "Application problem")])
async def test_rule_with_an_impact_has_the_page_while_the_session_is_connected(
    site: Site, rule: str, title: str
) -> None:
    for url in list_urls(await fire(site, rule)):
        assert re.search(f"<h1>{title}( since )?<", await site.text(url))


async def test_disconnect_is_not_called_downtime(site: Site) -> None:
    site["a"].drop()
    site["a"].connect()
    await site.recorded(6)
    page = await site.text(OUTAGE)
    assert "<h1>Disconnect for " in page
    assert "zkdash reconnected in time" in page


async def test_outage_of_a_removed_cluster_is_not_called_resolved(site: Site) -> None:
    await lose(site)
    site.remove("a")
    assert "Resolved" not in await wait_for_text(site, OUTAGE, "End unknown")
    assert "for at least" in await site.text(f"{OUTAGE}/story.md")


@READS
async def test_alert_has_its_own_page_while_outages_cannot_be_read(shared_site: Site) -> None:
    alert = await wait_for_alert(shared_site, "lost")

    with mock.patch.object(shared_site.platform.outages, "find_of_incident", side_effect=StoreUnavailable("away")):
        assert '/acknowledge"' in await shared_site.text(f"/alerts/incidents/{alert.id}")


@READS
async def test_link_to_an_unsaved_event_leads_to_its_alert(shared_site: Site) -> None:
    alert = await wait_for_alert(shared_site, "lost")
    events = shared_site.platform.events

    with mock.patch.object(type(events), "trouble", "disk full"), mock.patch.object(events, "get", return_value=None):
        for url in list_urls(alert)[1:]:
            assert f'action="/alerts/incidents/{alert.id}/acknowledge"' in await shared_site.text(url)


def test_impact_says_no_more_than_is_known() -> None:
    outage = Outage(id=1, cluster="a", event_id=1, rule="lost", impact=Impact.UNAVAILABLE, started_at=0)
    assert "possibly for other clients" in wording.describe_impact(outage)
    not_monitored = replace(outage, is_own_fault=True)
    assert wording.describe_impact(not_monitored).startswith("Unknown")
    assert wording.choose_badge(not_monitored).symbol == "unknown"
    assert "other clients were served" in wording.describe_impact(replace(not_monitored, fault=FaultLocation.LINK))
    assert wording.choose_badge(replace(outage, is_planned=True)).symbol == "maintenance"


def test_markdown_in_server_messages_is_escaped() -> None:
    assert escape_markdown("a|b <script>`x`\n# y") == "a\\|b \\<script\\>\\`x\\` \\# y"


async def test_message_about_a_dead_server_does_not_count_for_the_silenced_outage(tmp_path):
    async with receiver() as there, site_with_route(tmp_path, there) as site:
        await fire(site, "server-down", "zk1:2181")
        await wait_for_text(site, "/clusters/a", ">Notified</dt>")
        await until(lambda: site.platform.alerts.delivery_stats.count_deliveries()["sent"], what="the message")
        await post(site, "/alerts/silences", clusters="a", reason="repair", lasts="2h")
        await lose(site)

        await wait_for_text(site, "/clusters/a", ">Notifications</dt>")
        report = await wait_for_text(site, OUTAGE, "Notified oncall")  # its chronology has the earlier message
        assert "First notification" not in report


async def test_report_keeps_the_applications_that_ran_and_gains_no_later_ones(site, monkeypatch):
    async def find(name):
        applications = ClusterApplications(tuple(await statuses_of(tree(name), name)), at=now_ms())
        monkeypatch.setattr(site.platform.apps, "latest", lambda _: applications)

    await find("kafka")
    await lose(site)
    site["a"].connect(2)
    await site.settled()
    await find("solr")

    for url in (OUTAGE, f"{OUTAGE}/story.md"):
        assert "Applications: Kafka." in Page(await site.text(url)).line


async def test_removed_cluster_keeps_its_lane_and_outages_for_those_who_may_see_it(site):
    await lose(site)
    site.remove("a")
    await site.settled()

    timeline = await site.text("/timeline")
    assert ('id="lanes-row-a"' in timeline, "No outages" in timeline) == (True, False)
    assert 'id="uptime-a"' in await site.text("/timeline/uptime")
    assert 'id="lanes-row-a"' not in await site.text("/timeline?from=2020-01-01T00:00Z&to=2020-01-02T00:00Z")
    site.platform.access = Door(site.platform.access)
    site.platform.access.person = person(Role.VIEWER, ("zqother",))
    assert 'id="lanes-row-a"' not in await site.text("/timeline")


async def test_timeline_without_clusters_has_either_their_outages_or_asks_for_one(site):
    await lose(site)
    site.remove("a")
    site.remove("zqother")
    await site.settled()

    timeline = await site.text("/timeline")
    assert ('id="outage-1"' in timeline, "No clusters configured" in timeline) == (True, False)
    assert "No clusters configured" in await site.text("/timeline?from=2020-01-01T00:00Z&to=2020-01-02T00:00Z")


async def test_report_keeps_the_concurrent_outage_of_a_removed_cluster(site):
    await lose(site)
    await lose(site, "zqother")
    site.remove("zqother")
    await site.settled()

    for url in (OUTAGE, f"{OUTAGE}/story.md"):
        assert "zqother" in (await site.text(url)).partition("Other clusters")[2]


async def test_removing_an_acknowledgement_returns_to_the_report_that_was_open(site):
    alert = await lose(site)
    await post(site, f"/alerts/incidents/{alert.id}/acknowledge", by="Ada")

    headers = OUR_FORM | {"Referer": f"http://localhost{OUTAGE}"}
    path = f"/alerts/incidents/{alert.id}/unacknowledge"
    async with site.client.post(path, headers=headers, allow_redirects=False) as response:
        assert response.headers["Location"] == OUTAGE
