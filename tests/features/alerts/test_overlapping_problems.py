"""Pages keep the problems of one cluster apart, although they overlap in time."""

import pytest

from tests.features.alerts.test_alert_lists import record, record_outage_with_restart
from tests.support.website.fleet import acknowledge, lose
from tests.support.website.html import Page
from tests.support.website.site import running_site
from tests.support.website.trouble import report_rule, report_server
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, Severity
from zkdash.common.sentences import Sentence, to_phrases
from zkdash.store.incidents import IncidentFilter


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path, "a") as running:
        running["a"].connect()
        yield running


async def test_card_names_who_has_taken_an_outage_beside_an_unacknowledged_warning(site):
    await report_server(site, "a", "unstable", "", Severity.WARNING)
    await lose(site, "a")
    assert "Acknowledged by" not in await site.text("/")

    await acknowledge(site, "a", "replacing the disk")
    await site.settled()
    assert "replacing the disk" in Page(await site.text("/")).text


async def test_dead_server_leads_its_row_while_a_flapping_one_is_up(site):
    await report_server(site, "a", "server-down", "zk1:2181", Severity.WARNING)
    for severity in (Severity.CRITICAL, None) * 4:
        await report_server(site, "a", "server-down", "zk2:2181", severity)
    assert site.platform.alerts.current.get("a").groups[0].first.is_flapping

    active = Page(await site.text("/alerts")).text
    assert "zk1:2181 is refusing connections" in active.partition("zk2:2181")[0]
    assert "currently clear" not in active


@pytest.mark.parametrize(("began_ms", "has_own_page"), [(-30_000, True), (2_000, False)])
async def test_server_that_was_down_before_an_outage_has_its_own_page(site, began_ms, has_own_page):
    start = now_ms() - 100_000
    record(site, "server-down", start + began_ms, Severity.WARNING, until_at=start + 15_000)
    await record_outage_with_restart(site, start)
    await site.settled()

    (alert,) = await site.platform.alerts.incidents(IncidentFilter(rules=("server-down",)))
    page = await site.text(f"/alerts/incidents/{alert.id}")
    assert ("Export postmortem" not in page) is has_own_page


@pytest.mark.parametrize("is_limit_changed", [False, True])
async def test_lists_tell_a_changed_limit_from_a_recovery(site, is_limit_changed):
    await report_rule(site, "a", "znodes")
    reason = Sentence(to_phrases("500 znodes"), "a", is_limit_changed=is_limit_changed)
    await report_rule(site, "a", "znodes", Cause.RESOLVED, reason.to_json())
    for path in ("/alerts", "/alerts/history"):
        assert ("Limit changed" in await site.text(path)) is is_limit_changed, path
