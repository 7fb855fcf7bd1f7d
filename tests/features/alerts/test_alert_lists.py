"""How the lists of alerts show outages, and what their heading and the badge count."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.site import Site, running_site
from zkdash.alerts.causes import IncidentGroup
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.ensemble.offline import OwnProblem
from zkdash.features.alerts import history, incident_lists
from zkdash.store.incidents import IncidentFilter


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a", "b", "c") as running:
        for name in "abc":
            running[name].connect()
        yield running


def record(site: Site, rule: str, at: int, severity: Severity, *, until_at: int | None = None) -> None:
    """Let a rule of the cluster a fire, and resolve at `until_at`."""
    for time, cause in ((at, Cause.FIRING), (until_at, Cause.RESOLVED)):
        if time is not None:
            site.platform.events.record(Observation("a", time, EventKind.RULE, cause, rule=rule, severity=severity))


async def record_outage_with_restart(site: Site, at: int) -> None:
    record(site, "no-leader", at, Severity.CRITICAL, until_at=at + 10_000)
    record(site, "restarted", at + 11_000, Severity.INFO)
    await wait_for_alert(site, "restarted", is_open=True)


async def wait_for_alert(site: Site, rule: str, *, is_open: bool) -> None:
    await until(lambda: site.platform.alerts.incidents(IncidentFilter(rules=(rule,), is_open=is_open)))


async def read_titles(site: Site, path: str) -> list[str]:
    page = await site.text(path)
    if path == "/alerts/history":
        lines = re.findall(r'class="history__cluster">([^<]+)<.*?<strong>([^<]+)<', page, re.DOTALL)
        return [f"{clusters}: {rule.lower()}" for clusters, rule in lines]
    titles = re.findall(r'<strong>([^<]+)</strong> <span class="incident__where">([^<]+)<', page)
    return [f"{clusters}: {rule.lower()}" for rule, clusters in titles]


async def test_outage_is_led_by_its_critical_alert_while_the_restart_is_open(site: Site) -> None:
    await record_outage_with_restart(site, now_ms())

    assert await read_titles(site, "/alerts/history") == ["a: no quorum or down"]
    assert await read_titles(site, "/alerts") == ["a: no quorum or down"]


async def test_outages_within_minutes_have_an_entry_each(site: Site) -> None:
    start = now_ms()
    await record_outage_with_restart(site, start)
    record(site, "sync-timeout", start + 100_000, Severity.CRITICAL, until_at=start + 110_000)
    await wait_for_alert(site, "sync-timeout", is_open=False)
    await site.settled()

    assert await read_titles(site, "/alerts/history") == ["a: sync timeout", "a: no quorum or down"]


async def test_restart_does_not_link_a_later_failure_to_an_outage(site: Site) -> None:
    start = now_ms()
    await record_outage_with_restart(site, start)
    record(site, "election", start + 69_000, Severity.INFO)
    record(site, "quorum-at-risk", start + 100_000, Severity.CRITICAL, until_at=start + 110_000)
    await wait_for_alert(site, "quorum-at-risk", is_open=False)

    assert await read_titles(site, "/alerts/history") == ["a: no fault tolerance left", "a: no quorum or down"]
    assert Page(await site.text("/alerts/history")).text.count("1 related alert") == 2


async def test_loss_in_a_pause_of_zkdash_is_not_filed_under_an_earlier_outage(site):
    await record_outage_with_restart(site, now_ms() - 100_000)
    site.platform.blind_periods.set_problem(OwnProblem("paused", is_pause=True))
    site["a"].drop()
    site["a"].time_out()
    await site.settled()

    assert await read_titles(site, "/alerts/history") == ["a: unreachable", "a: no quorum or down"]


async def test_page_does_not_end_within_an_outage(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history, "MAX_LISTED", 1)
    await record_outage_with_restart(site, now_ms())

    assert await read_titles(site, "/alerts/history") == ["a: no quorum or down"]


async def test_problem_that_outlasts_an_outage_is_not_hidden(site: Site) -> None:
    start = now_ms()
    record(site, "server-down", start, Severity.WARNING)
    await record_outage_with_restart(site, start)

    assert "1 still active" in await site.text("/alerts/history")
    assert await read_titles(site, "/alerts") == ["a: server down", "a: no quorum or down"]


async def test_server_that_was_down_before_an_outage_has_an_entry_of_its_own(site: Site) -> None:
    start = now_ms() - 100_000
    record(site, "server-down", start - 120_000, Severity.WARNING, until_at=start + 10_000)
    await record_outage_with_restart(site, start)

    for path in ("/alerts/history", "/alerts"):
        assert await read_titles(site, path) == ["a: no quorum or down", "a: server down"]


@pytest.mark.parametrize(
    ("sent_severities", "expected"), [(["warning"], True), (["warning", "critical"], False), ([], False)]
)
def test_critical_alert_says_if_it_was_only_sent_as_a_warning(sent_severities: list[str], expected: bool) -> None:
    notifications = [SimpleNamespace(severity=severity, told_at=1) for severity in sent_severities]
    unsent = SimpleNamespace(severity="warning", told_at=None)
    group = IncidentGroup((SimpleNamespace(id=1, severity=Severity.CRITICAL), SimpleNamespace(id=2)))

    assert incident_lists.was_sent_as_warning(group, {1: [unsent], 2: notifications}) is expected


async def test_badge_and_heading_count_clusters_lost_at_once_as_one(site: Site) -> None:
    for name in "abc":
        site[name].drop()
        site[name].time_out()
    current = site.platform.alerts.current.get
    await until(lambda: all([group.first.rule for group in current(name).groups] == ["lost"] for name in "abc"))

    page = await site.text("/alerts")

    assert 'id="badge">1<' in page
    assert "1 problem is unacknowledged" in Page(page).text


async def test_problem_is_headed_by_the_missing_leader_that_caused_the_loss(site: Site) -> None:
    record(site, "server-down", now_ms(), Severity.WARNING)
    record(site, "no-leader", now_ms(), Severity.CRITICAL)
    site["a"].drop()
    site["a"].time_out()
    await wait_for_alert(site, "lost", is_open=True)

    assert await read_titles(site, "/alerts") == ["a: no quorum or down"]
    assert "2 related alerts" in Page(await site.text("/alerts")).text


async def test_problems_are_filtered_without_javascript(site: Site) -> None:
    record(site, "server-down", now_ms(), Severity.WARNING)
    record(site, "no-leader", now_ms(), Severity.CRITICAL)
    await wait_for_alert(site, "no-leader", is_open=True)

    for words, is_hidden in (("critical+a", False), ("server-down", False), ("kafka", True)):
        (row,) = re.findall(r'<tr class="incident [^>]*>', await site.text(f"/alerts?q={words}"))
        assert row.endswith(" hidden>") == is_hidden
