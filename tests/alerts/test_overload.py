"""While zkdash keeps stalling, real losses are sent, and sessions that only the stalls have cost are not."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.observations import connected, lost, suspended
from tests.support.fakes.clock import Clock
from tests.support.fakes.ensembles import dead
from tests.support.fakes.inboxes import Inbox
from tests.support.services.alerting import alerting
from tests.support.services.probes import watched
from tests.support.services.stores import ONE_ENGINE
from zkdash.ensemble.offline import OwnProblem
from zkdash.ensemble.topics import RAN_ON_TIME, SERVERS_SAMPLED
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict

STALL = OwnProblem("zkdash is overloaded", is_pause=True)
REFUSING = Verdict(Health.NO_QUORUM, "", servers=3, quorum_size=2, down=("zk1", "zk2"), silent=("zk3",))
TIMING_OUT = replace(REFUSING, down=("zk1",), silent=("zk2", "zk3"))


@pytest.fixture
def inbox():
    return Inbox()


@pytest.fixture
async def here(store, inbox):
    async with alerting(store, Clock(), inbox.route()) as services:
        services.alerts.set_hold(STALL)
        yield services


async def see(here, observation):
    here.bus.observe(observation("a", here.clock.at))
    await here.wait(5)


def probe(here, verdict):
    here.bus.ensemble.latest = lambda cluster: EnsembleStatus(cluster, verdict=verdict)
    here.bus.publish(SERVERS_SAMPLED, ["a"], [replace(dead("zk1"), at=here.clock.at)])
    here.bus.ensemble.latest = lambda _cluster: None


@pytest.mark.gate
@ONE_ENGINE
@pytest.mark.parametrize("evidence", ["refusals", "time"])
async def test_confirmed_loss_is_sent_during_the_hold_but_not_the_next_lost_session(here, inbox, evidence):
    await see(here, lost)
    assert not inbox.titles

    if evidence == "refusals":
        probe(here, REFUSING)
    else:
        here.bus.publish(RAN_ON_TIME, 8.0)
    await here.rests()
    assert inbox.open_clusters == {"a"}

    for observation in (connected, lost, connected):
        await see(here, observation)
    assert inbox.titles == ["Critical: a is unreachable", "Resolved: a is connected again"]


@ONE_ENGINE
async def test_confirmed_loss_is_sent_although_it_was_over_before_zkdash_got_to_it(here, inbox):
    await see(here, lost)
    await here.alerts._dispatcher.worker.cancel()
    probe(here, REFUSING)
    await here.record(connected("a", here.clock.at))
    here.clock.advance(60)
    here.alerts.set_hold(None)

    here.alerts._dispatcher.worker.start()
    await here.wait(5)
    assert len(inbox.titles) == 2
    assert not inbox.open_clusters


@ONE_ENGINE
async def test_lost_session_stays_quiet_if_the_planner_only_runs_after_the_hold(here, inbox):
    await here.wait(60)
    await here.alerts._dispatcher.worker.cancel()
    await here.record(lost("a", here.clock.at), connected("a", here.clock.at))
    here.clock.advance(5)
    here.alerts.set_hold(None)

    here.alerts._dispatcher.worker.start()
    await here.wait(5)
    assert not inbox.titles


@pytest.mark.gate
@pytest.mark.long
@ONE_ENGINE
@pytest.mark.parametrize("overloaded_for_s", [0, 600])
async def test_brief_election_and_timeouts_confirm_no_loss(here, inbox, overloaded_for_s):
    await here.wait(overloaded_for_s)
    here.bus.observe(suspended("a", here.clock.at))
    probe(here, REFUSING)
    await see(here, lost)
    probe(here, TIMING_OUT)
    here.bus.publish(RAN_ON_TIME, 2.0)
    await see(here, connected)

    here.alerts.set_hold(None)
    await here.wait(60)
    assert not inbox.titles


@ONE_ENGINE
async def test_time_before_zkdash_noticed_that_it_is_offline_confirms_no_loss(here, inbox):
    await see(here, suspended)
    here.bus.publish(RAN_ON_TIME, 8.0)
    here.alerts.set_hold(OwnProblem("zkdash is offline"))
    await see(here, lost)
    here.alerts.set_hold(None)
    await here.rests()
    await see(here, connected)
    assert not inbox.titles


async def test_only_checks_that_are_on_time_count():
    async with watched() as probing:
        RAN_ON_TIME.subscribe(probing.bus, probing.bus._hear)
        for loop_delay_s in (7.0, 0.0, 1.0, 0.01):
            probing.service.check_for_own_problem(loop_delay_s)
        assert probing.bus.heard[RAN_ON_TIME.name] == [1.0, 1.0]
