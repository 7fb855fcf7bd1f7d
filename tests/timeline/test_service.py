"""What a process writes when it begins to record: after a restart, and when it takes over from another replica."""

from __future__ import annotations

from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from sqlalchemy import select

from tests.support.builders.observations import T0, connected, lost, notice, record, starting, suspended
from tests.support.fakes.broken_store import away
from tests.support.fakes.bus import Bus
from tests.support.fakes.clock import Clock
from tests.support.fakes.shared_store import SharedStore
from tests.support.services.alerting import AlertingServices
from tests.support.services.past import rule
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from zkdash.common import StartError, priority
from zkdash.common.events import Cause, EventKind, Observation, State
from zkdash.store.queries import fetch
from zkdash.store.schema import runs
from zkdash.timeline.service import OBSERVATION_RETENTION_MS, EventService

pytestmark = ONE_ENGINE


@pytest.fixture
def clock():
    return Clock(T0)


@pytest.fixture
async def make_service(store, clock):
    async with AsyncExitStack() as stack:

        def make(its_store=store, **options):
            service = EventService(Bus("Event.recorded!"), its_store, now=clock.now, later=clock.later, **options)
            stack.push_async_callback(service.become_standby)
            return service

        yield make


@pytest.fixture
async def active(make_service):
    service = make_service()
    await service.start()
    return service


@pytest.fixture
async def standby(make_service, store):
    service = make_service(SharedStore(store))
    await service.become_standby()
    return service


async def take_over(active, standby, *seen):
    """Return what the standby replica finds missing in the log."""
    await active.become_standby()
    for observation in seen:
        standby.record(observation)
    return await standby.start_recording(was_standby=True)


async def read_runs(store):
    return await store.read(fetch, select(runs).order_by(runs.c.id))


def application_event(at, reason="broker 1 has left", subject="kafka /k"):
    return Observation("a", at, EventKind.APPLICATION, Cause.APPLICATION, subject=subject, reason=reason)


# Runs


async def test_restart_begins_a_run_and_knows_until_when_the_last_one_lived(active, make_service, store, clock):
    clock.at += 1000
    await active.stop()
    clock.at += 9000
    restarted = make_service()

    await restarted.start()

    first, second = await read_runs(store)
    assert active.last_alive is None
    assert restarted.last_alive == T0 + 1000
    assert second["started_at"] == second["alive_at"] == T0 + 10_000
    assert restarted.find_end_of_run(first) == T0 + 1000
    assert await restarted.first_start() == T0


async def test_own_run_lasts_until_now(active, store, clock):
    (run,) = await read_runs(store)

    clock.at += 1000

    assert active.find_end_of_run(run) == clock.at


async def test_run_includes_an_observation_from_before_its_start(active, store):
    await record(active, connected("a", T0 - 500))

    (run,) = await read_runs(store)
    assert run["started_at"] == T0 - 500
    assert run["stopped_at"] is None


async def test_start_without_the_database_says_why(make_service, store):
    with away(store, "no route"), pytest.raises(StartError, match=r"^can't write the history: no route$"):
        await make_service().start()


async def test_events_have_the_time_of_the_log(make_service):
    service = make_service(clock_offset_ms=lambda: 700)
    await service.start()

    (event,) = await record(service, lost("a", T0))

    assert event.at == T0 + 700


async def test_standby_replica_shows_the_trouble_of_the_active_one(make_service):
    assert make_service(active_replica_error=lambda: "b: the disk is full").trouble == "b: the disk is full"


async def test_types_of_applications_are_listed_once(active):
    subjects = ("solr /s", "kafka /one two", "kafka /three")
    await record(active, *(application_event(T0, subject=subject) for subject in subjects))

    assert await active.list_application_types("a", since=T0 - 1) == ["kafka", "solr"]
    assert await active.list_application_types("a", since=T0 + 1) == []
    assert await active.clusters() == ["a"]


@pytest.mark.gate
@pytest.mark.parametrize(
    ("observation", "is_urgent"),
    [
        (lost("a"), True),
        (notice("a", Cause.NO_ANSWER), True),
        (rule("a", "server-down"), True),
        (starting("a"), False),
        (lost("a", cause=Cause.STOPPED), False),
        (suspended("a"), False),
    ],
    ids=["loss", "notice", "rule", "start", "stop", "disconnect"],
)
async def test_only_what_may_alert_is_saved_before_other_work(active, monkeypatch, observation, is_urgent):
    monkeypatch.setattr(priority, "ALERTS", priority.RightOfWay())
    monkeypatch.setattr(priority, "MAX_URGENT_S", float("inf"))
    held_others_back = []

    async def look(_connection, _events):
        held_others_back.append(priority.ALERTS.holds_others_back)

    active.consequences.append(look)
    await record(active, observation)

    assert held_others_back == [is_urgent]


# Taking over


async def test_successor_continues_the_run_with_what_only_it_has_seen(active, standby, store, clock):
    await record(active, connected("a"))
    clock.at += 20_000
    disconnect = suspended("a", T0 + 10_000)

    missing = await take_over(active, standby, connected("a", T0 + 100), disconnect)

    assert missing == (disconnect,)
    assert standby.is_catching_up
    await until(lambda: standby.newest_id == 2)
    assert not standby.is_catching_up
    assert [event.to_state for event in await standby.find(after=0)] == [State.CONNECTED, State.SUSPENDED]
    (run,) = await read_runs(store)
    assert run["started_at"] == T0


async def test_outage_that_was_over_just_before_the_last_sign_of_life_is_added(active, standby, clock):
    clock.at += 10_000
    await record(active, connected("a"))
    long_before = (suspended("a", T0 + 1000), connected("a", T0 + 2000))
    just_before = (suspended("a", T0 + 9000), connected("a", T0 + 9500))

    missing = await take_over(active, standby, *long_before, *just_before)

    assert [observation.at for observation in missing] == [T0 + 9000, T0 + 9500]


async def test_state_is_recorded_again_if_the_other_replica_has_stopped_watching(active, standby):
    await record(active, lost("a", cause=Cause.STOPPED))

    (missing,) = await take_over(active, standby, lost("a", T0 + 100))

    assert missing.from_state is None
    assert missing.to_state is State.LOST


async def test_notice_that_both_have_seen_is_not_repeated(active, standby):
    await record(active, lost("a"), notice("a", Cause.SESSION_EXPIRED))
    seen_by_both = (lost("a", T0 + 100), notice("a", Cause.SESSION_EXPIRED, T0 + 100))
    denial = notice("a", Cause.AUTH_FAILED, T0 + 200)

    assert await take_over(active, standby, *seen_by_both, denial) == (denial,)


async def test_application_event_that_both_have_seen_is_not_repeated(active, standby):
    await record(active, application_event(T0))
    another = application_event(T0 + 200, "broker 2 has left")
    again = application_event(T0 + 5000)

    assert await take_over(active, standby, application_event(T0 + 100), another, again) == (another, again)


async def test_rules_are_recorded_where_the_log_differs(store, standby, clock):
    def server_down(server, at, *, fires=True):
        return replace(rule("a", "server-down", subject=server, fires=fires), at=at)

    services = AlertingServices(store, clock)
    await services.start()
    await services.record(server_down("zk1", T0), server_down("zk2", T0), server_down("zk2", T0, fires=False))
    await services.alerts.stop()
    only_seen_here = server_down("zk2", T0 + 100)

    missing = await take_over(services.events, standby, server_down("zk1", T0 + 100), only_seen_here)

    assert missing == (only_seen_here,)


@pytest.mark.parametrize(("recorded_for_ms", "kept_count"), [(OBSERVATION_RETENTION_MS, 3), (70_000, 1)])
async def test_past_observations_are_forgotten_a_minute_after_they_were_recorded(
    active, standby, clock, recorded_for_ms, kept_count
):
    for observation in (connected("a"), suspended("a"), lost("a")):
        standby.record(observation)
    clock.at += recorded_for_ms
    await active.stop()
    clock.at += 600_000

    await standby.forget_stored_observations()

    assert len(standby._recent_observations) == kept_count


async def test_memory_of_a_standby_replica_is_limited(standby, monkeypatch):
    monkeypatch.setattr("zkdash.timeline.service._MAX_KEPT_IN_MEMORY", 4)

    standby.record(connected("calm", 0))
    for at in (1, 2, 3):
        standby.record(lost("a", at))

    assert [observation.at for observation in standby._recent_observations] == [0, 2, 3]
