"""Acknowledge acts only on what its page shows."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from tests.support.services.past import rule
from tests.support.website.html import Page
from tests.support.website.overview import read_card
from tests.support.website.share_links import share
from tests.support.website.site import running_site
from tests.support.website.trouble import report_rule
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, Severity
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.store.incidents import find_open

OURS = {"Sec-Fetch-Site": "same-origin"}
EVERY_PAGE = pytest.mark.parametrize("path", ["/", "/alerts", "/clusters/a", "/alerts/incidents/1"])


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path, "a") as running:
        yield running


async def report(site, observation):
    observation = replace(observation, at=now_ms())
    site.platform.events.record(observation)
    await site.settled()


async def click_acknowledge(site, html):
    form = re.search(r'<form [^>]*action="([^"]*/acknowledge)".*?</form>', html, re.DOTALL)
    fields = {tag["name"]: tag["value"] for _, tag in Page(form[0]).tags if tag.get("type") == "hidden"}
    response = await site.client.post(form[1], data={**fields, "by": "ada"}, headers=OURS)
    await site.settled()
    return await response.text()


async def list_acknowledged_ids(site):
    return [row["id"] for row in await site.platform.store.read(find_open) if row["acknowledged_at"]]


async def silence_rules(site, *rules):
    draft = SilenceDraft(Matchers(rules=rules), reason="work", author="ada", ends_at=now_ms() + 3_600_000)
    await site.platform.alerts.actions.add_silence(draft)
    await site.settled()


@EVERY_PAGE
async def test_alerts_that_opened_after_the_page_was_shown_stay_unacknowledged(site, path):
    await report(site, rule("a", "server-down"))
    html = await site.text(path)
    await report(site, rule("a", "server-down", subject="zk2:2181"))
    await report_rule(site, "a", "diverged")

    await click_acknowledge(site, html)
    assert await list_acknowledged_ids(site) == [1]


@EVERY_PAGE
async def test_alert_that_became_critical_after_the_page_was_shown_stays_unacknowledged(site, path):
    await report(site, rule("a", "server-down"))
    html = await site.text(path)
    await report(site, rule("a", "server-down", severity=Severity.CRITICAL))

    assert "Nothing was acknowledged" in await click_acknowledge(site, html)
    assert await list_acknowledged_ids(site) == []


@EVERY_PAGE
async def test_silenced_alerts_stay_unacknowledged(site, path):
    await report_rule(site, "a", "server-down")
    await report(site, rule("a", "followers-behind"))
    await report(site, rule("a", "fsync"))
    await silence_rules(site, "followers-behind", "fsync")

    await click_acknowledge(site, await site.text(path))
    assert await list_acknowledged_ids(site) == [1]
    assert "Acknowledged by ada" in Page(await site.text(path)).text


async def test_cluster_whose_alerts_are_all_silenced_is_not_listed_as_unacknowledged(site):
    await report_rule(site, "a", "server-down")
    assert ">Acknowledge<" in await site.text("/")
    await silence_rules(site, "server-down")
    assert ">Acknowledge<" not in await site.text("/")


@pytest.mark.parametrize(
    ("name", "is_still_offered"), [("server-down", False), ("sync-timeout", False), ("data-lost", True)]
)
async def test_page_of_a_silenced_alert_or_outage_offers_acknowledge_only_for_data_loss(site, name, is_still_offered):
    await report_rule(site, "a", name)
    assert ">Acknowledge<" in await site.text("/alerts/incidents/1")
    await silence_rules(site, name)
    assert (">Acknowledge<" in await site.text("/alerts/incidents/1")) is is_still_offered


async def test_wall_says_unacknowledged_only_once_there_is_an_alert(site):
    site.platform.ensemble.judged("a", Verdict(Health.NO_QUORUM, "no quorum", quorum=False, servers=3))
    await site.settled()
    assert site.platform.status.get("a").is_urgent
    assert "Unacknowledged" not in await site.text("/?view=wall")
    await report_rule(site, "a", "no-leader")
    assert "Unacknowledged" in await site.text("/?view=wall")


async def test_overview_names_each_cause_that_its_button_acknowledges(site):
    await report(site, rule("a", "znode", subject="workers /workers", severity=Severity.CRITICAL))
    await report(site, rule("a", "znode", subject="parsers /parsers"))
    html = await site.text("/")
    assert "Znode rule parsers /parsers" in read_card(html, "a")
    assert ">Acknowledge all<" in html

    await click_acknowledge(site, html)
    assert await list_acknowledged_ids(site) == [1, 2]


async def test_cause_with_many_alerts_displaces_no_other(site, monkeypatch):
    monkeypatch.setattr("zkdash.features.alerts.outage_groups._MAX_ACTIVE_ALERTS", 2)
    for subject in ("lease /lease", "jobs /jobs/* (other znodes)", "jobs /jobs/a", "jobs /jobs/b"):
        await report(site, rule("a", "znode", subject=subject))

    text = Page(await site.text("/alerts")).text

    assert "lease /lease" in text
    assert "(other znodes)" in text
    assert "Too many alerts to list them all." in text


async def test_overview_does_not_call_a_flapping_cause_firing(site):
    await report(site, rule("a", "znode", subject="workers /workers", severity=Severity.CRITICAL))
    for fires in (True, False) * 4:
        site.platform.events.record(rule("a", "fsync", fires=fires, at=now_ms()))
    await site.settled()
    html = await site.text("/")
    assert "Slow fsync Flapping, but not firing right now" in read_card(html, "a")


@pytest.mark.gate
async def test_acknowledging_a_server_does_not_cover_the_outage_and_undo_keeps_it(site):
    await report_rule(site, "a", "server-down")
    await report_rule(site, "a", "no-leader")
    await site.platform.alerts.actions.acknowledge(1, "ben")
    assert await list_acknowledged_ids(site) == [1]

    await click_acknowledge(site, await site.text("/"))
    assert await list_acknowledged_ids(site) == [1, 2]
    await site.client.post("/acknowledge", data={"clusters": "a", "by": "ada", "undo": "1"}, headers=OURS)
    assert await list_acknowledged_ids(site) == [1]


async def test_row_of_a_znode_rule_names_the_znode_that_is_unacknowledged(site):
    await report(site, rule("a", "znode", subject="gone /services/old"))
    await click_acknowledge(site, await site.text("/alerts"))
    await report(site, rule("a", "znode", subject="gone /services/new"))

    text = Page(await site.text("/alerts")).text
    assert text.index("/services/new") < text.index("1 related alert") < text.index("/services/old")


async def test_acknowledged_row_of_a_znode_rule_does_not_name_a_silenced_znode(site):
    await report(site, rule("a", "znode", subject="gone /services/old"))
    await click_acknowledge(site, await site.text("/alerts"))
    matchers = Matchers(clusters=("a",), subjects=("*/new",))
    await site.platform.alerts.actions.add_silence(SilenceDraft(matchers, "move", "ada", ends_at=now_ms() + 3_600_000))
    await report(site, rule("a", "znode", subject="gone /services/new"))

    text = Page(await site.text("/alerts")).text
    assert text.index("/services/old") < text.index("1 related alert")


NOTES = ("🧑‍💻 on it", "نمی‌دانم")


async def post(site, action, **fields):
    response = await site.client.post(f"/alerts/incidents/1/{action}", data=fields, headers=OURS)
    await site.settled()
    return response.status, await response.text()


@pytest.mark.gate
@pytest.mark.parametrize("name", ["server-down", "sync-timeout"], ids=["alert", "outage"])
async def test_every_acknowledgement_and_its_note_stay(site, name):
    await report_rule(site, "a", name)
    for by, note in (("ada", NOTES[0]), ("ada", NOTES[0]), ("bob", NOTES[1])):
        await post(site, "acknowledge", by=by, note=note)
    for _ in range(2):
        await post(site, "unacknowledge", by="eve")
    await report_rule(site, "a", name, Cause.RESOLVED)
    for _ in range(2):
        assert (await post(site, "acknowledge", by="joe", note="too late"))[0] == 200

    text = Page(await site.text("/alerts/incidents/1")).line
    entries = f"Acknowledged by ada {NOTES[0]}", f"Acknowledged by bob {NOTES[1]}", "removed by eve", "by joe too late"
    assert [text.count(entry) for entry in entries] == [1, 1, 1, 1]


async def test_note_stays_when_its_alert_gets_worse_and_only_for_those_who_may_read_it(site):
    await report(site, rule("a", "server-down"))
    await post(site, "acknowledge", by="ada", note="zq-note")
    await report(site, rule("a", "server-down", severity=Severity.CRITICAL))
    assert "zq-note" in await site.text("/alerts/incidents/1")

    shared = await site.text(await share(site, "/alerts/incidents/1"))
    assert ("Acknowledged by" in shared, "zq-note" in shared) == (True, False)


async def test_refused_acknowledgement_keeps_its_name_and_note(site):
    await report(site, rule("a", "server-down"))
    status, html = await post(site, "acknowledge", by="ada", note="a\u202eb")
    values = {tag.get("name"): tag.get("value") for _, tag in Page(html).tags}
    assert (status, values["by"], values["note"]) == (400, "ada", "a\u202eb")


@pytest.mark.parametrize(("site_header", "is_kept"), [("same-origin", True), ("cross-site", False)])
@pytest.mark.parametrize("path", ["/alerts/incidents/9/acknowledge", "/timeline/outages/9/notes", "/shares/9/edit"])
async def test_error_page_has_what_was_written_unless_another_site_sent_it(site, path, site_header, is_kept):
    fields = {"note": "<b>zq-note", "password": "zq-secret"}
    response = await site.client.post(path, data=fields, headers={"Sec-Fetch-Site": site_header})
    html = await response.text()
    assert (response.status >= 400, "&lt;b&gt;zq-note" in html, "zq-secret" in html) == (True, is_kept, False)
