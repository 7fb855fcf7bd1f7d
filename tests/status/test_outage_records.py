"""Which records and which uptime zkdash derives from a log. Times are seconds after the log's start."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.builders.event_logs import (
    ALL_KINDS,
    DROP,
    KILLED,
    LOSS,
    NEW_SESSION,
    SAME_SESSION,
    START,
    START_WITH_NEW_ADDRESSES,
    at,
    describe_history,
    fires,
    one_run,
    resolves,
    site_after,
)
from tests.support.builders.observations import connected, notice
from tests.support.fakes.broken_store import failing_commits
from tests.support.until import until
from tests.support.website.site import config_of, running_site
from tests.support.website.trouble import report_rule
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, Severity
from zkdash.ensemble.offline import OwnProblem
from zkdash.status import recorder
from zkdash.status.uptime import Period, subtract_periods
from zkdash.store.outages import OutageFilter
from zkdash.zookeeper.states import AuthFailed, NoAnswer, Started, Stopped, TimeoutPassed

NEVER_CONNECTED = notice("a", Cause.NEVER_CONNECTED)
MOVED = {60: START_WITH_NEW_ADDRESSES, 61: connected("a"), 90: KILLED}
CASES = {
    "nothing": (one_run({}), ["down 0 of 100"]),
    "reconnect": (one_run({10: DROP, 15: SAME_SESSION}), ["Disconnect 10-15", "down 0 of 100"]),
    "loss": (one_run(LOSS | {40: NEW_SESSION}), ["Unreachable 10-40", "down 30 of 100"]),
    "long session timeout": (
        one_run({10: DROP, 70: NoAnswer(), 80: SAME_SESSION}),
        ["Unreachable 10-80", "down 70 of 100"],
    ),
    "loss with its rules": (
        one_run(
            LOSS
            | {16: fires("no-leader", since=9), 17: fires("server-down"), 40: NEW_SESSION, 41: resolves("no-leader")}
        ),
        ["Unreachable 9-41", "down 32 of 100"],
    ),
    "no writes": (
        one_run({30: fires("commit-timeout", since=10), 63: resolves("commit-timeout")}),
        ["Writes stalled 10-63", "down 53 of 100"],
    ),
    "overlap": (
        one_run(LOSS | {5: fires("app-unavailable"), 40: NEW_SESSION, 50: resolves("app-unavailable")}),
        ["Application problem 5-50", "Unreachable 10-40", "down 30 of 100"],
    ),
    "data loss": (one_run({5: fires("data-lost"), 90: resolves("data-lost")}), ["Data loss 5-90", "down 0 of 100"]),
    "warning of an application": (
        one_run({5: replace(fires("app-unavailable"), severity=Severity.WARNING)}),
        ["down 0 of 100"],
    ),
    "two applications": (
        one_run(
            {
                5: fires("app-unavailable"),
                6: replace(fires("app-unavailable"), subject="solr /"),
                9: resolves("app-unavailable"),
            }
        ),
        ["Application problem 5-9", "SolrCloud problem 6-101 or longer", "down 0 of 100"],
    ),
    "denied": (one_run({10: AuthFailed("denied"), 40: NEW_SESSION}), ["Not monitored 10-40", "down 0 of 70"]),
    "denied after a loss": (
        one_run(LOSS | {30: AuthFailed("denied"), 40: NEW_SESSION}),
        ["Unreachable 10-30 or longer", "Not monitored 30-40", "down 20 of 90"],
    ),
    "never connected": (
        [{0: Started(), 10: TimeoutPassed(), 30: KILLED}],
        ["Unreachable 0-30 or longer", "down 30 of 30"],
    ),
    "still down after a restart": (
        [START | LOSS | {31: KILLED}, {60: Started(), 70: TimeoutPassed(), 80: NEW_SESSION, 90: Stopped()}],
        ["Unreachable 10-80", "down 41 of 60"],
    ),
    "other servers are down after a restart": (
        [
            START | LOSS | {31: KILLED},
            {60: START_WITH_NEW_ADDRESSES, 70: NEVER_CONNECTED, 90: KILLED},
        ],
        ["Unreachable 10-31 or longer", "Unreachable 60-90 or longer", "down 30 of 30"],
    ),
    "typo that is corrected": (
        [{0: Started(), 10: TimeoutPassed(), 30: KILLED}, MOVED],
        ["Not monitored 0-30 or longer", "down 0 of 29"],
    ),
    "typo in the addresses of a cluster that has worked": (
        [START | {5: KILLED}, {10: START_WITH_NEW_ADDRESSES, 20: NEVER_CONNECTED, 30: KILLED}, MOVED],
        ["Not monitored 10-30 or longer", "down 0 of 29"],
    ),
    "servers that have worked are replaced": (
        [START | {5: KILLED}, {10: Started(), 20: TimeoutPassed(), 30: KILLED}, MOVED],
        ["Unreachable 10-30 or longer", "down 0 of 29"],
    ),
    "servers that had worked before another move are replaced": (
        [
            START | {5: KILLED},
            {10: replace(START_WITH_NEW_ADDRESSES, subject="zk1:2181"), 20: NEVER_CONNECTED, 30: KILLED},
            MOVED,
        ],
        ["Unreachable 10-30 or longer", "down 0 of 29"],
    ),
    "back after a restart": (
        [START | LOSS | {31: KILLED}, {59: Started(), 60: NEW_SESSION, 90: Stopped()}],
        ["Unreachable 10-31 or longer", "down 21 of 60"],
    ),
    "stopped while disconnected": ([START | {10: DROP, 11: Stopped()}], ["Disconnect 10-11 or longer", "down 0 of 10"]),
}


@pytest.mark.parametrize("case", CASES)
async def test_records_are_derived_from_an_existing_log(tmp_path, case):
    runs, expected = CASES[case]
    async with site_after(tmp_path, runs) as site:
        assert await describe_history(site) == expected


@pytest.mark.parametrize(
    "case", ["loss with its rules", "still down after a restart", "back after a restart", "typo that is corrected"]
)
async def test_records_are_continued_from_the_store_after_each_event(tmp_path, store_url, monkeypatch, case):
    monkeypatch.setattr(recorder, "EVENTS_PER_STEP", 1)
    runs, expected = CASES[case]
    async with site_after(tmp_path, runs, store_url=store_url) as site:
        assert await describe_history(site) == expected


@pytest.mark.parametrize(
    ("blind", "expected"),
    [
        ((5, 55), ["Not monitored 5-60", "down 0 of 45"]),
        ((5, 30), ["Unreachable 10-60", "down 30 of 75"]),
        ((30, 55), ["Unreachable 10-60", "down 25 of 75"]),
    ],
)
async def test_loss_is_zkdashs_own_fault_only_if_it_was_blind_throughout(tmp_path, blind, expected):
    async with site_after(tmp_path, one_run(LOSS | {60: NEW_SESSION}), blind=blind) as site:
        assert await describe_history(site) == expected


@pytest.mark.gate
async def test_pause_of_zkdash_does_not_erase_an_ongoing_outage(tmp_path):
    steps = {
        10: fires("commit-timeout"),
        60: DROP,
        61: TimeoutPassed(),
        62: NEW_SESSION,
        90: resolves("commit-timeout"),
    }
    async with site_after(tmp_path, one_run(steps), blind=(50, 70)) as site:
        assert await describe_history(site) == ["Unreachable 10-90", "down 60 of 80"]


@pytest.mark.gate
async def test_restart_while_offline_is_no_outage(tmp_path):
    runs = [START | LOSS | {31: KILLED}, {90: Started(), 100: TimeoutPassed(), 102: NEW_SESSION, 110: Stopped()}]
    async with site_after(tmp_path, runs, blind=(5, 30)) as site:
        assert await describe_history(site) == ["Not monitored 5-102", "down 0 of 12"]


async def test_first_connection_after_a_restart_leads_to_the_outage(tmp_path):
    runs, _ = CASES["back after a restart"]
    async with site_after(tmp_path, runs) as site:
        (recovery,) = await site.platform.events.find(since=at(60), until=at(61))
        assert (await site.platform.outages.find_of_event(recovery)).started_at == at(10)


async def test_time_whose_outages_are_deleted_is_not_monitored(tmp_path):
    async with site_after(tmp_path, [{-3 * 86_400: Started(), -2 * 86_400: SAME_SESSION, 0: Stopped()}]) as site:
        config = site.platform.config
        site.platform.config = replace(config, store=replace(config.store, keep_events_days=1))

        history = await site.platform.outages.read_uptime(["a"], 0)
        assert history["a"].compute_uptime(0, now_ms()).monitored_since > at(-86_400)


async def test_outage_of_paths_lasts_while_the_rule_fires_for_any_and_new_paths_join(tmp_path):
    async with running_site(tmp_path, "a", "b", features=()) as site:
        site.platform.clusters.paths = ["a", "b", "c"]
        await report_rule(site, "a", "sync-timeout")
        await report_rule(site, "b", "sync-timeout")
        await report_rule(site, "b", "sync-timeout", Cause.RESOLVED)
        site.add(config_of("c"))
        await site.settled()

        assert sorted(outage.cluster for outage in await site.platform.outages.find_ongoing()) == ["a", "b", "c"]


async def test_rule_about_servers_is_an_outage_of_all_paths(tmp_path):
    async with running_site(tmp_path, "a", "b", "c", features=()) as site:
        site.platform.clusters.paths = ["a", "b"]
        site.platform.events.record(replace(fires("sync-timeout"), at=now_ms()))
        site.platform.events.record(replace(fires("app-unavailable"), at=now_ms()))
        await site.recorded(8)

        assert await site.platform.outages.count(OutageFilter()) == {"a": 2, "b": 1}


async def test_outage_of_a_removed_cluster_ends_as_unwatched(tmp_path):
    async with running_site(tmp_path, "a", "b", features=()) as site:
        site["a"].drop()
        site["a"].time_out()
        await site.recorded(6)
        site.remove("a")
        await site.platform.outage_recorder.update()

        (outage,) = await site.platform.outages.find(OutageFilter(), 10)
        assert outage.is_unwatched


@pytest.mark.parametrize(("problem", "title"), [(None, "Unreachable"), (OwnProblem("offline"), "Not monitored")])
async def test_records_catch_up_when_the_database_is_back(tmp_path, problem, title):
    async with running_site(tmp_path, "a", features=()) as site:
        with failing_commits(site.platform.store):
            site.platform.blind_periods.set_problem(problem)
            site["a"].drop()
            site["a"].time_out()
            site["a"].connect(2)
            site.platform.blind_periods.set_problem(None)
            await until(lambda: site.platform.events.live_store.is_in_memory)
            assert site.platform.outages.is_incomplete
        await site.recorded(5)
        await site.platform.outage_recorder.update()

        assert [outage.title for outage in await site.platform.outages.find(ALL_KINDS, 10)] == [title]
        assert not site.platform.outages.is_incomplete


PERIODS = st.lists(st.builds(Period, st.integers(0, 30), st.integers(0, 30)), max_size=5)


@given(PERIODS, PERIODS)
def test_subtracting_periods_is_like_subtracting_sets(periods, gaps):
    def list_times(some):
        return [time for period in some for time in range(period.start, period.end)]

    assert list_times(subtract_periods(periods, gaps)) == sorted(set(list_times(periods)) - set(list_times(gaps)))
