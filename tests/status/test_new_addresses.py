"""Other servers are no recovery of the former ones."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.event_logs import fires
from tests.support.fakes.inboxes import pager
from tests.support.until import until
from tests.support.website.site import config_of, running_site
from zkdash.alerts.incidents import ClusterLookup
from zkdash.alerts.tracker import Condition, IncidentTracker
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, Severity
from zkdash.config.alerts import AlertingConfig
from zkdash.config.rules import RulesConfig, default_rule_settings
from zkdash.rules.engine import FiringRule
from zkdash.status.evidence_reader import read_own_evidence
from zkdash.store.incidents import IncidentFilter

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")

OLD, NEW = ("zk1.example", 2181), ("zk9.example", 2181)


async def lose_and_configure(site, *servers):
    site["a"].drop()
    site["a"].time_out()
    await site.settled()
    site.add(config_of("a", servers=servers))
    await site.settled()


@pytest.mark.parametrize(("servers", "is_unwatched"), [((NEW,), True), ((OLD, NEW), False)])
async def test_session_is_a_recovery_only_if_an_address_is_left(tmp_path, servers, is_unwatched):
    async with running_site(tmp_path, "a", features=()) as site:
        await lose_and_configure(site, *servers)
        site["a"].connect(session_id=2)
        await site.settled()

        (loss,) = await site.platform.alerts.incidents(IncidentFilter(("a",), rules=("lost",)), 10)
        assert (loss.is_open, loss.is_unwatched) == (False, is_unwatched)


async def test_new_servers_that_are_down_too_page_again(tmp_path):
    inbox = pager()
    async with running_site(tmp_path, "a", features=(), routes=(inbox.route(),)) as site:
        await lose_and_configure(site, NEW)
        await until(lambda: inbox.titles and not inbox.open_alerts)
        assert inbox.titles[-1].startswith("No longer monitored")

        site["a"].time_out()
        await until(lambda: inbox.open_alerts)


@pytest.mark.parametrize(("servers", "left"), [((NEW,), {"drift"}), ((OLD, NEW), {"no-leader", "drift"})])
async def test_outage_of_former_servers_stops_firing(tmp_path, servers, left):
    async with running_site(tmp_path, "a", features=()) as site:
        site.platform.config = replace(site.platform.config, rules=RulesConfig(default_rule_settings(), {}))
        rules = site.platform.rules
        rules.load(FiringRule("a", rule, "", Severity.CRITICAL, now_ms()) for rule in ("no-leader", "drift"))
        site.add(config_of("a", servers=servers))
        await site.settled()

        assert {rule for rule, _subject in rules.list_firing("a")} == left


async def test_evidence_about_former_servers_does_not_explain_the_new_ones(tmp_path):
    async with running_site(tmp_path, "a", features=()) as site:
        site.platform.events.record(replace(fires("no-leader"), at=now_ms()))
        await lose_and_configure(site, NEW)
        site["a"].time_out()
        await site.settled()

        notice, move, loss, *_ = await site.platform.events.find(clusters=["a"])
        before, after = [await read_own_evidence(site.platform, event, now_ms()) for event in (loss, notice)]
        assert (before.transitions[-1], len(before.rule_events)) == (loss, 1)
        assert (after.transitions, after.rule_events) == ((move,), ())


@pytest.mark.parametrize("is_connected", [True, False])
def test_path_that_leaves_a_lost_ensemble_gets_its_own_alert_unless_it_has_connected(is_connected):
    loss = Condition("a", "lost", "", True, 0, 1, Severity.CRITICAL, Cause.SESSION_TIMEOUT, "", changes=(0,))
    lookup = ClusterLookup(is_connected=lambda _name: is_connected)
    tracker = IncidentTracker(AlertingConfig(), cluster_lookup=lookup, conditions=[loss])

    tracker.open_missing_incidents(lambda _name: True, now=60_000)

    assert len(tracker.open_incidents) == (0 if is_connected else 1)
