"""What pages say about alerts that a maintenance or a silence mutes, and about those that get through."""

from __future__ import annotations

import html
import re

import pytest

from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.fleet import lose
from tests.support.website.html import Page
from tests.support.website.site import running_site
from tests.support.website.trouble import report_rule
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.sentences import Sentence
from zkdash.common.spans import HOUR_MS
from zkdash.rules.rule import Level

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")


@pytest.fixture
async def site(tmp_path):
    async with receiver() as webhook:
        team = route(webhook, "team", group_wait_s=0.0, on=frozenset({"*"}))
        async with running_site(tmp_path, "a", routes=(team,)) as running:
            yield running


async def plan_maintenance(site):
    draft = SilenceDraft(Matchers(("a",)), "new disks", "ada", ends_at=now_ms() + HOUR_MS, is_maintenance=True)
    await site.platform.alerts.actions.add_silence(draft)
    await site.settled()


def is_sent(site, rule):
    alerts = site.platform.alerts.current.get("a")
    ids = {each.id for group in alerts.groups for each in group.incidents if each.rule == rule}
    return any(each.told_at for each in alerts.notifications if each.incident_id in ids)


async def test_outage_in_maintenance_is_called_so_and_ending_it_asks_first(site):
    await plan_maintenance(site)
    await lose(site, "a")
    await report_rule(site, "a", "no-leader")
    await site.settled()

    (group,) = site.platform.alerts.current.get("a").groups
    for path in ("/alerts", "/clusters/a", *(f"/alerts/incidents/{each.id}" for each in group.incidents)):
        line = Page(await site.text(path)).line
        assert re.search("In maintenance|Maintenance silences all alerts except data loss", line), path
        assert not re.search("Silenced|silenced by|End silence|whole cluster is unreachable", line), path
    alerts = await site.text("/alerts")
    assert "Not sent to team: planned maintenance" in alerts
    assert re.search('<button[^>]* type="button" popovertarget[^>]*>End maintenance', alerts)
    assert "End this maintenance now?" in alerts
    assert "Nobody while in maintenance" in Page(await site.text("/alerts/rules")).line


async def test_data_loss_in_maintenance_is_sent_and_can_be_acknowledged(site):
    assert "Data loss isn't silenced." in await site.text("/alerts/maintenance/new?clusters=a")
    await plan_maintenance(site)
    await report_rule(site, "a", "server-down", subject="zk1:2181")
    await report_rule(site, "a", "data-lost")

    await until(lambda: is_sent(site, "data-lost"))
    assert not is_sent(site, "server-down")
    assert "Unacknowledged" in Page(await site.text("/alerts")).line.partition("Severity")[2]
    assert "except data loss" in Page(await site.text("/clusters/a")).line


async def test_application_that_is_silenced_as_proposed_needs_attention_when_it_loses_all_members(site):
    async def report(level):
        phrases = Sentence((), "a", level=level).to_json()
        alert = {"rule": "app-unavailable", "subject": "kafka", "severity": Severity.CRITICAL}
        site.platform.events.record(
            Observation("a", now_ms(), EventKind.RULE, Cause.FIRING, reason="out", reason_phrases=phrases, **alert)
        )
        await site.settled()

    await report(Level.EXPOSED)
    dialog = await site.text("/alerts/silences/new?clusters=a&about=problem", headers={"HX-Request": "true"})
    assert "Doesn't silence the loss of all its members." in dialog
    scope = html.unescape(re.search('name="scope" value="([^"]*)"[^>]* checked', dialog)[1])
    assert "Doesn't silence the loss of all members." in await site.text(f"/alerts/silences/preview?{scope}")

    fields = {"scope": scope, "reason": "a test topic"}
    async with site.client.post("/alerts/silences", data=fields, headers={"Sec-Fetch-Site": "same-origin"}) as answer:
        assert "Unless all members are lost" in await answer.text()
    await site.settled()
    assert site.platform.alerts.current.get("a").silenced_ids

    await report(Level.OUT)
    assert not site.platform.alerts.current.get("a").silenced_ids
