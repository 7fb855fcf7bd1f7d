"""Acknowledgements, silences and test messages, and their effect across restarts and reloads."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.builders.observations import T0, connected, lost, notice, starting, suspended
from tests.support.fakes.clock import Clock
from tests.support.fakes.webhook import Receiver, receiver
from tests.support.services.alerting import AlertingServices, alerting, route
from tests.support.services.past import Story, rule
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from zkdash.alerts.deliveries import (
    Delivery,
    DeliveryKind,
    DeliveryState,
    Notification,
    NotificationState,
    new_delivery,
)
from zkdash.alerts.message import MessageContext, build_message
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.events import Cause
from zkdash.config.alerts import SilenceConfig
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.offline import OwnProblem, find_own_problem
from zkdash.store import Store
from zkdash.store.rows import from_row

HOUR_S = 3600
EVERYTHING = frozenset({"*"})


@pytest.fixture
def clock() -> Clock:
    return Clock(T0)


@pytest.fixture
async def there() -> AsyncIterator[Receiver]:
    async with receiver() as one:
        yield one


async def told(here: AlertingServices, incident_id: int = 1) -> dict[str, Notification]:
    return {one.route: one for one in (await here.alerts.notifications([incident_id]))[incident_id]}


async def until_asleep(here: AlertingServices) -> None:
    """Wait until nothing is left to send before time passes."""
    await until(lambda: here.alerts._dispatcher.worker.resting)


@pytest.mark.gate
async def test_acknowledgement_is_recorded_and_stops_repeats(store: Store, clock: Clock, there: Receiver) -> None:
    async with alerting(store, clock, route(there)) as here:
        await here.record(lost("a"))
        await here.tried(1)
        incident = await here.alerts.actions.acknowledge(1, "ada", "on it")
        assert (incident.acknowledged_at, incident.acknowledged_by, incident.acknowledged_note) == (T0, "ada", "on it")
        await until_asleep(here)
        clock.advance(5 * HOUR_S)
        await until_asleep(here)
        assert (await told(here))["ops"].why == "acknowledged by ada"
        assert len(there.hits) == 1
        await here.alerts.actions.unacknowledge(1, "ada")
        await here.tried(2)
        assert there.hits[1].json()["data"]["kind"] == "repeat"
        for incident_id, by in ((99, "ada"), (1, "")):
            with pytest.raises((LookupError, ValueError)):
                await here.alerts.actions.acknowledge(incident_id, by)


@pytest.mark.gate
async def test_silence_lists_the_notifications_it_held_back(store: Store, clock: Clock, there: Receiver) -> None:
    async with alerting(store, clock, route(there)) as here:
        draft = SilenceDraft(Matchers(clusters=("a*",)), "upgrade", "ada", ends_at=T0 + 600_000)
        silence = await here.alerts.actions.add_silence(draft)
        assert await here.alerts.silences() == [silence]
        await here.record(lost("a"))
        await until(lambda: here.bus.heard["Incident.changed!"])
        await until_asleep(here)
        assert [one.cluster for one in await here.alerts.find_incidents_muted_by(silence.id)] == ["a"]
        (one,) = (await told(here)).values()
        assert (one.state, one.muted, one.why) == (NotificationState.WAITING, "silenced", "silenced by ada")
        assert there.hits == []
        clock.at += 1000
        ended = await here.alerts.actions.end_silence(silence.id, "bob")
        assert (ended.ended_at, ended.ended_by) == (T0 + 1000, "bob")
        await here.tried(1)
        with pytest.raises(LookupError):
            await here.alerts.actions.end_silence(silence.id, "bob")


@ONE_ENGINE
async def test_invalid_silence_is_rejected_with_the_reason(store: Store, clock: Clock) -> None:
    invalid: list[tuple[dict[str, object], str]] = [
        ({"reason": " "}, "enter a reason"),
        ({"author": ""}, "enter your name"),
        ({"reason": "a\nb"}, "as one line"),
        ({"matchers": Matchers()}, "choose what to silence"),
        ({"matchers": Matchers(clusters=("a",) * 101)}, "at most 100 clusters"),
        ({"matchers": Matchers(rules=("",))}, "enter rules as names"),
        ({"ends_at": None}, "set an end time"),
        ({"ends_at": T0 - 1}, "the end must be after the start"),
        ({"starts_at": T0 - 10, "ends_at": T0 - 1}, "the end is in the past"),
        ({"window": "sometimes"}, "write days"),
        ({"ends_at": T0 + 10**12}, "ten years"),
    ]
    async with alerting(store, clock) as here:
        draft = SilenceDraft(Matchers(clusters=("a",)), "upgrade", "ada", ends_at=T0 + 600_000)
        for change, words in invalid:
            with pytest.raises(ValueError, match=words):
                await here.alerts.actions.add_silence(replace(draft, **change))
            assert await here.alerts.silences() == [], change


@pytest.mark.gate
async def test_silences_follow_the_configuration(store: Store, clock: Clock, there: Receiver) -> None:
    one = SilenceConfig("night", clusters=("a",), window="00:00-24:00", reason="backup", author="ada")
    one = replace(one, ends_at=T0 + 10**12)  # longer than a page allows, which must not stop alerts
    async with alerting(store, clock, route(there)) as here:
        here.bus.config = replace(here.bus.config, silences=(one,))
        here.alerts.reload(here.routes)
        await until_asleep(here)
        await here.record(lost("a"))
        await until_asleep(here)
        assert there.hits == []
        here.alerts.reload(here.routes)
        await until_asleep(here)
        (silence,) = await here.alerts.silences()
        assert (silence.name, silence.source, silence.ended_at) == ("night", "config", None)
        here.bus.config = replace(here.bus.config, silences=())
        here.alerts.reload(here.routes)
        await here.tried(1)
        (silence,) = await here.alerts.silences()
        assert silence.ended_by == "the configuration"


@ONE_ENGINE
async def test_test_message_is_sent_like_any_other(store: Store, clock: Clock, there: Receiver) -> None:
    async with alerting(store, clock, route(there, secret=b"key")) as here:
        made = await here.alerts.actions.send_test("ops", "ada")
        assert (made.kind, made.incident_id) == (DeliveryKind.TEST, None)
        assert (await here.tried(1)).state is DeliveryState.SENT
        assert there.hits[0].json()["type"] == "test"
        assert there.hits[0].is_signed_with(b"key")
        (attempt,) = await here.alerts.attempts(made.id)
        assert (attempt.n, attempt.status) == (1, 200)
        assert attempt.error.startswith("sent as JSON")
        with pytest.raises(LookupError):
            await here.alerts.actions.send_test("nobody", "ada")


@ONE_ENGINE
async def test_no_notifications_while_zkdash_may_be_offline(store: Store, clock: Clock, there: Receiver) -> None:
    async with alerting(store, clock, route(there)) as here:
        here.alerts.set_hold(OwnProblem("no cluster can be reached"))
        assert here.alerts.hold_reason == "no cluster can be reached"
        await here.record(lost("a"))
        await until_asleep(here)
        assert there.hits == []
        clock.advance(300)
        await here.tried(1)
        assert there.hits[0].json()["data"]["doubt"] == "no cluster can be reached"
        here.alerts.set_hold(None)
        assert here.alerts.hold_reason == ""


@pytest.mark.gate
async def test_new_route_receives_open_incidents_and_removed_route_their_end(
    store: Store, clock: Clock, there: Receiver
) -> None:
    slow = route(there, "slow", for_s=60.0)
    async with alerting(store, clock, route(there, "old"), slow) as here:
        await here.record(lost("a"))
        await here.tried(1)
        here.alerts.reload((route(there.url + "/new", "new"),))
        await here.tried(3)
        states = {name: (one.state, one.why) for name, one in (await told(here)).items()}
        gone = (NotificationState.DROPPED, "its route is no longer configured")
        assert states["old"] == states["slow"] == gone
        assert states["new"][0] is NotificationState.NOTIFIED
        await here.record(connected("a"))
        await here.tried(4)
    assert sorted((hit.json()["data"]["route"], hit.json()["type"]) for hit in there.hits) == [
        ("new", "cluster.lost"),
        ("new", "cluster.recovered"),
        ("old", "cluster.lost"),
        ("old", "incidents.resolved"),
    ]


@pytest.mark.gate
@ONE_ENGINE
@pytest.mark.parametrize("told_before", [True, False])
async def test_route_that_no_longer_matches_still_gets_resolved_notices(
    store: Store, clock: Clock, there: Receiver, told_before: bool
) -> None:
    async with alerting(store, clock, route(there, group_wait_s=0.0 if told_before else 60.0)) as here:
        await here.record(lost("a"))
        await until_asleep(here)
        if told_before:
            await here.tried(1)
        here.alerts.reload((route(there, clusters=("b",)),))
        await until_asleep(here)
        await here.record(connected("a"))
        await until_asleep(here)
        if told_before:
            await here.tried(2)
        assert len(there.hits) == (2 if told_before else 0)


@pytest.mark.gate
@ONE_ENGINE
async def test_waiting_notifications_survive_a_restart(store: Store, clock: Clock, there: Receiver) -> None:
    ops = route(there, on=EVERYTHING)
    async with alerting(store, clock, ops) as here:
        await here.record(rule("a", "server-down"))
        await until_asleep(here)
    clock.at += 10_000
    async with alerting(store, clock, ops) as here:
        await until_asleep(here)
        assert there.hits == []
        clock.advance(20)
        await here.tried(1)
    clock.at += 4 * HOUR_S * 1000
    async with alerting(store, clock, ops) as here:
        await here.tried(1)
        assert there.hits[1].json()["data"]["kind"] == "repeat"
        await here.record(rule("a", "server-down", fires=False))
        await here.tried(2)
    assert [hit.json()["data"]["kind"] for hit in there.hits] == ["firing", "repeat", "resolved"]


@pytest.mark.gate
@ONE_ENGINE
async def test_route_by_label_keeps_its_waiting_notifications_when_zkdash_starts_again(
    store: Store, clock: Clock, there: Receiver
) -> None:
    ops = route(there, on=EVERYTHING, labels=("Orders*",))
    config = ClusterConfig("a", (("zk1", 2181),), label="Orders (DC 1)")
    watched = SimpleNamespace(config=config, is_connected=lambda: True)
    async with alerting(store, clock, ops) as here:
        here.bus.clusters.get = lambda _: watched
        await here.record(rule("a", "server-down"))
        await until_asleep(here)
    async with alerting(store, clock, ops) as here:
        await until_asleep(here)
        here.bus.clusters.get = lambda _: watched  # clusters are only watched after alerts have started
        here.bus.PubSub.publish("Clusters.changed!")
        await until_asleep(here)
        clock.advance(30)
        await here.tried(1)
    assert there.hits[0].json()["data"]["incidents"][0]["rule"] == "server-down"


@ONE_ENGINE
async def test_silence_by_label_holds_while_zkdash_starts(store: Store, clock: Clock, there: Receiver) -> None:
    orders = ClusterConfig("a", (("zk1", 2181),), label="Orders")
    silence = SilenceDraft(Matchers(labels=("Orders",)), "upgrade", "ada", ends_at=T0 + HOUR_S * 1000)
    async with alerting(store, clock, route(there)) as here:
        here.bus.config = replace(here.bus.config, clusters=(orders,))  # not watched yet
        await here.alerts.actions.add_silence(silence)
        await here.record(lost("a"))
        await until_asleep(here)
        assert await here.alerts.deliveries() == []


@pytest.mark.long
@ONE_ENGINE
@pytest.mark.parametrize("restarts", [False, True])
async def test_restart_in_any_state_does_not_change_notifications(
    store: Store, clock: Clock, there: Receiver, restarts: bool
) -> None:
    ops = route(there, on=EVERYTHING, escalate_after_s=600.0, escalate_to="boss", group_wait_s=30.0)
    boss = route(there, "boss", clusters=("none",))
    quiet = SilenceDraft(Matchers(clusters=("s",)), "upgrade", "ada", ends_at=T0 + 7 * HOUR_S * 1000)

    async def flap(here: AlertingServices) -> None:
        for _ in range(4):
            await here.record(lost("f", clock.at))
            await passes(here, 4)
            await here.record(connected("f", clock.at))

    steps: list[Callable[[AlertingServices], Awaitable[object]]] = [
        lambda here: here.record(lost("a")),  # waits for the group wait to end
        lambda here: passes(here, 31),  # notified
        lambda here: passes(here, 601),  # escalated
        lambda here: here.alerts.actions.acknowledge(1, "ada"),
        lambda here: passes(here, 5 * HOUR_S),  # acknowledged: no repeat
        lambda here: here.alerts.actions.add_silence(quiet),
        lambda here: here.record(lost("s", clock.at)),  # silenced
        lambda here: passes(here, 2 * HOUR_S),  # notified when the silence ends
        flap,  # notified once as flapping
        lambda here: passes(here, 31),
        lambda here: passes(here, 1200),  # the final state after flapping
        lambda here: here.record(connected("a", clock.at), connected("s", clock.at)),
        lambda here: passes(here, 301),
    ]
    if restarts:
        for step in steps:
            async with alerting(store, clock, ops, boss) as here:
                await step(here)
                await here.rests()
    else:
        async with alerting(store, clock, ops, boss) as here:
            for step in steps:
                await step(here)
                await here.rests()
    messages: dict[str, list[str]] = {"ops": [], "boss": []}
    for data in (hit.json()["data"] for hit in there.hits):
        messages[data["route"]].append(f"{data['kind']} {' '.join(one['cluster'] for one in data['incidents'])}")
    assert messages == {
        "ops": ["firing a", "firing s", "flapping f", "resolved f", "resolved a s"],
        "boss": ["escalation a", "escalation s", "resolved a s"],
    }


async def passes(here: AlertingServices, seconds: float) -> None:
    """Let time pass, and wait until everything due has happened."""
    await here.rests()
    here.clock.advance(seconds)


@pytest.mark.gate
@ONE_ENGINE
async def test_cluster_suspended_at_shutdown_opens_no_incident(store: Store, clock: Clock, there: Receiver) -> None:
    ops = route(there, on=EVERYTHING, group_wait_s=0.0)
    async with alerting(store, clock, ops) as here:
        await here.record(suspended("a"))
        await until_asleep(here)
    clock.at += 60_000
    async with alerting(store, clock, ops) as here:
        await until_asleep(here)
        assert await here.alerts.incidents() == []
        await here.record(starting("a"), notice("a", Cause.NEVER_CONNECTED))
        await here.tried(1)
        await here.record(suspended("b"))
        await until_asleep(here)
        clock.advance(5)
        await here.tried(2)
    assert [hit.json()["data"]["incidents"][0]["rule"] for hit in there.hits] == ["never-connected", "suspended"]


async def test_nothing_is_planned_before_it_may_be_due(store: Store, clock: Clock, there: Receiver) -> None:
    async with alerting(store, clock, route(there, on=EVERYTHING)) as here:
        await here.record(suspended("a"))
        await here.rests()
        await here.record(suspended("b"), connected("b"))
        assert here.alerts._dispatcher.worker.resting
        await here.record(lost("b"))
        await here.tried(1)  # the clock stands still, so the loss has woken the dispatcher


@pytest.mark.gate
@ONE_ENGINE
async def test_outage_that_began_as_a_suspension_sends_one_resolved_notice(
    store: Store, clock: Clock, there: Receiver
) -> None:
    async with alerting(store, clock, route(there, on=EVERYTHING, group_wait_s=0.0)) as here:
        await here.record(suspended("a"))
        await passes(here, 5)
        await here.tried(1)
        await here.record(lost("a", clock.now()))
        await passes(here, 60)
        await here.tried(2)
        await here.record(connected("a", clock.now()))
        await here.tried(3)
    assert [hit.json()["type"] for hit in there.hits] == ["incidents.firing", "cluster.lost", "cluster.recovered"]
    assert there.hits[2].json()["data"]["lasted_ms"] == 65_000


@pytest.mark.slow
@ONE_ENGINE
async def test_server_incident_that_outlasts_a_loss_is_sent_to_server_routes(
    store: Store, clock: Clock, there: Receiver
) -> None:
    async with alerting(store, clock, route(there, on=frozenset({"server-*"}), group_wait_s=0.0)) as here:
        await here.record(lost("a"), rule("a", "server-down"))
        await passes(here, 60)
        assert not there.hits
        await here.record(connected("a"))
        await passes(here, 10)
        await here.tried(1)
    assert [one["rule"] for one in there.hits[0].json()["data"]["incidents"]] == ["server-down"]


@pytest.mark.gate
@ONE_ENGINE
async def test_an_escalation_goes_to_the_other_route(store: Store, clock: Clock, there: Receiver) -> None:
    ops = route(there, escalate_after_s=600.0, escalate_to="boss")
    async with alerting(store, clock, ops, route(there, "boss", clusters=("none",))) as here:
        await here.record(lost("a"))
        await here.tried(1)
        await until_asleep(here)
        clock.advance(600)
        await here.tried(2)
    assert [(hit.json()["data"]["route"], hit.json()["data"]["kind"]) for hit in there.hits] == [
        ("ops", "firing"),
        ("boss", "escalation"),
    ]


@pytest.mark.long
@ONE_ENGINE
async def test_two_hundred_simultaneous_losses_cause_few_messages(store: Store, clock: Clock, there: Receiver) -> None:
    async with alerting(store, clock, route(there)) as here:
        await here.record(*(lost(f"c{number}") for number in range(200)))
        await here.tried(1)
        await until_asleep(here)
        clock.advance(1)

        def told_of() -> set[str]:
            return {one["cluster"] for hit in there.hits for one in hit.json()["data"]["incidents"]}

        await until(lambda: len(told_of()) == 200)
        assert len(there.hits) <= 3


@pytest.mark.gate
@ONE_ENGINE
async def test_loss_during_a_pause_is_sent_ten_seconds_after_it(store: Store, clock: Clock, there: Receiver) -> None:
    problem = find_own_problem((), loop_delay_s=5.0, since_loop_delay_s=0.0)
    async with alerting(store, clock, route(there)) as here:
        here.alerts.set_hold(problem)
        await here.record(lost("a"))
        await passes(here, 10)
        here.alerts.set_hold(None)
        await here.tried(1)


def test_each_kind_of_delivery_is_read_as_it_was_stored() -> None:
    (incident,) = Story().lose("a").past.incidents.values()
    for kind in set(DeliveryKind) - {DeliveryKind.TEST}:
        payload = build_message(kind, [incident], "ops", T0, MessageContext())
        delivery = new_delivery(1, kind, "ops", payload, T0)
        assert from_row(Delivery, delivery.row) == delivery
