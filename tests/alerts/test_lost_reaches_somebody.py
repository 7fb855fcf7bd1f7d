"""Whatever else fails or changes, receivers hear of each loss, of no false recovery, and of every end.

The real event log, planner and sender run on SQLite and a virtual clock. Only the receivers' inboxes are checked.
"""

from __future__ import annotations

import asyncio
import tempfile
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from tests.support.builders.observations import connected, lost, notice, starting, suspended
from tests.support.deadlines import patience_s
from tests.support.fakes.broken_store import away, failing_commits
from tests.support.fakes.bus import NoClusters
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox, pager
from tests.support.services.alerting import AlertingServices
from tests.support.services.past import rule as rule_event
from tests.support.services.stores import sqlite_store
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import format_iso_time
from zkdash.common.events import Cause, Severity
from zkdash.store import Store
from zkdash.store.incidents import find_open

pytestmark = pytest.mark.gate

CLUSTERS = st.sampled_from("abc")
SITES = st.sampled_from(["east", "west"])
INBOXES = st.sampled_from(["chat", "pager", "other pager"])
SITE_BY_CLUSTER = st.dictionaries(CLUSTERS, SITES, min_size=1)
ROUTES = st.lists(
    st.tuples(st.sampled_from(["ops", "team", "night"]), INBOXES),
    min_size=1,
    unique_by=(lambda route: route[0], lambda route: route[1]),
)
IN_TIME_S = 6
"""A route collects incidents for up to 5 s."""


class Problem(NamedTuple):
    level: int
    """The higher, the worse it is for clients."""
    rule: str
    subject: str = ""
    severity: Severity = Severity.CRITICAL

    def is_same_alert(self, other):
        return (self.rule, self.subject) == (other.rule, other.subject)


LOSS = Problem(4, "lost")
PROBLEMS = [
    Problem(1, "server-down", "zk1:2181", Severity.WARNING),
    Problem(1, "quorum-at-risk", severity=Severity.WARNING),
    Problem(2, "server-down", "zk1:2181"),
    Problem(2, "server-down", "zk2:2181"),
    Problem(3, "sync-timeout"),
    Problem(3, "commit-timeout"),
    Problem(4, "no-leader"),
    LOSS,
]


class Fleet(NoClusters):
    """Clusters at the same site are paths of one ensemble."""

    def __init__(self):
        self.site_by_cluster = {}
        self.dark_sites = set()

    def is_lost(self, name):
        return self.site_by_cluster.get(name) in self.dark_sites

    def list_at(self, site):
        return [name for name, its_site in self.site_by_cluster.items() if its_site == site]

    def on_same_ensemble(self, name):
        return self.list_at(self.site_by_cluster.get(name)) or [name]

    def get(self, name):
        if name not in self.site_by_cluster:
            return None
        status = SimpleNamespace(cause=Cause.CONNECTED, diagnosis=None)
        return SimpleNamespace(config=None, status=status, is_connected=lambda: not self.is_lost(name))


class Alerting(RuleBasedStateMachine):
    """zkdash with its receivers, while it restarts and its database fails."""

    def __init__(self):
        super().__init__()
        self.cleanup = ExitStack()
        self.run = self.cleanup.enter_context(asyncio.Runner(loop_factory=asyncio.new_event_loop)).run
        self.store = Store(sqlite_store(Path(self.cleanup.enter_context(tempfile.TemporaryDirectory()))))
        self.clock = Clock()
        self.fleet = Fleet()
        self.inboxes = {"chat": Inbox("chat"), "pager": pager(), "other pager": pager("other")}
        self.routes = ()
        self.services = None
        self.database_fault = None
        self.silence_by_cluster = {}
        self.observation_count = 0
        self.connected_at = set()
        """Each cluster with each time at which it was connected."""
        self.has_former_receiver = False

    # Driving zkdash

    async def start(self):
        self.services = AlertingServices(self.store, self.clock, *self.routes)
        self.services.bus.clusters = self.fleet
        await self.services.start()
        self.reload()
        self.begin_watching(self.fleet.site_by_cluster)

    def reload(self):
        self.services.alerts.reload(self.routes)
        self.services.alerts.watch_only(self.fleet.site_by_cluster)

    def observe(self, *observations):
        for observation in observations:
            self.services.events.record(replace(observation, at=self.clock.at))
            self.observation_count += 1

    def begin_watching(self, clusters):
        for name in clusters:
            self.observe(starting(name))
            self.observe(notice(name, Cause.NEVER_CONNECTED) if self.fleet.is_lost(name) else connected(name))

    def set_routes(self, routes):
        self.routes = tuple(self.inboxes[inbox].route(name) for name, inbox in routes)

    def pass_time(self, seconds=IN_TIME_S):
        for step_s in (0, seconds):
            since = format_iso_time(self.clock.at)
            self.clock.advance(step_s)
            for name in self.fleet.site_by_cluster:
                if not self.fleet.is_lost(name):
                    self.connected_at.add((name, since, format_iso_time(self.clock.at)))
            self.run(self.settle())
        self.clock.at += 1

    async def settle(self):
        async with asyncio.timeout(patience_s()):
            while not self.services.is_resting():  # noqa: ASYNC110 - `until` polls too slowly for this many steps
                await asyncio.sleep(0.001)

    # What happens

    def begin(self):
        self.run(self.store.open())
        self.run(self.start())
        self.pass_time()

    def toggle_site(self, site):
        self.fleet.dark_sites ^= {site}
        for name in self.fleet.list_at(site):
            if self.fleet.is_lost(name):
                self.observe(suspended(name), lost(name))
            else:
                self.observe(connected(name))
        self.pass_time()

    def toggle_silence(self, cluster):
        alerts = self.services.alerts
        if cluster in self.silence_by_cluster:
            self.run(alerts.actions.end_silence(self.silence_by_cluster.pop(cluster).id, "ada"))
        else:
            ends_at = self.clock.at + 70 * 86_400_000
            draft = SilenceDraft(matchers=Matchers(clusters=(cluster,)), reason="work", author="ada", ends_at=ends_at)
            self.silence_by_cluster[cluster] = self.run(alerts.actions.add_silence(draft))
        self.pass_time()

    def repair(self, inbox):
        inbox.status = 200
        for route in self.routes:
            if route.settings is inbox:
                test = self.run(self.services.alerts.actions.send_test(route.name, "ada"))
                self.pass_time()
                inbox.open_alerts.pop(test.id, None)  # whoever sends a test to a pager closes it there

    @rule(fault=st.sampled_from([away, failing_commits]))
    def database_fails_or_returns(self, fault):
        if self.database_fault is None:
            self.database_fault = ExitStack()
            self.database_fault.enter_context(fault(self.store))
        else:
            self.restore_database()

    def restore_database(self):
        if self.database_fault is not None:
            self.database_fault.close()
            self.database_fault = None
            self.pass_time(60)

    def can_restart(self):
        """zkdash doesn't start without its database, and doesn't store the secrets of former receivers."""
        has_open_alerts = any(inbox.open_alerts for inbox in self.inboxes.values())
        return self.database_fault is None and not (self.has_former_receiver and has_open_alerts)

    @precondition(can_restart)
    @rule()
    def zkdash_restarts(self):
        self.run(self.services.stop())
        self.run(self.start())
        self.has_former_receiver = False
        self.pass_time()

    # What receivers see

    @invariant()
    def nothing_is_called_recovered_that_was_not(self):
        for inbox in self.inboxes.values():
            for message in inbox.messages:
                for incident in message["data"]["incidents"]:
                    if incident["status"] == "resolved" and incident["id"] and not incident.get("unwatched"):
                        assert self.was_connected(incident["cluster"], incident["resolved_at"]), inbox.titles

    def was_connected(self, cluster, at):
        return any(name == cluster and since <= at <= until for name, since, until in self.connected_at)

    @invariant()
    def nothing_arrives_twice(self):
        for inbox in self.inboxes.values():
            assert len(inbox.ids) == len(set(inbox.ids)), inbox.titles

    def check_that_nothing_stays_open(self):
        self.restore_database()
        for inbox in self.inboxes.values():
            if inbox.status != 200:
                self.repair(inbox)
        for site in sorted(self.fleet.dark_sites):
            self.toggle_site(site)
        self.pass_time(4000)  # flapping ends, and the slowest retry is due
        self.pass_time(400)

        for inbox in self.inboxes.values():
            assert not inbox.open_alerts, (inbox.name, inbox.titles)
        self.nothing_is_called_recovered_that_was_not()
        self.nothing_arrives_twice()
        assert len(self.run(self.services.events.find(limit=10_000))) == self.observation_count

    def teardown(self):
        with self.cleanup:
            if self.services is not None:
                self.cleanup.callback(self.run, self.store.close())
                self.cleanup.callback(self.run, self.services.stop())
                self.check_that_nothing_stays_open()


class ChangingConfiguration(Alerting):
    @initialize(site_by_cluster=SITE_BY_CLUSTER, routes=ROUTES)
    def an_outage_begins(self, site_by_cluster, routes):
        self.fleet.site_by_cluster = site_by_cluster
        self.set_routes(routes)
        self.begin()
        self.site_fails_or_recovers("east")

    @rule(site=SITES)
    def site_fails_or_recovers(self, site):
        self.toggle_site(site)

    @rule(site_by_cluster=SITE_BY_CLUSTER)
    def clusters_change(self, site_by_cluster):
        before = self.fleet.site_by_cluster
        self.fleet.site_by_cluster = site_by_cluster
        self.reload()
        self.observe(*(lost(name, cause=Cause.STOPPED) for name in before if before[name] != site_by_cluster.get(name)))
        self.begin_watching(name for name in site_by_cluster if site_by_cluster[name] != before.get(name))
        self.pass_time()

    @rule(routes=ROUTES)
    def routes_change(self, routes):
        self.set_routes(routes)
        self.has_former_receiver = True
        self.reload()
        self.pass_time()

    @rule(cluster=CLUSTERS)
    def silence_begins_or_ends(self, cluster):
        self.toggle_silence(cluster)

    @rule(name=INBOXES, status=st.sampled_from([404, 500]))
    def receiver_fails_or_is_repaired(self, name, status):
        inbox = self.inboxes[name]
        if inbox.status == 200:
            inbox.status = status
        else:
            self.repair(inbox)

    @rule(seconds=st.sampled_from([30, 400]))
    def time_passes(self, seconds):
        self.pass_time(seconds)

    @invariant()
    def each_unsilenced_loss_has_arrived(self):
        working_inboxes = [route.settings for route in self.routes if route.settings.status == 200]
        for site in self.fleet.dark_sites:
            clusters = set(self.fleet.list_at(site))
            if not clusters.issubset(self.silence_by_cluster):
                for inbox in working_inboxes:
                    assert clusters & inbox.open_clusters, (clusters, inbox.name, inbox.titles)


class WorseningOutage(Alerting):
    """Things get worse and better on an ensemble with two paths. Whatever is worse than all known pages once."""

    @initialize()
    def all_is_well(self):
        self.pager = self.inboxes["pager"]
        self.routes = (self.pager.route(on=frozenset({"*"}), group_wait_s=0, repeat_interval_s=1000),)
        self.fleet.site_by_cluster = {"a": "east", "b": "east"}
        self.problems = set()
        self.known_problems = set()
        self.acknowledged_problems = set()
        self.expected_page_count = 0
        self.begin()

    def report(self, problem, *, fires):
        if problem == LOSS:
            self.toggle_site("east")
            return
        self.observe(rule_event("a", problem.rule, subject=problem.subject, severity=problem.severity, fires=fires))
        self.pass_time()

    def is_silenced(self):
        return len(self.silence_by_cluster) == 2

    def expect_page_if_worse(self):
        for seconds in (30, 700, 86_400):  # long enough that no change counts as flapping, or as a relapse
            self.pass_time(seconds)

        self.known_problems &= self.problems
        self.acknowledged_problems &= self.problems
        if self.is_silenced():
            return
        due = {LOSS} if LOSS in self.problems else self.problems
        if find_worst_level(due) > find_worst_level(self.known_problems):
            self.expected_page_count += 1
            is_attended = find_worst_level(due) <= find_worst_level(self.acknowledged_problems)
            assert self.pager.ringing or is_attended, self.pager.titles
        self.known_problems |= due

    @rule(problem=st.sampled_from(PROBLEMS), pager_status=st.sampled_from([200, 500]))
    def problem_begins(self, problem, pager_status):
        if any(other.is_same_alert(problem) and other.level >= problem.level for other in self.problems):
            return
        self.problems.add(problem)
        self.pager.status = pager_status
        self.report(problem, fires=True)
        self.pager.status = 200
        self.expect_page_if_worse()

    def list_problems_that_can_end(self):
        return [LOSS] if LOSS in self.problems else sorted(self.problems)

    @precondition(lambda self: self.problems)
    @rule(data=st.data())
    def problem_ends(self, data):
        self.end(data.draw(st.sampled_from(self.list_problems_that_can_end())))
        self.expect_page_if_worse()

    def end(self, problem):
        self.problems = {other for other in self.problems if not other.is_same_alert(problem)}
        self.report(problem, fires=False)

    @precondition(lambda self: find_worst_level(self.problems) < LOSS.level and not self.is_silenced())
    @rule(short_outage_count=st.sampled_from([3, 5]))
    def outage_flaps_and_then_lasts(self, short_outage_count):
        for _ in range(2 * short_outage_count):
            self.toggle_site("east")
        self.expected_page_count += 3
        self.acknowledged_in_zkdash()
        self.problem_begins(LOSS, 200)

    @rule()
    def acknowledged_at_the_pager(self):
        self.pager.acknowledge_all()

    @rule()
    def acknowledged_in_zkdash(self):
        for row in self.run(self.services.events.live_store.read(find_open)):
            self.run(self.services.alerts.actions.acknowledge(row["id"], "ada"))
        self.pass_time()
        assert not self.pager.ringing, self.pager.titles
        self.acknowledged_problems = set(self.problems)

    @rule(cluster=st.sampled_from("ab"))
    def silence_begins_or_ends(self, cluster):
        self.toggle_silence(cluster)
        self.expect_page_if_worse()

    @invariant()
    def each_new_impact_has_paged_once(self):
        assert len(self.pager.pages) == self.expected_page_count, (self.pager.pages, self.pager.titles)

    @invariant()
    def pager_has_an_incident_while_a_known_problem_lasts(self):
        assert bool(self.pager.open_clusters) == bool(self.known_problems), self.pager.titles

    def check_that_nothing_stays_open(self):
        while self.problems:
            self.end(self.list_problems_that_can_end()[0])
        super().check_that_nothing_stays_open()


def find_worst_level(problems):
    return max((problem.level for problem in problems), default=0)


@pytest.mark.long
@pytest.mark.parametrize("machine", [ChangingConfiguration, WorseningOutage])
def test_receivers_know_the_truth_whatever_fails_or_changes(monkeypatch, machine):
    monkeypatch.setattr("zkdash.timeline.service.BATCH_WINDOW_S", 0)
    monkeypatch.setattr("zkdash.alerts.dispatcher._BATCH_WINDOW_S", 0)
    monkeypatch.setattr("zkdash.alerts.current_alerts._RELOAD_MIN_INTERVAL_S", 0.05)
    example_count = settings().max_examples // 2
    run_state_machine_as_test(machine, settings=settings(max_examples=example_count, stateful_step_count=20))
